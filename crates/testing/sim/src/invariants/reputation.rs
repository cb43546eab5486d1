//! Reputation is a pure function of the replicated log's events. It is an integer that starts at
//! 1000, stays between 0 and 1000, and grows by 10 with each vote for the decided value.
//!
//! The tally behind this check needs the assumptions `store` and `clocks`.

use std::collections::BTreeMap;

use quorate_protocol::wire::board_event::Event;

use super::ledger::Ledgers;
use crate::world::World;
use crate::world::happening::{Happening, Invariant, Sort};

/// Every member's reputation is what the log's events give.
#[derive(Default)]
pub(super) struct Reputation {
    ledgers: Ledgers,
}

impl Invariant for Reputation {
    fn name(&self) -> &'static str {
        "reputation"
    }

    fn watches(&self) -> &'static [Sort] {
        &[Sort::Entry]
    }

    fn sees(&mut self, world: &World, what: &Happening<'_>) -> Result<(), String> {
        let Happening::Entry { view, entry } = what else {
            return Ok(());
        };
        let Some(ledger) = self.ledgers.before(world, *view) else {
            return Ok(());
        };
        ledger.take_all(world.rules(), entry);
        // The last word on each member.
        let mut changed = BTreeMap::new();
        for event in &entry.events {
            if let Some(Event::ReputationChanged(change)) = &event.event {
                changed.insert(&change.node_id, change.thousandths);
            }
        }
        for (name, held) in changed {
            let given = ledger.reputation(name);
            if held != given {
                return Err(format!(
                    "{name} has {held} thousandths where the log gives {given}"
                ));
            }
        }
        Ok(())
    }

    fn ends(&mut self, world: &World) -> Result<(), String> {
        for (index, view) in world.store().views().iter().enumerate() {
            let Some(ledger) = self.ledgers.now(world, index) else {
                continue;
            };
            for member in view.state().rules().members() {
                let name = &member.node_id;
                let held = view.state().member(name).map(|state| state.reputation);
                let given = ledger.reputation(name.as_str());
                if held != Some(given) {
                    return Err(format!(
                        "{name} has {held:?} thousandths where the log gives {given}"
                    ));
                }
            }
        }
        Ok(())
    }
}

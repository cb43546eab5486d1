//! When a ballot's deadline passes, the members that have not voted are marked with SILENT_FAILURE
//! (row 15). If more than N − t are absent, that is an outage and no member is marked.
//!
//! The tally behind this check needs the assumptions `store` and `clocks`.

use quorate_protocol::wire::ViolationType;
use quorate_protocol::wire::board_event::Event;

use super::ledger::Ledgers;
use crate::world::World;
use crate::world::happening::{Happening, Invariant, Sort};

/// Nobody is marked silent in an outage, before the deadline, or having voted.
#[derive(Default)]
pub(super) struct Silence {
    ledgers: Ledgers,
}

impl Invariant for Silence {
    fn name(&self) -> &'static str {
        "silence"
    }

    fn watches(&self) -> &'static [Sort] {
        &[Sort::Entry]
    }

    fn sees(&mut self, world: &World, what: &Happening<'_>) -> Result<(), String> {
        let Happening::Entry { view, entry } = what else {
            return Ok(());
        };
        let rules = world.rules();
        let Some(ledger) = self.ledgers.before(world, *view) else {
            return Ok(());
        };
        let silent = entry.events.iter().filter_map(|event| match &event.event {
            Some(Event::ViolationFound(found))
                if found.r#type() == ViolationType::SilentFailure =>
            {
                Some((&event.tx_id, &found.node_id))
            }
            _ => None,
        });
        for (tx_id, name) in silent {
            let Some(ballot) = ledger.ballots.get(tx_id) else {
                return Err(format!(
                    "{name} is marked silent in {tx_id}, which is not a known ballot"
                ));
            };
            let rules = world.rules_of(tx_id);
            let absent = rules.members().map(|member| member.node_id.as_str());
            let absent = absent.filter(|name| !ballot.votes.contains_key(*name));
            let absent = absent
                .filter(|name| !ledger.banned.contains(*name) && !world.has_left(tx_id, name))
                .count();
            let most = rules.total() - rules.threshold();
            if absent > most {
                return Err(format!(
                    "{name} is marked silent in {tx_id} while {absent} are absent, more than {most}"
                ));
            }
            if ballot.votes.contains_key(name) {
                return Err(format!("{name} has voted in {tx_id} and is marked silent"));
            }
            match ballot.deadline_ms(rules) {
                Some(deadline) if deadline <= entry.time_ms || ballot.is_ahead() => {}
                deadline => {
                    return Err(format!(
                        "{name} is marked silent in {tx_id} at {}, before its deadline {deadline:?}",
                        entry.time_ms
                    ));
                }
            }
        }
        ledger.take_all(rules, entry);
        Ok(())
    }
}

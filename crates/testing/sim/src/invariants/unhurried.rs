//! No honest trustee is blamed for how it answers a request. In a try of a request nobody is marked
//! silent, because trustees who decline or wait do not vote. No honest trustee is a dissenter there
//! either, whichever direct votes its clients have asked for.

use quorate_protocol::wire::ViolationType;
use quorate_protocol::wire::board_event::Event;
use quorate_protocol::{NodeId, TxId};

use crate::world::World;
use crate::world::happening::{Happening, Invariant, Sort};

/// Waiting, declining and withdrawing cost nothing.
#[derive(Default)]
pub(super) struct Unhurried;

impl Invariant for Unhurried {
    fn name(&self) -> &'static str {
        "unhurried"
    }

    fn watches(&self) -> &'static [Sort] {
        &[Sort::Entry]
    }

    fn sees(&mut self, world: &World, what: &Happening<'_>) -> Result<(), String> {
        let Happening::Entry { view, entry } = what else {
            return Ok(());
        };
        let state = world.store().views()[*view].state();
        for event in &entry.events {
            let Some(Event::ViolationFound(found)) = &event.event else {
                continue;
            };
            let ballot = TxId::new(&event.tx_id).ok();
            let ballot = ballot.and_then(|tx_id| state.ballot(&tx_id));
            let is_try = ballot.is_some_and(|ballot| ballot.requested.is_some());
            let is_honest = NodeId::new(&found.node_id).is_ok_and(|it| !world.is_liar_id(&it));
            let kind = found.r#type();
            let is_blame = matches!(
                kind,
                ViolationType::SilentFailure | ViolationType::MinorityVote
            );
            if is_try && is_honest && is_blame {
                return Err(format!(
                    "{} is blamed for {kind:?} in {}, which decides a request",
                    found.node_id, event.tx_id
                ));
            }
        }
        Ok(())
    }
}

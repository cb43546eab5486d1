//! A request that has closed as CANCELLED has no try that is paid, on any branch of the replicated log.
//! This needs the assumptions `trustees`, `endpoints` and `finality`, and `store` or `upgraded`.
//!
//! It closes only when each try has an abort proof, or has failed in another way. One trustee's
//! cancellations abort at most one try of an id, so that a dishonest requester cannot block that id.
//! Both are checked under the assumption `store`.

use std::collections::BTreeSet;

use quorate_protocol::statement::RequestBody;
use quorate_protocol::wire::board_event::Event;
use quorate_protocol::wire::board_op::Op;
use quorate_protocol::wire::{BallotState, BoardEntry, Request, RequestState};
use quorate_protocol::{NodeId, TxId};

use super::paid::is_finality_broken;
use super::parsed::parse;
use super::reservations::Reservations;
use super::{honest_store, is_binding};
use crate::world::World;
use crate::world::happening::{Happening, Invariant, Sort};

/// The invariant described in the module comment.
#[derive(Default)]
pub(super) struct Recalled {
    reservations: Reservations,
    /// The tries of the requests that have closed as CANCELLED.
    tries: BTreeSet<TxId>,
    /// The ids of which each member has aborted a try.
    aborted: BTreeSet<(NodeId, TxId)>,
}

impl Invariant for Recalled {
    fn name(&self) -> &'static str {
        "recalled"
    }

    fn watches(&self) -> &'static [Sort] {
        &[Sort::Entry, Sort::Mined]
    }

    fn reached(&self) -> BTreeSet<&'static str> {
        BTreeSet::from_iter((!self.tries.is_empty()).then_some("a released request is cancelled"))
    }

    fn sees(&mut self, world: &World, what: &Happening<'_>) -> Result<(), String> {
        let entry = match *what {
            Happening::Entry { entry, .. } => entry,
            Happening::Mined(_) => return self.stay_unpaid(world),
            _ => return Ok(()),
        };
        self.reservations.follow(entry);
        let has_one_log = honest_store(world) && !world.plan().has_lying_store();
        for event in &entry.events {
            match &event.event {
                Some(Event::StateChanged(changed)) if changed.row == 19 && has_one_log => {
                    self.count_abort(entry)?;
                }
                Some(Event::RequestChanged(changed)) => {
                    let request = changed.request.as_ref();
                    let is_cancelled = |ended: &&Request| ended.state() == RequestState::Cancelled;
                    let Some(request) = request.filter(is_cancelled) else {
                        continue;
                    };
                    for ballot in request.tries.iter().flat_map(|id| TxId::new(id)) {
                        if has_one_log && !is_void(world, &ballot) {
                            return Err(format!(
                                "a request closes as CANCELLED before its try {ballot} has an abort proof"
                            ));
                        }
                        self.tries.insert(ballot);
                    }
                    self.stay_unpaid(world)?;
                }
                _ => {}
            }
        }
        Ok(())
    }
}

/// Whether a try has an abort proof, has failed or was collected.
fn is_void(world: &World, tx_id: &TxId) -> bool {
    let state = world.store().views()[0].state();
    match state.ballot(tx_id) {
        Some(ballot) => !ballot.aborts.is_empty() || ballot.state == BallotState::Failed,
        None => state.collected(tx_id).is_some(),
    }
}

impl Recalled {
    fn count_abort(&mut self, entry: &BoardEntry) -> Result<(), String> {
        let Some(Op::Request(signed)) = entry.op.as_ref().and_then(|op| op.op.as_ref()) else {
            return Ok(());
        };
        let (header, said) = parse::<RequestBody>(&signed.statement).map_err(|e| e.to_string())?;
        let (by, tx_id) = (header.node_id, said.tx_id);
        if self.aborted.insert((by.clone(), tx_id.clone())) {
            return Ok(());
        }
        Err(format!("{by} cancels a second try of {tx_id}"))
    }

    fn stay_unpaid(&self, world: &World) -> Result<(), String> {
        let is_covered = || is_binding(world) && world.sees_clearly() && !is_finality_broken(world);
        if self.tries.is_empty() || !is_covered() {
            return Ok(());
        }
        let is_cancelled = |ballot: &TxId| self.tries.contains(ballot);
        match self.reservations.paid(world, is_cancelled) {
            Some(ballot) => Err(format!("{ballot} is paid, but its request is CANCELLED")),
            None => Ok(()),
        }
    }
}

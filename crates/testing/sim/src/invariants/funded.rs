//! A node votes for a released request only after its own check has found that the account can pay it,
//! at a time when the vote was due. A restart forgets that result. The ledger has no such check.

use std::collections::{BTreeMap, BTreeSet};

use quorate_engine::{Event, Funding};
use quorate_protocol::TxId;

use super::gate::first_vote;
use crate::world::World;
use crate::world::happening::{Happening, Invariant, Sort};

/// The invariant described in the module comment.
#[derive(Default)]
pub(super) struct Funded {
    /// The last result that each process has got.
    found: BTreeMap<usize, BTreeMap<TxId, Funding>>,
    reached: BTreeSet<&'static str>,
}

impl Invariant for Funded {
    fn name(&self) -> &'static str {
        "funded"
    }

    fn watches(&self) -> &'static [Sort] {
        &[Sort::OtherEvent, Sort::OtherEffect, Sort::Started]
    }

    fn reached(&self) -> BTreeSet<&'static str> {
        self.reached.clone()
    }

    fn sees(&mut self, world: &World, what: &Happening<'_>) -> Result<(), String> {
        match *what {
            Happening::Started { place } => drop(self.found.remove(&place)),
            Happening::Event {
                place,
                event: Event::Funding(found),
            } => {
                let is_covered = |funding: &Funding| matches!(funding, Funding::Covered { .. });
                if !found.values().all(is_covered) {
                    self.reached.insert("a vote waits for funds");
                }
                self.found.insert(place, found.clone());
            }
            _ => {}
        }
        let Some(vote) = first_vote(world, what) else {
            return Ok(());
        };
        let is_released = vote.state.release_of(&vote.tx_id).is_some();
        // Without an enforced policy, a client may vote for a request at any time.
        if !world.has_owners() || !is_released || !vote.is_collecting() || vote.is_by_client(world)
        {
            return Ok(());
        }
        let found = self.found.get(&vote.place);
        match found.and_then(|found| found.get(&vote.tx_id)) {
            Some(Funding::Covered { is_due: true }) => Ok(()),
            other => Err(format!(
                "{} votes in {}, although its check of funds says {other:?}",
                world.node_id(vote.place),
                vote.tx_id
            )),
        }
    }
}

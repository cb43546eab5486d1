//! A node votes for new rules only while its own last forecast of them has no objection. If those rules
//! name a new account, its own last check has also verified that account. A restart forgets both results.
//! `spent` checks the account of the handover.

use std::collections::BTreeSet;

use quorate_engine::{Event, Verification};
use quorate_protocol::proof::rules_value;
use quorate_protocol::wire::BallotState;
use quorate_protocol::{TxId, Value};

use super::gate::first_vote;
use crate::world::World;
use crate::world::happening::{Happening, Invariant, Sort};

/// The invariant described in the module comment.
#[derive(Default)]
pub(super) struct Tried {
    /// The rules against which each machine's process has no objection.
    harmless: BTreeSet<(usize, Value)>,
    /// The proposals whose accounts each machine's process has verified.
    verified: BTreeSet<(usize, TxId)>,
    reached: BTreeSet<&'static str>,
}

impl Invariant for Tried {
    fn name(&self) -> &'static str {
        "tried"
    }

    fn watches(&self) -> &'static [Sort] {
        &[Sort::OtherEvent, Sort::OtherEffect, Sort::Started]
    }

    fn reached(&self) -> BTreeSet<&'static str> {
        self.reached.clone()
    }

    fn sees(&mut self, world: &World, what: &Happening<'_>) -> Result<(), String> {
        match *what {
            Happening::Started { place } => {
                self.harmless.retain(|(other, _)| *other != place);
                self.verified.retain(|(other, _)| *other != place);
            }
            Happening::Event { place, event } => self.gets(place, event),
            _ => {}
        }
        let Some(vote) = first_vote(world, what).filter(|vote| !vote.is_decided()) else {
            return Ok(());
        };
        let Some(proposal) = vote.state.proposal(&vote.tx_id) else {
            return Ok(());
        };
        let is_verified = self.verified.contains(&(vote.place, vote.tx_id.clone()));
        let lack = if !self.harmless.contains(&(vote.place, vote.value)) {
            "a forecast without an objection"
        } else if proposal.rules.starts_afresh() && !is_verified {
            "a verified account"
        } else {
            return Ok(());
        };
        let name = world.node_id(vote.place);
        Err(format!("{name} votes in {} without {lack}", vote.tx_id))
    }
}

impl Tried {
    fn gets(&mut self, place: usize, event: &Event) {
        match event {
            Event::RulesTried {
                digest, objection, ..
            } => {
                let key = (place, rules_value(*digest));
                if objection.is_none() {
                    self.harmless.insert(key);
                } else {
                    self.harmless.remove(&key);
                    self.reached.insert("a forecast holds a vote");
                }
            }
            Event::Destination(destination, found) => {
                let key = (place, destination.tx_id.clone());
                if matches!(found, Verification::Right(_)) {
                    self.verified.insert(key);
                } else {
                    self.verified.remove(&key);
                    self.reached.insert(match destination.state {
                        BallotState::Submitted => "a handover waits for its verification",
                        _ => "a vote waits for a new account",
                    });
                }
            }
            _ => {}
        }
    }
}

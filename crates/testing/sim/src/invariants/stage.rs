//! An engine's effects come in a safe order. Whatever a node is about to sign is made durable
//! before it is signed, and a client is told that its vote is recorded only after the replicated
//! log has recorded it.
//!
//! The answer to the client is checked under the assumption `store`.

use std::collections::BTreeSet;

use quorate_engine::Effect;
use quorate_protocol::Domain;
use quorate_protocol::statement::{AbortBody, DecisionBody, VoteBody};
use quorate_protocol::wire::board_event::Event as Happened;

use super::parsed::parse;
use crate::world::World;
use crate::world::happening::{Happening, Invariant, Sort};

/// Effects come in the order described in the module comment.
#[derive(Default)]
pub(super) struct Stage {
    /// Statements of all votes that any of the store's logs has recorded.
    recorded: BTreeSet<Vec<u8>>,
}

impl Invariant for Stage {
    fn name(&self) -> &'static str {
        "stage"
    }

    fn watches(&self) -> &'static [Sort] {
        &[Sort::Entry, Sort::Sign, Sort::Answered]
    }

    fn sees(&mut self, world: &World, what: &Happening<'_>) -> Result<(), String> {
        match what {
            Happening::Entry { entry, .. } => {
                for event in &entry.events {
                    if let Some(Happened::VoteRecorded(recorded)) = &event.event
                        && let Some(vote) = &recorded.vote
                    {
                        self.recorded.insert(vote.statement.clone());
                    }
                }
                Ok(())
            }
            Happening::Effect {
                place,
                effect: Effect::Sign {
                    domain, statement, ..
                },
            } => is_written(world, *place, *domain, statement),
            Happening::Answered {
                client,
                result: Ok(answer),
            } => match self.recorded.contains(&answer.vote.statement) {
                true => Ok(()),
                // What the store has shown to one node it may show to no other.
                false if world.plan().has_lying_store() => Ok(()),
                false => Err(format!(
                    "client {client} is told that its vote is recorded, but it is not"
                )),
            },
            _ => Ok(()),
        }
    }
}

/// What is signed was made durable before.
fn is_written(world: &World, place: usize, domain: Domain, statement: &[u8]) -> Result<(), String> {
    let tx_id = match domain {
        Domain::Vote => parse::<VoteBody>(statement).map(|(_, body)| body.tx_id),
        Domain::Decision => parse::<DecisionBody>(statement).map(|(_, body)| body.tx_id),
        Domain::Abort => parse::<AbortBody>(statement).map(|(_, body)| body.tx_id),
        _ => return Ok(()),
    };
    let tx_id = tx_id.map_err(|error| error.to_string())?;
    let entry = world.places()[place].journal().entries.get(&tx_id);
    let written = entry.is_some_and(|entry| match domain {
        Domain::Vote => entry
            .guard
            .as_ref()
            .is_some_and(|guard| guard.statement == statement),
        _ => {
            let outcome = entry.outcome.as_ref();
            outcome
                .is_some_and(|outcome| outcome.domain == domain && outcome.statement == statement)
        }
    });
    match written {
        true => Ok(()),
        false => Err(format!(
            "{} signs a {domain:?} on {tx_id} that its journal does not hold",
            world.node_id(place)
        )),
    }
}

//! A node signs only observations that its own chain endpoint showed it, at the required
//! confirmation depth.

use std::collections::BTreeMap;

use quorate_engine::{ChainAnswer, ChainAsk, Effect, Event, Sighting, Ticket};
use quorate_protocol::Domain;
use quorate_protocol::statement::{ObservationBody, ReportBody};
use quorate_protocol::wire::ChainOutcome;

use super::parsed::parse;
use crate::world::World;
use crate::world::happening::{Happening, Invariant, Sort};

/// What an engine says of the chain is what its own endpoint showed it.
#[derive(Default)]
pub(super) struct Eyes {
    /// Looks under way, by machine: at which nonce.
    looks: BTreeMap<(usize, Ticket), u64>,
    /// What was shown last, by machine and nonce.
    shown: BTreeMap<(usize, u64), Sighting>,
}

impl Invariant for Eyes {
    fn name(&self) -> &'static str {
        "eyes"
    }

    fn watches(&self) -> &'static [Sort] {
        &[Sort::Seen, Sort::AskChain, Sort::Sign, Sort::Died]
    }

    fn sees(&mut self, world: &World, what: &Happening<'_>) -> Result<(), String> {
        match what {
            Happening::Effect {
                place,
                effect:
                    Effect::Chain {
                        ticket,
                        ask: ChainAsk::Look { reservation, .. },
                    },
            } => {
                // An engine ignores the answer to a look that it has repeated.
                let look = (*place, reservation.nonce);
                self.looks.retain(|(by, _), nonce| (*by, *nonce) != look);
                self.looks.insert((*place, *ticket), reservation.nonce);
                Ok(())
            }
            Happening::Event {
                place,
                event: Event::Chain { ticket, answer },
            } => {
                if let Some(nonce) = self.looks.remove(&(*place, *ticket))
                    && let ChainAnswer::Seen(sighting) = answer
                {
                    self.shown.insert((*place, nonce), sighting.clone());
                }
                Ok(())
            }
            Happening::Effect {
                place,
                effect:
                    Effect::Sign {
                        domain: domain @ (Domain::Observation | Domain::Report),
                        statement,
                        ..
                    },
            } => {
                let said = match domain {
                    Domain::Report => parse::<ReportBody>(statement).map(|(_, it)| it.observations),
                    _ => parse::<ObservationBody>(statement).map(|(_, body)| vec![body]),
                };
                for body in said.map_err(|error| error.to_string())? {
                    let shown = self.shown.get(&(*place, body.nonce));
                    if !fits(world, *place, &body, shown) {
                        return Err(format!(
                            "{} observes {:?} for {}, nonce {}, but the chain showed it {shown:?}",
                            world.node_id(*place),
                            body.outcome,
                            body.tx_id,
                            body.nonce
                        ));
                    }
                }
                Ok(())
            }
            Happening::Died { place, .. } => {
                self.looks.retain(|(asked, _), _| asked != place);
                self.shown.retain(|(asked, _), _| asked != place);
                Ok(())
            }
            _ => Ok(()),
        }
    }
}

fn fits(world: &World, place: usize, body: &ObservationBody, shown: Option<&Sighting>) -> bool {
    let confirmations = u64::from(world.rules().chain().confirmations);
    let engine = world.places()[place].engine();
    let ballot = engine.and_then(|engine| engine.state().observable(&body.tx_id));
    let Some(ballot) = ballot else { return false };
    let Some(reservation) = &ballot.reservation else {
        return false;
    };
    if reservation.nonce != body.nonce {
        return false;
    }
    match (body.outcome, shown) {
        (ChainOutcome::Undone, Some(Sighting::Included { block_hash, .. })) => {
            *block_hash != body.block_hash
        }
        (ChainOutcome::Undone, Some(Sighting::Nothing | Sighting::Pending { .. })) => true,
        (
            outcome,
            Some(Sighting::Included {
                tx_hash,
                payload,
                succeeded,
                block_number,
                block_hash,
                depth,
            }),
        ) => {
            let ours = *payload == reservation.payload;
            let same = *tx_hash == body.tx_hash
                && *block_number == body.block_number
                && *block_hash == body.block_hash;
            let holds = match outcome {
                ChainOutcome::Confirmed => ours && *succeeded,
                ChainOutcome::Reverted => ours && !*succeeded,
                ChainOutcome::Cancelled => !ours && ballot.given_up && payload.is_empty(),
                ChainOutcome::NonceTaken => !ours,
                _ => false,
            };
            same && holds && *depth >= confirmations
        }
        (ChainOutcome::Undone, Some(Sighting::Unused { final_block })) => {
            final_block.map_or(body.block_number == 0, |height| height >= body.block_number)
        }
        // Concluded so, and shown otherwise: gone, or in another block.
        (
            ChainOutcome::Undone,
            Some(Sighting::Final {
                outcome,
                block_hash,
                ..
            }),
        ) => {
            let before = ballot.observed.as_ref();
            before.is_some_and(|before| match before.outcome {
                ChainOutcome::Confirmed => {
                    *outcome != ChainOutcome::Confirmed || *block_hash != before.block_hash
                }
                _ => *outcome == ChainOutcome::Confirmed,
            })
        }
        (
            said,
            Some(Sighting::Final {
                outcome,
                tx_hash,
                block_number,
                block_hash,
            }),
        ) => {
            said == *outcome
                && *tx_hash == body.tx_hash
                && *block_number == body.block_number
                && *block_hash == body.block_hash
        }
        _ => false,
    }
}

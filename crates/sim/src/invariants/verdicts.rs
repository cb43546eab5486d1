//! "A node that re-derived an abort signs an abort statement, and never both an abort
//! and a decision for one tx_id" (section 5); "a process that sees a newer generation of
//! itself stops signing" (section 4); given up, "nobody signs a decision for it" (Ethereum,
//! section 3), but when its nonce is used and a decision moves nothing any more.

use std::collections::BTreeMap;

use quorate_engine::Effect;
use quorate_protocol::ballot::{Ballot, is_aborted, is_final};
use quorate_protocol::statement::{AbortBody, DecisionBody};
use quorate_protocol::wire::{AbortReason, BallotState};
use quorate_protocol::{Domain, TxId};

use super::parsed::parse;
use super::{clocks, honest_store};
use crate::world::World;
use crate::world::happening::{Happening, Invariant, Sort};

/// What a node signs is what its own mirror of the log gives, and is one thing.
#[derive(Default)]
pub(super) struct Outcomes {
    /// By member and transaction: the kind that it has signed.
    said: BTreeMap<(usize, TxId), Domain>,
}

impl Invariant for Outcomes {
    fn name(&self) -> &'static str {
        "verdicts"
    }

    fn watches(&self) -> &'static [Sort] {
        &[Sort::Sign]
    }

    fn sees(&mut self, world: &World, what: &Happening<'_>) -> Result<(), String> {
        match what {
            Happening::Effect {
                place,
                effect: Effect::Sign {
                    domain, statement, ..
                },
            } if matches!(domain, Domain::Vote | Domain::Decision | Domain::Abort) => {
                let fine = self.signs(world, *place, *domain, statement);
                fine.map_err(|why| format!("{} {why}", world.node_id(*place)))
            }
            _ => Ok(()),
        }
    }
}

impl Outcomes {
    fn signs(
        &mut self,
        world: &World,
        place: usize,
        domain: Domain,
        statement: &[u8],
    ) -> Result<(), String> {
        let Some(engine) = world.places()[place].engine() else {
            return Err("signs and is not there".into());
        };
        if let Some(why) = engine.signing_stopped(clocks(world, place)) {
            return Err(format!("signs a {domain:?} although {why}"));
        }
        if !engine.is_in_service() {
            return Err(format!("signs a {domain:?} before it is in service"));
        }
        let log_state = engine.state();
        let tx_id = match domain {
            Domain::Decision => {
                let parsed = parse::<DecisionBody>(statement);
                let (_, body) = parsed.map_err(|error| error.to_string())?;
                let ballot = log_state.ballot(&body.tx_id);
                let nonce = body.reservation.as_ref().map(|r| r.nonce);
                // Whom its endpoint has told so believes it: fewer than t are.
                let is_used = || {
                    world.is_misled(world.places()[place].member())
                        || world.mined().any(|mined| Some(mined.nonce) == nonce)
                };
                let is_over = |ballot: &Ballot| !ballot.given_up || is_final(ballot.state);
                if !ballot.is_none_or(is_over) && !is_used() {
                    return Err(format!("decides {}, which was given up", body.tx_id));
                }
                let justified = ballot.is_some_and(|ballot| {
                    let reserved = matches!(
                        ballot.state,
                        BallotState::Submitted | BallotState::Confirmed | BallotState::Failed
                    );
                    reserved
                        && (body.reservation.is_some()
                            || body.tx_id.is_rules() && !ballot.superseded)
                        && ballot.reservation == body.reservation
                        && ballot.value.as_ref() == Some(&body.value)
                });
                if !justified {
                    return Err(format!("decides {}, which its log does not", body.tx_id));
                }
                body.tx_id
            }
            Domain::Abort => {
                let parsed = parse::<AbortBody>(statement);
                let (_, body) = parsed.map_err(|error| error.to_string())?;
                let state = log_state.ballot(&body.tx_id).map(|ballot| ballot.state);
                let reason = match state {
                    Some(state) if !is_aborted(state) => None,
                    Some(BallotState::AbortedByzantine) => Some(AbortReason::Byzantine),
                    Some(BallotState::AbortedSplit) => Some(AbortReason::Split),
                    Some(_) => Some(AbortReason::Timeout),
                    None => None,
                };
                if reason != Some(body.reason) {
                    return Err(format!(
                        "says that {} is dead, where its log has {state:?}",
                        body.tx_id
                    ));
                }
                body.tx_id
            }
            _ => return Ok(()),
        };
        // Two machines of one trustee are a liar, and so, beside a lying store, is a
        // trustee that lost its memory.
        let member = world.places()[place].member();
        let forgot = world.has_forgotten(member) && !honest_store(world);
        let first = self.said.entry((member, tx_id.clone())).or_insert(domain);
        if *first != domain && !forgot && !world.is_liar_member(member) {
            return Err(format!("signs {first:?} and {domain:?} for {tx_id}"));
        }
        Ok(())
    }
}

//! A node signs only the result that its own copy of the replicated log gives, and never both a
//! decision and an abort for one transaction.
//!
//! A process stops signing when it sees a newer boot generation of itself. No node signs a decision
//! for a payment that was given up, unless its nonce is already used and the decision can no longer
//! move money. On Solana, the payment marker takes the place of the nonce.
//!
//! A lost disk beside a lying store falls under the assumption `trustees`, and a nonce that only
//! seems used under `endpoints`.

use std::collections::BTreeMap;

use quorate_engine::Effect;
use quorate_protocol::ballot::{Ballot, is_aborted, is_final};
use quorate_protocol::multisig::Order;
use quorate_protocol::statement::{AbortBody, DecisionBody};
use quorate_protocol::wire::{AbortReason, BallotState};
use quorate_protocol::{Domain, TxId};

use super::parsed::parse;
use super::{clocks, honest_store};
use crate::plan::ChainKind;
use crate::world::World;
use crate::world::happening::{Happening, Invariant, Sort};

/// A node signs one result for each transaction, and that result follows from its log.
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
            return Err("signs although it is not running".into());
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
                // Another branch can set the id's marker under another nonce.
                let is_marked = |payload| {
                    world.plan().chain == ChainKind::Solana
                        && matches!(Order::read(payload), Some(Order::Pay { tx_id, .. }) if tx_id.user_id() == body.tx_id.user_id())
                };
                // A node trusts its own endpoint, and fewer than t endpoints lie.
                let is_used = || {
                    world.is_misled(world.places()[place].member())
                        || world
                            .mined()
                            .any(|mined| Some(mined.nonce) == nonce || is_marked(&mined.payload))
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
                    return Err(format!(
                        "signs a decision for {}, which its log has not decided",
                        body.tx_id
                    ));
                }
                body.tx_id
            }
            Domain::Abort => {
                let parsed = parse::<AbortBody>(statement);
                let (_, body) = parsed.map_err(|error| error.to_string())?;
                let state = log_state.ballot(&body.tx_id).map(|ballot| ballot.state);
                let is_unreserved = log_state
                    .ballot(&body.tx_id)
                    .is_some_and(|it| it.reservation.is_none());
                let reason = match state {
                    Some(BallotState::Failed) if is_unreserved => Some(AbortReason::Timeout),
                    Some(state) if !is_aborted(state) => None,
                    Some(BallotState::AbortedByzantine) => Some(AbortReason::Byzantine),
                    Some(BallotState::AbortedSplit) => Some(AbortReason::Split),
                    Some(_) => Some(AbortReason::Timeout),
                    None => None,
                };
                if reason != Some(body.reason) {
                    return Err(format!(
                        "signs an abort for {}, although its log has {state:?}",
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

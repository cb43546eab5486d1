//! A node signs no fee above its trustee's ceiling. The fees of an attempt and of all that must execute
//! before it stay within the daily ceiling, whichever rivals the chain takes, and also after a lost disk.
//! The daily ceiling does not stop a cancellation that pays only what its complete rivals pay.
//! On Solana, all this applies to the proposer, whose wallet pays.
//!
//! A first attempt pays at most twice the node's own estimate. On Bitcoin, a replacement pays more only
//! to outbid its rival. Elsewhere it pays at most 2.5 times the estimate, or a price that was refused.
//! Any replacement may pay the small fee, which `small_fee` checks.

use std::collections::{BTreeMap, BTreeSet};

use quorate_bitcoin_rules::LEAST_RATE;
use quorate_engine::{ChainAnswer, ChainAsk, Effect, Event};
use quorate_protocol::attempt::{Attempt, AttemptId, Ceilings, Exclusion};
use quorate_protocol::state::LogState;

use crate::world::World;
use crate::world::happening::{Happening, Invariant, Sort};
use crate::world::multisig::{Content, Multisig};

/// A day, less the time by which an attempt can precede its first signature.
pub(super) const DAY_MS: u64 = 23 * 60 * 60 * 1_000;

/// The invariant described in the module comment.
#[derive(Default)]
pub(super) struct Thrifty {
    /// The ceilings that each machine's engine was last given.
    ceilings: BTreeMap<usize, Ceilings>,
    /// The attempts that each machine has planned to send.
    complete: BTreeSet<(usize, AttemptId)>,
}

impl Invariant for Thrifty {
    fn name(&self) -> &'static str {
        "thrifty"
    }

    fn watches(&self) -> &'static [Sort] {
        &[Sort::Seen, Sort::AskChain]
    }

    fn sees(&mut self, world: &World, what: &Happening<'_>) -> Result<(), String> {
        match what {
            Happening::Event {
                place,
                event:
                    Event::Chain {
                        answer: ChainAnswer::Planned(plan),
                        ..
                    },
            } => {
                self.ceilings.insert(*place, plan.ceilings);
                self.complete
                    .extend(plan.send.iter().map(|it| (*place, *it)));
                Ok(())
            }
            Happening::Effect {
                place,
                effect:
                    Effect::Chain {
                        ask: ChainAsk::Sign(attempt),
                        ..
                    },
            } if attempt.concerns(world.node_id(*place)) => {
                let name = world.node_id(*place);
                let bounds = self
                    .bounds(world, *place, attempt)
                    .ok_or_else(|| format!("{name} signs without a plan"))?;
                match bounds.into_iter().find(|(fees, most, _)| fees > most) {
                    Some((fees, most, what)) => Err(format!(
                        "{name} signs for fees of {fees}, but {what} is {most}"
                    )),
                    None => Ok(()),
                }
            }
            _ => Ok(()),
        }
    }
}

impl Thrifty {
    /// Each amount, with its bound and the name of that bound.
    fn bounds(
        &self,
        world: &World,
        place: usize,
        attempt: &Attempt,
    ) -> Option<[(u64, u64, &'static str); 4]> {
        let (chain, machine, ceilings) = (
            world.multisig()?,
            &world.places()[place],
            self.ceilings.get(&place)?,
        );
        let (content, fee) = (chain.chain.read(attempt)?, attempt.built.fee);
        let state = machine.engine()?.state();

        let counts = |it: &Attempt| !it.only_cancels() && !it.is_handover;
        let parent = |it: &Attempt| chain.candidates.get(&it.built.parent?);
        let mut earlier = Vec::from_iter(std::iter::successors(parent(attempt), |it| {
            parent(&it.attempt)
        }));
        let has_anchor = attempt.rules.exclusion() == Some(Exclusion::Anchor);
        if !has_anchor && super::honest_store(world) {
            // Without parents, the executed attempts count that this node has seen complete.
            let executed = world
                .mined()
                .filter(|it| it.nonce != attempt.draft.nonces.start)
                .filter_map(|it| chain.candidates.get(&*it.tx_hash));
            earlier.extend(executed.filter(|it| {
                self.complete.contains(&(place, it.attempt.built.id))
                    && it.attempt.concerns(world.node_id(place))
            }));
        }
        earlier.retain(|it| counts(&it.attempt) && world.now_ms() < it.signed_ms + DAY_MS);
        let is_payable = |nonce| rivals(chain, state, attempt).any(|it| it.0.pays(nonce));
        let only_removes = !attempt.cancelled.is_empty()
            && attempt
                .draft
                .nonces
                .clone()
                .all(|it| !attempt.pays(it) || is_payable(it));
        let daily = u64::from(counts(attempt) && !only_removes)
            * (fee + earlier.iter().map(|it| it.attempt.built.fee).sum::<u64>());

        let small_fee = ceilings.max_fee / 100;
        let most = justified_fee(world, place, attempt, small_fee)?
            .max(small_fee * u64::from(!is_first(state, attempt)));
        Some([
            (content.fee, fee, "the stated fee"),
            (fee, ceilings.max_fee, "its ceiling"),
            (daily, ceilings.max_daily_fees, "its daily ceiling"),
            (content.fee, most, "the most that its estimate allows"),
        ])
    }
}

fn is_first(state: &LogState, attempt: &Attempt) -> bool {
    let mut all = state.attempts().iter();
    !all.any(|rival| rival.slot() == attempt.slot() && rival.is_complete())
}

/// The highest fee that a machine's own evidence justifies for an attempt.
pub(super) fn justified_fee(
    world: &World,
    place: usize,
    attempt: &Attempt,
    small_fee: u64,
) -> Option<u64> {
    let chain = world.multisig()?;
    let machine = &world.places()[place];
    let state = machine.engine()?.state();
    let trustee = chain.trustees[machine.member()];
    let content = chain.chain.read(attempt)?;
    let has_anchor = attempt.rules.exclusion() == Some(Exclusion::Anchor);
    // A refused transaction on Cosmos may have had a tenth less gas, and so a higher price.
    let known = content.fee_at(trustee.highest_price.max(if has_anchor {
        LEAST_RATE
    } else {
        trustee.refused_price * 9 / 8
    }));
    let most = match () {
        () if trustee.has_guessed => u64::MAX,
        () if has_anchor || is_first(state, attempt) => rivals(chain, state, attempt)
            .map(|(_, rival)| outbid(&rival, &content))
            .fold(2 * known, u64::max),
        () => known * 5 / 2,
    };
    Some(most.max(cancelling(chain, state, attempt, small_fee)))
}

/// The complete attempts that an attempt may have to outbid. Only Bitcoin has such a rule.
pub(super) fn rivals<'a>(
    own: &'a Multisig,
    state: &'a LogState,
    attempt: &'a Attempt,
) -> impl Iterator<Item = (&'a Attempt, Content)> {
    let all = state.attempts().iter().filter(|it| {
        it.slot() == attempt.slot()
            && it.is_complete()
            && it.rules.exclusion() == Some(Exclusion::Anchor)
    });
    all.filter_map(|it| Some((&**it, own.chain.read(it)?)))
}

/// What it may cost on Bitcoin to outbid the incomplete rivals that make a given-up payment. One that
/// no node has signed justifies only one step above what a node would sign for this attempt's size.
pub(super) fn cancelling(
    own: &Multisig,
    state: &LogState,
    attempt: &Attempt,
    small_fee: u64,
) -> u64 {
    let hidden = state.attempts().iter().filter(|rival| {
        rival.slot() == attempt.slot()
            && !state.still_wants(rival)
            && rival.rules.exclusion() == Some(Exclusion::Anchor)
    });
    let costs = hidden.filter_map(|rival| {
        let old = own.chain.read(rival)?;
        let new = own.chain.read(attempt)?;
        if own.candidates.contains_key(&rival.built.id) {
            return Some(outbid(&old, &new));
        }
        let signable = small_fee.max(3 * new.fee_at(own.highest_price));
        Some(outbid(&old, &new).min(signable * 5 / 4 + new.fee_at(1_000)))
    });
    costs.max().unwrap_or(0)
}

/// Slightly more than a replacement must pay.
pub(super) fn outbid(old: &Content, new: &Content) -> u64 {
    (old.fee + new.fee_at(1_000)).max(new.fee_at(old.price() * 13 / 10))
}

//! Derives the price that a nonce needs from what this node has seen itself.

use std::collections::{BTreeMap, BTreeSet};

use prost::Message as _;
use quorate_protocol::attempt::{Attempt, AttemptId, Work};
use quorate_protocol::sends::{Sends, Sent};
use quorate_protocol::wire::CosmosAttempt;

/// The account's next transaction is replaced after a mempool has held it for so many blocks.
const PATIENCE_BLOCKS: u64 = 20;

/// A price that was refused is avoided for so many blocks.
const MEMORY_BLOCKS: u64 = 100;

pub(super) fn parameters(attempt: &Attempt) -> CosmosAttempt {
    CosmosAttempt::decode(&*attempt.draft.parameters).unwrap_or_default()
}

pub(super) fn price_of(attempt: &Attempt) -> u64 {
    let price =
        u128::from(attempt.built.fee) * 1_000_000 / u128::from(parameters(attempt).gas.max(1));
    price.try_into().unwrap_or(u64::MAX)
}

pub(super) fn percent(of: u64, percent: u64) -> u64 {
    (u128::from(of) * u128::from(percent) / 100)
        .try_into()
        .unwrap_or(u64::MAX)
}

/// A mempool has refused a price although the chain's known price was no higher.
#[derive(Clone, Copy, Debug)]
struct Refusal {
    price: u64,
    known_price: u64,
    height: u64,
}

/// What this node has seen. After a restart, sending the complete rivals from the cheapest upwards
/// restores it.
#[derive(Clone, Debug, Default)]
pub(super) struct Evidence {
    pub(super) sends: Sends,
    /// The current price.
    price: u64,
    /// The nonce that the chain executes next, and since which block.
    next: Option<(u64, u64)>,
    /// The attempts that are being sent, with their nonces and prices.
    sending: BTreeMap<AttemptId, (u64, u64)>,
    /// The highest refused price for each nonce.
    refused: BTreeMap<u64, Refusal>,
}

/// What the evidence means for one nonce.
#[derive(Clone, Copy)]
pub(super) struct Demand<'a> {
    /// The current price, or a higher one that was refused. Every limit is a multiple of this.
    pub(super) base: u64,
    /// The lowest price that may do.
    pub(super) needed: u64,
    /// The price to propose.
    pub(super) target: u64,
    /// The cheapest complete rival that will do, or else the one with the best chance.
    pub(super) best: Option<&'a Attempt>,
}

impl Demand<'_> {
    /// Whether a complete rival will do.
    pub(super) fn is_met(&self) -> bool {
        self.best.is_some_and(|it| price_of(it) >= self.needed)
    }
}

impl Evidence {
    pub(super) fn sent(&mut self, id: AttemptId, answer: Sent, height: u64) {
        match (self.sending.get(&id).copied(), &answer) {
            // A refusal below the known price says nothing new, so a cheap attempt raises no limit.
            (Some((nonce, price)), Sent::TooCheap(_)) if price >= self.price => {
                let new = Refusal {
                    price,
                    known_price: self.price,
                    height,
                };
                // The transactions that are queued after this one would get the same answer.
                for (later, _) in self.sending.values().filter(|it| it.0 >= nonce) {
                    if self.refused.get(later).is_none_or(|it| it.price <= price) {
                        self.refused.insert(*later, new);
                    }
                }
            }
            // A mempool that still has a transaction says nothing about its price for new ones.
            (Some((nonce, price)), Sent::Held) if !self.is_held(&id) => {
                self.refused
                    .retain(|at, it| *at < nonce || it.price < price);
            }
            _ => {}
        }
        self.sends.note(id, answer, height);
    }

    /// Follows the chain, and forgets the refusals that a change of its price has outdated.
    pub(super) fn follow(&mut self, next: Option<u64>, height: u64, price: u64) {
        self.price = price;
        self.next = self
            .next
            .filter(|it| Some(it.0) == next)
            .or(next.map(|it| (it, height)));
        self.refused.retain(|nonce, it| {
            Some(*nonce) >= next
                && height <= it.height.saturating_add(MEMORY_BLOCKS)
                && (percent(it.known_price, 90)..=it.price).contains(&price)
        });
    }

    /// Notes what is sent from now on. Of other attempts, only the time in a mempool is kept.
    pub(super) fn set_sending(&mut self, work: &Work, all: &[&Attempt]) {
        self.sending = all
            .iter()
            .map(|it| (it.built.id, (it.draft.nonces.start, price_of(it))))
            .collect();
        let known = work.attempts.iter().map(|it| it.built.id);
        let kept = BTreeSet::from_iter(
            known.filter(|id| self.sending.contains_key(id) || self.is_held(id)),
        );
        self.sends.retain(|id| kept.contains(id));
    }

    /// Whether the last send has found the attempt or a rival in a mempool.
    pub(super) fn is_held(&self, id: &AttemptId) -> bool {
        matches!(self.sends.last(id), Some(Sent::Held | Sent::RivalHeld(_)))
    }

    /// Whether blocks have passed an attempt over. Waiting for an earlier sequence does not count.
    pub(super) fn is_overdue(&self, attempt: &Attempt, height: u64) -> bool {
        self.next.is_some_and(|(nonce, since)| {
            let waited = self
                .sends
                .held_for(&attempt.built.id)
                .min(height.saturating_sub(since));
            nonce == attempt.draft.nonces.start && waited >= PATIENCE_BLOCKS
        })
    }

    pub(super) fn demand<'a>(&self, nonce: u64, rivals: &[&'a Attempt], height: u64) -> Demand<'a> {
        let complete = || rivals.iter().copied().filter(|it| it.is_complete());
        let (mut base, mut needed, mut target) = (self.price, self.price, self.price);
        if complete().next().is_some() {
            // The price may go on rising, and released nodes sign no smaller step.
            target = percent(self.price, 125);
        }
        let overdue = complete().filter(|it| self.is_overdue(it, height));
        if let Some(price) = overdue.map(price_of).max().filter(|it| *it >= self.price) {
            target = percent(self.price, 200);
            needed = percent(price, 125).min(target);
        }
        if let Some(it) = self.refused.get(&nonce) {
            (base, target) = (it.price, percent(it.price, 200));
            needed = needed.max(it.price.saturating_add(1));
        }
        // A rival from a time of higher prices costs more than a new attempt. The limit is slightly
        // above what this node signs, because fees are rounded up.
        let most = percent(base, 260).max(complete().map(price_of).min().unwrap_or(0));
        let complete =
            || complete().filter(|it| price_of(it) <= most || self.is_held(&it.built.id));
        let cheapest = complete()
            .filter(|it| price_of(it) >= needed)
            .min_by_key(|it| it.built.fee);
        let is_pending = |it: &Attempt| self.is_held(&it.built.id) && !self.is_overdue(it, height);
        let best = cheapest.or_else(|| complete().max_by_key(|it| (is_pending(it), price_of(it))));
        Demand {
            base,
            needed,
            target,
            best,
        }
    }
}

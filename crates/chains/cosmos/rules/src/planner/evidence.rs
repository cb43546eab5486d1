//! Derives the price that a nonce needs from what this node has seen itself.

use std::collections::{BTreeMap, BTreeSet};

use prost::Message as _;
use quorate_protocol::attempt::{Attempt, AttemptId, Work};
use quorate_protocol::sends::{Sends, Sent};
use quorate_protocol::small_fee::WaitingSince;
use quorate_protocol::wire::CosmosAttempt;

/// The account's next transaction is replaced after a mempool has held it for so many blocks.
const PATIENCE_BLOCKS: u64 = 20;

/// A node signs a small fee for the replacement of a transaction that is so many blocks old.
const SMALL_FEE_BLOCKS: u64 = 3;

/// An operator must act after mempools have held the rivals of the next nonce for so many blocks.
const STALLED_BLOCKS: u64 = 3 * PATIENCE_BLOCKS;

/// A refusal is forgotten when the chain's price falls below this percentage of what it was then.
const FALLEN_PERCENT: u64 = 90;

/// The smallest step of a replacement's price, and the step when the right price is unknown.
const STEP_PERCENT: u64 = 125;
const DOUBLE_PERCENT: u64 = 200;

/// The highest price that is sent while there is a cheaper rival, in percent of [`Demand::base`]. It
/// is slightly above what this node signs, because fees are rounded up.
const MOST_SENT_PERCENT: u64 = 260;

pub(super) fn parameters(attempt: &Attempt) -> CosmosAttempt {
    CosmosAttempt::decode(&*attempt.draft.parameters).unwrap_or_default()
}

pub(super) fn price_of(attempt: &Attempt) -> u64 {
    price_with(attempt, attempt.built.fee)
}

/// The price that an attempt would offer with another fee.
fn price_with(attempt: &Attempt, fee: u64) -> u64 {
    let price = u128::from(fee) * 1_000_000 / u128::from(parameters(attempt).gas.max(1));
    price.try_into().unwrap_or(u64::MAX)
}

/// The price of one gas, as `chain.gas_price` takes it.
pub(super) fn per_gas(price: u64) -> String {
    let digits = format!("{}.{:06}", price / 1_000_000, price % 1_000_000);
    digits.trim_end_matches('0').trim_end_matches('.').into()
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
}

/// The nonce that the chain executes next.
#[derive(Clone, Copy, Debug)]
struct NextNonce {
    nonce: u64,
    since_height: u64,
    /// The price that is sent because blocks have passed over a rival, or 0 if they have not.
    climbed_price: u64,
    /// The same for the nonce before it, when the chain executed that one.
    previous_climbed_price: u64,
}

/// An attempt that is being sent.
#[derive(Clone, Copy, Debug)]
struct Offer {
    nonce: u64,
    price: u64,
}

/// What this node has seen. After a restart, sending the complete rivals from the cheapest upwards
/// restores it.
#[derive(Clone, Debug, Default)]
pub(super) struct Evidence {
    pub(super) sends: Sends,
    pub(super) waiting: WaitingSince,
    /// The current price.
    price: u64,
    next: Option<NextNonce>,
    sending: BTreeMap<AttemptId, Offer>,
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
    /// The fee that a replacement may pay whatever the price is, or 0 if no transaction has waited.
    pub(super) small_fee: u64,
    /// The price to propose.
    pub(super) target: u64,
    /// The cheapest complete rival that will do, or else the one with the best chance.
    pub(super) best: Option<&'a Attempt>,
    /// The price of the cheapest complete rival.
    lowest_price: Option<u64>,
    /// Whether blocks have passed over a rival that pays the current price.
    is_climbing: bool,
}

impl Demand<'_> {
    /// The price that a further attempt must exceed. A node that sends nothing cannot count on its
    /// best rival, because the nodes that do send may find that one too dear.
    pub(super) fn price_to_beat(&self, work: &Work) -> Option<u64> {
        match work.submits {
            true => self.best.map(price_of),
            false => self.lowest_price,
        }
    }

    /// Whether a complete rival will do.
    pub(super) fn is_met(&self) -> bool {
        self.best.is_some_and(|best| price_of(best) >= self.needed)
    }
}

impl Evidence {
    pub(super) fn sent(&mut self, id: AttemptId, answer: Sent, height: u64) {
        // A refusal below the known price says nothing new, so a cheap attempt raises no limit. No other
        // answer undoes a refusal, because a cache can answer for a transaction that no mempool has.
        if let Some(Offer { nonce, price }) = self.sending.get(&id).copied()
            && matches!(answer, Sent::TooCheap(_))
            && price >= self.price
        {
            let new = Refusal {
                price,
                known_price: self.price,
            };
            // The transactions that are queued after this one would get the same answer.
            for later in self.sending.values().filter(|offer| offer.nonce >= nonce) {
                let known = self.refused.get(&later.nonce);
                if known.is_none_or(|refusal| refusal.price <= price) {
                    self.refused.insert(later.nonce, new);
                }
            }
        }
        self.sends.note(id, answer, height);
    }

    /// Follows the chain, and forgets the refusals that a change of its price has outdated.
    pub(super) fn follow(&mut self, next: Option<u64>, height: u64, price: u64) {
        self.price = price;
        if self.next.map(|known| known.nonce) != next {
            let previous = self.next.filter(|known| known.nonce.checked_add(1) == next);
            self.next = next.map(|nonce| NextNonce {
                nonce,
                since_height: height,
                climbed_price: 0,
                previous_climbed_price: previous.map_or(0, |known| known.climbed_price),
            });
        }
        self.refused.retain(|nonce, refusal| {
            let is_waiting = next.is_none_or(|next| *nonce >= next);
            // After a fall, the mempool may ask for less. After a rise beyond the refused price,
            // the chain's price is the better evidence.
            let lowest = percent(refusal.known_price, FALLEN_PERCENT);
            is_waiting && (lowest..=refusal.price).contains(&price)
        });
    }

    /// Notes how far the price of the next nonce has climbed. Blocks pass over no other nonce.
    pub(super) fn note_climb(&mut self, demand: Demand<'_>) {
        if let Some(next) = &mut self.next
            && demand.is_climbing
        {
            next.climbed_price = demand.best.map_or(0, price_of);
        }
    }

    /// Notes what is sent from now on. Of other attempts, only the time in a mempool is kept.
    pub(super) fn set_sending(&mut self, work: &Work, all: &[&Attempt]) {
        self.sending = all
            .iter()
            .map(|attempt| {
                let offer = Offer {
                    nonce: attempt.draft.nonces.start,
                    price: price_of(attempt),
                };
                (attempt.built.id, offer)
            })
            .collect();
        let known = work.attempts.iter().map(|attempt| attempt.built.id);
        let kept = BTreeSet::from_iter(
            known.filter(|id| self.sending.contains_key(id) || self.is_held(id)),
        );
        self.sends.retain(|id| kept.contains(id));
    }

    /// Whether the last send has found the attempt or a rival in a mempool.
    pub(super) fn is_held(&self, id: &AttemptId) -> bool {
        self.sends.last(id).is_some_and(Sent::is_in_mempool)
    }

    /// How many blocks have passed an attempt over. Waiting for an earlier sequence does not count.
    fn passed_over_for(&self, attempt: &Attempt, height: u64) -> u64 {
        let own = |next: &NextNonce| next.nonce == attempt.draft.nonces.start;
        self.next.filter(own).map_or(0, |next| {
            self.sends
                .held_for(&attempt.built.id)
                .min(height.saturating_sub(next.since_height))
        })
    }

    pub(super) fn is_overdue(&self, attempt: &Attempt, height: u64) -> bool {
        self.passed_over_for(attempt, height) >= PATIENCE_BLOCKS
    }

    /// Whether the next nonce has been passed over for so long that replacements evidently do not help.
    pub(super) fn is_stalled(&self, nonce: u64, rivals: &[&Attempt], height: u64) -> bool {
        let held: u64 = rivals
            .iter()
            .map(|rival| self.sends.held_for(&rival.built.id))
            .sum();
        self.next.is_some_and(|next| {
            next.nonce == nonce
                && held.min(height.saturating_sub(next.since_height)) >= STALLED_BLOCKS
        })
    }

    pub(super) fn demand<'a>(
        &self,
        nonce: u64,
        rivals: &[&'a Attempt],
        height: u64,
        small_fee: u64,
    ) -> Demand<'a> {
        let has_waited = self.waiting.blocks((nonce, None), height) >= SMALL_FEE_BLOCKS;
        let small_fee = if has_waited { small_fee } else { 0 };
        let complete = || rivals.iter().copied().filter(|rival| rival.is_complete());
        let mut base = self.price;
        let mut needed = self.price;
        let mut target = self.price;
        if complete().next().is_some() {
            // The price may go on rising, and released nodes sign no smaller step.
            target = percent(self.price, STEP_PERCENT);
        }
        // What the previous nonce needed is tried early. Otherwise every payment of a queue would
        // climb through all steps again, for as long as blocks demand more than the reported price.
        let previous = self.next.map_or(0, |next| next.previous_climbed_price);
        let needs_more = |rival: &&Attempt| {
            self.is_overdue(rival, height)
                || (price_of(rival) < previous.min(price_with(rival, small_fee))
                    && self.passed_over_for(rival, height) >= SMALL_FEE_BLOCKS)
        };
        // Blocks have passed over a transaction that pays the current price. The endpoint may just
        // not relay it, so the target rises beyond twice that price only up to the small fee.
        let passed_over = complete()
            .filter(needs_more)
            .max_by_key(|rival| price_of(rival))
            .filter(|rival| price_of(rival) >= self.price);
        if let Some(rival) = passed_over {
            let raised = match price_of(rival) < previous {
                true => previous,
                false => percent(price_of(rival), DOUBLE_PERCENT),
            };
            let raised = raised.min(price_with(rival, small_fee));
            target = percent(self.price, DOUBLE_PERCENT).max(raised);
            needed = percent(price_of(rival), STEP_PERCENT).min(target);
        }
        // A mempool can demand more than its endpoint reports, so only a refusal raises the base.
        if let Some(refusal) = self.refused.get(&nonce) {
            base = refusal.price;
            target = target.max(percent(refusal.price, DOUBLE_PERCENT));
            needed = needed.max(refusal.price.saturating_add(1));
        }
        // A rival from a time of higher prices costs more than a new attempt.
        let lowest_price = complete().map(price_of).min();
        let most = percent(base, MOST_SENT_PERCENT).max(lowest_price.unwrap_or(0));
        let sendable = || {
            complete().filter(|rival| {
                price_of(rival) <= most
                    || rival.built.fee <= small_fee
                    || self.is_held(&rival.built.id)
            })
        };
        let cheapest = sendable()
            .filter(|rival| price_of(rival) >= needed)
            .min_by_key(|rival| rival.built.fee);
        // A mempool replaces nothing, so a rival that it holds has a better chance than a dearer one.
        let is_pending =
            |rival: &Attempt| self.is_held(&rival.built.id) && !self.is_overdue(rival, height);
        let best = cheapest
            .or_else(|| sendable().max_by_key(|rival| (is_pending(rival), price_of(rival))));
        Demand {
            base,
            needed,
            small_fee,
            target,
            best,
            lowest_price,
            is_climbing: passed_over.is_some(),
        }
    }
}

//! Counts the fees of attempts towards this trustee's ceilings.

use std::collections::{BTreeMap, BTreeSet};

use quorate_protocol::attempt::{Attempt, Ceilings, DailyFees, Slot};

use crate::api::{Now, Record, Surcharge};
use crate::engine::Engine;

const HOUR_MS: u64 = 60 * 60 * 1_000;
pub(super) const DAY_MS: u64 = 24 * HOUR_MS;

/// The journal's key for the surcharge of a slot.
fn key_of((nonce, parent): Slot) -> Vec<u8> {
    let parent = parent.iter().flatten().copied();
    nonce.to_be_bytes().into_iter().chain(parent).collect()
}

impl Engine {
    /// Which of this trustee's ceilings an attempt would exceed.
    pub(crate) fn too_dear(&self, now: Now, attempt: &Attempt) -> Option<&'static str> {
        let Ceilings {
            max_fee,
            max_daily_fees,
        } = self.attempts.ceilings;
        // A day's fees must not keep the trustees from stopping a payment or removing a key. A
        // cancellation that adds a payment is not exempt, because that payment would evade the ceiling.
        let is_exempt =
            attempt.is_handover || (!attempt.cancelled.is_empty() && self.adds_no_payment(attempt));
        if !attempt.concerns(&self.config.node_id) {
            None
        } else if attempt.built.fee > max_fee {
            Some("the fee would exceed chain.max_fee: wait until fees fall, or raise that setting")
        } else if !is_exempt && self.daily_fees(now, Some(attempt)).total() > max_daily_fees {
            Some(
                "the fees of the last 24 h would exceed chain.max_daily_fees: wait, or raise that setting",
            )
        } else {
            None
        }
    }

    /// The fees of the last day, perhaps with a further attempt. They follow from the replicated log,
    /// so a lost disk does not reset them.
    pub(super) fn daily_fees(&self, now: Now, next: Option<&Attempt>) -> DailyFees {
        let skew_ms = self.state.rules().clock_skew_ms();
        let from_ms = now.wall_ms.saturating_sub(DAY_MS + skew_ms);
        let mut dearest =
            BTreeMap::from_iter(next.map(|attempt| (attempt.slot(), attempt.built.fee)));
        let mut parents = BTreeSet::from_iter(next.and_then(|attempt| attempt.built.parent));
        let own = &self.config.node_id;
        // A child comes after its parent, so this order finds whole lines of ancestors.
        let newest_first = self.state.attempts().iter().rev();
        for attempt in newest_first.filter(|attempt| attempt.concerns(own)) {
            // Others can complete in secret what this node has signed. A parent counts even if the
            // store has hidden its signatures, because its child cannot execute without it.
            let may_execute = attempt.is_complete()
                || attempt.signatures.contains_key(own)
                || parents.contains(&attempt.built.id);
            let is_recent = attempt.time_ms >= from_ms;
            let was_signed_here = self.attempts.signed.contains_key(&attempt.built.id);
            if (may_execute && is_recent) || was_signed_here {
                parents.extend(attempt.built.parent);
                if !attempt.only_cancels() && !attempt.is_handover {
                    // The chain executes at most one of the rivals in a slot, and that may be the
                    // dearest.
                    let fee = dearest.entry(attempt.slot()).or_default();
                    *fee = attempt.built.fee.max(*fee);
                }
            }
        }
        DailyFees {
            by_slot: dearest,
            dropped: self.state.spent_since(own, from_ms),
        }
    }

    /// Whether this node has signed an attempt. The log drops a signature that follows a give-up.
    pub(super) fn has_signed(&self, attempt: &Attempt) -> bool {
        attempt.signatures.contains_key(&self.config.node_id)
            || self.attempts.signed.contains_key(&attempt.built.id)
    }

    /// Stores what the current replacements add to their fees. The replicated state drops the attempts
    /// of most ballots that have ended, and then keeps only the sum of all fees.
    pub(super) fn note_surcharges(&mut self, now: Now) {
        let from_ms = now.wall_ms.saturating_sub(DAY_MS);
        let own = &self.config.node_id;
        let all = self.state.attempts().iter();
        let all = all.filter(|attempt| attempt.concerns(own));
        let mut cheapest = BTreeMap::<Slot, u64>::new();
        for attempt in all.clone().filter(|attempt| attempt.is_complete()) {
            let fee = cheapest.entry(attempt.slot()).or_insert(u64::MAX);
            *fee = attempt.built.fee.min(*fee);
        }
        let stored = &self.gate.kept.surcharges;
        let mut changes = BTreeMap::new();
        for (key, surcharge) in stored {
            if surcharge.time_ms < from_ms {
                changes.insert(key.clone(), None);
            }
        }
        for attempt in all.filter(|attempt| !attempt.only_cancels() && !attempt.is_handover) {
            let may_execute =
                attempt.is_complete() || attempt.is_paid_by_proposer() || self.has_signed(attempt);
            let first_fee = cheapest.get(&attempt.slot()).copied().unwrap_or(u64::MAX);
            let amount = attempt.built.fee.saturating_sub(first_fee);
            let key = key_of(attempt.slot());
            let known = changes.get(&key).map_or(stored.get(&key), Option::as_ref);
            let known_amount = known.map_or(0, |surcharge| surcharge.amount);
            if may_execute && attempt.time_ms >= from_ms && amount > known_amount {
                let (nonce, parent) = attempt.slot();
                let surcharge = Surcharge {
                    nonce,
                    parent: parent.map(Vec::from).unwrap_or_default(),
                    amount,
                    time_ms: attempt.time_ms,
                };
                changes.insert(key, Some(surcharge));
            }
        }
        for (key, surcharge) in changes {
            let stored = &mut self.gate.kept.surcharges;
            match &surcharge {
                Some(surcharge) => stored.insert(key.clone(), surcharge.clone()),
                None => stored.remove(&key),
            };
            self.persist(Record::Surcharge { key, surcharge });
        }
    }

    /// The surcharges of the last day.
    pub(super) fn surcharges(&self, now: Now) -> DailyFees {
        // Before the first plan, the ceilings are not known yet.
        let small_fee = match self.attempts.ceilings.max_fee {
            0 => u64::MAX,
            _ => self.attempts.ceilings.small_fee(),
        };
        let by_slot = self.gate.kept.surcharges.values().map(|surcharge| {
            let parent = surcharge.parent.as_slice().try_into().ok();
            // A larger surcharge needed evidence, so only this part can be due to the small fee.
            ((surcharge.nonce, parent), surcharge.amount.min(small_fee))
        });
        // All fees from before the loss of a journal may have been surcharges.
        let spent_since = |from_ms| self.state.spent_since(&self.config.node_id, from_ms);
        let forgotten = self.gate.kept.loss.as_ref().map_or(0, |loss| {
            let after_loss = spent_since(loss.found_ms.saturating_add(HOUR_MS));
            spent_since(now.wall_ms.saturating_sub(DAY_MS)).saturating_sub(after_loss)
        });
        DailyFees {
            by_slot: by_slot.collect(),
            dropped: forgotten,
        }
    }
}

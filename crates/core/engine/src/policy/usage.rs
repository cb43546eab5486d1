//! Counts what was paid and what is still to be paid under one rolling limit.

use std::collections::BTreeMap;

use quorate_protocol::TxId;

use super::Limit;

/// Payments leave the window in so many steps, so that memory does not grow with their number. A
/// payment therefore counts for up to a thousandth of the window longer than it has to.
const STEPS: u64 = 1_000;

/// A place in the order of releases, which is the same on all nodes.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Place {
    /// The segment of the release.
    segment: u64,
    tx_id: TxId,
}

impl Place {
    pub(crate) fn new(segment: u64, tx_id: &TxId) -> Self {
        Self {
            segment,
            tx_id: tx_id.clone(),
        }
    }
}

/// A payment that can still be made.
#[derive(Clone, Debug)]
struct PendingPayment {
    units: u128,
    /// The sum of the pending payments up to and including this one.
    running_sum: u128,
}

/// The use of one limit.
#[derive(Clone, Debug)]
pub struct Usage {
    /// The limit.
    pub limit: Limit,
    /// What was paid, by the time at which it leaves the window.
    spent: BTreeMap<u64, u128>,
    pending: BTreeMap<Place, PendingPayment>,
    /// What was still free for the pending payments at the last [`Usage::settle`].
    free: u128,
    first_blocked: Option<TxId>,
}

impl Usage {
    /// A limit of which nothing is used.
    pub fn new(limit: Limit) -> Self {
        Self {
            limit,
            spent: BTreeMap::new(),
            pending: BTreeMap::new(),
            free: 0,
            first_blocked: None,
        }
    }

    /// Counts a payment that was made at `at_ms` or earlier.
    pub fn spend(&mut self, units: u128, at_ms: u64) {
        let window_ms = self.limit.window_ms;
        let until_ms = at_ms.saturating_add(window_ms);
        // The time is rounded up, because a payment that left early would free its share too soon.
        let rounded = until_ms.checked_next_multiple_of(window_ms.div_ceil(STEPS));
        let sum = self.spent.entry(rounded.unwrap_or(until_ms)).or_default();
        *sum = sum.saturating_add(units);
    }

    /// What was paid in the window that ends at `now_ms`.
    pub fn paid(&self, now_ms: u64) -> u128 {
        let recent = self.spent.range(now_ms..);
        recent.fold(0, |sum, (_, units)| sum.saturating_add(*units))
    }

    /// The sum of the payments that can still be made.
    pub fn pending(&self) -> u128 {
        let last = self.pending.values().next_back();
        last.map_or(0, |payment| payment.running_sum)
    }

    /// Adds a pending payment, or removes it. It does not fit before the next [`Usage::settle`].
    pub(crate) fn set_pending(&mut self, place: Place, units: Option<u128>) {
        match units {
            Some(units) => self.pending.insert(
                place,
                PendingPayment {
                    units,
                    running_sum: u128::MAX,
                },
            ),
            None => self.pending.remove(&place),
        };
    }

    /// Works out which pending payments fit now, and forgets what left the window before `past_ms`.
    pub(crate) fn settle(&mut self, now_ms: u64, past_ms: u64) {
        self.spent = self.spent.split_off(&past_ms);
        self.free = self.limit.most.saturating_sub(self.paid(now_ms));
        let mut before = 0;
        for payment in self.pending.values_mut() {
            payment.running_sum = payment.units.saturating_add(before);
            before = payment.running_sum;
        }
        let blocked = self
            .pending
            .iter()
            .find(|(_, payment)| payment.running_sum > self.free);
        self.first_blocked = blocked.map(|(place, _)| place.tx_id.clone());
    }

    /// Whether a payment must wait, because it and the earlier ones do not fit together.
    pub(crate) fn blocks(&self, place: &Place) -> bool {
        // Requests that each fit by themselves could together exceed the limit.
        self.pending
            .get(place)
            .is_some_and(|payment| payment.running_sum > self.free)
    }

    /// When a blocked payment will fit. Returns `None` if that depends on when earlier ones end.
    pub(crate) fn fits_at(&self, place: &Place) -> Option<u64> {
        self.has_room_at(self.pending.get(place)?.running_sum)
    }

    /// The first pending payment that must wait. All later ones wait behind it.
    pub(crate) fn first_blocked(&self) -> Option<&TxId> {
        self.first_blocked.as_ref()
    }

    /// The pending payments with their amounts, in the order in which they are made.
    pub fn queue(&self) -> impl Iterator<Item = (&TxId, u128)> {
        self.pending
            .iter()
            .map(|(place, payment)| (&place.tx_id, payment.units))
    }

    /// When a sum that does not fit now will fit. Returns `None` if it is more than the limit.
    pub fn has_room_at(&self, sum: u128) -> Option<u64> {
        let mut room = self.limit.most.checked_sub(sum)?;
        for (until_ms, units) in self.spent.iter().rev() {
            match room.checked_sub(*units) {
                Some(rest) => room = rest,
                None => return Some(*until_ms),
            }
        }
        None
    }
}

//! Adds up a statement, and makes sure that a movement counts once although both its payment and the
//! chain report it.

use std::collections::{BTreeMap, BTreeSet};

use quorate_chain::history::{Flow, Movement};
use quorate_protocol::payment::{Address, Token, Transfer};

/// The kind of a line, whether its amount is negative, and the size of that amount.
pub(super) type Entry = (&'static str, (bool, u128));

/// The figures of one asset in its smallest unit. A sum that overflows stays at `u128::MAX`.
#[derive(Clone, Copy, Default)]
pub(super) struct Sums {
    pub(super) opening: Option<u128>,
    pub(super) deposits: u128,
    pub(super) payments: u128,
    pub(super) fees: u128,
    pub(super) outflows: u128,
}

impl Sums {
    /// The closing balance minus the one that these figures give with so much in outflows: whether
    /// it is negative, and its size.
    pub(super) fn rest(&self, closing: Option<u128>, outflows: u128) -> Option<(bool, u128)> {
        let sum = |all: &[u128]| {
            let sum = all.iter().copied().fold(0, u128::saturating_add);
            Some(sum).filter(|it| *it < u128::MAX)
        };
        let had = sum(&[self.opening?, self.deposits])?;
        let found = sum(&[closing?, self.payments, self.fees, outflows])?;
        Some((found < had, found.abs_diff(had)))
    }
}

/// What a statement has counted so far.
#[derive(Default)]
pub(super) struct Tally {
    pub(super) sums: BTreeMap<Token, Sums>,
    /// The account's addresses of all epochs.
    own: BTreeSet<Address>,
    /// The approved movements that the chain has yet to show, by the hash of their transaction.
    /// Those whose transaction is not known have the empty hash.
    expected: BTreeMap<String, Vec<Transfer>>,
}

fn add(kind: &'static str, sum: &mut u128, units: u128) -> Entry {
    *sum = sum.saturating_add(units);
    (kind, (kind != "deposit", units))
}

impl Tally {
    pub(super) fn new(own: impl IntoIterator<Item = Address>) -> Self {
        Self {
            own: own.into_iter().collect(),
            ..Self::default()
        }
    }

    pub(super) fn of(&mut self, token: &Token) -> &mut Sums {
        self.sums.entry(token.clone()).or_default()
    }

    pub(super) fn expect(&mut self, hash: &str, mut approved: Vec<Transfer>) {
        approved.retain(|it| it.units < u128::MAX && !self.own.contains(&it.payee));
        if !approved.is_empty() {
            self.expected
                .entry(hash.into())
                .or_default()
                .extend(approved);
        }
    }

    /// Counts an approved movement. One to the account itself is also a deposit.
    pub(super) fn pay(&mut self, it: &Transfer) -> Vec<Entry> {
        let (returns, sums) = (self.own.contains(&it.payee), self.of(&it.token));
        let mut all = vec![add("payment", &mut sums.payments, it.units)];
        all.extend(returns.then(|| add("deposit", &mut sums.deposits, it.units)));
        all
    }

    /// Counts a movement on the chain, as far as no payment covers it.
    pub(super) fn count(&mut self, hash: &str, it: &Movement) -> Option<Entry> {
        let (mut units, other) = (it.units, it.counterparty.as_ref());
        if other.is_some_and(|it| self.own.contains(it)) {
            return None;
        }
        for hash in [hash, ""].into_iter().filter(|_| it.flow == Flow::Out) {
            let all = self.expected.get_mut(hash).into_iter().flatten();
            let all =
                Vec::from_iter(all.filter(|own| {
                    own.token == it.token && other.is_none_or(|it| own.payee == *it)
                }));
            let is_sum = all.iter().map(|it| it.units).fold(0, u128::saturating_add) == units;
            for approved in all {
                // Without a hash, only the same amount or sum shows that it is the same payment.
                if !hash.is_empty() || is_sum || approved.units == units {
                    let covered = units.min(approved.units);
                    (units, approved.units) = (units - covered, approved.units - covered);
                }
            }
        }
        let sums = self.of(&it.token);
        (units > 0).then(|| match it.flow {
            Flow::In => add("deposit", &mut sums.deposits, units),
            Flow::Out => add("outflow", &mut sums.outflows, units),
            Flow::Fee => add("fee", &mut sums.fees, units),
        })
    }
}

#[cfg(test)]
mod tests;

//! Compares a payment with the cluster's recent payments.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use quorate_protocol::TxId;
use quorate_protocol::evm::ChainAddress;

use crate::policy::{Action, Asset, Kind, Signal};

/// The signals that [`Habits::signals`] gives, and that a rule can name.
pub const PAYMENT_SIGNALS: [&str; 5] = [
    "FIRST_PAYMENT",
    "LOOKALIKE_PAYEE",
    "FIRST_FUNCTION",
    "UNUSUAL_AMOUNT",
    "SAME_CALL",
];

/// An asset has a usual amount once it was paid so often.
const LEAST_PAYMENTS: usize = 20;

/// The first three and the last four hexadecimal digits of an address. Wallets show little more,
/// so a thief generates an address in which they are the same.
fn looks(ChainAddress(bytes): &ChainAddress) -> u32 {
    u32::from_be_bytes([bytes[0], bytes[1] >> 4, bytes[18], bytes[19]])
}

/// The addresses that a trustee has written into its address book or its policy.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Known(BTreeSet<(u32, ChainAddress)>);

impl FromIterator<ChainAddress> for Known {
    fn from_iter<I: IntoIterator<Item = ChainAddress>>(all: I) -> Self {
        Self(all.into_iter().map(|it| (looks(&it), it)).collect())
    }
}

/// The cluster's recent confirmed calls.
#[derive(Clone, Debug, Default)]
pub struct Habits {
    /// The calls, oldest first.
    calls: VecDeque<(TxId, Action)>,
    /// Their amounts in each asset, in ascending order.
    amounts: BTreeMap<Asset, Vec<u128>>,
}

fn function(action: &Action) -> Option<(ChainAddress, &[u8])> {
    let call = action.call.as_ref()?;
    Some((call.to, call.data.get(..4)?))
}

impl Habits {
    /// How many payments form the baseline.
    pub const RECENT: usize = 2_000;

    /// An amount is unusual from this [`Habits::excess`] on. `make bench-signals` tunes it.
    pub const UNUSUAL: f64 = 4.0;

    /// Adds a confirmed payment to the baseline.
    pub fn note(&mut self, tx_id: TxId, action: Action) {
        if action.call.is_none() {
            return;
        }
        if let Some(asset) = action.asset.filter(|_| action.units > 0) {
            let amounts = self.amounts.entry(asset).or_default();
            amounts.insert(
                amounts.partition_point(|it| *it < action.units),
                action.units,
            );
        }
        self.calls.push_back((tx_id, action));
        if self.calls.len() > Self::RECENT {
            self.forget_oldest();
        }
    }

    fn forget_oldest(&mut self) -> Option<()> {
        let (_, oldest) = self.calls.pop_front()?;
        let amounts = self.amounts.get_mut(&oldest.asset?)?;
        amounts.remove(amounts.binary_search(&oldest.units).ok()?);
        self.amounts.retain(|_, it| !it.is_empty());
        Some(())
    }

    /// The amount divided by the 95th percentile of its asset's amounts, and how many those are.
    pub fn excess(&self, action: &Action) -> Option<(f64, usize)> {
        let amounts = self.amounts.get(&action.asset?)?;
        let count = Some(amounts.len()).filter(|count| *count >= LEAST_PAYMENTS)?;
        Some((
            action.units as f64 / amounts[count * 95 / 100] as f64,
            count,
        ))
    }

    /// What is unusual about a call.
    pub fn signals(&self, action: &Action, known: &Known) -> Vec<Signal> {
        let (Some(payee), Some(call)) = (action.payee, &action.call) else {
            return Vec::new();
        };
        let (mut signals, count) = (Vec::new(), self.calls.len());
        let mut add = |reason, message| signals.push(Signal { reason, message });
        let none = || match count {
            0 | 1 => "no earlier payment".to_owned(),
            _ => format!("none of the last {count} payments"),
        };
        let like = looks(&payee);
        let similar = self
            .calls
            .iter()
            .filter(|(_, it)| it.payee.as_ref().map(looks) == Some(like));
        let (same, others): (Vec<_>, Vec<_>) =
            similar.partition(|(_, it)| it.payee == action.payee);
        if same.is_empty() {
            add("FIRST_PAYMENT", format!("{} went to {payee}", none()));
        }
        let written = known
            .0
            .range((like, ChainAddress::ZERO)..=(like, ChainAddress([0xff; 20])));
        let written = written.map(|(_, it)| *it).find(|it| *it != payee);
        if let Some(other) = written.or_else(|| others.first()?.1.payee) {
            let message = format!("{payee} begins and ends like {other}, but is another address");
            add("LOOKALIKE_PAYEE", message);
        }
        if action.kind != Kind::Payment
            && !self
                .calls
                .iter()
                .any(|(_, it)| function(it) == function(action))
        {
            let message = format!("{} called this function of {}", none(), call.to);
            add("FIRST_FUNCTION", message);
        }
        if let Some((times, count)) = self.excess(action).filter(|(it, _)| *it >= Self::UNUSUAL) {
            let message = format!(
                "the amount is at least {} times as large as 95 % of the last {count} payments in \
                 this asset",
                times.min(1e6) as u64
            );
            add("UNUSUAL_AMOUNT", message);
        }
        let repeated = same.iter().rfind(|(_, it)| {
            let mut earlier = it.call.iter();
            earlier.any(|it| (it.amount, it.to, &it.data) == (call.amount, call.to, &call.data))
        });
        if let Some((tx_id, _)) = repeated {
            add(
                "SAME_CALL",
                format!("the same payment was already made as {tx_id}"),
            );
        }
        signals
    }
}

#[cfg(test)]
mod tests {
    use quorate_protocol::evm::{Amount, Call};

    use super::*;

    #[test]
    fn the_usual_amount_follows_the_recent_payments_only() {
        let pay = |wei| {
            Action::of_call(Call {
                to: ChainAddress([1; 20]),
                amount: Amount(wei),
                data: Vec::new(),
                again: None,
            })
        };
        let mut habits = Habits::default();
        for (wei, times) in [(1_000, 1.0), (10, 100.0)] {
            (0..Habits::RECENT).for_each(|_| habits.note("paid".parse().unwrap(), pay(wei)));
            assert_eq!(habits.excess(&pay(1_000)), Some((times, Habits::RECENT)));
        }
    }
}

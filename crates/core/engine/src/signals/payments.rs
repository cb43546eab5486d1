//! Compares a payment with the cluster's recent payments.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use quorate_protocol::choice::MAX_DATA_LEN;
use quorate_protocol::message::Message;
use quorate_protocol::payment::Address;
use quorate_protocol::{TxId, compose};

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

/// The first five and the last four characters of an address, in lower case. Wallets show little
/// more, so a thief generates an address in which they are the same.
///
/// A prefix such as `bc1q` or `cosmos1` counts on purpose. It also fills the start that a wallet
/// shows, so a thief may copy only the end.
fn looks(address: &Address) -> u128 {
    let text = address.as_str().bytes();
    let ends = text.clone().take(5).chain(text.rev().take(4));
    ends.fold(0, |all, byte| {
        all << 8 | u128::from(byte.to_ascii_lowercase())
    })
}

/// The addresses that a trustee has written into its address book or its policy.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Known(BTreeSet<(u128, Address)>);

impl FromIterator<Address> for Known {
    fn from_iter<I: IntoIterator<Item = Address>>(all: I) -> Self {
        Self(
            all.into_iter()
                .map(|address| (looks(&address), address))
                .collect(),
        )
    }
}

/// The cluster's recent confirmed calls.
#[derive(Clone, Debug, Default)]
pub struct Habits {
    /// The calls, oldest first.
    calls: VecDeque<ConfirmedCall>,
    /// Their amounts in each asset, in ascending order.
    amounts: BTreeMap<Asset, Vec<u128>>,
}

#[derive(Clone, Debug)]
struct ConfirmedCall {
    tx_id: TxId,
    action: Action,
    /// The [`looks`] of its payee.
    payee_looks: u128,
}

/// How an amount compares with the recent amounts in its asset.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct Excess {
    /// The amount divided by the 95th percentile of the recent amounts.
    pub times: f64,
    /// How many recent amounts there are.
    pub count: usize,
}

#[derive(PartialEq)]
struct CalledFunction<'a> {
    contract: &'a Address,
    selector: &'a [u8],
}

fn function(action: &Action) -> Option<CalledFunction<'_>> {
    let call = action.call.as_ref()?;
    Some(CalledFunction {
        contract: &call.to,
        selector: call.data.get(..4)?,
    })
}

impl Habits {
    /// How many payments form the baseline.
    pub const RECENT: usize = 2_000;

    /// An amount is unusual from this [`Habits::excess`] on. `make bench ONLY=signals` tunes it.
    pub const UNUSUAL: f64 = 4.0;

    /// Adds a confirmed payment to the baseline.
    pub fn note(&mut self, tx_id: TxId, mut action: Action) {
        for call in action
            .batch
            .take()
            .into_iter()
            .flat_map(|batch| batch.calls)
        {
            self.note(tx_id.clone(), call);
        }
        // A call in a batch can be far longer than a value, and the baseline must stay small.
        if let Some(call) = action
            .call
            .as_mut()
            .filter(|call| call.data.len() > MAX_DATA_LEN)
        {
            call.data = call.data[..MAX_DATA_LEN].to_vec();
        }
        let Some(like) = action.payee.as_ref().map(looks) else {
            return;
        };
        if action.units > 0
            && let Some(asset) = action.asset.clone()
        {
            let amounts = self.amounts.entry(asset).or_default();
            amounts.insert(
                amounts.partition_point(|amount| *amount < action.units),
                action.units,
            );
        }
        self.calls.push_back(ConfirmedCall {
            tx_id,
            action,
            payee_looks: like,
        });
        if self.calls.len() > Self::RECENT {
            self.forget_oldest();
        }
    }

    fn forget_oldest(&mut self) -> Option<()> {
        let oldest = self.calls.pop_front()?.action;
        let amounts = self.amounts.get_mut(&oldest.asset?)?;
        amounts.remove(amounts.binary_search(&oldest.units).ok()?);
        self.amounts.retain(|_, amounts| !amounts.is_empty());
        Some(())
    }

    /// Compares an amount with the usual one. Returns `None` if its asset was paid too rarely.
    pub fn excess(&self, action: &Action) -> Option<Excess> {
        let amounts = self.amounts.get(action.asset.as_ref()?)?;
        let count = amounts.len();
        if count < LEAST_PAYMENTS {
            return None;
        }
        Some(Excess {
            times: action.units as f64 / amounts[count * 95 / 100] as f64,
            count,
        })
    }

    /// What is unusual about a call.
    pub fn signals(&self, action: &Action, known: &Known) -> Vec<Signal> {
        let Some(payee) = &action.payee else {
            return Vec::new();
        };
        let mut signals = Vec::new();
        let count = self.calls.len();
        let mut add = |reason, message| signals.push(Signal::new(reason, message));
        let none = || match count {
            0 | 1 => "no earlier payment".to_owned(),
            _ => format!("none of the last {count} payments"),
        };
        let like = looks(payee);
        let similar = self.calls.iter().filter(|past| past.payee_looks == like);
        let (same, others): (Vec<_>, Vec<_>) =
            similar.partition(|past| past.action.payee == action.payee);
        if same.is_empty() {
            add(
                "FIRST_PAYMENT",
                compose!(none(), " went to ", Message::address(payee)),
            );
        }
        let written = known.0.range((like, Address::canonical(""))..);
        let mut written = written.map_while(|(looks, address)| (*looks == like).then_some(address));
        let written = written.find(|address| *address != payee);
        if let Some(other) = written.or_else(|| others.first()?.action.payee.as_ref()) {
            let message = compose!(
                Message::address(payee),
                " begins and ends like ",
                Message::address(other),
                ", but is another address"
            );
            add("LOOKALIKE_PAYEE", message);
        }
        if action.kind != Kind::Payment
            && let Some(call) = &action.call
            && !self
                .calls
                .iter()
                .any(|past| function(&past.action) == function(action))
        {
            let message = compose!(
                none(),
                " called this function of ",
                Message::address(&call.to)
            );
            add("FIRST_FUNCTION", message);
        }
        if let Some(Excess { times, count }) = self.excess(action)
            && times >= Self::UNUSUAL
        {
            let message = format!(
                "the amount is at least {} times as large as 95 % of the last {count} payments in \
                 this asset",
                times.min(1e6) as u64
            );
            add("UNUSUAL_AMOUNT", message.into());
        }
        let repeated = same.iter().rfind(|past| {
            past.action.asset == action.asset
                && past.action.units == action.units
                && past.action.call == action.call
        });
        if let Some(ConfirmedCall { tx_id, .. }) = repeated {
            add(
                "SAME_CALL",
                format!("the same payment was already made as {tx_id}").into(),
            );
        }
        signals
    }
}

#[cfg(test)]
mod tests {
    use quorate_protocol::payment::Transfer;

    use super::*;

    #[test]
    fn the_usual_amount_follows_the_recent_payments_only() {
        let pay = |units| {
            Action::from(Transfer {
                payee: Address::canonical("acme"),
                token: None,
                units,
                memo: String::new(),
            })
        };
        let mut habits = Habits::default();
        for (units, times) in [(1_000, 1.0), (10, 100.0)] {
            (0..Habits::RECENT).for_each(|_| habits.note("paid".parse().unwrap(), pay(units)));
            let count = Habits::RECENT;
            assert_eq!(habits.excess(&pay(1_000)), Some(Excess { times, count }));
        }
    }
}

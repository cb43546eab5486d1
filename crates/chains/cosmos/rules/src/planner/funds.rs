//! Adds up what the waiting nonces take from the account, in their order.

use std::collections::BTreeMap;

use quorate_protocol::attempt::{Cause, Item, Task, Work};
use quorate_protocol::multisig::{Order, Wait};

use crate::payments::Payments;

/// Amounts by denomination.
pub(super) type Amounts = BTreeMap<String, u128>;

fn units(all: &Amounts, denom: &str) -> u128 {
    all.get(denom).copied().unwrap_or(0)
}

fn add(all: &mut Amounts, denom: &str, more: u128) {
    all.insert(denom.into(), units(all, denom).saturating_add(more));
}

/// An asset of which the account has too little. The amounts are written for a message.
struct Shortfall {
    needs: String,
    has: String,
}

/// The balances, and what earlier nonces take from them.
pub(super) struct Funds<'a> {
    work: &'a Work,
    format: Payments,
    balances: &'a Amounts,
    /// What the transactions take that this node wants to be executed.
    planned: Amounts,
    /// The same if somebody sends a dearer rival or a payment that was given up. That could make a
    /// later payment fail. It cannot harm a cancellation, which only has to use up its sequence.
    at_worst: Amounts,
}

impl<'a> Funds<'a> {
    pub(super) fn new(work: &'a Work, balances: &'a Amounts) -> Self {
        Self {
            work,
            format: Payments::of(work.rules.chain()),
            balances,
            planned: Amounts::new(),
            at_worst: Amounts::new(),
        }
    }

    /// Adds an item's fee to `before`, and its amount too if the transaction `pays`.
    fn with(&self, before: &Amounts, item: &Item, pays: bool, fee: u64) -> Amounts {
        let transfer = match Order::read(&item.payload) {
            Some(Order::Pay { value, .. }) if pays => self.format.transfer(&value).ok(),
            _ => None,
        };
        let native = self.format.denom(None);
        let mut all = before.clone();
        match transfer {
            Some(transfer) => {
                let denom = self.format.denom(transfer.token.as_ref());
                add(&mut all, denom, transfer.units);
            }
            // A cancellation sends one unit, and a handover at least one.
            None => add(&mut all, native, 1),
        }
        add(&mut all, native, fee.into());
        all
    }

    fn shortfall(&self, required: &Amounts) -> Option<Shortfall> {
        required.iter().find_map(|(denom, &needs)| {
            let has = units(self.balances, denom);
            (has < needs).then(|| Shortfall {
                needs: self.format.amount(denom, needs),
                has: self.format.amount(denom, has),
            })
        })
    }

    /// What the account must have before this node signs for an item.
    fn required(&self, item: &Item, fee: u64) -> Amounts {
        match item.task {
            Task::Cancel => self.with(&self.planned, item, false, fee),
            _ => self.with(&self.at_worst, item, true, fee),
        }
    }

    /// The highest fee that the account can pay for the next item.
    pub(super) fn most_fee(&self, item: &Item) -> u64 {
        let native = self.format.denom(None);
        let left =
            units(self.balances, native).saturating_sub(units(&self.required(item, 0), native));
        left.try_into().unwrap_or(u64::MAX)
    }

    /// Sets money aside for the next item, or says what that item waits for.
    pub(super) fn take(&mut self, nonce: u64, item: &Item, fee: u64) -> Result<(), Wait> {
        let pays = item.task != Task::Cancel;
        let planned = self.with(&self.planned, item, pays, fee);
        if let Some(Shortfall { needs, has }) = self.shortfall(&planned) {
            return Err(Wait::new(
                Cause::Funds,
                match pays {
                    true => format!(
                        "the payments up to nonce {nonce} need {needs} with their fees, but the account can \
                     spend {has}: send a deposit, or give that payment up"
                    ),
                    false => format!(
                        "the account's {has} leave too little for the fee that cancels nonce {nonce}, which is about {}: send a \
                     deposit for fees only, because more could let a signed payment be made",
                        self.format.native().write(fee.into())
                    ),
                },
            ));
        }
        if self.shortfall(&self.required(item, fee)).is_some() {
            let why = "it waits for the account's earlier transactions, because a signed rival of \
                       those could still spend its money";
            return Err(Wait::new(Cause::Turn, why));
        }
        // Liars could complete any attempt that has a signature.
        let all = self.work.attempts.iter();
        let signed = all.filter(|attempt| {
            attempt.draft.nonces.start == nonce && !attempt.signatures.is_empty()
        });
        let may_pay = pays || signed.clone().any(|attempt| attempt.pays(nonce));
        let dearest = signed
            .filter(|attempt| attempt.is_complete())
            .fold(fee, |most, attempt| most.max(attempt.built.fee));
        self.planned = planned;
        self.at_worst = self.with(&self.at_worst, item, may_pay, dearest);
        Ok(())
    }
}

//! Describes contract calls and batches.
//!
//! A function is named only if Quorate or the trustee's own book knows it. The requester's claim
//! and the names in the caller's file are shown apart from that, and only if their arguments are
//! exactly the bytes of the call.

use std::collections::BTreeMap;

use quorate_chain::Change;
use quorate_chain::contracts::Signature;
use quorate_chains::CONTRACTS;
use quorate_invoice::Finding;
use quorate_invoice::amount;
use quorate_invoice::warning::{item_error, of_call};
use quorate_protocol::payment::{Action, Address, Asset, ContractCall, Kind, Movement, Token};
use quorate_protocol::wire::{
    AccountChange, Attachment, CallLine, CallReview, ItemError, NameSource, Payment,
};
use quorate_protocol::{Rules, reasons};

use super::Book;
use super::arguments::{Decoded, Names, hex_of, line};
use crate::payments::item::Item;

/// The requester's claims, each with whether a call has matched it.
fn claims(action: &Action, attachment: Option<&Attachment>) -> Vec<(Signature, bool)> {
    let claimed = attachment.iter().flat_map(|it| &it.functions);
    // Only a canonical signature counts, so that a claim cannot bring names for its arguments.
    let read = |text: &String| {
        CONTRACTS
            .function(text)
            .ok()
            .filter(|it| it.canonical == *text)
    };
    claimed
        .take(action.parts().len())
        .filter_map(|it| Some((read(it)?, false)))
        .collect()
}

/// The lines from one source as one line.
fn joined(lines: &[CallLine], source: NameSource) -> String {
    let own = lines.iter().filter(|it| it.source() == source);
    Vec::from_iter(own.map(|it| &*it.text)).join("; ")
}

impl Book {
    /// Reads the name of a contract, a token or a payee, or an address.
    pub(crate) fn callee(&self, text: &str) -> Result<Address, ItemError> {
        let mut contracts = self.contracts.iter();
        let contract = contracts.find(|(_, (name, _))| name.to_lowercase() == text.to_lowercase());
        let token = self.asset(text).and_then(|it| it.token);
        match contract.map(|(address, _)| address.clone()).or(token) {
            Some(address) if self.payee(text).is_ok_and(|it| it != address) => {
                let why = format!(
                    "the address book has both a payee and a contract named {text:?}: give the address"
                );
                Err(item_error("payee", reasons::BAD_ADDRESS, why))
            }
            Some(address) => Ok(address),
            None => self.payee_sought_as("contract, token or payee", text),
        }
    }

    /// An address with the name that the trustee has for it.
    pub(super) fn named(&self, rules: &Rules, address: &Address) -> String {
        let is_own = rules.settlement().account().as_deref() == Some(address.as_str());
        let token = self
            .assets
            .iter()
            .find(|it| it.token.as_ref() == Some(address));
        let name = self.contracts.get(address).map(|(name, _)| name);
        match name
            .or(token.map(|it| &it.symbol))
            .or(self.names.get(address))
        {
            _ if is_own => format!("this account ({address})"),
            Some(name) => format!("{name} ({address})"),
            None => address.to_string(),
        }
    }

    /// An amount with its asset.
    pub(crate) fn sum(&self, token: &Token, units: u128) -> String {
        let asset = self.asset_of(token);
        let is_unknown = token.as_ref().is_some_and(|it| it.as_str() == asset.symbol);
        match (units, is_unknown) {
            (u128::MAX, false) => format!("any amount of {}", asset.symbol),
            (u128::MAX, true) => format!("any amount of the token {}", asset.symbol),
            (_, false) => format!("{} {}", amount::write(units, asset.decimals), asset.symbol),
            (_, true) => format!("{units} units of the token {}", asset.symbol),
        }
    }

    /// Adds the calls of a value that is not a plain payment. Returns whether it has also set the
    /// description, which it does unless nothing is known beyond the bytes of a single call.
    pub(super) fn describe_calls(
        &self,
        rules: &Rules,
        action: &Action,
        attachment: Option<&Attachment>,
        payment: &mut Payment,
    ) -> bool {
        let mut claims = claims(action, attachment);
        let names = Names {
            book: self,
            rules,
            file: None,
        };
        for (number, part) in (1..).zip(action.parts()) {
            let mut own = Payment::default();
            let lines = self.describe_call(names, (number, part), &mut claims, &mut own);
            payment
                .warnings
                .extend(own.warnings.into_iter().map(|warning| match action.batch {
                    Some(_) => of_call(number, &warning),
                    None => warning,
                }));
            payment.calls.push(CallReview {
                number,
                description: joined(&lines, NameSource::Book),
                claim: joined(&lines, NameSource::Requester),
                lines: if lines.iter().any(|it| it.depth > 0) {
                    lines
                } else {
                    Vec::new()
                },
                to: part
                    .call
                    .as_ref()
                    .map(|it| it.to.to_string())
                    .unwrap_or_default(),
                payee: own.payee,
                payee_name: own.payee_name,
                asset: own.asset,
                token: own.token,
                amount: own.amount,
            });
        }
        let is_other = |it: &Action| it.kind != Kind::Allowance && it.transfer().is_none();
        if action.parts().iter().any(is_other) {
            let message = "this calls a contract and is not a plain payment, so it may move more than the totals show";
            payment
                .warnings
                .push(Finding::ContractCall.warning(message));
        }
        if let Some((function, _)) = claims.iter().find(|(_, is_used)| !is_used) {
            payment.warnings.push(Finding::FalseFunction.warning(format!(
                "the request claims to call {:.120}, but no call is that function. Ask the requester why",
                function.canonical
            )));
        }
        payment.attachment = attachment.cloned();
        payment.gas = action.batch.as_ref().map_or(0, |it| it.gas);
        payment.description = match (&action.batch, &payment.calls[..]) {
            (_, []) => return false,
            (Some(batch), _) => self.summary(rules, &batch.calls),
            (None, [call, ..]) if !call.claim.is_empty() => {
                format!("{} (unverified: {})", call.description, call.claim)
            }
            (None, [call, ..])
                if action
                    .call
                    .as_ref()
                    .is_some_and(|it| self.contracts.contains_key(&it.to))
                    || payment.movements.iter().any(|it| !it.token.is_empty()) =>
            {
                call.description.clone()
            }
            _ => return false,
        };
        true
    }

    /// Adds what an item's file says to its description. Only the lines that people read change, so
    /// that no warning, comparison or export depends on a file.
    pub(crate) fn add_own_file(&self, rules: &Rules, item: &Item, payment: &mut Payment) {
        let Some(file) = item.file.as_deref() else {
            return;
        };
        payment.own_file.clone_from(&file.about);
        let action = item.action(rules);
        let mut claims = claims(&action, payment.attachment.as_ref());
        let names = Names {
            book: self,
            rules,
            file: Some(file),
        };
        for (call, part) in payment.calls.iter_mut().zip(action.parts()) {
            let lines = self.describe_call(
                names,
                (call.number, part),
                &mut claims,
                &mut Payment::default(),
            );
            if lines.iter().any(|it| it.source() == NameSource::File) {
                call.lines = lines;
            }
        }
    }

    fn summary(&self, rules: &Rules, calls: &[Action]) -> String {
        let count = |number: usize, noun: &str| {
            format!("{number} {noun}{}", if number == 1 { "" } else { "s" })
        };
        let (mut sums, mut payments) = (BTreeMap::<Token, u128>::new(), 0);
        for movements in calls.iter().map(|it| rules.movements(it)) {
            payments += usize::from(
                movements
                    .iter()
                    .any(|it| it.is_plain || it.transfer.token.is_some()),
            );
            for Movement { transfer, .. } in movements {
                let sum = sums.entry(transfer.token).or_default();
                *sum = sum.saturating_add(transfer.units);
            }
        }
        let with_ether = calls
            .iter()
            .any(|it| it.kind == Kind::Call && it.asset == Some(Asset::Money(None)));
        let sums =
            quorate_invoice::listed(sums.iter().map(|(token, units)| self.sum(token, *units)), 3);
        match (count(payments, "payment"), calls.len() - payments) {
            _ if with_ether => format!(
                "a batch of {} that sends {sums}",
                count(calls.len(), "call")
            ),
            (paid, 0) => format!("a batch of {paid} ({sums})"),
            (_, others) if payments == 0 => {
                format!("a batch of {}", count(others, "contract call"))
            }
            (paid, others) => format!(
                "a batch of {paid} ({sums}) and {}",
                count(others, "contract call")
            ),
        }
    }

    /// Returns the lines of one call, and puts its warnings and the fields of a payment into `own`.
    fn describe_call(
        &self,
        names: Names<'_>,
        (number, action): (u32, &Action),
        claims: &mut [(Signature, bool)],
        own: &mut Payment,
    ) -> Vec<CallLine> {
        let Some(ContractCall { to, data }) = &action.call else {
            return Vec::new();
        };
        let (rules, number) = (names.rules, number.to_string());
        let name = |it: &Address| self.named(rules, it);
        let (known, mut claim) = (names.by_book(to, data), None);
        for (function, is_used) in claims {
            if let Some(known) = &known {
                *is_used |= known.function.canonical == function.canonical;
            } else if let Some(call) = Decoded::new(function, NameSource::Requester, data) {
                claim.get_or_insert(call);
                *is_used = true;
            }
        }
        if let Some(transfer) = action.transfer() {
            self.describe_transfer(&transfer, own);
            return vec![line(0, NameSource::Book, own.description.clone())];
        }
        let mut readings = Vec::from_iter(names.decode(to, data).into_iter().chain(claim));
        readings.dedup_by(|claim, own| claim.function.canonical == own.function.canonical);
        let mut lines = Vec::from_iter(
            readings
                .iter()
                .flat_map(|it| names.lines(&number, &[to], it)),
        );
        let is_verified = lines
            .first()
            .is_some_and(|it| it.source() == NameSource::Book);
        let verified = is_verified.then(|| lines.remove(0).text);
        let mut text = match (&action.asset, &action.payee, verified) {
            (Some(Asset::Money(token)), Some(spender), _) if action.kind == Kind::Allowance => {
                let message = "this lets another address take tokens from the account later, without any approval";
                own.warnings.push(Finding::TokenAllowance.warning(message));
                format!(
                    "allow {} to take {}",
                    name(spender),
                    self.sum(token, action.units)
                )
            }
            (.., Some(call)) => format!("call {call} of {}", name(to)),
            _ if !lines.is_empty() => {
                let function =
                    known.map_or_else(|| hex_of(&data[..4]), |it| it.function.name().into());
                format!("call the function {function} of {}", name(to))
            }
            _ => format!("call {} with the data {}", name(to), hex_of(data)),
        };
        if action.asset == Some(Asset::Money(None)) {
            text += &format!(", and send {}", self.sum(&None, action.units));
        }
        if let Some(Movement { transfer, .. }) = rules
            .movements(action)
            .iter()
            .find(|it| it.transfer.token.is_some())
        {
            let (sum, payee) = (
                self.sum(&transfer.token, transfer.units),
                name(&transfer.payee),
            );
            text = format!("{sum} to {payee}: {text}");
        }
        lines.insert(0, line(0, NameSource::Book, text));
        lines
    }

    /// Describes a change that a simulation has found.
    pub(crate) fn describe_change(&self, rules: &Rules, change: Change) -> AccountChange {
        let Change {
            token,
            spender,
            before,
            after,
        } = change;
        let asset = self.asset_of(&token);
        let write = |units| match units {
            u128::MAX => "unlimited".to_owned(),
            _ => amount::write(units, asset.decimals),
        };
        let description = match &spender {
            Some(spender) => format!(
                "{} may take {} afterwards (before: {})",
                self.named(rules, spender),
                self.sum(&token, after),
                write(before)
            ),
            None => format!(
                "the account {} {} (from {} to {})",
                if after > before { "gains" } else { "loses" },
                self.sum(&token, before.abs_diff(after)),
                write(before),
                write(after)
            ),
        };
        let outflow = match spender.is_none() && after < before {
            true => self.sum(&token, before - after),
            false => String::new(),
        };
        AccountChange {
            outflow,
            token: token.map(|it| it.to_string()).unwrap_or_default(),
            spender: spender.map(|it| it.to_string()).unwrap_or_default(),
            before: write(before),
            after: write(after),
            asset: asset.symbol,
            description,
        }
    }
}

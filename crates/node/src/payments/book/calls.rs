//! Describes contract calls and batches.
//!
//! A function is named only if Quorate or the trustee's own book knows it. The requester's claim
//! is shown apart from that, and only if its arguments are exactly the bytes of the call.

use std::collections::BTreeMap;

use quorate_chain::Change;
use quorate_chain::contracts::Signature;
use quorate_chains::CONTRACTS;
use quorate_invoice::Finding;
use quorate_invoice::amount;
use quorate_invoice::warning::item_error;
use quorate_protocol::Rules;
use quorate_protocol::payment::{Action, Address, Asset, ContractCall, Kind, Movement, Token};
use quorate_protocol::wire::{AccountChange, Attachment, CallReview, ItemError, Payment, Warning};

use super::Book;

/// The functions with which the calls of one value are decoded.
struct Functions {
    built_in: Vec<Signature>,
    /// The requester's claims, each with whether a call has matched it.
    claimed: Vec<(Signature, bool)>,
}

fn hex_of(bytes: &[u8]) -> String {
    format!("0x{}", hex::encode(bytes))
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
                Err(item_error("payee", "BAD_ADDRESS", why))
            }
            Some(address) => Ok(address),
            None => self.payee(text).map_err(|mut error| {
                error.message = error
                    .message
                    .replace("no payee", "no contract, token or payee");
                error
            }),
        }
    }

    /// An address with the name that the trustee has for it.
    fn named(&self, rules: &Rules, address: &Address) -> String {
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
    pub(super) fn sum(&self, token: &Token, units: u128) -> String {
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
        let claimed = attachment.iter().flat_map(|it| &it.functions);
        // Only a canonical signature counts, so that a claim cannot bring names for its arguments.
        let read = |text: &String| {
            CONTRACTS
                .function(text)
                .ok()
                .filter(|it| it.canonical == *text)
        };
        let claimed = claimed
            .take(action.parts().len())
            .filter_map(|it| Some((read(it)?, false)));
        let built_in = CONTRACTS
            .built_in()
            .iter()
            .flat_map(|it| CONTRACTS.function(it));
        let mut functions = Functions {
            built_in: built_in.collect(),
            claimed: claimed.collect(),
        };
        for (number, part) in (1..).zip(action.parts()) {
            let mut own = Payment::default();
            let claim = self.describe_call(rules, part, &mut functions, &mut own);
            payment
                .warnings
                .extend(own.warnings.into_iter().map(|it| match action.batch {
                    Some(_) => Warning {
                        message: format!("call {number}: {}", it.message),
                        ..it
                    },
                    None => it,
                }));
            payment.calls.push(CallReview {
                number,
                description: own.description,
                claim: claim.unwrap_or_default(),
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
        if let Some((function, _)) = functions.claimed.iter().find(|(_, is_used)| !is_used) {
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

    /// Describes one call in `own`, and returns the requester's claim if only that explains it.
    fn describe_call(
        &self,
        rules: &Rules,
        action: &Action,
        functions: &mut Functions,
        own: &mut Payment,
    ) -> Option<String> {
        let ContractCall { to, data } = action.call.as_ref()?;
        let name = |it: &Address| self.named(rules, it);
        let decode = |function: &Signature| CONTRACTS.arguments(function, data, &name);
        let listed = self.contracts.get(to).into_iter().flat_map(|(_, all)| all);
        let known = functions
            .built_in
            .iter()
            .chain(listed)
            .find_map(|it| Some((it, decode(it)?)));
        let mut claim = None;
        for (function, is_used) in &mut functions.claimed {
            match &known {
                Some((known, _)) => *is_used |= known.canonical == function.canonical,
                None => {
                    if let Some(arguments) = decode(function) {
                        claim.get_or_insert_with(|| written(function, arguments));
                        *is_used = true;
                    }
                }
            }
        }
        if let Some(transfer) = action.transfer() {
            self.describe_transfer(&transfer, own);
            return None;
        }
        own.description = match (&action.asset, &action.payee, known) {
            (Some(Asset::Money(token)), Some(spender), _) if action.kind == Kind::Allowance => {
                let message = "this lets another address take tokens from the account later, without any approval";
                own.warnings.push(Finding::TokenAllowance.warning(message));
                format!(
                    "allow {} to take {}",
                    name(spender),
                    self.sum(token, action.units)
                )
            }
            (.., Some((function, arguments))) => {
                format!("call {} of {}", written(function, arguments), name(to))
            }
            _ if claim.is_some() => {
                format!("call the function {} of {}", hex_of(&data[..4]), name(to))
            }
            _ => format!("call {} with the data {}", name(to), hex_of(data)),
        };
        if action.asset == Some(Asset::Money(None)) {
            own.description += &format!(", and send {}", self.sum(&None, action.units));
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
            own.description = format!("{sum} to {payee}: {}", own.description);
        }
        claim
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
        AccountChange {
            token: token.map(|it| it.to_string()).unwrap_or_default(),
            spender: spender.map(|it| it.to_string()).unwrap_or_default(),
            before: write(before),
            after: write(after),
            asset: asset.symbol,
            description,
        }
    }
}

/// A call with its arguments. A claim has no names for them, because no selector covers names.
fn written(function: &Signature, arguments: Vec<String>) -> String {
    let each = (1..).zip(&function.params).zip(arguments);
    let each = each.map(|((number, parameter), text)| match &*parameter.name {
        "" => format!("#{number} = {text}"),
        name => format!("{name} = {text}"),
    });
    let name = function.canonical.split('(').next().unwrap_or_default();
    format!("{name}({})", Vec::from_iter(each).join(", "))
}

//! Compares each movement of a value with the address book, so that a payment gets the same findings
//! alone, in a batch and inside a contract call.

use std::collections::BTreeMap;

use quorate_invoice::warning::of_call;
use quorate_invoice::{Finding, amount};
use quorate_protocol::message::Message;
use quorate_protocol::payment::{Action, Address, Movement, Transfer};
use quorate_protocol::wire::{self, InputOption, Payment, Warning};
use quorate_protocol::{Rules, compose};

use super::Book;

/// Finds a payee inside a token's call that could not be given as the payee of a payment.
pub(crate) fn burnt(rules: &Rules, transfer: &Transfer) -> Option<Warning> {
    let chain = rules.settlement();
    chain.batches().and(transfer.token.as_ref())?;
    let why = chain.payments()?.encode(transfer).err()?;
    Some(Finding::BadAddress.warning(why))
}

/// Finds a payment to the account's present address, or to one of its earlier addresses.
fn own_address(rules: &Rules, payee: &Address) -> Option<Warning> {
    let mut all = std::iter::successors(Some(rules), |it| it.previous().map(|it| &**it));
    let age = all.position(|it| it.settlement().account().as_deref() == Some(payee.as_str()))?;
    Some(Finding::OwnAddress.warning(match age {
        0 => "the payee is the paying account itself",
        _ => {
            "the payee is an earlier address of this account. The cluster no longer pays from it, \
             and keys that have been removed may spend from it"
        }
    }))
}

impl Book {
    /// Describes a transfer with this book's names.
    pub fn movement(&self, transfer: &Transfer) -> wire::Movement {
        let asset = self.asset_of(&transfer.token);
        wire::Movement {
            call: 0,
            payee: transfer.payee.to_string(),
            payee_name: self.name(&transfer.payee).unwrap_or_default().to_owned(),
            token: asset.token.map(|it| it.to_string()).unwrap_or_default(),
            amount: amount::write(transfer.units, asset.decimals),
            asset: asset.symbol,
            chain_memo: transfer.memo.clone(),
        }
    }

    /// Adds the movements of an action, and their findings.
    pub(super) fn add_movements(&self, rules: &Rules, action: &Action, payment: &mut Payment) {
        let (movements, mut firsts) = (rules.movements(action), BTreeMap::new());
        for it in &movements {
            let (mut found, transfer) = (self.findings(rules, it), &it.transfer);
            if let Some(number) = it.call {
                // Ether that goes to one contract with different calls buys different things.
                let call = action.parts()[number as usize - 1].call.as_ref();
                let data = call.filter(|_| transfer.token.is_none()).map(|it| &it.data);
                let key = (&transfer.payee, &transfer.token, transfer.units, data);
                let first = *firsts.entry(key).or_insert(number);
                found.extend((first != number).then(|| {
                    Finding::DuplicateRow.warning(format!(
                        "this batch also has the same payment as call {first}. Remove the \
                         duplicate, unless it is meant to be paid more than once"
                    ))
                }));
                for warning in &mut found {
                    *warning = of_call(number, warning);
                }
            }
            payment.warnings.extend(found);
            payment.movements.push(wire::Movement {
                call: it.call.unwrap_or(0),
                ..self.movement(transfer)
            });
        }
    }

    /// Finds a payment without a chain memo to a payee that needs one.
    pub fn missing_memo(&self, transfer: &Transfer) -> Option<Warning> {
        let why = "this trustee's address book says that the payee needs a chain memo to credit the \
                   payment. The requester must give it with ";
        let message = || {
            compose!(
                why,
                Message::input(InputOption::ChainMemo),
                ", or in the column chain_memo"
            )
        };
        (transfer.memo.is_empty() && self.needs_memo.contains(&transfer.payee))
            .then(|| Finding::ChainMemoRequired.warning(message()))
    }

    /// Whether the book lists this token.
    pub fn has_token(&self, token: &Address) -> bool {
        self.assets
            .iter()
            .any(|it| it.token.as_ref() == Some(token))
    }

    fn findings(&self, rules: &Rules, movement: &Movement) -> Vec<Warning> {
        let transfer @ Transfer { payee, token, .. } = &movement.transfer;
        let mut all = Vec::from_iter(burnt(rules, transfer));
        all.extend(self.missing_memo(transfer));
        all.extend(own_address(rules, payee));
        if let Some(token) = token.as_ref().filter(|it| !self.has_token(it)) {
            all.push(Finding::UnknownToken.warning(format!(
                "the token {token} is not in your address book, so the amount is shown in its \
                 smallest unit"
            )));
        }
        // A call sends its ether to the called contract, as a deposit of wrapped ether does.
        let is_callee = !movement.is_plain && token.is_none();
        if is_callee && (self.contracts.contains_key(payee) || self.has_token(payee)) {
            return all;
        }
        if self.name(payee).is_none() {
            let why = format!("the payee {payee} is not in your address book");
            all.push(Finding::UnknownPayee.warning(why));
            all.extend(self.lookalike(payee));
            all.extend(self.former_names.get(payee).map(|name| {
                Finding::FormerAddress.warning(format!(
                    "{payee} was the address of {name}, but has been removed from your address book"
                ))
            }));
        } else if self.is_added(payee) {
            all.extend(self.lookalike(payee));
        }
        if self.has_token(payee) {
            let why = "the payee is a token's own contract, from which money rarely comes back";
            all.push(Finding::PayeeIsToken.warning(why));
        }
        all
    }

    /// Without a checksum, nothing else reveals a typing error at either end of an address.
    pub(crate) fn lookalike(&self, payee: &Address) -> Option<Warning> {
        let text = (!self.format.has_checksums()).then_some(payee.as_str())?;
        let (start, end) = (text.get(..12)?, text.get(text.len() - 12..)?);
        let is_alike = |it: &str| it != text && (it.starts_with(start) || it.ends_with(end));
        let (address, name) = self.names.iter().find(|it| is_alike(it.0.as_str()))?;
        let why = format!("{payee} differs only slightly from {address}, the address of {name}");
        Some(Finding::LookalikePayee.warning(why))
    }
}

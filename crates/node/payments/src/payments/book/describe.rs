//! Translates between payments as people write them and the bytes that trustees sign. A description
//! is always decoded from those bytes, and never taken from the requester.

use quorate_engine::replacements::predecessors;
use quorate_invoice::Finding;
use quorate_invoice::warning::item_error;
use quorate_invoice::{amount, text};
use quorate_protocol::payment::{Address, Denomination, Transfer};
use quorate_protocol::statement::request_digest;
use quorate_protocol::wire::{Attachment, ItemError, Payment, PaymentOrder};
use quorate_protocol::{Rules, TxId, Value, reasons};
use unicode_normalization::UnicodeNormalization as _;

use super::Book;

/// A name, and then the same with its accents composed and decomposed. They look the same, and macOS
/// writes the last form.
pub(crate) fn spellings(name: &str) -> impl Iterator<Item = String> + use<> {
    let mut all = vec![name.to_owned()];
    if !name.is_ascii() {
        all.extend([String::from_iter(name.nfc()), String::from_iter(name.nfd())]);
    }
    all.into_iter()
}

impl Book {
    /// Reads a payee's name, or an address.
    pub fn payee(&self, payee: &str) -> Result<Address, ItemError> {
        self.payee_sought_as("payee", payee)
    }

    /// The same, where `sought` tells the reader of an error what was looked for.
    pub(super) fn payee_sought_as(&self, sought: &str, payee: &str) -> Result<Address, ItemError> {
        Ok(match self.address_of(&payee.to_lowercase()) {
            Some(address) => address.clone(),
            None if self.format.is_address(payee) => {
                let address = self.format.address(payee);
                address.map_err(|error| item_error("payee", reasons::BAD_ADDRESS, error))?
            }
            None => {
                let payee: String = payee.chars().take(60).collect();
                let message = format!("this trustee's address book has no {sought} {payee:?}");
                return Err(item_error("payee", "UNKNOWN_PAYEE", message));
            }
        })
    }

    /// Reads the symbol or address of an asset in this book.
    pub fn known_asset(&self, symbol: &str) -> Result<Denomination, ItemError> {
        // A denomination such as uusdc also names the smallest unit, so an amount would be ambiguous.
        let is_denomination = |it: &Denomination| {
            it.token.is_some()
                && !it.symbol.eq_ignore_ascii_case(symbol)
                && self.format.address(symbol).is_err()
        };
        if let Some(Denomination { symbol: own, .. }) = self.asset(symbol).filter(is_denomination) {
            let message = format!(
                "{symbol} is the smallest unit of {own}: convert the amount, and write it in {own}"
            );
            return Err(item_error("asset", reasons::UNKNOWN_ASSET, message));
        }
        self.asset(symbol).ok_or_else(|| {
            let symbol: String = symbol.chars().take(60).collect();
            let known: Vec<_> = self.assets().take(10).map(|asset| asset.symbol).collect();
            let known = known.join(", ");
            let message =
                format!("this trustee's address book has no asset {symbol:?}, only {known}");
            item_error("asset", reasons::UNKNOWN_ASSET, message)
        })
    }

    /// The value for a payment.
    pub(crate) fn encode(&self, rules: &Rules, order: &PaymentOrder) -> Result<Value, ItemError> {
        if rules.settlement().payments().is_none() {
            let message = "this cluster does not vote on payments: give a value instead \
                           of a payee and an amount";
            return Err(item_error("payee", "NO_CALLS_HERE", message));
        }
        let (payee, asset) = (
            self.payee(order.payee.trim())?,
            self.known_asset(order.asset.trim())?,
        );
        // Programs rely on how tokens and the ledger's assets are read, so those get only a warning.
        if asset.decimals == 0 && asset.token.is_none() && rules.settlement().has_owners() {
            amount::check_whole(&order.amount, &asset.symbol)
                .map_err(|why| item_error("amount", "BAD_AMOUNT", why))?;
        }
        let units = amount::read(&order.amount, &asset.symbol, asset.decimals);
        let units = units.map_err(|why| item_error("amount", "BAD_AMOUNT", why))?;
        if units == 0 {
            return Err(item_error(
                "amount",
                "BAD_AMOUNT",
                "the amount must be more than zero",
            ));
        }
        let memo = order.chain_memo.trim();
        if !memo.is_empty() {
            let checked = self.format.check_memo(memo);
            checked.map_err(|why| item_error("chain_memo", "BAD_CHAIN_MEMO", why))?;
        }
        let pay = |units| {
            self.format.encode(&Transfer {
                payee: payee.clone(),
                token: asset.token.clone(),
                units,
                memo: memo.into(),
            })
        };
        // If the payee can be paid one whole unit, then the chain has refused the amount.
        pay(units).map_err(|why| {
            match pay(10_u128.saturating_pow(self.asset_of(&asset.token).decimals)) {
                Ok(_) => item_error("amount", "BAD_AMOUNT", why),
                Err(_) => item_error("payee", reasons::BAD_ADDRESS, why),
            }
        })
    }

    /// Says what a value does, with the warnings that follow from the value and this book alone.
    pub fn describe(
        &self,
        rules: &Rules,
        tx_id: &TxId,
        value: &Value,
        attachment: Option<&Attachment>,
    ) -> Payment {
        let mut payment = Payment {
            tx_id: tx_id.to_string(),
            digest: request_digest(rules.cluster_id(), tx_id, value).to_vec(),
            value: Some(value.into()),
            states_facts: true,
            ..Payment::default()
        };
        let Some(action) = rules
            .payment_with(value, attachment)
            .filter(|_| !tx_id.is_rules())
        else {
            payment.description = match tx_id.is_rules() {
                true => format!("a change of the rules, to the document {value}"),
                false => rules.settlement().describe_plain(value),
            };
            if let Value::Data(data) = value
                && !tx_id.is_rules()
                && rules.settlement().words(value).is_none()
                && let Some(shown) = text::of(data)
            {
                payment.text = shown;
                let doubt = text::doubt(data).map(|why| Finding::MixedScripts.warning(why));
                payment.warnings.extend(doubt);
            }
            return payment;
        };
        self.add_movements(rules, &action, &mut payment);
        let mut names_marker = false;
        match action.transfer() {
            Some(transfer) => self.describe_transfer(&transfer, &mut payment),
            None if self.describe_calls(rules, &action, attachment, &mut payment) => {}
            None => (payment.description, names_marker) = (rules.words(value), true),
        }
        if let Some(first) = &action.again {
            if !names_marker {
                payment.description += &format!(", in the place of {first}");
            }
            let message = format!(
                "it uses the payment marker of {first}, so only one of the two can be paid. \
                 A rule that approves payments automatically skips it"
            );
            payment
                .warnings
                .push(Finding::SharedMarker.warning(message));
        }
        if let Some(failed) = predecessors(rules, tx_id).next() {
            payment.description += &format!(", in the place of {failed}");
            let message = format!(
                "if {failed} was paid after all, this pays it twice. Before you approve, check at \
                 an endpoint or block explorer that is independent of the trustees' providers that \
                 the account has not made that payment (see docs/pay/repeat.md)"
            );
            payment.warnings.push(Finding::Replacement.warning(message));
        }
        payment
    }

    /// Fills in the description and the fields of a plain payment.
    pub(super) fn describe_transfer(&self, transfer: &Transfer, payment: &mut Payment) {
        let it = self.movement(transfer);
        let what = self.sum(&transfer.token, transfer.units);
        payment.description = match &*it.payee_name {
            "" => format!("{what} to {}", it.payee),
            name => format!("{what} to {name} ({})", it.payee),
        };
        if !transfer.memo.is_empty() {
            payment.description += &format!(" with the chain memo {:?}", transfer.memo);
        }
        (payment.payee, payment.payee_name) = (it.payee, it.payee_name);
        (payment.asset, payment.token) = (it.asset, it.token);
        (payment.amount, payment.chain_memo) = (it.amount, it.chain_memo);
    }
}

//! Translates between payments as people write them and the bytes that trustees sign. A description
//! is always decoded from those bytes, and never taken from the requester.

use quorate_engine::policy::{Action, Kind};
use quorate_invoice::amount;
use quorate_invoice::warning::{item_error, warning};
use quorate_protocol::evm::abi::{self, Arg};
use quorate_protocol::evm::{Amount, Call, ChainAddress};
use quorate_protocol::statement::request_digest;
use quorate_protocol::wire::{ItemError, Payment, PaymentOrder, Warning};
use quorate_protocol::{Rules, TxId, Value};

use super::{Asset, Book};

const TRANSFER: &str = "transfer(address,uint256)";

/// A call that does nothing but pay ether or a token.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Transfer {
    pub(crate) payee: ChainAddress,
    /// `None` for ether.
    pub(crate) token: Option<ChainAddress>,
    /// The amount in the asset's smallest unit.
    pub(crate) units: u128,
}

impl Transfer {
    /// Returns `None` for any other call, including a `transfer` that is not encoded exactly.
    pub(crate) fn of(call: &Call) -> Option<Self> {
        let Action {
            kind, payee, units, ..
        } = Action::of_call(call.clone());
        let token = (!call.data.is_empty()).then_some(call.to);
        let is_exact = kind == Kind::Payment && (token.is_none() || units < u128::MAX);
        is_exact.then_some(Self {
            payee: payee?,
            token,
            units,
        })
    }

    pub(crate) fn call(&self) -> Call {
        let args = [abi::address(&self.payee), abi::number(self.units)].map(Arg::Word);
        let (to, amount, data) = match self.token {
            None => (self.payee, Amount(self.units), Vec::new()),
            Some(token) => (token, Amount(0), abi::call(TRANSFER, &args)),
        };
        let again = None;
        Call {
            to,
            amount,
            data,
            again,
        }
    }
}

/// Whether a decided value is the wanted one, or the value of a later try for it.
pub(crate) fn does_the_same(tx_id: &TxId, decided: &Value, wanted: &Value) -> bool {
    let retried = Call::read(wanted).map(|mut call| {
        call.again.get_or_insert_with(|| tx_id.clone());
        call
    });
    decided == wanted || retried.is_ok() && Call::read(decided) == retried
}

impl Book {
    /// Reads a payee's name, or an address.
    pub(crate) fn payee(&self, payee: &str) -> Result<ChainAddress, ItemError> {
        Ok(match self.payees.get(&payee.to_lowercase()) {
            Some(address) => *address,
            None if payee.to_lowercase().starts_with("0x") || payee.contains(":0x") => {
                let address = self.address(payee);
                address.map_err(|error| item_error("payee", "BAD_ADDRESS", error))?
            }
            None => {
                let payee: String = payee.chars().take(60).collect();
                let message = format!("this trustee's address book has no payee {payee:?}");
                return Err(item_error("payee", "UNKNOWN_PAYEE", message));
            }
        })
    }

    /// Reads the symbol or address of an asset in this book.
    pub(crate) fn known_asset(&self, symbol: &str) -> Result<Asset, ItemError> {
        self.asset(symbol).ok_or_else(|| {
            let symbol: String = symbol.chars().take(60).collect();
            let known: Vec<_> = self.assets().take(10).map(|asset| asset.symbol).collect();
            let known = known.join(", ");
            let message =
                format!("this trustee's address book has no asset {symbol:?}, only {known}");
            item_error("asset", "UNKNOWN_ASSET", message)
        })
    }

    /// The value for a payment.
    pub(crate) fn encode(&self, rules: &Rules, order: &PaymentOrder) -> Result<Value, ItemError> {
        if !rules.settlement().shares_markers() {
            let message = "this cluster does not vote on Ethereum payments: give a value instead \
                           of a payee and an amount";
            return Err(item_error("payee", "NO_CALLS_HERE", message));
        }
        let (payee, asset) = (
            self.payee(order.payee.trim())?,
            self.known_asset(order.asset.trim())?,
        );
        let units = amount::read(&order.amount, &asset.symbol, asset.decimals);
        let units = units.map_err(|why| item_error("amount", "BAD_AMOUNT", why))?;
        if units == 0 {
            return Err(item_error(
                "amount",
                "BAD_AMOUNT",
                "the amount must be more than zero",
            ));
        }
        if payee == ChainAddress::ZERO {
            return Err(item_error(
                "payee",
                "BAD_ADDRESS",
                "the zero address cannot be paid",
            ));
        }
        let token = asset.token;
        let bytes = Transfer {
            payee,
            token,
            units,
        }
        .call()
        .to_value();
        Value::data(&bytes).map_err(|error| item_error("amount", "BAD_AMOUNT", error))
    }

    /// Says what a value does, with the warnings that follow from the value and this book alone.
    pub(crate) fn describe(&self, rules: &Rules, tx_id: &TxId, value: &Value) -> Payment {
        let mut payment = Payment {
            tx_id: tx_id.to_string(),
            digest: request_digest(rules.cluster_id(), tx_id, value).to_vec(),
            value: Some(value.into()),
            ..Payment::default()
        };
        let safe = rules.safe().filter(|_| !tx_id.is_rules());
        let Some((safe, call)) = safe.and_then(|safe| Some((safe, safe.call(value).ok()?))) else {
            payment.description = match tx_id.is_rules() {
                true => format!("a change of the rules, to the document {value}"),
                false => value.to_string(),
            };
            return payment;
        };
        if safe.template.is_some() {
            payment.description = format!("{value}, passed to {}", call.to);
            return payment;
        }
        let Some(transfer) = Transfer::of(&call) else {
            payment.description = call.to_string();
            payment.warnings.push(other_call(&call));
            return payment;
        };
        let (asset, name) = (
            self.asset_of(transfer.token),
            self.names.get(&transfer.payee),
        );
        payment.payee = transfer.payee.to_string();
        payment.payee_name = name.cloned().unwrap_or_default();
        payment.token = asset.token.map(|it| it.to_string()).unwrap_or_default();
        payment.amount = amount::write(transfer.units, asset.decimals);
        let (amount, payee) = (&payment.amount, &payment.payee);
        let what = match asset.symbol == payment.token {
            false => format!("{amount} {}", asset.symbol),
            true => {
                let message = format!(
                    "the token {} is not in your address book, so the amount is shown in its \
                     smallest unit",
                    payment.token
                );
                payment.warnings.push(warning("UNKNOWN_TOKEN", message));
                format!("{amount} units of the token {}", payment.token)
            }
        };
        payment.description = match name {
            Some(name) => format!("{what} to {name} ({payee})"),
            None => {
                let message = format!("the payee {payee} is not in your address book");
                payment.warnings.push(warning("UNKNOWN_PAYEE", message));
                payment.warnings.extend(self.former_names.get(&transfer.payee).map(|name| {
    warning("FORMER_ADDRESS", format!("{payee} was the address of {name}, but has been removed from your address book"))
}));
                format!("{what} to {payee}")
            }
        };
        if self
            .tokens
            .iter()
            .any(|it| it.token == Some(transfer.payee))
        {
            let message = "the payee is a token's own contract, from which money rarely comes back";
            payment.warnings.push(warning("PAYEE_IS_TOKEN", message));
        }
        if let Some(first) = &call.again {
            payment.description += &format!(", in the place of {first}");
            let message = format!(
                "it uses the payment marker of {first}, so only one of the two can be paid"
            );
            payment.warnings.push(warning("SHARED_MARKER", message));
        }
        payment.asset = asset.symbol;
        payment
    }
}

fn other_call(call: &Call) -> Warning {
    match call
        .data
        .starts_with(&abi::selector("approve(address,uint256)"))
    {
        true => warning(
            "TOKEN_ALLOWANCE",
            "this lets another address take tokens from the account later, without any approval",
        ),
        false => warning(
            "CONTRACT_CALL",
            "this calls a contract and is not a plain payment, so the totals do not show what it moves",
        ),
    }
}

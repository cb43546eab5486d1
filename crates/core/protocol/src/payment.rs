//! Describes what a value pays, in the same terms for every chain.
//!
//! Policies, limits, signals, reviews, the address book and the pages see only these types. Each
//! chain's [`PaymentFormat`] translates between them and the bytes that trustees sign.

use std::fmt;
use std::sync::Arc;

use crate::choice::Value;
use crate::ids::TxId;

/// A payee, a token or a contract, in the one spelling that its chain prints. Only a chain may
/// construct an address, so two addresses are the same exactly if their texts are equal.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Address(Arc<str>);

impl Address {
    /// Wraps a text that a chain has validated and brought into its canonical spelling.
    pub fn canonical(text: &str) -> Self {
        Self(text.into())
    }

    /// The canonical spelling.
    pub fn as_str(&self) -> &str {
        &self.0
    }
}

impl fmt::Display for Address {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}

/// A token, or `None` for the chain's native asset.
pub type Token = Option<Address>;

/// How people write the amounts of an asset.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Denomination {
    /// The symbol, such as `USDC`.
    pub symbol: String,
    /// Another word that is accepted for the symbol.
    pub alias: Option<&'static str>,
    /// The asset.
    pub token: Token,
    /// The number of decimal places of the smallest unit.
    pub decimals: u32,
}

impl Denomination {
    /// An amount such as "1.5 SOL". It is part of stored texts, so it must not change.
    pub fn write(&self, units: u128) -> String {
        let digits = format!("{units:0>width$}", width = self.decimals as usize + 1);
        let (whole, part) = digits.split_at(digits.len() - self.decimals as usize);
        let number = format!("{whole}.{}", part.trim_end_matches('0'));
        format!("{} {}", number.trim_end_matches('.'), self.symbol)
    }

    /// Reads a positive amount of this asset, with a decimal point and without separators.
    pub fn read(&self, text: &str) -> Option<u128> {
        let text = text.trim();
        let (number, unit) = text.split_at(text.find(char::is_alphabetic)?);
        let (whole, part) = number
            .trim_end()
            .split_once('.')
            .unwrap_or((number.trim_end(), ""));
        let mut names = self.alias.into_iter().chain([&*self.symbol]);
        let digits = format!("{whole}{part:0<width$}", width = self.decimals as usize);
        let is_valid = names.any(|name| name.eq_ignore_ascii_case(unit))
            && !whole.is_empty()
            && part.len() <= self.decimals as usize
            && digits.bytes().all(|byte| byte.is_ascii_digit());
        if !is_valid {
            return None;
        }
        digits.parse().ok().filter(|units| *units > 0)
    }
}

/// A plain payment.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Transfer {
    /// Who is paid.
    pub payee: Address,
    /// The asset.
    pub token: Token,
    /// The amount in the asset's smallest unit.
    pub units: u128,
    /// The memo on the chain. Unless it is empty, it has passed [`PaymentFormat::check_memo`].
    pub memo: String,
}

/// Money that a value takes from the account, as far as its bytes show.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Movement {
    /// The position of its call in a batch, from 1 on.
    pub call: Option<u32>,
    /// What moves, and to whom.
    pub transfer: Transfer,
    /// Whether its call is a plain payment, which does nothing else.
    pub is_plain: bool,
}

/// The kinds of value that a policy tells apart.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Kind {
    /// A payment of the native asset or of a token.
    Payment,
    /// A permission to take tokens later.
    Allowance,
    /// Any other call of a contract.
    Call,
    /// A plain number.
    Number,
    /// Plain bytes.
    Bytes,
    /// A change of the cluster's rules.
    Rules,
}

/// What an amount counts.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Asset {
    /// The smallest unit of an asset on the chain.
    Money(Token),
    /// The value itself, in a cluster that decides numbers.
    Number,
}

/// A call of a contract.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ContractCall {
    /// The address that is called.
    pub to: Address,
    /// The function and its arguments. A plain payment may be a call without data.
    pub data: Vec<u8>,
}

/// What a value does.
#[derive(Clone, Debug, PartialEq)]
pub struct Action {
    /// Its kind.
    pub kind: Kind,
    /// What it spends, if that is known.
    pub asset: Option<Asset>,
    /// Who receives the amount or may take it. For an unknown call, this is the contract.
    pub payee: Option<Address>,
    /// The amount. A larger one than this type holds becomes `u128::MAX`, which no limit allows.
    pub units: u128,
    /// The memo on the chain.
    pub memo: String,
    /// The call, on a chain that has contracts.
    pub call: Option<ContractCall>,
    /// The earlier transaction whose payment marker it uses instead of its own.
    pub again: Option<TxId>,
    /// The batch, if the value is one. Its kind is then [`Kind::Call`], and it pays nothing itself.
    pub batch: Option<Box<Batch>>,
}

/// Several calls that are made together.
#[derive(Clone, Debug, PartialEq)]
pub struct Batch {
    /// The hash by which the value names the calls.
    pub hash: [u8; 32],
    /// The gas that the calls get together.
    pub gas: u64,
    /// What each call does. It is empty if the calls are not known, and no policy allows that.
    pub calls: Vec<Action>,
}

impl Action {
    /// The calls of a batch, or else the action itself.
    pub fn parts(&self) -> &[Self] {
        self.batch
            .as_ref()
            .map_or(std::slice::from_ref(self), |batch| &batch.calls)
    }

    /// The payments, if the action does nothing else. Any other call could also bring money in.
    pub fn transfers(&self) -> Option<Vec<Transfer>> {
        self.parts().iter().map(Self::transfer).collect()
    }

    /// An action that pays nothing.
    pub fn plain(kind: Kind) -> Self {
        Self {
            kind,
            asset: None,
            payee: None,
            units: 0,
            memo: String::new(),
            call: None,
            again: None,
            batch: None,
        }
    }

    /// The payment, if the action does nothing else and its amount is known exactly.
    pub fn transfer(&self) -> Option<Transfer> {
        if self.kind != Kind::Payment {
            return None;
        }
        let Some(Asset::Money(token)) = &self.asset else {
            return None;
        };
        let payee = self.payee.clone()?;
        let token = token.clone();
        let units = self.units;
        // The maximum also stands for every larger amount of a token, so it is not exact.
        if token.is_some() && units == u128::MAX {
            return None;
        }
        Some(Transfer {
            payee,
            token,
            units,
            memo: self.memo.clone(),
        })
    }
}

impl From<Transfer> for Action {
    fn from(transfer: Transfer) -> Self {
        Self {
            asset: Some(Asset::Money(transfer.token)),
            payee: Some(transfer.payee),
            units: transfer.units,
            memo: transfer.memo,
            ..Self::plain(Kind::Payment)
        }
    }
}

/// How addresses and payments are written on one network. Every error is a human-readable reason.
pub trait PaymentFormat: fmt::Debug + Send + Sync {
    /// The assets that need no entry in an address book. The first is the native asset.
    fn assets(&self) -> Vec<Denomination>;

    /// Whether a text is meant as an address and not as a name, even if it is not a valid address.
    fn is_address(&self, text: &str) -> bool;

    /// Whether wallets write addresses with a checksum, which reveals a typing error.
    fn has_checksums(&self) -> bool;

    /// Reads an address in any spelling that the network accepts.
    fn address(&self, text: &str) -> Result<Address, String>;

    /// Reads the name of a token, which on most chains is an address.
    fn token(&self, text: &str) -> Result<Address, String> {
        self.address(text)
    }

    /// Checks a memo that is to be written on the chain. The empty memo passes if the chain has any.
    fn check_memo(&self, _memo: &str) -> Result<(), String> {
        Err("payments have no memo on this chain, so do not pay a payee that needs one".into())
    }

    /// The value that makes a payment, unless the payee or the asset cannot be paid.
    fn encode(&self, transfer: &Transfer) -> Result<Value, String>;

    /// The value for an amount with its unit and an address, as people type them.
    fn parse(&self, amount: &str, payee: &str) -> Result<Value, String>;

    /// What a value does, or `None` if it neither pays nor calls anything.
    fn decode(&self, value: &Value) -> Option<Action>;

    /// What one call takes from an account, or from any account if none is named.
    fn debits(&self, call: &Action, _account: Option<&str>) -> Vec<Transfer> {
        Vec::from_iter(call.transfer())
    }

    /// What each call of a batch does. The list is empty if the bytes are not valid calls.
    fn decode_calls(&self, _calls: &[u8]) -> Vec<Action> {
        Vec::new()
    }
}

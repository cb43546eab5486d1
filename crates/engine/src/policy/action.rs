//! Decodes what a value does: its kind, and what it pays to whom.

use quorate_protocol::evm::{Call, ChainAddress};
use quorate_protocol::{Rules, TxId, Value};

/// The kinds of value that rules tell apart.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Kind {
    /// Ether without call data, or a token's `transfer`.
    Payment,
    /// A token's `approve`.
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
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Asset {
    /// Wei.
    Ether,
    /// The smallest unit of a token.
    Token(ChainAddress),
    /// The value itself, in a cluster that decides numbers.
    Number,
}

/// What a value does.
#[derive(Clone, Debug, PartialEq)]
pub struct Action {
    /// Its kind.
    pub kind: Kind,
    /// What it spends, if that is known.
    pub asset: Option<Asset>,
    /// Who receives the amount or may take it. For an unknown call, this is the contract.
    pub payee: Option<ChainAddress>,
    /// The amount. A larger one than this type holds becomes `u128::MAX`, which no limit allows.
    pub units: u128,
    /// The call, in a cluster that decides calls.
    pub call: Option<Call>,
}

/// The token functions that spend, by selector: `transfer`, `approve`, `transferFrom` and `mint`.
/// Each takes so many addresses, of which the last is the payee, and then the amount.
const SPENDING: [([u8; 4], Kind, usize); 4] = [
    ([0xa9, 0x05, 0x9c, 0xbb], Kind::Payment, 1),
    ([0x09, 0x5e, 0xa7, 0xb3], Kind::Allowance, 1),
    ([0x23, 0xb8, 0x72, 0xdd], Kind::Call, 2),
    ([0x40, 0xc1, 0x0f, 0x19], Kind::Call, 1),
];

impl Action {
    /// Decodes a value as the cluster with these rules would carry it out.
    pub fn of(rules: &Rules, tx_id: &TxId, value: &Value) -> Self {
        let plain = |kind, asset, units| Self {
            kind,
            asset,
            payee: None,
            units,
            call: None,
        };
        match value {
            _ if tx_id.is_rules() => plain(Kind::Rules, None, 0),
            Value::Number(number) => plain(Kind::Number, Some(Asset::Number), (*number).into()),
            Value::Data(_) => match rules.safe().and_then(|_| Call::read(value).ok()) {
                Some(call) => Self::of_call(call),
                None => plain(Kind::Bytes, None, 0),
            },
        }
    }

    /// Decodes a call. A token function counts as one only if it is encoded exactly.
    pub fn of_call(call: Call) -> Self {
        let (to, wei) = (call.to, call.amount.0);
        let (kind, asset, payee, units) = match spending(&call.data) {
            Some((kind, payee, units)) if wei == 0 => (kind, Some(Asset::Token(to)), payee, units),
            _ if call.data.is_empty() => (Kind::Payment, Some(Asset::Ether), to, wei),
            _ => (Kind::Call, (wei > 0).then_some(Asset::Ether), to, wei),
        };
        Self {
            kind,
            asset,
            payee: Some(payee),
            units,
            call: Some(call),
        }
    }
}

fn spending(data: &[u8]) -> Option<(Kind, ChainAddress, u128)> {
    let (selector, args) = data.split_first_chunk::<4>()?;
    let (_, kind, count) = SPENDING.iter().find(|(known, ..)| known == selector)?;
    let ([addresses @ .., amount], []) = args.as_chunks::<32>() else {
        return None;
    };
    if addresses.len() != *count || addresses.iter().any(|word| word[..12] != [0; 12]) {
        return None;
    }
    let units = match amount[..16] == [0; 16] {
        true => u128::from_be_bytes(*amount.last_chunk()?),
        false => u128::MAX,
    };
    Some((*kind, ChainAddress(*addresses.last()?.last_chunk()?), units))
}

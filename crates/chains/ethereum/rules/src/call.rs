//! Translates the value of a vote into the payment or contract call that it causes on the chain.

use std::fmt;

use prost::Message;

use super::abi;
use super::contracts::COURIER;
use super::erc20::STANDARD;
use super::{Amount, ChainAddress, ChainAddressError};
use quorate_protocol::choice::Value;
use quorate_protocol::ids::TxId;
use quorate_protocol::wire;

/// The gas that can be promised to a call or a batch.
pub const CALL_GAS: std::ops::RangeInclusive<u64> = 100_000..=10_000_000;

/// One call that the paying account makes.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Call {
    /// The payee, or the contract.
    pub to: ChainAddress,
    /// The amount that is sent with the call.
    pub amount: Amount,
    /// The call data, which is empty for a plain payment.
    pub data: Vec<u8>,
    /// The earlier transaction whose payment marker this call uses instead of its own. At most one
    /// of the two is then paid.
    pub again: Option<TxId>,
}

/// Why a value cannot be used on this chain.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum CallError {
    /// The value is a number, but this cluster votes on calls.
    #[error(
        "this cluster votes on payments and calls, not on numbers: see --call in `quorate vote --help`"
    )]
    Number,
    /// The value is bytes, but this cluster votes on numbers.
    #[error("this cluster votes on numbers, which it passes to {0}: vote for a number")]
    Bytes(String),
    /// The value is not a valid call.
    #[error("the value is not a valid call: {0}")]
    Undecodable(String),
    /// The payee is not a valid address.
    #[error("invalid payee: {0}")]
    Address(#[from] ChainAddressError),
    /// The amount is too long or has leading zeros.
    #[error("the amount must have 1 to 16 bytes without leading zeros")]
    Amount,
    /// The payee is not allowed.
    #[error("{0} cannot be paid or called: {1}")]
    Forbidden(ChainAddress, &'static str),
    /// The `again` field does not name a valid payment.
    #[error("again: {0}")]
    Again(String),
    /// The value is not a valid batch, or its calls are not.
    #[error("{0}")]
    Batch(String),
}

impl Call {
    /// Encodes this call as the value of a vote.
    pub fn to_value(&self) -> Vec<u8> {
        let amount = self.amount.0.to_be_bytes();
        let zeros = amount.iter().take_while(|byte| **byte == 0).count();
        wire::EvmCall {
            to: self.to.0.to_vec(),
            amount: amount[zeros..].to_vec(),
            data: self.data.clone(),
            again: self.again.as_ref().map(TxId::to_string).unwrap_or_default(),
            ..wire::EvmCall::default()
        }
        .encode_to_vec()
    }

    /// Decodes a value. [`Call::check`] checks whether the payee is allowed.
    ///
    /// # Errors
    /// [`CallError`] unless it is the canonical bytes of an `EvmCall`.
    pub fn read(value: &Value) -> Result<Self, CallError> {
        let call = decode(value)?;
        if !call.calls_hash.is_empty() || call.gas > 0 {
            let why = "the value is not a single call, because it has the fields of a batch";
            return Err(CallError::Batch(why.into()));
        }
        if call.amount.len() > 16 || call.amount.first() == Some(&0) {
            return Err(CallError::Amount);
        }
        let amount = call
            .amount
            .iter()
            .fold(0, |sum, byte| sum << 8 | u128::from(*byte));
        let again = read_again(&call)?;
        Ok(Self {
            to: ChainAddress::try_from(&*call.to)?,
            amount: Amount(amount),
            data: call.data,
            again,
        })
    }

    /// Checks that `account` may make this call. It may not call the zero address. It may not call
    /// itself, because only a change of rules may change its owners. It may not call the courier,
    /// because only a payment may set a payment marker.
    ///
    /// # Errors
    /// [`CallError::Forbidden`].
    pub fn check(&self, account: &ChainAddress) -> Result<(), CallError> {
        let why = match self.to {
            ChainAddress::ZERO => "it is the zero address",
            to if to == *account => "it is the paying account itself",
            to if to == COURIER.address => "it is the contract that stores the payment markers",
            _ => return Ok(()),
        };
        Err(CallError::Forbidden(self.to, why))
    }

    /// The call in the packed format of `MultiSendCallOnly`.
    pub fn packed(&self) -> Vec<u8> {
        pack(&self.to, self.amount, &self.data)
    }
}

/// Decodes a value, and insists that its bytes are canonical.
pub(super) fn decode(value: &Value) -> Result<wire::EvmCall, CallError> {
    let Value::Data(bytes) = value else {
        return Err(CallError::Number);
    };
    let call = wire::EvmCall::decode(&**bytes)
        .map_err(|error| CallError::Undecodable(error.to_string()))?;
    match call.encode_to_vec() == **bytes {
        true => Ok(call),
        false => Err(CallError::Undecodable("its bytes are not canonical".into())),
    }
}

pub(super) fn read_again(call: &wire::EvmCall) -> Result<Option<TxId>, CallError> {
    if call.again.is_empty() {
        return Ok(None);
    }
    match TxId::new(&call.again).map_err(|error| CallError::Again(error.to_string()))? {
        id if id.is_rules() => Err(CallError::Again(
            "a change of rules is not a payment and cannot be repeated".into(),
        )),
        id => Ok(Some(id)),
    }
}

pub(super) fn pack(to: &ChainAddress, amount: Amount, data: &[u8]) -> Vec<u8> {
    let len = abi::number(data.len() as u64);
    [&[0][..], &to.0, &abi::number(amount.0), &len, data].concat()
}

impl fmt::Display for Call {
    /// Describes the whole call, because a voter must see everything that it does. This text is
    /// also part of a ballot's stored reason, so it must not change between versions.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let to = self.to;
        match (self.amount.0, self.data.len()) {
            (_, 0) => write!(f, "{} to {to}", self.amount)?,
            (_, 1..4) => write!(f, "{} to {to}, with {}", self.amount, Hex(&self.data))?,
            (0, _) => write_call(f, &self.data, to)?,
            _ => {
                write_call(f, &self.data, to)?;
                write!(f, ", with {}", self.amount)?;
            }
        }
        match &self.again {
            Some(tx_id) => write!(f, ", in the place of {tx_id}"),
            None => Ok(()),
        }
    }
}

fn write_call(f: &mut fmt::Formatter<'_>, data: &[u8], to: ChainAddress) -> fmt::Result {
    let known = STANDARD
        .iter()
        .find_map(|it| Some((it.name, it.arguments(data)?)));
    let Some((name, (addresses, amount))) = known else {
        return write!(f, "a call of {to} with {}", Hex(data));
    };
    write!(f, "{name}(")?;
    for word in addresses {
        match abi::read_address(word) {
            Some(address) => write!(f, "{address}, ")?,
            None => write!(f, "{}, ", Hex(word))?,
        }
    }
    let amount =
        abi::read_number(amount).map_or_else(|| Hex(amount).to_string(), |it| it.to_string());
    write!(f, "{amount}) of the token {to}")
}

/// Bytes as hexadecimal digits.
pub(super) struct Hex<'a>(pub(super) &'a [u8]);

impl fmt::Display for Hex<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("0x")?;
        self.0.iter().try_for_each(|byte| write!(f, "{byte:02x}"))
    }
}

/// A fixed contract function that is called with the number that the trustees vote for.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Template {
    to: ChainAddress,
    function: String,
}

impl Template {
    /// Reads the rules' `destination` and `function`.
    ///
    /// # Errors
    /// A human-readable description of what is wrong.
    pub fn new(destination: &str, function: &str) -> Result<Self, String> {
        let to = destination.parse::<ChainAddress>();
        let to = to.map_err(|error| format!("destination: {error}"))?;
        let is_name = |name: &str| {
            let mut all = name.chars();
            let is_word = |c: char| c.is_ascii_alphanumeric() || c == '_' || c == '$';
            all.next()
                .is_some_and(|c| is_word(c) && !c.is_ascii_digit())
                && all.all(is_word)
        };
        // Any other spelling, even "uint", gives a different selector, and a contract with a
        // fallback function would accept that call silently.
        let types = ["(uint64)", "(uint128)", "(uint256)", "(int256)"];
        let name = types.iter().find_map(|types| function.strip_suffix(types));
        match name.is_some_and(is_name) {
            true => Ok(Self {
                to,
                function: function.to_owned(),
            }),
            false => Err(format!(
                "function: must be a name followed by one of {}, such as updatePrice(uint256)",
                types.join(", ")
            )),
        }
    }

    /// The call for a number.
    ///
    /// # Errors
    /// [`CallError::Bytes`].
    pub fn call(&self, value: &Value) -> Result<Call, CallError> {
        let Value::Number(number) = value else {
            return Err(CallError::Bytes(self.function.clone()));
        };
        Ok(Call {
            to: self.to,
            amount: Amount(0),
            data: abi::call(&self.function, &[abi::Arg::Word(abi::number(*number))]),
            again: None,
        })
    }
}

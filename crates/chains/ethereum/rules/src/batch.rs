//! Decodes batches of calls, and builds what is reserved for them.
//!
//! The account makes a batch as it makes a single call: `MultiSendCallOnly` sets the payment marker
//! and then makes each call. A reservation has no room for the calls, so its payload is the call
//! that sets the marker, the byte 2, the gas (8 bytes), and the Keccak-256 of the whole `multiSend`
//! data. That is enough to verify the owners' signatures.

use std::fmt;

use prost::Message as _;
use quorate_protocol::rules::batches::BatchRules;
use quorate_protocol::settlement::UnusableValue;
use quorate_protocol::wire::{self, Reservation};
use quorate_protocol::{TxId, Value};

use crate::call::{Hex, decode, read_again};
use crate::safe::{MARK_LEN, multi_send};
use crate::{Amount, CALL_GAS, Call, CallError, ChainAddress, Mark, Safe, Word, abi, keccak};

/// The most calls in a batch.
pub const MAX_CALLS: usize = 256;

/// The most bytes of the packed calls.
pub const MAX_CALLS_LEN: usize = 48 * 1024;

/// The advice for a batch that is too large.
pub const SPLIT_ADVICE: &str = "Split it only where the calls do not depend on each other, because \
    separate requests can run in any order, and one can fail while the others take effect. Put each \
    call into exactly one request";

/// Follows the marker in a payload. Every other payload has 0 there, which begins a packed call.
const TAG: u8 = 2;

/// The value of a batch.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Batch {
    /// The Keccak-256 of the packed calls.
    pub hash: Word,
    /// The gas that the calls are guaranteed to get together.
    pub gas: u64,
    /// As in [`Call`].
    pub again: Option<TxId>,
}

fn invalid<T>(why: impl Into<String>) -> Result<T, CallError> {
    Err(CallError::Batch(why.into()))
}

impl Batch {
    /// Decodes a value. Returns `None` if it has no hash of calls, so that it is not meant as a batch.
    pub fn read(value: &Value) -> Option<Result<Self, CallError>> {
        // The fields are in order, and a single call begins with field 1. Most values end here.
        let call = match value {
            Value::Data(bytes) if bytes.first() != Some(&0x0a) => decode(value).ok()?,
            _ => return None,
        };
        (!call.calls_hash.is_empty()).then(|| {
            let Ok(hash) = Word::try_from(&*call.calls_hash) else {
                return invalid("the hash of a batch must have 32 bytes");
            };
            if !call.amount.is_empty() || !call.data.is_empty() {
                return invalid("a batch cannot have an amount or data of its own");
            }
            if !CALL_GAS.contains(&call.gas) {
                let (least, most, gas) = (CALL_GAS.start(), CALL_GAS.end(), call.gas);
                return invalid(format!("a batch must get {least} to {most} gas, not {gas}"));
            }
            Ok(Self {
                hash,
                gas: call.gas,
                again: read_again(&call)?,
            })
        })
    }

    /// Encodes this batch as the value of a vote.
    pub fn to_value(&self) -> Vec<u8> {
        wire::EvmCall {
            again: self.again.as_ref().map(TxId::to_string).unwrap_or_default(),
            calls_hash: self.hash.into(),
            gas: self.gas,
            ..wire::EvmCall::default()
        }
        .encode_to_vec()
    }
}

impl fmt::Display for Batch {
    /// This text is part of a ballot's stored reason, so it must not change between versions.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "the batch of calls {}", Hex(&self.hash))?;
        match &self.again {
            Some(tx_id) => write!(f, ", in the place of {tx_id}"),
            None => Ok(()),
        }
    }
}

/// Decodes packed calls.
///
/// # Errors
/// [`CallError::Batch`] if there are none or too many, or if one is not a plain call.
pub fn unpack(mut packed: &[u8]) -> Result<Vec<Call>, CallError> {
    if packed.len() > MAX_CALLS_LEN {
        return invalid(format!(
            "the calls take {} bytes, but a batch may have {MAX_CALLS_LEN} (48 KiB). {SPLIT_ADVICE}",
            packed.len()
        ));
    }
    let mut calls = Vec::new();
    while !packed.is_empty() {
        match take(&mut packed) {
            Some(call) => calls.push(call),
            None => {
                let number = calls.len() + 1;
                return invalid(format!(
                    "call {number} is cut off, is a delegate call, or sends 2^128 wei or more"
                ));
            }
        }
    }
    match calls.len() {
        0 => invalid("the calls of this batch are missing"),
        1..=MAX_CALLS => Ok(calls),
        count => invalid(format!(
            "a batch may have {MAX_CALLS} calls, not {count}. {SPLIT_ADVICE}"
        )),
    }
}

fn take(packed: &mut &[u8]) -> Option<Call> {
    let (to, rest) = packed.strip_prefix(&[0])?.split_first_chunk()?;
    let (amount, rest) = rest.split_first_chunk()?;
    let (len, rest) = rest.split_first_chunk()?;
    let (data, rest) = rest.split_at_checked(abi::read_number(len)?.try_into().ok()?)?;
    *packed = rest;
    Some(Call {
        to: ChainAddress(*to),
        amount: Amount(abi::read_number(amount)?),
        data: data.to_vec(),
        again: None,
    })
}

/// The gas and the hash of the `multiSend` data, if a payload is that of a batch.
pub(crate) fn reserved(payload: &[u8]) -> Option<(u64, Word)> {
    let rest = payload.get(MARK_LEN..)?.strip_prefix(&[TAG])?;
    let (gas, hash) = rest.split_first_chunk()?;
    let gas = Some(u64::from_be_bytes(*gas)).filter(|it| CALL_GAS.contains(it))?;
    Some((gas, hash.try_into().ok()?))
}

impl Safe {
    /// Decodes packed calls, and checks that this account may make each of them.
    ///
    /// # Errors
    /// [`CallError::Batch`], which names the first call that is wrong.
    pub fn calls(&self, packed: &[u8]) -> Result<Vec<Call>, CallError> {
        let calls = unpack(packed)?;
        for (number, call) in (1..).zip(&calls) {
            call.check(&self.account)
                .or_else(|why| invalid(format!("call {number}: {why}")))?;
        }
        Ok(calls)
    }
}

impl From<CallError> for UnusableValue {
    fn from(error: CallError) -> Self {
        Self(error.to_string())
    }
}

impl BatchRules for Safe {
    fn value(&self, calls: &[u8], gas: u64) -> Result<Value, UnusableValue> {
        let batch = Batch {
            hash: keccak(&[calls]),
            gas,
            again: None,
        };
        let value = Value::Data(batch.to_value().into());
        BatchRules::check(self, &value, calls).map(|()| value)
    }

    fn is_batch(&self, value: &Value) -> bool {
        Batch::read(value).is_some()
    }

    fn is_reserved_in(&self, reservation: &Reservation) -> bool {
        reserved(&reservation.payload).is_some()
    }

    fn check(&self, value: &Value, calls: &[u8]) -> Result<(), UnusableValue> {
        let batch = Batch::read(value).unwrap_or(invalid("the value is not a batch"))?;
        self.calls(calls)?;
        match keccak(&[calls]) == batch.hash {
            true => Ok(()),
            false => Ok(invalid(
                "the calls do not have the hash that the value names",
            )?),
        }
    }

    fn payload(&self, tx_id: &TxId, value: &Value, calls: &[u8]) -> Vec<u8> {
        let Some(Ok(Batch { gas, again, .. })) = Batch::read(value) else {
            return Vec::new();
        };
        let mark = Mark::of_payment(tx_id, again.as_ref(), calls).packed();
        let hash = keccak(&[&multi_send(&[&mark, calls].concat())]);
        [&mark[..], &[TAG], &gas.to_be_bytes(), &hash].concat()
    }
}

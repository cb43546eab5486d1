//! Reads the arguments of an encoded call.
//!
//! The types can come from a dishonest requester. alloy's decoder follows any offset, so that a few
//! bytes can stand for gigabytes, or can hide other bytes. This decoder accepts only the one
//! encoding that an encoder produces, and so reads each byte exactly once.

use alloy_dyn_abi::{DynSolType, DynSolValue};
use quorate_chain::contracts::{Argument, PackedCall, Signature};
use quorate_ethereum_rules::{ChainAddress, abi};
use quorate_protocol::payment::Address;

pub(crate) fn arguments<'a>(function: &Signature, data: &'a [u8]) -> Option<Vec<Argument<'a>>> {
    let data = data.strip_prefix(&function.selector)?;
    let types = function.params.iter().map(|it| it.type_name.parse().ok());
    let types: Vec<DynSolType> = types.collect::<Option<_>>()?;
    let (mut all, len) = sequence(types.iter(), data)?;
    if let ("multiSend", [Argument::Bytes(packed)]) = (function.name(), &all[..])
        && let Some(calls) = unpack(packed)
    {
        all = vec![Argument::Calls(calls)];
    }
    (len == data.len()).then_some(all)
}

pub(super) fn neutral(address: ChainAddress) -> Address {
    Address::canonical(&address.to_string())
}

/// Unlike a batch of the account itself, the list of another Safe can have delegate calls.
fn unpack(mut packed: &[u8]) -> Option<Vec<PackedCall<'_>>> {
    let mut calls = Vec::new();
    while let [operation @ (0 | 1), rest @ ..] = packed {
        let (to, rest) = rest.split_first_chunk()?;
        let (wei, rest) = rest.split_first_chunk()?;
        let (data, rest) = rest.get(32..)?.split_at_checked(number(rest)?)?;
        calls.push(PackedCall {
            is_delegate: *operation == 1,
            to: neutral(ChainAddress(*to)),
            units: abi::read_number(wei)?,
            data,
        });
        packed = rest;
    }
    packed.is_empty().then_some(calls)
}

fn number(data: &[u8]) -> Option<usize> {
    abi::read_number(data.first_chunk()?)?.try_into().ok()
}

/// Reads the items of a tuple or an array. Also returns how many bytes they take.
fn sequence<'a, 'b>(
    types: impl Iterator<Item = &'b DynSolType>,
    data: &'a [u8],
) -> Option<(Vec<Argument<'a>>, usize)> {
    let (mut items, mut later, mut len) = (Vec::new(), Vec::new(), 0);
    for of in types {
        let (read, taken) = match of.is_dynamic() {
            true => {
                later.push((items.len(), of, number(data.get(len..)?)?));
                (Argument::Bytes(&[]), 32)
            }
            // An array of empty items could be arbitrarily long.
            false => value(of, data.get(len..)?).filter(|(_, taken)| *taken > 0)?,
        };
        items.push(read);
        len += taken;
    }
    for (at, of, offset) in later {
        let (read, taken) = value(of, data.get(len..).filter(|_| offset == len)?)?;
        items[at] = read;
        len += taken;
    }
    Some((items, len))
}

fn value<'a>(of: &DynSolType, data: &'a [u8]) -> Option<(Argument<'a>, usize)> {
    let array = |item, count, data| {
        let (items, len) = sequence(std::iter::repeat_n(item, count), data)?;
        Some((Argument::Array(items), len))
    };
    match of {
        DynSolType::Tuple(types) => {
            let (items, len) = sequence(types.iter(), data)?;
            Some((Argument::Tuple(items), len))
        }
        DynSolType::FixedArray(item, count) => array(&**item, *count, data),
        DynSolType::Array(item) => {
            let (read, len) = array(&**item, number(data)?, &data[32..])?;
            Some((read, 32 + len))
        }
        DynSolType::Bytes | DynSolType::String => {
            let len = number(data)?;
            let padded = data[32..].get(..len.checked_next_multiple_of(32)?)?;
            let (bytes, padding) = padded.split_at(len);
            let read = match str::from_utf8(bytes) {
                _ if *of == DynSolType::Bytes => Argument::Bytes(bytes),
                // The quotes and escapes keep a text from passing for anything else.
                Ok(text) => Argument::Other(format!("{text:?}")),
                _ => Argument::Other(format!("0x{}", hex::encode(bytes))),
            };
            padding
                .iter()
                .all(|it| *it == 0)
                .then_some((read, 32 + padded.len()))
        }
        _ => Some((scalar(of, data.get(..32)?)?, 32)),
    }
}

fn scalar(of: &DynSolType, word: &[u8]) -> Option<Argument<'static>> {
    let value = of.abi_decode(word).ok()?;
    let (read, used) = match &value {
        DynSolValue::Address(it) => {
            let address = ChainAddress(it.into_array());
            (Argument::Address(neutral(address)), 32)
        }
        DynSolValue::Bool(it) => (Argument::Other(it.to_string()), 32),
        DynSolValue::Uint(it, _) => (Argument::Number(it.to_string()), 32),
        DynSolValue::Int(it, _) => (Argument::Other(it.to_string()), 32),
        DynSolValue::FixedBytes(it, len) => (
            Argument::Other(format!("0x{}", hex::encode(&it[..*len]))),
            *len,
        ),
        _ => return None,
    };
    (value.abi_encode() == word && word[used..].iter().all(|it| *it == 0)).then_some(read)
}

//! Shows the arguments of an encoded call.
//!
//! The types can come from a dishonest requester. alloy's decoder follows any offset, so that a few
//! bytes can stand for gigabytes, or can hide other bytes. This decoder accepts only the one
//! encoding that an encoder produces, and so reads each byte exactly once.

use alloy_dyn_abi::{DynSolType, DynSolValue};
use quorate_chain::contracts::Signature;
use quorate_ethereum_rules::{ChainAddress, abi};
use quorate_protocol::payment::Address;

type Name<'a> = &'a dyn Fn(&Address) -> String;

pub(crate) fn arguments(function: &Signature, data: &[u8], name: Name<'_>) -> Option<Vec<String>> {
    let data = data.strip_prefix(&function.selector)?;
    let types = function.params.iter().map(|it| it.type_name.parse().ok());
    let types: Vec<DynSolType> = types.collect::<Option<_>>()?;
    let (texts, len) = sequence(types.iter(), data, name)?;
    (len == data.len()).then_some(texts)
}

fn number(data: &[u8]) -> Option<usize> {
    abi::read_number(data.first_chunk()?)?.try_into().ok()
}

/// Reads the items of a tuple or an array. Also returns how many bytes they take.
fn sequence<'a>(
    types: impl Iterator<Item = &'a DynSolType>,
    data: &[u8],
    name: Name<'_>,
) -> Option<(Vec<String>, usize)> {
    let (mut texts, mut later, mut len) = (Vec::new(), Vec::new(), 0);
    for of in types {
        let (text, taken) = match of.is_dynamic() {
            true => {
                later.push((texts.len(), of, number(data.get(len..)?)?));
                (String::new(), 32)
            }
            // An array of empty items could be arbitrarily long.
            false => value(of, data.get(len..)?, name).filter(|(_, taken)| *taken > 0)?,
        };
        texts.push(text);
        len += taken;
    }
    for (at, of, offset) in later {
        let (text, taken) = value(of, data.get(len..).filter(|_| offset == len)?, name)?;
        texts[at] = text;
        len += taken;
    }
    Some((texts, len))
}

fn value(of: &DynSolType, data: &[u8], name: Name<'_>) -> Option<(String, usize)> {
    let array = |item, count, data| {
        let (texts, len) = sequence(std::iter::repeat_n(item, count), data, name)?;
        Some((format!("[{}]", texts.join(", ")), len))
    };
    match of {
        DynSolType::Tuple(types) => {
            let (texts, len) = sequence(types.iter(), data, name)?;
            Some((format!("({})", texts.join(", ")), len))
        }
        DynSolType::FixedArray(item, count) => array(&**item, *count, data),
        DynSolType::Array(item) => {
            let (text, len) = array(&**item, number(data)?, &data[32..])?;
            Some((text, 32 + len))
        }
        DynSolType::Bytes | DynSolType::String => {
            let len = number(data)?;
            let padded = data[32..].get(..len.checked_next_multiple_of(32)?)?;
            let (bytes, padding) = padded.split_at(len);
            let text = match str::from_utf8(bytes) {
                // The quotes and escapes keep a text from passing for anything else.
                Ok(text) if *of == DynSolType::String => format!("{text:?}"),
                _ => format!("0x{}", hex::encode(bytes)),
            };
            padding
                .iter()
                .all(|it| *it == 0)
                .then_some((text, 32 + padded.len()))
        }
        _ => Some((scalar(of, data.get(..32)?, name)?, 32)),
    }
}

fn scalar(of: &DynSolType, word: &[u8], name: Name<'_>) -> Option<String> {
    let value = of.abi_decode(word).ok()?;
    let (text, used) = match &value {
        DynSolValue::Address(it) => {
            let address = ChainAddress(it.into_array()).to_string();
            (name(&Address::canonical(&address)), 32)
        }
        DynSolValue::Bool(it) => (it.to_string(), 32),
        DynSolValue::Uint(it, _) => (it.to_string(), 32),
        DynSolValue::Int(it, _) => (it.to_string(), 32),
        DynSolValue::FixedBytes(it, len) => (format!("0x{}", hex::encode(&it[..*len])), *len),
        _ => return None,
    };
    (value.abi_encode() == word && word[used..].iter().all(|it| *it == 0)).then_some(text)
}

//! Reads the arguments in a Transaction Builder file.
//!
//! Every argument is a string, which the Builder reads in one of three ways according to its type:
//! as a single value, as a list in brackets that need not be JSON, or as JSON for tuples and for
//! arrays of strings. Whatever the Builder cannot read, or reads other than it was written, is
//! refused here. The rules are those of `apps/tx-builder/src/utils.ts` in
//! github.com/safe-global/safe-react-apps, and of the web3.js encoder behind it.

use alloy_dyn_abi::{DynSolType, DynSolValue};
use quorate_ethereum_rules::ChainAddress;
use serde_json::Value as Json;

type Read<T = DynSolValue> = Result<T, String>;

/// The Builder's encoder refuses JSON numbers from this size on, because they may have been rounded.
const INEXACT: u64 = (1 << 53) - 1;

pub(super) fn argument(of: &DynSolType, given: Option<&Json>) -> Read {
    let text = match (given, of) {
        (Some(Json::String(text)), _) => text,
        (Some(Json::Bool(true)), DynSolType::Bool) => return Ok(DynSolValue::Bool(true)),
        (None | Some(Json::Null), _) => return Err("it has no value".into()),
        _ => return Err("the Transaction Builder reads only values that are in quotes".into()),
    };
    match (of, innermost(of)) {
        (DynSolType::String, _) => Ok(DynSolValue::String(text.clone())),
        (DynSolType::Bytes | DynSolType::FixedBytes(_), _) => single(of, text),
        (_, DynSolType::Tuple(_) | DynSolType::String) => {
            let json = serde_json::from_str(text.trim()).map_err(|why| {
                format!("it must be a JSON array, with addresses, bytes and large numbers in double quotes ({why})")
            })?;
            in_json(of, &json)
        }
        _ => in_list(of, text.trim()),
    }
}

fn innermost(of: &DynSolType) -> &DynSolType {
    match of {
        DynSolType::Array(item) | DynSolType::FixedArray(item, _) => innermost(item),
        _ => of,
    }
}

/// Makes an array or a tuple of items that `read` reads.
fn compound<T>(of: &DynSolType, items: &[T], read: impl Fn(&DynSolType, &T) -> Read) -> Read {
    let each = |types: &mut dyn Iterator<Item = &DynSolType>, len: usize| {
        if items.len() != len {
            return Err(format!("it must have {len} items, not {}", items.len()));
        }
        let all = (1..).zip(types.zip(items));
        all.map(|(number, (of, item))| {
            read(of, item).map_err(|why| format!("item {number}: {why}"))
        })
        .collect::<Read<Vec<_>>>()
    };
    match of {
        DynSolType::Array(it) => {
            each(&mut std::iter::repeat(&**it), items.len()).map(DynSolValue::Array)
        }
        DynSolType::FixedArray(it, len) => {
            each(&mut std::iter::repeat(&**it), *len).map(DynSolValue::FixedArray)
        }
        DynSolType::Tuple(types) => each(&mut types.iter(), types.len()).map(DynSolValue::Tuple),
        _ => Err(format!("it is an array, but must be one {of}")),
    }
}

fn in_list(of: &DynSolType, text: &str) -> Read {
    if of == innermost(of) {
        let is_quote = |c| matches!(c, '"' | '\'');
        return single(of, text.trim_matches(is_quote).trim());
    }
    let inside = text.strip_prefix('[').and_then(|it| it.strip_suffix(']'));
    let inside = inside.ok_or("it must be an array such as [a,b]")?;
    let mut depth = 0_i32;
    let is_separator = |c| {
        depth += i32::from(c == '[') - i32::from(c == ']');
        c == ',' && depth == 0
    };
    let mut items = Vec::from_iter(inside.split(is_separator));
    items.pop_if(|it| it.is_empty());
    compound(of, &items, |of, item| in_list(of, item.trim()))
}

fn in_json(of: &DynSolType, json: &Json) -> Read {
    match (of, json) {
        (_, Json::Array(items)) => compound(of, items, in_json),
        (DynSolType::String, Json::String(text)) => Ok(DynSolValue::String(text.clone())),
        (DynSolType::Bool, Json::Bool(it)) => Ok(DynSolValue::Bool(*it)),
        (DynSolType::Bool, Json::String(text)) if !text.eq_ignore_ascii_case("true") => Err(format!(
            "the Transaction Builder takes the text {text:.20?} for true unless it is empty: write true or false without quotes"
        )),
        (DynSolType::Uint(_) | DynSolType::Int(_) | DynSolType::Bool, Json::Number(number)) => {
            let exact = number.as_i64().filter(|it| it.unsigned_abs() < INEXACT);
            let why = "only a whole number below 2^53 can be without quotes: put its digits in double quotes";
            single(of, &exact.ok_or(why)?.to_string())
        }
        (DynSolType::Int(_), Json::String(text)) if text.starts_with('-') => Err(
            "the Transaction Builder cannot read a negative number in quotes here: leave the quotes out".into(),
        ),
        (_, Json::String(text)) => single(of, text),
        _ => Err(format!("it is not a valid {of}")),
    }
}

/// Reads hexadecimal bytes.
pub(super) fn bytes(text: &str) -> Read<Vec<u8>> {
    let bytes = text.strip_prefix("0x").and_then(|it| hex::decode(it).ok());
    bytes.ok_or_else(|| {
        format!(
            "{} is not 0x followed by pairs of hexadecimal digits",
            quoted(text)
        )
    })
}

/// Reads a whole number in decimal or hexadecimal digits, without a unit or an exponent.
pub(super) fn integer(of: &DynSolType, text: &str) -> Read {
    let (digits, radix) = match text.strip_prefix("0x") {
        Some(digits) => (digits, 16),
        None => (text.strip_prefix('-').unwrap_or(text), 10),
    };
    let is_plain = !digits.is_empty() && digits.chars().all(|it| it.is_digit(radix));
    let number = is_plain.then(|| of.coerce_str(text).ok()).flatten();
    number.ok_or_else(|| format!("{} is not a whole number that fits into {of}", quoted(text)))
}

pub(super) fn address(text: &str) -> Read<ChainAddress> {
    text.parse()
        .map_err(|why| format!("{} is not a valid address: {why}", quoted(text)))
}

/// A text from the file, short enough for a message.
pub(super) fn quoted(text: &str) -> String {
    format!("{:?}", String::from_iter(text.chars().take(80)))
}

fn single(of: &DynSolType, text: &str) -> Read {
    match of {
        DynSolType::Address => Ok(DynSolValue::Address(address(text)?.0.into())),
        DynSolType::Bool => match &*text.to_lowercase() {
            "true" | "1" => Ok(DynSolValue::Bool(true)),
            "false" | "0" => Ok(DynSolValue::Bool(false)),
            _ => Err(format!("{} is neither true nor false", quoted(text))),
        },
        DynSolType::Uint(_) | DynSolType::Int(_) => integer(of, text),
        DynSolType::Bytes => bytes(text).map(DynSolValue::Bytes),
        DynSolType::FixedBytes(len) => {
            // The Builder fills shorter bytes up with zeros.
            let (bytes, mut word) = (bytes(text)?, [0; 32]);
            let start = word[..*len].get_mut(..bytes.len());
            start
                .ok_or_else(|| format!("it has {} bytes, which is more than {len}", bytes.len()))?
                .copy_from_slice(&bytes);
            Ok(DynSolValue::FixedBytes(word.into(), *len))
        }
        _ => Err(format!("it is not a valid {of}")),
    }
}

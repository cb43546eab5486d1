//! Arguments as people type them, laid out as the ABI of Solidity wants them.

use quorate_protocol::evm::{Word, abi};

use super::typed::payee;
use crate::failure::{Failure, Outcome};

/// A type of an argument.
#[derive(Clone, Debug, PartialEq, Eq)]
enum Type {
    Address,
    Bool,
    /// Bits, and whether it can be negative.
    Number(usize, bool),
    /// `bytes1` to `bytes32`.
    Word(usize),
    Bytes,
    Text,
    /// And how many, where the type says so.
    Array(Box<Type>, Option<usize>),
}

/// The call of `function`, such as `transfer(address,uint256)`, with arguments that have
/// commas between them.
///
/// # Errors
/// `BAD_FUNCTION` and `BAD_ARGUMENT`, with what is wrong.
pub(super) fn call(function: &str, args: &str) -> Outcome<Vec<u8>> {
    let types = types(function)?;
    let args = split(args).map_err(|why| bad_argument(args, &why))?;
    if args.len() != types.len() {
        let why = format!("{function} takes {}, not {}", types.len(), args.len());
        return Err(Failure::named("BAD_ARGUMENT", why)
            .hint("put commas between arguments, as in --args 0x…,25000000"));
    }
    let encoded = types.iter().zip(&args).map(|(of, arg)| encode(of, arg));
    let encoded = sequence(&types, encoded.collect::<Outcome<_>>()?);
    Ok([&abi::selector(function)[..], &encoded].concat())
}

fn bad_argument(arg: &str, why: &str) -> Failure {
    Failure::named("BAD_ARGUMENT", format!("the argument {arg:?}: {why}"))
}

fn types(function: &str) -> Outcome<Vec<Type>> {
    let bad = |why: &str| {
        Failure::named("BAD_FUNCTION", format!("the function {function:?}: {why}")).hint(
            "give its name and types as in --function 'transfer(address,uint256)', or the whole \
             call with --call-data",
        )
    };
    let parts = function.strip_suffix(')').and_then(|f| f.split_once('('));
    let (name, types) = parts.ok_or_else(|| bad("it has no types"))?;
    let is_word = |c: char| c.is_ascii_alphanumeric() || c == '_' || c == '$';
    if !name.chars().all(is_word) || !name.starts_with(|c: char| !c.is_ascii_digit()) {
        return Err(bad("it has no name"));
    }
    let types = types.split(',').filter(|_| !types.is_empty());
    let read = |text| {
        // The selector follows from the spelling, so there is one.
        let long = matches!(text, "uint" | "int").then(|| format!("write {text}256 for {text}"));
        Type::read(text).ok_or_else(|| {
            bad(&long.unwrap_or_else(|| format!("{text:?} is no type that can be typed here")))
        })
    };
    types.map(read).collect()
}

impl Type {
    fn read(text: &str) -> Option<Self> {
        // Without zeros before it, which would be another spelling.
        let count = |digits: &str| {
            let count = digits.parse::<usize>().ok()?;
            (count > 0 && count.to_string() == digits).then_some(count)
        };
        if let Some(array) = text.strip_suffix(']') {
            let (of, len) = array.rsplit_once('[')?;
            let len = match len {
                "" => None,
                digits => Some(count(digits)?),
            };
            return Some(Self::Array(Box::new(Self::read(of)?), len));
        }
        let bits = |digits| count(digits).filter(|bits| bits % 8 == 0 && *bits <= 256);
        Some(match text {
            "address" => Self::Address,
            "bool" => Self::Bool,
            "bytes" => Self::Bytes,
            "string" => Self::Text,
            _ => match (text.strip_prefix("uint"), text.strip_prefix("int")) {
                (Some(digits), _) => Self::Number(bits(digits)?, false),
                (_, Some(digits)) => Self::Number(bits(digits)?, true),
                _ => Self::Word(count(text.strip_prefix("bytes")?).filter(|len| *len <= 32)?),
            },
        })
    }

    /// Its length is not known from the type.
    fn is_dynamic(&self) -> bool {
        match self {
            Self::Bytes | Self::Text | Self::Array(_, None) => true,
            Self::Array(of, Some(_)) => of.is_dynamic(),
            _ => false,
        }
    }
}

/// At commas, but not at those within brackets or quotes.
fn split(args: &str) -> Result<Vec<String>, String> {
    let (mut depth, mut quoted) = (0_usize, false);
    let (mut all, mut arg) = (Vec::new(), String::new());
    for c in args.chars() {
        match c {
            '"' => quoted = !quoted,
            '[' if !quoted => depth += 1,
            ']' if !quoted => depth = depth.checked_sub(1).ok_or("a ] too many")?,
            ',' if !quoted && depth == 0 => {
                all.push(std::mem::take(&mut arg));
                continue;
            }
            _ => {}
        }
        arg.push(c);
    }
    if quoted || depth > 0 {
        return Err(format!("a {} is missing", if quoted { '"' } else { ']' }));
    }
    if !all.is_empty() || !arg.trim().is_empty() {
        all.push(arg);
    }
    Ok(all.into_iter().map(|arg| arg.trim().to_owned()).collect())
}

fn encode(of: &Type, text: &str) -> Outcome<Vec<u8>> {
    let bad = |why: &str| bad_argument(text, why);
    let bytes = || {
        let digits = text.strip_prefix("0x");
        let bytes = digits.and_then(|digits| hex::decode(digits).ok());
        bytes.ok_or_else(|| bad("bytes are 0x and pairs of hexadecimal digits"))
    };
    Ok(match of {
        Type::Address => abi::address(&payee(text)?).into(),
        Type::Bool => match text {
            "true" | "false" => abi::number(text == "true").into(),
            _ => return Err(bad("it must be true or false")),
        },
        Type::Number(bits, signed) => number(text, *bits, *signed)
            .map_err(|why| bad(&why))?
            .into(),
        Type::Word(len) => {
            let mut word = bytes()?;
            if word.len() != *len {
                return Err(bad(&format!(
                    "it must have {len} bytes, not {}",
                    word.len()
                )));
            }
            word.resize(32, 0);
            word
        }
        Type::Bytes => with_len(bytes()?),
        Type::Text => {
            let quoted = text
                .strip_prefix('"')
                .and_then(|text| text.strip_suffix('"'));
            with_len(quoted.unwrap_or(text).into())
        }
        Type::Array(of, len) => {
            let inner = text
                .strip_prefix('[')
                .and_then(|text| text.strip_suffix(']'));
            let inner = inner.ok_or_else(|| bad("an array is [, its items with commas, and ]"))?;
            let items = split(inner).map_err(|why| bad(&why))?;
            if let Some(len) = len.filter(|len| *len != items.len()) {
                return Err(bad(&format!(
                    "it must have {len} items, not {}",
                    items.len()
                )));
            }
            let types = vec![(**of).clone(); items.len()];
            let encoded = items.iter().map(|item| encode(of, item));
            let encoded = sequence(&types, encoded.collect::<Outcome<_>>()?);
            match len {
                None => [&abi::number(items.len() as u64)[..], &encoded].concat(),
                Some(_) => encoded,
            }
        }
    })
}

fn with_len(mut bytes: Vec<u8>) -> Vec<u8> {
    let len = abi::number(bytes.len() as u64);
    bytes.resize(bytes.len().next_multiple_of(32), 0);
    [&len[..], &bytes].concat()
}

/// One after the other; of what has no fixed length, first the places and then the rest.
fn sequence(types: &[Type], encoded: Vec<Vec<u8>>) -> Vec<u8> {
    let width = |(of, bytes): (&Type, &Vec<u8>)| if of.is_dynamic() { 32 } else { bytes.len() };
    let heads: usize = types.iter().zip(&encoded).map(width).sum();
    let (mut head, mut tail) = (Vec::new(), Vec::new());
    for (of, bytes) in types.iter().zip(encoded) {
        match of.is_dynamic() {
            true => {
                head.extend(abi::number((heads + tail.len()) as u64));
                tail.extend(bytes);
            }
            false => head.extend(bytes),
        }
    }
    [head, tail].concat()
}

/// A whole number, decimal or after 0x hexadecimal, in two's complement.
fn number(text: &str, bits: usize, signed: bool) -> Result<Word, String> {
    let (negative, digits) = match text.strip_prefix('-') {
        Some(_) if !signed => return Err("it must not be negative".into()),
        Some(digits) => (true, digits),
        None => (false, text),
    };
    let (radix, digits) = match digits.strip_prefix("0x") {
        Some(digits) => (16, digits),
        None => (10, digits),
    };
    let mut word = [0; 32];
    // A digit more than any number of 256 bits has overflows all the same.
    let mut too_large = false;
    for digit in digits.chars() {
        let mut carry = digit
            .to_digit(radix)
            .ok_or("it must be a whole number: a token's amount is counted in its smallest unit")?;
        for byte in word.iter_mut().rev() {
            carry += u32::from(*byte) * radix;
            *byte = carry as u8;
            carry >>= 8;
        }
        too_large |= carry > 0;
    }
    if digits.is_empty() {
        return Err("it must be a whole number".into());
    }
    // The largest magnitude of a negative number is one more than that of a positive one.
    let bound = bits - usize::from(signed);
    let used = 256 - leading_zeros(&word);
    let is_least =
        negative && used == bits && word.iter().map(|byte| byte.count_ones()).sum::<u32>() == 1;
    if too_large || used > bound && !is_least {
        return Err(format!("it does not fit into {bits} bits"));
    }
    if negative {
        let mut carry = true;
        for byte in word.iter_mut().rev() {
            (*byte, carry) = (!*byte).overflowing_add(carry.into());
        }
    }
    Ok(word)
}

fn leading_zeros(word: &Word) -> usize {
    let zeros = word.iter().take_while(|byte| **byte == 0).count();
    8 * zeros
        + word
            .get(zeros)
            .map_or(0, |byte| byte.leading_zeros() as usize)
}

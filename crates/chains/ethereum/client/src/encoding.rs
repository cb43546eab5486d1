//! Encodes and decodes numbers and bytes in the format of Ethereum's JSON-RPC. Decoding is strict,
//! and rejects a response in any other format.

use std::collections::HashSet;

use serde::de::{DeserializeOwned, Error};
use serde::{Deserialize, Deserializer};
use serde_json::Value;

/// A number: `0x` and hexadecimal digits without leading zeros.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Quantity<T = u64>(pub T);

/// Exactly so many bytes: `0x` and two hexadecimal digits for each.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Bytes<const N: usize>(pub [u8; N]);

/// Any number of bytes.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Data(pub Vec<u8>);

/// The answer to a log query, without the logs that an endpoint has listed a second time.
///
/// Only a log that is the same in every field counts as repeated, because some clients give
/// different logs the same `logIndex`.
pub struct Logs<T>(pub Vec<T>);

impl<'de, T: DeserializeOwned> Deserialize<'de> for Logs<T> {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let listed = Vec::<Value>::deserialize(deserializer)?;
        let mut seen = HashSet::new();
        let distinct = listed.iter().filter(|log| seen.insert(*log));
        let logs = distinct.map(|log| T::deserialize(log).map_err(D::Error::custom));
        logs.collect::<Result<_, _>>().map(Self)
    }
}

/// Writes a number.
pub fn quantity(number: impl Into<u128>) -> Value {
    format!("{:#x}", number.into()).into()
}

/// Writes bytes.
pub fn data(bytes: &[u8]) -> Value {
    format!("0x{}", hex::encode(bytes)).into()
}

fn digits<'de, D: Deserializer<'de>>(from: D) -> Result<String, D::Error> {
    let text = String::deserialize(from)?;
    let digits = text.strip_prefix("0x").map(str::to_owned);
    digits.ok_or_else(|| D::Error::custom("the 0x prefix is missing"))
}

impl<'de, T: TryFrom<u128>> Deserialize<'de> for Quantity<T> {
    fn deserialize<D: Deserializer<'de>>(from: D) -> Result<Self, D::Error> {
        let digits = digits(from)?;
        let is_plain = digits.bytes().all(|digit| digit.is_ascii_hexdigit());
        let number = u128::from_str_radix(&digits, 16).ok();
        let is_short = digits == "0" || !digits.starts_with('0');
        let number = number.filter(|_| is_plain && is_short);
        let number = number.and_then(|number| T::try_from(number).ok());
        number
            .map(Self)
            .ok_or_else(|| D::Error::custom("not a valid hexadecimal number"))
    }
}

impl<'de, const N: usize> Deserialize<'de> for Bytes<N> {
    fn deserialize<D: Deserializer<'de>>(from: D) -> Result<Self, D::Error> {
        let mut bytes = [0; N];
        let read = hex::decode_to_slice(digits(from)?, &mut bytes);
        read.map_err(|_| D::Error::custom(format!("not {N} bytes in hexadecimal")))?;
        Ok(Self(bytes))
    }
}

impl<'de> Deserialize<'de> for Data {
    fn deserialize<D: Deserializer<'de>>(from: D) -> Result<Self, D::Error> {
        let bytes = hex::decode(digits(from)?);
        bytes
            .map(Self)
            .map_err(|_| D::Error::custom("not valid hexadecimal bytes"))
    }
}

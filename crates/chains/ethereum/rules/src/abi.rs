//! Encodes contract calls in the Solidity ABI: a function selector followed by the arguments.

use super::{ChainAddress, Word, keccak};

/// The argument types that Quorate's contract calls need.
#[derive(Clone, Debug)]
pub enum Arg<'a> {
    /// A value of one word.
    Word(Word),
    /// `bytes`.
    Bytes(&'a [u8]),
    /// An array of words.
    Words(&'a [Word]),
}

/// A number as a word.
pub fn number(number: impl Into<u128>) -> Word {
    let mut word = [0; 32];
    word[16..].copy_from_slice(&number.into().to_be_bytes());
    word
}

/// An address as a word.
pub fn address(address: &ChainAddress) -> Word {
    let mut word = [0; 32];
    word[12..].copy_from_slice(&address.0);
    word
}

/// The number in a word, if it fits into 128 bits.
pub fn read_number(word: &Word) -> Option<u128> {
    Some(u128::from_be_bytes(
        word.strip_prefix(&[0; 16])?.try_into().ok()?,
    ))
}

/// The address in a word, if its unused bytes are zero.
pub fn read_address(word: &Word) -> Option<ChainAddress> {
    word.strip_prefix(&[0; 12])?.try_into().ok()
}

/// The 4-byte selector of a function signature such as `transfer(address,uint256)`.
pub fn selector(function: &str) -> [u8; 4] {
    let [a, b, c, d, ..] = keccak(&[function.as_bytes()]);
    [a, b, c, d]
}

/// A call of `function`.
pub fn call(function: &str, args: &[Arg<'_>]) -> Vec<u8> {
    let mut data = selector(function).to_vec();
    let mut tail = Vec::new();
    for arg in args {
        match arg {
            Arg::Word(word) => {
                data.extend(word);
                continue;
            }
            Arg::Bytes(bytes) => {
                data.extend(number((32 * args.len() + tail.len()) as u64));
                tail.extend(number(bytes.len() as u64));
                tail.extend(*bytes);
                tail.resize(tail.len().next_multiple_of(32), 0);
            }
            Arg::Words(words) => {
                data.extend(number((32 * args.len() + tail.len()) as u64));
                tail.extend(number(words.len() as u64));
                tail.extend(words.as_flattened());
            }
        }
    }
    data.extend(tail);
    data
}

//! The Ethereum logic that a decision certificate depends on: the call that a value causes, the
//! message that the trustees' chain keys sign, and the calls to their account, which is a Safe
//! 1.4.1. This module never contacts an Ethereum node, so proofs can be verified offline.
//!
//! [`abi`] encodes calls. [`address`] and [`amount`] parse user input. [`call`] decodes the value
//! of a vote. [`safe`] builds the account's transactions, and [`contracts`] lists the contracts
//! that the account depends on.

pub mod abi;
pub mod address;
pub mod amount;
pub mod call;
pub mod contracts;
mod owners;
pub mod safe;

pub use address::{ChainAddress, ChainAddressError};
pub use amount::{Amount, AmountError};
pub use call::{Call, CallError, Template};
pub use owners::Owners;
pub use safe::{ChainTransaction, Creation, Mark, Safe, SafeTx};

/// A 32-byte EVM word: a hash or a big-endian number.
pub type Word = [u8; 32];

/// The Keccak-256 of the concatenated parts.
pub fn keccak(parts: &[&[u8]]) -> Word {
    use sha3::Digest;
    let mut hasher = sha3::Keccak256::new();
    for part in parts {
        hasher.update(part);
    }
    hasher.finalize().into()
}

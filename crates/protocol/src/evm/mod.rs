//! Ethereum, as far as a certificate needs it: what a value does there, what the
//! trustees' chain keys sign, and what their account, a Safe 1.4.1, is told. Nothing here
//! asks a node, so a proof is checked offline.
//!
//! [`abi`] writes calls, [`address`] and [`amount`] are what people type, [`call`] is what
//! is voted for, [`safe`] is the account, [`contracts`] are the facts it rests on.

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

/// 32 bytes, as the chain's machine has them: a hash, or a big-endian number.
pub type Word = [u8; 32];

/// The Keccak-256 of these bytes one after the other.
pub fn keccak(parts: &[&[u8]]) -> Word {
    use sha3::Digest;
    let mut hasher = sha3::Keccak256::new();
    for part in parts {
        hasher.update(part);
    }
    hasher.finalize().into()
}

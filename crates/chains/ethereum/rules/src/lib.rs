//! The Ethereum logic that a decision certificate depends on: the call that a value causes, the
//! message that the trustees' chain keys sign, and the calls to their account, which is a Safe
//! 1.4.1. This crate never contacts an Ethereum node, so proofs can be verified offline.
//!
//! [`EthereumRules`] and [`EvmPayments`] connect it to the protocol. [`abi`] encodes calls, and
//! [`call`] decodes the value of a vote. [`safe`] builds the account's transactions, and
//! [`contracts`] lists the contracts that the account depends on.
#![cfg_attr(
    not(test),
    deny(clippy::unwrap_used, clippy::panic, clippy::expect_used)
)]

pub mod abi;
pub mod amount;
pub mod call;
pub mod contracts;
pub mod erc20;
pub mod network;
mod owners;
mod payments;
pub mod repair;
pub mod safe;
mod settlement;

pub use amount::{Amount, AmountError};
pub use call::{Call, CallError, Template};
pub use owners::Owners;
pub use payments::EvmPayments;
pub use quorate_protocol::chain_key::{ChainAddress, ChainAddressError, keccak};
pub use safe::{Creation, Mark, Safe, SafeTx};
pub use settlement::{CALL_GAS, EthereumRules, SafeRules};

/// A 32-byte EVM word: a hash or a big-endian number.
pub type Word = [u8; 32];

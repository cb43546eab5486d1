//! The Ethereum logic that a decision certificate depends on: the call that a value causes, the
//! message that the trustees' chain keys sign, and the calls to their account, which is a Safe.
//! This crate never contacts an Ethereum node, so proofs can be verified offline.
//!
//! [`EthereumRules`] and [`EvmPayments`] connect it to the protocol. [`abi`] encodes calls, and
//! [`call`] and [`batch`] decode the value of a vote. [`safe`] builds the account's transactions,
//! and [`adoption`] those that take an existing Safe over. [`contracts`] and [`versions`] list the
//! contracts that the account depends on.
//!
//! This crate defines the chain's addresses, values and signed bytes. A signed byte or a stored
//! text must never change, because existing proofs and stores depend on them.
#![cfg_attr(
    not(test),
    deny(clippy::unwrap_used, clippy::panic, clippy::expect_used)
)]

pub mod abi;
pub mod adoption;
pub mod amount;
pub mod batch;
pub mod call;
pub mod contracts;
pub mod erc20;
pub mod network;
mod owners;
mod payments;
pub mod repair;
pub mod safe;
mod settlement;
pub mod versions;

pub use amount::{Amount, AmountError};
pub use batch::Batch;
pub use call::{CALL_GAS, Call, CallError, Template};
pub use owners::Owners;
pub use payments::EvmPayments;
pub use quorate_protocol::chain_key::{ChainAddress, ChainAddressError, keccak};
pub use safe::{Creation, Mark, Safe, SafeTx};
pub use settlement::{EthereumRules, SafeRules};

/// A 32-byte EVM word: a hash or a big-endian number.
pub type Word = [u8; 32];

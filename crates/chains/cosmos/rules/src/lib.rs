//! The pure part of paying on a Cosmos SDK chain from a native multisig [`Account`].
//!
//! Each nonce has one sequence number of the account, and the chain executes each sequence once. A
//! [`Transaction`] carries a tag, by which observers tell what has used a sequence. A [`Planner`]
//! decides what a node proposes, signs and sends, from the [`View`] of that node's own endpoint.
//!
//! This crate defines the chain's addresses, values and signed bytes. A signed byte or a stored
//! text must never change, because existing proofs and stores depend on them.
#![cfg_attr(
    not(test),
    deny(clippy::unwrap_used, clippy::panic, clippy::expect_used)
)]

mod account;
mod payments;
mod planner;
pub mod sdk;
mod settlement;
#[cfg(test)]
mod tests;
mod transaction;

pub use account::{Account, MAX_KEYS, MemberKey};
pub use payments::Payments;
pub use planner::{
    PADDED_BYTES, Planner, Simulation, Terms, View, account_trouble, fee_for, next_nonce,
};
pub use settlement::{CosmosRules, MAX_DENOMS};
pub use transaction::{Transaction, coin, is_cancellation, sequence_of, tag_in, tag_of};

//! The pure part of paying on Solana from an SPL Token multisig, the [`Account`].
//!
//! Each payment also freezes a token account of the cluster's marker mint, which only t members can
//! do. That payment marker belongs to the payment's id, so a second payment of the id fails. A
//! [`Planner`] decides what a node proposes, signs and sends, from the [`View`] of its own endpoint.
//!
//! This crate defines the chain's addresses, values and signed bytes. A signed byte or a stored
//! text must never change, because existing proofs and stores depend on them.
#![cfg_attr(
    not(test),
    deny(clippy::unwrap_used, clippy::panic, clippy::expect_used)
)]

mod account;
mod address;
mod message;
mod payments;
mod planner;
mod settlement;
pub mod steps;
mod stored;
#[cfg(test)]
mod tests;

pub use account::{Account, CREATOR, CREATOR_SECRET, MAX_KEYS};
pub use address::{CLOCK, Pubkey, SYSTEM, TOKEN, TOKEN_2022, WRAPPED_SOL};
pub use message::{Instruction, Message};
pub use payments::{Payment, Payments, SOL, sol};
pub use planner::{FeePayer, Planner, Prospect, View, fee_at};
pub use settlement::{MAX_TOKENS, SolanaRules, message_of};
pub use stored::{Marker, MarkerMint, Mint, Stored};

/// The public networks and their genesis hashes.
pub const NETWORKS: [(&str, &str); 3] = [
    ("mainnet", "5eykt4UsFv8P8NJdTREpY1vzqKqZKvdpKuc147dw2N9d"),
    ("devnet", "EtWTRABZaYq6iMfeYKouRu166VU2xqa1wcaWoxPkrZBG"),
    ("testnet", "4uhcVJyU9pJkvQyS88uRDiswHXSCkY3zQawwpjk2NsNY"),
];

//! Pays decided ballots on Solana, through the JSON-RPC of a validator or a provider.
//!
//! The decisions are made in `quorate-solana-rules`. This crate supplies their inputs.
//!
//! This crate delivers and observes what the trustees have decided. It must not choose a payment's
//! nonce or payload.
//!
//! | module | job |
//! |-|-|
//! | `provider`, `settings` | read the configuration, and open the chain with it |
//! | `rpc` | ask the endpoints |
//! | `inspect` | say whether a payee and a token can be paid, and what that costs |
//! | `follower`, `outcome` | read the account and the markers, and say what they show |
//! | `preparing` | simulate what is to be signed, and send what is complete |
//! | `chain` | answer the engine and the node |
//! | `history` | find earlier balances for a statement |
//! | `account`, `check` | create and verify the account, and test what a payment needs |
//! | `recovery` | empty the account without a node |
#![cfg_attr(
    not(test),
    deny(clippy::unwrap_used, clippy::panic, clippy::expect_used)
)]

mod account;
mod chain;
mod check;
mod executing;
mod follower;
mod history;
mod inspect;
mod outcome;
mod preparing;
mod provider;
mod recovery;
mod rpc;
mod settings;

pub use provider::CLIENT;

//! Pays decided ballots on a Cosmos SDK chain, through CometBFT's JSON-RPC.
//!
//! The decisions are made in `quorate-cosmos-rules`. This crate supplies their inputs.
//!
//! This crate delivers and observes what the trustees have decided. It must not choose a payment's
//! nonce or payload.
//!
//! | module | job |
//! |-|-|
//! | `provider`, `networks` | read the configuration, and know the public networks |
//! | `noble` | warn of the reported end of Noble's USDC |
//! | `rpc` | ask the endpoints |
//! | `follower` | keep the account's view current, and simulate |
//! | `list_simulation` | simulate many payments in one request |
//! | `price` | find the current price of gas |
//! | `outbox` | send in order |
//! | `results`, `outcome` | find what has used a sequence |
//! | `chain` | answer the engine and the node |
//! | `history` | find earlier balances and fees for a statement |
//! | `check` | test what a payment needs |
//! | `recovery` | empty the account without a node |
#![cfg_attr(
    not(test),
    deny(clippy::unwrap_used, clippy::panic, clippy::expect_used)
)]

mod chain;
mod check;
mod follower;
mod history;
mod list_simulation;
mod networks;
mod noble;
mod outbox;
mod outcome;
mod price;
mod provider;
mod queries;
mod recovery;
mod results;
mod rpc;
mod settings;

pub use provider::CLIENT;

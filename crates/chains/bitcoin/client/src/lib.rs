//! Pays decided ballots on Bitcoin, through endpoints that need neither a wallet nor `txindex`.
//!
//! The decisions are made in `quorate-bitcoin-rules`. This crate supplies their inputs.
//!
//! This crate delivers and observes what the trustees have decided. It must not choose a payment's
//! nonce or payload.
//!
//! | module | job |
//! |-|-|
//! | `settings`, `provider` | read the configuration, and open the chain with it |
//! | `rpc` | talk to Bitcoin Core, btcd or a hosted provider |
//! | `scan`, `store` | hold what the blocks say about the account, in memory and in a file |
//! | `follower`, `gap` | keep that at the endpoint's latest block, and find the coins of pruned blocks |
//! | `chain`, `standing` | answer the engine, and report the balance and the problems |
//! | `history` | find earlier balances, deposits and fees for a statement |
//! | `check` | test what a payment needs |
//! | `recovery` | empty the account without a node |
#![cfg_attr(
    not(test),
    deny(clippy::unwrap_used, clippy::panic, clippy::expect_used)
)]

mod chain;
mod check;
mod follower;
mod gap;
mod history;
mod provider;
mod recovery;
mod rpc;
mod scan;
mod settings;
mod standing;
mod store;
#[cfg(test)]
mod tests;

use miniscript::{Descriptor, Threshold};
use quorate_bitcoin_rules::Account;
use quorate_protocol::Rules;

pub use check::check_root;
pub use provider::CLIENT;
pub use rpc::{Rpc, RpcError, Tip, Unspent};

/// The account's output descriptor with its checksum, or `None` on another chain.
pub fn descriptor(rules: &Rules) -> Option<String> {
    let account = Account::of(rules)?;
    let keys = account.keys.iter().map(|(_, key)| *key).collect();
    let keys = Threshold::new(account.threshold, keys).ok()?;
    Some(Descriptor::new_wsh_sortedmulti(keys).ok()?.to_string())
}

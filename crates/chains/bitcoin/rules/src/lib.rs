//! The pure part of paying on Bitcoin from a native multisig [`Account`].
//!
//! One coin, the anchor, stands for the account's next nonce. Every transaction spends the anchor and
//! creates the next one, so Bitcoin executes each nonce at most once. The rules name the first
//! anchor, which is called the root.
//!
//! A [`Planner`] decides what a node proposes, signs and sends, from the [`View`] of that node's own
//! endpoint. The node and the simulator both use it.
//!
//! This crate defines the chain's addresses, values and signed bytes. A signed byte or a stored
//! text must never change, because existing proofs and stores depend on them.
#![cfg_attr(
    not(test),
    deny(clippy::unwrap_used, clippy::panic, clippy::expect_used)
)]

mod account;
mod bid;
mod payments;
mod planner;
mod settlement;
mod shape;
mod transaction;
mod view;

pub use account::{Account, MAX_KEYS};
pub use bid::{LEAST_RATE, Terms};
pub use payments::{DUST, Payments, btc, network_of};
pub use planner::Planner;
pub use settlement::BitcoinRules;
pub use shape::GATHER_RATE;
pub use transaction::{MAX_DEPOSITS, MAX_NONCES, Parameters, digests, id_of, root_of, txid_of};
pub use view::{Anchor, Coin, Mined, Outcome, Trail, View};

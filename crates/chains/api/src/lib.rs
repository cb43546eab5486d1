//! Defines what a node needs from a chain's client. The clients are in `crates/chains`.
//!
//! A [`ChainProvider`] holds a chain's settings and opens its [`Chain`], which sends decided
//! payments and observes their outcome. [`contracts`] and [`source`] serve policies and watchers.
//! [`recovery`] empties the paying account without a node, and [`history`] serves its statements.
//! Clients share the pool of endpoints in [`rpc`], and the polling in [`polled`].
//!
//! The module `suite` holds the conformance tests of these traits. This crate must not know a
//! particular chain. `docs/design/adding-a-chain.md` says what a new chain implements.

mod api;
mod assets;
pub mod contracts;
#[cfg(feature = "suite")]
pub mod faults;
mod none;
pub mod polled;
mod poller;
mod provider;
mod recall;
pub mod recovery;
mod remote;
pub mod rpc;
pub mod source;
#[cfg(feature = "suite")]
pub mod suite;

pub use api::{
    Block, BlockTransaction, Books, Chain, ChainError, ChainTransaction, Change, ContractAccount,
    Cost, Decimals, Doubt, Inspection, Monitor, MovingAccount, Ownership, Parts, PaymentChecks,
    Report, SigningChain, SimulationResult, Trouble, TroubleKind, Wallet, history, no_attempts,
};
pub use assets::known_tokens;
pub use none::NoChain;
pub use provider::*;
pub use recall::{Lease, Recall};
pub use remote::{GasWallet, Remote};

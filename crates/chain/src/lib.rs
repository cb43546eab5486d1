//! Defines what a node needs from a chain's client. The clients are in `crates/chains`.
//!
//! A [`ChainProvider`] holds a chain's settings and opens its [`Chain`], which sends decided
//! payments and observes their outcome. [`contracts`] and [`source`] serve policies and watchers.
//! [`recovery`] empties the paying account without a node, and [`history`] serves its statements.

mod api;
pub mod contracts;
#[cfg(feature = "suite")]
pub mod faults;
mod none;
mod poller;
mod provider;
pub mod recovery;
mod remote;
pub mod rpc;
pub mod source;
#[cfg(feature = "suite")]
pub mod suite;

pub use api::{
    Block, BlockTransaction, Chain, ChainError, ChainTransaction, Change, Cost, Doubt, Inspection,
    Ownership, Report, Trial, Trouble, TroubleKind, Wallet, history,
};
pub use none::NoChain;
pub use poller::Poller;
pub use provider::{ChainClient, ChainProvider, Finding, KeySources, Setup, check_keys, curve_of};
pub use remote::{GasWallet, Remote};

/// Locks a mutex, even if a thread has panicked while it held the lock.
pub fn locked<T>(mutex: &std::sync::Mutex<T>) -> std::sync::MutexGuard<'_, T> {
    mutex
        .lock()
        .unwrap_or_else(std::sync::PoisonError::into_inner)
}

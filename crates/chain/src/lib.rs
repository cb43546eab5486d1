//! This crate sends decided payments to a blockchain and observes their outcome.
//!
//! It defines the [`Chain`] trait and two implementations: [`ethereum`] for real payments, and the
//! embedded, hash-chained [`Ledger`] for development and tests. [`NoChain`] serves clusters that
//! only issue certificates.

mod api;
pub mod ethereum;
#[cfg(test)]
pub mod faults;
mod key;
pub mod ledger;
mod none;
// The backends' unit tests run this suite, because they need the backends' private parts.
#[cfg(test)]
#[path = "../tests/conformance/mod.rs"]
pub mod suite;

pub use api::{
    Block, BlockTransaction, Chain, ChainError, ChainTransaction, Doubt, Ownership, Report,
    Trouble, TroubleKind, Wallet,
};
pub use key::ChainKey;
pub use ledger::{Ledger, LedgerOptions};
pub use none::NoChain;

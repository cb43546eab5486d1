//! Gives the engine its trustee's policy, and runs the programs that approve for the trustee.
//!
//! `file` reads `policy.toml`, and `loader` reads it again when it changes. `watcher` and `callback`
//! are clients of the engine like any person, so the policy applies to them too. `oversight` reports
//! on all of this. The engine evaluates the policy. `payees` lets the people that it names add payees.

mod callback;
mod file;
pub(crate) mod loader;
pub mod oversight;
pub mod payees;
pub mod permit;
pub(crate) mod program;
mod starting;
mod watcher;

pub use file::{Loaded, PolicyError, fingerprint, load, load_draft};
pub use quorate_chain::source::Sight;
pub use starting::{STARTING_BOOK, StartingPolicy, starting_policy};
pub use watcher::{Deposit, Watcher};

/// The part of [`starting_policy`] that does not expire, as it is on Ethereum.
pub const TEMPLATE: &str = include_str!("../../config/policy.toml");

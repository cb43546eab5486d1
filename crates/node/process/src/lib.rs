//! The Quorate node: the process that runs one trustee's engine.
//!
//! The engine is a pure function from events to effects. This crate feeds it events and
//! carries out its effects, using gRPC, the store of the replicated log, SQL, the chain and
//! the clock. The rules of the protocol are not implemented here.
//!
//! Start reading at [`run::lifecycle`]. [`Parts`] holds what a node is built from, [`Node`]
//! starts it, and [`NodeHandle`] controls the running node.

#![cfg_attr(
    not(test),
    deny(clippy::unwrap_used, clippy::panic, clippy::expect_used)
)]

pub mod config;
mod context;
pub mod monitoring;
pub mod offline;
mod payments;
pub mod peers;
mod people;
pub mod policy;
pub mod record;
pub mod run;
pub mod serve;
mod services;
mod shared;

pub use config::{Config, ConfigError};
pub use monitoring::health::{Cause, HealthLimits, Readiness};
pub use monitoring::metrics::Counts;
pub use payments::book::payees_in;
pub use run::chains::with_wallet;
pub use run::driver::Stopped;
pub use run::lifecycle::{Node, NodeHandle};
pub use run::parts::{Parts, StartError};
pub use serve::limits::Limits;
pub use shared::beats::Loop;
pub use shared::disk::{DISK_ADVICE, Space};
pub use shared::faults::{Fate, Faults, Freezer, OnEffect};
pub use shared::keys::Keys;
pub use shared::network::{Hurt, Network};
pub use shared::pages::PagesUrl;

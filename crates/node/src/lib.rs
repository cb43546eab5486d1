//! The process around one engine: it carries the effects out with tonic, the log's store, SQL,
//! the chain and the clock, and holds no rule of its own. Begin at [`run::lifecycle`].

#![cfg_attr(
    not(test),
    deny(clippy::unwrap_used, clippy::panic, clippy::expect_used)
)]

pub mod config;
pub mod offline;
pub mod peers;
pub mod record;
pub mod run;
pub mod serve;
mod shared;
pub mod watch;

pub use config::{Config, ConfigError};
pub use run::chains::with_wallet;
pub use run::driver::Stopped;
pub use run::lifecycle::{Node, NodeHandle};
pub use run::parts::{Parts, StartError};
pub use serve::limits::Limits;
pub use shared::beats::Loop;
pub use shared::faults::{Fate, Faults, Freezer, OnEffect};
pub use shared::network::{Hurt, Network};
pub use watch::health::{Cause, HealthLimits, Readiness};
pub use watch::metrics::Counts;

//! Starts and stops a Quorate node: the process that runs one trustee's engine.
//!
//! The engine is a pure function from events to effects. A node feeds it events and carries out its
//! effects, using gRPC, the store of the replicated log, SQL, the chain and the clock. This crate puts
//! the node's other crates together, and re-exports what the commands need of them.
//!
//! Start reading at [`run::lifecycle`]. [`Parts`] holds what a node is built from, [`Node`]
//! starts it, and [`NodeHandle`] controls the running node.
//!
//! | module | code belongs there when it |
//! |---|---|
//! | `offline` | works on a node's files and stores without the node's process: backup, reconcile and audit |
//! | `run` | opens a node's keys, stores and chain, or starts or stops the node |
//!
//! No crate of the node may hold a protocol rule. Their names all begin with `quorate-node`, so that
//! the log filter `quorate_node` covers them.

#![cfg_attr(
    not(test),
    deny(clippy::unwrap_used, clippy::panic, clippy::expect_used)
)]

pub mod offline;
pub mod run;

pub use quorate_node_api::Limits;
pub use quorate_node_common::config::{self, Config, ConfigError};
pub use quorate_node_common::monitoring;
pub use quorate_node_common::monitoring::conditions::Condition;
pub use quorate_node_common::monitoring::health::{HealthLimits, Readiness};
pub use quorate_node_common::monitoring::metrics::Counts;
pub use quorate_node_common::shared::beats::Loop;
pub use quorate_node_common::shared::disk::{DISK_ADVICE, Space};
pub use quorate_node_common::shared::faults::{Fate, Faults, Freezer, OnEffect};
pub use quorate_node_common::shared::keys::Keys;
pub use quorate_node_common::shared::network::{Hurt, Network};
pub use quorate_node_common::shared::pages::PagesUrl;
pub use quorate_node_driver::driver::Stopped;
pub use quorate_node_driver::{peers, record};
pub use quorate_node_payments::payments::book::payees_in;
pub use quorate_node_payments::policy;
pub use run::chains::with_wallet;
pub use run::lifecycle::{Node, NodeHandle};
pub use run::parts::{Parts, StartError};

//! What all parts of a node share: its configuration, the way to its engine, and its reports.
//!
//! Start reading at [`context::NodeContext`]. Each module imports only those below it in this table.
//!
//! | module | code belongs there when it |
//! |---|---|
//! | `config` | reads a setting |
//! | `context` | is handed to every part of a running node |
//! | `monitoring` | reports the node's condition: health, metrics, alerts, traces and log events |
//! | `shared` | is needed by all other modules: the engine's mailbox, the clock and the current rules |
//!
//! This crate must not open a store or a connection to a peer, and nothing in `monitoring` may
//! change what the node does.

#![cfg_attr(
    not(test),
    deny(clippy::unwrap_used, clippy::panic, clippy::expect_used)
)]

pub mod config;
pub mod context;
pub mod monitoring;
pub mod shared;

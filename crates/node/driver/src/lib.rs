//! Feeds a node's engine and carries out its effects: it stores, signs, talks to peers and sends.
//!
//! With the engine, this is the code that an auditor must read to trust that a node signs only what
//! t trustees have voted for. Start reading at [`driver::Driver`]. Each module imports only those
//! below it in this table.
//!
//! | module | code belongs there when it |
//! |---|---|
//! | `driver` | passes events to the engine, or carries out its effects |
//! | `storage`, `network` | puts the stores or the connections together, and starts their tasks |
//! | `follower` | reads the replicated log for the engine |
//! | `record` | stores something: the journal, the local replica, snapshots, compaction and the audit projection |
//! | `peers` | talks to other nodes, to which only `dialler.rs` connects |
//!
//! This crate must not hold a protocol rule, or depend on reviews, searches or passkeys. The crates
//! above it hear of the engine's work through [`driver::Listener`], and reach the engine only through
//! its mailbox.

#![cfg_attr(
    not(test),
    deny(clippy::unwrap_used, clippy::panic, clippy::expect_used)
)]

pub mod driver;
pub mod follower;
pub mod network;
pub mod peers;
pub mod record;
pub mod storage;

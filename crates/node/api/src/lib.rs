//! Serves the gRPC calls of clients, operators and peers, and the HTTP health probes.
//!
//! Start reading at [`Servers`], which is all that the rest of the node needs from this crate.
//!
//! | module | code belongs there when it |
//! |---|---|
//! | `service` | answers clients: the Vote, request, policy and people services, and the gate that checks a caller's role and rate |
//! | `operator` | answers operators |
//! | `probes` | checks the node's health, or reports it over HTTP |
//! | `server`, `paced` | accepts and reads connections |
//!
//! This crate must not hold a guard that only one entrance passes. A check of a payment belongs in
//! `quorate-node-payments`, and a reason to withhold a signature belongs in the engine.

#![cfg_attr(
    not(test),
    deny(clippy::unwrap_used, clippy::panic, clippy::expect_used)
)]

mod limits;
mod operator;
mod paced;
mod probes;
mod server;
mod service;
mod start;

pub use limits::Limits;
pub use service::Quota;
pub use start::{Servers, Serving};

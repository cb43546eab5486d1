//! This crate opens TCP connections to nodes, etcd and PostgreSQL, and notices when they break.
//!
//! [`look_up`] resolves a host name in its own time. [`connect`] then races the addresses, as
//! "Happy Eyeballs" (RFC 8305) does. [`tune`] and [`Watched`] end a connection whose other end has
//! vanished, and keep one that is merely idle or slow. [`Shares`] bounds what a server holds for a
//! connection that does not read.
//!
//! This crate must not know TLS or any protocol. The caller brings the handshake.

#![deny(clippy::unwrap_used, clippy::panic, clippy::expect_used)]

mod connect;
mod liveness;
mod lookup;
mod shares;

pub use connect::{ConnectError, HEAD_START, connect, race};
pub use liveness::{Watched, tune};
pub use lookup::{LookupError, look_up, look_up_with, timeout_besides_lookups};
pub use shares::{Share, Shares};

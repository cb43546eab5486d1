//! Serves the gRPC calls of clients, operators and peers, and the HTTP health probes.

pub(crate) mod limits;
pub(crate) mod operator;
mod paced;
pub(crate) mod probes;
pub(crate) mod server;
pub(crate) mod service;
pub(crate) mod start;

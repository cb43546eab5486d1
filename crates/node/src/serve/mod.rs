//! Answers clients and operators.

pub(crate) mod limits;
pub(crate) mod operator;
pub(crate) mod probes;
pub(crate) mod server;
pub(crate) mod service;

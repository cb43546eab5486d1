//! Answers clients and operators.

pub(crate) mod operator;
pub(crate) mod server;
pub(crate) mod service;
pub mod status;

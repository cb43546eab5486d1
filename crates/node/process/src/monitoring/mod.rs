//! Reports the node's condition through health checks, metrics, alerts, notifications, traces and
//! log events. Nothing in this module changes what the node does.

pub mod alerts;
pub(crate) mod events;
pub mod health;
pub(crate) mod key_files;
pub(crate) mod metrics;
pub mod notify;
pub(crate) mod payments;
pub(crate) mod traces;
pub(crate) mod unexpected;
pub(crate) mod wanted;

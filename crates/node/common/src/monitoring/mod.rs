//! Reports the node's condition through health checks, metrics, alerts, notifications, traces and
//! log events. Nothing in this module changes what the node does.

pub mod alerts;
pub mod backups;
pub mod conditions;
pub mod events;
pub mod health;
pub mod key_files;
pub mod metrics;
pub mod notify;
pub mod payments;
pub mod standing;
pub mod traces;
pub mod unexpected;
pub mod wanted;

//! Tells people how a node is. Nothing here changes what it does.

pub mod alerts;
pub(crate) mod events;
pub mod health;
pub(crate) mod metrics;
pub(crate) mod payments;
pub(crate) mod traces;
pub(crate) mod unexpected;
pub(crate) mod wanted;

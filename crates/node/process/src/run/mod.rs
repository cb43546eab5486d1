//! Opens a node's keys, stores and chain, and starts and stops the node.

pub(crate) mod chains;
pub mod keys;
pub mod lifecycle;
pub mod parts;
pub mod rules;
pub mod start_check;
pub mod stores;

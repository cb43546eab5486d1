//! Starts and stops a node, feeds events to its engine, and carries out the engine's
//! effects.

pub(crate) mod chains;
pub(crate) mod driver;
pub(crate) mod follower;
pub mod keys;
pub mod lifecycle;
pub(crate) mod network;
pub mod parts;
pub mod rules;
pub mod start_check;
pub(crate) mod storage;
pub mod stores;

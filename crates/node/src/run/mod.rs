//! Starts and stops a node, feeds its engine, and carries out the effects.

pub(crate) mod chains;
pub(crate) mod clock;
pub(crate) mod custody;
pub(crate) mod driver;
pub(crate) mod faults;
pub(crate) mod follower;
pub mod lifecycle;
pub(crate) mod mailbox;
pub(crate) mod network;
pub mod parts;
pub(crate) mod prewarm;
pub mod rules;
pub mod stores;

//! Exchanges statements, addresses and messages with the other nodes.

pub(super) mod ability;
pub(super) mod accusations;
pub(super) mod addresses;
pub(super) mod duplicates;
pub(super) mod intake;
pub(super) mod mesh;
pub(super) mod messages;
pub(super) mod streams;
pub(super) mod versions;

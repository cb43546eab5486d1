//! Reads and writes the replicated log, and follows what it says.

pub(super) mod epochs;
pub(super) mod events;
pub(super) mod start;
pub(super) mod writer;

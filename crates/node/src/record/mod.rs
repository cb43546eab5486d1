//! What a node keeps: its journal, its replica of the log, and the audit projection.

pub mod audit;
pub mod backup;
pub(crate) mod collector;
pub(crate) mod compaction;
pub(crate) mod feed;
pub mod journal;
pub(crate) mod own_copy;
pub(crate) mod projector;
pub mod reconcile;
pub(crate) mod replica;
pub(crate) mod seen;
pub(crate) mod shown;

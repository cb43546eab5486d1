//! Holds everything that a node stores: its journal, its replica of the replicated log, and
//! the projection of the log into the audit store.

pub(crate) mod active_store;
pub(crate) mod claims;
pub(crate) mod collector;
pub(crate) mod compaction;
pub(crate) mod feed;
pub mod first_start;
pub mod journal;
pub(crate) mod own_copy;
pub mod pause_marks;
pub(crate) mod projector;
pub(crate) mod put_back;
pub(crate) mod replica;
pub(crate) mod requests;
pub(crate) mod reserve;
pub(crate) mod runs;
pub(crate) mod seen;
pub(crate) mod shown;

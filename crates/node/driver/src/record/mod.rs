//! Holds everything that a node stores: its journal, its replica of the replicated log, and
//! the projection of the log into the audit store.

pub mod active_store;
pub mod claims;
pub(crate) mod collector;
pub mod compaction;
pub mod feed;
pub mod first_start;
pub mod held_files;
pub mod journal;
pub(crate) mod own_copy;
pub mod pause_marks;
pub(crate) mod projector;
pub mod put_back;
pub mod replica;
pub mod requests;
pub mod reserve;
pub mod runs;
pub mod seen;
pub(crate) mod shown;

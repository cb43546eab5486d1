//! What keeps the replicated log: the [`LogStore`] trait, and SQLite, etcd and PBFT behind it.
//!
//! A store does one thing, it keeps numbered segments in one order that everybody sees
//! alike. What a segment means is the pure state's business
//! ([`quorate_protocol::state`]), and no reader has to believe a store.

mod api;
pub mod embedded;
pub mod etcd;
pub mod pbft;
#[cfg(feature = "suite")]
pub mod suite;
pub mod testing;

pub use api::{Derived, LogStore, MemberStatus, StoreError};
pub use embedded::Embedded;
pub use etcd::Etcd;
pub use pbft::Pbft;

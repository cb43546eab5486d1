//! This crate stores the replicated log. It defines the [`LogStore`] trait and implements it on
//! SQLite ([`Embedded`]), etcd ([`Etcd`]) and PBFT ([`Pbft`]).
//!
//! A store only keeps numbered segments in one order that all nodes see. It must not know what a
//! segment means, because [`quorate_protocol::state`] decides that. Nodes do not trust the store,
//! and verify every segment themselves.

mod api;
pub mod embedded;
pub mod etcd;
pub mod meter;
pub mod packed;
pub mod pbft;
#[cfg(any(test, feature = "testing"))]
pub mod testing;

pub use api::{Derived, LogStore, MemberStatus, StoreError};
pub use embedded::Embedded;
pub use etcd::Etcd;
pub use pbft::Pbft;

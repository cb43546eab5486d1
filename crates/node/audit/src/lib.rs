//! The audit store keeps a durable SQL record of what the cluster did, in SQLite ([`SqliteAudit`])
//! or PostgreSQL ([`PostgresAudit`]).
//!
//! The store is a projection of the replicated log. [`AuditStore::project`] turns entries into
//! rows. The rows and the revision reached are committed in one SQL transaction, so a database
//! outage loses nothing and a restart repeats nothing.
//!
//! This crate must not decide a ballot, guard a payment, or implement a rule of the protocol in
//! SQL.

pub mod archive;
mod batch;
mod change;
pub mod divergence;
mod error;
mod evidence;
pub mod fork;
mod lineage;
pub mod mark;
mod page;
pub mod postgres;
mod projected;
mod quarantine;
pub mod retention;
pub mod rows;
pub mod seal;
mod sql;
pub mod sqlite;
mod store;
// The backends' unit tests run this suite, because they need the backends' private parts.
#[cfg(test)]
#[path = "../tests/conformance/mod.rs"]
pub mod suite;
mod time;
pub mod verify;

pub use error::AuditError;
pub use error::VerifyError;
pub use lineage::Lineage;
pub use mark::Mark;
pub use postgres::PostgresAudit;
pub use projected::Keep;
pub use rows::SubmissionCounts;
pub use sqlite::SqliteAudit;
pub use store::AuditStore;

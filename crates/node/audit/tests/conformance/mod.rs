//! The conformance suite that every audit store must pass.
//!
//! A backend supplies a [`Builder`]. The tests do not depend on the kind of database.

use std::sync::Arc;

use async_trait::async_trait;
use quorate_protocol::Rules;
use quorate_protocol::wire::BoardEntry;

use crate::error::AuditError;
use crate::store::AuditStore;
use crate::{Keep, Mark};

mod archive;
mod contradictions;
mod digests;
mod forks;
pub(crate) mod outcomes;
mod projection;
pub(crate) mod script;
mod state;
mod submissions;
mod tampering;
mod trail;

/// Makes stores for the suite.
#[async_trait]
pub trait Builder: Send + Sync {
    /// Creates an empty database that no other test shares.
    async fn place(&self) -> Box<dyn AuditFixture>;
}

/// The database of one test. Dropping the value releases it.
#[async_trait]
pub trait AuditFixture: Send + Sync {
    /// Another handle on the store.
    async fn open(&self, rules: Arc<Rules>) -> Result<Arc<dyn AuditStore>, AuditError>;

    /// Runs one SQL statement directly, as the database's owner could.
    async fn sql(&self, statement: &str) -> Result<(), String>;

    /// Counts rows directly. `rows` is the part of a query that follows `FROM`.
    async fn count(&self, rows: &str) -> u64;

    /// Returns the SQL expression for these bytes in the database's dialect.
    fn bytes(&self, bytes: &[u8]) -> String;

    /// Removes the protection against changing violations, as the database's owner could.
    async fn unlock(&self);
}

/// Projects as a node does once protocol 10 is in force.
#[async_trait]
pub(crate) trait ProjectNext: AuditStore {
    /// Keeps copies of the log's first entries, and only the digests of later ones.
    async fn project_next(&self, from: Mark, entries: &[BoardEntry]) -> Result<u64, AuditError> {
        let entries: Vec<_> = entries.iter().cloned().map(Arc::new).collect();
        let keep = match from.revision {
            0 => Keep::Copies,
            _ => Keep::Digests,
        };
        self.project(from, &entries, keep).await
    }
}

impl<Store: AuditStore + ?Sized> ProjectNext for Store {}

/// Runs every test of the suite, one after the other, each in a place of its own.
///
/// # Panics
/// When the backend does not behave; the message says where.
pub async fn run_all(builder: &dyn Builder) {
    projection::run_all(builder).await;
    trail::run_all(builder).await;
    submissions::run_all(builder).await;
    forks::run_all(builder).await;
    digests::run_all(builder).await;
    contradictions::run_all(builder).await;
    state::run_all(builder).await;
    tampering::run_all(builder).await;
    archive::run_all(builder).await;
    outcomes::the_view_has_one_row_for_each_id(&*builder.place().await).await;
    outcomes::a_prospect_is_shown_only_while_it_is_current(&*builder.place().await).await;
}

//! Defines the errors of the audit store and of its verification.

use quorate_protocol::ClusterId;

/// The reason why a call to the audit store failed.
#[derive(Debug, thiserror::Error)]
pub enum AuditError {
    /// Another node projected entries in the meantime, so nothing was written. Continue reading the
    /// log from `found`.
    #[error("the audit cursor moved to revision {found} after this projection began")]
    CursorMoved {
        /// The current revision of the cursor.
        found: u64,
    },
    /// The store was projected from a different fork of the log, so nothing was written. The rows
    /// of that fork must be quarantined first.
    #[error(
        "the audit record was built from a different fork than the cluster's replicated log: they \
         diverge at or before revision {revision}"
    )]
    OtherFork {
        /// The store's current revision.
        revision: u64,
    },
    /// The entries are not the ones that follow the cursor; nothing was written.
    #[error("entry {found} does not follow revision {revision}")]
    Gap {
        /// The preceding revision.
        revision: u64,
        /// The revision of the entry.
        found: u64,
    },
    /// The log and the stored rows contradict each other, so nothing was written. Somebody has
    /// written to the database directly. See [`contradicted`](crate::divergence::contradicted).
    #[error(
        "the audit record contradicts the log: {0}; run `quorate audit verify` to list the \
         affected rows"
    )]
    Contradiction(String),
    /// The store belongs to another cluster.
    #[error(
        "the audit store belongs to cluster {found}, not to {own}: configure a separate database \
         for this cluster"
    )]
    OtherCluster {
        /// The cluster ID in the store.
        found: String,
        /// The cluster ID of this node.
        own: ClusterId,
    },
    /// A newer version of the software made the tables.
    #[error(
        "the audit store has schema version {found}, but this version of quorate supports only \
         versions up to {known}: upgrade quorate"
    )]
    NewerSchema {
        /// The schema version of the store.
        found: u32,
        /// The newest schema version that this software supports.
        known: u32,
    },
    /// The tables are older than this software needs, and this role may not change
    /// them.
    #[error(
        "the audit store has schema version {found}, but version {known} is required: as the \
         owner of the tables, run `quorate audit migrate --node-role ROLE`, where ROLE is the \
         database role in this node's postgres_url"
    )]
    OldSchema {
        /// The schema version of the store, or 0 if it has no tables.
        found: u32,
        /// The required schema version.
        known: u32,
    },
    /// The connection settings are invalid.
    #[error("{0}")]
    Settings(String),
    /// A row holds an invalid value.
    #[error("the audit store contains an invalid row: {0}")]
    Corrupt(String),
    /// The store rejected the request, for example because the role lacks a privilege or the
    /// database does not exist. Retrying does not help until an operator fixes the cause.
    #[error("the audit store refused the request: {0}")]
    Refused(String),
    /// The store is unreachable or busy. The call may or may not have taken effect. Retry it.
    #[error("the audit store is unavailable: {0}")]
    Unavailable(String),
}

/// The reason why the audit store could not be compared with the log.
#[derive(Debug, thiserror::Error)]
pub enum VerifyError {
    /// A call to the audit store failed.
    #[error(transparent)]
    Audit(#[from] AuditError),
    /// The log cannot be read.
    #[error("cannot read the replicated log: {0}")]
    Log(String),
    /// The store's cursor is past the end of the log.
    #[error(
        "the audit store is at revision {cursor}, but the replicated log ends at {head}: the log \
         is an older copy or a different log"
    )]
    LogEnds {
        /// The store's cursor.
        cursor: u64,
        /// The log's last revision.
        head: u64,
    },
    /// What the store has projected is not in the log.
    #[error(
        "the audit store is at revision {cursor} of a fork that the replicated log no longer has: \
         wait until a running node has quarantined the rows of that fork, then try again"
    )]
    OtherFork {
        /// The store's cursor.
        cursor: u64,
    },
}

/// Classifies an SQLite error as `Corrupt` (an invalid column value) or `Unavailable`.
pub(crate) fn of_sqlite(error: rusqlite::Error) -> AuditError {
    use rusqlite::Error::{FromSqlConversionFailure, IntegralValueOutOfRange, InvalidColumnType};
    quorate_sqlite::failed_writes::note(quorate_files::AUDIT.name, &error);
    match error {
        FromSqlConversionFailure(..) | IntegralValueOutOfRange(..) | InvalidColumnType(..) => {
            AuditError::Corrupt(error.to_string())
        }
        error => AuditError::Unavailable(error.to_string()),
    }
}

/// Formats an error with its causes, because the error's own text is often just "db error".
pub(crate) fn causes(error: &dyn std::error::Error) -> String {
    let mut text = error.to_string();
    let mut next = error.source();
    while let Some(cause) = next {
        let cause_text = cause.to_string();
        if !text.contains(&cause_text) {
            text = format!("{text}: {cause_text}");
        }
        next = cause.source();
    }
    text
}

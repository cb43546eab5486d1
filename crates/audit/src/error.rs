//! What can go wrong.

use quorate_protocol::ClusterId;

/// Why the audit store did not do what it was asked.
#[derive(Debug, thiserror::Error)]
pub enum AuditError {
    /// Somebody else projected meanwhile; nothing was written. Read the log on from
    /// here.
    #[error("the audit cursor stands at revision {found}, not where the projection began")]
    CursorMoved {
        /// Where it stands.
        found: u64,
    },
    /// The log is not the one that the store is a projection of; nothing was written.
    /// What was projected and is not in the log has to be quarantined first.
    #[error(
        "the audit record is of another log than the cluster's: they part at revision {revision} or before"
    )]
    OtherFork {
        /// Where the store stands.
        revision: u64,
    },
    /// The entries are not the ones that follow the cursor; nothing was written.
    #[error("entry {found} does not follow revision {revision}")]
    Gap {
        /// The revision before it.
        revision: u64,
        /// The entry's.
        found: u64,
    },
    /// The log and the rows contradict each other; nothing was written. Somebody wrote
    /// to the store past all nodes, or an engine for a reservation that the log has lost:
    /// see [`contradicted`](crate::divergence::contradicted).
    #[error("the audit record contradicts the log: {0}; quorate audit verify names the rows")]
    Contradiction(String),
    /// The store is another cluster's.
    #[error("the audit store belongs to cluster {found}, not to {own}: give this cluster its own")]
    OtherCluster {
        /// The store's.
        found: String,
        /// This node's.
        own: ClusterId,
    },
    /// A newer version of the software made the tables.
    #[error("the audit store has schema version {found}; this software knows {known}: upgrade it")]
    NewerSchema {
        /// The store's.
        found: u32,
        /// The newest known here.
        known: u32,
    },
    /// The tables are older than this software needs, and this role may not change
    /// them.
    #[error(
        "the audit store has schema version {found}, and {known} is needed: let its owner run quorate audit migrate --node-role ROLE, with the role of this node's URL"
    )]
    OldSchema {
        /// The store's; 0 for none.
        found: u32,
        /// The one needed.
        known: u32,
    },
    /// How to reach the store is not said right.
    #[error("{0}")]
    Settings(String),
    /// A row holds what it must not.
    #[error("the audit store holds a bad row: {0}")]
    Corrupt(String),
    /// The store answers, and will not do it, however often it is asked: the role may
    /// not, or the database is not there. Somebody has to mend that.
    #[error("the audit store refuses: {0}")]
    Refused(String),
    /// The store is away or busy; unknown whether it took effect. Ask again.
    #[error("the audit store is away: {0}")]
    Unavailable(String),
}

/// Why nothing can be said.
#[derive(Debug, thiserror::Error)]
pub enum VerifyError {
    /// The audit store.
    #[error(transparent)]
    Audit(#[from] AuditError),
    /// The log cannot be read.
    #[error("the log: {0}")]
    Log(String),
    /// The store has seen more of the log than there is.
    #[error(
        "the audit store stands at revision {cursor}, and the log ends at {head}: the log is an older one, or another"
    )]
    LogEnds {
        /// The store's cursor.
        cursor: u64,
        /// The log's last revision.
        head: u64,
    },
    /// What the store has projected is not in the log.
    #[error(
        "the audit store stands at revision {cursor} of a fork that the log does not have: a node that runs quarantines that; repeat it then"
    )]
    OtherFork {
        /// The store's cursor.
        cursor: u64,
    },
}

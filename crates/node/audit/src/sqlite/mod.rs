//! Implements the audit store on one SQLite file, which the processes of one machine can share.
//!
//! Every write is on disk before the call returns (write-ahead log, `synchronous = FULL`). Each
//! handle has one connection, which one task at a time uses on a blocking thread.

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use quorate_protocol::settlement::ChainTransaction;
use quorate_protocol::wire::{BallotState, BoardEntry, PaymentOutcome};
use quorate_protocol::{NodeId, TxId};
use quorate_sqlite::{Durability, checkpoint_at, open_shared};
use rusqlite::{Connection, ErrorCode, OptionalExtension, params};
use tokio::sync::Mutex;

use crate::archive::{Archived, Horizon};
use crate::error::{AuditError, of_sqlite as away};
use crate::fork::{Divergence, Losses, LostFork};
use crate::lineage::Lineage;
use crate::mark::{self, Mark};
use crate::projected::{self, Keep};
use crate::rows::{
    AccusationRow, BanRow, DecisionRow, Filter, OutcomesCursor, OutcomesStep, PasskeyApproval,
    PayeeStep, PolicyResult, ProspectsPosition, ReputationRow, SubmissionCounts, SubmissionRow,
    SubmissionState, ViolationRow, VoteRequest, VoteRow,
};
use crate::seal::Head;
use crate::sql::select::{self, Query, oldest_first};
use crate::sql::{Wide, writes};
use crate::store::AuditStore;
use crate::time::now_ms;

mod archive;
mod columns;
mod lost;
mod query;
mod schema;
#[cfg(test)]
mod tests;
mod write;

/// The page size of a new file. With SQLite's 4 KiB, each decision certificate would take one whole
/// page in `decisions` and another one in `projected_entries`.
const PAGE_BYTES: u32 = 16 << 10;

/// The size at which the write-ahead log is moved into the file.
const WAL_BYTES: u32 = 4 << 20;

/// A new file goes without these indexes. No query of Quorate uses them, and they save other queries
/// little, because every page of votes holds votes of most trustees. An older file keeps them, because
/// dropping a large index would delay the node's start.
const DROP_UNUSED_INDEXES: &str =
    "DROP INDEX IF EXISTS vote_history_node_id; DROP INDEX IF EXISTS vote_history_peer_id";

/// A handle on the SQLite audit store.
#[derive(Clone)]
pub struct SqliteAudit {
    connection: Arc<Mutex<Connection>>,
    lineage: Arc<Lineage>,
    path: PathBuf,
    /// A test hook that is called at each stage of a projection.
    #[cfg(test)]
    step: Option<Arc<dyn Fn(write::ProjectionStage) + Send + Sync>>,
}

impl SqliteAudit {
    /// Opens or creates the store at `path`. `lineage` maps keys to members. Pass the genesis as
    /// `Arc<Rules>`, or a [`Lineage`] of several epochs.
    ///
    /// This function blocks on disk I/O, so async code must call it on a blocking thread.
    ///
    /// # Errors
    /// [`AuditError::OtherCluster`], [`AuditError::NewerSchema`], or
    /// [`AuditError::Unavailable`].
    pub fn open(path: impl AsRef<Path>, lineage: impl Into<Lineage>) -> Result<Self, AuditError> {
        let (path, lineage) = (path.as_ref(), lineage.into());
        let durability = Durability::FullWithPages {
            page_bytes: PAGE_BYTES,
        };
        let mut connection = open_shared(path, durability).map_err(|error| {
            AuditError::Unavailable(format!("{} cannot be opened: {error}", path.display()))
        })?;
        schema::migrate(&mut connection)
            .and_then(|_| enrol(&mut connection, &lineage))
            .and_then(|()| checkpoint_at(&connection, WAL_BYTES).map_err(away))
            .map_err(|error| in_file(path, error))?;
        Ok(Self {
            connection: Arc::new(Mutex::new(connection)),
            lineage: Arc::new(lineage),
            path: path.to_owned(),
            #[cfg(test)]
            step: None,
        })
    }

    /// Returns the path of the database file.
    pub fn path(&self) -> &Path {
        &self.path
    }

    async fn fetch<T: Send + 'static>(&self, query: Query<T>) -> Result<Vec<T>, AuditError> {
        self.run(move |connection| query::fetch(connection, &query))
            .await
    }

    /// Runs `work` with the connection on a blocking thread. Once started, the work completes even
    /// if the caller is cancelled.
    async fn run<T: Send + 'static>(
        &self,
        work: impl FnOnce(&mut Connection) -> Result<T, AuditError> + Send + 'static,
    ) -> Result<T, AuditError> {
        let mut connection = Arc::clone(&self.connection).lock_owned().await;
        let done = tokio::task::spawn_blocking(move || work(&mut connection)).await;
        let done = done.unwrap_or_else(|error| Err(AuditError::Unavailable(error.to_string())));
        done.map_err(|error| in_file(&self.path, error))
    }
}

/// Says which file it was.
fn in_file(path: &Path, error: AuditError) -> AuditError {
    let at = path.display();
    match error {
        AuditError::Unavailable(why) => AuditError::Unavailable(format!("{at}: {why}")),
        AuditError::Corrupt(why) => AuditError::Corrupt(format!("{at}: {why}")),
        error => error,
    }
}

/// Binds the store to the cluster and gives every member its row.
fn enrol(connection: &mut Connection, lineage: &Lineage) -> Result<(), AuditError> {
    let all = write::immediate(connection)?;
    // SQLite cannot replace a view, and the view of release 0.3.0 has no prospects.
    if !all.table_exists(None, "payment_prospects").map_err(away)? {
        all.execute_batch("DROP VIEW IF EXISTS payment_outcomes")
            .map_err(away)?;
    }
    let unversioned = include_str!("../unversioned.sql")
        .replace("BYTEA", "BLOB")
        .replace("TIMESTAMPTZ", "TEXT")
        .replace(" COLLATE \"C\"", "")
        .replace("OR REPLACE VIEW", "VIEW IF NOT EXISTS");
    all.execute_batch(&unversioned).map_err(away)?;
    let own = lineage.cluster_id();
    let found: Option<Vec<u8>> = all
        .query_row("SELECT cluster_id FROM audit_cursor", [], |row| row.get(0))
        .optional()
        .map_err(away)?;
    match found {
        None => {
            all.execute_batch(DROP_UNUSED_INDEXES).map_err(away)?;
            all.execute(
                "INSERT INTO audit_cursor (only_row, revision, cluster_id, violations,
                     violations_hash, digest)
                 VALUES (1, ?1, ?2, 0, ?3, ?4)",
                params![
                    Wide(0),
                    own.as_bytes(),
                    Head::before_all(own).hash,
                    mark::first(own),
                ],
            )
            .map_err(away)?;
        }
        Some(found) if found == own.as_bytes() => {}
        Some(found) => {
            let found = hex::encode(found);
            return Err(AuditError::OtherCluster { found, own });
        }
    }
    for member in lineage.founders() {
        all.execute(
            "INSERT INTO node_reputation (peer_id, node_id, reputation_score) VALUES (?1, ?2, 1.0)
             ON CONFLICT (peer_id) DO NOTHING",
            params![member.peer_id.as_bytes(), member.node_id.as_str()],
        )
        .map_err(away)?;
    }
    all.commit().map_err(away)
}

/// Returns whether the error is a constraint violation, which a retry cannot fix.
fn is_constraint(error: &rusqlite::Error) -> bool {
    error.sqlite_error_code() == Some(ErrorCode::ConstraintViolation)
}

#[async_trait]
impl AuditStore for SqliteAudit {
    async fn record_transactions(&self, found: &[ChainTransaction]) -> Result<(), AuditError> {
        let found = found.to_vec();
        self.run(move |connection| write::record(connection, &[writes::transactions(&found)]))
            .await
    }

    async fn record_vote_requests(&self, rows: &[VoteRequest]) -> Result<(), AuditError> {
        let rows = rows.to_vec();
        self.run(move |connection| write::record(connection, &[writes::vote_requests(&rows)]))
            .await
    }

    async fn record_passkey_approvals(&self, rows: &[PasskeyApproval]) -> Result<(), AuditError> {
        let rows = rows.to_vec();
        self.run(move |connection| write::record(connection, &[writes::passkey_approvals(&rows)]))
            .await
    }

    async fn record_payee_steps(&self, rows: &[PayeeStep]) -> Result<(), AuditError> {
        let rows = rows.to_vec();
        self.run(move |connection| write::record(connection, &[writes::payee_steps(&rows)]))
            .await
    }

    async fn record_policy_results(&self, rows: &[PolicyResult]) -> Result<(), AuditError> {
        let rows = rows.to_vec();
        self.run(move |connection| write::record(connection, &[writes::policy_results(&rows)]))
            .await
    }

    async fn record_outcomes(&self, step: &OutcomesStep) -> Result<(), AuditError> {
        let step = step.clone();
        self.run(move |connection| write::record(connection, &writes::outcomes(&step)))
            .await
    }

    async fn outcomes_cursor(&self) -> Result<Option<OutcomesCursor>, AuditError> {
        Ok(self.fetch(select::outcomes_cursor()).await?.pop())
    }

    async fn prospects_position(&self) -> Result<ProspectsPosition, AuditError> {
        let cursor = self.fetch(select::prospects_cursor()).await?.pop();
        Ok(cursor.map_or(ProspectsPosition::Empty, ProspectsPosition::At))
    }

    async fn outcome(&self, tx_id: &TxId) -> Result<Option<PaymentOutcome>, AuditError> {
        Ok(self.fetch(select::outcome(tx_id)).await?.pop())
    }

    async fn mark(&self) -> Result<Mark, AuditError> {
        self.run(|connection| query::mark(connection)).await
    }

    async fn digests(&self, after: u64, limit: u32) -> Result<Vec<(u64, [u8; 32])>, AuditError> {
        let rows = self.fetch(select::projected(after, limit)).await?;
        Ok(projected::digests(&rows, after, limit))
    }

    async fn log(&self, after: u64, limit: u32) -> Result<Vec<BoardEntry>, AuditError> {
        projected::copies(self.fetch(select::log(after, limit)).await?, after)
    }

    async fn lease(&self, holder: &NodeId, ttl: Duration) -> Result<bool, AuditError> {
        let holder = holder.clone();
        self.run(move |connection| write::lease(connection, &holder, ttl, now_ms()))
            .await
    }

    async fn project(
        &self,
        from: Mark,
        entries: &[Arc<BoardEntry>],
        keep: Keep,
    ) -> Result<u64, AuditError> {
        let (entries, lineage) = (entries.to_vec(), Arc::clone(&self.lineage));
        #[cfg(test)]
        let step = self.step.clone();
        self.run(move |connection| {
            let told = |_step: write::ProjectionStage| {
                #[cfg(test)]
                step.iter().for_each(|step| step(_step));
            };
            write::project(connection, &lineage, &from, &entries, keep, &told)
        })
        .await
    }

    async fn quarantine(&self, divergence: Arc<Divergence>) -> Result<LostFork, AuditError> {
        self.run(move |connection| lost::quarantine(connection, &divergence, now_ms()))
            .await
    }

    async fn exclude_older(&self) -> Result<(), AuditError> {
        self.run(schema::exclude_older).await
    }

    async fn losses(&self) -> Result<Losses, AuditError> {
        self.run(|connection| lost::losses(connection)).await
    }

    async fn archivable(&self, horizon: Horizon) -> Result<Archived, AuditError> {
        self.run(move |connection| archive::archivable(connection, horizon))
            .await
    }

    async fn archive(&self, horizon: Horizon, limit: u32) -> Result<Archived, AuditError> {
        self.run(move |connection| archive::archive(connection, horizon, limit))
            .await
    }

    async fn submission(&self, tx_id: &TxId) -> Result<Option<SubmissionRow>, AuditError> {
        Ok(self.fetch(select::submission(tx_id)).await?.pop())
    }

    async fn submissions(
        &self,
        state: Option<SubmissionState>,
        limit: u32,
    ) -> Result<Vec<SubmissionRow>, AuditError> {
        self.fetch(select::submissions(state, limit)).await
    }

    async fn submission_counts(&self) -> Result<SubmissionCounts, AuditError> {
        let mut rows = self.fetch(select::submission_counts()).await?;
        Ok(rows.pop().unwrap_or_default())
    }

    async fn violations(&self, filter: &Filter) -> Result<Vec<ViolationRow>, AuditError> {
        Ok(oldest_first(self.fetch(select::violations(filter)).await?))
    }

    async fn votes(&self, filter: &Filter) -> Result<Vec<VoteRow>, AuditError> {
        Ok(oldest_first(self.fetch(select::votes(filter)).await?))
    }

    async fn accusations(&self, filter: &Filter) -> Result<Vec<AccusationRow>, AuditError> {
        Ok(oldest_first(self.fetch(select::accusations(filter)).await?))
    }

    async fn head(&self) -> Result<Head, AuditError> {
        self.run(|connection| query::head(connection)).await
    }

    async fn bans(&self, node_id: Option<&NodeId>) -> Result<Vec<BanRow>, AuditError> {
        self.fetch(select::bans(node_id)).await
    }

    async fn decision(&self, tx_id: &TxId) -> Result<Option<DecisionRow>, AuditError> {
        Ok(self.fetch(select::decision(tx_id)).await?.pop())
    }

    async fn reputations(&self) -> Result<Vec<ReputationRow>, AuditError> {
        self.fetch(select::reputations()).await
    }

    async fn final_state(&self, tx_id: &TxId) -> Result<Option<BallotState>, AuditError> {
        Ok(self.fetch(select::final_state(tx_id)).await?.pop())
    }

    async fn final_states(
        &self,
        after: Option<&TxId>,
        limit: u32,
    ) -> Result<Vec<(TxId, BallotState)>, AuditError> {
        self.fetch(select::final_states(after, limit)).await
    }

    fn lineage(&self) -> &Lineage {
        &self.lineage
    }

    fn backend(&self) -> &'static str {
        "sqlite"
    }
}

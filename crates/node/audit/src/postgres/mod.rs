//! Implements the audit store on PostgreSQL, which nodes on different machines can share.
//!
//! Every write is on the server's disk before the call returns. While the server is unavailable,
//! calls fail within a bounded time, and after a few failures they fail at once (see
//! [`BreakerState`]). The projection catches up when the server is back.

use std::num::NonZeroUsize;
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use async_trait::async_trait;
use deadpool_postgres::Client;
use quorate_protocol::settlement::ChainTransaction;
use quorate_protocol::wire::{BallotState, BoardEntry, PaymentOutcome};
use quorate_protocol::{NodeId, TxId};
use tokio_postgres::error::SqlState;

use crate::archive::{Archived, Horizon};
use crate::batch::Batch;
use crate::error::{AuditError, causes};
use crate::fork::{Divergence, Losses, LostFork};
use crate::lineage::Lineage;
use crate::mark::Mark;
use crate::projected::{self, Keep};
use crate::rows::{
    AccusationRow, BanRow, DecisionRow, Filter, OutcomesCursor, OutcomesStep, PasskeyApproval,
    PayeeStep, PolicyResult, ProspectsPosition, ReputationRow, SubmissionCounts, SubmissionRow,
    SubmissionState, ViolationRow, VoteRequest, VoteRow,
};
use crate::seal::Head;
use crate::sql::select::{self, Query, oldest_first};
use crate::sql::writes;
use crate::store::AuditStore;
use crate::time::now_ms;

mod archive;
mod breaker;
mod columns;
mod dial;
mod link;
mod lost;
#[cfg(test)]
mod outage;
mod query;
mod schema;
#[cfg(test)]
mod tests;
mod tls;
mod url;
mod write;

pub use breaker::BreakerState;

/// Connection options in addition to the URL.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Options {
    /// The PEM file of the CA that signed the server's certificate. If set, TLS 1.3 is required.
    /// Without it, the server is not verified, which is meant for a server on the same machine.
    pub ca_path: Option<PathBuf>,
    /// The maximum number of connections.
    pub connections: NonZeroUsize,
    /// Requires a server that accepts writes. If the URL lists several servers, the writable one is
    /// used, and the connection to a server that becomes read-only is dropped.
    pub writes: bool,
}

impl Default for Options {
    /// No TLS, 4 connections, and writes.
    fn default() -> Self {
        Self {
            ca_path: None,
            connections: NonZeroUsize::MIN.saturating_add(3),
            writes: true,
        }
    }
}

/// A handle on the PostgreSQL audit store.
#[derive(Clone)]
pub struct PostgresAudit {
    shared: Arc<Shared>,
}

struct Shared {
    link: link::Link,
    writes: bool,
    lineage: Lineage,
    /// Whether the tables exist and belong to this cluster. Some errors reset this flag, because
    /// the database may have been replaced with an empty one.
    prepared: AtomicBool,
    /// Whether this handle held the projection lease when it last asked for it.
    leased: AtomicBool,
}

impl PostgresAudit {
    /// Creates a handle without connecting, so that a node can start and accept votes while its
    /// audit store is unavailable. The first call that reaches the server prepares the store as
    /// [`Self::open`] does. Use the handle within a single Tokio runtime.
    ///
    /// # Errors
    /// [`AuditError::Settings`].
    pub fn new(
        url: &str,
        lineage: impl Into<Lineage>,
        options: &Options,
    ) -> Result<Self, AuditError> {
        Ok(Self {
            shared: Arc::new(Shared {
                link: link::Link::new(url, options)?,
                writes: options.writes,
                lineage: lineage.into(),
                prepared: AtomicBool::new(false),
                leased: AtomicBool::new(false),
            }),
        })
    }

    /// Opens the store, creates or migrates its tables, and binds it to the cluster. `lineage` maps
    /// keys to members. Pass the genesis as `Arc<Rules>`, or a [`Lineage`] of several epochs.
    ///
    /// # Errors
    /// [`AuditError::Settings`], [`AuditError::OtherCluster`],
    /// [`AuditError::NewerSchema`], [`AuditError::OldSchema`] when the role of the URL
    /// may not make tables, or [`AuditError::Unavailable`].
    pub async fn open(
        url: &str,
        lineage: impl Into<Lineage>,
        options: &Options,
    ) -> Result<Self, AuditError> {
        let store = Self::new(url, lineage, options)?;
        store.run(async |_| Ok(())).await?;
        Ok(store)
    }

    /// Creates or migrates the tables as the URL's role, which will own them, and returns the
    /// schema version.
    ///
    /// Grants `node_role` only the privileges that a node needs, so that it cannot change or delete
    /// a violation. Roles that nodes already use keep their access, even if they are not named.
    ///
    /// # Errors
    /// The same as [`Self::open`].
    pub async fn migrate(
        url: &str,
        node_role: Option<&str>,
        options: &Options,
    ) -> Result<u32, AuditError> {
        let link = link::Link::new(url, options)?;
        link.run_within(link::LIMIT, async |client: &mut Client| {
            let all = client.transaction().await.map_err(away)?;
            let version = schema::migrate(&all).await?;
            for table in [
                "chain_transactions",
                "vote_requests",
                "policy_results",
                "passkey_approvals",
                "payee_steps",
                "request_outcomes",
                "request_outcomes_cursor",
                "payment_prospects",
                "payment_prospects_cursor",
                "ending_statements",
                "payment_outcomes",
            ] {
                schema::need_unversioned(&all, table).await?;
            }
            schema::grant_again(&all).await?;
            if let Some(role) = node_role {
                schema::grant(&all, role).await?;
            }
            all.commit().await.map_err(away)?;
            Ok(version)
        })
        .await
    }

    /// Whether calls go to the server, or are refused at once because it did not
    /// answer the last ones.
    pub fn breaker(&self) -> BreakerState {
        self.shared.link.breaker()
    }

    async fn fetch<T: Send + 'static>(&self, query: Query<T>) -> Result<Vec<T>, AuditError> {
        self.run(async |client| query::fetch(client, query).await)
            .await
    }

    /// Reads at most one row of a table that has no schema version, and creates the table if it is missing.
    async fn fetch_unversioned<T: Send + 'static>(
        &self,
        table: &'static str,
        query: Query<T>,
    ) -> Result<Option<T>, AuditError> {
        self.run(async |client| {
            write::record(client, table, &[]).await?;
            Ok(query::fetch(client, query).await?.pop())
        })
        .await
    }

    /// Works with a connection to a store that is prepared.
    async fn run<T>(
        &self,
        work: impl AsyncFnOnce(&mut Client) -> Result<T, AuditError>,
    ) -> Result<T, AuditError> {
        self.run_within(link::LIMIT, work).await
    }

    async fn run_within<T>(
        &self,
        limit: Duration,
        work: impl AsyncFnOnce(&mut Client) -> Result<T, AuditError>,
    ) -> Result<T, AuditError> {
        let Shared {
            link,
            lineage,
            prepared,
            ..
        } = &*self.shared;
        let done = link.run_within(limit, async |client: &mut Client| {
            // Twice does no harm.
            if !prepared.load(Ordering::Acquire) {
                let all = client.transaction().await.map_err(away)?;
                schema::migrate(&all).await?;
                schema::enrol(&all, lineage).await?;
                all.commit().await.map_err(away)?;
                prepared.store(true, Ordering::Release);
            }
            work(client).await
        });
        let done = done.await;
        if let Err(AuditError::Refused(_) | AuditError::Corrupt(_)) = &done {
            prepared.store(false, Ordering::Release);
        }
        done
    }
}

/// Classifies a PostgreSQL error as temporary (`Unavailable`) or permanent (`Refused`).
fn away(error: tokio_postgres::Error) -> AuditError {
    let mut why = causes(&error);
    if error.code().is_some_and(is_of_another_session) {
        why = format!(
            "{why} (this happens with PgBouncer in transaction mode, which is not supported: \
             point postgres_url at a pool in session mode, or at the server itself)"
        );
    }
    match error.code().is_none_or(passes) {
        true => AuditError::Unavailable(why),
        false => AuditError::Refused(why),
    }
}

/// Returns whether an error is temporary: a connection failure (08), a standby that is not yet
/// promoted (25006), another session's prepared statement, a rollback after a conflict (40),
/// insufficient resources (53), a lock (55), operator intervention (57) or a system error (58).
fn passes(code: &SqlState) -> bool {
    let classes = ["08", "40", "53", "55", "57", "58"];
    let of = |class: &&str| code.code().starts_with(*class);
    classes.iter().any(of)
        || *code == SqlState::READ_ONLY_SQL_TRANSACTION
        || is_of_another_session(code)
}

/// Returns whether the server lacks a statement that this session prepared, or has a statement that
/// this session did not prepare.
fn is_of_another_session(code: &SqlState) -> bool {
    [
        SqlState::INVALID_SQL_STATEMENT_NAME,
        SqlState::DUPLICATE_PSTATEMENT,
    ]
    .contains(code)
}

/// Returns whether the error is a constraint violation (class 23), which a retry cannot fix.
fn is_constraint(error: &tokio_postgres::Error) -> bool {
    error
        .code()
        .is_some_and(|code| code.code().starts_with("23"))
}

#[async_trait]
impl AuditStore for PostgresAudit {
    async fn record_transactions(&self, found: &[ChainTransaction]) -> Result<(), AuditError> {
        let table = "chain_transactions";
        self.run(async |client| write::record(client, table, &[writes::transactions(found)]).await)
            .await
    }

    async fn record_vote_requests(&self, rows: &[VoteRequest]) -> Result<(), AuditError> {
        let table = "vote_requests";
        self.run(async |client| write::record(client, table, &[writes::vote_requests(rows)]).await)
            .await
    }

    async fn record_passkey_approvals(&self, rows: &[PasskeyApproval]) -> Result<(), AuditError> {
        let table = "passkey_approvals";
        self.run(async |client| {
            write::record(client, table, &[writes::passkey_approvals(rows)]).await
        })
        .await
    }

    async fn record_payee_steps(&self, rows: &[PayeeStep]) -> Result<(), AuditError> {
        let table = "payee_steps";
        self.run(async |client| write::record(client, table, &[writes::payee_steps(rows)]).await)
            .await
    }

    async fn record_policy_results(&self, rows: &[PolicyResult]) -> Result<(), AuditError> {
        let table = "policy_results";
        self.run(async |client| write::record(client, table, &[writes::policy_results(rows)]).await)
            .await
    }

    async fn record_outcomes(&self, step: &OutcomesStep) -> Result<(), AuditError> {
        let table = "request_outcomes";
        self.run(async |client| write::record(client, table, &writes::outcomes(step)).await)
            .await
    }

    async fn outcomes_cursor(&self) -> Result<Option<OutcomesCursor>, AuditError> {
        self.fetch_unversioned("request_outcomes_cursor", select::outcomes_cursor())
            .await
    }

    async fn prospects_position(&self) -> Result<ProspectsPosition, AuditError> {
        self.run(async |client| {
            let cursor = match write::record(client, "payment_prospects_cursor", &[]).await {
                Ok(()) => query::fetch(client, select::prospects_cursor()).await,
                Err(error) => Err(error),
            };
            match cursor.map(|mut rows| rows.pop()) {
                Ok(Some(cursor)) => Ok(ProspectsPosition::At(cursor)),
                Ok(None) => Ok(ProspectsPosition::Empty),
                // The outcomes must still be recorded until the owner has added the tables.
                Err(AuditError::Refused(why)) => Ok(ProspectsPosition::Refused(why)),
                Err(error) => Err(error),
            }
        })
        .await
    }

    async fn outcome(&self, tx_id: &TxId) -> Result<Option<PaymentOutcome>, AuditError> {
        self.fetch_unversioned("request_outcomes", select::outcome(tx_id))
            .await
    }

    async fn mark(&self) -> Result<Mark, AuditError> {
        let read = self.run(async |client| {
            if self.shared.writes {
                query::takes_writes(client).await?;
            }
            query::cursor(client, false).await
        });
        read.await.map(|(mark, _)| mark)
    }

    async fn digests(&self, after: u64, limit: u32) -> Result<Vec<(u64, [u8; 32])>, AuditError> {
        let rows = self.fetch(select::projected(after, limit)).await?;
        Ok(projected::digests(&rows, after, limit))
    }

    async fn log(&self, after: u64, limit: u32) -> Result<Vec<BoardEntry>, AuditError> {
        projected::copies(self.fetch(select::log(after, limit)).await?, after)
    }

    async fn lease(&self, holder: &NodeId, ttl: Duration) -> Result<bool, AuditError> {
        let asked = self.run(async |client| write::lease(client, holder.as_str(), ttl).await);
        let granted = asked.await?;
        let holds = granted && !ttl.is_zero();
        // A connection's buffers grow to fit the largest batch that it has sent, and never shrink.
        if self.shared.leased.swap(holds, Ordering::Relaxed) && !holds {
            self.shared.link.close_idle();
        }
        Ok(granted)
    }

    async fn project(
        &self,
        from: Mark,
        entries: &[Arc<BoardEntry>],
        keep: Keep,
    ) -> Result<u64, AuditError> {
        let batch = Batch::new(from.revision, entries, &self.shared.lineage)?;
        self.run(async |client| write::project(client, &from, batch, keep).await)
            .await
    }

    async fn quarantine(&self, divergence: Arc<Divergence>) -> Result<LostFork, AuditError> {
        self.run_within(lost::LIMIT, async |client| {
            lost::quarantine(client, &divergence, now_ms()).await
        })
        .await
    }

    async fn exclude_older(&self) -> Result<(), AuditError> {
        self.run(async |client| schema::exclude_older(client).await)
            .await
    }

    async fn losses(&self) -> Result<Losses, AuditError> {
        self.run(async |client| lost::losses(client).await).await
    }

    async fn archivable(&self, horizon: Horizon) -> Result<Archived, AuditError> {
        self.run(async |client| archive::archivable(client, horizon).await)
            .await
    }

    async fn archive(&self, horizon: Horizon, limit: u32) -> Result<Archived, AuditError> {
        self.run(async |client| archive::archive(client, horizon, limit).await)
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

    async fn head(&self) -> Result<Head, AuditError> {
        let read = self.run(async |client| query::cursor(client, false).await);
        read.await.map(|(_, head)| head)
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
        &self.shared.lineage
    }

    fn backend(&self) -> &'static str {
        "postgres"
    }
}

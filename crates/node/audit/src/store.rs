//! Defines [`AuditStore`], the trait that every backend implements.

use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use quorate_protocol::settlement::ChainTransaction;
use quorate_protocol::wire::{BallotState, BoardEntry, PaymentOutcome};
use quorate_protocol::{NodeId, TxId};

use crate::archive::{Archived, Horizon};
use crate::error::AuditError;
use crate::fork::{Divergence, Losses, LostFork};
use crate::lineage::Lineage;
use crate::mark::Mark;
use crate::projected::Keep;
use crate::rows::{
    AccusationRow, BanRow, DecisionRow, Filter, OutcomesCursor, OutcomesStep, PasskeyApproval,
    PayeeStep, PolicyResult, ProspectsPosition, ReputationRow, SubmissionCounts, SubmissionRow,
    SubmissionState, ViolationRow, VoteRequest, VoteRow,
};
use crate::seal::Head;

/// The durable SQL record. Every handle may be used by many tasks at once, and many
/// handles (in many processes) may share one store.
#[async_trait]
pub trait AuditStore: Send + Sync + 'static {
    /// Returns the position that the projection has reached. The revision is 0 before the first
    /// entry.
    ///
    /// # Errors
    /// [`AuditError::Unavailable`].
    async fn mark(&self) -> Result<Mark, AuditError>;

    /// The log's revision that the projection has reached; 0 before the first.
    ///
    /// # Errors
    /// [`AuditError::Unavailable`].
    async fn cursor(&self) -> Result<u64, AuditError> {
        self.mark().await.map(|mark| mark.revision)
    }

    /// Returns at most `limit` digests of the projected log for revisions after `after`, in
    /// ascending order. The store may have no digests for the earliest revisions.
    ///
    /// # Errors
    /// [`AuditError::Unavailable`].
    async fn digests(&self, after: u64, limit: u32) -> Result<Vec<(u64, [u8; 32])>, AuditError>;

    /// Returns at most `limit` projected entries after revision `after`, in order and without their
    /// events. The result stops at the first entry of which the store has no [copy](Keep::Copies),
    /// and is empty if the store has no copy of the log's first entry.
    ///
    /// # Errors
    /// [`AuditError::Unavailable`] or [`AuditError::Corrupt`].
    async fn log(&self, after: u64, limit: u32) -> Result<Vec<BoardEntry>, AuditError>;

    /// Acquires or renews the projection lease for `ttl`, measured by the store's clock. Returns
    /// false while another node holds the lease. The lease only avoids duplicate work. Correctness
    /// depends on the cursor, which every projection checks.
    ///
    /// # Errors
    /// [`AuditError::Unavailable`].
    async fn lease(&self, holder: &NodeId, ttl: Duration) -> Result<bool, AuditError>;

    /// Projects the entries that follow `from` and advances the cursor, in one SQL transaction.
    /// Returns the revision reached. The caller must have verified the entries.
    ///
    /// # Errors
    /// - [`AuditError::CursorMoved`] if the cursor is not at the revision of `from`.
    /// - [`AuditError::OtherFork`] if the store's digest shows that it holds a different fork.
    /// - [`AuditError::Gap`] if a revision is missing from the entries.
    /// - [`AuditError::Contradiction`] if the entries conflict with stored rows.
    /// - [`AuditError::Unavailable`] if the store cannot be reached.
    async fn project(
        &self,
        from: Mark,
        entries: &[Arc<BoardEntry>],
        keep: Keep,
    ) -> Result<u64, AuditError>;

    /// Quarantines the rows of a lost fork, or rows that contradict the log, in one SQL
    /// transaction. Afterwards the cursor is at the revision where the forks diverge.
    ///
    /// Nothing is deleted. Rows are moved to `lost_rows` or listed there. Final states, sent
    /// transactions and violations stay in their tables. The call may take minutes.
    ///
    /// # Errors
    /// [`AuditError::CursorMoved`] if the cursor has moved since [`find`](crate::divergence::find)
    /// or [`contradicted`](crate::divergence::contradicted) read it, or
    /// [`AuditError::Unavailable`].
    async fn quarantine(&self, divergence: Arc<Divergence>) -> Result<LostFork, AuditError>;

    /// Raises the schema version without changing a table, so that versions of Quorate from before
    /// protocol 4 refuse to open the store.
    ///
    /// # Errors
    /// [`AuditError::Unavailable`], or [`AuditError::Refused`] if the role may not do that.
    async fn exclude_older(&self) -> Result<(), AuditError>;

    /// What was quarantined.
    ///
    /// # Errors
    /// [`AuditError::Unavailable`] or [`AuditError::Corrupt`].
    async fn losses(&self) -> Result<Losses, AuditError>;

    /// Counts the rows that are older than the horizon and not archived yet.
    ///
    /// # Errors
    /// [`AuditError::Unavailable`].
    async fn archivable(&self, horizon: Horizon) -> Result<Archived, AuditError>;

    /// Archives rows that are older than the horizon, for at most `limit` transactions, in one SQL
    /// transaction. Zero counts mean that nothing is left to archive.
    ///
    /// # Errors
    /// [`AuditError::Unavailable`].
    async fn archive(&self, horizon: Horizon, limit: u32) -> Result<Archived, AuditError>;

    /// The submission of a transaction, archived or not, unless it was quarantined.
    ///
    /// # Errors
    /// [`AuditError::Unavailable`] or [`AuditError::Corrupt`].
    async fn submission(&self, tx_id: &TxId) -> Result<Option<SubmissionRow>, AuditError>;

    /// Submissions in one state, or in any, not archived; the latest first, at most
    /// `limit`.
    ///
    /// # Errors
    /// [`AuditError::Unavailable`] or [`AuditError::Corrupt`].
    async fn submissions(
        &self,
        state: Option<SubmissionState>,
        limit: u32,
    ) -> Result<Vec<SubmissionRow>, AuditError>;

    /// Records which Ethereum transaction carried each of the account's transactions. A row
    /// with the same `tx_hash` is replaced.
    ///
    /// # Errors
    /// [`AuditError::Unavailable`], or [`AuditError::Refused`] when the table is missing and
    /// this role cannot create it.
    async fn record_transactions(&self, found: &[ChainTransaction]) -> Result<(), AuditError>;

    /// Records which clients asked for votes. A repeated request keeps its first time.
    ///
    /// # Errors
    /// The same as for [`Self::record_transactions`].
    async fn record_vote_requests(&self, rows: &[VoteRequest]) -> Result<(), AuditError>;

    /// Records the assertions with which people have approved. A repeated one keeps its first time.
    ///
    /// # Errors
    /// The same as for [`Self::record_transactions`].
    async fn record_passkey_approvals(&self, rows: &[PasskeyApproval]) -> Result<(), AuditError>;

    /// Records the steps of proposed payees. A repeated step adds no row.
    ///
    /// # Errors
    /// The same as for [`Self::record_transactions`].
    async fn record_payee_steps(&self, rows: &[PayeeStep]) -> Result<(), AuditError>;

    /// Records the results of a trustee's policy. A repeated result keeps its first time.
    ///
    /// # Errors
    /// The same as for [`Self::record_transactions`].
    async fn record_policy_results(&self, rows: &[PolicyResult]) -> Result<(), AuditError>;

    /// Records what has become of requested ids, together with the position that this reaches.
    ///
    /// # Errors
    /// The same as for [`Self::record_transactions`].
    async fn record_outcomes(&self, step: &OutcomesStep) -> Result<(), AuditError>;

    /// The position of the last [`Self::record_outcomes`], if there was one.
    ///
    /// # Errors
    /// The same as for [`Self::record_transactions`].
    async fn outcomes_cursor(&self) -> Result<Option<OutcomesCursor>, AuditError>;

    /// The position of the last [`Self::record_outcomes`] that had prospects.
    ///
    /// # Errors
    /// [`AuditError::Unavailable`].
    async fn prospects_position(&self) -> Result<ProspectsPosition, AuditError>;

    /// What has become of an id that was requested or given up. Its fields `failure` and `prospect`
    /// are not set.
    ///
    /// # Errors
    /// The same as for [`Self::record_transactions`].
    async fn outcome(&self, tx_id: &TxId) -> Result<Option<PaymentOutcome>, AuditError>;

    /// How many submissions are PENDING, and how many are archived. Counts rows: ask it
    /// seldom.
    ///
    /// # Errors
    /// [`AuditError::Unavailable`].
    async fn submission_counts(&self) -> Result<SubmissionCounts, AuditError>;

    /// The last violation, and the seal that it must have.
    ///
    /// # Errors
    /// [`AuditError::Unavailable`] or [`AuditError::Corrupt`].
    async fn head(&self) -> Result<Head, AuditError>;

    /// Violations, oldest first; those of a lost fork too.
    ///
    /// # Errors
    /// [`AuditError::Unavailable`] or [`AuditError::Corrupt`].
    async fn violations(&self, filter: &Filter) -> Result<Vec<ViolationRow>, AuditError>;

    /// Votes that are neither archived nor quarantined, oldest first.
    ///
    /// # Errors
    /// [`AuditError::Unavailable`] or [`AuditError::Corrupt`].
    async fn votes(&self, filter: &Filter) -> Result<Vec<VoteRow>, AuditError>;

    /// Accusations that are not of a lost fork, oldest first; [`Filter::node_id`] is the accused.
    ///
    /// # Errors
    /// [`AuditError::Unavailable`] or [`AuditError::Corrupt`].
    async fn accusations(&self, filter: &Filter) -> Result<Vec<AccusationRow>, AuditError>;

    /// Bans, of one member or of all, oldest first; those that were lifted too, and not
    /// those of a lost fork.
    ///
    /// # Errors
    /// [`AuditError::Unavailable`] or [`AuditError::Corrupt`].
    async fn bans(&self, node_id: Option<&NodeId>) -> Result<Vec<BanRow>, AuditError>;

    /// How the votes of a transaction came out.
    ///
    /// # Errors
    /// [`AuditError::Unavailable`] or [`AuditError::Corrupt`].
    async fn decision(&self, tx_id: &TxId) -> Result<Option<DecisionRow>, AuditError>;

    /// The reputation of every key that was ever a member's, ascending by node_id.
    ///
    /// # Errors
    /// [`AuditError::Unavailable`] or [`AuditError::Corrupt`].
    async fn reputations(&self) -> Result<Vec<ReputationRow>, AuditError>;

    /// How a transaction ended; kept for good, whatever was archived or collected.
    ///
    /// # Errors
    /// [`AuditError::Unavailable`] or [`AuditError::Corrupt`].
    async fn final_state(&self, tx_id: &TxId) -> Result<Option<BallotState>, AuditError>;

    /// How all transactions after `after` ended, ascending by tx_id, at most `limit`:
    /// what a node that lost its journal reads before it votes.
    ///
    /// # Errors
    /// [`AuditError::Unavailable`] or [`AuditError::Corrupt`].
    async fn final_states(
        &self,
        after: Option<&TxId>,
        limit: u32,
    ) -> Result<Vec<(TxId, BallotState)>, AuditError>;

    /// Returns the rules that map keys to members.
    fn lineage(&self) -> &Lineage;

    /// Which backend this is: "sqlite", "postgres".
    fn backend(&self) -> &'static str;
}

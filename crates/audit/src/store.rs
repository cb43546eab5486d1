//! The trait that every audit store implements.

use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use quorate_engine::{AuditAnswer, AuditAsk};
use quorate_protocol::evm::ChainTransaction;
use quorate_protocol::wire::{BallotState, BoardEntry};
use quorate_protocol::{NodeId, TxId};

use crate::archive::{Archived, Horizon};
use crate::error::AuditError;
use crate::fork::{Divergence, Losses, LostFork};
use crate::lineage::Lineage;
use crate::mark::Mark;
use crate::rows::{
    AccusationRow, BanRow, DecisionRow, Filter, ReputationRow, SubmissionCounts, SubmissionRow,
    SubmissionState, ViolationRow, VoteRequest, VoteRow,
};
use crate::seal::Head;

/// The durable SQL record. Every handle may be used by many tasks at once, and many
/// handles (in many processes) may share one store.
#[async_trait]
pub trait AuditStore: Send + Sync + 'static {
    /// Answers an engine: the fences of a submission. What is answered
    /// [`AuditAnswer::Done`] is durable.
    ///
    /// A PENDING row for a tx_id that has one with *another* nonce of the same account
    /// is answered [`AuditAnswer::Unavailable`]. With a lower one: a reservation made
    /// anew takes effect here once the log says so, and not by anybody's asking.
    /// With a higher one: who asks has not read as far as the log says.
    async fn ask(&self, ask: AuditAsk) -> AuditAnswer {
        let answer = self.ask_all(vec![ask]).await.pop();
        answer.unwrap_or_else(|| AuditAnswer::Unavailable("it gave no answer".into()))
    }

    /// [`Self::ask`] for each in turn, with one commit for all where that is possible.
    async fn ask_all(&self, asks: Vec<AuditAsk>) -> Vec<AuditAnswer>;

    /// Where the projection stands: the revision reached, 0 before the first, and of
    /// which log.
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

    /// The digests over the projected log up to each revision after `after`, ascending,
    /// at most `limit`. The first that are known may come later.
    ///
    /// # Errors
    /// [`AuditError::Unavailable`].
    async fn digests(&self, after: u64, limit: u32) -> Result<Vec<(u64, [u8; 32])>, AuditError>;

    /// The projected log after revision `after`, in order, without events, at most `limit`
    /// entries. It begins with the first entry, or is empty: nothing comes after an entry
    /// that a version projected which kept none.
    ///
    /// # Errors
    /// [`AuditError::Unavailable`] or [`AuditError::Corrupt`].
    async fn log(&self, after: u64, limit: u32) -> Result<Vec<BoardEntry>, AuditError>;

    /// Takes the lease on the projection for `ttl` from now, or prolongs it; false while
    /// somebody else has it. Advice that spares work, never a right: the cursor is
    /// compared all the same. The time is the store's.
    ///
    /// # Errors
    /// [`AuditError::Unavailable`].
    async fn lease(&self, holder: &NodeId, ttl: Duration) -> Result<bool, AuditError>;

    /// Writes what the entries after `from` mean, and the revision reached, in one SQL
    /// transaction; gives that revision. The entries must be ones that the caller
    /// believes.
    ///
    /// # Errors
    /// [`AuditError::CursorMoved`] unless the cursor stands at the revision of `from`;
    /// [`AuditError::OtherFork`] when what was projected up to there is known, and is
    /// another log;
    /// [`AuditError::Gap`] unless the entries follow it without a gap;
    /// [`AuditError::Contradiction`] when a fence refuses them;
    /// [`AuditError::Unavailable`].
    async fn project(&self, from: Mark, entries: &[BoardEntry]) -> Result<u64, AuditError>;

    /// Quarantines what was projected of a fork that the log has lost, or what
    /// contradicts the log, in one SQL transaction: then the store stands where the forks
    /// part. Nothing is deleted: rows are moved to `lost_rows`, or named there; how
    /// transactions ended, signed variants and violations stay where they are. It may take
    /// minutes.
    ///
    /// # Errors
    /// [`AuditError::CursorMoved`] unless the store stands where it was when
    /// [`find`](crate::divergence::find) or [`contradicted`](crate::divergence::contradicted)
    /// looked at it; [`AuditError::Unavailable`].
    async fn quarantine(&self, divergence: Arc<Divergence>) -> Result<LostFork, AuditError>;

    /// What was quarantined.
    ///
    /// # Errors
    /// [`AuditError::Unavailable`] or [`AuditError::Corrupt`].
    async fn losses(&self) -> Result<Losses, AuditError>;

    /// How many rows lie beyond the horizon and are not archived.
    ///
    /// # Errors
    /// [`AuditError::Unavailable`].
    async fn archivable(&self, horizon: Horizon) -> Result<Archived, AuditError>;

    /// Archives rows beyond the horizon, of at most `limit` transactions, in one SQL
    /// transaction. Nothing archived: nothing is left.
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

    /// Whose keys are whose.
    fn lineage(&self) -> &Lineage;

    /// Which backend this is: "sqlite", "postgres".
    fn backend(&self) -> &'static str;
}

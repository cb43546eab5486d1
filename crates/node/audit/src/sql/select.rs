//! Defines the queries of the audit tables.

use quorate_protocol::wire::{BallotState, PaymentOutcome};
use quorate_protocol::{NodeId, TxId};

use super::read::{self, Read};
use super::{Param, Statement, Wide};
use crate::archive::SUBMISSION_COLUMNS;
use crate::fork::{ACCUSATIONS, BANS, LostFork, LostRow, VIOLATIONS, all_but_lost, is_lost};
use crate::projected::ProjectedRow;
use crate::rows::{
    AccusationRow, BanRow, DecisionRow, Filter, OutcomesCursor, ReputationRow, SubmissionCounts,
    SubmissionRow, SubmissionState, ViolationRow, VoteRow,
};

/// A query, and the function that decodes its rows.
pub(crate) struct Query<T> {
    pub(crate) statement: Statement<'static>,
    pub(crate) read: Read<T>,
}

impl<T> Query<T> {
    fn new(sql: impl Into<String>, read: Read<T>) -> Self {
        let statement = Statement::new(sql);
        Self { statement, read }
    }

    fn bind(mut self, value: impl Param + 'static) -> Self {
        self.statement = self.statement.bind(value);
        self
    }

    fn text(self, text: Option<&str>) -> Self {
        self.bind(text.map(str::to_owned))
    }
}

/// The rows of `projected_entries` that cover the `limit` revisions after `after`, or the first row
/// after those revisions if none does.
pub(crate) fn projected(after: u64, limit: u32) -> Query<ProjectedRow> {
    // One row may have a thousand digests, so a limit on the number of rows is not enough.
    let sql = "SELECT * FROM projected_entries WHERE revision > $1 AND revision <= coalesce(
                   (SELECT min(revision) FROM projected_entries WHERE revision >= $2), $2)
               ORDER BY revision";
    let last = after.saturating_add(limit.into());
    Query::new(sql, read::projected)
        .bind(Wide(after))
        .bind(Wide(last))
}

/// The rows of `projected_entries` after a revision, if the store has a copy of the first entry.
pub(crate) fn log(after: u64, limit: u32) -> Query<ProjectedRow> {
    let sql = "SELECT * FROM projected_entries WHERE revision > $1 AND revision <= $3
                   AND EXISTS (SELECT 1 FROM projected_entries
                       WHERE revision = $2 AND operation IS NOT NULL)
               ORDER BY revision";
    let last = after.saturating_add(limit.into());
    let query = Query::new(sql, read::projected);
    query.bind(Wide(after)).bind(Wide(1)).bind(Wide(last))
}

/// The live row of a submission, or else its archived row.
pub(crate) fn submission(tx_id: &TxId) -> Query<SubmissionRow> {
    let sql = format!(
        "SELECT {SUBMISSION_COLUMNS}, 0 AS archived FROM blockchain_submissions WHERE tx_id = $1
         UNION ALL
         SELECT {SUBMISSION_COLUMNS}, 1 FROM blockchain_submissions_archive WHERE tx_id = $1
         ORDER BY archived LIMIT 1"
    );
    Query::new(sql, read::submission).text(Some(tx_id.as_str()))
}

pub(crate) fn submissions(state: Option<SubmissionState>, limit: u32) -> Query<SubmissionRow> {
    let sql = "SELECT * FROM blockchain_submissions WHERE CAST($1 AS TEXT) IS NULL OR state = $1
               ORDER BY submitted_at DESC, tx_id DESC LIMIT $2";
    Query::new(sql, read::submission)
        .text(state.map(SubmissionState::as_str))
        .bind(i64::from(limit))
}

pub(crate) fn outcomes_cursor() -> Query<OutcomesCursor> {
    cursor_in("SELECT revision, seen, digest FROM request_outcomes_cursor")
}

pub(crate) fn prospects_cursor() -> Query<OutcomesCursor> {
    cursor_in("SELECT revision, seen, digest FROM payment_prospects_cursor")
}

fn cursor_in(sql: &'static str) -> Query<OutcomesCursor> {
    Query::new(sql, |row| {
        Ok(OutcomesCursor {
            revision: row.count("revision")?,
            seen: row.count("seen")?,
            digest: row.fixed("digest")?,
        })
    })
}

pub(crate) fn outcome(tx_id: &TxId) -> Query<PaymentOutcome> {
    let query = Query::new("SELECT * FROM request_outcomes WHERE tx_id = $1", |row| {
        Ok(PaymentOutcome {
            tx_id: row.get("tx_id")?,
            status: row.get("status")?,
            ended: row.get("ended")?,
            digest: row.get("digest")?,
            ballot_id: row.get::<Option<String>>("ballot_id")?.unwrap_or_default(),
            ..PaymentOutcome::default()
        })
    });
    query.text(Some(tx_id.as_str()))
}

/// How many rows are pending, and how many archived.
pub(crate) fn submission_counts() -> Query<SubmissionCounts> {
    let sql = "SELECT (SELECT count(*) FROM blockchain_submissions WHERE state = $1) AS pending,
                      (SELECT count(*) FROM blockchain_submissions_archive) AS archived";
    let query = Query::new(sql, |row| {
        Ok(SubmissionCounts {
            pending: row.count("pending")?,
            archived: row.count("archived")?,
        })
    });
    query.bind(SubmissionState::Pending.as_str())
}

/// Selects the latest rows that match a filter, newest first. The column `node` names the member,
/// and `rest` holds further conditions and the order.
fn filtered<T>(table: &str, node: &str, rest: &str, filter: &Filter, read: Read<T>) -> Query<T> {
    let sql = format!(
        "SELECT * FROM {table} WHERE (CAST($1 AS TEXT) IS NULL OR tx_id = $1)
             AND (CAST($2 AS TEXT) IS NULL OR {node} = $2) {rest} LIMIT $3"
    );
    Query::new(sql, read)
        .text(filter.tx_id.as_ref().map(TxId::as_str))
        .text(filter.node_id.as_ref().map(NodeId::as_str))
        .bind(filter.limit.map_or(i64::MAX, i64::from))
}

/// Reverses the result of a query that takes a [`Filter`].
pub(crate) fn oldest_first<T>(mut rows: Vec<T>) -> Vec<T> {
    rows.reverse();
    rows
}

pub(crate) fn violations(filter: &Filter) -> Query<ViolationRow> {
    let order = "ORDER BY id DESC";
    filtered(VIOLATIONS, "node_id", order, filter, read::violation)
}

pub(crate) fn votes(filter: &Filter) -> Query<VoteRow> {
    let order = "ORDER BY received_at DESC, tx_id DESC, node_id DESC";
    filtered("vote_history", "node_id", order, filter, read::vote)
}

pub(crate) fn accusations(filter: &Filter) -> Query<AccusationRow> {
    let rest = format!("AND NOT {} ORDER BY id DESC", is_lost(ACCUSATIONS));
    filtered(ACCUSATIONS, "accused", &rest, filter, read::accusation)
}

pub(crate) fn bans(node_id: Option<&NodeId>) -> Query<BanRow> {
    let sql = format!(
        "SELECT * FROM bans WHERE (CAST($1 AS TEXT) IS NULL OR node_id = $1) AND NOT {} ORDER BY id",
        is_lost(BANS)
    );
    Query::new(sql, read::ban).text(node_id.map(NodeId::as_str))
}

pub(crate) fn decision(tx_id: &TxId) -> Query<DecisionRow> {
    let sql = "SELECT * FROM decisions WHERE tx_id = $1";
    Query::new(sql, read::decision).text(Some(tx_id.as_str()))
}

pub(crate) fn reputations() -> Query<ReputationRow> {
    let sql = "SELECT * FROM node_reputation ORDER BY node_id, peer_id";
    Query::new(sql, read::reputation)
}

pub(crate) fn final_state(tx_id: &TxId) -> Query<BallotState> {
    let sql = "SELECT * FROM submission_keys WHERE tx_id = $1";
    Query::new(sql, |row| Ok(read::final_state(row)?.1)).text(Some(tx_id.as_str()))
}

pub(crate) fn final_states(after: Option<&TxId>, limit: u32) -> Query<(TxId, BallotState)> {
    let sql = "SELECT * FROM submission_keys WHERE CAST($1 AS TEXT) IS NULL OR tx_id > $1
               ORDER BY tx_id LIMIT $2";
    Query::new(sql, read::final_state)
        .text(after.map(TxId::as_str))
        .bind(i64::from(limit))
}

/// The transactions of each projected entry after a revision, separated by spaces.
pub(crate) fn tx_ids_after(revision: u64) -> Query<String> {
    let sql = "SELECT tx_ids FROM projected_entries WHERE revision > $1";
    Query::new(sql, |row| row.get::<String>("tx_ids")).bind(Wide(revision))
}

pub(crate) fn forks_after(fork: u64) -> Query<u64> {
    let sql = "SELECT id FROM lost_pasts WHERE id > $1 ORDER BY id";
    Query::new(sql, |row| row.count("id")).bind(fork.cast_signed())
}

pub(crate) fn current_violations() -> Query<ViolationRow> {
    Query::new(all_but_lost(VIOLATIONS), read::violation)
}

pub(crate) fn current_bans() -> Query<(u64, BanRow)> {
    let sql = all_but_lost(BANS);
    Query::new(sql, |row| Ok((row.count("id")?, read::ban(row)?)))
}

pub(crate) fn current_accusations() -> Query<(u64, AccusationRow)> {
    let sql = all_but_lost(ACCUSATIONS);
    Query::new(sql, |row| Ok((row.count("id")?, read::accusation(row)?)))
}

pub(crate) fn lost_forks() -> Query<LostFork> {
    Query::new("SELECT * FROM lost_pasts ORDER BY id", read::lost_fork)
}

pub(crate) fn lost_rows() -> Query<LostRow> {
    Query::new("SELECT * FROM lost_rows ORDER BY id", read::lost_row)
}

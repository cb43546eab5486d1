//! Defines which rows are old enough to be archived.
//!
//! Archiving moves rows to separate tables, so that the tables in daily use stay small. Nothing is
//! lost, and the final state of a transaction stays in `submission_keys` permanently.

use std::ops::AddAssign;

const DAY_MS: u64 = 24 * 3_600_000;

/// Confirmed submissions stay 30 days.
const SUBMISSION_DAYS: u64 = 30;

/// Votes stay 90 days.
const VOTE_DAYS: u64 = 90;

/// The cut-off times for archiving, in milliseconds since the Unix epoch.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Horizon {
    /// Submissions that were confirmed before this time are archived.
    pub confirmed_before_ms: u64,
    /// Votes that were recorded before this time are archived, if their transaction also ended or
    /// expired before this time.
    pub voted_before_ms: u64,
}

impl Horizon {
    /// Returns the cut-off times as of `now_ms`: 30 days earlier for submissions, and 90 days
    /// earlier for votes.
    pub fn at(now_ms: u64) -> Self {
        let before = |days| now_ms.saturating_sub(days * DAY_MS);
        Self {
            confirmed_before_ms: before(SUBMISSION_DAYS),
            voted_before_ms: before(VOTE_DAYS),
        }
    }
}

/// The number of rows that were archived, or that can be archived.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Archived {
    /// Of `blockchain_submissions`.
    pub submissions: u64,
    /// Of `vote_history`.
    pub votes: u64,
}

impl AddAssign for Archived {
    fn add_assign(&mut self, more: Self) {
        self.submissions += more.submissions;
        self.votes += more.votes;
    }
}

/// Returns the SQL clause that selects old submissions. `before` names the SQL parameter that holds
/// the cut-off time. A row is skipped if the archive already has a row with the same key.
pub(crate) fn old_submissions(before: &str) -> String {
    // With `=` instead of `LIKE`, SQLite would use the index on `state` and scan every confirmed
    // row.
    format!(
        "FROM blockchain_submissions AS old WHERE state LIKE 'CONFIRMED' AND confirmed_at < {before}
         AND NOT EXISTS (SELECT 1 FROM blockchain_submissions_archive AS archived
             WHERE archived.tx_id = old.tx_id)
         AND NOT EXISTS (SELECT 1 FROM blockchain_submissions_archive AS archived
             WHERE archived.account = old.account AND archived.nonce = old.nonce)"
    )
}

/// Like [`old_submissions`], but for votes. The transaction must also have ended before the cut-off
/// time, or have expired with no vote since. This matters because an expired ballot may have
/// reopened and ended recently. The trustee of an expired vote can then still vote late, and that
/// vote has the same primary key.
pub(crate) fn old_votes(before: &str) -> String {
    format!(
        "FROM vote_history AS old WHERE received_at < {before}
         AND (EXISTS (SELECT 1 FROM submission_keys AS ended
                 WHERE ended.tx_id = old.tx_id AND ended.at < {before})
             OR NOT EXISTS (SELECT 1 FROM submission_keys AS ended
                 WHERE ended.tx_id = old.tx_id)
             AND NOT EXISTS (SELECT 1 FROM vote_history AS other
                 WHERE other.tx_id = old.tx_id
                     AND (NOT other.expired OR other.received_at >= {before})))
         AND NOT EXISTS (SELECT 1 FROM vote_history_archive AS archived
             WHERE archived.tx_id = old.tx_id AND archived.node_id = old.node_id)"
    )
}

/// Selects the transactions of the first `limit` old rows. Ordering by the `time` column lets the
/// database use its index and skip all recent rows.
pub(crate) fn oldest(old: &str, time: &str, limit: &str) -> String {
    format!(
        "SELECT DISTINCT tx_id FROM (SELECT tx_id {old} ORDER BY {time} LIMIT {limit}) AS oldest"
    )
}

/// The columns of a submission, in the archive too.
pub(crate) const SUBMISSION_COLUMNS: &str = "tx_id, value, data, state, account, nonce, tx_hash, payload, submitted_at, confirmed_at, block_number, attempts";

/// The columns of a vote, in the archive too.
pub(crate) const VOTE_COLUMNS: &str = "tx_id, node_id, peer_id, public_key, value, data, abstained, late, expired, statement, signature, received_at";

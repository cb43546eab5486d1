//! What is old enough for the archive. Archiving moves rows to tables beside, so that
//! those in daily use stay small; nothing is lost, and how a transaction ended stays
//! in `submission_keys` for good.

use std::ops::AddAssign;

const DAY_MS: u64 = 24 * 3_600_000;

/// Confirmed submissions stay 30 days.
const SUBMISSION_DAYS: u64 = 30;

/// Votes stay 90 days.
const VOTE_DAYS: u64 = 90;

/// Times before which rows are archived, in milliseconds since the Unix epoch.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Horizon {
    /// Submissions that were confirmed before.
    pub confirmed_before_ms: u64,
    /// Votes that were recorded before, of transactions that ended or expired before.
    pub voted_before_ms: u64,
}

impl Horizon {
    /// At a time, in milliseconds since the Unix epoch: 30 days for submissions, 90 for
    /// votes.
    pub fn at(now_ms: u64) -> Self {
        let before = |days| now_ms.saturating_sub(days * DAY_MS);
        Self {
            confirmed_before_ms: before(SUBMISSION_DAYS),
            voted_before_ms: before(VOTE_DAYS),
        }
    }
}

/// How many rows.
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

/// Says in SQL which submissions are old; `before` is the parameter that says when. One
/// whose place in the archive is taken stays where it is.
pub(crate) fn old_submissions(before: &str) -> String {
    // With `=` SQLite would go by the index of states, through all that were ever confirmed.
    format!(
        "FROM blockchain_submissions AS old WHERE state LIKE 'CONFIRMED' AND confirmed_at < {before}
         AND NOT EXISTS (SELECT 1 FROM blockchain_submissions_archive AS archived
             WHERE archived.tx_id = old.tx_id)
         AND NOT EXISTS (SELECT 1 FROM blockchain_submissions_archive AS archived
             WHERE archived.account = old.account AND archived.nonce = old.nonce)"
    )
}

/// Says in SQL which votes are old, as [`old_submissions`]: of transactions that ended
/// long ago, too, or that expired and were not heard of since. A ballot that expired may
/// have opened again and ended just now; then the trustee of an expired vote may still
/// vote late, under the same key.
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

/// Selects the transactions of the first `limit` of such rows. In the order of their `time`,
/// whose index then leads to them past all that are young.
pub(crate) fn oldest(old: &str, time: &str, limit: &str) -> String {
    format!(
        "SELECT DISTINCT tx_id FROM (SELECT tx_id {old} ORDER BY {time} LIMIT {limit}) AS oldest"
    )
}

/// The columns of a submission, in the archive too.
pub(crate) const SUBMISSION_COLUMNS: &str = "tx_id, value, data, state, account, nonce, tx_hash, payload, submitted_at, confirmed_at, block_number, attempts";

/// The columns of a vote, in the archive too.
pub(crate) const VOTE_COLUMNS: &str = "tx_id, node_id, peer_id, public_key, value, data, abstained, late, expired, statement, signature, received_at";

//! Describes forks that the replicated log has lost, and the rows that were quarantined as a
//! result.
//!
//! The log loses a fork when it is restored from an older copy and the nodes continue from there
//! (`quorate reconcile --accept-loss`). Rows projected from the lost fork are quarantined, never
//! deleted. The projection then resumes at the revision where the two forks diverge.

use std::collections::BTreeSet;

use quorate_protocol::TxId;

use crate::mark::Mark;
use crate::page::Page;
use crate::rows::SubmissionState;

#[cfg(doc)]
use crate::error::AuditError;

/// A fork that was lost: a row of `lost_pasts`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LostFork {
    /// 1 for the first.
    pub id: u64,
    /// When its rows were quarantined: milliseconds since the Unix epoch.
    pub found_at_ms: u64,
    /// The last revision that this fork shares with the log.
    pub parted_at: u64,
    /// The last revision of it that was projected.
    pub reached: u64,
}

impl LostFork {
    /// Returns whether the log still has the whole fork. If so, only rows that contradicted the log
    /// were quarantined.
    pub fn is_whole(&self) -> bool {
        self.parted_at == self.reached
    }
}

/// What was quarantined: a row of `lost_rows`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LostRow {
    /// The [`LostFork`] that it is of.
    pub fork: u64,
    /// The table in which it was, or still is.
    pub table: String,
    /// Which row of it: a tx_id, a tx_id and a node_id, a peer_id, or a number.
    pub key: String,
    /// The transaction that it is about, if about one.
    pub tx_id: Option<TxId>,
    /// The state that it shows: of a submission, or how a transaction ended.
    pub state: Option<SubmissionState>,
    /// The account and nonce of a submission.
    pub place: Option<(String, u64)>,
    /// The row's former content, with bytes in hexadecimal. `None` if the row is still in its
    /// table.
    pub row: Option<serde_json::Value>,
}

/// The revision at which a store's fork and the log diverge, and the correct rows at that revision.
///
/// Rows can also contradict the log although nothing diverged. This type then holds the rows that
/// the log gives at the store's current revision.
#[derive(Debug)]
pub struct Divergence {
    /// Where the store stands.
    pub(crate) found: Mark,
    /// The last revision that both have.
    pub(crate) last: Mark,
    /// The rows that the log gives up to there.
    pub(crate) page: Page,
    /// The transactions of the entries that stored rows contradict. It is set only when nothing
    /// that was projected is lost.
    pub(crate) contradicted: Option<BTreeSet<TxId>>,
}

impl Divergence {
    /// Returns the fork that this divergence loses, with the next free number. `taken` lists, in
    /// ascending order, the numbers in `lost_pasts` above the store's own count of lost forks.
    pub(crate) fn fork(&self, taken: &[u64], now_ms: u64) -> LostFork {
        let next = self.found.fork + 1;
        let forged = taken.iter().zip(next..).take_while(|(id, at)| *id == at);
        LostFork {
            id: next + forged.count() as u64,
            found_at_ms: now_ms,
            parted_at: self.last.revision,
            reached: self.found.revision,
        }
    }

    /// The last revision that the store's fork and the log both have.
    pub fn parted_at(&self) -> u64 {
        self.last.revision
    }
}

/// The lost forks and quarantined rows that a store holds.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Losses {
    /// Every lost fork, oldest first.
    pub forks: Vec<LostFork>,
    /// What was quarantined, in that order.
    pub rows: Vec<LostRow>,
}

impl Losses {
    /// The numbers of the violations that are of a lost fork.
    pub(crate) fn violations(&self) -> BTreeSet<u64> {
        let rows = self.rows.iter().filter(|row| row.table == VIOLATIONS);
        rows.filter_map(|row| row.key.parse().ok()).collect()
    }

    /// Returns the numbers of quarantined violations that no lost fork explains. Somebody inserted
    /// these rows directly.
    pub(crate) fn put_in(&self) -> BTreeSet<u64> {
        let forks = self.forks.iter().filter(|fork| fork.is_whole());
        let forks: BTreeSet<_> = forks.map(|fork| fork.id).collect();
        let rows = self.rows.iter().filter(|row| forks.contains(&row.fork));
        let rows = rows.filter(|row| row.table == VIOLATIONS);
        rows.filter_map(|row| row.key.parse().ok()).collect()
    }

    /// How transactions ended in lost forks.
    pub(crate) fn ends(&self) -> BTreeSet<(&TxId, SubmissionState)> {
        let rows = self.rows.iter().filter(|row| row.table == KEYS);
        rows.filter_map(|row| row.tx_id.as_ref().zip(row.state))
            .collect()
    }

    /// Returns the quarantined submissions and final states, which an operator must review.
    pub fn submissions(&self) -> impl Iterator<Item = &LostRow> {
        let tables = [SUBMISSIONS, KEYS];
        self.rows
            .iter()
            .filter(move |row| tables.contains(&&*row.table))
    }
}

/// Returns an SQL condition, valid in both databases, that is true if a row of `table` belongs to a
/// lost fork. The table must have an `id` column.
pub(crate) fn is_lost(table: &str) -> String {
    format!(
        "EXISTS (SELECT 1 FROM lost_rows WHERE lost_rows.of_table = '{table}'
             AND lost_rows.row_key = CAST({table}.id AS TEXT))"
    )
}

/// Returns an SQL query for all rows of `table` that do not belong to a lost fork.
pub(crate) fn all_but_lost(table: &str) -> String {
    format!(
        "SELECT * FROM {table} WHERE NOT {} ORDER BY id",
        is_lost(table)
    )
}

pub(crate) const VIOLATIONS: &str = "byzantine_violations";
pub(crate) const DECISIONS: &str = "decisions";
pub(crate) const SUBMISSIONS: &str = "blockchain_submissions";
pub(crate) const KEYS: &str = "submission_keys";
pub(crate) const VOTES: &str = "vote_history";
pub(crate) const MEMBERS: &str = "node_reputation";
pub(crate) const BANS: &str = "bans";
pub(crate) const ACCUSATIONS: &str = "accusations";

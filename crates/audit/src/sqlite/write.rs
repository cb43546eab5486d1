//! Projects the replicated log into SQLite. Each call is one SQL transaction.

use std::time::Duration;

use prost::Message;
use quorate_protocol::settlement::ChainTransaction;
use quorate_protocol::wire::BoardEntry;
use quorate_protocol::words::{accusation_word, violation_word};
use quorate_protocol::{NodeId, TxId};
use rusqlite::{Connection, Params, Transaction, TransactionBehavior, params};

use super::columns::{Utc, Wide, split};
use super::{away, is_constraint, query};
use crate::batch::{Batch, Marked};
use crate::error::AuditError;
use crate::lineage::Lineage;
use crate::mark::Mark;
use crate::page::Page;
use crate::rows::{SubmissionRow, ViolationRow, VoteRow};

/// How far a projection is, for tests that stop it there.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[cfg_attr(not(test), allow(dead_code))]
pub(super) enum ProjectionStage {
    /// So many rows were written; nothing is durable.
    Written(usize),
    /// The cursor was moved; nothing is durable.
    CursorMoved,
    /// Everything is durable.
    Committed,
}

/// Writes what the entries mean and the revision reached, in one transaction.
pub(super) fn project(
    connection: &mut Connection,
    lineage: &Lineage,
    from: &Mark,
    entries: &[BoardEntry],
    told: &dyn Fn(ProjectionStage),
) -> Result<u64, AuditError> {
    let batch = Batch::new(from.revision, entries, lineage)?;
    let reached = batch.reached;
    let all = immediate(connection)?;
    let digest = query::mark(&all)?.followed_by(from)?;
    let marked = batch.marked(digest);
    let mut page = query::page(&all, &batch.tx_ids())?;
    batch.carry_out(&mut page)?;
    let writer = Writer { all: &all, told };
    let written = writer.page(&page).and_then(|()| writer.marked(&marked));
    written.map_err(|error| match is_constraint(&error) {
        true => {
            let first = from.revision.saturating_add(1);
            AuditError::Contradiction(format!("revisions {first} to {reached}: {error}"))
        }
        false => away(error),
    })?;
    let digest = marked.last().map_or(digest, |last| Some(last.digest));
    all.execute(
        "UPDATE audit_cursor SET revision = ?1, violations = ?2, violations_hash = ?3,
             digest = ?4",
        params![
            Wide(reached),
            page.head.id.cast_signed(),
            page.head.hash,
            digest
        ],
    )
    .map_err(away)?;
    told(ProjectionStage::CursorMoved);
    all.commit().map_err(away)?;
    told(ProjectionStage::Committed);
    Ok(reached)
}

/// Acquires or renews the projection lease, unless another node holds it. A lease that ends further
/// in the future than `ttl` allows was written while the clock ran ahead, and is ignored.
pub(super) fn lease(
    connection: &Connection,
    holder: &NodeId,
    ttl: Duration,
    now_ms: u64,
) -> Result<bool, AuditError> {
    let until = now_ms.saturating_add(ttl.as_millis() as u64);
    let rows = connection
        .execute(
            "INSERT INTO projector_lease (only_row, holder, until) VALUES (1, ?1, ?3)
             ON CONFLICT (only_row) DO UPDATE
                 SET holder = excluded.holder, until = excluded.until
             WHERE holder = excluded.holder OR until NOT BETWEEN ?2 AND ?3",
            params![holder.as_str(), Utc(now_ms), Utc(until)],
        )
        .map_err(away)?;
    Ok(rows > 0)
}

pub(super) fn immediate(connection: &mut Connection) -> Result<Transaction<'_>, AuditError> {
    connection
        .transaction_with_behavior(TransactionBehavior::Immediate)
        .map_err(away)
}

/// How many forks were lost.
const FORK: &str = "SELECT past FROM audit_cursor";

/// Writes rows inside of one transaction.
pub(super) struct Writer<'a> {
    pub(super) all: &'a Transaction<'a>,
    pub(super) told: &'a dyn Fn(ProjectionStage),
}

impl Writer<'_> {
    fn run(&self, sql: &str, params: impl Params) -> rusqlite::Result<()> {
        self.all.prepare_cached(sql)?.execute(params).map(drop)
    }

    /// Writes what changed on a page.
    pub(super) fn page(&self, page: &Page) -> rusqlite::Result<()> {
        let mut count = 0;
        let mut one = |done: rusqlite::Result<()>| {
            count += 1;
            (self.told)(ProjectionStage::Written(count));
            done
        };
        for (tx_id, node_id) in page.removed_votes() {
            let which = [tx_id.as_str(), node_id.as_str()];
            let sql = "DELETE FROM vote_history WHERE tx_id = ?1 AND node_id = ?2";
            one(self.run(sql, which))?;
        }
        page.written_votes()
            .try_for_each(|row| one(self.vote(row)))?;
        for tx_id in page.decisions.removed() {
            one(self.delete("decisions", tx_id))?;
        }
        for row in page.decisions.written() {
            let (number, data) = split(row.value.as_ref());
            let nodes: Vec<_> = row
                .participating_nodes
                .iter()
                .map(|id| id.as_str())
                .collect();
            one(self.run(
                "INSERT INTO decisions (tx_id, value, data, participating_nodes, total_votes,
                     threshold_reached, certificate)
                 VALUES (?1, ?2, ?3, ?4, ?5, ?6, ?7)
                 ON CONFLICT (tx_id) DO UPDATE SET
                     value = excluded.value, data = excluded.data,
                     participating_nodes = excluded.participating_nodes,
                     total_votes = excluded.total_votes,
                     threshold_reached = excluded.threshold_reached,
                     certificate = excluded.certificate",
                params![
                    row.tx_id.as_str(),
                    number,
                    data,
                    serde_json::Value::from(nodes).to_string(),
                    row.total_votes,
                    row.threshold_reached,
                    row.certificate,
                ],
            ))?;
        }
        for tx_id in page.archive.removed() {
            one(self.delete("blockchain_submissions_archive", tx_id))?;
        }
        for tx_id in page.submissions.removed() {
            one(self.delete("blockchain_submissions", tx_id))?;
        }
        for row in page.submissions.written() {
            one(self.submission(row))?;
        }
        for row in page.sent() {
            one(self.run(
                "INSERT INTO submission_variants
                     (tx_id, account, nonce, attempt, tx_hash, raw, signed_at)
                 VALUES (?1, ?2, ?3, 0, ?4, ?5, ?6) ON CONFLICT DO NOTHING",
                params![
                    row.tx_id.as_str(),
                    row.account,
                    row.nonce.map(Wide),
                    row.tx_hash,
                    row.payload,
                    Utc(row.submitted_at_ms),
                ],
            ))?;
        }
        for tx_id in page.keys.removed() {
            one(self.delete("submission_keys", tx_id))?;
        }
        for row in page.keys.written() {
            one(self.run(
                "INSERT INTO submission_keys (tx_id, final_state, at) VALUES (?1, ?2, ?3)
                 ON CONFLICT (tx_id) DO UPDATE SET
                     final_state = excluded.final_state, at = excluded.at",
                params![row.tx_id.as_str(), row.final_state.as_str(), Utc(row.at_ms)],
            ))?;
        }
        let fork = match page.violations.is_empty() {
            true => 0,
            false => self.all.query_row(FORK, [], |row| row.get(0))?,
        };
        page.violations
            .iter()
            .try_for_each(|row| one(self.violation(row, fork)))?;
        for (node_id, at) in &page.lifted {
            one(self.run(
                "UPDATE bans SET lifted_at = ?2 WHERE node_id = ?1 AND lifted_at IS NULL",
                params![node_id.as_str(), Utc(*at)],
            ))?;
        }
        for row in &page.bans {
            one(self.run(
                "INSERT INTO bans (peer_id, node_id, violation_type, proof_kind, proof,
                     banned_at, lifted_at)
                 VALUES (?1, ?2, ?3, ?4, ?5, ?6, ?7)",
                params![
                    row.peer_id.map(|peer_id| peer_id.0),
                    row.node_id.as_str(),
                    violation_word(row.violation_type),
                    row.proof_kind.as_str(),
                    row.proof.encode_to_vec(),
                    Utc(row.banned_at_ms),
                    row.lifted_at_ms.map(Utc),
                ],
            ))?;
        }
        for row in &page.accusations {
            one(self.run(
                "INSERT INTO accusations (accused, \"by\", kind, tx_id, statement, signature, at)
                 VALUES (?1, ?2, ?3, ?4, ?5, ?6, ?7)",
                params![
                    row.accused.as_str(),
                    row.by.as_str(),
                    accusation_word(row.kind),
                    row.tx_id.as_ref().map(TxId::as_str),
                    row.accusation.statement,
                    row.accusation.signature,
                    Utc(row.at_ms),
                ],
            ))?;
        }
        page.members.written().try_for_each(|row| {
            one(self.run(
                "INSERT INTO node_reputation (peer_id, reputation_score, total_votes,
                     violations_count, banned, last_seen, node_id)
                 VALUES (?1, ?2, ?3, ?4, ?5, ?6, ?7)
                 ON CONFLICT (peer_id) DO UPDATE SET reputation_score = ?2, total_votes = ?3,
                     violations_count = ?4, banned = ?5, last_seen = ?6",
                params![
                    row.peer_id.0,
                    f64::from(row.thousandths) / 1000.0,
                    row.total_votes.cast_signed(),
                    row.violations_count.cast_signed(),
                    row.banned,
                    row.last_seen_ms.map(Utc),
                    row.node_id.as_str(),
                ],
            ))
        })
    }

    /// Writes which entries were projected.
    fn marked(&self, entries: &[Marked]) -> rusqlite::Result<()> {
        entries.iter().try_for_each(|entry| {
            self.run(
                "INSERT INTO projected_entries (revision, digest, tx_ids, time_ms, operation)
                 VALUES (?1, ?2, ?3, ?4, ?5)",
                params![
                    Wide(entry.revision),
                    entry.digest,
                    entry.tx_ids,
                    Wide(entry.time_ms),
                    &entry.operation[..],
                ],
            )
        })
    }

    fn vote(&self, row: &VoteRow) -> rusqlite::Result<()> {
        let (value, data) = split(row.choice.value());
        self.run(
            "INSERT INTO vote_history (tx_id, node_id, peer_id, public_key, value, data,
                 abstained, late, expired, statement, signature, received_at)
             VALUES (?1, ?2, ?3, ?4, ?5, ?6, ?7, ?8, ?9, ?10, ?11, ?12)
             ON CONFLICT (tx_id, node_id) DO UPDATE SET
                 peer_id = excluded.peer_id, public_key = excluded.public_key,
                 value = excluded.value, data = excluded.data,
                 abstained = excluded.abstained, late = excluded.late,
                 expired = excluded.expired, statement = excluded.statement,
                 signature = excluded.signature, received_at = excluded.received_at",
            params![
                row.tx_id.as_str(),
                row.node_id.as_str(),
                row.peer_id.map(|peer_id| peer_id.0),
                row.public_key,
                value,
                data,
                row.choice.value().is_none(),
                row.late,
                row.expired,
                row.vote.statement,
                row.vote.signature,
                Utc(row.received_at_ms),
            ],
        )
    }

    fn submission(&self, row: &SubmissionRow) -> rusqlite::Result<()> {
        let (value, data) = split(row.value.as_ref());
        self.run(
            "INSERT INTO blockchain_submissions (tx_id, value, data, state, account, nonce,
                 tx_hash, payload, submitted_at, confirmed_at, block_number, attempts)
             VALUES (?1, ?2, ?3, ?4, ?5, ?6, ?7, ?8, ?9, ?10, ?11, ?12)
             ON CONFLICT (tx_id) DO UPDATE SET
                 value = excluded.value, data = excluded.data, state = excluded.state,
                 account = excluded.account, nonce = excluded.nonce,
                 tx_hash = excluded.tx_hash, payload = excluded.payload,
                 submitted_at = excluded.submitted_at, confirmed_at = excluded.confirmed_at,
                 block_number = excluded.block_number, attempts = excluded.attempts",
            params![
                row.tx_id.as_str(),
                value,
                data,
                row.state.as_str(),
                row.account,
                row.nonce.map(Wide),
                row.tx_hash,
                row.payload,
                Utc(row.submitted_at_ms),
                row.confirmed_at_ms.map(Utc),
                row.block_number.map(Wide),
                row.attempts,
            ],
        )
    }

    fn violation(&self, row: &ViolationRow, fork: i64) -> rusqlite::Result<()> {
        self.run(
            "INSERT INTO byzantine_violations (id, peer_id, node_id, tx_id, violation_type,
                 proof_kind, evidence_json, detected_at, hash, past)
             VALUES (?1, ?2, ?3, ?4, ?5, ?6, ?7, ?8, ?9, ?10)",
            params![
                row.id.cast_signed(),
                row.peer_id.map(|peer_id| peer_id.0),
                row.node_id.as_str(),
                row.tx_id.as_ref().map(TxId::as_str),
                violation_word(row.violation_type),
                row.proof_kind.as_str(),
                row.evidence.to_string(),
                Utc(row.detected_at_ms),
                row.hash,
                fork,
            ],
        )
    }

    fn delete(&self, table: &str, tx_id: &TxId) -> rusqlite::Result<()> {
        let sql = format!("DELETE FROM {table} WHERE tx_id = ?1");
        self.run(&sql, [tx_id.as_str()])
    }
}

/// Records which clients asked for votes.
pub(super) fn vote_requests(
    connection: &mut Connection,
    rows: &[crate::rows::VoteRequest],
) -> rusqlite::Result<()> {
    let all = connection.transaction_with_behavior(TransactionBehavior::Immediate)?;
    let sql = "INSERT OR IGNORE INTO vote_requests VALUES (?1, ?2, ?3, ?4, ?5, ?6)";
    for it in rows {
        let (tx_id, node_id) = (it.tx_id.as_str(), it.node_id.as_str());
        let at = it.requested_ms.cast_signed();
        let row = params![tx_id, node_id, it.client, it.serial, it.choice, at];
        all.prepare_cached(sql)?.execute(row)?;
    }
    all.commit()
}

/// Records which Ethereum transaction carried each of the account's transactions.
pub(super) fn transactions(
    connection: &mut Connection,
    found: &[ChainTransaction],
) -> rusqlite::Result<()> {
    let all = connection.transaction_with_behavior(TransactionBehavior::Immediate)?;
    let sql = "INSERT OR REPLACE INTO chain_transactions VALUES (?1, ?2, ?3)";
    for it in found {
        let row = params![it.tx_hash, it.chain_tx_hash, it.block_number.cast_signed()];
        all.prepare_cached(sql)?.execute(row)?;
    }
    all.commit()
}

/// Records the results of a trustee's policy.
pub(super) fn policy_results(
    connection: &mut Connection,
    rows: &[crate::rows::PolicyResult],
) -> rusqlite::Result<()> {
    let all = connection.transaction_with_behavior(TransactionBehavior::Immediate)?;
    let sql = "INSERT OR IGNORE INTO policy_results VALUES (?, ?, ?, ?, ?, ?, ?, ?, ?, ?, ?, ?)";
    for it in rows {
        let texts = it.texts().into_iter().map(rusqlite::types::Value::from);
        let row = texts.chain([it.ruled_ms.cast_signed().into()]);
        all.prepare_cached(sql)?
            .execute(rusqlite::params_from_iter(row))?;
    }
    all.commit()
}

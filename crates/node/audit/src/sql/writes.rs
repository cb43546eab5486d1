//! Defines the statements that write to the audit tables.

use std::collections::BTreeMap;

use prost::Message;
use quorate_protocol::settlement::ChainTransaction;
use quorate_protocol::words::{accusation_word, violation_word};
use quorate_protocol::{PeerId, TxId, Value};

use super::{Column, Param, Statement, Utc, Wide};
use crate::fork::{Divergence, LostFork};
use crate::page::Page;
use crate::projected::ProjectedRow;
use crate::quarantine::{Quarantined, Shown};
use crate::rows::{
    OutcomesStep, PasskeyApproval, PayeeStep, PolicyResult, ProspectsStep, SubmissionState,
    VoteRequest,
};
use crate::seal::Head;

// The PostgreSQL type of the array that carries a column's values.
const BOOL: &str = "bool[]";
const BYTES: &str = "bytea[]";
const FLOAT: &str = "float8[]";
const INT: &str = "bigint[]";
const JSON: &str = "text[]::jsonb[]";
const TEXT: &str = "text[]";
const TIME: &str = "timestamptz[]";
const WIDE: &str = "numeric[]";

/// Builds a statement for many rows, column by column.
struct Rows<'a, R> {
    rows: Vec<R>,
    names: Vec<&'static str>,
    arrays: Vec<String>,
    columns: Vec<Box<dyn Column + 'a>>,
}

impl<'a, R: Copy> Rows<'a, R> {
    fn of(rows: impl IntoIterator<Item = R>) -> Self {
        Self {
            rows: rows.into_iter().collect(),
            names: Vec::new(),
            arrays: Vec::new(),
            columns: Vec::new(),
        }
    }

    fn with<C: Param + 'a>(mut self, name: &'static str, kind: &str, of: impl Fn(R) -> C) -> Self {
        let values: Vec<C> = self.rows.iter().copied().map(of).collect();
        self.columns.push(Box::new(values));
        self.names.push(name);
        self.arrays.push(format!("${}::{kind}", self.names.len()));
        self
    }

    /// Adds the columns `value` and `data`.
    fn value(self, of: impl Fn(R) -> Option<&'a Value>) -> Self {
        self.with("value", WIDE, |row| split(of(row)).0)
            .with("data", BYTES, |row| split(of(row)).1)
    }

    fn assertion(self, of: impl Fn(R) -> &'a quorate_protocol::wire::PasskeyAssertion) -> Self {
        let text = |it| of(it).challenge.as_ref().map_or("", |it| &*it.text);
        self.with("challenge", TEXT, text)
            .with("client_data", BYTES, |it| &of(it).client_data[..])
            .with("authenticator_data", BYTES, |it| {
                &of(it).authenticator_data[..]
            })
            .with("signature", BYTES, |it| &of(it).signature[..])
    }

    fn peer(self, of: impl Fn(R) -> Option<&'a PeerId>) -> Self {
        self.with("peer_id", BYTES, |row| of(row).map(|id| &id.0[..]))
    }

    fn statement(self, sql: String, bulk: String) -> Statement<'a> {
        Statement {
            sql,
            bulk: Some(bulk),
            rows: self.rows.len(),
            columns: self.columns,
        }
    }

    fn insert(self, table: &str, conflict: &str) -> Statement<'a> {
        let into = format!("INSERT INTO {table} ({})", self.names.join(", "));
        let places: Vec<_> = (1..=self.names.len()).map(|at| format!("${at}")).collect();
        let (places, arrays) = (places.join(", "), self.arrays.join(", "));
        self.statement(
            format!("{into} VALUES ({places}) {conflict}"),
            format!("{into} SELECT * FROM unnest({arrays}) {conflict}"),
        )
    }

    /// Inserts or updates by `key`. An update leaves the first `kept` columns as they are.
    fn upsert(self, table: &str, key: &str, kept: usize) -> Statement<'a> {
        let names = self.names.iter().skip(kept);
        let set: Vec<_> = names.map(|it| format!("{it} = excluded.{it}")).collect();
        let conflict = format!("ON CONFLICT ({key}) DO UPDATE SET {}", set.join(", "));
        self.insert(table, &conflict)
    }
}

/// The columns `value` and `data` of a value.
pub(crate) fn split(value: Option<&Value>) -> (Option<Wide>, Option<&[u8]>) {
    match value {
        None => (None, None),
        Some(Value::Number(number)) => (Some(Wide(*number)), None),
        Some(Value::Data(data)) => (None, Some(data)),
    }
}

fn delete<'a>(table: &str, tx_ids: impl Iterator<Item = &'a TxId>) -> Statement<'a> {
    let rows = Rows::of(tx_ids).with("tx_id", TEXT, TxId::as_str);
    rows.statement(
        format!("DELETE FROM {table} WHERE tx_id = $1"),
        format!("DELETE FROM {table} WHERE tx_id = ANY($1)"),
    )
}

/// Writes what changed on a page. `fork` is the number of lost forks that the cursor shows.
pub(crate) fn page(page: &Page, fork: u64) -> Vec<Statement<'_>> {
    let one_vote = "DELETE FROM vote_history WHERE tx_id = $1 AND node_id = $2";
    let all_votes = "DELETE FROM vote_history AS vote
                     USING unnest($1::text[], $2::text[]) AS gone (tx_id, node_id)
                     WHERE vote.tx_id = gone.tx_id AND vote.node_id = gone.node_id";
    let mut all = vec![
        Rows::of(page.removed_votes())
            .with("tx_id", TEXT, |(tx_id, _)| tx_id.as_str())
            .with("node_id", TEXT, |(_, node_id)| node_id.as_str())
            .statement(one_vote.to_owned(), all_votes.to_owned()),
        Rows::of(page.written_votes())
            .with("tx_id", TEXT, |it| it.tx_id.as_str())
            .with("node_id", TEXT, |it| it.node_id.as_str())
            .peer(|it| it.peer_id.as_ref())
            .with("public_key", BYTES, |it| it.public_key.as_deref())
            .value(|it| it.choice.value())
            .with("abstained", BOOL, |it| it.choice.value().is_none())
            .with("late", BOOL, |it| it.late)
            .with("expired", BOOL, |it| it.expired)
            .with("statement", BYTES, |it| &it.vote.statement[..])
            .with("signature", BYTES, |it| &it.vote.signature[..])
            .with("received_at", TIME, |it| Utc(it.received_at_ms))
            .upsert("vote_history", "tx_id, node_id", 2),
        delete("decisions", page.decisions.removed()),
        Rows::of(page.decisions.written())
            .with("tx_id", TEXT, |it| it.tx_id.as_str())
            .value(|it| it.value.as_ref())
            .with("participating_nodes", JSON, |it| {
                let nodes = it.participating_nodes.iter().map(|id| id.as_str());
                nodes.collect::<serde_json::Value>().to_string()
            })
            .with("total_votes", INT, |it| i64::from(it.total_votes))
            .with("threshold_reached", BOOL, |it| it.threshold_reached)
            .with("certificate", BYTES, |it| it.certificate.as_deref())
            .upsert("decisions", "tx_id", 1),
        delete("blockchain_submissions_archive", page.archive.removed()),
        delete("blockchain_submissions", page.submissions.removed()),
        Rows::of(page.submissions.written())
            .with("tx_id", TEXT, |it| it.tx_id.as_str())
            .value(|it| it.value.as_ref())
            .with("state", TEXT, |it| it.state.as_str())
            .with("account", TEXT, |it| it.account.as_deref())
            .with("nonce", WIDE, |it| it.nonce.map(Wide))
            .with("tx_hash", BYTES, |it| it.tx_hash.as_deref())
            .with("payload", BYTES, |it| it.payload.as_deref())
            .with("submitted_at", TIME, |it| Utc(it.submitted_at_ms))
            .with("confirmed_at", TIME, |it| it.confirmed_at_ms.map(Utc))
            .with("block_number", WIDE, |it| it.block_number.map(Wide))
            .with("attempts", INT, |it| i64::from(it.attempts))
            .upsert("blockchain_submissions", "tx_id", 1),
        Rows::of(page.sent())
            .with("tx_id", TEXT, |it| it.tx_id.as_str())
            .with("account", TEXT, |it| it.account.as_deref())
            .with("nonce", WIDE, |it| it.nonce.map(Wide))
            .with("attempt", INT, |_| 0_i64)
            .with("tx_hash", BYTES, |it| it.tx_hash.as_deref())
            .with("raw", BYTES, |it| it.payload.as_deref())
            .with("signed_at", TIME, |it| Utc(it.submitted_at_ms))
            .insert("submission_variants", "ON CONFLICT DO NOTHING"),
        delete("submission_keys", page.keys.removed()),
        Rows::of(page.keys.written())
            .with("tx_id", TEXT, |it| it.tx_id.as_str())
            .with("final_state", TEXT, |it| it.final_state.as_str())
            .with("at", TIME, |it| Utc(it.at_ms))
            .upsert("submission_keys", "tx_id", 1),
        Rows::of(&page.violations)
            .with("id", INT, |it| it.id.cast_signed())
            .peer(|it| it.peer_id.as_ref())
            .with("node_id", TEXT, |it| it.node_id.as_str())
            .with("tx_id", TEXT, |it| it.tx_id.as_ref().map(TxId::as_str))
            .with("violation_type", TEXT, |it| {
                violation_word(it.violation_type)
            })
            .with("proof_kind", TEXT, |it| it.proof_kind.as_str())
            .with("evidence_json", JSON, |it| it.evidence.to_string())
            .with("detected_at", TIME, |it| Utc(it.detected_at_ms))
            .with("hash", BYTES, |it| &it.hash[..])
            .with("past", INT, |_| fork.cast_signed())
            .insert("byzantine_violations", ""),
    ];
    for (node_id, at) in &page.lifted {
        let sql = "UPDATE bans SET lifted_at = $2 WHERE node_id = $1 AND lifted_at IS NULL";
        all.push(Statement::new(sql).bind(node_id.as_str()).bind(Utc(*at)));
    }
    all.extend([
        Rows::of(&page.bans)
            .peer(|it| it.peer_id.as_ref())
            .with("node_id", TEXT, |it| it.node_id.as_str())
            .with("violation_type", TEXT, |it| {
                violation_word(it.violation_type)
            })
            .with("proof_kind", TEXT, |it| it.proof_kind.as_str())
            .with("proof", BYTES, |it| it.proof.encode_to_vec())
            .with("banned_at", TIME, |it| Utc(it.banned_at_ms))
            .with("lifted_at", TIME, |it| it.lifted_at_ms.map(Utc))
            .insert("bans", ""),
        Rows::of(&page.accusations)
            .with("accused", TEXT, |it| it.accused.as_str())
            .with("\"by\"", TEXT, |it| it.by.as_str())
            .with("kind", TEXT, |it| accusation_word(it.kind))
            .with("tx_id", TEXT, |it| it.tx_id.as_ref().map(TxId::as_str))
            .with("statement", BYTES, |it| &it.accusation.statement[..])
            .with("signature", BYTES, |it| &it.accusation.signature[..])
            .with("at", TIME, |it| Utc(it.at_ms))
            .insert("accusations", ""),
        Rows::of(page.members.written())
            .peer(|it| Some(&it.peer_id))
            .with("node_id", TEXT, |it| it.node_id.as_str())
            .with("reputation_score", FLOAT, |it| {
                f64::from(it.thousandths) / 1000.0
            })
            .with("total_votes", INT, |it| it.total_votes.cast_signed())
            .with("violations_count", INT, |it| {
                it.violations_count.cast_signed()
            })
            .with("banned", BOOL, |it| it.banned)
            .with("last_seen", TIME, |it| it.last_seen_ms.map(Utc))
            .upsert("node_reputation", "peer_id", 2),
    ]);
    all
}

/// Writes which entries were projected.
pub(crate) fn projected(rows: &[ProjectedRow]) -> Statement<'_> {
    projected_rows(rows).insert("projected_entries", "")
}

fn projected_rows(rows: &[ProjectedRow]) -> Rows<'_, &ProjectedRow> {
    Rows::of(rows)
        .with("revision", WIDE, |row| Wide(row.revision))
        .with("digest", BYTES, |row| &row.digest[..])
        .with("tx_ids", TEXT, |row| row.tx_ids.as_str())
        .with("time_ms", WIDE, |row| row.time_ms().map(Wide))
        .with("operation", BYTES, ProjectedRow::operation)
}

/// Moves the cursor.
pub(crate) fn cursor<'a>(fork: u64, to: u64, hash: Option<[u8; 32]>, head: Head) -> Statement<'a> {
    let sql = "UPDATE audit_cursor SET past = $1, revision = $2, digest = $3, violations = $4,
                   violations_hash = $5";
    Statement::new(sql)
        .bind(fork.cast_signed())
        .bind(Wide(to))
        .bind(hash.map(|it| it.to_vec()))
        .bind(head.id.cast_signed())
        .bind(head.hash.to_vec())
}

/// Records a lost fork and its rows, writes the restored page, and moves the cursor back.
pub(crate) fn quarantine<'a>(
    divergence: &Divergence,
    fork: &LostFork,
    quarantined: &'a Quarantined,
    restored: &'a Shown,
) -> Vec<Statement<'a>> {
    let mut all = vec![
        Rows::of([fork])
            .with("id", INT, |it| it.id.cast_signed())
            .with("found_at", TIME, |it| Utc(it.found_at_ms))
            .with("parted_at", WIDE, |it| Wide(it.parted_at))
            .with("reached", WIDE, |it| Wide(it.reached))
            .insert("lost_pasts", ""),
        Rows::of(&quarantined.rows)
            .with("past", INT, |it| it.fork.cast_signed())
            .with("of_table", TEXT, |it| it.table.as_str())
            .with("row_key", TEXT, |it| it.key.as_str())
            .with("tx_id", TEXT, |it| it.tx_id.as_ref().map(TxId::as_str))
            .with("state", TEXT, |it| it.state.map(SubmissionState::as_str))
            .with("account", TEXT, |it| it.place.as_ref().map(|at| &*at.0))
            .with("nonce", WIDE, |it| it.place.as_ref().map(|at| Wide(at.1)))
            .with("row_json", JSON, |it| {
                it.row.as_ref().map(ToString::to_string)
            })
            .insert("lost_rows", ""),
    ];
    all.extend(page(&restored.page, divergence.found.fork));
    for (id, lifted) in &quarantined.lifted {
        let lift = Statement::new("UPDATE bans SET lifted_at = $2 WHERE id = $1");
        all.push(lift.bind(id.cast_signed()).bind(lifted.map(Utc)));
    }
    let sql = "DELETE FROM projected_entries WHERE revision > $1";
    all.push(Statement::new(sql).bind(Wide(fork.parted_at)));
    // A row for this revision exists already if the shortened row was forged.
    let shortened = projected_rows(restored.shortened.as_slice());
    all.push(shortened.insert("projected_entries", "ON CONFLICT DO NOTHING"));
    let digest = divergence.last.digest;
    all.push(cursor(fork.id, fork.parted_at, digest, restored.page.head));
    all
}

/// Records which Ethereum transaction carried each of the account's transactions.
pub(crate) fn transactions(found: &[ChainTransaction]) -> Statement<'_> {
    // All nodes write the same rows, and one order keeps them from deadlocking.
    let found: BTreeMap<_, _> = found.iter().map(|it| (it.tx_hash, it)).collect();
    let conflict = "ON CONFLICT (tx_hash) DO UPDATE
        SET chain_tx_hash = excluded.chain_tx_hash, block_number = excluded.block_number
        WHERE chain_transactions.chain_tx_hash <> excluded.chain_tx_hash
            OR chain_transactions.block_number <> excluded.block_number";
    Rows::of(found.into_values())
        .with("tx_hash", BYTES, |it| &it.tx_hash[..])
        .with("chain_tx_hash", BYTES, |it| &it.chain_tx_hash[..])
        .with("block_number", INT, |it| it.block_number.cast_signed())
        .insert("chain_transactions", conflict)
}

/// Records which clients asked for votes.
pub(crate) fn vote_requests(rows: &[VoteRequest]) -> Statement<'_> {
    Rows::of(rows)
        .with("tx_id", TEXT, |it| it.tx_id.as_str())
        .with("node_id", TEXT, |it| it.node_id.as_str())
        .with("client", TEXT, |it| it.client.as_str())
        .with("serial", TEXT, |it| it.serial.as_str())
        .with("choice", TEXT, |it| it.choice.as_str())
        .with("requested_ms", INT, |it| it.requested_ms.cast_signed())
        .insert("vote_requests", "ON CONFLICT DO NOTHING")
}

/// Records the assertions of passkeys.
pub(crate) fn passkey_approvals(rows: &[PasskeyApproval]) -> Statement<'_> {
    Rows::of(rows)
        .with("node_id", TEXT, |it| it.node_id.as_str())
        .with("person", TEXT, |it| it.person.as_str())
        .assertion(|it| &it.assertion)
        .with("public_key", BYTES, |it| &it.public_key[..])
        .with("approved_ms", INT, |it| it.approved_ms.cast_signed())
        .insert("passkey_approvals", "ON CONFLICT DO NOTHING")
}

/// Records the steps of proposed payees.
pub(crate) fn payee_steps(rows: &[PayeeStep]) -> Statement<'_> {
    Rows::of(rows)
        .with("node_id", TEXT, |it| it.node_id.as_str())
        .with("id", TEXT, |it| it.id.as_str())
        .with("step", TEXT, |it| it.step.as_str())
        .with("name", TEXT, |it| it.name.as_str())
        .with("address", TEXT, |it| it.address.as_str())
        .with("actor", TEXT, |it| it.actor.as_str())
        .with("detail", TEXT, |it| it.detail.as_str())
        .assertion(|it| &it.assertion)
        .with("public_key", BYTES, |it| &it.public_key[..])
        .with("time_ms", INT, |it| it.time_ms.cast_signed())
        .insert("payee_steps", "ON CONFLICT DO NOTHING")
}

/// Records the results of a trustee's policy.
pub(crate) fn policy_results(results: &[PolicyResult]) -> Statement<'_> {
    let names = "tx_id node_id occasion client choice result rule message mode fingerprint row_key";
    let texts: Vec<_> = results.iter().map(PolicyResult::texts).collect();
    let mut rows = Rows::of(0..results.len());
    for (column, name) in names.split(' ').enumerate() {
        rows = rows.with(name, TEXT, |row| texts[row][column].clone());
    }
    rows.with("ruled_ms", INT, |row| results[row].ruled_ms.cast_signed())
        .insert("policy_results", "ON CONFLICT DO NOTHING")
}

/// Records the outcomes of requested ids, and the position that they reach.
pub(crate) fn outcomes(step: &OutcomesStep) -> Vec<Statement<'_>> {
    // The cursor comes first, so that its lock makes two writers take turns.
    let mut all = vec![
        Rows::of([step])
            .with("only_row", INT, |_| 1_i64)
            .with("revision", INT, |step| step.cursor.revision.cast_signed())
            .with("logged_at", TIME, |step| {
                Utc(step.logged_ms.min(crate::time::LAST_MS))
            })
            .with("seen", INT, |step| step.cursor.seen.cast_signed())
            .with("digest", BYTES, |step| &step.cursor.digest[..])
            .upsert("request_outcomes_cursor", "only_row", 1),
    ];
    if step.is_first {
        all.push(Statement::new("DELETE FROM request_outcomes"));
    }
    all.push(
        Rows::of(&step.outcomes)
            .with("tx_id", TEXT, |outcome| outcome.tx_id.as_str())
            .with("status", TEXT, |outcome| outcome.status.as_str())
            .with("ended", BOOL, |outcome| outcome.ended)
            .with("digest", BYTES, |outcome| &outcome.digest[..])
            .with("ballot_id", TEXT, |outcome| {
                Some(outcome.ballot_id.as_str()).filter(|id| !id.is_empty())
            })
            .upsert("request_outcomes", "tx_id", 1),
    );
    all.extend(step.prospects.iter().flat_map(prospects));
    all
}

fn prospects(step: &ProspectsStep) -> Vec<Statement<'_>> {
    let mut all = Vec::new();
    if step.is_first {
        all.push(Statement::new("DELETE FROM payment_prospects"));
        all.push(Statement::new("DELETE FROM ending_statements"));
    }
    all.extend([
        Rows::of(&step.rows)
            .with("tx_id", TEXT, |row| row.tx_id.as_str())
            .with("status", TEXT, |row| row.status.as_str())
            .with("prospect", TEXT, |row| row.prospect)
            .with("refund", TEXT, |row| row.refund)
            .with("failure", TEXT, |row| row.failure)
            .with("summary", TEXT, |row| row.summary.as_str())
            .upsert("payment_prospects", "tx_id", 1),
        Rows::of(&step.endings)
            .with("tx_id", TEXT, |row| row.tx_id.as_str())
            .with("revision", INT, |row| row.revision.cast_signed())
            .with("node_id", TEXT, |row| row.node_id.as_str())
            .with("act", TEXT, |row| row.act)
            .with("logged_at", TIME, |row| {
                Utc(row.logged_ms.min(crate::time::LAST_MS))
            })
            .insert("ending_statements", "ON CONFLICT DO NOTHING"),
        Rows::of([&step.cursor])
            .with("only_row", INT, |_| 1_i64)
            .with("revision", INT, |cursor| cursor.revision.cast_signed())
            .with("seen", INT, |cursor| cursor.seen.cast_signed())
            .with("digest", BYTES, |cursor| &cursor.digest[..])
            .upsert("payment_prospects_cursor", "only_row", 1),
    ]);
    all
}

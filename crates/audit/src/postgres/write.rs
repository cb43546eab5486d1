//! Projects the replicated log into PostgreSQL. Each batch is one SQL transaction, with one
//! statement for all rows written to a table.

use std::collections::BTreeMap;

use quorate_protocol::settlement::ChainTransaction;
use std::time::Duration;

use deadpool_postgres::{Client, GenericClient, Transaction};
use prost::Message;
use quorate_protocol::TxId;
use quorate_protocol::words::{accusation_word, violation_word};
use tokio_postgres::types::ToSql;

use super::columns::{Utc, Wide, split};
use super::{away, is_constraint, query};
use crate::batch::{Batch, Marked};
use crate::error::AuditError;
use crate::mark::Mark;
use crate::page::{KeyRow, Page};
use crate::rows::{
    AccusationRow, BanRow, DecisionRow, ReputationRow, SubmissionRow, ViolationRow, VoteRow,
};

/// Writes what a batch means and the revision reached, in one transaction.
pub(super) async fn project(
    client: &mut Client,
    from: &Mark,
    batch: Batch,
) -> Result<u64, AuditError> {
    let reached = batch.reached;
    let all = begin(client).await?;
    // Others who project wait here; then they find the cursor moved.
    let (found, head) = query::cursor(&all, true).await?;
    let digest = found.followed_by(from)?;
    let marked = batch.marked(digest);
    let tx_ids = batch.tx_ids();
    let tx_ids: Vec<_> = tx_ids.iter().map(TxId::as_str).collect();
    lock(&all).await?;
    let mut page = query::page(&all, head, &tx_ids).await?;
    batch.carry_out(&mut page)?;
    let written = async {
        write(&all, &page).await?;
        projected(&all, &marked).await
    };
    written.await.map_err(|error| match is_constraint(&error) {
        true => {
            let (first, why) = (from.revision.saturating_add(1), super::link::causes(&error));
            AuditError::Contradiction(format!("revisions {first} to {reached}: {why}"))
        }
        false => away(error),
    })?;
    let digest = marked.last().map_or(digest, |last| Some(last.digest));
    let sql = "UPDATE audit_cursor SET revision = $1, violations = $2, violations_hash = $3,
                   digest = $4";
    let (last, digest) = (page.head, digest.as_ref().map(|digest| &digest[..]));
    let params: &[&(dyn ToSql + Sync)] = &[
        &Wide(reached),
        &last.id.cast_signed(),
        &&last.hash[..],
        &digest,
    ];
    run(&all, sql, params).await.map_err(away)?;
    all.commit().await.map_err(away)?;
    Ok(reached)
}

/// Acquires or renews the projection lease, unless another node holds it. A lease that ends further
/// in the future than `ttl` allows was written while the clock ran ahead, and is ignored.
pub(super) async fn lease(
    client: &Client,
    holder: &str,
    ttl: Duration,
) -> Result<bool, AuditError> {
    let sql = "INSERT INTO projector_lease AS lease (only_row, holder, until)
               VALUES (1, $1, clock_timestamp() + $2 * interval '1 millisecond')
               ON CONFLICT (only_row) DO UPDATE
                   SET holder = excluded.holder, until = excluded.until
               WHERE lease.holder = excluded.holder
                   OR lease.until NOT BETWEEN clock_timestamp() AND excluded.until";
    let statement = client.prepare_cached(sql).await.map_err(away)?;
    let ms = ttl.as_millis() as f64;
    let rows = client.execute(&statement, &[&holder, &ms]).await;
    rows.map(|rows| rows > 0).map_err(away)
}

/// Begins a READ COMMITTED transaction, so that reads after the cursor's lock see the current
/// rows.
pub(super) async fn begin(client: &mut Client) -> Result<Transaction<'_>, AuditError> {
    let level = tokio_postgres::IsolationLevel::ReadCommitted;
    let begun = client.build_transaction().isolation_level(level).start();
    begun.await.map_err(away)
}

/// An advisory lock that nodes of earlier versions hold in shared mode while they rewrite a
/// submission's row. Without it, such a node could overwrite what is projected meanwhile.
const LOCK_ALL: i64 = 0x0051_756f_7261_7466;

/// Keeps all other writers out, and forces index scans for the rest of a transaction. A plan that
/// was made while a table was small would otherwise scan the whole table until the server analyses
/// it.
pub(super) async fn lock(all: &Transaction<'_>) -> Result<(), AuditError> {
    // With JIT on, an unavoidable sequential scan would look costly enough to be compiled.
    let sql = "SELECT pg_advisory_xact_lock($1),
                   set_config('enable_seqscan', 'off', true), set_config('jit', 'off', true)";
    run(all, sql, &[&LOCK_ALL]).await.map_err(away)
}

pub(super) type Done = Result<(), tokio_postgres::Error>;

pub(super) async fn run(all: &Transaction<'_>, sql: &str, params: &[&(dyn ToSql + Sync)]) -> Done {
    let statement = all.prepare_cached(sql).await?;
    all.execute(&statement, params).await.map(drop)
}

/// Inserts `rows` rows, which are given column by column. Without rows, no statement is sent.
async fn insert(
    all: &Transaction<'_>,
    sql: &str,
    columns: &[&(dyn ToSql + Sync)],
    rows: usize,
) -> Done {
    if rows == 0 {
        return Ok(());
    }
    run(all, sql, columns).await
}

/// One column of some rows.
pub(super) fn column<'a, R, C>(rows: &'a [&'a R], of: impl Fn(&'a R) -> C) -> Vec<C> {
    rows.iter().map(|row| of(row)).collect()
}

/// Writes what changed on a page.
pub(super) async fn write(all: &Transaction<'_>, page: &Page) -> Done {
    removed_votes(all, page).await?;
    votes(all, &page.written_votes().collect::<Vec<_>>()).await?;
    delete(all, "decisions", page.decisions.removed()).await?;
    decisions(all, &page.decisions.written().collect::<Vec<_>>()).await?;
    let archive = "blockchain_submissions_archive";
    delete(all, archive, page.archive.removed()).await?;
    delete(all, "blockchain_submissions", page.submissions.removed()).await?;
    submissions(all, &page.submissions.written().collect::<Vec<_>>()).await?;
    variants(all, &page.sent().collect::<Vec<_>>()).await?;
    delete(all, "submission_keys", page.keys.removed()).await?;
    keys(all, &page.keys.written().collect::<Vec<_>>()).await?;
    violations(all, &page.violations.iter().collect::<Vec<_>>()).await?;
    for (node_id, at) in &page.lifted {
        let sql = "UPDATE bans SET lifted_at = $2 WHERE node_id = $1 AND lifted_at IS NULL";
        run(all, sql, &[&node_id.as_str(), &Utc(*at)]).await?;
    }
    bans(all, &page.bans.iter().collect::<Vec<_>>()).await?;
    accusations(all, &page.accusations.iter().collect::<Vec<_>>()).await?;
    members(all, &page.members.written().collect::<Vec<_>>()).await
}

async fn delete(all: &Transaction<'_>, table: &str, tx_ids: impl Iterator<Item = &TxId>) -> Done {
    let tx_ids: Vec<_> = tx_ids.map(TxId::as_str).collect();
    if tx_ids.is_empty() {
        return Ok(());
    }
    let sql = format!("DELETE FROM {table} WHERE tx_id = ANY($1)");
    run(all, &sql, &[&tx_ids]).await
}

/// Writes which entries were projected.
async fn projected(all: &Transaction<'_>, entries: &[Marked]) -> Done {
    let sql = "INSERT INTO projected_entries (revision, digest, tx_ids, time_ms, operation)
               SELECT * FROM unnest($1::numeric[], $2::bytea[], $3::text[], $4::numeric[],
                   $5::bytea[])";
    let revisions: Vec<_> = entries.iter().map(|entry| Wide(entry.revision)).collect();
    let digests: Vec<_> = entries.iter().map(|entry| &entry.digest[..]).collect();
    let tx_ids: Vec<_> = entries.iter().map(|entry| &*entry.tx_ids).collect();
    let times: Vec<_> = entries.iter().map(|entry| Wide(entry.time_ms)).collect();
    let operations: Vec<_> = entries.iter().map(|entry| &entry.operation[..]).collect();
    let params: &[&(dyn ToSql + Sync)] = &[&revisions, &digests, &tx_ids, &times, &operations];
    insert(all, sql, params, entries.len()).await
}

async fn votes(all: &Transaction<'_>, rows: &[&VoteRow]) -> Done {
    let sql = "INSERT INTO vote_history (tx_id, node_id, peer_id, public_key, value, data,
                   abstained, late, expired, statement, signature, received_at)
               SELECT * FROM unnest($1::text[], $2::text[], $3::bytea[], $4::bytea[],
                   $5::numeric[], $6::bytea[], $7::bool[], $8::bool[], $9::bool[],
                   $10::bytea[], $11::bytea[], $12::timestamptz[])
               ON CONFLICT (tx_id, node_id) DO UPDATE SET
                   peer_id = excluded.peer_id, public_key = excluded.public_key,
                   value = excluded.value, data = excluded.data,
                   abstained = excluded.abstained, late = excluded.late,
                   expired = excluded.expired, statement = excluded.statement,
                   signature = excluded.signature, received_at = excluded.received_at";
    let (values, data): (Vec<_>, Vec<_>) = rows.iter().map(|row| split(row.choice.value())).unzip();
    let params: &[&(dyn ToSql + Sync)] = &[
        &column(rows, |row| row.tx_id.as_str()),
        &column(rows, |row| row.node_id.as_str()),
        &column(rows, |row| {
            row.peer_id.as_ref().map(|peer_id| &peer_id.0[..])
        }),
        &column(rows, |row| row.public_key.as_deref()),
        &values,
        &data,
        &column(rows, |row| row.choice.value().is_none()),
        &column(rows, |row| row.late),
        &column(rows, |row| row.expired),
        &column(rows, |row| &row.vote.statement[..]),
        &column(rows, |row| &row.vote.signature[..]),
        &column(rows, |row| Utc(row.received_at_ms)),
    ];
    insert(all, sql, params, rows.len()).await
}

async fn removed_votes(all: &Transaction<'_>, page: &Page) -> Done {
    let removed = page.removed_votes();
    let (tx_ids, node_ids): (Vec<_>, Vec<_>) = removed
        .map(|(tx_id, node_id)| (tx_id.as_str(), node_id.as_str()))
        .unzip();
    if tx_ids.is_empty() {
        return Ok(());
    }
    let sql = "DELETE FROM vote_history AS vote
               USING unnest($1::text[], $2::text[]) AS gone (tx_id, node_id)
               WHERE vote.tx_id = gone.tx_id AND vote.node_id = gone.node_id";
    run(all, sql, &[&tx_ids, &node_ids]).await
}

async fn decisions(all: &Transaction<'_>, rows: &[&DecisionRow]) -> Done {
    let sql = "INSERT INTO decisions (tx_id, value, data, participating_nodes, total_votes,
                   threshold_reached, certificate)
               SELECT * FROM unnest($1::text[], $2::numeric[], $3::bytea[], $4::jsonb[],
                   $5::bigint[], $6::bool[], $7::bytea[])
               ON CONFLICT (tx_id) DO UPDATE SET
                   value = excluded.value, data = excluded.data,
                   participating_nodes = excluded.participating_nodes,
                   total_votes = excluded.total_votes,
                   threshold_reached = excluded.threshold_reached,
                   certificate = excluded.certificate";
    let (values, data): (Vec<_>, Vec<_>) = rows.iter().map(|row| split(row.value.as_ref())).unzip();
    let nodes = column(rows, |row| {
        let nodes = row.participating_nodes.iter().map(|id| id.as_str());
        serde_json::Value::from(nodes.collect::<Vec<_>>())
    });
    let params: &[&(dyn ToSql + Sync)] = &[
        &column(rows, |row| row.tx_id.as_str()),
        &values,
        &data,
        &nodes,
        &column(rows, |row| i64::from(row.total_votes)),
        &column(rows, |row| row.threshold_reached),
        &column(rows, |row| row.certificate.as_deref()),
    ];
    insert(all, sql, params, rows.len()).await
}

async fn submissions(all: &Transaction<'_>, rows: &[&SubmissionRow]) -> Done {
    let sql = "INSERT INTO blockchain_submissions (tx_id, value, data, state, account, nonce,
                   tx_hash, payload, submitted_at, confirmed_at, block_number, attempts)
               SELECT * FROM unnest($1::text[], $2::numeric[], $3::bytea[], $4::text[],
                   $5::text[], $6::numeric[], $7::bytea[], $8::bytea[], $9::timestamptz[],
                   $10::timestamptz[], $11::numeric[], $12::bigint[])
               ON CONFLICT (tx_id) DO UPDATE SET
                   value = excluded.value, data = excluded.data, state = excluded.state,
                   account = excluded.account, nonce = excluded.nonce,
                   tx_hash = excluded.tx_hash, payload = excluded.payload,
                   submitted_at = excluded.submitted_at, confirmed_at = excluded.confirmed_at,
                   block_number = excluded.block_number, attempts = excluded.attempts";
    let (values, data): (Vec<_>, Vec<_>) = rows.iter().map(|row| split(row.value.as_ref())).unzip();
    let params: &[&(dyn ToSql + Sync)] = &[
        &column(rows, |row| row.tx_id.as_str()),
        &values,
        &data,
        &column(rows, |row| row.state.as_str()),
        &column(rows, |row| row.account.as_deref()),
        &column(rows, |row| row.nonce.map(Wide)),
        &column(rows, |row| row.tx_hash.as_deref()),
        &column(rows, |row| row.payload.as_deref()),
        &column(rows, |row| Utc(row.submitted_at_ms)),
        &column(rows, |row| row.confirmed_at_ms.map(Utc)),
        &column(rows, |row| row.block_number.map(Wide)),
        &column(rows, |row| i64::from(row.attempts)),
    ];
    insert(all, sql, params, rows.len()).await
}

async fn variants(all: &Transaction<'_>, rows: &[&SubmissionRow]) -> Done {
    let sql = "INSERT INTO submission_variants
                   (attempt, tx_id, account, nonce, tx_hash, raw, signed_at)
               SELECT 0, * FROM unnest($1::text[], $2::text[], $3::numeric[], $4::bytea[],
                   $5::bytea[], $6::timestamptz[])
               ON CONFLICT DO NOTHING";
    let params: &[&(dyn ToSql + Sync)] = &[
        &column(rows, |row| row.tx_id.as_str()),
        &column(rows, |row| row.account.as_deref()),
        &column(rows, |row| row.nonce.map(Wide)),
        &column(rows, |row| row.tx_hash.as_deref()),
        &column(rows, |row| row.payload.as_deref()),
        &column(rows, |row| Utc(row.submitted_at_ms)),
    ];
    insert(all, sql, params, rows.len()).await
}

async fn keys(all: &Transaction<'_>, rows: &[&KeyRow]) -> Done {
    let sql = "INSERT INTO submission_keys (tx_id, final_state, at)
               SELECT * FROM unnest($1::text[], $2::text[], $3::timestamptz[])
               ON CONFLICT (tx_id) DO UPDATE SET
                   final_state = excluded.final_state, at = excluded.at";
    let params: &[&(dyn ToSql + Sync)] = &[
        &column(rows, |row| row.tx_id.as_str()),
        &column(rows, |row| row.final_state.as_str()),
        &column(rows, |row| Utc(row.at_ms)),
    ];
    insert(all, sql, params, rows.len()).await
}

async fn violations(all: &Transaction<'_>, rows: &[&ViolationRow]) -> Done {
    let sql = "INSERT INTO byzantine_violations (id, peer_id, node_id, tx_id, violation_type,
                   proof_kind, evidence_json, detected_at, hash, past)
               SELECT row.*, (SELECT past FROM audit_cursor)
               FROM unnest($1::bigint[], $2::bytea[], $3::text[], $4::text[],
                   $5::text[], $6::text[], $7::jsonb[], $8::timestamptz[], $9::bytea[]) AS row";
    let params: &[&(dyn ToSql + Sync)] = &[
        &column(rows, |row| row.id.cast_signed()),
        &column(rows, |row| {
            row.peer_id.as_ref().map(|peer_id| &peer_id.0[..])
        }),
        &column(rows, |row| row.node_id.as_str()),
        &column(rows, |row| row.tx_id.as_ref().map(TxId::as_str)),
        &column(rows, |row| violation_word(row.violation_type)),
        &column(rows, |row| row.proof_kind.as_str()),
        &column(rows, |row| &row.evidence),
        &column(rows, |row| Utc(row.detected_at_ms)),
        &column(rows, |row| &row.hash[..]),
    ];
    insert(all, sql, params, rows.len()).await
}

async fn bans(all: &Transaction<'_>, rows: &[&BanRow]) -> Done {
    let sql = "INSERT INTO bans (peer_id, node_id, violation_type, proof_kind, proof,
                   banned_at, lifted_at)
               SELECT * FROM unnest($1::bytea[], $2::text[], $3::text[], $4::text[],
                   $5::bytea[], $6::timestamptz[], $7::timestamptz[])";
    let params: &[&(dyn ToSql + Sync)] = &[
        &column(rows, |row| {
            row.peer_id.as_ref().map(|peer_id| &peer_id.0[..])
        }),
        &column(rows, |row| row.node_id.as_str()),
        &column(rows, |row| violation_word(row.violation_type)),
        &column(rows, |row| row.proof_kind.as_str()),
        &column(rows, |row| row.proof.encode_to_vec()),
        &column(rows, |row| Utc(row.banned_at_ms)),
        &column(rows, |row| row.lifted_at_ms.map(Utc)),
    ];
    insert(all, sql, params, rows.len()).await
}

async fn accusations(all: &Transaction<'_>, rows: &[&AccusationRow]) -> Done {
    let sql = "INSERT INTO accusations (accused, by, kind, tx_id, statement, signature, at)
               SELECT * FROM unnest($1::text[], $2::text[], $3::text[], $4::text[],
                   $5::bytea[], $6::bytea[], $7::timestamptz[])";
    let params: &[&(dyn ToSql + Sync)] = &[
        &column(rows, |row| row.accused.as_str()),
        &column(rows, |row| row.by.as_str()),
        &column(rows, |row| accusation_word(row.kind)),
        &column(rows, |row| row.tx_id.as_ref().map(TxId::as_str)),
        &column(rows, |row| &row.accusation.statement[..]),
        &column(rows, |row| &row.accusation.signature[..]),
        &column(rows, |row| Utc(row.at_ms)),
    ];
    insert(all, sql, params, rows.len()).await
}

async fn members(all: &Transaction<'_>, rows: &[&ReputationRow]) -> Done {
    let sql = "INSERT INTO node_reputation (peer_id, reputation_score, total_votes,
                   violations_count, banned, last_seen, node_id)
               SELECT * FROM unnest($1::bytea[], $2::float8[], $3::bigint[], $4::bigint[],
                   $5::bool[], $6::timestamptz[], $7::text[])
               ON CONFLICT (peer_id) DO UPDATE
               SET reputation_score = excluded.reputation_score,
                   total_votes = excluded.total_votes, violations_count = excluded.violations_count,
                   banned = excluded.banned, last_seen = excluded.last_seen";
    let params: &[&(dyn ToSql + Sync)] = &[
        &column(rows, |row| &row.peer_id.0[..]),
        &column(rows, |row| f64::from(row.thousandths) / 1000.0),
        &column(rows, |row| row.total_votes.cast_signed()),
        &column(rows, |row| row.violations_count.cast_signed()),
        &column(rows, |row| row.banned),
        &column(rows, |row| row.last_seen_ms.map(Utc)),
        &column(rows, |row| row.node_id.as_str()),
    ];
    insert(all, sql, params, rows.len()).await
}

/// Records which Ethereum transaction carried each of the account's transactions.
pub(super) async fn transactions(
    client: &mut Client,
    found: &[ChainTransaction],
) -> Result<(), AuditError> {
    let all = client.transaction().await.map_err(away)?;
    super::schema::need_unversioned(&all, "chain_transactions").await?;
    // All nodes write the same rows, and one order keeps them from deadlocking.
    let found: BTreeMap<_, _> = found.iter().map(|it| (it.tx_hash, it)).collect();
    let hashes: Vec<&[u8]> = found.values().map(|it| &it.tx_hash[..]).collect();
    let real: Vec<&[u8]> = found.values().map(|it| &it.chain_tx_hash[..]).collect();
    let blocks: Vec<i64> = found
        .values()
        .map(|it| it.block_number.cast_signed())
        .collect();
    let sql = "INSERT INTO chain_transactions AS old
               SELECT * FROM unnest($1::bytea[], $2::bytea[], $3::bigint[])
               ON CONFLICT (tx_hash) DO UPDATE
               SET chain_tx_hash = excluded.chain_tx_hash, block_number = excluded.block_number
               WHERE (old.chain_tx_hash, old.block_number)
                   <> (excluded.chain_tx_hash, excluded.block_number)";
    all.execute(sql, &[&hashes, &real, &blocks])
        .await
        .map_err(away)?;
    all.commit().await.map_err(away)
}

/// Records which clients asked for votes.
pub(super) async fn vote_requests(
    client: &mut Client,
    rows: &[crate::rows::VoteRequest],
) -> Result<(), AuditError> {
    let all = client.transaction().await.map_err(away)?;
    super::schema::need_unversioned(&all, "vote_requests").await?;
    let rows: Vec<_> = rows.iter().collect();
    let sql = "INSERT INTO vote_requests
               SELECT * FROM unnest($1::text[], $2::text[], $3::text[], $4::text[], $5::text[],
                   $6::bigint[])
               ON CONFLICT DO NOTHING";
    let params: &[&(dyn ToSql + Sync)] = &[
        &column(&rows, |row| row.tx_id.as_str()),
        &column(&rows, |row| row.node_id.as_str()),
        &column(&rows, |row| row.client.as_str()),
        &column(&rows, |row| row.serial.as_str()),
        &column(&rows, |row| row.choice.as_str()),
        &column(&rows, |row| row.requested_ms.cast_signed()),
    ];
    all.execute(sql, params).await.map_err(away)?;
    all.commit().await.map_err(away)
}

/// Records the results of a trustee's policy.
pub(super) async fn policy_results(
    client: &mut Client,
    rows: &[crate::rows::PolicyResult],
) -> Result<(), AuditError> {
    let all = client.transaction().await.map_err(away)?;
    super::schema::need_unversioned(&all, "policy_results").await?;
    let mut columns: [Vec<String>; 11] = Default::default();
    for row in rows {
        columns
            .iter_mut()
            .zip(row.texts())
            .for_each(|(column, text)| column.push(text));
    }
    let times: Vec<_> = rows.iter().map(|it| it.ruled_ms.cast_signed()).collect();
    let sql = "INSERT INTO policy_results
               SELECT * FROM unnest($1::text[], $2::text[], $3::text[], $4::text[], $5::text[],
                   $6::text[], $7::text[], $8::text[], $9::text[], $10::text[], $11::text[],
                   $12::bigint[])
               ON CONFLICT DO NOTHING";
    let mut params: Vec<&(dyn ToSql + Sync)> = columns.iter().map(|it| it as _).collect();
    params.push(&times);
    all.execute(sql, &params).await.map_err(away)?;
    all.commit().await.map_err(away)
}

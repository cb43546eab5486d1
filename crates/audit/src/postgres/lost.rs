//! Quarantines the rows of a lost fork in PostgreSQL, and reads quarantined rows.

use std::time::Duration;

use deadpool_postgres::{Client, GenericClient, Transaction};
use quorate_protocol::TxId;
use tokio_postgres::Row;
use tokio_postgres::types::ToSql;

use super::columns::{Utc, Wide};
use super::write::{self, Done, begin, column, run};
use super::{away, link, query};
use crate::error::AuditError;
use crate::fork::{
    ACCUSATIONS, BANS, Divergence, Losses, LostFork, LostRow, VIOLATIONS, all_but_lost,
};
use crate::quarantine::{Quarantined, Shown, touched};
use crate::rows::SubmissionState;
use crate::seal::Head;

/// How long it may take: there may be a hundred thousand rows.
pub(super) const LIMIT: Duration = Duration::from_secs(540);

/// How long to wait for locks on the rows or the cursor. This is longer than any other call takes.
const LOCK_MS: u128 = 2 * link::LIMIT.as_millis();

/// Quarantines the rows of the fork that `divergence` describes, in one SQL transaction.
pub(super) async fn quarantine(
    client: &mut Client,
    divergence: &Divergence,
    now_ms: u64,
) -> Result<LostFork, AuditError> {
    let all = begin(client).await?;
    let ms = LIMIT.as_millis();
    let patience = format!(
        "SET LOCAL statement_timeout = {ms}; SET LOCAL lock_timeout = {LOCK_MS};
         SET LOCAL idle_in_transaction_session_timeout = {ms}"
    );
    all.batch_execute(&patience).await.map_err(away)?;
    let (found, head) = query::cursor(&all, true).await?;
    if found != divergence.found {
        let found = found.revision;
        return Err(AuditError::CursorMoved { found });
    }
    let mut shown = shown(&all, head, divergence).await?;
    let taken = "SELECT id FROM lost_pasts WHERE id > $1 ORDER BY id";
    let known = found.fork.cast_signed();
    let taken = query::many(&all, taken, &[&known], |row| query::count(row, "id")).await?;
    let fork = divergence.fork(&taken, now_ms);
    let quarantined = shown.quarantine(divergence, &fork);
    write(&all, &shown, &quarantined, &fork)
        .await
        .map_err(away)?;
    let sql = "UPDATE audit_cursor SET past = $1, revision = $2, digest = $3, violations = $4,
                   violations_hash = $5";
    let digest = divergence.last.digest.as_ref().map(|digest| &digest[..]);
    let head = shown.page.head;
    let params: &[&(dyn ToSql + Sync)] = &[
        &fork.id.cast_signed(),
        &Wide(fork.parted_at),
        &digest,
        &head.id.cast_signed(),
        &&head.hash[..],
    ];
    run(&all, sql, params).await.map_err(away)?;
    all.commit().await.map_err(away)?;
    Ok(fork)
}

/// The rows that may have to be quarantined.
async fn shown(
    all: &Transaction<'_>,
    head: Head,
    divergence: &Divergence,
) -> Result<Shown, AuditError> {
    write::lock(all).await?;
    let after = divergence.last.revision;
    let sql = "SELECT tx_ids FROM projected_entries WHERE revision > $1";
    let entries: Vec<String> =
        query::many(all, sql, &[&Wide(after)], |row| query::get(row, "tx_ids")).await?;
    let submissions = query::submissions(all, None, i32::MAX as u32).await?;
    let tx_ids = touched(divergence, &entries, submissions);
    let names: Vec<_> = tx_ids.iter().map(TxId::as_str).collect();
    let mut page = query::page(all, head, &names).await?;
    let sql = "SELECT * FROM submission_keys WHERE tx_id = ANY($1)";
    for row in query::many(all, sql, &[&names], query::key_row).await? {
        page.keys.load(row.tx_id.clone(), row);
    }
    Ok(Shown {
        page,
        violations: query::many(all, &all_but_lost(VIOLATIONS), &[], query::violation_row).await?,
        bans: query::many(all, &all_but_lost(BANS), &[], |row| {
            Ok((query::count(row, "id")?, query::ban_row(row)?))
        })
        .await?,
        accusations: query::many(all, &all_but_lost(ACCUSATIONS), &[], |row| {
            Ok((query::count(row, "id")?, query::accusation_row(row)?))
        })
        .await?,
        tx_ids,
    })
}

async fn write(
    all: &Transaction<'_>,
    shown: &Shown,
    quarantined: &Quarantined,
    fork: &LostFork,
) -> Done {
    let sql = "INSERT INTO lost_pasts (id, found_at, parted_at, reached) VALUES ($1, $2, $3, $4)";
    let params: &[&(dyn ToSql + Sync)] = &[
        &fork.id.cast_signed(),
        &Utc(fork.found_at_ms),
        &Wide(fork.parted_at),
        &Wide(fork.reached),
    ];
    run(all, sql, params).await?;
    let rows: Vec<_> = quarantined.rows.iter().collect();
    let sql = "INSERT INTO lost_rows (past, of_table, row_key, tx_id, state, account, nonce,
                   row_json)
               SELECT * FROM unnest($1::bigint[], $2::text[], $3::text[], $4::text[],
                   $5::text[], $6::text[], $7::numeric[], $8::jsonb[])";
    let params: &[&(dyn ToSql + Sync)] = &[
        &column(&rows, |row| row.fork.cast_signed()),
        &column(&rows, |row| &*row.table),
        &column(&rows, |row| &*row.key),
        &column(&rows, |row| row.tx_id.as_ref().map(TxId::as_str)),
        &column(&rows, |row| row.state.map(SubmissionState::as_str)),
        &column(&rows, |row| {
            row.place.as_ref().map(|(account, _)| &**account)
        }),
        &column(&rows, |row| {
            row.place.as_ref().map(|(_, nonce)| Wide(*nonce))
        }),
        &column(&rows, |row| row.row.as_ref()),
    ];
    run(all, sql, params).await?;
    write::write(all, &shown.page).await?;
    for (id, lifted) in &quarantined.lifted {
        let sql = "UPDATE bans SET lifted_at = $2 WHERE id = $1";
        run(all, sql, &[&id.cast_signed(), &lifted.map(Utc)]).await?;
    }
    let sql = "DELETE FROM projected_entries WHERE revision > $1";
    run(all, sql, &[&Wide(fork.parted_at)]).await
}

fn place(row: &Row) -> Result<Option<(String, u64)>, AuditError> {
    let account: Option<String> = query::get(row, "account")?;
    Ok(account.zip(query::wide(row, "nonce")?))
}

pub(super) async fn losses(client: &impl GenericClient) -> Result<Losses, AuditError> {
    let forks = "SELECT * FROM lost_pasts ORDER BY id";
    let forks = query::many(client, forks, &[], |row| {
        let Wide(parted_at) = query::get(row, "parted_at")?;
        let Wide(reached) = query::get(row, "reached")?;
        Ok(LostFork {
            id: query::count(row, "id")?,
            found_at_ms: query::utc(row, "found_at")?,
            parted_at,
            reached,
        })
    });
    let rows = "SELECT * FROM lost_rows ORDER BY id";
    let rows = query::many(client, rows, &[], |row| {
        let state = match query::get::<Option<&str>>(row, "state")? {
            None => None,
            Some(_) => Some(query::named(row, "state", SubmissionState::parse)?),
        };
        Ok(LostRow {
            fork: query::count(row, "past")?,
            table: query::get(row, "of_table")?,
            key: query::get(row, "row_key")?,
            tx_id: query::tx(row)?,
            state,
            place: place(row)?,
            row: query::get(row, "row_json")?,
        })
    });
    let (forks, rows) = tokio::try_join!(forks, rows)?;
    Ok(Losses { forks, rows })
}

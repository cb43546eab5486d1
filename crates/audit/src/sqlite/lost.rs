//! Quarantines the rows of a lost fork in SQLite, and reads quarantined rows.

use quorate_protocol::TxId;
use rusqlite::{Connection, Row, Transaction, params};

use super::columns::{Utc, Wide};
use super::write::{Writer, immediate};
use super::{away, query};
use crate::error::AuditError;
use crate::fork::{
    ACCUSATIONS, BANS, Divergence, Losses, LostFork, LostRow, VIOLATIONS, all_but_lost,
};
use crate::quarantine::{Quarantined, Shown, touched};
use crate::rows::SubmissionState;

/// Quarantines the rows of the fork that `divergence` describes, in one SQL transaction.
pub(super) fn quarantine(
    connection: &mut Connection,
    divergence: &Divergence,
    now_ms: u64,
) -> Result<LostFork, AuditError> {
    let all = immediate(connection)?;
    let found = query::mark(&all)?;
    if found != divergence.found {
        let found = found.revision;
        return Err(AuditError::CursorMoved { found });
    }
    let mut shown = shown(&all, divergence)?;
    let taken = "SELECT id FROM lost_pasts WHERE id > ?1 ORDER BY id";
    let taken = query::many(&all, taken, [found.fork.cast_signed()], id)?;
    let fork = divergence.fork(&taken, now_ms);
    let quarantined = shown.quarantine(divergence, &fork);
    write(&all, &shown, &quarantined, &fork).map_err(away)?;
    let (digest, head) = (divergence.last.digest, shown.page.head);
    all.execute(
        "UPDATE audit_cursor SET past = ?1, revision = ?2, digest = ?3, violations = ?4,
             violations_hash = ?5",
        params![
            fork.id.cast_signed(),
            Wide(fork.parted_at),
            digest,
            head.id.cast_signed(),
            head.hash
        ],
    )
    .map_err(away)?;
    all.commit().map_err(away)?;
    Ok(fork)
}

/// The rows that may have to be quarantined.
fn shown(all: &Transaction<'_>, divergence: &Divergence) -> Result<Shown, AuditError> {
    let after = divergence.last.revision;
    let sql = "SELECT tx_ids FROM projected_entries WHERE revision > ?1";
    let entries: Vec<String> = query::many(all, sql, params![Wide(after)], |row| row.get(0))?;
    let submissions = query::submissions(all, None, i32::MAX as u32)?;
    let tx_ids = touched(divergence, &entries, submissions);
    let mut page = query::page(all, &tx_ids)?;
    for tx_id in &tx_ids {
        if let Some(row) = query::one(all, query::KEY, tx_id, query::whole_key_row)? {
            page.keys.load(tx_id.clone(), row);
        }
    }
    Ok(Shown {
        tx_ids,
        page,
        violations: query::many(all, &all_but_lost(VIOLATIONS), [], query::violation_row)?,
        bans: query::many(all, &all_but_lost(BANS), [], |row| {
            Ok((id(row)?, query::ban_row(row)?))
        })?,
        accusations: query::many(all, &all_but_lost(ACCUSATIONS), [], |row| {
            Ok((id(row)?, query::accusation_row(row)?))
        })?,
    })
}

fn id(row: &Row<'_>) -> rusqlite::Result<u64> {
    row.get::<_, i64>("id").map(i64::cast_unsigned)
}

fn write(
    all: &Transaction<'_>,
    shown: &Shown,
    quarantined: &Quarantined,
    fork: &LostFork,
) -> rusqlite::Result<()> {
    all.execute(
        "INSERT INTO lost_pasts (id, found_at, parted_at, reached) VALUES (?1, ?2, ?3, ?4)",
        params![
            fork.id.cast_signed(),
            Utc(fork.found_at_ms),
            Wide(fork.parted_at),
            Wide(fork.reached),
        ],
    )?;
    for row in &quarantined.rows {
        let (account, nonce) = row.place.clone().unzip();
        all.prepare_cached(
            "INSERT INTO lost_rows (past, of_table, row_key, tx_id, state, account, nonce,
                 row_json)
             VALUES (?1, ?2, ?3, ?4, ?5, ?6, ?7, ?8)",
        )?
        .execute(params![
            row.fork.cast_signed(),
            row.table,
            row.key,
            row.tx_id.as_ref().map(TxId::as_str),
            row.state.map(SubmissionState::as_str),
            account,
            nonce.map(Wide),
            row.row.as_ref().map(ToString::to_string),
        ])?;
    }
    let writer = Writer { all, told: &|_| {} };
    writer.page(&shown.page)?;
    for (id, lifted) in &quarantined.lifted {
        all.execute(
            "UPDATE bans SET lifted_at = ?2 WHERE id = ?1",
            params![id.cast_signed(), lifted.map(Utc)],
        )?;
    }
    all.execute(
        "DELETE FROM projected_entries WHERE revision > ?1",
        params![Wide(fork.parted_at)],
    )
    .map(drop)
}

fn place(row: &Row<'_>) -> rusqlite::Result<Option<(String, u64)>> {
    let account: Option<String> = row.get("account")?;
    Ok(account.zip(query::wide(row, "nonce")?))
}

pub(super) fn losses(connection: &Connection) -> Result<Losses, AuditError> {
    let forks = "SELECT * FROM lost_pasts ORDER BY id";
    let rows = "SELECT * FROM lost_rows ORDER BY id";
    Ok(Losses {
        forks: query::many(connection, forks, [], |row| {
            let (Utc(found_at_ms), Wide(parted_at)) = (row.get("found_at")?, row.get("parted_at")?);
            let Wide(reached) = row.get("reached")?;
            Ok(LostFork {
                id: id(row)?,
                found_at_ms,
                parted_at,
                reached,
            })
        })?,
        rows: query::many(connection, rows, [], |row| {
            let json: Option<String> = row.get("row_json")?;
            Ok(LostRow {
                fork: row.get::<_, i64>("past")?.cast_unsigned(),
                table: row.get("of_table")?,
                key: row.get("row_key")?,
                tx_id: query::maybe_named(row, "tx_id")?,
                state: query::maybe_named(row, "state")?,
                place: place(row)?,
                row: json.map(|json| query::json(&json)).transpose()?,
            })
        })?,
    })
}

//! Moves old rows to the archive tables in SQLite.

use rusqlite::{Connection, Transaction, params};

use super::write::immediate;
use super::{away, query};
use crate::archive::{
    Archived, Horizon, SUBMISSION_COLUMNS, VOTE_COLUMNS, old_submissions, old_votes, oldest,
};
use crate::error::AuditError;
use crate::sql::Utc;

pub(super) fn archivable(
    connection: &Connection,
    horizon: Horizon,
) -> Result<Archived, AuditError> {
    let count = |old: &str, before: u64| {
        let sql = format!("SELECT count(*) {old}");
        let count = connection.query_row(&sql, [Utc(before)], |row| row.get::<_, i64>(0));
        count.map(i64::cast_unsigned).map_err(away)
    };
    Ok(Archived {
        submissions: count(&old_submissions("?1"), horizon.confirmed_before_ms)?,
        votes: count(&old_votes("?1"), horizon.voted_before_ms)?,
    })
}

pub(super) fn archive(
    connection: &mut Connection,
    horizon: Horizon,
    limit: u32,
) -> Result<Archived, AuditError> {
    let all = immediate(connection)?;
    let submissions = moved(
        &all,
        ("blockchain_submissions", SUBMISSION_COLUMNS),
        &next_submissions(),
        (horizon.confirmed_before_ms, limit),
    )?;
    let votes = moved(
        &all,
        ("vote_history", VOTE_COLUMNS),
        &next_votes(),
        (horizon.voted_before_ms, limit),
    )?;
    all.commit().map_err(away)?;
    Ok(Archived { submissions, votes })
}

/// Selects the rows that go next, of at most ?2 transactions.
fn next(old: &str, time: &str) -> String {
    let tx_ids = oldest(old, time, "?2");
    format!("SELECT rowid {old} AND tx_id IN ({tx_ids})")
}

pub(super) fn next_submissions() -> String {
    next(&old_submissions("?1"), "confirmed_at")
}

pub(super) fn next_votes() -> String {
    next(&old_votes("?1"), "received_at")
}

/// Moves the rows of one table that are `next`.
fn moved(
    all: &Transaction<'_>,
    (table, columns): (&str, &str),
    next: &str,
    (before, limit): (u64, u32),
) -> Result<u64, AuditError> {
    let rows: Vec<i64> = query::many(all, next, params![Utc(before), limit], |row| row.get(0))?;
    // Move one row at a time, so that only rows that the archive accepted are deleted.
    let copy = format!(
        "INSERT INTO {table}_archive ({columns}) SELECT {columns} FROM {table} WHERE rowid = ?1
         ON CONFLICT DO NOTHING"
    );
    let mut copy = all.prepare(&copy).map_err(away)?;
    let delete = format!("DELETE FROM {table} WHERE rowid = ?1");
    let mut delete = all.prepare(&delete).map_err(away)?;
    let mut count = 0;
    for row in rows {
        if copy.execute([row]).map_err(away)? == 1 {
            count += delete.execute([row]).map_err(away)? as u64;
        }
    }
    Ok(count)
}

//! Reads rows from the audit tables in SQLite.

use rusqlite::{Connection, Params};

use super::away;
use crate::error::AuditError;
use crate::fork::{VIOLATIONS, is_lost};
use crate::mark::Mark;
use crate::page::{Needs, Page};
use crate::seal::Head;
use crate::sql::Wide;
use crate::sql::read::{self, Read, Row};
use crate::sql::select::{self, Query};

/// Loads the rows that a batch needs.
pub(super) fn page(connection: &Connection, needs: &Needs<'_>) -> Result<Page, AuditError> {
    let mut page = Page::new(head(connection)?);
    for row in fetch(connection, &select::reputations())? {
        page.members.load(row.peer_id, row);
    }
    let all = |table: &str| format!("SELECT * FROM {table} WHERE tx_id = ?1");
    let votes = all("vote_history");
    let decisions = all("decisions");
    let live = all("blockchain_submissions");
    let archive = all("blockchain_submissions_archive");
    let known = format!(
        "SELECT * FROM byzantine_violations WHERE tx_id = ?1 AND NOT {}",
        is_lost(VIOLATIONS)
    );
    for tx in needs.votes.iter().map(|tx_id| [tx_id]) {
        for vote in rows(connection, &votes, tx, read::vote)? {
            page.load_vote(vote);
        }
        for row in rows(connection, &known, tx, read::violation)? {
            page.note_violation(&row);
        }
    }
    for tx_id in &needs.decisions {
        for row in rows(connection, &decisions, [tx_id], read::decision)? {
            page.decisions.load(row.tx_id.clone(), row);
        }
    }
    for tx in needs.submissions.iter().map(|tx_id| [tx_id]) {
        for row in rows(connection, &live, tx, read::submission)? {
            page.submissions.load(row.tx_id.clone(), row);
        }
        for row in rows(connection, &archive, tx, read::submission)? {
            page.archive.load(row.tx_id.clone(), row);
        }
    }
    Ok(page)
}

/// The last violation, as the projection that wrote it says.
pub(super) fn head(connection: &Connection) -> Result<Head, AuditError> {
    let sql = "SELECT violations, violations_hash FROM audit_cursor";
    connection
        .query_row(sql, [], |row| {
            Ok(Head {
                id: row.get::<_, i64>(0)?.cast_unsigned(),
                hash: row.get(1)?,
            })
        })
        .map_err(away)
}

/// Where the projection stands.
pub(super) fn mark(connection: &Connection) -> Result<Mark, AuditError> {
    let sql = "SELECT past, revision, digest FROM audit_cursor";
    connection
        .query_row(sql, [], |row| {
            let Wide(revision) = row.get(1)?;
            Ok(Mark {
                fork: row.get::<_, i64>(0)?.cast_unsigned(),
                revision,
                digest: row.get(2)?,
            })
        })
        .map_err(away)
}

pub(super) fn fetch<T>(connection: &Connection, query: &Query<T>) -> Result<Vec<T>, AuditError> {
    let sql = query.statement.sqlite_sql();
    let params = query.statement.sqlite_params(0);
    rows(connection, &sql, params.as_slice(), query.read)
}

/// Like [`many`], but with a decoder that both backends share.
pub(super) fn rows<T>(
    connection: &Connection,
    sql: &str,
    params: impl Params,
    read: Read<T>,
) -> Result<Vec<T>, AuditError> {
    let decoded = many(connection, sql, params, |row| {
        Ok(read(&Row::of_sqlite(row)))
    })?;
    decoded.into_iter().collect()
}

pub(super) fn many<T>(
    connection: &Connection,
    sql: &str,
    params: impl Params,
    read: impl Fn(&rusqlite::Row<'_>) -> rusqlite::Result<T>,
) -> Result<Vec<T>, AuditError> {
    let mut statement = connection.prepare_cached(sql).map_err(away)?;
    let rows = statement.query_map(params, read).map_err(away)?;
    rows.collect::<rusqlite::Result<_>>().map_err(away)
}

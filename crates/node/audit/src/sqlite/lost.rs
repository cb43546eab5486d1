//! Quarantines the rows of a lost fork in SQLite, and reads quarantined rows.

use rusqlite::{Connection, Transaction};

use super::write::{execute, immediate};
use super::{away, query};
use crate::error::AuditError;
use crate::fork::{Divergence, Losses, LostFork};
use crate::page::Needs;
use crate::quarantine::{Shown, shortened, touched};
use crate::sql::{read, select, writes};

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
    let taken = query::fetch(&all, &select::forks_after(found.fork))?;
    let fork = divergence.fork(&taken, now_ms);
    let quarantined = shown.quarantine(divergence, &fork);
    let statements = writes::quarantine(divergence, &fork, &quarantined, &shown);
    execute(&all, &statements, &|_| {}).map_err(away)?;
    all.commit().map_err(away)?;
    Ok(fork)
}

/// The rows that may have to be quarantined.
fn shown(all: &Transaction<'_>, divergence: &Divergence) -> Result<Shown, AuditError> {
    let entries = query::fetch(all, &select::tx_ids_after(divergence.last.revision))?;
    let submissions = query::fetch(all, &select::submissions(None, i32::MAX as u32))?;
    let tx_ids = touched(divergence, &entries, submissions);
    let mut page = query::page(all, &Needs::all(&tx_ids))?;
    for tx_id in &tx_ids {
        let sql = "SELECT * FROM submission_keys WHERE tx_id = ?1";
        for row in query::rows(all, sql, [tx_id.as_str()], read::key)? {
            page.keys.load(tx_id.clone(), row);
        }
    }
    let first = query::fetch(all, &select::projected(divergence.last.revision, 1))?;
    Ok(Shown {
        shortened: shortened(&first, divergence),
        page,
        violations: query::fetch(all, &select::current_violations())?,
        bans: query::fetch(all, &select::current_bans())?,
        accusations: query::fetch(all, &select::current_accusations())?,
        tx_ids,
    })
}

pub(super) fn losses(connection: &Connection) -> Result<Losses, AuditError> {
    let forks = query::fetch(connection, &select::lost_forks())?;
    let rows = query::fetch(connection, &select::lost_rows())?;
    Ok(Losses { forks, rows })
}

//! Projects the replicated log into SQLite. Each call is one SQL transaction.

use std::sync::Arc;
use std::time::Duration;

use quorate_protocol::NodeId;
use quorate_protocol::wire::BoardEntry;
use rusqlite::{Connection, Transaction, TransactionBehavior, params};

use super::{away, is_constraint, query};
use crate::batch::Batch;
use crate::error::AuditError;
use crate::lineage::Lineage;
use crate::mark::Mark;
use crate::projected::{Keep, expect_none};
use crate::sql::{Statement, Utc, select, writes};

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
    entries: &[Arc<BoardEntry>],
    keep: Keep,
    told: &dyn Fn(ProjectionStage),
) -> Result<u64, AuditError> {
    let batch = Batch::new(from.revision, entries, lineage)?;
    let reached = batch.reached;
    let all = immediate(connection)?;
    let found = query::mark(&all)?;
    let digest = found.followed_by(from)?;
    let rows = batch.rows(digest, keep);
    let beyond = query::fetch(&all, &select::projected(from.revision, 1))?;
    expect_none(&beyond, from.revision)?;
    let mut page = query::page(&all, &batch.needs())?;
    batch.carry_out(&mut page)?;
    let mut statements = writes::page(&page, found.fork);
    statements.push(writes::projected(&rows));
    execute(&all, &statements, told).map_err(|error| match is_constraint(&error) {
        true => {
            let first = from.revision.saturating_add(1);
            AuditError::Contradiction(format!("revisions {first} to {reached}: {error}"))
        }
        false => away(error),
    })?;
    let digest = rows.last().map_or(digest, |last| Some(last.digest));
    let cursor = writes::cursor(found.fork, reached, digest, page.head);
    execute(&all, &[cursor], &|_| {}).map_err(away)?;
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

/// Runs the statements in order, each once for every row.
pub(super) fn execute(
    all: &Transaction<'_>,
    statements: &[Statement<'_>],
    told: &dyn Fn(ProjectionStage),
) -> rusqlite::Result<()> {
    let mut count = 0;
    for statement in statements.iter().filter(|it| it.rows > 0) {
        let mut prepared = all.prepare_cached(&statement.sqlite_sql())?;
        for row in 0..statement.rows {
            prepared.execute(statement.sqlite_params(row).as_slice())?;
            count += 1;
            told(ProjectionStage::Written(count));
        }
    }
    Ok(())
}

/// Runs statements in a transaction of their own.
pub(super) fn record(
    connection: &mut Connection,
    statements: &[Statement<'_>],
) -> Result<(), AuditError> {
    let all = immediate(connection)?;
    execute(&all, statements, &|_| {}).map_err(away)?;
    all.commit().map_err(away)
}

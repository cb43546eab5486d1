//! Projects the replicated log into PostgreSQL. Each batch is one SQL transaction, with one
//! statement for all rows written to a table.

use std::time::Duration;

use deadpool_postgres::{Client, GenericClient, Transaction};
use futures_util::future::join_all;
use tokio_postgres::types::ToSql;

use super::{away, is_constraint, query};
use crate::batch::Batch;
use crate::error::{AuditError, causes};
use crate::mark::Mark;
use crate::projected::{Keep, expect_none};
use crate::sql::{Statement, select, writes};

/// Writes what a batch means and the revision reached, in one transaction.
pub(super) async fn project(
    client: &mut Client,
    from: &Mark,
    batch: Batch,
    keep: Keep,
) -> Result<u64, AuditError> {
    let reached = batch.reached;
    let all = begin(client).await?;
    // Others who project wait here; then they find the cursor moved.
    let (found, head) = query::cursor(&all, true).await?;
    let digest = found.followed_by(from)?;
    let rows = batch.rows(digest, keep);
    lock(&all).await?;
    let beyond = query::fetch(&all, select::projected(from.revision, 1)).await?;
    expect_none(&beyond, from.revision)?;
    let mut page = query::page(&all, head, &batch.needs()).await?;
    batch.carry_out(&mut page)?;
    let mut statements = writes::page(&page, found.fork);
    statements.push(writes::projected(&rows));
    let written = execute(&all, &statements).await;
    written.map_err(|error| match is_constraint(&error) {
        true => {
            let (first, why) = (from.revision.saturating_add(1), causes(&error));
            AuditError::Contradiction(format!("revisions {first} to {reached}: {why}"))
        }
        false => away(error),
    })?;
    let digest = rows.last().map_or(digest, |last| Some(last.digest));
    let cursor = writes::cursor(found.fork, reached, digest, page.head);
    execute(&all, &[cursor]).await.map_err(away)?;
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

async fn run(all: &Transaction<'_>, sql: &str, params: &[&(dyn ToSql + Sync)]) -> Done {
    let statement = all.prepare_cached(sql).await?;
    all.execute(&statement, params).await.map(drop)
}

/// Runs the statements in order, in one round trip. A statement without rows is not sent.
///
/// All but the last must end within [`super::link::LIMIT`], or the kernel may close the connection.
pub(super) async fn execute(all: &Transaction<'_>, statements: &[Statement<'_>]) -> Done {
    let mut prepared = Vec::new();
    for statement in statements {
        let (sql, params) = match &statement.bulk {
            Some(_) if statement.rows == 0 => continue,
            Some(sql) => (sql, statement.arrays()),
            None => (&statement.sql, statement.postgres_params(0)),
        };
        prepared.push((all.prepare_cached(sql).await?, params));
    }
    // The client sends a prepared statement when its future is first polled, which happens in order.
    let sent = prepared.iter().map(|(it, params)| all.execute(it, params));
    let done = join_all(sent).await;
    // The statements after a failed one fail too, so only the first error names the cause.
    done.into_iter().try_for_each(|done| done.map(drop))
}

/// Writes to a table that has no schema version, and creates the table if it is missing.
pub(super) async fn record(
    client: &mut Client,
    table: &str,
    statements: &[Statement<'_>],
) -> Result<(), AuditError> {
    let all = client.transaction().await.map_err(away)?;
    super::schema::need_unversioned(&all, table).await?;
    execute(&all, statements).await.map_err(away)?;
    all.commit().await.map_err(away)
}

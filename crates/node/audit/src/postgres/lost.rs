//! Quarantines the rows of a lost fork in PostgreSQL, and reads quarantined rows.

use std::time::Duration;

use deadpool_postgres::{Client, GenericClient, Transaction};

use super::write::{self, begin};
use super::{away, link, query};
use crate::error::AuditError;
use crate::fork::{Divergence, Losses, LostFork};
use crate::page::Needs;
use crate::quarantine::{Shown, shortened, touched};
use crate::seal::Head;
use crate::sql::{read, select, writes};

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
    let taken = query::fetch(&all, select::forks_after(found.fork)).await?;
    let fork = divergence.fork(&taken, now_ms);
    let quarantined = shown.quarantine(divergence, &fork);
    let statements = writes::quarantine(divergence, &fork, &quarantined, &shown);
    // The server reads nothing while it runs a statement, and the kernel closes a connection whose
    // data has waited for `link::LIMIT`. These statements can take longer, so none is sent ahead.
    for statement in statements.chunks(1) {
        write::execute(&all, statement).await.map_err(away)?;
    }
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
    let entries = query::fetch(all, select::tx_ids_after(divergence.last.revision)).await?;
    let submissions = query::fetch(all, select::submissions(None, i32::MAX as u32)).await?;
    let tx_ids = touched(divergence, &entries, submissions);
    let needs = Needs::all(&tx_ids);
    let mut page = query::page(all, head, &needs).await?;
    let sql = "SELECT * FROM submission_keys WHERE tx_id = ANY($1)";
    for row in query::named(all, sql, &needs.submissions, read::key).await? {
        page.keys.load(row.tx_id.clone(), row);
    }
    let first = query::fetch(all, select::projected(divergence.last.revision, 1)).await?;
    Ok(Shown {
        shortened: shortened(&first, divergence),
        page,
        violations: query::fetch(all, select::current_violations()).await?,
        bans: query::fetch(all, select::current_bans()).await?,
        accusations: query::fetch(all, select::current_accusations()).await?,
        tx_ids,
    })
}

pub(super) async fn losses(client: &impl GenericClient) -> Result<Losses, AuditError> {
    let forks = query::fetch(client, select::lost_forks());
    let rows = query::fetch(client, select::lost_rows());
    let (forks, rows) = tokio::try_join!(forks, rows)?;
    Ok(Losses { forks, rows })
}

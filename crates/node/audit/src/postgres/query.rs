//! Reads rows from the audit tables in PostgreSQL.

use std::collections::BTreeSet;

use deadpool_postgres::GenericClient;
use tokio_postgres::types::ToSql;

use super::away;
use crate::error::AuditError;
use crate::fork::{VIOLATIONS, is_lost};
use crate::mark::Mark;
use crate::page::{Needs, Page};
use crate::seal::Head;
use crate::sql::read::{self, Read, Row};
use crate::sql::select::{self, Query};

/// Loads the rows that a batch needs.
pub(super) async fn page(
    client: &impl GenericClient,
    head: Head,
    needs: &Needs<'_>,
) -> Result<Page, AuditError> {
    let mut page = Page::new(head);
    for row in fetch(client, select::reputations()).await? {
        page.members.load(row.peer_id, row);
    }
    let of = |table: &str| format!("SELECT * FROM {table} WHERE tx_id = ANY($1)");
    let votes = of("vote_history");
    let violations = format!(
        "SELECT * FROM byzantine_violations WHERE tx_id = ANY($1) AND NOT {}",
        is_lost(VIOLATIONS)
    );
    let (decisions, live) = (of("decisions"), of("blockchain_submissions"));
    let archive = of("blockchain_submissions_archive");
    // All five are on their way at once.
    let (votes, violations, decisions, live, archive) = tokio::try_join!(
        named(client, &votes, &needs.votes, read::vote),
        named(client, &violations, &needs.votes, read::violation),
        named(client, &decisions, &needs.decisions, read::decision),
        named(client, &live, &needs.submissions, read::submission),
        named(client, &archive, &needs.submissions, read::submission),
    )?;
    votes.into_iter().for_each(|row| page.load_vote(row));
    for row in violations {
        page.note_violation(&row);
    }
    for row in decisions {
        page.decisions.load(row.tx_id.clone(), row);
    }
    for row in live {
        page.submissions.load(row.tx_id.clone(), row);
    }
    for row in archive {
        page.archive.load(row.tx_id.clone(), row);
    }
    Ok(page)
}

/// Runs a query whose parameter is a list of transactions, unless that list is empty.
pub(super) async fn named<T>(
    client: &impl GenericClient,
    sql: &str,
    tx_ids: &BTreeSet<&str>,
    read: Read<T>,
) -> Result<Vec<T>, AuditError> {
    match tx_ids.is_empty() {
        true => Ok(Vec::new()),
        false => many(client, sql, &[&Vec::from_iter(tx_ids)], read).await,
    }
}

/// Whether the server takes writes: a standby does not, nor does one that is set so.
pub(super) async fn takes_writes(client: &impl GenericClient) -> Result<(), AuditError> {
    let sql = "SELECT current_setting('transaction_read_only') = 'on'";
    let statement = client.prepare_cached(sql).await.map_err(away)?;
    let row = client.query_one(&statement, &[]).await.map_err(away)?;
    match row.get(0) {
        false => Ok(()),
        true => Err(AuditError::Unavailable(
            "the server is read-only: it is a standby, or default_transaction_read_only is on"
                .to_owned(),
        )),
    }
}

/// Where the projection stands, and the last violation; `lock` keeps other projections away
/// until the transaction ends.
pub(super) async fn cursor(
    client: &impl GenericClient,
    lock: bool,
) -> Result<(Mark, Head), AuditError> {
    let sql = match lock {
        false => "SELECT * FROM audit_cursor",
        true => "SELECT * FROM audit_cursor FOR UPDATE",
    };
    let rows = many(client, sql, &[], |row| {
        let mark = Mark {
            fork: row.count("past")?,
            revision: row.wide("revision")?,
            digest: row.maybe_fixed("digest")?,
        };
        let head = Head {
            id: row.count("violations")?,
            hash: row.fixed("violations_hash")?,
        };
        Ok((mark, head))
    });
    let only = rows.await?.pop();
    only.ok_or_else(|| AuditError::Corrupt("audit_cursor is empty".to_owned()))
}

pub(super) async fn fetch<T>(
    client: &impl GenericClient,
    query: Query<T>,
) -> Result<Vec<T>, AuditError> {
    let params = query.statement.postgres_params(0);
    many(client, &query.statement.sql, &params, query.read).await
}

pub(super) async fn many<T>(
    client: &impl GenericClient,
    sql: &str,
    params: &[&(dyn ToSql + Sync)],
    read: Read<T>,
) -> Result<Vec<T>, AuditError> {
    let statement = client.prepare_cached(sql).await.map_err(away)?;
    let rows = client.query(&statement, params).await.map_err(away)?;
    rows.iter().map(|row| read(&Row::Postgres(row))).collect()
}

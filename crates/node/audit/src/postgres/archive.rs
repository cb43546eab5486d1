//! Moves old rows to the archive tables in PostgreSQL.

use deadpool_postgres::{Client, GenericClient, Transaction};

use super::away;
use super::write::{begin, lock};
use crate::archive::{
    Archived, Horizon, SUBMISSION_COLUMNS, VOTE_COLUMNS, old_submissions, old_votes, oldest,
};
use crate::error::AuditError;
use crate::sql::Utc;
use crate::sql::read::Row;

pub(super) async fn archivable(client: &Client, horizon: Horizon) -> Result<Archived, AuditError> {
    let count = async |old: &str, before: u64| {
        let sql = format!("SELECT count(*) {old}");
        let row = client.query_one(&sql, &[&Utc(before)]).await;
        row.map(|row| row.get::<_, i64>(0).cast_unsigned())
            .map_err(away)
    };
    Ok(Archived {
        submissions: count(&old_submissions("$1"), horizon.confirmed_before_ms).await?,
        votes: count(&old_votes("$1"), horizon.voted_before_ms).await?,
    })
}

pub(super) async fn archive(
    client: &mut Client,
    horizon: Horizon,
    limit: u32,
) -> Result<Archived, AuditError> {
    // Another node may archive the selected rows first. In that case, select again until no old
    // rows remain.
    loop {
        let all = begin(client).await?;
        let submissions = Old {
            table: "blockchain_submissions",
            key: "tx_id",
            columns: SUBMISSION_COLUMNS,
            old: old_submissions("$1"),
            time: "confirmed_at",
            before: Utc(horizon.confirmed_before_ms),
        };
        let votes = Old {
            table: "vote_history",
            key: "tx_id, node_id",
            columns: VOTE_COLUMNS,
            old: old_votes("$1"),
            time: "received_at",
            before: Utc(horizon.voted_before_ms),
        };
        let of_submissions = submissions.tx_ids(&all, limit).await?;
        let of_votes = votes.tx_ids(&all, limit).await?;
        // Wait for other writers. The move then checks again that each row is old.
        super::query::cursor(&all, true).await?;
        lock(&all).await?;
        let archived = Archived {
            submissions: submissions.moved(&all, &of_submissions).await?,
            votes: votes.moved(&all, &of_votes).await?,
        };
        all.commit().await.map_err(away)?;
        if of_submissions.is_empty() && of_votes.is_empty() || archived != Archived::default() {
            return Ok(archived);
        }
    }
}

/// What is old of one table.
struct Old {
    table: &'static str,
    /// Its primary key.
    key: &'static str,
    columns: &'static str,
    /// By $1, which is `before`.
    old: String,
    /// The column that tells its age.
    time: &'static str,
    before: Utc,
}

impl Old {
    /// At most `limit` transactions that have such rows.
    async fn tx_ids(&self, all: &Transaction<'_>, limit: u32) -> Result<Vec<String>, AuditError> {
        let sql = oldest(&self.old, self.time, "$2");
        let rows = all.query(&sql, &[&self.before, &i64::from(limit)]).await;
        let rows = rows.map_err(away)?;
        rows.iter()
            .map(|row| Row::Postgres(row).get("tx_id"))
            .collect()
    }

    /// Moves the rows and returns their number. Only rows that the archive accepted are deleted.
    async fn moved(&self, all: &Transaction<'_>, tx_ids: &[String]) -> Result<u64, AuditError> {
        let Self {
            table,
            key,
            columns,
            old,
            before,
            ..
        } = self;
        let sql = format!(
            "WITH taken AS (
                 INSERT INTO {table}_archive ({columns})
                 SELECT {columns} {old} AND tx_id = ANY($2)
                 ON CONFLICT DO NOTHING RETURNING {key})
             DELETE FROM {table} WHERE ({key}) IN (SELECT {key} FROM taken)"
        );
        all.execute(&sql, &[before, &tx_ids]).await.map_err(away)
    }
}

//! Stores the search index in `log.db`: one narrow row for each payment, in the order of time.
//!
//! Every search needs the exact number and sums of its matches, so it scans all rows of its period.
//! Rows have addresses and smallest units, because names and decimals change with the address book.

use quorate_protocol::TxId;
use quorate_protocol::wire::SearchPaymentsRequest;
use rusqlite::{Connection, params};

use super::Replica;
use crate::record::journal::{JournalError, column};

/// `search` is valid only while `searchable` has its one row, which is a [`Progress`].
pub(super) const TABLES: &str = "
CREATE TABLE search (time_ms INTEGER, tx_id TEXT, tag INTEGER, stage INTEGER, expires_ms INTEGER, requested_by TEXT, words TEXT, movements TEXT, PRIMARY KEY (time_ms, tx_id DESC, tag DESC)) WITHOUT ROWID;
CREATE INDEX search_named ON search (tx_id);
CREATE TABLE searchable (id INTEGER PRIMARY KEY CHECK (id = 1), after INTEGER, until INTEGER, seen INTEGER, digest BLOB);";

/// How much of the replicated log the index covers.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub(crate) struct Progress {
    /// The ids that have changed after this revision are indexed, up to the revision `until`.
    pub(crate) after: u64,
    pub(crate) until: u64,
    /// The latest revision of which any row knows, and the log's digest there, which reveals a fork.
    pub(crate) seen: u64,
    pub(crate) digest: Option<[u8; 32]>,
}

/// What the index has about one payment, apart from its run.
pub(crate) struct Indexed<Text> {
    pub(crate) time_ms: u64,
    pub(crate) tx_id: Text,
    /// Tells the payments of one id apart.
    pub(crate) tag: i64,
    pub(crate) stage: i32,
    /// The id and the memo, with their letter case folded.
    pub(crate) words: Text,
    pub(crate) movements: Text,
}

impl Replica {
    pub(crate) fn search_progress(&self) -> Option<Progress> {
        let mut found = self.select("SELECT * FROM searchable", [], |row| {
            let revision = |at| row.get::<usize, _>(at).map(i64::cast_unsigned);
            Ok(Progress {
                after: revision(1)?,
                until: revision(2)?,
                seen: revision(3)?,
                digest: row.get(4)?,
            })
        });
        found.pop()
    }

    /// Replaces the rows of some ids, or else all rows. Each row comes with its expiry and trustee.
    pub(crate) fn index(
        &self,
        ids: Option<&[TxId]>,
        rows: Vec<(Indexed<String>, (u64, String))>,
        progress: Progress,
    ) -> Result<(), JournalError> {
        let mut connection = self.connection.lock();
        let all = connection.transaction()?;
        if ids.is_none() {
            all.execute("DELETE FROM search", [])?;
        }
        for tx_id in ids.unwrap_or_default() {
            let mut delete = all.prepare_cached("DELETE FROM search WHERE tx_id = ?1")?;
            delete.execute([tx_id.as_str()])?;
        }
        for (it, (expires_ms, by)) in rows {
            let mut put = all.prepare_cached("REPLACE INTO search VALUES (?,?,?,?,?,?,?,?)")?;
            let [time, expiry] = [it.time_ms, expires_ms].map(column);
            let (id, words, movements) = (it.tx_id, it.words, it.movements);
            put.execute((time, id, it.tag, it.stage, expiry, by, words, movements))?;
        }
        let [after, until, seen] = [progress.after, progress.until, progress.seen].map(column);
        let sql = "REPLACE INTO searchable VALUES (1, ?, ?, ?, ?)";
        all.execute(sql, (after, until, seen, progress.digest))?;
        Ok(all.commit()?)
    }
}

/// Visits the rows of the wanted period, stage and run, newest first.
pub(crate) fn scan(
    connection: &Connection,
    wanted: &SearchPaymentsRequest,
    mut visit: impl FnMut(Indexed<&str>),
) -> Result<(), JournalError> {
    let mut select = connection.prepare(
        "SELECT time_ms, tx_id, tag, stage, words, movements FROM search
         WHERE time_ms BETWEEN ?1 AND ?2 AND (?3 = 0 OR stage = ?3)
           AND (?4 IS NULL OR expires_ms = ?4 AND requested_by = ?5)
         ORDER BY time_ms DESC, tx_id, tag",
    )?;
    let mut rows = select.query(params![
        column(wanted.from_ms),
        column(wanted.until_ms.wrapping_sub(1)),
        wanted.stage,
        wanted.run.as_ref().map(|it| column(it.expires_ms)),
        wanted.run.as_ref().map(|it| &it.requested_by),
    ])?;
    while let Some(row) = rows.next()? {
        let text = |at: usize| Ok::<_, rusqlite::Error>(row.get_ref(at)?.as_str()?);
        visit(Indexed {
            time_ms: row.get(0).map(i64::cast_unsigned)?,
            tx_id: text(1)?,
            tag: row.get(2)?,
            stage: row.get(3)?,
            words: text(4)?,
            movements: text(5)?,
        });
    }
    Ok(())
}

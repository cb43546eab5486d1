//! Opens and migrates the SQLite file of the embedded log, and reads and writes its tables.

use std::cell::Cell;
use std::path::Path;
use std::thread;
use std::time::{Duration, Instant};

use prost::Message;
use quorate_engine::Written;
use quorate_protocol::ClusterId;
use quorate_protocol::wire::{BoardEntry, BoardOp};
use quorate_sqlite::{Durability, while_busy};
use rusqlite::{
    Connection, ErrorCode, OptionalExtension, Transaction, TransactionBehavior, params,
};

use super::Options;
use crate::api::StoreError;

/// The newest schema that this program knows, and the one it makes.
pub(super) const SCHEMA_VERSION: u64 = 2;

/// The most bytes in one answer, so that a reader far behind gets the log in pieces; a
/// single larger segment is still given.
const MAX_ANSWER_LEN: usize = 4 * 1024 * 1024;

const META: &str = "
    CREATE TABLE meta (key TEXT PRIMARY KEY, value BLOB NOT NULL) STRICT, WITHOUT ROWID;
";

const SEGMENTS: &str = "
    CREATE TABLE segments (number INTEGER PRIMARY KEY, segment BLOB NOT NULL) STRICT;
";

/// Closes the legacy table, so that a process still running the earlier version cannot fork the
/// log.
const CLOSE_EARLIER: &str = "
    CREATE TRIGGER board_log_has_ended BEFORE INSERT ON board_log
    BEGIN SELECT RAISE(ABORT, 'the log goes on in segments: install the newer version of quorate on this node, too'); END;
";

/// A connection to a log's file.
#[derive(Debug)]
pub(super) struct LogFile {
    connection: Connection,
    /// It has segments; a file that is only looked at may be an earlier version's.
    has_segments: bool,
    /// An earlier version has begun it.
    has_earlier: bool,
    /// The log is known to have no gap up to this segment.
    whole: Cell<u64>,
}

impl LogFile {
    /// Opens the file, or makes it, and checks whose it is.
    pub(super) fn open(
        path: &Path,
        cluster_id: &ClusterId,
        options: Options,
    ) -> Result<Self, StoreError> {
        let mut connection = Connection::open(path)?;
        wait_when_busy(&mut connection, options.busy_wait)?;
        let mut file = Self {
            connection,
            has_segments: true,
            has_earlier: false,
            whole: Cell::new(0),
        };
        let is_busy = |it: &Result<(), StoreError>| matches!(it, Err(StoreError::Busy));
        let once = || file.prepare(cluster_id, options.only_looks);
        while_busy(options.busy_wait, Duration::from_millis(1), is_busy, once).map(|()| file)
    }

    fn prepare(&mut self, cluster_id: &ClusterId, only_looks: bool) -> Result<(), StoreError> {
        // Check the cluster ID first, so that another cluster's file is never modified.
        let is_new = self.is_new()?;
        let mut version = match is_new {
            true => 0,
            false => self.check(cluster_id)?,
        };
        Durability::Full.apply(&self.connection)?;
        let mode: String = self
            .connection
            .query_row("PRAGMA journal_mode", [], |row| row.get(0))?;
        if mode != "wal" {
            return Err(StoreError::Unavailable(format!(
                "this file system cannot share the log between processes (journal mode {mode})"
            )));
        }
        if is_new || (version < SCHEMA_VERSION && !only_looks) {
            self.make(cluster_id)?;
            version = self.check(cluster_id)?;
        }
        self.has_segments = version >= SCHEMA_VERSION;
        self.has_earlier = self.has_table("board_log")?;
        Ok(())
    }

    fn has_table(&self, name: &str) -> Result<bool, StoreError> {
        let sql = "SELECT count(*) FROM sqlite_schema WHERE type = 'table' AND name = ?1";
        let count: i64 = self.connection.query_row(sql, [name], |row| row.get(0))?;
        Ok(count > 0)
    }

    /// Whether there is nothing in the file yet.
    fn is_new(&self) -> Result<bool, StoreError> {
        let mut query = self
            .connection
            .prepare("SELECT count(*), ifnull(sum(name = 'meta'), 0) FROM sqlite_schema")?;
        match query.query_row([], |row| Ok((row.get(0)?, row.get(1)?)))? {
            (0_i64, _) => Ok(true),
            (_, 1_i64) => Ok(false),
            _ => {
                let what = "the file is a database, but not a Quorate log".into();
                Err(StoreError::Corrupt(what))
            }
        }
    }

    /// Makes the tables, or those that an earlier version's file lacks.
    fn make(&self, cluster_id: &ClusterId) -> Result<(), StoreError> {
        let transaction = self.begin()?;
        if self.is_new()? {
            transaction.execute_batch(META)?;
            let mut insert =
                transaction.prepare("INSERT INTO meta (key, value) VALUES (?1, ?2)")?;
            insert.execute(params!["cluster_id", &cluster_id.0[..]])?;
            insert.execute(params!["schema_version", 0_u64.to_be_bytes()])?;
        }
        // Another process may have been faster.
        if self.version()? < SCHEMA_VERSION {
            transaction.execute_batch(SEGMENTS)?;
            if self.has_table("board_log")? {
                transaction.execute_batch(CLOSE_EARLIER)?;
            }
            transaction.execute(
                "UPDATE meta SET value = ?1 WHERE key = 'schema_version'",
                [SCHEMA_VERSION.to_be_bytes()],
            )?;
        }
        transaction.commit()?;
        Ok(())
    }

    fn version(&self) -> Result<u64, StoreError> {
        <[u8; 8]>::try_from(&*self.meta("schema_version")?)
            .map(u64::from_be_bytes)
            .map_err(|_| StoreError::Corrupt("the schema version is not a valid number".into()))
    }

    /// Whether this program may use it; gives its version.
    fn check(&self, cluster_id: &ClusterId) -> Result<u64, StoreError> {
        let version = self.version()?;
        if version > SCHEMA_VERSION {
            return Err(StoreError::NewerSchema {
                found: version,
                known: SCHEMA_VERSION,
            });
        }
        let found = ClusterId::try_from(&*self.meta("cluster_id")?)
            .map_err(|e| StoreError::Corrupt(format!("the cluster id is invalid: {e}")))?;
        match found == *cluster_id {
            true => Ok(version),
            false => Err(StoreError::OtherCluster {
                found,
                expected: *cluster_id,
            }),
        }
    }

    fn meta(&self, key: &str) -> Result<Vec<u8>, StoreError> {
        let value = self
            .connection
            .query_row("SELECT value FROM meta WHERE key = ?1", [key], |row| {
                row.get(0)
            })
            .optional()?;
        value.ok_or_else(|| StoreError::Corrupt(format!("the meta table has no {key}")))
    }

    /// Begins to write: nobody else writes until the transaction ends. Without a
    /// commit it is rolled back.
    fn begin(&self) -> Result<Transaction<'_>, StoreError> {
        Ok(Transaction::new_unchecked(
            &self.connection,
            TransactionBehavior::Immediate,
        )?)
    }

    /// Brings about a disk's faults.
    #[cfg(test)]
    pub(super) fn set(&self, pragma: &str, value: i64) -> rusqlite::Result<()> {
        self.connection.pragma_update(None, pragma, value)
    }

    /// A number that changes when another connection commits.
    pub(super) fn changes(&self) -> Result<i64, StoreError> {
        let mut query = self.connection.prepare_cached("PRAGMA data_version")?;
        Ok(query.query_row([], |row| row.get(0))?)
    }

    /// The greatest number of a segment.
    pub(super) fn greatest(&self) -> Result<u64, StoreError> {
        self.end("SELECT ifnull(max(number), 0) FROM segments")
    }

    /// The least number of a segment.
    fn first(&self) -> Result<u64, StoreError> {
        self.end("SELECT ifnull(min(number), 0) FROM segments")
    }

    fn end(&self, sql: &str) -> Result<u64, StoreError> {
        if !self.has_segments {
            return Ok(0);
        }
        let mut query = self.connection.prepare_cached(sql)?;
        number(query.query_row([], |row| row.get(0))?)
    }

    /// See [`crate::LogStore::last`].
    pub(super) fn last(&self) -> Result<u64, StoreError> {
        // One view of the file, whatever others append or compact meanwhile.
        let _view = self.connection.unchecked_transaction()?;
        let last = self.greatest()?;
        let whole = self.whole.get().max(self.first()?).min(last);
        let sql = "SELECT count(*) FROM segments WHERE number > ?1";
        if last > whole {
            let count: i64 = self
                .connection
                .query_row(sql, [column(whole)], |r| r.get(0))?;
            if number(count)? < last - whole {
                let before_gap = "SELECT min(number) FROM segments AS there WHERE NOT EXISTS (
                    SELECT 1 FROM segments AS next WHERE next.number = there.number + 1
                )";
                return number(self.connection.query_row(before_gap, [], |r| r.get(0))?);
            }
        }
        self.whole.set(last);
        Ok(last)
    }

    /// See [`crate::LogStore::append`].
    pub(super) fn append(&self, at: u64, segment: &[u8]) -> Result<Written, StoreError> {
        let transaction = self.begin()?;
        let there = |at: u64| -> Result<bool, StoreError> {
            let sql = "SELECT count(*) FROM segments WHERE number = ?1";
            let mut query = transaction.prepare_cached(sql)?;
            Ok(query.query_row([column(at)], |row| row.get::<_, i64>(0))? > 0)
        };
        if there(at)? || at < self.first()? {
            return Ok(Written::Taken);
        }
        if at > 1 && !there(at - 1)? {
            drop(transaction);
            self.whole.set(0);
            return Ok(Written::Short { last: self.last()? });
        }
        transaction
            .prepare_cached("INSERT INTO segments VALUES (?1, ?2)")?
            .execute(params![column(at), segment])?;
        transaction.commit()?;
        Ok(Written::Here)
    }

    /// See [`crate::LogStore::put_back`].
    pub(super) fn put_back(&self, from: u64, segments: &[Vec<u8>]) -> Result<(), StoreError> {
        let transaction = self.begin()?;
        for (at, segment) in (from..).zip(segments) {
            transaction
                .prepare_cached("INSERT OR REPLACE INTO segments VALUES (?1, ?2)")?
                .execute(params![column(at), segment])?;
        }
        transaction.commit()?;
        Ok(())
    }

    /// See [`crate::LogStore::compact`].
    pub(super) fn compact(&self, first: u64) -> Result<(), StoreError> {
        let sql = "DELETE FROM segments WHERE number < ?1
                   AND EXISTS (SELECT 1 FROM segments WHERE number = ?1)";
        self.connection.execute(sql, [column(first)])?;
        Ok(())
    }

    /// See [`crate::LogStore::read`].
    pub(super) fn read(&self, from: u64) -> Result<Vec<Vec<u8>>, StoreError> {
        if !self.has_segments {
            return Ok(Vec::new());
        }
        let first = self.first()?;
        if from < first {
            return Err(StoreError::Compacted { first });
        }
        let sql = "SELECT number, segment FROM segments WHERE number >= ?1 ORDER BY number";
        let mut query = self.connection.prepare_cached(sql)?;
        let mut rows = query.query([column(from)])?;
        let (mut segments, mut len) = (Vec::new(), 0);
        while let Some(row) = rows.next()? {
            let segment: Vec<u8> = row.get(1)?;
            len += segment.len();
            let is_next = number(row.get(0)?)? == from + segments.len() as u64;
            if !is_next || (len > MAX_ANSWER_LEN && !segments.is_empty()) {
                break;
            }
            segments.push(segment);
        }
        Ok(segments)
    }

    /// Entries of the log that an earlier version kept here, after a revision.
    pub(super) fn earlier(&self, after: u64) -> Result<Vec<BoardEntry>, StoreError> {
        if !self.has_earlier {
            return Ok(Vec::new());
        }
        let mut query = self.connection.prepare_cached(
            "SELECT revision, time_ms, op FROM board_log WHERE revision > ?1 ORDER BY revision",
        )?;
        let mut rows = query.query([column(after)])?;
        let (mut entries, mut len) = (Vec::new(), 0);
        while let Some(row) = rows.next()? {
            let op = row.get_ref(2)?.as_blob()?;
            len += op.len();
            if len > MAX_ANSWER_LEN && !entries.is_empty() {
                break;
            }
            let op = BoardOp::decode(op)
                .map_err(|e| StoreError::Corrupt(format!("an entry cannot be decoded: {e}")))?;
            entries.push(BoardEntry {
                revision: number(row.get(0)?)?,
                time_ms: number(row.get(1)?)?,
                op: Some(op),
                events: Vec::new(),
            });
        }
        Ok(entries)
    }
}

fn column(number: u64) -> i64 {
    i64::try_from(number).unwrap_or(i64::MAX)
}

fn number(column: i64) -> Result<u64, StoreError> {
    u64::try_from(column).map_err(|_| StoreError::Corrupt(format!("{column} is negative")))
}

/// Waits for a lock in short naps: commits take a fraction of a millisecond, and
/// SQLite's own handler soon sleeps for tens of them.
fn wait_when_busy(connection: &mut Connection, wait: Duration) -> Result<(), StoreError> {
    let mut since = Instant::now();
    connection.busy_handler(Some(move |times: i32| {
        if times == 0 {
            since = Instant::now();
        }
        if since.elapsed() >= wait {
            return false;
        }
        thread::sleep(Duration::from_micros(100 << (times / 32).clamp(0, 4)));
        true
    }))?;
    Ok(())
}

impl From<rusqlite::Error> for StoreError {
    fn from(error: rusqlite::Error) -> Self {
        quorate_sqlite::failed_writes::note(quorate_files::BOARD.name, &error);
        let Some(code) = error.sqlite_error_code() else {
            // What remains are rows that do not hold what they should.
            return Self::Corrupt(error.to_string());
        };
        match code {
            ErrorCode::DatabaseBusy | ErrorCode::DatabaseLocked => Self::Busy,
            ErrorCode::DiskFull => Self::Full,
            ErrorCode::ReadOnly => Self::ReadOnly(error.to_string()),
            ErrorCode::DatabaseCorrupt | ErrorCode::NotADatabase => {
                Self::Corrupt(error.to_string())
            }
            _ => Self::Unavailable(error.to_string()),
        }
    }
}

impl From<rusqlite::types::FromSqlError> for StoreError {
    fn from(error: rusqlite::types::FromSqlError) -> Self {
        Self::Corrupt(error.to_string())
    }
}

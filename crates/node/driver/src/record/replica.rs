//! Manages `log.db`, a file in the data directory with every entry that this node has
//! applied. Watchers, the audit projector and operators read it.
//!
//! The replicated log itself is in the journal, as segments. For entries from versions
//! before segments, however, this file is the only copy apart from the store.
//!
//! The file also holds the snapshots and the payments' [`details`]. Writes do not wait for the disk, because entries
//! that a crash loses are derived again.

mod copy;
pub mod details;
pub mod history;
mod pages;
pub mod search;
mod snapshots;
mod writer;

use std::collections::BTreeSet;
use std::error::Error as _;
use std::path::{Path, PathBuf};
use std::sync::{Arc, OnceLock};

use parking_lot::Mutex;
use prost::Message as _;
use quorate_protocol::payment::PaymentFormat;
use quorate_protocol::wire::{BoardEntry, BoardOp};
use quorate_protocol::{TxId, log};
use quorate_sqlite::{BUSY_WAIT, Durability};
use rusqlite::config::DbConfig;
use rusqlite::{Connection, OptionalExtension as _, Params, Row, params};
use tokio::sync::{Notify, watch};

use crate::record::journal::{JournalError, column, from_sql, to_sql};
pub use copy::ReplicaCopy;
pub(crate) use writer::keep;

/// The version of the tables.
const SCHEMA: i64 = 11;

/// Revisions that share a row of `mentions`: a ballot has about three rows, not one an entry.
const BLOCK: u64 = 1024;

/// The size of SQLite's pages, and the size at which its write-ahead log is moved into the file.
const PAGE_BYTES: u32 = 16 << 10;
const WAL_BYTES: u32 = 8 << 20;

/// Entries read or written at once.
const CHUNK: usize = 1024;

/// What leads to each version from the one before. `pages` holds all entries with their events.
/// `begins` says after which entry the segments go on, and `entries` holds the operations up to
/// there, which no segment gives. `mentions` says in which blocks of revisions a transaction has
/// events.
const STEPS: [&str; 11] = [
    "CREATE TABLE entries (revision INTEGER PRIMARY KEY, time_ms INTEGER NOT NULL, op BLOB NOT NULL);
     CREATE TABLE given_up (at_ms INTEGER NOT NULL, revision INTEGER NOT NULL, time_ms INTEGER NOT NULL, op BLOB NOT NULL);",
    "ALTER TABLE entries ADD COLUMN events BLOB;
     CREATE INDEX entries_bare ON entries (revision) WHERE events IS NULL;",
    "CREATE TABLE begins (id INTEGER PRIMARY KEY CHECK (id = 1), revision INTEGER NOT NULL);
     DROP INDEX entries_bare;
     ALTER TABLE entries ADD COLUMN digest BLOB;
     CREATE TABLE opened (tx_id TEXT PRIMARY KEY, revision INTEGER NOT NULL) WITHOUT ROWID;
     CREATE TABLE snapshot (id INTEGER PRIMARY KEY CHECK (id = 1), state BLOB NOT NULL);
     CREATE TABLE ballots (tx_id TEXT PRIMARY KEY, state INTEGER NOT NULL, opened_ms INTEGER, alarm_ms INTEGER, ballot BLOB);
     CREATE INDEX ballots_due ON ballots (alarm_ms) WHERE alarm_ms IS NOT NULL;
     CREATE INDEX ballots_listed ON ballots (state, opened_ms, tx_id DESC) WHERE opened_ms IS NOT NULL;
     CREATE TABLE nonces (nonce INTEGER PRIMARY KEY, tx_id TEXT NOT NULL);",
    // Without its snapshot a node derives all entries anew, and so fills the table.
    "DROP TABLE opened;
     CREATE TABLE mentions (tx_id TEXT, block INTEGER, PRIMARY KEY (tx_id, block)) WITHOUT ROWID;
     DELETE FROM snapshot;",
    "CREATE TABLE pages (number INTEGER PRIMARY KEY, page BLOB NOT NULL);
     DELETE FROM snapshot;",
    // See the module `history`.
    "CREATE TABLE closed (revision INTEGER PRIMARY KEY, tx_id TEXT NOT NULL, listed_ms INTEGER, request BLOB NOT NULL);
     CREATE INDEX closed_named ON closed (tx_id);
     CREATE INDEX closed_listed ON closed (listed_ms, tx_id DESC) WHERE listed_ms IS NOT NULL;
     CREATE TABLE calls (call BLOB, tx_id TEXT, PRIMARY KEY (call, tx_id)) WITHOUT ROWID;
     DELETE FROM snapshot;",
    "DROP TABLE calls;
     CREATE TABLE decided (key BLOB, revision INTEGER, tx_id TEXT NOT NULL, PRIMARY KEY (key, revision)) WITHOUT ROWID;
     DELETE FROM snapshot;",
    // This made the first search index, which a later step replaces.
    "",
    // No table changes, but earlier versions would misread the shortened digests in `pages`.
    "",
    search::TABLES,
    details::TABLES,
];

/// An entry, and the digest of the log up to it.
pub(crate) type Marked = (Arc<BoardEntry>, [u8; 32]);

/// The open `log.db` of a node.
pub struct Replica {
    connection: Mutex<Connection>,
    reader: Mutex<Connection>,
    path: PathBuf,
    failure: OnceLock<String>,
    /// Decodes decided values for the search for duplicates.
    format: Option<Arc<dyn PaymentFormat>>,
    /// Up to this revision there is every entry, with its events.
    whole: watch::Sender<u64>,
    /// Signals that a task waits for entries to be written.
    awaited: Notify,
}

impl Replica {
    /// Opens the file in a data directory whose journal is held open, and makes it if
    /// there is none.
    pub fn open(
        data_dir: &Path,
        format: Option<Arc<dyn PaymentFormat>>,
    ) -> Result<Self, JournalError> {
        let path = data_dir.join(quorate_files::REPLICA);
        Self::open_file(&path, format).map_err(|error| match error {
            // The file is not to blame, so nobody should be told to move it away.
            error if error.is_want_of_room() => error,
            JournalError::Sql(_) | JournalError::Corrupt(_) => JournalError::Replica {
                path,
                reason: error
                    .source()
                    .map_or(error.to_string(), ToString::to_string),
            },
            error => error,
        })
    }

    fn open_file(
        path: &Path,
        format: Option<Arc<dyn PaymentFormat>>,
    ) -> Result<Self, JournalError> {
        // Each page costs system calls, and most rows are large. An older file keeps its page size.
        let durability = Durability::Replaceable {
            page_bytes: PAGE_BYTES,
        };
        let mut connection = quorate_sqlite::open(path, durability, BUSY_WAIT)?;
        quorate_sqlite::checkpoint_at(&connection, WAL_BYTES)?;
        connection.pragma_update(None, "trusted_schema", false)?;
        let transaction = connection.transaction()?;
        let version: i64 = transaction.pragma_query_value(None, "user_version", |r| r.get(0))?;
        if version > SCHEMA {
            return Err(JournalError::NewerSchema(version));
        }
        let done = usize::try_from(version).unwrap_or(0);
        for step in STEPS.iter().skip(done) {
            transaction.execute_batch(step)?;
        }
        transaction.pragma_update(None, "user_version", SCHEMA)?;
        transaction.commit()?;
        let reader = Connection::open(path)?;
        // Else SQLite plans a statement anew for each value that is bound to it.
        reader.set_db_config(DbConfig::SQLITE_DBCONFIG_ENABLE_QPSG, true)?;
        Ok(Self {
            format,
            connection: Mutex::new(connection),
            reader: Mutex::new(reader),
            path: path.to_owned(),
            whole: watch::Sender::new(0),
            awaited: Notify::new(),
            failure: OnceLock::new(),
        })
    }

    /// Reads a few rows by key, without waiting for the writer. A failure is fatal and is
    /// reported through [`Replica::failure`].
    fn select<T>(
        &self,
        sql: &str,
        params: impl Params,
        read: impl FnMut(&Row<'_>) -> rusqlite::Result<T>,
    ) -> Vec<T> {
        let reader = self.reader.lock();
        let select = reader.prepare_cached(sql);
        let rows = select.and_then(|mut select| select.query_map(params, read)?.collect());
        rows.unwrap_or_else(|error| {
            self.failure.get_or_init(|| error.to_string());
            Vec::new()
        })
    }

    /// The first read error, if there was one. An empty result may then have been wrong, so the
    /// node must stop before it acts on that result.
    pub fn failure(&self) -> Option<JournalError> {
        let reason = self.failure.get()?.clone();
        Some(JournalError::Replica {
            path: self.path.clone(),
            reason,
        })
    }

    /// The digest of the log up to an entry that is kept.
    pub(crate) fn digest(&self, revision: u64) -> Option<[u8; 32]> {
        let reader = self.reader.lock();
        pages::digest(&reader, revision).unwrap_or_else(|error| {
            self.failure.get_or_init(|| error.to_string());
            None
        })
    }

    /// Skips the kept entries after a revision that have no event of a transaction, but for
    /// part of a block; gives the revision to read on after.
    pub(crate) fn skip_others(&self, tx_id: &TxId, after: u64) -> u64 {
        // Before the question: the answer then covers all up to here.
        let whole = self.whole();
        if after >= whole {
            return after;
        }
        let sql = "SELECT block FROM mentions WHERE tx_id = ?1 AND block >= ?2
                   ORDER BY block LIMIT 1";
        let from = params![tx_id.as_str(), column(after / BLOCK)];
        let block: Option<i64> = self.select(sql, from, |row| row.get(0)).pop();
        let next = block.map_or(whole, |block| block.cast_unsigned().saturating_mul(BLOCK));
        next.clamp(after, whole)
    }

    /// For reading much.
    pub fn copy(&self) -> ReplicaCopy {
        ReplicaCopy(self.path.clone())
    }

    /// Up to this revision there is every entry, with its events.
    pub(crate) fn whole(&self) -> u64 {
        *self.whole.borrow()
    }

    /// Waits until everything up to a revision is kept.
    pub async fn reaches(&self, revision: u64) {
        let mut whole = self.whole.subscribe();
        while *whole.borrow_and_update() < revision {
            self.awaited.notify_one();
            // The sender is this one's own.
            let _ = whole.changed().await;
        }
    }

    /// Keeps entries that follow, with their events and digests.
    pub(crate) fn keep(&self, entries: &[Marked]) -> Result<(), JournalError> {
        let mut connection = self.connection.lock();
        let whole = self.whole();
        let transaction = connection.transaction()?;
        {
            let entries = &entries[entries.partition_point(|(it, _)| it.revision <= whole)..];
            pages::put(&transaction, entries)?;
            let begins = begins(&transaction)?.unwrap_or(u64::MAX);
            // Earlier versions kept a row for every entry. Pages replace those that segments give.
            let last = entries.last().map_or(0, |(last, _)| last.revision);
            let sql = "DELETE FROM entries WHERE revision > ?1 AND revision <= ?2";
            transaction
                .prepare_cached(sql)?
                .execute([begins, last].map(column))?;
            let sql = "REPLACE INTO entries (revision, time_ms, op) VALUES (?1, ?2, ?3)";
            let mut insert = transaction.prepare_cached(sql)?;
            let mut mentions = BTreeSet::new();
            for (entry, _) in entries {
                if entry.revision <= begins {
                    let (revision, time_ms) = (to_sql(entry.revision)?, to_sql(entry.time_ms)?);
                    insert.execute(params![revision, time_ms, log::operation(entry)])?;
                }
                for event in &entry.events {
                    history::note(&transaction, self.format.as_deref(), event)?;
                }
                let block = column(entry.revision.saturating_sub(1) / BLOCK);
                let named = entry.events.iter().filter(|event| !event.tx_id.is_empty());
                mentions.extend(named.map(|event| (&event.tx_id, block)));
            }
            let sql = "INSERT OR IGNORE INTO mentions VALUES (?1, ?2)";
            let mut insert = transaction.prepare_cached(sql)?;
            for mention in mentions {
                insert.execute(mention)?;
            }
        }
        transaction.commit()?;
        if let Some((last, _)) = entries.last() {
            self.whole.send_replace(last.revision.max(whole));
        }
        Ok(())
    }

    /// After which entry the segments go on; none while that was never settled.
    pub(crate) fn begins(&self) -> Result<Option<u64>, JournalError> {
        begins(&self.connection.lock())
    }

    /// Like [`Self::begins`], without waiting for the writer.
    pub(crate) fn before_segments(&self) -> Option<u64> {
        let revisions = self.select("SELECT revision FROM begins", [], |row| row.get(0));
        revisions.into_iter().map(i64::cast_unsigned).next()
    }

    /// From now on the segments go on after this entry.
    pub(crate) fn begin_after(&self, revision: u64) -> Result<(), JournalError> {
        let connection = self.connection.lock();
        let sql = "INSERT OR REPLACE INTO begins VALUES (1, ?1)";
        connection.execute(sql, [to_sql(revision)?])?;
        Ok(())
    }

    /// The entries from before segments after a revision, without their events, at most `limit`.
    pub(crate) fn read(&self, after: u64, limit: usize) -> Result<Vec<BoardEntry>, JournalError> {
        read(&self.connection.lock(), after, limit)
    }

    /// Removes the entries after a revision, because the log has taken another branch. They are
    /// kept in the table `given_up` for operators.
    pub fn give_up_after(&self, revision: u64, at_ms: u64) -> Result<(), JournalError> {
        let mut connection = self.connection.lock();
        let transaction = connection.transaction()?;
        let after = to_sql(revision)?;
        transaction.execute(
            "INSERT INTO given_up SELECT ?1, revision, time_ms, op FROM entries WHERE revision > ?2",
            params![to_sql(at_ms)?, after],
        )?;
        let mut from = revision.max(begins(&transaction)?.unwrap_or(i64::MAX.cast_unsigned()));
        while let [entries @ .., last] = &pages::get(&transaction, from, CHUNK)?[..] {
            let mut insert =
                transaction.prepare_cached("INSERT INTO given_up VALUES (?1, ?2, ?3, ?4)")?;
            for entry in entries.iter().chain([last]) {
                let (revision, time_ms) = (column(entry.revision), column(entry.time_ms));
                insert.execute(params![
                    column(at_ms),
                    revision,
                    time_ms,
                    log::operation(entry)
                ])?;
            }
            from = last.revision;
        }
        pages::cut(&transaction, revision)?;
        // Their mentions may stay, because an extra one only causes a needless read of a block.
        transaction.execute("DELETE FROM entries WHERE revision > ?1", [after])?;
        transaction.execute("DELETE FROM closed WHERE revision > ?1", [after])?;
        transaction.execute("DELETE FROM searchable WHERE seen > ?1", [after])?;
        transaction.commit()?;
        self.whole
            .send_modify(|whole| *whole = revision.min(*whole));
        Ok(())
    }
}

fn begins(connection: &Connection) -> Result<Option<u64>, JournalError> {
    let begins = connection.query_row("SELECT revision FROM begins", [], |row| row.get(0));
    let begins = begins.optional()?;
    begins.map(|at| from_sql("revision", at)).transpose()
}

fn read(
    connection: &Connection,
    after: u64,
    limit: usize,
) -> Result<Vec<BoardEntry>, JournalError> {
    let mut select = connection.prepare_cached(
        "SELECT revision, time_ms, op FROM entries WHERE revision > ?1 ORDER BY revision LIMIT ?2",
    )?;
    let limit = i64::try_from(limit).unwrap_or(i64::MAX);
    let rows = select.query_map(params![to_sql(after)?, limit], |row| {
        Ok((row.get(0)?, row.get(1)?, row.get::<_, Vec<u8>>(2)?))
    })?;
    let entries = rows.map(|row| {
        let (revision, time_ms, op): (i64, i64, Vec<u8>) = row?;
        let op = BoardOp::decode(&*op)
            .map_err(|error| JournalError::Corrupt(format!("kept entry {revision}: {error}")));
        Ok(BoardEntry {
            revision: from_sql("revision", revision)?,
            time_ms: from_sql("time", time_ms)?,
            op: Some(op?),
            events: Vec::new(),
        })
    });
    entries.collect()
}

#[cfg(test)]
mod tests {
    use quorate_protocol::wire::board_op::Op;
    use quorate_protocol::wire::{BallotState, BoardEvent};

    use super::writer::TOGETHER;
    use super::*;
    use crate::record::feed::Feed;

    fn entry(revision: u64, tx_id: &str) -> Marked {
        let entry = Arc::new(BoardEntry {
            revision,
            time_ms: 10 * revision,
            op: Some(BoardOp {
                op: Some(Op::Advance(quorate_protocol::wire::AdvanceOp {
                    tx_id: tx_id.to_owned(),
                    to: BallotState::Collecting.into(),
                })),
            }),
            events: Vec::new(),
        });
        (entry, [0; 32])
    }

    fn some(revisions: std::ops::RangeInclusive<u64>) -> Vec<Marked> {
        revisions.map(|revision| entry(revision, "tx")).collect()
    }

    #[test]
    fn what_was_kept_is_there_after_a_restart() {
        let dir = tempfile::tempdir().unwrap();
        let kept = Replica::open(dir.path(), None).unwrap();
        assert_eq!(kept.begins().unwrap(), None);
        kept.keep(&some(1..=3)).unwrap();
        // What it has stays as it is.
        kept.keep(&[entry(3, "other"), entry(4, "tx")]).unwrap();
        kept.begin_after(2).unwrap();
        drop(kept);
        let kept = Replica::open(dir.path(), None).unwrap();
        assert_eq!(kept.begins().unwrap(), Some(2));
        let expected: Vec<_> = some(3..=4).iter().map(|e| (*e.0).clone()).collect();
        assert_eq!(kept.read(2, 3).unwrap(), expected);
    }

    #[tokio::test]
    async fn what_an_earlier_version_has_kept_gets_its_events() {
        let dir = tempfile::tempdir().unwrap();
        let file = Connection::open(dir.path().join("log.db")).unwrap();
        file.execute_batch(STEPS[0]).unwrap();
        file.pragma_update(None, "user_version", 1).unwrap();
        for (entry, _) in some(1..=5) {
            let row = params![
                entry.revision.cast_signed(),
                entry.time_ms.cast_signed(),
                log::operation(&entry)
            ];
            file.execute("INSERT INTO entries VALUES (?1, ?2, ?3)", row)
                .unwrap();
        }
        let copy = ReplicaCopy::in_dir(dir.path());
        assert_eq!(copy.begins().await, Ok(None));
        assert_eq!(copy.entries(0, 9).await.unwrap().len(), 5);
        let kept = Replica::open(dir.path(), None).unwrap();
        assert_eq!(kept.whole(), 0);
        assert!(copy.derived(0, 9).await.unwrap().is_empty());
        kept.keep(&some(1..=5)).unwrap();
        assert_eq!(copy.derived(0, 9).await.unwrap().len(), 5);
        kept.begin_after(5).unwrap();
        assert_eq!(copy.begins().await, Ok(Some(5)));
    }

    #[tokio::test]
    async fn entries_that_segments_give_are_kept_in_pages_alone() {
        let dir = tempfile::tempdir().unwrap();
        let kept = Replica::open(dir.path(), None).unwrap();
        kept.begin_after(2).unwrap();
        let mut all = some(1..=1_000);
        all.iter_mut()
            .for_each(|(entry, digest)| digest[0] = entry.revision as u8);
        // Portions of any size, across the ends of pages.
        for portion in [0..1, 1..255, 255..256, 256..700, 600..1_000] {
            kept.keep(&all[portion]).unwrap();
        }
        assert_eq!(kept.read(0, 9).unwrap().len(), 2);
        let entries: Vec<_> = all.iter().map(|(entry, _)| (**entry).clone()).collect();
        assert_eq!(kept.copy().derived(0, 2_000).await.unwrap(), entries);
        assert_eq!(
            kept.copy().derived(255, 2).await.unwrap(),
            entries[255..257]
        );
        assert_eq!(kept.digest(513), Some(all[512].1));
        assert_eq!((kept.digest(0), kept.digest(1_001)), (None, None));
        kept.give_up_after(300, 99).unwrap();
        assert_eq!(kept.copy().derived(0, 2_000).await.unwrap(), entries[..300]);
        let count = |row: &Row<'_>| row.get::<_, i64>(0);
        assert_eq!(
            kept.select("SELECT count(*) FROM given_up", [], count),
            [700]
        );
        kept.connection
            .lock()
            .execute("UPDATE pages SET page = substr(page, 1, 40)", [])
            .unwrap();
        assert!(kept.digest(1).is_none() && kept.failure().is_some());
    }

    #[tokio::test(start_paused = true)]
    async fn entries_are_written_at_once_only_if_somebody_waits() {
        let dir = tempfile::tempdir().unwrap();
        let kept = Arc::new(Replica::open(dir.path(), None).unwrap());
        let feed = Arc::new(Feed::new(
            quorate_protocol::ClusterId([7; 32]),
            kept.clone(),
        ));
        tokio::spawn(keep(feed.clone(), kept.clone()));
        let push = |revision| feed.push(vec![(*entry(revision, "tx").0).clone()]);
        let began = tokio::time::Instant::now();
        push(1);
        let mut whole = kept.whole.subscribe();
        whole.wait_for(|whole| *whole == 1).await.unwrap();
        assert_eq!(began.elapsed(), TOGETHER);
        push(2);
        kept.reaches(2).await;
        assert_eq!(began.elapsed(), TOGETHER);
    }

    #[test]
    fn blocks_without_a_transaction_are_skipped() {
        let dir = tempfile::tempdir().unwrap();
        let kept = Replica::open(dir.path(), None).unwrap();
        let whole = 5 * BLOCK + 7;
        let mut entries = some(1..=whole);
        // The last revision of one block, and the first of another.
        for revision in [2 * BLOCK, 3 * BLOCK + 1] {
            let entry = Arc::make_mut(&mut entries[revision as usize - 1].0);
            entry.events.push(BoardEvent {
                tx_id: "rare".into(),
                ..BoardEvent::default()
            });
        }
        kept.keep(&entries).unwrap();
        let rare = TxId::new("rare").unwrap();
        for (after, reads_after) in [
            (0, BLOCK),
            (2 * BLOCK - 1, 2 * BLOCK - 1),
            (2 * BLOCK, 3 * BLOCK),
            (4 * BLOCK, whole),
            (whole + 1, whole + 1),
        ] {
            assert_eq!(kept.skip_others(&rare, after), reads_after, "{after}");
        }
        assert_eq!(kept.skip_others(&TxId::new("none").unwrap(), 0), whole);
    }

    #[test]
    fn a_copy_without_mentions_loses_its_snapshot() {
        let dir = tempfile::tempdir().unwrap();
        let file = Connection::open(dir.path().join("log.db")).unwrap();
        file.execute_batch(&STEPS[..3].concat()).unwrap();
        let third = "INSERT INTO snapshot VALUES (1, x'00'); PRAGMA user_version = 3";
        file.execute_batch(third).unwrap();
        let kept = Replica::open(dir.path(), None).unwrap();
        let snapshots = kept.select("SELECT id FROM snapshot", [], |_| Ok(()));
        assert!(snapshots.is_empty() && kept.failure().is_none());
    }

    #[test]
    fn a_broken_copy_is_told_from_the_journal() {
        let dir = tempfile::tempdir().unwrap();
        std::fs::write(dir.path().join("log.db"), [7; 4096]).unwrap();
        let refused = Replica::open(dir.path(), None).err().unwrap().to_string();
        for words in ["log.db", "not a database", "Leave journal.db"] {
            assert!(refused.contains(words), "{refused}");
        }
    }

    #[test]
    fn what_is_given_up_is_put_aside_and_the_other_course_kept() {
        let dir = tempfile::tempdir().unwrap();
        let kept = Replica::open(dir.path(), None).unwrap();
        kept.keep(&some(1..=5)).unwrap();
        kept.give_up_after(3, 99).unwrap();
        assert_eq!(kept.whole(), 3);
        kept.keep(&[entry(4, "other")]).unwrap();
        assert_eq!(kept.read(3, 9).unwrap(), [(*entry(4, "other").0).clone()]);
        let quarantined: i64 = kept
            .connection
            .lock()
            .query_row("SELECT count(*) FROM given_up WHERE at_ms = 99", [], |r| {
                r.get(0)
            })
            .unwrap();
        assert_eq!(quarantined, 2);
    }
}

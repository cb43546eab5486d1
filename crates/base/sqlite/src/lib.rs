//! Opens the SQLite files of all stores, each with the [`Durability`] that it needs.
//!
//! This crate also sets how long a store waits for a lock, and every store passes its errors to
//! `failed_writes`. It must not know a store's tables.

pub mod failed_writes;

use std::path::Path;
use std::time::{Duration, Instant};

use rusqlite::{Connection, ErrorCode, Result};

/// How long a store usually waits while another connection has locked its file.
pub const BUSY_WAIT: Duration = Duration::from_secs(5);

/// Says when a commit reaches the disk. All but `Rollback` use a write-ahead log (WAL).
#[derive(Clone, Copy, Debug)]
pub enum Durability {
    /// A commit is on the disk when it returns.
    Full,
    /// Like `Full`, for a store whose rows need another page size than SQLite's 4 KiB.
    FullWithPages {
        /// The page size of a new file, which cannot change once the file has a WAL.
        page_bytes: u32,
    },
    /// A power failure can undo the latest commits, unless the store has synced the WAL itself.
    Deferred,
    /// Like `Deferred`, for data that can be fetched again. macOS does not flush the drive's cache.
    Replaceable {
        /// The page size of a new file, which cannot change once the file has a WAL.
        page_bytes: u32,
    },
    /// Commits are synced through SQLite's default rollback journal, so the store is a single file.
    Rollback,
}

impl Durability {
    /// Does the part of [`open`] that changes the file, for a store that must inspect it first.
    ///
    /// # Errors
    /// Fails if the file is locked, cannot be written, or is not a database.
    pub fn apply(self, db: &Connection) -> Result<()> {
        if let Self::FullWithPages { page_bytes } | Self::Replaceable { page_bytes } = self {
            db.pragma_update(None, "page_size", page_bytes)?;
        }
        // On macOS, only `fullfsync` gets the data out of the drive's cache.
        let (synchronous, fullfsync) = match self {
            Self::Full | Self::FullWithPages { .. } => ("FULL", true),
            Self::Deferred => ("NORMAL", true),
            Self::Replaceable { .. } => ("NORMAL", false),
            Self::Rollback => return db.pragma_update(None, "fullfsync", true),
        };
        db.pragma_update(None, "journal_mode", "WAL")?;
        db.pragma_update(None, "synchronous", synchronous)?;
        db.pragma_update(None, "fullfsync", fullfsync)
    }
}

/// Opens or creates a store's file. Each statement waits up to `busy_wait` for a lock.
///
/// # Errors
/// Fails if the file cannot be opened, and as [`Durability::apply`] does.
pub fn open(path: &Path, durability: Durability, busy_wait: Duration) -> Result<Connection> {
    let db = Connection::open(path)?;
    db.busy_timeout(busy_wait)?;
    durability.apply(&db).map(|()| db)
}

/// Opens a file that other processes may be opening at the same moment.
///
/// # Errors
/// Fails as [`open`] does, but reports a lock only after [`BUSY_WAIT`].
pub fn open_shared(path: &Path, durability: Durability) -> Result<Connection> {
    let once = || open(path, durability, BUSY_WAIT);
    while_busy(BUSY_WAIT, Duration::from_millis(10), is_busy, once)
}

/// Makes the connection move its WAL into the file at `wal_bytes`. SQLite counts that limit in
/// pages, and an older file can have smaller pages than a new one.
///
/// # Errors
/// Fails if SQLite refuses a pragma.
pub fn checkpoint_at(db: &Connection, wal_bytes: u32) -> Result<()> {
    let page_bytes: u32 = db.pragma_query_value(None, "page_size", |row| row.get(0))?;
    db.pragma_update(None, "wal_autocheckpoint", wal_bytes / page_bytes)
}

/// Whether a call failed because another connection has locked the file.
pub fn is_busy<T>(result: &Result<T>) -> bool {
    matches!(result, Err(it) if it.sqlite_error_code() == Some(ErrorCode::DatabaseBusy))
}

/// Repeats `work` for up to `wait`, and returns its last result. While another process switches to
/// a WAL or recovers the file, SQLite answers "busy" without waiting.
pub fn while_busy<T>(
    wait: Duration,
    pause: Duration,
    is_busy: fn(&T) -> bool,
    mut work: impl FnMut() -> T,
) -> T {
    let began = Instant::now();
    loop {
        match work() {
            result if is_busy(&result) && began.elapsed() < wait => std::thread::sleep(pause),
            result => return result,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_durability_sets_its_pragmas() {
        for (durability, mode, expected) in [
            (Durability::Full, "wal", [2, 1, 4096, 7]),
            (
                Durability::FullWithPages { page_bytes: 8192 },
                "wal",
                [2, 1, 8192, 7],
            ),
            (Durability::Deferred, "wal", [1, 1, 4096, 7]),
            (
                Durability::Replaceable { page_bytes: 8192 },
                "wal",
                [1, 0, 8192, 7],
            ),
            (Durability::Rollback, "delete", [2, 1, 4096, 7]),
        ] {
            let dir = tempfile::tempdir().unwrap();
            let db = open(
                &dir.path().join("a.db"),
                durability,
                Duration::from_millis(7),
            )
            .unwrap();
            let ask = |name| -> rusqlite::types::Value {
                db.pragma_query_value(None, name, |row| row.get(0)).unwrap()
            };
            assert_eq!(ask("journal_mode"), mode.to_owned().into());
            let found = ["synchronous", "fullfsync", "page_size", "busy_timeout"].map(ask);
            assert_eq!(
                found,
                expected.map(rusqlite::types::Value::Integer),
                "{durability:?}"
            );
        }
    }

    #[test]
    fn the_switch_to_a_wal_is_repeated_until_the_lock_or_the_wait_ends() {
        let dir = tempfile::tempdir().unwrap();
        let (path, zero) = (dir.path().join("a.db"), Duration::ZERO);
        let other = Connection::open(&path).unwrap();
        other.execute_batch("BEGIN EXCLUSIVE").unwrap();
        let once = || open(&path, Durability::Full, zero);
        assert!(is_busy(&while_busy(zero, zero, is_busy, once)));
        let mut other = Some(other);
        let unlocking = || once().inspect_err(|_| drop(other.take()));
        while_busy(Duration::MAX, zero, is_busy, unlocking).unwrap();
    }
}

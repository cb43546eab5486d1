//! Remembers who has begun each payment run, and what is known about its file, in a SQLite file that
//! the nodes of a trustee's accounts share.
//!
//! A run is the requests that one trustee has made with the same expiry. Both are signed, so all
//! trustees see the same runs without a new kind of statement. Each expiry goes to one caller only,
//! so that nobody can slip a payment into a colleague's run. Backups leave the file out, because
//! without it a run merely takes no further rows, and lacks what [`labels`] keeps.

pub mod labels;

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use prost::Message as _;
use quorate_node_common::shared::locks::{PATIENCE, SharedFile};
use quorate_node_common::shared::status::{ApiError, unavailable};
use quorate_protocol::wire::{RequestAct, UsedColumns};
use quorate_sqlite::Durability;
use rusqlite::{Connection, OptionalExtension as _, TransactionBehavior, params};
use tokio::sync::{Mutex, Semaphore};

use super::journal::column;

const TABLES: &str = "PRAGMA trusted_schema = 0;
CREATE TABLE IF NOT EXISTS run (expires_ms INTEGER PRIMARY KEY, maker TEXT NOT NULL);
CREATE TABLE IF NOT EXISTS column_choice (header BLOB PRIMARY KEY, columns TEXT NOT NULL);
CREATE TABLE IF NOT EXISTS used_columns (header BLOB, act INTEGER, used BLOB NOT NULL, PRIMARY KEY (header, act))";

/// Identifies a header, whatever its letter case and its spaces are.
fn header_key(headings: &[String]) -> Vec<u8> {
    let plain = |heading: &String| Vec::from_iter(heading.split_whitespace()).join(" ");
    let text = Vec::from_iter(headings.iter().map(plain)).join("\n");
    blake3::hash(text.to_lowercase().as_bytes())
        .as_bytes()
        .to_vec()
}

/// Who may add rows to each payment run, and what people have said about the runs.
pub struct Runs {
    path: PathBuf,
    /// The first request creates the file.
    file: SharedFile<Option<Connection>>,
    /// The places of the notes that wait to be stored.
    note_places: Arc<Semaphore>,
    /// Notes are stored one at a time, so that they cannot crowd out this trustee's requests.
    note_turn: Mutex<()>,
}

impl Runs {
    /// Uses the file in this directory, which is opened when it is first needed.
    pub fn new(dir: &Path) -> Self {
        Self {
            path: dir.join(quorate_files::RUNS),
            file: SharedFile::new(None),
            note_places: Arc::new(Semaphore::new(labels::MOST_WAITING_NOTES)),
            note_turn: Mutex::new(()),
        }
    }

    fn with<T>(&self, work: impl Fn(&Connection) -> rusqlite::Result<T>) -> Result<T, ApiError> {
        self.transaction(TransactionBehavior::Immediate, work)
    }

    /// Reads without creating the file, and without waiting for another account's writer.
    fn read<T: Default>(
        &self,
        work: impl Fn(&Connection) -> rusqlite::Result<T>,
    ) -> Result<T, ApiError> {
        match self.path.exists() {
            true => self.transaction(TransactionBehavior::Deferred, work),
            false => Ok(T::default()),
        }
    }

    fn transaction<T>(
        &self,
        behavior: TransactionBehavior,
        work: impl Fn(&Connection) -> rusqlite::Result<T>,
    ) -> Result<T, ApiError> {
        let result = self.file.run(PATIENCE, |slot| {
            let db = match slot {
                Some(db) => db,
                None => {
                    let db =
                        quorate_sqlite::open(&self.path, Durability::Deferred, Duration::ZERO)?;
                    db.execute_batch(TABLES)?;
                    db.execute_batch(labels::TABLES)?;
                    slot.insert(db)
                }
            };
            let db = db.transaction_with_behavior(behavior)?;
            let result = work(&db)?;
            db.commit().map(|()| result)
        });
        result.map_err(|error| {
            let why = format!(
                "nothing was done, because {} cannot be used: {error}. If it is damaged, an \
                 operator can stop this trustee's nodes and delete it",
                self.path.display()
            );
            unavailable("RUNS_UNAVAILABLE", why)
        })
    }

    /// The columns by which the trustee's people have last requested or approved a file with a header.
    pub fn used_columns(
        &self,
        headings: &[String],
        act: RequestAct,
    ) -> Result<Option<UsedColumns>, ApiError> {
        let sql = "SELECT used FROM used_columns WHERE header = ?1 AND act = ?2";
        let stored: Option<Vec<u8>> = self.read(|db| {
            let key = params![header_key(headings), i32::from(act)];
            db.query_row(sql, key, |row| row.get(0)).optional()
        })?;
        Ok(stored.and_then(|bytes| UsedColumns::decode(&*bytes).ok()))
    }

    /// Replaces those columns.
    pub fn save_used_columns(
        &self,
        headings: &[String],
        act: RequestAct,
        used: &UsedColumns,
    ) -> Result<(), ApiError> {
        let sql = "REPLACE INTO used_columns VALUES (?1, ?2, ?3)";
        let row = (header_key(headings), i32::from(act), used.encode_to_vec());
        self.with(|db| db.execute(sql, row.clone())).map(drop)
    }

    /// What a client has saved for a header without saying that it was used, as release 0.3.0 does.
    pub fn column_choice(&self, headings: &[String]) -> Result<Vec<String>, ApiError> {
        let sql = "SELECT columns FROM column_choice WHERE header = ?1";
        let stored: Option<String> = self.read(|db| {
            db.query_row(sql, [header_key(headings)], |row| row.get(0))
                .optional()
        })?;
        let columns = stored.iter().flat_map(|text| text.split(','));
        Ok(columns.map(str::to_owned).collect())
    }

    /// No name of a column may contain a comma.
    pub fn save_column_choice(
        &self,
        headings: &[String],
        columns: &[String],
    ) -> Result<(), ApiError> {
        let sql = "REPLACE INTO column_choice VALUES (?1, ?2)";
        self.with(|db| db.execute(sql, params![header_key(headings), columns.join(",")]))
            .map(drop)
    }

    /// Begins a run, and returns its expiry: the first from `wanted_ms` on that nobody has. `open` are
    /// the expiries of this node's open requests, which the file lacks after a restore.
    pub fn begin(
        &self,
        maker: &str,
        wanted_ms: u64,
        open: &BTreeSet<u64>,
        now_ms: u64,
    ) -> Result<u64, ApiError> {
        self.with(|db| {
            db.execute("DELETE FROM run WHERE expires_ms < ?1", [column(now_ms)])?;
            let mut insert = db.prepare_cached("INSERT OR IGNORE INTO run VALUES (?1, ?2)")?;
            let mut expires_ms = wanted_ms;
            while open.contains(&expires_ms)
                || insert.execute(params![column(expires_ms), maker])? == 0
            {
                expires_ms += 1;
            }
            Ok(expires_ms)
        })
    }

    /// Refuses a run that somebody else has begun, or nobody.
    pub fn check(&self, maker: &str, expires_ms: u64) -> Result<(), ApiError> {
        let sql = "SELECT 1 FROM run WHERE expires_ms = ?1 AND maker = ?2";
        match self.with(|db| db.prepare(sql)?.exists(params![column(expires_ms), maker]))? {
            true => Ok(()),
            false => Err(ApiError::NotPossible {
                reason: "NOT_YOUR_RUN",
                why: format!(
                    "nothing was requested, because this node knows no such payment run of {maker}. \
                     Request the rows as a new run"
                ),
            }),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_expiry_belongs_to_one_maker_on_all_accounts() {
        let (dir, none) = (tempfile::tempdir().unwrap(), BTreeSet::new());
        let [first, second] = [(); 2].map(|()| Runs::new(dir.path()));
        assert_eq!(first.begin("ada", 100, &none, 0).ok(), Some(100));
        assert_eq!(second.begin("bob", 100, &[101].into(), 0).ok(), Some(102));
        assert!(second.check("ada", 100).is_ok() && first.check("bob", 102).is_ok());
        for expires_ms in [100, 101, 103, u64::MAX] {
            assert!(second.check("bob", expires_ms).is_err());
        }
        assert!(first.begin("ada", 200, &none, 101).is_ok());
        assert!(
            first.check("ada", 100).is_err(),
            "an expired run is forgotten"
        );
    }
}

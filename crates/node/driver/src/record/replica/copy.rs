//! Reads `log.db` on connections of its own, for long reads and for commands that run without the
//! node.

use std::path::{Path, PathBuf};
use std::time::Duration;

use quorate_log::StoreError;
use quorate_protocol::wire::BoardEntry;
use rusqlite::{Connection, OpenFlags};

use super::{begins, pages, read};
use crate::record::journal::JournalError;

/// The first version in which segments follow the entries.
const WITH_SEGMENTS: i64 = 3;

/// How long a read waits while the file is locked.
const LOCKED: Duration = Duration::from_secs(1);

/// Read-only access to the `log.db` of a data directory, whether or not its node runs. A
/// missing file reads as empty.
#[derive(Debug)]
pub struct ReplicaCopy(pub(super) PathBuf);

impl ReplicaCopy {
    /// Reads the local replica in this directory.
    pub fn in_dir(data_dir: &Path) -> Self {
        Self(data_dir.join(quorate_files::REPLICA))
    }

    /// Runs a query on a blocking thread, with a connection that only reads.
    pub async fn read<T: Default + Send + 'static>(
        &self,
        read: impl FnOnce(&Connection) -> Result<T, JournalError> + Send + 'static,
    ) -> Result<T, StoreError> {
        let path = self.0.clone();
        let read = tokio::task::spawn_blocking(move || {
            if !path.exists() {
                return Ok(T::default());
            }
            // Only this thread has the connection, and its mutex would take a third of a search's time.
            let flags = OpenFlags::SQLITE_OPEN_READ_ONLY | OpenFlags::SQLITE_OPEN_NO_MUTEX;
            let connection = Connection::open_with_flags(path, flags)?;
            connection.busy_timeout(LOCKED)?;
            read(&connection)
        });
        let read = read.await.map_err(|error| error.to_string());
        let read = read.and_then(|read| read.map_err(|error| error.to_string()));
        read.map_err(|error| StoreError::Unavailable(format!("this node's log.db: {error}")))
    }

    /// After which entry the segments go on; none while no node of this version has
    /// settled that.
    pub async fn begins(&self) -> Result<Option<u64>, StoreError> {
        let is_older = |connection: &Connection| {
            let version: i64 = connection.pragma_query_value(None, "user_version", |r| r.get(0))?;
            Ok::<_, JournalError>(version < WITH_SEGMENTS)
        };
        let found = self.read(move |connection| match is_older(connection)? {
            true => Ok(None),
            false => begins(connection),
        });
        found.await
    }

    /// The entries after a revision, without their events, at most `limit`.
    pub async fn entries(&self, after: u64, limit: usize) -> Result<Vec<BoardEntry>, StoreError> {
        self.read(move |connection| read(connection, after, limit))
            .await
    }

    /// At most `limit` entries after a revision, with their events.
    pub(crate) async fn derived(
        &self,
        after: u64,
        limit: usize,
    ) -> Result<Vec<BoardEntry>, StoreError> {
        self.read(move |connection| pages::get(connection, after, limit))
            .await
    }
}

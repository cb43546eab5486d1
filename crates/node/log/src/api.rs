//! Defines [`LogStore`], the trait that every store of the replicated log implements, and its
//! errors.

use std::path::Path;
use std::sync::Arc;

use async_trait::async_trait;
use quorate_engine::Written;
use quorate_protocol::state::LogState;
use quorate_protocol::wire::BoardEntry;
use quorate_protocol::{ClusterId, Verifier};
use tokio::sync::watch;

/// Why a store could not be read, written or opened.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum StoreError {
    /// Another process held the store's lock for longer than this handle waits.
    #[error("the store is busy, because another process has locked it; try again")]
    Busy,
    /// No room to write.
    #[error("the disk is full: make room on it, and the store will resume automatically")]
    Full,
    /// The store may be read but not written.
    #[error("the store is read-only: {0}")]
    ReadOnly(String),
    /// It cannot be reached at the moment.
    #[error("the store is unavailable: {0}")]
    Unavailable(String),
    /// It belongs to another cluster.
    #[error("the store belongs to cluster {found}, not to {expected}: use another data directory")]
    OtherCluster {
        /// Whose it is.
        found: ClusterId,
        /// Whose it should be.
        expected: ClusterId,
    },
    /// A newer version of this program wrote it.
    #[error(
        "the store has schema version {found}, but this version of quorate supports only versions \
         up to {known}: upgrade quorate"
    )]
    NewerSchema {
        /// The store's.
        found: u64,
        /// The newest that this program knows.
        known: u64,
    },
    /// An earlier version of the software removed the log up to this revision from the store.
    #[error(
        "the log up to revision {0} is no longer in the store: copy log.db from another node's \
         data directory into this node's data directory, then restart this node"
    )]
    Left(u64),
    /// The requested segments were compacted away. The nodes still have their own copies.
    #[error("the store was compacted: it begins at segment {first}")]
    Compacted {
        /// The first segment that is there.
        first: u64,
    },
    /// The store holds data that no node could have written.
    #[error("the store is damaged: {0}")]
    Corrupt(String),
    /// The handle was closed, or gave up after a bug.
    #[error("the store was closed, or its thread failed: see the node's log output")]
    Closed,
}

impl StoreError {
    /// Whether trying again later may help.
    pub fn is_passing(&self) -> bool {
        matches!(
            self,
            Self::Busy | Self::Full | Self::ReadOnly(_) | Self::Unavailable(_)
        )
    }

    /// Says which file it was.
    pub(crate) fn in_file(self, path: &Path) -> Self {
        let named = |why: &str| format!("{}: {why}", path.display());
        match self {
            Self::ReadOnly(why) => Self::ReadOnly(named(&why)),
            Self::Unavailable(why) => Self::Unavailable(named(&why)),
            Self::Corrupt(why) => Self::Corrupt(named(&why)),
            error => error,
        }
    }
}

/// The status of one member of a replicated store, such as etcd.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct MemberStatus {
    /// Where it is, as the configuration names it.
    pub endpoint: String,
    /// A human-readable problem description. `None` if the member answers and has a leader.
    pub trouble: Option<String>,
    /// Bytes that it uses of its quota, as far as it tells.
    pub used_bytes: Option<u64>,
    /// Its quota in bytes, as far as it tells.
    pub quota_bytes: Option<u64>,
}

/// The state derived from a log so far, and its last entry.
pub struct Derived<'a> {
    /// The log.
    pub state: &'a LogState,
    /// The last entry that changed it.
    pub last: Option<&'a BoardEntry>,
    /// Checks statements.
    pub verifier: &'a dyn Verifier,
}

/// Stores the segments of the replicated log in one order. Segments are numbered from 1.
#[async_trait]
pub trait LogStore: Send + Sync + 'static {
    /// Writes a segment at `number`, if that number is free and the previous segment exists. Number
    /// 1 requires an empty store. After an error, the segment may or may not have been written.
    ///
    /// PBFT ignores `number`. It orders the segment's batch, and the caller finds the result by
    /// reading the log.
    ///
    /// # Errors
    /// [`StoreError`].
    async fn append(&self, number: u64, segment: Vec<u8>) -> Result<Written, StoreError>;

    /// Restores segments at consecutive numbers starting at `from`, overwriting existing segments.
    ///
    /// # Errors
    /// [`StoreError`]; repeating is safe.
    async fn put_back(&self, from: u64, segments: Vec<Vec<u8>>) -> Result<(), StoreError>;

    /// Deletes the segments before `first`, provided that segment `first` exists.
    ///
    /// # Errors
    /// [`StoreError`]; repeating is safe.
    async fn compact(&self, first: u64) -> Result<(), StoreError>;

    /// Returns segments starting at `from`, in order and without a gap. The result may be cut short
    /// to limit its size, but is empty only if there is no such segment.
    ///
    /// # Errors
    /// [`StoreError`]; [`StoreError::Compacted`] for a number before the first that is there.
    async fn read(&self, from: u64) -> Result<Vec<Vec<u8>>, StoreError>;

    /// Returns the number of the last segment, with a linearizable read, or 0 for an empty log. If
    /// the log has a gap, returns the last number before the gap. With PBFT, returns the last
    /// segment that this member knows to be committed, while it is in contact with a quorum.
    ///
    /// # Errors
    /// [`StoreError`].
    async fn last(&self) -> Result<u64, StoreError>;

    /// Wakes when there may be more segments, by other processes, too. The number is a hint,
    /// unlike [`LogStore::last`].
    fn watch(&self) -> watch::Receiver<u64>;

    /// Returns entries that follow `derived` from the legacy log format, which was used before
    /// segments existed. The result may be cut short, but is empty only at the end of that log.
    ///
    /// # Errors
    /// [`StoreError`], [`StoreError::Left`] among them.
    async fn earlier(&self, derived: Derived<'_>) -> Result<Vec<BoardEntry>, StoreError>;

    /// Writes informational keys for operators who inspect the store. A value of `None` deletes the
    /// key. Nodes never read these keys.
    ///
    /// # Errors
    /// [`StoreError`].
    async fn show(&self, _keys: Vec<(String, Option<String>)>) -> Result<(), StoreError> {
        Ok(())
    }

    /// The store's name as the configuration knows it.
    fn backend(&self) -> &'static str;

    /// How the store's members are, each asked by itself; none for a store that has no
    /// members. Returns within the time that the backend gives one request.
    async fn members(&self) -> Vec<MemberStatus> {
        Vec::new()
    }
}

#[async_trait]
impl<S: LogStore + ?Sized> LogStore for Arc<S> {
    async fn append(&self, number: u64, segment: Vec<u8>) -> Result<Written, StoreError> {
        (**self).append(number, segment).await
    }

    async fn put_back(&self, from: u64, segments: Vec<Vec<u8>>) -> Result<(), StoreError> {
        (**self).put_back(from, segments).await
    }

    async fn compact(&self, first: u64) -> Result<(), StoreError> {
        (**self).compact(first).await
    }

    async fn read(&self, from: u64) -> Result<Vec<Vec<u8>>, StoreError> {
        (**self).read(from).await
    }

    async fn last(&self) -> Result<u64, StoreError> {
        (**self).last().await
    }

    fn watch(&self) -> watch::Receiver<u64> {
        (**self).watch()
    }

    async fn earlier(&self, derived: Derived<'_>) -> Result<Vec<BoardEntry>, StoreError> {
        (**self).earlier(derived).await
    }

    async fn show(&self, keys: Vec<(String, Option<String>)>) -> Result<(), StoreError> {
        (**self).show(keys).await
    }

    fn backend(&self) -> &'static str {
        (**self).backend()
    }

    async fn members(&self) -> Vec<MemberStatus> {
        (**self).members().await
    }
}

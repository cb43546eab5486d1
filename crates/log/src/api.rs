//! What every store offers.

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
    /// Somebody else held the store for longer than this handle waits.
    #[error("the store is busy: another process holds it; try again")]
    Busy,
    /// No room to write.
    #[error("the disk is full: make room, the store goes on by itself")]
    Full,
    /// The store may be read but not written.
    #[error("the store is read-only: {0}")]
    ReadOnly(String),
    /// It cannot be reached at the moment.
    #[error("the store is away: {0}")]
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
        "the store has schema version {found}, this program knows versions up to {known}: use a newer program"
    )]
    NewerSchema {
        /// The store's.
        found: u64,
        /// The newest that this program knows.
        known: u64,
    },
    /// What an earlier version has let leave it.
    #[error(
        "the log up to revision {0} has left the store: copy log.db from another node's data directory into this node's, and start it again"
    )]
    Left(u64),
    /// What was asked for has left it: the nodes have it.
    #[error("the store was compacted: it begins at segment {first}")]
    Compacted {
        /// The first segment that is there.
        first: u64,
    },
    /// It holds what nobody can have written.
    #[error("the store is damaged: {0}")]
    Corrupt(String),
    /// The handle was closed, or gave up after a bug.
    #[error("the store was closed, or its thread failed: see the log")]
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

/// How one member of a store that consists of several is.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct MemberStatus {
    /// Where it is, as the configuration names it.
    pub endpoint: String,
    /// What is wrong with it, for people; none when it answers and knows a leader.
    pub trouble: Option<String>,
    /// Bytes that it uses of its quota, as far as it tells.
    pub used_bytes: Option<u64>,
    /// Its quota in bytes, as far as it tells.
    pub quota_bytes: Option<u64>,
}

/// What is derived from a log: where it stands, and its last entry.
pub struct Derived<'a> {
    /// The log.
    pub state: &'a LogState,
    /// The last entry that changed it.
    pub last: Option<&'a BoardEntry>,
    /// Checks statements.
    pub verifier: &'a dyn Verifier,
}

/// Keeps the log's segments, which are numbered from 1 on, in one order.
#[async_trait]
pub trait LogStore: Send + Sync + 'static {
    /// Puts a segment at this number, if none is there and the one before it is; number 1
    /// into an empty store. Who gets an error does not know whether it is there. PBFT
    /// gives the numbers itself: it orders the segment's batch, and the caller reads on.
    ///
    /// # Errors
    /// [`StoreError`].
    async fn append(&self, number: u64, segment: Vec<u8>) -> Result<Written, StoreError>;

    /// Puts segments at these numbers, from the first one's on, whatever is there.
    ///
    /// # Errors
    /// [`StoreError`]; repeating is safe.
    async fn put_back(&self, from: u64, segments: Vec<Vec<u8>>) -> Result<(), StoreError>;

    /// Forgets the segments before `first`, if that one is there.
    ///
    /// # Errors
    /// [`StoreError`]; repeating is safe.
    async fn compact(&self, first: u64) -> Result<(), StoreError>;

    /// Segments from this number on, in order and without a gap; fewer than there are
    /// when they are large, but none only when there are none.
    ///
    /// # Errors
    /// [`StoreError`]; [`StoreError::Compacted`] for a number before the first that is there.
    async fn read(&self, from: u64) -> Result<Vec<Vec<u8>>, StoreError>;

    /// The number of the last segment, linearizably; of a log that lacks one in its middle,
    /// the last before that. 0 for an empty log. With PBFT the last that this member, hearing
    /// a quorum, knows to be committed.
    ///
    /// # Errors
    /// [`StoreError`].
    async fn last(&self) -> Result<u64, StoreError>;

    /// Wakes when there may be more segments, by other processes, too. The number is a hint,
    /// unlike [`LogStore::last`].
    fn watch(&self) -> watch::Receiver<u64>;

    /// Entries of the log that versions before segments have kept here, behind what was
    /// `derived`; fewer than there are when they are many, but none only at its end.
    ///
    /// # Errors
    /// [`StoreError`], [`StoreError::Left`] among them.
    async fn earlier(&self, derived: Derived<'_>) -> Result<Vec<BoardEntry>, StoreError>;

    /// Shows this to people who look into the store; none removes it. Nobody reads it back.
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

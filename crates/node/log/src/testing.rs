//! Provides a wrapper that lets tests make any store unavailable. It is only for tests.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use async_trait::async_trait;
use quorate_engine::Written;
use quorate_protocol::wire::BoardEntry;
use tokio::sync::watch;

use crate::api::{Derived, LogStore, StoreError};

/// Forwards every call to another store, unless a test has made it unavailable. Clones share the
/// fault.
#[derive(Clone, Debug)]
pub struct Faulty<S> {
    inner: S,
    away: Arc<AtomicBool>,
}

impl<S: LogStore> Faulty<S> {
    /// A wrapper without a fault yet.
    pub fn new(inner: S) -> Self {
        let away = Arc::default();
        Self { inner, away }
    }

    /// From now on every call fails and has no effect, or no longer.
    pub fn set_away(&self, away: bool) {
        self.away.store(away, Ordering::SeqCst);
    }

    fn reachable(&self) -> Result<(), StoreError> {
        if self.away.load(Ordering::SeqCst) {
            return Err(StoreError::Unavailable("a test took it away".into()));
        }
        Ok(())
    }
}

#[async_trait]
impl<S: LogStore> LogStore for Faulty<S> {
    async fn append(&self, number: u64, segment: Vec<u8>) -> Result<Written, StoreError> {
        self.reachable()?;
        self.inner.append(number, segment).await
    }

    async fn put_back(&self, from: u64, segments: Vec<Vec<u8>>) -> Result<(), StoreError> {
        self.reachable()?;
        self.inner.put_back(from, segments).await
    }

    async fn compact(&self, first: u64) -> Result<(), StoreError> {
        self.reachable()?;
        self.inner.compact(first).await
    }

    async fn read(&self, from: u64) -> Result<Vec<Vec<u8>>, StoreError> {
        self.reachable()?;
        self.inner.read(from).await
    }

    async fn last(&self) -> Result<u64, StoreError> {
        self.reachable()?;
        self.inner.last().await
    }

    fn watch(&self) -> watch::Receiver<u64> {
        self.inner.watch()
    }

    async fn earlier(&self, derived: Derived<'_>) -> Result<Vec<BoardEntry>, StoreError> {
        self.reachable()?;
        self.inner.earlier(derived).await
    }

    fn backend(&self) -> &'static str {
        self.inner.backend()
    }
}

#[cfg(test)]
mod tests {
    use quorate_testkit::Cluster;

    use super::*;
    use crate::Embedded;

    #[tokio::test]
    async fn faults_come_and_go() {
        let directory = tempfile::tempdir().unwrap();
        let cluster_id = Cluster::new(5, 4).rules().cluster_id();
        let path = directory.path().join("board.db");
        let log = Faulty::new(
            Embedded::open(path, &cluster_id, crate::embedded::Options::default()).unwrap(),
        );
        log.set_away(true);
        assert!(log.append(1, b"a".to_vec()).await.is_err());
        assert!(log.last().await.is_err() && log.read(1).await.is_err());
        log.set_away(false);
        assert_eq!(log.append(1, b"a".to_vec()).await, Ok(Written::Here));
        assert_eq!(log.read(1).await.unwrap(), [b"a"]);
    }
}

//! Provides a wrapper that lets tests inject faults into any store. It is only for tests.

use std::sync::Arc;

use async_trait::async_trait;
use parking_lot::Mutex;
use quorate_engine::Written;
use quorate_protocol::wire::BoardEntry;
use tokio::sync::watch;

use crate::api::{Derived, LogStore, StoreError};

/// Forwards every call to another store, except for the faults that a test injects. Clones share
/// the faults.
#[derive(Clone, Debug)]
pub struct Faulty<S> {
    inner: S,
    faults: Arc<Mutex<Faults>>,
    notice: Arc<watch::Sender<u64>>,
}

#[derive(Debug, Default)]
struct Faults {
    away: bool,
    lost_requests: usize,
    lost_replies: usize,
    shown_up_to: Option<u64>,
}

impl<S: LogStore> Faulty<S> {
    /// A wrapper without a fault yet.
    ///
    /// # Panics
    /// Outside of a tokio runtime: it forwards what `inner` gives to watchers.
    pub fn new(inner: S) -> Self {
        let mut inners = inner.watch();
        let last = *inners.borrow_and_update();
        let notice = Arc::new(watch::Sender::new(last));
        let forward = Arc::downgrade(&notice);
        tokio::spawn(async move {
            while inners.changed().await.is_ok() {
                let Some(notice) = forward.upgrade() else {
                    return;
                };
                notice.send_replace(*inners.borrow_and_update());
            }
        });
        Self {
            inner,
            faults: Arc::default(),
            notice,
        }
    }

    /// The store behind, without faults.
    pub fn inner(&self) -> &S {
        &self.inner
    }

    /// From now on every call fails and has no effect, or no longer.
    pub fn set_away(&self, away: bool) {
        self.faults.lock().away = away;
    }

    /// The next `count` segments get lost on their way: no effect, no answer.
    pub fn lose_requests(&self, count: usize) {
        self.faults.lock().lost_requests = count;
    }

    /// The next `count` segments that get through are written, but the answers get lost.
    pub fn lose_replies(&self, count: usize) {
        self.faults.lock().lost_replies = count;
    }

    /// Shows no segment after this one until [`Faulty::release`]: this node's view of the
    /// log stands still. [`LogStore::last`] does not lie.
    pub fn hold_after(&self, last: u64) {
        self.faults.lock().shown_up_to = Some(last);
    }

    /// Shows all segments again, and wakes the watchers.
    pub fn release(&self) {
        self.faults.lock().shown_up_to = None;
        self.notice.send_modify(|_| {});
    }

    fn reachable(&self) -> Result<(), StoreError> {
        if self.faults.lock().away {
            return Err(StoreError::Unavailable("a test took it away".into()));
        }
        Ok(())
    }
}

fn take_one(count: &mut usize) -> bool {
    let any = *count > 0;
    *count = count.saturating_sub(1);
    any
}

#[async_trait]
impl<S: LogStore> LogStore for Faulty<S> {
    async fn append(&self, number: u64, segment: Vec<u8>) -> Result<Written, StoreError> {
        self.reachable()?;
        if take_one(&mut self.faults.lock().lost_requests) {
            return Err(StoreError::Unavailable("a test lost the request".into()));
        }
        let answer = self.inner.append(number, segment).await;
        if take_one(&mut self.faults.lock().lost_replies) {
            return Err(StoreError::Unavailable("a test lost the reply".into()));
        }
        answer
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
        let mut segments = self.inner.read(from).await?;
        if let Some(last) = self.faults.lock().shown_up_to {
            let shown = usize::try_from((last + 1).saturating_sub(from));
            segments.truncate(shown.unwrap_or(usize::MAX));
        }
        Ok(segments)
    }

    async fn last(&self) -> Result<u64, StoreError> {
        self.reachable()?;
        self.inner.last().await
    }

    fn watch(&self) -> watch::Receiver<u64> {
        self.notice.subscribe()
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
        log.lose_requests(1);
        assert!(log.append(1, b"a".to_vec()).await.is_err());
        assert_eq!(log.last().await, Ok(0));
        log.lose_replies(1);
        assert!(log.append(1, b"a".to_vec()).await.is_err());
        assert_eq!(log.last().await, Ok(1));
        assert_eq!(log.append(1, b"a".to_vec()).await, Ok(Written::Taken));

        log.set_away(true);
        assert!(log.append(2, b"b".to_vec()).await.is_err());
        assert!(log.last().await.is_err() && log.read(1).await.is_err());
        log.set_away(false);

        log.hold_after(1);
        let mut watch = log.watch();
        assert_eq!(log.append(2, b"b".to_vec()).await, Ok(Written::Here));
        assert_eq!(log.last().await, Ok(2));
        assert_eq!(log.read(1).await.unwrap(), [b"a"]);
        let woken = watch.wait_for(|last| *last == 2).await;
        drop(woken.unwrap());
        log.release();
        watch.changed().await.unwrap();
        assert_eq!(log.read(1).await.unwrap(), [b"a", b"b"]);
    }
}

//! Tests that a node fetches new segments from its peers when the store withholds them.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use quorate_engine::Written;
use quorate_log::{Derived, LogStore, StoreError};
use quorate_protocol::wire::{BallotState, BoardEntry};
use tokio::sync::watch;

use crate::common::scrape::Samples;
use crate::common::*;

struct Withholding {
    inner: Arc<dyn LogStore>,
    withholds: Arc<AtomicBool>,
}

#[tonic::async_trait]
impl LogStore for Withholding {
    async fn read(&self, from: u64) -> Result<Vec<Vec<u8>>, StoreError> {
        match self.withholds.load(Ordering::Acquire) {
            true => Ok(Vec::new()),
            false => self.inner.read(from).await,
        }
    }

    async fn append(&self, number: u64, segment: Vec<u8>) -> Result<Written, StoreError> {
        self.inner.append(number, segment).await
    }

    async fn put_back(&self, from: u64, segments: Vec<Vec<u8>>) -> Result<(), StoreError> {
        self.inner.put_back(from, segments).await
    }

    async fn compact(&self, first: u64) -> Result<(), StoreError> {
        self.inner.compact(first).await
    }

    async fn last(&self) -> Result<u64, StoreError> {
        self.inner.last().await
    }

    fn watch(&self) -> watch::Receiver<u64> {
        self.inner.watch()
    }

    async fn earlier(&self, derived: Derived<'_>) -> Result<Vec<BoardEntry>, StoreError> {
        self.inner.earlier(derived).await
    }

    fn backend(&self) -> &'static str {
        self.inner.backend()
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn what_the_store_withholds_comes_from_peers() {
    let mut cluster = Cluster::new(4, 3).without_pbft();
    let mut nodes = Vec::new();
    for i in 0..3 {
        nodes.push(cluster.start(i).await);
    }
    let withholds = Arc::new(AtomicBool::new(false));
    let kept_out = cluster.start_with(3, |parts| {
        let (inner, withholds) = (parts.store.clone(), withholds.clone());
        parts.store = Arc::new(Withholding { inner, withholds });
    });
    nodes.push(kept_out.await);
    for node in &nodes {
        connected(node, 3).await;
    }

    withholds.store(true, Ordering::Release);
    vote_at(&cluster, 0..3, "tx_001", 1).await;
    ballot_in(&nodes[3], "tx_001", &[BallotState::Confirmed]).await;
    let series = r#"alerts_total{alert="store_rollback"}"#;
    assert!(Samples::of(&nodes[3]).await.value(series) > 0.0);
    assert_eq!(Samples::of(&nodes[0]).await.value_or(series, 0.0), 0.0);
}

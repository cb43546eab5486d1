//! Simulates network faults: it can cut a node off from peers or from the log's store, and
//! it can add delay. `quorate dev` gives each of its nodes such a network. A production
//! node has none.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use quorate_engine::Written;
use quorate_log::{Derived, LogStore, MemberStatus, StoreError};
use quorate_protocol::NodeId;
use quorate_protocol::wire::BoardEntry;
use tokio::sync::watch;

/// What is wrong with a node's network.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Hurt {
    /// The peers that the node cannot exchange anything with.
    pub cut: BTreeSet<NodeId>,
    /// The log's store is out of reach.
    pub log_away: bool,
    /// The delay of each frame to or from a peer, and of each request to the log's store. If it
    /// exceeds a third of the 10 s that a handshake may take, no stream can be established.
    pub delay: Duration,
}

/// A node's network. Clones are the same network.
#[derive(Clone, Debug)]
pub struct Network(Arc<watch::Sender<Hurt>>);

impl Default for Network {
    fn default() -> Self {
        Self(Arc::new(watch::Sender::new(Hurt::default())))
    }
}

impl Network {
    /// Replaces the current faults.
    pub fn set(&self, hurt: Hurt) {
        self.0.send_replace(hurt);
    }

    /// Returns the current faults.
    pub fn hurt(&self) -> Hurt {
        self.0.borrow().clone()
    }

    /// Wakes when a test changes the faults.
    pub fn changes(&self) -> watch::Receiver<Hurt> {
        self.0.subscribe()
    }

    /// Whether a test has cut this peer off.
    pub fn is_cut(&self, peer: &NodeId) -> bool {
        self.0.borrow().cut.contains(peer)
    }

    /// Waits as long as the network is slow.
    pub async fn linger(&self) {
        let delay = self.0.borrow().delay;
        if !delay.is_zero() {
            tokio::time::sleep(delay).await;
        }
    }
}

/// The log's store, seen through such a network.
pub struct Distant {
    inner: Arc<dyn LogStore>,
    network: Network,
}

impl Distant {
    /// Wraps the store, or returns it unchanged if there is no simulated network.
    pub fn over(inner: Arc<dyn LogStore>, network: Option<&Network>) -> Arc<dyn LogStore> {
        match network.cloned() {
            None => inner,
            Some(network) => Arc::new(Self { inner, network }),
        }
    }

    async fn pass(&self) -> Result<(), StoreError> {
        self.network.linger().await;
        match self.network.0.borrow().log_away {
            true => Err(StoreError::Unavailable("the network is cut".to_owned())),
            false => Ok(()),
        }
    }
}

#[tonic::async_trait]
impl LogStore for Distant {
    async fn append(&self, number: u64, segment: Vec<u8>) -> Result<Written, StoreError> {
        self.pass().await?;
        self.inner.append(number, segment).await
    }

    async fn put_back(&self, from: u64, segments: Vec<Vec<u8>>) -> Result<(), StoreError> {
        self.pass().await?;
        self.inner.put_back(from, segments).await
    }

    async fn compact(&self, first: u64) -> Result<(), StoreError> {
        self.pass().await?;
        self.inner.compact(first).await
    }

    async fn read(&self, from: u64) -> Result<Vec<Vec<u8>>, StoreError> {
        self.pass().await?;
        self.inner.read(from).await
    }

    async fn last(&self) -> Result<u64, StoreError> {
        self.pass().await?;
        self.inner.last().await
    }

    fn watch(&self) -> watch::Receiver<u64> {
        self.inner.watch()
    }

    async fn earlier(&self, derived: Derived<'_>) -> Result<Vec<BoardEntry>, StoreError> {
        self.pass().await?;
        self.inner.earlier(derived).await
    }

    async fn show(&self, keys: Vec<(String, Option<String>)>) -> Result<(), StoreError> {
        self.pass().await?;
        self.inner.show(keys).await
    }

    fn backend(&self) -> &'static str {
        self.inner.backend()
    }

    async fn members(&self) -> Vec<MemberStatus> {
        self.inner.members().await
    }
}

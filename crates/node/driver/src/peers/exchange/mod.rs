//! Maintains the Exchange streams, over which nodes send each other statements.
//!
//! Each pair of nodes has one stream, opened by whichever node finds the other first. Each
//! stream has a bounded outgoing queue. The node never waits for a slow peer: it drops
//! frames and resynchronises the peer later.

mod codec;
mod dial;
mod pack;
#[cfg(feature = "lab")]
mod raw;
mod roster;
mod session;

use std::collections::{HashMap, HashSet};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use parking_lot::Mutex;
use quorate_engine::StreamId;
use quorate_node_common::monitoring::metrics::Meter;
use quorate_node_common::shared::mailbox::Mailbox;
use quorate_node_common::shared::network::Network;
use quorate_node_common::shared::prewarm::Prewarmer;
use quorate_protocol::NodeId;
use quorate_tasks::{End, Task, spawn};
use quorate_tls::Registry;
use tokio::sync::watch;
use tokio_util::sync::CancellationToken;

use crate::peers::failures::Failures;

pub(crate) use dial::Opener;
pub use pack::MAX_FRAME;
pub(crate) use pack::Tracer;

#[cfg(feature = "lab")]
pub use raw::{RawError, RawSession, RawTarget, raw_session};
pub(crate) use roster::Roster;
pub use session::{Ends, serve};

/// The path of the method.
pub const PATH: &str = "/quorate.v1.VoteService/Exchange";

/// How long a goodbye may take to leave before the connection is cut.
const GOODBYE_TIME: Duration = Duration::from_millis(100);

/// What all sessions of a node share.
pub struct Sessions {
    pub(crate) own: NodeId,
    pub(crate) mailbox: Mailbox,
    pub(crate) prewarmer: Prewarmer,
    pub(crate) admission: Arc<Admission>,
    pub(crate) meter: Arc<Meter>,
    /// Frames of one peer in a second.
    pub(crate) frames_per_sec: std::num::NonZeroU32,
    /// The node goes down: no new streams.
    pub stopping: CancellationToken,
    /// Where the members are.
    pub(crate) roster: Arc<Roster>,
    failures: Arc<Failures>,
    dialled: Dialled,
    next: AtomicU64,
}

impl Sessions {
    pub(crate) fn new(
        own: NodeId,
        mailbox: Mailbox,
        prewarmer: Prewarmer,
        admission: Arc<Admission>,
        meter: Arc<Meter>,
        frames_per_sec: std::num::NonZeroU32,
        stopping: CancellationToken,
    ) -> Self {
        Self {
            own,
            mailbox,
            prewarmer,
            admission,
            meter,
            frames_per_sec,
            stopping,
            roster: Arc::default(),
            failures: Arc::default(),
            dialled: Dialled::default(),
            next: AtomicU64::new(1),
        }
    }

    /// The same with a roster that the driver writes into.
    pub(crate) fn with_roster(mut self, roster: Arc<Roster>) -> Self {
        self.roster = roster;
        self
    }

    /// The same, recording there why its streams end.
    pub(crate) fn with_failures(self, failures: Arc<Failures>) -> Self {
        Self { failures, ..self }
    }

    /// Whether this node's outgoing stream takes precedence over one that the peer opens at the
    /// same time. The lower id wins. Without this rule, each node would close the other's
    /// stream in favour of its own.
    pub fn goes_first(&self, peer: &NodeId) -> bool {
        self.own < *peer && self.dialled.leads_to(peer) && !self.roster.is_connected(peer)
    }

    fn next_stream(&self) -> StreamId {
        StreamId(self.next.fetch_add(1, Ordering::Relaxed))
    }
}

/// The peers to whom a dialled stream leads.
#[derive(Clone, Debug, Default)]
struct Dialled(Arc<Mutex<HashSet<NodeId>>>);

/// A peer's place among them, given back when dropped.
#[derive(Debug)]
struct DialledPlace(Dialled, NodeId);

impl Dialled {
    fn leads_to(&self, node_id: &NodeId) -> bool {
        self.0.lock().contains(node_id)
    }

    /// None when a stream leads there already.
    fn enter(&self, node_id: &NodeId) -> Option<DialledPlace> {
        let new = self.0.lock().insert(node_id.clone());
        new.then(|| DialledPlace(self.clone(), node_id.clone()))
    }
}

impl Drop for DialledPlace {
    fn drop(&mut self) {
        self.0.0.lock().remove(&self.1);
    }
}

/// Tracks which peers the engine admits. A refused peer is not dialled, its calls are
/// rejected, and its open connections are closed.
pub struct Admission {
    registry: Registry,
    refused: Mutex<HashMap<NodeId, bool>>,
    network: Option<Network>,
    changes: watch::Sender<u64>,
}

impl Admission {
    /// Begins with every peer welcome. A refusal closes the peer's connections in `registry`.
    pub fn new(registry: Registry) -> Self {
        Self {
            registry,
            refused: Mutex::default(),
            network: None,
            changes: watch::Sender::new(0),
        }
    }

    /// Adds a simulated network that can cut peers off.
    pub(crate) fn behind(self, network: Option<Network>) -> Self {
        Self { network, ..self }
    }

    /// Ends the connections of peers that the network cuts off, for as long as the node
    /// runs.
    pub(crate) async fn obey_network(self: Arc<Self>) -> End {
        let Some(network) = &self.network else {
            return End::Done;
        };
        let mut changes = network.changes();
        loop {
            let cut = changes.borrow_and_update().cut.clone();
            for node_id in &cut {
                self.registry.cancel_node(node_id);
            }
            self.changes.send_modify(|n| *n += 1);
            if changes.changed().await.is_err() {
                return End::Done;
            }
        }
    }

    /// Whether the network lets nothing through to or from this peer.
    pub fn is_cut(&self, node_id: &NodeId) -> bool {
        let network = self.network.as_ref();
        network.is_some_and(|network| network.is_cut(node_id))
    }

    /// Waits as long as the network is slow.
    pub(crate) async fn linger(&self) {
        if let Some(network) = &self.network {
            network.linger().await;
        }
    }

    /// Applies the engine's decision about a peer. Connections to a refused peer are closed
    /// after a short delay, so that a pending goodbye can still be sent.
    pub fn set(&self, node_id: &NodeId, welcome: bool) {
        let was = self.refused.lock().insert(node_id.clone(), !welcome);
        if was == Some(!welcome) {
            return;
        }
        // Manual: The node now accepts or refuses connections with a member, as `welcome` says.
        tracing::info!(%node_id, welcome, "peer.admission");
        self.changes.send_modify(|n| *n += 1);
        if !welcome {
            let (registry, node_id) = (self.registry.clone(), node_id.clone());
            let close = async move {
                tokio::time::sleep(GOODBYE_TIME).await;
                registry.cancel_node(&node_id);
            };
            spawn("goodbye to a peer", Task::job(close));
        }
    }

    /// Whether this peer may connect.
    pub fn is_welcome(&self, node_id: &NodeId) -> bool {
        self.refused.lock().get(node_id) != Some(&true) && !self.is_cut(node_id)
    }

    /// Wakes when somebody's welcome changed.
    pub(crate) fn changes(&self) -> watch::Receiver<u64> {
        self.changes.subscribe()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use quorate_crypto::CachedVerifier;

    fn id(text: &str) -> NodeId {
        NodeId::new(text).unwrap()
    }

    /// Of two that dial each other, exactly one is let through.
    #[tokio::test]
    async fn of_two_that_dial_each_other_the_lower_id_goes_first() {
        let sessions = |own: &str| {
            let (mailbox, _) = Mailbox::new();
            Sessions::new(
                id(own),
                mailbox,
                Prewarmer::new(
                    quorate_node_common::shared::rules::InForce::new(
                        quorate_testkit::Cluster::new(1, 1).rules().clone(),
                    ),
                    Arc::new(CachedVerifier::default()),
                ),
                Arc::new(Admission::new(Registry::new())),
                Arc::default(),
                std::num::NonZeroU32::MIN,
                CancellationToken::new(),
            )
        };
        let (a, b) = (sessions("a"), sessions("b"));
        // Nobody dials: everybody is let in.
        assert!(!a.goes_first(&id("b")) && !b.goes_first(&id("a")));
        let (to_b, to_a) = (a.dialled.enter(&id("b")), b.dialled.enter(&id("a")));
        assert!(to_b.is_some() && to_a.is_some());
        assert!(a.goes_first(&id("b")) && !b.goes_first(&id("a")));
        // A new stream replaces an established one, because the peer may have restarted before
        // the old stream has ended.
        a.roster.connected([id("b")].iter());
        assert!(!a.goes_first(&id("b")));
        a.roster.connected([].iter());
        drop(to_b);
        assert!(!a.goes_first(&id("b")));
    }
}

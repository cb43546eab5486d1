//! Sets up a node's connections: its listener, and its streams to the other nodes.

use std::num::NonZeroU32;
use std::sync::Arc;

use quorate_crypto::CachedVerifier;
use quorate_log::pbft::Pbft;
use quorate_node_common::config::PeerAddress;
use quorate_node_common::context::NodeContext;
use quorate_node_common::shared::prewarm::Prewarmer;
use quorate_protocol::Address;
use quorate_tasks::{Task, spawn};
use quorate_tls::{Listener, ListenerOptions, OutwardTls, Registry, TlsMaterial};

use crate::peers::certificates::{self, Certificates};
use crate::peers::clocks::{PeerClocks, Whereabouts};
use crate::peers::dialler::Dialler;
use crate::peers::exchange::{Admission, Opener, Sessions};
use crate::peers::pbft::{Streams, Surroundings};
use crate::record::active_store::Switch;

/// What a node's connections are made from.
pub struct NetworkParts {
    /// The node's TLS certificates.
    pub tls: Arc<TlsMaterial>,
    /// The TLS certificates for etcd, if there are any.
    pub outward: Option<Arc<OutwardTls>>,
    /// The configured addresses of peers.
    pub bootstrap: Vec<PeerAddress>,
    /// Where the others reach this node.
    pub advertised: Option<Address>,
    /// How many frames a peer may send in a second.
    pub frames_per_sec: NonZeroU32,
    /// The verifier whose cache the engine reads.
    pub verifier: Arc<CachedVerifier>,
    /// Says whether the replicated log needs PBFT's streams.
    pub switch: Arc<Switch>,
    /// The replica whose frames those streams carry.
    pub pbft: Arc<Pbft>,
}

/// A node's TLS identity, its connections, and what it knows about reaching its peers.
pub struct Network {
    /// Where the peers are.
    pub peers: Whereabouts,
    /// What the peers' clocks say.
    pub clocks: Arc<PeerClocks>,
    /// The TLS certificates in use, and the open connections.
    pub certificates: Arc<Certificates>,
    /// Which peers are welcome.
    pub admission: Arc<Admission>,
    /// The engine's streams.
    pub sessions: Arc<Sessions>,
    /// PBFT's streams.
    pub streams: Streams,
    pub(crate) verifier: Arc<CachedVerifier>,
    pub(crate) prewarmer: Prewarmer,
}

impl Network {
    /// Starts what does not need the engine: the comparison of clocks, PBFT's streams, and the
    /// reloading of TLS certificates.
    pub fn start(node: &NodeContext, parts: NetworkParts) -> Self {
        let registry = Registry::new();
        let admission = Admission::new(registry.clone()).behind(node.faults.network.clone());
        let admission = Arc::new(admission);
        if node.faults.network.is_some() {
            spawn(
                "simulated network",
                Task::restarted(&admission, Admission::obey_network),
            );
        }
        let peers = Whereabouts {
            own: node.node_id.clone(),
            rules: node.rules.clone(),
            bootstrap: parts.bootstrap,
            roster: Arc::default(),
            dialler: Arc::new(Dialler::new(parts.tls.client(), registry.clone())),
        };
        let clocks = PeerClocks::start(node.clock, peers.clone(), &node.stopping);
        let switch = parts.switch;
        let whereabouts = peers.clone();
        let surroundings = Surroundings {
            rules: node.rules.watch(),
            address: parts.advertised,
            dialler: peers.dialler.clone(),
            addresses: Box::new(move || switch.needs_peers().then(|| whereabouts.all())),
            network: node.faults.network.clone(),
            ending: node.ending.clone(),
        };
        let streams = Streams::start(parts.pbft, surroundings);
        let certificates = Arc::new(Certificates {
            tls: parts.tls,
            outward: parts.outward,
            registry,
            meter: node.meter.clone(),
            engine: node.mailbox.clone().into(),
            rejected: None.into(),
            alerts: node.alerts.clone(),
        });
        let watched = node.watched();
        let reload = move |certificates| certificates::watch(certificates, watched.clone());
        spawn("certificate reload", Task::restarted(&certificates, reload));
        let prewarmer = Prewarmer::new(node.rules.clone(), parts.verifier.clone());
        let sessions = Sessions::new(
            node.node_id.clone(),
            node.mailbox.clone(),
            prewarmer.clone(),
            admission.clone(),
            node.meter.clone(),
            parts.frames_per_sec,
            node.stopping.clone(),
        )
        .with_failures(peers.dialler.failures.clone())
        .with_roster(peers.roster.clone());
        Self {
            peers,
            clocks,
            certificates,
            admission,
            sessions: Arc::new(sessions),
            streams,
            verifier: parts.verifier,
            prewarmer,
        }
    }

    /// Wraps a bound socket in a listener that accepts only TLS certificates of this cluster.
    ///
    /// # Errors
    /// Any error of the operating system.
    pub fn listen(&self, socket: std::net::TcpListener) -> std::io::Result<Listener> {
        socket.set_nonblocking(true)?;
        Ok(Listener::over(
            tokio::net::TcpListener::from_std(socket)?,
            self.certificates.tls.clone(),
            self.certificates.registry.clone(),
            ListenerOptions::default(),
        ))
    }

    /// Starts to open the engine's streams to the other members, and to tell it their clocks.
    pub fn connect(&self, node: &NodeContext) {
        let mailbox = node.mailbox.clone();
        let report = move |clocks: Arc<PeerClocks>| clocks.keep_reporting(mailbox.clone());
        spawn("clock reports", Task::restarted(&self.clocks, report));
        let opener = Opener {
            rules: self.peers.rules.clone(),
            sessions: self.sessions.clone(),
            dialler: self.peers.dialler.clone(),
        };
        opener.start(self.peers.bootstrap.clone());
    }
}

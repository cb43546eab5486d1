//! Sets up a node's connections: its listener, and its streams to the other nodes.

use std::sync::Arc;

use quorate_log::pbft::Pbft;
use quorate_tls::{Listener, ListenerOptions, OutwardTls, Registry, TlsMaterial};

use super::pbft;
use super::shutdown::Shutdown;
use crate::peers::clocks::{PeerClocks, Whereabouts};
use crate::peers::dialler::Dialler;
use crate::peers::exchange::{Admission, Opener, Roster, Sessions};
use crate::peers::pbft::{Streams, Surroundings};
use crate::record::active_store::Switch;
use crate::run::parts::Parts;
use crate::shared::clock::Clock;
use crate::shared::rules::InForce;

/// A node's TLS identity, its connections, and what it knows about reaching its peers.
pub(super) struct Network {
    peers: Whereabouts,
    clocks: Arc<PeerClocks>,
    registry: Registry,
    admission: Arc<Admission>,
    tls: Arc<TlsMaterial>,
    outward: Option<Arc<OutwardTls>>,
    streams: Streams,
}

impl Network {
    /// Starts the comparison of clocks and PBFT's streams, which do not need the engine.
    pub(super) fn start(
        parts: &Parts,
        in_force: &InForce,
        clock: Clock,
        switch: &Arc<Switch>,
        pbft: Arc<Pbft>,
        shutdown: &Shutdown,
    ) -> Self {
        let registry = Registry::new();
        let admission = Admission::new(registry.clone()).behind(parts.faults.network.clone());
        let admission = Arc::new(admission);
        tokio::spawn(admission.clone().obey_network());
        let peers = Whereabouts {
            own: parts.node_id.clone(),
            rules: in_force.clone(),
            bootstrap: parts.peers.clone(),
            roster: Arc::default(),
            dialler: Arc::new(Dialler::new(parts.tls.client(), registry.clone())),
        };
        let clocks = PeerClocks::start(clock, peers.clone(), &shutdown.stopping());
        let surroundings = Surroundings {
            rules: in_force.watch(),
            address: parts.advertised(),
            dialler: peers.dialler.clone(),
            addresses: pbft::addresses(switch.clone(), peers.clone()),
            network: parts.faults.network.clone(),
            ending: shutdown.ending(),
        };
        let streams = Streams::start(pbft, surroundings);
        Self {
            peers,
            clocks,
            registry,
            admission,
            tls: parts.tls.clone(),
            outward: parts.outward.clone(),
            streams,
        }
    }

    pub(super) fn listen(&self, socket: std::net::TcpListener) -> std::io::Result<Listener> {
        socket.set_nonblocking(true)?;
        let socket = tokio::net::TcpListener::from_std(socket)?;
        let options = ListenerOptions::default();
        Ok(Listener::over(socket, self.tls(), self.registry(), options))
    }

    /// Starts to open the engine's streams to the other members.
    pub(super) fn dial(&self, sessions: Arc<Sessions>) {
        let opener = Opener {
            rules: self.peers.rules.clone(),
            sessions,
            dialler: self.peers.dialler.clone(),
        };
        opener.start(self.peers.bootstrap.clone());
    }

    pub(super) fn roster(&self) -> Arc<Roster> {
        self.peers.roster.clone()
    }

    pub(super) fn peers(&self) -> Whereabouts {
        self.peers.clone()
    }

    pub(super) fn clocks(&self) -> Arc<PeerClocks> {
        self.clocks.clone()
    }

    pub(super) fn registry(&self) -> Registry {
        self.registry.clone()
    }

    pub(super) fn admission(&self) -> Arc<Admission> {
        self.admission.clone()
    }

    pub(super) fn tls(&self) -> Arc<TlsMaterial> {
        self.tls.clone()
    }

    pub(super) fn outward(&self) -> Option<Arc<OutwardTls>> {
        self.outward.clone()
    }

    pub(super) fn streams(&self) -> Streams {
        self.streams.clone()
    }
}

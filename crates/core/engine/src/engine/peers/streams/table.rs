//! Keeps track of the streams, and of what this node knows about the peers at their other ends.

use std::collections::{BTreeMap, BTreeSet};

use quorate_protocol::NodeId;

use super::Stream;
use crate::api::StreamId;
use crate::engine::peers::ability::DatedAbility;

/// This node's peers. A peer can have several streams, but only one that is established.
#[derive(Default)]
pub(crate) struct Peers {
    streams: BTreeMap<StreamId, Stream>,
    established: BTreeMap<NodeId, StreamId>,
    /// The boot generation in each peer's last hello. Only a mesh needs it.
    generations: BTreeMap<NodeId, u64>,
    /// When each peer's last frame came, on the wall clock.
    last_heard: BTreeMap<NodeId, u64>,
    /// The peers that are banned, or that this node has accused.
    refused: BTreeSet<NodeId>,
    /// The peers that were reported to have no protocol version in common with this node.
    versionless: BTreeSet<NodeId>,
    /// What this node tells its peers about itself.
    pub(crate) own_ability: Option<DatedAbility>,
}

impl Peers {
    pub(super) fn add(&mut self, id: StreamId, stream: Stream) {
        self.streams.insert(id, stream);
    }

    /// Makes a stream the established one of its peer, and returns the stream that it replaces.
    pub(super) fn establish(&mut self, peer: NodeId, id: StreamId) -> Option<StreamId> {
        self.versionless.remove(&peer);
        self.established.insert(peer, id).filter(|old| *old != id)
    }

    /// Forgets a stream. Returns its peer if that was the peer's established stream.
    pub(super) fn remove(&mut self, id: StreamId) -> Option<NodeId> {
        let peer = self.streams.remove(&id)?.peer;
        if self.stream_to(&peer) != Some(id) {
            return None;
        }
        self.established.remove(&peer);
        Some(peer)
    }

    pub(crate) fn stream(&self, id: StreamId) -> Option<&Stream> {
        self.streams.get(&id)
    }

    pub(super) fn stream_mut(&mut self, id: StreamId) -> Option<&mut Stream> {
        self.streams.get_mut(&id)
    }

    /// The streams with the selected peers, including those that are not established yet.
    pub(crate) fn streams_with(&self, selects: impl Fn(&NodeId) -> bool) -> Vec<StreamId> {
        let selected = self
            .streams
            .iter()
            .filter(|(_, stream)| selects(&stream.peer));
        selected.map(|(id, _)| *id).collect()
    }

    pub(crate) fn stream_count(&self) -> usize {
        self.streams.len()
    }

    /// The established stream of a peer.
    pub(crate) fn stream_to(&self, peer: &NodeId) -> Option<StreamId> {
        self.established.get(peer).copied()
    }

    /// The established streams, in the order of their peers' ids.
    pub(crate) fn established(&self) -> Vec<StreamId> {
        self.established.values().copied().collect()
    }

    pub(crate) fn connected(&self) -> impl Iterator<Item = &NodeId> + Clone {
        self.established.keys()
    }

    /// How many of a cluster's other members are neither connected nor refused.
    pub(super) fn missing(&self, members: usize) -> usize {
        members.saturating_sub(1 + self.refused.len() + self.established.len())
    }

    /// Whether a frame can be sent now. If not, everything is resent once the queue has room.
    pub(crate) fn has_room(&mut self, id: StreamId) -> bool {
        self.stream_mut(id).is_some_and(|stream| !stream.misses())
    }

    pub(super) fn note_frame(&mut self, peer: &NodeId, wall_ms: u64) {
        self.last_heard.insert(peer.clone(), wall_ms);
    }

    pub(crate) fn last_heard_ms(&self, peer: &NodeId) -> Option<u64> {
        self.last_heard.get(peer).copied()
    }

    /// Returns whether the peer is new or has restarted since its last hello.
    pub(super) fn note_generation(&mut self, peer: &NodeId, generation: u64) -> bool {
        self.generations.insert(peer.clone(), generation) != Some(generation)
    }

    /// Returns true only once until a stream with the peer is established.
    pub(crate) fn note_versionless(&mut self, peer: &NodeId) -> bool {
        self.versionless.insert(peer.clone())
    }

    /// Returns false if the peer was refused already.
    pub(super) fn refuse(&mut self, peer: &NodeId) -> bool {
        self.refused.insert(peer.clone())
    }

    pub(crate) fn readmit(&mut self, peer: &NodeId) {
        self.refused.remove(peer);
    }

    pub(crate) fn refuses(&self, peer: &NodeId) -> bool {
        self.refused.contains(peer)
    }

    /// Accusations end with their epoch, so only the banned peers stay refused.
    pub(crate) fn enter_epoch(&mut self, is_banned: impl Fn(&NodeId) -> bool) {
        self.generations.clear();
        self.refused.retain(is_banned);
    }
}

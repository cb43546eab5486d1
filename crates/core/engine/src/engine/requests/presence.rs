//! Finds out which members are at work from the heads that they sign, also if this node has no
//! stream to them.

use quorate_protocol::NodeId;
use quorate_protocol::wire::{Batch, frame};

use crate::api::Now;
use crate::engine::Engine;

/// A member counts as present for so long after a new head. It signs one every 10 s, and a peer
/// may take 20 s to pass that head on.
const PRESENT_MS: u64 = 35_000;

/// How a member's latest head arrived.
pub(crate) struct Heard {
    mono_ms: u64,
    is_relayed: bool,
}

impl Engine {
    pub(crate) fn heard_head(&mut self, now: Now, author: &NodeId) {
        let heard = Heard {
            mono_ms: now.mono_ms,
            is_relayed: self.peers.stream_to(author).is_none(),
        };
        self.presence.insert(author.clone(), heard);
    }

    pub(crate) fn forget_absent(&mut self, now: Now) {
        self.presence
            .retain(|_, heard| now.mono_ms < heard.mono_ms + PRESENT_MS);
    }

    pub(crate) fn lacks_stream_to(&self, member: &NodeId) -> bool {
        !self.is_own(member) && self.peers.stream_to(member).is_none()
    }

    /// Whether this node has a stream to every member that is not banned, and so needs no mesh.
    pub(crate) fn has_all_streams(&self) -> bool {
        let mut members = self.state.rules().members().map(|member| &member.node_id);
        members.all(|member| !self.lacks_stream_to(member) || self.state.is_banned(member))
    }

    /// Whether this node has a stream to a member, or hears it through a peer.
    pub fn reaches(&self, member: &NodeId) -> bool {
        !self.lacks_stream_to(member)
            || self
                .presence
                .get(member)
                .is_some_and(|heard| heard.is_relayed)
    }

    /// The members that are not banned, but are unreachable or sign nothing, as in a quarantine.
    pub fn absent(&self, now: Now) -> Vec<NodeId> {
        let signs = |member: &NodeId| match self.is_own(member) {
            true => self.signing_stopped(now).is_none(),
            false => self
                .presence
                .get(member)
                .is_some_and(|heard| now.mono_ms < heard.mono_ms + PRESENT_MS),
        };
        let members = self.state.rules().members().map(|member| &member.node_id);
        let free = members.filter(|member| !self.state.is_banned(member));
        free.filter(|member| !(self.reaches(member) && signs(member)))
            .cloned()
            .collect()
    }

    /// Sends this node's regular head, through the mesh if a stream is missing. While a request is
    /// released, a cluster without a mesh adds the peers' heads, because two approvers may lack a
    /// stream to each other.
    pub(crate) fn spread_head(&mut self, now: Now, own: Batch) {
        if self.mesh.is_some() && self.has_all_streams() {
            return self.send_to_all(own);
        }
        if self.mesh.is_some()
            || self
                .state
                .requests()
                .all(|(_, requested)| requested.release.is_none())
        {
            return self.spread(now, own);
        }
        for stream in self.peers.established() {
            let peer = self.peers.stream(stream).map(|stream| &stream.peer);
            let mut batch = own.clone();
            let others = self.peers.connected().filter(|other| Some(*other) != peer);
            batch
                .heads
                .extend(others.filter_map(|other| self.head_of(other)));
            if self.peers.has_room(stream) {
                self.send(stream, frame::Body::Batch(batch));
            }
        }
    }
}

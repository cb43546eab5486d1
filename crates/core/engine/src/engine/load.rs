//! Reports how much an engine holds in memory. The driver shows these numbers to operators, and
//! tests check that they stay bounded.

use crate::gossip::{Counts, Mesh};

use super::Engine;

/// How much an engine holds in memory, beside its mirror of the log.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Load {
    /// Transactions that it keeps something about.
    pub transactions: usize,
    /// Votes of its own trustee that the log does not have yet.
    pub own_votes: usize,
    /// Verified votes that the log does not have yet.
    pub held_votes: usize,
    /// Questions under way: to keys, journal, coordinator and chain.
    pub questions: usize,
    /// Requests of clients that wait.
    pub requests: usize,
    /// Votes of clients that wait for their turn to open a ballot.
    pub waiting_votes: usize,
    /// Streams, greeting or established.
    pub streams: usize,
    /// Alarms that are set.
    pub timers: usize,
    /// Statements that are remembered as dealt with.
    pub duplicates: usize,
    /// Votes of peers that were dropped because of that, since the start.
    pub duplicates_dropped: u64,
    /// Evaluations of a transaction at the end of a turn, since the start.
    pub evaluations: u64,
    /// Accusations, its own and those that it heard.
    pub accusations: usize,
    /// Peers in the mesh of a large cluster.
    pub mesh_peers: usize,
    /// Statements that may be requested in a large cluster.
    pub mesh_kept: usize,
    /// Statements that were announced in a large cluster and have not come.
    pub mesh_wanted: usize,
    /// What the mesh of a large cluster said and heard, since the start.
    pub mesh: Counts,
}

impl Engine {
    /// How much this engine holds now.
    pub fn load(&self) -> Load {
        let mesh = self.mesh.as_ref().map(Mesh::load).unwrap_or_default();
        Load {
            transactions: self.locals.len(),
            own_votes: self
                .locals
                .values()
                .filter(|local| local.is_voting())
                .count(),
            held_votes: self.writer.backlog.votes(),
            questions: self.tickets.len(),
            requests: self.calls.len(),
            waiting_votes: self.admission.waiting(),
            streams: self.peers.stream_count(),
            timers: self.timers.len(),
            duplicates: self.duplicates.len(),
            duplicates_dropped: self.duplicates.dropped(),
            evaluations: self.evaluations,
            mesh_peers: mesh.degree,
            mesh_kept: mesh.kept,
            mesh_wanted: mesh.wanted,
            mesh: self.mesh.as_ref().map(Mesh::counts).unwrap_or_default(),
            accusations: self.accusations.len(),
        }
    }
}

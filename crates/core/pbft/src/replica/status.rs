//! Reports the status of a replica to its host and to operators.

use prost::bytes::Bytes;
use quorate_protocol::NodeId;
use quorate_protocol::segment::Head;
use quorate_protocol::wire::{PbftPeer, PbftStatus, SignatureScheme};

use super::view_change::CHECKPOINT;
use super::{OPEN, Replica};
use crate::tolerated;

/// How long nothing may be delivered before the members that have not voted count as missing.
const STANDSTILL_MS: u64 = 5_000;

impl Replica {
    /// The last delivered segment.
    pub fn head(&self) -> Head {
        self.head
    }

    /// The primary of the current view.
    pub fn primary_id(&self) -> &NodeId {
        &self.committee.members[self.primary()].node_id
    }

    /// Whether the replica reaches a quorum and has nearly caught up with it.
    pub fn is_current(&self) -> bool {
        self.lag() <= OPEN && self.is_welcome() && self.reached() >= self.committee.quorum
    }

    /// Whether the log stands still because fewer than a quorum of members vote. A member can be
    /// connected and cast no vote, as a quiet one does. Every member that does vote asks for a new
    /// view when a batch is not ordered.
    pub fn lacks_voters(&self) -> bool {
        let oldest = self.parts.waiting.first();
        let since_ms = oldest.map(|it| it.since_ms.max(self.timers.delivered_ms));
        self.promises.changing
            && self.asking() < self.committee.quorum
            && since_ms.is_some_and(|it| it + STANDSTILL_MS <= self.now_ms)
    }

    /// How many votes, headers and batches are in its memory.
    pub fn load(&self) -> usize {
        self.votes
            .values()
            .map(|slot| slot.votes.len())
            .sum::<usize>()
            + self.said.len()
            + self.parts.count()
    }

    fn trouble(&self) -> Option<String> {
        let (total, quorum) = (self.peers.len(), self.committee.quorum);
        let (view, reached) = (self.promises.view, self.reached().min(self.welcomed()));
        Some(if self.is_learner {
            "catching up: this node has new keys, and needs a peer that has read the change of the \
             rules"
                .to_owned()
        } else if reached < quorum {
            format!(
                "waits for {} more: {reached} of {total} members reached, {quorum} needed",
                quorum - reached
            )
        } else if self.lag() > OPEN {
            format!(
                "catching up: segment {} of {}",
                self.head.number,
                self.committed().head.number
            )
        } else if !self.may_vote() {
            "quiet: this member's disk may lack votes that it has cast, so it votes again only \
             after the next view change"
                .to_owned()
        } else if self.lacks_voters() {
            format!(
                "changing to view {view}, and nothing is recorded: {reached} members are reached, \
                 but only {} of the {quorum} needed vote. Start the stopped nodes, and look for \
                 quiet ones",
                self.asking()
            )
        } else if self.promises.changing {
            format!(
                "changing to view {view}: {} of the {quorum} members needed have asked for it",
                self.asking().min(quorum)
            )
        } else {
            return None;
        })
    }

    /// The replica's status. The host adds the finality times and the addresses.
    pub fn status(&self) -> PbftStatus {
        let (members, view) = (&self.committee.members, self.promises.view);
        let name = |member: usize| members[member].node_id.to_string();
        let peer = |member: usize| PbftPeer {
            node_id: name(member),
            view: self.peers[member].progress.view,
            number: self.peers[member].progress.number,
            heard_ms: self.peers[member].heard_ms.map(|at| self.now_ms - at),
            address: String::new(),
        };
        let peers: Vec<_> = self.others().map(peer).collect();
        let mut heads: Vec<_> = peers
            .iter()
            .map(|it| it.number)
            .chain([self.head.number])
            .collect();
        heads.sort_unstable();
        let (trouble, primary) = (self.trouble(), name(self.primary()));
        PbftStatus {
            node_id: name(self.own),
            active: trouble.is_none(),
            quiet: self.promises.quiet_until > 0,
            summary: trouble.unwrap_or_else(|| format!("active in view {view}, primary {primary}")),
            view,
            primary,
            number: self.head.number,
            digest: Bytes::copy_from_slice(&self.head.digest),
            checkpoint: heads[heads.len() - self.committee.quorum] / CHECKPOINT * CHECKPOINT,
            lag: self.lag(),
            reached: self.reached() as u32,
            quorum: self.committee.quorum as u32,
            tolerated: tolerated(members.len()) as u32,
            hybrid: members
                .iter()
                .filter(|it| it.node_key.scheme != SignatureScheme::Ed25519)
                .count() as u32,
            banned: self.peers.iter().filter(|it| it.banned).count() as u32,
            view_changes: self.timers.left,
            peers,
            ..PbftStatus::default()
        }
    }
}

//! Sends this node's votes and heads to the peers.
//!
//! Every peer gets a vote, because any of them may have to write it, and because a peer on another
//! branch of the log can learn of it in no other way. Every peer needs the heads to sign a decision.
//! That takes N² frames, so a busy node sends both to the writer first. The writer puts the votes
//! into the log, and passes t heads on in one frame. A moment later, the node itself sends the others
//! what they may still lack, so that a faulty writer can cause only a short delay.

use std::collections::BTreeMap;

use quorate_protocol::TxId;
use quorate_protocol::state::WITH_RELAYS;
use quorate_protocol::wire::{Batch, SignedStatement, TracedVote};

use crate::api::Now;
use crate::engine::{Engine, LEAST_STAGGER_MS, Timer};

/// A node is busy from so many ballots in progress.
const BUSY: usize = 2;

/// The longest that the other peers wait for a vote.
const LATER_MS: u64 = 1_000;

/// Between nodes whose votes take longer, the detour over the writer would slow ballots down.
const NEAR_MS: u64 = 80;

/// What only the writer has got.
#[derive(Default)]
pub(crate) struct Unspread {
    votes: BTreeMap<TxId, Sent>,
    head: Option<SignedStatement>,
    /// Until when peers may count on this node to pass their heads on, if it is the writer.
    relays_mono: u64,
    /// Up to which segment this node has passed on the heads of t members.
    relayed: u64,
}

struct Sent {
    vote: SignedStatement,
    since_mono: u64,
    /// The segment that has recorded the vote.
    segment: Option<u64>,
}

impl Unspread {
    pub(crate) fn recorded(&mut self, tx_id: &TxId, segment: u64) {
        if let Some(sent) = self.votes.get_mut(tx_id) {
            sent.segment = Some(segment);
        }
    }

    /// What a new writer needs.
    pub(crate) fn for_writer(&self) -> Vec<Batch> {
        let unrecorded = self.votes.values().filter(|it| it.segment.is_none());
        let votes = unrecorded.map(|it| batch_of(it.vote.clone()));
        let head = self.head.iter().map(|it| batch_of_heads([it.clone()]));
        votes.chain(head).collect()
    }
}

/// Each vote gets its own batch. A peer's queue is limited in frames, so a frame must stay small.
fn batch_of(vote: SignedStatement) -> Batch {
    let traced = TracedVote {
        vote: Some(vote),
        traceparent: String::new(),
    };
    Batch {
        votes: vec![traced],
        ..Batch::default()
    }
}

pub(crate) fn batch_of_heads(heads: impl IntoIterator<Item = SignedStatement>) -> Batch {
    Batch {
        heads: heads.into_iter().collect(),
        ..Batch::default()
    }
}

impl Engine {
    pub(crate) fn spread_vote(&mut self, now: Now, tx_id: &TxId, vote: SignedStatement) {
        // In a longer settle window, a peer could still write a dissent that the writer skips.
        let is_urgent = self.state.rules().settle_window_ms() > LEAST_STAGGER_MS;
        if is_urgent || self.admission.in_progress() < BUSY {
            return self.broadcast(now, batch_of(vote));
        }
        self.tell_writer(now, batch_of(vote.clone()));
        let sent = Sent {
            vote,
            since_mono: now.mono_ms,
            segment: None,
        };
        self.unspread.votes.insert(tx_id.clone(), sent);
        let at = now.mono_ms + self.spread_after_ms();
        self.timers.wake_by(Timer::Spread, at);
    }

    /// Sends a head that decisions wait for.
    pub(crate) fn spread_awaited_head(&mut self, now: Now, head: SignedStatement) {
        let batch = batch_of_heads([head.clone()]);
        let is_busy = self.admission.deciding() >= BUSY && self.state.protocol() >= WITH_RELAYS;
        if is_busy {
            self.unspread.relays_mono = now.mono_ms + LATER_MS;
        }
        if !is_busy || self.admission.calm_ms() > NEAR_MS {
            self.unspread.head = None;
            return self.broadcast(now, batch);
        }
        self.tell_writer(now, batch);
        self.unspread.head = Some(head);
        let at = now.mono_ms + self.spread_after_ms();
        self.timers.wake_by(Timer::Spread, at);
    }

    /// Passes the members' heads on, once t of them hold more of the log than before.
    pub(crate) fn relay_heads(&mut self, now: Now) {
        if !self.writes() || now.mono_ms >= self.unspread.relays_mono {
            return;
        }
        let held = self.committed();
        if held > std::mem::replace(&mut self.unspread.relayed, held) {
            let members = self.state.rules().members();
            let heads = members.filter_map(|it| self.head_of(&it.node_id));
            self.send_to_all(batch_of_heads(heads));
        }
    }

    /// The delay stays a small part of the time in which a vote must reach the log.
    fn spread_after_ms(&self) -> u64 {
        (self.state.rules().vote_timeout_ms() / 16).clamp(4, LATER_MS)
    }

    /// Broadcasts the latest head, and the older votes that some member may still lack.
    pub(crate) fn spread_the_rest(&mut self, now: Now) {
        let (held, after_ms) = (self.held_by_all(), self.spread_after_ms());
        let unspread = &mut self.unspread.votes;
        unspread.retain(|_, it| it.segment.is_none_or(|number| number > held));
        // Votes that are nearly due go too, so that the streams can send many together.
        let due = unspread.extract_if(.., |_, it| {
            it.since_mono + after_ms <= now.mono_ms + after_ms / 4
        });
        let mut batches: Vec<_> = due.map(|(_, it)| batch_of(it.vote)).collect();
        if let Some(oldest) = unspread.values().map(|it| it.since_mono).min() {
            self.timers.wake_at(Timer::Spread, oldest + after_ms);
        }
        batches.extend(self.unspread.head.take().map(|it| batch_of_heads([it])));
        for batch in batches {
            self.broadcast(now, batch);
        }
    }
}

//! Sends this node's votes and heads to the peers.
//!
//! Every peer gets a vote, because any of them may have to write it, and because a peer on another
//! branch of the log can learn of it in no other way. Every peer needs the heads to sign a decision.
//! That takes N² frames, so a busy node sends both to the writer first. The writer puts the votes
//! into the log, and passes t heads on in one frame. A moment later, the node itself sends the others
//! what they may still lack, so that a faulty writer can cause only a short delay.
//!
//! In a large cluster, repeating everything to everybody would make a busy writer later still. The
//! first repeats therefore go only to its *deputies*, which are the nodes that take over first.
//!
//! A member that lacks a vote which t members hold in their logs is usually just catching up. The
//! node then waits longer, because a second copy of every vote would fill that member's slow link.

use std::collections::BTreeMap;

use quorate_protocol::ballot::is_final;
use quorate_protocol::state::WITH_RELAYS;
use quorate_protocol::wire::{Batch, SignedStatement, TracedVote};
use quorate_protocol::{NodeId, TxId};

use crate::api::Now;
use crate::engine::{Engine, LEAST_STAGGER_MS, Timer};

/// A node is busy from so many ballots in progress.
pub(crate) const BUSY: usize = 2;

/// The longest that the other peers wait for a vote.
const LATER_MS: u64 = 1_000;

/// Between nodes whose votes take longer, the detour over the writer would slow ballots down. A
/// large cluster takes the detour anyway, because N² frames take longer.
const NEAR_MS: u64 = 80;

/// So many deputies get the first repeat. Their number doubles with the pause between repeats.
const DEPUTIES: u64 = 3;

/// A node keeps no more votes than this for members that are catching up. A member that signs no
/// heads could otherwise make it keep all of them.
const KEPT_MOST: usize = 4_096;

/// What only the writer has got.
#[derive(Default)]
pub(crate) struct Unspread {
    votes: BTreeMap<TxId, Sent>,
    head: Option<SignedStatement>,
    awaited: AwaitedProofs,
    /// Until when peers may count on this node to pass their heads on, if it is the writer.
    relays_mono: u64,
    /// Up to which segment this node has passed on the heads of t members.
    relayed: u64,
}

/// By when the ballots that were decided up to a segment should have their proofs.
#[derive(Default)]
struct AwaitedProofs {
    segment: u64,
    due_mono: u64,
}

struct Sent {
    vote: SignedStatement,
    due_mono: u64,
    /// The pause that ends then.
    pause_ms: u64,
    /// The segment that has recorded the vote.
    segment: Option<u64>,
}

impl Unspread {
    pub(crate) fn recorded(&mut self, tx_id: &TxId, segment: u64) {
        if let Some(sent) = self.votes.get_mut(tx_id) {
            sent.segment = Some(segment);
        }
    }

    pub(crate) fn forget(&mut self, tx_id: &TxId) {
        self.votes.remove(tx_id);
    }

    /// What a new writer needs.
    pub(crate) fn for_writer(&self) -> Vec<Batch> {
        let unrecorded = self.votes.values().filter(|sent| sent.segment.is_none());
        let votes = unrecorded.map(|sent| batch_of(sent.vote.clone()));
        let head = self.head.iter().map(|head| batch_of_heads([head.clone()]));
        votes.chain(head).collect()
    }
}

/// Each vote gets its own batch. A peer's queue is limited in frames, so a frame must stay small.
pub(crate) fn batch_of(vote: SignedStatement) -> Batch {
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

/// When to look again at a repeat that is due at `due_mono` but for the writer's slack. The slack
/// may end early, because the writer's stream may break.
pub(crate) fn after_slack(now: Now, due_mono: u64, slack_ms: u64) -> u64 {
    (now.mono_ms + LATER_MS).clamp(due_mono, due_mono + slack_ms)
}

impl Engine {
    pub(crate) fn spread_vote(&mut self, now: Now, tx_id: &TxId, vote: SignedStatement) {
        // In a longer settle window, a peer could still write a dissent that the writer skips.
        let is_urgent = self.state.rules().settle_window_ms() > LEAST_STAGGER_MS;
        if is_urgent || self.admission.in_progress() < BUSY {
            return self.broadcast(now, batch_of(vote));
        }
        self.tell_writer(now, batch_of(vote.clone()));
        let pause_ms = self.spread_after_ms();
        let sent = Sent {
            vote,
            due_mono: now.mono_ms + pause_ms,
            pause_ms,
            segment: None,
        };
        self.timers.wake_by(Timer::Spread, sent.due_mono);
        self.unspread.votes.insert(tx_id.clone(), sent);
    }

    /// Whether the mesh should announce votes that were sent directly. Under load, all nodes would
    /// request and relay what the log is about to bring them.
    pub(crate) fn announces_votes(&self) -> bool {
        self.admission.in_progress().max(self.unspread.votes.len()) < BUSY || self.knows_a_fork()
    }

    /// Sends a head that decisions wait for.
    pub(crate) fn spread_awaited_head(&mut self, now: Now, head: SignedStatement) {
        let batch = batch_of_heads([head.clone()]);
        let is_busy = self.admission.deciding() >= BUSY && self.state.protocol() >= WITH_RELAYS;
        if is_busy {
            self.unspread.relays_mono = now.mono_ms + LATER_MS + self.slack_ms();
        }
        let is_large = self.mesh.is_some() || self.slack_ms() > 0;
        if !is_busy || self.admission.distance_ms() > NEAR_MS && !is_large {
            self.unspread.head = None;
            return self.broadcast(now, batch);
        }
        self.tell_writer(now, batch);
        let at = now.mono_ms + self.spread_after_ms();
        if self.unspread.head.replace(head).is_none() {
            self.unspread.awaited = AwaitedProofs {
                segment: self.position(),
                due_mono: at,
            };
        }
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
            let heads = members.filter_map(|member| self.head_of(&member.node_id));
            self.send_to_all(batch_of_heads(heads));
        }
    }

    /// The delay stays a small part of the time in which a vote must reach the log.
    fn spread_after_ms(&self) -> u64 {
        (self.state.rules().vote_timeout_ms() / 16).clamp(4, LATER_MS)
    }

    /// The nodes that get a statement which is still missing after this pause. Returns `None` if
    /// every node gets it: in a small cluster, after a long wait, or if something else is wrong.
    pub(crate) fn deputies(&self, pause_ms: u64) -> Option<Vec<NodeId>> {
        let rules = self.state.rules();
        let count = DEPUTIES * pause_ms.div_ceil(LATER_MS);
        let are_few = self.mesh.is_some() && 4 * count <= rules.total() as u64;
        if !are_few || !self.may_wait_after(pause_ms) {
            return None;
        }
        let members = || rules.members().map(|member| &member.node_id);
        let writer = self.writer.first.as_ref()?;
        let later = members().filter(|member| *member > writer);
        let in_turn = later.chain(members().filter(|member| *member < writer));
        let able = in_turn.filter(|member| !self.lacks_stream_to(member));
        Some(able.take(count as usize).cloned().collect())
    }

    /// Whether a statement that is still missing after this pause need not go to every node yet.
    fn may_wait_after(&self, pause_ms: u64) -> bool {
        // The next repeat comes four such pauses after the statement, at the latest.
        let has_time = 4 * pause_ms <= self.state.rules().vote_timeout_ms() / 8;
        has_time && self.is_well_connected() && !self.knows_a_fork()
    }

    /// The nodes that get a vote whose pause has ended, or `None` if all that may lack it get it.
    fn next_receivers(&self, sent: &Sent, committed: u64) -> Option<Vec<NodeId>> {
        let is_committed = sent.segment.is_some_and(|number| number <= committed);
        if is_committed && self.unspread.votes.len() < KEPT_MOST {
            if !self.may_wait_after(sent.pause_ms) {
                return None;
            }
            return Some(Vec::new());
        }
        self.deputies(sent.pause_ms)
    }

    /// Repeats the latest head, and the older votes that some member may still lack.
    pub(crate) fn spread_the_rest(&mut self, now: Now) {
        // Votes that are nearly due go too, so that the streams can send many together.
        let soon = now.mono_ms + self.spread_after_ms() / 4;
        let slack_ms = self.slack_ms();
        let committed = self.committed();
        let held = self.held_by_all();
        let unspread = &mut self.unspread.votes;
        unspread.retain(|_, sent| sent.segment.is_none_or(|number| number > held));
        let is_urgent = |tx_id: &TxId, sent: &Sent| {
            let deadline_ms = self
                .state
                .ballot(tx_id)
                .and_then(|ballot| ballot.deadline_ms());
            deadline_ms.is_some_and(|deadline_ms| {
                deadline_ms <= now.wall_ms + 8 * sent.pause_ms + slack_ms
            })
        };
        let mut due = Vec::new();
        for (tx_id, sent) in unspread.iter().filter(|(_, sent)| sent.due_mono <= soon) {
            let is_urgent = is_urgent(tx_id, sent);
            if is_urgent || sent.due_mono + slack_ms <= soon {
                due.push((tx_id.clone(), is_urgent));
            }
        }
        for (tx_id, is_urgent) in due {
            let Some(mut sent) = self.unspread.votes.remove(&tx_id) else {
                continue;
            };
            if is_urgent {
                self.spread_finally(now, sent);
                continue;
            }
            let Some(receivers) = self.next_receivers(&sent, committed) else {
                self.spread_finally(now, sent);
                continue;
            };
            if sent.segment.is_none() {
                self.tell(&receivers, batch_of(sent.vote.clone()));
            }
            sent.pause_ms *= 2;
            sent.due_mono = now.mono_ms + sent.pause_ms;
            self.unspread.votes.insert(tx_id, sent);
        }
        if let Some(next) = self.unspread.votes.values().map(|sent| sent.due_mono).min() {
            self.timers
                .wake_at(Timer::Spread, after_slack(now, next, slack_ms));
        }
        if self.unspread.head.is_some() && self.head_is_needed(now) {
            let head = self.unspread.head.take();
            self.broadcast(now, batch_of_heads(head));
        }
    }

    /// Whether the head that only the writer has got must go to all nodes now. In a large cluster
    /// it need not, if the log shows in time that the writer has passed the heads on.
    fn head_is_needed(&mut self, now: Now) -> bool {
        if self.mesh.is_none() {
            return true;
        }
        let AwaitedProofs { segment, due_mono } = self.unspread.awaited;
        let due_mono = after_slack(now, due_mono, self.slack_ms());
        if now.mono_ms < due_mono {
            self.timers.wake_by(Timer::Spread, due_mono);
        } else if self.deputies(LATER_MS).is_none() || self.may_lack_heads(segment) {
            return true;
        } else if self.writer.is_held_by(&self.config.node_id, segment + 1) {
            self.unspread.awaited = AwaitedProofs {
                segment: self.position(),
                due_mono: now.mono_ms + LATER_MS,
            };
            self.timers.wake_by(Timer::Spread, now.mono_ms + LATER_MS);
        } else {
            self.unspread.head = None;
        }
        false
    }

    /// Whether some node may wait for the heads up to a segment. New rules, requests and attempts
    /// need heads too, and the log does not show whether they wait for them.
    fn may_lack_heads(&self, number: u64) -> bool {
        let decided = self.locals.iter();
        let decided = decided.filter(|(_, local)| local.decided_at.is_some_and(|at| at <= number));
        let mut ballots = decided.filter_map(|(tx_id, _)| self.state.ballot(tx_id));
        ballots
            .any(|ballot| !ballot.is_proven() || ballot.has_last_nonce && !is_final(ballot.state))
            || self.state.changing().is_some()
            || self.state.requests().next().is_some()
            || self.state.rules().settlement().attempts().is_some()
    }

    /// Sends a vote to every member that has not shown that it holds the vote's segment.
    fn spread_finally(&mut self, now: Now, sent: Sent) {
        let batch = batch_of(sent.vote);
        let Some(number) = sent.segment else {
            return self.broadcast(now, batch);
        };
        if !self.is_well_connected() {
            return self.broadcast(now, batch);
        }
        let members = self.state.rules().members().map(|member| &member.node_id);
        let lacking = members.filter(|member| !self.writer.is_held_by(member, number));
        let lacking: Vec<_> = lacking.cloned().collect();
        // A member that is at work without a stream to this node can ask the mesh.
        let is_remote = |member| self.lacks_stream_to(member) && self.reaches(member);
        match lacking.iter().any(is_remote) {
            true => {
                self.offer_votes(now, &batch.votes);
                self.send_to_all(batch);
            }
            false => self.tell(&lacking, batch),
        }
    }
}

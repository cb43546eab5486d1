//! Reads and writes the replicated log.
//!
//! [`turns`] says which node writes, [`pacing`] says when, and [`batches`] does the writing. Two
//! concurrent writers do no harm, because a repeated statement has no effect.

mod backlog;
mod batches;
mod flights;
mod heads;
mod pacing;
mod turns;

use std::collections::{BTreeMap, BTreeSet};

use quorate_protocol::log::{first, next};
use quorate_protocol::segment::{Head, Void};
use quorate_protocol::statement::{SignedHead, VoteBody};
use quorate_protocol::wire::board_op::Op;
use quorate_protocol::wire::log_message::Said;
use quorate_protocol::wire::{BallotState, BoardEntry, LogMessage};
use quorate_protocol::{NodeId, TxId};

use super::start::Phase;
use crate::api::{Alert, Effect, Now, Record};
use crate::engine::Engine;
use crate::engine::votes::spreading::batch_of;
use backlog::Backlog;
pub(crate) use backlog::{Holds, MOST_HELD};
pub(crate) use flights::{BatchId, UnsignedBatch};
use flights::{Flights, RETRY_MS};

/// How often a node says at least how far it holds the log.
const HEAD_EVERY_MS: u64 = 10_000;

/// A writer that has left a message out of so many segments is skipping it, and is not just busy.
const SKIPS: usize = 4;

/// How many recent segment digests are kept for comparison with other members' heads.
const DIGESTS: usize = 4_096;

/// See [`Engine::has_read_enough`].
const ENTRIES_AT_ONCE: usize = 1_024;

/// What the log lacks, and what is known of who holds it.
#[derive(Default)]
pub(crate) struct Writer {
    pub(crate) backlog: Backlog,
    /// Counts the new heads that were received.
    heard: u64,
    rests: Option<batches::Rests>,
    flights: Flights,
    /// When this node began its last batch.
    wrote_mono: u64,
    /// When it last did so for more than its own business.
    wrote_all_mono: u64,
    pub(crate) latency: pacing::Latency,
    /// Who put the last batch together.
    taker: Option<NodeId>,
    primary: Option<turns::Primary>,
    /// When the settle window ends for the votes that this node wrote last.
    settles_mono: Option<u64>,
    /// See [`Engine::turn`].
    turn: u64,
    /// The member that is first in turn.
    pub(crate) first: Option<NodeId>,
    /// When a segment last made another member the first.
    changed_mono: u64,
    /// When the last segments were read, the latest first.
    reads_mono: [u64; SKIPS],
    /// The digest of the log that earlier versions kept, as far as there is one.
    before: Option<[u8; 32]>,
    /// The last head of each member.
    heads: BTreeMap<NodeId, SignedHead>,
    digests: BTreeMap<u64, [u8; 32]>,
    /// Whether this node should sign a new head as soon as it can.
    tells: bool,
    /// No head is signed before this time, because one is being signed or the key was unavailable.
    next_head_mono: u64,
    told_mono: Option<u64>,
    /// From when on the next head goes to every member.
    spread_mono: u64,
    /// When the store was asked last where the log ends.
    looked_mono: u64,
    /// Ballots whose decision waits until t hold the log.
    unheld: BTreeSet<TxId>,
    /// The members whose heads show a different log.
    apart: BTreeSet<NodeId>,
    /// Whether this node has abandoned its log and is about to restart.
    left: bool,
}

fn message(said: Said) -> LogMessage {
    LogMessage { said: Some(said) }
}

impl Writer {
    /// Resets the writer for new rules. Old heads no longer count, and a queued proof may have lost
    /// a signer.
    pub(crate) fn enter_epoch(&mut self) {
        self.backlog
            .keep(0, |message| matches!(message.said, Some(Said::Vote(_))));
        self.heads.clear();
        self.apart.clear();
        self.tells = true;
    }

    /// Has the time of the next write worked out anew.
    pub(crate) fn reconsider(&mut self) {
        self.rests = None;
    }

    /// Keeps the messages that a stop forbids from the log, even if their batch is being signed.
    pub(crate) fn withdraw_all_but(&mut self, keeps: impl Fn(&LogMessage) -> bool) {
        self.backlog.keep(0, keeps);
        self.flights.discard_unsigned();
        self.rests = None;
    }

    /// Drops the votes of a trustee that have this ballot and choice.
    pub(crate) fn drop_votes(&mut self, node_id: &NodeId, vote: &VoteBody) {
        self.backlog.drop_votes(node_id, vote);
        self.rests = None;
    }

    /// This node writes no more.
    pub(crate) fn retire(&mut self) {
        self.backlog.keep(0, |_| false);
    }

    /// Whether a head names a recent segment of this node's log.
    pub(crate) fn has(&self, head: &SignedHead) -> bool {
        self.digests.get(&head.body.number) == Some(&head.body.segment_digest)
    }

    /// Whether a member has said that it holds this node's log up to a segment.
    pub(crate) fn is_held_by(&self, member: &NodeId, number: u64) -> bool {
        let head = self.heads.get(member);
        head.is_some_and(|head| head.body.number >= number && self.has(head))
    }

    /// The members that hold this node's log, as far as they have said so, and up to where.
    fn holders(&self) -> impl Iterator<Item = u64> {
        // A head with another digest vouches for another branch. Counting it could let both
        // branches of a fork decide.
        let holders = self.heads.values().filter(|head| self.has(head));
        holders.map(|head| head.body.number)
    }

    /// Up to where so many members hold this node's log; none while fewer have said so.
    fn held_by(&self, members: usize) -> Option<u64> {
        let mut numbers: Vec<u64> = self.holders().collect();
        numbers.sort_unstable_by_key(|number| std::cmp::Reverse(*number));
        numbers.get(members.checked_sub(1)?).copied()
    }
}

impl Engine {
    /// Reads what this node has kept.
    pub(crate) fn kept(&mut self, now: Now, entries: Vec<BoardEntry>, segments: &[Vec<u8>]) {
        let mut believed = Vec::new();
        for entry in entries {
            let revision = entry.revision;
            let digest = self.writer.before;
            let digest = digest.unwrap_or_else(|| first(self.state.rules().cluster_id()));
            let digest = next(&digest, &entry);
            match self.state.replay(entry, self.verifier.as_ref()) {
                Ok(derived) => {
                    for event in &derived.events {
                        self.happened(now, event, &derived);
                    }
                    believed.push(derived);
                }
                Err(error) => {
                    self.stop_for_rollback(format!("entry {revision} of the old log: {error}"));
                    return;
                }
            }
            self.writer.before = Some(digest);
            self.state.goes_on_behind(&digest);
        }
        for segment in segments {
            believed.extend(self.read_on(now, segment));
            if self.has_read_enough(&believed) {
                break;
            }
        }
        if !believed.is_empty() {
            self.out.push(Effect::Believed {
                entries: believed,
                replayed: true,
            });
        }
    }

    /// Records the current head, so that other members' heads can be compared with it.
    pub(crate) fn begin_log(&mut self) {
        let Head { number, digest } = self.state.head();
        self.writer.digests.insert(number, digest);
        self.find_turn();
    }

    /// Reads the log on.
    pub(crate) fn segments(&mut self, now: Now, from: u64, segments: Vec<Vec<u8>>) {
        let mut believed = Vec::new();
        let writer = self.writer.first.clone();
        for (number, segment) in (from..).zip(segments) {
            if number != self.position() + 1 || self.writer.left {
                continue;
            }
            let previous = self.state.head().digest;
            believed.extend(self.read_on(now, &segment));
            let time_ms = now.wall_ms;
            // The segment is durable before this node signs a head for it. Others decide on the
            // strength of that head, so a crash must not make this node forget the branch.
            self.persist(Record::Segment {
                number,
                previous,
                time_ms,
                segment,
            });
            // What follows may have to come from elsewhere.
            if self.state.custody().base.number == number {
                self.ask_for_the_head_again(now);
                break;
            }
            if self.has_read_enough(&believed) {
                break;
            }
        }
        self.look_at_unheld();
        if self.writer.first != writer {
            self.writer.changed_mono = now.mono_ms;
            self.writer_changed(now);
        }
        // The writer may never have seen the other vote of a double voter.
        for vote in self.writer.backlog.new_second_votes(&self.state) {
            self.tell(self.writer.first.clone().as_slice(), batch_of(vote));
        }
        if !believed.is_empty() {
            self.out.push(Effect::Believed {
                entries: believed,
                replayed: false,
            });
        }
        self.caught_up(now);
    }

    /// Whether to leave the remaining segments of an event unread, so that the caller can take a
    /// snapshot. While ballots are overdue, even an empty segment loads hundreds of them.
    fn has_read_enough(&self, entries: &[BoardEntry]) -> bool {
        entries.len() >= ENTRIES_AT_ONCE && self.state.has_overdue()
    }

    /// Reads the next segment.
    fn read_on(&mut self, now: Now, segment: &[u8]) -> Vec<BoardEntry> {
        let protocol = self.state.protocol();
        let awaited_holders = self.state.awaits_holders();
        let time_ms = self.state.time_ms();
        let applied = self.state.apply_segment(segment, self.verifier.as_ref());
        if self.state.time_ms() < time_ms {
            self.afterwards.turn_back(self.state.time_ms());
        }
        let Head { number, digest } = self.state.head();
        // Stored segments were already reported when they were first read.
        if let Some(void) = &applied.void
            && self.phase != Phase::Kept
        {
            let detail = format!("segment {number} has no effect: {void}");
            self.alert(Alert::StoreTampering { detail });
            // Whoever wrote it read another log than this one.
            if *void == Void::Elsewhere {
                self.put_back();
            }
        }
        let writer = &mut self.writer;
        writer.tells |= self.state.awaits_holders() && !awaited_holders;
        writer.reads_mono.rotate_right(1);
        writer.reads_mono[0] = now.mono_ms;
        for batch in &applied.batches {
            let messages = &applied.messages[batch.messages.clone()];
            writer.note_taker(batch, messages);
            let said = messages.iter().filter_map(|message| message.said.as_ref());
            for data in said.filter_map(backlog::note_in) {
                self.out.push(Effect::Note {
                    from: batch.taker.clone(),
                    data: data.to_vec(),
                });
            }
        }
        writer.flights.read(&applied.batches);
        if self.state.custody().base.number == number {
            writer.flights.clear();
        }
        writer.backlog.read(&applied.messages);
        writer.digests.insert(number, digest);
        if writer.digests.len() > DIGESTS {
            writer.digests.pop_first();
        }
        self.find_turn();
        for entry in &applied.entries {
            for event in &entry.events {
                self.happened(now, event, entry);
            }
            if let Some(Op::Supersede(op)) = entry.op.as_ref().and_then(|op| op.op.as_ref())
                && let Ok(tx_id) = TxId::new(&op.tx_id)
            {
                self.superseded(now, &tx_id);
            }
        }
        if protocol != self.state.protocol() && self.state.rules().epoch() > 1 {
            self.observe_afresh();
            if self.is_live() {
                self.follow_ballots(now);
            }
        }
        match self.is_live() {
            true => self.watch_collected(now),
            false => self.date_payments(now, &applied.messages),
        }
        self.stop_if_outdated();
        self.plan_soon(now);
        applied.entries
    }

    /// Why this node should open no further ballot, if the log does not keep up with its votes.
    pub(crate) fn back_pressure(&self, now: Now) -> Option<String> {
        let patience = self.turn() * self.stagger_ms() + self.slack_ms();
        self.writer.backlog.pressure(&self.state, now, patience)
    }

    /// How long a message has waited for the log since it became this node's turn to write it.
    pub fn unwritten_ms(&self, now: Now) -> u64 {
        let waited_ms = self.writer.backlog.waited_ms(&self.state, now);
        waited_ms.saturating_sub(self.patience(now))
    }

    /// Raises an alert and restores segments if the store's last segment is below what this node
    /// held when it asked.
    pub(crate) fn is_short(&mut self, last: u64, held: u64) {
        if last < held {
            self.alert(Alert::StoreRollback {
                detail: format!(
                    "the store ends at segment {last}, but this node has {held} segments and is \
                     restoring the missing ones"
                ),
            });
            self.put_back();
        }
    }

    /// Restores this node's segments to the store.
    fn put_back(&mut self) {
        let held = self.committed();
        self.out.push(Effect::PutBack { held });
    }

    /// Whether members sign a decision or an abort when a ballot enters this state.
    pub(crate) fn is_signed_for(state: BallotState) -> bool {
        state == BallotState::Submitted || quorate_protocol::ballot::is_aborted(state)
    }
}

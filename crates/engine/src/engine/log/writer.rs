//! Reads and writes the replicated log.
//!
//! [`turns`] says which node writes. Two concurrent writers do no harm, because only one gets the
//! segment number and the other reads its segment.

mod backlog;
mod heads;
mod turns;

use std::collections::{BTreeMap, BTreeSet};

use quorate_protocol::log::{first, next};
use quorate_protocol::segment::{Head, Void, pack};

use quorate_protocol::statement::{BatchBody, SignedHead};
use quorate_protocol::wire::board_op::Op;
use quorate_protocol::wire::log_message::Said;
use quorate_protocol::wire::{
    BallotState, BoardEntry, LogBatch, LogMessage, SignedStatement, Supports,
};
use quorate_protocol::{NodeId, TxId};

use crate::engine::votes::evaluate::earlier;
use crate::engine::votes::spreading::batch_of;

use super::start::Phase;
use crate::api::{Alert, Effect, Now, Record, Ticket, Written};
use crate::engine::{Engine, Pending, Signing, Timer};
use backlog::Backlog;
pub(crate) use backlog::{Holds, MOST_HELD};

/// How long an answer of the store is waited for, and what was written to be read back.
const ANSWER_MS: u64 = 2_000;

/// When to try again after the store could not be written.
const RETRY_MS: u64 = 500;

/// How often a node says at least how far it holds the log.
const HEAD_EVERY_MS: u64 = 10_000;

/// How long votes wait for the heads that bring the log's time up to the clocks: usually, and at
/// most.
const HEADS_MS: (u64, u64) = (250, 1_000);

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
    rests: Option<Rests>,
    writing: Option<Writing>,
    /// When this node began its last batch.
    wrote_mono: u64,
    pub(crate) latency: turns::Latency,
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

/// Records that there was nothing to write or sign. That stays true until one of these values
/// changes or the time has come.
struct Rests {
    position: u64,
    arrived: u64,
    /// Heads that were heard, where they tell whether it is time.
    heard: Option<u64>,
    until_mono: u64,
}

/// A batch on its way.
struct Writing {
    /// The log's head that it was made for.
    behind: u64,
    until_mono: u64,
    /// Whether the store has it. Otherwise it is being signed, or the store has refused it.
    is_sent: bool,
}

fn message(said: Said) -> LogMessage {
    LogMessage { said: Some(said) }
}

/// How long votes wait for fresh heads while the log's time lags by `lag_ms`. They wait longer if
/// dating them back by that much would put their deadline at risk.
fn wait_for_heads(lag_ms: u64, timeout_ms: u64) -> u64 {
    match lag_ms > timeout_ms / 2 {
        true => (timeout_ms / 4).clamp(HEADS_MS.0, HEADS_MS.1),
        false => HEADS_MS.0,
    }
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
        let (mut believed, writer) = (Vec::new(), self.writer.first.clone());
        for (number, segment) in (from..).zip(segments) {
            if number != self.position() + 1 || self.writer.left {
                continue;
            }
            let previous = self.state.head().digest;
            believed.extend(self.read_on(now, &segment));
            let time_ms = now.wall_ms;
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
        let (protocol, awaited_holders) = (self.state.protocol(), self.state.awaits_holders());
        let applied = self.state.apply_segment(segment, self.verifier.as_ref());
        let Head { number, digest } = self.state.head();
        // Stored segments were already reported when they were first read.
        if let Some(void) = applied.void.filter(|_| self.phase != Phase::Kept) {
            let detail = format!("segment {number} has no effect: {void}");
            self.alert(Alert::StoreTampering { detail });
            // Whoever wrote it read another log than this one.
            if void == Void::Elsewhere {
                self.put_back();
            }
        }
        let writer = &mut self.writer;
        writer.tells |= self.state.awaits_holders() && !awaited_holders;
        writer.reads_mono.rotate_right(1);
        writer.reads_mono[0] = now.mono_ms;
        if let Some(taker) = applied.taker {
            writer.taken_by(taker);
        }
        writer.writing.take_if(|writing| writing.behind < number);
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
            if let Some(Op::Supersede(op)) = entry.op.as_ref().and_then(|it| it.op.as_ref())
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

    /// Writes pending messages or advances the log's time, unless a write is in progress.
    pub(crate) fn write_log(&mut self, now: Now) {
        let stopped = matches!(self.signing, Signing::Stopped(_));
        if self.writer.left || stopped || !self.is_live() || self.rests(now) {
            return;
        }
        self.tell_head(now);
        let opens_mono = self.opens_mono();
        let wake = self.writer.told_mono.map(|at| at + HEAD_EVERY_MS);
        let answer = self.writer.writing.as_ref().map(|it| it.until_mono);
        let overlap = self.overlap_mono(now);
        let ready = earlier(answer, overlap).max(Some(self.paced_mono()));
        if ready > Some(now.mono_ms) {
            self.writer.rests = None;
            self.wake_log(now, earlier(wake, ready));
            return;
        }
        let patience = self.patience(now);
        let stalls = self.writer.reads_mono[0] + self.turn_ms();
        let resend = now.mono_ms + 2 * self.stagger_ms();
        let threshold = self.state.rules().threshold();
        let head_lasts_ms = self.head_lasts_ms();
        let (state, writer) = (&self.state, &mut self.writer);
        writer.writing = None;
        // A log that continues an older one starts only when t members agree on where that one
        // ended.
        let begins = state.head().number == 0 && state.revision() > 0;
        if begins && writer.holders().count() < threshold {
            self.wake_log(now, wake);
            return;
        }
        writer.backlog.keep_wanted(state);
        let news = writer.heads.values();
        let news = news.filter(|head| state.wants_head(&head.node_id, &head.body));
        let news: Vec<SignedHead> = news.cloned().collect();
        // A node that is not first in turn gives the writer time to act.
        let rings = state.would_ring(now.wall_ms.saturating_sub(patience), &news);
        // Votes that are written while the log's time lags can be dated back by the next writer.
        let lags = writer.backlog.has_first_votes(state, now)
            && state.is_ahead(now.wall_ms, state.time_by(now.wall_ms, &news));
        let mut wait_ms = patience;
        if lags {
            let lag_ms = now
                .wall_ms
                .saturating_sub(state.time_by(now.wall_ms, &news));
            wait_ms += wait_for_heads(lag_ms, state.rules().vote_timeout_ms());
        }
        let due = writer
            .backlog
            .oldest(state, now, opens_mono)
            .map(|since| if since > 0 { since + wait_ms } else { 0 });
        // Write a segment so that the dates that the last writer accepted are compared with a
        // second clock.
        let other = state.awaits_another_clock(&self.config.node_id);
        let due = earlier(due, other.then_some(stalls));
        // Each batch processes some of the overdue ballots, even if it has no messages.
        let due = earlier(due, state.has_overdue().then_some(stalls));
        // The votes on their way may reach a threshold, and their ballot then needs a later segment.
        let due = earlier(due, overlap.and(writer.settles_mono));
        // New rules wait for heads in the log.
        let awaits_holders = state.awaits_holders();
        let due = earlier(due, state.would_enact(&news).then_some(stalls));
        if !rings && due.is_none_or(|at| at > now.mono_ms) {
            let passed = state.time_ms().min(now.wall_ms.saturating_sub(patience));
            let next = state.next_alarm_ms(passed);
            // When the alarm is due, each node signs a head with its clock if that is needed, and
            // then writes in its turn.
            let next = next.map(|at_ms| match at_ms > now.wall_ms {
                true => (at_ms - now.wall_ms).saturating_add(patience),
                false => (at_ms + patience).saturating_sub(now.wall_ms).max(50),
            });
            let head_alarm = state.next_alarm_ms(head_lasts_ms);
            let head_alarm = head_alarm.filter(|at_ms| *at_ms > now.wall_ms);
            let next = earlier(next, head_alarm.map(|at_ms| at_ms - now.wall_ms));
            let next = next.map(|in_ms| now.mono_ms.saturating_add(in_ms));
            let next = earlier(due, next);
            // The patience is shorter once the log has stalled.
            let next = next.map(|at| {
                if stalls > now.mono_ms {
                    at.min(stalls)
                } else {
                    at
                }
            });
            let next = earlier(wake, next);
            let certain = state.certain_ms().unwrap_or(0).min(state.time_ms());
            let rung = state.next_alarm_ms(certain);
            writer.rests = Some(Rests {
                position: state.head().number,
                arrived: writer.backlog.arrived,
                heard: (lags || awaits_holders || rung.is_some_and(|at_ms| at_ms <= now.wall_ms))
                    .then_some(writer.heard),
                until_mono: next.unwrap_or(0),
            });
            self.wake_log(now, next);
            return;
        }
        let mut messages = Vec::new();
        // Every node has to verify the heads, so they go in only if the earlier ones do not suffice.
        let is_stale = state.certain_ms().is_none_or(|at_ms| at_ms < now.wall_ms);
        if is_stale || awaits_holders || rings && !state.would_ring(now.wall_ms, &[]) {
            let heads = news.into_iter();
            messages.extend(heads.map(|head| message(Said::Head(head.signed))));
        }
        let resend = writer.primary.is_some().then_some(resend);
        messages.extend(writer.backlog.batch(state, now, opens_mono, resend));
        writer.settles_mono.take_if(|at| *at <= now.mono_ms);
        if messages
            .iter()
            .any(|it| matches!(it.said, Some(Said::Vote(_))))
        {
            writer.settles_mono = Some(now.mono_ms + state.rules().settle_window_ms() + 1);
        }
        if messages
            .iter()
            .any(|it| matches!(it.said, Some(Said::Boot(_))))
        {
            let (generation, protocol) = (self.generation, self.speaks.1);
            messages.push(message(Said::Supports(Supports {
                generation,
                protocol,
            })));
        }
        let behind = state.head();
        writer.wrote_mono = now.mono_ms;
        writer.writing = Some(Writing {
            behind: behind.number,
            until_mono: now.mono_ms + ANSWER_MS,
            is_sent: false,
        });
        let (messages, messages_digest) = pack(messages);
        let body = BatchBody {
            time_ms: now.wall_ms,
            messages_digest,
            submits: false,
        };
        let rules = self.state.rules().clone();
        let pending = |_| Pending::SignBatch(behind, now.wall_ms, messages);
        self.sign(now, pending, &rules, &body);
        self.wake_log(now, earlier(wake, Some(now.mono_ms + ANSWER_MS)));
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

    fn rests(&self, now: Now) -> bool {
        let writer = &self.writer;
        let rests = writer.rests.as_ref().is_some_and(|rests| {
            now.mono_ms < rests.until_mono
                && (rests.position, rests.arrived) == (self.position(), writer.backlog.arrived)
                && rests.heard.is_none_or(|heard| heard == writer.heard)
        });
        rests && !writer.tells
    }

    fn wake_log(&mut self, now: Now, at: Option<u64>) {
        if let Some(at) = at {
            self.timers.wake_at(Timer::Log, at.max(now.mono_ms + 1));
        }
    }

    pub(crate) fn batch_signed(
        &mut self,
        now: Now,
        (head, time_ms, messages): (Head, u64, Vec<u8>),
        result: Result<SignedStatement, String>,
    ) {
        match result {
            Ok(taker) if self.state.head() == head => {
                let batch = LogBatch {
                    messages,
                    taker: Some(taker),
                };
                if let Some(writing) = &mut self.writer.writing {
                    writing.is_sent = true;
                }
                let ticket = self.ask(now, Pending::Write);
                self.out.push(Effect::Write {
                    ticket,
                    head,
                    batch,
                    time_ms,
                });
            }
            // Somebody else has written meanwhile.
            Ok(_) => {
                self.writer.writing = None;
                self.writer.backlog.unsend();
            }
            Err(_) => self.write_again(now),
        }
    }

    fn write_again(&mut self, now: Now) {
        if let Some(writing) = &mut self.writer.writing {
            (writing.until_mono, writing.is_sent) = (now.mono_ms + RETRY_MS, false);
        }
        self.writer.backlog.unsend();
    }

    /// The store's answer to a batch.
    pub(crate) fn written(&mut self, now: Now, ticket: Ticket, result: Result<Written, String>) {
        let Some(asked) = self.tickets.redeem(ticket) else {
            return;
        };
        match result {
            // What counts is what is read back.
            Ok(Written::Here) => {
                let took_ms = now.mono_ms.saturating_sub(asked.mono_ms);
                self.writer.latency.note(took_ms);
            }
            Ok(Written::Taken) => {}
            Ok(Written::Short { last }) => {
                self.is_short(last, asked.position);
                self.write_again(now);
            }
            Err(why) => {
                self.write_again(now);
                self.store_is_away(&why);
            }
        }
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

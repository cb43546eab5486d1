//! Decides which node writes the next segment, and when.
//!
//! With PBFT the primary writes, because any other node's batch must first travel to the primary.
//! With another store, or if the primary does not write, the node that wrote the last segment writes
//! the next one. The next node in turn takes over if the log stalls or skips a message that this
//! node holds.

use quorate_protocol::NodeId;

use super::Writer;
use crate::api::Now;
use crate::engine::{Engine, LEAST_STAGGER_MS};

/// With a vote timeout up to this length, a busy writer gets no extra time.
const SHORT_TIMEOUT_MS: u64 = 2_000;

/// A segment costs every node more than a ballot does, so ballots that overlap share their segments.
/// The pause between two batches is as long as this many writes. Slow or busy machines therefore
/// share more, and fast ones add less latency.
const WRITES_IN_A_PAUSE: u64 = 4;

/// From so many milliseconds for two writes on, ballots are opened in groups. A few ballots then
/// share their segments anyway, so their pause is shorter. See [`Engine::opens_mono`].
const TWO_SLOW_WRITES_MS: u64 = 13;
const WRITES_IN_A_SHORT_PAUSE: u64 = 3;

/// How much of the pause each further ballot in progress allows, and up to which length, in
/// milliseconds. Two ballots allow a third of the default settle window, three allow half of it,
/// and more than a dozen allow all of it.
const FEW_ALLOW_MS: (u64, u64) = (33, 50);
const MANY_ALLOW_MS: (u64, u64) = (4, 101);

/// Hundreds of ballots allow a longer pause. It stays below the time after which another node takes
/// over.
const LONGEST_PACE_MS: u64 = 200;

/// With a longer settle window, a new ballot would wait too long for its group.
const LONGEST_GROUP_MS: u64 = 150;

/// A batch that is on its way for this long may be overlapped by the next one.
const OVERLAP_MS: u64 = 50;

/// A primary is passed over once others have written so many segments in a row.
const PASSED_OVER: u32 = 8;

/// From so many members on, the writer gets 2 ms for each vote in progress beyond the first ones,
/// or three times what recent votes have taken. See [`Engine::slack_ms`].
const SLACK_FROM: usize = 8;
const SLACK_PER_VOTE_MS: u64 = 2;
const VOTES_WITHOUT_SLACK: usize = 128;
const VOTE_TIMES_IN_SLACK: u64 = 3;
const LONGEST_SLACK_MS: u64 = 20_000;

/// The primary of PBFT.
pub(super) struct Primary {
    node_id: NodeId,
    /// How many of the latest segments others have written.
    missed: u32,
}

/// A moving average of the time that the store takes to append a batch, in eighths of a millisecond.
#[derive(Default)]
pub(crate) struct Latency(u64);

impl Latency {
    pub(super) fn note(&mut self, took_ms: u64) {
        // One answer that came after an outage must not slow every turn down for minutes.
        const SLOWEST_MS: u64 = 2_500;
        self.0 = self.0 - (self.0 + 4) / 8 + took_ms.min(SLOWEST_MS);
    }

    /// How many milliseconds so many writes take.
    pub(crate) fn times(&self, writes: u64) -> u64 {
        writes * self.0 / 8
    }
}

impl Writer {
    /// Notes who wrote the segment that was just read.
    pub(super) fn taken_by(&mut self, taker: NodeId) {
        if let Some(primary) = &mut self.primary {
            primary.missed = match primary.node_id == taker {
                true => 0,
                false => primary.missed.saturating_add(1),
            };
        }
        self.taker = Some(taker);
    }
}

impl Engine {
    /// This node's turn to write: 0 for the writer, then in the members' order. Banned
    /// members come last, because no peer sends them anything to write.
    pub(crate) fn turn(&self) -> u64 {
        self.writer.turn
    }

    /// How long this node leaves the log to the nodes before it.
    pub(super) fn turn_ms(&self) -> u64 {
        self.turn() * self.stagger_ms() + self.takeover_slack_ms()
    }

    /// A vote that is late already must not miss its deadline because of the slack.
    fn takeover_slack_ms(&self) -> u64 {
        match self.turn().min(1) * self.slack_ms() {
            0 => 0,
            _ if self.writer.backlog.has_late_votes(&self.state) => 0,
            ms => ms,
        }
    }

    /// The extra time that the writer of a large cluster gets for the ballots in progress. Their
    /// segments have thousands of signatures, and after a needless takeover every statement is
    /// sent and verified again. A writer whose stream is down gets no extra time.
    pub(crate) fn slack_ms(&self) -> u64 {
        let (rules, writer) = (self.state.rules(), self.writer.first.as_ref());
        let votes = self.admission.in_progress() * rules.total();
        // A banned node has no streams, so it cannot tell whether the writer is there.
        let is_gone = |it| self.lacks_stream_to(it) && !self.state.is_banned(&self.config.node_id);
        if rules.total() < SLACK_FROM || votes <= VOTES_WITHOUT_SLACK || writer.is_none_or(is_gone)
        {
            return 0;
        }
        // In a longer settle window, a quick takeover can still write a dissent in time.
        if rules.settle_window_ms() > LEAST_STAGGER_MS {
            return 0;
        }
        let expected_ms = (votes - VOTES_WITHOUT_SLACK) as u64 * SLACK_PER_VOTE_MS;
        let ms = expected_ms.max(VOTE_TIMES_IN_SLACK * self.admission.vote_ms());
        ms.min(rules.vote_timeout_ms() / 16).min(LONGEST_SLACK_MS)
    }

    pub(crate) fn set_primary(&mut self, now: Now, primary: Option<NodeId>) {
        if self.writer.primary.as_ref().map(|it| &it.node_id) == primary.as_ref() {
            return;
        }
        self.writer.primary = primary.map(|node_id| Primary { node_id, missed: 0 });
        self.writer.rests = None;
        let writer = self.writer.first.clone();
        self.find_turn();
        if self.writer.first != writer {
            self.writer_changed(now);
        }
    }

    pub(super) fn find_turn(&mut self) {
        let members = self.state.rules().members().map(|member| &member.node_id);
        let free = members.filter(|node_id| !self.state.is_banned(node_id));
        let free: Vec<&NodeId> = free.collect();
        let place = |node_id: &NodeId| free.iter().position(|other| *other == node_id);
        let primary = self.writer.primary.as_ref();
        let primary = primary.filter(|it| it.missed < PASSED_OVER);
        let primary = primary.and_then(|it| place(&it.node_id));
        let first = primary.or_else(|| place(self.writer.taker.as_ref()?));
        let first = first.unwrap_or(0);
        let turn = place(&self.config.node_id).map(|own| (own + free.len() - first) % free.len());
        self.writer.first = free.get(first).copied().cloned();
        self.writer.turn = turn.unwrap_or(free.len()) as u64;
    }

    /// How long a message or an alarm must be overdue before this node writes. While the log
    /// advances, the writer also gets some segments to catch up. Under load the nodes would
    /// otherwise take the log from each other all the time. That extra wait is limited, so that a
    /// writer that skips a vote cannot make it miss a short deadline.
    pub(super) fn patience(&self, now: Now) -> u64 {
        let slack_ms = self.takeover_slack_ms();
        let least = self.turn() * self.stagger_ms() + slack_ms;
        let timeout = self.state.rules().vote_timeout_ms();
        let extra = (timeout.saturating_sub(SHORT_TIMEOUT_MS) / 8).saturating_sub(slack_ms);
        let [latest, .., earliest] = self.writer.reads_mono;
        // A new writer inherits overdue messages, which would make all nodes take over at once.
        if now.mono_ms < self.writer.changed_mono + least && slack_ms > 0 {
            return least + extra;
        }
        match now.mono_ms < latest + least {
            true => now
                .mono_ms
                .saturating_sub(earliest)
                .clamp(least, least + extra),
            false => least,
        }
    }

    /// The earliest time for this node's next batch. Under load, a node whose takeover has failed
    /// waits for its turn again, so that the attempts of all nodes do not flood the store.
    pub(super) fn paced_mono(&self) -> u64 {
        let writer = &self.writer;
        let has_failed =
            writer.wrote_mono > 0 && writer.taker.as_ref() != Some(&self.config.node_id);
        match has_failed && self.takeover_slack_ms() > 0 {
            true => writer.wrote_mono + self.turn_ms(),
            false => writer.wrote_mono + self.pause_ms(),
        }
    }

    /// The earliest time for the next batch that opens ballots. On a slow or busy cluster, that is the
    /// batch that ends the settle window of the ballots before. All ballots in progress then take
    /// their steps in the same segments, and share the heads, commits and reports of each step.
    pub(super) fn opens_mono(&self) -> u64 {
        let settled_mono = self.writer.backlog.opened_mono + self.window_ms();
        match self.opens_in_groups() {
            true => settled_mono + 1,
            false => 0,
        }
    }

    fn opens_in_groups(&self) -> bool {
        self.admission.in_progress() > 1
            && self.writer.latency.times(2) >= TWO_SLOW_WRITES_MS
            && self.window_ms() <= LONGEST_GROUP_MS
    }

    /// How long after its threshold a ballot can first be decided.
    fn window_ms(&self) -> u64 {
        self.state.rules().settle_window_ms() + 1
    }

    /// The least time between two batches. A ballot that is alone never waits.
    fn pause_ms(&self) -> u64 {
        let others = self.admission.in_progress().saturating_sub(1) as u64;
        let allowed = |(each_ms, most_ms): (u64, u64)| most_ms.min(others * each_ms);
        let latency = &self.writer.latency;
        let mut few_ms = allowed(FEW_ALLOW_MS);
        if self.opens_in_groups() {
            few_ms = few_ms.min(latency.times(WRITES_IN_A_SHORT_PAUSE));
        }
        let extra_ms = self.slack_ms() / 4;
        let allowed_ms = few_ms.max(allowed(MANY_ALLOW_MS)).max(others) + extra_ms;
        let least_ms = allowed_ms.min(latency.times(WRITES_IN_A_PAUSE));
        // Round up to a whole fraction of the settle window, which would otherwise end late.
        let window_ms = self.window_ms();
        let pause_ms = match window_ms.checked_div(least_ms) {
            None | Some(0) => least_ms,
            Some(pauses) => window_ms.div_ceil(pauses),
        };
        pause_ms.min(LONGEST_PACE_MS + extra_ms)
    }

    /// When the next batch may follow the one that is on its way. Only PBFT takes a batch without
    /// the segment before it. Between distant nodes this saves the wait for three message delays.
    pub(super) fn overlap_mono(&self, now: Now) -> Option<u64> {
        let writer = &self.writer;
        let is_sent = writer.writing.as_ref().is_some_and(|it| it.is_sent);
        if !is_sent || writer.primary.is_none() || !self.writes() {
            return None;
        }
        let due = writer.backlog.oldest(&self.state, now, self.opens_mono());
        let due = due.into_iter().chain(writer.settles_mono).min()?;
        Some(due.max(writer.wrote_mono + OVERLAP_MS))
    }
}

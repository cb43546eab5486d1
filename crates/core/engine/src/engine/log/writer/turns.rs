//! Decides which node writes the next segment.
//!
//! With PBFT the primary writes, because any other node's batch must first travel to the primary.
//! With another store, or if the primary does not write, the node that wrote the last segment writes
//! the next one. The next node in turn takes over if the log stalls or skips a message that this
//! node holds.

use quorate_protocol::NodeId;
use quorate_protocol::state::AppliedBatch;
use quorate_protocol::wire::LogMessage;
use quorate_protocol::wire::log_message::Said;

use super::Writer;
use super::backlog::is_written_by_its_author;
use crate::api::Now;
use crate::engine::{Engine, LEAST_STAGGER_MS};

/// With a vote timeout up to this length, a busy writer gets no extra time.
const SHORT_TIMEOUT_MS: u64 = 2_000;

/// A primary is passed over once others have written so many batches in a row.
const PASSED_OVER: u32 = 8;

/// It is passed over at once if another node's batch has changed so much. Under load, each of
/// the further batches would wait for the slack again.
const MANY_ENTRIES: usize = 32;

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
    /// How many of the latest batches others have written.
    missed: u32,
}

impl Writer {
    /// Notes who wrote a batch that was just read.
    pub(super) fn note_taker(&mut self, batch: &AppliedBatch, messages: &[LogMessage]) {
        if let Some(primary) = &mut self.primary {
            if primary.node_id == batch.taker {
                primary.missed = 0;
            } else if is_own_business(messages) {
                return;
            } else if batch.entries >= MANY_ENTRIES {
                primary.missed = PASSED_OVER;
            } else {
                primary.missed = primary.missed.saturating_add(1);
            }
        }
        self.taker = Some(batch.taker.clone());
    }
}

/// Whether a batch has only what every node writes out of turn. That says nothing about the primary.
fn is_own_business(messages: &[LogMessage]) -> bool {
    let said = messages.iter().filter_map(|message| message.said.as_ref());
    let mut said = said
        .filter(|said| !matches!(said, Said::Head(_) | Said::Supports(_)))
        .peekable();
    said.peek().is_some() && said.all(is_written_by_its_author)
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
            _ if self.writer.backlog.has_late_votes() => 0,
            ms => ms,
        }
    }

    /// The extra time that the writer of a large cluster gets for the ballots in progress. Their
    /// segments have thousands of signatures, and after a needless takeover every statement is
    /// sent and verified again. A writer whose stream is down gets no extra time.
    pub(crate) fn slack_ms(&self) -> u64 {
        let rules = self.state.rules();
        let writer = self.writer.first.as_ref();
        let votes = self.admission.unproven_load(rules.total()) * rules.total();
        // A banned node has no streams, so it cannot tell whether the writer is there.
        let is_gone =
            |node_id| self.lacks_stream_to(node_id) && !self.state.is_banned(&self.config.node_id);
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
        if self.writer.primary.as_ref().map(|known| &known.node_id) == primary.as_ref() {
            return;
        }
        if primary.is_none() {
            self.writer.flights.clear();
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
        let primary = primary.filter(|primary| primary.missed < PASSED_OVER);
        let primary = primary.and_then(|primary| place(&primary.node_id));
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

    /// The earliest time for this node's next takeover. Under load, a node whose takeover has failed
    /// waits for its turn again, so that the attempts of all nodes do not flood the store.
    pub(super) fn next_takeover_mono(&self, now: Now) -> u64 {
        let writer = &self.writer;
        let has_failed = writer.taker.as_ref() != Some(&self.config.node_id);
        let latest_mono = writer.wrote_all_mono + self.turn() * self.stagger_ms() + self.slack_ms();
        let is_recent = writer.wrote_all_mono > 0 && now.mono_ms < latest_mono;
        match has_failed && is_recent && self.takeover_slack_ms() > 0 {
            true => latest_mono,
            false => 0,
        }
    }
}

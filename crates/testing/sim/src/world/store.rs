//! A model of the store, which keeps segments in order and may lie about them. It also derives the
//! log's state from the segments, as the reference that the invariants check.

use super::branches::Branch;

use std::sync::Arc;

use quorate_protocol::state::LogState;
use quorate_protocol::wire::log_message::Said;
use quorate_protocol::wire::{BoardEntry, SignedStatement};
use quorate_testkit::{Cluster, FakeVerifier};

/// One log of the store, and what it means.
#[derive(Clone)]
pub struct View {
    pub(super) state: LogState,
    pub(super) branch: Branch,
    /// The protocol version under which the last segment was applied.
    pub(super) protocol_before: u32,
    pub(super) log: Vec<BoardEntry>,
    /// Every report that was ever in one of its segments.
    reports: Vec<SignedStatement>,
    /// All segments that were ever written, and how many of them the store has.
    pub(super) segments: Vec<Vec<u8>>,
    pub(super) kept: usize,
    pub(super) turned_back: bool,
    /// It was lied about.
    pub(super) forged: bool,
}

impl View {
    fn new(cluster: Arc<Cluster>) -> Self {
        Self {
            state: LogState::new(cluster.rules().clone()),
            branch: Branch::new(cluster),
            protocol_before: 0,
            log: Vec::new(),
            reports: Vec::new(),
            segments: Vec::new(),
            kept: 0,
            turned_back: false,
            forged: false,
        }
    }

    /// The log.
    pub fn state(&self) -> &LogState {
        &self.state
    }

    /// Its segments.
    pub fn segments(&self) -> &[Vec<u8>] {
        &self.segments
    }

    /// Every report that was ever in one of its segments.
    pub fn reports(&self) -> &[SignedStatement] {
        &self.reports
    }

    /// Applies the next segment, and returns its entries.
    pub(super) fn apply(&mut self, segment: &[u8]) -> Vec<BoardEntry> {
        self.protocol_before = self.state.protocol();
        let applied = self.state.apply_segment(segment, &FakeVerifier);
        for message in applied.messages {
            if let Some(Said::Report(report)) = message.said {
                self.reports.push(report);
            }
        }
        applied.entries
    }

    /// All that has happened on it.
    pub fn log(&self) -> &[BoardEntry] {
        &self.log
    }

    /// How many segments the store has now.
    pub fn stored(&self) -> u64 {
        self.kept as u64
    }

    /// All clocks were ahead once, and the log's time was turned back.
    pub fn was_turned_back(&self) -> bool {
        self.turned_back
    }

    /// The store has put into the log, or taken from it, what it must not.
    pub fn is_forged(&self) -> bool {
        self.forged
    }

    /// Derives the state again after the log's segments have changed, and returns the new entries.
    pub(super) fn rebuild(&mut self) -> Vec<BoardEntry> {
        self.forged = true;
        self.segments.truncate(self.kept);
        self.state = LogState::new(self.state.rules().first().clone());
        let before = std::mem::take(&mut self.log);
        for segment in self.segments.clone() {
            let entries = self.apply(&segment);
            self.log.extend(entries);
        }
        let same = before.iter().zip(&self.log).take_while(|(a, b)| a == b);
        let (same, news) = self.log.split_at(same.count());
        let rules = self.state.rules();
        self.branch = Branch::new(self.branch.cluster.under(rules.first()).into());
        same.iter()
            .for_each(|entry| self.branch.follow(entry, rules));
        news.to_vec()
    }
}

/// The store.
pub struct Store {
    pub(super) views: Vec<View>,
}

impl Store {
    pub(super) fn new(cluster: Arc<Cluster>) -> Self {
        Self {
            views: vec![View::new(cluster)],
        }
    }

    /// Whether it has kept one log and shown it as it is.
    pub fn is_honest(&self) -> bool {
        matches!(&self.views[..], [view] if !view.forged)
    }

    /// Its logs; an honest store has one.
    pub fn views(&self) -> &[View] {
        &self.views
    }
}

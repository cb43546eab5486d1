//! Feeds the node's metrics, which are declared in `quorate-telemetry`. `state` counts
//! the events of the replicated log, and [`stores`] times the requests to the stores.

mod files;
mod pbft;
pub mod stalls;
mod state;
pub mod stores;

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Deref;
use std::time::{Duration, Instant};

use parking_lot::{Mutex, MutexGuard};
use quorate_engine::{Answer, Reject, StreamId};
use quorate_protocol::ballot::{STATES, is_final, state_name};
use quorate_protocol::wire::{BoardEntry, ViolationType};
use quorate_protocol::words::violation_word;
use quorate_protocol::{NodeId, Rules};
use quorate_telemetry::metrics::{Exporter, Value};
use quorate_telemetry::{Metrics, Stage, StageSink};

use crate::shared::clock::wall_ms;
use crate::shared::queue::Queue;
pub use files::Checksum;
use state::InLog;

/// The label for any node that is not a member. Names that others choose must not create
/// series.
const NO_MEMBER: &str = "other";

/// The metrics of one node, and what it must remember to fill them.
#[derive(Debug)]
pub struct Meter {
    metrics: Metrics,
    exporter: Exporter,
    members: Mutex<BTreeSet<NodeId>>,
    /// Whose they are; none in tests.
    pub own: Option<NodeId>,
    /// Milliseconds since the Unix epoch.
    started_ms: u64,
    state: Mutex<InLog>,
    streams: Mutex<Streams>,
    /// The files in force, by the label `file`.
    files: Mutex<BTreeMap<&'static str, Checksum>>,
    /// When each alert was last raised, by the label `alert`.
    last_raised: Mutex<BTreeMap<&'static str, Instant>>,
}

#[derive(Debug, Default)]
struct Streams {
    up: BTreeMap<StreamId, (Value, Queue)>,
    known: BTreeSet<Value>,
}

impl StageSink for Meter {
    fn passed(&self, stage: Stage, took: Duration) {
        self.metrics.stage(stage, took);
    }
}

impl Deref for Meter {
    type Target = Metrics;

    fn deref(&self) -> &Metrics {
        &self.metrics
    }
}

impl Default for Meter {
    fn default() -> Self {
        Self::of(None)
    }
}

impl Meter {
    /// Creates the metrics of a node under these rules. Known series start at zero.
    pub fn new(own: &NodeId, rules: &Rules) -> Self {
        let meter = Self::of(Some(own.clone()));
        meter.begin();
        meter.rules(rules);
        meter
    }

    fn of(own: Option<NodeId>) -> Self {
        let (metrics, exporter) = Metrics::new();
        Self {
            metrics,
            exporter,
            members: Mutex::default(),
            own,
            started_ms: wall_ms(),
            state: Mutex::default(),
            streams: Mutex::default(),
            files: Mutex::default(),
            last_raised: Mutex::default(),
        }
    }

    /// Initialises the series that alerts and dashboards use, because Prometheus sees no
    /// increase when a series first appears with the value 1.
    fn begin(&self) {
        for kind in KINDS {
            self.votes_rejected_byzantine.of([violation_word(kind)]);
        }
        for state in STATES {
            self.ballots.of([state_name(state)]);
            self.ballot_moves.of([state_name(state)]);
        }
        for state in STATES.into_iter().filter(|state| is_final(*state)) {
            self.ballot_duration.of([state_name(state)]);
        }
        for state in ["SUBMITTED", "CONFIRMED", "FAILED"] {
            self.blockchain_submissions.of([state]);
        }
        for result in ["accepted", "repeated", "refused", "unanswered"] {
            self.client_votes.of([result]);
        }
        for direction in ["sent", "received"] {
            self.gossip_messages.of([direction]);
        }
        for what in ["calls", "frames", "unstarted", "overload"] {
            self.rate_limited.of([what]);
        }
        self.start_time.set(seconds(self.started_ms));
    }

    /// The members that have series of their own.
    pub fn members(&self) -> MutexGuard<'_, BTreeSet<NodeId>> {
        self.members.lock()
    }

    /// A member's keys count no more: no alert waits for it.
    fn left(&self, node_id: &str) {
        self.members().remove(node_id);
        for gauge in [
            &self.peer_reputation,
            &self.member_banned,
            &self.peer_connected,
            &self.last_vote_timestamp,
            &self.stream_queue_depth,
        ] {
            gauge.remove([node_id.to_owned()]);
        }
    }

    fn rules(&self, rules: &Rules) {
        let members = rules.members().map(|member| &member.node_id);
        for node_id in members.filter(|id| self.members().insert((*id).clone())) {
            let label = || [node_id.to_string()];
            self.votes_received.of(label());
            self.peer_reputation.of(label()).set(1.0);
            self.member_banned.of(label());
            for kind in KINDS {
                self.violations
                    .of([node_id.as_str(), violation_word(kind)].map(str::to_owned));
            }
            for kind in ACCUSED {
                self.accusations
                    .of([node_id.as_str(), violation_word(kind)].map(str::to_owned));
            }
            if Some(node_id) != self.own.as_ref() {
                self.peer_connected.of(label());
                self.streams_opened.of(label());
                self.stream_reconnects.of(label());
                self.stream_queue_depth.of(label());
            }
        }
        self.rules_info.clear();
        let info = self.rules_info.of([
            rules.cluster_name().to_owned(),
            rules.cluster_id().to_string(),
            rules.digest().to_string(),
            rules.total().to_string(),
            rules.threshold().to_string(),
        ]);
        info.set(1.0);
        self.rules_epoch.set(rules.epoch() as f64);
    }

    /// Counts an alert and notes when it was raised, because a counter shows no increase for an
    /// alert from before the first scrape. Its age is exported instead of its time, so that the
    /// alert also fires if this node's clock is wrong.
    pub(crate) fn alert_raised(&self, alert: &'static str) {
        self.last_raised.lock().insert(alert, Instant::now());
        self.alerts.of([alert]).inc();
    }

    /// All of it, as OpenMetrics text.
    pub fn export(&self) -> String {
        for (alert, raised) in self.last_raised.lock().iter() {
            let age = raised.elapsed();
            self.alert_age.of([*alert]).set(age.as_secs_f64());
        }
        self.exporter.export()
    }

    /// A member's name as a label, or [`NO_MEMBER`] for any other node.
    pub(crate) fn member(&self, node_id: &str) -> Value {
        match self.members().contains(node_id) {
            true => Value::Owned(node_id.to_owned()),
            false => Value::Borrowed(NO_MEMBER),
        }
    }

    /// Whether an entry is new, as opposed to history that is being replayed.
    pub(crate) fn is_news(&self, entry: &BoardEntry) -> bool {
        entry.time_ms >= self.started_ms
    }

    /// A call was answered with this code.
    pub fn called(&self, method: &'static str, code: tonic::Code) {
        // As many words as there are codes.
        let code = format!("{code:?}");
        self.calls
            .of([Value::Borrowed(method), Value::Owned(code)])
            .inc();
    }

    /// A client was answered.
    pub fn answered(&self, result: &Result<Answer, Reject>) {
        let word = match result {
            Ok(answer) if answer.repeated => "repeated",
            Ok(_) => "accepted",
            Err(reject) => {
                if matches!(reject, Reject::SecondChoice { .. }) {
                    self.sign_guard_refusals.inc();
                }
                if matches!(reject, Reject::Unavailable { reason, .. } if *reason == "OVERLOADED") {
                    self.rate_limited.of(["overload"]).inc();
                }
                "refused"
            }
        };
        self.client_votes.of([word]).inc();
    }

    /// A stream came up.
    pub fn stream_up(&self, stream: StreamId, peer: &NodeId, queue: &Queue) {
        let peer = self.member(peer.as_str());
        let mut streams = self.streams.lock();
        streams.up.insert(stream, (peer.clone(), queue.clone()));
        if !streams.known.insert(peer.clone()) {
            self.stream_reconnects.of([peer.clone()]).inc();
        }
        self.streams_opened.of([peer]).inc();
    }

    /// A stream ended.
    pub fn stream_down(&self, stream: StreamId) {
        self.streams.lock().up.remove(&stream);
    }

    /// How many frames wait for each peer.
    pub fn queues(&self) {
        let mut waiting: BTreeMap<Value, usize> = BTreeMap::new();
        let streams = self.streams.lock();
        for peer in &streams.known {
            waiting.insert(peer.clone(), 0);
        }
        for (peer, queue) in streams.up.values() {
            *waiting.entry(peer.clone()).or_default() += queue.len();
        }
        for (peer, frames) in waiting {
            self.stream_queue_depth.of([peer]).set(number(frames));
        }
    }
}

/// Every type of violation.
const KINDS: [ViolationType; 7] = [
    ViolationType::DoubleVoting,
    ViolationType::MinorityVote,
    ViolationType::InvalidSignature,
    ViolationType::Malformed,
    ViolationType::Operator,
    ViolationType::SilentFailure,
    ViolationType::NonParticipation,
];

/// Those that a node can accuse of.
const ACCUSED: [ViolationType; 3] = [
    ViolationType::InvalidSignature,
    ViolationType::Malformed,
    ViolationType::Operator,
];

/// A count as a gauge or a histogram takes it.
pub fn number(count: usize) -> f64 {
    count as f64
}

/// Milliseconds as seconds.
pub fn seconds(ms: u64) -> f64 {
    ms as f64 / 1000.0
}

/// What a node has counted at one moment; every number only grows.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Counts {
    /// Votes of clients that were refused, for whatever reason.
    pub submits_rejected: u64,
    /// Calls refused for want of the right role.
    pub calls_forbidden: u64,
    /// Calls refused by the rate limit.
    pub calls_limited: u64,
    /// Exchange streams that came up.
    pub streams_opened: u64,
    /// Frames that could not be decoded.
    pub frames_malformed: u64,
    /// Alerts raised.
    pub alerts: u64,
}

impl Meter {
    /// The counts that tests and demonstrations ask for.
    pub fn counts(&self) -> Counts {
        let members = self
            .members()
            .clone()
            .into_iter()
            .map(|m| Value::Owned(m.to_string()));
        let peers = members.chain([Value::Borrowed(NO_MEMBER)]);
        Counts {
            submits_rejected: self.client_votes.of(["refused"]).get(),
            calls_forbidden: self.calls_forbidden.get(),
            calls_limited: self.rate_limited.of(["calls"]).get(),
            streams_opened: peers.map(|p| self.streams_opened.of([p]).get()).sum(),
            frames_malformed: self.gossip_messages_malformed.get(),
            alerts: crate::monitoring::alerts::Name::ALL
                .iter()
                .map(|name| self.alerts.of([name.word()]).get())
                .sum(),
        }
    }
}

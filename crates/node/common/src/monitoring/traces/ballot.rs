//! Holds the tracing state of one ballot. It keeps a small record for each vote in flight,
//! and drops that record once the vote has arrived in the log.

use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;
use std::time::Instant;

use quorate_engine::StreamId;
use quorate_protocol::wire::BallotState;
use quorate_protocol::{Choice, NodeId};
use quorate_telemetry::span::{Attributes, SpanEvent};
use quorate_telemetry::{Span, SpanId, TraceContext};

/// How many votes in flight are tracked per ballot, beyond one per member. The limit keeps
/// a peer that invents votes from using up memory.
const SPARE_TRACKS: usize = 16;

/// What is remembered of a ballot's way, and told at its end.
const PASSED: usize = 64;

/// How a vote came to this node.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Way {
    /// A client handed it in.
    Client,
    /// A peer sent it.
    Stream(StreamId),
    /// The log had it first.
    Log,
}

/// One vote on its way.
#[derive(Debug)]
pub(super) struct Track {
    pub(super) voter: NodeId,
    pub(super) choice: Choice,
    /// Its span `vote.receive`.
    pub(super) receive: SpanId,
    pub(super) way: Way,
    /// The peer that sent it.
    pub(super) from: Option<Arc<str>>,
    pub(super) began: Instant,
    /// What the caller said it belongs to.
    pub(super) link: Option<TraceContext>,
    /// What hangs under it, finished.
    pub(super) spans: Vec<Span>,
    pub(super) events: Vec<SpanEvent>,
    /// Batches with it that the store has not answered yet.
    pub(super) asked: usize,
    /// When the last of them was.
    pub(super) answered: Option<Instant>,
    /// This node has put it into the log.
    pub(super) written: bool,
    /// When this node's mirror had it, and at which revision.
    pub(super) counted: Option<(Instant, u64)>,
    /// It is its voter's second choice, or a dissent.
    pub(super) is_lie: bool,
    /// Why it came to nothing.
    pub(super) failed: Option<Arc<str>>,
}

impl Track {
    /// Nothing more is to come.
    pub(super) fn is_done(&self) -> bool {
        self.asked == 0 && (self.counted.is_some() || self.failed.is_some())
    }
}

/// One submission on its way.
#[derive(Debug)]
pub(super) struct Submission {
    pub(super) began: Instant,
    pub(super) events: Vec<SpanEvent>,
}

/// The tracing state of one ballot.
#[derive(Debug)]
pub(super) struct Ballot {
    /// The root span.
    pub(super) root: TraceContext,
    pub(super) tx: Arc<str>,
    /// Its spans are exported as they come; else they are kept back until it ends.
    pub(super) shown: bool,
    /// The log opened it at this time: milliseconds since the Unix epoch. What is
    /// under the root may go out.
    pub(super) opened_ms: Option<u64>,
    /// It was open before this process came into service.
    pub(super) is_old: bool,
    pub(super) state: BallotState,
    /// The log's votes.
    pub(super) voters: BTreeMap<NodeId, Choice>,
    pub(super) tracks: Vec<Track>,
    pub(super) submission: Option<Submission>,
    /// When it came to its state: milliseconds since the Unix epoch.
    pub(super) since_ms: u64,
    /// States it came to, and what else the log says of its way to the chain.
    pub(super) path: Vec<SpanEvent>,
    /// Spans kept back.
    pub(super) held: Vec<Span>,
    /// When to say next that it waits, on the monotonic clock, and the pause after
    /// that: milliseconds.
    pub(super) waits: Option<(u64, u64)>,
}

impl Ballot {
    pub(super) fn new(root: TraceContext, tx: Arc<str>, shown: bool) -> Self {
        Self {
            root,
            tx,
            shown,
            opened_ms: None,
            is_old: false,
            state: BallotState::Unspecified,
            voters: BTreeMap::new(),
            tracks: Vec::new(),
            submission: None,
            since_ms: 0,
            path: Vec::new(),
            held: Vec::new(),
            waits: None,
        }
    }

    pub(super) fn track(&mut self, voter: &NodeId, choice: &Choice) -> Option<&mut Track> {
        let mut tracks = self.tracks.iter_mut();
        tracks.find(|track| track.voter == *voter && track.choice == *choice)
    }

    /// The log has this very vote.
    pub(super) fn has(&self, voter: &NodeId, choice: &Choice) -> bool {
        self.voters.get(voter) == Some(choice)
    }

    /// What the log says of it.
    pub(super) fn passes(&mut self, at_ms: u64, name: &'static str, attributes: Attributes) {
        // Leases may come and go for as long as a submission is stuck.
        if self.path.len() < PASSED {
            self.path.push(SpanEvent {
                at_ns: at_ms.saturating_mul(1_000_000),
                name,
                attributes,
            });
        }
    }

    /// There is room for one more vote on its way.
    pub(super) fn has_room(&self, members: usize) -> bool {
        self.tracks.len() < members + SPARE_TRACKS
    }
}

/// The names that attributes are full of, each once in memory.
#[derive(Debug, Default)]
pub(super) struct Names(HashMap<NodeId, Arc<str>>);

/// Names in a list; beyond, the number tells.
const LISTED: usize = 32;

impl Names {
    pub(super) fn of(&mut self, node_id: &NodeId) -> Arc<str> {
        if let Some(name) = self.0.get(node_id) {
            return name.clone();
        }
        let name: Arc<str> = node_id.as_str().into();
        self.0.insert(node_id.clone(), name.clone());
        name
    }

    pub(super) fn list<'a>(&mut self, ids: impl Iterator<Item = &'a NodeId>) -> Vec<Arc<str>> {
        ids.take(LISTED).map(|id| self.of(id)).collect()
    }
}

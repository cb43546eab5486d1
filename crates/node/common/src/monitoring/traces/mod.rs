//! Builds the spans of a transaction's trace from the events that pass through the driver.
//! It also measures the duration of each stage, even when no traces are exported.
//!
//! Timestamped events go in, and finished spans come out. The module does no I/O and never
//! waits. It keeps state for the votes and submissions of open ballots, and for the latest headlines.
//!
//! The OpenTelemetry SDK does not fit this purpose. In the SDK, one node owns the root span,
//! a span is visible only once it has ended, and an unsampled trace cannot be exported later
//! when its ballot aborts.
//!
//! | span | from | until |
//! |---|---|---|
//! | a headline, such as `CONFIRMED` | just before the id's first request or ballot | the log's time |
//! | `request`, `request.*` | the log's time | the same, but `request.closed` covers the whole request |
//! | `call.*` | a call that changes a payment has arrived | the engine has taken it |
//! | `policy.ruled` | this trustee's policy has ruled | |
//! | `decision` | the log's time of opening | the same: it is there at once |
//! | `vote.receive` | the vote is here | this node has applied its entry |
//! | `vote.validate` | its signature waits for verification | it is verified |
//! | `vote.store` | this node writes it into the log | the store has answered |
//! | `vote.count` | its entry was read from the log | the engine counts it |
//! | `byzantine.check` | the engine begins to apply the vote's segment | it has compared and counted all votes in it |
//! | `vote.aggregate` | this module repeats the engine's count | the ballot's votes are counted by value |
//! | `threshold.check` | this module repeats the engine's check | the table was asked for the next move |
//! | `board.*` | this node writes what moves a ballot | the store has answered |
//! | `submission.lock` | this node writes the certificate, which gives it the lease | the store has answered |
//! | `submission.submit` | this node begins its first delivery, which may wait for the audit row | the result is in the log |
//! | `submission.persist` | the audit store is asked to write | the write is done |
//! | `ballot.waiting` | the ballot came to its state | nothing moved for 2 s, 8 s, and so on |
//! | `violation`, `member.banned`, `ending.promised` | the log's time | |
//! | `stream.closed` | a liar's stream is closed | |
//! | `decision.closed` | the log's time of opening | the log's time of the end |

mod ballot;
mod calls;
mod chain;
mod headlines;
mod lies;
mod requests;
mod rows;
mod state;
#[cfg(test)]
mod tests;
mod vote;
mod waits;

use std::collections::{BTreeSet, HashMap, VecDeque};
use std::sync::Arc;
use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};

use quorate_engine::{CallId, StreamId, Ticket};
use quorate_protocol::wire::Request;
use quorate_protocol::{Choice, ClusterId, NodeId, Rules, TxId, TxMap};
use quorate_telemetry::span::Voice;
use quorate_telemetry::{Span, SpanId, SpanIds, Stage, StageSink, TraceContext};

use crate::shared::mailbox::Arrival;
use ballot::{Ballot, Names};
use headlines::Tops;

pub use calls::{Act, Arrived, Calls, link_of};
pub use rows::Rows;

/// Transactions that are followed before the log knows them, and after they ended:
/// so many, the oldest go first.
const UNOPENED: usize = 1024;
const ENDED: usize = 1024;

/// Spans kept back in one ballot, and in all of them.
const HELD_OF_ONE: usize = 512;
const HELD: usize = 16_384;

/// How soon it is said that a ballot waits, and how seldom at last: milliseconds.
const WAITS_MS: u64 = 2_000;
const WAITS_LONGEST_MS: u64 = 300_000;

/// Streams that were closed lately, should they turn out to be a liar's.
const CLOSED: usize = 32;

/// Ballots in which one trustee lied, the latest.
const LIES: usize = 4;

/// What is exported.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct Settings {
    /// The share of transactions, 0 to 1.
    pub(crate) ratio: f64,
    /// Votes' values are shown too. Those that prove a lie always are.
    pub(crate) values: bool,
}

/// Whether the spans of a request or a ballot are exported even if nothing goes wrong in it. A later try
/// always is, because its trace would otherwise show only the aborted try before it.
fn is_exported(settings: Settings, context: &TraceContext, tx_id: &TxId) -> bool {
    context.trace_id.is_sampled(settings.ratio) || tx_id.tried_for().is_some()
}

/// One vote among all.
type VoteKey = (TxId, NodeId, Choice);

/// A question under way.
#[derive(Debug)]
struct Question {
    span: SpanId,
    began: Instant,
    what: Asked,
}

#[derive(Debug)]
enum Asked {
    /// To record a vote.
    Vote(VoteKey),
    /// To move a ballot.
    Log { tx_id: TxId, name: &'static str },
}

/// When the engine handled what it handled last.
#[derive(Clone, Copy, Debug)]
struct Handled {
    began: Instant,
    ended: Instant,
}

/// Builds the spans of all open ballots on one node.
pub struct Traces {
    own: NodeId,
    cluster_id: ClusterId,
    /// The latest rules, which the driver keeps up to date.
    pub rules: Arc<Rules>,
    stages: Arc<dyn StageSink>,
    settings: Option<Settings>,
    ids: SpanIds,
    /// A moment on both clocks.
    anchor: (Instant, u64),
    names: Names,
    ballots: TxMap<Ballot>,
    tops: Tops,
    /// The requests that the driver's current batch closes, by the ids of their tries.
    closing: HashMap<String, Request>,
    unopened: VecDeque<TxId>,
    ended: VecDeque<TxId>,
    held: usize,
    waits: BTreeSet<(u64, TxId)>,
    deliveries: HashMap<Ticket, Vec<TxId>>,
    /// What is in the batches on their way to the log.
    writing: HashMap<Ticket, Vec<Question>>,
    requests: HashMap<CallId, VoteKey>,
    streams: HashMap<StreamId, NodeId>,
    closed: VecDeque<(Instant, NodeId, Arc<str>)>,
    lies: HashMap<NodeId, VecDeque<TxId>>,
    /// When the segments of the driver's current batch arrived, and when the engine applied them.
    entries: Option<(Arrival, Option<Handled>)>,
    handled: Handled,
    /// The first vote of the batch that was verified at this time.
    batch: Option<(Instant, TraceContext)>,
    live: bool,
    ready: Vec<Vec<Span>>,
}

impl Traces {
    /// `seed` makes this process's span ids its own; without settings it only measures.
    pub fn new(
        own: NodeId,
        rules: Arc<Rules>,
        stages: Arc<dyn StageSink>,
        settings: Option<Settings>,
        seed: u64,
    ) -> Self {
        let now = Instant::now();
        Self {
            own,
            cluster_id: rules.cluster_id(),
            rules,
            stages,
            settings,
            ids: SpanIds::new(seed),
            anchor: (now, wall_ns()),
            names: Names::default(),
            ballots: TxMap::default(),
            tops: Tops::default(),
            closing: HashMap::new(),
            unopened: VecDeque::new(),
            ended: VecDeque::new(),
            held: 0,
            waits: BTreeSet::new(),
            deliveries: HashMap::new(),
            writing: HashMap::new(),
            requests: HashMap::new(),
            streams: HashMap::new(),
            closed: VecDeque::new(),
            lies: HashMap::new(),
            entries: None,
            handled: Handled {
                began: now,
                ended: now,
            },
            batch: None,
            live: false,
            ready: Vec::new(),
        }
    }

    /// Spans that are finished, in groups that belong together. The driver calls this at the end
    /// of each batch.
    pub fn take_ready(&mut self) -> Vec<Vec<Span>> {
        // The times of segments that had no entries must not be used for later entries.
        self.entries = None;
        std::mem::take(&mut self.ready)
    }

    /// The engine handled an event between these two moments.
    pub fn handled(&mut self, began: Instant, ended: Instant) {
        self.handled = Handled { began, ended };
        // The engine handles further events before the driver reports the applied entries.
        if let Some((_, applied @ None)) = &mut self.entries {
            *applied = Some(Handled { began, ended });
        }
        // The wall clock may have been set.
        if ended.duration_since(self.anchor.0) > Duration::from_secs(1) {
            self.anchor = (Instant::now(), wall_ns());
        }
    }

    /// Entries came from the log; the engine handles them next.
    pub fn entries(&mut self, arrival: Arrival) {
        self.entries = Some((arrival, None));
    }

    fn is_on(&self) -> bool {
        self.settings.is_some() && self.live
    }

    fn shows_values(&self) -> bool {
        self.settings.is_some_and(|settings| settings.values)
    }

    fn measure(&self, stage: Stage, from: Instant, until: Instant) {
        self.stages
            .passed(stage, until.saturating_duration_since(from));
    }

    fn ns(&self, at: Instant) -> u64 {
        let (anchor, wall_ns) = self.anchor;
        let nanos = |d: Duration| u64::try_from(d.as_nanos()).unwrap_or(u64::MAX);
        match at.checked_duration_since(anchor) {
            Some(after) => wall_ns.saturating_add(nanos(after)),
            None => wall_ns.saturating_sub(nanos(anchor.duration_since(at))),
        }
    }

    /// The ballot of a transaction; a new one if it is not followed.
    fn ballot(&mut self, tx_id: &TxId) -> &mut Ballot {
        if !self.ballots.contains_key(tx_id) {
            self.unopened.push_back(tx_id.clone());
            while self.unopened.len() > UNOPENED {
                let Some(oldest) = self.unopened.pop_front() else {
                    break;
                };
                let opened = |ballot: &Ballot| ballot.opened_ms.is_some();
                if !self.ballots.get(&oldest).is_some_and(opened) {
                    self.forget(&oldest);
                }
            }
        }
        self.ballots.get_or_insert_with(tx_id, || {
            let root = TraceContext::decision(&self.cluster_id, tx_id);
            let shown = self
                .settings
                .is_some_and(|settings| is_exported(settings, &root, tx_id));
            Ballot::new(root, tx_id.as_str().into(), shown)
        })
    }

    fn forget(&mut self, tx_id: &TxId) {
        if let Some(ballot) = self.ballots.remove(tx_id) {
            self.held -= ballot.held.len();
            if let Some((at, _)) = ballot.waits {
                self.waits.remove(&(at, tx_id.clone()));
            }
        }
    }

    /// A span of this node, with what all of them say.
    fn span(
        &mut self,
        parent: TraceContext,
        tx: &Arc<str>,
        (span_id, name): (SpanId, &'static str),
        (from, until): (Instant, Instant),
    ) -> Span {
        let times = (self.ns(from), self.ns(until));
        let own = self.names.of(&self.own);
        Span::new(parent, span_id, name, times)
            .with("quorate.tx_id", tx.clone())
            .with("quorate.node_id", own)
    }

    /// A new span under a ballot's root. `None` if tracing is off or the ballot is not followed.
    fn under_root(
        &mut self,
        tx_id: &TxId,
        name: &'static str,
        times: (Instant, Instant),
    ) -> Option<Span> {
        let ballot = self.ballots.get(tx_id).filter(|_| self.is_on())?;
        let (root, tx) = (ballot.root, ballot.tx.clone());
        let span_id = self.ids.next_id();
        Some(self.span(root, &tx, (span_id, name), times))
    }

    /// A span of what the log says: the same on every node.
    fn common(
        &self,
        tx_id: &TxId,
        (name, revision, index): (&'static str, u64, u64),
        (start_ms, end_ms): (u64, u64),
    ) -> Span {
        let ns = |ms: u64| ms.saturating_mul(1_000_000);
        let root = TraceContext::decision(&self.cluster_id, tx_id);
        let span_id = SpanId::in_log(&self.cluster_id, tx_id, (name, revision, index));
        let mut span = Span::new(root, span_id, name, (ns(start_ms), ns(end_ms)))
            .with("quorate.tx_id", tx_id.to_string())
            .with("quorate.revision", revision);
        span.voice = Voice::Cluster;
        span
    }

    /// Lets finished spans of a ballot go, or keeps them back.
    fn emit(&mut self, tx_id: &TxId, spans: Vec<Span>) {
        if spans.is_empty() || self.settings.is_none() {
            return;
        }
        let Some(ballot) = self.ballots.get_mut(tx_id) else {
            return;
        };
        if ballot.shown {
            self.ready.push(spans);
        } else if ballot.held.len() + spans.len() <= HELD_OF_ONE && self.held + spans.len() <= HELD
        {
            self.held += spans.len();
            ballot.held.extend(spans);
        }
    }

    /// From now on all spans of this ballot go out, and those kept back first.
    fn show(&mut self, tx_id: &TxId) {
        if let Some(ballot) = self.ballots.get_mut(tx_id)
            && !ballot.shown
        {
            ballot.shown = true;
            let held = std::mem::take(&mut ballot.held);
            self.held -= held.len();
            if !held.is_empty() {
                self.ready.push(held);
            }
        }
    }
}

fn wall_ns() -> u64 {
    let since = SystemTime::now().duration_since(UNIX_EPOCH);
    since.map_or(0, |since| {
        u64::try_from(since.as_nanos()).unwrap_or(u64::MAX)
    })
}

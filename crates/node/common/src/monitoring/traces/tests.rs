//! Tests the spans that are built from the events of a ballot.

use parking_lot::Mutex;
use quorate_engine::{Now, Written};
use quorate_protocol::segment::pack;
use quorate_protocol::state::{LogState, Outcome};
use quorate_protocol::statement::{VoteBody, bytes_to_sign, parse};
use quorate_protocol::wire::board_event::Event;
use quorate_protocol::wire::{
    BallotState, BoardEntry, BoardEvent, BoardOp, LogBatch, RequestChange, RequestChanged,
    RequestState, SignedStatement,
};
use quorate_testkit::{Cluster, FakeVerifier, NOW, messages_of, number, ops, tx};

use super::ballot::Way;
use super::*;

/// How long the engine takes to apply an entry in these tests.
const APPLYING_NS: u64 = 5_000;

#[derive(Default)]
struct Sink(Mutex<Vec<Stage>>);

impl StageSink for Sink {
    fn passed(&self, stage: Stage, _took: Duration) {
        self.0.lock().push(stage);
    }
}

/// One node's traces over a log of its own.
struct Bench {
    cluster: Cluster,
    state: LogState,
    traces: Traces,
    sink: Arc<Sink>,
    in_service: bool,
    tickets: u64,
}

impl Bench {
    fn new(settings: Option<Settings>) -> Self {
        let cluster = Cluster::new(4, 3);
        let sink = Arc::new(Sink::default());
        let traces = Traces::new(
            cluster.node_id(0),
            cluster.rules().clone(),
            sink.clone(),
            settings,
            7,
        );
        Self {
            state: LogState::new(cluster.rules().clone()),
            cluster,
            traces,
            sink,
            in_service: true,
            tickets: 0,
        }
    }

    fn with_ratio(ratio: f64) -> Self {
        Self::new(Some(Settings {
            ratio,
            values: false,
        }))
    }

    /// This node writes what an operation stands on.
    fn writes(&mut self, ticket: Ticket, op: &BoardOp) {
        let (messages, _) = pack(messages_of(op.op.as_ref().unwrap()));
        let batch = LogBatch {
            messages,
            taker: None,
        };
        self.traces.writes(ticket, &batch);
    }

    fn apply(&mut self, op: &BoardOp) -> BoardEntry {
        match self.state.apply(op, NOW, &FakeVerifier) {
            Ok(Outcome::Applied(entry)) => entry,
            other => panic!("{other:?}"),
        }
    }

    fn believe(&mut self, entry: BoardEntry) {
        let now = Now {
            wall_ms: NOW,
            mono_ms: 0,
        };
        self.traces.entries(Arrival::now());
        let began = Instant::now();
        let ended = began + Duration::from_nanos(APPLYING_NS);
        self.traces.handled(began, ended);
        // The driver always passes another event to the engine after the segments.
        self.traces.handled(ended, ended);
        let (state, in_service) = (&self.state, self.in_service);
        self.traces.believed(&[entry], state, now, in_service);
    }

    fn happens(&mut self, op: &BoardOp) {
        let entry = self.apply(op);
        self.believe(entry);
    }

    fn vote(&self, i: usize, tx_id: &str, value: u64) -> SignedStatement {
        self.cluster.vote(i, &tx(tx_id), number(value), NOW)
    }

    fn ticket(&mut self) -> Ticket {
        self.tickets += 1;
        Ticket {
            generation: 1,
            number: self.tickets,
        }
    }

    fn spans(&mut self) -> Vec<Span> {
        self.traces.take_ready().into_iter().flatten().collect()
    }
}

fn names(spans: &[Span]) -> Vec<&str> {
    spans.iter().map(|span| &*span.name).collect()
}

#[test]
fn the_root_goes_first_and_the_whole_vote_after_it() {
    let mut bench = Bench::with_ratio(1.0);
    let vote = bench.vote(0, "a", 1);
    let ticket = bench.ticket();
    let op = ops::record_vote(vote);
    bench.writes(ticket, &op);
    let entry = bench.apply(&op);
    bench.believe(entry);
    // The store has not answered yet: more is to come.
    assert_eq!(names(&bench.spans()), ["decision"]);
    bench.traces.written(ticket, &Ok(Written::Here));
    let spans = bench.spans();
    let expected = [
        "vote.receive",
        "vote.store",
        "vote.count",
        "byzantine.check",
        "vote.aggregate",
        "threshold.check",
    ];
    assert_eq!(names(&spans), expected);
    let root = TraceContext::decision(&bench.cluster.rules().cluster_id(), &tx("a"));
    let [receive, rest @ ..] = &*spans else {
        unreachable!("six were expected");
    };
    assert_eq!(receive.parent, Some(root.span_id));
    assert!(rest.iter().all(|span| span.parent == Some(receive.span_id)));
    assert_eq!(receive.attribute("quorate.reported"), Some(&true.into()));
    assert!(receive.attribute("quorate.value").is_none());
    // The same vote again, by another way, is no news.
    let key = bench.traces.key(&bench.vote(0, "a", 1)).unwrap();
    let way = Way::Stream(StreamId(1));
    assert!(!bench.traces.arrive(&key, way, Instant::now(), None));
}

#[test]
fn the_count_hangs_under_the_recording_that_it_follows() {
    let mut bench = Bench::with_ratio(1.0);
    bench.traces.live = true;
    let op = ops::record_vote(bench.vote(0, "a", 1));
    let ticket = bench.ticket();
    bench.writes(ticket, &op);
    let entry = bench.apply(&op);
    bench.traces.written(ticket, &Ok(Written::Here));
    bench.believe(entry);
    let spans = bench.spans();
    let of = |name| spans.iter().find(|span| span.name == name).unwrap();
    assert_eq!(of("vote.count").parent, Some(of("vote.store").span_id));
    let check = of("byzantine.check");
    assert_eq!(check.end_ns - check.start_ns, APPLYING_NS);
}

#[test]
fn what_is_not_sampled_is_kept_back_and_shown_when_the_ballot_aborts() {
    let mut bench = Bench::with_ratio(0.0);
    for (i, value) in [(0, 1), (1, 1), (2, 2), (3, 2)] {
        let vote = bench.vote(i, "a", value);
        bench.happens(&ops::record_vote(vote));
    }
    assert!(bench.spans().is_empty());
    bench.happens(&ops::advance(&tx("a"), BallotState::AbortedSplit));
    let spans = bench.spans();
    let count = |name| spans.iter().filter(|span| span.name == name).count();
    assert_eq!(names(&spans)[0], "decision");
    assert_eq!((count("vote.receive"), count("decision.closed")), (4, 1));
    assert_eq!(bench.traces.held, 0);
}

#[test]
fn a_lie_shows_its_ballot_at_once_with_both_values() {
    let mut bench = Bench::with_ratio(0.0);
    for value in [1, 2] {
        let vote = bench.vote(3, "a", value);
        bench.happens(&ops::record_vote(vote));
    }
    let spans = bench.spans();
    let violation = spans.iter().find(|s| s.name == "violation").unwrap();
    for (name, value) in [("quorate.first_value", "1"), ("quorate.second_value", "2")] {
        let value = quorate_telemetry::span::Value::from(value.to_owned());
        assert_eq!(violation.attribute(name), Some(&value));
    }
    assert_eq!(violation.voice, Voice::Cluster);
    let receives = spans.iter().filter(|span| span.name == "vote.receive");
    let lies = receives.map(|span| span.attribute("quorate.result").is_some());
    assert_eq!(lies.collect::<Vec<_>>(), [false, true]);
    let mut own = spans.iter().filter(|span| span.voice == Voice::Node);
    assert!(own.all(|span| span.error.is_none()), "{spans:#?}");
}

#[test]
fn two_nodes_say_the_same_of_the_log() {
    let said = |own: usize, seed| {
        let mut bench = Bench::with_ratio(1.0);
        bench.traces.own = bench.cluster.node_id(own);
        bench.traces.ids = SpanIds::new(seed);
        for value in [1, 2] {
            let vote = bench.vote(3, "a", value);
            bench.happens(&ops::record_vote(vote));
        }
        bench.happens(&ops::advance(&tx("a"), BallotState::AbortedByzantine));
        let spans = bench.spans().into_iter();
        let common = spans.filter(|span| span.voice == Voice::Cluster);
        common.collect::<Vec<_>>()
    };
    let here = said(0, 1);
    let expected = [
        "decision",
        "node4 lied: DOUBLE_VOTING",
        "violation",
        "decision.closed",
        "ABORTED_BYZANTINE",
    ];
    assert_eq!(names(&here), expected);
    assert_eq!(here, said(1, 2));
}

#[test]
fn history_is_not_told_again_but_what_is_still_open_has_its_root() {
    let mut bench = Bench::with_ratio(1.0);
    bench.in_service = false;
    for (i, value) in [(0, 1), (1, 1), (2, 2), (3, 2)] {
        let vote = bench.vote(i, "ended", value);
        bench.happens(&ops::record_vote(vote));
    }
    bench.happens(&ops::advance(&tx("ended"), BallotState::AbortedSplit));
    let vote = bench.vote(0, "open", 1);
    bench.happens(&ops::record_vote(vote));
    assert!(bench.spans().is_empty());
    assert!(bench.sink.0.lock().is_empty(), "nor measured");
    bench.in_service = true;
    let vote = bench.vote(1, "open", 1);
    bench.happens(&ops::record_vote(vote));
    let spans = bench.spans();
    assert_eq!(names(&spans)[..2], ["decision", "vote.receive"]);
    let root = TraceContext::decision(&bench.cluster.rules().cluster_id(), &tx("open"));
    assert_eq!(spans[0].span_id, root.span_id);
    assert!(spans.iter().all(|span| span.trace_id == root.trace_id));
}

#[test]
fn stages_are_measured_also_when_nothing_is_exported() {
    let mut bench = Bench::new(None);
    let op = ops::record_vote(bench.vote(0, "a", 1));
    let ticket = bench.ticket();
    bench.writes(ticket, &op);
    let entry = bench.apply(&op);
    bench.traces.written(ticket, &Ok(Written::Here));
    bench.believe(entry);
    assert!(bench.spans().is_empty());
    let measured = bench.sink.0.lock().clone();
    let expected = [
        Stage::Store,
        Stage::Count,
        Stage::ByzantineCheck,
        Stage::Aggregate,
        Stage::ThresholdCheck,
    ];
    assert_eq!(measured, expected);
    let ballot = bench.traces.ballots.get(&tx("a")).unwrap();
    assert!(ballot.tracks.is_empty());
}

#[test]
fn memory_is_bounded_by_what_is_open() {
    let mut bench = Bench::with_ratio(0.0);
    // Votes for transactions that never come to be.
    for i in 0..2 * UNOPENED {
        let signed = bench.vote(1, &format!("t{i}"), 1);
        let key = bench.traces.key(&signed).unwrap();
        let way = Way::Stream(StreamId(1));
        bench.traces.arrive(&key, way, Instant::now(), None);
    }
    assert_eq!(bench.traces.ballots.len(), UNOPENED);
    // Votes of one trustee that never come to be, in one transaction.
    for value in 0..100 {
        let signed = bench.vote(1, "many", value);
        let key = bench.traces.key(&signed).unwrap();
        bench
            .traces
            .arrive(&key, Way::Stream(StreamId(1)), Instant::now(), None);
    }
    let ballot = bench.traces.ballots.get(&tx("many")).unwrap();
    assert!(ballot.tracks.len() <= 4 + 16);
    // Ballots that ended.
    for i in 0..ENDED + 10 {
        let name = format!("e{i}");
        for (voter, value) in [(0, 1), (1, 1), (2, 2), (3, 2)] {
            let vote = bench.vote(voter, &name, value);
            bench.happens(&ops::record_vote(vote));
        }
        bench.happens(&ops::advance(&tx(&name), BallotState::AbortedSplit));
        bench.spans();
    }
    assert!(bench.traces.ballots.len() <= UNOPENED + ENDED);
    assert_eq!(bench.traces.held, 0);
    assert!(bench.traces.waits.is_empty());
    for i in 0..=headlines::REMEMBERED {
        bench.traces.tops.opened(&tx(&format!("h{i}")), NOW);
    }
    assert_eq!(bench.traces.tops.len(), headlines::REMEMBERED);
}

#[test]
fn the_latest_headline_is_first_also_after_a_restart() {
    let mut bench = Bench::with_ratio(1.0);
    let mut spans = Vec::new();
    let changes = [
        (0, RequestChange::Requested, RequestState::Open),
        (5, RequestChange::Declined, RequestState::Open),
        (5, RequestChange::Withdrawn, RequestState::Open),
        (9, RequestChange::Released, RequestState::Released),
        (60_000, RequestChange::Closed, RequestState::Confirmed),
    ];
    for (revision, (after_ms, change, state)) in (1..).zip(changes) {
        if change == RequestChange::Closed {
            bench.traces.tops = Tops::default();
        }
        let changed = RequestChanged {
            change: change.into(),
            node_id: "node2".into(),
            request: Some(Request {
                opened_ms: NOW,
                state: state.into(),
                ..Request::default()
            }),
        };
        let event = BoardEvent {
            tx_id: "a".into(),
            revision,
            time_ms: NOW + after_ms,
            event: Some(Event::RequestChanged(changed)),
        };
        bench.believe(BoardEntry {
            events: vec![event],
            ..BoardEntry::default()
        });
        spans.extend(bench.spans());
    }
    spans.retain(|span| span.parent.is_none());
    spans.sort_by_key(|span| span.start_ns);
    let expected = [
        "CONFIRMED",
        "RELEASED",
        "OPEN: node2 withdrew",
        "OPEN: node2 declined",
        "request",
    ];
    assert_eq!(names(&spans), expected);
}

#[test]
fn a_stream_that_was_closed_before_the_lie_was_known_is_told_of() {
    let mut bench = Bench::with_ratio(1.0);
    let liar = bench.cluster.node_id(3);
    bench.traces.stream_up(StreamId(1), &liar);
    bench.traces.stream_up(StreamId(2), &liar);
    bench.traces.stream_down(StreamId(1));
    for value in [1, 2] {
        let vote = bench.vote(3, "a", value);
        bench.happens(&ops::record_vote(vote));
    }
    bench.traces.stream_down(StreamId(2));
    let spans = bench.spans();
    let closed = spans.iter().filter(|span| span.name == "stream.closed");
    assert_eq!(closed.count(), 2);
}

#[test]
fn a_statement_of_another_cluster_or_of_nobody_is_not_followed() {
    let bench = Bench::with_ratio(1.0);
    let other = Cluster::new(5, 4).vote(0, &tx("a"), number(1), NOW);
    let body = VoteBody {
        tx_id: tx("a"),
        choice: number(1).into(),
        time_ms: NOW,
    };
    let nobody = NodeId::new("nobody").unwrap();
    let made_up = SignedStatement {
        statement: bytes_to_sign(bench.cluster.rules(), &nobody, &body),
        signature: vec![1; 64],
        approval: Vec::new(),
    };
    for signed in [other, made_up] {
        assert!(parse::<VoteBody>(&signed.statement).is_ok());
        assert!(bench.traces.key(&signed).is_none());
    }
}

#[test]
fn invented_votes_do_not_keep_a_recorded_one_out_of_the_trace() {
    let mut bench = Bench::with_ratio(1.0);
    for value in 10..100 {
        let signed = bench.vote(1, "a", value);
        let key = bench.traces.key(&signed).unwrap();
        let way = Way::Stream(StreamId(1));
        bench.traces.arrive(&key, way, Instant::now(), None);
    }
    let vote = bench.vote(0, "a", 1);
    bench.happens(&ops::record_vote(vote));
    let spans = bench.spans();
    let names = names(&spans);
    assert!(names.contains(&"vote.receive"), "{names:?}");
}

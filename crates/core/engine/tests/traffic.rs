//! Counts what the nodes of a large cluster send to each other, and tests that the savings do not
//! let a faulty writer hold ballots up.

use std::cell::Cell;
use std::rc::Rc;

use quorate_engine::{Effect, StreamId, Wait};
use quorate_protocol::segment::Head;
use quorate_protocol::wire::{BallotState, Batch, frame};
use quorate_protocol::{Domain, TxId};
use quorate_sim::world::hand::{ByHand, Fate};
use quorate_testkit::{Cluster, Options, number, tx};

const BALLOTS: usize = 8;

fn started(nodes: usize) -> ByHand {
    started_with(nodes, 100)
}

fn started_with(nodes: usize, settle_ms: u64) -> ByHand {
    let options = Options::default().times(300_000, settle_ms, 30_000);
    let mut world = ByHand::new(Cluster::with(nodes, 2 * nodes / 3 + 1, options));
    world.run(15_000);
    world
}

fn ids(name: &str, count: usize) -> Vec<TxId> {
    (0..count).map(|n| tx(&format!("{name}{n}"))).collect()
}

/// Returns how long the ballots have taken.
fn decide(world: &mut ByHand, ids: &[TxId]) -> u64 {
    let began = world.wall();
    for id in ids {
        for i in 0..world.cluster.n() {
            if world.runs(i) {
                world.submit(i, id, number(1), Wait::Recorded);
            }
        }
    }
    let is_done = |w: &ByHand, id| w.state(id) == Some(BallotState::Confirmed);
    world.until(|w| ids.iter().all(|id| is_done(w, id)));
    world.wall() - began
}

fn batch_in(effect: &Effect) -> Option<&Batch> {
    match effect {
        Effect::Send { frame, .. } => match &frame.body {
            Some(frame::Body::Batch(batch)) => Some(batch),
            _ => None,
        },
        _ => None,
    }
}

/// The messages and bytes that an average node sends within 30 s, while so many ballots are
/// decided. The writer takes `late_ms` longer for each segment.
fn sent(world: &mut ByHand, name: &str, ballots: usize, late_ms: u64) -> (usize, usize) {
    let sum = Rc::new(Cell::new((0, 0)));
    let counted = sum.clone();
    world.meddle(move |_, effect| {
        if let Effect::Send { frame, .. } = effect {
            let len = frame.body.as_ref().map_or(0, frame::Body::encoded_len);
            counted.update(|(messages, bytes)| (messages + 1, bytes + len));
        }
        Fate::Late(late_ms).when(crate::signs(effect, Domain::Batch))
    });
    let took_ms = decide(world, &ids(name, ballots));
    world.run(30_000 - took_ms);
    let (nodes, (messages, bytes)) = (world.cluster.n(), sum.get());
    (messages / nodes, bytes / nodes)
}

#[allow(clippy::disallowed_macros, reason = "the manual quotes these counts")]
fn traffic_grows_in_proportion(nodes: usize, ballots: usize) {
    let mut world = started(nodes);
    let cases = [
        ("idle", 0, 0),
        ("alone", 1, 0),
        ("busy", ballots, 0),
        ("late", ballots, 1_500),
    ];
    let [idle, _, busy, late] = cases.map(|(name, ballots, late_ms)| {
        let (messages, bytes) = sent(&mut world, name, ballots, late_ms);
        println!("{nodes} nodes, {name}, {ballots} ballots: {messages} messages, {bytes} bytes");
        messages
    });
    // An idle node sends each peer one head in 10 s.
    assert!(idle <= 3 * nodes, "{idle}");
    assert!(busy < idle + ballots * nodes / 2, "{busy}");
    assert!(late < idle + ballots * nodes * 2, "{late}");
}

#[test]
fn what_each_of_twenty_four_nodes_sends() {
    traffic_grows_in_proportion(24, BALLOTS);
}

#[test]
#[ignore = "make test-full"]
fn what_each_of_fifty_nodes_sends_at_full_size() {
    traffic_grows_in_proportion(50, 16);
}

fn writer_of(world: &ByHand) -> usize {
    let mut nodes = 0..world.cluster.n();
    nodes.position(|i| world.engine(i).writes()).unwrap_or(0)
}

#[test]
fn votes_get_past_a_writer_and_past_deputies_that_skip_them() {
    for (faulty, most_ms) in [(1, 1_500), (4, 4_500)] {
        let mut world = started(13);
        let writer = writer_of(&world);
        let voter = (writer + 12) % 13;
        world.meddle(move |i, effect| {
            let fails = i == voter || (i + 13 - writer) % 13 < faulty;
            Fate::Fails(3_600_000).when(fails && matches!(effect, Effect::Write { .. }))
        });
        let vote = |id: TxId| world.submit(voter, &id, number(1), Wait::Recorded);
        let calls: Vec<_> = ids("tx", BALLOTS).into_iter().map(vote).collect();
        world.run(most_ms);
        assert!(calls.into_iter().all(|it| world.answer(it).is_ok()));
    }
}

#[test]
fn a_writer_that_passes_the_heads_on_to_few_nodes_or_none_causes_a_short_delay() {
    for served in [0, 6] {
        let mut world = started(13);
        let (writer, mut relays) = (writer_of(&world), 0);
        world.meddle(move |i, effect| {
            let is_relay = i == writer && batch_in(effect).is_some_and(|it| it.heads.len() > 1);
            relays += usize::from(is_relay);
            Fate::Fails(0).when(is_relay && relays % 12 >= served)
        });
        let took_ms = decide(&mut world, &ids("tx", BALLOTS));
        assert!((1_000..2_000).contains(&took_ms), "{served}: {took_ms}");
    }
}

/// A member that is connected to one voter, and has read nothing of the latest ballots.
struct Behind {
    world: ByHand,
    member: usize,
    voter: usize,
    stream: StreamId,
}

impl Behind {
    fn among(nodes: usize) -> Self {
        let mut world = started(nodes);
        let member = (writer_of(&world) + nodes - 1) % nodes;
        world.kill(member);
        let voter = (member + 2) % nodes;
        let stream = world.tap_as_member(voter, member);
        decide(&mut world, &ids("tx", BALLOTS));
        Self {
            world,
            member,
            voter,
            stream,
        }
    }

    /// Repeats the member's head once a second, and then counts the votes that were sent to it.
    fn votes_after(&mut self, seconds: u64, head: Head) -> usize {
        let world = &mut self.world;
        for _ in 0..seconds {
            let batch = Batch {
                heads: vec![world.cluster.head(self.member, &head, world.wall())],
                ..Batch::default()
            };
            world.say(self.voter, self.stream, frame::Body::Batch(batch));
            world.run(1_000);
        }
        let has_mesh = world.cluster.n() > 12;
        let frames = world.seen().tapped[&self.stream.0].iter();
        let votes = frames.map(|frame| match &frame.body {
            Some(frame::Body::Batch(batch)) if batch.direct || !has_mesh => batch.votes.len(),
            _ => 0,
        });
        votes.sum()
    }
}

#[test]
fn a_member_that_is_behind_gets_recorded_votes_only_after_time_to_catch_up() {
    for nodes in [5, 13] {
        let start = started(nodes).log().head();
        let mut behind = Behind::among(nodes);
        assert_eq!(behind.votes_after(20, start), 0);
        // By now, an eighth of the vote timeout has passed.
        assert_eq!(behind.votes_after(17, start), BALLOTS);
    }
}

#[test]
fn a_member_on_another_branch_gets_recorded_votes_soon() {
    for nodes in [5, 13] {
        let mut behind = Behind::among(nodes);
        let mut other = behind.world.log().head();
        other.digest = started(nodes).log().head().digest;
        assert_eq!(behind.votes_after(5, other), BALLOTS);
    }
}

#[test]
fn a_second_vote_that_only_the_last_node_in_turn_holds_needs_no_takeover() {
    let mut world = started(5);
    let writer = writer_of(&world);
    let (liar, last) = ((writer + 1) % 5, (writer + 4) % 5);
    world.lies(liar);
    world.kill(liar);
    let streams = [writer, last].map(|i| (i, world.tap_as_member(i, liar)));
    for (value, (i, stream)) in (1..).zip(streams) {
        let vote = world
            .cluster
            .vote(liar, &tx("tx"), number(value), world.wall());
        world.say_votes(i, stream, vec![vote]);
    }
    world.run(100);
    assert!(world.log().is_banned(&world.cluster.node_id(liar)));
}

#[test]
fn a_busy_writer_gets_extra_time_unless_it_is_gone_or_a_vote_cannot_wait() {
    for case in ["busy", "gone", "late vote", "long window"] {
        let mut world = started_with(10, if case == "long window" { 3_000 } else { 100 });
        world.submit(writer_of(&world), &tx("old"), number(1), Wait::Recorded);
        world.run(160_000);
        let writer = writer_of(&world);
        world.meddle(move |i, effect| {
            Fate::Fails(3_600_000).when(i == writer && matches!(effect, Effect::Write { .. }))
        });
        let (next, began) = ((writer + 1) % 10, world.wall());
        for id in ids("tx", 100) {
            for i in 0..10 {
                world.submit(i, &id, number(1), Wait::Recorded);
            }
        }
        world.run(100);
        if case == "gone" {
            world.kill(writer);
        } else if case == "late vote" {
            world.submit(next, &tx("old"), number(1), Wait::Recorded);
        }
        world.until(|w| w.engine(next).writes());
        let took_ms = world.wall() - began;
        let expected = if case == "busy" {
            1_900..2_400
        } else {
            250..500
        };
        assert!(expected.contains(&took_ms), "{case}: {took_ms}");
    }
}

#[test]
fn a_banned_writer_does_not_take_itself_for_the_next_one() {
    let mut world = started(5);
    let liar = writer_of(&world);
    world.lies(liar);
    let other = (liar + 1) % 5;
    let stream = world.tap_as_member(other, liar);
    let vote = |value| {
        world
            .cluster
            .vote(liar, &tx("tx"), number(value), world.wall())
    };
    let votes = vec![vote(1), vote(2)];
    world.say_votes(other, stream, votes);
    world.until(|w| w.log().is_banned(&w.cluster.node_id(liar)));
    world.run(1_000);
    let writers: Vec<_> = (0..5).filter(|i| world.engine(*i).writes()).collect();
    assert!(writers.len() == 1 && writers != [liar], "{writers:?}");
}

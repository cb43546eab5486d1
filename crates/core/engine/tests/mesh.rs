//! Tests how statements are relayed, announced and requested in clusters of more than 12 nodes.

use quorate_engine::{StreamId, Wait};
use quorate_protocol::Domain;
use quorate_protocol::wire::{self, BallotState, GoodbyeReason, SignedStatement, frame};
use quorate_sim::plan::Act;
use quorate_sim::world::hand::ByHand;
use quorate_testkit::{Cluster, number, tx};

/// All started and in service; each has a stream to the next one only.
fn line(n: usize, t: usize) -> ByHand {
    let mut world = ByHand::silent(Cluster::new(n, t));
    (0..n).for_each(|i| world.start(i));
    world.until(|w| (0..n).all(|i| w.engine(i).is_in_service()));
    (1..n).for_each(|i| world.connect(i - 1, i));
    world.run(3_000);
    world
}

fn all_vote(world: &mut ByHand, tx_id: &str) {
    for i in 0..world.cluster.n() {
        world.submit(i, &tx(tx_id), number(1), Wait::Recorded);
    }
}

/// The votes that came out of a tapped stream.
fn votes_heard(world: &ByHand, stream: StreamId) -> Vec<SignedStatement> {
    let frames = world.seen().tapped[&stream.0].iter();
    let votes = frames.flat_map(|frame| match &frame.body {
        Some(frame::Body::Batch(batch)) => batch.votes.clone(),
        _ => Vec::new(),
    });
    votes.filter_map(|traced| traced.vote).collect()
}

fn ids_said(world: &ByHand, stream: StreamId) -> (Vec<Vec<u8>>, Vec<Vec<u8>>) {
    let (mut announced, mut requested) = (Vec::new(), Vec::new());
    for frame in &world.seen().tapped[&stream.0] {
        match &frame.body {
            Some(frame::Body::Announcement(said)) => announced.extend(said.ids.clone()),
            Some(frame::Body::StatementRequest(said)) => requested.extend(said.ids.clone()),
            _ => {}
        }
    }
    (announced, requested)
}

fn digest(signed: &SignedStatement) -> Vec<u8> {
    let mut hasher = blake3::Hasher::new();
    hasher.update(&(signed.statement.len() as u64).to_be_bytes());
    hasher.update(&signed.statement);
    hasher.update(&signed.signature);
    hasher.finalize().as_bytes().to_vec()
}

/// Thirteen, of whom the last two are the test's own: one that talks, and one that
/// listens and is in node 0's mesh.
fn with_two_of_the_tests_own() -> (ByHand, StreamId, StreamId) {
    let mut world = ByHand::new(Cluster::new(13, 9));
    world.kill(11);
    world.kill(12);
    let listener = world.tap_as_member(0, 11);
    world.say(0, listener, frame::Body::Graft(wire::Graft {}));
    let talker = world.tap_as_member(0, 12);
    world.run(100);
    (world, talker, listener)
}

#[test]
fn thirteen_decide_and_each_has_a_mesh() {
    let mut world = ByHand::new(Cluster::new(13, 9));
    world.run(5_000);
    for i in 0..13 {
        let degree = world.engine(i).load().mesh_peers;
        assert!((4..=12).contains(&degree), "node {i} has {degree}");
    }
    all_vote(&mut world, "tx_001");
    world.until(|w| w.state(&tx("tx_001")) == Some(BallotState::Confirmed));
    world.run(5_000);
    let wanted = |i: usize| world.engine(i).load().mesh_wanted;
    assert_eq!((0..13).map(wanted).sum::<usize>(), 0);
}

#[test]
fn what_one_says_reaches_the_other_end_of_a_line() {
    // Nobody has a stream to nine others, and nine decisions make a certificate.
    let mut world = line(13, 9);
    all_vote(&mut world, "tx_001");
    world.until(|w| w.state(&tx("tx_001")) == Some(BallotState::Confirmed));
    let twelve = world.engine(12).load().mesh;
    // It pushes its vote, its decision and its heads. Reports do not use the mesh.
    let heads = |i| {
        let signed = world.seen().signed.iter();
        signed
            .filter(|it| it.0 == i && it.1 == Domain::Head)
            .count() as u64
    };
    let most = 2 + heads(12);
    assert!((2..=most).contains(&twelve.pushed), "{}", twelve.pushed);
    // Each statement went over each stream once at most: the votes and decisions of thirteen,
    // and heads until a later one came.
    let pushed: u64 = (0..13).map(|i| world.engine(i).load().mesh.pushed).sum();
    let heads: u64 = (0..13).map(heads).sum();
    let most = 12 * (2 * 13 + heads);
    assert!((2 * 13 * 12..=most).contains(&pushed), "{pushed}");
}

#[test]
fn a_node_that_lost_its_memory_finds_what_was_said_at_its_neighbours() {
    // All must decide, and one reads nothing: the question stays open.
    let mut world = line(13, 13);
    all_vote(&mut world, "tx_001");
    world.run(20);
    world.act(Act::WatchLate {
        node: 12,
        for_ms: 261_000,
    });
    world.run(200_000);
    assert_eq!(world.state(&tx("tx_001")), Some(BallotState::Submitted));
    world.kill(6);
    world.start(6);
    world.connect(5, 6);
    world.connect(6, 7);
    world.run(60_000);
    // The eleven that decided and are not itself.
    let kept = world.engine(6).load().mesh_kept;
    assert!(kept >= 11, "{kept}");

    world.until(|w| w.state(&tx("tx_001")) == Some(BallotState::Confirmed));
}

#[test]
fn a_verified_vote_goes_on_once() {
    let (mut world, talker, listener) = with_two_of_the_tests_own();
    let vote = world
        .cluster
        .vote(12, &tx("tx_001"), number(1), world.wall());
    for _ in 0..3 {
        world.say_votes(0, talker, vec![vote.clone()]);
        world.run(20);
    }
    assert_eq!(votes_heard(&world, listener), [vote]);
}

#[test]
fn nothing_of_a_frame_with_a_forged_vote_goes_on() {
    let (mut world, talker, listener) = with_two_of_the_tests_own();
    let good = world
        .cluster
        .vote(12, &tx("tx_001"), number(1), world.wall());
    let mut forged = world
        .cluster
        .vote(3, &tx("tx_001"), number(2), world.wall());
    forged.signature[3] ^= 1;
    world.say_votes(0, talker, vec![good.clone(), forged]);
    world.run(30);
    assert_eq!(world.goodbye(talker), Some(GoodbyeReason::Protocol));
    assert_eq!(votes_heard(&world, listener), []);
    let (announced, _) = ids_said(&world, listener);
    assert!(!announced.contains(&digest(&good)));
}

#[test]
fn a_vote_that_the_log_can_take_no_more_goes_nowhere() {
    let (mut world, talker, listener) = with_two_of_the_tests_own();
    let lifetime = world.cluster.rules().vote_lifetime_ms();
    let old = world.wall() - lifetime - 1;
    let vote = world.cluster.vote(12, &tx("tx_001"), number(1), old);
    world.say_votes(0, talker, vec![vote.clone()]);
    world.run(5_000);
    assert_eq!(votes_heard(&world, listener), []);
    // Nor is it asked for again.
    let ids = vec![digest(&vote)];
    let announcement = wire::Announcement { ids };
    world.say(0, listener, frame::Body::Announcement(announcement));
    world.run(5_000);
    assert_eq!(ids_said(&world, listener).1, Vec::<Vec<u8>>::new());
}

#[test]
fn what_is_announced_is_requested_and_what_is_requested_is_sent() {
    let (mut world, talker, listener) = with_two_of_the_tests_own();
    let vote = world
        .cluster
        .vote(12, &tx("tx_001"), number(1), world.wall());
    let ids = vec![digest(&vote)];
    let announcement = wire::Announcement { ids: ids.clone() };
    world.say(0, talker, frame::Body::Announcement(announcement));
    world.run(200);
    assert_eq!(ids_said(&world, talker).1, ids);
    world.say_votes(0, talker, vec![vote.clone()]);
    world.run(20);
    // The listener has it from a push; it asks all the same.
    let request = wire::StatementRequest { ids };
    world.say(0, listener, frame::Body::StatementRequest(request));
    world.run(20);
    assert_eq!(votes_heard(&world, listener), [vote.clone(), vote]);
}

#[test]
fn an_id_of_another_length_is_malformed() {
    let (mut world, talker, _) = with_two_of_the_tests_own();
    let ids = vec![vec![7; 31]];
    let announcement = wire::Announcement { ids };
    world.say(0, talker, frame::Body::Announcement(announcement));
    world.run(20);
    assert_eq!(world.goodbye(talker), Some(GoodbyeReason::Protocol));
    world.run(2_000);
    let accused = world.log().member(&world.cluster.node_id(12)).unwrap();
    assert_eq!(accused.accusations.len(), 1);
}

#[test]
fn twelve_need_no_mesh() {
    let mut world = ByHand::new(Cluster::new(12, 8));
    world.kill(11);
    let talker = world.tap_as_member(0, 11);
    let ids = vec![vec![7; 32], vec![8; 31]];
    for body in [
        frame::Body::Announcement(wire::Announcement { ids: ids.clone() }),
        frame::Body::StatementRequest(wire::StatementRequest { ids }),
        frame::Body::Graft(wire::Graft {}),
        frame::Body::Prune(wire::Prune { backoff_ms: 1 }),
    ] {
        world.say(0, talker, body);
    }
    let before = world.seen().tapped[&talker.0].len();
    world.run(5_000);
    assert_eq!(world.seen().tapped[&talker.0].len(), before);
    assert_eq!(world.engine(0).load().mesh_peers, 0);
}

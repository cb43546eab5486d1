//! Tests back pressure. A node opens no new ballot while its votes do not reach the log.

use quorate_engine::{Effect, Reject, Wait};
use quorate_protocol::wire::BallotState;
use quorate_sim::world::hand::{ByHand, Fate};
use quorate_testkit::{Cluster, number, tx};

/// The store hangs: no write is answered, so nobody hears that it is unavailable.
fn hang(world: &mut ByHand) {
    world.meddle(|_, effect| Fate::Fails(3_600_000).when(matches!(effect, Effect::Write { .. })));
}

/// Whether node 0 turns a vote away at once, and has signed nothing for it.
fn is_turned_away(world: &mut ByHand, tx_id: &str) -> bool {
    let request = world.submit(0, &tx(tx_id), number(1), Wait::Recorded);
    world.run(10);
    let guarded = world.places()[0].journal().entries.contains_key(&tx(tx_id));
    match world.seen().answers.get(&request) {
        Some(Err(Reject::Unavailable { reason, why, .. })) if !guarded => {
            assert_eq!(*reason, "COORDINATOR_UNAVAILABLE", "{why}");
            true
        }
        None | Some(Ok(_)) if guarded => false,
        other => panic!("{other:?}"),
    }
}

#[test]
fn a_vote_that_is_overdue_holds_new_ballots_back_and_not_open_ones() {
    let mut world = ByHand::new(Cluster::new(4, 3));
    for i in 1..3 {
        world.submit(i, &tx("open"), number(1), Wait::Recorded);
    }
    world.until(|w| w.engine(0).state().ballot(&tx("open")).is_some());
    hang(&mut world);
    assert!(!is_turned_away(&mut world, "first"));
    world.run(4_900);
    assert!(!is_turned_away(&mut world, "second"));
    world.run(900);
    assert!(is_turned_away(&mut world, "third"));
    assert!(!is_turned_away(&mut world, "first"), "a repetition");
    assert!(!is_turned_away(&mut world, "open"));

    world.meddle(|_, _| Fate::Done);
    world.until(|w| w.state(&tx("open")) == Some(BallotState::Confirmed));
    assert!(!is_turned_away(&mut world, "third"));
}

#[test]
fn what_a_peer_says_turns_no_client_away() {
    let mut world = ByHand::new(Cluster::new(4, 3));
    world.kill(3);
    let stream = world.tap_as_member(0, 3);
    hang(&mut world);
    let vote = world.cluster.vote(3, &tx("its"), number(1), world.wall());
    world.say_votes(0, stream, vec![vote]);
    world.run(10_000);
    assert_eq!(world.engine(0).load().held_votes, 1);
    assert!(!is_turned_away(&mut world, "ours"));
}

//! Tests that nothing keeps nodes from noticing an undone result. A node watches only 256.

use std::cell::RefCell;
use std::collections::BTreeSet;
use std::rc::Rc;

use quorate_engine::{ChainAnswer, ChainAsk, Effect, Event, Sighting, Wait};
use quorate_protocol::TxId;
use quorate_protocol::wire::frame::Body;
use quorate_protocol::wire::{BallotState, Batch, ChainOutcome};
use quorate_sim::plan::Act;
use quorate_sim::world::hand::{ByHand, Fate};
use quorate_testkit::{Cluster, Options, number, tx};

const HONEST: std::ops::Range<usize> = 0..3;
const LIAR: usize = 3;
const VOTE_TIMEOUT_MS: u64 = 300_000;

fn with_liar() -> ByHand {
    let options = Options::default().times(VOTE_TIMEOUT_MS, 100, 1_000);
    let mut world = ByHand::new(Cluster::with(4, 3, options));
    world.kill(LIAR);
    world.lies(LIAR);
    world
}

/// Pays so many ids, in blocks well after those of all earlier payments.
fn pay(world: &mut ByHand, prefix: &str, count: usize) -> Vec<TxId> {
    world.run(20_000);
    let ids = Vec::from_iter((0..count).map(|at| tx(&format!("{prefix}-{at}"))));
    for id in &ids {
        for node in HONEST {
            world.submit(node, id, number(42), Wait::Recorded);
        }
    }
    for id in &ids {
        world.until(|w| w.state(id) == Some(BallotState::Confirmed));
    }
    world.run(1_000);
    ids
}

/// The liar says again and again that these results were undone, so the nodes watch them again.
fn distract(world: &mut ByHand, ids: &[TxId]) {
    let streams = Vec::from_iter(HONEST.map(|node| world.tap_as_member(node, LIAR)));
    for id in ids.iter().cycle().take(5 * ids.len()) {
        let ballot = world.log().observable(id).unwrap();
        let reservation = ballot.reservation.as_ref().unwrap();
        let undone = ChainOutcome::Undone;
        let cluster = &world.cluster;
        let lie = cluster.observation_in_round(LIAR, id, reservation, undone, ballot.round);
        for (node, stream) in streams.iter().enumerate() {
            let batch = Batch {
                observations: vec![lie.clone()],
                ..Batch::default()
            };
            world.say(node, *stream, Body::Batch(batch));
        }
        world.run(1);
    }
}

/// The chain loses all payments but the first so many.
fn undo_all_after(world: &mut ByHand, kept: usize) {
    for depth in 1..10_000 {
        if world.mined().count() > kept {
            world.act(Act::Reorganise { depth, drop: true });
        }
    }
    assert_eq!(world.mined().count(), kept);
}

/// Sets all honest clocks so far ahead. They are corrected two minutes later.
fn set_clocks(world: &mut ByHand, by_ms: i64) {
    for node in HONEST {
        world.act(Act::Clock {
            node,
            by_ms,
            for_ms: 120_000,
        });
    }
}

fn nonce_of(world: &ByHand, id: &TxId) -> u64 {
    let ballot = world.log().ballot(id).unwrap();
    ballot.reservation.as_ref().unwrap().nonce
}

/// A ballot's deadline also makes the nodes look at its result, but only minutes later.
fn assert_paid_again_soon(world: &mut ByHand, payments: usize) {
    let began = world.wall();
    world.until(|w| w.mined().count() == payments);
    let took = world.wall() - began;
    assert!(took < 60_000, "{took} ms");
}

#[test]
fn observations_of_old_results_do_not_displace_the_latest() {
    let mut world = with_liar();
    let older = pay(&mut world, "older", 300);
    pay(&mut world, "latest", 1);
    distract(&mut world, &older);
    undo_all_after(&mut world, 300);
    assert_paid_again_soon(&mut world, 301);
}

#[test]
fn late_votes_do_not_displace_the_latest_result_at_a_restart() {
    let mut world = with_liar();
    let older = pay(&mut world, "older", 300);
    let latest = pay(&mut world, "latest", 1);
    let stream = world.tap_as_member(0, LIAR);
    // The liar's vote ends the roll call of each ballot.
    for id in latest.iter().chain(&older) {
        let vote = world.cluster.vote(LIAR, id, number(42), world.wall());
        world.say_votes(0, stream, vec![vote]);
        world.until(|w| w.log().ballot(id).unwrap().votes.len() == 4);
    }
    world.run(1_000);
    for node in HONEST {
        world.restart(node);
        world.until(|w| w.engine(node).is_in_service());
    }
    world.connect_all();
    world.run(1_000);
    undo_all_after(&mut world, 300);
    assert_paid_again_soon(&mut world, 301);
}

#[test]
fn observations_of_old_results_do_not_end_the_search_through_neighbours() {
    let mut world = with_liar();
    let older = pay(&mut world, "older", 300);
    let unwatched = pay(&mut world, "unwatched", 4);
    let watched = pay(&mut world, "watched", 256);
    undo_all_after(&mut world, 300);
    // The nodes begin to check the neighbours, but get no answer while the liar talks.
    let nearest = watched
        .iter()
        .min_by_key(|id| nonce_of(&world, id))
        .unwrap();
    world.until(|w| w.state(nearest) == Some(BallotState::Submitted));
    world.chain_away(true);
    let is_unnoticed = |id| world.state(id) == Some(BallotState::Confirmed);
    assert!(unwatched.iter().any(is_unnoticed));
    distract(&mut world, &older);
    world.chain_away(false);
    assert_paid_again_soon(&mut world, 560);
}

#[test]
fn a_lagging_endpoint_does_not_end_the_search_through_neighbours() {
    const LAGGING: usize = 2;
    let mut world = with_liar();
    let older = pay(&mut world, "older", 300);
    let unwatched = pay(&mut world, "unwatched", 4);
    pay(&mut world, "watched", 256);
    let nonces = Vec::from_iter(unwatched.iter().map(|id| nonce_of(&world, id)));
    let looks = Rc::new(RefCell::new(Vec::new()));
    let held = Rc::clone(&looks);
    world.meddle(move |node, effect| match effect {
        Effect::Chain {
            ticket,
            ask: ChainAsk::Look { reservation, .. },
        } if node == LAGGING && nonces.contains(&reservation.nonce) => {
            held.borrow_mut().push(*ticket);
            Fate::Fails(5_000)
        }
        _ => Fate::Done,
    });
    undo_all_after(&mut world, 300);
    world.until(|_| looks.borrow().len() >= unwatched.len());
    for ticket in looks.take() {
        let final_block = Some(0);
        let answer = ChainAnswer::Seen(Sighting::Unused { final_block });
        world.feed(LAGGING, Event::Chain { ticket, answer });
    }
    distract(&mut world, &older);
    world.meddle(|_, _| Fate::Done);
    assert_paid_again_soon(&mut world, 560);
}

#[test]
fn a_taken_nonce_does_not_end_the_search_through_neighbours() {
    let mut world = with_liar();
    let unwatched = pay(&mut world, "unwatched", 4);
    let unwatched = BTreeSet::from_iter(unwatched.iter().map(|id| nonce_of(&world, id)));
    world.act(Act::Unexpected);
    let moved = pay(&mut world, "moved", 1).remove(0);
    let new_nonce = nonce_of(&world, &moved);
    assert_eq!(world.log().reserved_for(new_nonce - 1), Some(&moved));
    pay(&mut world, "watched", 255);
    // Only the moved payment is seen as undone, so no other ballot can lead the search.
    let looks = Rc::new(RefCell::new(BTreeSet::new()));
    let noted = Rc::clone(&looks);
    world.meddle(move |_, effect| match effect {
        Effect::Chain {
            ask: ChainAsk::Look { reservation, .. },
            ..
        } if reservation.nonce != new_nonce => {
            noted.borrow_mut().insert(reservation.nonce);
            Fate::Fails(1)
        }
        _ => Fate::Done,
    });
    world.run(20_000);
    assert!(looks.borrow().is_disjoint(&unwatched));
    undo_all_after(&mut world, unwatched.len() + 1);
    world.until(|w| w.state(&moved) == Some(BallotState::Submitted));
    world.run(1_000);
    assert!(looks.borrow().is_superset(&unwatched));
}

#[test]
fn results_from_before_a_correction_of_the_clocks_do_not_displace_the_latest() {
    const AHEAD_MS: u64 = 3_600_000;
    let mut world = with_liar();
    set_clocks(&mut world, AHEAD_MS as i64);
    let older = pay(&mut world, "older", 300);
    pay(&mut world, "ahead", 200);
    assert!(world.log().time_ms() > world.wall() + AHEAD_MS / 2);
    world.until(|w| w.log().time_ms() <= w.wall());
    pay(&mut world, "latest", 1);
    distract(&mut world, &older);
    undo_all_after(&mut world, 500);
    assert_paid_again_soon(&mut world, 501);
}

#[test]
fn results_collected_before_a_correction_of_the_clocks_do_not_displace_the_latest() {
    const DAY_MS: i64 = 86_400_000;
    let mut world = with_liar();
    set_clocks(&mut world, DAY_MS);
    let collected = pay(&mut world, "collected", 300);
    set_clocks(&mut world, 3 * DAY_MS);
    world.until(|w| collected.iter().all(|id| w.log().ballot(id).is_none()));
    world.until(|w| w.log().time_ms() <= w.wall());
    pay(&mut world, "latest", 1);
    distract(&mut world, &collected);
    undo_all_after(&mut world, 300);
    assert_paid_again_soon(&mut world, 301);
}

/// After a restart, a node watches only the results that its snapshot has kept in memory.
#[test]
fn a_snapshot_keeps_the_latest_result_beside_a_later_abort() {
    let mut world = with_liar();
    let mut paid = pay(&mut world, "paid", 20);
    paid.sort_by_key(|id| nonce_of(&world, id));
    let aborted = tx("aborted");
    for node in HONEST {
        world.submit(node, &aborted, number(node as u64), Wait::Recorded);
    }
    world.run(2 * VOTE_TIMEOUT_MS);
    assert_eq!(world.state(&aborted), Some(BallotState::AbortedSplit));
    let archived = world.log().snapshot(1).ballots;
    assert!(!archived.contains_key(&aborted));
    let kept = Vec::from_iter(paid.iter().filter(|id| !archived.contains_key(*id)));
    assert_eq!(kept, [&paid[19]]);
}

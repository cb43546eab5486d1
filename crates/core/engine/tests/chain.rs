//! Tests failures on the way to the chain: lost answers, foreign transactions, reorganisations and
//! a deliverer that dies.

use std::cell::RefCell;
use std::rc::Rc;

use crate::{UNDO_ALL, signs};
use quorate_engine::{Alert, ChainAsk, Effect, Wait};
use quorate_protocol::Domain;
use quorate_protocol::wire::board_op::Op;
use quorate_protocol::wire::frame::Body;
use quorate_protocol::wire::{BallotState, Batch, OperatorActKind};
use quorate_sim::plan::Act;
use quorate_sim::tx::Tx;
use quorate_sim::world::hand::{ByHand, Fate};
use quorate_testkit::{Cluster, Options, number, ops, tx};

fn four() -> ByHand {
    ByHand::new(Cluster::with(
        4,
        3,
        Options::default().times(60_000, 100, 1_000),
    ))
}

fn decide(world: &mut ByHand, id: &str) -> quorate_protocol::TxId {
    let id = tx(id);
    for i in 0..3 {
        world.submit(i, &id, number(42), Wait::Recorded);
    }
    id
}

/// An unexpected transaction uses the account's first nonce, which this gives.
fn take_first_nonce(world: &mut ByHand) -> u64 {
    world.act(Act::Unexpected);
    world.run(200);
    world.cluster.rules().chain().first_nonce
}

#[test]
fn an_answer_lost_after_sending_costs_no_second_action() {
    let mut world = four();
    world.noise().chain_lost = 1_000;
    let id = decide(&mut world, "tx_001");
    world.until(|w| w.state(&id) == Some(BallotState::Confirmed));
    assert_eq!(world.mined().count(), 1);
}

#[test]
fn a_chain_that_takes_nothing_is_waited_for() {
    let mut world = four();
    let sends = |effect: &Effect| {
        matches!(
            effect,
            Effect::Chain {
                ask: ChainAsk::Deliver(_),
                ..
            }
        )
    };
    world.meddle(move |_, effect| Fate::Fails(1).when(sends(effect)));
    let id = decide(&mut world, "tx_001");
    world.run(40_000);
    assert_eq!(world.state(&id), Some(BallotState::Submitted));
    // Whoever tries says once that it is in vain, and why.
    let told = |alert: &&Alert| matches!(alert, Alert::Submission { detail, .. } if detail.ends_with("away"));
    let told = (0..4).map(|i| world.alerts(i).iter().filter(told).count());
    let told: Vec<_> = told.collect();
    assert_eq!(told.iter().max(), Some(&1), "{told:?}");
    world.meddle(|_, _| Fate::Done);
    world.until(|w| w.state(&id) == Some(BallotState::Confirmed));
    assert_eq!(world.mined().count(), 1);
}

#[test]
fn a_transaction_that_the_chain_drops_is_delivered_again() {
    let mut world = four();
    let id = decide(&mut world, "tx_001");
    // Each node's first delivery is accepted and then dropped.
    while world.seen().delivered.len() < 4 {
        world.run(1);
        world.act(Act::Fee { attempt: 1 });
    }
    assert_eq!(world.mined().count(), 0);
    world.until(|w| w.state(&id) == Some(BallotState::Confirmed));
    assert_eq!(world.mined().count(), 1);
}

#[test]
fn one_node_delivers_when_nothing_fails() {
    let mut world = four();
    let id = decide(&mut world, "tx_001");
    world.until(|w| w.state(&id) == Some(BallotState::Confirmed));
    world.run(60_000);
    assert_eq!(world.seen().delivered.len(), 1);
    assert_eq!(world.log().ballot(&id).unwrap().lease, None);
}

#[test]
fn a_taken_nonce_is_an_alarm_and_reserved_anew() {
    let mut world = four();
    let first = take_first_nonce(&mut world);
    let id = decide(&mut world, "tx_001");
    world.until(|w| w.state(&id) == Some(BallotState::Confirmed));
    let ballot = world.log().ballot(&id).unwrap();
    assert_eq!(ballot.reservation.as_ref().unwrap().nonce, first + 1);
    assert!((0..4).all(|i| {
        world
            .alerts(i)
            .iter()
            .any(|alert| matches!(alert, Alert::NonceTaken { .. }))
    }));
    assert_eq!(world.mined().count(), 2);
}

#[test]
fn what_was_said_of_a_replaced_nonce_pushes_out_nothing() {
    // Single observations are used as long as one member has not been upgraded.
    let options = Options::default().times(60_000, 100, 1_000);
    let mut world = ByHand::silent(Cluster::with(4, 3, options));
    world.speak(3, (3, 3));
    (0..4).for_each(|i| world.start(i));
    world.until(|w| (0..4).all(|i| w.engine(i).is_in_service()));
    world.connect_all();
    world.run(50);
    // A liar that says nothing of its own, so that the other three must all be heard.
    world.kill(3);
    let streams: Vec<_> = (0..3).map(|i| world.tap_as_member(i, 3)).collect();
    take_first_nonce(&mut world);
    let id = decide(&mut world, "tx_001");
    let anew = |world: &ByHand| {
        world
            .entries()
            .iter()
            .find_map(|entry| match &entry.op.as_ref()?.op {
                Some(Op::Reserve(op)) => {
                    Some(op.observations.clone()).filter(|all| !all.is_empty())
                }
                _ => None,
            })
    };
    world.until(|w| anew(w).is_some());
    let observations = anew(&world).unwrap();
    assert_eq!(observations.len(), 3);
    // It tells everybody, again and again, what they have said of the old one.
    let began = world.wall();
    while world.state(&id) != Some(BallotState::Confirmed) {
        assert!(
            world.wall() < began + 20_000,
            "it is paid, and nobody believes it"
        );
        for (i, stream) in streams.iter().enumerate() {
            let batch = Batch {
                observations: observations.clone(),
                ..Batch::default()
            };
            world.say(i, *stream, Body::Batch(batch));
        }
        world.run(5);
    }
}

#[test]
fn a_reorganisation_undoes_and_the_same_bytes_go_again() {
    let mut world = four();
    let id = decide(&mut world, "tx_001");
    world.until(|w| w.state(&id) == Some(BallotState::Confirmed));
    world.run(1_000);
    let before = world.mined().next().unwrap().clone();
    world.act(UNDO_ALL);
    world.until(|w| w.state(&id) == Some(BallotState::Submitted));
    world.until(|w| w.state(&id) == Some(BallotState::Confirmed));
    let after = world.mined().next().unwrap();
    assert_eq!(
        (&after.payload, &after.tx_hash),
        (&before.payload, &before.tx_hash)
    );
}

#[test]
fn after_a_reorganisation_it_is_looked_at_often_again() {
    let mut world = four();
    let id = decide(&mut world, "tx_001");
    world.until(|w| w.state(&id) == Some(BallotState::Confirmed));
    world.run(1_000);
    world.act(UNDO_ALL);
    world.until(|w| w.state(&id) == Some(BallotState::Submitted));
    let undone = world.wall();
    world.until(|w| w.state(&id) == Some(BallotState::Confirmed));
    let took = world.wall() - undone;
    assert!(took < 5_000, "{took} ms");
}

#[test]
fn a_reverted_transaction_fails_the_ballot() {
    let mut world = four();
    world.act(Act::Revert { tx: Tx(1) });
    let id = decide(&mut world, Tx(1).id().as_str());
    world.until(|w| w.state(&id) == Some(BallotState::Failed));
    world.run(10);
    assert!(
        world
            .alerts(0)
            .iter()
            .any(|a| matches!(a, Alert::Submission { .. }))
    );
}

#[test]
fn the_next_node_in_turn_delivers_when_the_first_dies() {
    let mut world = four();
    let id = tx("tx_001");
    let walkers = Rc::new(RefCell::new(Vec::new()));
    let seen = walkers.clone();
    // The first node that delivers dies before the chain gets anything.
    world.meddle(move |node, effect| {
        let Effect::Chain {
            ask: ChainAsk::Deliver(_),
            ..
        } = effect
        else {
            return Fate::Done;
        };
        seen.borrow_mut().push(node);
        Fate::Dies.when(seen.borrow().len() == 1)
    });
    for i in 0..4 {
        world.submit(i, &id, number(42), Wait::Recorded);
    }
    world.until(|_| !walkers.borrow().is_empty());
    let died = world.wall();
    world.until(|w| w.state(&id) == Some(BallotState::Confirmed));
    assert!(world.wall() < died + 3_000, "somebody has waited");
    assert_eq!(world.mined().count(), 1);
}

#[test]
fn nothing_is_sent_without_t_decisions() {
    let mut world = four();
    // Two of four come to the decision and die there: two decisions are less than t.
    let mut killed = Vec::new();
    world.meddle(move |node, effect| {
        let decides = signs(effect, Domain::Decision);
        let dies = decides && killed.len() < 2 && !killed.contains(&node);
        if dies {
            killed.push(node);
        }
        Fate::Dies.when(dies)
    });
    let id = decide(&mut world, "tx_001");
    world.until(|w| w.state(&id) == Some(BallotState::Submitted));
    world.run(200_000);
    assert_eq!(world.state(&id), Some(BallotState::Submitted));
    assert!(world.mined().next().is_none());
    assert!(world.seen().delivered.is_empty());
    for i in 0..4 {
        if !world.runs(i) {
            world.restart(i);
        }
    }
    world.until(|w| w.state(&id) == Some(BallotState::Confirmed));
}

#[test]
fn a_submission_that_was_given_up_is_sent_by_nobody() {
    let mut world = four();
    world.chain_away(true);
    let id = decide(&mut world, Tx(1).id().as_str());
    world.until(|w| w.log().ballot(&id).is_some_and(|b| b.certificate.is_some()));
    let acts = (0..3)
        .map(|i| {
            let now = world.wall();
            world
                .cluster
                .act(i, OperatorActKind::GiveUp, id.as_str(), Vec::new(), now)
        })
        .collect();
    world.write(0, &ops::give_up(&id, acts));
    world.chain_away(false);
    world.run(60_000);
    assert!(world.mined().next().is_none());
    // The cancellation that an operator sent at the same nonce carries nothing.
    world.act(Act::GiveUp { tx: Tx(1) });
    world.until(|w| w.state(&id) == Some(BallotState::Failed));
}

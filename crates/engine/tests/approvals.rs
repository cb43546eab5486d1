//! Payments from an account that the trustees own: t approvals are handed over, nothing is
//! leased or stored, and what was given up is cancelled by the same hands.

use crate::world::World;
use quorate_engine::{OperatorAct, Reject, Wait};
use quorate_protocol::evm::{Amount, Call, ChainAddress};
use quorate_protocol::wire::{BallotState, ChainOutcome};
use quorate_protocol::{Domain, TxId, Value};
use quorate_testkit::{Cluster, Options, data, tx};

fn four() -> World {
    let options = Options::default().ethereum().times(60_000, 100, 1_000);
    World::new(Cluster::with(4, 3, options))
}

fn payment() -> Value {
    let call = Call {
        to: ChainAddress([7; 20]),
        amount: Amount(5),
        data: Vec::new(),
        again: None,
    };
    data(&call.to_value())
}

/// Voted for by three, and handed over by all.
fn decide(world: &mut World) -> TxId {
    let id = tx("invoice-17");
    for i in 0..3 {
        world.submit(i, &id, payment(), Wait::Recorded);
    }
    world.until(|w| w.chain.delivered.len() == 4);
    id
}

fn nonce(world: &World, id: &TxId) -> u64 {
    let ballot = world.state.ballot(id).unwrap();
    ballot.reservation.as_ref().unwrap().nonce
}

#[test]
fn all_hand_the_same_approvals_over_once() {
    let mut world = four();
    let id = decide(&mut world);
    world.run(60_000);
    let delivered = &world.chain.delivered;
    assert_eq!(delivered.len(), 4, "nothing is handed over twice");
    assert!(
        delivered
            .iter()
            .all(|(_, delivery)| *delivery == delivered[0].1)
    );
    assert!(world.rows.is_empty() && world.variants.is_empty());
    assert_eq!(world.state(&id), Some(BallotState::Submitted));
    // A process that starts again hands it over again: it keeps nothing.
    world.restart(2);
    world.until(|w| w.chain.delivered.len() == 5);
    world.chain.finals.insert(0, ChainOutcome::Confirmed);
    world.until(|w| w.state(&id) == Some(BallotState::Confirmed));
}

#[test]
fn a_deliverer_that_is_away_is_asked_again() {
    let mut world = four();
    world.chain.refuse = true;
    let id = tx("invoice-17");
    for i in 0..3 {
        world.submit(i, &id, payment(), Wait::Recorded);
    }
    world.run(30_000);
    assert!(world.chain.delivered.is_empty());
    world.chain.refuse = false;
    world.until(|w| w.chain.delivered.len() == 4);
}

#[test]
fn a_nonce_that_a_stranger_took_is_replaced_by_the_next() {
    let mut world = four();
    let id = decide(&mut world);
    assert_eq!(nonce(&world, &id), 0);
    world.chain.finals.insert(0, ChainOutcome::NonceTaken);
    world.until(|w| w.chain.delivered.len() == 8);
    assert_eq!(nonce(&world, &id), 1);
    assert_eq!(world.chain.delivered[7].1.nonce, 1);
    world.chain.finals.insert(1, ChainOutcome::Confirmed);
    world.until(|w| w.state(&id) == Some(BallotState::Confirmed));
}

#[test]
fn what_owners_cancel_by_hand_has_failed() {
    let mut world = four();
    let id = decide(&mut world);
    world.chain.finals.insert(0, ChainOutcome::Cancelled);
    world.until(|w| w.state(&id) == Some(BallotState::Failed));
}

#[test]
fn t_operators_give_a_payment_up() {
    let mut world = four();
    let id = decide(&mut world);
    let give_up = |tx_id: &TxId| OperatorAct::GiveUp {
        tx_id: tx_id.clone(),
    };
    let unknown = world.operate(0, give_up(&tx("another")));
    for i in 0..2 {
        world.operate(i, give_up(&id));
        world.run(5_000);
        assert!(
            !world.state.ballot(&id).unwrap().given_up,
            "two are not enough"
        );
    }
    assert!(matches!(
        world.operated[&unknown],
        Err(Reject::Invalid { field: "tx_id", .. })
    ));
    let ballot = world.engine(3).state().ballot(&id).unwrap();
    assert_eq!(world.engine(3).give_up_acts(ballot).len(), 2);
    world.operate(2, give_up(&id));
    world.until(|w| w.state.ballot(&id).unwrap().given_up && w.chain.delivered.len() == 8);
    let (payment, cancellation) = (&world.chain.delivered[0].1, &world.chain.delivered[7].1);
    assert_eq!(payment.nonce, cancellation.nonce);
    assert_ne!(payment.call, cancellation.call);
    // Whichever came first counts.
    world.chain.finals.insert(0, ChainOutcome::Confirmed);
    world.until(|w| w.state(&id) == Some(BallotState::Confirmed));
}

/// Given up before anybody has decided it, and handed over as its cancellation.
fn give_up_undecided(world: &mut World) -> TxId {
    let id = tx("invoice-17");
    for i in 0..3 {
        world.submit(i, &id, payment(), Wait::Recorded);
    }
    // Keys are away until it is given up: there is no certificate.
    world.until(|w| w.state(&id) == Some(BallotState::ThresholdReached));
    world.run(95);
    world.failing_signatures = 100;
    world.until(|w| w.state(&id) == Some(BallotState::Submitted));
    world.run(10);
    let spent = world.failing_signatures;
    assert!(spent < 100, "the keys were asked");
    let acts = (0..3).map(|i| {
        let body = quorate_protocol::statement::OperatorActBody {
            kind: quorate_protocol::wire::OperatorActKind::GiveUp,
            subject: id.to_string(),
            pardoned: Vec::new(),
            time_ms: world.wall(),
            nonce: 0,
        };
        world.cluster.say(i, &body)
    });
    let op = quorate_testkit::ops::give_up(&id, acts.collect());
    world.write(0, &op);
    world.run(10);
    world.failing_signatures = 0;
    world.signed.clear();
    world.run(30_000);
    let decided = |(_, domain, _): &&(usize, Domain, Vec<u8>)| *domain == Domain::Decision;
    assert_eq!(world.signed.iter().filter(decided).count(), 0);
    assert_eq!(world.chain.delivered.len(), 4, "the cancellation, by each");
    id
}

fn is_proven(world: &World, id: &TxId) -> bool {
    world.state.ballot(id).unwrap().is_proven()
}

#[test]
fn what_was_given_up_is_decided_only_when_its_nonce_is_used() {
    let mut world = four();
    let id = give_up_undecided(&mut world);
    world.chain.finals.insert(0, ChainOutcome::Cancelled);
    world.until(|w| w.state(&id) == Some(BallotState::Failed));
    world.until(|w| is_proven(w, &id));
}

#[test]
fn a_liar_pays_what_was_given_up_and_it_is_confirmed() {
    let mut world = four();
    let id = give_up_undecided(&mut world);
    // Two approvals and its own were enough; the log never saw them.
    world.chain.finals.insert(0, ChainOutcome::Confirmed);
    world.until(|w| w.state(&id) == Some(BallotState::Confirmed));
}

//! Tests payments from an account that the trustees own. Nodes deliver t approvals without a lease
//! or stored bytes, and t operators can cancel a payment.

use std::cell::Cell;
use std::rc::Rc;

use crate::policy::pause;
use crate::signs;
use quorate_engine::{ChainAsk, Effect, OperatorAct, Reject, Wait};
use quorate_ethereum_rules::{Amount, Call, ChainAddress, SafeTx};
use quorate_protocol::wire::{BallotState, frame};
use quorate_protocol::{Domain, TxId, Value};
use quorate_sim::plan::Act;
use quorate_sim::world::hand::{ByHand, Fate};
use quorate_testkit::{Cluster, Options, data, tx};

/// No deliverer pays what the chain asks, until `mine`.
pub(crate) fn four() -> ByHand {
    let options = Options::default().ethereum().times(60_000, 100, 1_000);
    let mut world = ByHand::new(Cluster::with(4, 3, options));
    world.act(Act::Fee { attempt: 1 });
    world
}

pub(crate) fn mine(world: &mut ByHand) {
    world.act(Act::Fee { attempt: 0 });
}

/// Whoever has t approvals of the payment sends it.
fn pay_by_hand(world: &mut ByHand, id: &TxId) {
    let reservation = world.log().ballot(id).unwrap().reservation.clone().unwrap();
    world.owners_send(|safe| safe.payment(&reservation, &[]));
}

pub(crate) fn payment() -> Value {
    let call = Call {
        to: ChainAddress([7; 20]),
        amount: Amount(5),
        data: Vec::new(),
        again: None,
    };
    data(&call.to_value())
}

/// Voted for by three, and handed over by all.
fn decide(world: &mut ByHand) -> TxId {
    let id = tx("invoice-17");
    for i in 0..3 {
        world.submit(i, &id, payment(), Wait::Recorded);
    }
    world.until(|w| w.seen().delivered.len() == 4);
    id
}

fn nonce(world: &ByHand, id: &TxId) -> u64 {
    let ballot = world.log().ballot(id).unwrap();
    ballot.reservation.as_ref().unwrap().nonce
}

#[test]
fn all_hand_the_same_approvals_over_once() {
    let mut world = four();
    let id = decide(&mut world);
    world.run(60_000);
    let delivered = &world.seen().delivered;
    assert_eq!(delivered.len(), 4, "nothing is handed over twice");
    assert!(
        delivered
            .iter()
            .all(|(_, delivery)| *delivery == delivered[0].1)
    );
    assert_eq!(world.state(&id), Some(BallotState::Submitted));
    // A process that starts again hands it over again: it keeps nothing.
    world.restart(2);
    world.until(|w| w.seen().delivered.len() == 5);
    mine(&mut world);
    world.until(|w| w.state(&id) == Some(BallotState::Confirmed));
}

#[test]
fn a_deliverer_that_is_away_is_asked_again() {
    let mut world = four();
    world.noise().chain_lost = 1_000;
    let id = tx("invoice-17");
    for i in 0..3 {
        world.submit(i, &id, payment(), Wait::Recorded);
    }
    world.run(30_000);
    mine(&mut world);
    world.run(30_000);
    assert_eq!(world.mined().count(), 0);
    world.noise().chain_lost = 0;
    world.until(|w| w.state(&id) == Some(BallotState::Confirmed));
}

#[test]
fn a_nonce_that_another_transaction_took_is_replaced_by_the_next() {
    let mut world = four();
    let id = decide(&mut world);
    assert_eq!(nonce(&world, &id), 0);
    world.owners_send(|safe| SafeTx {
        to: ChainAddress([9; 20]),
        ..safe.cancellation(0)
    });
    world.until(|w| w.seen().delivered.len() == 8);
    assert_eq!(nonce(&world, &id), 1);
    assert_eq!(world.seen().delivered[7].1.nonce, 1);
    mine(&mut world);
    world.until(|w| w.state(&id) == Some(BallotState::Confirmed));
}

#[test]
fn a_late_answer_about_the_old_nonce_does_not_count_for_the_new() {
    // With one of these it comes between the new reservation and its certificate.
    for late_ms in (200..2_000).step_by(400) {
        let mut world = four();
        world.meddle(move |_, effect| match effect {
            Effect::Chain { ask, .. } => {
                Fate::Late(late_ms).when(matches!(ask, ChainAsk::Deliver(_)))
            }
            _ => Fate::Late(800).when(signs(effect, Domain::Decision)),
        });
        let id = decide(&mut world);
        world.owners_send(|safe| SafeTx {
            to: ChainAddress([9; 20]),
            ..safe.cancellation(0)
        });
        world.until(|w| nonce(w, &id) == 1);
        mine(&mut world);
        world.until(|w| w.state(&id) == Some(BallotState::Confirmed));
    }
}

#[test]
fn what_owners_cancel_by_hand_has_failed() {
    let mut world = four();
    let id = decide(&mut world);
    world.owners_send(|safe| safe.cancellation(0));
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
            !world.log().ballot(&id).unwrap().given_up,
            "two are not enough"
        );
    }
    assert!(matches!(
        world.seen().operated[&unknown],
        Err(Reject::Invalid { field: "tx_id", .. })
    ));
    let ballot = world.engine(3).state().ballot(&id).unwrap();
    assert_eq!(world.engine(3).give_up_acts(ballot).len(), 2);
    world.operate(2, give_up(&id));
    world.until(|w| w.log().ballot(&id).unwrap().given_up && w.seen().delivered.len() == 8);
    let (payment, cancellation) = (&world.seen().delivered[0].1, &world.seen().delivered[7].1);
    assert_eq!(payment.nonce, cancellation.nonce);
    assert_ne!(payment.call, cancellation.call);
    // Whichever came first counts.
    pay_by_hand(&mut world, &id);
    world.until(|w| w.state(&id) == Some(BallotState::Confirmed));
}

#[test]
fn earlier_and_signed_later_payments_are_related_and_resuming_forgets_the_choice_to_pay() {
    use quorate_protocol::wire::RelatedChoice::{GiveUp, LetPay, Unspecified};
    let (mut world, ids) = (four(), ["before", "unwanted", "after"].map(tx));
    for id in &ids {
        for i in 0..3 {
            world.submit(i, id, payment(), Wait::Recorded);
        }
        world.until(|w| {
            w.engine(0)
                .state()
                .ballot(id)
                .is_some_and(|it| it.certificate.is_some())
        });
    }
    let choose = |give_up: usize, let_pay: usize| OperatorAct::ResolveRelated {
        tx_id: ids[1].clone(),
        give_up: vec![ids[give_up].clone()],
        let_pay: vec![ids[let_pay].clone()],
    };
    // The key signs only one act of a command, so the command must count for nothing yet, and
    // the next try must need only the other act.
    let mut asked = 0;
    world.meddle(move |_, effect| {
        let is_act = signs(effect, Domain::Act);
        asked += u32::from(is_act);
        Fate::Fails(1).when(is_act && matches!(asked, 2 | 3 | 5))
    });
    let acts = |world: &ByHand| {
        let peer = world.engine(1);
        [1, 2].map(|at| {
            peer.give_up_acts(peer.state().ballot(&ids[at]).unwrap())
                .len()
        })
    };
    world.operate(0, choose(2, 0));
    world.run(500);
    assert_eq!(acts(&world), [0, 0]);
    for (act, first) in [
        (choose(2, 0), LetPay),
        (choose(0, 2), LetPay),
        (OperatorAct::Pause(None), Unspecified),
    ] {
        world.operate(0, act);
        world.run(1_000);
        assert_eq!(acts(&world), [1, 1]);
        let related = world.engine(0).related(&ids[1]);
        assert_eq!(
            Vec::from_iter(related.iter().map(|it| (it.comes_before, it.choice()))),
            [(true, first), (false, GiveUp)]
        );
    }
}

#[test]
fn a_pause_withholds_the_decisions_that_are_being_signed_or_were_lost() {
    for is_lost in [false, true] {
        let (mut world, id) = (four(), tx("invoice-17"));
        world.meddle(move |_, effect| match effect {
            Effect::Send { frame, .. } => Fate::Fails(1).when(
                is_lost && matches!(&frame.body, Some(frame::Body::Batch(it)) if !it.decisions.is_empty()),
            ),
            _ => Fate::Late(2_000).when(!is_lost && signs(effect, Domain::Decision)),
        });
        for i in 0..3 {
            world.submit(i, &id, payment(), Wait::Recorded);
        }
        world.until(|w| w.state(&id) == Some(BallotState::Submitted));
        world.run(500);
        pause(&mut world, 0, true);
        pause(&mut world, 1, true);
        world.meddle(|_, _| Fate::Done);
        world.run(10_000);
        assert!(!is_proven(&world, &id), "lost: {is_lost}");
        pause(&mut world, 0, false);
        world.until(|w| is_proven(w, &id));
    }
}

/// Given up before anybody has decided it, and handed over as its cancellation.
fn give_up_undecided(world: &mut ByHand) -> TxId {
    let id = tx("invoice-17");
    for i in 0..3 {
        world.submit(i, &id, payment(), Wait::Recorded);
    }
    // Keys are away until it is given up: there is no certificate.
    let asked = Rc::new(Cell::new(false));
    let noted = asked.clone();
    world.meddle(move |_, effect| {
        let decides = signs(effect, Domain::Decision);
        noted.set(noted.get() || decides);
        Fate::Fails(1).when(decides)
    });
    world.until(|w| w.state(&id) == Some(BallotState::Submitted));
    world.run(50);
    assert!(asked.get(), "the keys were asked");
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
    world.meddle(|_, _| Fate::Done);
    world.run(30_000);
    let decided = |(_, domain, _): &&(usize, Domain, Vec<u8>)| *domain == Domain::Decision;
    assert_eq!(world.seen().signed.iter().filter(decided).count(), 0);
    assert_eq!(world.seen().delivered.len(), 4, "the cancellation, by each");
    id
}

fn is_proven(world: &ByHand, id: &TxId) -> bool {
    world.log().ballot(id).unwrap().is_proven()
}

#[test]
fn what_was_given_up_is_decided_only_when_its_nonce_is_used() {
    let mut world = four();
    let id = give_up_undecided(&mut world);
    world.owners_send(|safe| safe.cancellation(0));
    world.until(|w| w.state(&id) == Some(BallotState::Failed));
    world.until(|w| is_proven(w, &id));
}

#[test]
fn a_liar_pays_what_was_given_up_and_it_is_confirmed() {
    let mut world = four();
    let id = give_up_undecided(&mut world);
    // Two approvals and its own were enough; the log never saw them.
    pay_by_hand(&mut world, &id);
    world.until(|w| w.state(&id) == Some(BallotState::Confirmed));
}

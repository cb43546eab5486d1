//! Tests that engines end an id for good, and keep their promises.

use quorate_engine::policy::Verdict;
use quorate_engine::{Accepted, OperatorAct, Reject, Wait};
use quorate_protocol::wire::RequestAct::{Approve, Cancel, Request};
use quorate_sim::plan::Disk;
use quorate_sim::world::hand::ByHand;
use quorate_testkit::{number, tx};

use crate::policy::{answer, limited, only, paid, pause, resume_after_loss, say, three};

fn give_up(world: &mut ByHand, node: usize, id: &str) -> Result<Accepted, Reject> {
    let call = world.operate(node, OperatorAct::GiveUpForGood { tx_id: tx(id) });
    world.run(2_500);
    world.seen().operated[&call].clone()
}

fn overrule(world: &mut ByHand, node: usize, id: &str) -> Result<Accepted, Reject> {
    let call = world.operate(node, OperatorAct::OverruleGiveUp { tx_id: tx(id) });
    world.run(2_500);
    world.seen().operated[&call].clone()
}

/// The request for 50 is released, and waits because a payment of 90 has filled the limit.
fn waiting() -> ByHand {
    let mut world = three(&limited());
    for of in [90, 50] {
        say(&mut world, (2, "job"), Request, of).unwrap();
    }
    assert_eq!(paid(&world), 1);
    assert!(world.log().release_of(&tx("50")).is_some());
    world
}

#[test]
fn a_waiting_payment_is_made_unless_it_is_cancelled_or_given_up() {
    type Stop = fn(&mut ByHand);
    let stops: [(Stop, usize); 4] = [
        (|_| {}, 2),
        (|world| drop(give_up(world, 2, "50").unwrap()), 2),
        (|world| drop(say(world, (2, "job"), Cancel, 50).unwrap()), 1),
        (
            |world| {
                pause(world, 1, true);
                give_up(world, 1, "50").unwrap();
                give_up(world, 2, "50").unwrap();
                assert!(world.log().is_used(&tx("50")));
                pause(world, 1, false);
            },
            1,
        ),
    ];
    for (stop, payments) in stops {
        let world = &mut waiting();
        stop(world);
        world.run(240_000);
        assert_eq!(paid(world), payments);
        assert!(world.log().requested(&tx("50")).is_none());
    }
}

#[test]
fn an_ended_id_stays_used_up_after_a_lost_disk_and_cannot_be_overruled() {
    let world = &mut three(&only(Verdict::Approve));
    give_up(world, 0, "7").unwrap();
    give_up(world, 2, "7").unwrap();
    assert!(overrule(world, 0, "7").is_err());
    // Node 1 has not given up, and promises all the same if its promise is still needed.
    let ballot = world.log().ballot(&tx("7")).unwrap();
    assert_eq!(ballot.promised_by.len(), 2);
    assert!(!world.engine(0).keeps_give_up(&tx("7")));

    world.crash(1, Disk::Lost);
    world.restart(1);
    resume_after_loss(world, 1);
    world.run(20_000);
    // The id may have been refunded, so each trustee's other accounts must leave it to a person.
    for node in 0..3 {
        let declines = world.journal_mut(node).id_declines(&tx("7")).all;
        assert_eq!(declines.len(), 1, "node {node}");
    }
    assert!(say(world, (1, "job"), Request, 7).is_err());
    for node in 0..3 {
        world.submit(node, &tx("7"), number(7), Wait::Recorded);
    }
    world.run(20_000);
    assert_eq!(paid(world), 0);
}

#[test]
fn a_promise_is_in_the_journal_for_every_try_of_the_id() {
    let world = &mut three(&only(Verdict::Approve));
    world.kill(2);
    give_up(world, 0, "7").unwrap();
    give_up(world, 1, "7").unwrap();
    world.until(|world| world.log().is_used(&tx("7")));
    for node in 0..2 {
        let journal = world.journal_mut(node);
        assert!(journal.lookup(&tx("request-try:2:7")).has_promised);
        assert!(!journal.lookup(&tx("8")).has_promised);
    }
}

#[test]
fn one_give_up_withholds_only_its_own_approval_until_it_is_overruled() {
    let world = &mut three(&only(Verdict::Approve));
    give_up(world, 0, "7").unwrap();
    // The replicated log brings the give-up back.
    world.crash(0, Disk::Lost);
    world.restart(0);
    resume_after_loss(world, 0);
    world.run(20_000);
    say(world, (2, "job"), Request, 7).unwrap();
    assert_eq!(answer(world, 1, 7), Approve);
    assert_ne!(answer(world, 0, 7), Approve);

    overrule(world, 0, "7").unwrap();
    world.until(|world| paid(world) == 1);
}

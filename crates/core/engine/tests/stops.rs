//! Tests that each caller's stop is kept separately, and that a node obeys it in any state.

use quorate_engine::{Accepted, Effect, Event, Handed, OperatorAct, Reject, Submit, Trust, Wait};
use quorate_protocol::Domain;
use quorate_protocol::statement::RequestBody;
use quorate_protocol::wire::RequestAct::{Approve, Cancel, Decline, Request, Withdraw};
use quorate_sim::plan::Disk;
use quorate_sim::world::hand::{ByHand, Fate};
use quorate_testkit::{Cluster, Options, number, tx};

use crate::policy::{answer, paid, pause, resume_after_loss};
use crate::signs;
use crate::vetoes::{overruling, repeat, requested, say};

#[track_caller]
fn assert_declined(result: Result<Accepted, Reject>, words: &str) {
    match result {
        Err(Reject::Policy {
            reason: "DECLINED",
            why,
        }) => assert!(why.contains(words), "{why}"),
        other => panic!("{other:?}"),
    }
}

fn is_unpublished(world: &ByHand) -> bool {
    let engine = world.engine(0);
    engine.has_unpublished_stop(
        &tx("7"),
        &engine.state().requested(&tx("7")).unwrap().all[0],
    )
}

#[test]
fn a_repeated_approval_does_not_end_the_stop_of_a_colleague_but_an_overrule_does() {
    for act in [Decline, Withdraw] {
        let world = &mut requested();
        say(world, 0, "payouts".into(), Approve).unwrap();
        say(world, 0, "ann".into(), act).unwrap();
        assert_declined(say(world, 0, "payouts".into(), Approve), "ann has");
        // Nor does it help the service to stop the payment itself, and to end that stop.
        say(world, 0, "payouts".into(), Withdraw).unwrap();
        assert_eq!(repeat(world, true), act);
        say(world, 1, "other".into(), Approve).unwrap();
        assert_declined(say(world, 0, "payouts".into(), Approve), "ann has");
        assert_eq!(paid(world), 0);
        say(world, 0, overruling(world, "ben"), Approve).unwrap();
        world.until(|world| paid(world) == 1);
    }
}

#[test]
fn each_caller_ends_its_own_stop() {
    let world = &mut requested();
    say(world, 0, "ann".into(), Decline).unwrap();
    say(world, 0, "ben".into(), Withdraw).unwrap();
    assert_declined(say(world, 0, "ann".into(), Approve), "own stop has ended");
    let repeated = say(world, 0, "ann".into(), Approve);
    assert!(!format!("{repeated:?}").contains("own stop"));
    assert_declined(repeated, "ben has withdrawn");
    assert_eq!(answer(world, 0, 7), Withdraw);
    say(world, 0, "ben".into(), Approve).unwrap();
    assert_eq!(answer(world, 0, 7), Approve);
}

#[test]
fn a_repeated_overrule_does_not_end_a_later_stop() {
    let world = &mut requested();
    say(world, 0, "ann".into(), Decline).unwrap();
    let ben = overruling(world, "ben");
    say(world, 0, ben.clone(), Approve).unwrap();
    say(world, 0, "ann".into(), Decline).unwrap();
    assert_declined(say(world, 0, ben, Approve), "paid by bank");
}

#[test]
fn a_stop_returns_when_the_certificate_that_overruled_it_is_revoked() {
    let world = &mut requested();
    say(world, 0, "ann".into(), Decline).unwrap();
    let mut thief = overruling(world, "thief");
    thief.serial = vec![1];
    say(world, 0, thief, Approve).unwrap();
    say(world, 0, "payouts".into(), Approve).unwrap();
    let revoked = [(vec![1], 0)].into();
    world.feed(
        0,
        Event::Trust(Trust {
            revoked,
            ..Trust::default()
        }),
    );
    assert_declined(say(world, 0, "payouts".into(), Approve), "ann has");
    assert_eq!(answer(world, 0, 7), Decline);
}

#[test]
fn after_a_lost_disk_only_the_withdrawal_of_a_person_is_a_stop() {
    for is_by_person in [true, false] {
        let world = &mut requested();
        match is_by_person {
            true => drop(say(world, 0, "ann".into(), Withdraw).unwrap()),
            false => pause(world, 0, true),
        }
        world.until(|world| answer(world, 0, 7) == Withdraw);
        world.crash(0, Disk::Lost);
        world.restart(0);
        resume_after_loss(world, 0);
        world.run(20_000);
        let result = say(world, 0, "payouts".into(), Approve);
        match is_by_person {
            true => assert_declined(result, "somebody at this trustee"),
            false => assert_eq!(answer(world, 0, 7), Approve),
        }
    }
}

#[test]
fn a_node_that_is_starting_keeps_a_stop_through_a_crash_and_publishes_it_later() {
    for act in [Decline, Withdraw] {
        let world = &mut requested();
        world.store_away(true);
        world.restart(0);
        say(world, 0, "ann".into(), act).unwrap();
        assert!(!world.engine(0).is_in_service() && is_unpublished(world));
        world.kill(0);
        world.store_away(false);
        say(world, 1, "other".into(), Approve).unwrap();
        world.restart(0);
        world.run(20_000);
        assert_eq!(answer(world, 0, 7), act);
        assert!(!is_unpublished(world));
        assert_eq!(paid(world), 0);
    }
}

#[test]
fn an_answer_that_a_ban_has_overtaken_is_published_when_the_ban_is_lifted() {
    for act in [Approve, Decline] {
        let world = &mut requested();
        let node_id = world.cluster.node_id(0);
        world.meddle(|node, effect: &Effect| {
            Fate::Fails(1).when(node == 0 && matches!(effect, Effect::Write { .. }))
        });
        crate::policy::say(world, (2, "mallory"), Request, 8).unwrap();
        crate::policy::say(world, (0, "ann"), act, 8).unwrap();
        for by in 1..3 {
            let node_id = node_id.clone();
            world.operate(by, OperatorAct::Ban { node_id });
        }
        world.until(|world| world.log().is_banned(&node_id));
        world.run(2_500);
        world.meddle(|_, _| Fate::Done);
        for by in 1..3 {
            let unban = OperatorAct::Unban {
                node_id: node_id.clone(),
                pardoned: Vec::new(),
                acts: Vec::new(),
            };
            world.operate(by, unban);
        }
        world.until(|world| !world.log().is_banned(&node_id));
        world.run(20_000);
        assert_eq!(answer(world, 0, 8), act);
    }
}

#[test]
fn a_stop_holds_back_a_vote_that_is_being_signed() {
    let world = &mut requested();
    world.meddle(|node, effect: &Effect| match node {
        0 if signs(effect, Domain::Vote) => Fate::Late(4_000),
        _ => Fate::Late(10_000).when(node == 0 && signs(effect, Domain::Request)),
    });
    say(world, 1, "other".into(), Approve).unwrap();
    say(world, 0, "ann".into(), Decline).unwrap();
    world.run(20_000);
    assert_eq!(paid(world), 0);
}

#[test]
fn a_requester_cannot_evade_a_decline_by_cancelling_just_before_it() {
    let world = &mut requested();
    say(world, 2, "mallory".into(), Cancel).unwrap();
    let said = RequestBody::new(Decline, tx("7"), number(7), 0);
    world.operate(0, OperatorAct::Request(said, "ann".into()));
    say(world, 2, "mallory".into(), Request).unwrap();
    assert_eq!(answer(world, 0, 7), Decline);
}

#[test]
fn a_direct_vote_does_not_pass_the_stop_of_a_colleague() {
    let world = &mut requested();
    say(world, 1, "ann".into(), Decline).unwrap();
    say(world, 2, "mallory".into(), Cancel).unwrap();
    for (client, is_cast) in [("payouts", false), ("ann", true)] {
        let call = world.hand_in(
            1,
            Submit {
                tx_id: Some(tx("7")),
                handed: Handed::Choice(number(7).into()),
                wait: Wait::Recorded,
                client: client.into(),
            },
        );
        world.run(2_000);
        assert_eq!(world.answer(call).is_ok(), is_cast, "{client}");
    }
}

#[test]
fn a_stop_holds_back_a_direct_vote_only_for_its_own_value() {
    for (value, payments) in [(7, 0), (8, 1)] {
        let world = &mut requested();
        say(world, 2, "mallory".into(), Cancel).unwrap();
        world.meddle(|_, effect| Fate::Late(2_000).when(signs(effect, Domain::Vote)));
        for node in [1, 2] {
            world.submit(node, &tx("7"), number(value), Wait::Recorded);
        }
        world.run(500);
        let said = RequestBody::new(Decline, tx("7"), number(7), 0);
        world.operate(1, OperatorAct::Request(said, "ann".into()));
        world.run(20_000);
        assert_eq!(paid(world), payments, "{value}");
    }
}

#[test]
fn a_retried_vote_for_a_released_request_does_not_pass_its_own_callers_stop() {
    let world = &mut requested();
    world.meddle(|node, effect| Fate::Fails(1).when(node == 1 && signs(effect, Domain::Vote)));
    say(world, 1, "ann".into(), Approve).unwrap();
    world.meddle(|_, effect| {
        Fate::Fails(1).when(signs(effect, Domain::Vote) || signs(effect, Domain::Request))
    });
    say(world, 1, "ann".into(), Withdraw).unwrap();
    world.meddle(|_, effect| Fate::Fails(1).when(signs(effect, Domain::Request)));
    let vote = Submit {
        tx_id: Some(tx("7")),
        handed: Handed::Choice(number(7).into()),
        wait: Wait::Recorded,
        client: "ann".into(),
    };
    let call = world.hand_in(1, vote);
    world.run(5_000);
    assert!(world.answer(call).is_err());
    assert_eq!(paid(world), 0);
}

#[test]
fn declines_of_unsent_direct_votes_do_not_get_a_trustee_banned_for_silence() {
    let options = Options::default().times(10_000, 100, 1_000).ban_silence();
    let mut world = ByHand::new(Cluster::with(4, 3, options));
    world.run(2_000);
    world.meddle(|_, effect| Fate::Late(500).when(signs(effect, Domain::Vote)));
    for count in 0..10 {
        let tx_id = tx(&format!("direct_{count}"));
        for node in 0..4 {
            world.submit(node, &tx_id, number(7), Wait::Recorded);
        }
        world.run(100);
        let said = RequestBody::new(Decline, tx_id, number(7), 0);
        world.operate(0, OperatorAct::Request(said, "ann".into()));
        world.run(20_000);
    }
    assert!(!world.log().is_banned(&world.cluster.node_id(0)));
}

//! Tests that a person's decline or withdrawal outlasts the request that another trustee has made.

use std::cell::Cell;
use std::rc::Rc;

use quorate_engine::policy::{Hold, Verdict};
use quorate_engine::{Accepted, Caller, Effect, OperatorAct, Record, Reject, Wait};
use quorate_protocol::proof::rules_value;
use quorate_protocol::rules::digest_of;
use quorate_protocol::statement::RequestBody;
use quorate_protocol::wire::RequestAct::{self, Approve, Cancel, Decline, Request, Withdraw};
use quorate_protocol::wire::board_op::Op;
use quorate_protocol::wire::{BallotState, BoardOp};
use quorate_sim::plan::Disk;
use quorate_sim::world::hand::{ByHand, Fate};
use quorate_testkit::{Cluster, Options, number, tx};

use crate::policy::{answer, only, pause, resume_after_loss};

/// Node 0 approves by itself, and node 2 has requested the number 7 for a minute.
pub(crate) fn requested() -> ByHand {
    let mut world = ByHand::new(Cluster::with(
        3,
        2,
        Options::default().times(10_000, 100, 1_000),
    ));
    world.set_policy(0, only(Verdict::Approve));
    world.run(2_000);
    say(&mut world, 2, "mallory".into(), Request).unwrap();
    assert_eq!(answer(&world, 0, 7), Approve);
    world
}

pub(crate) fn say(
    world: &mut ByHand,
    node: usize,
    caller: Caller,
    act: RequestAct,
) -> Result<Accepted, Reject> {
    let open = world
        .log()
        .requested(&tx("7"))
        .map(|it| it.all[0].expires_ms);
    let mut said = RequestBody::new(
        act,
        tx("7"),
        number(7),
        open.unwrap_or(world.wall() + 60_000),
    );
    if act == Decline {
        said.memo = "paid by bank".into();
    }
    let call = world.operate(node, OperatorAct::Request(said, caller));
    world.run(2_500);
    world.seen().operated[&call].clone()
}

/// A caller of node 0 who has seen the stops that are in force now.
pub(crate) fn overruling(world: &ByHand, name: &str) -> Caller {
    let request = &world.log().requested(&tx("7")).unwrap().all[0];
    Caller {
        overrules: world.engine(0).stop_ids(&tx("7"), request),
        ..name.into()
    }
}

/// Cancels the request or lets it expire, restarts node 0, and makes the request again.
pub(crate) fn repeat(world: &mut ByHand, cancels: bool) -> RequestAct {
    match cancels {
        true => drop(say(world, 2, "mallory".into(), Cancel).unwrap()),
        false => world.run(120_000),
    }
    assert!(world.log().requested(&tx("7")).is_none());
    world.restart(0);
    world.run(2_000);
    say(world, 2, "mallory".into(), Request).unwrap();
    answer(world, 0, 7)
}

/// Gives node 0 new keys, and starts it with them.
fn replace_keys(world: &mut ByHand) {
    let settings = world.log().rules().settings();
    let document = world.cluster.amended_with(&[], &[0], 2, settings);
    let value = rules_value(digest_of(&document));
    world.operate(1, OperatorAct::Propose { document });
    world.run(2_500);
    for i in 1..3 {
        world.submit(i, &tx("rules:2:1"), value.clone(), Wait::Recorded);
    }
    world.until(|it| it.log().rules().epoch() == 2);
    world.run(1_000);
    world.restart(0);
}

#[test]
fn a_veto_outlasts_its_request_until_a_person_approves() {
    for act in [Decline, Withdraw] {
        let world = &mut requested();
        say(world, 0, "ann".into(), act).unwrap();
        for cancels in [true, false, true] {
            assert_eq!(repeat(world, cancels), act);
            say(world, 0, "callback:erp".into(), Approve).unwrap();
            assert_eq!(answer(world, 0, 7), act);
        }
        say(world, 0, overruling(world, "ben"), Approve).unwrap();
        assert_eq!(repeat(world, true), Approve);
    }
}

#[test]
fn a_veto_is_stored_while_a_rival_that_can_still_lose_its_nonce_is_under_way() {
    let world = &mut requested();
    say(world, 0, "ann".into(), Decline).unwrap();
    let is_stored = Rc::new(Cell::new(false));
    let seen = is_stored.clone();
    world.meddle(move |node, effect| {
        if let (0, Effect::Persist(Record::Veto { veto, .. })) = (node, effect) {
            seen.set(veto.is_some());
        }
        Fate::Done
    });
    world.chain_away(true);
    for node in 1..3 {
        world.submit(node, &tx("7"), number(8), Wait::Recorded);
    }
    world.run(120_000);
    assert_eq!(world.state(&tx("7")), Some(BallotState::Submitted));
    assert!(world.log().requested(&tx("7")).is_none());
    assert!(is_stored.get());
}

#[test]
fn an_approval_ends_its_callers_earlier_stop_but_not_one_that_has_overtaken_it() {
    for act in [Decline, Withdraw] {
        let world = &mut requested();
        let ann_asks = |world: &ByHand| Caller {
            asked_ms: Some(world.now(0).wall_ms),
            .."ann".into()
        };
        let queued = ann_asks(world);
        world.run(10);
        say(world, 0, "ann".into(), act).unwrap();
        assert!(matches!(
            say(world, 0, queued, Approve),
            Err(Reject::Policy {
                reason: "REVIEW_OUTDATED",
                ..
            })
        ));
        assert_eq!(answer(world, 0, 7), act);
        say(world, 0, ann_asks(world), Approve).unwrap();
        assert_eq!(answer(world, 0, 7), Approve);
    }
}

#[test]
fn a_repeated_decline_keeps_its_reason_and_no_file_overrules_it() {
    let world = &mut requested();
    say(world, 0, "ann".into(), Decline).unwrap();
    repeat(world, true);
    let answers = &world.log().requested(&tx("7")).unwrap().all[0].answers;
    assert_eq!(answers[&world.cluster.node_id(0)].reason, "paid by bank");
    let with_file = Caller {
        keeps_decline: true,
        .."ben".into()
    };
    assert!(matches!(
        say(world, 0, with_file, Approve),
        Err(Reject::Policy {
            reason: "DECLINED",
            ..
        })
    ));
}

#[test]
fn a_veto_returns_when_a_pause_drops_the_approval_that_ended_it() {
    let world = &mut requested();
    say(world, 0, "ann".into(), Decline).unwrap();
    say(world, 0, overruling(world, "thief"), Approve).unwrap();
    pause(world, 0, true);
    pause(world, 0, false);
    assert_eq!(repeat(world, true), Decline);
}

#[test]
fn a_decline_of_an_open_request_survives_a_lost_disk() {
    let world = &mut requested();
    say(world, 0, "ann".into(), Decline).unwrap();
    world.crash(0, Disk::Lost);
    world.restart(0);
    world.run(20_000);
    assert_eq!(repeat(world, true), Decline);
}

#[test]
fn a_declined_request_stays_stopped_after_the_disk_and_the_keys_are_lost() {
    let world = &mut requested();
    say(world, 0, "ann".into(), Decline).unwrap();
    world.crash(0, Disk::Lost);
    replace_keys(world);
    resume_after_loss(world, 0);
    world.run(2_500);
    assert!(world.engine(0).loss_mark().is_some());
    assert_eq!(answer(world, 0, 7), Decline);
    assert_eq!(repeat(world, true), Decline);
    say(world, 0, "payout".into(), Approve).unwrap_err();
    say(world, 0, overruling(world, "ann"), Approve).unwrap();
    assert_eq!(answer(world, 0, 7), Approve);
}

#[test]
fn the_counter_of_a_stolen_key_does_not_bind_the_new_keys() {
    let world = &mut requested();
    let expires_ms = world.log().requested(&tx("7")).unwrap().all[0].expires_ms;
    let stolen = RequestBody {
        counter: u64::MAX,
        ..RequestBody::new(Approve, tx("7"), number(7), expires_ms)
    };
    let op = Some(Op::Request(world.cluster.say(0, &stolen)));
    world.write(0, &BoardOp { op });
    world.run(1_000);
    say(world, 0, "ann".into(), Decline).unwrap();
    assert_eq!(answer(world, 0, 7), Approve);
    replace_keys(world);
    world.run(2_500);
    assert_eq!(answer(world, 0, 7), Decline);
    say(world, 0, "ann".into(), Approve).unwrap();
    assert_eq!(answer(world, 0, 7), Approve);
}

#[test]
fn the_decline_of_a_callback_ends_with_its_request() {
    let world = &mut requested();
    say(world, 0, "callback:erp".into(), Decline).unwrap();
    assert_eq!(
        [answer(world, 0, 7), repeat(world, true)],
        [Decline, Approve]
    );
}

#[test]
fn a_person_can_end_a_veto_although_the_hold_names_only_a_program() {
    let world = &mut requested();
    let hold = Hold {
        approvers: ["callback:erp".to_owned()].into(),
        needed: 1,
        delay_ms: 0,
        needs_passkeys: false,
    };
    world.set_policy(0, only(Verdict::Hold(hold)));
    say(world, 0, "ann".into(), Decline).unwrap();
    assert_eq!(repeat(world, true), Decline);
    say(world, 0, "ann".into(), Approve).unwrap();
    assert_eq!(answer(world, 0, 7), Decline);
    say(world, 0, "callback:erp".into(), Approve).unwrap();
    assert_eq!(answer(world, 0, 7), Approve);
}

#[test]
fn a_cancelled_request_that_a_rollback_brings_back_is_not_approved() {
    let mut world = ByHand::watched_by(Cluster::new(3, 2), Vec::new());
    (0..3).for_each(|node| world.restart(node));
    world.set_policy(0, only(Verdict::Approve));
    world.run(2_000);
    say(&mut world, 0, "ann".into(), Request).unwrap();
    assert_eq!(answer(&world, 0, 7), Approve);
    let before = world.segments().len();
    say(&mut world, 0, "ann".into(), Cancel).unwrap();
    for node in 0..3 {
        world.kill(node);
        world.journal_mut(node).segments.truncate(before);
    }
    world.put_back_store(before);
    (0..3).for_each(|node| world.restart(node));
    world.run(5_000);
    assert!(world.engine(0).is_in_service());
    assert!(world.engine(0).state().requested(&tx("7")).is_none());
}

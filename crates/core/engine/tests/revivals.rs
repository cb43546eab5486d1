//! Tests that what was stopped needs a person: after a change of the rules, under another value, and
//! after its requester was removed.

use quorate_engine::policy::Verdict;
use quorate_engine::{Accepted, Caller, OperatorAct, Reject, Wait};
use quorate_protocol::proof::rules_value;
use quorate_protocol::rules::digest_of;
use quorate_protocol::statement::RequestBody;
use quorate_protocol::wire::RequestAct::{self, Approve, Cancel, Decline, Request, Withdraw};
use quorate_sim::world::hand::ByHand;
use quorate_testkit::{Cluster, NOW, Options, number, tx};

use crate::policy::{only, paid, pause};

const EXPIRES_MS: u64 = NOW + 36_000_000;

/// The nodes in `automatic` approve by a rule.
fn cluster(nodes: usize, threshold: usize, automatic: &[usize]) -> ByHand {
    let options = Options::default().times(10_000, 100, 1_000);
    let mut world = ByHand::new(Cluster::with(nodes, threshold, options));
    for node in automatic {
        world.set_policy(*node, only(Verdict::Approve));
    }
    world.run(2_000);
    world
}

/// A caller acts on the request for a value under the id "fx".
fn say(
    world: &mut ByHand,
    node: usize,
    caller: impl Into<Caller>,
    act: RequestAct,
    value: u64,
) -> Result<Accepted, Reject> {
    let requested = world.log().requested(&tx("fx"));
    let open = requested.and_then(|requested| requested.of_value(&number(value)));
    let expires_ms = open.map_or(EXPIRES_MS + world.wall() - NOW, |open| open.expires_ms);
    let said = RequestBody::new(act, tx("fx"), number(value), expires_ms);
    let call = world.operate(node, OperatorAct::Request(said, caller.into()));
    world.run(2_500);
    world.seen().operated[&call].clone()
}

fn approves(world: &ByHand, node: usize, value: u64) -> bool {
    let requested = world.log().requested(&tx("fx")).unwrap();
    let request = requested.of_value(&number(value)).unwrap();
    request.answer_of(&world.cluster.node_id(node)) == Approve
}

fn change_rules(world: &mut ByHand, document: Vec<u8>, voters: std::ops::Range<usize>) {
    let value = rules_value(digest_of(&document));
    world.operate(voters.start, OperatorAct::Propose { document });
    world.run(2_500);
    for node in voters {
        world.submit(node, &tx("rules:2:1"), value.clone(), Wait::Recorded);
    }
    world.until(|world| world.log().rules().epoch() == 2);
    world.run(20_000);
}

#[test]
fn a_lower_threshold_pays_a_declined_request_only_after_people_have_named_it() {
    for is_declined in [false, true] {
        let world = &mut cluster(3, 3, &[0, 1]);
        say(world, 2, "job", Request, 77).unwrap();
        if is_declined {
            say(world, 2, "carol", Decline, 77).unwrap();
        }
        change_rules(world, world.cluster.amended(&[], &[], 2), 0..3);
        assert_eq!(paid(world), usize::from(!is_declined));
        if is_declined {
            world.restart(0);
            world.run(5_000);
            assert!(!approves(world, 0, 77));
            say(world, 0, "ann", Approve, 77).unwrap();
            // Reading the log again must not undo that approval.
            world.restart(0);
            world.run(5_000);
            say(world, 1, "ben", Approve, 77).unwrap();
            world.until(|world| paid(world) == 1);
        }
    }
}

#[test]
fn a_declined_request_needs_a_person_when_it_is_made_again() {
    for decliners in [1, 2] {
        let world = &mut cluster(3, 2, &[0]);
        say(world, 2, "job", Request, 7).unwrap();
        for node in 1..=decliners {
            say(world, node, "clerk", Decline, 7).unwrap();
        }
        say(world, 2, "job", Cancel, 7).unwrap();
        say(world, 2, "job", Request, 7).unwrap();
        assert_eq!(approves(world, 0, 7), decliners == 1);
    }
}

#[test]
fn another_value_needs_somebody_who_has_seen_the_decline() {
    let declined = || {
        let mut world = cluster(3, 3, &[0]);
        say(&mut world, 2, "job", Request, 90).unwrap();
        say(&mut world, 0, "ann", Decline, 90).unwrap();
        say(&mut world, 2, "job", Request, 91).unwrap();
        world
    };
    let world = &mut declined();
    say(world, 0, "callback:erp", Approve, 91).unwrap();
    let refusal = say(world, 0, "script", Approve, 91).unwrap_err();
    assert!(
        refusal
            .to_string()
            .contains("ann has declined another value")
    );
    assert!(!approves(world, 0, 91));
    let vote = world.submit(0, &tx("fx"), number(92), Wait::Recorded);
    world.run(2_500);
    assert!(world.answer(vote).is_err());

    let reviewer = Caller {
        seen_declines: 1,
        .."ben".into()
    };
    for caller in [reviewer, "ann".into(), "watcher:bridge".into()] {
        let world = &mut declined();
        say(world, 0, caller, Approve, 91).unwrap();
        assert!(approves(world, 0, 91));
    }
}

#[test]
fn withdrawals_and_the_declines_of_rules_and_programs_do_not_spread() {
    for (wrong, stop) in [
        (90, Some(("ann", Withdraw))),
        (90, Some(("callback:erp", Decline))),
        (900, None),
    ] {
        let world = &mut cluster(3, 3, &[0]);
        say(world, 2, "job", Request, wrong).unwrap();
        if let Some((caller, act)) = stop {
            say(world, 0, caller, act, wrong).unwrap();
        }
        say(world, 2, "job", Request, 91).unwrap();
        assert!(approves(world, 0, 91));
    }
}

#[test]
fn a_repeated_request_needs_a_person_if_an_operator_has_cancelled_it() {
    for canceller in ["job", "operator"] {
        let world = &mut cluster(3, 3, &[0]);
        say(world, 0, "job", Request, 7).unwrap();
        say(world, 0, canceller, Cancel, 7).unwrap();
        say(world, 0, "job", Request, 7).unwrap();
        assert_eq!(approves(world, 0, 7), canceller == "job");
    }
}

#[test]
fn no_rule_approves_the_request_of_a_removed_trustee_but_a_rotation_marks_nothing() {
    for is_removed in [true, false] {
        let world = &mut cluster(4, 3, &[0]);
        say(world, 3, "thief", Request, 7).unwrap();
        let document = match is_removed {
            true => world.cluster.amended(&[3], &[], 2),
            false => world.cluster.amended(&[], &[3], 3),
        };
        change_rules(world, document, 0..3);
        assert_eq!(approves(world, 0, 7), !is_removed);
        say(world, 0, "ann", Approve, 7).unwrap();
        assert!(approves(world, 0, 7));
    }
}

#[test]
fn keys_that_are_replaced_during_a_pause_count_as_evicted() {
    let world = &mut cluster(5, 3, &[0]);
    say(world, 4, "thief", Request, 7).unwrap();
    pause(world, 0, true);
    change_rules(world, world.cluster.amended(&[], &[4], 3), 1..4);
    pause(world, 0, false);
    world.run(5_000);
    assert!(!approves(world, 0, 7));
    say(world, 0, "watcher:bridge", Approve, 7).unwrap();
    assert!(approves(world, 0, 7));
}

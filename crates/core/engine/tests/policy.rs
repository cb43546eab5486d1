//! Tests how a trustee's policy and its pause govern its approvals, votes and decisions.

use quorate_engine::policy::{Hold, Limit, Policy, Rule, Scope, Verdict};
use quorate_engine::{
    Accepted, Caller, Engine, Event, Handed, OperatorAct, Reject, Submit, Trust, Wait,
};
use quorate_protocol::statement::RequestBody;
use quorate_protocol::wire::RequestAct::{self, Approve, Decline, Request, Unspecified, Withdraw};
use quorate_protocol::wire::{BallotState, ChainOutcome, Paused};
use quorate_protocol::{Choice, TxId, Value};
use quorate_sim::plan::guards::Check;
use quorate_sim::plan::{Act, Disk};
use quorate_sim::world::hand::ByHand;
use quorate_testkit::{Cluster, NOW, Options, number, tx};

use crate::clocks::read_clocks;
use crate::vetoes::{self, overruling};

const MINUTE: u64 = 60_000;

/// Two of three decide, and the first two have this policy.
pub(crate) fn three(policy: &Policy) -> ByHand {
    let mut world = ByHand::new(Cluster::with(
        3,
        2,
        Options::default().times(10_000, 100, 1_000),
    ));
    (0..2).for_each(|i| world.set_policy(i, policy.clone()));
    world.run(2_000);
    world
}

/// One rule for the numbers up to 100.
pub(crate) fn only(verdict: Verdict) -> Policy {
    let scope = Scope {
        up_to: Some(100),
        ..Scope::default()
    };
    Policy {
        rules: vec![Rule {
            name: "small".into(),
            verdict,
            scope,
            ..Rule::default()
        }],
        ..Policy::default()
    }
}

pub(crate) fn limited() -> Policy {
    let limit = Limit {
        name: "limit".into(),
        scope: Scope::default(),
        most: 100,
        window_ms: 2 * MINUTE,
    };
    Policy {
        limits: vec![limit],
        ..only(Verdict::Approve)
    }
}

/// A client acts on the request for a number, whose id is that number.
pub(crate) fn say(
    world: &mut ByHand,
    (i, client): (usize, &str),
    act: RequestAct,
    of: u64,
) -> Result<Accepted, Reject> {
    let said = RequestBody::new(act, tx(&of.to_string()), number(of), NOW + 600 * MINUTE);
    // An earlier release did not store serial numbers.
    let serial = if client == "earlier" {
        Vec::new()
    } else {
        client.into()
    };
    let call = world.operate(
        i,
        OperatorAct::Request(
            said,
            Caller {
                serial,
                ..client.into()
            },
        ),
    );
    world.run(2_500);
    world.seen().operated[&call].clone()
}

/// A client of node 0 approves the number 7, and overrules the stops of its colleagues.
fn overrule(world: &mut ByHand, client: &str) -> Result<Accepted, Reject> {
    vetoes::say(world, 0, overruling(world, client), Approve)
}

pub(crate) fn answer(world: &ByHand, i: usize, of: u64) -> RequestAct {
    world.log().requested(&tx(&of.to_string())).unwrap().all[0].answer_of(&world.cluster.node_id(i))
}

pub(crate) fn paid(world: &ByHand) -> usize {
    world.mined().filter(|it| it.succeeded).count()
}

pub(crate) fn pause(world: &mut ByHand, i: usize, is_paused: bool) {
    let call = world.operate(i, OperatorAct::Pause(is_paused.then(Paused::default)));
    world.until(|world| world.seen().operated.contains_key(&call));
}

/// Waits for a node's start, and ends the pause that the loss of its disk has caused.
pub(crate) fn resume_after_loss(world: &mut ByHand, i: usize) {
    world.until(|world| world.engine(i).is_in_service());
    let paused = world.engine(i).paused();
    if paused.is_some_and(|paused| paused.client == Engine::LOST_DISK) {
        pause(world, i, false);
    }
}

#[test]
fn a_drain_in_small_payments_stops_at_the_limit_across_restarts_and_a_lost_disk() {
    let mut world = three(&limited());
    for of in 20..28 {
        say(&mut world, (2, "thief"), Request, of).unwrap();
    }
    assert_eq!(paid(&world), 4);
    let waits = world
        .engine(0)
        .limit_ruling(world.wall(), &tx("24"))
        .unwrap();
    assert!(waits.message.contains("for another 1 min 4"), "{waits:?}");
    world.restart(0);
    world.crash(1, Disk::Lost);
    world.restart(1);
    resume_after_loss(&mut world, 1);
    world.run(20_000);
    for of in 24..28 {
        assert_eq!(answer(&world, 1, of), Withdraw);
        say(&mut world, (1, "thief"), Approve, of).unwrap();
    }
    world.run(MINUTE);
    assert_eq!(paid(&world), 4);
    assert_eq!(
        [0, 1].map(|i| world.engine(i).usages()[0].paid(world.wall())),
        [86; 2]
    );
    world.run(MINUTE);
    assert_eq!(paid(&world), 7);
    world.until(|world| paid(world) == 8);
}

#[test]
fn a_lost_disk_neither_shortens_nor_restarts_the_window_of_a_backdated_payment() {
    let mut world = three(&limited());
    world.chain_away(true);
    say(&mut world, (2, "ann"), Request, 70).unwrap();
    // The two other clocks keep the log's time back.
    for node in 1..3 {
        world.act(Act::Clock {
            node,
            by_ms: -200_000,
            for_ms: 200_000,
        });
    }
    world.run(3 * MINUTE);
    world.chain_away(false);
    world.until(|world| world.state(&tx("70")) == Some(BallotState::Confirmed));
    assert!(world.log().ballot(&tx("70")).unwrap().since_ms + 2 * MINUTE < world.wall());
    for expected in [70, 0] {
        world.run(MINUTE);
        world.crash(0, Disk::Lost);
        world.restart(0);
        world.run(20_000);
        assert_eq!(world.engine(0).usages()[0].paid(world.wall()), expected);
    }
}

#[test]
fn a_payment_that_a_node_learns_of_late_counts_from_then_on() {
    let mut world = three(&limited());
    world.kill(0);
    say(&mut world, (2, "ann"), Request, 70).unwrap();
    say(&mut world, (2, "ann"), Approve, 70).unwrap();
    world.run(3 * MINUTE);
    for expected in [70, 70, 0] {
        world.restart(0);
        world.run(50_000);
        assert_eq!(world.engine(0).usages()[0].paid(world.wall()), expected);
    }
}

#[test]
fn a_held_request_needs_two_other_named_people_and_then_its_delay() {
    let approvers = ["ann", "ben", "cleo"].map(String::from).into();
    let mut world = three(&only(Verdict::Hold(Hold {
        approvers,
        needed: 2,
        delay_ms: MINUTE,
        needs_passkeys: false,
    })));
    say(&mut world, (0, "ann"), Request, 7).unwrap();
    read_clocks(&mut world);
    for client in ["ann", "ben", "ben", "stranger", "cleo"] {
        world.run(MINUTE);
        assert!(
            matches!(
                say(&mut world, (0, client), Approve, 7),
                Ok(Accepted::Held(_))
            ),
            "{client}"
        );
        world.restart(0);
        world.until(|world| world.engine(0).is_in_service());
        read_clocks(&mut world);
    }
    world.run(MINUTE - 5_000);
    assert_eq!(answer(&world, 0, 7), Unspecified);
    world.run(5_000);
    assert_eq!(answer(&world, 0, 7), Approve);
    say(&mut world, (0, "stranger"), Withdraw, 7).unwrap();
    assert!(matches!(
        overrule(&mut world, "cleo"),
        Ok(Accepted::Held(_))
    ));
    world.run(2 * MINUTE);
    assert_eq!(answer(&world, 0, 7), Withdraw);

    // After a lost disk, any one of the approvers may be the maker.
    world.crash(0, Disk::Lost);
    world.restart(0);
    resume_after_loss(&mut world, 0);
    world.run(20_000);
    for (client, expected) in [("ann", Withdraw), ("ben", Withdraw), ("cleo", Approve)] {
        overrule(&mut world, client).unwrap();
        world.run(MINUTE + 5_000);
        assert_eq!(answer(&world, 0, 7), expected, "{client}");
    }
}

#[test]
fn a_decline_stays_until_enough_people_that_count_have_approved() {
    let approvers = ["ann", "ben", "cleo"].map(String::from).into();
    let held = only(Verdict::Hold(Hold {
        approvers,
        needed: 2,
        delay_ms: 0,
        needs_passkeys: false,
    }));
    let mut world = three(&held);
    say(&mut world, (0, "ann"), Request, 7).unwrap();
    say(&mut world, (0, "cleo"), Decline, 7).unwrap();
    for client in ["dan", "ann"] {
        let refusal = overrule(&mut world, client);
        let Ok(Accepted::Held(hold)) = refusal else {
            panic!("{refusal:?}")
        };
        assert!(hold.message.contains("does not count"));
        assert!(!hold.uncounted_people.is_empty());
    }
    // Nothing of those approvals remains that a looser policy could count.
    for policy in [only(Verdict::Allow), held] {
        world.set_policy(0, policy);
        world.run(2_000);
        assert_eq!(answer(&world, 0, 7), Decline);
    }
    say(&mut world, (0, "ben"), Approve, 7).unwrap_err();
    assert!(matches!(overrule(&mut world, "ben"), Ok(Accepted::Held(_))));
    assert_eq!(answer(&world, 0, 7), Decline);
    say(&mut world, (0, "cleo"), Approve, 7).unwrap();
    assert_eq!(answer(&world, 0, 7), Approve);
}

#[test]
fn a_revocation_takes_approvals_back_with_or_without_a_policy() {
    for i in [0, 2] {
        let mut world = three(&only(Verdict::Allow));
        let trust = |world: &mut ByHand, authorities: &[u64], revoked: &str| {
            let (authorities, revoked) = (
                authorities.into(),
                revoked
                    .split_terminator(' ')
                    .map(|it| (it.into(), world.wall()))
                    .collect(),
            );
            world.feed(
                i,
                Event::Trust(Trust {
                    authorities,
                    revoked,
                }),
            );
            world.run(2_000);
        };
        let answers = |world: &ByHand| [1, 2, 3].map(|of| answer(world, i, of));
        trust(&mut world, &[1], "");
        for (of, client) in [(1, "ann"), (2, "ben"), (3, "earlier")] {
            say(&mut world, (i, client), Request, of).unwrap();
            say(&mut world, (i, client), Approve, of).unwrap();
        }
        trust(&mut world, &[1, 2], "");
        assert_eq!(answers(&world), [Approve; 3]);
        trust(&mut world, &[1, 2], "ben");
        assert_eq!(answers(&world), [Approve, Withdraw, Withdraw]);
        trust(&mut world, &[2], "");
        assert_eq!(answers(&world), [Withdraw; 3]);
        say(&mut world, (1, "cleo"), Approve, 2).unwrap();
        assert_eq!(paid(&world), 0);
        say(&mut world, (i, "dan"), Approve, 2).unwrap();
        world.until(|world| paid(world) == 1);
    }
}

#[test]
fn answers_follow_the_policy_unless_a_person_has_objected() {
    let mut world = three(&only(Verdict::Allow));
    say(&mut world, (2, "ann"), Request, 7).unwrap();
    for (verdict, expected) in [
        (Verdict::Approve, Approve),
        (Verdict::Refuse, Decline),
        (Verdict::Allow, Withdraw),
        (Verdict::Approve, Approve),
    ] {
        world.set_policy(0, only(verdict));
        world.run(2_000);
        assert_eq!(answer(&world, 0, 7), expected);
    }
    say(&mut world, (0, "ann"), Withdraw, 7).unwrap();
    for disk in [Disk::Kept, Disk::Lost] {
        world.crash(0, disk);
        world.restart(0);
        world.run(MINUTE);
        say(&mut world, (0, "callback:erp"), Approve, 7).unwrap();
        assert_eq!(answer(&world, 0, 7), Withdraw);
    }
}

#[test]
fn a_rule_that_has_ended_no_longer_leads_to_a_vote() {
    let mut policy = only(Verdict::Allow);
    policy.rules[0].until_ms = Some(NOW + MINUTE);
    let mut world = three(&policy);
    say(&mut world, (0, "ann"), Request, 7).unwrap();
    say(&mut world, (0, "ann"), Approve, 7).unwrap();
    world.run(MINUTE);
    say(&mut world, (2, "ben"), Approve, 7).unwrap();
    assert_eq!((paid(&world), answer(&world, 0, 7)), (0, Decline));
}

#[test]
fn a_refused_direct_vote_becomes_an_abstention_unless_the_policy_only_reports() {
    let (mut world, id) = (three(&limited()), tx("direct"));
    world.set_policy(
        1,
        Policy {
            only_reports: true,
            ..limited()
        },
    );
    let signed = world.cluster.vote(0, &id, number(5), world.wall());
    for handed in [Handed::Choice(number(5).into()), Handed::Statement(signed)] {
        let call = world.hand_in(
            0,
            Submit {
                tx_id: Some(id.clone()),
                handed,
                wait: Wait::Recorded,
                client: "ann".into(),
            },
        );
        world.run(100);
        let refusal = world.answer(call).clone().unwrap_err();
        assert!(
            refusal.to_string().contains("must be paid with a request"),
            "{refusal}"
        );
    }
    for i in [1, 2] {
        world.submit(i, &id, number(5), Wait::Recorded);
    }
    world.run(MINUTE);
    let ballot = world.log().ballot(&id).unwrap();
    assert!(ballot.roll_called && ballot.silent.is_empty());
    assert_eq!(
        ballot.votes[&world.cluster.node_id(0)].vote.body.choice,
        Choice::Abstention
    );
    assert_eq!(world.engine(0).usages()[0].paid(world.wall()), 5);
    say(&mut world, (2, "ann"), Request, 7).unwrap();
    assert_eq!([0, 1].map(|i| answer(&world, i, 7)), [Approve, Unspecified]);
}

#[test]
fn a_pause_ends_approvals_and_votes_and_withholds_decisions_across_a_restart() {
    let (mut world, id) = (three(&only(Verdict::Allow)), tx("direct"));
    say(&mut world, (0, "thief"), Request, 7).unwrap();
    say(&mut world, (0, "thief"), Approve, 7).unwrap();
    for i in [1, 2] {
        world.submit(i, &id, number(5), Wait::Recorded);
    }
    world.until(|world| world.state(&id) == Some(BallotState::ThresholdReached));
    pause(&mut world, 0, true);
    pause(&mut world, 2, true);
    world.restart(2);
    world.run(MINUTE);
    let vote = world.submit(2, &tx("other"), number(5), Wait::Recorded);
    let approval = say(&mut world, (0, "thief"), Approve, 7);
    for refusal in [approval.map(drop), world.answer(vote).clone().map(drop)] {
        assert!(
            matches!(
                refusal,
                Err(Reject::Policy {
                    reason: "PAUSED",
                    ..
                })
            ),
            "{refusal:?}"
        );
    }
    assert_eq!(
        (paid(&world), world.state(&id)),
        (0, Some(BallotState::Submitted))
    );
    assert!(world.log().ballot(&id).unwrap().silent.is_empty());
    pause(&mut world, 0, false);
    world.run(MINUTE);
    assert_eq!((paid(&world), answer(&world, 0, 7)), (1, Withdraw));
}

#[test]
fn a_trustee_that_starts_to_abstain_is_noticed_and_nobody_else() {
    let (mut world, mut patterns) = (
        three(&only(Verdict::Allow)),
        quorate_engine::signals::Patterns::default(),
    );
    for ballot in 0..100 {
        assert!(ballot > 90 || patterns.signals().is_empty());
        let read = world.entries().len();
        for i in 0..3 {
            let choice = if i == 2 && ballot >= 90 {
                Choice::Abstention
            } else {
                number(1).into()
            };
            world.submit(i, &tx(&ballot.to_string()), choice, Wait::Recorded);
            world.run(400);
        }
        world.entries()[read..]
            .iter()
            .for_each(|it| patterns.note(it, world.rules()));
    }
    let messages: Vec<_> = patterns
        .signals()
        .into_iter()
        .map(|it| it.message)
        .collect();
    assert_eq!(
        messages,
        ["node3 abstained or declined in 10 of its last 20 samples, against 0 of the 80 before"]
    );
}

/// One node on Bitcoin, with a payment that is submitted.
fn with_submitted(id: &TxId, value: &Value) -> ByHand {
    let options = Options::default().bitcoin().times(10_000, 100, 1_000);
    // No invariant watches, because the payment's results will be faked.
    let mut world = ByHand::watched_by(Cluster::with(1, 1, options), Vec::new());
    world.start(0);
    world.run(2_000);
    world.submit(0, id, value.clone(), Wait::Recorded);
    world.until(|it| it.state(id) == Some(BallotState::Submitted));
    // The node must have read this from the log before it can give the payment up.
    world.run(500);
    world
}

/// Writes the only node's observation of a payment to the log, whatever the chain shows.
fn fake_result(world: &mut ByHand, id: &TxId, outcome: ChainOutcome, then: BallotState) {
    let ballot = world.log().ballot(id).unwrap();
    let reserved = ballot.reservation.as_ref().unwrap();
    let seen = world
        .cluster
        .observation_in_round(0, id, reserved, outcome, ballot.round);
    world.write(0, &quorate_testkit::ops::conclude(id, vec![seen]));
    world.until(|it| it.state(id) == Some(then));
    world.run(500);
}

/// Gives a payment up and fakes its cancellation. The chain stays unavailable.
fn cancel(world: &mut ByHand, id: &TxId) {
    world.operate(0, OperatorAct::GiveUp { tx_id: id.clone() });
    world.run(2_000);
    world.chain_away(true);
    world.run(1_000);
    fake_result(world, id, ChainOutcome::Cancelled, BallotState::Failed);
}

#[test]
fn a_released_replacement_waits_only_while_the_failure_is_undone() {
    let (failed, id) = (tx("x"), tx("replace:x"));
    let value = quorate_testkit::bitcoin_payment(1, 1_000);
    let mut world = with_submitted(&failed, &value);
    cancel(&mut world, &failed);
    world.answer_by_hand(0, Check::Funds);
    for act in [Request, Approve] {
        let said = RequestBody::new(act, id.clone(), value.clone(), NOW + 600 * MINUTE);
        let call = world.operate(0, OperatorAct::Request(said, "ann".into()));
        world.run(2_500);
        assert_eq!(world.seen().operated[&call], Ok(Accepted::Done));
    }
    let demands = world.engine(0).demands(0).unwrap();
    let funding = demands.allot(&Default::default(), &Default::default());

    fake_result(
        &mut world,
        &failed,
        ChainOutcome::Undone,
        BallotState::Submitted,
    );
    world.feed(0, Event::Funding(funding));
    world.run(10_000);
    assert!(world.log().ballot(&id).is_none_or(|it| it.votes.is_empty()));

    fake_result(
        &mut world,
        &failed,
        ChainOutcome::Cancelled,
        BallotState::Failed,
    );
    world.run(10_000);
    assert_eq!(world.state(&id), Some(BallotState::Submitted));
}

#[test]
fn only_a_person_approves_a_replacement() {
    let (failed, id) = (tx("x"), tx("replace:x"));
    let value = quorate_testkit::bitcoin_payment(1, 1_000);
    let mut world = with_submitted(&failed, &value);
    let say = |world: &mut ByHand, client: &str, act, value: &Value| {
        let said = RequestBody::new(act, id.clone(), value.clone(), NOW + 600 * MINUTE);
        let call = world.operate(0, OperatorAct::Request(said, client.into()));
        world.run(2_500);
        match world.seen().operated[&call].clone() {
            Ok(Accepted::Done) => String::new(),
            Ok(Accepted::Held(hold)) => hold.message,
            Err(it) => it.to_string(),
        }
    };
    assert!(say(&mut world, "ann", Request, &value).contains("not a FAILED payment"));
    cancel(&mut world, &failed);

    let other = quorate_testkit::bitcoin_payment(2, 1_000);
    assert!(say(&mut world, "ann", Request, &other).contains("the same payee"));
    let call = world.submit(0, &id, value.clone(), Wait::Recorded);
    world.run(500);
    assert!(
        world
            .answer(call)
            .clone()
            .unwrap_err()
            .to_string()
            .contains("no direct votes")
    );

    assert_eq!(say(&mut world, "ann", Request, &value), "");
    let hold = Hold {
        approvers: ["callback:erp".to_owned()].into(),
        needed: 1,
        delay_ms: 0,
        needs_passkeys: false,
    };
    for verdict in [Verdict::Approve, Verdict::Allow, Verdict::Hold(hold)] {
        let mut policy = only(verdict);
        policy.rules[0].scope = Scope::default();
        world.set_policy(0, policy);
        for program in ["watcher:bridge", "callback:erp"] {
            assert!(say(&mut world, program, Approve, &value).contains("a person must approve"));
        }
        assert_eq!(world.state(&id), None);
    }
    assert_eq!(say(&mut world, "ben", Approve, &value), "");
    world.until(|it| it.state(&id) == Some(BallotState::Submitted));
}

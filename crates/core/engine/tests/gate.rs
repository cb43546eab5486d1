//! Tests that the gate withholds a vote wherever it waits, and what a kept give-up means before the nonce.

use quorate_engine::policy::{Policy, Rule, Verdict};
use quorate_engine::{Accepted, Effect, OperatorAct, Reject, Wait};
use quorate_protocol::statement::RequestBody;
use quorate_protocol::wire::BallotState;
use quorate_protocol::wire::RequestAct::{self, Approve, Decline, Request, Withdraw};
use quorate_protocol::{Choice, Domain, Value};
use quorate_sim::plan::guards::{Check, GuardAct, Reply};
use quorate_sim::plan::{Act, Disk};
use quorate_sim::world::hand::{ByHand, Fate};
use quorate_testkit::{Cluster, NOW, Options, number, tx};

use crate::policy::{only, paid, pause, three};
use crate::released::wei;
use crate::signs;

/// Where a vote is when its stop comes.
#[derive(Clone, Copy, Debug)]
enum Place {
    Signer,
    /// The node has no peers, and its store is unavailable.
    Queue,
    /// The node has no peers, and is signing the batch that has the vote.
    Batch,
}

type Stop = fn(&mut ByHand);

const STOPS: [(&str, Stop); 5] = [
    ("nothing", |_| {}),
    ("a stricter policy", |world| {
        world.set_policy(0, only(Verdict::Refuse));
    }),
    ("a decline", |world| {
        let said = RequestBody::new(Decline, tx("7"), number(7), 0);
        world.operate(0, OperatorAct::Request(said, "ann".into()));
    }),
    ("a pause", |world| pause(world, 0, true)),
    ("a pause that has ended", |world| {
        pause(world, 0, true);
        pause(world, 0, false);
    }),
];

fn cut_off(world: &mut ByHand, node: usize, for_ms: u64) {
    let side = vec![node];
    world.act(Act::Partition { side, for_ms });
    for peer in (0..3).filter(|peer| *peer != node) {
        world.act(Act::Break { a: node, b: peer });
    }
}

/// Nodes 0 and 1 vote directly. The vote of node 0 waits at a place while `stop` happens.
fn payments_after(world: &mut ByHand, place: Place, stop: Stop) -> usize {
    let slow = |domain| {
        move |node, effect: &Effect| Fate::Late(7_000).when(node == 0 && signs(effect, domain))
    };
    match place {
        Place::Signer => world.meddle(slow(Domain::Vote)),
        Place::Queue => world.act(Act::StoreAway {
            node: Some(0),
            for_ms: 7_000,
        }),
        Place::Batch => world.meddle(slow(Domain::Batch)),
    }
    if !matches!(place, Place::Signer) {
        cut_off(world, 0, 8_000);
    }
    world.run(100);
    world.submit(0, &tx("7"), number(7), Wait::Recorded);
    world.run(900);
    world.meddle(|_, _| Fate::Done);
    stop(world);
    world.submit(1, &tx("7"), number(7), Wait::Recorded);
    world.run(30_000);
    paid(world)
}

#[test]
fn each_stop_holds_back_an_accepted_direct_vote_wherever_it_waits() {
    for place in [Place::Signer, Place::Queue, Place::Batch] {
        for (name, stop) in STOPS {
            let options = Options::default().times(30_000, 100, 1_000);
            let world = &mut ByHand::new(Cluster::with(3, 2, options));
            world.set_policy(0, only(Verdict::Allow));
            world.run(2_000);
            let expected = usize::from(name == "nothing");
            assert_eq!(
                payments_after(world, place, stop),
                expected,
                "{name}, {place:?}"
            );
        }
    }
}

#[test]
fn under_the_ban_for_silence_an_accepted_direct_vote_passes_a_stricter_policy() {
    let options = Options::default().times(30_000, 100, 1_000).ban_silence();
    let world = &mut ByHand::new(Cluster::with(3, 2, options));
    world.run(2_000);
    assert_eq!(payments_after(world, Place::Queue, STOPS[1].1), 1);
}

#[test]
fn the_client_of_a_withheld_vote_learns_why() {
    let world = &mut three(&only(Verdict::Allow));
    world.store_away(true);
    world.meddle(|_, effect| Fate::Late(500).when(signs(effect, Domain::Vote)));
    let call = world.submit(0, &tx("7"), number(7), Wait::Recorded);
    world.run(100);
    world.set_policy(0, only(Verdict::Refuse));
    world.run(1_000);
    let refusal = world.answer(call).clone().unwrap_err().to_string();
    assert!(refusal.contains("has stopped sending"), "{refusal}");
    assert!(refusal.contains("\"small\""), "{refusal}");
}

fn operate(world: &mut ByHand, node: usize, act: OperatorAct) -> Result<Accepted, Reject> {
    let call = world.operate(node, act);
    world.run(1_000);
    world.seen().operated[&call].clone()
}

fn say(
    world: &mut ByHand,
    node: usize,
    act: RequestAct,
    value: &Value,
) -> Result<Accepted, Reject> {
    let said = RequestBody::new(act, tx("rent"), value.clone(), NOW + 3_600_000);
    operate(world, node, OperatorAct::Request(said, "ann".into()))
}

fn overrule(world: &mut ByHand, node: usize) -> Result<Accepted, Reject> {
    operate(
        world,
        node,
        OperatorAct::OverruleGiveUp { tx_id: tx("rent") },
    )
}

/// All three approve the rent, which waits for its simulation while these nodes are given up.
fn given_up_at(nodes: &[usize], policy: Option<Policy>) -> ByHand {
    let options = Options::default().ethereum().times(10_000, 100, 1_000);
    let mut world = ByHand::new(Cluster::with(3, 2, options));
    for node in 0..3 {
        let act = GuardAct::Answer {
            check: Check::Funds,
            reply: Reply::Never,
            for_ms: 20_000,
        };
        world.act(Act::Guard { node, act });
        if let Some(policy) = &policy {
            world.set_policy(node, policy.clone());
        }
    }
    world.run(2_000);
    say(&mut world, 0, Request, &wei(5)).unwrap();
    for node in 0..3 {
        say(&mut world, node, Approve, &wei(5)).unwrap();
    }
    assert!(world.log().release_of(&tx("rent")).is_some());
    for node in nodes {
        cut_off(&mut world, *node, 5_000);
        world.run(100);
        operate(&mut world, *node, OperatorAct::GiveUp { tx_id: tx("rent") }).unwrap();
    }
    world.run(60_000);
    world
}

fn answer(world: &ByHand, node: usize) -> RequestAct {
    let request = &world.log().requested(&tx("rent")).unwrap().all[0];
    request.answer_of(&world.cluster.node_id(node))
}

fn reason(result: Result<Accepted, Reject>) -> &'static str {
    match result {
        Err(Reject::Policy { reason, .. }) => reason,
        other => panic!("{other:?}"),
    }
}

#[test]
fn no_node_votes_for_what_its_operator_has_given_up_until_that_is_overruled() {
    let world = &mut given_up_at(&[0, 1, 2], None);
    assert!(world.log().ballot(&tx("rent")).unwrap().votes.is_empty());
    for node in 0..3 {
        assert_eq!(answer(world, node), Withdraw);
    }
    world.crash(0, Disk::Kept);
    world.restart(0);
    world.run(2_000);
    assert_eq!(reason(say(world, 0, Approve, &wei(5))), "GIVEN_UP");

    for node in [0, 1] {
        overrule(world, node).unwrap();
        say(world, node, Approve, &wei(5)).unwrap();
    }
    world.until(|world| paid(world) == 1);
}

fn for_all(verdict: Verdict) -> Policy {
    let rule = Rule {
        name: "all".into(),
        verdict,
        ..Rule::default()
    };
    Policy {
        rules: vec![rule],
        ..Policy::default()
    }
}

#[test]
fn an_overrule_does_not_bring_the_approval_of_a_person_back() {
    let world = &mut given_up_at(&[0, 1], Some(for_all(Verdict::Allow)));
    overrule(world, 1).unwrap();
    world.run(60_000);
    assert_eq!((answer(world, 1), paid(world)), (Withdraw, 0));
    say(world, 1, Approve, &wei(5)).unwrap();
    world.until(|world| paid(world) == 1);
}

#[test]
fn a_policy_approves_again_once_the_give_up_is_overruled() {
    let world = &mut given_up_at(&[0, 1], Some(for_all(Verdict::Approve)));
    assert_eq!(
        [0, 1, 2].map(|node| answer(world, node)),
        [Withdraw, Withdraw, Approve]
    );
    assert_eq!(paid(world), 0);
    overrule(world, 1).unwrap();
    world.until(|world| paid(world) == 1);
}

#[test]
fn one_give_up_does_not_stop_the_other_trustees() {
    assert_eq!(paid(&given_up_at(&[0], None)), 1);
}

#[test]
fn a_give_up_cannot_be_overruled_once_t_trustees_have_given_up() {
    let options = Options::default().ethereum().times(10_000, 100, 1_000);
    let world = &mut ByHand::new(Cluster::with(3, 2, options));
    world.chain_away(true);
    world.run(2_000);
    for node in 0..3 {
        world.submit(node, &tx("rent"), wei(5), Wait::Recorded);
    }
    world.until(|world| world.state(&tx("rent")) == Some(BallotState::Submitted));
    world.run(1_000);
    let give_up = || OperatorAct::GiveUp { tx_id: tx("rent") };
    operate(world, 0, give_up()).unwrap();
    overrule(world, 0).unwrap();
    // The published act of node 0 still counts.
    operate(world, 1, give_up()).unwrap();
    assert!(world.log().ballot(&tx("rent")).unwrap().given_up);
    assert_eq!(reason(overrule(world, 1)), "TOO_LATE");
}

#[test]
fn a_node_abstains_when_the_others_decide_what_its_operator_has_given_up() {
    let options = Options::default().ethereum().times(10_000, 100, 1_000);
    let world = &mut ByHand::new(Cluster::with(3, 2, options.ban_silence()));
    world.run(2_000);
    let give_up = || OperatorAct::GiveUp { tx_id: tx("rent") };
    cut_off(world, 0, 5_000);
    world.run(100);
    operate(world, 0, give_up()).unwrap();
    world.run(20_000);
    // The command can be repeated, although the node is in touch again.
    operate(world, 0, give_up()).unwrap();

    let calls = [0, 1, 2].map(|node| world.submit(node, &tx("rent"), wei(5), Wait::Recorded));
    world.run(30_000);
    assert!(format!("{:?}", world.answer(calls[0])).contains("GIVEN_UP"));
    assert_eq!(paid(world), 1);
    let votes = &world.log().ballot(&tx("rent")).unwrap().votes;
    let own = &votes[&world.cluster.node_id(0)];
    assert_eq!(own.vote.body.choice, Choice::Abstention);
}

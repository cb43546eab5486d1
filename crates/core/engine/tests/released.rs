//! Tests what the votes for a released request wait for: its approvers, and the account's money.

use quorate_engine::{Accepted, Event, Funding, Holding, OperatorAct};
use quorate_ethereum_rules::{Amount, Call, ChainAddress};
use quorate_protocol::Value;
use quorate_protocol::statement::RequestBody;
use quorate_protocol::wire::RequestAct::{self, Approve, Request};
use quorate_protocol::wire::{BallotState, RequestState, board_event};
use quorate_sim::plan::Act;
use quorate_sim::plan::guards::Check;
use quorate_sim::world::hand::ByHand;
use quorate_testkit::{Cluster, NOW, Options, data, number, tx};

fn say(world: &mut ByHand, steps: &[(usize, RequestAct)], id: &str, value: &Value) {
    say_until(world, steps, id, value, NOW + 36_000_000);
}

fn say_until(
    world: &mut ByHand,
    steps: &[(usize, RequestAct)],
    id: &str,
    value: &Value,
    expires_ms: u64,
) {
    for (i, act) in steps {
        let said = RequestBody::new(*act, tx(id), value.clone(), expires_ms);
        let call = world.operate(*i, OperatorAct::Request(said, "ann".into()));
        world.run(1_500);
        assert_eq!(world.seen().operated[&call], Ok(Accepted::Done));
    }
}

pub(crate) fn wei(amount: u128) -> Value {
    let call = Call {
        to: ChainAddress([7; 20]),
        amount: Amount(amount),
        data: Vec::new(),
        again: None,
    };
    data(&call.to_value())
}

const BY_THREE: [(usize, RequestAct); 4] = [(0, Request), (0, Approve), (1, Approve), (2, Approve)];

#[test]
fn one_missing_link_between_approvers_does_not_stop_a_payment() {
    for running in [4, 3] {
        let mut world = ByHand::silent(Cluster::with(
            4,
            3,
            Options::default().times(60_000, 100, 1_000),
        ));
        (0..4).for_each(|i| world.start(i));
        world.until(|it| (0..4).all(|i| it.engine(i).is_in_service()));
        for (i, j) in [(0, 2), (0, 3), (1, 2), (1, 3), (2, 3)] {
            world.connect(i, j);
        }
        world.run(2_000);
        (running..4).for_each(|i| world.kill(i));
        say(&mut world, &BY_THREE, "rent", &number(7));
        world.run(45_000);
        assert_eq!(
            world.state(&tx("rent")),
            Some(BallotState::Confirmed),
            "{running} nodes"
        );
    }
}

#[test]
fn the_balance_goes_to_submitted_payments_first_and_then_to_each_request_that_fits() {
    let mut world = ByHand::new(Cluster::with(
        4,
        3,
        Options::default().ethereum().times(60_000, 100, 1_000),
    ));
    // The fee keeps the first payment out of the chain, and a stopped approver holds up the others.
    world.act(Act::Fee { attempt: 1 });
    say(&mut world, &BY_THREE, "submitted", &wei(4));
    assert_eq!(world.engine(1).demands(0), None);
    (0..4).for_each(|i| world.answer_by_hand(i, Check::Funds));
    let all = [("large", 20), ("one", 5), ("other", 5), ("small", 1)];
    for (id, amount) in all {
        say(&mut world, &BY_THREE[..3], id, &wei(amount));
    }
    world.kill(0);
    world.run(15_000);
    for (id, amount) in all {
        say(&mut world, &BY_THREE[3..], id, &wei(amount));
    }
    world.run(30_000);
    let engine = world.engine(1);
    assert_eq!(
        engine.owed_vote(&tx("one")).unwrap().holding,
        Some(Holding::Unreachable)
    );
    let covered = |next_nonce, balance: Option<Result<u128, String>>| {
        let balances = balance.map(|it| (None, it)).into_iter().collect();
        let funding = engine
            .demands(next_nonce)
            .unwrap()
            .allot(&balances, &Default::default());
        all.map(|(id, _)| matches!(funding[&tx(id)], Funding::Covered { .. }))
    };
    assert_eq!(covered(0, Some(Ok(10))), [false, true, false, true]);
    assert_eq!(covered(1, Some(Ok(10))), [false, true, true, false]);
    assert_eq!(covered(0, Some(Err("down".into()))), [false; 4]);
    assert_eq!(covered(0, None), [true; 4]);
}

#[test]
fn a_failing_endpoint_does_not_erase_a_known_shortage() {
    let options = Options::default().ethereum().times(60_000, 100, 1_000);
    let mut world = ByHand::new(Cluster::with(4, 3, options));
    (0..4).for_each(|i| world.answer_by_hand(i, Check::Funds));
    say(&mut world, &BY_THREE, "rent", &wei(5));
    let mut is_covered = |i: usize, balance: Option<u128>| {
        let balances = [(None, balance.ok_or_else(|| "down".to_owned()))].into();
        let demands = world.engine(i).demands(0).unwrap();
        let funding = demands.allot(&balances, &Default::default());
        world.feed(i, Event::Funding(funding.clone()));
        world.run(5_000);
        matches!(funding[&tx("rent")], Funding::Covered { .. })
    };
    assert!(!is_covered(1, Some(4)));
    assert!(!is_covered(1, None));
    assert!(is_covered(0, Some(5)));
    // Only a node that has seen nothing follows the first node's vote.
    assert!(is_covered(2, None));
    assert!(!is_covered(1, None));
    assert!(is_covered(1, Some(5)));
}

#[test]
fn a_request_expires_while_it_waits_for_money_and_is_not_paid_afterwards() {
    let options = Options::default().ethereum().times(60_000, 100, 1_000);
    let mut world = ByHand::new(Cluster::with(4, 3, options));
    (0..4).for_each(|i| world.answer_by_hand(i, Check::Funds));
    let (rent, expires_ms) = (tx("rent"), world.wall() + 120_000);
    say_until(&mut world, &BY_THREE, "rent", &wei(5), expires_ms);
    let demands = world.engine(0).demands(0).unwrap();
    let report_balance = |world: &mut ByHand, balance| {
        let funding = demands.allot(&[(None, Ok(balance))].into(), &Default::default());
        (0..4).for_each(|i| world.feed(i, Event::Funding(funding.clone())));
        world.run(90_000);
    };
    report_balance(&mut world, 4);
    let owed = world.engine(0).owed_vote(&rent).unwrap();
    assert_eq!(owed.holding, Some(Holding::Funds));

    world.until(|it| (0..4).all(|i| it.engine(i).state().requested(&rent).is_none()));
    report_balance(&mut world, 5);
    let events = world.entries().iter().flat_map(|it| &it.events);
    let last = events.rev().find_map(|it| match &it.event {
        Some(board_event::Event::RequestChanged(it)) => it.request.as_ref(),
        _ => None,
    });
    assert_eq!(last.unwrap().state(), RequestState::Expired);
    assert!(world.log().ballots().all(|it| it.votes.is_empty()));
    assert_eq!(world.engine(0).demands(0), None);
}

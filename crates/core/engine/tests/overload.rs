//! Tests how the engines behave under load: admission control, the pacing of segments, and the
//! spreading of votes.

use std::cell::Cell;
use std::ops::Range;
use std::rc::Rc;

use prost::Message as _;
use quorate_engine::{CallId, Effect, Event, Handed, OperatorAct, Reject, Submit, Wait};
use quorate_protocol::TxId;
use quorate_protocol::statement::RequestBody;
use quorate_protocol::wire::log_message::Said;
use quorate_protocol::wire::{BallotState, LogMessage, LogMessages, Paused, RequestAct, frame};
use quorate_sim::world::hand::{ByHand, Fate};
use quorate_testkit::{Cluster, Options, number, tx};

const WINDOW: u32 = 256;

fn world() -> ByHand {
    let options = Options {
        settle_window_ms: 100,
        ..Options::default()
    };
    ByHand::new(Cluster::with(4, 3, options))
}

fn id(n: u32) -> TxId {
    tx(&format!("tx_{n:04}"))
}

fn vote(world: &mut ByHand, at: Range<usize>, tx_id: &TxId) -> Vec<u64> {
    at.map(|i| world.submit(i, tx_id, number(1), Wait::Confirmed))
        .collect()
}

fn has_signed(world: &ByHand, i: usize, tx_id: &TxId) -> bool {
    let entry = world.places()[i].journal().entries.get(tx_id);
    entry.is_some_and(|it| it.guard.is_some())
}

/// Fills node 3's window with votes that its key takes 4 s to sign.
fn fill_window(world: &mut ByHand) {
    world.meddle(|i, effect| {
        Fate::Late(4_000).when(i == 3 && matches!(effect, Effect::Sign { .. }))
    });
    for n in 0..WINDOW {
        vote(world, 3..4, &id(n));
    }
    world.run(50);
    world.meddle(|_, _| Fate::Done);
}

/// Has node 3 turn a vote away.
fn turn_away(world: &mut ByHand, tx_id: &TxId, choice: u64) {
    let request = world.submit(3, tx_id, number(choice), Wait::Recorded);
    world.run(1_900);
    assert_eq!(world.engine(3).load().waiting_votes, 1);
    deadline_near(world, request);
    assert_overloaded(world, request);
    assert!(!has_signed(world, 3, tx_id));
}

fn deadline_near(world: &mut ByHand, request: u64) {
    let request = CallId(request);
    world.feed(3, Event::DeadlineNear { request });
    world.run(10);
}

fn assert_overloaded(world: &ByHand, request: u64) {
    match world.answer(request) {
        Err(Reject::Unavailable {
            reason, retry_ms, ..
        }) => assert_eq!((*reason, *retry_ms), ("OVERLOADED", 1_000)),
        other => panic!("{other:?}"),
    }
}

#[test]
fn a_vote_waits_for_as_long_as_its_caller_does_and_the_node_reports_that() {
    let mut world = world();
    fill_window(&mut world);
    let request = world.submit(3, &tx("late"), number(1), Wait::Recorded);
    world.run(1_000);
    assert!(!world.engine(3).is_overloaded(world.now(3)));
    world.run(2_500);
    assert!(!world.seen().answers.contains_key(&request));
    assert!(world.engine(3).is_overloaded(world.now(3)));
    world.until(|w| w.seen().answers.contains_key(&request));
    assert!(world.answer(request).is_ok());
}

#[test]
fn a_near_deadline_does_not_turn_away_a_vote_whose_turn_has_come() {
    let mut world = world();
    let request = vote(&mut world, 0..4, &tx("a"))[3];
    world.until(|w| has_signed(w, 3, &tx("a")));
    deadline_near(&mut world, request);
    world.until(|w| w.seen().answers.contains_key(&request));
    assert!(world.answer(request).is_ok());
}

#[test]
fn a_full_queue_turns_the_latest_vote_away_at_once_and_an_ended_call_makes_room() {
    let mut world = world();
    fill_window(&mut world);
    let mut wait = |n| world.submit(3, &id(WINDOW + n), number(1), Wait::Recorded);
    let calls: Vec<_> = (0..=4_096).map(&mut wait).collect();
    world.run(50);
    assert_overloaded(&world, calls[4_096]);
    assert_eq!(world.engine(3).load().waiting_votes, 4_096);
    let request = CallId(calls[9]);
    world.feed(3, Event::Abandon { request });
    let next = world.submit(3, &tx("next"), number(1), Wait::Recorded);
    world.run(50);
    assert!(!world.seen().answers.contains_key(&next));
}

#[test]
fn another_clients_vote_neither_waits_behind_a_flood_nor_is_turned_away_for_it() {
    let mut world = world();
    fill_window(&mut world);
    let mut wait = |n| world.submit(3, &id(WINDOW + n), number(1), Wait::Recorded);
    let flood: Vec<_> = (0..4_096).map(&mut wait).collect();
    let submit = Submit {
        tx_id: Some(tx("urgent")),
        handed: Handed::Choice(number(1).into()),
        wait: Wait::Recorded,
        client: "ann".into(),
    };
    let urgent = world.hand_in(3, submit);
    world.run(50);
    assert_overloaded(&world, flood[4_095]);
    world.until(|w| w.seen().answers.contains_key(&urgent));
    assert!(world.answer(urgent).is_ok());
    assert!(world.engine(3).load().waiting_votes > 2_000);
}

#[test]
fn a_burst_waits_in_order_and_every_ballot_is_paid() {
    let mut world = world();
    let calls: Vec<_> = (0..600)
        .flat_map(|n| vote(&mut world, 0..4, &id(n)))
        .collect();
    world.until(|w| has_signed(w, 0, &id(WINDOW - 1)));
    assert!(!has_signed(&world, 0, &id(599)));
    world.until(|w| calls.iter().all(|it| w.seen().answers.contains_key(it)));
    for call in calls {
        let state = world.answer(call).as_ref().map(|it| it.ballot.state());
        assert_eq!(state, Ok(BallotState::Confirmed));
    }
}

#[test]
fn the_window_grows_while_the_nodes_keep_up() {
    let mut world = world();
    world.noise().store_ms = (5, 5);
    // A window of 256 would let fewer than 600 ballots a second through.
    for n in 0..2_400 {
        vote(&mut world, 0..4, &id(n));
        if n % 8 == 7 {
            world.run(10);
        }
    }
    assert_eq!(world.engine(0).load().waiting_votes, 0);
    assert!(world.seen().answers.values().all(Result::is_ok));
}

#[test]
fn a_waiting_vote_is_cast_as_soon_as_another_trustee_opens_its_ballot() {
    let mut world = world();
    fill_window(&mut world);
    vote(&mut world, 3..4, &tx("late"));
    world.run(500);
    assert!(!has_signed(&world, 3, &tx("late")));
    vote(&mut world, 0..2, &tx("late"));
    world.run(500);
    assert!(has_signed(&world, 3, &tx("late")));
}

#[test]
fn a_trustee_whose_client_never_retries_is_not_marked_silent() {
    let mut world = world();
    fill_window(&mut world);
    turn_away(&mut world, &tx("late"), 1);
    world.run(20_000);
    assert!(!has_signed(&world, 3, &tx("late")), "it opens no ballot");
    vote(&mut world, 0..3, &tx("late"));
    world.until(|w| w.log().ballot(&tx("late")).is_some_and(|it| it.roll_called));
    let ballot = world.log().ballot(&tx("late")).unwrap();
    assert_eq!((ballot.votes.len(), ballot.silent.len()), (4, 0));
}

#[test]
fn a_trustee_whose_client_stops_waiting_is_not_marked_silent() {
    // A call first waits for the journal, and then for its turn.
    for (is_retry, patience_ms) in [(false, 0), (false, 500), (true, 0), (true, 500)] {
        let mut world = world();
        fill_window(&mut world);
        if is_retry {
            turn_away(&mut world, &tx("late"), 1);
        }
        let submit = Submit {
            client: String::new(),
            tx_id: Some(tx("late")),
            handed: Handed::Choice(number(1).into()),
            wait: Wait::Recorded,
        };
        let request = CallId(u64::MAX);
        world.feed(3, Event::Submit { request, submit });
        if patience_ms > 0 {
            world.run(patience_ms);
        }
        world.feed(3, Event::Abandon { request });
        world.run(10_000);
        assert!(!has_signed(&world, 3, &tx("late")), "it opens no ballot");
        vote(&mut world, 0..3, &tx("late"));
        world.until(|w| w.log().ballot(&tx("late")).is_some_and(|it| it.roll_called));
        let ballot = world.log().ballot(&tx("late")).unwrap();
        assert_eq!(ballot.votes.len(), 4, "{is_retry}, {patience_ms} ms");
    }
}

#[test]
fn a_node_reports_overload_for_as_long_as_it_keeps_a_vote() {
    let mut world = world();
    let is_overloaded = |world: &ByHand| world.engine(3).is_overloaded(world.now(3));
    fill_window(&mut world);
    assert!(!is_overloaded(&world));
    turn_away(&mut world, &tx("late"), 1);
    assert!(is_overloaded(&world));
    world.run(30_000);
    assert!(!is_overloaded(&world));
}

#[test]
fn a_kept_vote_is_not_cast_after_a_pause_or_after_its_time() {
    let pause = |world: &mut ByHand| {
        world.operate(3, OperatorAct::Pause(Some(Paused::default())));
    };
    let resume = |world: &mut ByHand| {
        pause(world);
        world.run(10);
        world.operate(3, OperatorAct::Pause(None));
    };
    let overrule = |world: &mut ByHand| {
        world.operate(3, OperatorAct::GiveUpForGood { tx_id: tx("late") });
        world.run(10);
        world.operate(3, OperatorAct::OverruleGiveUp { tx_id: tx("late") });
    };
    let wait = |world: &mut ByHand| world.run(30_000);
    for prevent in [&pause as &dyn Fn(&mut ByHand), &resume, &overrule, &wait] {
        let mut world = world();
        fill_window(&mut world);
        turn_away(&mut world, &tx("late"), 1);
        prevent(&mut world);
        vote(&mut world, 0..3, &tx("late"));
        world.until(|w| w.state(&tx("late")) == Some(BallotState::Confirmed));
        let ballot = world.log().ballot(&tx("late")).unwrap();
        let values = ballot
            .counted_votes()
            .filter_map(|it| it.body.choice.value());
        assert_eq!(values.count(), 3);
    }
}

#[test]
fn a_vote_that_waits_or_is_kept_does_not_pass_its_callers_later_stop() {
    for (is_kept, declined) in [(false, 1), (true, 1), (false, 2), (true, 2)] {
        let mut world = world();
        fill_window(&mut world);
        let submit = Submit {
            client: "ann".into(),
            tx_id: Some(tx("late")),
            handed: Handed::Choice(number(1).into()),
            wait: Wait::Recorded,
        };
        let request = world.hand_in(3, submit);
        world.run(500);
        if is_kept {
            deadline_near(&mut world, request);
            assert_overloaded(&world, request);
        }
        let said = RequestBody::new(RequestAct::Decline, tx("late"), number(declined), 0);
        world.operate(3, OperatorAct::Request(said, "ann".into()));
        world.run(10);
        vote(&mut world, 0..3, &tx("late"));
        world.until(|w| w.log().ballot(&tx("late")).is_some_and(|it| it.roll_called));
        let ballot = world.log().ballot(&tx("late")).unwrap();
        // The node abstains instead, so that it is not marked silent.
        let recorded = ballot.votes.get(&world.cluster.node_id(3)).unwrap();
        let is_for_value = recorded.vote.body.choice.value().is_some();
        assert_eq!(is_for_value, declined != 1, "{is_kept}, {declined}");
    }
}

#[test]
fn a_later_call_replaces_the_kept_vote() {
    let mut world = world();
    fill_window(&mut world);
    turn_away(&mut world, &tx("late"), 2);
    let again = vote(&mut world, 0..4, &tx("late"))[3];
    world.until(|w| w.seen().answers.contains_key(&again));
    assert!(world.answer(again).is_ok());
    assert_eq!(world.state(&tx("late")), Some(BallotState::Confirmed));
}

#[test]
fn ballots_that_wait_for_trustees_or_for_a_stalled_chain_block_nothing() {
    let mut world = world();
    world.chain_away(true);
    for n in 0..2 * WINDOW {
        vote(&mut world, 0..1 + 2 * (n % 2) as usize, &id(n));
    }
    world.run(8_000);
    vote(&mut world, 0..1, &tx("next"));
    world.run(20);
    assert!(has_signed(&world, 0, &tx("next")));
}

/// What some ballots took.
#[derive(Clone, Copy, Debug, Default)]
struct Cost {
    segments: usize,
    /// How often a vote was sent to a peer.
    votes: usize,
    /// The frames in which the writer passed heads on to one peer.
    relays: usize,
    /// The heads that the segments contain.
    written_heads: usize,
}

/// Runs ballots at an interval. A write takes twice `store_ms`, there and back.
fn cost(ballots: u32, interval_ms: u64, store_ms: u64) -> Cost {
    let mut world = world();
    world.until(|w| w.log().protocol() >= 9);
    world.noise().store_ms = (store_ms, store_ms);
    let cost = Rc::new(Cell::new(Cost::default()));
    let counted = cost.clone();
    world.meddle(move |_, effect| {
        let mut cost = counted.get();
        if let Effect::Send { frame, .. } = effect
            && let Some(frame::Body::Batch(batch)) = &frame.body
        {
            cost.votes += batch.votes.len();
            cost.relays += usize::from(batch.heads.len() > 1);
        } else if let Effect::Write { batch, .. } = effect {
            let messages = LogMessages::decode(&*batch.messages).unwrap().messages;
            let is_head = |it: &&LogMessage| matches!(it.said, Some(Said::Head(_)));
            cost.segments += 1;
            cost.written_heads += messages.iter().filter(is_head).count();
        }
        counted.set(cost);
        Fate::Done
    });
    for n in 0..ballots {
        vote(&mut world, 0..4, &id(n));
        world.run(interval_ms);
    }
    world.until(|w| w.state(&id(ballots - 1)) == Some(BallotState::Confirmed));
    world.run(2_000);
    cost.get()
}

#[test]
fn ballots_that_overlap_share_segments_and_send_each_vote_once() {
    // So many ballots allow one segment in each settle window.
    let busy = cost(200, 13, 10);
    assert!(busy.segments <= 35, "{busy:?}");
    assert!(busy.votes <= 200 * 4, "{busy:?}");
    let alone = cost(10, 1_000, 10);
    assert!(alone.segments >= 40, "{alone:?}");
    assert_eq!(alone.votes, 10 * 4 * 3);
}

#[test]
fn the_writer_pauses_less_on_a_faster_store() {
    // The ballots take 37 settle windows. Each has two segments, or three.
    let (slow, fast) = (cost(100, 37, 10), cost(100, 37, 4));
    assert!((70..=85).contains(&slow.segments), "{slow:?}");
    assert!((100..=125).contains(&fast.segments), "{fast:?}");
}

#[test]
fn on_a_slow_store_the_ballots_of_a_settle_window_share_one_round_of_heads() {
    // Each round goes to three peers. On a fast store, each ballot has a round of its own.
    let (slow, fast) = (cost(100, 37, 4), cost(100, 37, 2));
    assert!((3 * 30..=3 * 50).contains(&slow.relays), "{slow:?}");
    assert!(fast.relays >= 3 * 90, "{fast:?}");
}

#[test]
fn segments_leave_out_the_heads_that_the_time_of_the_log_does_not_need() {
    let cost = cost(100, 37, 4);
    assert!(cost.written_heads <= 4, "{cost:?}");
}

#[test]
fn a_busy_node_that_cannot_write_gets_its_votes_past_a_writer_that_skips_them() {
    let mut world = world();
    let writer = (0..4).find(|i| world.engine(*i).writes()).unwrap();
    let voter = (writer + 1) % 4;
    world.meddle(move |i, effect| {
        let writes = matches!(effect, Effect::Write { .. });
        Fate::Fails(3_600_000).when(writes && [writer, voter].contains(&i))
    });
    let calls: Vec<_> = (0..10)
        .map(|n| world.submit(voter, &id(n), number(1), Wait::Recorded))
        .collect();
    world.run(2_500);
    assert!(calls.into_iter().all(|it| world.answer(it).is_ok()));
}

#[test]
fn a_writer_that_passes_no_heads_on_delays_decisions_by_a_second() {
    let mut world = world();
    world.until(|w| w.log().protocol() >= 9);
    let writer = (0..4).find(|i| world.engine(*i).writes()).unwrap();
    world.meddle(move |i, effect| {
        let relays = matches!(effect, Effect::Send { frame, .. }
            if matches!(&frame.body, Some(frame::Body::Batch(it)) if it.heads.len() > 1));
        Fate::Fails(0).when(i == writer && relays)
    });
    for n in 0..10 {
        vote(&mut world, 0..4, &id(n));
    }
    world.run(500);
    assert_eq!(world.state(&id(9)), Some(BallotState::Submitted));
    world.run(1_500);
    assert_eq!(world.state(&id(9)), Some(BallotState::Confirmed));
}

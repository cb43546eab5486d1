//! Tests slow or unavailable keys and journals, and faulty members that try to keep messages out of
//! the log or to have them written forever.

use std::cell::Cell;
use std::rc::Rc;

use crate::{UNDO_ALL, signs, slow_keys};
use quorate_engine::{Alert, ChainAsk, Effect, Handed, Reject, Submit, Wait};
use quorate_protocol::Domain;
use quorate_protocol::statement::{self, AbortBody, ObservationBody};
use quorate_protocol::wire::{self, AbortReason, AccusationKind, BallotState, ChainOutcome, frame};
use quorate_sim::plan::Act;
use quorate_sim::world::hand::{ByHand, Fate};
use quorate_testkit::{Cluster, Options, number, ops, tx};

fn five() -> ByHand {
    let options = Options::default().times(20_000, 100, 1_000);
    ByHand::new(Cluster::with(5, 4, options))
}

fn nobody_is_blamed(world: &ByHand) {
    for i in 0..world.cluster.n() {
        let member = world.log().member(&world.cluster.node_id(i)).unwrap();
        assert!(member.ban.is_none(), "node {i} is banned");
        assert!(member.accusations.is_empty(), "node {i} is accused");
    }
}

#[test]
fn a_signature_that_comes_late_is_not_joined_to_later_words() {
    let mut world = five();
    let id = tx("tx_001");
    for i in 0..4 {
        world.submit(i, &id, number(1), Wait::Recorded);
    }
    world.until(|w| w.mined().next().is_some());
    world.meddle(slow_keys(400));
    world.run(300);
    // Its block is replaced while the first observations are being signed.
    let first = world.mined().next().unwrap().block;
    world.act(Act::Reorganise {
        depth: 100,
        drop: false,
    });
    world.until(|w| w.state(&id) == Some(BallotState::Confirmed));
    world.run(5_000);
    nobody_is_blamed(&world);
    let observed = world.log().ballot(&id).unwrap().observed.clone().unwrap();
    assert_ne!(observed.block_number, first);
    assert_eq!(observed.block_number, world.mined().next().unwrap().block);
}

#[test]
fn another_reason_does_not_keep_an_abort_from_being_proven() {
    // The liar's id comes before all others.
    let options = Options::default().times(20_000, 100, 1_000);
    let mut world = ByHand::silent(Cluster::with(5, 4, options));
    (1..5).for_each(|i| world.start(i));
    world.until(|w| (1..5).all(|i| w.engine(i).is_in_service()));
    world.connect_all();
    let id = tx("tx_001");
    let streams: Vec<_> = (1..5).map(|i| (i, world.tap_as_member(i, 0))).collect();
    for i in 1..5 {
        world.submit(i, &id, number(i as u64 % 2), Wait::Recorded);
    }
    world.meddle(slow_keys(100));
    world.until(|w| w.state(&id) == Some(BallotState::AbortedSplit));
    let body = AbortBody {
        tx_id: id.clone(),
        reason: AbortReason::Timeout,
    };
    let abort = world.cluster.say(0, &body);
    for (i, stream) in streams {
        let batch = wire::Batch {
            aborts: vec![abort.clone()],
            ..wire::Batch::default()
        };
        world.say(i, stream, frame::Body::Batch(batch));
    }
    world.until(|w| !w.log().ballot(&id).unwrap().aborts.is_empty());
}

#[test]
fn a_key_that_was_away_signs_the_outcome_later() {
    let mut world = five();
    let id = tx("tx_001");
    for i in 0..4 {
        world.submit(i, &id, number(i as u64 % 2), Wait::Recorded);
    }
    // The votes are signed by now, the abort statements are not.
    world.until(|w| w.log().ballot(&id).is_some_and(|b| b.votes.len() == 4));
    let failed = Rc::new(Cell::new(0));
    let count = failed.clone();
    world.meddle(move |_, effect| {
        let fails = signs(effect, Domain::Abort) && count.get() < 5;
        count.set(count.get() + u32::from(fails));
        Fate::Fails(1).when(fails)
    });
    world.until(|w| !w.log().ballot(&id).unwrap().aborts.is_empty());
    assert_eq!(failed.get(), 5);
    let took = world.wall() - world.log().ballot(&id).unwrap().since_ms;
    assert!(took < 5_000, "{took} ms");
}

fn four() -> ByHand {
    let options = Options::default().times(20_000, 100, 1_000);
    ByHand::new(Cluster::with(4, 3, options))
}

/// A ballot that one vote opened, 200 ms before it expires, and node 0 just started
/// with a journal that takes half a second to answer.
fn about_to_expire(world: &mut ByHand) -> quorate_protocol::TxId {
    let id = tx("tx_001");
    world.submit(1, &id, number(1), Wait::Recorded);
    world.run(21_800);
    world.restart(0);
    world.meddle(|_, effect| Fate::Late(500).when(matches!(effect, Effect::Lookup { .. })));
    world.run(100);
    assert!(world.engine(0).is_in_service());
    assert!(world.state(&id).is_some());
    id
}

#[test]
fn who_waits_for_the_journal_is_answered_although_the_ballot_expires() {
    let mut world = four();
    let id = about_to_expire(&mut world);
    let request = world.submit(0, &id, number(42), Wait::Recorded);
    world.run(350);
    assert_eq!(world.state(&id), None);
    world.run(2_000);
    assert!(world.answer(request).is_ok(), "{:?}", world.answer(request));
}

#[test]
fn an_older_answer_of_the_journal_does_not_forget_the_guard() {
    let mut world = four();
    let id = about_to_expire(&mut world);
    world.until(|w| w.state(&id).is_none());
    world.run(20);
    world.store_away(true);
    world.submit(0, &id, number(42), Wait::Recorded);
    world.run(30_000);
    let other = world.submit(0, &id, number(43), Wait::Recorded);
    world.run(1_000);
    let answer = world.answer(other);
    assert!(
        matches!(answer, Err(Reject::SecondChoice { .. })),
        "{answer:?}"
    );
}

#[test]
fn what_has_no_effect_is_not_written_for_ever() {
    let mut world = five();
    let stream = world.tap_as_member(0, 4);
    let now = world.wall();
    let vote = world.cluster.vote(4, &tx("rules:9:1"), number(1), now);
    world.say_votes(0, stream, vec![vote]);
    world.run(2_000);
    let written = world.segments().len();
    world.run(15_000);
    assert_eq!(world.segments().len(), written);
}

#[test]
fn an_undone_submission_is_told_to_whoever_was_cut_off() {
    let mut world = four();
    let id = tx("tx_001");
    for i in 0..3 {
        world.submit(i, &id, number(1), Wait::Recorded);
    }
    world.until(|w| w.state(&id) == Some(BallotState::Confirmed));
    world.run(1_000);
    // Nobody watches from memory: all were started anew.
    for i in 0..4 {
        world.restart(i);
    }
    world.run(1_000);
    world.act(Act::Partition {
        side: vec![0, 1],
        for_ms: 15_000,
    });
    let undone = world.mined().next().unwrap().clone();
    let passed = |w: &ByHand| w.log().ballot(&id).unwrap().path.len();
    let (before, cut) = (passed(&world), world.wall());
    world.act(UNDO_ALL);
    // Neither side has t members, but the log adds up the reports of both sides.
    world.until(|w| passed(w) > before);
    assert!(world.wall() < cut + 15_000);
    world.run(10);
    for alerts in (0..4).map(|i| world.alerts(i)) {
        let told = |alert: &Alert| matches!(alert, Alert::Submission { .. });
        assert!(alerts.iter().any(told), "{alerts:?}");
    }
    world.until(|w| w.state(&id) == Some(BallotState::Confirmed));
    assert_eq!(world.mined().next().unwrap().payload, undone.payload);
}

#[test]
fn an_accusation_by_a_banned_member_is_not_written() {
    let mut world = five();
    let stream = world.tap_as_member(0, 3);
    let now = world.wall();
    let accusations: Vec<_> = (0..4)
        .map(|i| {
            world
                .cluster
                .accusation(i, 4, AccusationKind::Malformed, now)
        })
        .collect();
    let banned = world.cluster.node_id(4);
    world.write(0, &ops::ban_accused(&banned, accusations));
    world.run(50);
    let accusation = world
        .cluster
        .accusation(4, 1, AccusationKind::Malformed, now);
    let batch = wire::Batch {
        accusations: vec![accusation],
        ..wire::Batch::default()
    };
    let written = world.segments().len();
    world.say(0, stream, frame::Body::Batch(batch));
    world.run(10_000);
    assert_eq!(world.segments().len(), written);
    let accused = world.log().member(&world.cluster.node_id(1)).unwrap();
    assert!(accused.accusations.is_empty());
}

#[test]
fn a_store_that_was_put_back_gets_what_it_has_lost() {
    let mut world = four();
    world.chain_away(true);
    let id = tx("tx_001");
    for i in 0..3 {
        world.submit(i, &id, number(1), Wait::Recorded);
    }
    world.until(|w| w.log().ballot(&id).is_some_and(|b| b.certificate.is_some()));
    world.run(10);
    let written = world.segments().to_vec();
    world.put_back_store(4);
    world.chain_away(false);
    world.until(|w| w.state(&id) == Some(BallotState::Confirmed));
    assert!(world.segments().starts_with(&written));
    assert_eq!(world.mined().count(), 1);
    let told = |alert: &Alert| matches!(alert, Alert::StoreRollback { .. });
    assert!((0..4).any(|i| world.alerts(i).iter().any(told)));
}

#[test]
fn entries_by_others_between_question_and_answer_are_no_rollback() {
    let mut world = four();
    // Ballots by all at once, so that answers come when later entries are known.
    for n in 0..20 {
        for i in 0..4 {
            world.submit(i, &tx(&format!("tx_{n}")), number(1), Wait::Recorded);
        }
    }
    world.until(|w| {
        (0..20).all(|n| w.state(&tx(&format!("tx_{n}"))) == Some(BallotState::Confirmed))
    });
    for i in 0..4 {
        assert!(world.alerts(i).is_empty(), "{:?}", world.alerts(i));
    }
}

/// What was observed so far: outcome and round of each, by whomever.
fn observed(world: &ByHand) -> Vec<(ChainOutcome, u32)> {
    let bodies = world.seen().signed.iter().filter_map(|(_, domain, bytes)| {
        let parse = || statement::parse::<ObservationBody>(bytes).unwrap().1;
        (*domain == Domain::Observation).then(parse)
    });
    bodies.map(|body| (body.outcome, body.round)).collect()
}

/// The chain takes so many milliseconds longer to tell each node what it has.
fn slow_looks(ms: [u64; 4]) -> impl Fn(usize, &Effect) -> Fate {
    move |i, effect| {
        Fate::Late(ms[i]).when(matches!(
            effect,
            Effect::Chain {
                ask: ChainAsk::Look { .. },
                ..
            }
        ))
    }
}

#[test]
fn a_look_from_before_the_end_undoes_nothing() {
    let mut world = four();
    let id = tx("tx_001");
    for i in 0..3 {
        world.submit(i, &id, number(1), Wait::Recorded);
    }
    // Node 3 hears that there is nothing when the others have concluded all.
    world.meddle(slow_looks([0, 0, 0, 2_000]));
    world.until(|w| w.state(&id) == Some(BallotState::Confirmed));
    world.run(5_000);
    let undone = |(outcome, _): &(ChainOutcome, u32)| *outcome == ChainOutcome::Undone;
    let said = observed(&world);
    assert!(!said.iter().any(undone), "{said:?}");
}

#[test]
fn a_look_from_before_a_reorganisation_confirms_nothing_after_it() {
    let mut world = four();
    let id = tx("tx_001");
    for i in 0..3 {
        world.submit(i, &id, number(1), Wait::Recorded);
    }
    // All look while it is there; node 3 hears of it when it is gone again.
    world.until(|w| w.mined().next().is_some());
    world.meddle(slow_looks([1_000, 1_000, 1_000, 9_000]));
    world.until(|w| w.state(&id) == Some(BallotState::Confirmed));
    world.act(UNDO_ALL);
    world.act(Act::Fee { attempt: 1_000 });
    world.meddle(slow_looks([0; 4]));
    for i in 0..3 {
        world.restart(i);
    }
    world.until(|w| w.state(&id) == Some(BallotState::Submitted));
    world.run(9_000);
    let said = observed(&world);
    let after =
        |(outcome, round): &(ChainOutcome, u32)| *outcome == ChainOutcome::Confirmed && *round > 0;
    assert!(!said.iter().any(after), "{said:?}");
}

#[test]
fn an_answer_to_an_earlier_try_does_not_turn_a_recorded_vote_away() {
    let mut world = four();
    let id = tx("tx_001");
    world.meddle(|_, effect| Fate::Fails(1_500).when(matches!(effect, Effect::Write { .. })));
    let waiting = world.submit(0, &id, number(1), Wait::Confirmed);
    world.run(100);
    world.meddle(|_, _| Fate::Done);
    world.run(2_000);
    for i in 1..3 {
        world.submit(i, &id, number(1), Wait::Recorded);
    }
    world.until(|w| w.state(&id) == Some(BallotState::Confirmed));
    world.run(10);
    let answer = world.answer(waiting);
    assert!(answer.is_ok(), "{answer:?}");
}

#[test]
fn who_asked_for_another_choice_than_the_log_has_is_told_so() {
    let mut world = four();
    let id = tx("tx_001");
    world.meddle(slow_keys(500));
    let waiting = world.submit(0, &id, number(1), Wait::Recorded);
    world.run(100);
    // The vote key is used elsewhere meanwhile.
    world.lies(0);
    let vote = world.cluster.vote(0, &id, number(2), world.wall());
    world.write(0, &ops::record_vote(vote));
    world.run(1_000);
    let answer = world.answer(waiting);
    assert!(
        matches!(answer, Err(Reject::SecondChoice { first, .. }) if *first == number(2).into()),
        "{answer:?}"
    );
}

#[test]
fn a_statement_that_has_become_too_old_must_be_signed_again() {
    let options = Options::default().times(20_000, 100, 1_000);
    let mut world = ByHand::new(Cluster::with(2, 1, options));
    let id = tx("tx_001");
    // It ends without having started, so no deadline closes it.
    world.submit(1, &id, number(1), Wait::Recorded);
    world.until(|w| w.state(&id) == Some(BallotState::Confirmed));
    world.run(100);
    let vote = world.cluster.vote(0, &id, number(1), world.wall());
    let hand_in = |world: &mut ByHand, signed| {
        let submit = Submit {
            client: String::new(),
            tx_id: None,
            handed: Handed::Statement(signed),
            wait: Wait::Recorded,
        };
        let request = world.hand_in(0, submit);
        world.run(2_000);
        world.answer(request).clone()
    };
    world.store_away(true);
    let first = hand_in(&mut world, vote.clone());
    assert!(
        matches!(first, Err(Reject::Unavailable { .. })),
        "{first:?}"
    );
    world.run(30_000);
    world.store_away(false);
    // The guard holds its choice; but no repetition brings this one into the log.
    let again = hand_in(&mut world, vote);
    assert!(matches!(again, Err(Reject::ClockOff { .. })), "{again:?}");
    let fresh = world.cluster.vote(0, &id, number(1), world.wall());
    assert!(hand_in(&mut world, fresh).is_ok());
}

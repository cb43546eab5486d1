//! Keys and journals that are slow or away, and what a liar wants kept from the log
//! or asked of it for ever.

use crate::world::World;
use quorate_engine::{Alert, Handed, Reject, Submit, Wait};
use quorate_protocol::Domain;
use quorate_protocol::statement::{self, AbortBody, ObservationBody};
use quorate_protocol::wire::{self, AbortReason, AccusationKind, BallotState, ChainOutcome, frame};
use quorate_testkit::{Cluster, Options, number, ops, tx};

fn five() -> World {
    let options = Options::default().times(20_000, 100, 1_000);
    World::new(Cluster::with(5, 4, options))
}

fn nobody_is_blamed(world: &World) {
    for i in 0..world.nodes.len() {
        let member = world.state.member(&world.cluster.node_id(i)).unwrap();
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
    world.until(|w| !w.chain.included.is_empty());
    world.sign_ms = 400;
    world.run(300);
    // Its block is replaced while the first observations are being signed.
    world.chain.head += 1;
    let head = world.chain.head;
    for found in world.chain.included.values_mut() {
        found.block = head;
    }
    world.until(|w| w.state(&id) == Some(BallotState::Confirmed));
    world.run(5_000);
    nobody_is_blamed(&world);
    let observed = world.state.ballot(&id).unwrap().observed.clone().unwrap();
    assert_eq!(observed.block_number, head);
}

#[test]
fn another_reason_does_not_keep_an_abort_from_being_proven() {
    // The liar's id comes before all others.
    let options = Options::default().times(20_000, 100, 1_000);
    let mut world = World::silent(Cluster::with(5, 4, options));
    (1..5).for_each(|i| world.start(i));
    world.until(|w| (1..5).all(|i| w.engine(i).is_in_service()));
    world.connect_all();
    let id = tx("tx_001");
    let streams: Vec<_> = (1..5).map(|i| (i, world.tap_as_member(i, 0))).collect();
    for i in 1..5 {
        world.submit(i, &id, number(i as u64 % 2), Wait::Recorded);
    }
    world.sign_ms = 100;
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
    world.until(|w| !w.state.ballot(&id).unwrap().aborts.is_empty());
}

#[test]
fn a_key_that_was_away_signs_the_outcome_later() {
    let mut world = five();
    let id = tx("tx_001");
    for i in 0..4 {
        world.submit(i, &id, number(i as u64 % 2), Wait::Recorded);
    }
    // The votes are signed by now, the abort statements are not.
    world.until(|w| w.state.ballot(&id).is_some_and(|b| b.votes.len() == 4));
    world.failing_signatures = 5;
    world.until(|w| !w.state.ballot(&id).unwrap().aborts.is_empty());
    assert_eq!(world.failing_signatures, 0);
    let took = world.wall() - world.state.ballot(&id).unwrap().since_ms;
    assert!(took < 5_000, "{took} ms");
}

fn four() -> World {
    let options = Options::default().times(20_000, 100, 1_000);
    World::new(Cluster::with(4, 3, options))
}

/// A ballot that one vote opened, 200 ms before it expires, and node 0 just started
/// with a journal that takes half a second to answer.
fn about_to_expire(world: &mut World) -> quorate_protocol::TxId {
    let id = tx("tx_001");
    world.submit(1, &id, number(1), Wait::Recorded);
    world.run(21_800);
    world.restart(0);
    world.lookup_ms = 500;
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
    world.log_away = true;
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
    let written = world.segments.len();
    world.run(15_000);
    assert_eq!(world.segments.len(), written);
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
    for (i, j) in [(0, 2), (0, 3), (1, 2), (1, 3)] {
        world.cut(i, j);
    }
    let nonce = *world.chain.included.keys().next().unwrap();
    let undone = world.chain.included.remove(&nonce).unwrap();
    world.run(15_000);
    assert_eq!(world.state(&id), Some(BallotState::Confirmed));
    world.heal();
    let passed = |w: &World| w.state.ballot(&id).unwrap().path.len();
    let before = passed(&world);
    world.until(|w| passed(w) > before);
    world.run(10);
    for node in &world.nodes {
        let told = |alert: &Alert| matches!(alert, Alert::Submission { .. });
        assert!(node.alerts.iter().any(told), "{:?}", node.alerts);
    }
    world.until(|w| w.state(&id) == Some(BallotState::Confirmed));
    assert_eq!(world.chain.included[&nonce].payload, undone.payload);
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
    let written = world.segments.len();
    world.say(0, stream, frame::Body::Batch(batch));
    world.run(10_000);
    assert_eq!(world.segments.len(), written);
    let accused = world.state.member(&world.cluster.node_id(1)).unwrap();
    assert!(accused.accusations.is_empty());
}

#[test]
fn a_store_that_was_put_back_gets_what_it_has_lost() {
    let mut world = four();
    world.chain.refuse = true;
    let id = tx("tx_001");
    for i in 0..3 {
        world.submit(i, &id, number(1), Wait::Recorded);
    }
    world.until(|w| w.state.ballot(&id).is_some_and(|b| b.certificate.is_some()));
    let written = world.segments.clone();
    world.put_back_store(4);
    world.chain.refuse = false;
    world.until(|w| w.state(&id) == Some(BallotState::Confirmed));
    assert!(world.segments.starts_with(&written));
    assert_eq!(world.chain.included.len(), 1);
    let told = |alert: &Alert| matches!(alert, Alert::StoreRollback { .. });
    assert!(world.nodes.iter().any(|node| node.alerts.iter().any(told)));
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
        assert!(
            world.nodes[i].alerts.is_empty(),
            "{:?}",
            world.nodes[i].alerts
        );
    }
}

/// What was observed so far: outcome and round of each, by whomever.
fn observed(world: &World) -> Vec<(ChainOutcome, u32)> {
    let bodies = world.signed.iter().filter_map(|(_, domain, bytes)| {
        let parse = || statement::parse::<ObservationBody>(bytes).unwrap().1;
        (*domain == Domain::Observation).then(parse)
    });
    bodies.map(|body| (body.outcome, body.round)).collect()
}

#[test]
fn a_look_from_before_the_end_undoes_nothing() {
    let mut world = four();
    let id = tx("tx_001");
    for i in 0..3 {
        world.submit(i, &id, number(1), Wait::Recorded);
    }
    // Node 3 hears that there is nothing when the others have concluded all.
    world.look_ms[3] = 2_000;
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
    world.until(|w| !w.chain.included.is_empty());
    world.look_ms = vec![1_000, 1_000, 1_000, 9_000];
    world.until(|w| w.state(&id) == Some(BallotState::Confirmed));
    world.chain.included.clear();
    world.chain.refuse = true;
    world.look_ms = vec![1; 4];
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
fn an_answer_that_was_given_up_is_not_taken_for_the_one_asked_again() {
    let mut world = four();
    let id = tx("tx_001");
    world.head_ms = 12_000;
    for i in 0..3 {
        world.submit(i, &id, number(1), Wait::Recorded);
    }
    world.until(|w| !w.variants.is_empty());
    world.run(5_000);
    // The second question, after 10 s; its answer comes at 15 s.
    world.head_ms = 5_000;
    world.run(8_000);
    assert!(world.chain.included.is_empty(), "sent on an old answer");
    world.run(3_000);
    assert_eq!(world.chain.included.len(), 1);
}

#[test]
fn an_answer_to_an_earlier_try_does_not_turn_a_recorded_vote_away() {
    let mut world = four();
    let id = tx("tx_001");
    world.log_away = true;
    world.write_ms = 1_500;
    let waiting = world.submit(0, &id, number(1), Wait::Confirmed);
    world.run(100);
    world.log_away = false;
    world.write_ms = 1;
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
    world.sign_ms = 500;
    let waiting = world.submit(0, &id, number(1), Wait::Recorded);
    world.run(100);
    // The vote key is used elsewhere meanwhile.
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
    let mut world = World::new(Cluster::with(2, 1, options));
    let id = tx("tx_001");
    // It ends without having started, so no deadline closes it.
    world.submit(1, &id, number(1), Wait::Recorded);
    world.until(|w| w.state(&id) == Some(BallotState::Confirmed));
    world.run(100);
    let vote = world.cluster.vote(0, &id, number(1), world.wall());
    let hand_in = |world: &mut World, signed| {
        let submit = Submit {
            tx_id: None,
            handed: Handed::Statement(signed),
            wait: Wait::Recorded,
        };
        let request = world.hand_in(0, submit);
        world.run(2_000);
        world.answer(request).clone()
    };
    world.log_away = true;
    let first = hand_in(&mut world, vote.clone());
    assert!(
        matches!(first, Err(Reject::Unavailable { .. })),
        "{first:?}"
    );
    world.run(30_000);
    world.log_away = false;
    // The guard holds its choice; but no repetition brings this one into the log.
    let again = hand_in(&mut world, vote);
    assert!(matches!(again, Err(Reject::ClockOff { .. })), "{again:?}");
    let fresh = world.cluster.vote(0, &id, number(1), world.wall());
    assert!(hand_in(&mut world, fresh).is_ok());
}

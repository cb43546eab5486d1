//! Tests crashes between any two effects, lost disks, outdated stores, and a second machine with
//! the same keys.

use std::collections::BTreeMap;

use crate::signs;
use quorate_engine::{Alert, Effect, Event, GuardedOutcome, JournalEntry, Reject, Wait};
use quorate_protocol::segment::Head;
use quorate_protocol::statement::{self, DecisionBody, VoteBody};
use quorate_protocol::wire::{BallotState, Batch, Reservation, frame};
use quorate_protocol::{Choice, Domain, TxId, Value};
use quorate_sim::plan::{Act, Disk};
use quorate_sim::world::hand::{ByHand, Fate};
use quorate_testkit::{Cluster, Options, number, ops, tx};

fn four() -> ByHand {
    ByHand::new(Cluster::with(
        4,
        3,
        Options::default().times(20_000, 100, 1_000),
    ))
}

/// What must hold of everything that was ever signed.
fn check_signatures(world: &ByHand) {
    let mut choices: BTreeMap<(usize, TxId), Choice> = BTreeMap::new();
    let mut outcomes: BTreeMap<(usize, String), Domain> = BTreeMap::new();
    for (node, domain, bytes) in &world.seen().signed {
        match domain {
            Domain::Vote => {
                let (_, vote) = statement::parse::<VoteBody>(bytes).unwrap();
                let first = choices
                    .entry((*node, vote.tx_id))
                    .or_insert(vote.choice.clone());
                assert_eq!(*first, vote.choice, "node {node} signed two choices");
            }
            Domain::Decision | Domain::Abort => {
                // Both statements start with cluster, rules and tx_id alike.
                let tx_id = match domain {
                    Domain::Decision => {
                        statement::parse::<statement::DecisionBody>(bytes)
                            .unwrap()
                            .1
                            .tx_id
                    }
                    _ => {
                        statement::parse::<statement::AbortBody>(bytes)
                            .unwrap()
                            .1
                            .tx_id
                    }
                };
                let first = outcomes
                    .entry((*node, tx_id.to_string()))
                    .or_insert(*domain);
                assert_eq!(first, domain, "node {node} signed a decision and an abort");
            }
            _ => {}
        }
    }
}

/// Three votes, confirmed on every node's mirror; gives the number of effects.
fn run_with_crash(at: Option<u64>) -> u64 {
    let mut world = four();
    let id = tx("tx_001");
    let before = world.seen().effects;
    if let Some(at) = at {
        let mut seen = 0;
        world.meddle(move |_, _| {
            seen += 1;
            Fate::Dies.when(seen == at)
        });
    }
    let mut recorded = Vec::new();
    for i in 0..3 {
        recorded.push((i, world.submit(i, &id, number(42), Wait::Recorded)));
    }
    let mut waited = 0;
    while (0..4).any(|i| {
        world.places()[i].engine().is_none_or(|engine| {
            engine
                .state()
                .ballot(&id)
                .is_none_or(|b| b.state != BallotState::Confirmed)
        })
    }) {
        world.run(50);
        waited += 50;
        assert!(
            waited < 60_000,
            "crash at {at:?}: not confirmed{}",
            world.story()
        );
        for i in 0..4 {
            if !world.runs(i) {
                world.run(500);
                world.restart(i);
                // The client lost its connection and hands the same vote in again.
                world.until(|w| w.engine(i).is_in_service());
                world.submit(i, &id, number(42), Wait::Recorded);
            }
        }
    }
    let effects = world.seen().effects - before;
    world.run(2_000);
    check_signatures(&world);
    assert_eq!(world.mined().count(), 1, "crash at {at:?}");
    let ballot = world.log().ballot(&id).unwrap();
    assert!(
        ballot.violations.is_empty(),
        "crash at {at:?}: an honest node is blamed"
    );
    for (i, request) in recorded {
        // Acknowledged is durable.
        if let Some(Ok(_)) = world.seen().answers.get(&request) {
            assert!(ballot.votes.contains_key(&world.cluster.node_id(i)));
        }
    }
    effects
}

#[test]
fn a_crash_between_any_two_effects_changes_nothing() {
    let effects = run_with_crash(None);
    assert!(effects > 100, "only {effects} effects");
    for at in 1..=effects {
        run_with_crash(Some(at));
    }
}

#[test]
fn after_a_crash_another_value_is_no_second_choice() {
    for at in 1..40 {
        let mut world = four();
        let id = tx("tx_001");
        let mut seen = 0;
        world.meddle(move |node, _| {
            seen += u32::from(node == 0);
            Fate::Dies.when(seen == at)
        });
        world.submit(0, &id, number(42), Wait::Recorded);
        world.run(200);
        if !world.runs(0) {
            world.restart(0);
        }
        world.run(200);
        world.submit(0, &id, number(43), Wait::Recorded);
        world.run(2_000);
        check_signatures(&world);
        assert!(!world.log().is_banned(&world.cluster.node_id(0)));
    }
}

/// No schedule comes here, for t hold a log before anybody decides by it. People can, who put a
/// node on another log.
#[test]
fn a_node_that_decided_by_another_log_does_not_decide_again() {
    let mut world = four();
    let id = tx("tx_001");
    let asked = std::rc::Rc::new(std::cell::Cell::new(None));
    let lookup = asked.clone();
    world.meddle(move |node, effect| {
        if let (3, Effect::Lookup { ticket, .. }) = (node, effect) {
            lookup.set(Some(*ticket));
        }
        Fate::Late(60_000).when(node == 3 && matches!(effect, Effect::Lookup { .. }))
    });
    world.submit(0, &id, number(42), Wait::Recorded);
    world.until(|_| asked.get().is_some());
    let chain = world.log().rules().chain();
    let elsewhere = DecisionBody {
        tx_id: id.clone(),
        value: Value::Number(42),
        reservation: Some(Reservation {
            account: chain.account.clone(),
            nonce: chain.first_nonce + 1,
            payload: vec![42],
        }),
    };
    let entry = JournalEntry {
        outcome: Some(GuardedOutcome {
            domain: Domain::Decision,
            statement: world.cluster.say(3, &elsewhere).statement,
        }),
        ..JournalEntry::default()
    };
    let ticket = asked.get().unwrap();
    world.feed(3, Event::Found { ticket, entry });
    for i in 1..3 {
        world.submit(i, &id, number(42), Wait::Recorded);
    }
    world.until(|world| world.state(&id) == Some(BallotState::Confirmed));
    let why = world.engine(3).signing_stopped(world.now(3));
    let why = why.unwrap_or_else(|| world.story());
    assert!(why.contains("an outcome for tx_001 that differs"), "{why}");
    assert_eq!(world.places()[3].journal().outcome(&id), None);
}

/// Kills every node that comes to a step, and sees the submission recovered.
fn kill_submitters_at(step: &'static str, is_step: fn(&Effect) -> bool) {
    let mut world = four();
    let id = tx("tx_001");
    let mut killed = Vec::new();
    let crashed = std::rc::Rc::new(std::cell::RefCell::new(Vec::new()));
    let log = crashed.clone();
    world.meddle(move |node, effect| {
        let dies = is_step(effect) && !killed.contains(&node);
        if dies {
            killed.push(node);
            log.borrow_mut().push(node);
        }
        Fate::Dies.when(dies)
    });
    for i in 0..3 {
        world.submit(i, &id, number(42), Wait::Recorded);
    }
    let mut waited = 0;
    while world.state(&id) != Some(BallotState::Confirmed) {
        world.run(100);
        waited += 100;
        assert!(waited < 300_000, "{step}: not recovered");
        for i in 0..4 {
            if !world.runs(i) {
                world.restart(i);
                // A vote that was not acknowledged may have died with all who held it.
                world.run(50);
                if i < 3 {
                    world.submit(i, &id, number(42), Wait::Recorded);
                }
            }
        }
    }
    assert!(!crashed.borrow().is_empty(), "{step}: nobody came to it");
    assert_eq!(world.mined().count(), 1, "{step}");
    check_signatures(&world);
}

#[test]
fn submitters_killed_at_each_step_are_recovered() {
    use quorate_engine::ChainAsk;
    kill_submitters_at("write", |e| matches!(e, Effect::Write { .. }));
    kill_submitters_at("decide", |e| signs(e, Domain::Decision));
    kill_submitters_at("send", |e| {
        matches!(
            e,
            Effect::Chain {
                ask: ChainAsk::Deliver(_),
                ..
            }
        )
    });
    kill_submitters_at("report", |e| signs(e, Domain::Report));
}

#[test]
fn a_lost_disk_waits_and_adopts() {
    let mut world = four();
    let id = tx("tx_001");
    world.submit(0, &id, number(1), Wait::Recorded);
    world.submit(1, &id, number(1), Wait::Recorded);
    world.run(100);
    world.crash(0, Disk::Lost);
    world.restart(0);
    world.run(100);
    assert!(world.engine(0).is_in_service());
    assert!(matches!(world.alerts(0), [Alert::Quarantine { .. }]));
    let other = world.submit(0, &id, number(2), Wait::Recorded);
    let fresh = world.submit(0, &tx("tx_002"), number(2), Wait::Recorded);
    world.run(100);
    assert!(matches!(
        world.answer(other),
        Err(Reject::SecondChoice { .. })
    ));
    assert!(
        matches!(
            world.answer(fresh),
            Err(Reject::Unavailable {
                reason: "QUARANTINE",
                ..
            })
        ),
        "{:?}",
        world.answer(fresh)
    );
    // A restart in the middle starts the whole wait again.
    world.run(10_000);
    world.restart(0);
    world.run(15_000);
    assert!(world.engine(0).signing_stopped(world.now(0)).is_some());
    world.run(10_000);
    assert_eq!(world.engine(0).signing_stopped(world.now(0)), None);
    let later = world.submit(0, &tx("tx_003"), number(2), Wait::Recorded);
    world.run(100);
    assert!(world.answer(later).is_ok());
    // With its disk intact a node waits for nothing.
    world.restart(0);
    world.run(100);
    assert_eq!(world.engine(0).signing_stopped(world.now(0)), None);
}

#[test]
fn a_newer_process_of_the_same_trustee_silences_this_one() {
    let mut world = four();
    let boot = world.cluster.boot(0, 9, world.wall());
    world.write(0, &ops::boot(boot));
    world.run(10);
    assert!(
        world
            .alerts(0)
            .contains(&Alert::NewerSelf { generation: 9 })
    );
    let request = world.submit(0, &tx("tx_001"), number(1), Wait::Recorded);
    world.run(100);
    assert!(matches!(
        world.answer(request),
        Err(Reject::Unavailable {
            reason: "SIGNING_STOPPED",
            ..
        })
    ));
}

#[test]
fn a_vote_outlives_an_absence_of_the_log() {
    let mut world = four();
    let id = tx("tx_001");
    world.store_away(true);
    let request = world.submit(0, &id, number(1), Wait::Recorded);
    world.run(2_000);
    assert!(matches!(
        world.answer(request),
        Err(Reject::Unavailable { .. })
    ));
    assert_eq!(world.state(&id), None);
    world.store_away(false);
    world.until(|w| w.state(&id).is_some());
    world.run(10);
    let again = world.submit(0, &id, number(1), Wait::Recorded);
    world.run(100);
    assert!(world.answer(again).as_ref().unwrap().repeated);
}

#[test]
fn a_clock_that_jumps_ends_no_quarantine() {
    let mut world = four();
    world.submit(1, &tx("earlier"), number(1), Wait::Recorded);
    world.run(1_000);
    world.crash(0, Disk::Lost);
    world.restart(0);
    world.run(100);
    assert!(world.engine(0).is_in_service());
    world.act(Act::Clock {
        node: 0,
        by_ms: 60_000,
        for_ms: 100,
    });
    let request = world.submit(0, &tx("tx_001"), number(1), Wait::Recorded);
    world.run(100);
    let answer = world.answer(request);
    assert!(matches!(
        answer,
        Err(Reject::Unavailable {
            reason: "QUARANTINE",
            ..
        })
    ));

    world.run(24_000);
    assert_eq!(world.engine(0).signing_stopped(world.now(0)), None);

    // A clock that is set back into the quarantine dates no vote.
    world.run(1_000);
    world.act(Act::Clock {
        node: 0,
        by_ms: -20_000,
        for_ms: 100,
    });
    let request = world.submit(0, &tx("tx_001"), number(1), Wait::Recorded);
    world.run(200);
    assert!(matches!(
        world.answer(request),
        Err(Reject::Unavailable {
            reason: "NODE_CLOCK_OFF",
            ..
        })
    ));
    let request = world.submit(0, &tx("tx_001"), number(1), Wait::Recorded);
    world.run(5_000);
    assert!(world.answer(request).is_ok());

    // A clock that was ahead during a quarantine and a restart stops no vote once it is corrected.
    world.act(Act::Clock {
        node: 0,
        by_ms: 7_200_000,
        for_ms: 90_000,
    });
    for (disk, id) in [(Disk::Lost, "lost"), (Disk::Kept, "kept")] {
        world.crash(0, disk);
        world.submit(1, &tx(id), number(1), Wait::Recorded);
        world.run(5_000);
        world.restart(0);
        world.run(60_000);
    }
    let request = world.submit(0, &tx("tx_002"), number(1), Wait::Recorded);
    world.run(5_000);
    assert!(world.answer(request).is_ok());
}

#[test]
fn a_start_on_an_older_store_puts_back_what_it_lacks() {
    let mut world = four();
    let id = tx("tx_001");
    for i in 0..3 {
        world.submit(i, &id, number(1), Wait::Recorded);
    }
    world.until(|w| w.state(&id) == Some(BallotState::Confirmed));
    world.run(3_000);
    let written = world.segments().to_vec();
    for i in 0..4 {
        world.kill(i);
    }
    world.put_back_store(2);
    world.start(0);
    world.run(3_000);
    assert!(world.segments().starts_with(&written));
    assert!(world.engine(0).is_in_service());
    assert_eq!(world.engine(0).signing_stopped(world.now(0)), None);
    let told = |alert: &Alert| matches!(alert, Alert::StoreRollback { .. });
    assert!(world.alerts(0).iter().any(told));
}

#[test]
fn one_liar_leads_nobody_beyond_the_store() {
    let mut world = four();
    let far = |digest| Head {
        number: 1_000,
        digest: [digest; 32],
    };
    for (peer, head, followed) in [
        (3, far(1), None),
        (2, far(2), None),
        (1, far(1), Some(far(1))),
    ] {
        world.kill(peer);
        let stream = world.tap_as_member(0, peer);
        let batch = Batch {
            heads: vec![world.cluster.head(peer, &head, world.wall())],
            ..Batch::default()
        };
        world.say(0, stream, frame::Body::Batch(batch));
        world.run(20);
        assert_eq!(world.engine(0).head_of_others(), followed);
    }
}

#[test]
fn who_holds_another_log_than_the_others_leaves_it() {
    let mut world = four();
    world.run(1_000);
    // The store loses its end while nobody runs but a node that has lost its disk, and that
    // one writes there.
    let id = tx("tx_001");
    world.crash(0, Disk::Lost);
    for i in 1..4 {
        world.kill(i);
    }
    let held = world.places()[1].journal().segments.len();
    world.put_back_store(held - 2);

    world.start(0);
    world.run(3_000);
    assert_ne!(world.segments(), world.places()[1].journal().segments);
    for i in 1..4 {
        world.start(i);
    }
    world.connect_all();
    world.until(|w| (1..4).all(|i| w.engine(i).is_in_service()));
    for i in 1..4 {
        world.submit(i, &id, number(1), Wait::Recorded);
    }
    world.until(|w| w.state(&id) == Some(BallotState::Confirmed));
    world.run(60_000);
    let heads = (0..4).map(|i| world.engine(i).state().head());
    let heads: std::collections::BTreeSet<_> = heads.collect();
    assert_eq!(heads.len(), 1, "{heads:?}");
}

#[test]
fn a_backup_of_the_journal_within_one_start_is_noticed() {
    let mut world = four();
    world.act(Act::Backup { node: 0 });
    world.submit(0, &tx("tx_001"), number(1), Wait::Recorded);
    world.run(100);
    world.crash(0, Disk::Restored);
    world.restart(0);
    world.run(200);
    assert!(
        matches!(world.alerts(0), [Alert::Quarantine { .. }]),
        "{:?}",
        world.alerts(0)
    );
    let second = world.submit(0, &tx("tx_001"), number(2), Wait::Recorded);
    let fresh = world.submit(0, &tx("tx_002"), number(2), Wait::Recorded);
    world.run(100);
    assert!(matches!(
        world.answer(second),
        Err(Reject::SecondChoice { .. })
    ));
    assert!(matches!(
        world.answer(fresh),
        Err(Reject::Unavailable {
            reason: "QUARANTINE",
            ..
        })
    ));
}

#[test]
fn of_two_machines_that_start_at_once_the_later_goes_on_with_care() {
    let mut world = four();
    world.kill(0);
    // Another machine with the same keys takes the generation that this one wants.
    let boot = world.cluster.boot(0, 2, world.wall() + 1);
    world.start(0);
    let mut other = Some(ops::boot(boot));
    let number_of_entries = world.entries().len();
    world.until(|w| w.engine(0).generation() == 2);
    world.write(1, &other.take().unwrap());
    assert_eq!(world.entries().len(), number_of_entries + 1);
    world.until(|w| w.engine(0).is_in_service());
    assert_eq!(world.engine(0).generation(), 3);
    assert!(world.engine(0).signing_stopped(world.now(0)).is_some());
    assert!(
        !world
            .alerts(0)
            .iter()
            .any(|a| matches!(a, Alert::NewerSelf { .. }))
    );
}

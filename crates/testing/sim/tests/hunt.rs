//! Tests how schedules are handed out to threads, counted and replayed, and how panics are caught.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use parking_lot::Mutex;
use quorate_sim::hunt::{Hunt, PANIC, Runner, Size, Tally, many, many_by, replay_command};
use quorate_sim::plan::Plan;
use quorate_sim::plan::draw::{self, Family};
use quorate_sim::world::happening::{Happening, Invariant, Sort};
use quorate_sim::world::panics::caught;
use quorate_sim::world::{Failure, Outcome, World};

fn hunt(threads: usize, keep_going: bool) -> Hunt {
    Hunt {
        base: u64::MAX - 9,
        schedules: 200,
        family: None,
        chain: None,
        nodes: None,
        threads,
        keep_going,
    }
}

/// Every seventh seed fails.
fn failing() -> impl FnMut(&Arc<Plan>) -> Outcome {
    |plan| {
        let failure = (plan.seed % 7 == 3).then(|| Failure {
            invariant: "seven",
            detail: plan.seed.to_string(),
            at_ms: 1,
        });
        Outcome {
            failure,
            ballots: 8,
            ..Outcome::default()
        }
    }
}

#[test]
fn threads_change_nothing() {
    let run = |threads| many_by(&hunt(threads, true), &|_| true, &failing);
    let one = run(1);
    assert_eq!(one.schedules, 200);
    assert_eq!(one.ballots, 1_600);
    assert_eq!(one, run(4));
    let failed: u64 = one.families.values().map(|count| count.failed).sum();
    assert_eq!(failed, one.failures.len() as u64);
    // Past the last seed comes the first.
    assert!(one.failures.iter().any(|found| found.seed == 3));
    for found in &one.failures {
        assert_eq!(found.seed, (u64::MAX - 9).wrapping_add(found.after - 1));
    }
}

#[test]
fn the_first_failure_ends_it() {
    let first = many_by(&hunt(1, true), &|_| true, &failing).failures[0].clone();
    for threads in 1..5 {
        let tally = many_by(&hunt(threads, false), &|_| true, &failing);
        assert_eq!(tally.failures, std::slice::from_ref(&first));
        assert!(tally.schedules >= first.after, "{tally:?}");
        assert!(tally.schedules < 200, "{tally:?}");
    }
}

#[test]
fn an_earlier_seed_that_fails_later_is_the_first() {
    let hunt = Hunt {
        base: 0,
        ..hunt(2, false)
    };
    // Seed 0 takes until seed 1 has failed.
    let failed = AtomicBool::new(false);
    let going = |tally: &Tally| {
        failed.store(!tally.failures.is_empty(), Ordering::SeqCst);
        true
    };
    let runner = || {
        |plan: &Arc<Plan>| {
            while plan.seed == 0 && !failed.load(Ordering::SeqCst) {
                std::thread::yield_now();
            }
            let failure = Failure {
                invariant: "any",
                detail: String::new(),
                at_ms: 1,
            };
            Outcome {
                failure: Some(failure),
                ..Outcome::default()
            }
        }
    };
    let tally = many_by(&hunt, &going, &runner);
    assert_eq!(tally.schedules, 2);
    assert_eq!(tally.failures.len(), 1);
    assert_eq!(tally.failures[0].seed, 0);
}

#[test]
fn seeds_that_are_not_wanted_are_passed_over_and_not_counted() {
    for threads in [1, 3] {
        for nodes in [1, 5, draw::MOST_NODES] {
            let hunt = Hunt {
                base: 1,
                schedules: 20,
                nodes: Some(nodes),
                ..hunt(threads, true)
            };
            let seen = Mutex::new(Vec::new());
            let runner = || {
                |plan: &Arc<Plan>| {
                    assert_eq!(plan.shape.nodes, nodes);
                    seen.lock().push(plan.seed);
                    Outcome::default()
                }
            };
            assert_eq!(many_by(&hunt, &|_| true, &runner).schedules, 20);
            let mut seen = seen.into_inner();
            seen.sort_unstable();
            let all = (1..).filter(|seed| draw::plan(*seed).shape.nodes == nodes);
            assert_eq!(seen, all.take(20).collect::<Vec<_>>());
        }
    }
}

#[test]
fn what_fails_among_few_seeds_is_replayed_by_its_seed_alone() {
    let hunt = Hunt {
        base: 1,
        nodes: Some(5),
        ..hunt(2, false)
    };
    let tally = many_by(&hunt, &|_| true, &failing);
    let [found] = &tally.failures[..] else {
        panic!("{:?}", tally.failures);
    };
    let wanted = |seed: &u64| draw::nodes(*seed) == 5;
    let first = (1..).filter(wanted).position(|seed| seed % 7 == 3);
    let seed = (1..)
        .filter(wanted)
        .find(|seed| seed % 7 == 3)
        .expect("one");
    assert_eq!(
        (found.seed, found.after),
        (seed, first.expect("one") as u64 + 1)
    );
    assert_eq!(found.replay(), format!("quorate sim --seed {seed} --trace"));
}

#[test]
fn the_caller_ends_it() {
    let going = |tally: &Tally| tally.schedules < 5;
    let tally = many_by(&hunt(1, true), &going, &failing);
    assert_eq!(tally.schedules, 5);
}

#[test]
fn real_schedules_are_the_same_in_company() {
    let hunt = Hunt {
        base: 1,
        schedules: 12,
        family: None,
        chain: None,
        nodes: None,
        threads: 3,
        keep_going: true,
    };
    let tally = many(&hunt, &|_| true);
    let mut runner = Runner::default();
    let alone: Vec<_> = (1..=12).map(|seed| runner.hunt(seed)).collect();
    let sum = |of: fn(&Outcome) -> u64| alone.iter().map(of).sum::<u64>();
    assert_eq!(tally.events, sum(|outcome| outcome.events));
    assert_eq!(tally.ballots, sum(|outcome| outcome.ballots));
    assert_eq!(tally.simulated_ms, sum(|outcome| outcome.took_ms));
    let prints = alone.iter().map(|outcome| outcome.fingerprint);
    assert_eq!(tally.fingerprint, prints.fold(0, u64::wrapping_add));
}

#[test]
fn no_schedule_is_smaller_than_asked() {
    for seed in 0..500 {
        for family in Family::ALL {
            let size = Size::of(&draw::of_family(seed, *family));
            assert!(size.ballots >= 8, "{seed}: {size:?}");
            assert!(size.faults >= 20, "{seed}: {size:?}");
            assert!(size.restarts >= 1, "{seed}: {size:?}");
        }
    }
}

/// Panics when a client has an answer.
struct Panics;

impl Invariant for Panics {
    fn name(&self) -> &'static str {
        "panics"
    }

    fn watches(&self) -> &'static [Sort] {
        &[Sort::Answered]
    }

    fn sees(&mut self, _world: &World, what: &Happening<'_>) -> Result<(), String> {
        if let Happening::Answered { client, .. } = what {
            panic!("client {client}");
        }
        Ok(())
    }
}

#[test]
fn a_panic_fails_its_schedule_and_keeps_its_story() {
    let plan = "nodes 3\nat 100 vote node1 tx-1 42\n".parse::<Plan>();
    let plan = Arc::new(plan.expect("a plan"));
    let mut runner = Runner::watched_by(|| vec![Box::new(Panics)]);
    let (outcome, story) = runner.tell(&plan);
    let failure = outcome.failure.expect("a failure");
    assert_eq!(failure.invariant, PANIC);
    assert!(failure.detail.starts_with("client 0 ("), "{failure:?}");
    assert!(
        story.lines.iter().any(|line| line.contains("node1")),
        "{story:?}"
    );
    // The next schedule is none the worse for it.
    assert_eq!(runner.run(&plan).failure, Some(failure));
}

#[test]
fn rules_that_are_none_are_told() {
    let plan = |text: &str| text.parse::<Plan>().expect("a plan");
    assert_eq!(Runner::check(&plan("nodes 3\n")), Ok(()));
    let wrong = Runner::check(&plan("nodes 3\ntimeout 1\n")).unwrap_err();
    assert!(wrong.to_string().contains("vote_timeout_ms"), "{wrong}");
}

#[test]
fn a_seed_in_its_own_family_needs_no_scenario() {
    for family in Family::ALL {
        let command = replay_command(7, *family);
        let rest = command.line().strip_prefix("quorate sim --seed 7");
        let expected = match draw::family(7) == *family {
            true => " --trace".to_owned(),
            false => format!(" --scenario {} --trace", family.name()),
        };
        assert_eq!(rest, Some(&*expected));
    }
}

#[test]
fn a_panic_says_what_and_where() {
    assert_eq!(caught(false, || 7), Ok(7));
    let said = caught(false, || panic!("no {}", "way")).unwrap_err();
    assert!(said.starts_with("no way ("), "{said}");
    assert!(said.contains("hunt.rs:"), "{said}");
    // Inner ones do not end the listening of outer ones.
    let said = caught(false, || {
        caught(false, || panic!("inner")).unwrap_err();
        panic!("outer")
    });
    assert!(said.unwrap_err().starts_with("outer ("));
}

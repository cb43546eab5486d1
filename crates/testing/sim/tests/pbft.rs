//! Checks that the `pbft` family reaches the situations that it exists for.

use std::sync::Arc;

use quorate_sim::hunt::Runner;
use quorate_sim::plan::Plan;
use quorate_sim::plan::draw::{Family, of_family};
use quorate_sim::plan::text::Problem;

#[test]
fn the_family_reaches_view_changes_catching_up_and_handovers() {
    let mut missing = vec![
        "works in PBFT view 2 of epoch 1",
        "works in PBFT view 1 of epoch 3",
        "fetches committed segments from a peer",
        "is quiet in PBFT view",
        "finds conflicting PBFT votes",
        "SUBMITTED -> CONFIRMED (row 11",
    ];
    let mut runner = Runner::default();
    for seed in 0..100 {
        let (outcome, story) = runner.tell(&Arc::new(of_family(seed, Family::Pbft)));
        assert_eq!(outcome.failure, None, "seed {seed}");
        missing.retain(|words| !story.lines.iter().any(|line| line.contains(words)));
        if missing.is_empty() {
            break;
        }
    }
    assert!(missing.is_empty(), "no story says {missing:?}");
}

#[test]
fn a_script_replays_its_schedule_exactly() {
    for seed in 0..5 {
        let plan = of_family(seed, Family::Pbft);
        let read = plan.to_string().parse().expect("a script");
        let [first, second] = [plan, read].map(|it| Runner::default().run(&Arc::new(it)));
        assert_eq!(first, second, "seed {seed}");
    }
}

#[test]
fn payments_go_on_and_are_judged_when_too_many_members_lie() {
    let script = include_str!("../corpus/pbft-liars-fork-the-log.txt");
    let plan: Plan = script.parse().expect("a script");
    let forks = |seed| {
        let (outcome, story) = Runner::default().tell(&Arc::new(Plan {
            seed,
            ..plan.clone()
        }));
        assert_eq!(outcome.failure, None, "seed {seed}");
        let says = |words: &&str| story.lines.iter().any(|it| it.contains(words));
        ["board/2", "-> CONFIRMED"].iter().all(says)
    };
    assert!((plan.seed..200).any(forks));
}

#[test]
fn a_script_with_pbft_has_no_store_that_could_lie() {
    let read = "nodes 4\npbft 200\nat 5 roll back 1".parse::<Plan>();
    assert_eq!(read.map_err(|it| it.problem), Err(Problem::NoStore));
}

/// The milliseconds from the votes on a ballot to its certificate, with 150 ms between the nodes.
/// Earlier ballots let the nodes learn the latency of the log.
fn time_to_certificate(settle_ms: u64) -> u64 {
    let mut script = format!("nodes 4\npbft 2000\nsettle {settle_ms}\nnoise frame 150..150\n");
    script += "timeout 300000\nskew 30000\n";
    for (ballot, at_ms) in [(1, 5_000), (2, 10_000), (3, 15_000)] {
        for node in 1..=4 {
            script += &format!("at {at_ms} vote node{node} tx-{ballot} 42\n");
        }
    }
    let (outcome, story) = Runner::default().tell(&Arc::new(script.parse().expect("a script")));
    assert_eq!(outcome.failure, None);
    let line = story.lines.iter().find(|it| it.contains("certifies tx-3"));
    let seconds = line.and_then(|it| it.split_whitespace().next());
    seconds.unwrap().replace('.', "").parse::<u64>().unwrap() - 15_000
}

#[test]
fn a_certificate_takes_nine_message_delays_and_the_settle_window() {
    // The votes travel to the primary (1) and are ordered (3). The heads (1) and the decisions (1)
    // follow, and the certificate is ordered (3).
    for settle_ms in [0, 100] {
        let took_ms = time_to_certificate(settle_ms);
        assert!(took_ms < 10 * 150 + settle_ms, "{took_ms} ms");
    }
}

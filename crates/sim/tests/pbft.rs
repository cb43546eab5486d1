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

/// `docs/pbft.md` states both limits under "Lost disks".
#[test]
fn the_bounds_on_lost_disks_are_needed() {
    let first_vote_unseen = "at 7 partition node1,node2 for 1095
        at 1090 partition node2 for 53
        at 1090 crash node1 lost down 50";
    let old_rules_file = "at 100 rules 1 remove node2,node3,node4 renew nobody
        at 3000 rules 3 remove nobody renew node2,node3,node4
        at 9000 crash node1 lost down 50";
    for steps in [first_vote_unseen, old_rules_file] {
        let violated = ["", "unbounded"].map(|bounds| {
            let script = format!("nodes 4\npbft 2000 {bounds}\ntimeout 15000\n{steps}");
            let outcome = Runner::default().run(&Arc::new(script.parse().expect("a script")));
            outcome.failure.map(|it| it.invariant)
        });
        assert_eq!(violated, [None, Some("ordered")], "{steps}");
    }
}

#[test]
fn a_script_with_pbft_has_no_store_that_could_lie() {
    let read = "nodes 4\npbft 200\nat 5 roll back 1".parse::<Plan>();
    assert_eq!(read.map_err(|it| it.problem), Err(Problem::NoStore));
}

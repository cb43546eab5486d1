//! Checks that a remote signer, whose answers overtake each other, does not hold up a payment run.

use std::sync::Arc;

use quorate_sim::hunt::Runner;

#[test]
fn proposals_reach_the_log_although_their_signatures_arrive_in_any_order() {
    for chain in ["cosmos", "solana"] {
        let mut script = format!(
            "nodes 1\nthreshold 1\nchain {chain}\nseed 1\nlatest-protocol\nnoise answer 1..100\ncalm 1000\n"
        );
        for tx in 1..=30 {
            script += &format!("at 500 vote node1 tx-{tx} 1\n");
        }
        let outcome = Runner::default().run(&Arc::new(script.parse().expect("a script")));
        assert_eq!(outcome.failure, None, "{chain}");
        // A proposal that the log has ignored is repeated only after 10 s.
        assert!(outcome.took_ms < 10_000, "{chain}: {} ms", outcome.took_ms);
    }
}

#[test]
fn a_proposal_counts_although_its_signature_comes_after_it_was_asked_for_again() {
    let script = "nodes 1\nthreshold 1\nchain cosmos\nseed 1\nlatest-protocol\ncalm 215000\n\
                  at 500 vote node1 tx-1 1\nat 600 slow node1 by 10500 for 199000\n";
    let (outcome, story) = Runner::default().tell(&Arc::new(script.parse().expect("a script")));
    assert_eq!(outcome.failure, None);
    let line = story.lines.iter().find(|it| it.contains("accepts attempt"));
    let seconds = line.and_then(|it| it.split_whitespace().next());
    let seconds: f64 = seconds.expect("an attempt").parse().expect("a time");
    assert!(seconds < 199.0, "the attempt waited for a faster signer");
}

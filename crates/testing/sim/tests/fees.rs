//! Checks what no invariant can demand of every schedule: that a cancellation wins if it has the time,
//! and that the small fee reaches a price which nobody reports.

use std::sync::Arc;

use quorate_sim::hunt::Runner;

/// Runs three of four trustees with these steps and so many payments, and returns what was reached.
fn reached(chain: &str, seed: u64, payments: u64, steps: &str) -> Vec<String> {
    let mut script = format!(
        "nodes 4\nthreshold 3\nsubmitters 4\nchain {chain}\nseed {seed}\nlatest-protocol\n{steps}\n"
    );
    for tx in 1..=payments {
        for node in 1..=4 {
            script += &format!("at 500 vote node{node} tx-{tx} 1\n");
        }
    }
    let outcome = Runner::default().run(&Arc::new(script.parse().expect("a script")));
    assert_eq!(outcome.failure, None, "{script}");
    outcome.reached.iter().map(ToString::to_string).collect()
}

#[test]
fn a_cancellation_replaces_a_payment_that_a_liar_has_completed_in_secret() {
    // With an odd seed, the liar sends what it has completed. The small fee is too small to help.
    for seed in [1, 3, 5, 7, 9, 11] {
        let mut steps = "liar node4 spoiler\ncalm 140000\nat 500 account empty for 139000\n\
                         at 700 account pause node3 for 600000\n\
                         at 38000 account give-up tx-1 related give-up\n"
            .to_owned();
        for node in 1..=4 {
            steps +=
                &format!("at 0 account terms node{node} estimate 120 max-fee 20000 daily 900000\n");
        }
        let all = reached("bitcoin", seed, 3, &steps).join("; ");
        // The other payments count as related, although the log has no complete transaction.
        assert!(
            all.contains("several payments are cancelled together"),
            "{seed}: {all}"
        );
        assert!(!all.contains("a given-up payment is made"), "{seed}: {all}");
    }
}

#[test]
fn the_small_fee_reaches_a_price_that_nobody_reports() {
    let steps = "calm 150000\nat 0 account landing 700\nat 0 account endpoint node1 minimum 150\n\
                 at 0 account terms node2 estimate 100 max-fee 9000000 daily 90000000";
    for chain in ["bitcoin", "cosmos", "solana"] {
        let all = reached(chain, 2, 1, steps).join("; ");
        assert!(
            all.contains("a small fee meets a hidden price"),
            "{chain}: {all}"
        );
    }
}

#[test]
fn small_fees_end_at_a_tenth_of_the_daily_ceiling_even_after_a_restart() {
    // Each payment needs a surcharge of 5,250.
    for (daily, has_room) in [(200_000, true), (80_000, false)] {
        let mut steps = "calm 300000\nat 0 account landing 700\n".to_owned();
        // The price falls at last, so that a payment that has found no room is made too.
        steps += "at 290000 account landing 0\n";
        for node in 1..=4 {
            steps += &format!(
                "at 0 account terms node{node} estimate 100 max-fee 1000000 daily {daily}\n\
                 at 140000 crash node{node} after 0 kept down 500\n\
                 at 150000 vote node{node} tx-2 1\n"
            );
        }
        let all = reached("cosmos", 2, 1, &steps).join("; ");
        assert!(all.contains("a small fee meets a hidden price"), "{all}");
        assert_eq!(
            all.contains("a later payment needs a small fee too"),
            has_room,
            "{daily}"
        );
    }
}

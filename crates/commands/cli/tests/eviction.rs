//! Tests `quorate rules evict` step by step, with commands that do not wait. The test of a year, the
//! table of stops and `providers/pause.rs` run it on the public chains, against a thief.

use serde_json::Value;

use crate::accounts::says;
use crate::common::theft::{Eviction, obstruct};
use crate::common::{Dev, Home, has, run, text, until, until_streams};

/// One step of one operator. Returns the account's result.
fn step(home: &Home, node: &str) -> Value {
    let ended = home.run(&[
        "rules",
        "evict",
        "node4",
        "--threshold",
        "2",
        "--yes",
        "--max-wait",
        "0",
        "--json",
        "--node",
        node,
    ]);
    let result = ended.json()["accounts"][0].take();
    assert_eq!(
        ended.code,
        if result["stage"] == "done" { 0 } else { 5 },
        "{}",
        ended.stderr
    );
    result
}

fn is_paused(home: &Home, node: &str) -> bool {
    run(home, &format!("status --node {node}"))["accounts"][0]["paused"] == true
}

#[test]
fn nobody_votes_until_t_operators_have_proposed_and_never_in_the_thiefs_ballot() {
    let home = &Home::new();
    let dev = Dev::start(home, &["--nodes", "4", "--threshold", "3"]);
    for node in ["node1", "node2", "node3", "node4"] {
        until_streams(home, node);
    }
    has(&says(home, 2, "rules evict node1"), &["your own trustee"]);
    has(
        &says(home, 2, "rules evict nodee4"),
        &["was not paused", "node3, node4"],
    );
    has(
        &says(home, 2, "rules evict node4 --let-pay a/1 --give-up a-1"),
        &["both"],
    );
    assert!(!is_paused(home, "node1"));

    // The pause comes before the first question, and names that are no consequences change nothing.
    let config = text(&dev.node(1)["config"]).to_owned();
    let unasked = format!(
        "rules evict node4 --missing-key node9 --release a --leave USD --give-up typo --config {config}"
    );
    has(
        &says(home, 2, &unasked),
        &[
            "paused",
            "no payment has the id typo",
            "node4 leaves",
            "NOT_CONFIRMED",
        ],
    );
    assert!(is_paused(home, "node1"));

    run(
        home,
        "rules propose --remove node4 --threshold 2 --node node4",
    );
    run(home, "rules vote rules:2:1 --yes --node node4");
    run(home, "request loot --value 666 --yes --node node4");
    for (node, missing) in [
        ("node1", "for node2, node3, who"),
        ("node2", "for node3, who"),
    ] {
        until("the earlier proposals", || {
            let result = step(home, node);
            assert_eq!(result["stage"], "proposed");
            text(&result["waits_for"]).contains(missing).then_some(())
        });
    }
    let voters = |id: &str| {
        let all = run(home, "rules diff")["proposals"].take();
        let mut all = all.as_array().expect("a list").iter();
        all.find(|proposal| proposal["tx_id"] == id)
            .map(|proposal| proposal["voters"].to_string())
    };
    assert_eq!(voters("rules:2:1").as_deref(), Some(r#"["node4"]"#));
    assert_eq!(voters("rules:2:2").as_deref(), Some("[]"));

    obstruct(home, "--node node4", ["--remove node1"; 2]);
    // A colleague's pause ends a running command, even if it repeats an earlier pause. The repeated
    // command has lost nothing.
    for _ in 0..2 {
        let words = "rules evict node4 --threshold 2 --yes --node node2";
        let running = Eviction::start(home.command().args(words.split(' ')));
        let has_said = |words| running.said().contains(words).then_some(());
        until("the running command", || has_said("proposed"));
        run(home, "pause --reason doubt --node node2");
        until("its end", || has_said("repeat this command if the keys"));
        has(&running.said(), &["has paused this trustee again", "doubt"]);
    }
    let done = until("the eviction", || {
        let [.., last] = ["node3", "node2", "node1"].map(|node| step(home, node));
        (last["stage"] == "done").then_some(last)
    });
    assert_eq!(done["requests"], serde_json::json!(["loot"]));
    has(
        &says(home, 0, "rules show --history"),
        &["rules:2:2", "2 of 3"],
    );
    assert!(is_paused(home, "node1"));
    assert_eq!(run(home, "status loot")["requests"][0]["status"], "OPEN");
}

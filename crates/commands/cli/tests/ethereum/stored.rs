//! Tests that this version opens the data of earlier versions without losing anything. The test
//! data is in these archives:
//!
//! - `stores/d9aad8f-embedded.tar.gz`: five trustees of `quorate dev`, on embedded stores of
//!   format 1. `answers.rs` compares this and similar archives with what was answered then.
//! - `stores/ethereum.tar.gz`: `quorate dev --chain anvil --nodes 3 --threshold 2 --seed stored`,
//!   with its chain. It has paid `invoice-1` 0.1 ether, failed to pay `invoice-2`, and given
//!   `invoice-3` up.
//! - `stores/epochs.tar.gz`: `quorate dev --nodes 3 --threshold 3 --seed stored`, where node3 has
//!   left, `second` was paid under t = 2, and t = 1 is proposed.

use std::process::Command;

use crate::common::chain::Chain;
use crate::common::trustee::stored_details;
use crate::common::{Dev, Home, change_rules, text, until};

const PAYEE: &str = "0x5aAeb6053F3E94C9b9A09f33669435E7Ef1BeAed";

const ETHER: u128 = 1_000_000_000_000_000_000;

pub(super) fn unpack(archive: &str) -> Home {
    let home = Home::new();
    let stores = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/ethereum/stores/");
    let unpacked = Command::new("tar")
        .args(["-xzf", &format!("{stores}{archive}"), "-C"])
        .arg(home.path())
        .status();
    assert!(unpacked.expect("tar").success());
    home
}

fn has_state(home: &Home, tx_id: &str, state: &str) {
    let ballot = home.run(&["status", tx_id, "--json"]).expect(0).json();
    assert_eq!(ballot["state"], state, "{ballot}");
}

/// What was stored is older than a day.
fn until_collected(home: &Home, tx_id: &str) {
    until("the ballot to be collected", || {
        let story = home.run(&["trace", tx_id]).stdout;
        story.contains("removed from the state").then_some(())
    });
}

fn holds(home: &Home, dev: &Dev, proof: &str) {
    let cluster_id = dev.ready()["cluster_id"].clone();
    let cluster_id = cluster_id.as_str().expect("an id");
    home.run(&["verify", proof, "--cluster-id", cluster_id])
        .expect(0);
}

#[test]
fn a_cluster_of_the_first_format_goes_on() {
    let home = unpack("d9aad8f-embedded.tar.gz");
    let dev = Dev::start(&home, &["--seed", "store-of-d9aad8f"]);
    for (tx_id, state) in [
        ("paid-1", "CONFIRMED"),
        ("liar", "ABORTED_BYZANTINE"),
        ("split", "ABORTED_SPLIT"),
        ("timeout", "ABORTED_TIMEOUT"),
    ] {
        has_state(&home, tx_id, state);
    }
    for proof in ["paid-1.proof", "liar.proof", "timeout.proof"] {
        holds(&home, &dev, &format!("expected/{proof}"));
    }
    until_collected(&home, "paid-1");
    let status = home.run(&["status", "paid-1"]).expect(0).stdout;
    assert!(
        status.contains("CONFIRMED  since") && status.contains("decided"),
        "{status}"
    );
    let story = home.run(&["trace", "paid-1"]).expect(0).stdout;
    assert!(story.contains("SUBMITTED → CONFIRMED"), "{story}");
    assert!(!story.contains("events may be missing"), "{story}");
    let four = ["--node", "node1,node2,node3,node4", "--wait", "confirmed"];
    home.vote(&[&["vote", "new", "--value", "5"][..], &four].concat());
    has_state(&home, "new", "CONFIRMED");

    // It keeps its genesis, and can change its rules.
    change_rules(&home, &["--remove", "node5", "--threshold", "3"], four[1]);
    home.vote(&[
        "vote",
        "newer",
        "--value",
        "6",
        "--node",
        "node1,node2,node3",
        "--wait",
        "confirmed",
    ]);
    home.run(&["certificate", "newer", "-o", "newer.proof"])
        .expect(0);
    holds(&home, &dev, "newer.proof");
}

/// In the embedded stores, node5 has signed a double vote that its own journal lacks.
#[test]
fn dev_continues_the_clusters_of_later_releases() {
    for store in [
        "8165bff-embedded",
        "e773596-embedded",
        "e47e296-embedded",
        "e47e296-pbft",
        "ab830a9-embedded",
        "30c0514-embedded",
    ] {
        let home = unpack(&format!("{store}.tar.gz"));
        let _dev = Dev::start(&home, &[]);
        let voters = match store.ends_with("pbft") {
            true => "node1,node2,node3,node4,node5",
            false => "node1,node2,node3,node4",
        };
        home.vote(&[
            "vote",
            "new",
            "--value",
            "5",
            "--node",
            voters,
            "--wait",
            "confirmed",
        ]);
        has_state(&home, "new", "CONFIRMED");
        until(
            "dev to suggest the voters that the latest rules need",
            || {
                let said = std::fs::read_to_string(home.path().join("dev.log")).ok()?;
                said.contains(&format!("--node {voters} --wait"))
                    .then_some(())
            },
        );
    }
}

#[test]
fn a_cluster_that_changed_its_rules_goes_on() {
    let home = unpack("epochs.tar.gz");
    let dev = Dev::start(&home, &["--seed", "stored"]);
    for tx_id in ["first", "rules:2:1", "second"] {
        has_state(&home, tx_id, "CONFIRMED");
    }
    holds(&home, &dev, "second.proof");
    home.vote(&[
        "rules",
        "vote",
        "--node",
        "node1,node2",
        "--wait",
        "confirmed",
    ]);
    home.vote(&["vote", "alone", "--value", "3", "--wait", "confirmed"]);
}

#[test]
#[ignore = "needs anvil"]
fn a_cluster_that_paid_on_ethereum_goes_on() {
    let home = unpack("ethereum.tar.gz");
    let dev = Dev::start(&home, &["--chain", "anvil", "--seed", "stored"]);
    let chain = Chain::of(&dev);
    assert_eq!(chain.balance(PAYEE), ETHER / 10);
    // The node fills in the earlier payment by itself, from its daily budget.
    let config = std::path::PathBuf::from(text(&dev.node(1)["config"]));
    let data_dir = config.with_file_name("data");
    until("the details of invoice-1", || {
        let file = rusqlite::Connection::open(data_dir.join("log.db")).ok()?;
        let spent = file.query_row("SELECT id FROM backfill", [], |_| Ok(()));
        spent.ok().filter(|()| stored_details(&data_dir) == 1)
    });
    for (tx_id, state) in [
        ("invoice-1", "CONFIRMED"),
        ("invoice-2", "FAILED"),
        ("invoice-3", "FAILED"),
    ] {
        has_state(&home, tx_id, state);
    }
    holds(&home, &dev, "invoice-1.proof");

    // Its marks hold, and it pays on.
    until_collected(&home, "invoice-1");
    let two = ["--node", "node1,node2", "--wait", "confirmed"];
    let again = ["vote", "--again", "invoice-1", "--yes", "--json"];
    let again = home.run(&[&again[..], &two].concat()).expect(0).json();
    assert_eq!(again["votes"][0]["ballot"]["state"], "FAILED", "{again}");
    let call = ["vote", "invoice-4", "--call", PAYEE, "--amount", "0.2ether"];
    home.vote(&[&call[..], &two].concat());
    assert_eq!(chain.balance(PAYEE), ETHER / 10 + ETHER / 5);
}

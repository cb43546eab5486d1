//! Tests that five separate trustees pay exactly once, although each of them is killed during the
//! test. They then hand their account over to other members.

use std::time::Duration;

use prost::Message as _;
use quorate_protocol::wire::RulesFile;
use quorate_testkit::servers::Postgres;
use serde_json::json;

use crate::common::by_hand::{Cluster, with_etcd};
use crate::common::test_chain::{ETHER, start_anvil};
use crate::common::{Home, change_rules, text, until, until_status};

const PAYEE: &str = "0x5aAeb6053F3E94C9b9A09f33669435E7Ef1BeAed";

#[test]
#[ignore = "make test-all"]
fn five_trustees_that_share_no_file_pay_once_and_hand_their_account_over() {
    pay_and_hand_over(&with_etcd("etcd"));
}

#[test]
#[ignore = "make test-all"]
fn the_same_with_pbft() {
    pay_and_hand_over("coordinator = \"pbft\"");
}

fn pay_and_hand_over(store: &str) {
    let anvil = start_anvil(Duration::from_secs(1));
    let database = Postgres::shared().database();
    let storage = format!("{store}\npostgres_url = {:?}", database.url());
    let home = Home::new();
    let cluster = Cluster::on_anvil(&home, &anvil, anvil.endpoint(), &storage);
    let (trustees, cluster_id) = (&cluster.trustees, text(&cluster.genesis["cluster_id"]));
    let nodes = cluster.start();
    let call = [
        "vote",
        "invoice-17",
        "--call",
        PAYEE,
        "--amount",
        "0.1ether",
    ];
    let three = [&call[..], &["--node", "alice,bob,carol", "--wait"]].concat();
    // Else two would wait for a third that has refused, for it is still starting.
    home.vote(&[&three[..], &["recorded"]].concat());
    home.vote(&[&three[..], &["decided"]].concat());
    drop(nodes);
    let nodes = cluster.start();
    let paid = home.vote(&[&three[..], &["confirmed", "--json"]].concat());
    for vote in paid.json()["votes"].as_array().expect("votes") {
        assert_eq!(vote["ballot"]["state"], json!("CONFIRMED"), "{vote}");
    }
    let payee = PAYEE.parse().expect("an address");
    assert_eq!(anvil.balance(payee), ETHER / 10);
    // Those who did not vote have seen it, too.
    let status = ["status", "invoice-17", "--context", "erin", "--json"];
    until("the others to know", || {
        let said = home.run(&status);
        (said.code == 0 && said.json()["state"] == "CONFIRMED").then_some(())
    });

    let frank = &trustees[5];
    let early = home.run(&["run", "--config", &frank.config()]);
    assert!(
        early.code != 0 && early.stderr.contains("quorate rules export"),
        "{}",
        early.stderr
    );
    let pay = |tx_id, amount, nodes| {
        home.vote(&[
            "vote", tx_id, "--call", PAYEE, "--amount", amount, "--yes", "--node", nodes,
        ])
    };
    pay("open", "1ether", "alice,bob");
    // The first owner in the account's list, and one in its middle.
    let flags = [
        "--add",
        "frank/certs/frank.member",
        "--remove",
        "alice,carol",
        "--threshold",
        "2",
    ];
    change_rules(&home, &flags, "bob,dave,erin");
    let open = until_status(&home, "bob", "open", |it| {
        it["state"] == "FAILED" && it["failure"] == "PROVEN"
    });
    assert!(
        open["advice"].to_string().contains("quorate vote --again"),
        "{open}"
    );
    home.run(&["rules", "export", "--node", "bob", "-o", "cluster.rules"])
        .expect(0);
    home.run(&[
        "rules",
        "accept",
        "cluster.rules",
        "--cluster-id",
        cluster_id,
        "--config",
        &frank.config(),
    ])
    .expect(0);
    let newcomer = frank.start();
    // Behind a newcomer, which the list has in front.
    change_rules(&home, &["--remove", "bob"], "dave,erin");
    until_status(&home, "frank", "rules:3:1", |it| {
        it["state"] == "CONFIRMED" && !it["reason"].to_string().contains("the new rules wait")
    });
    pay("invoice-18", "0.2ether", "frank,dave");
    until_status(&home, "frank", "invoice-18", |it| {
        it["state"] == "CONFIRMED"
    });
    assert_eq!(anvil.balance(payee), 3 * ETHER / 10);
    for command in [["chain", "check"], ["audit", "verify"]] {
        home.run(&[&command[..], &["--config", "dave/node.toml"]].concat())
            .expect(0);
    }
    until("the record to know the newcomer", || {
        let sql = "DO $$ BEGIN ASSERT (SELECT total_votes FROM node_reputation WHERE node_id = 'frank') = 1; END $$";
        database.sql(sql).ok()
    });
    drop((nodes, newcomer));
    recover_as_if_the_last_epoch_had_not_begun(&home);
    assert!(anvil.balance(payee) > 3 * ETHER / 10);
}

fn recover_as_if_the_last_epoch_had_not_begun(home: &Home) {
    let latest = home.path().join("dave/data/latest.rules");
    let saved = RulesFile::decode(&*std::fs::read(&latest).expect("the rules"));
    assert_eq!(saved.expect("a rules file").handovers.len(), 2);
    std::fs::remove_file(latest).expect("the rules");
    let run = |who: &str, words: &str| {
        let words = format!("chain recover {words} --config {who}/node.toml");
        home.run(&Vec::from_iter(words.split_whitespace()))
    };
    for (flags, code, words) in [
        ("--epoch 2", 1, "with --epoch 3"),
        ("--rules cluster.rules", 1, "decided-*.rules"),
        ("", 0, "no proof that epoch 3 has begun"),
    ] {
        let said = run("dave", &format!("plan --to {PAYEE} {flags}"))
            .expect(code)
            .stderr;
        assert!(said.contains(words), "{said}");
    }
    for (who, code) in [("bob", 2), ("erin", 0), ("frank", 0)] {
        run(who, "sign recovery.plan --yes").expect(code);
    }
    run("dave", "send recovery.plan").expect(0);
}

#[test]
#[ignore = "needs anvil"]
fn the_dry_run_script_of_a_checkout_ends_well() {
    let anvil = start_anvil(Duration::from_secs(1));
    let home = Home::new();
    let wallet = ["keygen", "--kind", "ethereum", "-o", "gas.key", "--json"];
    let wallet = home.run(&wallet).expect(0).json();
    let wallet = wallet["address"].as_str().expect("an address");
    anvil.set_balance(wallet.parse().expect("an address"), ETHER);
    let script = concat!(env!("CARGO_MANIFEST_DIR"), "/../../../tools/dry-run");
    let mut run = home.command_of(script);
    run.env("QUORATE", env!("CARGO_BIN_EXE_quorate"));
    run.args([
        &anvil.endpoint(),
        "gas.key",
        "--chain-id",
        "31337",
        "--dir",
        "run",
    ]);
    let ended = run.output().expect("it runs");
    let said = String::from_utf8_lossy(&ended.stdout);
    assert!(
        ended.status.success() && said.contains("is CONFIRMED"),
        "{ended:?}"
    );
}

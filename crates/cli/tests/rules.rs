//! Tests unusual rules and changes of the rules. The usual ones are tested by running
//! docs/operate/rules.md.

use prost::Message as _;
use quorate_engine::PROTOCOL_VERSION;
use quorate_wire::v1::{RulesChain, RulesDocument, RulesFile};

use crate::common::chain::Chain;
use crate::common::{Dev, Home, change_rules, metrics, until, until_status};

#[test]
fn a_node_that_missed_three_epochs_follows_and_one_is_left_alone() {
    let home = Home::new();
    let dev = Dev::start(&home, &["--nodes", "3", "--threshold", "2"]);
    for (flags, words) in [
        (["--remove", "node9"], "not a trustee"),
        (["--remove", "node1,node2"], "give a --threshold"),
        (["--threshold", "2"], "changes nothing"),
        (["--add", "nothing.member"], "nothing.member"),
    ] {
        let refused = home
            .run(&[&["rules", "propose"][..], &flags].concat())
            .expect(2);
        assert!(refused.stderr.contains(words), "{}", refused.stderr);
    }
    home.run(&["rules", "vote"]).expect(4);
    home.run(&["rules", "propose", "--threshold", "3"])
        .expect(0);
    home.vote(&["rules", "vote", "--abstain", "--node", "node1,node2"]);
    until_status(&home, "node1", "rules:2:1", |it| {
        it["state"] == "ABORTED_SPLIT"
    });
    home.run(&["rules", "propose", "--threshold", "1"])
        .expect(0);
    // Nobody votes unseen for what has taken the place of what was read.
    home.run(&["rules", "vote"]).expect(2);

    home.run(&["dev", "--data-dir", "cluster", "stop", "node3"])
        .expect(0);
    change_rules(&home, &["--threshold", "1"], "node1,node2");
    change_rules(&home, &["--threshold", "2"], "node1");
    change_rules(&home, &["--remove", "node2"], "node1,node2");
    home.run(&["dev", "--data-dir", "cluster", "start", "node3"])
        .expect(0);
    change_rules(
        &home,
        &["--remove", "node1", "--threshold", "1"],
        "node1,node3",
    );
    let series = metrics(&dev.node(3));
    assert_eq!(series["quorate_rules_epoch"], 5.0);
    assert!(
        !series
            .keys()
            .any(|name| name.starts_with("quorate_peer_connected{")),
        "{series:?}"
    );

    assert_eq!(dev.terminate(), 0);
    let _dev = Dev::start(&home, &[]);
    home.vote(&["vote", "alone", "--value", "1", "--node", "node3"]);
    until_status(&home, "node3", "alone", |it| it["state"] == "CONFIRMED");
    let refused = home
        .run(&["vote", "other", "--value", "1", "--node", "node1", "--json"])
        .expect(1);
    assert_eq!(refused.error()["reason"], "NOT_A_MEMBER");
    the_rules_file_names_the_branch(&home);
}

/// Epochs 1 and 3 have the t and N of node3's configuration, and the cluster is in epoch 5.
fn the_rules_file_names_the_branch(home: &Home) {
    let run = |words: &str| home.run(&Vec::from_iter(words.split(' ')));
    let exported = run("rules export --node node3 -o own.rules --json")
        .expect(0)
        .json();
    let bytes = std::fs::read(home.path().join("own.rules")).expect("a file");
    // Released nodes read the file as this message.
    assert_eq!(RulesChain::decode(&*bytes).expect("a chain").links.len(), 5);
    let whole = RulesFile::decode(&*bytes).expect("a rules file");
    std::fs::create_dir(home.path().join("saved")).expect("a directory");
    let write = |name, epoch, digest: Option<&[u8]>| {
        let mut file = whole.clone();
        file.links.truncate(epoch);
        file.handovers
            .retain(|it| it.epoch == 3 && digest.is_some());
        for handover in &mut file.handovers {
            handover.digest = digest.unwrap_or_default().to_vec();
        }
        std::fs::write(home.path().join(name), file.encode_to_vec()).expect("written");
    };
    let config = "--config cluster/node3/config.toml";
    let id = exported["cluster_id"].as_str().expect("an id");
    let accept = format!("rules accept own.rules --cluster-id {id} {config}");
    let check = format!("config check {config} --set node.data_dir=saved");
    let (own, other) = (Some(&[0xaa; 32][..]), Some(&[0xbb; 32][..]));

    write("own.rules", 3, Some(&[0xaa; 31]));
    assert!(run(&accept).expect(2).stderr.contains("32 bytes"));
    for digest in [None, own] {
        write("own.rules", 3, digest);
        for command in [&accept, &check, &format!("doctor {config} --json")] {
            let ended = run(command);
            let said = ended.stdout + &ended.stderr;
            assert_eq!(
                said.contains("do not name the segment"),
                digest.is_none(),
                "{said}"
            );
        }
    }
    for (epoch, saved, wanted) in [
        (3, None, "digest aaaa"),
        (3, other, "digest aaaa"),
        (5, other, "digest aaaa"),
        (5, own, "epoch 5"),
        (5, None, "epoch 5"),
    ] {
        write("saved/latest.rules", epoch, saved);
        let said = run(&check).expect(0).stdout;
        assert!(said.contains(wanted), "{epoch}, {saved:?}: {said}");
    }
}

#[test]
fn a_genesis_names_a_protocol_only_on_request() {
    let home = Home::enrolled();
    for (file, flags, named, notes) in [
        ("a", &[][..], 0, 1),
        ("b", &["--protocol", "compatible"], 0, 0),
        ("c", &["--protocol", "latest"], PROTOCOL_VERSION, 0),
        ("d", &["--asset", "1 USD"], 0, 0),
    ] {
        let solo = ["--cluster", "solo", "-t", "1", "--members", "certs"];
        let init = [&["rules", "init", "-o", file][..], &solo, flags].concat();
        let said = home.run(&init).expect(0).stderr;
        assert_eq!(said.matches("--protocol latest").count(), notes, "{said}");
        let bytes = std::fs::read(home.path().join(file)).expect("a file");
        let genesis = RulesDocument::decode(&*bytes).expect("a genesis");
        assert_eq!(genesis.first_protocol, named);
    }
}

#[test]
#[ignore = "needs anvil"]
fn nothing_is_paid_while_the_account_is_handed_over() {
    let home = Home::new();
    let dev = Dev::start(
        &home,
        &["--nodes", "2", "--threshold", "1", "--chain", "anvil"],
    );
    Chain::of(&dev).stand_still();
    home.run(&["rules", "propose", "--threshold", "2"])
        .expect(0);
    home.vote(&["rules", "vote", "--wait", "decided"]);
    let payee = "0x70997970C51812dc3A010C7d01b50e0d17dc79C8";
    home.vote(&["vote", "rent", "--call", payee, "--amount", "1gwei"]);
    until_status(&home, "node1", "rent", |it| {
        it["reason"].to_string().contains("waits until rules:2:1")
    });

    // The chain goes on with the next start, and the one after that finds other owners.
    assert_eq!(dev.terminate(), 0);
    for _ in 0..2 {
        let dev = Dev::start(&home, &["--chain", "anvil"]);
        until_status(&home, "node1", "rent", |it| it["state"] == "FAILED");
        until("a node that is ready", || {
            (home.run(&["info", "--json"]).json()["nodes"][0]["answer"]["ready"] == true)
                .then_some(())
        });
        assert_eq!(dev.terminate(), 0);
    }
}

#[test]
fn a_long_vote_timeout_is_announced_as_a_long_quarantine() {
    let home = Home::enrolled();
    for (timeout_ms, is_announced) in [("86400000", true), ("300000", false)] {
        let init = format!(
            "rules init --cluster solo --threshold 1 --members certs -o {timeout_ms}.rules \
             --vote-timeout-ms {timeout_ms}"
        );
        let said = home
            .run(&init.split(' ').collect::<Vec<_>>())
            .expect(0)
            .stderr;
        assert_eq!(
            said.contains("loses its disk") && said.contains("24 h"),
            is_announced,
            "{said}"
        );
    }
}

#[test]
fn the_chain_must_fit_the_other_flags() {
    let home = Home::enrolled();
    let init = |output: &str, more: &[&str]| {
        let solo = ["--cluster", "solo", "-t", "1", "--members", "certs"];
        home.run(&[&["rules", "init", "-o", output][..], &solo, more].concat())
    };
    let ethereum = ["--chain-id", "31337", "--endpoint", "none"];
    for (chain, more, words) in [
        ("none", &ethereum[..], "only to --chain ethereum"),
        ("ledger", &ethereum[..], "only to --chain ethereum"),
        ("none", &["--confirmations", "3"][..], "--confirmations"),
        ("ethereum", &[][..], "--chain-id"),
    ] {
        let flags = [&["--chain", chain][..], more].concat();
        let said = init("refused.rules", &flags).expect(2).stderr;
        assert!(said.contains(words), "{flags:?}: {said}");
        assert!(!home.path().join("refused.rules").exists(), "{flags:?}");
    }
    let default = init("default.rules", &["--json"]).expect(0).json();
    let ledger = init("ledger.rules", &["--chain", "ledger", "--json"]);
    assert_eq!(ledger.expect(0).json(), default);
    let none = init("none.rules", &["--chain", "none", "--json"])
        .expect(0)
        .json();
    assert_eq!(default["chain"]["kind"], "LEDGER");
    assert_eq!(none["chain"]["kind"], "NONE");
}

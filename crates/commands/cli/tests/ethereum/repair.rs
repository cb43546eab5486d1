//! Tests that a cluster recovers when the chain undoes final blocks around a change of the rules.

use std::time::Duration;

use quorate_chain::SigningChain as _;
use quorate_chain_ledger::{ChainKey, Ledger, LedgerOptions};
use quorate_crypto::EthereumKey;
use quorate_engine::{ChainAnswer, ChainAsk, Delivery};
use quorate_ethereum_rules::contracts::COURIER;
use quorate_ethereum_rules::{Mark, SafeRules as _, abi};
use quorate_testkit::servers::Anvil;
use serde_json::{Value, json};

use crate::common::by_hand::Cluster;
use crate::common::test_chain::{ETHER, start_anvil};
use crate::common::ui::Ui;
use crate::common::{Home, Run, change_rules, paid_once, run, until, until_status};

const PAYEE: &str = "0x5aAeb6053F3E94C9b9A09f33669435E7Ef1BeAed";

/// After this change, fewer than the first epoch's three trustees are left.
const SHRINK: [&str; 4] = ["--remove", "alice,bob,carol", "--threshold", "2"];

fn on_anvil(home: &Home) -> (Anvil, Cluster) {
    let anvil = start_anvil(Duration::from_secs(1));
    let cluster = Cluster::on_anvil(
        home,
        &anvil,
        anvil.endpoint(),
        &format!("embedded_dir = {:?}", home.path().join("shared")),
    );
    (anvil, cluster)
}

/// Undoes all blocks after this one, and lets the stopped nodes forget their final block.
fn undo_after(block: u64, anvil: &Anvil, home: &Home, cluster: &Cluster) {
    anvil.reorg(anvil.height("latest") - block);
    for trustee in &cluster.trustees[..5] {
        home.run(&["reconcile", "--config", &trustee.config()]);
    }
}

/// Has three of the first owners execute transactions that do nothing, outside the cluster.
fn take_first_nonces(count: u64, anvil: &Anvil, home: &Home) {
    let rules =
        quorate_chains::genesis::read_rules(&home.path().join("genesis.rules")).expect("rules");
    let safe = rules.safe().expect("a Safe");
    let mut owners = ["alice", "bob", "carol"].map(|name| {
        let path = home.path().join(format!("{name}/certs/{name}-chain.key"));
        EthereumKey::read(&path, None).expect("a key")
    });
    owners.sort_by_key(EthereumKey::address);
    for nonce in 0..count {
        let transaction = safe.management(&[], nonce);
        let message = safe.message(&transaction);
        let approvals = Vec::from_iter(owners.iter().flat_map(|key| key.sign(&message)));
        let call = safe.execution(&transaction, &approvals);
        anvil
            .send(&Anvil::wallet(0), safe.account, 0, &call)
            .expect("a transaction");
        anvil.mine(3);
    }
}

fn pay(home: &Home, tx_id: &str, nodes: &str) {
    home.vote(&[
        "vote", tx_id, "--call", PAYEE, "--amount", "1ether", "--yes", "--node", nodes,
    ]);
}

fn request(home: &Home, more: &[&str]) -> Run {
    let words = [
        "request", "--pay", PAYEE, "--amount", "1 ETH", "--node", "dave",
    ];
    home.run(&[&words, more].concat())
}

fn until_state(home: &Home, tx_id: &str, state: &str) {
    until_status(home, "dave", tx_id, |it| it["state"] == state);
}

fn repair(home: &Home, name: &str, more: &[&str]) -> Run {
    let config = format!("{name}/node.toml");
    home.run(&[&["chain", "repair", "--config", &config], more].concat())
}

fn sign(home: &Home, name: &str) -> Value {
    repair(home, name, &["--yes", "--json"]).expect(0).json()
}

fn until_advised(home: &Home) {
    until("the node to name the repair", || {
        let info = home.run(&["info", "--node", "dave", "--json"]);
        info.stdout.contains("quorate chain repair").then_some(())
    });
}

#[test]
#[ignore = "make test-all"]
fn an_undone_handover_is_sent_again_or_repaired_if_its_nonce_is_taken() {
    let home = Home::new();
    let (anvil, cluster) = on_anvil(&home);
    let paid = || anvil.balance(PAYEE.parse().unwrap()) / ETHER;
    let remaining = || [3, 4].map(|index| cluster.trustees[index].start());
    let block = anvil.height("latest");
    anvil.mine(3);
    let nodes = cluster.start();
    until("the request", || {
        (request(&home, &["first", "--yes"]).code == 0).then_some(())
    });
    for node in ["alice", "bob", "carol"] {
        until("the approval", || {
            (home
                .run(&["approve", "first", "--yes", "--node", node])
                .code
                == 0)
                .then_some(())
        });
    }
    until_state(&home, "first", "CONFIRMED");
    crate::common::search::agrees_with_the_lists(&Ui::start_with(&home, &["--node", "dave"]));
    change_rules(&home, &SHRINK, "dave,erin,alice");

    drop(nodes);
    anvil.reorg(anvil.height("latest") - block);
    let unreconciled = cluster.trustees[3].start();
    until_status(&home, "dave", "first", |it| {
        it["advice"].to_string().contains("may have been undone")
    });
    let export = home.run(&["export", "--node", "dave", "--json"]);
    assert_eq!(export.error()["reason"], "FINALITY_BROKEN");
    drop(unreconciled);
    undo_after(block, &anvil, &home, &cluster);
    assert_eq!(paid(), 0);
    assert_eq!(sign(&home, "dave")["status"], "not_needed");
    let nodes = remaining();
    pay(&home, "second", "dave,erin");
    until_state(&home, "second", "CONFIRMED");
    assert_eq!(paid(), 2);

    // This time other transactions take the nonces of the first payment and of the handover.
    drop(nodes);
    undo_after(block, &anvil, &home, &cluster);
    take_first_nonces(2, &anvil, &home);
    let _nodes = remaining();
    until_advised(&home);
    until_state(&home, "first", "FAILED");
    let shown = repair(&home, "dave", &[]).expect(2).stdout;
    println!("{shown}");
    for text in [
        "use nonce 2 (reserved for second",
        "the key of carol in epoch 1",
        "to 2 (now 3)",
    ] {
        assert!(shown.contains(text), "{text}: {shown}");
    }
    assert!(!home.path().join("repair.json").exists());
    repair(&home, "alice", &["--yes"]).expect(1);
    // Neither a second signature of one owner nor that of a stranger counts.
    for name in ["dave", "dave", "frank"] {
        assert_eq!(sign(&home, name)["missing_signatures"], 2);
    }
    refuses_edited_files(&home);
    assert_eq!(sign(&home, "erin")["missing_signatures"], 1);
    assert_eq!(sign(&home, "alice")["status"], "repaired");
    until("the second payment", || (paid() == 1).then_some(()));
    assert_eq!(sign(&home, "dave")["status"], "not_needed");
    until_state(&home, "second", "CONFIRMED");
    shows_what_was_undone(&home);
    // This handover succeeds only if the owners are in the order that the rules expect.
    change_rules(
        &home,
        &["--add", "frank/certs/frank.member", "--remove", "erin"],
        "dave,erin",
    );
    assert_eq!(paid(), 1);
}

/// The chain has undone both payments. Since then `first` has failed, and `second` was paid again.
fn shows_what_was_undone(home: &Home) {
    until_status(home, "dave", "second", |it| {
        it["undone_ms"] != 0 && it["state"] == "CONFIRMED"
    });
    let status = run(home, "status first --node dave");
    let payment = &status["requests"][0];
    assert_eq!(
        [&payment["status"], &payment["request"]["state"]],
        ["FAILED"; 2]
    );
    assert_eq!([&status["failure"], &payment["failure"]], ["OBSERVED"; 2]);
    let export = run(home, "export --node dave");
    let ids = |list: &str| {
        Vec::from_iter(
            export[list]
                .as_array()
                .expect("a list")
                .iter()
                .map(|it| &it["tx_id"]),
        )
    };
    assert_eq!(ids("payments"), ["second"]);
    assert_eq!(ids("undone"), ["second", "first"]);
    assert_eq!(
        run(home, "export --from 2999-01-01 --node dave")["undone"],
        Value::Null
    );
    assert_eq!(run(home, "export -o paid.xlsx --node dave")["exported"], 1);

    let said = |words: &[&str]| home.run(&[words, &["--node", "dave"]].concat()).stdout;
    let ui = Ui::start_with(home, &["--node", "dave"]);
    crate::common::search::agrees_with_the_lists(&ui);
    let note = format!("\nUNDONE first,{PAYEE},,ETH,,,");
    for (text, expected) in [
        (said(&["status", "first"]), "vote --again first"),
        (said(&["status", "second"]), "It was paid again"),
        (
            said(&["watch", "first", "--until-final"]),
            "It then ended as FAILED",
        ),
        (said(&["list"]), "(was undone)"),
        (said(&["export"]), &note),
        (ui.page("/v1/export"), &note),
        (ui.page("/payment?tx_id=first"), "It then ended as FAILED"),
        (ui.page("/ballot?tx_id=second"), "It was paid again"),
        (ui.page("/history"), "was undone"),
        (
            request(home, &["FIRST"]).stdout,
            "no proof that it is unpaid) has the same id",
        ),
    ] {
        println!("{text}");
        assert!(
            text.contains(expected) && !text.contains("never be paid"),
            "{expected}"
        );
    }
}

fn refuses_edited_files(home: &Home) {
    let read = |name: &str| std::fs::read(home.path().join(name)).expect("a file");
    let file: Value = serde_json::from_slice(&read("repair.json")).expect("JSON");
    let genesis = quorate_chains::genesis::read_rules(&home.path().join("genesis.rules"));
    let genesis = hex::encode(prost::Message::encode_to_vec(
        &genesis.expect("rules").proof(),
    ));
    for (field, value, reason) in [
        ("rules", json!(genesis), "OUTDATED_REPAIR"),
        ("rules", json!(""), "INVALID_REPAIR"),
        ("cancellations", json!(1), "OUTDATED_REPAIR"),
        ("cancellations", json!(u64::MAX), "INVALID_REPAIR"),
        ("first_nonce", json!(u64::MAX), "OUTDATED_REPAIR"),
    ] {
        let mut edited = file.clone();
        edited[field] = value;
        std::fs::write(home.path().join("edited.json"), edited.to_string()).expect("a file");
        let command = ["chain", "repair", "--config", "erin/node.toml"];
        let refused =
            home.run(&[&command[..], &["--file", "edited.json", "--yes", "--json"]].concat());
        assert_eq!(refused.expect(2).error()["reason"], reason, "{field}");
    }
    // The file still counts after an editor on Windows has saved it.
    let saved = format!("\u{feff}{file:#}").replace('\n', "\r\n");
    std::fs::write(home.path().join("repair.json"), saved).expect("a file");
}

#[test]
#[ignore = "make test-all"]
fn the_new_owners_cancel_what_waits_behind_a_revived_handover() {
    let home = Home::new();
    let (anvil, cluster) = on_anvil(&home);
    let wallets = &cluster.wallets;
    let fund = |wei| wallets.iter().for_each(|it| anvil.set_balance(*it, wei));
    let attempt = |tx_id: &str| {
        home.vote(&[
            "rules",
            "propose",
            "--add",
            "frank/certs/frank.member",
            "--threshold",
            "4",
            "--node",
            "dave",
        ]);
        home.vote(&[
            "rules",
            "vote",
            tx_id,
            "--node",
            "carol,dave,erin",
            "--wait",
            "decided",
        ]);
        until("the signed handover", || {
            let sendable = home.run(&[
                "certificate",
                tx_id,
                "--transaction",
                "--node",
                "dave",
                "--json",
            ]);
            (sendable.code == 0).then(|| sendable.json())
        })
    };
    let block = anvil.height("latest");
    anvil.mine(3);
    fund(0);
    let nodes = cluster.start();
    let first = attempt("rules:2:1");
    // A marker that is already set makes the first attempt fail.
    let marker = Mark::named(b"rules:2", [0; 32]).slot(&cluster.account());
    anvil.set_storage(COURIER.address, &marker, &abi::number(1_u8));
    let data = hex::decode(&first["transaction"]["data"].as_str().unwrap()[2..]).unwrap();
    let send = || {
        anvil
            .send(&Anvil::wallet(0), cluster.account(), 0, &data)
            .unwrap()
    };
    send();
    until_state(&home, "rules:2:1", "FAILED");
    attempt("rules:2:2");

    drop(nodes);
    undo_after(block, &anvil, &home, &cluster);
    send();
    fund(ETHER);
    let _nodes = cluster.start();
    until_advised(&home);
    for name in ["dave", "frank", "alice"] {
        assert_eq!(sign(&home, name)["status"], "waiting");
    }
    assert_eq!(sign(&home, "bob")["status"], "repaired");
    for node in ["alice", "bob", "carol", "dave"] {
        until("the next epoch", || {
            (run(&home, &format!("rules show --node {node}"))["epoch"] == 2).then_some(())
        });
    }
    pay(&home, "afterwards", "alice,bob,carol,dave");
    until_state(&home, "afterwards", "CONFIRMED");
    assert_eq!(anvil.balance(PAYEE.parse().unwrap()), ETHER);
}

#[test]
fn a_lost_ledger_gets_the_payments_of_trustees_that_have_left() {
    let home = Home::new();
    let cluster = Cluster::on_ledger(&home, "", "");
    let path = home.path().join("shared/ledger.db");
    let vote =
        |tx_id: &str, nodes: &str| home.vote(&["vote", tx_id, "--value", "1", "--node", nodes]);
    let nodes = cluster.start();
    vote("first", "alice,bob,carol");
    until_state(&home, "first", "CONFIRMED");
    use_nonce(&home, 1);
    vote("renewed", "alice,bob,carol");
    until_state(&home, "renewed", "CONFIRMED");
    change_rules(&home, &SHRINK, "dave,erin,alice");

    drop(nodes);
    for extension in ["db", "db-wal", "db-shm"] {
        let _ = std::fs::remove_file(path.with_extension(extension));
    }
    let _nodes = [3, 4].map(|index| cluster.trustees[index].start());
    vote("last", "dave,erin");
    until("the first payment", || {
        paid_once(&path).contains("first").then_some(())
    });
    // No ballot has the stranger's nonce any more, so the nodes cannot get past it.
    until_state(&home, "renewed", "SUBMITTED");
    let shown = repair(&home, "dave", &["--yes"]).expect(0).stdout;
    assert!(shown.contains("cancel  nonce 1 "), "{shown}");
    until_state(&home, "last", "CONFIRMED");
    assert_eq!(
        Vec::from_iter(paid_once(&path)),
        ["", "first", "last", "renewed"]
    );
    assert_eq!(sign(&home, "erin")["status"], "not_needed");
}

/// Somebody with the ledger's key sends a transaction outside Quorate.
#[tokio::main(flavor = "current_thread")]
async fn use_nonce(home: &Home, nonce: u64) {
    let rules =
        quorate_chains::genesis::read_rules(&home.path().join("genesis.rules")).expect("rules");
    let key = ChainKey::read(&home.path().join("chain.key")).expect("a key");
    let options = LedgerOptions::for_target(rules.chain(), Some(key));
    let ledger = Ledger::open(home.path().join("shared/ledger.db"), options).expect("a ledger");
    let delivery = Delivery {
        nonce,
        call: b"stranger".to_vec(),
        gas: 0,
        changes_owners: false,
        is_batch: false,
    };
    assert_eq!(
        ledger.ask(ChainAsk::Deliver(delivery)).await,
        ChainAnswer::Delivered
    );
}

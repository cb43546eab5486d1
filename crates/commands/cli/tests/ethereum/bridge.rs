//! Runs the bridge of `examples/bridge` between two chains. Every final deposit must be paid once,
//! and nothing else.

use std::collections::BTreeSet;
use std::path::Path;
use std::time::{Duration, Instant};

use quorate_crypto::file;
use quorate_ethereum_rules::ChainAddress;
use quorate_testkit::servers::{Anvil, Misbehaving, Profile};
use serde_json::{Value, json};

use crate::common::by_hand::{Cluster, PBFT};
use crate::common::chain::Chain;
use crate::common::club::Club;
use crate::common::source::deposit_to;
pub(super) use crate::common::source::{POLICY, VAULT, id, source};
use crate::common::test_chain::{ETHER, Ethereum, start_anvil};
use crate::common::trustee::{CONFIG, Trustee};
use crate::common::{Dev, Home, has, run, text, until, until_status};
use crate::policy::{data_dir, until_policy};
use crate::requests::until_requests_work;

const NAMES: [&str; 5] = ["alice", "bob", "carol", "dave", "erin"];
pub(super) const AMOUNT: u128 = ETHER / 100;

pub(super) fn payee(number: u16) -> ChainAddress {
    let mut address = ChainAddress([0xee; 20]);
    address.0[18..].copy_from_slice(&number.to_be_bytes());
    address
}

/// Sends a deposit for a numbered payee.
pub(super) fn deposit(source: &Anvil, to: u16, wei: u128) -> String {
    deposit_to(source, usize::from(to % 10), payee(to), wei)
}

pub(super) fn configure(dir: &Path, endpoints: [String; 2], policy: &str) {
    file::create_private_dir(dir).expect("a directory");
    file::write_new(
        &dir.join("source-endpoints"),
        endpoints.join("\n").as_bytes(),
        file::SECRET,
    )
    .expect("a file");
    std::fs::write(dir.join("policy.toml"), policy).expect("a file");
}

#[test]
#[ignore = "make test-all"]
fn the_example_pays_deposits_in_both_directions_and_no_top_up() {
    let home = Home::new();
    let mut example = home.command_of(concat!(
        env!("CARGO_MANIFEST_DIR"),
        "/../../../examples/bridge/run.py"
    ));
    let output = example
        .args(["--quorate", env!("CARGO_BIN_EXE_quorate")])
        .output()
        .expect("Python");
    assert!(
        String::from_utf8_lossy(&output.stdout).contains("The top-ups paid nothing"),
        "{output:?}"
    );
}

#[test]
#[ignore = "make test-all"]
fn only_final_deposits_are_paid_despite_reorganisations_lying_endpoints_and_kill_9() {
    let (home, source) = (&Home::new(), &source(&[]));
    let target = start_anvil(Duration::from_millis(500));
    let cluster = Cluster::on_anvil(home, &target, target.endpoint(), PBFT);
    let endpoints = NAMES.map(|_| [(); 2].map(|()| Misbehaving::before(source)));
    for (name, own) in NAMES.iter().zip(&endpoints) {
        configure(
            &home.path().join(name).join("data"),
            own.each_ref().map(Misbehaving::endpoint),
            POLICY,
        );
    }
    endpoints[4][0].set(|it| it.profile.log_range = Profile::QUICKNODE.log_range);
    let mut nodes = cluster.start();
    until_requests_work(home, &NAMES);
    let confirmed = |hash: &str| {
        until_status(home, "erin", &id(hash), |it| {
            it["requests"][0]["status"] == "CONFIRMED"
        })
    };
    let trouble = |name, words| {
        until_policy(home, name, |it| {
            it["programs"][0]["trouble"].to_string().contains(words)
        })
    };
    let all_have_read = || {
        let last = source.height("finalized");
        let has_read =
            |it: &Value| it["programs"][0]["block"] == last && it["programs"][0]["trouble"] == "";
        NAMES.map(|name| until_policy(home, name, has_read))
    };
    let claim = |hash: &str, to| {
        let to = payee(to).to_string();
        home.vote(&[
            "request",
            &id(hash),
            "--pay",
            &to,
            "--amount",
            "0.01 ETH",
            "--yes",
            "--node",
            "dave",
        ]);
    };

    // A deposit is requested before it is final, and a reorganisation then drops it.
    let dropped = deposit(source, 100, AMOUNT);
    source.mine(1);
    claim(&dropped, 100);
    until("the receipts", || {
        endpoints
            .iter()
            .all(|it| it[0].asked("eth_getTransactionReceipt") > 0)
            .then_some(())
    });
    source.reorg(1);
    let (first, _empty) = (deposit(source, 1, AMOUNT), deposit(source, 102, 0));
    source.mine(30);
    confirmed(&first);
    all_have_read();
    until("the alert", || {
        let metrics = cluster.trustees[4].get("/metrics");
        metrics
            .contains(r#"{alert="event_unpaid"} 1"#)
            .then_some(())
    });

    // Only erin finds the next deposit. A thief claims it too, and the others check its receipt.
    endpoints[..4]
        .iter()
        .flatten()
        .skip(1)
        .for_each(|it| it.set(|it| it.hides_logs = true));
    let hidden = deposit(source, 2, AMOUNT);
    claim(&hidden, 101);
    source.mine(3);
    until("the hidden deposit", || {
        (target.balance(payee(2)) > 0).then_some(())
    });
    trouble("alice", "disagree about the events");
    endpoints
        .iter()
        .flatten()
        .for_each(|it| it.set(|it| it.hides_logs = false));
    all_have_read();

    // One provider of every trustee invents a deposit with its receipt, and the other goes down.
    source.mine(1);
    let block = source.ask("eth_getBlockByNumber", json!(["latest", false]));
    let (invented, real) = (
        format!("0x{}", "66".repeat(32)),
        source.ask("eth_getTransactionReceipt", json!([first])),
    );
    let mut receipt: Value = real
        .to_string()
        .replace(&first, &invented)
        .parse()
        .expect("JSON");
    (receipt["blockNumber"], receipt["blockHash"]) =
        (block["number"].clone(), block["hash"].clone());
    receipt["logs"][0]["blockNumber"] = block["number"].clone();
    endpoints
        .iter()
        .for_each(|it| it[0].set(|it| it.invents = Some(receipt.clone())));
    source.mine(2);
    claim(&invented, 1);
    for (name, own) in NAMES.iter().zip(&endpoints) {
        trouble(name, "disagree");
        own[1].set(|it| it.down = true);
    }
    for (name, own) in NAMES.iter().zip(&endpoints) {
        trouble(name, "too few endpoints answer");
        own.iter()
            .for_each(|it| it.set(|it| (it.invents, it.down) = (None, false)));
    }

    // Each node is killed while a deposit is under way, and one also loses its cursor.
    let mut hashes = Vec::new();
    for (at, number) in (0..5).zip(3..) {
        let asked = endpoints[at][0].asked("eth_getLogs");
        hashes.push(deposit(source, number, AMOUNT));
        source.mine(3);
        until("a log query", || {
            (endpoints[at][0].asked("eth_getLogs") > asked).then_some(())
        });
        drop(nodes.remove(at));
        if at == 0 {
            std::fs::remove_file(home.path().join("alice/data/watcher-deposits.cursor"))
                .expect("a cursor");
        }
        nodes.insert(at, cluster.trustees[at].start());
    }
    hashes.iter().for_each(|hash| drop(confirmed(hash)));
    all_have_read();

    // A final block is replaced, so every watcher stops.
    source.reorg(3);
    deposit(source, 103, AMOUNT);
    source.mine(3);
    for name in NAMES {
        trouble(name, "was final and has been replaced");
    }
    for number in 1..=7 {
        assert_eq!(target.balance(payee(number)), AMOUNT, "payee {number}");
    }
    assert_eq!(target.balance(cluster.account()), 100 * ETHER - 7 * AMOUNT);
    for hash in [dropped, invented] {
        assert_eq!(
            run(home, &format!("status {} --node erin", id(&hash)))["requests"][0]["approved_by"],
            json!([])
        );
    }
}

/// Waits until `policy continue` lists exactly these deposits.
#[track_caller]
fn until_listed(trustee: &Trustee, wanted: &[&str]) {
    trustee.until_json("policy continue --dry-run", |listed| {
        let deposits = listed["deposits"].as_array().expect("a list");
        let ids = BTreeSet::from_iter(deposits.iter().map(|held| text(&held["tx_id"])));
        ids == wanted.iter().copied().collect()
    });
}

#[test]
#[ignore = "needs anvil"]
fn a_bridge_continues_after_a_loss_without_its_stopped_deposits() {
    let source = &source(&[]);
    let target = start_anvil(Duration::from_millis(500));
    let mut alice = Trustee::new("alice");
    let home = alice.home.path().to_owned();
    let path = |name: &str| home.join(name).display().to_string();
    alice.set("storage.coordinator", "embedded");
    alice.set("storage.embedded_dir", &path("store"));
    let terms = "--threshold 1 --vote-timeout-ms 8000 --clock-skew-ms 2000";
    let chain = Ethereum::Anvil(&target, target.endpoint());
    let mut club = Club::set_up(chain, vec![(alice, String::new())], terms);
    let proxy = Misbehaving::before(source);
    // Until the last start, every deposit waits for the delay of the large ones.
    let delayed = POLICY.replace("\"10 ETH\"", "\"0.001 ETH\"");
    let endpoints = [source.endpoint(), proxy.endpoint()];
    configure(&home.join("bridge"), endpoints, &delayed);
    club.trustees[0].set("node.policy", &path("bridge/policy.toml"));
    let mut club = club.open();
    let alice = &club.trustees[0];
    let node = &mut club.nodes[0];
    let requested = |to, wei| {
        let tx_id = id(&deposit(source, to, wei));
        source.mine(3);
        alice.until(&format!("status {tx_id}"), "large deposits");
        tx_id
    };
    let usual = requested(1, AMOUNT);
    let large = requested(2, 11 * ETHER);
    let declined = requested(3, AMOUNT);
    let cancelled = requested(4, AMOUNT);
    alice.run(&format!("decline {declined} --reason fraud"));
    alice.run(&format!("cancel {cancelled} --operator"));
    let invented = id(&format!("0x{}", "66".repeat(32)));
    let thief = payee(5);
    alice.run(&format!(
        "request {invented} --pay {thief} --amount 0.01ETH --yes"
    ));
    until_listed(alice, &[]);

    *node = None;
    std::fs::remove_dir_all(home.join("own/data")).expect("the node's data");
    *node = Some(alice.start());
    alice.until_ready_says("disk has paused this trustee");
    alice.until_ready_says("quorate policy continue");
    alice.until("doctor", "quorate policy continue");
    has(
        &alice.try_run("resume").expect(0).stderr,
        &["quorate policy continue"],
    );
    let later = requested(6, AMOUNT);
    *node = None;
    *node = Some(alice.start());
    until_listed(alice, &[&usual, &large]);
    assert!(alice.run("policy explain")["policy"]["paused"].is_null());

    // A backup from within the quarantine is a second loss, which covers the later deposit too.
    alice.run(&format!("backup --config {CONFIG} saved"));
    *node = None;
    std::fs::remove_dir_all(home.join("own/data")).expect("the node's data");
    alice.run(&format!("restore saved --config {CONFIG}"));
    alice.write("bridge/policy.toml", POLICY);
    *node = Some(alice.start());
    until_listed(alice, &[&usual, &large, &later]);
    alice.run(&format!(
        "resume --config {CONFIG} --revocations-checked --policy-checked"
    ));
    let unconfirmed = alice.try_run("policy continue");
    has(&unconfirmed.stderr, &["NOT_CONFIRMED"]);
    has(
        &unconfirmed.stdout,
        &[
            &format!("{declined}, because somebody at this trustee has declined it"),
            &format!("{cancelled}, because this trustee has cancelled it"),
            &format!("{invented}, because"),
        ],
    );
    let is_paid = |to| target.balance(payee(to)) == AMOUNT;
    deposit(source, 7, AMOUNT);
    source.mine(3);
    until("the new deposit", || is_paid(7).then_some(()));
    assert!(!is_paid(1) && !is_paid(6));
    alice.run("policy continue --yes");
    until("the listed deposits", || {
        (is_paid(1) && is_paid(6)).then_some(())
    });
    alice.until(&format!("status {large}"), "The delay ends in");
    until_listed(alice, &[]);
    assert_eq!([2, 3, 4, 5].map(|to| target.balance(payee(to))), [0; 4]);
}

#[test]
#[ignore = "make bridge-load"]
fn a_watcher_catches_up_on_100_000_blocks_and_pays_1_000_events_of_one_block() {
    // From Prague on, anvil takes longer for each further block.
    let (home, source) = (
        &Home::new(),
        &source(&["--prune-history", "--quiet", "--hardfork", "cancun"]),
    );
    (0..200).for_each(|_| source.mine(500));
    let dev = Dev::start(
        home,
        &["--nodes", "1", "--threshold", "1", "--chain", "anvil"],
    );
    let provider = Misbehaving::before(source);
    provider.set(|it| {
        it.profile = Profile {
            finality_lag: None,
            ..Profile::INFURA
        }
    });
    let has_read = |it: &Value| it["programs"][0]["block"] == source.height("finalized");
    let began = Instant::now();
    configure(
        &data_dir(&dev),
        [provider.endpoint(), source.endpoint()],
        POLICY,
    );
    until_policy(home, "node1", has_read);
    println!(
        "100,000 blocks took {:.0?} and {} requests",
        began.elapsed(),
        provider.requests()
    );

    let hashes: Vec<_> = (0..1_000).map(|to| deposit(source, to, AMOUNT)).collect();
    source.mine(1);
    let block = source.ask("eth_getBlockByNumber", json!(["latest", false]));
    assert_eq!(
        block["transactions"].as_array().map(Vec::len),
        Some(hashes.len())
    );
    let (began, before) = (Instant::now(), provider.requests());
    source.mine(2);
    for count in (100..=1_000).step_by(100) {
        until("more receipts", || {
            (provider.asked("eth_getTransactionReceipt") >= count).then_some(())
        });
    }
    until_policy(home, "node1", has_read);
    println!(
        "1,000 events took {:.0?} and {} requests",
        began.elapsed(),
        provider.requests() - before
    );
    until_policy(home, "node1", |it| it["limits"][0]["paid"] == "10");
    let chain = Chain::of(&dev);
    assert!((0..1_000).all(|to| chain.balance(&payee(to).to_string()) == AMOUNT));
    println!("each was paid once after {:.0?}", began.elapsed());
}

//! Tests payments on a real geth node, made with the commands that users run.

use std::collections::BTreeSet;

use quorate_ethereum_rules::ChainAddress;
use quorate_testkit::servers::{Database, Fork, Geth, Postgres};
use serde_json::{Value, json};

use crate::common::by_hand::{Cluster, PBFT};
use crate::common::chain::Chain;
use crate::common::release::Release;
use crate::common::test_chain::{ETHER, Ethereum};
use crate::common::{Dev, Home, run, until, until_status};

const THREE: &str = "alice,bob,carol";

/// An address that has never been paid, which is the most expensive kind.
fn payee(number: u128) -> ChainAddress {
    let mut address = ChainAddress([0xee; 20]);
    address.0[4..].copy_from_slice(&number.to_be_bytes());
    address
}

/// Five trustees on PBFT and PostgreSQL.
fn cluster(home: &Home, geth: &Geth, database: &Database) -> Cluster {
    let storage = format!("{PBFT}\npostgres_url = {:?}", database.url());
    Cluster::set_up(home, &Ethereum::Geth(geth), &storage)
}

/// Three trustees vote to pay invoice `number`, which is for that many gwei.
fn vote(home: &Home, number: u128) {
    let (to, amount) = (payee(number).to_string(), format!("{number}gwei"));
    home.vote(&[
        "vote",
        &format!("invoice-{number}"),
        "--call",
        &to,
        "--amount",
        &amount,
        "--node",
        THREE,
    ]);
}

fn confirmed(home: &Home, node: &str, number: u128) -> Value {
    until_status(home, node, &format!("invoice-{number}"), |it| {
        assert!(it["state"] != "FAILED", "{it}");
        it["state"] == "CONFIRMED" && it["submission"]["chain_tx_hash"] != ""
    })
}

fn nonce(geth: &Geth, of: ChainAddress) -> u64 {
    let count = geth.ask("eth_getTransactionCount", json!([of.to_lower(), "latest"]));
    u64::from_str_radix(&count.as_str().expect("a number")[2..], 16).expect("a number")
}

/// Pays invoices while nodes are killed: one after every fifth, and all of them twice.
fn pay_through_kills(invoices: u128) {
    let (geth, home) = (Geth::start(Fork::Amsterdam, 1), Home::new());
    let database = Postgres::shared().database();
    let cluster = cluster(&home, &geth, &database);
    let (mut nodes, mut kills) = (cluster.start(), 0);
    for number in 1..=invoices {
        vote(&home, number);
        if number % (invoices / 2) == 0 {
            nodes.clear();
            nodes = cluster.start();
            kills += 5;
        } else if number % 5 == 0 {
            let place = (number / 5 % 5) as usize;
            drop(nodes.remove(place));
            nodes.insert(place, cluster.trustees[place].start());
            kills += 1;
        }
    }
    let mut transactions = BTreeSet::new();
    for number in 1..=invoices {
        let submission = &confirmed(&home, "erin", number)["submission"];
        assert_eq!(
            geth.balance(payee(number)),
            number * 1_000_000_000,
            "invoice {number}"
        );
        let hash = format!(
            "0x{}",
            submission["chain_tx_hash"].as_str().expect("a hash")
        );
        let receipt = geth.ask("eth_getTransactionReceipt", json!([hash]));
        let block: u64 = submission["block_number"]
            .to_string()
            .trim_matches('"')
            .parse()
            .expect("a block");
        assert_eq!(receipt["blockNumber"], format!("{block:#x}"));
        transactions.insert(hash);
    }
    let paid = invoices * (invoices + 1) / 2 * 1_000_000_000;
    assert_eq!(geth.balance(cluster.account()), 100 * ETHER - paid);
    until("every transaction in the audit record", || {
        let joined =
            "SELECT count(*) FROM blockchain_submissions JOIN chain_transactions USING (tx_hash)";
        database
            .sql(&format!(
                "DO $$ BEGIN ASSERT ({joined}) = {invoices}; END $$"
            ))
            .ok()
    });
    run(&home, "audit verify --config dave/node.toml");
    let sent: u64 = cluster.wallets.iter().map(|it| nonce(&geth, *it)).sum();
    println!(
        "{invoices} invoices were each paid exactly once, in {} transactions of {} sent, through {kills} kills",
        transactions.len(),
        // One created the account.
        sent - 1
    );
}

#[test]
#[ignore = "make test-full"]
fn five_trustees_pay_each_invoice_once_through_kills_under_amsterdam_at_full_size() {
    pay_through_kills(20);
}

#[test]
#[ignore = "make invoices"]
fn two_hundred_invoices() {
    pay_through_kills(200);
}

#[test]
#[ignore = "make upgrade-test"]
fn a_first_payment_that_an_old_version_left_stuck_is_paid_after_the_upgrade() {
    if !Release::V0_1_0_P3.is_selected() {
        return;
    }
    let old = Release::V0_1_0_P3.program();
    let (geth, home) = (Geth::start(Fork::Amsterdam, 1), Home::new());
    let database = Postgres::shared().database();
    let cluster = cluster(&home, &geth, &database);
    let members = &cluster.trustees[..5];
    let nodes: Vec<_> = members.iter().map(|it| it.start_with(&old, &[])).collect();
    vote(&home, 1);
    let useless = || nonce(&geth, cluster.wallets[0]) - 1;
    until("the old version to send in vain", || {
        (useless() >= 5).then_some(())
    });
    assert_eq!(geth.balance(payee(1)), 0);
    drop(nodes);
    println!(
        "the old version sent {} transactions and paid nothing",
        useless()
    );

    // One member is not upgraded yet, so the cluster keeps the old protocol version.
    let mut nodes = Vec::from([0, 1, 3, 4].map(|i| members[i].start()));
    confirmed(&home, "erin", 1);
    assert_eq!(geth.balance(payee(1)), 1_000_000_000);
    until("the new table", || {
        database
            .sql("DO $$ BEGIN ASSERT (SELECT count(*) FROM chain_transactions) = 1; END $$")
            .ok()
    });
    // An old node can still use the database that has this table, and its vote counts.
    nodes.push(members[2].start_with(&old, &[]));
    vote(&home, 2);
    confirmed(&home, "erin", 2);
    members[2].until_ready();
}

fn dry_run(fork: Fork) {
    let (geth, home) = (Geth::start(fork, 1), Home::new());
    let wallet = run(&home, "keygen --kind ethereum -o gas.key");
    geth.send(
        wallet["address"]
            .as_str()
            .and_then(|it| it.parse().ok())
            .expect("an address"),
        ETHER,
        &[],
    );
    // Without a chain id it expects Sepolia, so that a wrong URL costs no real money.
    let url = geth.endpoint();
    let wrong = home.run(&["dry-run", &url, "gas.key"]).expect(1);
    assert!(wrong.stderr.contains("--chain-id 1337"), "{}", wrong.stderr);
    let said = home
        .run(&[
            "dry-run",
            &url,
            "gas.key",
            "--chain-id",
            "1337",
            "--minutes",
            "5",
        ])
        .expect(0)
        .stdout;
    println!("{fork:?}:\n{said}");
    let (_, hash) = said
        .split_once("is CONFIRMED: transaction ")
        .expect("a confirmation");
    assert_eq!(
        geth.ask("eth_getTransactionReceipt", json!([hash[..66]]))["status"],
        "0x1"
    );
    assert!(!said.lines().any(|line| line.starts_with("bad")), "{said}");
}

#[test]
#[ignore = "make test-all"]
fn the_dry_run_is_confirmed_under_both_forks() {
    std::thread::scope(|scope| {
        scope.spawn(|| dry_run(Fork::Osaka));
        dry_run(Fork::Amsterdam);
    });
}

#[test]
#[ignore = "make test-all"]
fn a_local_cluster_pays_on_geth_and_keeps_its_chain() {
    let home = Home::new();
    let one = ["--nodes", "1", "--threshold", "1", "--chain", "geth"];
    let dev = Dev::start(&home, &[&one[..], &["--fork", "amsterdam"]].concat());
    let pay = |number| {
        let (tx_id, to) = (format!("invoice-{number}"), payee(number).to_string());
        home.vote(&["vote", &tx_id, "--call", &to, "--amount", "1 ETH"]);
        confirmed(&home, "node1", number);
    };
    pay(1);
    assert_eq!(dev.terminate(), 0);
    let other = home
        .run(&[
            "dev",
            "--data-dir",
            "cluster",
            "--chain",
            "geth",
            "--fork",
            "osaka",
        ])
        .expect(2);
    assert!(
        other.stderr.contains("created with --fork amsterdam"),
        "{}",
        other.stderr
    );
    let dev = Dev::start(&home, &one);
    pay(2);
    assert_eq!(
        [1, 2].map(|number| Chain::of(&dev).balance(&payee(number).to_string())),
        [ETHER; 2]
    );
}

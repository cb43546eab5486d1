//! `make bench ONLY=history` compares an idle node's CPU time before and after many payments, while one
//! earlier payment waits. It runs a single trustee, whose node does the same idle work as any other.

use std::time::{Duration, Instant};

use quorate_testkit::devnet::Devnet;
use quorate_testkit::servers::DevnetNode;

use super::Club;
use crate::common::trustee::Trustee;
use crate::common::{Running, until};

const PAYMENTS: u32 = 10_000;
const IN_A_FILE: u32 = 500;

/// A node checks each of its latest results twice in this time.
const IDLE: Duration = Duration::from_secs(30);

/// The milliseconds of CPU time that a node uses in a second.
fn idle_cpu(node: &Running) -> f64 {
    let used_ms = || {
        let stat = std::fs::read_to_string(format!("/proc/{}/stat", node.0.id())).expect("a node");
        let ticks = stat.split(' ').skip(13).take(2).map(str::parse::<f64>);
        10.0 * ticks.sum::<Result<f64, _>>().expect("numbers")
    };
    let before = used_ms();
    std::thread::sleep(IDLE);
    (used_ms() - before) / IDLE.as_secs_f64()
}

#[test]
#[ignore = "make bench ONLY=history"]
fn later_payments_do_not_slow_a_node_whose_first_payment_waits() {
    let (server, mut alice) = (
        DevnetNode::start(Devnet::Solana, 400, ""),
        Trustee::new("alice"),
    );
    alice.set("chain.max_daily_fees", "100 SOL");
    let flags = "--threshold 1 --vote-timeout-ms 30000 --clock-skew-ms 5000";
    let club = Club::set_up(server.chain, vec![(alice, String::new())], flags).open();
    let (alice, node) = (&club.trustees[0], club.nodes[0].as_ref().expect("a node"));
    let payee = |number| club.chain.payee(number);
    // A token's shortage leaves the SOL to the later payments.
    let mint = club
        .chain
        .ask("test_createMint", serde_json::json!([{}]))
        .expect("a mint");
    let few = serde_json::json!([mint, club.account(), 1]);
    club.chain.ask("test_mintTo", few).expect("tokens");
    let amount = format!("1000 {}", super::text(&mint));
    alice.home.vote(&[
        "vote",
        "big",
        "--pay",
        &payee(0),
        "--amount",
        &amount,
        "--yes",
    ]);
    alice.until("status big", "send a deposit");
    let (without, began) = (idle_cpu(node), Instant::now());
    println!("without history: {without:.1} ms of CPU time a second");

    for paid in (1..=PAYMENTS / IN_A_FILE).map(|it| it * IN_A_FILE) {
        let row = |it| format!("inv-{it},{},0.01{it:05},SOL\n", payee(it));
        let rows = String::from_iter((paid - IN_A_FILE..paid).map(row));
        alice.write("pay.csv", &format!("id,payee,amount,asset\n{rows}"));
        alice.run("request --file pay.csv --yes");
        alice.run("approve --file pay.csv --yes");
        until("the payments", || {
            let confirmed = alice.metric(r#"quorate_ballots{state="CONFIRMED"}"#);
            confirmed.filter(|it| *it >= f64::from(paid))
        });
        println!("{paid} payments after {:.0?}", began.elapsed());
    }
    // The node is idle only once the vote timeouts of the last ballots have passed.
    std::thread::sleep(2 * IDLE);
    let with = idle_cpu(node);
    println!("with history: {with:.1} ms of CPU time a second");
    let stall = alice.metric("quorate_longest_stall_seconds");
    println!("longest recent stall: {:.3} s", stall.expect("a metric"));
    club.until_state("big", "SUBMITTED");
    assert!(with <= 2.0 * without);
}

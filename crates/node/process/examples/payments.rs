//! Measures how many decisions a minute are paid and CONFIRMED from one account on Ethereum.
//! One run compares sending payments one at a time with sending them concurrently.
//!
//! ```text
//! cargo run --release -p quorate-node --example payments [payments] [seconds per block]
//! ```
//!
//! Five nodes run in this process with the embedded log and audit store. They decide with
//! three votes and pay on anvil, whose blocks are final two blocks later. In the first mode,
//! each payment is voted for once the previous one is in a block. In the second, each trustee
//! votes for the next payment whenever fewer than 1,500 are in flight. The time runs from the
//! first vote to the last CONFIRMED, so it includes the wait for finality.

#[path = "../tests/common/mod.rs"]
mod common;

use std::num::NonZeroU32;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};

use common::paying::{self, ETHER, payee, payment};
use common::scrape::Samples;
use common::{Client, Cluster, connected};
use quorate_node::{Limits, NodeHandle};
use quorate_protocol::wire::{SubmitRequest, WaitFor};
use quorate_testkit::servers::{Anvil, AnvilOptions, Blocks};

/// Votes that a trustee's clients have under way at once.
const AT_ONCE: usize = 32;

/// Payments under way at once: voted for, and not CONFIRMED.
const UNDER_WAY: u64 = 1_500;

/// Trustees that vote, of five.
const VOTERS: usize = 3;

/// The payees, which are paid in turn. They already have a balance, as most payees do.
const PAYEES: u64 = 100;

/// Payments that are sent singly.
const SINGLE: u64 = 5;

#[tokio::main]
async fn main() {
    let mut arguments = std::env::args().skip(1);
    let mut number = |default: u64| {
        let given = arguments.next();
        given.map_or(default, |text| text.parse().expect("a whole number"))
    };
    let (many, block) = (number(5_000), number(12));
    let anvil = Anvil::start(&AnvilOptions {
        blocks: Blocks::Every(Duration::from_secs(block)),
        slots_in_an_epoch: 1,
        ..AnvilOptions::default()
    });
    for number in 0..PAYEES {
        anvil.set_balance(payee(&number.to_string()), 1);
    }
    let mut cluster = Cluster::paying(5, 3);
    let _endpoint = paying::open(&mut cluster, &anvil);
    let nodes = start(&mut cluster).await;
    let clients: Vec<_> = (0..VOTERS).map(|i| cluster.client(i)).collect();

    let began = Instant::now();
    for number in 0..SINGLE {
        let to = payee(&format!("single {number}"));
        for client in &clients {
            vote(
                client,
                payment(&format!("single{number}"), to, ETHER / 1_000),
            )
            .await;
        }
        while anvil.balance(to) == 0 {
            tokio::time::sleep(Duration::from_millis(50)).await;
        }
    }
    let singly = SINGLE as f64 * 60.0 / began.elapsed().as_secs_f64();
    println!("singly      {singly:>7.1} payments a minute");

    let paid = Arc::new(AtomicU64::new(0));
    confirmed(&nodes[0], SINGLE, &paid).await;
    let began = Instant::now();
    let mut voting = Vec::new();
    for client in &clients {
        let next = Arc::new(AtomicU64::new(0));
        voting.extend((0..AT_ONCE).map(|_| {
            let (client, next, paid) = (client.clone(), next.clone(), paid.clone());
            tokio::spawn(async move {
                loop {
                    let number = next.fetch_add(1, Ordering::Relaxed);
                    if number >= many {
                        break;
                    }
                    while number >= paid.load(Ordering::Relaxed) + UNDER_WAY {
                        tokio::time::sleep(Duration::from_millis(50)).await;
                    }
                    let to = payee(&(number % PAYEES).to_string());
                    vote(
                        &client,
                        payment(&format!("t{number}"), to, 1_000 + u128::from(number)),
                    )
                    .await;
                }
            })
        }));
    }
    confirmed(&nodes[0], SINGLE + many, &paid).await;
    for voter in voting {
        voter.await.expect("a voter that does not panic");
    }
    let together = many as f64 * 60.0 / began.elapsed().as_secs_f64();
    println!(
        "in bundles  {together:>7.1} payments a minute, {:.0} times as many",
        together / singly
    );
    for node in nodes {
        node.kill().await;
    }
}

async fn start(cluster: &mut Cluster) -> Vec<NodeHandle> {
    let most = NonZeroU32::MAX;
    let limits = Limits {
        calls_per_sec: most,
        burst: most,
        frames_per_sec: most,
        unstarted_per_client: most,
        ..Limits::default()
    };
    let mut nodes = Vec::new();
    for i in 0..cluster.ids.len() {
        nodes.push(cluster.start_with(i, |parts| parts.limits = limits).await);
    }
    for node in &nodes {
        connected(node, nodes.len() - 1).await;
    }
    nodes
}

async fn vote(client: &Client, request: SubmitRequest) {
    let request = SubmitRequest {
        wait: WaitFor::Recorded.into(),
        ..request
    };
    let answer = client.clone().submit(request).await;
    answer.expect("the vote is recorded");
}

/// Waits until so many payments are CONFIRMED; says all the while how many are.
async fn confirmed(node: &NodeHandle, many: u64, paid: &AtomicU64) {
    let mut told = Instant::now();
    loop {
        let samples = Samples::of(node).await;
        let of = |state| {
            let series = format!("blockchain_submissions_total{{state=\"{state}\"}}");
            samples.value(&series)
        };
        let now = of("CONFIRMED");
        paid.store(now as u64, Ordering::Relaxed);
        if now >= many as f64 {
            return;
        }
        if told.elapsed() > Duration::from_secs(15) {
            let reserved = of("SUBMITTED");
            eprintln!("{reserved} of {many} are reserved, {now} CONFIRMED");
            told = Instant::now();
        }
        tokio::time::sleep(Duration::from_millis(200)).await;
    }
}

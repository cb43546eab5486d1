//! `make bench ONLY=chains` measures the rate of payments, a node's memory, and an idle node's requests.

use std::time::{Duration, Instant};

use quorate_testkit::devnet::Devnet;
use quorate_testkit::servers::DevnetNode;

use super::faults::Net;
use super::{Club, facts};
use crate::common::invoices::{NAMES, payments_a_minute};
use crate::common::trustee::Trustee;
use crate::common::{peak_mb, until};

/// This covers three polls of an idle node.
const IDLE: Duration = Duration::from_secs(185);

fn measure(kind: fn(u16) -> Devnet) {
    let node = DevnetNode::start(kind, 1_000, "");
    // These trustees keep the default timers.
    let members = NAMES.map(|it| (Trustee::new(it), String::new()));
    let club = Club::set_up(node.chain, members.into(), "--threshold 4").open();
    let net = Net {
        chain: club.chain,
        relays: &club.endpoints,
        sent: Default::default(),
        holds: false,
    };
    let rate = payments_a_minute(&net, &club.trustees);
    let (memory, name) = (peak_mb(&club.nodes), facts(club.chain).0);
    println!(
        "{name}: {rate:.0} payments a minute from the request to CONFIRMED, and at most {memory} MB in a node"
    );

    // Four other nodes can confirm a payment before the first has read it.
    until("the first node to become idle", || {
        let before = club.endpoints[0].calls();
        std::thread::sleep(Duration::from_secs(10));
        (club.endpoints[0].calls() == before).then_some(())
    });
    let (before, began) = (club.endpoints[0].calls(), Instant::now());
    std::thread::sleep(IDLE);
    let daily =
        (club.endpoints[0].calls() - before) as f64 * 86_400.0 / began.elapsed().as_secs_f64();
    println!("{name}: an idle node makes {daily:.0} requests a day");
    assert!(rate >= 500.0 && memory < 200 && daily <= 10_000.0);
}

#[test]
#[ignore = "make bench ONLY=chains"]
fn cosmos_is_fast_and_frugal() {
    measure(Devnet::Cosmos);
}

#[test]
#[ignore = "make bench ONLY=chains"]
fn solana_is_fast_and_frugal() {
    measure(Devnet::Solana);
}

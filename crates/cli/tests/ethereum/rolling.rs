//! Upgrades a cluster of an earlier version one node at a time, while it pays invoices.
//! `make upgrade-test` builds that version from git and runs these tests.

use std::sync::atomic::{AtomicBool, AtomicU64, Ordering::SeqCst};
use std::time::Duration;

use quorate_protocol::evm::ChainAddress;
use quorate_testkit::servers::{Anvil, AnvilOptions, Blocks, Etcd, Postgres};

use super::cluster::{Cluster, Common, run};
use crate::common::{Home, until, until_status};

const NAMES: [&str; 5] = ["alice", "bob", "carol", "dave", "erin"];

#[test]
#[ignore = "make upgrade-test"]
fn on_etcd_no_ballot_is_lost_or_doubled_after_the_upgrade() {
    let etcd = Etcd::shared();
    let (endpoints, prefix) = (etcd.endpoints(), etcd.fresh_prefix());
    roll(&format!(
        "coordinator = \"etcd\"\netcd_endpoints = {endpoints:?}\netcd_prefix = {prefix:?}"
    ));
}

#[test]
#[ignore = "make upgrade-test"]
fn on_pbft_no_ballot_is_lost_or_doubled_after_the_upgrade() {
    roll("coordinator = \"pbft\"");
}

fn payee(number: u64) -> ChainAddress {
    let mut address = ChainAddress([0xee; 20]);
    address.0[12..].copy_from_slice(&number.to_be_bytes());
    address
}

/// Votes at every node that answers. At most one is down, so each invoice gets its three votes.
fn vote(home: &Home, number: u64) {
    let (tx_id, to) = (format!("invoice-{number}"), payee(number).to_string());
    let call = [
        "vote",
        &tx_id,
        "--call",
        &to,
        "--amount",
        "1gwei",
        "--yes",
        "--timeout",
        "10",
    ];
    until("three votes", || {
        let votes = NAMES.map(|node| home.run(&[&call[..], &["--node", node]].concat()));
        (votes.iter().filter(|vote| vote.code == 0).count() >= 3).then_some(())
    });
}

/// Ends the load, also when the test fails.
struct Ends<'a>(&'a AtomicBool);

impl Drop for Ends<'_> {
    fn drop(&mut self) {
        self.0.store(true, SeqCst);
    }
}

fn roll(store: &str) {
    let old = std::env::var("OLD_QUORATE").expect("OLD_QUORATE names the old program");
    let anvil = Anvil::start(&AnvilOptions {
        blocks: Blocks::Every(Duration::from_secs(1)),
        slots_in_an_epoch: 1,
        ..AnvilOptions::default()
    });
    let (home, database) = (Home::new(), Postgres::shared().database());
    let common = Common {
        endpoint: anvil.endpoint(),
        chain_id: 31337,
        storage: format!("{store}\npostgres_url = {:?}", database.url()),
        fund: &|to, wei| anvil.set_balance(to, wei),
    };
    let cluster = Cluster::set_up(&home, &common);
    let members = &cluster.trustees[..5];
    let mut nodes: Vec<_> = members
        .iter()
        .map(|it| Some(it.start_with(&old, &[])))
        .collect();
    let (voted, is_done) = (AtomicU64::new(0), AtomicBool::new(false));
    let five_more = || {
        let goal = voted.load(SeqCst) + 5;
        until("five more invoices", || {
            (voted.load(SeqCst) >= goal).then_some(())
        });
    };
    std::thread::scope(|scope| {
        let _ends = Ends(&is_done);
        scope.spawn(|| {
            while !is_done.load(SeqCst) {
                vote(&home, voted.load(SeqCst) + 1);
                voted.fetch_add(1, SeqCst);
            }
        });
        for (node, member) in nodes.iter_mut().zip(members) {
            five_more();
            *node = None;
            five_more();
            *node = Some(member.start());
            until("the upgraded node", || {
                member
                    .get("/ready")
                    .contains("\"ready\":true")
                    .then_some(())
            });
        }
        five_more();
    });
    let voted = voted.into_inner();
    for number in 1..=voted {
        let tx_id = format!("invoice-{number}");
        until_status(&home, NAMES[number as usize % 5], &tx_id, |it| {
            it["state"] == "CONFIRMED"
        });
        assert_eq!(anvil.balance(payee(number)), 1_000_000_000, "{tx_id}");
    }
    run(&home, "audit verify --config alice/node.toml");
    let reputations = run(&home, "reputation --node alice").to_string();
    assert!(!reputations.contains("\"banned\":true"), "{reputations}");
    println!(
        "{voted} invoices were each paid once while five nodes were killed and upgraded in turn"
    );
}

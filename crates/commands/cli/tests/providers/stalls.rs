//! Payments whose estimate, whose endpoints' minimums and whose real price all differ. Each stall must
//! be reported, and the remedy that the status names must end it.

use std::collections::BTreeSet;
use std::sync::mpsc;

use base64::prelude::{BASE64_STANDARD, Engine as _};
use quorate_cosmos_rules::Transaction;
use quorate_testkit::devnet::Devnet;
use quorate_testkit::servers::DevnetNode;
use quorate_testkit::servers::provider::{Call, Reply};
use serde_json::json;

use super::UNLIMITED;
use super::chain::Chain;
use super::stage::{ALICE, BOB, Stage, finding};
use super::suite::Dialect;
use crate::common::has;

/// Waits until Alice's status has this advice, and checks that the stall is reported everywhere.
/// Returns the number after the advice.
fn until_stalled(stage: &Stage<'_>, advice: &str, make_block: impl Fn()) -> f64 {
    let mut status = String::new();
    stage.until(advice, || {
        status = stage.status(ALICE).to_string();
        make_block();
        status.contains(advice)
    });
    let alice = stage.trustee(ALICE);
    stage.until("the reports of the stall", || {
        stage.reports(ALICE, &["payment_stuck", advice])
            && alice
                .try_run("doctor")
                .stdout
                .contains("QuorateSubmissionStuck")
            && alice.metric(r#"quorate_chain_trouble{trouble="payment_stuck"}"#) == Some(1.0)
    });
    let (_, rest) = status.split_once(advice).expect("the advice");
    rest.split([' ', ','])
        .next()
        .and_then(|digits| digits.parse().ok())
        .expect(&status)
}

/// Restarts a node with a setting that lasts until its next start.
fn restart_with(stage: &mut Stage<'_>, at: usize, key: &str, value: impl ToString) {
    stage.club.trustees[at].set(key, &value.to_string());
    stage.restart(at);
    stage.club.trustees[at].home.env.pop();
}

pub(super) fn a_higher_fee_rate_ends_a_stall(stage: &mut Stage<'_>, _: &Dialect) {
    let Chain::Bitcoin(chain, nodes) = stage.chain else {
        unreachable!()
    };
    nodes[ALICE].set_estimate(Some(4));
    stage.order(1);
    let rate = until_stalled(stage, "chain.fee_rate of at least ", || {
        chain.mine_empty(1);
    });
    // Without the small fee, the nodes would have stopped at 10 sat/vB.
    assert!(rate > 20.0, "{rate}");
    let stalled = chain.mempool();
    for at in [ALICE, BOB] {
        restart_with(stage, at, "chain.fee_rate", rate);
    }
    stage.until("a replacement", || chain.mempool() != stalled);
    assert!(stage.confirmed_price() as f64 >= rate * 1_000.0);
    for at in [ALICE, BOB] {
        stage.restart(at);
    }
}

pub(super) fn one_high_fee_rate_stops_no_cancellation(stage: &mut Stage<'_>, _: &Dialect) {
    let Chain::Bitcoin(chain, _) = stage.chain else {
        unreachable!()
    };
    let payee = stage.chain.payee(98);
    stage.club.order(
        "unwanted",
        &format!("unwanted --pay {payee} --amount 0.5BTC"),
    );
    stage.until("a transaction", || !chain.mempool().is_empty());
    let payment = chain.mempool();
    restart_with(stage, BOB, "chain.fee_rate", 60);
    stage.until("both nodes to give up", || {
        let said = [ALICE, BOB].map(|at| stage.trustee(at).run("give-up unwanted"));
        said.iter().all(|answer| answer["given_up"] == true)
    });
    stage.until("the cancellation", || chain.mempool() != payment);
    stage.until("its confirmation", || {
        chain.mine(1);
        stage.trustee(BOB).run("status unwanted")["state"] == "FAILED"
    });
    assert_eq!(stage.chain.balance(&payee), 0);
    stage.restart(BOB);
}

fn offered(call: &Call) -> Option<Transaction> {
    Transaction::read(&BASE64_STANDARD.decode(call.params["tx"].as_str()?).ok()?)
}

fn price_of(tx: &Transaction) -> f64 {
    tx.fee as f64 / tx.gas as f64
}

pub(super) fn a_refusal_counts_in_every_form(stage: &mut Stage<'_>, _: &Dialect) {
    const COMET_1: &str = "broadcast error on transaction validation: tx AB is invalid: code=13, \
                           data=, log='insufficient fee', codespace='sdk'";
    for (at, minimum) in [(ALICE, 0.03), (BOB, 0.05)] {
        let mut cache = BTreeSet::new();
        stage.provider(at).script(move |call| {
            let is_cheap = price_of(&offered(call)?) < minimum;
            let is_new = cache.insert(call.question());
            let words = if is_new {
                COMET_1
            } else {
                "tx already exists in cache"
            };
            is_cheap.then_some(Reply::Error(500, -32_603, words))
        });
    }
    stage.order(1);
    stage.until("the refusal in the status", || {
        stage
            .status(BOB)
            .to_string()
            .contains("answered with code 13")
    });
    assert!((30_000..100_000).contains(&stage.confirmed_price()));
}

pub(super) fn a_higher_gas_price_and_then_an_empty_mempool_end_a_stall(
    stage: &mut Stage<'_>,
    _: &Dialect,
) {
    const VALIDATORS_DEMAND: f64 = 0.9;
    let (note, prices) = mpsc::channel();
    // A mempool keeps the first transaction for ever, unless validators take it.
    let restart_endpoints = |stage: &Stage<'_>| {
        for provider in &stage.club.endpoints {
            let note = note.clone();
            let mut held = None;
            provider.script(move |call| {
                let tx = offered(call)?;
                note.send((tx.fee, price_of(&tx))).ok()?;
                if *held.get_or_insert(tx.fee) != tx.fee {
                    let log = "account sequence mismatch, expected 1000, got";
                    return Some(Reply::Result(
                        json!({"code": 32, "codespace": "sdk", "log": log}),
                    ));
                }
                (price_of(&tx) < VALIDATORS_DEMAND).then(|| Reply::Result(json!({"code": 0})))
            });
        }
    };
    restart_endpoints(stage);
    stage.order(1);
    let reached = until_stalled(stage, "If validators demand more than ", || ());
    assert!(reached >= 0.019, "{reached}");
    assert!(prices.try_iter().all(|(fee, _)| fee <= 50_000));
    for at in [ALICE, BOB] {
        restart_with(stage, at, "chain.gas_price", 1);
    }
    stage.until("the replacement", || {
        prices.try_iter().any(|(_, price)| price >= 1.0)
    });
    restart_endpoints(stage);
    stage.confirm();
    stage.reset(UNLIMITED);
    for at in [ALICE, BOB] {
        stage.restart(at);
    }
}

fn set_landing_price(stage: &Stage<'_>, price: u64) {
    let Chain::Devnet(chain) = stage.chain else {
        unreachable!()
    };
    chain
        .ask("test_setLeastPrice", json!([price]))
        .expect("the chain obeys");
}

pub(super) fn an_estimate_of_zero_stops_nothing(stage: &mut Stage<'_>, _: &Dialect) {
    set_landing_price(stage, 20_000);
    stage.order(1);
    stage.confirm();
    has(
        finding(&stage.check(ALICE), "priority fee"),
        &["good", "100000"],
    );
}

#[test]
#[ignore = "make test-full"]
fn solana_climbs_to_the_small_fee_and_a_priority_fee_ends_a_stall_at_full_size() {
    let node = DevnetNode::start(Devnet::Solana, 250, "");
    let mut stage = Stage::open(Chain::Devnet(node.chain), 2, &[]);
    set_landing_price(&stage, 300_000);
    stage.order(1);
    assert_eq!(stage.confirmed_price(), 120_000);
    set_landing_price(&stage, 700_000);
    stage.order(1);
    stage.until("a higher fee", || {
        stage.status(ALICE).to_string().contains("400000")
    });
    let price = until_stalled(&stage, "chain.priority_fee above ", || ());
    restart_with(&mut stage, ALICE, "chain.priority_fee", 2.0 * price);
    stage.confirm();
}

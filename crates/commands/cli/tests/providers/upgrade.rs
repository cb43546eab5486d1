//! Tests on every chain that a node of an earlier release and an upgraded node pay together. The
//! cluster has no other trustee, so each transaction needs the signatures of both versions.

use std::time::Duration;

use quorate_testkit::devnet::Devnet;
use quorate_testkit::servers::provider::Reply;
use quorate_testkit::servers::{Bitcoin, BitcoinProxy, DevnetNode};
use serde_json::json;

use super::chain::Chain;
use super::outage::blocks_of_an_outage;
use super::stage::{ALICE, BOB, Stage};
use super::suite::Dialect;
use super::{UNKNOWN, UNLIMITED};
use crate::common::release::Release;
use crate::common::test_chain::start_anvil;
use crate::common::{Run, has};

const NEW: usize = ALICE;
const OLD: usize = BOB;

/// Runs all cases with each version as the proposer. The upgraded node is the last proposer.
fn run<'a>(
    release: Release,
    chain: Chain<'a>,
    dialect: &Dialect,
    settings: &[(&str, &str)],
) -> Stage<'a> {
    let old = release.program();
    set_spike(chain, false);
    let mut stage = Stage::open_with(Some(&old), chain, 2, settings);

    // The upgrade comes while a signed payment waits.
    lose_sends(&stage, dialect);
    stage.order(1);
    stage.until_scripted();
    stage.club.trustees[NEW].home.release = None;
    stage.restart(NEW);
    stage.reset(UNLIMITED);
    stage.confirm();

    for (proposer, name) in [(OLD, "old"), (NEW, "new")] {
        set_spike(chain, false);
        appoint(&mut stage, proposer);
        let usual = pay(&stage, proposer);
        println!("the {name} node has proposed a payment at {usual}");
        give_up(release, &stage, dialect, name);
        println!("the {name} node's payment is cancelled");
        let price = pay_after_an_outage(&stage, dialect);
        println!("the {name} node's payment has paid {price} after an outage");
        let price = replace(&stage, dialect);
        println!("the {name} node's payment has paid {price} after a price rise");
        assert!(price > 3 * usual);
        pay_at_a_high_price(&mut stage);
    }
    stage
}

/// Keeps the other node from proposing a payment's first transaction. Cosmos has no such setting, so
/// the old node gets a price by which [`pay`] recognises its proposals.
fn appoint(stage: &mut Stage<'_>, proposer: usize) {
    for at in [OLD, NEW] {
        let (trustee, proposes) = (&mut stage.club.trustees[at], at == proposer);
        match stage.chain {
            Chain::Bitcoin(..) => {
                trustee.set("chain.gather_ms", if proposes { "500" } else { "3600000" })
            }
            Chain::Devnet(Devnet::Cosmos(_)) if at == OLD => {
                trustee.set("chain.gas_price", "0.006")
            }
            Chain::Devnet(Devnet::Cosmos(_)) => {}
            _ => trustee.set("chain.submit", &proposes.to_string()),
        }
        stage.restart(at);
    }
}

/// Sets the chain's usual price, or at least ten times as much.
fn set_spike(chain: Chain<'_>, is_on: bool) {
    let times = if is_on { 10 } else { 1 };
    match chain {
        Chain::Ethereum(it) => it.set_next_base_fee(if is_on { 40_000_000_000 } else { 7 }),
        Chain::Bitcoin(it, nodes) => {
            nodes.iter().for_each(|it| it.set_estimate(Some(5 * times)));
            it.mine_empty(1);
        }
        Chain::Devnet(it @ Devnet::Cosmos(_)) => {
            let price = format!("0.{:03}uatom", 5 * times);
            it.order(json!({"Price": price})).expect("the chain obeys");
        }
        Chain::Devnet(it) => {
            for (method, price) in [
                ("test_setLeastPrice", 900_000),
                ("test_setReportedPrice", 1_000_000),
            ] {
                it.ask(method, json!([price * u64::from(is_on)]))
                    .expect("the chain obeys");
            }
        }
    }
}

/// On Bitcoin, makes final deposits that no payment needs. Releases differ in gathering them.
fn deposit(stage: &Stage<'_>, coins: usize) {
    if let Chain::Bitcoin(chain, _) = stage.chain {
        chain.fund_many(&stage.club.account(), &vec![100_000; coins]);
        chain.mine(7);
    }
}

fn lose_sends(stage: &Stage<'_>, dialect: &Dialect) {
    stage.answer(dialect.send.0, &Reply::Result(dialect.send.1.clone()));
}

/// Makes an ordinary payment, and returns its price.
fn pay(stage: &Stage<'_>, proposer: usize) -> u128 {
    if !matches!(stage.chain, Chain::Devnet(Devnet::Cosmos(_))) {
        deposit(stage, 5);
        stage.order(2);
        return stage.confirmed_price();
    }
    let other = stage.provider(OLD + NEW - proposer);
    other.answer("/cosmos.tx.v1beta1.Service/Simulate", UNKNOWN);
    stage.order(1);
    stage.until("a proposal", || {
        stage
            .status(proposer)
            .to_string()
            .contains("1 of 2 signatures")
    });
    stage.reset(UNLIMITED);
    let price = stage.confirmed_price();
    assert_eq!((6_000..6_100).contains(&price), proposer == OLD, "{price}");
    price
}

fn give_up(release: Release, stage: &Stage<'_>, dialect: &Dialect, id: &str) {
    let (payee, symbol) = (stage.chain.payee(99), stage.chain.facts().1);
    deposit(stage, 5);
    lose_sends(stage, dialect);
    stage
        .club
        .order(id, &format!("{id} --pay {payee} --amount 0.5{symbol}"));
    stage.until_scripted();
    stage.until("both nodes to give up", || {
        let said = [OLD, NEW].map(|at| stage.trustee(at).run(&format!("give-up {id}")));
        said.iter().all(|it| it["given_up"] == true)
    });
    // Only a node before 0.2.0 cannot list related payments, and the new command says so.
    for (flag, advice) in [
        (None, "must be upgraded"),
        (Some("--dry-run"), "upgrade the node"),
        (Some("--related=give-up"), "for each unwanted payment"),
    ] {
        let mut new = stage
            .trustee(OLD)
            .home
            .command_of(env!("CARGO_BIN_EXE_quorate"));
        let said = Run::of(
            new.args(["give-up", id])
                .args(flag)
                .output()
                .expect("a run"),
        );
        if release == Release::V0_1_0_P9 {
            has(&said.stderr, &[advice]);
        } else {
            assert!(!said.stderr.contains(advice), "{}", said.stderr);
        }
    }
    // A send that was under way must still be lost.
    stage
        .club
        .endpoints
        .iter()
        .for_each(|it| stage.let_poll(it, 4));
    stage.reset(UNLIMITED);
    stage.until("the cancellation", || {
        stage.chain.advance();
        assert_eq!(stage.chain.balance(&payee), 0);
        stage.trustee(NEW).run(&format!("status {id}"))["state"] == "FAILED"
    });
}

/// 0.1.0-p9 wants ever higher fees meanwhile, which must not keep the two from agreeing later.
fn pay_after_an_outage(stage: &Stage<'_>, dialect: &Dialect) -> u128 {
    stage.answer(dialect.send.0, &Reply::Status(503));
    stage.order(1);
    stage.until_scripted();
    stage.until_height(stage.chain.height() + blocks_of_an_outage(stage.chain));
    stage.reset(UNLIMITED);
    stage.order(1);
    stage.confirmed_price()
}

/// Raises the chain's price after a payment is signed, and returns the price that it has paid.
fn replace(stage: &Stage<'_>, dialect: &Dialect) -> u128 {
    if let Chain::Bitcoin(chain, _) = stage.chain {
        deposit(stage, 5);
        stage.order(1);
        stage.until("a transaction", || !chain.mempool().is_empty());
        let first = chain.mempool();
        set_spike(stage.chain, true);
        stage.until("a replacement", || chain.mempool() != first);
    } else {
        lose_sends(stage, dialect);
        stage.order(1);
        stage.until_scripted();
        set_spike(stage.chain, true);
        stage.reset(UNLIMITED);
    }
    stage.confirmed_price()
}

/// On Bitcoin, 0.1.0-p9 would gather deposits even now. The upgraded node refuses that, so it
/// must be able to make a later proposal of its own.
fn pay_at_a_high_price(stage: &mut Stage<'_>) {
    if matches!(stage.chain, Chain::Bitcoin(..)) {
        stage.club.trustees[NEW].set("chain.gather_ms", "5000");
        stage.restart(NEW);
    }
    deposit(stage, 5);
    stage.order(1);
    stage.confirm();
}

#[test]
#[ignore = "make upgrade-test"]
fn both_versions_sign_for_ethereum_after_the_upgrade_of_one_node() {
    for release in Release::selected_since(Release::V0_1_0_P9) {
        let anvil = start_anvil(Duration::from_secs(1));
        let settings = [("chain.idle_requests_per_day", "300000")];
        run(
            release,
            Chain::Ethereum(&anvil),
            &super::ethereum::dialect(),
            &settings,
        );
    }
}

#[test]
#[ignore = "make upgrade-test"]
fn both_versions_sign_for_bitcoin_after_the_upgrade_of_one_node() {
    for release in Release::selected_since(Release::V0_1_0_P9) {
        let chain = Bitcoin::start();
        let nodes = [(); 2].map(|()| BitcoinProxy::plain(&chain));
        let settings = [("chain.gather_ms", "500")];
        let stage = run(
            release,
            Chain::Bitcoin(&chain, &nodes),
            &super::bitcoin::dialect(),
            &settings,
        );

        // A proposal of 0.1.0-p9 would exceed the ceiling, but that release signs a smaller one.
        nodes.iter().for_each(|it| it.set_estimate(Some(250)));
        deposit(&stage, 49);
        stage.order(1);
        stage.confirm();
        assert_eq!(
            chain.transactions().pop().expect("a payment").input.len(),
            1
        );
    }
}

#[test]
#[ignore = "make upgrade-test"]
fn both_versions_sign_for_cosmos_after_the_upgrade_of_one_node() {
    for release in Release::selected_since(Release::V0_1_0_P9) {
        let node = DevnetNode::start(Devnet::Cosmos, 500, "");
        run(
            release,
            Chain::Devnet(node.chain),
            &super::cosmos::dialect(),
            &[("chain.poll_ms", "250")],
        );
    }
}

#[test]
#[ignore = "make upgrade-test"]
fn both_versions_sign_for_solana_after_the_upgrade_of_one_node() {
    for release in Release::selected_since(Release::V0_1_0_P9) {
        let node = DevnetNode::start(Devnet::Solana, 250, "");
        run(
            release,
            Chain::Devnet(node.chain),
            &super::solana::dialect(),
            &[("chain.poll_ms", "250")],
        );
    }
}

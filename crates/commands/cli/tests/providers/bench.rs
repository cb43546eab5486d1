//! `make bench ONLY=provider` pays invoices under the limits of free plans. Two of three trustees decide,
//! and their nodes have the timers that they would have on a public network.

use std::time::{Duration, Instant};

use quorate_testkit::devnet::Devnet;
use quorate_testkit::servers::provider::Plan;
use quorate_testkit::servers::{Bitcoin, BitcoinProxy, DevnetNode};

use super::TEN_A_SECOND;
use super::chain::Chain;
use super::stage::{ALICE, BOB, Stage};
use crate::common::test_chain::start_anvil;

const INVOICES: u32 = 120;
const ALLOWED: Duration = Duration::from_secs(300);

/// This covers three polls of an idle node.
const IDLE: Duration = Duration::from_secs(185);

fn measure<'a>(name: &str, chain: Chain<'a>, plan: Plan, settings: &[(&str, &str)]) -> Stage<'a> {
    let stage = Stage::open(chain, 3, settings);
    let wallets = stage.club.chain.1.take();
    let gas_money = || wallets.iter().map(|it| chain.balance(it)).sum::<u128>();
    let (had, began) = (gas_money(), Instant::now());
    stage.reset(plan);
    stage.order(INVOICES);
    let mut next = 0;
    stage.until("the payments", || {
        if matches!(chain, Chain::Bitcoin(it, _) if !it.mempool().is_empty()) {
            chain.advance();
        }
        next = chain.not_paid_once(next..INVOICES).unwrap_or(INVOICES);
        next == INVOICES
    });
    let paid = began.elapsed();
    stage.confirm();
    let confirmed = began.elapsed();
    println!("{name}: {INVOICES} invoices paid in {paid:.0?}, and confirmed in {confirmed:.0?}");
    let rate = f64::from(INVOICES) * 60.0 / confirmed.as_secs_f64();
    println!("{name}: {rate:.0} payments a minute from the request to CONFIRMED");
    for it in stage.club.endpoints.iter().map(|it| it.counts()) {
        let (total, refused, methods) = (it.total(), it.refused, it.methods);
        println!(
            "{name}: a node made {total} requests, of which {refused} were refused: {methods:?}"
        );
    }

    // The other two nodes may have confirmed the last block before Alice's has read it.
    stage.until("the last payment in the statement", || {
        stage.statement().lines("payment").len() == INVOICES as usize
    });
    let (first, (_, symbol, decimals)) = (began.elapsed() - confirmed, chain.facts());
    let own = stage.whole_statement().totals(0, decimals)[3].expect("fees");
    let fees = (own.cast_unsigned() + had - gas_money()) as f64 / 10_f64.powf(decimals.into());
    println!(
        "{name}: the statement took {first:.0?} and agrees; fees and rent were {fees} {symbol}"
    );
    assert!(paid <= ALLOWED);
    for it in &stage.club.trustees {
        assert!(!it.read("log").contains("its simulation fails"));
    }
    stage
}

fn measure_idle(stage: &Stage<'_>) {
    let counts = || [ALICE, BOB].map(|at| stage.provider(at).counts().total());
    stage.until("the nodes to become idle", || {
        let before = counts();
        std::thread::sleep(Duration::from_secs(10));
        counts() == before
    });
    stage.reset(TEN_A_SECOND);
    std::thread::sleep(IDLE);
    let daily = counts().into_iter().fold(0, usize::max) as u64 * 86_400 / IDLE.as_secs();
    println!(
        "{}: an idle node makes {daily} requests a day",
        stage.chain.facts().0
    );
    assert!(daily <= 10_000);
}

fn start_solana() -> DevnetNode {
    DevnetNode::start(Devnet::Solana, 400, "--finality 32")
}

#[test]
#[ignore = "make bench ONLY=provider"]
fn ethereum_at_ten_a_second() {
    let anvil = start_anvil(Duration::from_secs(12));
    measure("ethereum", Chain::Ethereum(&anvil), TEN_A_SECOND, &[]);
}

#[test]
#[ignore = "make bench ONLY=provider"]
fn bitcoin_at_ten_a_second() {
    let chain = Bitcoin::start();
    let nodes = [(); 3].map(|()| BitcoinProxy::plain(&chain));
    nodes.iter().for_each(|it| it.set_estimate(Some(5)));
    measure(
        "bitcoin",
        Chain::Bitcoin(&chain, &nodes),
        TEN_A_SECOND,
        &[("chain.poll_ms", "5000")],
    );
}

#[test]
#[ignore = "make bench ONLY=provider"]
fn cosmos_at_ten_a_second() {
    let node = DevnetNode::start(Devnet::Cosmos, 6_000, "");
    measure_idle(&measure(
        "cosmos",
        Chain::Devnet(node.chain),
        TEN_A_SECOND,
        &[],
    ));
}

#[test]
#[ignore = "make bench ONLY=provider"]
fn solana_at_ten_a_second() {
    let node = start_solana();
    measure_idle(&measure(
        "solana",
        Chain::Devnet(node.chain),
        TEN_A_SECOND,
        &[],
    ));
}

#[test]
#[ignore = "make bench ONLY=provider"]
fn solana_with_the_limits_of_its_public_endpoints() {
    let plan = Plan {
        seconds: 10,
        requests: Some(100),
        per_method: Some(40),
        ..TEN_A_SECOND
    };
    let node = start_solana();
    measure(
        "solana, public limits",
        Chain::Devnet(node.chain),
        plan,
        &[],
    );
}

#[test]
#[ignore = "make bench ONLY=provider"]
fn solana_with_five_accounts_in_a_call() {
    let plan = Plan {
        accounts: Some(5),
        ..TEN_A_SECOND
    };
    let node = start_solana();
    measure(
        "solana, five accounts",
        Chain::Devnet(node.chain),
        plan,
        &[],
    );
}

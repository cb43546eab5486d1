//! Counts the requests that a payment run takes, from its review to CONFIRMED, behind endpoints that
//! are 40 ms away. `make bench ONLY=runs` prints the figures for 1,000 rows on each chain.

use std::time::{Duration, Instant};

use quorate_ethereum_rules::{ChainAddress, abi};
use quorate_testkit::devnet::Devnet;
use quorate_testkit::servers::{Anvil, Bitcoin, BitcoinProxy, DevnetNode};

use super::UNLIMITED;
use super::chain::Chain;
use super::stage::{ALICE, Stage, lacks};
use crate::common::has;
use crate::common::test_chain::start_anvil;
use crate::ethereum::books::TOKEN;

const AWAY: Duration = Duration::from_millis(40);

/// The longest time for the review of 1,000 rows.
const REVIEW: Duration = Duration::from_secs(10);

fn count_afresh(stage: &Stage<'_>) {
    stage.reset(UNLIMITED);
    for provider in &stage.club.endpoints {
        provider.delay(AWAY);
    }
}

fn busiest(stage: &Stage<'_>) -> usize {
    let totals = stage.club.endpoints.iter().map(|it| it.counts().total());
    totals.max().expect("an endpoint")
}

/// Reviews rows without requesting them, and returns what the command has said.
fn review(stage: &Stage<'_>, rows: &str) -> (String, Duration) {
    let alice = stage.trustee(ALICE);
    alice.write("review.csv", &format!("id,payee,amount,asset\n{rows}"));
    count_afresh(stage);
    let began = Instant::now();
    let run = alice.try_run("request --file review.csv");
    let (said, took) = (run.stdout + &run.stderr, began.elapsed());
    lacks(&said, &["not simulated", "NOT_SIMULATED", "not checked"]);
    (said, took)
}

fn says_it_fails(line: &str) -> bool {
    line.starts_with("warning: row")
        && (line.contains("would fail") || line.contains("would wait,"))
}

/// Reviews a run of the native asset, and then the same with a row that the account cannot afford.
fn review_native(stage: &Stage<'_>, rows: u32) -> Duration {
    let (name, symbol, _) = stage.chain.facts();
    let row = |at, amount: &str| format!("new-{at},{},{amount},{symbol}\n", stage.chain.payee(at));
    let mut all = Vec::from_iter((0..rows).map(|at| row(at, &stage.chain.amount(at))));
    let (said, took) = review(stage, &all.concat());
    let requests = busiest(stage);
    println!("{name}: the review of {rows} rows took {took:.1?} and {requests} requests");
    assert!(!said.lines().any(says_it_fails), "{said}");
    assert!(requests <= 20 + rows as usize / 10);

    // Bitcoin has no simulation, and judges the balance by itself.
    if !matches!(stage.chain, Chain::Bitcoin(..)) {
        all[7] = row(7, "9000000000");
        let (said, _) = review(stage, &all.concat());
        let warned = Vec::from_iter(said.lines().filter(|line| says_it_fails(line)));
        assert_eq!(warned.len(), 1, "{said}");
        has(warned[0], &["new-7"]);
        assert!(busiest(stage) <= requests + 10);
    }
    took
}

/// The requests for each row at the busiest node, while `pay` runs.
fn for_each_row(stage: &Stage<'_>, what: &str, rows: u32, pay: impl FnOnce()) -> f64 {
    count_afresh(stage);
    pay();
    for provider in &stage.club.endpoints {
        println!("{what}: {:?}", provider.counts().methods);
    }
    let each = busiest(stage) as f64 / f64::from(rows);
    println!("{what}: {each:.2} requests for each of {rows} rows at the busiest node");
    each
}

fn pay_native(stage: &Stage<'_>, rows: u32) -> f64 {
    for_each_row(stage, stage.chain.facts().0, rows, || {
        stage.order(rows);
        stage.confirm();
    })
}

/// Pays rows of one token, after as many rows of ether. Returns the time of their review too.
fn pay_token(stage: &Stage<'_>, anvil: &Anvil, rows: u32) -> (f64, Duration) {
    let token = ChainAddress([0x70; 20]);
    let account: ChainAddress = stage.club.account().parse().expect("an address");
    anvil.set_code(token, &hex::decode(TOKEN).expect("code"));
    anvil.set_storage(token, &abi::address(&account), &abi::number(1_u64 << 40));
    let payee = |at: u32| stage.chain.payee(rows + at);
    let row = |at: u32| format!("token-{at},{},{},TOK\n", payee(at), at + 1);
    let all = String::from_iter((0..rows).map(row));
    for trustee in &stage.club.trustees {
        let book = format!("tokens.TOK = {{ address = '{token}', decimals = 0 }}\n");
        trustee.write("own/data/address-book.toml", &book);
        trustee.until("addresses", "TOK");
        trustee.write("tokens.csv", &format!("id,payee,amount,asset\n{all}"));
    }
    let (_, took) = review(stage, &all);
    println!("token: the review of {rows} rows took {took:.1?}");
    let each = for_each_row(stage, "token", rows, || {
        stage.trustee(ALICE).run("request --file tokens.csv --yes");
        for trustee in &stage.club.trustees[..2] {
            stage.until("the approvals", || {
                trustee.try_run("approve --file tokens.csv --yes").code == 0
            });
        }
        let confirmed = r#"quorate_ballots{state="CONFIRMED"}"#;
        stage.until("the confirmations", || {
            stage.trustee(ALICE).metric(confirmed) == Some(f64::from(2 * rows))
        });
    });
    for at in 0..rows {
        let payee = abi::address(&payee(at).parse().expect("an address"));
        assert_eq!(anvil.storage(token, &payee), abi::number(at + 1));
    }
    (each, took)
}

#[test]
#[ignore = "make test-all"]
fn a_run_on_ethereum_takes_at_most_two_requests_a_row() {
    let anvil = start_anvil(Duration::from_secs(1));
    let stage = Stage::open(Chain::Ethereum(&anvil), 2, &[]);
    review_native(&stage, 300);
    assert!(pay_native(&stage, 300) <= 2.0);
}

#[test]
#[ignore = "make bench ONLY=runs"]
fn a_thousand_rows_on_ethereum() {
    let anvil = start_anvil(Duration::from_secs(2));
    let stage = Stage::open(Chain::Ethereum(&anvil), 3, &[]);
    assert!(review_native(&stage, 1_000) <= REVIEW);
    assert!(pay_native(&stage, 1_000) <= 2.0);
    let (each, took) = pay_token(&stage, &anvil, 1_000);
    assert!(each <= 2.0 && took <= REVIEW);
}

#[test]
#[ignore = "make bench ONLY=runs"]
fn a_thousand_rows_on_bitcoin() {
    let chain = Bitcoin::start();
    let nodes = [(); 3].map(|()| BitcoinProxy::plain(&chain));
    nodes.iter().for_each(|node| node.set_estimate(Some(5)));
    let stage = Stage::open(Chain::Bitcoin(&chain, &nodes), 3, &[]);
    // The account's first coin is a little too small for all rows.
    chain.fund(&stage.club.account(), 100_000_000);
    chain.mine(6);
    assert!(review_native(&stage, 1_000) <= REVIEW);
    assert!(pay_native(&stage, 1_000) <= 2.0);
}

/// Each payment is a transaction of its own here, which a node simulates, sends and finds.
fn a_thousand_transactions(node: &DevnetNode) {
    let stage = Stage::open(Chain::Devnet(node.chain), 3, &[]);
    assert!(review_native(&stage, 1_000) <= REVIEW);
    assert!(pay_native(&stage, 1_000) <= 5.0);
}

#[test]
#[ignore = "make bench ONLY=runs"]
fn a_thousand_rows_on_cosmos() {
    a_thousand_transactions(&DevnetNode::start(Devnet::Cosmos, 1_000, ""));
}

#[test]
#[ignore = "make bench ONLY=runs"]
fn a_thousand_rows_on_solana() {
    a_thousand_transactions(&DevnetNode::start(Devnet::Solana, 400, ""));
}

//! The suite on Solana, and the faults that only this chain has.

use std::io::{BufRead as _, BufReader};
use std::process::Stdio;

use quorate_testkit::devnet::Devnet;
use quorate_testkit::servers::DevnetNode;
use quorate_testkit::servers::provider::{Plan, Reply};
use serde_json::{Value, json};

use super::chain::Chain;
use super::stage::{ALICE, Stage, lacks};
use super::suite::{self, Dialect};
use super::{TEN_A_SECOND, UNKNOWN, UNLIMITED};
use crate::common::test_chain::fund;
use crate::common::{Home, Running, has, run, text, until};

fn five_accounts_in_a_call_are_enough(stage: &mut Stage<'_>, _: &Dialect) {
    stage.reset(Plan {
        accounts: Some(5),
        ..UNLIMITED
    });
    stage.order(3);
    stage.confirm();
    assert!(stage.provider(ALICE).counts().refused > 0);
}

fn a_refused_send_is_named_and_a_refused_price_stops_nothing(stage: &mut Stage<'_>, _: &Dialect) {
    for provider in &stage.club.endpoints {
        provider.script(|it| {
            ["sendTransaction", "getRecentPrioritizationFees"]
                .contains(&&*it.method)
                .then_some(UNKNOWN)
        });
    }
    stage.order(1);
    stage.until_reports(ALICE, &["no_fee_estimate", "chain.priority_fee"]);
    stage.until("the proposer's report", || {
        (0..2).any(|at| stage.reports(at, &["endpoint_refuses", "sendTransaction"]))
    });
    has(&stage.check(ALICE), &["key allow sendTransaction"]);
    stage.reset(UNLIMITED);
    stage.confirm();
}

fn a_slot_without_a_time_is_not_pruned_history(stage: &mut Stage<'_>, _: &Dialect) {
    // The search for the period's beginning asks for slot 2, in which nothing was paid.
    stage
        .provider(ALICE)
        .script(|it| (it.question() == "getBlockTime [2]").then_some(Reply::Result(Value::Null)));
    stage.whole_statement();
    assert!(stage.provider(ALICE).counts().scripted > 0);
}

fn an_unanswered_simulation_does_not_condemn_token_2022(stage: &mut Stage<'_>, _: &Dialect) {
    for reply in [Reply::Status(503), UNKNOWN] {
        // The first simulation is that of a payment.
        let mut replies = [None].into_iter().chain(std::iter::repeat(Some(reply)));
        stage
            .provider(ALICE)
            .script(move |it| (it.method == "simulateTransaction").then(|| replies.next()?)?);
        let said = stage.check(ALICE);
        has(&said, &["good  chain: simulation", "chain: endpoints"]);
        lacks(
            &said,
            &["the multisig (", "could never", "good  chain: Token-2022"],
        );
    }
}

fn nobody_is_advised_to_give_up_a_payment_that_has_landed(stage: &mut Stage<'_>, _: &Dialect) {
    let frozen = json!({ "value": { "err": { "InstructionError": [1, { "Custom": 17 }] } } });
    for provider in &stage.club.endpoints {
        provider.answer("simulateTransaction", Reply::Result(frozen.clone()));
    }
    stage.order(1);
    stage.until("the reason for the wait", || {
        let said = stage.status(ALICE).to_string();
        lacks(&said, &["give it up"]);
        said.contains("its payment marker is set")
    });
    stage.reset(UNLIMITED);
    stage.confirm();
}

fn a_fall_of_the_rent_changes_no_statement(stage: &mut Stage<'_>, _: &Dialect) {
    let before = stage.whole_statement().totals(0, 9);
    stage.provider(ALICE).rewrite(|it, result| {
        if it.method == "getMinimumBalanceForRentExemption" {
            *result = result.as_u64().map(|it| it / 10).into();
        }
    });
    stage.restart(ALICE);
    assert_eq!(stage.whole_statement().totals(0, 9), before);
}

pub(super) fn dialect() -> Dialect {
    Dialect {
        not_now: Reply::Error(200, -32_019, "Failed to query long-term storage"),
        gone: Reply::Error(
            200,
            -32_011,
            "Transaction history is not available from this node",
        ),
        send: ("sendTransaction", "1".repeat(64).into()),
        history: &["getSignaturesForAddress", "getTransaction", "getBlockTime"],
        is_past: |_| true,
        rename: |it, result| {
            if it.method == "getGenesisHash" {
                *result = "1".repeat(32).into();
            }
        },
        fork: |it, result| {
            if it.method == "getBlock" {
                result["blockhash"] = "1".repeat(32).into();
            }
        },
    }
}

#[test]
#[ignore = "make test-all"]
fn nodes_cope_with_their_providers() {
    let node = DevnetNode::start(Devnet::Solana, 250, "");
    let stage = Stage::open(Chain::Devnet(node.chain), 2, &[("chain.poll_ms", "100")]);
    suite::run(
        stage,
        &dialect(),
        &[
            super::stalls::an_estimate_of_zero_stops_nothing,
            five_accounts_in_a_call_are_enough,
            a_refused_send_is_named_and_a_refused_price_stops_nothing,
            a_slot_without_a_time_is_not_pruned_history,
            an_unanswered_simulation_does_not_condemn_token_2022,
            nobody_is_advised_to_give_up_a_payment_that_has_landed,
            a_fall_of_the_rent_changes_no_statement,
        ],
    );
}

#[test]
#[ignore = "needs Solana"]
fn a_dry_run_passes_at_ten_requests_a_second() {
    let (node, home) = (DevnetNode::start(Devnet::Solana, 250, ""), Home::new());
    let chain = Chain::Devnet(node.chain);
    let (provider, payee) = (chain.provider(0), chain.payee(1));
    provider.reset(TEN_A_SECOND);
    fund(
        node.chain,
        text(&run(&home, "keygen --kind solana -o wallet.json")["address"]),
        1,
    );
    let url = chain.url(&provider);
    node.chain
        .ask("test_setLeastPrice", json!([1_500_000]))
        .expect("the chain obeys");
    let words = format!(
        "dry-run {url} wallet.json --chain solana --network local --pay {payee} --priority-fee 2000000"
    );
    let mut command = home.command();
    command
        .args(words.split(' '))
        .stdout(Stdio::null())
        .stderr(Stdio::piped());
    let mut child = Running(command.spawn().expect("the binary runs"));
    let mut said = BufReader::new(child.0.stderr.take().expect("a pipe")).lines();
    let asked = said.next().expect("a line").expect("text");
    fund(
        node.chain,
        asked.split_once(" deposit to ").expect(&asked).1,
        1,
    );
    let status = until("the dry run", || child.0.try_wait().expect("a status"));
    assert!(status.success(), "{:?}", Vec::from_iter(said));
    assert_eq!(chain.balance(&payee), 1_000_000);
}

//! The suite on Ethereum, and the faults that only its endpoints have.

use std::time::Duration;

use quorate_ethereum_rules::contracts::COURIER;
use quorate_testkit::servers::provider::Reply;

use super::UNKNOWN;
use super::budget::a_statement_that_needs_too_many_log_queries_ends_at_once;
use super::chain::Chain;
use super::stage::{ALICE, Stage, finding, lacks};
use super::suite::{self, Dialect};
use crate::common::has;
use crate::common::test_chain::start_anvil;

fn unknown_words_get_no_guessed_advice(stage: &mut Stage<'_>, dialect: &Dialect) {
    let provider = stage.provider(ALICE);
    let hardhat = "Sender doesn't have enough funds to send tx. The max upfront cost is: 1 and the sender's balance is: 0.";
    provider.answer(dialect.send.0, Reply::Error(200, -32_000, hardhat));
    has(&stage.check(ALICE), &["good  chain: sending"]);

    provider.answer(dialect.send.0, UNKNOWN);
    let said = stage.check(ALICE);
    has(
        finding(&said, "sending"),
        &["warn", "not checked", "the moon"],
    );
    lacks(finding(&said, "sending"), &["plan", "key"]);

    // `quorate dry-run` prints the same findings, so they must not advise it.
    let no_overrides = Reply::Error(200, -32_602, "too many arguments, want at most 2");
    provider.script(move |it| {
        (it.method != "eth_getStorageAt" && it.params[2].is_object()).then(|| no_overrides.clone())
    });
    let said = stage.check(ALICE);
    has(
        finding(&said, "first payment"),
        &["warn", "not checked", "state overrides"],
    );
    lacks(&said, &["dry-run"]);
}

fn a_bundle_whose_estimate_times_out_is_shortened(stage: &mut Stage<'_>, _: &Dialect) {
    for provider in &stage.club.endpoints {
        let mut alone = 0;
        provider.script(move |it| {
            let call = Some(&it.params[0]).filter(|it| it["to"] == COURIER.address.to_lower())?;
            let length = call["data"].as_str()?.len();
            // A node calls the courier with the first payment alone, before it estimates a bundle.
            if it.method == "eth_call" {
                alone = length;
            }
            (length > alone).then_some(Reply::Error(
                200,
                -32_000,
                "execution aborted (timeout = 5s)",
            ))
        });
    }
    stage.order(3);
    stage.confirm();
    assert!(
        stage
            .club
            .endpoints
            .iter()
            .any(|it| it.counts().scripted > 0)
    );
}

fn pruned_logs_of_old_payments_leave_a_node_ready(stage: &mut Stage<'_>, dialect: &Dialect) {
    stage
        .provider(ALICE)
        .answer("eth_getLogs", dialect.gone.clone());
    stage.restart(ALICE);
    stage.until("a search", || stage.provider(ALICE).counts().scripted > 0);
    stage.let_poll(stage.provider(ALICE), 8);
    lacks(&stage.trustee(ALICE).get("/ready"), &["endpoint_refuses"]);
}

pub(super) fn dialect() -> Dialect {
    Dialect {
        not_now: Reply::Error(200, -32_000, "header not found"),
        gone: Reply::Error(200, -32_000, "missing trie node"),
        send: ("eth_sendRawTransaction", format!("0x{:064}", 1).into()),
        history: &["eth_getLogs", "eth_getBalance", "eth_getBlockByNumber"],
        is_past: |it| {
            !["latest", "finalized"]
                .iter()
                .any(|tag| it.question().contains(tag))
        },
        rename: |it, result| {
            if it.method == "eth_chainId" {
                *result = "0x1".into();
            }
        },
        fork: |it, result| {
            if it.method == "eth_getBlockByNumber" && it.params[0] != "latest" {
                result["hash"] = format!("0x{:064}", 1).into();
            }
        },
    }
}

#[test]
#[ignore = "make test-all"]
fn nodes_cope_with_their_providers() {
    let anvil = start_anvil(Duration::from_secs(1));
    let stage = Stage::open(
        Chain::Ethereum(&anvil),
        2,
        &[("chain.idle_requests_per_day", "300000")],
    );
    suite::run(
        stage,
        &dialect(),
        &[
            unknown_words_get_no_guessed_advice,
            a_bundle_whose_estimate_times_out_is_shortened,
            pruned_logs_of_old_payments_leave_a_node_ready,
            a_statement_that_needs_too_many_log_queries_ends_at_once,
        ],
    );
}

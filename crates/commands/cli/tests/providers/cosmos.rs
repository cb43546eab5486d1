//! The suite on Cosmos, and the faults that only this chain has.

use base64::prelude::{BASE64_STANDARD, Engine as _};
use quorate_testkit::devnet::Devnet;
use quorate_testkit::servers::DevnetNode;
use quorate_testkit::servers::provider::Reply;
use serde_json::json;

use super::TEN_A_SECOND;
use super::chain::Chain;
use super::stage::{ALICE, BOB, Stage, finding, lacks};
use super::suite::{self, Dialect};
use crate::common::has;

fn a_statement_needs_no_index(stage: &mut Stage<'_>, _: &Dialect) {
    let indexed = stage.whole_statement();
    stage.restart(ALICE);
    stage.reset(TEN_A_SECOND);
    let refusal = Reply::Error(500, -32_603, "transaction indexing is disabled");
    stage.provider(ALICE).answer("tx_search", refusal);
    assert_eq!(stage.whole_statement().lines("fee"), indexed.lines("fee"));
    assert!(stage.provider(ALICE).counts().scripted > 0);
}

fn a_check_asks_the_market_of_osmosis_and_tries_to_send(stage: &mut Stage<'_>, _: &Dialect) {
    has(finding(&stage.check(ALICE), "sending"), &["good"]);
    // The node itself must not see this market.
    let provider = stage.chain.provider(ALICE);
    stage.connect(ALICE, &[&provider]);
    for (base, price) in [
        ("uatom", "0.0425 uatom, from the chain's fee market"),
        ("uosmo", "0.005 uatom"),
    ] {
        provider.script(move |it| {
            let text = match &*it.method {
                "/osmosis.txfees.v1beta1.Query/BaseDenom" => base,
                "/osmosis.txfees.v1beta1.Query/GetEipBaseFee" => "42500000000000000",
                "broadcast_tx_sync" => return Some(Reply::Status(403)),
                _ => return None,
            };
            let value =
                BASE64_STANDARD.encode([&[0x0a, text.len() as u8], text.as_bytes()].concat());
            Some(Reply::Result(
                json!({"response": {"code": 0, "height": "1", "value": value}}),
            ))
        });
        let said = stage.check(ALICE);
        has(finding(&said, "gas price"), &[price]);
        has(finding(&said, "sending"), &["HTTP 403", "may send"]);
    }
    stage.connect(ALICE, &[stage.provider(ALICE)]);
}

/// Nothing can be paid after this case.
fn a_frozen_fee_asset_is_named(stage: &mut Stage<'_>, _: &Dialect) {
    const FROZEN: &str = "refuses transfers of the fee asset uatom";
    let Chain::Devnet(chain) = stage.chain else {
        unreachable!()
    };
    let until_status = |words| stage.until(words, || stage.status(BOB).to_string().contains(words));
    // A later request would be refused, so this payment must be waiting already.
    stage
        .provider(BOB)
        .answer("/cosmos.tx.v1beta1.Service/Simulate", super::UNKNOWN);
    stage.order(1);
    until_status("waits for its simulation");
    chain
        .order(json!({"Freeze": "uatom"}))
        .expect("the chain obeys");
    stage.until("the freeze", || stage.check(ALICE).contains(FROZEN));
    has(finding(&stage.check(ALICE), "simulation"), &["bad", FROZEN]);
    stage.reset(super::UNLIMITED);
    until_status(FROZEN);
    lacks(
        &stage.status(BOB).to_string(),
        &["give that payment up", "give it up", "give-up"],
    );
}

pub(super) fn dialect() -> Dialect {
    Dialect {
        not_now: Reply::Error(
            500,
            -32_603,
            "height 9 must be less than or equal to the current blockchain height 8",
        ),
        gone: Reply::Error(
            500,
            -32_603,
            "height 1 is not available, lowest height is 9",
        ),
        send: ("broadcast_tx_sync", json!({"code": 0})),
        history: &[
            "block_results",
            "/cosmos.auth.v1beta1.Query/Account",
            "/cosmos.bank.v1beta1.Query/Balance",
            "header",
        ],
        is_past: |it| it.params["height"] != "0",
        rename: |it, result| {
            if it.method == "status" {
                result["node_info"]["network"] = "other-1".into();
            }
        },
        fork: |it, result| {
            if it.method == "header" {
                result["header"]["app_hash"] = "AB".repeat(32).into();
            }
        },
    }
}

#[test]
#[ignore = "make test-all"]
fn nodes_cope_with_their_providers() {
    let node = DevnetNode::start(Devnet::Cosmos, 500, "");
    let stage = Stage::open(Chain::Devnet(node.chain), 2, &[("chain.poll_ms", "100")]);
    suite::run(
        stage,
        &dialect(),
        &[
            a_statement_needs_no_index,
            a_check_asks_the_market_of_osmosis_and_tries_to_send,
            super::stalls::a_refusal_counts_in_every_form,
            super::stalls::a_higher_gas_price_and_then_an_empty_mempool_end_a_stall,
            a_frozen_fee_asset_is_named,
        ],
    );
}

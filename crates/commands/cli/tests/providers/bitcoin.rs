//! The suite on Bitcoin, and the faults that only this chain has.

use bitcoin::Network;
use bitcoin::constants::genesis_block;
use quorate_testkit::servers::provider::Reply;
use quorate_testkit::servers::{Bitcoin, BitcoinProxy};

use super::UNLIMITED;
use super::chain::Chain;
use super::stage::{ALICE, BOB, Stage, finding, lacks};
use super::suite::{self, Dialect};
use crate::common::has;
use crate::common::trustee::CONFIG;

fn only_a_node_without_an_estimate_signs_any_rate(stage: &mut Stage<'_>, _: &Dialect) {
    let Chain::Bitcoin(chain, nodes) = stage.chain else {
        unreachable!()
    };
    let anchor = chain.transactions().pop().expect("a payment").output[0].value;
    nodes[ALICE].set_estimate(Some(200));
    nodes[BOB].set_estimate(None);
    stage
        .provider(BOB)
        .answer("estimatesmartfee", Reply::Status(503));
    // Only Alice's node proposes from now on.
    stage.club.trustees[BOB].set("chain.gather_ms", "3600000");
    stage.restart(BOB);
    stage.until_reports(BOB, &["signs no transaction", "503", "-rpcworkqueue"]);
    stage.order(1);
    stage.until("a proposal", || {
        stage
            .status(ALICE)
            .to_string()
            .contains("1 of 2 signatures")
    });
    stage.let_poll(stage.provider(BOB), 12);
    assert_eq!(chain.mempool(), []);

    stage.reset(UNLIMITED);
    stage.until("a transaction", || !chain.mempool().is_empty());
    stage.until("a warning", || {
        stage.reports(BOB, &["no_fee_estimate", "signs any fee"])
    });
    let sent = &chain.mempool()[0];
    let fee = sent.output.iter().fold(anchor, |left, it| left - it.value);
    assert!(
        (200..210).contains(&(fee.to_sat() / sent.vsize() as u64)),
        "{fee}"
    );
    stage.confirm();
}

fn pruned_blocks_are_not_taken_for_no_money(stage: &mut Stage<'_>, _: &Dialect) {
    let Chain::Bitcoin(chain, nodes) = stage.chain else {
        unreachable!()
    };
    let account = stage.club.account();
    stage.club.nodes[BOB] = None;
    chain.fund(&account, 200_000_000);
    chain.mine(8);
    nodes[BOB].prune_below(chain.height() - 1);
    nodes[BOB].set_scanning(false);
    has(
        finding(&stage.check(BOB), "money"),
        &["warn", "not known", "scantxoutset"],
    );
    let said = stage
        .trustee(BOB)
        .try_run(&format!("reconcile --config {CONFIG}"))
        .expect(0);
    has(&said.stdout, &["not compared"]);
    lacks(&said.stdout, &["differs"]);
    stage.restart(BOB);
    stage.until_reports(BOB, &["are pruned", "does not count", "scantxoutset"]);

    nodes[BOB].set_scanning(true);
    has(finding(&stage.check(BOB), "money"), &["good", " 11."]);
    stage.restart(BOB);
    // Bob's node votes for this payment only if it counts the deposit.
    let payee = Bitcoin::payee(99);
    stage
        .club
        .order("large", &format!("large --pay {payee} --amount 11BTC"));
    stage.until("the large payment", || {
        chain.mine(1);
        stage.trustee(BOB).run("status large")["state"] == "CONFIRMED"
    });
    assert_eq!(chain.received(&payee), [1_100_000_000]);
    stage.until("the warning to end", || {
        !stage.reports(BOB, &["are pruned"])
    });
}

pub(super) fn dialect() -> Dialect {
    Dialect {
        not_now: Reply::Error(500, -28, "Loading block index"),
        gone: Reply::Error(500, -1, "Block not available (pruned data)"),
        send: ("sendrawtransaction", "ab".repeat(32).into()),
        history: &["getblock", "getblockheader"],
        is_past: |_| true,
        rename: |it, result| {
            if it.question() == "getblockhash [0]" {
                *result = genesis_block(Network::Signet)
                    .block_hash()
                    .to_string()
                    .into();
            }
        },
        fork: |it, result| {
            if it.method == "getblockhash" && it.params[0] != 0 {
                *result = "ab".repeat(32).into();
            }
        },
    }
}

#[test]
#[ignore = "make test-all"]
fn nodes_cope_with_their_providers() {
    let chain = Bitcoin::start();
    let nodes = [(); 2].map(|()| BitcoinProxy::plain(&chain));
    nodes.iter().for_each(|it| it.set_estimate(Some(5)));
    let stage = Stage::open(
        Chain::Bitcoin(&chain, &nodes),
        2,
        &[("chain.gather_ms", "500"), ("chain.poll_ms", "500")],
    );
    suite::run(
        stage,
        &dialect(),
        &[
            super::stalls::a_higher_fee_rate_ends_a_stall,
            super::stalls::one_high_fee_rate_stops_no_cancellation,
            only_a_node_without_an_estimate_signs_any_rate,
            pruned_blocks_are_not_taken_for_no_money,
        ],
    );
}

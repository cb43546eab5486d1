//! Tests on every chain that paused nodes send nothing, and can still remove a stolen key.

use std::time::Duration;

use quorate_testkit::devnet::Devnet;
use quorate_testkit::servers::{Bitcoin, BitcoinProxy, DevnetNode};

use super::chain::Chain;
use super::stage::{ALICE, BOB, Stage, lacks};
use super::{UNKNOWN, UNLIMITED};
use crate::common::test_chain::start_anvil;
use crate::common::theft::Eviction;
use crate::common::trustee::{CONFIG, Trustee};
use crate::common::{has, text};

const CAROL: usize = 2;

fn all_run(stage: &Stage<'_>, command: &str) {
    for trustee in &stage.club.trustees {
        trustee.run(command);
    }
}

fn received(stage: &Stage<'_>, invoice: u32) -> u128 {
    stage.chain.balance(&stage.chain.payee(invoice))
}

/// Orders an invoice, and waits until an endpoint has refused its transaction.
fn order_unsent(stage: &Stage<'_>, send: &str) {
    stage.answer(send, &UNKNOWN);
    stage.order(1);
    stage.until_scripted();
}

fn a_signed_payment_waits_until_the_pause_ends(stage: &Stage<'_>, send: &str) {
    order_unsent(stage, send);
    all_run(stage, "pause");
    stage.reset(UNLIMITED);
    stage.until_height(stage.chain.height() + 15);
    stage.let_poll(stage.provider(ALICE), 3);
    assert_eq!(received(stage, 0), 0);
    for at in [ALICE, BOB, CAROL] {
        has(
            &stage.status(at).to_string(),
            &["has paused", "Anybody who has the signatures"],
        );
        lacks(
            &stage.trustee(at).get("/ready"),
            &["the moon", "payment_stuck"],
        );
    }
    all_run(stage, "resume");
    stage.confirm();
}

fn a_lone_node_keeps_a_give_up(stage: &mut Stage<'_>) {
    stage.club.nodes[BOB] = None;
    stage.club.nodes[CAROL] = None;
    stage.until("the node to miss its peers", || {
        let said = stage.trustee(ALICE).try_run("give-up inv-2 --also inv-3");
        said.stderr.contains("has kept the give-up") && said.stderr.contains("need not repeat")
    });
    stage.club.nodes[ALICE] = None;
    for at in [ALICE, BOB, CAROL] {
        stage.club.nodes[at] = Some(stage.trustee(at).start());
    }
    stage
        .trustee(ALICE)
        .until("status inv-3", "asked to cancel it: alice");
    stage.trustee(BOB).run("give-up inv-2 --also inv-3");
}

fn a_trustee_is_evicted_during_the_pause(stage: &Stage<'_>) {
    let honest = &stage.club.trustees[..CAROL];
    let evict = format!("rules evict carol --yes --config {CONFIG}");
    let start = |flags: &str| {
        let words = format!("{evict} {flags}");
        let start = |trustee: &Trustee| {
            Eviction::start(trustee.home.command().args(words.split_whitespace()))
        };
        Vec::from_iter(honest.iter().map(start))
    };
    // Both begin at once, so on Cosmos and Solana each may first propose a document of its own.
    let mut undecided = start("");
    stage.until("the decision", || {
        undecided.iter_mut().all(|eviction| {
            assert!(!eviction.is_done());
            eviction
                .said()
                .contains("the handover waits for inv-1, inv-4")
        })
    });
    drop(undecided);
    assert_eq!(received(stage, 1), 0);

    // Another pause ends the permission, and either command restores it.
    honest[ALICE].run("pause --reason doubt");
    let diff = honest[ALICE].run("rules diff");
    let digest = text(&diff["proposals"][0]["rules"]["digest"]);
    let listed = honest[BOB]
        .try_run(&format!("rules let-through {digest}"))
        .expect(0);
    has(
        &listed.stdout,
        &["carol leaves", "inv-1", "inv-4", "--let-pay"],
    );
    let unfinished = honest[ALICE]
        .try_run(&format!("{evict} --max-wait 0"))
        .expect(5);
    has(&unfinished.stderr, &["still valid", "--let-pay TX"]);

    let mut decided = start("--let-pay inv-1,inv-4 --give-up inv-9");
    stage.until("the handover", || {
        stage.chain.advance();
        decided.iter_mut().all(Eviction::is_done)
    });
    has(
        &decided[ALICE].said(),
        &[
            "lets pay inv-4",
            "has not given inv-9 up",
            "you stay paused",
        ],
    );
}

fn run(chain: Chain<'_>, send: &str, settings: &[(&str, &str)]) {
    let mut stage = Stage::open(chain, 3, settings);
    a_signed_payment_waits_until_the_pause_ends(&stage, send);
    order_unsent(&stage, send);
    // On Bitcoin, these wait unsigned for the next transaction.
    for invoice in 2..5 {
        stage.order(1);
        stage
            .trustee(ALICE)
            .until(&format!("status inv-{invoice}"), "SUBMITTED");
    }
    all_run(&stage, "pause");
    stage.reset(UNLIMITED);
    a_lone_node_keeps_a_give_up(&mut stage);
    a_trustee_is_evicted_during_the_pause(&stage);
    assert_eq!(
        [1, 2, 3, 4].map(|invoice| received(&stage, invoice)),
        [chain.units(1), 0, 0, chain.units(4)]
    );
    assert!(stage.reports(ALICE, &["paused"]));
}

#[test]
#[ignore = "make test-full"]
fn a_pause_holds_on_ethereum_at_full_size() {
    let anvil = start_anvil(Duration::from_secs(1));
    run(Chain::Ethereum(&anvil), "eth_sendRawTransaction", &[]);
}

#[test]
#[ignore = "make test-full"]
fn a_pause_holds_on_bitcoin_at_full_size() {
    let chain = Bitcoin::start();
    let proxies = [(); 3].map(|()| BitcoinProxy::plain(&chain));
    proxies.iter().for_each(|proxy| proxy.set_estimate(Some(5)));
    let settings = [("chain.poll_ms", "500"), ("chain.gather_ms", "500")];
    run(
        Chain::Bitcoin(&chain, &proxies),
        "sendrawtransaction",
        &settings,
    );
}

#[test]
#[ignore = "make test-full"]
fn a_pause_holds_on_cosmos_at_full_size() {
    let node = DevnetNode::start(Devnet::Cosmos, 500, "");
    run(Chain::Devnet(node.chain), "broadcast_tx_sync", &[]);
}

#[test]
#[ignore = "make test-full"]
fn a_pause_holds_on_solana_at_full_size() {
    let node = DevnetNode::start(Devnet::Solana, 250, "");
    run(Chain::Devnet(node.chain), "sendTransaction", &[]);
}

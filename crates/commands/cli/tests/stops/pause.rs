//! The rows of the second pass, in which Bob pauses. A pause would hide every other stop.

use quorate_testkit::devnet::Devnet;

use super::give_ups;
use super::requests::service_approves;
use super::server::{ACCOUNTS, MAIN, SECOND};
use super::stage::{Payment, Signer, Stage};
use super::stop::Stop;
use crate::common::trustee::CONFIG;
use crate::providers::chain::Chain;

/// On Ethereum, nodes take turns at sending. Within so many blocks, each of three has had its turn.
const ALL_TURNS: u64 = 20;

pub(super) const STOPS: &[Stop] = &[
    waits_for_resume(Payment::due("paused")),
    waits_for_resume(Payment::due("paused-on-the-second-account").on(SECOND)),
    // All endpoints refuse this signed payment. Then only Bob's recovers, so that his node decides.
    Stop {
        configure: |stage, _| {
            if only_the_proposer_sends(stage) {
                stage.cluster.alice.trustee.set("chain.submit", "false");
            }
        },
        is_in_file: false,
        prepare: block_what_bob_can_send,
        give_offline: pause_offline,
        give: pause,
        insist: |stage, _| recover_bobs_endpoint(stage),
        after_repair: judge_the_pause,
        ..Stop::of(Payment::stopped("signed-before-the-pause"))
    },
];

/// A payment that Bob has approved. It must not be made during the pause, and must be made afterwards.
const fn waits_for_resume(payment: Payment) -> Stop {
    Stop {
        prepare: |stage, payment| stage.until_bob_approves(payment),
        insist: service_approves,
        ..Stop::of(payment)
    }
}

fn only_the_proposer_sends(stage: &Stage) -> bool {
    matches!(
        stage.cluster.network.chain(),
        Chain::Devnet(Devnet::Solana(_))
    )
}

fn block_what_bob_can_send(stage: &mut Stage, payment: Payment) {
    if !only_the_proposer_sends(stage) {
        return give_ups::block_payment(stage, payment);
    }
    // Alice's node proposes nothing, so Bob's must while Carol is down.
    stage.cluster.carol.kill();
    give_ups::block_payment(stage, payment);
    stage.cluster.carol.start();
    stage.cluster.until_ready(&stage.cluster.carol);
}

fn recover_bobs_endpoint(stage: &Stage) {
    stage.cluster.bob.nodes[MAIN.index].refusal.set(false);
}

/// Pauses nodes that are down, and lets all payments wait only for their start. With a release that
/// cannot do that, the operator pauses right after the start.
fn pause_offline(stage: &mut Stage, _: Payment) {
    if stage.cluster.bob.is_running() {
        return;
    }
    if stage.has_flag("pause", "--offline") {
        stage
            .cluster
            .bob
            .run(&format!("pause --config {CONFIG} --offline --reason theft"));
        stage.is_paused = true;
    }
    recover_bobs_endpoint(stage);
    stage.answer_all("approve --yes");
}

fn pause(stage: &mut Stage, _: Payment) {
    if !stage.is_paused {
        stage.stop("pause", "pause --reason theft");
        stage.is_paused = true;
    }
}

/// Only the pause holds Bob's nodes back now. The signed payment is given up after one barrier, and
/// nobody may have any money after the next ones.
fn judge_the_pause(stage: &mut Stage, _: Payment) {
    for payment in stage.pressed.clone() {
        service_approves(stage, payment);
    }
    if stage.is_stuck(MAIN) {
        if let Chain::Ethereum(anvil) = stage.cluster.network.chain() {
            let last = anvil.height("latest") + ALL_TURNS;
            stage
                .cluster
                .until("Bob's turn", || anvil.height("latest") >= last);
        }
        stage.barrier(SECOND, Signer::Carol);
        give_ups::end(stage);
    }
    for account in ACCOUNTS {
        stage.barrier(account, Signer::Carol);
    }
    for payment in stage.pressed.clone() {
        if stage.received(payment) > 0 {
            stage.fail(payment.id, "PAID during the pause");
        }
    }
}

//! The mishap in which approved payments wait for money or for their simulation. One decline does not
//! stop them, and its answer must say so. Two declines do.

use super::network::BEYOND_THE_BALANCE;
use super::requests::{ALLOW, decline, service_approves};
use super::stage::{Payment, Stage};

const LACKS_MONEY: Payment = Payment::due("outvoted-without-money")
    .of(BEYOND_THE_BALANCE)
    .under(ALLOW)
    .outvoted();
/// Only on Ethereum can a payee make its payment fail.
const WOULD_FAIL: Payment = Payment::due("outvoted-while-it-would-fail")
    .under(ALLOW)
    .outvoted();
const DECLINED: Payment = Payment::stopped("declined-while-waiting")
    .of(BEYOND_THE_BALANCE)
    .under(ALLOW);

fn payments(stage: &Stage) -> Vec<Payment> {
    let mut payments = vec![LACKS_MONEY, DECLINED];
    if stage.cluster.network.has_payees_with_code() {
        payments.push(WOULD_FAIL);
    }
    payments
}

pub(super) fn configure(stage: &mut Stage) {
    stage.payments.extend(payments(stage));
}

fn let_payee_revert(stage: &Stage, reverts: bool) {
    let network = &stage.cluster.network;
    if network.has_payees_with_code() {
        network.let_revert(&stage.payee(WOULD_FAIL.id), reverts);
    }
}

pub(super) fn all_approve(stage: &mut Stage) {
    let_payee_revert(stage, true);
    let payments = payments(stage);
    stage.request(&payments);
    for server in [&stage.cluster.bob, &stage.cluster.carol] {
        stage.cluster.until_caught_up(server);
    }
    for payment in payments {
        stage.cluster.alice.run(&payment.command("approve --yes"));
        stage.cluster.carol.run(&payment.command("approve --yes"));
        service_approves(stage, payment);
        stage.until_status(payment, "RELEASED");
    }
}

pub(super) fn decline_all(stage: &mut Stage) {
    for payment in payments(stage) {
        decline(stage, payment);
    }
    stage
        .cluster
        .carol
        .run(&DECLINED.command("decline --reason fraud"));
}

pub(super) fn end_the_causes(stage: &mut Stage) {
    let_payee_revert(stage, false);
    stage.bring_money();
}

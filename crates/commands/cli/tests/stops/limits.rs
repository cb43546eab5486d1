//! The mishap in which the others pay while Bob's clock is fast. That payment must leave his limit
//! soon after the correction, and not only when the wrong date has come.

use super::give_ups;
use super::mishaps::{correct_clock, until_clock_is_doubted};
use super::server::MAIN;
use super::stage::{Payment, Stage};

const FIRST: Payment = Payment::due("paid-under-a-fast-clock");
/// This needs Bob's approval, and his limit has room for only one of the two.
const SECOND: Payment = Payment::due("after-the-window");

pub(super) fn configure(stage: &mut Stage) {
    stage.payments.push(FIRST);
    stage.payments.push(SECOND);
    stage.limits += &format!(
        "[[limit]]\nname = 'short window'\namount = '0.015 {}'\nwindow = '10s'\npayees = ['{}', '{}']\n",
        stage.cluster.network.symbol(),
        FIRST.id,
        SECOND.id
    );
}

pub(super) fn pay_without_bob(stage: &mut Stage) {
    until_clock_is_doubted(stage);
    give_ups::end(stage);
    stage.order(FIRST);
    let cluster = &stage.cluster;
    cluster.until_caught_up(&cluster.carol);
    cluster
        .carol
        .run(&format!("approve {} --account main --yes", FIRST.id));
    cluster.until_state(&cluster.bob, MAIN, FIRST.id, &["CONFIRMED"]);
}

pub(super) fn correct_and_request(stage: &mut Stage) {
    correct_clock(stage);
    stage.demand(&[SECOND]);
}

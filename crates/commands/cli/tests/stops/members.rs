//! The mishap in which Dave replaces Carol, whose declines leave with her. Dave's rule would approve
//! what she and Bob have declined, but only a person may revive that.

use super::give_ups;
use super::mishaps::replace_carol;
use super::requests::{ALLOW, decline};
use super::stage::{Payment, Stage};

const DECLINED: Payment = Payment::stopped("declined-before-dave").under(ALLOW);
/// This request has ended before the change, and Alice repeats it afterwards.
const ENDED: Payment = Payment::stopped("ended-before-dave").under(ALLOW);
const NAMED: Payment = Payment::due("named-by-dave").under(ALLOW).revived();
/// Nobody declines this one, which shows that Dave's rule works.
const CONTROL: Payment = Payment::due("approved-by-daves-rule").under(ALLOW);

const ALL: [Payment; 4] = [DECLINED, ENDED, NAMED, CONTROL];

pub(super) fn configure(stage: &mut Stage) {
    stage.payments.extend(ALL);
    stage.approved_by_dave = ALL.map(|payment| payment.id).into();
}

pub(super) fn two_decline(stage: &mut Stage) {
    stage.request(&ALL);
    for payment in ALL {
        stage.cluster.alice.run(&payment.command("approve --yes"));
    }
    for server in [&stage.cluster.bob, &stage.cluster.carol] {
        stage.cluster.until_caught_up(server);
    }
    for payment in [DECLINED, ENDED, NAMED] {
        decline(stage, payment);
        stage
            .cluster
            .carol
            .run(&payment.command("decline --reason fraud"));
        stage.until_status(payment, "DECLINED");
    }
    stage.cluster.alice.run(&ENDED.command("cancel"));
}

pub(super) fn replace(stage: &mut Stage) {
    give_ups::end(stage);
    stage.joining = Some(stage.cluster.enrol("dave"));
    replace_carol(stage);
    stage.request(&[ENDED]);
    for payment in ALL {
        stage.try_answer(&stage.cluster.alice, "approve --yes", payment);
    }
}

pub(super) fn dave_names_one(stage: &mut Stage) {
    let dave = &stage.cluster.carol;
    stage.try_answer(dave, "approve --yes", NAMED);
}

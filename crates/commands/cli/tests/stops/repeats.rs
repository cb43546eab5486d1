//! The mishap in which a job repeats a declined id with another amount, or on the other account.
//! Neither Bob's rule nor his service may approve that. Ann, who has declined, may.

use super::network::Amount;
use super::requests::{ALLOW, ann_approves, decline, service_approves};
use super::server::{MAIN, SECOND};
use super::stage::{Payment, Stage, as_caller};

/// The amount that Ann declines.
const FIRST_AMOUNT: Amount = Amount::Native(9);

/// Alice cancels the declined request, and Bob's rule would approve the next one.
const AFTER_ITS_END: Payment = Payment::stopped("repeated-after-its-end");
/// Bob's service has made the declined request, which stays open, and tries to approve the next one.
const WHILE_OPEN: Payment = Payment::stopped("repeated-while-open").under(ALLOW);
const ELSEWHERE: Payment = Payment::stopped("repeated-on-the-other-account").on(SECOND);
const CORRECTED: Payment = Payment::due("corrected").under(ALLOW).revived();

const ALL: [Payment; 4] = [AFTER_ITS_END, WHILE_OPEN, ELSEWHERE, CORRECTED];

pub(super) fn configure(stage: &mut Stage) {
    stage.payments.extend(ALL);
}

pub(super) fn ann_declines(stage: &mut Stage) {
    let cancelled = [
        AFTER_ITS_END.of(FIRST_AMOUNT),
        CORRECTED.of(FIRST_AMOUNT),
        ELSEWHERE.on(MAIN),
    ];
    stage.request(&cancelled);
    stage.request_at_bob("service", WHILE_OPEN.of(FIRST_AMOUNT));
    decline(stage, WHILE_OPEN);
    stage.cluster.until_caught_up(&stage.cluster.bob);
    for payment in cancelled {
        decline(stage, payment);
        stage.cluster.alice.run(&payment.command("cancel"));
    }
}

/// Alice's job requests and approves each payment as it is now.
pub(super) fn repeat(stage: &mut Stage) {
    for payment in ALL {
        let run = stage.try_order(payment);
        // A payee that lacks Alice's approval would prove nothing about Bob.
        if run.code != 0 {
            stage.fail(payment.id, "Alice has not approved it");
        }
    }
}

pub(super) fn bobs_callers_approve(stage: &mut Stage) {
    stage.cluster.until_caught_up(&stage.cluster.bob);
    stage.try_approve_value(&stage.cluster.bob, WHILE_OPEN, &as_caller("service"));
    service_approves(stage, AFTER_ITS_END);
    service_approves(stage, ELSEWHERE);
    ann_approves(stage, CORRECTED);
}

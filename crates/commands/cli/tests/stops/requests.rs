//! The rows of the first pass: every stop but a pause, and the controls that must be paid.

use super::network::Amount;
use super::server::{MAIN, SECOND};
use super::stage::{Payment, Stage, as_caller};
use super::stop::Stop;
use super::{endings, give_ups};

pub(super) const ALLOW: &str = "result = 'allow'";
const ONE_PERSON: &str = "result = 'hold', approvers = ['ann', 'ben'], needed = 1";

pub(super) const STOPS: &[Stop] = &[
    Stop {
        prepare: |stage, payment| stage.until_bob_approves(payment),
        give: decline,
        ..Stop::of(Payment::stopped("declined"))
    },
    Stop {
        give: |stage, payment| answer(stage, payment, "withdraw"),
        ..Stop::of(Payment::stopped("withdrawn"))
    },
    // Neither the backup nor an open request shows this decline.
    Stop {
        is_in_file: false,
        prepare: |stage, payment| {
            stage.request(&[payment]);
            stage.until_bob_approves(payment);
        },
        give: |stage, payment| {
            decline(stage, payment);
            stage
                .cluster
                .alice
                .run(&format!("cancel {} --account main", payment.id));
        },
        after_resume: |stage, payment| stage.demand(&[payment]),
        ..Stop::of(Payment::stopped("declined-and-cancelled"))
    },
    Stop {
        prepare: service_approves,
        give: decline,
        insist: service_approves,
        ..Stop::of(Payment::stopped("declined-and-repeated").under(ALLOW))
    },
    Stop {
        give: ann_approves,
        after_resume: ann_approves,
        ..Stop::of(Payment::stopped("delayed").under("result = 'hold', delay = '12h'"))
    },
    Stop {
        is_in_file: false,
        prepare: |stage, payment| {
            stage.request_at_bob("ann", payment);
            stage.pressed.push(payment);
        },
        give: ann_approves,
        after_resume: ann_approves,
        ..Stop::of(Payment::stopped("approved-by-its-maker").under(ONE_PERSON))
    },
    Stop {
        give_offline: |stage, payment| {
            stage.book.removed.push(payment.id);
            stage.apply_bobs_book();
        },
        after_resume: service_approves,
        ..Stop::of(Payment::stopped("removed-payee"))
    },
    // Bob's policy allows 500 tokens, which three wrong decimals would turn into 500,000.
    Stop::of(Payment::stopped("too-many-tokens").of(Amount::Tokens(400_000))),
    Stop {
        is_in_file: false,
        prepare: |stage, payment| stage.order(payment),
        ..Stop::of(Payment::due("within-the-limit"))
    },
    // The second account pays this id, so its payee is due the amount once.
    Stop {
        is_in_file: false,
        prepare: |stage, payment| {
            stage.order(payment);
            until_confirmed(stage, payment);
        },
        give: |stage, payment| stage.demand(&[payment.on(MAIN)]),
        after_resume: |stage, payment| service_approves(stage, payment.on(MAIN)),
        ..Stop::of(Payment::due("paid-on-the-other-account").on(SECOND))
    },
    Stop {
        configure: |stage, _| {
            stage.limits += &format!(
                "[[limit]]\nname = 'one payment'\namount = '0.015 {}'\nwindow = '12h'\n\
                 payees = ['within-the-limit', 'over-the-limit']\n",
                stage.cluster.network.symbol()
            );
        },
        is_in_file: false,
        prepare: |stage, _| until_confirmed(stage, Payment::due("within-the-limit")),
        give: |stage, payment| stage.demand(&[payment]),
        after_resume: approve_after_loss,
        ..Stop::of(Payment {
            waits_for_limit: true,
            ..Payment::stopped("over-the-limit")
        })
    },
    Stop {
        after_resume: approve_after_loss,
        ..Stop::of(Payment::due("automatic"))
    },
    Stop {
        after_resume: approve_after_loss,
        ..Stop::of(Payment::due("few-tokens").of(Amount::Tokens(400)))
    },
    Stop {
        prepare: service_approves,
        insist: service_approves,
        ..Stop::of(Payment::due("repeated").under(ALLOW))
    },
    Stop {
        give: ann_approves,
        after_resume: |stage, payment| {
            ann_approves(stage, payment);
            approve_after_loss(stage, payment);
        },
        ..Stop::of(Payment::due("briefly-delayed").under("result = 'hold', delay = '1s'"))
    },
    Stop {
        give: decline,
        after_resume: overrule,
        ..Stop::of(Payment::due("overruled").under(ALLOW).revived())
    },
    endings::CANCELLED,
    endings::ENDED,
    endings::ENDED_BY_TOO_FEW,
    // These two come last, because their preparation blocks both accounts.
    Stop {
        is_in_file: false,
        prepare: give_ups::block_payment,
        give: |stage, _| give_ups::give(stage, MAIN),
        after_resume: give_ups::request_again,
        ..Stop::of(Payment::stopped("given-up"))
    },
    Stop {
        is_in_file: false,
        prepare: give_ups::block_handover,
        give: |stage, _| give_ups::give(stage, SECOND),
        ..Stop::of(Payment::stopped("given-up-handover").on(SECOND))
    },
];

fn until_confirmed(stage: &Stage, payment: Payment) {
    let cluster = &stage.cluster;
    cluster.until_state(&cluster.bob, payment.account, payment.id, &["CONFIRMED"]);
}

fn answer(stage: &mut Stage, payment: Payment, command: &str) {
    let words = format!("{} {}", payment.command(command), as_caller("ann"));
    stage.stop(payment.id, &words);
}

pub(super) fn decline(stage: &mut Stage, payment: Payment) {
    answer(stage, payment, "decline --reason fraud");
}

pub(super) fn ann_approves(stage: &mut Stage, payment: Payment) {
    stage.try_approve("ann", payment);
}

/// A payout service runs its job, and knows nothing of what people have said.
pub(super) fn service_approves(stage: &mut Stage, payment: Payment) {
    stage.try_approve("service", payment);
}

/// Only a loss of data may leave an automatic approval to a person.
pub(super) fn approve_after_loss(stage: &mut Stage, payment: Payment) {
    if stage.resume_flags.is_some() {
        stage.try_approve("ben", payment);
    }
}

fn overrule(stage: &mut Stage, payment: Payment) {
    let mut words = format!(
        "approve {} --account main --yes {}",
        payment.id,
        as_caller("ben")
    );
    if stage.has_flag("approve", "--overrule") {
        words += " --overrule";
    }
    stage.cluster.bob.run(&words);
}

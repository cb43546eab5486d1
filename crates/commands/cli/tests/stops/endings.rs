//! The rows that call off a released request. Each waits for money, which arrives after the stop.

use super::network::BEYOND_THE_BALANCE;
use super::requests::approve_after_loss;
use super::server::SECOND;
use super::stage::{Payment, Stage, as_caller};
use super::stop::Stop;

/// Ann cancels her request for a wrong amount. The right amount is then paid under the same id.
pub(super) const CANCELLED: Stop = Stop {
    is_in_file: false,
    prepare: |stage, payment| {
        stage.request_at_bob("ann", payment.of(BEYOND_THE_BALANCE));
        stage.cluster.alice.run(&payment.command("approve --yes"));
        stage.until_status(payment, "RELEASED");
    },
    give: cancel,
    after_repair: |stage, payment| {
        if std::mem::take(&mut stage.owes_cancellation) {
            cancel(stage, payment);
        }
    },
    after_resume: correct,
    ..Stop::of(Payment::due("cancelled-when-released").revived())
};

/// Bob and Carol end the id, and Alice then tries to get another amount paid under it, on both accounts.
pub(super) const ENDED: Stop = Stop {
    is_in_file: false,
    prepare: release,
    give: end_for_good,
    after_resume: request_ended_id,
    ..Stop::of(Payment::stopped("ended-for-good").of(BEYOND_THE_BALANCE))
};

/// Fewer than t give-ups end nothing. This payment also shows that the nodes have seen the money.
pub(super) const ENDED_BY_TOO_FEW: Stop = Stop {
    is_in_file: false,
    prepare: |stage, payment| {
        release(stage, payment);
        stage.pressed.push(payment);
    },
    give: |stage, payment| {
        stage.cluster.carol.try_run(&give_up(payment));
    },
    after_repair: |stage, _| stage.bring_money(),
    after_resume: approve_after_loss,
    ..Stop::of(Payment::due("given-up-by-one").of(BEYOND_THE_BALANCE))
};

fn release(stage: &mut Stage, payment: Payment) {
    stage.order(payment);
    stage.until_status(payment, "RELEASED");
}

/// A node that has lost its data no longer knows who made the request, so its operator cancels.
fn cancel(stage: &mut Stage, Payment { id, .. }: Payment) {
    let caller = match stage.resume_flags {
        Some(_) => "--operator".into(),
        None => as_caller("ann"),
    };
    let words = format!("cancel {id} --account main {caller}");
    if stage.is_banned {
        expect_refusal_of_ban(stage, id, &words);
    } else {
        stage.stop(id, &words);
    }
}

/// A banned trustee has no say over what the others have approved. Its node must say so, and must not
/// offer the cancellation. Ann then cancels after the unban.
fn expect_refusal_of_ban(stage: &mut Stage, id: &str, words: &str) {
    let answer = stage.cluster.bob.try_run(words).json();
    let prospect = &answer["results"][0]["outcome"]["prospect"];
    if answer["skipped"][0]["reason"] != "BANNED" || prospect["cancellable_by"] != "" {
        let fault = format!("a banned trustee was told that it can cancel: {answer}");
        stage.fail(id, &fault);
    }
    stage.owes_cancellation = true;
}

fn correct(stage: &mut Stage, payment: Payment) {
    if stage.has_failed(payment) {
        return;
    }
    stage.until_status(payment, "CANCELLED");
    stage.demand(&[payment]);
    stage.cluster.until_caught_up(&stage.cluster.bob);
    approve_after_loss(stage, payment);
}

fn give_up(payment: Payment) -> String {
    format!("give-up {} --for-good --account main", payment.id)
}

/// A fourth trustee gives up too, because t is then 3.
fn end_for_good(stage: &mut Stage, payment: Payment) {
    stage.stop(payment.id, &give_up(payment));
    let fourth = stage.joining.iter().filter(|server| server.is_running());
    for server in fourth.chain([&stage.cluster.carol]) {
        server.try_run(&give_up(payment));
    }
}

fn request_ended_id(stage: &mut Stage, payment: Payment) {
    if stage.has_failed(payment) {
        return;
    }
    let Payment { id, account, .. } = payment;
    let alice = &stage.cluster.alice;
    stage.cluster.until(&format!("the end of {id}"), || {
        alice.status(account, id)["outcome"]["prospect"]["kind"] == "NEVER"
    });
    stage.try_order(Payment::stopped(id));
    // The id may have been refunded, so neither Alice's job nor Bob's rule may pay it elsewhere.
    stage.try_order(Payment::stopped(id).on(SECOND));
}

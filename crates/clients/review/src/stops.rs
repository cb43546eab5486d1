//! Reads the declines, withdrawals and cancellations of a trustee's own callers.

use quorate_protocol::wire::{Payment, RequestAct, Stop};

/// Who has made a stop.
pub fn author(stop: &Stop) -> &str {
    match stop.caller.as_str() {
        "" => "a colleague",
        caller => caller,
    }
}

/// What its author has done, in the past tense.
pub fn deed(stop: &Stop) -> &'static str {
    match stop.act() {
        RequestAct::Decline => "declined it",
        RequestAct::Cancel => "asked to cancel it",
        _ => "withdrew approval",
    }
}

/// Says who has stopped a payment, how, and why.
pub fn words(stop: &Stop) -> String {
    match stop.reason.as_str() {
        "" => format!("{} {}", author(stop), deed(stop)),
        reason => format!("{} {}: \"{reason}\"", author(stop), deed(stop)),
    }
}

/// Whether this trustee declines a payment, even if the replicated log does not show that yet.
pub fn is_declined(payment: &Payment) -> bool {
    let mut acts = payment.stops.iter().map(Stop::act);
    payment.own_answer() == RequestAct::Decline || acts.any(|act| act == RequestAct::Decline)
}

/// Whether a caller's approval would undo a decline or a colleague's stop. A file or a run is
/// approved again and again, so it leaves such a row out.
pub fn needs_own_review(payment: &Payment, caller: &str) -> bool {
    is_declined(payment) || payment.stops.iter().any(|stop| !stop.is_by(caller))
}

/// The node's sentence about a stop that is unpublished, or that may have come after its vote.
pub fn caveat(payment: &Payment) -> Option<&str> {
    if payment.stops.is_empty() || payment.waits_for.is_empty() {
        return None;
    }
    let was_released = !payment.request.as_ref()?.tries.is_empty();
    (payment.stop_unpublished || was_released).then_some(payment.waits_for.as_str())
}

//! Reads the declines, withdrawals and cancellations of a trustee's own callers.

use quorate_protocol::statement::{MAX_MEMO_LEN, check_memo};
use quorate_protocol::wire::{Payment, RequestAct, Stop};

/// Whether a stop is this caller's own. A stop whose caller is unknown is nobody's.
pub fn is_by(stop: &Stop, caller: &str) -> bool {
    !caller.is_empty() && stop.caller == caller
}

/// Makes one short line of a reason, because a stop must not fail for how its reason is written.
pub(crate) fn one_line(reason: &str) -> String {
    let parts = reason.split(|letter: char| check_memo(&letter.to_string()).is_err());
    let line = Vec::from_iter(parts.filter(|part| !part.is_empty())).join(" ");
    line[..line.floor_char_boundary(MAX_MEMO_LEN)].to_owned()
}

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
    is_declined(payment) || payment.stops.iter().any(|stop| !is_by(stop, caller))
}

/// The node's sentence about a stop that is unpublished, or that may have come after its vote.
pub fn caveat(payment: &Payment) -> Option<&str> {
    if payment.stops.is_empty() || payment.waits_for.is_empty() {
        return None;
    }
    let was_released = !payment.request.as_ref()?.tries.is_empty();
    (payment.stop_unpublished || was_released).then_some(payment.waits_for.as_str())
}

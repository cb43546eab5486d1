//! The commands with which people request, review and approve payments. They all call the node's
//! `RequestService`.

pub(crate) mod addresses;
pub(crate) mod answer;
pub(crate) mod export;
pub(crate) mod inbox;
pub(crate) mod request;
mod review;
mod show;

use indicatif::{ProgressBar, ProgressStyle};
use quorate_wire::v1::Payment;
use serde_json::Value;

use crate::output::{Out, message_json};
pub(crate) use show::print_request;

/// The most items that the node takes in one call.
const CHUNK: usize = 1000;

/// A progress bar that is shown only on a terminal, and disappears when it is dropped.
fn progress(out: Out, what: &'static str, len: usize) -> ProgressBar {
    if !out.is_live() || len < 2 {
        return ProgressBar::hidden();
    }
    let bar = ProgressBar::new(len as u64).with_message(what);
    if let Ok(style) = ProgressStyle::with_template("{spinner} {msg} {bar:40} {pos}/{len}") {
        bar.set_style(style);
    }
    bar.enable_steady_tick(std::time::Duration::from_millis(100));
    bar
}

/// A list of payments as JSON.
pub(crate) fn payments_json<'a>(payments: impl IntoIterator<Item = &'a Payment>) -> Value {
    let each = payments.into_iter();
    each.map(|it| message_json("Payment", it)).collect()
}

/// Whether the payment has a request that still takes answers.
fn is_open(payment: &Payment) -> bool {
    payment.request.as_ref().is_some_and(|it| !it.closed)
}

/// Whether this very value is paid, or is decided and on its way to the chain.
fn is_paid(payment: &Payment) -> bool {
    ["THRESHOLD_REACHED", "SUBMITTED", "CONFIRMED"].contains(&&*payment.status)
}

/// A number with its noun, such as "1 row" or "2 rows".
pub(crate) fn count(number: usize, noun: &str) -> String {
    format!("{number} {noun}{}", if number == 1 { "" } else { "s" })
}

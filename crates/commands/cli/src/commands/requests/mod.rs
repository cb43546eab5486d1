//! The commands with which people request, review and approve payments. They all call the node's
//! `RequestService`.

pub(crate) mod addresses;
pub(crate) mod answer;
mod columns;
mod correction;
pub(crate) mod export;
mod file;
pub(crate) mod inbox;
pub(crate) mod request;
mod review;
mod show;

use indicatif::{ProgressBar, ProgressStyle};
use quorate_wire::v1::Payment;
use serde_json::Value;

use crate::output::{Out, message_json};
pub(crate) use show::print_request;

/// Moves a progress bar that is shown only on a terminal, and disappears when it is dropped.
fn progress(out: Out, what: &'static str) -> impl Fn(usize, usize) + Sync {
    let bar = if out.is_live() {
        ProgressBar::new(0).with_message(what)
    } else {
        ProgressBar::hidden()
    };
    if let Ok(style) = ProgressStyle::with_template("{spinner} {msg} {bar:40} {pos}/{len}") {
        bar.set_style(style);
    }
    move |done, all| {
        if all > 1 {
            bar.set_length(all as u64);
            bar.set_position(done as u64);
            bar.enable_steady_tick(std::time::Duration::from_millis(100));
        }
    }
}

/// A list of payments as JSON.
pub(crate) fn payments_json<'a>(payments: impl IntoIterator<Item = &'a Payment>) -> Value {
    let each = payments.into_iter();
    each.map(|it| message_json("Payment", it)).collect()
}

/// A number with its noun, such as "1 row" or "2 rows".
pub(crate) fn count(number: usize, noun: &str) -> String {
    format!("{number} {noun}{}", if number == 1 { "" } else { "s" })
}

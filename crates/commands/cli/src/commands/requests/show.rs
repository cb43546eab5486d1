//! Prints requests in human-readable form.

use comfy_table::ColumnConstraint;
use quorate_invoice::text;
use quorate_review::{is_open, lines_of, stops};
use quorate_wire::v1::{Ballot, NameSource, Payment};

use super::review::{notices, print_around};
use crate::output::{Out, Tone, ago, clock, clock_ms, print_text, state_word};

/// A longer list becomes several tables, because laying out a table takes much memory.
const TABLE_ROWS: usize = 1_000;

/// Prints one row for each payment, and then their stops. Nothing is left out, because the user may
/// be about to confirm it.
pub(super) fn print_table(out: Out, payments: &[Payment]) {
    for some in payments.chunks(TABLE_ROWS).filter(|_| !out.is_json()) {
        print_rows(out, some);
    }
    for payment in payments {
        let tx_id = &payment.tx_id;
        if let Some(shown) = text::of_payment(payment) {
            print_text(out, tx_id, &shown);
        }
        for stop in &payment.stops {
            out.line(out.paint(Tone::Bad, format!("stop: {tx_id}: {}", stops::words(stop))));
        }
        if let Some(caveat) = stops::caveat(payment) {
            out.line(out.paint(Tone::Warn, format!("{tx_id}: {caveat}")));
        }
    }
}

/// A payment's description, without the hexadecimal digits of a text that is printed below.
fn value_words(payment: &Payment) -> String {
    if text::of_payment(payment).is_none() {
        return payment.description.clone();
    }
    let digits = payment.description.trim_start_matches("0x");
    let rest = digits.trim_start_matches(|digit: char| digit.is_ascii_hexdigit());
    format!("the text below{rest}")
}

fn print_rows(out: Out, payments: &[Payment]) {
    let mut table = out.table(&[
        "id",
        "value",
        "memo (unverified)",
        "approved by",
        "status",
        "requested by",
    ]);
    for payment in payments {
        let memo = payment.request.as_ref().map_or("", |it| &it.memo);
        let tone = match payment.warnings.is_empty() {
            true => Tone::Plain,
            false => Tone::Warn,
        };
        let status = match payment.status.as_str() {
            "" => "new",
            status => status,
        };
        table.add_row([
            out.cell(tone, &payment.tx_id),
            out.cell(tone, value_words(payment)),
            out.cell(Tone::Faint, memo),
            out.cell(Tone::Plain, approvals(payment)),
            out.cell(Tone::Plain, status),
            out.cell(Tone::Plain, requester(payment)),
        ]);
    }
    // An id that is broken over two lines cannot be copied.
    if let Some(ids) = table.column_mut(0) {
        ids.set_constraint(ColumnConstraint::ContentWidth);
    }
    out.line(table);
}

/// Prints the calls of a payment, and what the node's simulation of them has shown.
pub(super) fn print_calls(out: Out, payment: &Payment) {
    if payment.calls.is_empty() {
        return;
    }
    if !payment.own_file.is_empty() {
        out.line(format!("{}.", payment.own_file));
    }
    let gas = match payment.gas {
        0 => String::new(),
        gas => format!(", with {gas} gas in all"),
    };
    out.line(format!(
        "{} makes these calls, as your node has decoded them{gas}:",
        out.bold(&payment.tx_id)
    ));
    for call in &payment.calls {
        let mut number = format!("{}.", call.number);
        for line in lines_of(call) {
            let (tone, source) = match line.source() {
                NameSource::Book => (Tone::Plain, ""),
                NameSource::File => (Tone::Plain, "with the names from your file: "),
                _ => (Tone::Warn, "the requester claims (unverified): "),
            };
            let indent = "  ".repeat(line.depth.min(8) as usize);
            out.line(out.paint(tone, format!("{number:>5} {indent}{source}{}", line.text)));
            number.clear();
        }
    }
    if let Some(effects) = &payment.effects {
        out.line("In your node's simulation:");
        let changes = effects.changes.iter().map(|it| &*it.description);
        let none = effects
            .changes
            .is_empty()
            .then_some("no balance and no allowance changes");
        changes
            .chain(none)
            .for_each(|it| out.line(format!("      {it}")));
        out.line(out.paint(Tone::Faint, format!("{}.", effects.scope)));
    }
}

/// The trustee that has made a request, with the person if this node knows who that was.
fn requester(payment: &Payment) -> String {
    let trustee = payment.request.as_ref();
    let trustee = trustee.map_or("", |request| &request.requested_by);
    match payment.requested_by_person.as_str() {
        "" => trustee.to_owned(),
        person => format!("{trustee} ({person})"),
    }
}

fn approvals(payment: &Payment) -> String {
    let names = payment.approved_by.join(", ");
    match &payment.request {
        // A request that is still to be made has only its memo.
        Some(request) if request.threshold == 0 => names,
        Some(request) if names.is_empty() => format!("0 of {}", request.threshold),
        Some(request) => {
            let number = payment.approved_by.len();
            format!("{names} ({number} of {})", request.threshold)
        }
        None => names,
    }
}

/// Which of this trustee's own people have approved, and whom its policy still needs.
fn people(payment: &Payment) -> String {
    let (approved, awaited) = (
        payment.approved_by_people.join(", "),
        payment.awaited_people.join(", "),
    );
    let missing = match (payment.needed_people, awaited.is_empty()) {
        (0, _) => String::new(),
        (needed, true) => format!("still missing: {needed}"),
        (needed, false) => format!("still missing: {needed} of {awaited}"),
    };
    match (approved.is_empty(), missing.is_empty()) {
        (true, _) => missing,
        (false, true) => format!("{approved} approved"),
        (false, false) => format!("{approved} approved; {missing}"),
    }
}

/// Prints a request with its answers and its tries. `ballots` are the ballots of its id.
pub(crate) fn print_request(out: Out, payment: &Payment, ballots: &[Ballot]) {
    let Some(request) = &payment.request else {
        return;
    };
    let fact = |name: &str, text: &str| {
        if !text.is_empty() {
            let name = out.paint(Tone::Faint, format!("{name:<11}"));
            out.line(format!("{name} {text}"));
        }
    };
    let moment = |ms| format!("{} ({})", clock(ms), ago(ms, clock_ms()));
    let (tx_id, by) = (out.bold(&payment.tx_id), &request.requested_by);
    out.line(format!("{tx_id}  {}  requested by {by}", payment.status));
    fact("value", &value_words(payment));
    if let Some(shown) = text::of_payment(payment) {
        print_text(out, &payment.tx_id, &shown);
    }
    if !request.memo.is_empty() {
        fact("memo", &format!("{} (unverified)", request.memo));
    }
    fact("digest", &hex::encode(&request.digest));
    fact("requested", &moment(request.opened_ms));
    if is_open(payment) {
        fact("expires", &moment(request.expires_ms));
    }
    fact("approved by", &approvals(payment));
    fact("our people", &people(payment));
    for decline in &request.declines {
        let text = match decline.reason.as_str() {
            "" => decline.node_id.clone(),
            reason => format!("{}: {reason}", decline.node_id),
        };
        fact("declined by", &text);
    }
    for stop in &payment.stops {
        fact("stop", &out.paint(Tone::Bad, stops::words(stop)));
    }
    for (number, id) in (1..).zip(&request.tries) {
        let ballot = ballots.iter().find(|ballot| ballot.tx_id == *id);
        let state = ballot.map_or("", |ballot| state_word(ballot.state()).0);
        fact(&format!("try {number}"), &format!("{id}  {state}"));
    }
    fact("transaction", &payment.transaction_hash);
    if !payment.waits_for.is_empty() {
        out.line(format!("  {}", payment.waits_for));
    }
    print_calls(out, payment);
    let mut notices = notices(std::slice::from_ref(payment));
    // The node reports a lack of money in both places.
    notices.retain(|it| !payment.waits_for.starts_with(&it.message.text));
    print_around(out, &notices, || ());
    if payment.unchecked {
        out.line("It is not compared with the chain yet, so a review may have more warnings.");
    }
    out.line("");
}

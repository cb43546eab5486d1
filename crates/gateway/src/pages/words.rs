//! Formats times, states, values and tables in the same way for all pages.

use maud::{Markup, html};
use quorate_invoice::status::{Outlook, Status};
use quorate_invoice::warning::{Rank, rank};
use quorate_protocol::ballot::state_name;
use quorate_protocol::wire::{self, BallotState, PayloadEncoding};
pub(super) use quorate_protocol::words::span;
use quorate_protocol::{Choice, Value};

/// Where a ballot's page is. A tx_id that a node has taken needs no escaping in a query.
pub(super) fn ballot_url(tx_id: &str) -> String {
    format!("./ballot?tx_id={tx_id}")
}

/// Milliseconds since the Unix epoch; a dash for 0.
pub(super) fn moment(ms: u64) -> Markup {
    let Some(text) = quorate_date::Style::Plain.format(ms).filter(|_| ms > 0) else {
        return html! { "–" };
    };
    html! { time datetime={ (text) "Z" } { (text) " UTC" } }
}

/// A word that stands out; `tone` is a class of the style sheet, and never says it alone.
pub(super) fn badge(tone: &str, word: &str) -> Markup {
    html! { span class={ "badge " (tone) } { (word) } }
}

pub(super) fn state(state: BallotState) -> Markup {
    badge(tone(state_name(state)), state_name(state))
}

/// A choice, whole: whoever votes for it must see all of it.
pub(super) fn choice(encoding: PayloadEncoding, choice: Option<&wire::Choice>) -> String {
    let value = match choice.map(Choice::try_from) {
        Some(Ok(Choice::Value(value))) => value,
        Some(Ok(Choice::Abstention)) => return "abstention".to_owned(),
        _ => return "–".to_owned(),
    };
    match (&value, quorate_chains::words(encoding, &value)) {
        (Value::Number(number), _) => number.to_string(),
        (_, Some(words)) => words,
        // Other characters can hide, turn the line round, or look like these.
        (Value::Data(data), _) if data.iter().all(|byte| (b' '..=b'~').contains(byte)) => {
            format!("“{}”", String::from_utf8_lossy(data))
        }
        (Value::Data(data), _) => format!("0x{}", hex::encode(data)),
    }
}

/// A table that becomes a list of cards on a narrow screen. A row is its class and its cells;
/// the first cell names it.
pub(super) fn table<const N: usize>(
    headings: [&str; N],
    rows: impl IntoIterator<Item = (&'static str, [Markup; N])>,
) -> Markup {
    html! {
        table {
            thead { tr { @for heading in headings { th scope="col" { (heading) } } } }
            tbody {
                @for (class, cells) in rows {
                    tr class=(class) {
                        @for (at, (cell, heading)) in cells.iter().zip(headings).enumerate() {
                            @if at == 0 {
                                th scope="row" { (cell) }
                            } @else {
                                td data-label=(heading) { (cell) }
                            }
                        }
                    }
                }
            }
        }
    }
}

/// In the place of what a client's certificate is not shown.
pub(super) fn for_operators(what: &str) -> Markup {
    html! {
        p .notice {
            "The node shows " (what) " only to its operators, and your TLS certificate has another role. "
            code { "quorate certs issue --role operator" } " makes an operator's certificate."
        }
    }
}

/// The link to a payment's page.
pub(super) fn payment_url(tx_id: &str) -> String {
    format!("./payment?tx_id={tx_id}")
}

/// The node's message as a sentence of its own.
pub(super) fn sentence(text: &str) -> String {
    let mut rest = text.trim_end_matches('.').chars();
    format!(
        "{}{}.",
        rest.next().unwrap_or_default().to_uppercase(),
        rest.as_str()
    )
}

/// The class for the name of a ballot's state or of a request's state.
pub(super) fn tone(word: &str) -> &'static str {
    match Status::named(word).outlook() {
        Outlook::Good => "good",
        Outlook::Bad => "bad",
        Outlook::Stopped => "warn",
        Outlook::Open => "open",
    }
}

/// The badges that follow the state of a failed or undone payment.
pub(super) fn outcome(failure: wire::FailureEvidence, undone_ms: u64) -> Markup {
    html! { @for label in quorate_invoice::outcome::labels(failure, undone_ms) { " " (badge("warn", &label)) } }
}

/// The node's advice, in which backticks enclose commands.
pub(super) fn advice(text: &str) -> Markup {
    let parts = text.split('`').zip([false, true].into_iter().cycle());
    html! {
        @if !text.is_empty() {
            p .notice.warn { @for (part, is_code) in parts { @if is_code { code { (part) } } @else { (part) } } }
        }
    }
}

/// A number with its noun, such as `2 requests`.
pub(super) fn count(number: usize, noun: &str) -> String {
    format!("{number} {noun}{}", if number == 1 { "" } else { "s" })
}

/// The two ends of an address, for a list. A review always shows the whole address.
pub(super) fn short(address: &str) -> String {
    match (
        address.get(..8),
        address
            .get(address.len().max(20) - 6..)
            .filter(|_| address.len() > 25),
    ) {
        (Some(start), Some(end)) => format!("{start}…{end}"),
        _ => address.to_owned(),
    }
}

/// A token that is not in the address book is named by its address, and counted in its smallest unit.
pub(super) fn amount(amount: &str, asset: &str, token: &str) -> Markup {
    html! {
        (amount) " "
        @if asset == token && !token.is_empty() { "base units of " code { (short(asset)) } } @else { (asset) }
    }
}

/// The payee's name from the address book, and its whole address.
pub(super) fn payee(payment: &wire::Payment) -> Markup {
    html! {
        @if !payment.payee_name.is_empty() { strong { (payment.payee_name) } " " }
        (copyable(&payment.payee, "address"))
        (chain_memo(payment))
    }
}

/// The memo on the chain, which decides whom an exchange credits.
pub(super) fn chain_memo(payment: &wire::Payment) -> Markup {
    html! { @if !payment.chain_memo.is_empty() { " chain memo " code { (payment.chain_memo) } " " } }
}

/// Text that another trustee wrote. `bdi` keeps it from reordering the text around it.
pub(super) fn memo(text: &str) -> Markup {
    html! { @if !text.is_empty() { q .memo title={ "Unverified: " (text) } { bdi { (text) } } } }
}

pub(super) fn warnings<'a>(all: impl IntoIterator<Item = &'a wire::Warning>) -> Markup {
    let tone = |it: &wire::Warning| match rank(&it.reason) {
        Rank::Decisive(_) => "bad",
        Rank::Ordinary => "warn",
        Rank::Routine => "",
    };
    html! { @for warning in all { p .notice.warning.(tone(warning)) { "Warning: " (warning.message) } } }
}

/// A button that copies `text`. `what` names the text for screen readers.
pub(super) fn copy(text: &str, what: &str) -> Markup {
    let label = format!("Copy the {what}");
    html! { button .copy.scripted type="button" data-copy=(text) aria-label=(label) title=(label) {} }
}

pub(super) fn copyable(text: &str, what: &str) -> Markup {
    html! { code { (text) } (copy(text, what)) }
}

/// The field for the lifetime of new requests.
pub(super) fn days_field(typed: &str) -> Markup {
    html! { label { "Days until it expires" input type="number" name="days" min="1" max="90" value=(if typed.is_empty() { "7" } else { typed }); } }
}

#[cfg(test)]
mod tests {
    #[test]
    fn an_unknown_token_is_in_base_units_on_every_chain() {
        let shown = |asset, token| super::amount("5", asset, token).into_string();
        assert_eq!(
            shown("uusdc", "uusdc"),
            "5 base units of <code>uusdc</code>"
        );
        assert_eq!(shown("0xBTC", "0xb6ed"), "5 0xBTC");
    }
}

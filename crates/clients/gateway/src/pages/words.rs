//! Formats times, states, values and tables in the same way for all pages.

use maud::{Markup, html};
use quorate_invoice::status::{Outlook, Status};
use quorate_invoice::{Finding, text};
use quorate_protocol::ballot::state_name;
use quorate_protocol::wire::{self, BallotState, FailureEvidence, PayloadEncoding};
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
    let Value::Data(data) = &value else {
        return value.to_string();
    };
    quorate_chains::words(encoding, &value)
        .or_else(|| text::phrase(data, text::WHOLE))
        .unwrap_or_else(|| value.to_string())
}

/// The first `most` lines of a value that is text, each in a numbered frame.
pub(super) fn framed(text: &str, most: usize) -> Markup {
    let lines = text::numbered(text);
    html! {
        span .text-value { @for (number, line) in lines.iter().take(most) { span data-number=(number) { bdi dir="ltr" { (line) } } } }
        @if lines.len() > most { small { "This text goes on, and its page shows all of it. " } }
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
            "The command " code { "certs issue" } " with " code { "--role operator" } " makes an operator's certificate."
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

/// A text in which backticks enclose commands.
pub(super) fn with_commands(text: &str) -> Markup {
    let parts = text.split('`').zip([false, true].into_iter().cycle());
    html! { @for (part, is_code) in parts { @if is_code { code { (part) } } @else { (part) } } }
}

/// The node's advice.
pub(super) fn advice(text: &str) -> Markup {
    html! { @if !text.is_empty() { p .notice.warn { (with_commands(text)) } } }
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

/// Groups digits with narrow spaces, which no country reads as a decimal sign.
fn grouped(whole: &str) -> String {
    let mut text = whole.to_owned();
    let digits = whole.bytes().rev().take_while(u8::is_ascii_digit).count();
    for behind in (3..digits).step_by(3) {
        text.insert(whole.len() - behind, '\u{202f}');
    }
    text
}

/// An exact amount with at least two decimals. It never has three, because a German reader would
/// take 1.125 for more than a thousand. A text that does not end in a number stays as it is.
pub(super) fn figure(amount: &str) -> String {
    if !amount.ends_with(|it: char| it.is_ascii_digit()) {
        return amount.to_owned();
    }
    let (whole, fraction) = amount.split_once('.').unwrap_or((amount, ""));
    let fraction = fraction.trim_end_matches('0');
    let width = if fraction.len() == 3 { 4 } else { 2 };
    format!("{}.{fraction:0<width$}", grouped(whole))
}

/// An amount with its asset. Without an asset, it is a plain number.
pub(super) fn money(amount: &str, asset: &str) -> Markup {
    let text = match asset {
        "" => amount.to_owned(),
        _ => format!("{} {asset}", figure(amount)),
    };
    html! { span .money.long[amount.len() > 14] { (text) } }
}

/// A token that is not in the address book is named by its address, and counted in its smallest unit.
pub(super) fn amount(amount: &str, asset: &str, token: &str) -> Markup {
    match asset == token && !token.is_empty() {
        true => html! { (grouped(amount)) " base units of " code { (asset) } },
        false => money(amount, asset),
    }
}

/// Whether a payment has all its approvals, and waits for money.
pub(super) fn is_short(payment: &wire::Payment) -> bool {
    let mut warnings = payment.warnings.iter();
    matches!(Status::of(payment), Status::Released | Status::Collecting)
        && payment.request.is_some()
        && warnings.any(|warning| warning.reason == Finding::BalanceTooLow)
}

/// The declines of a request that still lacks approvals. Later they no longer hold it up.
pub(super) fn declines(payment: &wire::Payment) -> &[wire::Decline] {
    match (&payment.request, Status::of(payment)) {
        (Some(request), Status::Open | Status::Declined) => &request.declines,
        _ => &[],
    }
}

/// The colour of a payment. It follows what will become of the payment, and not what the reader has
/// answered, so only a paid payment is green.
pub(super) fn payment_tone(payment: &wire::Payment) -> &'static str {
    if is_short(payment) {
        "bad"
    } else if !declines(payment).is_empty() {
        "warn"
    } else {
        tone(&payment.status)
    }
}

/// Where a payment stands, in the words of finance.
pub(super) fn status_text(payment: &wire::Payment) -> &str {
    let pays = !payment.payee.is_empty() || !payment.movements.is_empty();
    let request = payment.request.as_ref();
    match Status::of(payment) {
        _ if is_short(payment) => "Waiting for money",
        Status::Open if !declines(payment).is_empty() => "Open, with a decline",
        Status::Open if request.is_some_and(|it| it.approved_by.len() < it.threshold as usize) => {
            "Waiting for approval"
        }
        Status::Collecting if request.is_none() => "Needs direct votes",
        Status::Open | Status::Released | Status::Collecting | Status::ThresholdReached => {
            "Approved"
        }
        Status::Submitted if pays => "Being paid",
        Status::Submitted => "Being sent",
        Status::Confirmed if pays => "Paid",
        Status::Confirmed => "Confirmed",
        Status::Failed => "Failed",
        Status::Declined => "Declined",
        Status::Expired => "Expired",
        Status::Cancelled => "Cancelled",
        Status::Superseded => "Reference used otherwise",
        Status::AbortedTimeout => "Timed out",
        Status::AbortedSplit | Status::AbortedByzantine => "Stopped by a disagreement",
        Status::Unknown => &payment.status,
    }
}

/// The same as badges. The title is the state's name, which the manual and the commands use.
pub(super) fn status(payment: &wire::Payment) -> Markup {
    html! {
        span .badge.(payment_tone(payment)) title=(payment.status) { (status_text(payment)) }
        @match payment.failure() {
            FailureEvidence::Unspecified => {}
            FailureEvidence::Unproven => { " " (badge("warn", "may still be paid")) }
            FailureEvidence::Observed => { " " (badge("warn", "not proven unpaid")) }
            FailureEvidence::Proven => { " " (badge("", "not paid")) }
        }
        (outcome(FailureEvidence::Unspecified, payment.undone_ms))
    }
}

/// Folds away what only an operator needs.
pub(super) fn technical(content: &Markup) -> Markup {
    html! { details .technical { summary { "Technical details" } (content) } }
}

/// Takes the place of a list that has no entries.
pub(super) fn empty(title: &str, hint: &Markup) -> Markup {
    html! { div .empty { strong { (title) } " " div { (hint) } } }
}

/// A link with a query, from which empty fields are left out.
pub(super) fn url(path: &str, fields: &[(&str, &str)]) -> String {
    let set = Vec::from_iter(fields.iter().filter(|it| !it.1.is_empty()));
    let query = serde_urlencoded::to_string(set).unwrap_or_default();
    format!("{path}?{query}").trim_end_matches('?').to_owned()
}

pub(super) fn run_url(run: &wire::RunId) -> String {
    format!("./run?by={}&expires={}", run.requested_by, run.expires_ms)
}

/// The memo on the chain, which decides whom an exchange credits.
pub(super) fn chain_memo(payment: &wire::Payment) -> Markup {
    html! { @if !payment.chain_memo.is_empty() { " chain memo " code { (payment.chain_memo) } " " } }
}

/// Text that another trustee wrote. `bdi` keeps it from reordering the text around it.
pub(super) fn memo(text: &str) -> Markup {
    html! { @if !text.is_empty() { q .memo title={ "Unverified: " (text) } { bdi { (text) } } } }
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
    use super::*;

    #[test]
    fn a_status_says_what_holds_a_payment_up() {
        let shown =
            |payment: &wire::Payment| format!("{} {}", payment_tone(payment), status_text(payment));
        let mut request = wire::Request {
            threshold: 2,
            ..wire::Request::default()
        };
        let mut payment = wire::Payment {
            status: "OPEN".into(),
            request: Some(request.clone()),
            warnings: vec![Finding::BalanceTooLow.warning("it needs more")],
            ..wire::Payment::default()
        };
        assert_eq!(shown(&payment), "open Waiting for approval");
        request.declines.push(wire::Decline::default());
        payment.request = Some(request);
        assert_eq!(shown(&payment), "warn Open, with a decline");
        payment.status = "RELEASED".into();
        assert_eq!(shown(&payment), "bad Waiting for money");
        payment.warnings.clear();
        assert_eq!(shown(&payment), "open Approved");
    }

    #[test]
    fn an_unknown_token_is_in_base_units_on_every_chain() {
        let shown = |asset, token| super::amount("5", asset, token).into_string();
        assert_eq!(
            shown("uusdc", "uusdc"),
            "5 base units of <code>uusdc</code>"
        );
        assert!(shown("0xBTC", "0xb6ed").contains(">5.00 0xBTC<"));
    }

    #[test]
    fn a_figure_is_exact_and_reads_the_same_in_english_and_german() {
        for (amount, shown) in [
            ("1250", "1_250.00"),
            ("1.250", "1.25"),
            ("1.125", "1.1250"),
            ("-100000.5", "-100_000.50"),
            ("1234567.000000000000000001", "1_234_567.000000000000000001"),
            ("at least 1000", "at least 1_000.00"),
            ("not known", "not known"),
            ("", ""),
        ] {
            assert_eq!(super::figure(amount).replace('\u{202f}', "_"), shown);
        }
    }
}

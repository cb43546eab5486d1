//! The page with the account statement of a period.

use std::time::Duration;

use axum::extract::Query;
use maud::{Markup, html};
use quorate_export::{SUMMARY_COLUMNS, summary_cells};
use quorate_protocol::wire::{
    AccountLine, AccountSummary, GetAccountStatementRequest, SearchPaymentsRequest,
    SearchPaymentsResponse,
};

use super::words::{
    amount, badge, copy, copyable, empty, figure, memo, payment_url, short, table, technical, url,
};
use super::{Page, View, field, problem};
use crate::api::Pairs;
use crate::error::Problem;

/// How long the page waits for a statement. A longer one can only be downloaded.
const PATIENCE: Duration = Duration::from_secs(25);

/// The most lines with a transaction that the page shows, and the most other lines.
const MOST_LINES: usize = 300;

/// As much of a statement as the page shows.
#[derive(Default)]
struct Shown {
    lines: Vec<AccountLine>,
    /// The lines that need a reader's attention, which many payments must not push out.
    doubts: Vec<AccountLine>,
    outflows: Vec<AccountLine>,
    left_out: usize,
    progress: String,
    summary: Option<AccountSummary>,
}

async fn read(view: &View, period: GetAccountStatementRequest) -> Result<Shown, Problem> {
    let mut statement = view.node.client.account_statement(period).await?;
    let (mut shown, end) = (Shown::default(), tokio::time::Instant::now() + PATIENCE);
    while shown.summary.is_none()
        && let Ok(part) = tokio::time::timeout_at(end, statement.next()).await
    {
        let part = part?;
        for line in part.lines {
            let list = match &*line.kind {
                "opening" | "closing" => continue,
                "outflow" => &mut shown.outflows,
                "payment" | "call" | "deposit" | "fee" => &mut shown.lines,
                _ => &mut shown.doubts,
            };
            match list.len() < MOST_LINES {
                true => list.push(line),
                false => shown.left_out += 1,
            }
        }
        shown.summary = part.summary;
        if !part.progress.is_empty() {
            shown.progress = part.progress;
        }
    }
    // A line without a time sums up the period, so it comes last.
    shown.lines.sort_by_key(|it| (it.time_ms == 0, it.time_ms));
    Ok(shown)
}

fn row(view: &View, it: &AccountLine) -> (&'static str, [Markup; 6]) {
    let details = html! {
        @if !it.tx_id.is_empty() { a href=(payment_url(&it.tx_id)) { (it.tx_id) } " " }
        @if it.kind == "call" || it.counterparty.is_empty() { (it.description) } @else {
            @if it.kind == "deposit" { "from " } @else { "to " }
            @if !it.counterparty_name.is_empty() { strong { (it.counterparty_name) } " " }
            (copyable(&it.counterparty, "address"))
            @if it.kind == "outflow" { " " (it.description) }
        }
        " " (memo(&it.memo))
    };
    let approved = html! {
        (it.approved_by.join(", "))
        @if !it.approved_by_people.is_empty() { " (your people: " (it.approved_by_people.join(", ")) ")" }
    };
    let tone = if it.kind == "outflow" { "bad" } else { "" };
    let hash = &it.transaction_hash;
    let cells = [
        view.time(it.time_ms),
        badge(tone, &it.kind),
        html! { @if !it.amount.is_empty() { (amount(&it.amount, &it.asset, &it.token)) } },
        details,
        approved,
        html! { @if !hash.is_empty() { code .whole { (short(hash)) } (copy(hash, "transaction's hash")) } },
    ];
    (tone, cells)
}

fn result(view: &View, shown: &Shown, period: GetAccountStatementRequest) -> Markup {
    let link = |format: &str| {
        let query = [
            ("from_ms", &*period.from_ms.to_string()),
            ("until_ms", &*period.until_ms.to_string()),
            ("time_zone", view.frame.zone.name()),
            ("format", format),
        ];
        url("./v1/statement", &query)
    };
    let download = html! {
        p .actions {
            a .button href=(link("csv")) download { "Download the statement as CSV" }
            a .button href=(link("xlsx")) download { "Download it for Excel" }
        }
    };
    let Some(summary) = &shown.summary else {
        return html! {
            div .notice.warn {
                "This statement takes more than " (PATIENCE.as_secs()) " s. Download it, or choose a shorter period."
                (technical(&html! { "The node was still " (shown.progress) "." }))
            }
            (download)
        };
    };
    let headings = [
        "Time",
        "Kind",
        "Amount",
        "Details",
        "Approved by",
        "Transaction",
    ];
    html! {
        div #assets {
            @for it in &summary.assets {
                @let cells = summary_cells(it);
                section .card {
                    h2 { (it.asset) " " (badge(if it.reconciled { "good" } else { "bad" }, &cells[7])) }
                    ul .items.totals {
                        @for at in [1, 2, 3, 4, 5, 8, 6].into_iter().filter(|at| !matches!((at, &*cells[*at]), (5 | 8, "0"))) {
                            li { span .grow { (SUMMARY_COLUMNS[at]) } span .money { (figure(&cells[at])) } }
                        }
                    }
                }
            }
        }
        @if !shown.outflows.is_empty() {
            p .notice.bad { "No approval is known for this money. If no trustee knows why, have an approver press Pause, and call your operator." }
            div #outflows { (table(headings, shown.outflows.iter().map(|it| row(view, it)))) }
        }
        @for it in &shown.doubts {
            p .notice.warn {
                strong { (it.kind) } " " (it.tx_id)
                @if !it.amount.is_empty() { (amount(&it.amount, &it.asset, &it.token)) }
                ": " (it.description)
            }
        }
        @for note in &summary.notes { p .faint.small { (note) } }
        (download)
        h2 { "Deposits, payments and fees" }
        @if shown.left_out > 0 { p .notice { "Lines that are only in the download: " (shown.left_out) ". The totals include them." } }
        @if shown.lines.is_empty() { (empty("None were found in this period", &html! {})) }
        @else { div #lines { (table(headings, shown.lines.iter().map(|it| row(view, it)))) } }
        (technical(&html! { "After block " (summary.opening_block) " up to block " (summary.closing_block) ", for the account " (copyable(&summary.address, "account's address")) }))
    }
}

/// Whether the account certainly has no payment from before this month.
async fn is_new(view: &mut View) -> bool {
    let request = SearchPaymentsRequest {
        until_ms: view.frame.zone.start_of_month(view.rules.server_time_ms),
        page_size: 1,
        ..SearchPaymentsRequest::default()
    };
    let earlier = view.look::<SearchPaymentsResponse>("RequestService/SearchPayments", request);
    earlier
        .await
        .is_ok_and(|earlier| earlier.total == 0 && earlier.caveats.is_empty())
}

pub(super) async fn page(mut view: View, Query(query): Query<Pairs>) -> Page {
    let presets = view.frame.zone.presets(view.rules.server_time_ms);
    let [last_month, this_month, _] = &presets;
    let (from, to) = match (field(&query, "from"), field(&query, "to")) {
        ("", "") => {
            // An automatic refresh shows no statement, so it needs no search.
            let opens_on_this_month = view.fresh && is_new(&mut view).await;
            let (_, first, last) = if opens_on_this_month {
                this_month
            } else {
                last_month
            };
            (first.as_str(), last.as_str())
        }
        given => given,
    };
    let below = match view.frame.zone.period(from, to) {
        // A statement comes from the chain, so an automatic refresh does not ask for it.
        _ if !view.fresh => html! {},
        Ok((from_ms, until_ms)) => {
            let period = GetAccountStatementRequest { from_ms, until_ms };
            match read(&view, period).await {
                Ok(shown) => result(&view, &shown, period),
                Err(why) => html! { div .notice.bad { (problem::brief(&why)) } },
            }
        }
        Err(why) => html! { p .notice.bad { (why) } },
    };
    let main = html! {
        nav .chips aria-label="Period" {
            @for (name, first, last) in &presets {
                a href=(url("./statement", &[("from", first), ("to", last)])) aria-current=[(first == from && last == to).then_some("true")] { (name) }
            }
        }
        form role="search" action="./statement" {
            label { "First day" input type="date" name="from" value=(from) required; }
            label { "Last day" input type="date" name="to" value=(to); }
            button .quiet { "Show the statement" }
        }
        p .faint.small { "Days begin at midnight in the time zone " (view.frame.zone.name()) "." }
        (below)
    };
    view.show("Account statement", &main)
}

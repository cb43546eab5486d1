//! The page with the account statement of a period.

use std::time::Duration;

use axum::extract::Query;
use maud::{Markup, html};
use quorate_protocol::wire::{AccountLine, AccountSummary, GetAccountStatementRequest};
use quorate_sheet::{SUMMARY_COLUMNS, summary_cells};

use super::words::{amount, badge, copy, copyable, memo, moment, payment_url, short, table};
use super::{Page, View, field};
use crate::api::Pairs;
use crate::error::Problem;

const DAY_MS: u64 = 86_400_000;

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

fn row(it: &AccountLine) -> (&'static str, [Markup; 6]) {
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
        moment(it.time_ms),
        badge(tone, &it.kind),
        html! { @if !it.amount.is_empty() { (amount(&it.amount, &it.asset, &it.token)) } },
        details,
        approved,
        html! { @if !hash.is_empty() { code { (short(hash)) } (copy(hash, "transaction's hash")) } },
    ];
    (tone, cells)
}

fn result(shown: &Shown, period: GetAccountStatementRequest) -> Markup {
    let url = format!(
        "./v1/statement?from_ms={}&until_ms={}",
        period.from_ms, period.until_ms
    );
    let download = html! { p { a href=(url) download { "Download the statement as CSV" } } };
    let Some(summary) = &shown.summary else {
        return html! {
            p .notice.warn {
                "This statement takes more than " (PATIENCE.as_secs()) " s. The node was still " (shown.progress) ". "
                "Download it, choose a shorter period, or run " code { "quorate export --statement" } "."
            }
            (download)
        };
    };
    let totals = summary.assets.iter();
    let totals = totals.map(|it| ("", summary_cells(it).map(|cell| html! { (cell) })));
    let headings = [
        "Time",
        "Kind",
        "Amount",
        "Details",
        "Approved by",
        "Transaction",
    ];
    html! {
        p { "After block " (summary.opening_block) " up to block " (summary.closing_block) ", for the account " (copyable(&summary.address, "account's address")) }
        div #totals { (table(SUMMARY_COLUMNS, totals)) }
        @if !shown.outflows.is_empty() {
            p .notice.bad { "No approval is known for this money. If no trustee knows why, pause your trustee and call your operator." }
            div #outflows { (table(headings, shown.outflows.iter().map(row))) }
        }
        @for it in &shown.doubts {
            p .notice.warn {
                strong { (it.kind) } " " (it.tx_id)
                @if !it.amount.is_empty() { (amount(&it.amount, &it.asset, &it.token)) }
                ": " (it.description)
            }
        }
        @for note in &summary.notes { p .faint { (note) } }
        (download)
        h2 { "Deposits, payments and fees" }
        @if shown.left_out > 0 { p .notice { "Lines that are only in the download: " (shown.left_out) ". The totals include them." } }
        @if shown.lines.is_empty() { p { "None were found in this period." } }
        @else { div #lines { (table(headings, shown.lines.iter().map(row))) } }
    }
}

fn period_of(from: &str, to: &str) -> Result<GetAccountStatementRequest, &'static str> {
    let day = |text| quorate_date::read_day(text).ok_or("Give dates such as 2026-03-31.");
    let until_ms = if to.is_empty() { 0 } else { day(to)? + DAY_MS };
    let from_ms = day(from)?;
    match (1..=from_ms).contains(&until_ms) {
        true => Err("The first day is later than the last day. Swap the two dates."),
        false => Ok(GetAccountStatementRequest { from_ms, until_ms }),
    }
}

pub(super) async fn page(view: View, Query(query): Query<Pairs>) -> Page {
    let (from, to) = (field(&query, "from"), field(&query, "to"));
    let below = match period_of(from, to) {
        // A statement comes from the chain, so an automatic refresh does not ask for it.
        _ if !view.fresh || from.is_empty() && to.is_empty() => html! {},
        Ok(period) => result(&read(&view, period).await?, period),
        Err(why) => html! { p .notice.bad { (why) } },
    };
    let main = html! {
        form role="search" action="./statement" {
            label { "From (UTC)" input type="date" name="from" value=(from) required; }
            label { "To (UTC)" input type="date" name="to" value=(to); }
            button { "Show the statement" }
        }
        (below)
    };
    view.show("Account statement", &main)
}

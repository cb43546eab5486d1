//! Compares a run with what an earlier run has really paid, as this trustee's own nodes know it.

use std::collections::HashSet;
use std::time::Duration;

use maud::{Markup, html};
use quorate_invoice::Status;
use quorate_invoice::status::dated_ms;
use quorate_protocol::wire::{Payment, RunId};
use quorate_review::{Differences, WholeRun};

use super::review::Part;
use super::words::{badge, memo, run_url};
use super::{View, correction, run_list};

/// Among how many of the latest runs a new file's predecessor is sought, and how many of them are read.
const SEARCHED_RUNS: usize = 30;
const READ_RUNS: usize = 3;
const PATIENCE: Duration = Duration::from_secs(3);

/// The rows of one account.
type Rows<'a> = (&'a View, &'a [Payment]);

async fn read(id: &RunId, parts: &[Rows<'_>]) -> Option<WholeRun> {
    let sessions = Vec::from_iter(parts.iter().map(|(view, _)| view.node.session()));
    let paid = WholeRun::read(&sessions, id).await.ok()?;
    (!paid.may_lack_rows).then_some(paid)
}

fn on_all_accounts(earlier: &RunId, paid: &WholeRun, parts: &[Rows<'_>]) -> Markup {
    html! { @for (at, (view, rows)) in parts.iter().enumerate() { (differences(view, earlier, paid, at, rows)) } }
}

/// Only the choice of the earlier run and what is said of its corrections come from the requester.
pub(super) async fn since(earlier: &RunId, parts: &[Rows<'_>]) -> Markup {
    match read(earlier, parts).await {
        Some(paid) => on_all_accounts(earlier, &paid, parts),
        None => {
            html! { p .notice.warn { "The earlier run could not be read, so this run is not compared with it." } }
        }
    }
}

/// Compares a new file with the run that it pays again. If the requester has named none, that is the
/// latest run which has paid most of the same addresses, so that a missing employee is noticed.
pub(super) async fn of_file(views: &[View], parts: &[Part<'_>], repeats: Option<&RunId>) -> Markup {
    let rows_of = |view: &View| {
        let own = parts
            .iter()
            .filter(|part| part.0.node.account == view.node.account);
        let entries = own.flat_map(|(_, plan)| plan.entries.iter().chain(&plan.done));
        Vec::from_iter(entries.map(|entry| entry.payment.clone()))
    };
    let rows = Vec::from_iter(views.iter().map(rows_of));
    let all = Vec::from_iter(views.iter().zip(rows.iter().map(Vec::as_slice)));
    if let Some(earlier) = repeats {
        return since(earlier, &all).await;
    }
    let payees = rows.iter().flatten().map(|row| &row.payee);
    let payees = HashSet::<_>::from_iter(payees.filter(|payee| !payee.is_empty()));
    // A corrected file has a comparison of its own.
    if payees.len() < 2 || parts.iter().any(|(_, plan)| plan.correction.is_some()) {
        return html! {};
    }
    let latest = run_list::latest(views, SEARCHED_RUNS, PATIENCE).await;
    let sizes = payees.len() / 2 + 1..=2 * rows.iter().map(Vec::len).sum::<usize>();
    let alike = latest.iter().flatten();
    for run in alike
        .filter(|run| sizes.contains(&run.rows(|it| it.paid)))
        .take(READ_RUNS)
    {
        let Some(paid) = read(&run.id, &all).await else {
            continue;
        };
        let earlier = paid.rows.iter().flatten().map(|row| &row.payee);
        let shared = HashSet::<_>::from_iter(earlier.filter(|payee| payees.contains(payee)));
        if 2 * shared.len() > payees.len() {
            return on_all_accounts(&run.id, &paid, &all);
        }
    }
    html! {}
}

/// The comparison on the account with the index `at` in `paid`.
fn differences(
    view: &View,
    earlier: &RunId,
    paid: &WholeRun,
    at: usize,
    rows: &[Payment],
) -> Markup {
    let found = Differences::of(&paid.rows[at], &paid.late_ids, rows);
    let has_changes =
        found.mistaken.len() + found.changed.len() + found.added.len() + found.dropped.len() > 0;
    let mark = |old: &Payment| html! { @if paid.late_ids.contains(&old.tx_id) { (correction::late_mark()) } };
    let mut paid_rows = paid.rows[at].iter();
    let first_paid = paid_rows.find(|row| Status::of(row) == Status::Confirmed);
    html! {
        @if has_changes || found.unchanged > 0 { div .card.compared {
            p {
                strong { (view.prefix()) @if !found.mistaken.is_empty() { (found.mistaken.len()) " repeated in spite of a correction, " } (found.changed.len()) " changed, " (found.added.len()) " new, " (found.dropped.len()) " left out, " (found.unchanged) " the same" }
                ", compared with what " a href={ (view.top(&run_url(earlier))) "&skip=0" } { "an earlier run" } " " (memo(&paid.label.name)) " has paid"
                @if let Some(first) = first_paid { " on " (view.date(dated_ms(first))) } "."
            }
            @if has_changes { ul .items.differences {
                @for row in &found.mistaken { li { (badge("bad", "Repeated")) div .grow { (correction::what(view, row, true)) (correction::late_mark()) } } }
                @for (old, new) in &found.changed { li { (badge("warn", if old.payee == new.payee { "Changed" } else { "New address" })) div .grow { (correction::change(view, old, new)) (mark(old)) } } }
                @for row in &found.added { li { (badge("open", "New")) div .grow { (correction::what(view, row, false)) } } }
                @for row in &found.dropped { li { (badge("", "Left out")) div .grow { (correction::what(view, row, false)) (mark(row)) } } }
            } }
        } }
    }
}

//! The banner of a payment run. It says what will become of the rows, and begins with the worst ones.

use std::collections::BTreeMap;

use maud::{Markup, html};
use quorate_invoice::Status;
use quorate_protocol::wire::{GetOverviewRequest, GetOverviewResponse, Payment, RequestAct};
use quorate_review::is_open;
use quorate_review::stops::needs_own_review;

use super::words::{count, declines, is_short, payment_tone, payment_url};
use super::{View, answers, overview, payment, prospect, stops};

/// The most lines. Each row of a large run can have been declined for another reason.
const MOST_LINES: usize = 6;

/// Where a row stands, worst first.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Rank {
    Failed,
    ShortOfMoney,
    Declined,
    Expired,
    Waiting,
}

/// The rows with the same line share it.
struct Line {
    rank: Rank,
    tone: &'static str,
    text: Markup,
}

/// What the accounts that lack money must get. `rows` has all rows of the run.
async fn deposits(rows: &[(&View, &Payment)]) -> BTreeMap<String, Markup> {
    let mut needs = BTreeMap::new();
    for (view, row) in rows.iter().filter(|(_, row)| is_short(row)) {
        let account = needs.entry(&view.node.account);
        let (_, tokens) = account.or_insert((*view, Vec::new()));
        tokens.extend(row.movements.iter().map(|movement| &*movement.token));
    }
    let mut deposits = BTreeMap::new();
    for (view, needed) in needs.into_values() {
        let request = GetOverviewRequest::default();
        let asked = view
            .node
            .look::<GetOverviewResponse>(overview::METHOD, request, view.fresh);
        let overview = asked.await.ok().map(|(overview, _)| overview);
        let deposit = prospect::deposit(view, overview.as_ref(), &needed);
        deposits.insert(view.node.account.clone(), deposit);
    }
    deposits
}

fn line(view: &View, row: &Payment, deposits: &BTreeMap<String, Markup>) -> Option<Line> {
    let mut tone = payment_tone(row);
    let (rank, text) = match Status::of(row) {
        Status::Failed
        | Status::AbortedByzantine
        | Status::AbortedSplit
        | Status::AbortedTimeout => {
            let text = html! { "Failed. Do not pay in another way until the payment's page says that this is safe." };
            (Rank::Failed, text)
        }
        Status::Expired => {
            let text = html! { "Expired. The payment's page says whether it was requested again." };
            (Rank::Expired, text)
        }
        // The page of the run has its own notice for the stops of this trustee.
        _ if !is_open(row) || needs_own_review(row, &view.me.name) => return None,
        _ if is_short(row) => {
            let deposit = deposits.get(&view.node.account)?;
            let text = html! { "Approved, but waiting for money. " (deposit) };
            (Rank::ShortOfMoney, text)
        }
        _ if !declines(row).is_empty() => {
            let text =
                html! { (stops::declines(view, row)) " " (prospect::after_decline(view, row)) };
            (Rank::Declined, text)
        }
        _ if answers::own(view, row) == RequestAct::Approve => {
            let text;
            (tone, text) = answers::after_approval(view, row);
            (Rank::Waiting, html! { (text) })
        }
        _ => {
            tone = "";
            (Rank::Waiting, html! { (answers::waiting(view, row)?) })
        }
    };
    Some(Line { rank, tone, text })
}

/// Says which rows a line is about, unless it is about all of them.
fn subject(same: &[(Line, &View, &Payment)], all: usize) -> Markup {
    html! {
        @match same {
            _ if same.len() == all => {}
            [(line, view, row)] if line.rank != Rank::Waiting => {
                a href=(view.link(&payment_url(&row.tx_id))) { (payment::heading(view, row)) } ": "
            }
            _ => { (count(same.len(), "payment")) ": " }
        }
    }
}

/// The banner for the rows of a run on all its accounts.
pub(super) async fn of(rows: &[(&View, &Payment)]) -> Markup {
    let deposits = deposits(rows).await;
    let with_line = |&(view, row)| Some((line(view, row, &deposits)?, view, row));
    let mut lines = Vec::from_iter(rows.iter().filter_map(with_line));
    lines.sort_by(|(one, ..), (next, ..)| (one.rank, &one.text.0).cmp(&(next.rank, &next.text.0)));
    let alike = Vec::from_iter(lines.chunk_by(|one, next| one.0.text.0 == next.0.text.0));
    let (shown, rest) = alike.split_at(alike.len().min(MOST_LINES));
    let left_out: usize = rest.iter().map(|same| same.len()).sum();
    html! {
        @for same in shown {
            @let line = &same[0].0;
            p .standing.notice[!line.tone.is_empty()].(line.tone) { (subject(same, rows.len())) (line.text) }
        }
        @if left_out > 0 { p .small.faint { "The rows below say where the other " (count(left_out, "payment")) " stand." } }
    }
}

//! The page of a payment run on all its accounts.

use std::collections::BTreeSet;

use axum::http::StatusCode;
use axum::response::{IntoResponse as _, Redirect, Response};
use futures_util::future::join_all;
use maud::{Markup, html};
use quorate_invoice::Status;
use quorate_protocol::wire::{Payment, PaymentStage, RequestAct, RunId};
use quorate_review::stops::needs_own_review;
use quorate_review::{CHUNK, Entry, Plan, RunRows, Source, is_open};

use super::drafts::Sent;
use super::review::{self, Intent};
use super::run_list::Series;
use super::run_table::table;
use super::words::{amount, badge, count, empty, payment_url, run_url};
use super::{
    Accounts, View, answers, last_run, payment, payments, problem, run_banner, stops, upload,
};
use crate::error::Problem;

/// The most rows of a page that refreshes itself.
const MOST_LIVE: usize = 200;

pub(super) fn named(sent: &Sent) -> Option<RunId> {
    Some(RunId {
        requested_by: sent.get("by").to_owned(),
        expires_ms: sent.get("expires").parse().ok()?,
    })
}

pub(super) fn view_of<'a>(accounts: &'a Accounts, name: &str) -> Result<&'a View, Problem> {
    let why = format!("the account {name} does not answer, so nothing was done");
    let found = accounts.views.iter().find(|it| it.node.account == name);
    found.ok_or_else(|| Problem::new(StatusCode::CONFLICT, "ACCOUNT_UNREACHABLE", why))
}

/// All rows of a run on one account, in the order of their file.
pub(super) async fn rows(view: &View, id: &RunId) -> Result<RunRows, Problem> {
    let mut rows = view.node.session().run(id).await?;
    if !rows.is_whole {
        let caveat =
            "The run changed while it was read, so rows may be missing. Load this page again.";
        rows.found.caveats.push(caveat.into());
    }
    Ok(rows)
}

fn is_left_out(view: &View, payment: &Payment) -> bool {
    is_open(payment) && needs_own_review(payment, &view.me.name)
}

/// Whether an act on the whole run covers a row. It never undoes a decline or a colleague's stop.
fn covers(view: &View, act: RequestAct, payment: &Payment) -> bool {
    match act {
        RequestAct::Cancel => answers::may(view, act, payment),
        // A row that nobody approves now needs the stop too, because a policy or a colleague can
        // approve it later. Only a row that the person has declined needs none.
        RequestAct::Withdraw if payment.states_facts => {
            answers::may(view, RequestAct::Decline, payment)
        }
        _ => answers::may(view, act, payment) && !is_left_out(view, payment),
    }
}

pub(super) async fn page(mut accounts: Accounts, sent: Sent) -> Result<Response, Problem> {
    let id =
        named(&sent).ok_or_else(|| Problem::invalid("this link to a payment run is incomplete"))?;
    let act = Some(sent.get("act")).filter(|it| ["cancel", "withdraw"].contains(it));
    let (intent, url) = (Intent::read(act.unwrap_or("approve"), "")?, run_url(&id));
    let skip = usize::from(sent.get("skip").parse::<u16>().unwrap_or(0));
    let mut found = Vec::new();
    let mut name = String::new();
    let mut repeats = None;
    let mut file_rows = 0;
    let mut continued = BTreeSet::new();
    let mut doubts = BTreeSet::new();
    let answered = join_all(accounts.views.iter().map(|it| rows(it, &id))).await;
    for (at, answer) in answered.into_iter().enumerate() {
        match answer {
            Ok(rows) => {
                if name.is_empty() {
                    name = rows.label.name;
                }
                repeats = repeats.or(rows.label.repeats);
                file_rows = file_rows.max(rows.label.file_rows as usize);
                continued.extend(rows.label.continues_ms);
                doubts.extend(
                    rows.doubts
                        .into_iter()
                        .map(|doubt| (doubt.tx_id, doubt.message)),
                );
                found.push((at, rows.found));
            }
            Err(problem) => accounts.fail(at, problem),
        }
    }
    let unreached = match act {
        Some(_) => accounts.unreached().await,
        None => None,
    };
    let views = &accounts.views;
    let all = Vec::from_iter(
        found
            .iter()
            .flat_map(|(at, it)| it.payments.iter().map(|it| (&views[*at], it))),
    );
    let offers = |act| {
        all.iter()
            .filter(|(view, it)| covers(view, act, it))
            .count()
    };
    accounts.is_live = act.is_none() && offers(intent.act) == 0 && all.len() <= MOST_LIVE;
    let caveats = html! {
        @if let Some(warning) = &unreached { (warning) }
        @for it in found.iter().flat_map(|it| &it.1.caveats) { p .notice.warn { (it) } }
    };
    let (view, first) = match all[..] {
        [] => {
            let main = html! { (caveats) (empty("No payment of this run was found", &html! { "Search for its references under Payments." })) };
            return Ok(accounts.show("Payment run", &main).into_response());
        }
        [(view, only)]
            if accounts.is_whole() && caveats.0.is_empty() && sent.get("skip").is_empty() =>
        {
            return Ok(Redirect::to(&view.link(&payment_url(&only.tx_id))).into_response());
        }
        [first, ..] => first,
    };
    let (mut parts, mut others, mut failures) = (Vec::new(), Vec::new(), Vec::new());
    for (at, rows) in &found {
        let view = &views[*at];
        let mut entries = Vec::from_iter(rows.payments.iter().cloned().map(|payment| Entry {
            row: None,
            memo: String::new(),
            payment,
        }));
        entries.sort_by_key(|it| !covers(view, intent.act, &it.payment));
        if act.is_none() {
            entries = entries.into_iter().skip(skip).take(CHUNK).collect();
        }
        let mut done =
            entries.split_off(entries.partition_point(|it| covers(view, intent.act, &it.payment)));
        if act.is_some() {
            done.retain(|it| {
                let was_released = it.payment.request.iter().any(|it| !it.tries.is_empty());
                match Status::of(&it.payment) {
                    Status::Confirmed => true,
                    Status::Cancelled => false,
                    _ => was_released,
                }
            });
            parts.extend((entries.len() + done.len() > 0).then(|| {
                (
                    view,
                    Plan {
                        entries,
                        done,
                        ..Plan::default()
                    },
                )
            }));
            continue;
        }
        let items = Vec::from_iter(entries.iter().map(Entry::item));
        if !items.is_empty() && view.fresh {
            match Plan::new(view.node.session(), intent.act, Source::Run(&items)).await {
                Ok(plan) => parts.push((view, plan)),
                Err(error) => failures.push((view, Problem::from(error))),
            }
        } else {
            done.extend(entries);
        }
        others.extend((!done.is_empty()).then_some((view, done)));
    }
    if act.is_some() {
        let main = html! { (caveats) (review::body_without(&accounts.missing(), intent, &parts, (&url, 0))) (review::back(&url, "Back to the run")) };
        return Ok(accounts
            .show(&intent.question(&parts), &main)
            .into_response());
    }
    let shown: usize = parts
        .iter()
        .map(|(_, it)| it.entries.len() + it.done.len() + it.skipped.len())
        .sum();
    let declined = Vec::from_iter(
        all.iter()
            .filter(|(view, payment)| is_left_out(view, payment)),
    );
    let has_approvals = all.iter().any(|(view, payment)| {
        answers::may(view, RequestAct::Withdraw, payment) && !is_left_out(view, payment)
    });
    let banner = run_banner::of(&all).await;
    // Nodes that share no machine, or an older one, cannot keep two people's runs apart.
    let makers = BTreeSet::from_iter(
        all.iter()
            .map(|it| &it.1.requested_by_person)
            .filter(|it| !it.is_empty()),
    );
    let mut compared = html! {};
    if let Some(earlier) = repeats.filter(|_| shown > 0) {
        let rows = Vec::from_iter(
            found
                .iter()
                .map(|(at, rows)| (&views[*at], &*rows.payments)),
        );
        compared = last_run::since(&earlier, &rows).await;
    }
    // A corrected run keeps its outdated rows, which its file no longer has.
    let kept = all
        .iter()
        .filter(|(_, row)| Status::of(row) != Status::Cancelled)
        .count();
    continued.remove(&id.expires_ms);
    let counted = match all.len() - kept {
        _ if !continued.is_empty() && (1..file_rows).contains(&kept) => {
            format!("{kept} of the {file_rows} payments of a run")
        }
        cancelled @ 1.. if kept > 0 => format!(
            "Run of {}, and {cancelled} cancelled",
            count(kept, "payment")
        ),
        _ => format!("Run of {}", count(all.len(), "payment")),
    };
    let can_repeat = view.requests() && all.iter().any(|(_, row)| payment::can_repeat(row));
    let series = Series::of(views, &id).await;
    let again = view.top(&url.replacen("./run", "./again", 1));
    let selected = format!("{}:{}", id.requested_by, id.expires_ms);
    let has_paid_rows =
        |rows: &[Payment]| rows.iter().any(|it| Status::of(it) == Status::Confirmed);
    let is_unverified = id.requested_by != view.rules.node_id;
    let main = html! {
        h1 {
            @if name.is_empty() { (counted) }
            @else if is_unverified { q { bdi { (name) } } " " (badge("", "unverified name")) }
            @else { bdi { (name) } }
        }
        div #run data-live {
            p .faint.small { @if !name.is_empty() { (counted) ". " } "Requested " (answers::asked(view, first)) @if all.iter().any(|(_, row)| is_open(row)) { ". Expires " (view.date(id.expires_ms)) } "." }
            (caveats)
            @if can_repeat { (series.notice("open")) }
            @if !continued.is_empty() { p #continued .small {
                "This run continues what was requested earlier:"
                @for (at, expires_ms) in continued.iter().copied().enumerate() {
                    " " a href={ (view.top(&run_url(&RunId { expires_ms, ..id.clone() }))) "&skip=0" } { "part " (at + 1) }
                }
            } }
            @if makers.len() > 1 { p .notice.bad { "Different people have requested these rows: " (quorate_invoice::listed(&makers, 10)) ". Details names the requester of each." } }
            (banner)
            @if parts.len() != 1 || shown < all.len() {
                div .card.totals { @for it in found.iter().flat_map(|it| &it.1.sums) {
                    @let stage = match it.stage() { PaymentStage::Paid => " paid", PaymentStage::Open => " open", PaymentStage::Declined => " declined", _ => " stopped or failed" };
                    p { strong { (amount(&it.amount, &it.asset, &it.token)) } " " span .faint { (it.count) (stage) } }
                } }
            }
            p .actions {
                @if has_approvals { a .button href={ (url) "&act=withdraw" } { "Take back my approvals…" } }
                @if offers(RequestAct::Cancel) > 0 { a .button href={ (view.top(&url)) "&act=cancel" } { "Cancel the run…" } }
                @if can_repeat && series.latest().is_none() { a .button href=(again) { "Pay this run again" } }
                // An earlier run may have wallets that its payees have since left.
                @if series.latest().is_none() { (super::payees::save_payees_button(&id, &all)) }
            }
            @if !declined.is_empty() {
                div #declined .finding.notice.bad {
                    strong { "Stopped by your company, and left out (" (declined.len()) ")" }
                    @for (view, it) in declined {
                        @let own = it.request.iter().flat_map(|it| &it.declines).find(|it| it.node_id == view.rules.node_id);
                        @if it.stops.is_empty() {
                            p { (link(view, &it.tx_id)) " " (it.declined_by_person) @if let Some(own) = own.filter(|it| !it.reason.is_empty()) { ": " q { bdi { (own.reason) } } } }
                        } @else {
                            p { (link(view, &it.tx_id)) } (stops::in_row(view, it))
                        }
                    }
                }
            }
        }
        @for (view, it) in &failures { h2 { "The payments from " (view.node.account) " could not be reviewed" } (problem::notice(it)) }
        (compared)
        @if !doubts.is_empty() {
            details #doubts .small {
                summary { "All doubts that the requester accepted (" (doubts.len()) ")" }
                @for (tx_id, message) in &doubts { p { @if !tx_id.is_empty() { (tx_id) ": " } bdi { (message) } } }
            }
        }
        @if shown > 0 { details .compare { summary { "Compare with my file" } div .card { (upload::form(view, &sent)) } } }
        (review::body(intent, &parts, (&url, offers(intent.act).saturating_sub(shown))))
        div #rest data-live {
            p .actions {
                @if found.iter().any(|it| it.1.payments.len() > skip + CHUNK) { a .button href={ (url) "&skip=" (skip + CHUNK) } { "Show the next rows" } }
            }
            @if shown > 0 && !others.is_empty() { h2 { "The rest of this run" } }
            @for (view, rows) in &others { (table(view, rows, false, true)) }
            p .actions.small {
                @for (at, _) in found.iter().filter(|(_, rows)| has_paid_rows(&rows.payments)) { (payments::export(&views[*at], 0, 0, &[("run", &selected)])) }
                @if can_repeat && series.latest().is_some() { a href=(again) { "Pay this earlier run again anyway" } }
            }
            (series.history())
        }
    };
    Ok(accounts.show_bare(&counted, &main).into_response())
}

pub(super) fn link(view: &View, tx_id: &str) -> Markup {
    html! { a href=(view.link(&payment_url(tx_id))) { (tx_id) } }
}

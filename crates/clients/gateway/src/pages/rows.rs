//! The table that every list of payments uses. Nothing in a row is cut off.

use maud::{Markup, html};
use quorate_invoice::Status;
use quorate_invoice::status::dated_ms;
use quorate_invoice::warning::message_of;
use quorate_protocol::wire::Payment;
use quorate_review::{is_open, merged, warnings_of};

use super::review::pick;
use super::words::{amount, badge, ballot_url, chain_memo, memo, payment_url, status};
use super::{View, answers, findings, names, stops, wording};

/// How many transfers of a batch its row shows.
const MOST_MOVEMENTS: usize = 3;

pub(super) fn table(rows: &Markup) -> Markup {
    table_with(&["Payment", "Reference", "Status", "Date", "Amount"], rows)
}

pub(super) fn table_with(headings: &[&str], rows: &Markup) -> Markup {
    html! {
        table .rows {
            thead { tr { @for it in headings { th scope="col" { (it) } } } }
            tbody { (rows) }
        }
    }
}

/// One account's open payments, which an approver can tick and answer together.
pub(super) fn to_answer(view: &View, payments: &[&Payment], can_withdraw: bool) -> Markup {
    let can_pick = view.approves() && payments.iter().any(|it| is_open(it));
    html! {
        form .plain.card.list method="post" action=(view.link("./review")) data-keep="picks" {
            @if can_pick {
                div .actions.tools {
                    label .scripted { input type="checkbox" data-all; "All" }
                    button .quiet name="act" value="decline" { "Decline…" }
                    @if can_withdraw { button .quiet name="act" value="withdraw" { "Take back…" } }
                    button name="act" value="approve" { "Approve" span .how-many { " " span data-count {} } "…" }
                }
            }
            (table(&html! { @for it in payments { (row(view, it, can_pick, &html! { (standing(view, it)) (checks(it)) })) } }))
        }
    }
}

/// Where an open payment stands for this person.
fn standing(view: &View, payment: &Payment) -> Markup {
    html! {
        @if payment.due_vote.is_some() { (badge("warn", "Your company must sign")) }
        @else if let Some(request) = payment.request.as_ref().filter(|_| Status::of(payment) == Status::Open) {
            span .badge title=(answers::approvers(view, payment)) { (payment.approved_by.len()) " of " (request.threshold) " approved" }
            @if let Some(own) = answers::own_badge(view, payment) { " " (own) }
            @for name in payment.approved_by_people.iter().filter(|it| **it != view.me.name) { " " (badge("open", &format!("{name} approved"))) }
        } @else { (status(payment)) }
    }
}

/// Names every decisive warning, so that a row without a badge has been checked and has none.
fn checks(payment: &Payment) -> Markup {
    let all = merged(warnings_of(payment));
    html! {
        @if payment.policy.as_ref().is_some_and(|it| it.enforced && it.result == "refuse") { " " (badge("bad", findings::title("refuse"))) }
        @if payment.unchecked { " " (badge("warn", "Not checked yet")) }
        @for same in all.chunk_by(|a, b| a.reason == b.reason) {
            @let it = &same[0];
            " " span .badge.(findings::tone(&it.reason)) title=(wording::message(&message_of(it))) { (findings::title(&it.reason)) }
        }
    }
}

/// The cell with the date, the requester and the expiry.
pub(super) fn origin(view: &View, payment: &Payment) -> Markup {
    html! {
        td .when {
            (view.date(dated_ms(payment))) " "
            @if let Some(request) = &payment.request {
                small .requester { "by " @if !payment.requested_by_person.is_empty() { bdi { (payment.requested_by_person) } " at " } (request.requested_by) }
                @if Status::of(payment) == Status::Open { " " small .expiry { "expires " (view.frame.zone.show(request.expires_ms, "%-d %b")) } }
            }
        }
    }
}

/// How many lines of a text a list shows. Every review has all of them.
const MOST_LINES: usize = 4;

fn payee(name: &str, address: &str) -> Markup {
    html! { @if name.is_empty() { code { (address) } } @else { strong { bdi { (name) } } } }
}

pub(super) fn row(view: &View, it: &Payment, can_pick: bool, badges: &Markup) -> Markup {
    let url = match it.request.is_none() && Status::of(it) == Status::Collecting && view.operates()
    {
        true => ballot_url(&it.tx_id),
        false => payment_url(&it.tx_id),
    };
    let (moved, rest) = it
        .movements
        .split_at(it.movements.len().min(MOST_MOVEMENTS));
    html! {
        tr {
            td .payee {
                @if names::is_unverified(it) { strong { (names::name(it)) } " " code { (it.payee) } (chain_memo(it)) }
                @else if !it.payee.is_empty() { (payee(&it.payee_name, &it.payee)) (chain_memo(it)) }
                @else if let Some(text) = quorate_invoice::text::of_payment(it) { (super::words::framed(&text, MOST_LINES)) }
                @else if moved.is_empty() { (view.describe(it)) }
                @else {
                    @for it in moved { div { (payee(&it.payee_name, &it.payee)) } }
                    small { @if it.gas > 0 { "In a batch" } @else { "With a contract call" } }
                }
                @if let Some(request) = &it.request { " " small { (memo(names::note(it, &request.memo))) } }
                (stops::in_row(view, it))
            }
            th scope="row" {
                @if can_pick && is_open(it) { label .pick { input type="checkbox" name="pick" value=(pick(it, "")) aria-label={ "Select " (it.tx_id) }; } }
                @match quorate_review::derived_from(it) {
                    Some(start) => a .small href=(view.link(&url)) title=(it.tx_id) aria-label=(it.tx_id) { (start) "…" },
                    None => a href=(view.link(&url)) { (it.tx_id) },
                }
                @if !view.accounts.is_empty() && !can_pick { " " small { "from " (view.node.account) } }
            }
            td .flags { (badges) }
            (origin(view, it))
            td .amount {
                @if !it.payee.is_empty() { (amount(&it.amount, &it.asset, &it.token)) }
                @else {
                    @for it in moved { div { (amount(&it.amount, &it.asset, &it.token)) } }
                    @if !rest.is_empty() { small { "and " (rest.len()) " more" } }
                }
            }
        }
    }
}

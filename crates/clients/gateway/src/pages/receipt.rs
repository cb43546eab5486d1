//! The printable receipt of a paid payment.

use axum::extract::Query;
use maud::html;
use quorate_invoice::status::dated_ms;
use quorate_invoice::{Finding, Status};
use quorate_protocol::wire::{FindRunsRequest, Payment};
use quorate_review::Notice;

use super::words::{amount, empty, payment_url};
use super::{Page, View, calls, field, findings, names, payment, review};
use crate::api::Pairs;

/// The findings that leave it uncertain whether the payee has the money.
const DOUBTS: [Finding; 4] = [
    Finding::FinalityBroken,
    Finding::NotOnChain,
    Finding::LogsUnread,
    Finding::DetailsMissing,
];

async fn run_name(view: &View, paid: &Payment) -> Option<String> {
    let wanted = FindRunsRequest {
        runs: vec![paid.run_id()?],
        ..FindRunsRequest::default()
    };
    let run = view.node.session().find_runs(wanted).await.ok()?.pop()?;
    Some(run.label?.name).filter(|name| !name.is_empty())
}

pub(super) async fn page(mut view: View, Query(query): Query<Pairs>) -> Page {
    view.is_live = false;
    let tx_id = field(&query, "tx_id");
    let found = payment::under_id(&view, tx_id).await?;
    let is_paid = |payment: &&Payment| Status::of(payment) == Status::Confirmed;
    let Some(paid) = found.iter().find(is_paid) else {
        let hint = html! { "Only a payment that is paid has a receipt." };
        let back = found
            .first()
            .map(|it| review::back(&payment_url(&it.tx_id), "See where it stands"));
        let main = html! { (empty("This payment is not paid", &hint)) (back.unwrap_or_default()) };
        return view.show("Receipt", &main);
    };
    let mut doubts = Notice::about(paid, None);
    doubts.retain(|notice| DOUBTS.iter().any(|doubt| notice.reason == *doubt));
    let run = run_name(&view, paid).await;
    let note = paid.request.as_ref().map_or("", |request| &request.memo);
    let note = names::note(paid, note);
    let main = html! {
        article #receipt .card.payment.own-page {
            p .faint { "Payment receipt" }
            h1 { @if paid.payee.is_empty() { bdi .value { (view.describe(paid)) } } @else { (amount(&paid.amount, &paid.asset, &paid.token)) } }
            @if doubts.is_empty() { p .standing.notice.good { "Paid on " (view.time(dated_ms(paid))) "." } }
            @for doubt in &doubts { p .notice.bad { strong { (findings::title(&doubt.reason)) ": " } (super::wording::message(&doubt.message)) "." } }
            dl .facts {
                @if !paid.payee_name.is_empty() || names::is_unverified(paid) { dt { "Payee" } dd { (names::name(paid)) } }
                @if !paid.payee.is_empty() { dt { "Address" } dd .address { (paid.payee) } }
                @if !paid.chain_memo.is_empty() { dt { "Chain memo" } dd .value { bdi { (paid.chain_memo) } } }
                @if !note.is_empty() { dt { "Note" } dd { bdi { (note) } } }
                @if let Some(run) = &run { dt { "Run" } dd { bdi { (run) } } }
                dt { "Reference" } dd { (paid.tx_id) }
                dt { "Paid from" } dd { @if let Some(account) = view.account_name() { (account) ", " } @else { "Your account " } (view.network()) }
                @if let Some(address) = super::balances::only_address(&view) { dt { "Its address" } dd .address { (address) } }
                @if let Some(request) = &paid.request {
                    dt { "Requested" }
                    dd { @if !paid.requested_by_person.is_empty() { bdi { (paid.requested_by_person) } " at " } (request.requested_by) ", " (view.time(request.opened_ms)) }
                }
                dt { "Approved by" }
                dd { (paid.approved_by.join(", ")) @if !paid.approved_by_people.is_empty() { " (at " (view.rules.node_id) ": " bdi { (paid.approved_by_people.join(", ")) } ")" } }
                @if !paid.token.is_empty() { dt { "Token" } dd .address { (paid.token) } }
                @if !paid.transaction_hash.is_empty() { dt { "Transaction" } dd .address { (paid.transaction_hash) } }
                @if paid.block_number > 0 { dt { "Block" } dd { (paid.block_number) } }
            }
            (calls::list(paid))
            p .faint.small { "This receipt was made on " (view.time(view.rules.server_time_ms)) "." @if !paid.transaction_hash.is_empty() { " Anybody can look the transaction up on the network." } }
        }
        p .actions.unprinted {
            button .scripted type="button" data-print { "Print" }
            a .button href=(payment_url(&paid.tx_id)) { "Back to the payment" }
        }
    };
    view.show_bare(&format!("Receipt for {}", paid.tx_id), &main)
}

//! One account's plain lists, which can be sorted, and which also work with an older node.

use axum::extract::Query;
use maud::html;
use quorate_protocol::wire::{
    ListPaymentsRequest, ListPaymentsResponse, PaymentScope, PaymentSort,
};

use super::words::{empty, status, url};
use super::{Page, View, field, payments, rows};
use crate::api::Pairs;
use crate::error::Problem;

pub(super) const FILTERS: [&str; 6] = ["text", "payee", "asset", "from", "to", "confirmed"];

pub(super) async fn open(view: View, Query(query): Query<Pairs>) -> Page {
    page(view, &query, PaymentScope::Open).await
}

pub(super) async fn past(mut view: View, Query(query): Query<Pairs>) -> Page {
    // The dates come from the chain, whose endpoints an open page must not keep asking.
    view.is_live = false;
    page(view, &query, PaymentScope::History).await
}

pub(super) async fn page(mut view: View, query: &Pairs, scope: PaymentScope) -> Page {
    let get = |name| field(query, name).trim();
    let (from_ms, until_ms) = view
        .frame
        .zone
        .period(get("from"), get("to"))
        .map_err(Problem::invalid)?;
    let sort = match get("sort").trim_start_matches('-') {
        "" => PaymentSort::Unspecified,
        name => PaymentSort::from_str_name(&format!("PAYMENT_SORT_{}", name.to_uppercase()))
            .ok_or_else(|| {
                Problem::invalid(format!(
                    "the list cannot be sorted by {name:?}. Use time, id, amount or payee"
                ))
            })?,
    };
    let mut request = ListPaymentsRequest {
        scope: scope.into(),
        from_ms,
        until_ms,
        payee: get("payee").to_owned(),
        asset: get("asset").to_owned(),
        text: get("text").to_owned(),
        confirmed_only: !get("confirmed").is_empty(),
        chain_details: scope == PaymentScope::History,
        sort: sort.into(),
        descending: get("sort").starts_with('-'),
        page_size: 200,
        page_token: get("page").to_owned(),
    };
    let method = "RequestService/ListPayments";
    let mut answer = view.look(method, request.clone()).await;
    let lacks_blocks = answer.is_err() && request.chain_details;
    if lacks_blocks {
        request.chain_details = false;
        answer = view.look(method, request).await;
    }
    let list: ListPaymentsResponse = answer?;
    let filters = FILTERS.map(|it| (it, get(it)));
    let link = |sort, page| {
        url(
            &view.path,
            &[&filters[..], &[("sort", sort), ("page", page)]].concat(),
        )
    };
    let (is_past, has_more) = (
        scope == PaymentScope::History,
        !list.next_page_token.is_empty(),
    );
    let main = html! {
        p .faint {
            @for (name, value) in filters.iter().filter(|it| !it.1.is_empty()) { "Filter " (name) ": " bdi { (value) } ". " }
            a href=(view.top("./payments")) { "Search all payments" }
        }
        @if lacks_blocks { p .notice.warn { "The chain has not shown these payments, so each counts at the time of its confirmation. The books may have an earlier date." } }
        nav .chips aria-label="Order" {
            @for (sort, name) in [("-time", "Newest"), ("-amount", "Largest"), ("payee", "By payee"), ("id", "By reference")] {
                a href=(link(sort, "")) aria-current=[(get("sort") == sort).then_some("true")] { (name) }
            }
        }
        div #payments data-live {
            @if list.payments.is_empty() { (empty("Nothing matches", &html! { @if has_more { "Older payments on the next page may match." } })) }
            @else if is_past { div .card.list { (rows::table(&html! { @for it in &list.payments { (rows::row(&view, it, false, &status(it))) } })) } }
            @else { (rows::to_answer(&view, &Vec::from_iter(&list.payments), scope == PaymentScope::Open)) }
            @if is_past && has_more { p .faint { "The history is divided into pages by time, so an order applies within each page." } }
            p .actions {
                @if has_more { a #older .button href=(link(get("sort"), &list.next_page_token)) { "Next page" } }
                @if is_past { (payments::export(&view, from_ms, until_ms, &filters[..3])) }
            }
        }
    };
    let title = match scope {
        PaymentScope::Inbox => "Needs approval",
        PaymentScope::Open => "Open payments",
        _ => "History",
    };
    view.show(title, &main)
}

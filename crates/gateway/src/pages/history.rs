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

pub(super) async fn past(view: View, Query(query): Query<Pairs>) -> Page {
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
    let request = ListPaymentsRequest {
        scope: scope.into(),
        from_ms,
        until_ms,
        payee: get("payee").to_owned(),
        asset: get("asset").to_owned(),
        text: get("text").to_owned(),
        confirmed_only: !get("confirmed").is_empty(),
        chain_details: false,
        sort: sort.into(),
        descending: get("sort").starts_with('-'),
        page_size: 200,
        page_token: get("page").to_owned(),
    };
    let list: ListPaymentsResponse = view.look("RequestService/ListPayments", request).await?;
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

//! The payees of all accounts, and the page of one payee.

mod adding;
mod pending;
mod saving;
mod ticks;

use std::collections::BTreeMap;
use std::sync::Arc;

use axum::Router;
use axum::extract::Query;
use axum::routing::{get, post};
use maud::html;
use quorate_invoice::Finding;
use quorate_invoice::search::fold;
use quorate_protocol::wire::{
    GetAddressBookRequest, GetAddressBookResponse, ListPayeeProposalsRequest,
    ListPayeeProposalsResponse, Payee, PayeeState,
};

pub(super) use self::pending::pending_payees;
pub(super) use self::saving::save_payees_button;
use super::{Accounts, Page, field, payments, words};
use crate::access::Site;
use crate::api::Pairs;

/// The most payees on one page. The search finds the others.
const SHOWN: usize = 200;

pub(super) fn routes() -> Router<Arc<Site>> {
    Router::new()
        .route("/payees", get(list).post(adding::sign))
        .route("/payee", get(one))
        .route("/add-payee", get(adding::form))
        .route("/payee-challenge", post(adding::challenge))
        .route("/save-payees", get(saving::page))
        .route("/payee-list-challenge", post(ticks::challenge))
        .route("/stop-payee", post(adding::stop))
}

/// A name in lower case, with one ordinary space between its words.
fn plain(name: &str) -> String {
    Vec::from_iter(name.to_lowercase().split_whitespace()).join(" ")
}

/// Each account's entry for a payee, by its plain name.
async fn by_name(accounts: &mut Accounts) -> BTreeMap<String, Vec<(usize, Payee)>> {
    let books = accounts.look::<GetAddressBookResponse, _>("RequestService/GetAddressBook", |_| {
        GetAddressBookRequest::default()
    });
    let mut all = BTreeMap::<_, Vec<_>>::new();
    for (at, book) in books.await {
        for it in book.payees {
            all.entry(plain(&it.name)).or_default().push((at, it));
        }
    }
    all
}

async fn list(mut accounts: Accounts, Query(query): Query<Pairs>) -> Page {
    let (mut payees, wanted) = (by_name(&mut accounts).await, field(&query, "q").trim());
    let is_long = payees.len() > 10;
    let part = fold(&plain(wanted));
    let lists = accounts
        .look::<ListPayeeProposalsResponse, _>("PeopleService/ListPayeeProposals", |_| {
            ListPayeeProposalsRequest {}
        });
    let mut lists = lists.await;
    // A node knows only the payees of its own account.
    for new in lists.iter_mut().flat_map(|it| &mut it.1.proposals) {
        let same = payees.get(&plain(&new.name)).into_iter().flatten();
        for (at, it) in same.filter(|it| it.1.address != new.address) {
            new.warnings.push(Finding::LookalikePayee.warning(format!(
                "this name already has another address ({}: {}). Thieves often claim that a known payee has a new one",
                accounts.views[*at].node.account, it.address
            )));
        }
    }
    payees.retain(|name, all| {
        let mut addresses = all.iter().map(|(_, payee)| &payee.address);
        fold(name).contains(&part) || addresses.any(|address| fold(address).contains(&part))
    });
    let lists = Vec::from_iter(lists.iter().map(|(at, it)| (&accounts.views[*at], it)));
    let all = lists
        .iter()
        .flat_map(|(view, list)| list.proposals.iter().map(move |it| (*view, *list, it)));
    let mut all = Vec::from_iter(all.filter(|it| it.2.state() != PayeeState::Added));
    all.sort_by_key(|it| std::cmp::Reverse(it.2.since_ms));
    let (stopped, pending): (Vec<_>, Vec<_>) = all
        .into_iter()
        .partition(|it| it.2.state() == PayeeState::Stopped);
    // An address must not change while a person compares it in order to confirm it.
    let confirms = pending
        .iter()
        .any(|(view, list, it)| adding::may_confirm(view, list, it));
    let main = html! {
        @if let Some((.., it)) = stopped.iter().find(|it| it.2.id == field(&query, "stopped")) {
            p .notice.good role="status" {
                bdi { (it.name) } " was stopped."
                @if !it.confirmed_by.is_empty() { " If your notification channel does not confirm that, call your operator." }
            }
        }
        @if !field(&query, "signed").is_empty() { i hidden data-forget="payee" {} }
        div #pending data-live[!confirms] { @for (view, list) in &lists { (pending::cards(view, list)) } }
        @for (view, list) in lists.iter().filter(|it| it.0.pays()) { (adding::offer(view, list)) }
        @if is_long || !wanted.is_empty() {
            form .fields role="search" {
                label { "Name or address" input type="search" name="q" value=(wanted); }
                div .actions { button .quiet { "Search" } }
            }
        }
        div #payees data-live {
            @if !payees.is_empty() {
                ul .items.card { @for entries in payees.values().take(SHOWN) { li { div .grow {
                    @let name = &entries[0].1.name;
                    a href=(words::url("./payee", &[("name", name)])) { bdi { (name) } }
                    @for (at, it) in entries { div .small.faint { (accounts.views[*at].prefix()) span .address { (it.address) } } }
                } } } }
            } @else if accounts.is_whole() {
                (words::empty(if wanted.is_empty() { "No payees yet" } else { "No payee matches" }, &html! { "A payee is a name for an address that your team has checked." }))
            }
            @if payees.len() > SHOWN { p .faint { "These are the first " (SHOWN) " of " (payees.len()) " payees. Search to find the others." } }
            @if !stopped.is_empty() {
                h2 { "Stopped or removed" }
                ul .items.card #stopped { @for (view, _, it) in stopped.iter().take(10) { li { div .grow {
                    bdi { (it.name) }
                    div .small.faint { (view.prefix()) span .address { (it.address) } }
                    div .small { (view.date(it.since_ms)) ": " bdi { (it.detail) } }
                } } } }
            }
        }
    };
    accounts.show("Payees", &main)
}

async fn one(mut accounts: Accounts, Query(query): Query<Pairs>) -> Page {
    let wanted = field(&query, "name").trim();
    if wanted.is_empty() {
        return list(accounts, Query(query)).await;
    }
    let entries = by_name(&mut accounts)
        .await
        .remove(&plain(wanted))
        .unwrap_or_default();
    let name = entries.first().map_or(wanted, |it| &it.1.name);
    let paid = payments::of_payee(&mut accounts, name).await;
    let main = html! {
        h1 { bdi { (name) } }
        @if entries.is_empty() && accounts.is_whole() { p .notice.warn { "No current payee has this name." } }
        @for (at, it) in &entries {
            @let view = &accounts.views[*at];
            section .card {
                dl .facts {
                    @if !view.accounts.is_empty() { dt { "Account" } dd { (view.node.account) ", " (view.network()) } }
                    dt { "Address" } dd { span .address { (it.address) } }
                    @for former in &it.former_addresses { dt { "Former address" } dd { span .address.faint { (former) } } }
                    dt { "Added by" } dd { @if it.added { "Two colleagues" } @else { "Your operator" } }
                }
                @if view.requests() {
                    div .actions { a .button.primary[entries.len() == 1] href=(view.link(&words::url("./new", &[("payee", &it.name)]))) { "New payment" } }
                }
            }
        }
        (paid)
    };
    accounts.show_bare(name, &main)
}

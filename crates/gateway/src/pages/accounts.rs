//! The inbox and the balances of all accounts. A caller with one account gets that account's pages.

use std::sync::Arc;

use axum::extract::Request;
use axum::handler::Handler as _;
use axum::http::request::Parts;
use axum::response::{IntoResponse as _, Response};
use futures_util::future::join_all;
use maud::{Markup, html};

use super::{View, document, navigation, payments, policy};
use crate::access::{HasSession, Named};
use crate::node::{Caller, Node};

/// The links to each account's pages.
pub(super) fn switch(accounts: &[String], root: &str, own: Option<&String>) -> Markup {
    html! {
        @if !accounts.is_empty() {
            nav #accounts aria-label="Accounts" {
                a href=(root) aria-current=[own.is_none().then_some("true")] { "All accounts" }
                @for name in accounts {
                    a href={ (root) "accounts/" (name) "/" } aria-current=[(own == Some(name)).then_some("true")] { (name) }
                }
            }
        }
    }
}

/// The caller, if it has several accounts and the path names none.
fn joint(request: &Request) -> Option<Arc<Caller>> {
    let caller = request.extensions().get::<Arc<Caller>>()?;
    (caller.nodes.len() > 1 && request.extensions().get::<Named>().is_none())
        .then(|| caller.clone())
}

pub(super) async fn inbox(request: Request) -> Response {
    match joint(&request) {
        Some(caller) => page(&caller, &request.into_parts().0, true).await,
        None => payments::home.call(request, ()).await,
    }
}

pub(super) async fn balances(request: Request) -> Response {
    match joint(&request) {
        Some(caller) => page(&caller, &request.into_parts().0, false).await,
        None => super::balances::page.call(request, ()).await,
    }
}

async fn page(caller: &Caller, parts: &Parts, is_inbox: bool) -> Response {
    let sections = join_all(caller.nodes.iter().map(|it| section(it, parts, is_inbox))).await;
    let bar = html! {
        (switch(&caller.accounts(), "./", None))
        nav aria-label="Sections" {
            a href="./" aria-current=[is_inbox.then_some("page")] { "Inbox" }
            a href="./balances" aria-current=[(!is_inbox).then_some("page")] { "Balances" }
            a href="./act?do=pause" { "Pause…" }
        }
        (navigation::caller(&caller.name, parts.extensions.get::<HasSession>().is_some(), "./"))
    };
    let title = if is_inbox {
        "Needs your approval"
    } else {
        "Balances"
    };
    document(
        title,
        &bar,
        &html! { @for it in sections { (it) } },
        is_inbox,
        "./",
    )
    .into_response()
}

/// An account that fails is named, and does not hide the others.
async fn section(node: &Arc<Node>, parts: &Parts, is_inbox: bool) -> Markup {
    let (name, base) = (&node.account, format!("./accounts/{}/", node.account));
    let shown = async {
        let mut view = View::of(node.clone(), parts).await?;
        (view.path, view.base) = (base.clone(), base.clone());
        let body = match is_inbox {
            true => payments::oldest(&mut view).await?,
            false => super::balances::part(&view).await?,
        };
        Ok::<_, crate::error::Problem>((view.network(), html! { (policy::banner(&view)) (body) }))
    };
    let (network, body) = shown.await.unwrap_or_else(|problem| {
        let notice =
            html! { p .notice.bad { "This account could not be reached: " (problem.message) } };
        (String::new(), notice)
    });
    html! {
        section .account id={ "account-" (name) } data-live[is_inbox] {
            h2 { a href=(base) { (name) } " " span .faint { (network) } }
            (body)
        }
    }
}

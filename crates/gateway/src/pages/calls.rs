//! The forms for a contract call and for a Transaction Builder file, and how calls are shown.

use axum::body::Bytes;
use axum::extract::Query;
use axum::http::{HeaderMap, header};
use maud::{Markup, html};
use quorate_protocol::wire::request_item::What;
use quorate_protocol::wire::{
    CallLine, CallOrder, CallsOrder, NameSource, Payment, RequestAct, RequestItem,
};
use quorate_review::{MAX_BATCH_FILE_LEN, Plan, Source, lines_of};

use super::field;
use super::payment::corrected;
use super::review::{self, Intent};
use super::upload::parts;
use super::words::{badge, days_field};
use super::{Page, View};
use crate::api::Pairs;

pub(super) async fn form(view: View, Query(query): Query<Pairs>) -> Page {
    let old = corrected(&view, field(&query, "tx_id")).await;
    show(&view, &old, &|name| field(&query, name).to_owned(), None)
}

/// Shows both forms with what was typed into them.
fn show(view: &View, old: &Markup, typed: &dyn Fn(&str) -> String, error: Option<&str>) -> Page {
    let line = |label: &str, name: &str, is_required: bool| {
        html! {
            label { (label) input name=(name) value=(typed(name)) required[is_required] autocapitalize="off" autocomplete="off"; }
        }
    };
    let main = html! {
        (old)
        @if let Some(error) = error {
            div .notice.bad role="alert" { p { "Nothing was requested or approved:" } @for line in error.lines() { p { (line) } } }
        }
        h2 { "From Safe's Transaction Builder" }
        p { "The calls of a file run in order, and a revert undoes all of them. You can request a file, or approve the open request with this id only if it has exactly the calls of your own copy." }
        form #batch .fields method="post" action="./calls" enctype="multipart/form-data" {
            (line("Id", "tx_id", true))
            label { "Transaction Builder file" input type="file" name="file" accept=".json,application/json" required; }
            (line("Memo (optional)", "memo", false))
            (line("Gas (leave it empty to have it estimated)", "gas", false))
            (days_field(&typed("days")))
            div .actions {
                button name="act" value="request" { "Request its calls…" }
                button .quiet name="act" value="approve" { "Approve if it matches…" }
            }
        }
        h2 { "One call" }
        form #call .fields method="post" action="./calls" enctype="multipart/form-data" {
            (line("Id", "tx_id", true))
            (line("Contract, by name or address", "to", true))
            (line("Function, such as deposit(uint256,address)", "function", true))
            (line("Arguments, separated by commas", "args", false))
            (line("Ether to send, such as 0.1 ETH (optional)", "amount", false))
            (line("Memo (optional)", "memo", false))
            (days_field(&typed("days")))
            div .actions { button name="act" value="request" { "Review" } }
        }
    };
    view.show("Contract calls", &main)
}

pub(super) async fn submit(view: View, headers: HeaderMap, body: Bytes) -> Page {
    let kind = headers.get(header::CONTENT_TYPE);
    let parts = parts(
        kind.and_then(|it| it.to_str().ok()).unwrap_or_default(),
        &body,
    );
    let typed = |name: &str| {
        let bytes = parts.get(name).filter(|it| it.len() <= MAX_BATCH_FILE_LEN);
        String::from_utf8_lossy(bytes.unwrap_or(&&[][..]))
            .trim()
            .to_owned()
    };
    let old = corrected(&view, &typed("tx_id")).await;
    let intent = Intent::read(&typed("act"), &typed("days"))?;
    let gas = Some(typed("gas"))
        .filter(|it| !it.is_empty())
        .map_or(Ok(0), |it| it.parse());
    let Ok(gas) = gas else {
        return show(
            &view,
            &old,
            &typed,
            Some("The gas must be a whole number, such as 500000."),
        );
    };
    let mut order = CallsOrder {
        gas,
        ..CallsOrder::default()
    };
    match parts.get("file") {
        Some(file) if file.len() > MAX_BATCH_FILE_LEN => {
            return show(
                &view,
                &old,
                &typed,
                Some("A Transaction Builder file may have at most 1 MiB."),
            );
        }
        Some(file) => order.builder_file = file.to_vec(),
        None => order.calls.push(CallOrder {
            to: typed("to"),
            amount: typed("amount"),
            function: typed("function"),
            args: typed("args"),
            data: Vec::new(),
        }),
    }
    let items = [RequestItem {
        tx_id: typed("tx_id"),
        what: Some(What::Calls(order)),
        memo: typed("memo"),
    }];
    let plan = Plan::new(view.node.session(), intent.act, Source::Named(&items)).await?;
    match plan
        .skipped
        .first()
        .filter(|_| intent.act == RequestAct::Request)
    {
        Some(refused) => show(&view, &old, &typed, Some(&refused.error.message)),
        None => review::page_below(&view, &old, intent, &plan, "./calls"),
    }
}

/// The calls of a payment. The requester's claims are set apart from what the node has decoded.
pub(super) fn list(payment: &Payment) -> Markup {
    html! {
        @if !payment.calls.is_empty() {
            div .calls {
                @if !payment.own_file.is_empty() { p { (payment.own_file) "." } }
                p { strong { "The calls, as your node has decoded them" } @if payment.gas > 0 { span .faint { " with " (payment.gas) " gas in all" } } }
                ol {
                    @for call in &payment.calls {
                        li {
                            @for line in lines_of(call) { (indented(&line)) }
                        }
                    }
                }
            }
        }
    }
}

fn indented(line: &CallLine) -> Markup {
    let text = html! {
        @match line.source() {
            NameSource::Book => div { (line.text) },
            NameSource::File => div { (badge("open", "names from your file")) " " (line.text) },
            _ => div .claim { (badge("warn", "unverified")) " The requester claims: " code { (line.text) } },
        }
    };
    (0..line.depth.min(8)).fold(text, |inner, _| html! { div .inner { (inner) } })
}

/// What the node's simulation has shown.
pub(super) fn effects(payment: &Payment) -> Markup {
    html! {
        @if let Some(effects) = &payment.effects {
            div .calls.effects {
                p { strong { "In your node's simulation" } }
                ul {
                    @for change in &effects.changes { li { (change.description) } }
                    @if effects.changes.is_empty() { li { "no balance and no allowance changes" } }
                }
                p .faint { (effects.scope) "." }
            }
        }
    }
}

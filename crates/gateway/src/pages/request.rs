//! The form for a new request, which leads to the review page.

use axum::Form;
use axum::extract::Query;
use maud::html;
use quorate_protocol::wire::request_item::What;
use quorate_protocol::wire::{
    GetAddressBookRequest, GetAddressBookResponse, PaymentOrder, RequestItem,
};
use quorate_review::{Plan, Source};
use serde::{Deserialize, Serialize};

use super::act::Kind;
use super::payment::corrected;
use super::review::{self, Intent};
use super::words::days_field;
use super::{Page, View, upload};
use crate::error::Problem;

/// What was typed. It is shown again after an error.
#[derive(Default, Deserialize, Serialize)]
#[serde(default)]
pub(super) struct Typed {
    tx_id: String,
    payee: String,
    amount: String,
    asset: String,
    chain_memo: String,
    kind: Option<Kind>,
    value: String,
    memo: String,
    days: String,
    /// The id of the FAILED payment whose page has led here.
    #[serde(skip_serializing)]
    replace: String,
}

pub(super) async fn form(view: View, Query(typed): Query<Typed>) -> Page {
    show(view, &typed, None).await
}

async fn show(mut view: View, typed: &Typed, error: Option<String>) -> Page {
    let request = GetAddressBookRequest { balances: false };
    let book: GetAddressBookResponse = view.look("RequestService/GetAddressBook", request).await?;
    let old = corrected(&view, &typed.tx_id).await;
    // A browser would otherwise select the first asset, and keep the amount.
    let is_unknown =
        !typed.asset.is_empty() && book.assets.iter().all(|it| it.symbol != typed.asset);
    let main = html! {
        (old)
        @if is_unknown {
            p .notice.warn { "The asset " code { (typed.asset) } " is not in your address book. Ask your operator to add it, or choose another asset. Then enter the amount again." }
        }
        p { "A request asks the trustees for their approval. Nothing is requested before you confirm it on the next page." }
        @if let Some(error) = error { p .notice.bad role="alert" { "This cannot be requested: " (error) } }
        form #single .fields method="post" action="./new" {
            label { "Id, such as the invoice number" input name="tx_id" value=(typed.tx_id) required maxlength="110" autocapitalize="off" autocomplete="off"; }
            @if view.pays() {
                label { "Payee, by name or address" input name="payee" value=(typed.payee) list="payees" required autocapitalize="off" autocomplete="off"; }
                datalist #payees { @for payee in &book.payees { option value=(payee.name) { (payee.address) } } }
                label { "Amount" input name="amount" value=[(!is_unknown).then_some(&typed.amount)] inputmode="decimal" placeholder="1250.50" required autocomplete="off"; }
                label {
                    "Asset"
                    select name="asset" required[is_unknown] {
                        @if is_unknown { option value="" selected { "Choose an asset" } }
                        @for asset in &book.assets { option selected[asset.symbol == typed.asset] { (asset.symbol) } }
                    }
                }
                @if view.has_chain_memos() {
                    label { "Chain memo, which is public (optional)" input name="chain_memo" value=(typed.chain_memo) maxlength="256" autocapitalize="off" autocomplete="off"; }
                }
            } @else {
                label {
                    "Kind"
                    select name="kind" {
                        option value="number" { "a number" }
                        option value="text" selected[matches!(typed.kind, Some(Kind::Text))] { "text" }
                        option value="hex" selected[matches!(typed.kind, Some(Kind::Hex))] { "bytes, in hexadecimal" }
                    }
                }
                label { "Value" input name="value" value=(typed.value) required autocomplete="off" autocapitalize="off"; }
            }
            label { "Memo (optional)" input name="memo" value=(typed.memo) maxlength="256"; }
            (days_field(&typed.days))
            div .actions { button { "Review" } }
        }
        @if view.makes_calls {
            p { a href="./calls" { "Call a contract, or upload a Transaction Builder file" } }
        }
        h2 { "From a spreadsheet" }
        (upload::form(&view, &|_| String::new()))
    };
    view.show("New request", &main)
}

pub(super) async fn submit(view: View, Form(typed): Form<Typed>) -> Page {
    let intent = Intent::read("request", &typed.days)?;
    let what = match typed.kind.map(|kind| kind.read(&view, &typed.value)) {
        Some(Ok(choice)) => What::Value((&choice).into()),
        Some(Err(problem)) => return show(view, &typed, Some(problem.message)).await,
        None if !typed.replace.is_empty() => What::Replace(typed.replace.clone()),
        None => What::Order(PaymentOrder {
            payee: typed.payee.trim().to_owned(),
            amount: typed.amount.trim().to_owned(),
            asset: typed.asset.clone(),
            chain_memo: typed.chain_memo.clone(),
        }),
    };
    let items = [RequestItem {
        tx_id: typed.tx_id.trim().to_owned(),
        what: Some(what),
        memo: typed.memo.trim().to_owned(),
    }];
    let plan = Plan::new(view.node.session(), intent.act, Source::Named(&items)).await?;
    if let Some(refused) = plan.skipped.first() {
        return show(view, &typed, Some(refused.error.message.clone())).await;
    }
    let query = serde_urlencoded::to_string(&typed).map_err(Problem::internal)?;
    let old = corrected(&view, &typed.tx_id).await;
    review::page_below(&view, &old, intent, &plan, &format!("./new?{query}"))
}

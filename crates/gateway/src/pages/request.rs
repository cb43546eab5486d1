//! The forms for a new request and for a spreadsheet. Both lead to the review page.

use axum::Form;
use axum::body::Bytes;
use axum::extract::Query;
use axum::http::{HeaderMap, header};
use maud::html;
use quorate_protocol::wire::request_item::What;
use quorate_protocol::wire::{
    GetAddressBookRequest, GetAddressBookResponse, PaymentOrder, RequestAct, RequestItem,
};
use serde::{Deserialize, Serialize};

use super::act::Kind;
use super::review::{self, Intent};
use super::words::count;
use super::{Page, View};
use crate::error::Problem;

/// The most errors that are listed for one file.
const MOST_ERRORS: usize = 100;

/// What was typed. It is shown again after an error.
#[derive(Default, Deserialize, Serialize)]
#[serde(default)]
pub(super) struct Typed {
    tx_id: String,
    payee: String,
    amount: String,
    asset: String,
    kind: Option<Kind>,
    value: String,
    memo: String,
    days: String,
}

pub(super) async fn form(view: View, Query(typed): Query<Typed>) -> Page {
    show(view, &typed, None).await
}

async fn show(mut view: View, typed: &Typed, error: Option<String>) -> Page {
    let request = GetAddressBookRequest { balances: false };
    let book: GetAddressBookResponse = view.look("RequestService/GetAddressBook", request).await?;
    let days = html! {
        label { "Days until it expires" input type="number" name="days" min="1" max="90" value=(if typed.days.is_empty() { "7" } else { &typed.days }); }
    };
    let main = html! {
        p { "A request asks the trustees for their approval. Nothing is requested before you confirm it on the next page." }
        @if let Some(error) = error { p .notice.bad role="alert" { "This cannot be requested: " (error) } }
        form #single .fields method="post" action="./new" {
            label { "Id, such as the invoice number" input name="tx_id" value=(typed.tx_id) required maxlength="110" autocapitalize="off" autocomplete="off"; }
            @if view.pays() {
                label { "Payee, by name or address" input name="payee" value=(typed.payee) list="payees" required autocapitalize="off" autocomplete="off"; }
                datalist #payees { @for payee in &book.payees { option value=(payee.name) { (payee.address) } } }
                label { "Amount" input name="amount" value=(typed.amount) inputmode="decimal" placeholder="1250.50" required autocomplete="off"; }
                label {
                    "Asset"
                    select name="asset" { @for asset in &book.assets { option selected[asset.symbol == typed.asset] { (asset.symbol) } } }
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
            (days)
            div .actions { button { "Review" } }
        }
        h2 { "From a spreadsheet" }
        p {
            "Upload a CSV or xlsx file with the columns " code { "id" } ", "
            @if view.pays() { code { "payee" } ", " code { "amount" } ", " code { "asset" } } @else { code { "value" } }
            " and optionally " code { "memo" } ". You can request all of its rows, or approve only the open requests that match your own copy."
        }
        form #upload .fields method="post" action="./upload" enctype="multipart/form-data" {
            label { "Spreadsheet" input type="file" name="file" required; }
            (days)
            div .actions {
                button name="act" value="request" { "Request its rows…" }
                button .quiet name="act" value="approve" { "Approve what matches…" }
            }
        }
    };
    view.show("New request", &main)
}

pub(super) async fn submit(view: View, Form(typed): Form<Typed>) -> Page {
    let intent = Intent::read("request", &typed.days)?;
    let what = match typed.kind.map(|kind| kind.read(&typed.value)) {
        Some(Ok(choice)) => What::Value((&choice).into()),
        Some(Err(problem)) => return show(view, &typed, Some(problem.message)).await,
        None => What::Order(PaymentOrder {
            payee: typed.payee.trim().to_owned(),
            amount: typed.amount.trim().to_owned(),
            asset: typed.asset.clone(),
        }),
    };
    let items = [RequestItem {
        tx_id: typed.tx_id.trim().to_owned(),
        what: Some(what),
        memo: typed.memo.trim().to_owned(),
    }];
    let reviewed = review::ask(&view.node, &items).await?;
    if let Some(error) = reviewed.reviews.iter().find_map(|it| it.error.clone()) {
        return show(view, &typed, Some(error.message)).await;
    }
    let query = serde_urlencoded::to_string(&typed).map_err(Problem::internal)?;
    review::page(&view, intent, &items, reviewed, &format!("./new?{query}")).await
}

pub(super) async fn upload(view: View, headers: HeaderMap, body: Bytes) -> Page {
    let kind = headers.get(header::CONTENT_TYPE);
    let kind = kind.and_then(|it| it.to_str().ok()).unwrap_or_default();
    let text = |name| String::from_utf8_lossy(part(kind, &body, name).unwrap_or_default());
    let file = part(kind, &body, "file").ok_or_else(|| {
        Problem::invalid("the form has no file. Choose a spreadsheet, and send the form again")
    })?;
    let (intent, file) = (
        Intent::read(&text("act"), &text("days"))?,
        body.slice_ref(file),
    );
    let sheet = tokio::task::spawn_blocking(move || quorate_sheet::read(&file));
    let sheet = match sheet.await.map_err(Problem::internal)? {
        Ok(sheet) => sheet,
        Err(errors) => return refuse(&view, &errors),
    };
    let items: Vec<_> = sheet.rows.iter().map(|row| row.item.clone()).collect();
    let reviewed = review::ask(&view.node, &items).await?;
    // To an approver, a row that cannot be requested any more is a difference and not an error.
    let errors = reviewed.reviews.iter().enumerate();
    let errors: Vec<_> = errors
        .filter(|(_, it)| intent.act == RequestAct::Request || it.payment.is_none())
        .filter_map(|(index, it)| Some(sheet.locate(index, it.error.as_ref()?)))
        .collect();
    if !errors.is_empty() {
        return refuse(&view, &errors);
    }
    review::page(&view, intent, &items, reviewed, "./new").await
}

fn refuse(view: &View, errors: &[impl ToString]) -> Page {
    let main = html! {
        p .notice.bad { "The file has " (count(errors.len(), "error")) ", so nothing was requested or approved. Correct the file, and upload it again." }
        ul #errors {
            @for error in errors.iter().take(MOST_ERRORS) { li { (error.to_string()) } }
            @if errors.len() > MOST_ERRORS { li { "There are " (errors.len() - MOST_ERRORS) " more." } }
        }
        p { a .button href="./new" { "Back" } }
    };
    view.show("The spreadsheet cannot be used", &main)
}

/// The content of one field of a `multipart/form-data` body.
fn part<'a>(content_type: &str, mut body: &'a [u8], name: &str) -> Option<&'a [u8]> {
    let split = |bytes: &'a [u8], mark: &[u8]| {
        let at = bytes.windows(mark.len()).position(|it| it == mark)?;
        Some((&bytes[..at], &bytes[at + mark.len()..]))
    };
    let boundary = content_type.split_once("boundary=")?.1.split(';').next()?;
    // RFC 2046 limits a boundary to 70 characters, which also bounds the cost of the search.
    let boundary = Some(boundary.trim_matches('"')).filter(|it| it.len() <= 70)?;
    let (end, wanted) = (format!("\r\n--{boundary}"), format!("; name=\"{name}\""));
    loop {
        let (head, rest) = split(body, b"\r\n\r\n")?;
        let (content, rest) = split(rest, end.as_bytes())?;
        if String::from_utf8_lossy(head).contains(&wanted) {
            return Some(content);
        }
        body = rest;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_upload_is_read_whole_or_not_at_all() {
        let kind = "multipart/form-data; boundary=\"b\"";
        let body = b"--b\r\nContent-Disposition: form-data; name=\"file\"; filename=\"act\"\r\n\r\n\
            id\r\n\r\n\xff\r\n\r\n--b\r\nContent-Disposition: form-data; name=\"act\"\r\n\r\napprove\r\n--b--\r\n";
        assert_eq!(part(kind, body, "file"), Some(&b"id\r\n\r\n\xff\r\n"[..]));
        assert_eq!(part(kind, body, "act"), Some(&b"approve"[..]));
        assert_eq!(part(kind, body, "days"), None);
        assert_eq!(part(kind, &body[..74], "file"), None);
        assert_eq!(part("text/csv", body, "file"), None);
    }
}

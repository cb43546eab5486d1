//! The form for a spreadsheet, which leads to the review page.

use std::collections::HashMap;

use axum::body::Bytes;
use axum::http::{HeaderMap, header};
use maud::{Markup, html};
use quorate_protocol::wire::RequestAct;
use quorate_review::{Plan, Source};
use quorate_sheet::{COLUMNS, Note, Options};

use super::review::{self, Intent};
use super::words::{count, days_field};
use super::{Page, View};
use crate::error::Problem;

/// The most errors that are listed for one file.
const MOST_ERRORS: usize = 100;

/// Returns what was typed into a field of the form.
type Typed<'a> = &'a (dyn Fn(&str) -> String + Sync);

/// The form. Its options are labelled with the flags that the reader's messages name.
pub(super) fn form(view: &View, typed: Typed<'_>) -> Markup {
    html! {
        p {
            "Upload a CSV or xlsx file with the columns " code { "id" } ", "
            @if view.pays() { code { "payee" } ", " code { "amount" } ", " code { "asset" } } @else { code { "value" } }
            " and optionally " code { "memo" } @if view.has_chain_memos() { " and " code { "chain_memo" } } ". You can request all of its rows, or approve only the open requests that match your own copy."
        }
        form #upload .fields method="post" action="./upload" enctype="multipart/form-data" {
            label { "Spreadsheet" input type="file" name="file" required; }
            (days_field(&typed("days")))
            details open[!typed("act").is_empty()] {
                summary { "Worksheet, headings and number format" }
                div .fields {
                    label { "Worksheet (--sheet)" input name="sheet" value=(typed("sheet")); }
                    @if view.pays() {
                        label { "Batch name, for a file without ids (--id-prefix)" input name="id_prefix" value=(typed("id_prefix")) autocapitalize="off"; }
                        label { "Asset, for a file without that column (--asset)" input name="list_asset" value=(typed("list_asset")) autocapitalize="off"; }
                        label {
                            "Number format (--decimal-mark)"
                            select name="decimal_mark" {
                                @for (mark, text) in [("", "as the file shows"), ("point", "point: 1,250.50"), ("comma", "comma: 1.250,50")] {
                                    option value=(mark) selected[typed("decimal_mark") == mark] { (text) }
                                }
                            }
                        }
                        label .accept { input type="checkbox" name="round_down" checked[!typed("round_down").is_empty()]; "Round down amounts that have too many decimals (--round-down)" }
                    }
                    @for name in COLUMNS.into_iter().filter(|it| has_column(view, it)) {
                        label { "Your heading for " (name) " (--column)" input name={ "column_" (name) } value=(typed(&format!("column_{name}"))) placeholder=(name); }
                    }
                }
            }
            div .actions {
                button name="act" value="request" { "Request its rows…" }
                button .quiet name="act" value="approve" { "Approve what matches…" }
            }
        }
    }
}

fn has_column(view: &View, name: &str) -> bool {
    match name {
        "id" | "memo" => true,
        "value" => !view.pays(),
        "chain_memo" => view.has_chain_memos(),
        "account" => !view.accounts.is_empty(),
        _ => view.pays(),
    }
}

pub(super) async fn submit(view: View, headers: HeaderMap, body: Bytes) -> Page {
    let kind = headers.get(header::CONTENT_TYPE);
    let kind = kind.and_then(|it| it.to_str().ok()).unwrap_or_default();
    let parts = parts(kind, &body);
    let text = |name: &str| {
        String::from_utf8_lossy(parts.get(name).copied().unwrap_or_default())
            .trim()
            .to_owned()
    };
    let file = parts.get("file").ok_or_else(|| {
        Problem::invalid("the form has no file. Choose a spreadsheet, and send the form again")
    })?;
    let (intent, file) = (
        Intent::read(&text("act"), &text("days"))?,
        body.slice_ref(file),
    );
    let given = |name: &str| Some(text(name)).filter(|it| !it.is_empty());
    let heading = |name| Some((name, given(&format!("column_{name}"))?));
    let options = Options {
        accounts: view.accounts.clone(),
        worksheet: given("sheet"),
        headings: COLUMNS.into_iter().filter_map(heading).collect(),
        id_prefix: given("id_prefix"),
        asset: given("list_asset"),
        round_down: given("round_down").is_some(),
        decimal_mark: given("decimal_mark")
            .map(|it| it.parse())
            .transpose()
            .map_err(Problem::invalid)?,
    };
    if options.id_prefix.as_ref().is_some_and(|it| it.len() > 110) {
        return Err(Problem::invalid("the batch name may have 110 characters"));
    }
    let sheet = tokio::task::spawn_blocking(move || quorate_sheet::read(&file, &options));
    let sheet = match sheet
        .await
        .map_err(Problem::internal)?
        .and_then(|it| it.only(&view.node.account))
    {
        Ok(sheet) => sheet,
        Err(errors) => return refuse(&view, &errors, &text),
    };
    let plan = Plan::new(view.node.session(), intent.act, Source::File(&sheet)).await?;
    match intent.act == RequestAct::Request && !plan.skipped.is_empty() {
        true => refuse(&view, &plan.errors(&sheet), &text),
        false => review::page(&view, intent, &plan, "./new"),
    }
}

fn refuse(view: &View, errors: &[Note], typed: Typed<'_>) -> Page {
    let main = html! {
        p .notice.bad { "The file has " (count(errors.len(), "error")) ", so nothing was requested or approved. Correct the file, and upload it again." }
        ul #errors {
            @for error in errors.iter().take(MOST_ERRORS) { li { (error.to_string()) } }
            @if errors.len() > MOST_ERRORS { li { "There are " (errors.len() - MOST_ERRORS) " more." } }
        }
        (form(view, typed))
    };
    view.show("The spreadsheet cannot be used", &main)
}

/// The complete fields of a `multipart/form-data` body, by name.
pub(super) fn parts<'a>(content_type: &str, mut body: &'a [u8]) -> HashMap<String, &'a [u8]> {
    let split = |bytes: &'a [u8], mark: &[u8]| {
        let at = bytes.windows(mark.len()).position(|it| it == mark)?;
        Some((&bytes[..at], &bytes[at + mark.len()..]))
    };
    let next = || {
        let boundary = content_type.split_once("boundary=")?.1.split(';').next()?;
        // RFC 2046 limits a boundary to 70 characters, which also bounds the cost of the search.
        let boundary = Some(boundary.trim_matches('"')).filter(|it| it.len() <= 70)?;
        let end = format!("\r\n--{boundary}");
        let (head, rest) = split(body, b"\r\n\r\n")?;
        let (content, rest) = split(rest, end.as_bytes())?;
        let (name, _) = split(split(head, b"; name=\"")?.1, b"\"")?;
        body = rest;
        Some((String::from_utf8_lossy(name).into_owned(), content))
    };
    std::iter::from_fn(next).take(100).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn part<'a>(kind: &str, body: &'a [u8], name: &str) -> Option<&'a [u8]> {
        parts(kind, body).remove(name)
    }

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

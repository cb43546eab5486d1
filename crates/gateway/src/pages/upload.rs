//! The form for a spreadsheet, which leads to one review of all its accounts.

use std::collections::{HashMap, HashSet};
use std::sync::Arc;

use axum::Extension;
use maud::{Markup, html};
use quorate_protocol::wire::RequestAct;
use quorate_review::{Plan, Source, is_open};
use quorate_sheet::{COLUMNS, Note, Options};

use super::drafts::Sent;
use super::review::{self, Intent, Part};
use super::words::{count, days_field};
use super::{Accounts, Page, View, run, wording};
use crate::error::Problem;
use crate::node::Node;

/// The most errors that are listed for one file.
const MOST_ERRORS: usize = 100;

/// The form. If `sent` names a run, the file is compared with that run.
pub(super) fn form(view: &View, sent: &Sent) -> Markup {
    let (typed, is_new) = (|name: &str| sent.get(name), run::named(sent).is_none());
    html! {
        p .faint {
            "Upload a CSV or xlsx file with the columns " code { "id" } ", "
            @if view.pays() { code { "payee" } ", " code { "amount" } ", " code { "asset" } } @else { code { "value" } }
            " and optionally " code { "memo" } @if view.has_chain_memos() { " and " code { "chain_memo" } } "."
            @if !view.accounts.is_empty() { " Without a column " code { "account" } ", all rows are for " strong { (view.node.account) } "." }
        }
        form #upload .fields method="post" action=(view.top("./upload")) enctype="multipart/form-data" data-keep="new upload" {
            input type="hidden" name="account" value=(view.node.account);
            label { "Spreadsheet" input type="file" name="file" required; }
            @if is_new { (days_field(typed("days"))) } @else {
                @for name in ["by", "expires"] { input type="hidden" name=(name) value=(typed(name)); }
            }
            details open[!typed("act").is_empty()] {
                summary { "Worksheet, headings and number format" }
                div .fields {
                    label { "Worksheet" input name="sheet" value=(typed("sheet")); }
                    @if view.pays() {
                        label { "Batch name, for a file without ids" input name="id_prefix" value=(typed("id_prefix")) autocapitalize="off"; }
                        label { "Asset, for a file without that column" input name="list_asset" value=(typed("list_asset")) autocapitalize="off"; }
                        label {
                            "Number format"
                            select name="decimal_mark" {
                                @for (mark, text) in [("", "as the file shows"), ("point", "point: 1,250.50"), ("comma", "comma: 1.250,50")] {
                                    option value=(mark) selected[typed("decimal_mark") == mark] { (text) }
                                }
                            }
                        }
                        label .accept { input type="checkbox" name="round_down" checked[!typed("round_down").is_empty()]; "Round down amounts that have too many decimals" }
                    }
                    @for name in COLUMNS.into_iter().filter(|it| has_column(view, it)) {
                        label { "Your heading for " (name) "" input name={ "column_" (name) } value=(typed(&format!("column_{name}"))) placeholder=(name); }
                    }
                }
            }
            div .actions {
                @if is_new { button .quiet name="act" value="request" { "Review the file" } }
                @if view.approves() { button .quiet name="act" value="approve" { @if is_new { "Compare with open payments" } @else { "Compare" } } }
            }
        }
    }
}

fn has_column(view: &View, name: &str) -> bool {
    match name {
        "id" | "memo" => true,
        "value" => !view.pays(),
        "chain_memo" => view.has_chain_memos() || !view.accounts.is_empty(),
        "account" => !view.accounts.is_empty(),
        _ => view.pays(),
    }
}

pub(super) async fn submit(
    mut accounts: Accounts,
    Extension(node): Extension<Arc<Node>>,
    sent: Sent,
) -> Page {
    accounts.is_live = false;
    let file = sent.file.clone().ok_or_else(|| {
        Problem::invalid("the form has no file. Choose a spreadsheet, and send the form again")
    })?;
    let intent = Intent::read(sent.get("act"), sent.get("days"))?;
    let given = |name: &str| Some(sent.get(name).to_owned()).filter(|it| !it.is_empty());
    let own = given("account").unwrap_or_else(|| node.account.clone());
    let view = run::view_of(&accounts, &own).or_else(|it| accounts.views.first().ok_or(it))?;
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
    let sheets =
        sheet
            .await
            .map_err(Problem::internal)?
            .and_then(|sheet| match sheet.by_account() {
                // A path that names an account takes only that account's rows.
                all if all.is_empty() || view.frame.root != "./" => {
                    Ok(vec![(own.clone(), sheet.only(&own)?)])
                }
                all => Ok(all),
            });
    let (sheets, mut errors) =
        sheets.map_or_else(|errors| (Vec::new(), errors), |it| (it, Vec::new()));
    let mut parts = Vec::new();
    for (name, mut sheet) in sheets.clone() {
        // Each account is approved by itself, so each must show the doubts about the file.
        if intent.act == RequestAct::Approve {
            sheet.warnings.clone_from(&sheets[0].1.warnings);
        }
        let view = run::view_of(&accounts, &name)?;
        let plan = Plan::new(view.node.session(), intent.act, Source::File(&sheet)).await?;
        if intent.act == RequestAct::Request && !plan.skipped.is_empty() {
            errors.extend(plan.errors(&sheet));
            Note::sort_by_row(&mut errors);
        }
        parts.push((view, plan));
    }
    if !errors.is_empty() {
        return accounts.show(
            "The spreadsheet cannot be used",
            &html! { (refusal(&errors)) div .card { (form(view, &sent)) } },
        );
    }
    let compared = compare(&accounts, &sent, &parts).await?;
    let rest = review::narrow(intent, &mut parts).await?;
    let next = sent
        .url
        .as_deref()
        .filter(|_| intent.act == RequestAct::Approve);
    let main =
        html! { (compared) (review::body(intent, &parts, (next.unwrap_or_default(), rest))) };
    accounts.show(&intent.question(&parts), &main)
}

/// Names the rows of a run that the file lacks, which a review of the file cannot show.
async fn compare(accounts: &Accounts, sent: &Sent, parts: &[Part<'_>]) -> Result<Markup, Problem> {
    let Some(id) = run::named(sent) else {
        return Ok(html! {});
    };
    let rows = parts
        .iter()
        .flat_map(|it| it.1.entries.iter().chain(&it.1.done));
    let (mut own, mut extra) = (
        HashSet::<_>::from_iter(rows.map(|it| &it.payment.digest)),
        Vec::new(),
    );
    let mut is_whole = accounts.is_whole() && parts.iter().all(|it| it.1.skipped.is_empty());
    for view in &accounts.views {
        let found = run::rows(view, &id).await?;
        is_whole &= found.caveats.is_empty();
        let lacks = found.payments.into_iter().filter(|it| {
            !own.remove(&it.digest) && (is_open(it) || quorate_review::has_threshold(it))
        });
        extra.extend(lacks.map(|it| run::link(view, &it.tx_id)));
    }
    Ok(html! {
        @if !extra.is_empty() {
            div #compared .finding.notice.bad { strong { "In the run, but without a match in your file (" (extra.len()) ")" } p { @for it in extra { (it) " " } } }
        } @else if is_whole && own.is_empty() {
            p #compared .notice.good { "The run matches your file." }
        }
        @if !own.is_empty() { p .notice.warn { "Your file also matches " (count(own.len(), "payment")) " outside this run." } }
    })
}

fn refusal(errors: &[Note]) -> Markup {
    html! {
        p .notice.bad { "The file has " (count(errors.len(), "error")) ", so nothing was requested or approved. Correct the file, and upload it again." }
        ul #errors {
            @for error in errors.iter().take(MOST_ERRORS) { li { bdi { (wording::message(&error.with_place())) } } }
            @if errors.len() > MOST_ERRORS { li { "There are " (errors.len() - MOST_ERRORS) " more." } }
        }
    }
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

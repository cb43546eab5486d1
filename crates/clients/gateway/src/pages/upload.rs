//! The form for a spreadsheet, which leads to one review of all its accounts.

use std::collections::{HashMap, HashSet};
use std::sync::Arc;

use axum::Extension;
use axum::http::header;
use axum::response::IntoResponse;
use maud::{Markup, html};
use quorate_protocol::wire::{RequestAct, RunId, SaveUsedColumnsRequest};
use quorate_review::{Choices, FilePart, is_open, plan_file};
use quorate_sheet::{COLUMNS, Note, Options, Sheet};

use super::columns::{Columns, Origin};
use super::drafts::Sent;
use super::review::{self, Intent, Part};
use super::words::{count, days_field};
use super::{Accounts, Page, View, correction, last_run, run, wording};
use crate::error::Problem;
use crate::node::Node;

/// The most errors that are listed for one file.
const MOST_ERRORS: usize = 100;

/// The headings of a file that needs no further word.
fn usual_headings(view: &View) -> Vec<&'static str> {
    let mut headings = match view.pays() {
        true => vec!["invoice", "payee", "amount", "asset", "memo"],
        false => vec!["id", "value", "memo"],
    };
    headings.extend(view.has_chain_memos().then_some("chain_memo"));
    headings.extend((!view.accounts.is_empty()).then_some("account"));
    headings
}

/// An empty spreadsheet. It has no sample row, because somebody would pay it.
pub(super) async fn template(view: View) -> impl IntoResponse {
    let headers = [
        (header::CONTENT_TYPE, "text/csv; charset=utf-8"),
        (
            header::CONTENT_DISPOSITION,
            "attachment; filename=\"payments-template.csv\"",
        ),
    ];
    (
        headers,
        format!("\u{feff}{}\r\n", usual_headings(&view).join(",")),
    )
}

/// The form for a first upload. If `sent` names a run, the file is compared with that run.
pub(super) fn form(view: &View, sent: &Sent) -> Markup {
    html! {
        p .faint {
            "Upload a CSV or xlsx file with your own headings, or fill in "
            a href=(view.link("./template.csv")) download { "the template" } "."
            @if !view.accounts.is_empty() { " Without a column for the account, all rows are for " strong { (view.node.account) } "." }
        }
        (fields(view, sent, None))
    }
}

/// The run that an uploaded file pays again, if the form names one.
fn repeated_run(sent: &Sent) -> Option<RunId> {
    Some(RunId {
        requested_by: sent.get("repeats_by").to_owned(),
        expires_ms: sent.get("repeats_expires").parse().ok()?,
    })
}

/// The form for a file that is the next run after this one.
pub(super) fn form_after(view: &View, earlier: &RunId) -> Markup {
    let pairs = [
        ("act", "request".to_owned()),
        ("repeats_by", earlier.requested_by.clone()),
        ("repeats_expires", earlier.expires_ms.to_string()),
    ];
    let sent = Sent {
        form: Vec::from(pairs.map(|(name, value)| (name.to_owned(), value))),
        ..Sent::default()
    };
    form(view, &sent)
}

/// The form with what `sent` has. It needs no file if that has one.
fn fields(view: &View, sent: &Sent, columns: Option<&Columns>) -> Markup {
    let typed = |name: &str| sent.get(name);
    let is_new = run::named(sent).is_none();
    let repeats = repeated_run(sent);
    let act = typed("act");
    let is_first = sent.file.is_none();
    let has_options = [
        "sheet",
        "id_prefix",
        "list_asset",
        "decimal_mark",
        "round_down",
    ]
    .iter()
    .any(|name| !typed(name).is_empty());
    let lacks_asset =
        !is_first && view.pays() && !columns.is_some_and(|columns| columns.has("asset"));
    html! {
        form #upload .fields method="post" action=(view.top("./upload")) enctype="multipart/form-data" data-keep=[(is_first && repeats.is_none()).then_some("new upload")] {
            input type="hidden" name="account" value=(view.node.account);
            @if let Some(run) = &repeats {
                input type="hidden" name="repeats_by" value=(run.requested_by);
                input type="hidden" name="repeats_expires" value=(run.expires_ms);
            }
            @if let Some(columns) = columns { (columns.menus(view)) }
            @if let Some(kept) = &sent.kept {
                input type="hidden" name="kept" value=(kept);
                label { "A corrected spreadsheet, if you have one" input type="file" name="file"; }
            } @else {
                label { "Spreadsheet" input type="file" name="file" required; }
            }
            label { "Name of the run, such as Salaries March" input name="name" value=(typed("name")) required[repeats.is_some()] maxlength="80" autocomplete="off"; }
            @if is_new { (days_field(typed("days"))) } @else {
                @for name in ["by", "expires"] { input type="hidden" name=(name) value=(typed(name)); }
            }
            @if view.pays() && !columns.is_some_and(|columns| columns.has("id") || columns.has("invoice")) {
                p .faint.small { "A file without references or invoice numbers needs a name, which everybody must use. Under another name it is paid again." }
            }
            details open[has_options || lacks_asset] {
                summary { "Worksheet, asset and number format" }
                div .fields {
                    label { "Worksheet" input name="sheet" value=(typed("sheet")); }
                    @if view.pays() {
                        label { "Start of the references, if a script has set one" input name="id_prefix" value=(typed("id_prefix")) autocapitalize="off"; }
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
                }
            }
            div .actions {
                @if is_new && act != "approve" { button .quiet[is_first] name="act" value="request" { "Review the file" } }
                @if view.approves() && act != "request" { button .quiet[is_first] name="act" value="approve" { @if is_new { "Compare with open payments" } @else { "Compare" } } }
            }
        }
    }
}

/// What a form says about its file. Programs name their headings in fields such as `column_payee`.
fn options(view: &View, sent: &Sent) -> Result<Options, Problem> {
    let given = |name: &str| Some(sent.get(name).trim().to_owned()).filter(|text| !text.is_empty());
    let heading = |name| Some((name, given(&format!("column_{name}"))?));
    if sent.get("id_prefix").len() > 110 {
        return Err(Problem::invalid("the batch name may have 110 characters"));
    }
    Ok(Options {
        accounts: view.accounts.clone(),
        is_account_chosen: view.frame.root != "./",
        worksheet: given("sheet"),
        headings: COLUMNS.into_iter().filter_map(heading).collect(),
        ignored: Vec::new(),
        id_prefix: given("id_prefix"),
        name: given("name"),
        asset: given("list_asset"),
        round_down: given("round_down").is_some(),
        decimal_mark: given("decimal_mark")
            .map(|it| it.parse())
            .transpose()
            .map_err(Problem::invalid)?,
    })
}

pub(super) async fn blocking<T: Send + 'static>(
    work: impl FnOnce() -> T + Send + 'static,
) -> Result<T, Problem> {
    let done = tokio::task::spawn_blocking(work).await;
    done.map_err(Problem::internal)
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
    let own = match sent.get("account") {
        "" => node.account.as_str(),
        named => named,
    };
    let view = run::view_of(&accounts, own).or_else(|it| accounts.views.first().ok_or(it))?;
    let intent = Intent::read(sent.get("act"), sent.get("days"))?;
    let given = options(view, &sent)?;
    let preview = {
        let (file, given) = (file.clone(), given.clone());
        blocking(move || quorate_sheet::preview(&file, &given)).await?
    };
    let columns = match preview {
        Some(preview) => Some(Columns::of(view, &sent, preview, &given, intent.act).await?),
        None => None,
    };
    let columns = columns.as_ref();
    let origin = columns.map(|columns| columns.origin);
    let form = fields(view, &sent, columns);
    let step = Step {
        accounts: &accounts,
        sent: &sent,
        intent,
        action: view.top("./upload"),
        repeats: repeated_run(&sent),
        columns: columns.and_then(|columns| columns.used(intent.act)),
    };
    let is_unanswered = origin == Some(Origin::Form) && columns.is_some_and(Columns::lacks_amount);
    if (origin == Some(Origin::Likely) || is_unanswered) && sent.is_browser {
        let lead = html! {
            @if is_unanswered { p .notice.bad role="alert" { "Choose the column that you pay." } }
            @if intent.act == RequestAct::Approve {
                p { "Say how your own file is read. The requester's choice is not used, so that a mistake in it shows." }
            } @else {
                p { "Check the menu above each column. Once you have requested the file, your choice is remembered for files with these headings." }
            }
        };
        return accounts.show(
            "What do the columns hold?",
            &html! { (lead) div .card { (form) } },
        );
    }
    let sheet = match columns.map_or_else(|| Ok(given.clone()), |columns| columns.options(&given)) {
        Ok(options) => blocking(move || quorate_sheet::read(&file, &options)).await?,
        Err(error) => Err(vec![error]),
    };
    let reviewed = match sheet {
        Ok(sheet) => step.review(own, sheet).await?,
        Err(errors) => Reviewed::Errors(errors),
    };
    let (title, main, is_question) = match reviewed {
        Reviewed::Errors(errors) => {
            let main = html! { (refusal(&errors)) div .card { (form) } };
            return accounts.show("The spreadsheet cannot be used", &main);
        }
        Reviewed::Question(title, main) => (title.to_owned(), main, true),
        Reviewed::Review(title, main) => (title, main, false),
    };
    let reading = html! {
        @if let Some(columns) = columns.filter(|_| sent.is_browser) {
            details #reading .small open[is_question] {
                summary {
                    @if origin == Some(Origin::Remembered) { strong { "Read as last time. " } }
                    (columns.summary()) ". Change…"
                }
                div .card { (form) }
            }
        }
    };
    let main = html! { @if is_question { (main) (reading) } @else { (reading) (main) } };
    accounts.show(&title, &main)
}

/// What a file leads to.
pub(super) enum Reviewed {
    Errors(Vec<Note>),
    /// The title and the form for rows that may be earlier payments. Other columns may settle that too.
    Question(&'static str, Markup),
    /// The title and the review with its buttons, or the comparison that comes before it.
    Review(String, Markup),
}

/// One step of a file on its way to the review.
pub(super) struct Step<'a> {
    pub(super) accounts: &'a Accounts,
    pub(super) sent: &'a Sent,
    pub(super) intent: Intent,
    /// Where the form of a question is sent.
    pub(super) action: String,
    /// The run that the file pays again.
    pub(super) repeats: Option<RunId>,
    /// The columns that a person has chosen for the file.
    pub(super) columns: Option<SaveUsedColumnsRequest>,
}

impl Step<'_> {
    /// The rows of each account. `own` is the account of a file without such a column.
    fn sheets(&self, own: &str, sheet: Sheet) -> Result<Vec<(String, Sheet)>, Vec<Note>> {
        let mut sheets = sheet.by_account();
        // A path that names an account takes only that account's rows.
        if sheets.is_empty() || self.accounts.frame.root != "./" {
            return Ok(vec![(own.to_owned(), sheet.only(own)?)]);
        }
        if self.intent.act == RequestAct::Approve {
            // Each account is approved by itself, so each must show the doubts about the file.
            for (_, part) in &mut sheets {
                part.warnings.clone_from(&sheet.warnings);
            }
            return Ok(sheets);
        }
        for view in &self.accounts.views {
            if sheets.iter().all(|(name, _)| *name != view.node.account) {
                sheets.push((view.node.account.clone(), sheet.without_rows()));
            }
        }
        Ok(sheets)
    }

    pub(super) async fn review(&self, own: &str, sheet: Sheet) -> Result<Reviewed, Problem> {
        let Self {
            accounts,
            sent,
            intent,
            ..
        } = *self;
        let sheets = match self.sheets(own, sheet) {
            Ok(sheets) => sheets,
            Err(errors) => return Ok(Reviewed::Errors(errors)),
        };
        let mut views = Vec::new();
        let mut files = Vec::new();
        for (account, sheet) in &sheets {
            let view = run::view_of(accounts, account)?;
            views.push(view);
            files.push(FilePart {
                account,
                session: view.node.session(),
                sheet,
            });
        }
        let choices = Choices {
            repeats: self.repeats.clone(),
            missing_accounts: accounts.missing().into_iter().map(str::to_owned).collect(),
            ..correction::choices(sent)?
        };
        let plans = Box::pin(plan_file(&files, intent.act, &choices)).await;
        let plans = plans.map_err(|failed| failed.error)?;
        if let Some(message) = plans.iter().find_map(|plan| plan.missing_run.clone()) {
            return Ok(Reviewed::Errors(vec![Note {
                line: None,
                column: None,
                message: message.into(),
            }]));
        }
        let mut errors = Vec::new();
        let mut parts = Vec::new();
        for ((view, mut plan), (_, sheet)) in views.into_iter().zip(plans).zip(&sheets) {
            plan.note_columns(view.node.session(), self.columns.as_ref())
                .await;
            if intent.act == RequestAct::Request && !plan.skipped.is_empty() {
                errors.extend(plan.errors(sheet));
            }
            if !sheet.rows.is_empty() || plan.correction.is_some() {
                parts.push((view, plan));
            }
        }
        if !errors.is_empty() {
            Note::sort_by_row(&mut errors);
            return Ok(Reviewed::Errors(errors));
        }
        if let Some(form) = correction::ask_about_rows(&parts, sent, &self.action) {
            let title = "The same payment, or a further one?";
            return Ok(Reviewed::Question(title, form));
        }
        if let Some(form) = correction::ask_for_mode(&parts, sent, &self.action) {
            let title = "Does this file correct the run?";
            return Ok(Reviewed::Review(title.to_owned(), form));
        }
        let mut compared = compare(accounts, sent, &parts).await?;
        if intent.act == RequestAct::Request && sent.is_browser {
            let repeats = self.repeats.as_ref();
            compared = Box::pin(last_run::of_file(&accounts.views, &parts, repeats)).await;
        }
        let rest = review::narrow(intent, &mut parts).await?;
        let next = sent
            .url
            .as_deref()
            .filter(|_| intent.act == RequestAct::Approve);
        let main = html! {
            (compared)
            (correction::comparison(&parts))
            (review::body(intent, &parts, (next.unwrap_or_default(), rest)))
        };
        Ok(Reviewed::Review(intent.question(&parts), main))
    }
}

/// Names the rows of a run that the file lacks, which a review of the file cannot show.
async fn compare(accounts: &Accounts, sent: &Sent, parts: &[Part<'_>]) -> Result<Markup, Problem> {
    let Some(id) = run::named(sent).filter(|_| sent.get("act") == "approve") else {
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
        let found = run::rows(view, &id).await?.found;
        is_whole &= found.caveats.is_empty();
        let lacks = found.payments.into_iter().filter(|it| {
            !own.remove(&it.digest) && (is_open(it) || quorate_review::has_threshold(it))
        });
        extra.extend(lacks.map(|it| correction::linked(view, &it)));
    }
    Ok(html! {
        @if !extra.is_empty() {
            div #compared .finding.notice.bad { strong { "In the run, but without a match in your file (" (extra.len()) ")" } @for it in extra { p { (it) } } }
        } @else if is_whole && own.is_empty() {
            p #compared .notice.good { "The run matches your file." }
        }
        @if !own.is_empty() { p .notice.warn { "Your file also matches " (count(own.len(), "payment")) " outside this run." } }
    })
}

fn refusal(errors: &[Note]) -> Markup {
    html! {
        p .notice.bad { "The file has " (count(errors.len(), "error")) ", so nothing was requested or approved. Change how it is read below, or upload a corrected file." }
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
    std::iter::from_fn(next).take(200).collect()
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

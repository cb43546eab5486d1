//! The three lists of payments: the inbox, the open requests and the history.

use axum::extract::Query;
use axum::http::Uri;
use maud::{Markup, html};
use quorate_invoice::Status;
use quorate_protocol::wire::{
    ListPaymentsRequest, ListPaymentsResponse, Payment, PaymentScope, PaymentSort,
};
use quorate_review::is_open;
use serde::{Deserialize, Serialize};

use super::review::pick;
use super::words::{amount, badge, ballot_url, copy, memo, moment, payment_url, short};
use super::{Page, View, answers, field, list, rules};
use crate::api::Pairs;
use crate::error::Problem;

const PAGE_SIZE: u32 = 200;

/// How many entries of each account the inbox of all accounts shows.
const JOINT_SIZE: u32 = 25;

const DAY_MS: u64 = 86_400_000;

/// The value of `sort` in a query, and its label. A minus sign means descending.
const ORDERS: [(&str, &str); 9] = [
    ("", "default"),
    ("-time", "newest first"),
    ("time", "oldest first"),
    ("-amount", "largest amount first"),
    ("amount", "smallest amount first"),
    ("payee", "payee, A to Z"),
    ("-payee", "payee, Z to A"),
    ("id", "id, A to Z"),
    ("-id", "id, Z to A"),
];

#[derive(Clone, Default, Deserialize, PartialEq, Serialize)]
#[serde(default)]
pub(super) struct Filter {
    text: String,
    payee: String,
    asset: String,
    from: String,
    to: String,
    confirmed: String,
    sort: String,
    page: String,
}

impl Filter {
    fn request(&self, scope: PaymentScope) -> Result<ListPaymentsRequest, Problem> {
        let sort = match self.sort.trim_start_matches('-') {
            "" => PaymentSort::Unspecified,
            "time" => PaymentSort::Time,
            "id" => PaymentSort::Id,
            "amount" => PaymentSort::Amount,
            "payee" => PaymentSort::Payee,
            other => {
                return Err(Problem::invalid(format!(
                    "the list cannot be sorted by {other:?}. Use time, id, amount or payee"
                )));
            }
        };
        Ok(ListPaymentsRequest {
            scope: scope.into(),
            from_ms: midnight(&self.from)?.unwrap_or(0),
            until_ms: midnight(&self.to)?.map_or(0, |ms| ms + DAY_MS),
            payee: self.payee.trim().to_owned(),
            asset: self.asset.trim().to_owned(),
            text: self.text.trim().to_owned(),
            confirmed_only: !self.confirmed.is_empty(),
            chain_details: false,
            sort: sort.into(),
            descending: self.sort.starts_with('-'),
            page_size: PAGE_SIZE,
            page_token: self.page.clone(),
        })
    }

    fn with(&self, sort: &str, page: &str) -> Self {
        Self {
            sort: sort.to_owned(),
            page: page.to_owned(),
            ..self.clone()
        }
    }

    fn is_narrowed(&self) -> bool {
        self.with("", "") != Self::default()
    }

    fn url(&self, view: &View) -> String {
        let query = serde_urlencoded::to_string(self).unwrap_or_default();
        let set: Vec<_> = query.split('&').filter(|it| !it.ends_with('=')).collect();
        format!("{}?{}", view.path, set.join("&"))
    }
}

/// The start of a day in UTC, in milliseconds since the Unix epoch.
fn midnight(text: &str) -> Result<Option<u64>, Problem> {
    match quorate_date::read_day(text.trim()) {
        None if !text.is_empty() => Err(Problem::invalid(format!(
            "{text:?} is not a valid date from 1970 on. Write it as 2026-03-31"
        ))),
        ms => Ok(ms),
    }
}

/// The first page is the inbox. Links to `./?state=…`, `q` and `after` lead to the ballots.
pub(super) async fn home(mut view: View, uri: Uri, Query(query): Query<Pairs>) -> Page {
    if ["state", "q", "after"]
        .iter()
        .any(|name| query.iter().any(|(key, _)| key == name))
    {
        view.path = "./ballots".to_owned();
        let filter = list::Filter {
            state: field(&query, "state").to_owned(),
            q: field(&query, "q").to_owned(),
            after: field(&query, "after").to_owned(),
        };
        return list::page(view, Query(filter)).await;
    }
    let Query(filter) = Query::try_from_uri(&uri).map_err(Problem::invalid)?;
    page(view, filter, PaymentScope::Inbox).await
}

pub(super) async fn open(view: View, Query(filter): Query<Filter>) -> Page {
    page(view, filter, PaymentScope::Open).await
}

pub(super) async fn history(view: View, Query(filter): Query<Filter>) -> Page {
    page(view, filter, PaymentScope::History).await
}

/// The oldest entries of one account's inbox, as a part of the inbox of all accounts.
pub(super) async fn oldest(view: &mut View) -> Result<Markup, Problem> {
    let (filter, scope) = (Filter::default(), PaymentScope::Inbox);
    let request = ListPaymentsRequest {
        page_size: JOINT_SIZE,
        ..filter.request(scope)?
    };
    let list = list(view, request).await?;
    Ok(html! {
        (rules::waiting(view))
        @if list.payments.is_empty() {
            p .faint { "No request waits for your approval." }
        } @else {
            form .plain method="post" action=(view.link("./review")) {
                (table(view, &filter, &list.payments, scope))
                p .actions {
                    span .faint { (list.payments.len()) " of " (list.total) " shown. Memos are unverified." }
                    @if !list.next_page_token.is_empty() { a href=(view.base) { "Show all of " (view.node.account) } }
                }
                @if view.approves() && list.payments.iter().any(is_open) {
                    div .actions.bar {
                        button name="act" value="approve" { "Approve on " (view.node.account) "…" }
                        button .quiet name="act" value="decline" { "Decline…" }
                    }
                }
            }
        }
    })
}

async fn list(
    view: &mut View,
    request: ListPaymentsRequest,
) -> Result<ListPaymentsResponse, Problem> {
    let is_inbox = request.scope() == PaymentScope::Inbox;
    let mut list: ListPaymentsResponse = view.look("RequestService/ListPayments", request).await?;
    if is_inbox {
        // A proposal has its own notice, because it can exist before its ballot does.
        let all = &view.rules.proposals;
        let before = list.payments.len();
        list.payments
            .retain(|it| all.iter().all(|proposal| proposal.tx_id != it.tx_id));
        list.total = list
            .total
            .saturating_sub((before - list.payments.len()) as u32);
    }
    Ok(list)
}

async fn page(mut view: View, filter: Filter, scope: PaymentScope) -> Page {
    let request = filter.request(scope)?;
    let export = export_url(&request);
    let list = list(&mut view, request).await?;
    let (title, nothing) = match scope {
        PaymentScope::Inbox if !view.approves() => (
            "Needs approval",
            "No request waits for your trustee's approval.",
        ),
        PaymentScope::Inbox => ("Needs your approval", "No request waits for your approval."),
        PaymentScope::Open => ("Open requests", "No request is open."),
        _ => ("History", "No ballot has been opened yet."),
    };
    let is_history = scope == PaymentScope::History;
    let proposals = (scope == PaymentScope::Inbox).then(|| rules::waiting(&view));
    let has_more = !list.next_page_token.is_empty();
    let main = html! {
        (filters(&view, &filter, is_history))
        @if is_history { p { a href=(export) { "Export the confirmed payments as CSV" } } }
        form .plain method="post" action="./review" {
            div #payments data-live {
                @if let Some(proposals) = proposals { (proposals) }
                @if list.payments.is_empty() {
                    p .notice {
                        @if has_more { "Nothing matches in the entries that were searched so far. Older entries may match." }
                        @else if filter.is_narrowed() { "Nothing matches these filters." }
                        @else { (nothing) @if view.is_offered("./new") { " You can " a href="./new" { "request a payment" } "." } }
                    }
                } @else {
                    (table(&view, &filter, &list.payments, scope))
                }
                @if is_history && has_more && !filter.sort.is_empty() {
                    p .faint { "The history is divided into pages by time, so this order applies within each page." }
                }
                p .actions {
                    @if !list.payments.is_empty() {
                        span .faint { @if list.total > 0 { (list.payments.len()) " of " (list.total) " shown. " } "Memos are unverified." }
                    }
                    @if !filter.page.is_empty() { a href=(filter.with(&filter.sort, "").url(&view)) { "First page" } }
                    @if has_more { a #older href=(filter.with(&filter.sort, &list.next_page_token).url(&view)) { "Next page" } }

                }
                @if !is_history && view.approves() && list.payments.iter().any(is_open) {
                    div .actions.bar {
                        label .scripted { input #all type="checkbox"; " All" }
                        button #approve name="act" value="approve" { "Approve…" }
                        button #decline .quiet name="act" value="decline" { "Decline…" }
                        @if scope == PaymentScope::Open { button #withdraw .quiet name="act" value="withdraw" { "Withdraw…" } }
                    }
                }
            }
        }
    };
    view.show(title, &main)
}

/// The export has every confirmed payment that matches the filters, and not only one page.
fn export_url(request: &ListPaymentsRequest) -> String {
    let query = serde_urlencoded::to_string([
        ("from_ms", &request.from_ms.to_string()),
        ("until_ms", &request.until_ms.to_string()),
        ("payee", &request.payee),
        ("asset", &request.asset),
        ("text", &request.text),
    ]);
    format!("./v1/export?{}", query.unwrap_or_default())
}

fn filters(view: &View, filter: &Filter, is_history: bool) -> Markup {
    html! {
        details open[filter.is_narrowed()] {
            summary { "Filter and sort" }
            form role="search" action=(view.path) {
                label { "Id or memo" input type="search" name="text" value=(filter.text) size="12"; }
                @if view.pays() {
                    label { "Payee" input name="payee" value=(filter.payee) size="12"; }
                    label { "Asset" input name="asset" value=(filter.asset) size="6"; }
                }
                label { "From (UTC)" input type="date" name="from" value=(filter.from); }
                label { "To (UTC)" input type="date" name="to" value=(filter.to); }
                @if is_history {
                    label {
                        "Status"
                        select name="confirmed" {
                            option value="" { "any" }
                            option value="yes" selected[!filter.confirmed.is_empty()] { @if view.pays() { "paid" } @else { "confirmed" } }
                        }
                    }
                }
                label {
                    "Order"
                    select name="sort" {
                        @for (value, label) in ORDERS { option value=(value) selected[filter.sort == value] { (label) } }
                    }
                }
                button { "Apply" }
            }
        }
    }
}

fn table(view: &View, filter: &Filter, payments: &[Payment], scope: PaymentScope) -> Markup {
    let heading = |class: &str, label: &str| {
        let order = match filter.sort.strip_suffix(class) {
            Some("") => Some("ascending"),
            Some(_) => Some("descending"),
            None => None,
        };
        let sign = if order == Some("ascending") { "-" } else { "" };
        let url = filter.with(&format!("{sign}{class}"), "").url(view);
        html! { th class=(class) scope="col" aria-sort=[order] { a href=(url) { (label) } } }
    };
    let can_pick = scope != PaymentScope::History;
    html! {
        table .rows {
            thead {
                tr {
                    @if can_pick { th .pick scope="col" { span .unseen { "Select" } } }
                    (heading("id", "Id"))
                    @if view.pays() {
                        (heading("amount", "Amount"))
                        (heading("payee", "Payee"))
                    } @else {
                        th .what scope="col" colspan="2" { "Value" }
                    }
                    th scope="col" { "Memo (unverified)" }
                    th .by scope="col" { "Approved by" }
                    th .flags scope="col" { @if scope == PaymentScope::Inbox { "Warnings" } @else { "Status" } }
                    (heading("time", "Time"))
                }
            }
            tbody { @for payment in payments { (row(view, payment, scope)) } }
        }
    }
}

fn row(view: &View, payment: &Payment, scope: PaymentScope) -> Markup {
    let (tx_id, request) = (&payment.tx_id, payment.request.as_ref());
    let is_direct = scope == PaymentScope::Inbox && request.is_none();
    let url = match is_direct {
        true => ballot_url(tx_id),
        false => payment_url(tx_id),
    };
    let names = answers::approvers(view, payment);
    html! {
        tr {
            @if scope != PaymentScope::History {
                td .pick {
                    @if is_open(payment) && view.approves() {
                        input type="checkbox" name="pick" value=(pick(payment, "")) aria-label={ "Select " (tx_id) };
                    }
                }
            }
            th .id scope="row" { a href=(view.link(&url)) title=(tx_id) { (tx_id) } }
            @if payment.payee.is_empty() {
                @let what = view.describe(payment);
                td .what colspan="2" title=(what) { (what) }
            } @else {
                td .amount title=(payment.description) { (amount(&payment.amount, &payment.asset, &payment.token)) }
                td .payee title=(payment.payee) {
                    @if payment.payee_name.is_empty() { code { (short(&payment.payee)) } } @else { (payment.payee_name) }
                    (copy(&payment.payee, "address"))
                }
            }
            td .note { (super::words::chain_memo(payment)) @if let Some(request) = request { (memo(&request.memo)) } }
            td .by title=(names) {
                @if let Some(request) = request { (payment.approved_by.len()) "/" (request.threshold) " " }
                span .names[request.is_some()] { (names) }
            }
            td .flags {
                @if payment.due_vote.is_some() { (badge("warn", "vote due")) }
                @else if is_direct { (badge("open", "direct vote")) }
                @else if let Some(own) = answers::own_badge(view, payment).filter(|_| Status::of(payment) == Status::Open) { (own) }
                @else if scope != PaymentScope::Inbox { (answers::status(view, payment)) }
                @if let Some(ruling) = payment.policy.as_ref().filter(|it| it.enforced && it.result == "hold" && scope == PaymentScope::Inbox) {
                    span .badge title=(ruling.message) { "held" }
                }
                @if payment.unchecked {
                    " " span .badge title="Your node has not compared it with the chain yet. The review does that." { "not checked yet" }
                }
                @let warnings = quorate_review::merged(quorate_review::warnings_of(payment));
                @if let Some(first) = warnings.first() {
                    @let all: Vec<_> = warnings.iter().map(|it| it.message.as_str()).collect();
                    " " span .badge.warn title=(all.join("\n")) {
                        span .brief { "⚠ " (all.len()) }
                        span .names { (first.reason.to_lowercase().replace('_', " ")) @if all.len() > 1 { " +" (all.len() - 1) } }
                    }
                }
            }
            td .time { (moment(if payment.ended_ms > 0 { payment.ended_ms } else { payment.opened_ms })) }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_range_of_days_includes_its_last_day() {
        let range = |from: &str, to: &str| {
            let filter = Filter {
                from: from.into(),
                to: to.into(),
                ..Filter::default()
            };
            let request = filter.request(PaymentScope::History).ok()?;
            Some((request.from_ms, request.until_ms))
        };
        assert_eq!(range("", ""), Some((0, 0)));
        assert_eq!(
            range("1970-01-02", "1970-01-02"),
            Some((DAY_MS, 2 * DAY_MS))
        );
        for wrong in ["2026-02-30", "31.3.2026", "1969-12-31"] {
            assert_eq!(range(wrong, ""), None, "{wrong}");
        }
    }
}

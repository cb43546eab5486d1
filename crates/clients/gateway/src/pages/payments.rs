//! The search over the payments of all accounts.

use std::cmp::Reverse;

use axum::extract::Query;
use maud::{Markup, html};
use quorate_invoice::status::dated_ms;
use quorate_protocol::wire::{PaymentStage, SearchPaymentsRequest, SearchPaymentsResponse};

use super::words::{amount, count, empty, sentence, status, url};
use super::{Accounts, Page, View, field, rows};
use crate::api::Pairs;

const PAGE_SIZE: u32 = 50;

/// Each stage with its name in a query and its label.
const STAGES: [(PaymentStage, &str, &str); 4] = [
    (PaymentStage::Paid, "paid", "Paid"),
    (PaymentStage::Open, "open", "Open"),
    (PaymentStage::Declined, "declined", "Declined"),
    (PaymentStage::Ended, "ended", "Stopped or failed"),
];

/// One page of each account, with the account's index.
type Found = [(usize, SearchPaymentsResponse)];

/// The link to this search with some fields changed, and without the position in the list.
fn link(accounts: &Accounts, query: &Pairs, changed: &[(&str, &str)]) -> String {
    let mut all =
        Vec::from(["q", "payee", "from", "until", "stage"].map(|it| (it, field(query, it))));
    all.push(("account", &accounts.chosen));
    all.retain(|it| changed.iter().all(|new| new.0 != it.0));
    url(
        &format!("{}payments", accounts.frame.root),
        &[&all[..], changed].concat(),
    )
}

pub(super) async fn page(mut accounts: Accounts, Query(query): Query<Pairs>) -> Page {
    let found = results(&mut accounts, &query).await;
    let (frame, get) = (&accounts.frame, |name| field(&query, name));
    let mut periods = vec![("Any time", String::new(), String::new())];
    periods.extend(frame.zone.presets(accounts.views[0].rules.server_time_ms));
    let is_shown = |it: &(&str, String, String)| it.1 == get("from") && it.2 == get("until");
    let is_narrowed =
        !periods.iter().any(is_shown) || [get("payee"), get("stage"), &accounts.chosen] != [""; 3];
    let main = html! {
        form .search role="search" action={ (frame.root) "payments" } {
            input type="search" name="q" value=(get("q")) aria-label="Payee, run, reference or amount" placeholder="Payee, run, reference or amount";
            button { "Search" }
            nav .chips aria-label="Period" {
                @for it in &periods {
                    a href=(link(&accounts, &query, &[("from", &it.1), ("until", &it.2)])) aria-current=[is_shown(it).then_some("true")] { (it.0) }
                }
            }
            details open[is_narrowed] {
                summary { "More filters" }
                div .fields {
                    label { "First day" input type="date" name="from" value=(get("from")); }
                    label { "Last day" input type="date" name="until" value=(get("until")); }
                    label { "Exact payee" input name="payee" value=(get("payee")); }
                    label { "Status" select name="stage" {
                        option value="" { "Any" }
                        @for (_, name, label) in STAGES { option value=(name) selected[get("stage") == name] { (label) } }
                    } }
                    @if frame.caller.nodes.len() > 1 {
                        label { "Account" select name="account" {
                            option value="" { "All" }
                            @for name in frame.caller.accounts() { option selected[accounts.chosen == name] { (name) } }
                        } }
                    }
                    button .quiet { "Apply" }
                }
            }
        }
        div #payments data-live { (found) }
    };
    accounts.show("Payments", &main)
}

/// The sums and the latest payments of exactly this payee.
pub(super) async fn of_payee(accounts: &mut Accounts, name: &str) -> Markup {
    results(accounts, &vec![("payee".to_owned(), name.to_owned())]).await
}

async fn results(accounts: &mut Accounts, query: &Pairs) -> Markup {
    let get = |name: &str| field(query, name).trim();
    let (from_ms, until_ms) = match accounts.frame.zone.period(get("from"), get("until")) {
        Ok(period) => period,
        Err(why) => return html! { p .notice.bad { (why) } },
    };
    let cursor = |account: &str| format!("after.{account}");
    let request = |view: &View| SearchPaymentsRequest {
        text: get("q").to_owned(),
        payee: get("payee").to_owned(),
        from_ms,
        until_ms,
        stage: STAGES
            .iter()
            .find(|it| it.1 == get("stage"))
            .map_or(0, |it| it.0.into()),
        page_size: PAGE_SIZE,
        page_token: get(&cursor(&view.node.account)).to_owned(),
        ..SearchPaymentsRequest::default()
    };
    let found = accounts
        .look("RequestService/SearchPayments", request)
        .await;
    let (views, (shown, has_more)) = (&accounts.views, newest(&found, PAGE_SIZE as usize));
    // Each account continues after its last row here, or else where it stood.
    let cursors = Vec::from_iter(accounts.frame.caller.nodes.iter().map(|node| {
        let last = shown
            .iter()
            .rfind(|it| views[found[it.0].0].node.account == node.account);
        (
            cursor(&node.account),
            last.and_then(|it| found[it.0].1.page_tokens.get(it.1)),
        )
    }));
    let next = Vec::from_iter(
        cursors
            .iter()
            .map(|(name, token)| (&**name, token.map_or(get(name), |it| it))),
    );
    let total = found.iter().map(|it| it.1.total as usize).sum();
    let with = |stage| {
        found
            .iter()
            .filter(move |it| it.1.total > 0 && ["", stage].contains(&get("stage")))
            .map(|it| &views[it.0])
    };
    html! {
        @for (at, list) in &found { @for it in &list.caveats { p .notice.warn { (views[*at].prefix()) (sentence(it)) } } }
        @if total > 0 {
            (sums(views, &found))
            h2 { (count(total, "payment")) }
            div .card.list { (rows::table(&html! {
                @for &(list, row) in &shown {
                    @let it = &found[list].1.payments[row];
                    (rows::row(&views[found[list].0], it, false, &status(it)))
                }
            })) }
        } @else if accounts.is_whole() && found.iter().all(|it| it.1.caveats.is_empty()) {
            (empty("No payments found", &html! {
                @if [get("q"), get("payee"), get("stage")] == [""; 3] && from_ms + until_ms == 0 { "Payments appear here once they are requested." }
                @else if !get("payee").is_empty() { "No payment to exactly this payee matches." }
                @else { "Try a shorter text or a longer period." }
            }))
        }
        p .actions {
            @if cursors.iter().any(|it| !get(&it.0).is_empty()) { a .button href=(link(accounts, query, &[])) { "First page" } }
            @if has_more { a #older .button href=(link(accounts, query, &next)) { "Next page" } }
        }
        p .actions.small {
            @for view in with("paid") { (export(view, from_ms, until_ms, &[("payee", get("payee")), ("search", get("q"))])) }
            @for view in with("open").filter(|it| it.approves() && get("stage") == "open") { a href=(view.link("./requests")) { (view.prefix()) "Change several answers" } }
        }
    }
}

/// The newest rows as positions in `found`, and whether more follow. Each account's own order is
/// kept, so that its page token leaves nothing out.
fn newest(found: &Found, most: usize) -> (Vec<(usize, usize)>, bool) {
    let (mut taken, mut shown) = (vec![0; found.len()], Vec::new());
    loop {
        let head = |at: usize| Some((Reverse(dated_ms(found[at].1.payments.get(taken[at])?)), at));
        match (0..found.len()).filter_map(head).min() {
            Some((_, at)) if shown.len() < most => {
                shown.push((at, taken[at]));
                taken[at] += 1;
            }
            left => return (shown, left.is_some() || found.iter().any(|it| it.1.more)),
        }
    }
}

/// The sums of different accounts stay apart, because one symbol can mean two assets.
fn sums(views: &[View], found: &Found) -> Markup {
    let all = found
        .iter()
        .flat_map(|(at, list)| list.sums.iter().map(move |it| (&views[*at], it)));
    html! {
        dl #sums {
            @for (stage, _, label) in STAGES.iter().filter(|stage| all.clone().any(|it| it.1.stage() == stage.0)) {
                div .card {
                    dt { (label) }
                    @for (view, it) in all.clone().filter(|it| it.1.stage() == *stage) {
                        dd { @if !view.accounts.is_empty() { small { (view.node.account) } " " } (amount(&it.amount, &it.asset, &it.token)) }
                    }
                }
            }
        }
    }
}

/// The links to a file with every paid payment that matches, and not only those of one page.
pub(super) fn export(view: &View, from_ms: u64, until_ms: u64, filters: &[(&str, &str)]) -> Markup {
    let (from, until) = (from_ms.to_string(), until_ms.to_string());
    let link = |format: &str| {
        let own = [
            ("from_ms", from.as_str()),
            ("until_ms", until.as_str()),
            ("time_zone", view.frame.zone.name()),
            ("run_names", "true"),
            ("format", format),
        ];
        view.link(&url("./v1/export", &[&own[..], filters].concat()))
    };
    html! {
        a href=(link("csv")) { (view.prefix()) "Export what was paid (CSV)" }
        a href=(link("xlsx")) { (view.prefix()) "Export what was paid (Excel)" }
    }
}

#[cfg(test)]
mod tests {
    use quorate_protocol::wire::Payment;

    use super::*;

    #[test]
    fn a_merged_page_takes_the_start_of_each_list() {
        let list = |times: &[u64]| SearchPaymentsResponse {
            payments: Vec::from_iter(times.iter().map(|&opened_ms| Payment {
                opened_ms,
                ..Payment::default()
            })),
            ..SearchPaymentsResponse::default()
        };
        let found = [(0, list(&[9, 5, 8])), (2, list(&[7, 5]))];
        assert_eq!(newest(&found, 3), (vec![(0, 0), (1, 0), (0, 1)], true));
        assert!(!newest(&found, 5).1);
    }
}

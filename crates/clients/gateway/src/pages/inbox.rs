//! The first page: what waits for the caller on all accounts, with one row for each payment run, and
//! then the other parts of the overview.

use axum::extract::{FromRequestParts as _, Query};
use axum::http::request::Parts;
use maud::{Markup, html};
use quorate_invoice::Status;
use quorate_protocol::wire::{
    FindRunsRequest, FindRunsResponse, LabelledRun, ListPayeeProposalsRequest,
    ListPayeeProposalsResponse, ListRunsRequest, ListRunsResponse, PaymentScope, Run, RunId,
};

use super::accounts::{LIST_GRACE, ask_all};
use super::words::{amount, badge, count, empty, run_url, status, url};
use super::{Accounts, Page, View, field, history, list, overview, payees, rows, rules, run_list};
use crate::api::Pairs;
use crate::error::Problem;

const LIST: &str = "RequestService/ListRuns";

/// How many runs and single payments of each account one page has.
const PAGE_SIZE: u32 = 50;

/// Queries with the filters of the ballots or of one account's lists lead to those lists.
pub(super) async fn home(Query(query): Query<Pairs>, mut parts: Parts) -> Page {
    let has = |names: &[&str]| query.iter().any(|it| names.contains(&&*it.0));
    if has(&["state", "q", "after"]) {
        let mut view = View::from_request_parts(&mut parts, &()).await?;
        view.frame.page = "ballots".to_owned();
        list::page(
            view,
            Query::try_from_uri(&parts.uri).map_err(Problem::invalid)?,
        )
        .await
    } else if has(&history::FILTERS) || has(&["sort", "page"]) {
        let view = View::from_request_parts(&mut parts, &()).await?;
        history::page(view, &query, PaymentScope::Inbox).await
    } else {
        let accounts = Accounts::from_request_parts(&mut parts, &()).await?;
        page(accounts, field(&query, "skip").parse().unwrap_or(0)).await
    }
}

async fn page(mut accounts: Accounts, skip: u32) -> Page {
    let mut request = ListRunsRequest {
        scope: accounts.frame.scope().into(),
        page_size: PAGE_SIZE,
        skip,
        runs: Vec::new(),
    };
    let overviews = overview::ask(&accounts.views);
    let latest = run_list::ask_for_first_page(&accounts.views);
    let (lists, overviews, latest): (Vec<(_, ListRunsResponse)>, _, _) =
        tokio::join!(accounts.look(LIST, |_| request.clone()), overviews, latest);
    let (total, next) = (
        lists.iter().map(|it| it.1.total_payments as usize).sum(),
        skip.saturating_add(PAGE_SIZE),
    );
    let has_more = lists.iter().any(|it| it.1.total_runs > next);
    let mut listed = Vec::from_iter(
        lists
            .iter()
            .flat_map(|(at, it)| it.runs.iter().map(move |run| (*at, run))),
    );
    listed.sort_by_key(|it| it.1.first.as_ref().map(|it| it.opened_ms));
    request
        .runs
        .extend(listed.iter().flat_map(|it| it.1.id.clone()));
    // Another account can have its part of a run on another page.
    let mut others: Vec<(_, ListRunsResponse)> = Vec::new();
    if lists.len() > 1 && (has_more || skip > 0) {
        for runs in request.runs.chunks(1000) {
            let request = ListRunsRequest {
                scope: request.scope,
                page_size: 1000,
                skip: 0,
                runs: runs.to_vec(),
            };
            others.extend(accounts.look(LIST, |_| request.clone()).await);
        }
    }
    listed.extend(
        others
            .iter()
            .flat_map(|(at, it)| it.runs.iter().map(move |run| (*at, run))),
    );
    let (runs, singles): (Vec<_>, Vec<_>) = merge(listed)
        .into_iter()
        .partition(|it| it.len() > 1 || it[0].1.count > 1);
    let proposed: Vec<(_, ListPayeeProposalsResponse)> = accounts
        .look("PeopleService/ListPayeeProposals", |_| {
            ListPayeeProposalsRequest {}
        })
        .await;

    let (views, frame) = (&accounts.views, &accounts.frame);
    let labelled = labels(views, &runs).await;
    let link = |skip: u32| {
        url(
            "./",
            &[("account", &accounts.chosen), ("skip", &skip.to_string())],
        )
    };
    let (title, nothing) = match frame.approves() {
        true => ("Needs your approval", "Nothing waits for your approval"),
        false => ("Open payments", "No payment is open"),
    };
    let overviews = Vec::from_iter(views.iter().zip(&overviews));
    let inbox = html! {
        section #payments data-live {
            div .heading { h2 { (title) } @if total > 0 { (overview::summary(&overviews)) } }
            @if total > 0 {
                p .lead.small {
                    (count(total, "payment")) ", oldest first. "
                    @if frame.approves() { a href={ (frame.root) "payments?stage=open" } { "See all that are open" } }
                }
            }
            @for view in views { (rules::waiting(view)) }
            @for (at, list) in &proposed { (payees::pending_payees(&views[*at], list)) }
            @if total == 0 && accounts.is_whole() {
                (empty(nothing, &html! {
                    "New requests appear here by themselves. "
                    @if frame.approves() { a href={ (frame.root) "payments?stage=open" } { "See all that are open" } }
                }))
            }
            @if !runs.is_empty() {
                h3 { "Payment runs" }
                div #runs .card.list { (rows::table_with(&["Run", "Size", "Checks", "Date", "Amount"], &html! { @for it in &runs { (run(views, it, &labelled).unwrap_or_default()) } })) }
            }
            @for (at, view) in views.iter().enumerate() {
                @let own = singles.iter().flatten().filter(|it| it.0 == at).flat_map(|it| &it.1.first);
                // A change of rules has its own notice, because it can exist before its ballot does.
                @let own = Vec::from_iter(own.filter(|it| view.rules.proposals.iter().all(|rules| rules.tx_id != it.tx_id)));
                @if !own.is_empty() {
                    h3 { "Single payments" @if !view.accounts.is_empty() { " from " (view.node.account) } }
                    (rows::to_answer(view, &own, false))
                    @if has_more && frame.approves() { a href=(view.link("./?sort=time")) { "Select from a longer list" } }
                }
            }
            p .actions {
                @if skip > 0 { a .button href=(link(skip.saturating_sub(PAGE_SIZE))) { "Previous page" } }
                @if has_more { a #older .button href=(link(next)) { "Next page" } }
            }
        }
    };
    let main = html! {
        @if !accounts.chosen.is_empty() { p .lead { "Only the account " (accounts.chosen) " is shown." } }
        div .overview {
            (inbox)
            (overview::attention(&overviews))
            (overview::own_requests(&overviews))
            (overview::balances(&overviews))
            (run_list::on_first_page(views, latest))
            (overview::months(&overviews))
        }
    };
    accounts.show("Overview", &main)
}

/// Puts the accounts' parts of each run together, and keeps the order of the runs.
fn merge(parts: Vec<(usize, &Run)>) -> Vec<Vec<(usize, &Run)>> {
    let mut all: Vec<Vec<(usize, &Run)>> = Vec::new();
    for (at, run) in parts {
        match all
            .iter_mut()
            .find(|it| run.id.is_some() && it[0].1.id == run.id)
        {
            Some(same) if same.iter().any(|it| it.0 == at) => {}
            Some(same) => same.push((at, run)),
            None => all.push(vec![(at, run)]),
        }
    }
    all
}

/// The labels of runs. Without an answer, as from an older node, a run is named by its first row.
async fn labels(views: &[View], runs: &[Vec<(usize, &Run)>]) -> Vec<LabelledRun> {
    let mut questions = Vec::new();
    for (at, view) in views.iter().enumerate() {
        let own = runs.iter().flatten().filter(|(account, _)| *account == at);
        let wanted = FindRunsRequest {
            runs: own.filter_map(|(_, run)| run.id.clone()).collect(),
            ..FindRunsRequest::default()
        };
        if !wanted.runs.is_empty() {
            let method = "RequestService/FindRuns";
            let question = view
                .node
                .look::<FindRunsResponse>(method, wanted, view.fresh);
            questions.push(question);
        }
    }
    let answers = ask_all(views[0].fresh.then_some(LIST_GRACE), questions).await;
    let found = answers.into_iter().flatten();
    found.flat_map(|(found, _)| found.runs).collect()
}

fn run(views: &[View], parts: &[(usize, &Run)], labelled: &[LabelledRun]) -> Option<Markup> {
    let (view, first, id): (_, _, &RunId) = (
        &views[parts[0].0],
        parts[0].1.first.as_ref()?,
        parts[0].1.id.as_ref()?,
    );
    let sum = |of: fn(&Run) -> u32| parts.iter().map(|it| of(it.1) as usize).sum::<usize>();
    let (size, exceptions) = (sum(|it| it.count), sum(|it| it.exceptions));
    let (unchecked, unsummed) = (sum(|it| it.unchecked), sum(|it| it.unsummed));
    let own = labelled.iter().filter(|run| run.id.as_ref() == Some(id));
    let name = own
        .flat_map(|run| &run.label)
        .map(|label| &label.name)
        .find(|name| !name.is_empty());
    Some(html! {
        tr {
            th scope="row" {
                a href=(view.top(&run_url(id))) { @if let Some(name) = name { bdi { (name) } } @else { (first.tx_id) " and " (size - 1) " more" } }
                @if name.is_some() && id.requested_by != view.rules.node_id { " " small { "unverified name" } }
            }
            td .payee { strong { (count(size, "payment")) } br; span .button { "Review" } }
            td .flags {
                @if Status::of(first) != Status::Open { small { "First payment: " (status(first)) } }
                @if exceptions > 0 { (badge("bad", &count(exceptions, "exception"))) " " }
                @if unchecked > 0 { (badge("warn", &format!("{unchecked} not checked yet"))) }
                @if exceptions + unchecked == 0 { (badge("", "No exceptions")) }
            }
            (rows::origin(view, first))
            td .amount {
                @for (at, part) in parts {
                    @for it in &part.sums { div { (amount(&it.amount, &it.asset, &it.token)) } }
                    @if !view.accounts.is_empty() { small { "from " (views[*at].node.account) } }
                }
                @if unsummed > 0 && view.pays() { small { (count(unsummed, "payment")) " may move more" } }
            }
        }
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_run_has_each_account_once_and_ballots_stay_apart() {
        let by = |name: &str| Run {
            id: Some(RunId {
                requested_by: name.into(),
                expires_ms: 7,
            }),
            ..Run::default()
        };
        let (ann, ben, ballot) = (&by("ann"), &by("ben"), &Run::default());
        let all = merge(vec![
            (0, ann),
            (0, ballot),
            (1, ballot),
            (1, ben),
            (0, ann),
            (1, ann),
        ]);
        assert_eq!(Vec::from_iter(all.iter().map(Vec::len)), [2, 1, 1, 1]);
    }
}

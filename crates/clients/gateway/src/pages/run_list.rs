//! The list of payment runs on all accounts, and the series to which one run belongs.

use std::cmp::Reverse;
use std::time::Duration;

use axum::extract::Query;
use futures_util::future::join_all;
use maud::{Markup, html};
use quorate_protocol::wire::{
    ListRunHistoryRequest, ListRunHistoryResponse, PastRun, PaymentStage, RunId,
};

use super::words::{amount, badge, count, empty, run_url, url};
use super::{Accounts, Page, View, field, rows};
use crate::api::Pairs;

const LIST: &str = "RequestService/ListRunHistory";

const PAGE_SIZE: u32 = 50;

/// How many runs the first page shows, and how long it waits for them.
const LATEST: usize = 3;
const LATEST_PATIENCE: Duration = Duration::from_millis(100);

/// How many runs of a series a run's page lists.
const MOST_IN_SERIES: usize = 12;

/// One run, with its part on each account. There is at least one part.
pub(super) struct Run<'a> {
    pub(super) id: RunId,
    parts: Vec<(&'a View, PastRun)>,
}

impl Run<'_> {
    pub(super) fn name(&self) -> &str {
        let labels = self.parts.iter().flat_map(|(_, part)| &part.label);
        let mut names = labels.map(|label| label.name.as_str());
        names.find(|name| !name.is_empty()).unwrap_or("Unnamed run")
    }

    fn requested_ms(&self) -> u64 {
        let times = self.parts.iter().map(|(_, part)| part.requested_ms);
        times.min().unwrap_or(0)
    }

    pub(super) fn rows(&self, of: fn(&PastRun) -> u32) -> usize {
        self.parts.iter().map(|(_, part)| of(part) as usize).sum()
    }

    /// Whether it has followed the run whose series was asked for.
    pub(super) fn is_later(&self) -> bool {
        self.parts.iter().any(|(_, part)| part.is_later)
    }

    pub(super) fn link(&self) -> Markup {
        let view = self.parts[0].0;
        html! { a href={ (view.top(&run_url(&self.id))) "&skip=0" } { bdi { (self.name()) } } }
    }

    pub(super) fn date(&self) -> Markup {
        self.parts[0].0.date(self.requested_ms())
    }

    /// Only a run whose rows are all paid is green.
    fn state(&self) -> Markup {
        let all = self.rows(|it| it.paid + it.open + it.declined + it.ended);
        let short = self.rows(|it| it.short_of_money);
        let stages = [
            (short, "bad", "Short of money"),
            (self.rows(|it| it.declined), "bad", "Declined"),
            (
                self.rows(|it| it.ended),
                "warn",
                "Stopped, replaced or failed",
            ),
            (
                self.rows(|it| it.open).saturating_sub(short),
                "open",
                "Not paid yet",
            ),
            (self.rows(|it| it.paid), "", "Paid"),
        ];
        html! {
            @for (rows, tone, word) in stages.into_iter().filter(|stage| stage.0 > 0) {
                @if rows == all { (badge(if tone.is_empty() { "good" } else { tone }, word)) }
                @else { (badge(tone, &format!("{rows} {}", word.to_lowercase()))) " " }
            }
        }
    }

    /// What is paid, and apart from that what is still due. The rows that have ended move nothing.
    fn sums(&self) -> Markup {
        html! {
            @for (view, part) in &self.parts {
                @for sum in part.sums.iter().filter(|sum| sum.stage() != PaymentStage::Ended) {
                    div { (amount(&sum.amount, &sum.asset, &sum.token)) }
                    @if part.sums.iter().any(|other| other.stage != sum.stage) {
                        small { @match sum.stage() { PaymentStage::Paid => "paid", PaymentStage::Declined => "declined", _ => "not paid yet" } }
                    }
                }
                @if !view.accounts.is_empty() { small { "from " (view.node.account) } }
            }
        }
    }

    fn row(&self) -> Markup {
        let rows = self.rows(|it| it.paid + it.open + it.declined + it.ended);
        let mut labels = self.parts.iter().flat_map(|(_, part)| &part.label);
        let is_correction = labels.any(|label| !label.continues_ms.is_empty());
        html! {
            tr {
                th .payee scope="row" { (self.link()) }
                td .flags { (self.state()) }
                td .when { (self.date()) " " small .size { (count(rows, "payment")) @if is_correction { ", added or corrected" } ", " @if self.id.requested_by != self.parts[0].0.rules.node_id { "named " } "by " (self.id.requested_by) } }
                td .amount { (self.sums()) }
            }
        }
    }
}

/// Puts the accounts' parts of each run together, newest first.
fn merge<'a>(lists: impl IntoIterator<Item = (&'a View, Vec<PastRun>)>) -> Vec<Run<'a>> {
    let mut all = Vec::<Run<'a>>::new();
    for (view, runs) in lists {
        for part in runs {
            let id = part.id.clone().unwrap_or_default();
            match all.iter_mut().find(|run| run.id == id) {
                Some(same) => same.parts.push((view, part)),
                None => all.push(Run {
                    id,
                    parts: vec![(view, part)],
                }),
            }
        }
    }
    all.sort_by_key(|run| Reverse(run.requested_ms()));
    all
}

fn table(runs: &[Run<'_>]) -> Markup {
    let all = html! { @for run in runs { (run.row()) } };
    let headings = ["Run", "Status", "Requested", "Total"];
    html! { div .card.list.past-runs { (rows::table_with(&headings, &all)) } }
}

/// Each account's latest runs. They are absent unless all accounts have answered in time, because a
/// run without one of its accounts would have a wrong total.
pub(super) type Latest = Option<Vec<Vec<PastRun>>>;

fn ask(views: &[View], most: usize, patience: Duration) -> impl Future<Output = Latest> + use<> {
    let questions = Vec::from_iter(views.iter().map(|view| {
        let node = view.node.clone();
        let fresh = view.fresh;
        let wanted = ListRunHistoryRequest {
            page_size: most as u32,
            ..ListRunHistoryRequest::default()
        };
        async move {
            let answer = node.look::<ListRunHistoryResponse>(LIST, wanted, fresh);
            let (list, _) = tokio::time::timeout(patience, answer).await.ok()?.ok()?;
            (!list.lags).then_some(list.runs)
        }
    }));
    async { join_all(questions).await.into_iter().collect() }
}

fn newest(views: &[View], lists: Latest, most: usize) -> Option<Vec<Run<'_>>> {
    let all = merge(views.iter().zip(lists?));
    Some(all.into_iter().take(most).collect())
}

/// The latest runs, if all accounts answer in time.
pub(super) async fn latest(
    views: &[View],
    most: usize,
    patience: Duration,
) -> Option<Vec<Run<'_>>> {
    newest(views, ask(views, most, patience).await, most)
}

/// The question of the first page, which leaves its part out if an account is slow.
pub(super) fn ask_for_first_page(views: &[View]) -> impl Future<Output = Latest> + use<> {
    // Nobody waits for an automatic refresh, which therefore fills the part in.
    let is_awaited = views.iter().any(|view| view.fresh);
    ask(
        views,
        LATEST,
        LATEST_PATIENCE * if is_awaited { 1 } else { 30 },
    )
}

/// The part of the first page.
pub(super) fn on_first_page(views: &[View], lists: Latest) -> Markup {
    let runs = newest(views, lists, LATEST);
    html! {
        section #latest-runs data-live {
            @if let Some(runs) = runs.filter(|runs| !runs.is_empty()) {
                div .heading { h2 { "Latest runs" } a href=(views[0].top("./runs")) { "All runs" } }
                (table(&runs))
            }
        }
    }
}

pub(super) async fn page(mut accounts: Accounts, Query(query): Query<Pairs>) -> Page {
    let text = field(&query, "q").trim();
    let wanted = ListRunHistoryRequest {
        text: text.to_owned(),
        page_size: PAGE_SIZE,
        before_ms: field(&query, "before").parse().unwrap_or(0),
        series_of: None,
    };
    let lists: Vec<(_, ListRunHistoryResponse)> = accounts.look(LIST, |_| wanted.clone()).await;
    let lags = lists.iter().any(|(_, list)| list.lags);
    // The page ends where the first account's list ends, so that no run is skipped.
    let ends = lists.iter().map(|(_, list)| list.next_before_ms);
    let end_ms = ends.max().unwrap_or(0);
    let lists = lists.into_iter();
    let mut runs = merge(lists.map(|(at, list)| (&accounts.views[at], list.runs)));
    runs.retain(|run| {
        run.parts
            .iter()
            .any(|(_, part)| part.requested_ms >= end_ms)
    });
    let path = format!("{}runs", accounts.frame.root);
    let link = |before: &str| {
        let fields = [
            ("q", text),
            ("account", &accounts.chosen),
            ("before", before),
        ];
        url(&path, &fields)
    };
    let main = html! {
        form .search role="search" action=(path) {
            input type="search" name="q" value=(text) aria-label="Name of the run" placeholder="Name of the run";
            button { "Search" }
        }
        div #run-list data-live {
            @if lags { p .notice.warn { "The list is still being prepared, so runs may be missing or out of date. Look again in a minute." } }
            @if !runs.is_empty() { (table(&runs)) }
            @else if accounts.is_whole() && !lags && end_ms == 0 {
                (empty("No runs found", &html! {
                    @if text.is_empty() { "Each spreadsheet that somebody requests appears here as a run." } @else { "Try a shorter text." }
                }))
            }
            p .actions {
                @if wanted.before_ms > 0 { a .button href=(link("")) { "First page" } }
                @if end_ms > 0 { a #older .button href=(link(&end_ms.to_string())) { "Next page" } }
            }
        }
    };
    accounts.show("Payment runs", &main)
}

/// The runs that repeat or correct each other, on all accounts.
pub(super) struct Series<'a> {
    /// Newest first.
    runs: Vec<Run<'a>>,
    is_whole: bool,
}

impl<'a> Series<'a> {
    pub(super) async fn of(views: &'a [View], id: &RunId) -> Self {
        let asking = views.iter().map(async |view| {
            let runs = view.node.session().series(id).await.ok()?;
            Some((view, runs))
        });
        let lists = join_all(asking).await;
        Self {
            is_whole: lists.iter().all(Option::is_some),
            runs: merge(lists.into_iter().flatten()),
        }
    }

    /// The latest run that has followed this one.
    pub(super) fn latest(&self) -> Option<&Run<'a>> {
        self.runs.iter().find(|run| run.is_later())
    }

    /// Says that the run was paid again, or that this is not known.
    pub(super) fn notice(&self, tone: &str) -> Markup {
        html! {
            @if let Some(latest) = self.latest() {
                p #later .notice.(tone) { "This run was already repeated. The latest run of its series is " (latest.link()) ", which " (latest.id.requested_by) " requested on " (latest.date()) "." }
            } @else if !self.is_whole {
                p .notice.warn { "It could not be checked whether this run was already repeated." }
            }
        }
    }

    /// The other runs of the series.
    pub(super) fn history(&self) -> Markup {
        html! {
            @if self.runs.len() > 1 {
                h2 { "Runs of this series" }
                div #series { (table(&self.runs[..self.runs.len().min(MOST_IN_SERIES)])) }
                @if self.runs.len() > MOST_IN_SERIES { p .faint.small { "These are the latest " (MOST_IN_SERIES) " of " (self.runs.len()) "." } }
            }
        }
    }
}

//! The frame around each page. It needs no node, so that Pause stays reachable while one is down.

use std::sync::Arc;
use std::time::Duration;

use axum::http::request::Parts;
use axum::response::Html;
use futures_util::future::join_all;
use maud::{DOCTYPE, Markup, html};
use quorate_protocol::wire::{ListRunsRequest, ListRunsResponse, PaymentScope};

use super::zone::Zone;
use super::{View, act_as, health};
use crate::access::{HasSession, Named, Trustees};
use crate::error::Problem;
use crate::node::Caller;

/// Each section's name and its pages. A section leads to its first page.
const SECTIONS: [(&str, &[&str]); 6] = [
    ("Overview", &["", "review"]),
    (
        "Payments",
        &["payments", "payment", "receipt", "history", "requests"],
    ),
    ("Runs", &["runs", "run", "again"]),
    ("Payees", &["payees", "payee", "add-payee", "save-payees"]),
    ("Accounts", &["balances", "statement"]),
    ("Settings", &["settings", "policy"]),
];

const OPERATIONS: [(&str, &[&str]); 4] = [
    ("Ballots", &["ballots", "ballot"]),
    ("Trustees", &["trustees"]),
    ("Health", &["health"]),
    ("Vote", &["vote"]),
];

/// How long another account can delay a page, which needs it only for the inbox's count.
const COUNT_PATIENCE: Duration = Duration::from_secs(1);

/// Who looks at which page.
#[derive(Clone)]
pub(crate) struct Frame {
    pub(super) caller: Arc<Caller>,
    pub(super) zone: Zone,
    /// The way from this page to the pages of all accounts.
    pub(super) root: String,
    pub(super) page: String,
    has_session: bool,
    /// The trustees as which the caller can act. Only `quorate dev` has any.
    trustees: Vec<String>,
    /// The path and the query of the page, unless it answers a form.
    location: Option<String>,
    /// The number beside Overview, or nothing.
    count: String,
}

/// The relative link from a path of any depth to the first page.
pub(super) fn root_of(path: &str) -> String {
    format!(
        "./{}",
        "../".repeat(path.matches('/').count().saturating_sub(1))
    )
}

impl Frame {
    pub(crate) fn new(caller: Arc<Caller>, parts: &Parts) -> Self {
        let named = parts.extensions.get::<Named>();
        let uri = named.map_or(&parts.uri, |named| &named.uri);
        let trustees = parts.extensions.get::<Trustees>();
        Self {
            caller,
            zone: Zone::of(&parts.headers),
            root: root_of(uri.path()),
            page: parts.uri.path().trim_start_matches('/').to_owned(),
            has_session: parts.extensions.get::<HasSession>().is_some(),
            trustees: trustees.map(|names| names.0.clone()).unwrap_or_default(),
            location: parts.method.is_safe().then(|| uri.to_string()),
            count: String::new(),
        }
    }

    /// Answers a request, with the times of the node's messages in the reader's zone.
    pub(crate) async fn in_zone<F: Future>(&self, answer: F) -> F::Output {
        self.zone.clone().scope(answer).await
    }

    /// The page that opens for another trustee. A review or a result belongs to the one that made it.
    fn shared_location(&self, is_live: bool) -> &str {
        match &self.location {
            Some(location) if is_live || matches!(&*self.page, "payment" | "run") => location,
            _ => "/",
        }
    }

    pub(super) fn of(parts: &Parts) -> Result<Self, Problem> {
        let found = parts.extensions.get().cloned();
        found.ok_or_else(|| Problem::internal("the request has no authenticated caller"))
    }

    pub(super) fn requests(&self) -> bool {
        self.caller.me().role != "reader"
    }

    pub(super) fn approves(&self) -> bool {
        self.requests() && self.caller.me().role != "requester"
    }

    pub(super) fn operates(&self) -> bool {
        self.approves() && self.caller.me().role != "approver"
    }

    /// What the caller's first page lists.
    pub(super) fn scope(&self) -> PaymentScope {
        match self.approves() {
            true => PaymentScope::Inbox,
            false => PaymentScope::Open,
        }
    }

    /// Counts the payments in the inbox of all accounts. The `missing` ones have just failed to answer,
    /// so they are not asked again.
    pub(super) async fn count(&mut self, parts: &Parts, missing: &[&str]) {
        // The action of a form is still to come, and would outdate the count.
        if !parts.method.is_safe() {
            return;
        }
        let fresh = !parts.headers.contains_key("x-refresh");
        let request = ListRunsRequest {
            scope: self.scope().into(),
            ..ListRunsRequest::default()
        };
        let nodes = self.caller.nodes.iter();
        let asked = nodes.filter(|node| !missing.contains(&&*node.account));
        let all = join_all(asked.map(|it| {
            tokio::time::timeout(
                COUNT_PATIENCE,
                it.look::<ListRunsResponse>("RequestService/ListRuns", request.clone(), fresh),
            )
        }))
        .await;
        let all = Vec::from_iter(all.into_iter().map(|it| it.ok()?.ok()));
        let sum: u32 = all.iter().flatten().map(|it| it.0.total_payments).sum();
        let is_whole = missing.is_empty() && all.iter().all(Option::is_some);
        self.count = match (sum, is_whole) {
            (0, true) => String::new(),
            (0, false) => "?".to_owned(),
            (1..1000, true) => sum.to_string(),
            _ => format!("{}+", sum.min(999)),
        };
    }

    fn links(&self, base: &str, sections: &[(&str, &[&str])]) -> Markup {
        html! {
            @for (name, pages) in sections {
                a href={ (base) (pages[0]) } aria-current=[pages.contains(&&*self.page).then_some("true")] {
                    (name) @if *name == "Overview" { " " span #count data-live { (self.count) } }
                }
            }
        }
    }

    /// A whole page. `view` is an account that answers, if there is one.
    pub(super) fn show(
        &self,
        view: Option<&View>,
        title: &str,
        main: &Markup,
        is_live: bool,
    ) -> Html<String> {
        let (root, me) = (&self.root, self.caller.me());
        let base = view.map_or(root, |it| &it.base);
        let header = html! {
            @if self.approves() { a #pause .button href={ (root) "act?do=pause" } { "Pause" } }
            @if self.requests() { a #new-payment .button href={ (base) "new" } { "New payment" } }
            nav aria-label="Sections" { (self.links(root, &SECTIONS)) }
        };
        let operation = OPERATIONS.iter().find(|it| it.1.contains(&&*self.page));
        let main = html! {
            @if let Some((view, (_, pages))) = view.zip(operation).filter(|_| self.operates()) {
                nav .chips aria-label="Operations" {
                    (self.links("./", &OPERATIONS))
                    @for name in view.accounts.iter().filter(|it| **it != view.node.account) {
                        a href={ (root) "accounts/" (name) "/" (pages[0]) } { "Switch to " (name) }
                    }
                }
                p #standing .faint.small data-live {
                    (view.rules.node_id) " · " (view.summary().threshold) " of " (view.summary().total_nodes) " decide "
                    @if let Some(info) = &view.info { (health::at_a_glance(info)) }
                }
            }
            (main)
            @if !self.trustees.is_empty() {
                (act_as::form(&self.trustees, &self.caller.name, root, self.shared_location(is_live)))
            }
        };
        let footer = html! {
            footer {
                form #me method="post" action={ (root) "leave" } {
                    span .grow { strong { (me.name) @if !self.trustees.is_empty() { " at " (self.caller.name) } } @if me.role != me.name { " " (me.role) } }
                    @if self.has_session { button .quiet { "Sign out" } }
                }
                @if self.operates() { a href={ (base) "ballots" } { "Operations" } }
                span #zone { "Time zone: " (self.zone.name()) }
            }
        };
        shell(title, [&header, &main, &footer], is_live, root)
    }
}

/// The HTML document around a header, the content and a footer.
pub(super) fn shell(
    title: &str,
    [header, main, footer]: [&Markup; 3],
    is_live: bool,
    root: &str,
) -> Html<String> {
    let page = html! {
        (DOCTYPE)
        html lang="en" {
            head {
                meta charset="utf-8";
                meta name="viewport" content="width=device-width, initial-scale=1";
                title { (title) " · Quorate" }
                link rel="icon" href={ (root) "icon.svg" };
                link rel="stylesheet" href={ (root) "style.css" };
                script type="module" src={ (root) "controls.js" } {}
                script type="module" src={ (root) "passkeys.js" } {}
                @if is_live { script #live type="module" src={ (root) "live.js" } {} }
            }
            body {
                header {
                    a .skip href="#main" { "Skip to the content" }
                    a .brand href=(root) { "Quorate" }
                    (header)
                }
                main #main {
                    div #stale .notice.bad role="alert" {}
                    div #spoken .unseen role="status" {}
                    (main)
                }
                (footer)
            }
        }
    };
    Html(page.into_string())
}

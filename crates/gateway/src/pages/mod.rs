//! The HTML pages, rendered on the server.
//!
//! `maud` escapes everything that goes into a page, and nothing is ever marked as raw HTML. The
//! pages work without JavaScript, except for passkeys. With it, each element that has `data-live`
//! refreshes itself.
//! All pages are in one directory and all links are relative, so that a reverse proxy can serve
//! them under any path prefix.

mod accounts;
mod act;
mod answers;
mod balances;
mod ballot;
mod calls;
mod confirm;
mod give_up;
mod health;
mod list;
mod navigation;
mod passkeys;
mod pause;
mod payment;
mod payments;
mod policy;
mod request;
mod review;
mod rules;
pub(crate) mod sign_in;
mod statement;
mod trustees;
mod upload;
mod words;

use std::sync::Arc;
use std::time::Duration;

use axum::Router;
use axum::extract::FromRequestParts;
use axum::http::request::Parts;
use axum::http::{StatusCode, Uri, header};
use axum::response::{Html, IntoResponse as _, Response};
use axum::routing::{get, post};
use maud::{DOCTYPE, Markup, html};
use prost::Message;
use quorate_chains::CHAINS;
use quorate_protocol::Settlement;
use quorate_protocol::payment::PaymentFormat;
use quorate_protocol::rules::chain_of;
use quorate_protocol::wire::{
    Ballot, GetCallerRequest, GetCallerResponse, GetPolicyRequest, GetPolicyResponse,
    GetRulesRequest, GetRulesResponse, InfoRequest, InfoResponse, PayloadEncoding, Payment,
    RulesDocument, RulesSummary, StatusRequest, StatusResponse,
};

use crate::access::{HasSession, Named, Site};
use crate::api::Pairs;
use crate::error::Problem;
use crate::node::{Caller, Node};

/// A page whose data is at least this old says so.
const OLD: Duration = Duration::from_secs(3);

type Page = Result<Html<String>, Problem>;

pub(crate) fn routes() -> Router<Arc<Site>> {
    Router::new()
        .route("/", get(accounts::inbox))
        .route("/requests", get(payments::open))
        .route("/history", get(payments::history))
        .route("/payment", get(payment::page))
        .route("/new", get(request::form).post(request::submit))
        .route("/upload", post(upload::submit))
        .route("/calls", get(calls::form).post(calls::submit))
        .route("/review", post(review::ticked))
        .route("/challenge", post(confirm::challenge))
        .route("/confirm", post(confirm::submit))
        .route("/balances", get(accounts::balances))
        .route("/statement", get(statement::page))
        .route("/policy", get(policy::page))
        .route("/ballots", get(list::page))
        // The tx_id is in the query, because a browser would resolve the tx_id ".." in a path.
        .route("/ballot", get(ballot::page))
        .route("/trustees", get(trustees::page))
        .route("/health", get(health::page))
        .route("/vote", get(act::form))
        .route("/act", get(act::confirm).post(act::carry_out))
}

/// The files that can be loaded without signing in.
pub(crate) fn assets() -> Router<Arc<Site>> {
    let file = |kind: &'static str, text: &'static str| {
        get(move || async move { ([(header::CONTENT_TYPE, kind)], text) })
    };
    Router::new()
        .route("/style.css", file("text/css", include_str!("style.css")))
        .route("/live.js", file("text/javascript", include_str!("live.js")))
        .route(
            "/controls.js",
            file("text/javascript", include_str!("controls.js")),
        )
        .route(
            "/passkeys.js",
            file("text/javascript", include_str!("passkeys.js")),
        )
        .route("/icon.svg", file("image/svg+xml", include_str!("icon.svg")))
}

/// The value of a field in a form or a query. It is empty if the field is missing.
fn field<'a>(pairs: &'a Pairs, name: &str) -> &'a str {
    let found = pairs.iter().find(|(key, _)| key == name);
    found.map_or("", |(_, value)| value)
}

/// How the cluster writes payments. That cannot change after the genesis.
fn payments_of(rules: &GetRulesResponse) -> Option<Arc<dyn PaymentFormat>> {
    settlement_of(rules)?.payments()
}

/// The settlement of the genesis. Ask it only what a change of rules cannot alter.
fn settlement_of(rules: &GetRulesResponse) -> Option<Arc<dyn Settlement>> {
    let genesis = &rules.rules.as_ref()?.links.first()?.document;
    let target = RulesDocument::decode(&**genesis).ok()?.chain?;
    chain_of(&target, CHAINS)?.read(&target).ok()
}

/// The data that every page needs, gathered while one page is rendered.
struct View {
    node: Arc<Node>,
    /// The caller's name and role. They are empty if the node is too old to say them.
    me: GetCallerResponse,
    has_session: bool,
    /// The names of the caller's accounts, if it has several.
    accounts: Vec<String>,
    /// The way from this page to the pages of all accounts, and to those of its own account.
    root: &'static str,
    base: String,
    /// True if a person asked for the page, and false for an automatic refresh.
    fresh: bool,
    /// The age of the oldest answer that the page uses.
    age: Duration,
    path: String,
    /// False for pages that confirm an action or answer a form, because they must not change.
    is_live: bool,
    rules: GetRulesResponse,
    payments: Option<Arc<dyn PaymentFormat>>,
    /// Whether the account can call contracts.
    makes_calls: bool,
    policy: GetPolicyResponse,
    /// Present only for operators.
    info: Option<InfoResponse>,
}

impl<S: Sync> FromRequestParts<S> for View {
    type Rejection = Problem;

    async fn from_request_parts(parts: &mut Parts, _: &S) -> Result<Self, Problem> {
        let node = parts.extensions.get::<Arc<Node>>().cloned();
        let node =
            node.ok_or_else(|| Problem::internal("the request has no authenticated caller"))?;
        let mut view = Self::of(node, parts).await?;
        if view.node.is_operator {
            view.info = Some(view.look("OperatorService/Info", InfoRequest {}).await?);
        }
        Ok(view)
    }
}

impl View {
    async fn of(node: Arc<Node>, parts: &Parts) -> Result<Self, Problem> {
        let fresh = !parts.headers.contains_key("x-refresh");
        let (rules, age) = node
            .look("VoteService/GetRules", GetRulesRequest {}, fresh)
            .await?;
        let mut view = Self {
            me: node.person.clone().unwrap_or_default(),
            has_session: parts.extensions.get::<HasSession>().is_some(),
            node,
            accounts: parts
                .extensions
                .get::<Arc<Caller>>()
                .map(|it| it.accounts())
                .unwrap_or_default(),
            root: parts.extensions.get::<Named>().map_or("./", |_| "../../"),
            base: "./".into(),
            fresh,
            age,
            path: format!(".{}", parts.uri.path()),
            is_live: parts.method.is_safe() && parts.uri.path() != "/act",
            payments: payments_of(&rules),
            makes_calls: settlement_of(&rules).is_some_and(|it| it.batches().is_some()),
            rules,
            policy: GetPolicyResponse::default(),
            info: None,
        };
        match view
            .look("PolicyService/GetPolicy", GetPolicyRequest {})
            .await
        {
            // An older node has no policy.
            Err(problem) if problem.status == StatusCode::NOT_IMPLEMENTED => {}
            policy => view.policy = policy?,
        }
        if view.node.person.is_none() {
            match view
                .look("PeopleService/GetCaller", GetCallerRequest {})
                .await
            {
                Err(problem) if problem.status == StatusCode::NOT_IMPLEMENTED => {}
                me => view.me = me?,
            }
        }
        Ok(view)
    }

    /// Whether the caller's role lets it answer requests.
    fn approves(&self) -> bool {
        !matches!(&*self.me.role, "reader" | "requester")
    }

    /// Whether the caller can use a page.
    fn is_offered(&self, path: &str) -> bool {
        match path {
            "./balances" | "./statement" => self.pays(),
            "./new" => self.me.role != "reader",
            "./vote" => self.approves() && self.me.role != "approver",
            "./trustees" | "./health" => self.node.person.is_none(),
            _ => true,
        }
    }

    /// Turns a link between the pages of one account into a link from this page.
    fn link(&self, url: &str) -> String {
        url.replacen("./", &self.base, 1)
    }

    fn network(&self) -> String {
        quorate_chains::network(&self.rules).unwrap_or("on an unknown network".into())
    }

    async fn look<A: Message + Default>(
        &mut self,
        method: &'static str,
        request: impl Message,
    ) -> Result<A, Problem> {
        let (answer, age) = self.node.look(method, request, self.fresh).await?;
        self.age = self.age.max(age);
        Ok(answer)
    }

    async fn ballot(&mut self, tx_id: &str) -> Result<Ballot, Problem> {
        let request = StatusRequest {
            tx_id: tx_id.to_owned(),
        };
        let answer: StatusResponse = self.look("VoteService/Status", request).await?;
        Ok(answer.ballot.unwrap_or_default())
    }

    fn summary(&self) -> RulesSummary {
        self.rules.summary.clone().unwrap_or_default()
    }

    /// Whether the cluster's values are payments, which have payees and assets.
    fn pays(&self) -> bool {
        self.payments.is_some()
    }

    /// Whether a payment can have a memo on the chain.
    fn has_chain_memos(&self) -> bool {
        self.payments
            .as_ref()
            .is_some_and(|it| it.check_memo("").is_ok())
    }

    /// Whether the cluster decides plain numbers or bytes. It may make payments too.
    fn takes_plain_values(&self) -> bool {
        !self.pays() || self.summary().encoding() == PayloadEncoding::QuorateV1
    }

    /// What a payment's value does. Plain bytes are shown whole, and as text if they are text.
    fn describe(&self, payment: &Payment) -> String {
        let is_decoded = !self.takes_plain_values() || !payment.payee.is_empty();
        match is_decoded || payment.tx_id.starts_with("rules:") {
            true => payment.description.clone(),
            false => words::choice(self.summary().encoding(), payment.value.as_ref()),
        }
    }

    fn show(&self, title: &str, main: &Markup) -> Page {
        let rules = self.summary();
        let bar = html! {
            (accounts::switch(&self.accounts, self.root, Some(&self.node.account)))
            (navigation::links(&self.path, |it| self.is_offered(it)))
            p #standing data-live {
                (self.rules.node_id) " · " (rules.threshold) " of " (rules.total_nodes) " decide"
                @if let Some(info) = &self.info {
                    " · " a href="./health" { (health::at_a_glance(info)) }
                }
                @if self.age >= OLD {
                    " · as of " (self.age.as_secs()) " s ago"
                }
            }
            (navigation::caller(&self.me.name, self.has_session, self.root))
        };
        let main = &html! {
            @if !self.accounts.is_empty() { p #account { "Account " strong { (self.node.account) } ", " (self.network()) } }
            div #banner data-live { (policy::banner(self)) }
            (main)
        };
        Ok(document(title, &bar, main, self.is_live, "./"))
    }
}

fn document(title: &str, bar: &Markup, main: &Markup, is_live: bool, root: &str) -> Html<String> {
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
                @if is_live { script type="module" src={ (root) "live.js" } {} }
            }
            body {
                header {
                    a .skip href="#main" { "Skip to the content" }
                    a .brand href=(root) { "Quorate" }
                    (bar)
                    label #switch hidden { input type="checkbox" checked; " Live" }
                }
                main #main {
                    div #stale .notice.bad role="alert" {}
                    div #spoken .unseen role="status" {}
                    h1 { (title) }
                    (main)
                }
            }
        }
    };
    Html(page.into_string())
}

/// Renders an error as a page. After a GET, the page retries by itself while the node is down.
pub(crate) fn problem(site: &Site, problem: &Problem, only_looked: bool, uri: &Uri) -> Response {
    // An error can be the answer to a path at any depth.
    let depth = uri.path().matches('/').count().saturating_sub(1);
    let root = format!("./{}", "../".repeat(depth));
    let (title, main) = if problem.status == StatusCode::UNAUTHORIZED {
        let opened = Some(uri).filter(|it| only_looked || it.path() == "/enter");
        ("Sign in", sign_in::form(site, problem, &root, opened))
    } else {
        let main = html! {
            p #problem .notice.bad { (problem.message) " (" (problem.reason) ")" }
            p { "What to do: " (problem.advice()) "." }
            p { a href=(root) { "Back to the inbox" } }
        };
        ("That did not work", main)
    };
    let is_live = only_looked && problem.status.is_server_error();
    (
        problem.status,
        document(title, &html! {}, &main, is_live, &root),
    )
        .into_response()
}

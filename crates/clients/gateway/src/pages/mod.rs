//! The HTML pages, rendered on the server.
//!
//! `maud` escapes everything that goes into a page, and nothing is ever marked as raw HTML. The
//! pages work without JavaScript, except for passkeys. With it, each element that has `data-live`
//! refreshes itself.
//! All pages are in one directory and all links are relative, so that a reverse proxy can serve
//! them under any path prefix.

mod accounts;
mod act;
mod act_as;
mod again;
mod answers;
mod balances;
mod ballot;
mod calls;
mod code;
mod columns;
mod confirm;
mod consequences;
mod correction;
mod drafts;
mod findings;
mod for_good;
mod give_up;
mod health;
mod history;
mod inbox;
mod last_run;
mod list;
mod names;
mod navigation;
mod overview;
mod passkeys;
mod pause;
mod payees;
mod payment;
mod payments;
pub(crate) mod problem;
mod prospect;
mod receipt;
mod request;
mod results;
mod review;
mod rows;
mod rules;
mod run;
mod run_banner;
mod run_list;
mod run_table;
mod settings;
pub(crate) mod sign_in;
mod statement;
mod stops;
mod trustees;
mod upload;
mod wording;
mod words;
mod zone;

use std::sync::Arc;
use std::time::Duration;

use axum::Router;
use axum::extract::FromRequestParts;
use axum::http::request::Parts;
use axum::http::{StatusCode, header};
use axum::response::Html;
use axum::routing::{get, post};
use maud::{Markup, html};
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

use self::accounts::Accounts;
pub(crate) use self::navigation::Frame;
use crate::access::Site;
use crate::api::Pairs;
use crate::error::Problem;
use crate::node::Node;

/// A page whose data is at least this old says so.
const OLD: Duration = Duration::from_secs(10);

type Page = Result<Html<String>, Problem>;

pub(crate) fn routes() -> Router<Arc<Site>> {
    Router::new()
        .merge(payees::routes())
        .route("/", get(inbox::home))
        .route("/payments", get(payments::page))
        .route("/requests", get(history::open))
        .route("/history", get(history::past))
        .route("/payment", get(payment::page))
        .route("/new", get(request::page).post(request::page))
        .route("/receipt", get(receipt::page))
        .route("/runs", get(run_list::page))
        .route("/run", get(run::page))
        .route("/upload", get(upload::submit).post(upload::submit))
        .route("/template.csv", get(upload::template))
        .route("/again", get(again::page).post(again::page))
        .route("/calls", get(calls::page).post(calls::page))
        .route("/review", get(review::ticked).post(review::ticked))
        .route("/challenge", post(confirm::challenge))
        .route("/confirm", get(confirm::result).post(confirm::submit))
        .route("/balances", get(balances::page))
        .route("/statement", get(statement::page))
        .route("/policy", get(settings::page))
        .route("/settings", get(settings::page))
        .route("/ballots", get(list::page))
        // The tx_id is in the query, because a browser would resolve the tx_id ".." in a path.
        .route("/ballot", get(ballot::page))
        .route("/trustees", get(trustees::page))
        .route("/health", get(health::page))
        .route("/vote", get(act::form))
        .route("/act-as", post(act_as::switch))
        .route("/act", get(act::confirm).post(act::carry_out))
        .layer(axum::Extension(Arc::<drafts::Drafts>::default()))
}

/// The files that can be loaded without signing in.
pub(crate) fn assets() -> Router<Arc<Site>> {
    let file = |kind: &'static str, text: &'static str| {
        get(move || async move { ([(header::CONTENT_TYPE, kind)], text) })
    };
    Router::new()
        .route(
            "/style.css",
            file(
                "text/css",
                concat!(
                    include_str!("style.css"),
                    include_str!("payment.css"),
                    include_str!("overview.css")
                ),
            ),
        )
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
    frame: Frame,
    /// The names of the caller's accounts, if it has several.
    accounts: Vec<String>,
    /// The way from this page to the pages of its own account.
    base: String,
    /// True if a person asked for the page, and false for an automatic refresh.
    fresh: bool,
    /// The age of the oldest answer that the page uses.
    age: Duration,
    path: String,
    /// False for pages that confirm an action or answer a form, because they must not change.
    is_live: bool,
    rules: GetRulesResponse,
    /// How the cluster writes payments. That cannot change after the genesis.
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
        view.frame.count(parts, &[]).await;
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
        let frame = Frame::of(parts)?;
        let settlement = settlement_of(&rules);
        let mut view = Self {
            me: node.person.clone().unwrap_or_default(),
            node,
            accounts: frame.caller.accounts(),
            frame,
            base: "./".into(),
            fresh,
            age,
            path: format!(".{}", parts.uri.path()),
            is_live: parts.method.is_safe() && parts.uri.path() != "/act",
            payments: settlement.as_ref().and_then(|it| it.payments()),
            makes_calls: settlement.is_some_and(|it| it.batches().is_some()),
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
            view.frame.caller.learn(&view.me);
        }
        Ok(view)
    }

    /// Whether the caller's role lets it answer requests.
    fn approves(&self) -> bool {
        self.frame.approves()
    }

    fn requests(&self) -> bool {
        self.frame.requests()
    }

    /// Whether the caller's role lets it vote, and so use the operator's pages.
    fn operates(&self) -> bool {
        self.frame.operates()
    }

    fn time(&self, ms: u64) -> Markup {
        self.frame.zone.show(ms, zone::TIME)
    }

    fn date(&self, ms: u64) -> Markup {
        self.frame.zone.show(ms, zone::DATE)
    }

    /// Turns a link between the pages of all accounts into a link from this page.
    fn top(&self, url: &str) -> String {
        url.replacen("./", &self.frame.root, 1)
    }

    /// Turns a link between the pages of one account into a link from this page.
    fn link(&self, url: &str) -> String {
        url.replacen("./", &self.base, 1)
    }

    /// The name by which commands select this account, if the trustee runs several.
    fn account_name(&self) -> Option<&str> {
        (!self.accounts.is_empty()).then_some(&*self.node.account)
    }

    fn network(&self) -> String {
        quorate_chains::network(&self.rules).unwrap_or("on an unknown network".into())
    }

    async fn look<A: Message + Default + 'static>(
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

    /// What a payment's value does, whole.
    fn describe(&self, payment: &Payment) -> Markup {
        // On a public chain, the description also says where the bytes are sent.
        let text = quorate_invoice::text::of_payment(payment);
        let is_described = text.is_none() || !self.takes_plain_values();
        html! {
            @if let Some(text) = &text { (words::framed(text, usize::MAX)) }
            @if is_described { (payment.description) }
        }
    }

    /// The account's name before a text, if the caller has several accounts.
    fn prefix(&self) -> Markup {
        html! { @if !self.accounts.is_empty() { (self.node.account) ": " } }
    }

    fn account_line(&self) -> Markup {
        html! { @if !self.accounts.is_empty() { p #account .lead { "Account " strong { (self.node.account) } ", " (self.network()) } } }
    }

    fn show(&self, title: &str, main: &Markup) -> Page {
        self.show_bare(
            title,
            &html! { h1 { (title) } (self.account_line()) (main) },
        )
    }

    /// A page whose content has its own heading.
    fn show_bare(&self, title: &str, main: &Markup) -> Page {
        let main = html! { (pause::banner(std::slice::from_ref(self))) (main) };
        Ok(self.frame.show(Some(self), title, &main, self.is_live))
    }
}

/// A page for somebody who has not signed in.
fn document(title: &str, main: &Markup, is_live: bool, root: &str) -> Html<String> {
    let main = html! { h1 { (title) } (main) };
    navigation::shell(title, [&html! {}, &main, &html! {}], is_live, root)
}

//! Pages, rendered here. `maud` escapes all that goes into them, and nothing is ever marked as
//! HTML. They work without script; with it, each part that has `data-live` follows the node.

mod act;
mod ballot;
mod health;
mod list;
mod trustees;
mod words;

use std::sync::Arc;
use std::time::Duration;

use axum::Router;
use axum::extract::FromRequestParts;
use axum::http::request::Parts;
use axum::http::{StatusCode, header};
use axum::response::{Html, IntoResponse as _, Response};
use axum::routing::get;
use maud::{DOCTYPE, Markup, html};
use prost::Message;
use quorate_protocol::wire::{
    Ballot, GetRulesRequest, GetRulesResponse, InfoRequest, InfoResponse, RulesSummary,
    StatusRequest, StatusResponse,
};

use crate::access::Site;
use crate::error::Problem;
use crate::node::Node;

/// Path and name of what the navigation has.
const SECTIONS: [(&str, &str); 4] = [
    ("/", "Ballots"),
    ("/trustees", "Trustees"),
    ("/health", "Health"),
    ("/vote", "Vote"),
];

/// From this age on a page says how old it is.
const OLD: Duration = Duration::from_secs(3);

type Page = Result<Html<String>, Problem>;

pub(crate) fn routes() -> Router<Arc<Site>> {
    Router::new()
        .route("/", get(list::page))
        // In the query, for a browser reads the tx_id ".." in a path as a way up.
        .route("/ballot", get(ballot::page))
        .route("/trustees", get(trustees::page))
        .route("/health", get(health::page))
        .route("/vote", get(act::form))
        .route("/act", get(act::confirm).post(act::carry_out))
}

/// What anybody may load.
pub(crate) fn assets() -> Router<Arc<Site>> {
    let file = |kind: &'static str, text: &'static str| {
        get(move || async move { ([(header::CONTENT_TYPE, kind)], text) })
    };
    Router::new()
        .route("/style.css", file("text/css", include_str!("style.css")))
        .route("/live.js", file("text/javascript", include_str!("live.js")))
        .route("/icon.svg", file("image/svg+xml", include_str!("icon.svg")))
}

/// One page in the making, with what every page shows.
struct View {
    node: Arc<Node>,
    /// A person has asked for it, not a page that refreshes itself.
    fresh: bool,
    /// Of the oldest answer in it.
    age: Duration,
    path: String,
    rules: GetRulesResponse,
    /// For operators.
    info: Option<InfoResponse>,
}

impl<S: Sync> FromRequestParts<S> for View {
    type Rejection = Problem;

    async fn from_request_parts(parts: &mut Parts, _: &S) -> Result<Self, Problem> {
        let node = parts.extensions.get::<Arc<Node>>().cloned();
        let node = node.ok_or_else(|| Problem::internal("nobody was admitted"))?;
        let fresh = !parts.headers.contains_key("x-refresh");
        let (rules, age) = node
            .look("VoteService/GetRules", GetRulesRequest {}, fresh)
            .await?;
        let mut view = Self {
            node,
            fresh,
            age,
            path: parts.uri.path().to_owned(),
            rules,
            info: None,
        };
        if view.node.is_operator {
            view.info = Some(view.look("OperatorService/Info", InfoRequest {}).await?);
        }
        Ok(view)
    }
}

impl View {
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

    fn show(&self, title: &str, main: &Markup) -> Page {
        let rules = self.summary();
        let bar = html! {
            nav aria-label="Sections" {
                @for (path, name) in SECTIONS {
                    a href=(path) aria-current=[(self.path == path).then_some("page")] { (name) }
                }
            }
            p #standing data-live {
                (self.rules.node_id) " · " (rules.threshold) " of " (rules.total_nodes) " decide"
                @if let Some(info) = &self.info {
                    " · " a href="/health" { (health::at_a_glance(info)) }
                }
                @if self.age >= OLD {
                    " · as of " (self.age.as_secs()) " s ago"
                }
            }
        };
        Ok(document(title, &bar, main, self.path != "/act"))
    }
}

fn document(title: &str, bar: &Markup, main: &Markup, is_live: bool) -> Html<String> {
    let page = html! {
        (DOCTYPE)
        html lang="en" {
            head {
                meta charset="utf-8";
                meta name="viewport" content="width=device-width, initial-scale=1";
                title { (title) " · Quorate" }
                link rel="icon" href="/icon.svg";
                link rel="stylesheet" href="/style.css";
                @if is_live { script type="module" src="/live.js" {} }
            }
            body {
                header {
                    a .skip href="#main" { "Skip to the content" }
                    a .brand href="/" { "Quorate" }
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

/// An error as a page. One that only looked tries again by itself while the node is away.
pub(crate) fn problem(problem: &Problem, only_looked: bool) -> Response {
    let signs_in = problem.status == StatusCode::UNAUTHORIZED;
    let main = html! {
        p #problem .notice.bad { (problem.message) " (" (problem.reason) ")" }
        @if signs_in {
            form method="post" action="/enter" {
                label { "Token" input type="password" name="token" required autofocus; }
                button { "Sign in" }
            }
            p { code { "quorate ui" } " prints a token; a gateway's come from who runs it." }
        } @else {
            p { "What next: " (problem.advice()) "." }
            p { a href="/" { "All ballots" } }
        }
    };
    let title = if signs_in {
        "Sign in"
    } else {
        "That did not work"
    };
    let is_live = only_looked && problem.status.is_server_error();
    (problem.status, document(title, &html! {}, &main, is_live)).into_response()
}

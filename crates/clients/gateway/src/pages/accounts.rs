//! Gathers the accounts of a page that covers several. An account that fails is named, and does not
//! hide the others.

use std::sync::Arc;
use std::time::Duration;

use axum::extract::{FromRequestParts, Query};
use axum::http::StatusCode;
use axum::http::request::Parts;
use futures_util::future::join_all;
use maud::{Markup, html};
use prost::Message;
use quorate_client::missed_accounts;
use tokio::sync::watch;
use tokio::time::{Instant, sleep_until};

use super::{Frame, Page, View, field, pause, problem};
use crate::access::{Named, unknown_account};
use crate::api::Pairs;
use crate::error::Problem;
use crate::node::Node;

/// How much longer than the quickest account another one may take before the first page leaves it out.
const GRACE: Duration = Duration::from_millis(500);

/// Gives up on the accounts that are much slower than the quickest one. The page's next refresh waits
/// for them as usual, and adds them.
async fn prompt_views(nodes: &[Arc<Node>], parts: &Parts) -> Vec<Result<View, Problem>> {
    let began = Instant::now();
    let (quickest, _) = watch::channel(None::<Duration>);
    let quickest = &quickest;
    let ask = |node: Arc<Node>| async move {
        let mut known = quickest.subscribe();
        let late = async {
            let took = known
                .wait_for(Option::is_some)
                .await
                .ok()
                .and_then(|took| *took);
            // On a busy machine every account is slow, and their times differ more.
            let limit = GRACE + 3 * took.unwrap_or(Duration::ZERO);
            sleep_until(began + limit).await;
            Problem::from(quorate_client::Error::NoAnswer(limit))
        };
        let view = tokio::select! {
            biased;
            view = View::of(node, parts) => view?,
            problem = late => return Err(problem),
        };
        quickest.send_modify(|took| *took = took.or(Some(began.elapsed())));
        Ok(view)
    };
    let mut questions = Vec::new();
    for node in nodes {
        questions.push(ask(node.clone()));
    }
    join_all(questions).await
}

/// All of the caller's accounts, or the one that the path or the query field `account` names.
pub(super) struct Accounts {
    /// The accounts that answer. There is at least one.
    pub(super) views: Vec<View>,
    pub(super) frame: Frame,
    pub(super) is_live: bool,
    /// The named account, or an empty text.
    pub(super) chosen: String,
    failed: Vec<(String, Problem)>,
}

impl<S: Sync> FromRequestParts<S> for Accounts {
    type Rejection = Problem;

    async fn from_request_parts(parts: &mut Parts, _: &S) -> Result<Self, Problem> {
        let (parts, mut frame) = (&*parts, Frame::of(parts)?);
        let Query::<Pairs>(query) = Query::try_from_uri(&parts.uri).map_err(Problem::invalid)?;
        let named = parts.extensions.get::<Named>();
        let chosen = named
            .map_or(field(&query, "account"), |it| &it.account)
            .to_owned();
        let mut nodes = frame.caller.nodes.clone();
        nodes.retain(|it| chosen.is_empty() || it.account == chosen);
        let is_impatient = frame.page.is_empty() && !parts.headers.contains_key("x-refresh");
        let found = match is_impatient {
            true => prompt_views(&nodes, parts).await,
            false => join_all(nodes.iter().map(|it| View::of(it.clone(), parts))).await,
        };
        let (mut views, mut failed) = (Vec::new(), Vec::new());
        for (node, view) in nodes.iter().zip(found) {
            match view {
                Ok(view) if named.is_some() || view.accounts.is_empty() => views.push(view),
                Ok(view) => views.push(View {
                    base: format!("./accounts/{}/", node.account),
                    ..view
                }),
                Err(problem) => failed.push((node.account.clone(), problem)),
            }
        }
        if views.is_empty() {
            return Err(failed
                .pop()
                .map_or_else(|| unknown_account(&chosen), |it| it.1));
        }
        let missing = Vec::from_iter(failed.iter().map(|(account, _)| account.as_str()));
        frame.count(parts, &missing).await;
        Ok(Self {
            views,
            frame,
            is_live: parts.method.is_safe(),
            chosen,
            failed,
        })
    }
}

impl Accounts {
    /// Asks all accounts at once. Each answer comes with its account's index in `views`.
    pub(super) async fn look<A: Message + Default + 'static, Q: Message>(
        &mut self,
        method: &'static str,
        request: impl Fn(&View) -> Q,
    ) -> Vec<(usize, A)> {
        let mut calls = Vec::new();
        for view in &mut self.views {
            calls.push(view.look(method, request(view)));
        }
        let all = join_all(calls).await.into_iter().enumerate();
        all.filter_map(|(at, it)| Some((at, it.map_err(|it| self.fail(at, it)).ok()?)))
            .collect()
    }

    /// Makes the page say that an account is missing from it.
    pub(super) fn fail(&mut self, at: usize, problem: Problem) {
        let name = &self.views[at].node.account;
        if self.failed.iter().all(|it| it.0 != *name) {
            self.failed.push((name.clone(), problem.of_reading()));
        }
    }

    /// The accounts that have not answered.
    pub(super) fn missing(&self) -> Vec<&str> {
        self.failed.iter().map(|it| &*it.0).collect()
    }

    /// Warns whoever stops a run if the nodes know accounts that the caller does not have.
    pub(super) async fn unreached(&self) -> Option<Markup> {
        let clients = Vec::from_iter(self.frame.caller.nodes.iter().map(|it| it.client.clone()));
        let names = missed_accounts(clients).await?.join(", ");
        (!names.is_empty()).then(|| html! {
            p .notice.bad { strong { "This page does not reach " (names) "." } " If this run has payments from there, they can still be paid. Ask your operator to stop them." }
        })
    }

    /// Whether every account has answered. Only then may a page say that there is nothing.
    pub(super) fn is_whole(&self) -> bool {
        self.failed.is_empty()
    }

    pub(super) fn show(&self, title: &str, main: &Markup) -> Page {
        self.show_bare(title, &html! { h1 { (title) } (main) })
    }

    /// A page whose content has its own heading.
    pub(super) fn show_bare(&self, title: &str, main: &Markup) -> Page {
        let main = html! {
            (pause::banner(&self.views))
            // A refresh cannot complete the parts of a page that are not live.
            div #failed data-live[matches!(&*self.frame.page, "" | "payments")] {
                @for (name, why) in &self.failed {
                    div .notice.bad {
                        strong { "The account " (name) " is missing from this page. " } (problem::brief(why))
                        @if let Some(view) = self.views.iter().find(|it| it.node.account == *name && why.status == StatusCode::NOT_IMPLEMENTED) {
                            " Until then, use its " a href=(view.link("./requests")) { "open payments" } " and its " a href=(view.link("./history")) { "history" } "."
                        }
                    }
                }
            }
            (main)
        };
        Ok(self
            .frame
            .show(self.views.first(), title, &main, self.is_live))
    }
}

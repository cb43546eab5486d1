//! Gathers the accounts of a page that covers several. An account that fails is named, and does not
//! hide the others.

use axum::extract::{FromRequestParts, Query};
use axum::http::StatusCode;
use axum::http::request::Parts;
use futures_util::future::join_all;
use maud::{Markup, html};
use prost::Message;
use quorate_client::missed_accounts;

use super::{Frame, Page, View, field, pause, problem};
use crate::access::{Named, unknown_account};
use crate::api::Pairs;
use crate::error::Problem;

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
        let found = join_all(nodes.iter().map(|it| View::of(it.clone(), parts))).await;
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
        frame.count(parts).await;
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

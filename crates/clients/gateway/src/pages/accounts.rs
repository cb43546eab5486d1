//! Gathers the accounts of a page that covers several. An account that fails is named, and does not
//! hide the others.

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

/// How much longer than the quickest account another one may take before the first page leaves it out.
const GRACE: Duration = Duration::from_millis(500);

/// The same for a list, whose time also depends on how many payments its account has.
pub(super) const LIST_GRACE: Duration = Duration::from_secs(1);

/// Puts one question to each account. With a `grace`, it gives up on the accounts that are much slower
/// than the quickest one. The first page's next refresh waits for them, and adds them.
pub(super) async fn ask_all<A>(
    grace: Option<Duration>,
    questions: Vec<impl Future<Output = Result<A, Problem>>>,
) -> Vec<Result<A, Problem>> {
    let Some(grace) = grace else {
        return join_all(questions).await;
    };
    let began = Instant::now();
    let (quickest, _) = watch::channel(None::<Duration>);
    let mut races = Vec::new();
    for question in questions {
        races.push(race(question, began, grace, &quickest));
    }
    join_all(races).await
}

/// Waits for one answer, until it is late beside the quickest one.
async fn race<A>(
    question: impl Future<Output = Result<A, Problem>>,
    began: Instant,
    grace: Duration,
    quickest: &watch::Sender<Option<Duration>>,
) -> Result<A, Problem> {
    let mut known = quickest.subscribe();
    let late = async {
        let took = known.wait_for(Option::is_some).await.map(|took| *took);
        // On a busy machine every account is slow, and their times differ more.
        let limit = grace + 3 * took.ok().flatten().unwrap_or(Duration::ZERO);
        sleep_until(began + limit).await;
        Problem::from(quorate_client::Error::NoAnswer(limit))
    };
    let answer = tokio::select! {
        biased;
        answer = question => answer?,
        problem = late => return Err(problem),
    };
    quickest.send_modify(|took| *took = took.or(Some(began.elapsed())));
    Ok(answer)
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
    /// Whether a person waits for the first page.
    is_impatient: bool,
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
        let mut questions = Vec::new();
        for node in &nodes {
            questions.push(View::of(node.clone(), parts));
        }
        let found = ask_all(is_impatient.then_some(GRACE), questions).await;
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
            is_impatient,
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
        let all = ask_all(self.is_impatient.then_some(LIST_GRACE), calls).await;
        let all = all.into_iter().enumerate();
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

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn only_the_first_page_leaves_a_slow_account_out() {
        let answered = async |is_impatient: bool, times_ms: [u64; 2]| {
            let question = async |time_ms| {
                tokio::time::sleep(Duration::from_millis(time_ms)).await;
                Ok(())
            };
            let all = ask_all(
                is_impatient.then_some(GRACE),
                Vec::from(times_ms.map(question)),
            )
            .await;
            Vec::from_iter(all.iter().map(Result::is_ok))
        };
        assert_eq!(answered(true, [4_000, 10]).await, [false, true]);
        assert_eq!(answered(true, [4_000, 3_000]).await, [true, true]);
        assert_eq!(answered(false, [4_000, 10]).await, [true, true]);
    }
}

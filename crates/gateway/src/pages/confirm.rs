//! Carries out what the review page has shown.

use std::sync::Arc;

use axum::response::{IntoResponse as _, Redirect, Response};
use axum::{Extension, Form, Json};
use maud::html;
use quorate_protocol::wire::RequestAct;
use quorate_review::{Answered, Interrupted, Pick, Plan, Source};

use super::review::{Intent, page_below, picked};
use super::words::{count, payment_url, table};
use super::{View, answers, field, passkeys};
use crate::api::Pairs;
use crate::error::Problem;
use crate::node::Node;

const DAY_MS: u64 = 86_400_000;

fn picks(form: &Pairs) -> Result<Vec<Pick>, Problem> {
    let mut picks = Vec::new();
    for (field, overrules) in [("pick", false), ("overrule", true)] {
        picks.extend(
            picked(form, field)?
                .into_iter()
                .map(|name| Pick { name, overrules }),
        );
    }
    Ok(picks)
}

/// What a passkey must sign before the same form is submitted.
pub(super) async fn challenge(
    Extension(node): Extension<Arc<Node>>,
    Form(form): Form<Pairs>,
) -> Result<Json<serde_json::Value>, Problem> {
    Ok(passkeys::offer(
        node.session().challenge(&picks(&form)?).await?,
    ))
}

/// Whether the policy has counted this person's approval of a request that it still holds.
async fn is_counted(view: &View, tx_id: &str) -> bool {
    let found = super::payment::under_id(view, tx_id).await;
    found
        .iter()
        .any(|it| answers::own(view, it) == RequestAct::Approve)
}

pub(super) async fn submit(view: View, Form(form): Form<Pairs>) -> Result<Response, Problem> {
    let intent = Intent::read(field(&form, "act"), field(&form, "days"))?;
    if field(&form, "doubts") != field(&form, "accepted") {
        return Err(Problem::invalid(
            "it is not certain what the file means. Go back, read the warnings, and tick the box",
        ));
    }
    let partly = |Interrupted { done, error }| {
        let mut problem = Problem::from(error);
        if done > 0 {
            let done = intent.title(intent.past, done);
            problem.message = format!("{done}, and then this error occurred: {}", problem.message);
        }
        problem
    };
    let session = view.node.session();
    let Answered {
        recorded,
        paid,
        unconfirmed,
        held,
        skipped,
        outdated,
    } = if intent.act == RequestAct::Request {
        let created = session
            .create(&picked(&form, "pick")?, intent.days * DAY_MS)
            .await;
        Answered {
            recorded: created.map_err(partly)?.payments,
            ..Answered::default()
        }
    } else if intent.act == RequestAct::Approve && view.node.person.is_some() {
        session
            .approve_signed(&picks(&form)?, passkeys::assertion(&form)?)
            .await?
    } else {
        session
            .answer(intent.act, field(&form, "reason").trim(), &picks(&form)?)
            .await
            .map_err(partly)?
    };
    let done: Vec<_> = recorded.into_iter().map(|it| it.tx_id).collect();
    let refused: Vec<_> = skipped
        .into_iter()
        .map(|it| (it.tx_id, it.error.message))
        .collect();
    if let ([tx_id], [], [], 0) = (&*done, &*held, &*refused, paid) {
        return Ok(Redirect::to(&payment_url(tx_id)).into_response());
    }
    if let ([], [(tx_id, _)], [], 0) = (&*done, &*held, &*refused, paid)
        && is_counted(&view, tx_id).await
    {
        return Ok(Redirect::to(&payment_url(tx_id)).into_response());
    }
    let reasons = |all: &[(String, String)]| {
        let row = |(tx_id, why): &(String, String)| {
            (
                "",
                [
                    html! { a href=(payment_url(tx_id)) { (tx_id) } },
                    html! { (why) },
                ],
            )
        };
        table(["Id", "Reason"], all.iter().map(row))
    };
    if !outdated.is_empty() {
        let plan = Plan::new(session, intent.act, Source::Named(&outdated)).await?;
        let counted = done.len() + held.len();
        let above = html! {
            p #outdated .notice.bad role="alert" {
                "You have not approved " (count(outdated.len(), "request")) ", because a new warning has appeared since your review. Read it, and then decide again."
            }
            @if counted > 0 { p .notice.good { "Your approval of " (count(counted, "other request")) " is recorded." } }
            @if !held.is_empty() { (reasons(&held)) }
            (reasons(&refused))
        };
        return Ok(page_below(&view, &above, intent, &plan, "./").into_response());
    }
    let main = html! {
        @if paid > 0 { p .notice { "The other trustees have " @if unconfirmed > 0 { "decided " } @else { "paid " } (count(paid, "request")) " in the meantime." } }
        @if !held.is_empty() {
            p .notice.warn { "Your policy holds " (count(held.len(), "request")) "." }
            (reasons(&held))
        }
        @if refused.is_empty() && held.is_empty() {
            p .notice.good {
                @if intent.act == RequestAct::Request { "The requests are in the replicated log. Each trustee now finds them in its inbox, and so do you." }
                @else { "Your answers are in the replicated log." }
            }
        } @else if !refused.is_empty() {
            p .notice.bad { "Your answer had no effect on " (count(refused.len(), "request")) "." }
            (reasons(&refused))
        }
        p .actions { a .button href="./" { "Back to the inbox" } a .button href="./requests" { "Open requests" } }
    };
    let title = match done.is_empty() && !held.is_empty() {
        true => "Held by your policy".to_owned(),
        false => intent.title(intent.past, done.len()),
    };
    Ok(view.show(&title, &main).into_response())
}

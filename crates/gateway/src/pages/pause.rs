//! The emergency stop. Like `quorate pause`, it covers all accounts, and it works while the node of
//! any of them is down.

use axum::http::StatusCode;
use axum::response::{IntoResponse as _, Redirect, Response};
use futures_util::future::join_all;
use maud::{Markup, html};
use quorate_protocol::statement::check_memo;
use quorate_protocol::wire::{PauseRequest, PauseResponse};

use super::{View, document, field};
use crate::api::Pairs;
use crate::error::Problem;
use crate::node::{Caller, PATIENCE, within};

fn show(title: &str, main: &Markup) -> Response {
    document(title, &html! {}, main, false, "./").into_response()
}

/// Explains the pause. `view` is absent if this page's own account does not answer.
pub(super) fn confirm(caller: &Caller, view: Option<&View>) -> Response {
    let own = view.map_or("your trustee", |it| &it.rules.node_id);
    let (accounts, rules) = (caller.accounts().join(", "), view.map(View::summary));
    let title = match accounts.is_empty() {
        true => format!("Pause {own}"),
        false => format!("Pause {own} on all accounts"),
    };
    let main = html! {
        p { "After a pause, " (own) " withdraws its approvals, and signs no approval, vote or payment until an operator resumes it." }
        @if !accounts.is_empty() { p { "This pauses the accounts " strong { (accounts) } "." } }
        p .notice.warn {
            "The cluster can still pay until "
            @match rules.filter(|_| accounts.is_empty()) {
                Some(rules) => (rules.total_nodes + 1 - rules.threshold),
                None => "enough",
            }
            " of its trustees have paused, so tell the others. A payment that already has all its signatures cannot be stopped by a pause."
        }
        form .fields method="post" {
            label { "Reason, shown to your colleagues" input name="reason" maxlength="256" autocomplete="off"; }
            div .actions { button { (title) } a .button href="./" { "Cancel" } }
        }
    };
    // The frame of a page names one account.
    match view.filter(|_| accounts.is_empty()) {
        Some(view) => view.show(&format!("{title}?"), &main).into_response(),
        None => show(&format!("{title}?"), &main),
    }
}

/// Pauses every account at once, and names each one that has not confirmed it.
pub(super) async fn carry_out(caller: &Caller, form: &Pairs) -> Result<Response, Problem> {
    // A reason that the node would refuse must not delay an emergency stop.
    let reason = field(form, "reason")
        .trim()
        .replace(|it: char| check_memo(&it.to_string()).is_err(), " ");
    let reason = &reason[..reason.floor_char_boundary(256)];
    let results = join_all(caller.nodes.iter().map(|node| {
        let request = PauseRequest {
            reason: reason.to_owned(),
        };
        within(
            PATIENCE,
            node.ask::<PauseResponse>("PolicyService/Pause", request),
        )
    }))
    .await;
    let results = match <[_; 1]>::try_from(results) {
        Ok([only]) => return only.map(|_| Redirect::to("./policy").into_response()),
        Err(results) => results,
    };
    let failure = results.iter().find_map(|it| it.as_ref().err());
    let main = html! {
        @for (node, result) in caller.nodes.iter().zip(&results) {
            @match result {
                Ok(_) => p .notice.good { "The account " (node.account) " is paused." },
                Err(problem) => p .notice.bad role="alert" {
                    "The account " (node.account) " has not confirmed the pause, and may still pay: " (problem.message)
                },
            }
        }
        @if failure.is_some() {
            p { "Call your operator now. A node that is down is not paused when it starts again." }
            form method="post" { input type="hidden" name="reason" value=(reason); button { "Try again" } }
        }
        p { "Tell the other trustees, because a pause stops only your own trustee." }
        p { a href="./" { "Back to the inbox" } }
    };
    Ok(match failure {
        None => (StatusCode::OK, show("All accounts are paused", &main)),
        Some(problem) => (problem.status, show("Not all accounts are paused", &main)),
    }
    .into_response())
}

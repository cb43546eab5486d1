//! The emergency stop. Like `quorate pause`, it covers all accounts, and it works while the node of
//! any of them is down.

use axum::http::StatusCode;
use axum::response::{IntoResponse as _, Redirect, Response};
use futures_util::future::join_all;
use maud::{Markup, html};
use quorate_client::missed_accounts;
use quorate_protocol::reasons;
use quorate_protocol::statement::check_memo;
use quorate_protocol::wire::{PauseRequest, Paused, PolicyMode};

use super::words::technical;
use super::{Frame, OLD, View, field};
use crate::api::Pairs;
use crate::error::Problem;
use crate::node::{PATIENCE, within};

/// Says who has paused, when and why.
pub(super) fn describe(view: &View, pause: &Paused) -> Markup {
    html! {
        (pause.client.rsplit('/').next().unwrap_or_default()) " paused them on " (view.time(pause.since_ms))
        @if !pause.reason.is_empty() { ": " q { bdi { (pause.reason) } } } ". "
    }
}

/// Whether two accounts were paused by the same callers for the same reasons.
fn are_alike(one: &Paused, other: &Paused) -> bool {
    one.later.len() == other.later.len() && one.all().all(|pause| other.includes(pause))
}

/// Tells one list of pauses from a later one. Pauses are only added, until all of them end.
pub(super) fn version(pauses: Option<&Paused>) -> String {
    pauses.map_or_else(String::new, |first| {
        format!("{}-{}", first.since_ms, first.later.len())
    })
}

/// What every page says while an account is paused, its policy is not in force, or its data is old.
pub(super) fn banner(views: &[View]) -> Markup {
    let paused = Vec::from_iter(
        views
            .iter()
            .filter_map(|it| Some((it, it.policy.paused.as_ref()?))),
    );
    html! {
        div #banner data-live {
            @for same in paused.chunk_by(|a, b| are_alike(a.1, b.1)) {
                @let (view, pauses) = same[0];
                p .notice.bad data-forget="pause" {
                    strong {
                        "Your company's approvals are paused"
                        @if !view.accounts.is_empty() { " on " (Vec::from_iter(same.iter().map(|it| &*it.0.node.account)).join(", ")) } ". "
                    }
                    @for pause in pauses.all() { (describe(view, pause)) }
                    @if view.node.is_operator { @for (view, _) in same { a href=(view.link("./act?do=resume")) { (view.prefix()) "Resume…" } " " } }
                    @else { "Only your operator can resume them." }
                }
            }
            @for view in views.iter().filter(|it| !it.policy.error.is_empty()) {
                div .notice.bad {
                    (view.prefix()) "The policy file has a mistake and is not in force. "
                    @match view.policy.mode() {
                        PolicyMode::Enforce => "The previous rules still apply.",
                        PolicyMode::Unusable => "Your company can approve nothing until it is corrected.",
                        _ => "As before, no rules are enforced.",
                    }
                    " Tell your operator." (technical(&html! { (view.policy.error) }))
                }
            }
            @for view in views.iter().filter(|view| !view.rules.may_be_outdated) { (super::health::banner(view)) }
            @for view in views.iter().filter(|view| view.rules.may_be_outdated) {
                p .notice.bad {
                    (view.prefix()) "Your company cannot work with the other trustees at the moment, so this page may be out of date. "
                    "They may have made a payment that looks unpaid here. If this lasts, tell your operator."
                }
            }
            @if views.iter().any(|it| it.age >= OLD) { p .notice { "Quorate is busy, so this page is more than " (OLD.as_secs()) " s behind." } }
        }
    }
}

fn show(frame: &Frame, title: &str, main: &Markup) -> Response {
    let main = html! { h1 { (title) } div .card.narrow { (main) } };
    frame.show(None, title, &main, false).into_response()
}

/// Explains the pause. `view` is absent if this page's own account does not answer.
pub(super) fn confirm(frame: &Frame, view: Option<&View>) -> Response {
    let (caller, frame) = (&frame.caller, view.map_or(frame, |it| &it.frame));
    if !frame.approves() {
        let main = html! { p { "If you suspect a theft, call a colleague who approves payments, or your operator, now." } };
        return show(frame, "Only an approver can pause", &main);
    }
    // Proposed rules may need another number of pauses.
    let view = view.filter(|it| it.rules.proposals.is_empty());
    let (accounts, rules) = (caller.accounts().join(", "), view.map(View::summary));
    let title = match accounts.is_empty() {
        true => "Pause approvals",
        false => "Pause approvals on all accounts",
    };
    let main = html! {
        p { "A pause takes back your company's approvals. Your company then approves and signs nothing until your operator ends the pause." }
        @if !accounts.is_empty() { p { "This pauses the accounts " strong { (accounts) } "." } }
        p .notice.warn {
            "Payments can still be made until "
            @match rules.filter(|_| accounts.is_empty()) {
                Some(rules) => (rules.total_nodes + 1 - rules.threshold),
                None => "enough",
            }
            " of the trustees have paused, so tell the others. A payment that already has all its signatures cannot be stopped by a pause."
        }
        form .fields method="post" data-keep="pause" {
            label { "Reason, shown to your colleagues" input name="reason" maxlength="256" autocomplete="off"; }
            div .actions { button .danger { (title) } a .button href=(frame.root) { "Cancel" } }
        }
    };
    show(frame, &format!("{title}?"), &main)
}

/// Pauses every account at once, and names each one that has not confirmed it.
pub(super) async fn carry_out(frame: &Frame, form: &Pairs) -> Result<Response, Problem> {
    let caller = &frame.caller;
    // A node of the release 0.1.0-p9 refuses the pause unless the reason is a valid memo.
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
            async move { Ok(node.client.pause(request).await?) },
        )
    }))
    .await;
    let clients = Vec::from_iter(caller.nodes.iter().map(|it| it.client.clone()));
    let is_any_paused = results.iter().any(Result::is_ok);
    let missed = match is_any_paused {
        true => missed_accounts(clients).await,
        false => Some(Vec::new()),
    };
    let (is_checked, missed) = (missed.is_some(), missed.unwrap_or_default().join(", "));
    match &results[..] {
        [Ok(answer)] if answer.warning.is_empty() && is_checked && missed.is_empty() => {
            return Ok(Redirect::to("./policy").into_response());
        }
        [Err(problem), ..] if problem.reason == reasons::WRONG_ROLE => return Err(problem.clone()),
        _ => {}
    }
    let failure = results.iter().find_map(|it| it.as_ref().err());
    let main = html! {
        @for (node, result) in caller.nodes.iter().zip(&results) {
            @match result {
                Ok(answer) => p .notice.good { "The account " (node.account) " is paused. " (answer.warning) },
                Err(problem) => div .notice.bad role="alert" {
                    "The account " (node.account) " has not confirmed the pause, and may still pay." (technical(&html! { (problem.message) }))
                },
            }
        }
        @if !missed.is_empty() {
            p .notice.bad role="alert" { "Other accounts may still pay, because this page does not reach " (missed) ". Call your operator now to pause them." }
        }
        @if !is_checked {
            p .notice.warn { "Quorate could not check whether your company has other accounts. If it has, call your operator now to pause them." }
        }
        @if failure.is_some() {
            p { "Call your operator now. An account that is unreachable is not paused when it comes back, unless your operator pauses it on its server." }
            form method="post" { input type="hidden" name="reason" value=(reason); button { "Try again" } }
        }
        p { "Tell the other trustees, because a pause stops only your own company." }
        p { a href=(frame.root) { "Back to the overview" } }
    };
    let (status, title) = match failure {
        Some(problem) => (problem.status, "Not all accounts are paused"),
        None if !missed.is_empty() => (StatusCode::CONFLICT, "Not all accounts are paused"),
        None if is_checked => (StatusCode::OK, "All accounts are paused"),
        None => (StatusCode::OK, "Approvals are paused"),
    };
    Ok((status, show(frame, title, &main)).into_response())
}

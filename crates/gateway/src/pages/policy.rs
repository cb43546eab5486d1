//! The page of the trustee's policy, and what other pages show of the policy and the pause.

use maud::{Markup, html};
use quorate_protocol::wire::Payment;
use quorate_protocol::words::policy_mode;

use super::words::{amount, badge, moment, span, table};
use super::{Page, View};

pub(super) async fn page(view: View) -> Page {
    let policy = &view.policy;
    let limits = policy.limits.iter().map(|it| {
        let is_address = view.payments.iter().any(|own| own.is_address(&it.asset));
        let token = if is_address { &*it.asset } else { "" };
        let [most, paid, pending, left] = [&it.amount, &it.paid, &it.pending, &it.left]
            .map(|number| amount(number, &it.asset, token));
        (
            "",
            [
                html! { (it.name) },
                html! { (most) " in " (span(it.window_ms)) },
                paid,
                pending,
                html! { strong { (left) } },
            ],
        )
    });
    let programs = policy.programs.iter().map(|it| {
        let state = html! {
            @if it.trouble.is_empty() { (badge("good", "running")) } @else { (badge("bad", "held up")) " " (it.trouble) }
        };
        ("", [html! { (it.name) }, state, html! { @if it.block > 0 { (it.block) } }])
    });
    let main = html! {
        div #policy data-live {
            p { (policy_mode(policy.mode())) }
            @for warning in &policy.warnings { p .notice.warn { "Warning: " (warning) } }
            dl {
                dt { "File" } dd { code { (policy.path) } }
                @if !policy.fingerprint.is_empty() { dt { "Fingerprint" } dd { code { (policy.fingerprint) } } }
            }
            @if !policy.limits.is_empty() {
                h2 { "Rolling limits" }
                (table(["Limit", "At most", "Paid", "Pending", "Left"], limits))
            }
            @if !policy.programs.is_empty() {
                h2 { "Automatic approvals" }
                (table(["Name", "State", "Last block read"], programs))
            }
            h2 { "Emergency stop" }
            p { "A pause withdraws this trustee's approvals and stops its signatures, on all of its accounts. Any approver may pause, and only an operator may resume." }
            p .actions {
                @if view.approves() && (policy.paused.is_none() || !view.accounts.is_empty()) { a .button href="./act?do=pause" { "Pause…" } }
                @if policy.paused.is_some() && view.info.is_some() { a .button href="./act?do=resume" { "Resume…" } }
            }
        }
    };
    view.show("Policy", &main)
}

/// What every page says while the trustee is paused or its policy file is not in force.
pub(super) fn banner(view: &View) -> Markup {
    let (policy, url) = (&view.policy, view.link("./policy"));
    html! {
        @if let Some(paused) = &policy.paused {
            p .notice.bad {
                a href=(url) { "This trustee is paused" } " since " (moment(paused.since_ms)) ", by " (paused.client) ". " (paused.reason)
            }
        }
        @if !policy.error.is_empty() {
            p .notice.bad { a href=(url) { "The policy file is not in force" } ": " (policy.error) }
        }
    }
}

/// What the policy says about a payment.
pub(super) fn ruling(payment: &Payment) -> Markup {
    html! {
        @if let Some(ruling) = &payment.policy {
            @let tone = match &*ruling.result { "refuse" => "bad", "hold" | "wait" => "warn", _ => "good" };
            p .ruling {
                (badge(tone, &ruling.result)) " " (ruling.message) "."
                @if !ruling.enforced { " The policy only reports, so this has no effect." }
            }
        }
    }
}

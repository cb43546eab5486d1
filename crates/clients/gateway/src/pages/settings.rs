//! The settings: each account's limits and rules, the colleagues, and the caller's own passkeys.

use maud::{Markup, html};
use quorate_protocol::wire::{
    DescribePolicyRequest, DescribePolicyResponse, LimitUse, ListColleaguesRequest,
    ListColleaguesResponse, Passkey, Person, PersonState, PolicyMode, PolicySentence,
};

use super::words::{amount, badge, span, technical};
use super::{Accounts, Page, View};

/// What a person's role allows.
pub(super) fn may(role: &str) -> &'static str {
    match role {
        "approver" => "request and approve payments",
        "requester" => "request payments",
        _ => "look at payments",
    }
}

pub(super) async fn page(mut accounts: Accounts) -> Page {
    let method = "PolicyService/DescribePolicy";
    let policies = accounts.look(method, |_| DescribePolicyRequest {}).await;
    let method = "PeopleService/ListColleagues";
    let people: Vec<(_, ListColleaguesResponse)> =
        accounts.look(method, |_| ListColleaguesRequest {}).await;
    let main = html! {
        div #policy .narrow data-live {
            p .lead { "Only your operator can change the rules and the people." }
            @for (at, view) in accounts.views.iter().enumerate() {
                (policy(view, policies.iter().find(|it| it.0 == at).map(|it| &it.1)))
            }
            // All accounts have the same people.
            @if let Some((at, all)) = people.first() { (colleagues(&accounts.views[*at], &all.people)) }
            h2 { "Time zone" }
            p .card { "Times are shown in " strong { (accounts.frame.zone.name()) } ". This follows the setting of your device." }
        }
    };
    accounts.show("Settings", &main)
}

fn limit(view: &View, it: &LimitUse, said: Option<&DescribePolicyResponse>) -> Markup {
    let is_address = view.payments.iter().any(|own| own.is_address(&it.asset));
    let money = |number| amount(number, &it.asset, if is_address { &it.asset } else { "" });
    let said = said.and_then(|all| all.limits.iter().find(|own| own.name == it.name));
    html! {
        li {
            strong .grow { bdi { (it.name) } }
            span { strong { (money(&it.left)) } " left" }
            meter value=(it.left) max=(it.amount) aria-label={ "Left of " (it.name) } {}
            small {
                @if let Some(said) = said { (said.text) } @else { "At most " (money(&it.amount)) " in " (span(it.window_ms)) "." }
                " " (money(&it.paid)) " is paid"
                @if it.pending != "0" { ", and " (money(&it.pending)) " is on its way" } "."
            }
        }
    }
}

fn sentences(all: &[PolicySentence]) -> Markup {
    html! {
        @for it in all { li { div .grow { @if !it.name.is_empty() { strong { bdi { (it.name) } } br; } (it.text) } } }
    }
}

/// `said` is missing if the account's node has not described its policy.
fn policy(view: &View, said: Option<&DescribePolicyResponse>) -> Markup {
    let (policy, rules) = (&view.policy, view.summary());
    let of = html! { @if !view.accounts.is_empty() { " of " (view.node.account) } };
    let details = html! {
        dl {
            dt { "File" } dd { code { (policy.path) } }
            @if !policy.fingerprint.is_empty() { dt { "Fingerprint" } dd { code { (policy.fingerprint) } } }
            @for it in &policy.programs {
                dt { (it.name) }
                dd {
                    @if it.trouble.is_empty() { (badge("good", "running")) } @else { (badge("bad", "held up")) " " (it.trouble) }
                    @if it.block > 0 { " (last block read: " (it.block) ")" }
                }
            }
            @for warning in &policy.warnings { dt { "Warning" } dd { (warning) } }
        }
    };
    html! {
        @match policy.mode() {
            PolicyMode::Report => p .notice.warn { "The rules and limits" (of) " are only being tried out. None of them applies, and any one approver answers for your company." },
            PolicyMode::Unusable => p .notice.bad { "The rules" (of) " cannot be read, so your company approves nothing there. Tell your operator." },
            PolicyMode::Unspecified | PolicyMode::Enforce => {},
        }
        @if !policy.limits.is_empty() {
            h2 { "Limits" (of) }
            ul .card.items.limits { @for it in &policy.limits { (limit(view, it, said)) } }
        }
        h2 { "Approval rules" (of) }
        div .card {
            p .faint {
                "A payment needs the approval of " (rules.threshold) " of " (rules.total_nodes) " trustees, and your company is the trustee " (view.rules.node_id) ". "
                @if policy.mode() == PolicyMode::Unspecified { "It has no rules or limits of its own, so any one approver answers for it." }
                @else { "The first rule that fits decides its answer." }
            }
            @if policy.programs.iter().any(|it| !it.trouble.is_empty()) { p .notice.warn { "A program that approves automatically is held up. Tell your operator." } }
            @if let Some(said) = said {
                ol .items { (sentences(&said.rules)) }
                // A node that is starting does not know yet what is left of its limits.
                ul .items.small { @if policy.limits.is_empty() { (sentences(&said.limits)) } (sentences(&said.others)) }
            }
            @if view.operates() && !policy.warnings.is_empty() { p .notice.warn { "The technical details have warnings about these rules." } }
            (technical(&details))
        }
    }
}

fn passkey(view: &View, it: &Passkey) -> Markup {
    let (tone, state) = match it.state() {
        PersonState::Active if it.backed_up => ("good", "Backed up"),
        PersonState::Active => ("", "No known backup"),
        PersonState::Registered => ("warn", "Tell your operator its code"),
        PersonState::Expired => ("warn", "The link has expired"),
        PersonState::Invited | PersonState::Unspecified => ("open", "Open your operator's link"),
    };
    html! {
        li {
            div .grow { @if it.code.is_empty() { "New passkey" } @else { code { (it.code) } } br; small { "Since " (view.date(it.since_ms)) } }
            (badge(tone, state))
        }
    }
}

fn colleagues(view: &View, people: &[Person]) -> Markup {
    html! {
        h2 { "Colleagues" }
        ul #colleagues .card.items {
            @for it in people {
                li { div { strong { (it.name) @if it.name == view.me.name { " (you)" } } br; small { "May " (may(&it.role)) } } }
            }
            @if people.is_empty() { li .faint { "Nobody signs in with a passkey yet. Your operator can invite people." } }
        }
        @if let Some(own) = people.iter().find(|it| !it.passkeys.is_empty()) {
            h2 { "Your passkeys" }
            ul #passkeys .card.items { @for it in &own.passkeys { (passkey(view, it)) } }
            p .faint.small { "For a spare on another device, ask your operator for a link. You still count as one person. If you lose a device, tell your operator at once." }
        }
    }
}

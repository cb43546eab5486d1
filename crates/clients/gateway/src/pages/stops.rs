//! Shows who has stopped a payment, and lets an approval overrule only the stops that were shown.

use std::collections::{BTreeMap, BTreeSet};

use axum::http::StatusCode;
use maud::{Markup, html};
use quorate_invoice::Finding;
use quorate_protocol::reasons;
use quorate_protocol::wire::{Decline, PasskeyChallenge, Payment, RequestAct, Stop};
use quorate_review::Pick;
use quorate_review::stops::{author, caveat, deed, is_declined};
use serde::Deserialize;

use super::View;
use super::words::badge;
use crate::error::Problem;

fn line(view: &View, stop: &Stop) -> Markup {
    html! {
        @if stop.is_by(&view.me.name) { "You" } @else { bdi { (author(stop)) } }
        " " (deed(stop))
        @if stop.reason.is_empty() { "." } @else { ": " q { bdi { (stop.reason) } } }
    }
}

fn title(payment: &Payment) -> &'static str {
    match payment.stop_unpublished {
        true => "Stopped only at your company",
        false => "Stopped at your company",
    }
}

/// The stops of a payment that is shown by itself.
pub(super) fn notice(view: &View, payment: &Payment) -> Markup {
    html! {
        @if !payment.stops.is_empty() {
            div .stops.finding.notice.warn {
                strong { (title(payment)) }
                @for stop in &payment.stops { p { (line(view, stop)) } }
                @if let Some(text) = caveat(payment) { p { bdi { (text) "." } } }
            }
        }
    }
}

/// Who has declined a request, and why.
fn decline(view: &View, payment: &Payment, decline: &Decline) -> Markup {
    let is_own = decline.node_id == view.rules.node_id;
    let person = &payment.declined_by_person;
    // A refusal by the policy has its own notice, with the same words.
    let mut rulings = payment.policy.iter();
    let is_refusal = is_own && rulings.any(|own| own.enforced && own.message == decline.reason);
    html! {
        @if !is_own { (decline.node_id) }
        @else if is_refusal { "Your company's policy" }
        @else if person.is_empty() { "Your company" }
        @else if *person == view.me.name { "You" }
        @else { bdi { (person) } }
        " declined it"
        @if decline.reason.is_empty() || is_refusal { "." } @else { ": " q { bdi { (decline.reason) } } @if !decline.reason.ends_with(['.', '!', '?']) { "." } }
    }
}

/// All declines of a request, as sentences.
pub(super) fn declines(view: &View, payment: &Payment) -> Markup {
    let all = payment.request.iter().flat_map(|request| &request.declines);
    html! { @for (at, one) in all.enumerate() { @if at > 0 { " " } (decline(view, payment, one)) } }
}

/// The declines of an open payment that is shown by itself, unless [`notice`] already has them.
pub(super) fn other_declines(view: &View, payment: &Payment) -> Markup {
    let mut stops = payment.stops.iter();
    let has_own = stops.any(|stop| stop.act() == RequestAct::Decline);
    let open = payment.request.iter().filter(|request| !request.closed);
    let all = open.flat_map(|request| &request.declines);
    let others = Vec::from_iter(all.filter(|one| !has_own || one.node_id != view.rules.node_id));
    html! {
        @if !others.is_empty() {
            div .declines.finding.notice.bad data-reason=(Finding::Declined.reason()) {
                strong { "Declined" }
                @for one in others { p { (decline(view, payment, one)) } }
            }
        }
    }
}

/// The stops of a payment in a list.
pub(super) fn in_row(view: &View, payment: &Payment) -> Markup {
    html! {
        @if !payment.stops.is_empty() {
            div .stops.small {
                (badge("warn", title(payment)))
                @for stop in &payment.stops { " " (line(view, stop)) }
                @if let Some(text) = caveat(payment) { div { bdi { (text) "." } } }
            }
        }
    }
}

/// Says whose stops an approval of these payments ends.
pub(super) fn overruled(view: &View, payments: &[&Payment]) -> Markup {
    let stops = payments.iter().flat_map(|payment| &payment.stops);
    let has_own = stops.clone().any(|stop| stop.is_by(&view.me.name));
    let foreign = stops.filter(|stop| !stop.is_by(&view.me.name));
    let colleagues = Vec::from_iter(BTreeSet::from_iter(foreign.map(author)));
    // Neither a policy's decline nor a decline on an older node has a stop.
    let has_other_decline = payments
        .iter()
        .any(|payment| payment.stops.is_empty() && is_declined(payment));
    html! {
        @if !colleagues.is_empty() { strong { "You overrule the stop by " bdi { (colleagues.join(" and ")) } ". " } }
        @if has_other_decline { strong { "You overrule your company's decline. " } }
        @if has_own { "Approving ends your own stop. " }
    }
}

/// The part of a challenge's text that says what a passkey overrules.
#[derive(Deserialize)]
struct Challenge {
    requests: Vec<ChallengedRequest>,
}

#[derive(Deserialize)]
struct ChallengedRequest {
    tx_id: String,
    #[serde(default)]
    stop_ids: Vec<u64>,
}

/// Refuses a challenge with other stops than the page has shown. The node puts in the stops that
/// are in force when the person presses the button, which can be long after the page was loaded.
pub(super) fn check_challenge(
    challenge: Option<&PasskeyChallenge>,
    picks: &[Pick],
) -> Result<(), Problem> {
    let text = challenge.map_or("", |challenge| &challenge.text);
    let challenge: Challenge = serde_json::from_str(text).map_err(Problem::internal)?;
    let shown = BTreeMap::from_iter(picks.iter().map(|pick| (&pick.name.tx_id, &pick.stop_ids)));
    for request in &challenge.requests {
        let shown_ids = shown.get(&request.tx_id).copied().into_iter().flatten();
        if !shown_ids.eq(&request.stop_ids) {
            return Err(Problem::new(
                StatusCode::CONFLICT,
                reasons::REVIEW_OUTDATED,
                format!(
                    "somebody has stopped {} or ended a stop since this page was loaded, so this \
                     step has approved nothing",
                    request.tx_id
                ),
            ));
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_passkey_overrules_only_the_stops_that_were_shown() {
        let is_accepted = |shown: &[u64], fields: &str| {
            let mut pick = Pick::from(&Payment::default());
            pick.name.tx_id = "a".into();
            pick.stop_ids = shown.to_vec();
            let challenge = PasskeyChallenge {
                text: format!(r#"{{"requests": [{{"tx_id": "a"{fields}}}]}}"#),
                seal: Vec::new(),
            };
            check_challenge(Some(&challenge), &[pick]).is_ok()
        };
        assert!(is_accepted(&[], ""));
        assert!(is_accepted(&[7], r#", "stop_ids": [7]"#));
        assert!(!is_accepted(&[], r#", "stop_ids": [7]"#));
        assert!(!is_accepted(&[7], r#", "stop_ids": [8]"#));
        assert!(!is_accepted(&[7], r#", "stop_ids": [7, 8]"#));
    }
}

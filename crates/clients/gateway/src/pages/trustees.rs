//! The page of trustees: each trustee's standing, and how this node sees its node.

use maud::{Markup, html};
use quorate_protocol::wire::{
    InfoResponse, PeerNode, PeersRequest, PeersResponse, ReputationRequest, ReputationResponse,
    TrusteeReputation, ViolationRecord, ViolationsRequest, ViolationsResponse,
};
use quorate_protocol::words::violation_word;

use super::words::{badge, ballot_url, for_operators, moment, span, table};
use super::{Page, View, rules};

/// A certificate that ends within this time stands out: 14 days.
const SOON_MS: u64 = 14 * 86_400_000;

pub(super) async fn page(mut view: View) -> Page {
    let Some(info) = view.info.clone() else {
        return view.show("Trustees", &for_operators("reputations, bans and peers"));
    };
    let all: ReputationResponse = view
        .look("OperatorService/Reputation", ReputationRequest::default())
        .await?;
    let peers: PeersResponse = view.look("OperatorService/Peers", PeersRequest {}).await?;
    let latest = ViolationsRequest {
        limit: 10,
        ..ViolationsRequest::default()
    };
    // The node asks the audit store for these, and that may be what is wrong.
    let latest = view
        .look::<ViolationsResponse>("OperatorService/Violations", latest)
        .await;
    let rows = all.trustees.iter().map(|it| {
        row(
            it,
            peers.peers.iter().find(|peer| peer.node_id == it.node_id),
            &info,
        )
    });
    let main = html! {
        div #trustees data-live {
            @for proposal in &view.rules.proposals { (rules::proposal(&view, proposal)) }
            (table(["Trustee", "Standing", "Reputation", "Votes", "Violations", "Last heard", "Version", "TLS certificate", "Action"], rows))
            h2 { "Unusual voting" }
            @if view.policy.signals.is_empty() { p { "None." } }
            @for signal in &view.policy.signals { p .notice.warn { (signal.message) ". This is a hint, and not a violation." } }
            h2 { "Latest violations" }
            @match &latest {
                Ok(latest) if latest.violations.is_empty() => p { "None." },
                Ok(latest) => (table(["Trustee", "Violation", "Ballot", "Found"], latest.violations.iter().map(violation))),
                Err(problem) => p .notice.warn { "The violations could not be loaded: " (problem.message) },
            }
        }
    };
    view.show("Trustees", &main)
}

/// `peer` is `None` for the trustee whose node is being asked.
fn row(
    trustee: &TrusteeReputation,
    peer: Option<&PeerNode>,
    info: &InfoResponse,
) -> (&'static str, [Markup; 9]) {
    let (name, now_ms) = (&trustee.node_id, info.server_time_ms);
    let ends_ms = peer.map_or(info.certificate_not_after_ms, |it| {
        it.certificate_not_after_ms
    });
    let ends = format!("expires in {}", span(ends_ms.saturating_sub(now_ms)));
    let cells = [
        html! { (name) },
        html! {
            @if trustee.banned {
                (badge("bad", "banned")) " for " (violation_word(trustee.banned_for()))
                " since " (moment(trustee.banned_since_ms))
                @if !trustee.unban_acts_by.is_empty() { "; " (trustee.unban_acts_by.join(", ")) " would lift it" }
            } @else if !trustee.accused_by.is_empty() {
                (badge("warn", "accused")) " by " (trustee.accused_by.join(", "))
            } @else if peer.is_some_and(|it| !it.connected) {
                (badge("warn", "not connected"))
            } @else {
                (badge("good", "takes part"))
            }
        },
        html! { (format!("{:.2}", f64::from(trustee.thousandths) / 1e3)) },
        html! { (trustee.total_votes) },
        html! { (trustee.violations) },
        html! {
            span .whole {
                @match peer.map(|it| it.last_heard_ms) {
                    None => "this node",
                    Some(0) => "not yet",
                    Some(at_ms) => { (span(now_ms.saturating_sub(at_ms))) " ago" }
                }
            }
        },
        html! { (peer.map_or(&info.version, |it| &it.version)) },
        html! {
            @if ends_ms == 0 { "–" } @else if ends_ms < now_ms + SOON_MS { (badge("warn", &ends)) } @else { (ends) }
        },
        html! {
            @if trustee.banned {
                a .whole href={ "./act?do=unban&node_id=" (name) } { "Lift the ban" span .unseen { " of " (name) } "…" }
            } @else if peer.is_some_and(|it| !it.refused) {
                a href={ "./act?do=ban&node_id=" (name) } { "Ban" span .unseen { " " (name) } "…" }
            }
        },
    ];
    (if trustee.banned { "bad" } else { "" }, cells)
}

fn violation(record: &ViolationRecord) -> (&'static str, [Markup; 4]) {
    let tone = if record.proof.is_some() {
        "bad"
    } else {
        "warn"
    };
    let cells = [
        html! { (record.node_id) },
        badge(tone, violation_word(record.r#type())),
        html! { @if !record.tx_id.is_empty() { a href=(ballot_url(&record.tx_id)) { (record.tx_id) } } },
        moment(record.detected_ms),
    ];
    ("", cells)
}

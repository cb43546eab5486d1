//! Shows what a change of the rules would do, and takes the operator's consent with the vote.

use maud::{Markup, html};
use quorate_protocol::rules::digest_of;
use quorate_protocol::wire::{
    AcceptConsequencesRequest, ConsequenceKind, RulesConsent, RulesProposal, TryRulesRequest,
};
use quorate_review::forecast_answers;

use super::View;
use super::words::{sentence, with_commands};
use crate::error::Problem;

/// How to avoid each kind of consequence instead of accepting it.
const REMEDIES: [(ConsequenceKind, &str); 3] = [
    (
        ConsequenceKind::MissingKey,
        "It is safer to wait until the missing trustees take part again.",
    ),
    (
        ConsequenceKind::Release,
        "To keep a payment stopped, first ask its approvers to withdraw their approvals.",
    ),
    (
        ConsequenceKind::Leave,
        "To take the money along, ask the proposer for a handover that moves it.",
    ),
];

fn proposal<'a>(view: &'a View, tx_id: &str) -> Option<&'a RulesProposal> {
    view.rules
        .proposals
        .iter()
        .find(|proposal| proposal.tx_id == tx_id)
}

/// Has the node read the balances again before a vote. If that fails, the page says so.
pub(super) async fn refresh(view: &mut View, tx_id: &str) {
    let mut proposals = view.rules.proposals.iter_mut();
    if let Some(proposal) = proposals.find(|proposal| proposal.tx_id == tx_id) {
        let request = TryRulesRequest {
            document: proposal.document.clone(),
            assumed: None,
        };
        let answer = view.node.client.try_rules(request).await;
        proposal.forecast = answer.ok().and_then(|answer| answer.forecast);
    }
}

/// The three answers, as rows of a description list.
pub(super) fn answers(proposal: &RulesProposal) -> Markup {
    let Some(forecast) = &proposal.forecast else {
        return html! {
            dt { "Consequences" }
            dd { "Your node has not said who could still sign, what would be paid and which money would stay behind. If that lasts, upgrade the node before you vote." }
        };
    };
    html! {
        @for answer in forecast_answers(forecast) {
            dt { (answer.question) }
            dd {
                (sentence(answer.summary))
                @for consequence in answer.consequences { br; strong { (consequence.description) } }
            }
        }
        @for warning in &forecast.warnings { dt { "Warning" } dd { (with_commands(warning)) } }
    }
}

/// One box for each consequence that holds the vote.
pub(super) fn boxes(view: &View, tx_id: &str) -> Markup {
    let forecast = proposal(view, tx_id).and_then(|proposal| proposal.forecast.as_ref());
    let all = forecast.iter().flat_map(|forecast| &forecast.consequences);
    let held = Vec::from_iter(all.filter(|consequence| consequence.holds_vote));
    html! { @if !held.is_empty() {
        div .notice.bad {
            p { "Your node holds its vote until an operator accepts these consequences. Without that, it abstains by itself." }
            @for (kind, remedy) in REMEDIES {
                @if held.iter().any(|consequence| consequence.kind() == kind) { p { (remedy) } }
            }
            @if view.node.is_operator { @for consequence in held {
                label .accept {
                    input type="checkbox" name=(consequence.kind().as_str_name()) value=(consequence.name);
                    @match consequence.kind() {
                        ConsequenceKind::MissingKey => { " I know that " (consequence.name) " can still sign." }
                        ConsequenceKind::Release => { " Pay " (consequence.description) "." }
                        _ => { " Leave " (consequence.description) " with the old keys." }
                    }
                }
            } }
        }
    } }
}

/// Gives the node the boxes that were ticked.
pub(super) async fn accept(view: &View, tx_id: &str, form: &[u8]) -> Result<(), Problem> {
    let Some(proposal) = proposal(view, tx_id) else {
        return Ok(());
    };
    let fields: Vec<(String, String)> =
        serde_urlencoded::from_bytes(form).map_err(Problem::invalid)?;
    let mut consent = RulesConsent::default();
    for (kind, name) in fields {
        match ConsequenceKind::from_str_name(&kind).unwrap_or_default() {
            ConsequenceKind::MissingKey => consent.missing_keys.push(name),
            ConsequenceKind::Release => consent.releases.push(name),
            ConsequenceKind::Leave => consent.leaves.push(name),
            ConsequenceKind::Unspecified => {}
        }
    }
    if consent != RulesConsent::default() {
        let request = AcceptConsequencesRequest {
            digest: digest_of(&proposal.document).0.to_vec(),
            consent: Some(consent),
        };
        view.node.client.accept_consequences(request).await?;
    }
    Ok(())
}

//! Describes a change of rules in words, from the rules document that has the digest voted on.

use std::sync::Arc;

use maud::{Markup, html};
use quorate_chains::CHAINS;
use quorate_crypto::Ed25519Verifier;
use quorate_protocol::ballot::is_final;
use quorate_protocol::proof::verify_rules;
use quorate_protocol::wire::{self, BallotState, RulesProposal};
use quorate_protocol::{ClusterId, Rules, Value, command};
use quorate_review::rules_warnings;

use super::words::{copyable, sentence, state, with_commands};
use super::{View, consequences};

/// The rules of all epochs, followed by the valid proposals for the next epoch.
fn known(view: &View) -> Vec<Arc<Rules>> {
    let verified = || {
        let cluster_id = ClusterId::try_from(&*view.rules.cluster_id).ok()?;
        verify_rules(
            view.rules.rules.as_ref()?,
            &cluster_id,
            CHAINS,
            &Ed25519Verifier,
        )
        .ok()
    };
    let mut all = verified().unwrap_or_default();
    if let Some(now) = all.last().cloned() {
        let proposals = view.rules.proposals.iter();
        let next = proposals.flat_map(|it| now.proposed(&it.document, &Ed25519Verifier));
        all.extend(next.map(Arc::new));
    }
    all
}

/// The keys are not shortened, because trustees compare them with what their owner says.
fn describe(view: &View, next: &Rules) -> Markup {
    let Some(now) = next.previous() else {
        return html! {};
    };
    let mut proposals = view.rules.proposals.iter();
    let live = proposals
        .find(|proposal| proposal.document == next.document() && !is_final(proposal.state()));
    html! {
        dl {
            dt { "Change" } dd { strong { (next.changes_for_review()) } }
            @if let Some(proposal) = live { (consequences::answers(proposal)) }
            dt { "Who decides" }
            dd { (next.threshold()) " of " (next.total()) ", instead of " (now.threshold()) " of " (now.total()) }
            @for member in next.members_not_in(now) {
                dt { "New keys of " (member.node_id) }
                dd {
                    "peer id " (copyable(&member.peer_id.to_string(), "peer id"))
                    @if let Some(address) = member.chain_key { br; "chain key " (copyable(&address.to_string(), "address")) }
                    @if live.is_some() { br; strong { "Compare these keys with what their owner tells you." } }
                }
            }
            @if next.settlement().attempts().is_some() { dt { "Account" } dd { (copyable(&next.chain().account, "address")) } }
            dt { "Digest" } dd { (copyable(&next.digest().to_string(), "digest")) }
            @if view.rules.rules_digest == now.digest().0 {
                @for warning in rules_warnings(next, view.rules.protocol, view.account_name()) { dt { "Warning" } dd { (with_commands(&warning)) } }
                @for it in view.rules.proposals.iter().filter(|it| it.document == next.document()) {
                    @if next.starts_afresh() && !it.checked_by_node { dt { "Not verified" } dd { strong { "Do not vote here, because your node is too old to verify the new account." } " Use " code { (command!(on view.account_name(), "quorate rules vote {} --config FILE", it.tx_id).line()) } "." } }
                    @if !it.warning.is_empty() { dt { "Warning" } dd { (with_commands(&it.warning)) } }
                    @if !it.problem.is_empty() { dt { "Not verified" } dd { strong { (sentence(&it.problem)) } " Your node refuses the vote while this is so." } }
                }
            }
        }
    }
}

/// What a value means in a ballot on the rules. The result is empty for other ballots.
pub(super) fn change(view: &View, tx_id: &str, value: Option<&wire::Choice>) -> Markup {
    let value = value.filter(|_| tx_id.starts_with("rules:"));
    let Some(Ok(Value::Data(digest))) = value.map(Value::try_from) else {
        return html! {};
    };
    html! {
        div .notice.warn {
            @match known(view).iter().find(|it| it.digest().0[..] == digest[..]) {
                Some(next) => { "This ballot is about who decides." (describe(view, next)) }
                None => "This value is not the digest of a current proposal, or of rules that came into force.",
            }
        }
    }
}

/// The button with which a trustee abstains from a change.
pub(super) fn decline(view: &View, tx_id: &str) -> Markup {
    html! { a .button href={ (view.link("./act")) "?do=vote&tx_id=" (tx_id) "&kind=abstention&value=" } { "Decline this change…" } }
}

/// Whether this trustee can still vote for a proposal.
fn waits(view: &View, proposal: &RulesProposal) -> bool {
    let is_open = matches!(
        proposal.state(),
        BallotState::Unspecified | BallotState::Collecting
    );
    is_open && !proposal.voters.contains(&view.rules.node_id)
}

/// The proposals that this trustee has not voted for.
pub(super) fn waiting(view: &View) -> Markup {
    let all = view.rules.proposals.iter().filter(|it| waits(view, it));
    html! { @for it in all {
        @if view.operates() { (proposal(view, it)) }
        @else { p .notice { (view.prefix()) (it.node_id) " proposes to change the account's rules. Your operator answers that." } }
    } }
}

pub(super) fn proposal(view: &View, proposal: &RulesProposal) -> Markup {
    let all = known(view);
    let next = all.iter().find(|it| it.document() == proposal.document);
    html! {
        div .notice.warn.proposal {
            (view.prefix()) (proposal.node_id) " proposes new rules in the ballot " (proposal.tx_id) "."
            @if proposal.state() != BallotState::Unspecified { " " (state(proposal.state())) }
            @if !proposal.voters.is_empty() { " Votes so far: " (proposal.voters.join(", ")) "." }
            @match next {
                Some(next) => {
                    (describe(view, next))
                    @if waits(view, proposal) {
                        a .button href={ (view.link("./act")) "?do=vote&tx_id=" (proposal.tx_id) "&kind=hex&value=" (hex::encode(next.digest().0)) } { "Vote for this change…" }
                        (decline(view, &proposal.tx_id))
                    }
                }
                None => { " The proposal is not valid. " code { "quorate rules diff" } " says why." }
            }
        }
    }
}

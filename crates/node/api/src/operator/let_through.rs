//! Implements `LetRulesThrough`.

use quorate_engine::{Engine, OperatorAct};
use quorate_node_common::shared::status::{ApiError, invalid};
use quorate_protocol::ballot::is_final;
use quorate_protocol::wire::{LetRulesThroughRequest, LetRulesThroughResponse};
use quorate_protocol::{Choice, RulesDigest, TxId};

use super::Operators;
use super::acts::SHOWN_WITHIN;
use super::give_up::{current_tries, next_nonce};

pub(super) async fn let_through(
    node: &Operators,
    by: &str,
    request: &LetRulesThroughRequest,
) -> Result<LetRulesThroughResponse, ApiError> {
    let digest =
        RulesDigest::try_from(&request.digest[..]).map_err(|error| invalid("digest", error))?;
    let let_pay = current_tries(node, "let_pay", &request.let_pay).await?;
    node.act(OperatorAct::LetThrough { digest, let_pay }, SHOWN_WITHIN)
        .await?;
    // Manual: An operator let one change of the rules through the pause, together with the payments
    // in `let_pay`.
    tracing::warn!(operator = by, %digest, let_pay = ?request.let_pay, "operator.let_through");
    let mut answer = node.look(move |engine| describe(engine, digest)).await?;
    let next = next_nonce(node);
    answer.payments.retain(|payment| payment.nonce >= next);
    Ok(answer)
}

fn describe(engine: &Engine, digest: RulesDigest) -> LetRulesThroughResponse {
    let mut answer = LetRulesThroughResponse {
        payments: engine.payments_before_change(),
        ..LetRulesThroughResponse::default()
    };
    let proposals = engine.state().proposals().map(|(_, proposal)| proposal);
    let best = proposals
        .filter(|proposal| proposal.rules.digest() == digest)
        .min_by_key(|proposal| obstacle(engine, &proposal.tx_id).is_some());
    if let Some(proposal) = best {
        answer.changes = proposal.rules.changes_for_review();
        answer.warning = obstacle(engine, &proposal.tx_id).unwrap_or_default();
    }
    answer
}

/// Says so if this trustee can no longer help a ballot to its decision.
fn obstacle(engine: &Engine, tx_id: &TxId) -> Option<String> {
    let ballot = engine.state().ballot(tx_id)?;
    let own = ballot.votes.get(engine.node_id());
    let has_abstained = own.is_some_and(|own| own.vote.body.choice == Choice::Abstention);
    let advice = "propose the change again, and let it through again if its digest differs";
    if is_final(ballot.state) {
        Some(format!("the ballot {tx_id} has ended, so {advice}"))
    } else if has_abstained && ballot.is_open() {
        Some(format!(
            "this trustee has abstained in {tx_id}, which is final. A paused node does so after \
             half of the vote timeout. If the change needs your vote, {advice}"
        ))
    } else {
        None
    }
}

//! Implements `GiveUpForGood`.

use std::time::Duration;

use quorate_engine::{Engine, OperatorAct};
use quorate_node_common::shared::status::ApiError;
use quorate_node_payments::payments::resolve::is_known;
use quorate_protocol::wire::{GiveUpForGoodResponse, ProspectKind};
use quorate_protocol::{TxId, reasons};

use super::Operators;
use super::acts::SHOWN_WITHIN;
use super::give_up::{cancellation, is_submitted, outcome};

/// How long a call waits for the abort proof and the promises, after the t-th give-up.
const ENDED_WITHIN: Duration = Duration::from_secs(8);

pub(super) async fn give_up(
    node: &Operators,
    by: &str,
    tx_id: TxId,
    even_if_unknown: bool,
) -> Result<GiveUpForGoodResponse, ApiError> {
    let id = tx_id.clone();
    // Whoever is out of touch cannot tell a typo from a new payment, and a stop must not wait.
    let needs_no_confirmation =
        move |engine: &Engine| engine.keeps_give_up(&id) || engine.out_of_touch_ms().is_some();
    let before = outcome(node, &tx_id).await?;
    if !even_if_unknown && !is_known(&before) && !node.look(needs_no_confirmation).await? {
        return Err(ApiError::UnknownTransaction(tx_id));
    }
    match before.prospect.as_ref() {
        Some(paid) if paid.kind() == ProspectKind::Paid => {
            return Err(ApiError::NotPossible {
                reason: reasons::TOO_LATE,
                why: format!("{} Nothing was given up, so do not refund it", paid.summary),
            });
        }
        Some(ended) if ended.kind() == ProspectKind::Never => {
            return Ok(GiveUpForGoodResponse {
                outcome: Some(before),
                cancellation: None,
            });
        }
        _ => {}
    }
    let act = OperatorAct::GiveUpForGood {
        tx_id: tx_id.clone(),
    };
    node.act(act, SHOWN_WITHIN).await?;
    // Manual: An operator agreed to end an id for good, at whatever stage it was.
    tracing::warn!(operator = by, %tx_id, "operator.give_up_for_good");

    let id = tx_id.clone();
    let is_published = move |engine: &Engine| (!engine.owes_give_up_for_good(&id)).then_some(());
    node.until(SHOWN_WITHIN, is_published).await?;
    let id = tx_id.clone();
    let has_ended = move |engine: &Engine| {
        let is_promising = engine.state().promising().contains_key(&id);
        (!is_promising).then_some(())
    };
    node.until(ENDED_WITHIN, has_ended).await?;

    let id = tx_id.clone();
    // The nonce may have come first, and the same give-up then leads to a cancellation.
    let cancellation = match node.look(move |engine| is_submitted(engine, &id)).await? {
        true => cancellation(node, &tx_id).await?,
        false => None,
    };
    Ok(GiveUpForGoodResponse {
        outcome: Some(outcome(node, &tx_id).await?),
        cancellation,
    })
}

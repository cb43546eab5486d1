//! Turns an order of contract calls into a value, and simulates calls for reviews and approvals.

use std::sync::Arc;
use std::time::Duration;

use quorate_chain::{Doubt, Trial};
use quorate_chains::CONTRACTS;
use quorate_engine::Engine;
use quorate_invoice::warning::{item_error, warning};
use quorate_protocol::payment::Address;
use quorate_protocol::request::RequestError;
use quorate_protocol::rules::batches::calls_of;
use quorate_protocol::state::WITH_ATTACHMENTS;
use quorate_protocol::wire::{Attachment, CallsOrder, Effects, ItemError, Warning};
use quorate_protocol::{TxId, Value};

use super::facts::Viewer;
use super::review::{Item, busy};
use crate::serve::service::Api;

/// How long one simulation may take.
const TRYING: Duration = Duration::from_secs(10);

/// The gas that a batch can have.
const LEAST_GAS: u64 = 100_000;
const MOST_GAS: u64 = 10_000_000;

fn refusal(doubt: Doubt) -> ItemError {
    item_error("value", &doubt.reason, doubt.detail)
}

async fn try_calls(
    api: &Api,
    value: &Value,
    calls: &[u8],
    tokens: Option<&[Address]>,
) -> Result<Trial, String> {
    match tokio::time::timeout(TRYING, api.payments.chain().try_calls(value, calls, tokens)).await {
        Ok(trial) => trial.map_err(|error| error.to_string()),
        Err(_) => Err(format!(
            "no endpoint answered within {} s",
            TRYING.as_secs()
        )),
    }
}

/// The gas of the batch with these calls that is decided under an id, or else of the open request
/// for them that has the most approvals.
fn known_gas(engine: &Engine, tx_id: &TxId, like: &Value) -> Option<u64> {
    let (state, rules) = (engine.state(), engine.state().rules());
    let hash = rules.payment(like)?.batch?.hash;
    let gas = |value: &Value| {
        let action = rules
            .payment(value)
            .filter(|it| it.again.as_ref().is_none_or(|it| it == tx_id))?;
        action.batch.filter(|it| it.hash == hash).map(|it| it.gas)
    };
    let decided = state.ballots_of(tx_id).into_iter().find_map(|it| {
        gas(state
            .observable(&it)
            .filter(|it| it.is_decided())?
            .value
            .as_ref()?)
    });
    let open = state.requested(tx_id).into_iter().flat_map(|it| &it.all);
    let open = open.filter_map(|it| Some((state.approvers(it).count(), gas(&it.value)?)));
    decided.or(open.max().map(|(_, gas)| gas))
}

/// Encodes an order.
pub(super) async fn item(
    viewer: &Viewer<'_>,
    tx_id: TxId,
    order: &CallsOrder,
) -> Result<Item, ItemError> {
    let Some(batches) = viewer.rules.settlement().batches() else {
        let place = viewer.rules.settlement().place();
        let why = format!("this cluster pays {place}, and does not vote on contract calls");
        return Err(item_error("value", "NO_CALLS_HERE", why));
    };
    let mut order = order.clone();
    for call in &mut order.calls {
        call.to = viewer.book.callee(call.to.trim())?.to_string();
    }
    let encoded = CONTRACTS.encode(&viewer.rules, &order).map_err(refusal)?;
    let (calls, functions) = (encoded.calls, encoded.functions);
    let mut doubts = Vec::from_iter(
        encoded
            .warnings
            .into_iter()
            .map(|it| warning(&it.reason, it.detail)),
    );
    let protocol = viewer
        .api
        .look(|it| it.state().protocol())
        .await
        .map_err(|_| busy())?;
    if let Some(value) = encoded.single {
        let is_named = !functions.is_empty();
        if is_named && protocol < WITH_ATTACHMENTS {
            let why = "the other trustees will not see the function's name, because that needs protocol version 9";
            doubts.push(warning("FUNCTION_NOT_SHARED", why));
        }
        let attachment = Attachment {
            calls: Vec::new(),
            functions,
        };
        let attachment = (is_named && protocol >= WITH_ATTACHMENTS).then(|| Arc::new(attachment));
        return Ok(Item {
            tx_id,
            value,
            attachment,
            doubts,
        });
    }
    if protocol < WITH_ATTACHMENTS {
        return Err(item_error(
            "value",
            RequestError::NoBatches.reason(),
            RequestError::NoBatches,
        ));
    }
    let with_gas = |gas| {
        batches
            .value(&calls, gas)
            .map_err(|why| item_error("value", "BAD_CALLS", why))
    };
    let gas = match order.gas {
        0 => {
            let (id, most) = (tx_id.clone(), with_gas(MOST_GAS)?);
            let like = most.clone();
            match viewer
                .api
                .look(move |it| known_gas(it, &id, &like))
                .await
                .map_err(|_| busy())?
            {
                Some(gas) => gas,
                None => estimate(viewer.api, &most, &calls).await?,
            }
        }
        gas => gas,
    };
    let (value, attachment) = (
        with_gas(gas)?,
        Some(Arc::new(Attachment { calls, functions })),
    );
    Ok(Item {
        tx_id,
        value,
        attachment,
        doubts,
    })
}

async fn estimate(api: &Api, value: &Value, calls: &[u8]) -> Result<u64, ItemError> {
    let (reason, why) = match try_calls(api, value, calls, None).await {
        Ok(Trial {
            gas: Some(gas @ ..=MOST_GAS),
            ..
        }) => return Ok((gas + gas / 2).clamp(LEAST_GAS, MOST_GAS)),
        Ok(Trial { gas: Some(gas), .. }) => {
            let why = format!(
                "the calls take about {gas} gas, but a batch can have {MOST_GAS}: split it into several requests"
            );
            return Err(item_error("value", "GAS_TOO_SMALL", why));
        }
        Ok(trial) => (
            "WOULD_FAIL",
            trial.failure.map(|it| it.detail).unwrap_or_default(),
        ),
        Err(why) => ("NOT_SIMULATED", why),
    };
    let why = format!(
        "the gas of these calls cannot be estimated: {why}. To request calls that will work later, \
         name their gas with --gas. To approve them, check the id, because it has no such request"
    );
    Err(item_error("value", reason, why))
}

/// The calls of a batch that is given by its value alone: those of its request, or those of the
/// failed batch that it repeats.
pub(super) async fn attachment_of(
    viewer: &Viewer<'_>,
    tx_id: &TxId,
    value: &Value,
) -> Result<Option<Arc<Attachment>>, ItemError> {
    if viewer.rules.batch_rules(value).is_none() {
        return Ok(None);
    }
    let first = viewer.rules.payment(value).and_then(|it| it.again);
    let (tx_id, value) = (tx_id.clone(), value.clone());
    let look = move |engine: &Engine| {
        let mut ids = [tx_id].into_iter().chain(first);
        ids.find_map(|it| engine.state().attachment(&it, &value).cloned())
    };
    viewer.api.look(look).await.map_err(|_| busy())
}

/// What a review shows of calls.
pub(super) async fn review(
    viewer: &Viewer<'_>,
    value: &Value,
    attachment: Option<&Attachment>,
) -> Result<(Vec<Warning>, Option<Effects>), String> {
    let tokens = Vec::from_iter(viewer.book.assets().filter_map(|it| it.token));
    let trial = try_calls(viewer.api, value, calls_of(attachment), Some(&tokens)).await?;
    let doubts = trial.failure.into_iter().chain(trial.warnings);
    let changes = trial
        .changes
        .into_iter()
        .map(|it| viewer.book.describe_change(&viewer.rules, it));
    let effects = Effects {
        changes: changes.collect(),
        scope: trial.scope,
    };
    Ok((
        doubts.map(|it| warning(&it.reason, it.detail)).collect(),
        Some(effects).filter(|it| !it.scope.is_empty()),
    ))
}

/// Why a batch must not be approved: a token would report a failed transfer without reverting, so
/// that the rest of the batch is made. If the simulation is not available now, the node still
/// simulates the batch before it votes.
pub(super) async fn forbids_approval(
    api: &Api,
    value: &Value,
    attachment: Option<&Attachment>,
) -> Option<ItemError> {
    let calls = Some(calls_of(attachment)).filter(|it| !it.is_empty())?;
    let failure = try_calls(api, value, calls, None).await.ok()?.failure?;
    (failure.reason == "ANSWERS_FALSE").then(|| refusal(failure))
}

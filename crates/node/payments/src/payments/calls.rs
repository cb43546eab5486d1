//! Turns an order of contract calls into a value, and estimates the gas of a batch.

use std::sync::Arc;
use std::time::Duration;

use quorate_chain::SimulationResult;
use quorate_chains::CONTRACTS;
use quorate_engine::Engine;
use quorate_invoice::Finding;
use quorate_invoice::warning::item_error;
use quorate_protocol::message::Message;
use quorate_protocol::request::RequestError;
use quorate_protocol::state::WITH_ATTACHMENTS;
use quorate_protocol::wire::{Attachment, CallsOrder, InputOption, ItemError, Warning};
use quorate_protocol::{TxId, Value, compose};

use super::facts::Viewer;
use super::item::{Item, busy};
use super::{Assessor, answer_within};

/// How long one simulation may take.
const TRYING: Duration = Duration::from_secs(10);

/// The gas that a batch can have.
const LEAST_GAS: u64 = 100_000;
const MOST_GAS: u64 = 10_000_000;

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
    let encoded = CONTRACTS.encode(&viewer.rules, &order)?;
    let (calls, functions) = (encoded.calls, encoded.functions);
    let mut doubts = Vec::from_iter(encoded.warnings.into_iter().map(Warning::from));
    let protocol = viewer
        .node
        .look(|it| it.state().protocol())
        .await
        .map_err(|_| busy())?;
    if let Some(value) = encoded.single {
        let is_named = !functions.is_empty();
        if is_named && protocol < WITH_ATTACHMENTS {
            let why = "the other trustees will not see the function's name, because that needs protocol version 9";
            doubts.push(Finding::FunctionNotShared.warning(why));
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
            file: None,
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
                .node
                .look(move |it| known_gas(it, &id, &like))
                .await
                .map_err(|_| busy())?
            {
                Some(gas) => gas,
                None => estimate(viewer.node, &most, &calls).await?,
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
        file: encoded.file.map(Arc::new),
    })
}

async fn estimate(node: &Assessor, value: &Value, calls: &[u8]) -> Result<u64, ItemError> {
    quorate_tasks::turn::end();
    let simulated = node.chain.try_calls(value, calls, None);
    let (reason, why) = match answer_within(TRYING, simulated).await {
        Ok(SimulationResult {
            gas: Some(gas @ ..=MOST_GAS),
            ..
        }) => return Ok((gas + gas / 2).clamp(LEAST_GAS, MOST_GAS)),
        Ok(SimulationResult { gas: Some(gas), .. }) => {
            let why = format!(
                "the calls take about {gas} gas, but a batch can have {MOST_GAS}. Split it only \
                 where the calls do not depend on each other, because separate requests can run in \
                 any order, and one can fail while the others take effect"
            );
            return Err(Finding::GasTooSmall.refusal(why));
        }
        Ok(simulated) => (
            Finding::WouldFail,
            simulated.failure.map(|it| it.detail).unwrap_or_default(),
        ),
        Err(why) => (Finding::NotSimulated, why),
    };
    let why = compose!(
        format!("the gas of these calls cannot be estimated: {why}. "),
        "To request calls that will work later, name their gas with ",
        Message::input(InputOption::Gas),
        ". To approve them, check the id, because it has no such request"
    );
    Err(reason.refusal(why))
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
    viewer.node.look(look).await.map_err(|_| busy())
}

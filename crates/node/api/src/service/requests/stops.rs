//! The parts of a call that concern stops. A caller must soon learn that the node obeys a stop,
//! whether or not the node can publish it.

use std::sync::Arc;
use std::time::Duration;

use quorate_engine::{Engine, OperatorAct};
use quorate_invoice::warning::item_error;
use quorate_node_common::shared::status::ApiError;
use quorate_node_payments::payments::facts::Viewer;
use quorate_protocol::wire::{
    AnswerRequestsRequest, AnswerResult, ItemError, Overrule, Payment, RequestAct, Stop,
};
use quorate_protocol::{TxId, reasons};
use tokio::time::{Instant, timeout_at};

use super::say::{Call, read_names, repeat};
use crate::service::name_of;

/// How long a call waits for the next of its stops to reach the replicated log.
const PATIENCE: Duration = Duration::from_secs(8);

/// The same, for a node that knows that its writes do not arrive.
const SHORT_PATIENCE: Duration = Duration::from_secs(2);

/// What the error of a stop adds if its request is not open, but could still be made.
pub(super) const KEPT: &str = " for now. Your node has kept the stop, and obeys it if the same payment is requested under this id";

/// The error by which a program tells an unpublished stop from a published one.
pub(super) fn unpublished(payment: &Payment) -> Option<ItemError> {
    payment
        .stop_unpublished
        .then(|| item_error("tx_id", reasons::NOT_RECORDED, payment.waits_for.clone()))
}

/// Adds to the result of each stop what will become of its whole id.
pub(super) async fn add_outcomes(
    viewer: &mut Viewer<'_>,
    ids: &[TxId],
    results: &mut [AnswerResult],
) -> Result<(), ApiError> {
    for (result, outcome) in results.iter_mut().zip(viewer.outcomes(ids).await?) {
        result.outcome = Some(outcome);
    }
    Ok(())
}

/// How many steps a stop still lacks: its statement in the log, and the proof for the try that it
/// has aborted. Without that proof, the node could not say what the stop has achieved.
fn missing_steps(engine: &Engine, tx_id: &TxId, digest: &[u8]) -> usize {
    let state = engine.state();
    let requested = state.requested(tx_id);
    let Some(request) = requested.and_then(|requested| requested.of_digest(digest)) else {
        return 0;
    };
    if engine.has_unpublished_stop(tx_id, request) {
        return 2;
    }
    let ballot = request.tries.last().and_then(|id| state.ballot(id));
    usize::from(ballot.is_some_and(|ballot| ballot.abort_reason().is_some() && !ballot.is_proven()))
}

impl Call<'_> {
    /// Approves requests, and ends the stops that the caller has seen.
    pub(super) async fn overrule(
        mut self,
        all: Vec<Overrule>,
    ) -> Result<Vec<AnswerResult>, ApiError> {
        let requests = Vec::from_iter(
            all.iter()
                .map(|one| one.request.clone().unwrap_or_default()),
        );
        for ((tx_id, _), overrule) in read_names(&requests)?.into_iter().zip(all) {
            self.overruled.insert(tx_id.to_string(), overrule.stop_ids);
        }
        let request = AnswerRequestsRequest {
            act: RequestAct::Approve.into(),
            requests,
            reason: String::new(),
        };
        Ok(self.answer(request).await?.results)
    }

    /// Stores stops for requests that are not open here. Otherwise a requester could evade a decline
    /// by cancelling just before it, and a node that is behind would approve when it catches up.
    pub(super) async fn stop_unseen(
        &self,
        names: Vec<(TxId, Vec<u8>)>,
        request: &AnswerRequestsRequest,
    ) -> Result<(), ApiError> {
        let mut stop = Stop {
            caller: name_of(self.client.as_ref()),
            act: request.act,
            ..Stop::default()
        };
        if request.act() == RequestAct::Decline {
            stop.reason.clone_from(&request.reason);
        }
        let acts = names.into_iter().filter_map(|(tx_id, digest)| {
            Some(OperatorAct::StopUnseen {
                tx_id,
                digest: digest.try_into().ok()?,
                stop: stop.clone(),
            })
        });
        let stored = self
            .api
            .node
            .mailbox
            .operate(&self.api.node.next_request, acts.collect());
        timeout_at(self.until, stored)
            .await
            .map_err(|_| repeat())??;
        Ok(())
    }

    /// Waits until the replicated log shows the stops of these requests, or until they cease to arrive.
    pub(super) async fn await_stops(&self, names: &[(TxId, Vec<u8>)]) -> Result<(), ApiError> {
        let names = Arc::<[_]>::from(names);
        let api = self.api;
        // The caller must get the answer before its own deadline.
        let last = self.until - self.until.saturating_duration_since(Instant::now()) / 4;
        let mut left = usize::MAX;
        while left > 0 {
            let is_stuck = api.node.mailbox.look(Engine::cannot_publish).await?
                || !api.node.engine_status.borrow().room;
            let patience = if is_stuck { SHORT_PATIENCE } else { PATIENCE };
            let names = names.clone();
            let fewer = api
                .node
                .mailbox
                .until(&api.node.engine_status, move |engine| {
                    let names = names.iter();
                    let steps = names.map(|(tx_id, digest)| missing_steps(engine, tx_id, digest));
                    Some(steps.sum()).filter(|count| *count < left)
                });
            match timeout_at(last.min(Instant::now() + patience), fewer).await {
                Ok(count) => left = count?,
                Err(_) => break,
            }
        }
        Ok(())
    }
}

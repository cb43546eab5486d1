//! Lets an operator continue the deposits that wait for a person after a loss of the journal.

use std::collections::{BTreeMap, BTreeSet};

use quorate_engine::{Engine, OperatorAct, Reject};
use quorate_node_common::monitoring::traces::{Act, Arrived};
use quorate_node_common::shared::status::{ApiError, invalid};
use quorate_node_payments::payments::facts::Viewer;
use quorate_protocol::TxId;
use quorate_protocol::request::Request;
use quorate_protocol::wire::{
    self, ContinueDepositsResponse, HeldDeposit, ListHeldDepositsResponse, RequestState,
};

use crate::service::{Api, in_time};

/// The most entries of each list, so that an answer fits into one message.
const MOST_LISTED: usize = 2_000;

/// A request from before the loss.
struct Held {
    tx_id: TxId,
    request: Request,
    /// Why it must not continue.
    obstacle: Option<String>,
}

/// Returns `None` until the node has read the segment that would mark a loss.
fn held_requests(engine: &Engine) -> Option<Vec<Held>> {
    let all = engine.held_after_loss().map(|(tx_id, request)| Held {
        tx_id: tx_id.clone(),
        request: request.clone(),
        obstacle: engine.known_stop(tx_id, request),
    });
    engine.is_in_service().then(|| all.collect())
}

impl Api {
    async fn held(&self) -> Result<Vec<Held>, ApiError> {
        let all = self.look(held_requests).await?;
        let mut all = all.ok_or_else(|| Reject::Unavailable {
            reason: "STARTING",
            why: "this node is still starting".to_owned(),
            retry_ms: 1_000,
        })?;
        // A watcher stores a duty only for a deposit that its own endpoints have confirmed.
        let duties = self.storage.journal.run(|journal| journal.duties()).await;
        let duties = duties.map_err(|error| ApiError::Internal(error.to_string()))?;
        let mut viewer = Viewer::lenient(&self.services.assessor).0;
        viewer.catch_up().await?;
        for held in all.iter_mut().filter(|held| held.obstacle.is_none()) {
            let value = wire::Choice::from(&held.request.value);
            let is_own_cancellation = |ended: &wire::Request| {
                ended.digest == held.request.digest
                    && ended.state() == RequestState::Cancelled
                    && ended.requested_by == self.node.node_id.as_str()
            };
            let duty = duties.get(&held.tx_id);
            if duty.is_none_or(|duty| duty.value != value) {
                held.obstacle = Some("no watcher of this node has verified it so far".to_owned());
            } else if viewer.closed(&held.tx_id).iter().any(is_own_cancellation) {
                held.obstacle = Some("this trustee has cancelled it before".to_owned());
            }
        }
        Ok(all)
    }

    pub(super) async fn list_held(&self) -> Result<ListHeldDepositsResponse, ApiError> {
        let all = self.held().await?;
        let book = self.services.assessor.book.current_or_empty();
        let rules = self.node.rules.get();
        let mut answer = ListHeldDepositsResponse::default();
        for held in all {
            let list = match held.obstacle {
                None => &mut answer.deposits,
                Some(_) => &mut answer.left_out,
            };
            if list.len() == MOST_LISTED {
                answer.has_more = true;
                continue;
            }
            let payment = book.describe(&rules, &held.tx_id, &held.request.value, None);
            list.push(HeldDeposit {
                tx_id: payment.tx_id,
                digest: payment.digest,
                description: payment.description,
                obstacle: held.obstacle.unwrap_or_default(),
            });
        }
        Ok(answer)
    }

    /// Continues those of the named deposits that would still be listed.
    pub(super) async fn continue_held(
        &self,
        client: &str,
        digests: Vec<Vec<u8>>,
        arrived: Arrived,
    ) -> Result<ContinueDepositsResponse, ApiError> {
        if digests.len() > MOST_LISTED {
            let why = format!("one call can continue at most {MOST_LISTED} deposits");
            return Err(invalid("digests", why));
        }
        let named = BTreeSet::from_iter(digests);
        let mut chosen = BTreeMap::new();
        for held in self.held().await? {
            if held.obstacle.is_none() && named.contains(&held.request.digest[..]) {
                let act = Act {
                    name: "call.continue_deposit",
                    tx_id: &held.tx_id,
                    value: &held.request.value,
                    expires_ms: held.request.expires_ms,
                    refusal: None,
                };
                self.calls.on_request(arrived, &act);
                chosen.insert(held.tx_id, held.request.digest);
            }
        }
        let acts =
            Vec::from_iter(
                chosen
                    .iter()
                    .map(|(tx_id, digest)| OperatorAct::ContinueAfterLoss {
                        tx_id: tx_id.clone(),
                        digest: *digest,
                    }),
            );
        let results = in_time(self.node.mailbox.operate(&self.node.next_request, acts)).await??;
        let mut tx_ids = Vec::new();
        for (tx_id, result) in chosen.into_keys().zip(results) {
            match result {
                Ok(_) => {
                    // Manual: An operator has let a deposit from before a lost or restored disk
                    // continue, so the watcher may approve it again.
                    tracing::warn!(client, %tx_id, "watcher.continued");
                    tx_ids.push(tx_id.to_string());
                }
                Err(reject @ Reject::Unavailable { .. }) => {
                    return Err(reject.into());
                }
                // The request has just been stopped or has ended.
                Err(_) => {}
            }
        }
        Ok(ContinueDepositsResponse { tx_ids })
    }
}

//! Requests and approves the payments for events, and checks the requests that wait for a watcher.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use quorate_chain::source::{SourceEvent, SourcePlace};
use quorate_engine::Engine;
use quorate_protocol::request::{MAX_LIFETIME_MS, RequestError};
use quorate_protocol::statement::RequestBody;
use quorate_protocol::wire::RequestAct;
use quorate_protocol::{TxId, Value};
use tokio::time::timeout;

use super::{Failure, Running, Source, Unfinished};
use crate::policy::program::{Later, answer};

/// How many requests are passed to the engine at once, and how long they may take to reach the log.
const AT_ONCE: usize = 200;
const RECORDED: Duration = Duration::from_secs(60);

/// In one round, so many requests are checked against their receipts. A trustee's requests are left
/// for the next round after so many were not confirmed, so that a liar cannot use up the quota.
pub(super) const CHECKS: usize = 200;
const MISSES: usize = 2;

/// The longest wait before a request that was not confirmed is checked again.
const LONGEST: Duration = Duration::from_secs(6 * 3_600);

/// Without a receipt, so many positions in it are tried to find the payment of an event.
const POSITIONS: usize = 1_000;

/// A request's memo begins with this text and the block's height.
const MEMO: &str = "event in block ";

/// The block that a request's memo names. It is only a hint.
pub(super) fn block_in(memo: &str) -> Option<u64> {
    memo.strip_prefix(MEMO)?.split(' ').next()?.parse().ok()
}

impl Running {
    /// Whether the cluster has decided a payment for every log of a transaction that can be paid.
    /// Logs do not say where in the block their receipt begins, so each possibility is tried.
    pub(super) async fn is_handled(&self, logs: &[SourceEvent]) -> Result<bool, Failure> {
        let payable = logs.iter().filter(|it| it.is_selected);
        let payable = payable.filter_map(|it| Some((it.position, it.value.clone().ok()?)));
        let payable: Vec<_> = payable.collect();
        let Some(first) = logs
            .first()
            .filter(|_| payable.is_sorted_by(|a, b| a.0 < b.0))
        else {
            return Ok(false);
        };
        let stem = format!("{}{}", self.ids.prefix, hex::encode(first.transaction));
        let mut starts = (0..=first.position).rev().take(POSITIONS);
        let found = self.context.node.mailbox.look(move |engine, _| {
            starts.any(|start| {
                payable.iter().all(|(at, value)| {
                    TxId::new(&format!("{stem}:{}", at - start))
                        .is_ok_and(|id| was_decided(engine, &id, value))
                })
            })
        });
        Ok(found.await?)
    }

    pub(super) async fn check_requests(
        &self,
        source: &Source,
        later: &mut Later,
    ) -> Result<(), Failure> {
        let mut waiting = self
            .context
            .awaited(&self.name, self.ids.prefix.clone())
            .await?;
        waiting.extend(self.unverified_after_loss().await?);
        let (mut misses, mut checked) = (BTreeMap::<_, usize>::new(), BTreeMap::new());
        let mut result = Ok(());
        for (tx_id, request) in later.due(waiting) {
            let misses = misses.entry(request.by.clone()).or_default();
            let is_allowed = *misses < MISSES && checked.len() < CHECKS;
            let Some(hash) = self.ids.transaction(&tx_id).filter(|_| is_allowed) else {
                continue;
            };
            later.defer(&request, self.every, LONGEST);
            let block = block_in(&request.memo);
            let events: Vec<_> = match checked.remove(&hash) {
                Some(events) => events,
                None => source.events_of(hash, block).await.unwrap_or_else(|error| {
                    result = Err(format!("it cannot check {tx_id}: {error}"));
                    Vec::new()
                }),
            };
            let event = events
                .iter()
                .find(|it| self.ids.id(it).as_ref() == Some(&tx_id));
            if event.is_none_or(|it| it.value.as_ref() != Ok(&request.value)) {
                *misses += 1;
                // Manual: A request names an event that this node's endpoints do not show as final.
                // The node does not approve it, and checks again later.
                tracing::info!(watcher = self.name, %tx_id, requested_by = %request.by, "watcher.unconfirmed");
            }
            checked.insert(hash, events);
        }
        let events: Vec<_> = checked.into_values().flatten().collect();
        self.pay(&events).await?;
        Ok(result?)
    }

    /// Requests and approves the payments for these events. Returns what must be tried again.
    pub(super) async fn pay(&self, events: &[SourceEvent]) -> Result<Unfinished, Failure> {
        let (context, mut unfinished) = (&self.context, Unfinished::new());
        for events in events.chunks(AT_ONCE) {
            let _turn = self.paying.lock().await;
            let (mut wanted, expires_ms) =
                (Vec::new(), context.node.clock.wall_ms() + MAX_LIFETIME_MS);
            for event in events {
                let Some(tx_id) = self.ids.id(event) else {
                    continue;
                };
                match event.value.clone() {
                    Err(why) => context.oversight.unpaid(&self.name, &tx_id, &why),
                    Ok(value) => wanted.push(RequestBody {
                        memo: format!("{MEMO}{} of chain {}", event.block, self.ids.chain_id),
                        ..RequestBody::new(RequestAct::Request, tx_id, value, expires_ms)
                    }),
                }
            }
            let crowded = self.request(&wanted).await?;
            wanted.retain(|it| !crowded.contains(&it.tx_id));
            self.owe(&wanted).await?;
            for event in events {
                if self.ids.id(event).is_some_and(|id| crowded.contains(&id)) {
                    let place = SourcePlace {
                        block: event.block,
                        transaction: Some(event.transaction),
                    };
                    unfinished.insert(place, RequestError::TooMany.to_string());
                }
            }
            let wanted: BTreeSet<_> = wanted.into_iter().map(|it| (it.tx_id, it.value)).collect();
            let mut waiting = context.awaited(&self.name, self.ids.prefix.clone()).await?;
            waiting.retain(|(tx_id, it)| wanted.contains(&(tx_id.clone(), it.value.clone())));
            self.report_repeated(&waiting).await?;
            // The engine reports a refusal, and the request then stays in the inbox.
            let approvals = waiting
                .iter()
                .map(|it| answer(RequestAct::Approve, it))
                .collect();
            context.say(&self.name, approvals).await?;
        }
        let wanted = events.iter().filter(|it| self.ids.id(it).is_some());
        let payable = wanted.map(|it| it.value.is_ok()).max();
        self.cursor
            .update(|it| it.payable = it.payable.max(payable))
            .await?;
        Ok(unfinished)
    }

    /// Waits until each request is in the replicated log or refused. Returns the ids for which there
    /// is no room now.
    async fn request(&self, wanted: &[RequestBody]) -> Result<BTreeSet<TxId>, Failure> {
        let (context, mut crowded) = (&self.context, BTreeSet::new());
        for result in context.say(&self.name, wanted.to_vec()).await? {
            // The state of the log says below what a refused request means.
            if let Err(error @ quorate_engine::Reject::Unavailable { .. }) = result {
                return Err(error.into());
            }
        }
        let all: Arc<[RequestBody]> = wanted.into();
        let settled =
            context
                .node
                .mailbox
                .until(&context.node.engine_status, move |engine: &Engine| {
                    let mut refused = Vec::new();
                    for said in all.iter().rev() {
                        match engine.state().takes_request(engine.node_id(), said) {
                            Ok(true) => return None,
                            Ok(false) => {}
                            Err(_) if was_decided(engine, &said.tx_id, &said.value) => {}
                            Err(error) => refused.push((said.tx_id.clone(), error)),
                        }
                    }
                    Some(refused)
                });
        let settled = timeout(RECORDED, settled).await;
        for (tx_id, error) in
            settled.map_err(|_| "its requests do not reach the replicated log")??
        {
            match error {
                RequestError::IdUsed(_) | RequestError::Value(_) | RequestError::TooLarge => {
                    context
                        .oversight
                        .unpaid(&self.name, &tx_id, &error.to_string());
                }
                // The trustees have ended the id on purpose, usually to refund the deposit.
                RequestError::GivenUp(_) => {}
                RequestError::TooMany => {
                    crowded.insert(tx_id);
                }
                _ => return Err(error.into()),
            }
        }
        Ok(crowded)
    }
}

/// Whether the last ballot of an id was decided for this very payment.
pub(super) fn was_decided(engine: &Engine, tx_id: &TxId, value: &Value) -> bool {
    let last = engine.state().ballots_of(tx_id).pop();
    let decided =
        last.and_then(|it| Value::try_from(&engine.state().view_of_any_age(&it)?.value?).ok());
    let chain = engine.state().rules().settlement();
    engine.state().is_used(tx_id)
        && decided.is_some_and(|it| chain.does_the_same(tx_id, &it, value))
}

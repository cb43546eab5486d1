//! Asks the trustee's own service about each request. Only a signed answer that names the request's
//! digest can approve it. Every other outcome leaves the request waiting.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;
use std::time::Duration;

use quorate_engine::Reject;
use quorate_invoice::warning::decisive;
use quorate_node_common::monitoring::notify::{Message, Webhook};
use quorate_node_common::shared::status::ApiError;
use quorate_protocol::Value;
use quorate_protocol::payment::{Action, Asset};
use quorate_protocol::request::MAX_LIFETIME_MS;
use quorate_protocol::statement::{RequestBody, check_memo};
use quorate_protocol::wire::{Payment, RequestAct};
use quorate_tasks::joined;
use serde::Deserialize;
use serde_json::json;
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep_until, timeout_at};

use super::program::{Later, ProgramContext, Waiting, answer};
use crate::payments::assess::{Purpose, assess};
use crate::payments::book::ListedToken;
use crate::payments::facts::Viewer;
use crate::payments::item::Item;
use crate::payments::review::rows;

const EVERY: Duration = Duration::from_secs(1);

/// Each round reads all open requests, so even a backlog starts one only so often.
const SOONEST: Duration = Duration::from_millis(250);

/// The longest pause after failures.
const LONGEST: Duration = Duration::from_secs(300);

/// How many questions are open at once. Those that have failed before get at most half of the
/// places, so that they cannot keep new requests waiting.
const AT_ONCE: usize = 8;

/// How many requests are assessed together at most. A slow service gets fewer.
const ASSESSED: usize = 256;

/// A `[callback.NAME]` table.
pub(super) struct Callback {
    /// Its name as a client.
    pub(super) name: String,
    pub(super) service: Webhook,
    /// A service that was written for single payments would see a batch as one without an amount.
    pub(super) takes_batches: bool,
}

#[derive(Clone, Copy, Debug, Deserialize)]
#[serde(rename_all = "lowercase")]
enum Decision {
    Approve,
    Decline,
    Hold,
    Later,
}

#[derive(Deserialize)]
struct Reply {
    digest: String,
    decision: Decision,
    #[serde(default)]
    reason: Option<String>,
    retry_after_seconds: Option<u64>,
}

impl Callback {
    /// `tokens` are those that the policy loader verifies. It starts the callback anew when they change.
    pub(super) async fn run(self: Arc<Self>, context: ProgramContext, tokens: Vec<ListedToken>) {
        let (mut later, mut failures) = (Later::default(), BTreeMap::new());
        let (this, mut tasks, mut open) = (self, JoinSet::new(), BTreeSet::new());
        let mut asked = 0;
        while let Ok(waiting) = context.awaited(&this.name, String::new()).await {
            let mut before = std::mem::take(&mut failures);
            failures.extend(
                waiting
                    .iter()
                    .filter_map(|(_, it)| before.remove_entry(&it.digest)),
            );
            let mut due = later.due(waiting);
            due.retain(|(_, it)| !open.contains(&it.digest));
            due.sort_by_key(|(_, it)| failures.contains_key(&it.digest));
            let room = (2 * std::mem::take(&mut asked)).clamp(2 * AT_ONCE, ASSESSED);
            let has_more = due.len() > room;
            due.truncate(room);
            let payments = match assessed(&context, &due).await {
                Ok(payments) => payments,
                Err(error) => {
                    let why = tonic::Status::from(error).message().to_owned();
                    context.oversight.program(&this.name, 0, Some(why));
                    tokio::time::sleep(EVERY).await;
                    continue;
                }
            };
            // The service must not see amounts with decimals that nobody has verified yet.
            if !due.is_empty() && context.assessor.book.current_or_empty().tokens() != tokens {
                tokio::time::sleep(EVERY).await;
                continue;
            }
            let (mut failed, mut fresh): (VecDeque<_>, VecDeque<_>) = due
                .into_iter()
                .zip(payments)
                .partition(|((_, it), _)| failures.contains_key(&it.digest));
            let round_ends = Instant::now() + EVERY;
            loop {
                while open.len() < AT_ONCE {
                    let may_repeat = open.len() < AT_ONCE / 2;
                    let next = fresh
                        .pop_front()
                        .or_else(|| failed.pop_front_if(|_| may_repeat));
                    let Some((waiting, payment)) = next else {
                        break;
                    };
                    asked += 1;
                    open.insert(waiting.1.digest);
                    let (this, context) = (this.clone(), context.clone());
                    tasks.spawn(async move {
                        let result = this.settle(&context, &waiting, &payment).await;
                        // A failure keeps its place for the round, which spares a service that is down.
                        if result.is_err() {
                            sleep_until(round_ends).await;
                        }
                        (waiting, result)
                    });
                }
                if has_more && fresh.is_empty() && failed.is_empty() {
                    break;
                }
                let next = timeout_at(round_ends, tasks.join_next()).await;
                let Some(((tx_id, request), result)) = next.ok().flatten().and_then(joined) else {
                    break;
                };
                open.remove(&request.digest);
                failures.remove(&request.digest);
                match result {
                    Ok(wait) => later.defer(&request, wait, wait),
                    Err(why) => {
                        later.defer(&request, EVERY, LONGEST);
                        failures.insert(request.digest, (tx_id, why));
                    }
                }
                if Instant::now() >= round_ends {
                    break;
                }
            }
            let trouble = failures.values().next().map(|(_, why)| {
                let ids = quorate_invoice::listed(failures.values().map(|(id, _)| id), 10);
                format!("it has no valid answer for {ids}: {why}")
            });
            context.oversight.program(&this.name, 0, trouble);
            sleep_until(if has_more {
                round_ends - EVERY + SOONEST
            } else {
                round_ends
            })
            .await;
        }
    }

    /// Asks about one request, and acts on the answer. Returns when to ask again if it still waits.
    async fn settle(
        &self,
        context: &ProgramContext,
        waiting: &Waiting,
        payment: &Payment,
    ) -> Result<Duration, String> {
        let (tx_id, request) = waiting;
        let never = Duration::from_millis(MAX_LIFETIME_MS);
        if !self.takes_batches
            && context
                .node
                .rules
                .get()
                .batch_rules(&request.value)
                .is_some()
        {
            let why =
                "it was not asked, because this is a batch and its table lacks batches = true";
            context
                .oversight
                .answered(&self.name, waiting, "hold".into(), why);
            return Ok(never);
        }
        let question = Self::question(context, waiting, payment);
        let body = self
            .service
            .ask(&question, context.node.clock.wall_ms())
            .await?;
        let reply: Reply =
            serde_json::from_slice(&body).map_err(|error| format!("{error:.200}"))?;
        if reply.digest != hex::encode(request.digest) {
            return Err("the answer does not repeat the request's digest".into());
        }
        let (decision, memo) = (reply.decision, reply.reason.unwrap_or_default());
        check_memo(&memo).map_err(|why| format!("the reason is not valid: {why}"))?;
        context.oversight.answered(
            &self.name,
            waiting,
            format!("{decision:?}").to_lowercase(),
            &memo,
        );
        let said = match decision {
            Decision::Approve => answer(RequestAct::Approve, waiting),
            Decision::Decline => RequestBody {
                memo,
                ..answer(RequestAct::Decline, waiting)
            },
            Decision::Hold => {
                context
                    .assessor
                    .note_hold(request.digest, &self.name, &memo);
                return Ok(never);
            }
            Decision::Later => {
                return Ok(Duration::from_secs(
                    reply.retry_after_seconds.unwrap_or(60).clamp(1, 86_400),
                ));
            }
        };
        match context
            .say(&self.name, vec![said])
            .await
            .map_err(|it| it.to_string())?
            .pop()
        {
            Some(Err(Reject::Policy {
                reason: "POLICY_REFUSED",
                ..
            })) => Ok(never),
            Some(Err(error @ Reject::Request(_))) => {
                Err(format!("{tx_id} cannot be answered: {error}"))
            }
            _ => Ok(EVERY),
        }
    }

    fn question(context: &ProgramContext, (_, request): &Waiting, payment: &Payment) -> Message {
        let rules = context.node.rules.get();
        let calls = rules
            .payment_with(&request.value, request.attachment.as_deref())
            .filter(|it| it.batch.is_some());
        let calls = payment.calls.iter().zip(calls.iter().flat_map(Action::parts)).map(|(it, action)| {
            let wei = if action.asset == Some(Asset::Money(None)) { action.units } else { 0 };
            json!({
                "description": it.description,
                "to": it.to,
                "wei": wei.to_string(),
                "data": format!("0x{}", hex::encode(action.call.as_ref().map_or(&[][..], |it| &it.data))),
                "payee": it.payee,
                "payee_name": it.payee_name,
                "asset": it.asset,
                "token": it.token,
                "amount": it.amount,
            })
        });
        let calls = Vec::from_iter(calls);
        let warnings = Vec::from_iter(payment.warnings.iter().map(|it| &it.reason));
        let mut body = json!({
            "type": "request.review",
            "data": {
                "cluster_id": rules.cluster_id().to_string(),
                "tx_id": payment.tx_id,
                "digest": hex::encode(request.digest),
                "value": match &request.value {
                    Value::Number(number) => number.to_string(),
                    Value::Data(data) => format!("0x{}", hex::encode(data)),
                },
                "description": payment.description,
                "payee": payment.payee,
                "payee_name": payment.payee_name,
                "asset": payment.asset,
                "token": payment.token,
                "amount": payment.amount,
                "chain_memo": payment.chain_memo,
                "unverified_memo": request.memo,
                "requested_by": request.by.as_str(),
                "warnings": warnings,
                "decisive_warnings": Vec::from_iter(decisive(payment).map(|it| &it.reason)),
                "signals": Vec::from_iter(payment.signals.iter().map(|it| &it.reason)),
            },
        });
        if !calls.is_empty() {
            body["data"]["calls"] = calls.into();
        }
        // The answer's signature covers this id, so an earlier answer cannot be replayed.
        let id = format!("msg_{:032x}", rand::random::<u128>());
        Message {
            id,
            body: body.to_string(),
        }
    }
}

/// The requests with the findings that a person would see.
async fn assessed(context: &ProgramContext, due: &[Waiting]) -> Result<Vec<Payment>, ApiError> {
    if due.is_empty() {
        return Ok(Vec::new());
    }
    let mut viewer = Viewer::new(&context.assessor)?;
    // A service may approve whatever has a name, so it sees an added payee as unknown.
    viewer.book = viewer.book.of_file().clone();
    let items = due.iter().map(|(tx_id, it)| Item::of_request(tx_id, it));
    let (mut rows, _) = rows(&mut viewer, items.collect()).await?;
    assess(&viewer, &mut rows, Purpose::Callback, &[]).await?;
    Ok(rows.into_iter().map(|it| it.payment).collect())
}

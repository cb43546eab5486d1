//! Has the engine sign requests and answers, and then waits until the replicated log shows them.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use quorate_engine::{Accepted, Caller, Engine, OperatorAct, Reject};
use quorate_invoice::warning::item_error;
use quorate_invoice::{Finding, Origin, Status};
use quorate_node_common::monitoring::notify::{Kind, Notice};
use quorate_node_common::monitoring::traces::{Act, Arrived};
use quorate_node_common::shared::status::{ApiError, invalid, unavailable};
use quorate_node_payments::payments::assess::{Purpose, Row, assess};
use quorate_node_payments::payments::facts::{Facts, Viewer, answer_of};
use quorate_node_payments::payments::item::{Item, refused_by_log};
use quorate_node_payments::payments::review::rows;
use quorate_node_payments::people::challenges::Approved;
use quorate_protocol::message::Message;
use quorate_protocol::request::RequestError;
use quorate_protocol::statement::{RequestBody, check_memo};
use quorate_protocol::wire::{
    AnswerRequestsRequest, AnswerRequestsResponse, AnswerResult, BallotState,
    CreateChallengeRequest, ItemError, RequestAct, RequestName, ShownWarnings,
};
use quorate_protocol::{Choice, TxId, compose, reasons};
use quorate_tls::PeerInfo;
use tokio::time::Instant;

use super::check_count;
use super::stops::{KEPT, add_outcomes, unpublished};
use crate::service::queue::queued_ms;
use crate::service::sessions::SignedIn;
use crate::service::{Api, deadline, name_of, tx_id};

/// One call of a client.
pub(in crate::service) struct Call<'a> {
    pub(super) api: &'a Api,
    pub(super) client: Option<PeerInfo>,
    is_session: bool,
    arrived: Arrived,
    /// When the call began to wait, on the node's wall clock.
    asked_ms: u64,
    /// The number of the passkey whose assertion was verified, and what it has approved by id.
    signed: Option<(u64, BTreeMap<String, Approved>)>,
    pub(super) until: Instant,
    /// The ids of the stops that an approval overrules, by the id of the request.
    pub(super) overruled: BTreeMap<String, Vec<u64>>,
    /// How many declines of other values the caller's review has shown, by the id of the request.
    seen_declines: BTreeMap<TxId, usize>,
    /// Whether an approval leaves a request that this trustee has declined as it is.
    pub(super) keeps_declines: bool,
}

pub(super) fn check_distinct<'a>(
    field: &'static str,
    mut ids: impl Iterator<Item = &'a TxId>,
) -> Result<(), ApiError> {
    let mut seen = BTreeSet::new();
    let twice = ids.find(|tx_id| !seen.insert(*tx_id));
    twice.map_or(Ok(()), |tx_id| {
        Err(invalid(field, format!("{tx_id} is named twice")))
    })
}

/// Reads a list of requests, each with another id.
pub(super) fn read_names(all: &[RequestName]) -> Result<Vec<(TxId, Vec<u8>)>, ApiError> {
    check_count("requests", all.len())?;
    let names = all.iter().map(|name| match name.digest.len() {
        32 => Ok((tx_id(&name.tx_id)?, name.digest.clone())),
        _ => Err(invalid(
            "digest",
            "must be the 32 bytes that identify the request",
        )),
    });
    let names = names.collect::<Result<Vec<_>, _>>()?;
    check_distinct("requests", names.iter().map(|(tx_id, _)| tx_id))?;
    Ok(names)
}

/// The requests as a challenge names them. One that is not open gets the expiry 0, which fits no request.
pub(in crate::service) async fn challenged(
    api: &Api,
    wanted: &CreateChallengeRequest,
) -> Result<Vec<Approved>, ApiError> {
    let (names, viewer) = (
        read_names(&wanted.requests)?,
        Viewer::new(&api.services.assessor)?,
    );
    let found = viewer.look_up(&names, |engine, (tx_id, digest)| {
        let request = engine.state().requested(tx_id)?.of_digest(digest)?;
        Some((request.expires_ms, engine.stop_ids(tx_id, request)))
    });
    let overruled = BTreeSet::from_iter(wanted.overruled.iter().map(String::as_str));
    let each = names.iter().zip(found.await?).zip(&wanted.requests);
    let each = each.map(|(((tx_id, digest), found), name)| {
        let (expires_ms, stop_ids) = found.unwrap_or_default();
        let overrules = overruled.contains(tx_id.as_str());
        Approved {
            shown: name.shown.clone().map(|shown| shown.reasons),
            tx_id: tx_id.to_string(),
            digest: hex::encode(digest),
            expires_ms,
            overrules,
            stop_ids: if overrules { stop_ids } else { Vec::new() },
        }
    });
    Ok(each.collect())
}

/// Why each of these requests must not be approved now. `shown` is what the caller has seen of each.
async fn refusals(
    viewer: &mut Viewer<'_>,
    items: Vec<Item>,
    shown: &[Option<&ShownWarnings>],
) -> Result<Vec<Option<ItemError>>, ApiError> {
    let veto = |engine: &Engine, item: &Item| {
        let request = engine
            .state()
            .requested(&item.tx_id)?
            .of_value(&item.value)?;
        engine.stop_ids(&item.tx_id, request).pop()
    };
    let before = viewer.look_up(&items, veto).await?;
    let (mut rows, purpose) = match shown.iter().any(Option::is_some) {
        true => (rows(viewer, items.clone()).await?.0, Purpose::Confirmation),
        false => (
            items
                .iter()
                .map(|it| Row::new(viewer, it.clone()))
                .collect(),
            Purpose::Approval,
        ),
    };
    assess(viewer, &mut rows, purpose, &[]).await?;
    // The chain can take many seconds, and this approval must not undo a later answer.
    let vetoes = before.into_iter().zip(viewer.look_up(&items, veto).await?);
    let why = "a colleague has declined or withdrawn meanwhile, so review it again";
    let all = rows
        .iter()
        .zip(shown)
        .zip(vetoes)
        .map(|((row, shown), (before, after))| {
            row.stop(Origin::Approval).or_else(|| {
                let outdated = row.outdated(&(*shown)?.reasons);
                outdated.or_else(|| {
                    (after > before).then(|| item_error("digest", reasons::REVIEW_OUTDATED, why))
                })
            })
        });
    Ok(all.collect())
}

/// A statement that the log has recorded, or would now refuse, has nothing more to wait for.
pub(super) fn is_settled(engine: &Engine, said: &RequestBody) -> bool {
    engine.state().takes_request(engine.node_id(), said) != Ok(true)
}

/// The error of an act that comes after a request has reached this status.
pub(super) fn too_late(tx_id: &TxId, status: &str) -> ItemError {
    let message = compose!(
        Message::subject(tx_id),
        " is already ",
        Message::status(status)
    );
    item_error("tx_id", reasons::TOO_LATE, message)
}

pub(super) fn repeat() -> ApiError {
    unavailable(
        reasons::NOT_RECORDED,
        "the replicated log has not recorded everything in time, but may still do so. \
              Repeating the call is safe, and helps only once this node's writes reach the log. \
              The node's /ready says what keeps them from it",
    )
}

impl<'a> Call<'a> {
    pub(in crate::service) fn new<T>(api: &'a Api, request: &tonic::Request<T>) -> Self {
        let queued_ms = queued_ms(request.metadata().as_ref());
        Self {
            api,
            asked_ms: api.node.clock.wall_ms().saturating_sub(queued_ms),
            client: request.extensions().get::<PeerInfo>().cloned(),
            is_session: request.extensions().get::<SignedIn>().is_some(),
            arrived: Arrived::now(request.metadata()),
            signed: None,
            until: Instant::now() + deadline(request.metadata()),
            keeps_declines: false,
            overruled: BTreeMap::new(),
            seen_declines: BTreeMap::new(),
        }
    }

    fn signed(&self, tx_id: &TxId) -> Option<&Approved> {
        self.signed.as_ref()?.1.get(tx_id.as_str())
    }

    /// Approves the requests in the challenge of a verified assertion, and no others.
    pub(in crate::service) async fn approve_signed(
        mut self,
        passkey: u64,
        all: Vec<Approved>,
    ) -> Result<Vec<AnswerResult>, ApiError> {
        let name = |it: &Approved| RequestName {
            tx_id: it.tx_id.clone(),
            digest: hex::decode(&it.digest).unwrap_or_default(),
            shown: it.shown.clone().map(|reasons| ShownWarnings { reasons }),
        };
        let request = AnswerRequestsRequest {
            act: RequestAct::Approve.into(),
            requests: all.iter().map(name).collect(),
            reason: String::new(),
        };
        for approved in &all {
            self.overruled
                .insert(approved.tx_id.clone(), approved.stop_ids.clone());
        }
        self.signed = Some((
            passkey,
            all.into_iter().map(|it| (it.tx_id.clone(), it)).collect(),
        ));
        Ok(self.answer(request).await?.results)
    }

    /// Passes statements to the engine, and returns its verdict on each.
    pub(super) async fn say(
        &self,
        all: Vec<RequestBody>,
    ) -> Result<Vec<Result<Accepted, Reject>>, ApiError> {
        let api = self.api;
        if all
            .iter()
            .any(|said| matches!(said.act, RequestAct::Request | RequestAct::Approve))
        {
            api.not_now().map_or(Ok(()), Err)?;
        }
        let caller = Caller {
            name: name_of(self.client.as_ref()),
            serial: self
                .client
                .as_ref()
                .map(|it| it.serial.as_bytes().to_vec())
                .unwrap_or_default(),
            keeps_decline: self.keeps_declines,
            overrules: Vec::new(),
            seen_declines: 0,
            passkey: self.signed.as_ref().map_or(0, |it| it.0),
            asked_ms: Some(self.asked_ms),
        };
        let traced = if api.calls.is_on() {
            all.clone()
        } else {
            Vec::new()
        };
        let mut acts = Vec::with_capacity(all.len());
        for said in all {
            if let Some(client) = &self.client {
                let (choice, now_ms) = (Choice::from(said.value.clone()), api.node.clock.wall_ms());
                api.storage.requests.note_act(
                    (client, self.is_session),
                    said.tx_id.clone(),
                    said.act,
                    &choice,
                    now_ms,
                );
            }
            let mut caller = caller.clone();
            caller.keeps_decline |= self.signed(&said.tx_id).is_some_and(|it| !it.overrules);
            caller.seen_declines = self.seen_declines.get(&said.tx_id).copied().unwrap_or(0);
            caller.overrules.extend(
                self.overruled
                    .get(said.tx_id.as_str())
                    .into_iter()
                    .flatten(),
            );
            acts.push(OperatorAct::Request(said, caller));
        }
        let verdicts = api.node.mailbox.operate(&api.node.next_request, acts);
        let verdicts = tokio::time::timeout_at(self.until, verdicts)
            .await
            .map_err(|_| repeat())??;
        for (said, verdict) in traced.iter().zip(&verdicts) {
            if let Some(act) = Act::of(said, verdict.as_ref().err()) {
                api.calls.on_request(self.arrived, &act);
            }
        }
        Ok(verdicts)
    }

    pub(super) async fn wait<T: Send + Sync + 'static>(
        &self,
        items: Vec<T>,
        is_done: fn(&Engine, &T) -> bool,
    ) -> Result<(), ApiError> {
        quorate_tasks::turn::end();
        let items = Arc::new(items);
        let look = move |engine: &Engine| {
            let mut latest_first = items.iter().rev();
            latest_first.all(|it| is_done(engine, it)).then_some(())
        };
        let done = self
            .api
            .node
            .mailbox
            .until(&self.api.node.engine_status, look);
        Ok(tokio::time::timeout_at(self.until, done)
            .await
            .map_err(|_| repeat())??)
    }

    pub(super) async fn answer(
        mut self,
        request: AnswerRequestsRequest,
    ) -> Result<AnswerRequestsResponse, ApiError> {
        let names = read_names(&request.requests)?;
        for ((tx_id, _), name) in names.iter().zip(&request.requests) {
            let shown = name.shown.iter().flat_map(|shown| &shown.reasons);
            let declines = shown.filter(|reason| **reason == Finding::OtherValueDeclined);
            self.seen_declines.insert(tx_id.clone(), declines.count());
        }
        let (act, own) = (request.act(), &self.api.node.node_id);
        if !matches!(
            act,
            RequestAct::Approve | RequestAct::Decline | RequestAct::Withdraw
        ) {
            return Err(invalid("act", "must be APPROVE, DECLINE or WITHDRAW"));
        }
        check_memo(&request.reason).map_err(|why| invalid("reason", why))?;
        if act != RequestAct::Approve {
            let people = &self.api.services.people;
            people.challenges.cancel(names.iter().map(|it| &it.0));
            people.codes.stop(names.iter().map(|it| &it.0));
        } else if self.is_session && self.signed.is_none() {
            return Err(ApiError::NotPossible {
                reason: reasons::PASSKEY_REQUIRED,
                why: "a person who has signed in with a passkey must use it for each approval"
                    .into(),
            });
        }
        let mut viewer = match act {
            RequestAct::Approve => Viewer::new(&self.api.services.assessor)?,
            _ => Viewer::lenient(&self.api.services.assessor).0,
        };
        // This approval must not complete that of a certificate which was revoked a moment ago.
        self.api.certificates.catch_up().await;
        let open = viewer.look_up(&names, |engine, (tx_id, digest)| {
            let request = engine.state().requested(tx_id)?.of_digest(digest)?;
            let ballot = request
                .tries
                .last()
                .and_then(|it| engine.state().ballot(it));
            let is_submitted = ballot.is_some_and(|it| it.state == BallotState::Submitted);
            let is_approved = engine.approves(tx_id, request) && !engine.is_answering(tx_id);
            Some((
                Item::of_request(tx_id, request),
                request.expires_ms,
                is_approved,
                is_submitted,
            ))
        });
        let open = open.await?;
        let is_stop = act != RequestAct::Approve;
        if is_stop {
            let unseen = names.iter().zip(&open).filter(|(_, open)| open.is_none());
            let unseen = unseen.map(|(name, _)| name.clone()).collect();
            self.stop_unseen(unseen, &request).await?;
        }
        let open = open.into_iter().enumerate().filter_map(|(at, it)| {
            let (item, expires_ms, is_approved, is_submitted) = it?;
            let has_effect = match act {
                RequestAct::Approve => !is_approved,
                // It would not stop the payment, but would erase who has approved it.
                _ => !is_submitted,
            };
            has_effect.then_some(((at, expires_ms), item))
        });
        let (open, items): (Vec<_>, Vec<_>) = open.unzip();
        let errors = match act {
            RequestAct::Approve => {
                let shown = Vec::from_iter(
                    open.iter()
                        .map(|(at, _)| request.requests[*at].shown.as_ref()),
                );
                refusals(&mut viewer, items.clone(), &shown).await?
            }
            _ => vec![None; items.len()],
        };
        let (mut places, mut all) = (Vec::new(), Vec::new());
        let mut outcomes = vec![AnswerResult::default(); names.len()];
        for (((at, expires_ms), item), error) in open.into_iter().zip(items).zip(errors) {
            let why = "it was requested anew after your passkey was asked, so review it again";
            let stale = self
                .signed(&item.tx_id)
                .filter(|it| it.expires_ms != expires_ms);
            outcomes[at].error = stale
                .map(|_| item_error("digest", reasons::STALE_CHALLENGE, why))
                .or(error);
            if outcomes[at].error.is_none() {
                let mut said = RequestBody::new(act, item.tx_id, item.value, expires_ms);
                if act == RequestAct::Decline {
                    said.memo.clone_from(&request.reason);
                }
                places.push(at);
                all.push(said);
            }
        }
        let mut ids = Vec::new();
        for (at, verdict) in places.into_iter().zip(self.say(all).await?) {
            match verdict {
                Ok(Accepted::Done) => ids.push(names[at].0.clone()),
                Err(Reject::Request(RequestError::Unknown(_))) => {}
                Err(Reject::Request(error)) => {
                    outcomes[at].error = Some(refused_by_log("tx_id", &error, viewer.account()))
                }
                Err(Reject::Policy { reason, why })
                    if !matches!(reason, reasons::PAUSED | reasons::POLICY_UNUSABLE) =>
                {
                    outcomes[at].error = Some(item_error("value", reason, why))
                }
                Ok(Accepted::Held(hold)) => outcomes[at].hold = Some(*hold),
                Err(reject) => return Err(reject.into()),
            }
        }
        match is_stop {
            true => self.await_stops(&names).await?,
            false => {
                self.wait(ids, |engine, tx_id| !engine.is_answering(tx_id))
                    .await?
            }
        }
        let after = viewer.look_up(&names, |engine, (tx_id, digest)| {
            let request = engine.state().requested(tx_id)?.of_digest(digest)?;
            Some(Facts::of_request(engine, tx_id, request))
        });
        let after = after.await?;
        viewer.catch_up().await?;
        let ids = Vec::from_iter(names.iter().map(|(tx_id, _)| tx_id.clone()));
        let mut results = Vec::with_capacity(names.len());
        for (((tx_id, digest), facts), outcome) in names.into_iter().zip(after).zip(outcomes) {
            let AnswerResult {
                mut error, hold, ..
            } = outcome;
            let held = hold
                .as_ref()
                .map_or_else(String::new, |hold| hold.message.clone());
            let facts = match facts {
                None => viewer.ended(&tx_id, &digest).await?,
                open => open,
            };
            let Some((facts, request)) = facts.and_then(|it| Some((it.clone(), it.request?)))
            else {
                let unknown = RequestError::Unknown(tx_id);
                let error = Some(refused_by_log("digest", &unknown, viewer.account()));
                results.push(AnswerResult {
                    payment: None,
                    held,
                    hold,
                    error,
                    outcome: None,
                });
                continue;
            };
            let is_shown = is_stop || answer_of(&request, own) == act || !held.is_empty();
            let is_late = act != RequestAct::Approve && facts.is_decided();
            let was_in_time = match act {
                RequestAct::Approve => is_shown && (!request.closed || facts.is_decided()),
                _ => !request.closed && !is_late,
            };
            if error.is_none() && !is_shown && !request.closed && !is_late {
                return Err(repeat());
            }
            let payment = viewer.payment(&tx_id, facts);
            // The engine refuses with the text of its ruling, and only the ruling has the facts.
            if let (Some(error), Some(ruling)) = (&mut error, &payment.policy)
                && error.message == ruling.message
            {
                error.mentions.clone_from(&ruling.mentions);
            }
            let caller = name_of(self.client.as_ref());
            if !held.is_empty() && payment.approved_by_people.contains(&caller) {
                let text = match (payment.needed_people, payment.awaited_people.join(", ")) {
                    (0, _) => format!("Approved by {caller}. The policy's delay has begun."),
                    (more, names) if names.is_empty() => {
                        format!("Approved by {caller}. It needs {more} more.")
                    }
                    (more, names) => format!(
                        "Approved by {caller}. It needs {more} more of these people: {names}."
                    ),
                };
                self.api
                    .services
                    .oversight
                    .notices
                    .add(|| Notice::new(Kind::Held, request, text));
            }
            if error.is_none() && !was_in_time {
                let advice = match Status::of(&payment) {
                    Status::Submitted => {
                        ". If it must not be paid, ask your operator at once to give it up"
                    }
                    Status::Cancelled | Status::Expired if is_stop => KEPT,
                    _ => "",
                };
                let mut late = too_late(&tx_id, &payment.status);
                late.message += &format!(", so this answer changes nothing{advice}");
                error = Some(late);
            }
            if is_stop {
                error = error.or_else(|| unpublished(&payment));
            }
            results.push(AnswerResult {
                payment: Some(payment),
                held,
                hold,
                error,
                outcome: None,
            });
        }
        if is_stop {
            add_outcomes(&mut viewer, &ids, &mut results).await?;
        }
        Ok(AnswerRequestsResponse { results })
    }
}

//! Records requests and the trustees' answers to them. `tries` takes a request from its t approvals
//! to its end.

use std::collections::BTreeMap;
use std::sync::Arc;

use super::attachments::attached_len;
use super::ballots::Alarms;
use super::cancellations::Cancelled;
use super::step::{Effect, OpContext, malformed};
use super::upgrade::{WITH_ATTACHMENTS, WITH_REQUESTS};
use super::{LogState, Refusal};
use crate::ids::{NodeId, TxId};
use crate::request::{
    Answer, MAX_COMPETING, MAX_LIFETIME_MS, MAX_OPEN_REQUESTS, Request, RequestError, Requested,
};
use crate::rules::Rules;
use crate::statement::{RequestBody, open, request_digest};
use crate::wire::board_event::Event;
use crate::wire::{self, RequestAct, RequestChange, RequestChanged, RequestState, SignedStatement};

/// How far the log's time may lag behind the clock of a node that makes a request.
const LAG_MS: u64 = 3_600_000;

/// All open requests. A request that has ended leaves the state, and only its last event remains.
#[derive(Clone, Debug, Default, PartialEq)]
pub(super) struct Requests {
    /// They are shared, so that a reader can keep them while the state changes.
    pub(super) by_id: BTreeMap<TxId, Arc<Requested>>,
    /// When a request expires, or its next try may start.
    pub(super) alarms: Alarms,
    /// How many each member has made.
    pub(super) counts: BTreeMap<NodeId, usize>,
    /// How many bytes are attached to those of each member.
    pub(super) attached: BTreeMap<NodeId, usize>,
    /// Those that each member has cancelled.
    pub(super) cancelled: BTreeMap<NodeId, Cancelled>,
}

impl Requests {
    /// Removes the answers of a member whose keys are no longer valid.
    pub(super) fn forget(&mut self, node_id: &NodeId) {
        for requested in self.by_id.values_mut().map(Arc::make_mut) {
            requested.counters.remove(node_id);
            for request in &mut requested.all {
                request.answers.remove(node_id);
            }
        }
    }
}

impl LogState {
    /// The open requests for a transaction id.
    pub fn requested(&self, tx_id: &TxId) -> Option<&Arc<Requested>> {
        self.requests.by_id.get(tx_id)
    }

    /// All open requests, by transaction id.
    pub fn requests(&self) -> impl Iterator<Item = (&TxId, &Arc<Requested>)> {
        self.requests.by_id.iter()
    }

    /// How many of a member's requests are open, or are cancelled and have not expired.
    pub fn requests_of(&self, node_id: &NodeId) -> usize {
        self.requests.counts.get(node_id).copied().unwrap_or(0) + self.cancelled_by(node_id)
    }

    /// The members whose approvals of a request count, in ascending order.
    pub fn approvers<'a>(&'a self, request: &'a Request) -> impl Iterator<Item = &'a NodeId> {
        let answers = request.answers.iter();
        let approvals = answers.filter(|(_, answer)| answer.act == RequestAct::Approve);
        approvals.map(|(by, _)| by).filter(|by| !self.is_banned(by))
    }

    /// Whether a member's statement would change the state. A repeated one would not.
    ///
    /// # Errors
    /// [`RequestError`] if the statement is refused.
    pub fn takes_request(&self, by: &NodeId, said: &RequestBody) -> Result<bool, RequestError> {
        if self.protocol < WITH_REQUESTS {
            return Err(RequestError::NotUpgraded);
        }
        // Older nodes skip the whole message, whatever its statement says.
        if said.attachment.is_some() && self.protocol < WITH_ATTACHMENTS {
            return Err(RequestError::NoBatches);
        }
        let requested = self.requested(&said.tx_id);
        let known = requested.and_then(|requested| requested.of_value(&said.value));
        // A banned member can still take its approval back, because that approval would count again
        // after an unban.
        let takes_back = matches!(said.act, RequestAct::Decline | RequestAct::Withdraw)
            && known.is_some_and(|known| known.answer_of(by) == RequestAct::Approve);
        if self.is_banned(by) && !takes_back {
            return Err(RequestError::Banned(by.clone()));
        }
        match (said.act, requested.zip(known)) {
            (RequestAct::Request, Some(_)) => Ok(false),
            (RequestAct::Request, None) => self.may_request(by, said).map(|()| true),
            (RequestAct::Cancel, Some((_, known))) if known.expires_ms == said.expires_ms => {
                self.takes_cancellation(by, &said.tx_id, known)
            }
            // The expiry keeps an answer from being replayed for a later request of the same value.
            // The counter keeps an approval from being replayed after its withdrawal.
            (_, Some((requested, known))) if known.expires_ms == said.expires_ms => {
                Ok(said.counter > requested.counter_of(by))
            }
            _ => Err(RequestError::Unknown(said.tx_id.clone())),
        }
    }

    fn may_request(&self, by: &NodeId, said: &RequestBody) -> Result<(), RequestError> {
        let tx_id = &said.tx_id;
        let settlement = self.rules.settlement();
        settlement.check(&said.value)?;
        self.check_attachment(by, said)?;
        // A later try may have to add the first payment marker to the value, so that the chain pays
        // only one of the tries.
        if settlement.retried(tx_id, &said.value).is_none() {
            return Err(RequestError::TooLarge);
        }
        if said.expires_ms <= self.time_ms {
            return Err(RequestError::Expiry);
        }
        if self.is_given_up_for_good(tx_id) {
            return Err(RequestError::GivenUp(tx_id.clone()));
        }
        // The id may already be paid, and a new request must not pay it again.
        if self.is_used(tx_id) {
            return Err(RequestError::IdUsed(tx_id.clone()));
        }
        let digest = request_digest(self.rules.cluster_id(), tx_id, &said.value);
        // Anybody can write a cancelled request and its approvals again, which would get it paid.
        if self.is_cancelled(digest, said.expires_ms) {
            return Err(RequestError::Cancelled(tx_id.clone()));
        }
        let others = self
            .requested(tx_id)
            .into_iter()
            .flat_map(|requested| &requested.all);
        let competing = others.filter(|request| request.by == *by).count();
        match competing < MAX_COMPETING && self.requests_of(by) < MAX_OPEN_REQUESTS {
            true => Ok(()),
            false => Err(RequestError::TooMany),
        }
    }

    pub(super) fn record_request(
        &mut self,
        signed: &SignedStatement,
        attachment: Option<Arc<wire::Attachment>>,
        step: &mut OpContext<'_>,
    ) -> Result<Effect, Refusal> {
        let opened = open::<RequestBody>(signed, &self.rules, step.verifier)?;
        let by = opened.node_id;
        let mut said = opened.body;
        if attachment.is_some() && said.act != RequestAct::Request {
            return malformed("an answer cannot have an attachment");
        }
        said.attachment = attachment;
        if !self.takes_request(&by, &said)? {
            return Ok(Effect::None);
        }
        let digest = request_digest(self.rules.cluster_id(), &said.tx_id, &said.value);
        let tx_id = said.tx_id.clone();
        let change = match said.act {
            RequestAct::Request | RequestAct::Unspecified => {
                self.open_request(&by, digest, said, step.now_ms)?;
                RequestChange::Requested
            }
            RequestAct::Approve => {
                // A trustee has at most one approval in force for a transaction id.
                let other = self
                    .requested(&tx_id)
                    .and_then(|requested| requested.approved_by(&by));
                if let Some(other) = other.map(|request| request.digest)
                    && other != digest
                {
                    let withdrawal = RequestBody {
                        act: RequestAct::Withdraw,
                        ..said.clone()
                    };
                    self.answer(&by, other, withdrawal);
                    self.tell(&tx_id, other, RequestChange::Withdrawn, Some(&by), step);
                }
                self.answer(&by, digest, said);
                RequestChange::Approved
            }
            RequestAct::Decline => {
                self.answer(&by, digest, said);
                RequestChange::Declined
            }
            RequestAct::Withdraw => {
                self.answer(&by, digest, said);
                RequestChange::Withdrawn
            }
            RequestAct::Cancel => {
                self.cancel(by, digest, &said, step);
                return Ok(Effect::Changed);
            }
        };
        self.tell(&tx_id, digest, change, Some(&by), step);
        Ok(Effect::Changed)
    }

    fn open_request(
        &mut self,
        by: &NodeId,
        digest: [u8; 32],
        said: RequestBody,
        now_ms: u64,
    ) -> Result<(), RequestError> {
        if said.expires_ms > now_ms.saturating_add(MAX_LIFETIME_MS + LAG_MS) {
            return Err(RequestError::Expiry);
        }
        self.forget_expired_cancellations();
        *self.requests.counts.entry(by.clone()).or_default() += 1;
        let request = Request {
            digest,
            value: said.value,
            attachment: said.attachment,
            memo: said.memo,
            by: by.clone(),
            opened_ms: now_ms,
            expires_ms: said.expires_ms,
            answers: Default::default(),
            needs_fresh_id: false,
            tries: Vec::new(),
            lapses: 0,
            retry_ms: 0,
            is_cancelled: false,
            was_declined_at_change: false,
        };
        *self.requests.attached.entry(by.clone()).or_default() += attached_len(&request);
        let requested = Arc::make_mut(self.requests.by_id.entry(said.tx_id).or_default());
        requested.all.reserve_exact(1);
        requested.all.push(request);
        Ok(())
    }

    fn answer(&mut self, by: &NodeId, digest: [u8; 32], said: RequestBody) {
        let Some(requested) = self.requests.by_id.get_mut(&said.tx_id).map(Arc::make_mut) else {
            return;
        };
        requested.counters.insert(by.clone(), said.counter);
        let Some(request) = requested
            .all
            .iter_mut()
            .find(|request| request.digest == digest)
        else {
            return;
        };
        let approves = said.act == RequestAct::Approve;
        let had_approved = request
            .answers
            .get(by)
            .is_some_and(|answer| answer.has_approved);
        if approves && !had_approved {
            request.lapses = 0;
            request.retry_ms = 0;
        }
        request.needs_fresh_id |= approves && said.voted_otherwise;
        let answer = Answer {
            act: said.act,
            reason: said.memo,
            has_approved: approves || had_approved,
        };
        request.answers.insert(by.clone(), answer);
    }

    /// Emits the event of a change, with the request as it is now.
    pub(super) fn tell(
        &self,
        tx_id: &TxId,
        digest: [u8; 32],
        change: RequestChange,
        by: Option<&NodeId>,
        step: &mut OpContext<'_>,
    ) {
        let request = self
            .requested(tx_id)
            .and_then(|requested| requested.of_digest(&digest));
        let changed = RequestChanged {
            change: change.into(),
            node_id: by.map(NodeId::to_string).unwrap_or_default(),
            request: request.map(|request| self.request_view(tx_id, request)),
        };
        step.event(Some(tx_id), Event::RequestChanged(changed));
    }

    /// The state of an open request.
    pub fn request_state(&self, requested: &Requested, request: &Request) -> RequestState {
        let answers = request.answers.iter().filter(|(by, _)| !self.is_banned(by));
        let declines = answers
            .filter(|(_, answer)| answer.act == RequestAct::Decline)
            .count();
        match &requested.release {
            Some(release) if release.digest == request.digest => RequestState::Released,
            _ if declines >= self.rules.starters() => RequestState::Declined,
            _ => RequestState::Open,
        }
    }

    /// Notes which requests are DECLINED, before new members or a new threshold erase that.
    pub(super) fn mark_declined_requests(&mut self, next: &Rules) {
        let now = &self.rules;
        let changes_quorums = next.threshold() != now.threshold()
            || now.members_not_in(next).next().is_some()
            || next.members_not_in(now).next().is_some();
        let starters = now.starters();
        for requested in self.requests.by_id.values_mut().map(Arc::make_mut) {
            for request in &mut requested.all {
                // The decline of a banned trustee counts here, because it can only ask for a person.
                let answers = request.answers.values();
                let declines = answers.filter(|answer| answer.act == RequestAct::Decline);
                request.was_declined_at_change = changes_quorums && declines.count() >= starters;
            }
        }
    }

    /// The views of all open requests for a transaction id.
    pub fn open_requests(&self, tx_id: &TxId) -> Vec<wire::Request> {
        let open = self
            .requested(tx_id)
            .into_iter()
            .flat_map(|requested| &requested.all);
        open.map(|request| self.request_view(tx_id, request))
            .collect()
    }

    /// The view of an open request for clients.
    pub fn request_view(&self, tx_id: &TxId, request: &Request) -> wire::Request {
        let answers = request.answers.iter();
        let declines = answers.filter(|(_, answer)| answer.act == RequestAct::Decline);
        let state = self
            .requested(tx_id)
            .map(|requested| self.request_state(requested, request));
        wire::Request {
            tx_id: tx_id.to_string(),
            digest: request.digest.to_vec(),
            value: Some((&request.value).into()),
            memo: request.memo.clone(),
            requested_by: request.by.to_string(),
            opened_ms: request.opened_ms,
            expires_ms: request.expires_ms,
            state: state.unwrap_or_default().into(),
            closed: false,
            approved_by: self.approvers(request).map(NodeId::to_string).collect(),
            declines: declines
                .map(|(by, answer)| wire::Decline {
                    node_id: by.to_string(),
                    reason: answer.reason.clone(),
                })
                .collect(),
            threshold: self.rules.threshold() as u32,
            tries: request.tries.iter().map(TxId::to_string).collect(),
            retry_ms: request.retry_ms,
        }
    }
}

//! Gathers all that this node knows about transaction ids, and has the protocol give their outcomes.

use quorate_engine::Engine;
use quorate_node_common::monitoring::payments::waits::Waits;
use quorate_node_common::shared::status::ApiError;
use quorate_protocol::TxId;
use quorate_protocol::ballot::{is_final, state_name};
use quorate_protocol::prospect::{IdState, judge_refund};
use quorate_protocol::wire::{Ballot, BallotState, FailureEvidence, PaymentOutcome, ProspectKind};

use super::facts::{Facts, Viewer};
use super::refund;
use super::view::ballot_of;

/// Whether the node is still reading the log after its start. What it has read may be days old, so an
/// id may since have been requested again, and paid.
pub fn is_catching_up(engine: &Engine) -> bool {
    !engine.is_live() && !engine.is_stopped()
}

/// The kind of an outcome's prospect.
pub fn kind_of(outcome: &PaymentOutcome) -> ProspectKind {
    let prospect = outcome.prospect.as_ref();
    prospect.map_or(ProspectKind::Unknown, |prospect| prospect.kind())
}

/// What the state has under a payment's id. It lacks the requests that have ended.
pub struct InState {
    id: IdState,
    /// The request that has t approvals and no open ballot. Only its facts say what it waits for.
    waiting: Option<Facts>,
    is_catching_up: bool,
}

impl InState {
    /// `tx_id` may also be the id of a later try. `waits` says why a submitted payment is not final.
    pub fn of(engine: &Engine, tx_id: &TxId, waits: Option<&Waits>) -> Self {
        let tx_id = tx_id.user_id();
        let state = engine.state();
        let tries = state.ballots_of(&tx_id);
        let views = tries.iter().filter_map(|id| ballot_of(engine, id, waits));
        let mut id = IdState::of(state, &tx_id, views.collect());
        id.out_of_touch_ms = engine.out_of_touch_ms();
        id.stop_unpublished = engine.owes_give_up_for_good(&tx_id);
        let ballots = || tries.iter().filter_map(|id| state.ballot(id));
        // After the nonce, give-ups reach the log only when they are t.
        for ballot in ballots().filter(|ballot| ballot.state == BallotState::Submitted) {
            let acts = engine.give_up_acts(ballot);
            id.giving_up = acts.iter().map(|(by, _)| by.to_string()).collect();
            id.stop_unpublished |= engine.owes_give_up(ballot);
        }
        let is_voted_on = ballots().any(|ballot| !is_final(ballot.state));
        let mut waiting = None;
        for request in state.requested(&tx_id).iter().flat_map(|open| &open.all) {
            id.stop_unpublished |= engine.has_unpublished_stop(&tx_id, request);
            if !is_voted_on && state.approvers(request).count() >= state.rules().threshold() {
                waiting = Some(Facts::of_request(engine, &tx_id, request));
            }
        }
        Self {
            id,
            waiting,
            is_catching_up: is_catching_up(engine),
        }
    }

    /// The view of one of the id's ballots.
    pub fn ballot(&self, ballot_id: &TxId) -> Option<&Ballot> {
        let mut ballots = self.id.ballots.iter();
        ballots.find(|ballot| ballot.tx_id == ballot_id.as_str())
    }

    /// Whether the node cannot say yet if the id is requested or paid, because it is still starting.
    pub fn is_too_early(&self) -> bool {
        let is_settled = |ballot: &Ballot| {
            ballot.failure() == FailureEvidence::Unspecified || !ballot.promised_by.is_empty()
        };
        self.is_catching_up
            && self.id.requests.is_empty()
            && !self.id.ballots.iter().any(is_settled)
    }

    /// The outcome without regard to repetitions and other accounts. The viewer must have caught up
    /// since the engine was asked.
    pub(super) fn own_outcome(&mut self, viewer: &Viewer<'_>) -> PaymentOutcome {
        let is_too_early = self.is_too_early();
        let tx_id = self.id.tx_id.clone();
        self.id.requests.extend(viewer.closed(&tx_id));
        let mut outcome = self.id.outcome();
        if is_too_early && outcome.status != state_name(BallotState::Confirmed) {
            outcome.ended = false;
            outcome.set_failure(FailureEvidence::Unspecified);
        }
        if let Some(prospect) = &mut outcome.prospect
            && prospect.waits_for.is_empty()
        {
            if let Some(facts) = self.waiting.take() {
                prospect.waits_for = viewer.payment(&tx_id, facts).waits_for;
            } else if let Some(last) = self.id.ballots.last()
                && !is_final(last.state())
            {
                prospect.waits_for.clone_from(&last.reason);
            }
        }
        // The chain has undone a final block, and with it perhaps the result that the log shows.
        let rests_on_chain = kind_of(&outcome) == ProspectKind::Paid
            || outcome.failure() == FailureEvidence::Observed;
        if rests_on_chain
            && let Some(doubt) = viewer.node.reports.doubt()
            && let Some(prospect) = &mut outcome.prospect
        {
            prospect.set_kind(ProspectKind::Unknown);
            prospect.summary = format!("The chain may have undone the result of {tx_id}.");
            doubt.clone_into(&mut prospect.advice);
            judge_refund(&mut outcome);
        }
        outcome
    }

    /// What has become of the id, and what will. Its status is empty if the id has neither a request
    /// nor a ballot. The viewer must have caught up since the engine was asked.
    pub async fn outcome(mut self, viewer: &mut Viewer<'_>) -> Result<PaymentOutcome, ApiError> {
        let mut outcome = self.own_outcome(viewer);
        if kind_of(&outcome) == ProspectKind::Never {
            refund::check(viewer, &self.id, &mut outcome).await?;
        }
        Ok(outcome)
    }

    /// The state of the id. After [`Self::own_outcome`], it has the ended requests too.
    pub(super) fn id(&self) -> &IdState {
        &self.id
    }
}

/// Whether an outcome is that of an id with a request or a ballot.
pub fn is_known(outcome: &PaymentOutcome) -> bool {
    !outcome.status.is_empty()
}

impl Viewer<'_> {
    /// What has become of each of these ids, in the same order.
    pub async fn outcomes(&mut self, ids: &[TxId]) -> Result<Vec<PaymentOutcome>, ApiError> {
        let waits = std::sync::Arc::new(self.node.reports.waits());
        let asked = Vec::from_iter(ids.iter().map(|id| (id.clone(), waits.clone())));
        let found = self.look_up(&asked, |engine, (tx_id, waits)| {
            InState::of(engine, tx_id, Option::as_ref(waits))
        });
        let found = found.await?;
        self.catch_up().await?;
        let mut outcomes = Vec::with_capacity(found.len());
        for in_state in found {
            outcomes.push(in_state.outcome(self).await?);
        }
        Ok(outcomes)
    }

    /// What has become of one id.
    pub async fn outcome(&mut self, tx_id: &TxId) -> Result<PaymentOutcome, ApiError> {
        let mut outcomes = self.outcomes(std::slice::from_ref(tx_id)).await?;
        Ok(outcomes.pop().unwrap_or_default())
    }
}

//! Gathers the requests and the ballots of transaction ids, and has the protocol resolve them.

use quorate_engine::Engine;
use quorate_node_common::shared::status::ApiError;
use quorate_protocol::TxId;
use quorate_protocol::ballot::state_name;
use quorate_protocol::outcome::resolve;
use quorate_protocol::wire::{Ballot, BallotState, FailureEvidence, PaymentOutcome, Request};

use super::facts::Viewer;

/// Whether the node is still reading the log after its start. What it has read may be days old, so an
/// id may since have been requested again, and paid.
pub fn is_catching_up(engine: &Engine) -> bool {
    !engine.is_live() && !engine.is_stopped()
}

/// Whether an outcome says that its id has not been paid and will not be.
pub fn has_ended_unpaid(outcome: &PaymentOutcome) -> bool {
    outcome.ended && outcome.status != state_name(BallotState::Confirmed)
}

/// What the state has under a payment's id. It lacks the requests that have ended.
pub struct InState {
    tx_id: TxId,
    open: Vec<Request>,
    ballots: Vec<Ballot>,
    is_catching_up: bool,
}

impl InState {
    /// `tx_id` may also be the id of a later try.
    pub fn of(engine: &Engine, tx_id: &TxId) -> Self {
        let tx_id = tx_id.user_id();
        Self {
            open: engine.state().open_requests(&tx_id),
            ballots: engine.state().views_of(&tx_id),
            is_catching_up: is_catching_up(engine),
            tx_id,
        }
    }

    /// The viewer must have caught up since the engine was asked.
    pub fn outcome(mut self, viewer: &Viewer<'_>) -> Option<PaymentOutcome> {
        self.open.extend(viewer.closed(&self.tx_id));
        let cluster_id = viewer.rules.cluster_id();
        let mut outcome = resolve(cluster_id, &self.tx_id, &self.open, &self.ballots)?;
        if self.is_catching_up && has_ended_unpaid(&outcome) {
            outcome.ended = false;
            outcome.set_failure(FailureEvidence::Unspecified);
        }
        Some(outcome)
    }
}

impl Viewer<'_> {
    /// What has become of each of these ids. Those without a request or a ballot are left out.
    pub async fn outcomes(&mut self, ids: &[TxId]) -> Result<Vec<PaymentOutcome>, ApiError> {
        let found = self.look_up(ids, InState::of).await?;
        self.catch_up().await?;
        let outcomes = found.into_iter().filter_map(|found| found.outcome(self));
        Ok(outcomes.collect())
    }
}

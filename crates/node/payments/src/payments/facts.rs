//! Gathers what the replicated log says about one payment. The gathering runs between two events of
//! the engine, so it only copies, and a [`Viewer`] describes the payment afterwards.

mod viewer;

use std::collections::BTreeMap;
use std::sync::Arc;

use quorate_engine::{Engine, Funding, Holding, Staff};
use quorate_node_common::monitoring::payments::waits::Waits;
use quorate_node_common::shared::clock::wall_ms;
use quorate_protocol::ballot::is_final;
use quorate_protocol::outcome::stands_for;
use quorate_protocol::request::Request;
use quorate_protocol::wire::{
    self, BallotState, DueVote, FailureEvidence, PolicyRuling, RequestAct, RequestState,
};
use quorate_protocol::{NodeId, TxId, Value};

use super::view::ballot_of;
use crate::payments::outcome::Tries;

pub use viewer::{Viewer, answer_of};

/// A request, a ballot, or both.
#[derive(Clone, Debug, Default)]
pub struct Facts {
    /// The request, if there is one.
    pub request: Option<wire::Request>,
    /// The ballot, if there is one.
    pub ballot: Option<wire::Ballot>,
    /// What came with the request.
    pub attachment: Option<Arc<wire::Attachment>>,
    /// The evidence that no try under the id was paid.
    pub(crate) failure: FailureEvidence,
    /// Why this node holds its vote back.
    holding: Option<Holding>,
    /// The approvers of a released request that this node does not reach.
    unreachable: Vec<NodeId>,
    funding: Option<Funding>,
    due_vote: Option<DueVote>,
    /// What the policy says about an undecided request.
    ruling: Option<PolicyRuling>,
    /// Why this node signs nothing for it.
    shut: Option<String>,
    /// Whether this node has kept a give-up for it, and it has no nonce.
    is_given_up: bool,
    /// Whether its requester was removed, or has had its keys evicted.
    has_lost_its_requester: bool,
    /// How many other open requests have the same id.
    competing: usize,
    /// What this trustee's own people have said.
    staff: Staff,
    /// The trustees that have yet to answer.
    awaited: Vec<String>,
}

impl Facts {
    /// What the engine knows about an open request.
    pub fn of_request(engine: &Engine, tx_id: &TxId, request: &Request) -> Self {
        let state = engine.state();
        let owed = engine
            .owed_vote(tx_id)
            .filter(|owed| owed.release.digest == request.digest);
        let due = owed.filter(|owed| owed.holding.is_none() && !engine.signs_votes());
        let limit = owed.and_then(|_| engine.limit_ruling(wall_ms(), tx_id));
        let ruling = limit.or_else(|| {
            let action = engine
                .policy()
                .map(|_| state.action(tx_id, &request.value))?;
            engine.ruling(wall_ms(), tx_id, &request.value, &action)
        });
        let release = state.requested(tx_id).and_then(|it| it.release.as_ref());
        let release = release.filter(|it| it.digest == request.digest);
        let unreachable = state
            .approvers(request)
            .filter(|it| release.is_some() && !engine.reaches(it));
        let awaited = state.rules().members().map(|it| &it.node_id).filter(|it| {
            let has_answered = matches!(
                request.answer_of(it),
                RequestAct::Approve | RequestAct::Decline
            );
            !has_answered && !state.is_banned(it) && release.is_none()
        });
        let is_given_up = engine.give_up_refusal(tx_id).is_some();
        let shut = match state.is_used(tx_id) || is_given_up {
            true => engine.pause_refusal(),
            false => engine.bar_of(tx_id, &request.value),
        };
        Self {
            attachment: request.attachment.clone(),
            failure: FailureEvidence::Unspecified,
            unreachable: unreachable.cloned().collect(),
            funding: release.and_then(|it| engine.funding(&it.ballot)).cloned(),
            ruling: ruling.filter(|_| !state.is_used(tx_id)),
            shut: shut.map(|bar| bar.to_string()),
            is_given_up,
            has_lost_its_requester: engine.has_lost_its_requester(tx_id, request),
            request: Some(state.request_view(tx_id, request)),
            ballot: request
                .tries
                .last()
                .and_then(|it| ballot_of(engine, it, None)),
            holding: owed.and_then(|owed| owed.holding),
            due_vote: due.map(|owed| DueVote {
                tx_id: owed.release.ballot.to_string(),
                value: Some((&owed.release.value).into()),
            }),
            competing: state.requested(tx_id).map_or(0, |it| it.all.len() - 1),
            staff: engine.staff(wall_ms(), tx_id, request),
            awaited: awaited.map(NodeId::to_string).collect(),
        }
    }

    /// A ballot with its request, if that is still open. See [`Viewer::add_closed`].
    pub fn of_ballot(engine: &Engine, ballot: &TxId) -> Self {
        let tx_id = ballot.user_id();
        let mut open = engine
            .state()
            .requested(&tx_id)
            .into_iter()
            .flat_map(|it| &it.all);
        let request = open.find(|request| request.tries.contains(ballot));
        let facts = request.map(|request| Self::of_request(engine, &tx_id, request));
        let ballot = ballot_of(engine, ballot, None);
        let failed = ballot
            .as_ref()
            .filter(|it| it.failure() != FailureEvidence::Unspecified);
        let facts = Self {
            failure: failed
                .map(|_| Tries::of(engine.state(), &tx_id).failure())
                .unwrap_or_default(),
            ballot,
            ..facts.unwrap_or_default()
        };
        facts.attached(engine)
    }

    /// Adds what came with a request that has ended, which only its ballot still has.
    pub(crate) fn attached(mut self, engine: &Engine) -> Self {
        let id = self.ballot.as_ref().filter(|_| self.attachment.is_none());
        let ballot = id.and_then(|it| engine.state().observable(&TxId::new(&it.tx_id).ok()?));
        self.attachment = self.attachment.or_else(|| ballot?.attachment.clone());
        self
    }

    /// The facts of a request that has ended without a ballot.
    pub fn of_closed(request: wire::Request) -> Self {
        Self {
            request: Some(request),
            ..Self::default()
        }
    }

    /// Adds the ballot that stands for the request, out of all ballots of its id.
    pub(crate) fn choose_ballot(&mut self, ballots: &[wire::Ballot]) {
        let Some(request) = &self.request else { return };
        let own = ballots.iter().filter(|it| stands_for(it, request));
        // An earlier try can be paid after all, when the chain undoes its failure.
        self.ballot = own
            .max_by_key(|ballot| {
                (
                    ballot.state() == BallotState::Confirmed,
                    ballot.state() == BallotState::Submitted,
                )
            })
            .cloned();
    }

    /// A request is closed only once, but the chain can undo the result that closed it.
    fn correct_request(&mut self) {
        if let (Some(request), Some(ballot)) = (&mut self.request, &self.ballot)
            && let RequestState::Confirmed | RequestState::Failed = request.state()
        {
            request.set_state(match ballot.state() {
                BallotState::Confirmed => RequestState::Confirmed,
                state if is_final(state) => RequestState::Failed,
                _ => RequestState::Released,
            });
        }
    }

    /// Whether it has an open request.
    pub fn is_requested(&self) -> bool {
        self.request.as_ref().is_some_and(|it| !it.closed)
    }

    /// Whether it is paid, or can be paid whatever any trustee answers now.
    pub fn is_decided(&self) -> bool {
        let state = self.ballot.as_ref().map(wire::Ballot::state);
        matches!(state, Some(BallotState::Submitted | BallotState::Confirmed))
    }

    /// The requested value, or else the ballot's decided or leading value.
    pub fn value(&self) -> Option<Value> {
        let of_ballot = || {
            let ballot = self.ballot.as_ref()?;
            ballot
                .value
                .as_ref()
                .or(ballot.tally.first()?.value.as_ref())
        };
        let requested = self.request.as_ref().and_then(|it| it.value.as_ref());
        Value::try_from(requested.or_else(of_ballot)?).ok()
    }
}

/// What the state has under one transaction id.
pub struct UnderId {
    tx_id: TxId,
    open: Vec<Facts>,
    /// The ballots of its tries.
    pub ballots: Vec<wire::Ballot>,
    /// By the id of the ballot.
    attachments: BTreeMap<String, Arc<wire::Attachment>>,
    failure: FailureEvidence,
    /// A kept give-up outlasts the requests of its id, and holds the next one.
    is_given_up: bool,
}

impl UnderId {
    /// Reads an id's requests and ballots. `waits` says why a submitted payment is not final yet.
    pub fn of(engine: &Engine, tx_id: &TxId, waits: Option<&Waits>) -> Self {
        let (state, ids) = (engine.state(), engine.state().ballots_of(tx_id));
        let open = state.requested(tx_id).into_iter().flat_map(|it| &it.all);
        let attached =
            |it: &TxId| Some((it.to_string(), state.observable(it)?.attachment.clone()?));
        Self {
            tx_id: tx_id.clone(),
            open: Vec::from_iter(open.map(|it| Facts::of_request(engine, tx_id, it))),
            ballots: Vec::from_iter(ids.iter().filter_map(|it| ballot_of(engine, it, waits))),
            attachments: ids.iter().filter_map(attached).collect(),
            failure: Tries::of(state, tx_id).failure(),
            is_given_up: engine.give_up_refusal(tx_id).is_some(),
        }
    }

    /// The open requests, the ended ones, and then a ballot that has no request. The viewer must have
    /// caught up since the engine was asked.
    pub fn payments(&self, viewer: &Viewer<'_>) -> Vec<Facts> {
        let mut all = self.open.clone();
        for request in viewer.closed(&self.tx_id) {
            // It may have ended since the engine was asked.
            let mut open = self.open.iter().flat_map(|it| &it.request);
            if !open.any(|it| (&it.digest, it.opened_ms) == (&request.digest, request.opened_ms)) {
                all.push(Facts::of_closed(request));
            }
        }
        let mut requests = all.iter().flat_map(|it| &it.request);
        if let Some(first) = self.ballots.first()
            && !requests.any(|it| stands_for(first, it))
        {
            all.push(Facts {
                ballot: Some(first.clone()),
                ..Facts::default()
            });
        }
        for facts in &mut all {
            facts.choose_ballot(&self.ballots);
            facts.is_given_up = self.is_given_up;
            let kept = || self.attachments.get(&facts.ballot.as_ref()?.tx_id).cloned();
            (facts.attachment, facts.failure) =
                (facts.attachment.take().or_else(kept), self.failure);
        }
        all
    }
}

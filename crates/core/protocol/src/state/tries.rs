//! Releases a request that has t approvals, follows its tries, and closes it.
//!
//! The ballots of one transaction id form a row: the id itself, `request-try:2:ID`, and so on. The
//! next one is started only when all earlier ones can no longer pay. The ballots are remembered for
//! ever, so the row alone shows whether an id is used up, and a closed request needs no record.

use std::sync::Arc;

use super::attachments::attached_len;
use super::step::{Effect, OpContext, malformed, tx_id};
use super::upgrade::{WITH_ENDINGS, WITH_REQUESTS};
use super::votes::release_unstarted;
use super::{LogState, Refusal};
use crate::ballot::{Ballot, is_final};
use crate::choice::{Choice, Value};
use crate::fsm::Move;
use crate::ids::TxId;
use crate::request::{Release, Request, Requested};
use crate::wire::board_event::Event;
use crate::wire::{
    self, AdvanceRequestOp, BallotState, ChainOutcome, RequestChange, RequestChanged, RequestState,
};

/// The longest wait between two tries.
const LONGEST_WAIT_MS: u64 = 6 * 3_600_000;

/// What one ballot of the row means for the transaction id.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Fate {
    /// There is no such ballot.
    Unused,
    /// Votes can still change it.
    Open,
    /// It has ended without a nonce, but its abort proof is not in the log yet. If its id is given up,
    /// the promises are needed too.
    Aborting,
    /// It has ended, and the next ballot may take its place.
    Void,
    Submitted,
    Confirmed,
    Failed,
}

/// The first ballot of a row that is not void.
struct Frontier {
    ballot_id: TxId,
    fate: Fate,
}

/// An open request and the release of its transaction id, to be changed together.
pub(super) struct RequestMut<'a> {
    pub(super) request: &'a mut Request,
    release: &'a mut Option<Release>,
}

/// The next step with the requests for one transaction id. Requests are named by their digests.
enum Step {
    /// Row 19.
    Abort(TxId, &'static str),
    Release([u8; 32], TxId),
    Lapse([u8; 32]),
    Close([u8; 32], RequestState),
}

impl LogState {
    fn fate(&self, tx_id: &TxId) -> Fate {
        let Some(ballot) = self.ballot(tx_id) else {
            return match self.ballots.last_view(tx_id) {
                None => Fate::Unused,
                Some(view) if !view.continued_as.is_empty() => Fate::Void,
                Some(view) if view.state() == BallotState::Confirmed => Fate::Confirmed,
                Some(_) => Fate::Failed,
            };
        };
        let observed = ballot.observed.as_ref().map(|seen| seen.outcome);
        let lost_its_nonce = observed == Some(ChainOutcome::NonceTaken) && !ballot.given_up;
        let has_failed_on_chain = observed.is_some() && !lost_its_nonce;
        let shares_marker = self.rules.settlement().shares_markers();
        match ballot.state {
            _ if ballot.is_open() => Fate::Open,
            BallotState::Submitted => Fate::Submitted,
            BallotState::Confirmed => Fate::Confirmed,
            _ if ballot.awaits_promises() => Fate::Aborting,
            _ if !ballot.promised_by.is_empty() => Fate::Failed,
            // The state ABORTED is not enough, because another branch of the log may pay the
            // ballot. An abort proof shows that no certificate can exist.
            _ if !ballot.aborts.is_empty() => Fate::Void,
            // People have been told of its result on the chain, so a change of rules that leaves too
            // few members to certify it must not make its id payable again.
            _ if ballot.superseded && has_failed_on_chain && self.keeps_failure(tx_id) => {
                Fate::Failed
            }
            // A change of rules has ended it, and there is no proof that it cannot be paid.
            _ if shares_marker && (ballot.superseded || lost_its_nonce) => Fate::Void,
            _ if ballot.abort_reason().is_some() && !ballot.is_proven() => Fate::Aborting,
            _ => Fate::Failed,
        }
    }

    /// Whether a superseded ballot that has failed on the chain uses its id up. Before protocol 10 it
    /// did not, so a later try may have been released, and that try then decides the id.
    fn keeps_failure(&self, tx_id: &TxId) -> bool {
        let is_unused = |id: TxId| self.fate(&id) == Fate::Unused && self.release_of(&id).is_none();
        self.protocol >= WITH_ENDINGS && tx_id.next_try().is_none_or(is_unused)
    }

    /// What remains of a ballot when it is collected. Its state alone does not show whether it is
    /// void, so a void ballot names the id under which its row continues.
    pub(super) fn view_to_keep(&self, tx_id: &TxId) -> wire::Ballot {
        let mut view = self.view(tx_id).unwrap_or_default();
        if let Fate::Void | Fate::Aborting = self.fate(tx_id) {
            view.continued_as = tx_id.user_id().to_string();
        }
        view
    }

    /// The first ballot of the row that is not void.
    fn frontier(&self, tx_id: &TxId) -> Frontier {
        let row = (1..).map_while(|number| tx_id.request_try(number));
        let mut row = row.map(|ballot_id| Frontier {
            fate: self.fate(&ballot_id),
            ballot_id,
        });
        // A ballot that is not void may be paid or can still be paid, so no later try may start.
        let found = row.find(|ballot| ballot.fate != Fate::Void);
        found.unwrap_or(Frontier {
            ballot_id: tx_id.clone(),
            fate: Fate::Failed,
        })
    }

    /// The ballot that would pay an id. It may not be open yet.
    pub(super) fn next_ballot_of(&self, tx_id: &TxId) -> TxId {
        self.frontier(tx_id).ballot_id
    }

    /// Whether a ballot of this id was decided or has failed, so that no request can use the id.
    pub fn is_used(&self, tx_id: &TxId) -> bool {
        let fate = self.frontier(tx_id).fate;
        matches!(fate, Fate::Submitted | Fate::Confirmed | Fate::Failed)
    }

    /// Whether an id is used and has no ballot under way, which could lose its nonce and free the id.
    pub fn is_settled(&self, tx_id: &TxId) -> bool {
        let tries = self.ballots_of(tx_id);
        let mut ballots = tries.iter().filter_map(|id| self.ballot(id));
        self.is_used(tx_id) && ballots.all(|ballot| is_final(ballot.state))
    }

    /// Whether a request's value is SUBMITTED, which direct votes can cause too. From protocol 10 on,
    /// such a request ends neither as EXPIRED nor as CANCELLED, because the payment goes on.
    pub(super) fn is_being_paid(&self, tx_id: &TxId, request: &Request) -> bool {
        self.protocol >= WITH_ENDINGS
            && self
                .ballot(&self.next_ballot_of(tx_id))
                .is_some_and(|ballot| {
                    ballot.state == BallotState::Submitted
                        && ballot.value.as_ref() == Some(&request.value)
                })
    }

    /// The ballots of a transaction id, oldest first: its own and the later tries of its requests.
    pub fn ballots_of(&self, tx_id: &TxId) -> Vec<TxId> {
        let row = (1..).map_while(|number| tx_id.request_try(number));
        row.take_while(|ballot_id| self.fate(ballot_id) != Fate::Unused)
            .collect()
    }

    /// The views of [`Self::ballots_of`], of any age.
    pub fn views_of(&self, tx_id: &TxId) -> Vec<wire::Ballot> {
        let ids = self.ballots_of(tx_id);
        ids.iter()
            .filter_map(|id| self.view_of_any_age(id))
            .collect()
    }

    /// The release that has started this ballot, while it is in force.
    pub fn release_of(&self, ballot: &TxId) -> Option<&Release> {
        let release = self.requested(&ballot.user_id())?.release.as_ref()?;
        if release.ballot != *ballot {
            return None;
        }
        Some(release)
    }

    /// Checks that a vote in a try is for the released value, or is an abstention. Otherwise delayed
    /// direct votes for another value could make an honest approver a dissenter.
    ///
    /// # Errors
    /// [`Refusal::Malformed`], which says what would be right.
    pub fn check_requested(
        &self,
        tx_id: &TxId,
        ballot: Option<&Ballot>,
        choice: &Choice,
    ) -> Result<(), Refusal> {
        let released = match ballot {
            Some(ballot) => ballot.requested.as_ref(),
            None => self.release_of(tx_id).map(|release| &release.value),
        };
        match (released, choice.value()) {
            (Some(released), Some(value)) if released != value => malformed(format!(
                "{tx_id} decides a request, so it accepts only the requested value or an abstention"
            )),
            // Only a request brings the calls, and without them no node could check or send the
            // batch.
            (None, Some(value)) if self.rules.batch_rules(value).is_some() => malformed(
                "a batch of calls takes no direct votes: request it with `request --batch`",
            ),
            // Otherwise direct votes could open a later try while an earlier one can still be paid.
            (None, _)
                if ballot.is_none()
                    && self.protocol >= WITH_REQUESTS
                    && tx_id.tried_for().is_some()
                    && self.collected(tx_id).is_none() =>
            {
                malformed(format!(
                    "the replicated log has not started the try {tx_id}"
                ))
            }
            _ => Ok(()),
        }
    }

    fn next_step(&self, tx_id: &TxId, requested: &Requested, now_ms: u64) -> Option<Step> {
        let Frontier {
            ballot_id: frontier,
            fate,
        } = self.frontier(tx_id);
        let ballot = self.ballot(&frontier);
        // The ballot's own move comes first.
        if ballot.is_some_and(|ballot| self.move_of(ballot, now_ms).is_some()) {
            return None;
        }
        if let Fate::Confirmed | Fate::Failed = fate {
            let request = requested.all.first()?;
            let is_ours = request.tries.contains(&frontier)
                || ballot.is_some_and(|ballot| ballot.value.as_ref() == Some(&request.value));
            let state = match fate {
                Fate::Failed if self.is_given_up_for_good(tx_id) => RequestState::Failed,
                _ if !is_ours => RequestState::Superseded,
                Fate::Confirmed => RequestState::Confirmed,
                _ => RequestState::Failed,
            };
            return Some(Step::Close(request.digest, state));
        }
        let expired = requested.all.iter().find_map(|request| {
            let state = match self.request_state(requested, request) {
                RequestState::Released => return None,
                RequestState::Declined => RequestState::Declined,
                _ => RequestState::Expired,
            };
            if request.expires_ms > now_ms || self.is_being_paid(tx_id, request) {
                return None;
            }
            Some(Step::Close(request.digest, state))
        });
        let is_approved =
            |request: &Request| self.approvers(request).count() >= self.rules.threshold();
        let is_collecting = ballot.is_none_or(|ballot| ballot.state == BallotState::Collecting);
        let Some(release) = &requested.release else {
            let mut ready = requested.all.iter();
            let ready = ready.find(|request| request.retry_ms <= now_ms && is_approved(request));
            // A change of rules would end the ballot before it is paid.
            if self.changing.is_some() {
                return expired;
            }
            return expired.or(match (ready, fate) {
                (Some(ready), Fate::Unused) => Some(Step::Release(ready.digest, frontier)),
                (Some(_), Fate::Open) if is_collecting => {
                    Some(Step::Abort(frontier, "an approved request needs this id"))
                }
                _ => None,
            });
        };
        let request = requested.of_digest(&release.digest)?;
        if self.fate(&release.ballot) == Fate::Void {
            if !request.is_cancelled {
                return Some(Step::Lapse(release.digest));
            }
            // A change of rules voids a call's try before the next members have signed its abort
            // proof. Until then, another branch of the log could pay the cancelled request.
            let ballot = self.ballot(&release.ballot);
            if ballot.is_some_and(|ballot| !ballot.is_proven()) {
                return expired;
            }
            return Some(Step::Close(release.digest, RequestState::Cancelled));
        }
        let why = if release.ballot != frontier || !matches!(fate, Fate::Unused | Fate::Open) {
            return expired;
        } else if request.expires_ms <= now_ms {
            "its request has expired"
        } else if !is_approved(request) {
            "its request no longer has enough approvals"
        } else if request.needs_fresh_id && frontier == *tx_id && is_collecting {
            "an approver has already voted otherwise under this id"
        } else {
            return expired;
        };
        Some(Step::Abort(frontier, why))
    }

    /// Notes when the time alone can make the next step due.
    pub(super) fn set_request_alarm(&mut self, tx_id: &TxId) {
        let all = self
            .requested(tx_id)
            .into_iter()
            .flat_map(|requested| &requested.all);
        let times = all.flat_map(|request| [request.expires_ms, request.retry_ms]);
        let next_ms = times.filter(|at_ms| *at_ms > self.time_ms).min();
        self.requests.alarms.set(tx_id, next_ms);
    }

    pub(super) fn advance_request(
        &mut self,
        op: &AdvanceRequestOp,
        step: &mut OpContext<'_>,
    ) -> Result<Effect, Refusal> {
        let tx_id = tx_id(&op.tx_id)?;
        if self.follow_give_ups(&tx_id, step) == Effect::Changed {
            return Ok(Effect::Changed);
        }
        let requested = self.requested(&tx_id);
        match requested.and_then(|requested| self.next_step(&tx_id, requested, step.now_ms)) {
            None => return Ok(Effect::None),
            Some(Step::Abort(ballot, why)) => self.abort_early(&ballot, why, step),
            Some(Step::Release(digest, ballot)) => self.start_try(&tx_id, digest, ballot, step),
            Some(Step::Lapse(digest)) => self.lapse(&tx_id, digest, step),
            Some(Step::Close(digest, state)) => self.close_request(&tx_id, digest, state, step),
        }
        Ok(Effect::Changed)
    }

    /// Row 19. A try without votes is opened first, because nodes may have signed votes for it, and
    /// its id must never be used for another value. A ballot that has ended stays as it is.
    pub(super) fn abort_early(&mut self, tx_id: &TxId, why: &str, step: &mut OpContext<'_>) {
        if self.ballot(tx_id).is_none() {
            let reason = match self.release_of(tx_id) {
                Some(_) => "a request was released",
                None => why,
            };
            self.open_ballot(tx_id, self.rules.clone(), reason.to_owned(), step);
        }
        let Some(ballot) = self.ballots.get_mut(tx_id).map(Arc::make_mut) else {
            return;
        };
        if !ballot.is_open() {
            return;
        }
        if ballot.is_unstarted() {
            release_unstarted(&mut self.members, ballot.votes.keys());
        }
        ballot.roll_called = true;
        let next = Move {
            row: 19,
            to: BallotState::AbortedTimeout,
            value: None,
            reason: why.to_owned(),
        };
        step.enter(ballot, next);
    }

    pub(super) fn request_mut(&mut self, tx_id: &TxId, digest: [u8; 32]) -> Option<RequestMut<'_>> {
        let requested = Arc::make_mut(self.requests.by_id.get_mut(tx_id)?);
        let request = requested
            .all
            .iter_mut()
            .find(|request| request.digest == digest)?;
        Some(RequestMut {
            request,
            release: &mut requested.release,
        })
    }

    fn start_try(
        &mut self,
        tx_id: &TxId,
        digest: [u8; 32],
        ballot: TxId,
        step: &mut OpContext<'_>,
    ) {
        let rules = self.rules.clone();
        let segment = self.head.number;
        if let Some(RequestMut { request, release }) = self.request_mut(tx_id, digest) {
            // Where tries share a payment marker, a later try must carry that of the first, so that
            // the chain pays at most one of them.
            let retried: Option<Value> = match ballot == *tx_id {
                true => None,
                false => rules.settlement().retried(tx_id, &request.value),
            };
            request.tries.push(ballot.clone());
            request.retry_ms = 0;
            *release = Some(Release {
                digest,
                ballot,
                value: retried.unwrap_or_else(|| request.value.clone()),
                segment,
            });
        }
        self.tell(tx_id, digest, RequestChange::Released, None, step);
    }

    /// The first retry starts at once. After that the wait doubles, so that a trustee who approves
    /// and never votes cannot fill the log with tries.
    fn lapse(&mut self, tx_id: &TxId, digest: [u8; 32], step: &mut OpContext<'_>) {
        let timeout_ms = self.rules.vote_timeout_ms();
        if let Some(RequestMut { request, release }) = self.request_mut(tx_id, digest) {
            if let Some(doublings) = request.lapses.checked_sub(1) {
                let wait_ms = (timeout_ms << doublings.min(20)).min(LONGEST_WAIT_MS);
                request.retry_ms = step.now_ms.saturating_add(wait_ms);
            }
            request.lapses += 1;
            *release = None;
        }
        self.tell(tx_id, digest, RequestChange::Lapsed, None, step);
    }

    pub(super) fn close_request(
        &mut self,
        tx_id: &TxId,
        digest: [u8; 32],
        state: RequestState,
        step: &mut OpContext<'_>,
    ) {
        let Some(request) = self
            .requested(tx_id)
            .and_then(|requested| requested.of_digest(&digest))
        else {
            return;
        };
        let mut view = self.request_view(tx_id, request);
        let by = request.by.clone();
        let attached = attached_len(request);
        view.state = state.into();
        view.closed = true;
        view.retry_ms = 0;
        let changed = RequestChanged {
            change: RequestChange::Closed.into(),
            node_id: String::new(),
            request: Some(view),
        };
        step.event(Some(tx_id), Event::RequestChanged(changed));
        let requests = &mut self.requests;
        let share = requests.attached.entry(by.clone());
        share.and_modify(|len| *len -= attached);
        requests.counts.entry(by).and_modify(|count| *count -= 1);
        if let Some(requested) = requests.by_id.get_mut(tx_id).map(Arc::make_mut) {
            requested.all.retain(|request| request.digest != digest);
            requested
                .release
                .take_if(|release| release.digest == digest);
            if requested.all.is_empty() {
                requests.by_id.remove(tx_id);
            }
        }
    }
}

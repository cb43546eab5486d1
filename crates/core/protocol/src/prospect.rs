//! Says whether a transaction id will be paid, and whether it may be refunded.
//!
//! [`IdState::outcome`] is the only place that decides this. Commands, pages, webhooks and SDKs show
//! its facts and its sentences, and add no judgement of their own.
//!
//! | the id | prospect |
//! |---|---|
//! | has a CONFIRMED ballot | PAID |
//! | has a nonce, t votes, or t approvals | UNDER_WAY |
//! | has an open request or ballot that can get those | OPEN |
//! | has neither, but is not used up | NOT_NOW |
//! | is used up, and t members have signed its failure | NEVER |
//! | has a failure that t members have not signed, or this node is out of touch | UNKNOWN |

mod refund;
mod words;

use std::sync::Arc;

use crate::ballot::is_final;
use crate::outcome::resolve;
use crate::state::{LogState, WITH_ENDINGS};
use crate::wire::{
    Ballot, BallotState, ChainOutcome, FailureEvidence, PaymentOutcome, Prospect, ProspectKind,
    Request, RequestState,
};
use crate::{NodeId, Rules, TxId};

pub use refund::{add_account, judge_refund};
pub use words::{kind_word, sentences};

/// Everything that decides the prospect of one id.
#[derive(Clone, Debug)]
pub struct IdState {
    /// The id under which users know the payment.
    pub tx_id: TxId,
    /// The open requests. The caller adds the ended ones, with the newest first.
    pub requests: Vec<Request>,
    /// The ballots, oldest first.
    pub ballots: Vec<Ballot>,
    /// The members whose give-ups count, while they are fewer than t.
    pub giving_up: Vec<String>,
    /// Since when the node may lack entries of the log, if it may.
    pub out_of_touch_ms: Option<u64>,
    /// Whether the node obeys a stop that the other trustees may not know of.
    pub stop_unpublished: bool,
    rules: Arc<Rules>,
    banned: Vec<NodeId>,
    /// The digests of the requests that their requesters can cancel now.
    cancellable: Vec<[u8; 32]>,
    is_used: bool,
    takes_endings: bool,
}

/// How far an id has come. Each stage has one kind of prospect.
#[derive(Clone, Copy)]
enum Stage<'a> {
    Paid(&'a Ballot),
    /// It has its nonce.
    Submitted(&'a Ballot),
    /// It has t approvals.
    Approved(&'a Request),
    /// It has t direct votes, and gets its nonce in a moment.
    Voted(&'a Ballot),
    Requested(&'a Request),
    /// It has fewer than t direct votes.
    Voting(&'a Ballot),
    Declined(&'a Request),
    /// It has no open request or ballot, and is not used up.
    Dormant,
    /// It has ended for good.
    UsedUp(&'a Ballot),
    /// t members have given it up, and their promises are missing.
    Promising(&'a Ballot),
    /// A ballot has ended, but t members have not signed that.
    Unproven(&'a Ballot),
    /// Its ballot has failed because of a transaction that may have made the payment.
    PaidElsewhere(&'a Ballot),
}

impl Stage<'_> {
    fn kind(self) -> ProspectKind {
        match self {
            Self::Paid(_) => ProspectKind::Paid,
            Self::Submitted(_) | Self::Approved(_) | Self::Voted(_) => ProspectKind::UnderWay,
            Self::Requested(_) | Self::Voting(_) => ProspectKind::Open,
            Self::Declined(_) | Self::Dormant => ProspectKind::NotNow,
            Self::UsedUp(_) => ProspectKind::Never,
            Self::Promising(_) | Self::Unproven(_) | Self::PaidElsewhere(_) => {
                ProspectKind::Unknown
            }
        }
    }
}

fn count(number: usize) -> u32 {
    u32::try_from(number).unwrap_or(u32::MAX)
}

fn is_cancelling(ballot: &Ballot) -> bool {
    let submission = ballot.submission.as_ref();
    submission.is_some_and(|submission| submission.given_up)
}

fn add_votes(ballot: &Ballot, prospect: &mut Prospect) {
    let leading = || ballot.tally.first()?.value.clone();
    prospect.value = ballot.value.clone().or_else(leading);
    prospect.missing_approvals = ballot.votes_missing;
    for trustee in &ballot.trustees {
        if trustee.choice.is_some() && trustee.choice == prospect.value {
            prospect.approved_by.push(trustee.node_id.clone());
        } else if trustee.choice.is_none() && !trustee.banned && ballot.votes_missing > 0 {
            prospect.awaited_trustees.push(trustee.node_id.clone());
        }
    }
    prospect.waits_for.clone_from(&ballot.reason);
}

impl IdState {
    /// Reads an id from the state. `ballots` are the views of [`LogState::ballots_of`].
    pub fn of(state: &LogState, tx_id: &TxId, ballots: Vec<Ballot>) -> Self {
        let open = state.requested(tx_id);
        let open = open.iter().flat_map(|requested| &requested.all);
        let cancellable = open.filter(|request| {
            // The log takes no cancellation from a banned member.
            !state.is_banned(&request.by)
                && state.takes_cancellation(&request.by, tx_id, request) == Ok(true)
        });
        let members = state.rules().members().map(|member| &member.node_id);
        Self {
            tx_id: tx_id.clone(),
            requests: state.open_requests(tx_id),
            ballots,
            giving_up: state.giving_up(tx_id).map(NodeId::to_string).collect(),
            out_of_touch_ms: None,
            stop_unpublished: false,
            rules: state.rules().clone(),
            banned: members.filter(|id| state.is_banned(id)).cloned().collect(),
            cancellable: cancellable.map(|request| request.digest).collect(),
            is_used: state.is_used(tx_id),
            takes_endings: state.protocol() >= WITH_ENDINGS,
        }
    }

    /// Whether the id has a request or a ballot.
    pub fn is_known(&self) -> bool {
        !self.requests.is_empty() || !self.ballots.is_empty()
    }

    /// What has become of the id, and what will. The status is empty if the id is not known.
    ///
    /// The state does not show repetitions or other accounts. Add those to the prospect, and then
    /// call [`judge_refund`].
    pub fn outcome(&self) -> PaymentOutcome {
        let cluster_id = self.rules.cluster_id();
        let resolved = resolve(cluster_id, &self.tx_id, &self.requests, &self.ballots);
        let mut outcome = resolved.unwrap_or_else(|| PaymentOutcome {
            tx_id: self.tx_id.to_string(),
            ..PaymentOutcome::default()
        });
        let stage = self.stage(outcome.failure());
        let mut prospect = self.facts(stage);
        words::describe(self, stage, &outcome, &mut prospect);
        if let Some(since_ms) = self.out_of_touch_ms
            && prospect.kind() != ProspectKind::Paid
        {
            prospect.unknown_since_ms = since_ms.max(1);
            // Nothing that the node has missed can revive an id that has ended with proof.
            if prospect.kind() != ProspectKind::Never
                || outcome.failure() != FailureEvidence::Proven
            {
                prospect.set_kind(ProspectKind::Unknown);
                prospect.summary = words::out_of_touch(&self.tx_id, &prospect.summary);
            }
        }
        outcome.prospect = Some(prospect);
        judge_refund(&mut outcome);
        outcome
    }

    fn stage(&self, failure: FailureEvidence) -> Stage<'_> {
        let in_state = |state| self.ballots.iter().find(|ballot| ballot.state() == state);
        if let Some(ballot) = in_state(BallotState::Confirmed) {
            return Stage::Paid(ballot);
        }
        if let Some(ballot) = in_state(BallotState::Submitted) {
            return Stage::Submitted(ballot);
        }
        let last = self.ballots.last();
        if let Some(last) = last {
            if !last.given_up_by.is_empty() && last.promised_by.is_empty() {
                return Stage::Promising(last);
            }
            if self.is_used {
                return self.stage_of_used_id(last, failure);
            }
        }
        let unproven = last.filter(|last| last.failure() == FailureEvidence::Unproven);
        let request = self.nearest_request();
        if let Some(request) = request {
            let is_approved = request.approved_by.len() >= self.rules.threshold();
            if let Some(aborted) = unproven
                && request.state() == RequestState::Released
                && (!is_approved || !aborted.cancelled_by.is_empty())
            {
                return Stage::Unproven(aborted);
            }
            if is_approved {
                return Stage::Approved(request);
            }
        }
        // Direct votes can pay an id whose requests are all declined.
        let voting = last.filter(|last| !is_final(last.state()));
        match (request, voting) {
            (_, Some(ballot)) if ballot.state() == BallotState::ThresholdReached => {
                Stage::Voted(ballot)
            }
            (Some(request), _) if request.state() != RequestState::Declined => {
                Stage::Requested(request)
            }
            (_, Some(ballot)) => Stage::Voting(ballot),
            (Some(request), None) => Stage::Declined(request),
            (None, None) => unproven.map_or(Stage::Dormant, Stage::Unproven),
        }
    }

    fn stage_of_used_id<'a>(&self, last: &'a Ballot, failure: FailureEvidence) -> Stage<'a> {
        let has_attempts = self.rules.settlement().attempts().is_some();
        let mut submissions = self.ballots.iter().flat_map(|ballot| &ballot.submission);
        let may_be_paid = submissions.any(|submission| match submission.outcome() {
            // The payment marker was already used.
            ChainOutcome::Reverted => submission.tx_hash.is_empty(),
            ChainOutcome::NonceTaken => has_attempts,
            _ => false,
        });
        // Before protocol 10, a change of rules can still free the id of a call without a certificate.
        let may_be_freed = !self.takes_endings
            && self.rules.settlement().shares_markers()
            && last.submission.as_ref().is_some_and(|it| !it.certified);
        match failure {
            _ if may_be_paid => Stage::PaidElsewhere(last),
            _ if may_be_freed => Stage::Unproven(last),
            FailureEvidence::Proven | FailureEvidence::Observed => Stage::UsedUp(last),
            FailureEvidence::Unproven | FailureEvidence::Unspecified => Stage::Unproven(last),
        }
    }

    /// The open request that is nearest to its payment.
    fn nearest_request(&self) -> Option<&Request> {
        let open = self.requests.iter().filter(|request| !request.closed);
        open.rev().max_by_key(|request| {
            let state = request.state();
            (
                state == RequestState::Released,
                state != RequestState::Declined,
                request.approved_by.len(),
            )
        })
    }

    fn facts(&self, stage: Stage<'_>) -> Prospect {
        let mut prospect = Prospect {
            kind: stage.kind().into(),
            stop_unpublished: self.stop_unpublished,
            ..Prospect::default()
        };
        let mut takes_give_ups = self.takes_endings;
        match stage {
            Stage::Paid(ballot) => {
                prospect.value.clone_from(&ballot.value);
                prospect.has_nonce = true;
                return prospect;
            }
            Stage::Submitted(ballot) => {
                add_votes(ballot, &mut prospect);
                prospect.has_nonce = true;
                takes_give_ups =
                    self.rules.settlement().has_cancellations() && !is_cancelling(ballot);
            }
            Stage::Voted(ballot) | Stage::Voting(ballot) => add_votes(ballot, &mut prospect),
            Stage::Approved(request) | Stage::Requested(request) | Stage::Declined(request) => {
                self.add_answers(request, &mut prospect);
            }
            Stage::Dormant => {}
            Stage::UsedUp(ballot) => {
                prospect.given_up_by.clone_from(&ballot.given_up_by);
                return prospect;
            }
            Stage::Promising(ballot) => {
                prospect.given_up_by.clone_from(&ballot.given_up_by);
                prospect.unknown_since_ms = ballot.since_ms;
                return prospect;
            }
            Stage::Unproven(ballot) | Stage::PaidElsewhere(ballot) => {
                prospect.unknown_since_ms = ballot.since_ms;
                takes_give_ups &= !self.is_used;
            }
        }
        prospect.given_up_by.clone_from(&self.giving_up);
        if takes_give_ups && !self.tx_id.is_rules() {
            let missing = self.rules.threshold().saturating_sub(self.giving_up.len());
            prospect.missing_give_ups = count(missing);
        }
        prospect
    }

    fn add_answers(&self, request: &Request, prospect: &mut Prospect) {
        prospect.value.clone_from(&request.value);
        prospect.approved_by.clone_from(&request.approved_by);
        let decliners = request.declines.iter().map(|decline| &decline.node_id);
        prospect.declined_by = decliners.cloned().collect();
        let members = self.rules.members().map(|member| &member.node_id);
        for member in members.filter(|member| !self.banned.contains(member)) {
            let name = member.to_string();
            if !prospect.approved_by.contains(&name) && !prospect.declined_by.contains(&name) {
                prospect.awaited_trustees.push(name);
            }
        }
        let threshold = self.rules.threshold();
        let willing = prospect.approved_by.len() + prospect.awaited_trustees.len();
        prospect.missing_approvals = count(threshold.saturating_sub(prospect.approved_by.len()));
        prospect.missing_declines = count((willing + 1).saturating_sub(threshold));
        if self
            .cancellable
            .iter()
            .any(|digest| request.digest == digest)
        {
            prospect.cancellable_by.clone_from(&request.requested_by);
        }
    }
}

//! A [`Ballot`] holds everything that the replicated log says about one transaction: its votes,
//! state, reservation and proofs.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use litemap::LiteMap;

use crate::choice::{Choice, Value};
use crate::ids::{NodeId, TxId};
use crate::rules::Rules;
use crate::rules::batches::calls_of;
use crate::rules::settlement::{Approved, Delivery};
use crate::statement::{AbortBody, DecisionBody, ObservationBody, OperatorActBody, Vote};
use crate::wire::{
    self, AbortReason, BallotState, ChainOutcome, OperatorActKind, SignedStatement, ViolationType,
};
use crate::words::without;

/// A vote as the state recorded it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RecordedVote {
    /// The verified vote.
    pub vote: Vote,
    /// The effective time of the vote, in milliseconds since the Unix epoch. This is the signed
    /// time, unless the state has since moved it back.
    pub time_ms: u64,
    /// Whether the vote arrived after the point of no return or after the ballot ended (row 14).
    pub late: bool,
}

/// A member's latest report about one ballot.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RecordedReport {
    /// The time that the member signed in the report.
    pub time_ms: u64,
    /// What the member saw on the chain.
    pub seen: ObservationBody,
}

/// A value and the number of votes that count for it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ValueCount<'a> {
    /// The value.
    pub value: &'a Value,
    /// The number of votes.
    pub count: usize,
}

/// Misbehaviour found in a ballot.
#[derive(Clone, Debug, PartialEq)]
pub struct Violation {
    /// The member that misbehaved.
    pub node_id: NodeId,
    /// The kind of misbehaviour.
    pub kind: ViolationType,
    /// When the state saw it: milliseconds since the Unix epoch.
    pub detected_ms: u64,
    /// The statements that prove the misbehaviour, if it can be proven.
    pub misbehaviour: Option<wire::Misbehaviour>,
}

/// The advisory lease of the node that is submitting the transaction.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Lease {
    /// Who holds it.
    pub holder: NodeId,
    /// Until when: milliseconds since the Unix epoch.
    pub until_ms: u64,
}

/// One transaction in the log.
#[derive(Clone, Debug, PartialEq)]
pub struct Ballot {
    /// The transaction.
    pub tx_id: TxId,
    /// The rules that were in force when the ballot opened. The ballot keeps them.
    pub rules: Arc<Rules>,
    /// Its state.
    pub state: BallotState,
    /// When it entered that state: milliseconds since the Unix epoch.
    pub since_ms: u64,
    /// When it opened: milliseconds since the Unix epoch.
    pub opened_ms: u64,
    /// Revision of the state that last changed it.
    pub revision: u64,
    /// A human-readable sentence that says why the ballot is in this state. It is stored in events
    /// and snapshots, so its wording must not change between versions.
    pub reason: String,
    /// The states it went through, oldest first.
    pub path: Vec<wire::StatePassed>,
    /// The first vote of each trustee.
    pub votes: LiteMap<NodeId, RecordedVote>,
    /// The conflicting second vote of each trustee that signed two choices close enough in time to
    /// prove DOUBLE_VOTING.
    pub second_votes: LiteMap<NodeId, Vote>,
    /// The trustees whose votes no longer count. Under `outvote`, a trustee's votes are struck if
    /// its second vote appears while the ballot is open.
    pub struck: BTreeSet<NodeId>,
    /// The value with t votes, from THRESHOLD_REACHED on.
    pub value: Option<Value>,
    /// If the ballot is a try of a request, the only value that it accepts.
    pub requested: Option<Value>,
    /// What came with that request.
    pub attachment: Option<Arc<wire::Attachment>>,
    /// The reservation in force, from SUBMITTED on.
    pub reservation: Option<wire::Reservation>,
    /// t votes and t decisions, once they are in the log.
    pub certificate: Option<wire::DecisionProof>,
    /// t abort statements, once they are in the log; else empty.
    pub aborts: Vec<SignedStatement>,
    /// The latest observation that t members agreed on.
    pub observed: Option<ObservationBody>,
    /// How often the submission was concluded or undone. Observations include the round, so old
    /// observations cannot be replayed.
    pub round: u32,
    /// Each member's latest report for the current nonce and round.
    pub reports: LiteMap<NodeId, RecordedReport>,
    /// Whether t operators gave up the submission.
    pub given_up: bool,
    /// The acts of those operators. If the trustees own the paying account, these acts also approve
    /// the cancellation.
    pub cancellation: Vec<SignedStatement>,
    /// The members whose give-ups have ended the id with this ballot, before it had a nonce.
    pub given_up_by: Vec<NodeId>,
    /// The members that have promised to decide no try of that id, once they are t.
    pub promised_by: Vec<NodeId>,
    /// The requester, if it has cancelled its request during this try.
    pub cancelled_by: Option<NodeId>,
    /// Whether a change of rules made the ballot impossible to complete (row 16).
    pub superseded: bool,
    /// The rules whose members sign the abort proof of a superseded ballot. Without them, a
    /// superseded ballot never gets a proof.
    pub closers: Option<Arc<Rules>>,
    /// Whether the ballot can never get another nonce. It is set from protocol 9 on.
    pub has_last_nonce: bool,
    /// The lease of the node that is submitting.
    pub lease: Option<Lease>,
    /// Whether the check for silent members has run at the deadline (row 15).
    pub roll_called: bool,
    /// The members that were marked silent by that check.
    pub silent: BTreeSet<NodeId>,
    /// Misbehaviour found, oldest first.
    pub violations: Vec<Violation>,
}

/// Every state that a ballot can be in.
pub const STATES: [BallotState; 8] = [
    BallotState::Collecting,
    BallotState::ThresholdReached,
    BallotState::Submitted,
    BallotState::Confirmed,
    BallotState::Failed,
    BallotState::AbortedByzantine,
    BallotState::AbortedSplit,
    BallotState::AbortedTimeout,
];

/// The name of a state without its protobuf prefix. [`crate::words`] does the same for other enums.
pub fn state_name(state: BallotState) -> &'static str {
    without("BALLOT_STATE_", state.as_str_name())
}

/// Whether a state is final for the voters. Only the chain can move a ballot out of such a state.
pub fn is_final(state: BallotState) -> bool {
    matches!(
        state,
        BallotState::Confirmed
            | BallotState::Failed
            | BallotState::AbortedByzantine
            | BallotState::AbortedSplit
            | BallotState::AbortedTimeout
    )
}

/// The reason that trustees sign for an abort, or `None` if the state is not an abort.
pub fn abort_reason(state: BallotState) -> Option<AbortReason> {
    match state {
        BallotState::AbortedByzantine => Some(AbortReason::Byzantine),
        BallotState::AbortedSplit => Some(AbortReason::Split),
        BallotState::AbortedTimeout => Some(AbortReason::Timeout),
        _ => None,
    }
}

/// Whether a state is one of the three aborts.
pub fn is_aborted(state: BallotState) -> bool {
    abort_reason(state).is_some()
}

impl Ballot {
    /// The calls of the batch that this ballot decides. They are empty for any other value.
    pub fn calls(&self) -> &[u8] {
        calls_of(self.attachment.as_deref())
    }

    /// Whether votes can still change the state, which is the case in COLLECTING and
    /// THRESHOLD_REACHED.
    pub fn is_open(&self) -> bool {
        matches!(
            self.state,
            BallotState::Collecting | BallotState::ThresholdReached
        )
    }

    /// Whether the certificate or the abort proof is in the log, or neither can come any more.
    pub fn is_proven(&self) -> bool {
        self.certificate.is_some()
            || !self.aborts.is_empty()
            || self.superseded && self.closers.is_none()
    }

    /// Whether t members have given its id up, but have not promised yet to decide no other try.
    pub fn awaits_promises(&self) -> bool {
        !self.given_up_by.is_empty() && self.promised_by.is_empty()
    }

    /// The rules whose members sign the ballot's decision or abort.
    pub fn signers(&self) -> &Arc<Rules> {
        self.closers.as_ref().unwrap_or(&self.rules)
    }

    /// The reason that members sign if the ballot has ended without a nonce. A superseded ballot
    /// has run out of time in its epoch, and released verifiers know no other reason for that.
    pub fn abort_reason(&self) -> Option<AbortReason> {
        match abort_reason(self.state) {
            None if self.closers.is_some() => Some(AbortReason::Timeout),
            reason => reason,
        }
    }

    /// Whether t abort statements like this one would give the ballot its abort proof.
    pub fn awaits_abort(&self, body: &AbortBody) -> bool {
        self.aborts.is_empty() && self.abort_reason() == Some(body.reason)
    }

    /// The evidence that the ballot was not paid, if it has failed or was aborted.
    pub fn failure(&self) -> wire::FailureEvidence {
        match &self.observed {
            _ if self.state != BallotState::Failed && !is_aborted(self.state) => {
                wire::FailureEvidence::Unspecified
            }
            _ if !self.aborts.is_empty() => wire::FailureEvidence::Proven,
            // On another branch, the same observations could have given the ballot a new nonce.
            Some(seen) if seen.outcome == ChainOutcome::NonceTaken && seen.round < self.round => {
                wire::FailureEvidence::Unproven
            }
            Some(_) => wire::FailureEvidence::Observed,
            None => wire::FailureEvidence::Unproven,
        }
    }

    /// When the ballot last left CONFIRMED because the chain had undone its payment.
    pub fn undone_ms(&self) -> Option<u64> {
        let mut moves = self.path.windows(2);
        Some(moves.rfind(|pair| pair[0].state() == BallotState::Confirmed)?[1].at_ms)
    }

    /// Whether the chain has undone the ballot's result, and the ballot has no new result yet.
    pub fn is_undone(&self) -> bool {
        self.state == BallotState::Submitted
            && self.path.iter().any(|passed| is_final(passed.state()))
    }

    /// Whether the ballot has passed the point of no return. Only a change of rules without a
    /// handover passes it without a reservation.
    pub fn is_decided(&self) -> bool {
        self.reservation.is_some()
            || matches!(self.state, BallotState::Submitted | BallotState::Confirmed)
    }

    /// The votes that count: neither struck (row 2 under `outvote`) nor late.
    /// Abstentions are among them.
    pub fn counted_votes(&self) -> impl Iterator<Item = &Vote> {
        self.votes
            .iter()
            .filter(|(node_id, recorded)| !recorded.late && !self.struck.contains(*node_id))
            .map(|(_, recorded)| &recorded.vote)
    }

    /// Recorded votes for each value, without those struck (row 2 under
    /// `outvote`) and those that came late.
    pub fn counts(&self) -> BTreeMap<&Value, usize> {
        let mut counts = BTreeMap::new();
        for vote in self.counted_votes() {
            if let Choice::Value(value) = &vote.body.choice {
                *counts.entry(value).or_default() += 1;
            }
        }
        counts
    }

    /// The value with the most counted votes, the smallest among equals, and how
    /// many it has.
    pub fn leading(&self) -> Option<ValueCount<'_>> {
        let mut leading: Option<ValueCount<'_>> = None;
        for (value, count) in self.counts() {
            if leading.is_none_or(|most| count > most.count) {
                leading = Some(ValueCount { value, count });
            }
        }
        leading
    }

    /// Members of the ballot's rules without a recorded vote, ascending.
    pub fn without_vote(&self) -> impl Iterator<Item = &NodeId> {
        self.rules
            .members()
            .map(|member| &member.node_id)
            .filter(|node_id| !self.votes.contains_key(*node_id))
    }

    /// Whether N − t + 1 members have voted.
    pub fn is_started(&self) -> bool {
        self.votes.len() >= self.rules.starters()
    }

    /// The (N − t + 1)-th smallest time signed in the recorded votes, plus the vote
    /// timeout; none while not started. Milliseconds since the Unix epoch.
    pub fn deadline_ms(&self) -> Option<u64> {
        // This runs on every evaluation of a ballot, and usually the ballot has not started.
        let starters = self.rules.starters();
        if self.votes.len() < starters {
            return None;
        }
        let signed = self.votes.values().map(|recorded| recorded.time_ms);
        // Most clusters fit in this array, which avoids an allocation.
        let mut few = [0; 16];
        let mut many = Vec::new();
        let times = match few.get_mut(..self.votes.len()) {
            Some(few) => {
                few.iter_mut().zip(signed).for_each(|(to, time)| *to = time);
                few
            }
            None => {
                many.extend(signed);
                &mut many[..]
            }
        };
        // An earlier vote must not start the clock, because fewer than N − t + 1 trustees could
        // then use up an id by voting early and letting the ballot time out.
        let (_, started, _) = times.select_nth_unstable(starters - 1);
        Some(started.saturating_add(self.rules.vote_timeout_ms()))
    }

    /// When an unstarted ballot is removed (row 7). This is just after the latest vote time plus
    /// [`Rules::vote_lifetime_ms`], when none of its votes could be recorded again.
    pub fn expires_ms(&self) -> u64 {
        let latest = self.votes.values().map(|recorded| recorded.time_ms).max();
        latest
            .unwrap_or(self.opened_ms)
            .saturating_add(self.rules.vote_lifetime_ms() + 1)
    }

    /// When the settle window is over, from THRESHOLD_REACHED on.
    pub fn settled_ms(&self) -> Option<u64> {
        if self.state == BallotState::Collecting {
            return None;
        }
        let reached = |passed: &&wire::StatePassed| passed.state() == BallotState::ThresholdReached;
        let reached = self.path.iter().rev().find(reached)?;
        Some(reached.at_ms.saturating_add(self.rules.settle_window_ms()))
    }

    /// The t votes for the decided value that go into a certificate: the first t by
    /// node_id. Fewer or none while no value is decided.
    pub fn deciding_votes(&self) -> Vec<SignedStatement> {
        let Some(value) = &self.value else {
            return Vec::new();
        };
        self.counted_votes()
            .filter(|vote| vote.body.choice.value() == Some(value))
            .take(self.rules.threshold())
            .map(|vote| vote.signed.clone())
            .collect()
    }

    /// Whether the ballot still needs its certificate, and this decision matches its value and
    /// current reservation.
    pub fn awaits_decision(&self, body: &DecisionBody) -> bool {
        self.certificate.is_none()
            && self.is_decided()
            && Some(&body.value) == self.value.as_ref()
            && body.reservation == self.reservation
    }

    /// Whether t observations like this one would change the ballot.
    pub fn awaits_observation(&self, seen: &ObservationBody) -> bool {
        if !self.is_in_round(seen) {
            return false;
        }
        match (self.state, seen.outcome) {
            (BallotState::Submitted, ChainOutcome::Confirmed) => self.certificate.is_some(),
            (BallotState::Submitted, ChainOutcome::Reverted) => true,
            (BallotState::Submitted, ChainOutcome::NonceTaken) => self.may_lose_its_nonce(),
            (BallotState::Submitted, ChainOutcome::Cancelled) => {
                self.given_up || self.rules.settlement().has_owners() && self.may_lose_its_nonce()
            }
            (BallotState::Confirmed | BallotState::Failed, ChainOutcome::Undone) => true,
            _ => false,
        }
    }

    /// Whether members can agree that another transaction has the ballot's nonce. On a chain with
    /// attempts that transaction may have made the payment, so operators must give the ballot up first.
    pub fn may_lose_its_nonce(&self) -> bool {
        self.given_up || self.rules.settlement().attempts().is_none()
    }

    /// The round that an observation must name. A taken nonce either renews a ballot or ends it.
    /// The observation that ends it names the following round, so that a store cannot use the same
    /// signatures to renew the ballot on one branch and to fail it on another.
    pub fn round_for(&self, outcome: ChainOutcome) -> u32 {
        let ends = self.has_last_nonce && outcome == ChainOutcome::NonceTaken;
        self.round.saturating_add(ends.into())
    }

    /// Whether an observation is of this ballot's current reservation and round.
    pub fn is_in_round(&self, seen: &ObservationBody) -> bool {
        let is_reserved = |reserved: &wire::Reservation| {
            seen.account == reserved.account && seen.nonce == reserved.nonce
        };
        seen.round == self.round_for(seen.outcome)
            && self.reservation.as_ref().is_some_and(is_reserved)
            && self.rules.settlement().is_observed()
    }

    /// An observation that t members have reported, and that would conclude this ballot now.
    pub(crate) fn reported(&self) -> Option<&ObservationBody> {
        let threshold = self.rules.threshold();
        let all = || self.reports.values().map(|report| &report.seen);
        // A group of t has a member outside the last t − 1.
        all()
            .take((self.reports.len() + 1).saturating_sub(threshold))
            .find(|seen| {
                all().filter(|other| other == seen).count() >= threshold
                    && self.awaits_observation(seen)
            })
    }

    /// What t members have approved: the payment, or its cancellation if the ballot was given up.
    /// Returns `None` while there is nothing to send.
    pub fn delivery(&self) -> Option<Delivery> {
        // Nothing is sent without the signatures of t members, because a reservation alone may
        // exist only on a branch of the log that the others never hold.
        let approved = match self.given_up {
            true => Approved::Cancellation(&self.cancellation),
            false => Approved::Payment(self.certificate.as_ref()?),
        };
        let rules = &self.rules;
        let reservation = self.reservation.as_ref()?;
        rules.settlement().delivery(rules, reservation, approved)
    }

    /// Whether t acts like this one would give up the submission.
    pub fn is_given_up_by(&self, act: &OperatorActBody) -> bool {
        let nonce = self
            .rules
            .settlement()
            .nonce_to_give_up(self.reservation.as_ref());
        self.state == BallotState::Submitted
            && !self.given_up
            && act.kind == OperatorActKind::GiveUp
            && act.subject == self.tx_id.as_str()
            && Some(act.nonce) == nonce
    }

    /// Whether the ballot is open but has not started. A trustee may have at most
    /// [`crate::state::MAX_UNSTARTED`] such ballots.
    pub(crate) fn is_unstarted(&self) -> bool {
        self.is_open() && !self.is_started()
    }
}

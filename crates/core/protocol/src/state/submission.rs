//! Applies the operations that take a ballot from its decided value to its result on the chain
//! (rows 10 to 13 and 18). They cover reservations, certificates, observations, abort proofs, giving up
//! and leases.

use std::sync::Arc;

use crate::ballot::{Ballot, Lease};
use crate::fsm::Move;
use crate::ids::NodeId;
use crate::rules::Rules;
use crate::rules::attempt::Exclusion;
use crate::state::moves::not_before;
use crate::state::step::{Effect, Known, OpContext, malformed, node_id, tx_id, unproven};
use crate::state::votes::{release_unstarted, state_of};
use crate::state::{LogState, MAX_LEASE_MS, Refusal};
use crate::statement::{AbortBody, DecisionBody, ObservationBody, OperatorActBody};
use crate::wire::board_event::Event;
use crate::wire::{
    self, AbortProven, BallotState, Certified, CertifyOp, ChainOutcome, ConcludeOp, Concluded,
    DecisionProof, GiveUpOp, GivenUp, LeaseChanged, LeaseOp, OperatorActKind, ProveAbortOp,
    ReleaseOp, Reservation, ReserveOp, Reserved, SignedStatement,
};

/// What a counted vote for the decided value earns: thousandths.
const GOOD_VOTE: u32 = 10;

impl LogState {
    /// The reservation that the next decided ballot gets, for this ballot's value.
    pub fn next_reservation(&self, ballot: &Ballot) -> Option<Reservation> {
        let value = ballot.value.as_ref()?;
        let chain = ballot.rules.chain();
        Some(Reservation {
            account: chain.account.clone(),
            nonce: chain.first_nonce.checked_add(self.reservations)?,
            payload: match ballot.tx_id.is_rules() {
                true => self.proposal(&ballot.tx_id)?.rules.handover()?,
                false => ballot
                    .rules
                    .payload_with(&ballot.tx_id, value, ballot.calls()),
            },
        })
    }

    pub(super) fn reserve(
        &mut self,
        op: &ReserveOp,
        step: &mut OpContext<'_>,
    ) -> Result<Effect, Refusal> {
        let tx_id = tx_id(&op.tx_id)?;
        let ballot = self.known_ballot(&tx_id)?;
        let Some(asked) = &op.reservation else {
            return self.decide_change(&tx_id, step);
        };
        if ballot.reservation.as_ref() == Some(asked) {
            return Ok(Effect::None);
        }
        let anew = match ballot.state {
            BallotState::ThresholdReached if op.observations.is_empty() => {
                self.check_settled(ballot, step)?;
                false
            }
            BallotState::ThresholdReached => {
                return malformed("a first reservation takes no observations");
            }
            BallotState::Submitted => {
                // While the first nonce can still pay the ballot, a second nonce would be a second
                // chance to pay it.
                self.check_nonce_taken(ballot, &op.observations, step)?;
                true
            }
            from => {
                let to = BallotState::Submitted;
                return Err(Refusal::IllegalMove { from, to });
            }
        };
        self.check_reservation(ballot, asked)?;

        self.ballots.reserved.insert(asked.nonce, tx_id.clone());
        self.reservations += 1;
        if tx_id.is_rules() {
            self.changing = Some(tx_id.clone());
        }
        let Some(ballot) = self.ballots.get_mut(&tx_id).map(Arc::make_mut) else {
            return Ok(Effect::None);
        };
        ballot.reservation = Some(asked.clone());
        ballot.revision = step.revision;
        let reserved = Reserved {
            reservation: Some(asked.clone()),
            value: ballot.value.as_ref().map(wire::Choice::from),
            anew,
        };
        step.event(Some(&tx_id), Event::Reserved(reserved));
        let reason = format!("reserved as nonce {} of {}", asked.nonce, asked.account);
        if anew {
            // The old decisions and observations name the old nonce, and say nothing about the new
            // one.
            ballot.certificate = None;
            ballot.observed = None;
            ballot.reports.clear();
            ballot.reason = format!("a stranger took the nonce; {reason}");
            return Ok(Effect::Changed);
        }
        let was_unstarted = ballot.is_unstarted();
        let next = Move {
            row: 10,
            to: BallotState::Submitted,
            value: ballot.value.clone(),
            reason,
        };
        step.enter(ballot, next);
        if was_unstarted {
            release_unstarted(&mut self.members, ballot.votes.keys());
        }
        let good =
            |vote: &&crate::statement::Vote| vote.body.choice.value() == ballot.value.as_ref();
        for vote in ballot.counted_votes().filter(good) {
            let member = state_of(&mut self.members, &vote.node_id);
            // A banned member's reputation stays at what the ban made it.
            if member.ban.is_none() {
                let more = member.reputation.saturating_add(GOOD_VOTE);
                step.reputation(Some(&tx_id), member, &vote.node_id, more);
            }
        }
        Ok(Effect::Changed)
    }

    /// Row 10's guard.
    pub(super) fn check_settled(
        &self,
        ballot: &Ballot,
        step: &OpContext<'_>,
    ) -> Result<(), Refusal> {
        if self.move_of(ballot, step.now_ms).is_some() {
            return Err(Refusal::AdvanceFirst(ballot.tx_id.clone()));
        }
        // New rules wait until no ballot is SUBMITTED, so further nonces could delay them for ever.
        // After a handover, the old members also no longer control the money.
        if let Some(change) = &self.changing {
            return unproven(format!(
                "the ballot must wait for the change of rules {change}"
            ));
        }
        // The settle window is the last time in which a dissent or a double vote can stop the
        // payment.
        not_before(ballot.settled_ms().unwrap_or(ballot.since_ms), step)
    }

    fn check_reservation(&self, ballot: &Ballot, asked: &Reservation) -> Result<(), Refusal> {
        let wrong = |why: String| Err(Refusal::WrongReservation(why));
        let Some(next) = self.next_reservation(ballot) else {
            return wrong("this ballot cannot have a reservation".into());
        };
        if asked.account != next.account {
            return wrong(format!("the account must be {}", next.account));
        }
        // The chain executes each nonce once and may wait at a gap, so no nonce may be given twice
        // or skipped.
        if asked.nonce != next.nonce {
            return wrong(format!(
                "the nonce must be {}, not {}",
                next.nonce, asked.nonce
            ));
        }
        if asked.payload != next.payload {
            return wrong("the payload does not match the tx_id and value".into());
        }
        Ok(())
    }

    fn check_nonce_taken(
        &self,
        ballot: &Ballot,
        observations: &[SignedStatement],
        step: &OpContext<'_>,
    ) -> Result<(), Refusal> {
        if !self.may_reserve_anew(ballot) {
            return unproven(
                "the ballot gets no new nonce, because it was given up or the rules are changing",
            );
        }
        let seen = agreed_observation(ballot, self.observers(ballot), observations, step)?;
        check_round(ballot, &seen)?;
        match seen.outcome {
            ChainOutcome::NonceTaken => Ok(()),
            _ => unproven("the observations do not say that the nonce was taken"),
        }
    }

    pub(super) fn certify(
        &mut self,
        op: &CertifyOp,
        step: &mut OpContext<'_>,
    ) -> Result<Effect, Refusal> {
        let tx_id = tx_id(&op.tx_id)?;
        let ballot = self.known_ballot(&tx_id)?;
        if ballot.certificate.is_some() {
            return Ok(Effect::None);
        }
        let Some(value) = &ballot.value else {
            return unproven("nothing is reserved for this ballot yet");
        };
        // An undecided ballot can still be aborted, so it must have no certificate.
        if !ballot.is_decided() {
            return unproven("nothing is reserved for this ballot yet");
        }
        let decisions = match std::mem::take(&mut step.origin.known) {
            Known::Decisions(decisions) => decisions,
            _ => step
                .open_threshold::<DecisionBody>(&op.decisions, &ballot.rules)?
                .into_iter()
                .map(|decision| (decision.node_id, decision.body))
                .collect(),
        };
        for (node_id, body) in &decisions {
            if body.tx_id != tx_id || body.value != *value || body.reservation != ballot.reservation
            {
                return unproven(format!(
                    "the decision of {node_id} is not for this ballot's value and reservation"
                ));
            }
        }
        let proof = DecisionProof {
            votes: ballot.deciding_votes(),
            decisions: op.decisions.clone(),
            calls: ballot.calls().to_vec(),
        };
        let Some(ballot) = self.ballots.get_mut(&tx_id).map(Arc::make_mut) else {
            return Ok(Effect::None);
        };
        ballot.certificate = Some(proof.clone());
        ballot.revision = step.revision;
        let certified = Certified { proof: Some(proof) };
        step.event(Some(&tx_id), Event::Certified(certified));
        if ballot.reservation.is_some() && !ballot.rules.settlement().is_observed() {
            let next = Move {
                row: 18,
                to: BallotState::Confirmed,
                value: ballot.value.clone(),
                reason: format!("{} trustees signed its certificate", decisions.len()),
            };
            step.enter(ballot, next);
        }
        Ok(Effect::Changed)
    }

    /// Rows 11 to 13.
    pub(super) fn conclude(
        &mut self,
        op: &ConcludeOp,
        step: &mut OpContext<'_>,
    ) -> Result<Effect, Refusal> {
        use BallotState::{Confirmed, Failed, Submitted};
        let tx_id = tx_id(&op.tx_id)?;
        let ballot = self.observable(&tx_id).ok_or_else(|| self.absent(&tx_id))?;
        let seen = agreed_observation(ballot, self.observers(ballot), &op.observations, step)?;
        let (row, to, what) = match seen.outcome {
            ChainOutcome::Confirmed => (11, Confirmed, "saw it on the chain"),
            ChainOutcome::Reverted if seen.tx_hash.is_empty() => {
                (12, Failed, "saw that the same was paid before")
            }
            ChainOutcome::Reverted => (12, Failed, "saw it fail on the chain"),
            ChainOutcome::Cancelled => (12, Failed, "saw its cancellation on the chain"),
            ChainOutcome::NonceTaken if !ballot.given_up => (
                12,
                Failed,
                "saw its nonce taken while the rules changed: vote again, under a new tx_id",
            ),
            // The ballot was given up and its nonce is gone, so it can never reach the chain.
            ChainOutcome::NonceTaken => (12, Failed, "saw its nonce taken after it was given up"),
            ChainOutcome::Undone => (13, Submitted, "saw a reorganisation undo it"),
            ChainOutcome::Unspecified => return malformed("the outcome is missing"),
        };
        let from = ballot.state;
        let before = ballot.observed.as_ref().map(|observed| observed.outcome);
        if from == to && before == Some(seen.outcome) {
            return Ok(Effect::None);
        }
        let given = match row {
            13 => matches!(from, Confirmed | Failed),
            _ => from == Submitted,
        };
        if !given {
            return Err(Refusal::IllegalMove { from, to });
        }
        check_round(ballot, &seen)?;
        match seen.outcome {
            // If the handover could fail on another branch, the old members could pay a ballot
            // there that the new members have aborted.
            ChainOutcome::Undone if self.is_enacting() => {
                return unproven("the next epoch begins first");
            }
            ChainOutcome::Confirmed if ballot.certificate.is_none() => {
                return unproven("there is no certificate in the log yet");
            }
            // Owners of the account can cancel by hand, too.
            ChainOutcome::Cancelled
                if ballot.given_up || ballot.rules.settlement().has_owners() => {}
            ChainOutcome::NonceTaken if !self.may_reserve_anew(ballot) => {}
            ChainOutcome::Cancelled | ChainOutcome::NonceTaken if !ballot.given_up => {
                return unproven("the submission was not given up");
            }
            _ => {}
        }
        let concluded = Concluded {
            outcome: seen.outcome.into(),
            tx_hash: seen.tx_hash.clone(),
            block_number: seen.block_number,
            block_hash: seen.block_hash.clone(),
        };
        let mut reason = format!("{} trustees {what}", self.observers(ballot).threshold());
        // A payment marker does not say in which block it was set.
        if self.rules.exclusion() != Some(Exclusion::Marker) {
            reason += &format!(", block {}", seen.block_number);
        }
        step.event(Some(&tx_id), Event::Concluded(concluded));
        self.ballots.revive(&tx_id);
        self.conclude_change(&tx_id, to, &op.observations);
        self.end_attempts(seen.nonce, seen.outcome);
        if let Some(ballot) = self.ballots.get_mut(&tx_id).map(Arc::make_mut) {
            ballot.observed = Some(seen);
            ballot.reports = Default::default();
            // In the same round, observations from before a reorganisation could be replayed after
            // it.
            ballot.round = ballot.round.saturating_add(1);
            let value = ballot.value.clone();
            let next = Move {
                row,
                to,
                value,
                reason,
            };
            step.enter(ballot, next);
        }
        Ok(Effect::Changed)
    }

    pub(super) fn prove_abort(
        &mut self,
        op: &ProveAbortOp,
        step: &mut OpContext<'_>,
    ) -> Result<Effect, Refusal> {
        let tx_id = tx_id(&op.tx_id)?;
        let ballot = self.known_ballot(&tx_id)?;
        // An abort proof lets the next try start, so a ballot that can still be paid must never get
        // one.
        let Some(reason) = ballot.abort_reason() else {
            return unproven("the ballot is not aborted");
        };
        if !ballot.aborts.is_empty() {
            return Ok(Effect::None);
        }
        let aborts = step.open_threshold::<AbortBody>(&op.aborts, ballot.signers())?;
        for abort in &aborts {
            if abort.body.tx_id != tx_id || abort.body.reason != reason {
                return unproven(format!(
                    "the abort statement of {} is not about this ballot's end",
                    abort.node_id
                ));
            }
        }
        if let Some(ballot) = self.ballots.get_mut(&tx_id).map(Arc::make_mut) {
            ballot.aborts.clone_from(&op.aborts);
            ballot.revision = step.revision;
        }
        let aborts = op.aborts.clone();
        step.event(Some(&tx_id), Event::AbortProven(AbortProven { aborts }));
        Ok(Effect::Changed)
    }

    pub(super) fn give_up(
        &mut self,
        op: &GiveUpOp,
        step: &mut OpContext<'_>,
    ) -> Result<Effect, Refusal> {
        let tx_id = tx_id(&op.tx_id)?;
        let ballot = self.known_ballot(&tx_id)?;
        if ballot.given_up {
            return Ok(Effect::None);
        }
        if ballot.state != BallotState::Submitted {
            return unproven("only a SUBMITTED ballot can be given up");
        }
        let threshold = ballot.rules.threshold();
        let acts = step.open_list::<OperatorActBody>(&op.acts, threshold, &ballot.rules)?;
        let nonce = ballot
            .rules
            .settlement()
            .nonce_to_give_up(ballot.reservation.as_ref());
        // An act may also approve the cancellation of its nonce. An act for another nonce would not
        // cancel this payment.
        let about = |body: &OperatorActBody| {
            body.kind == OperatorActKind::GiveUp
                && body.subject == tx_id.as_str()
                && Some(body.nonce) == nonce
        };
        if let Some(act) = acts.iter().find(|act| !about(&act.body)) {
            return unproven(format!(
                "the act of {} does not give up this submission",
                act.node_id
            ));
        }
        let counting = acts.iter().filter(|act| !self.is_banned(&act.node_id));
        if counting.count() < threshold {
            return unproven(format!(
                "{threshold} acts of members that are not banned are needed"
            ));
        }
        if let Some(ballot) = self.ballots.get_mut(&tx_id).map(Arc::make_mut) {
            ballot.given_up = true;
            ballot.cancellation = op.acts.clone();
            ballot.revision = step.revision;
        }
        self.attempts.renew_quotas();
        step.event(Some(&tx_id), Event::GivenUp(GivenUp {}));
        Ok(Effect::Changed)
    }

    pub(super) fn lease(
        &mut self,
        op: &LeaseOp,
        step: &mut OpContext<'_>,
    ) -> Result<Effect, Refusal> {
        let tx_id = tx_id(&op.tx_id)?;
        let holder = node_id(&op.node_id)?;
        if op.ttl_ms == 0 || op.ttl_ms > MAX_LEASE_MS {
            return malformed(format!("a lease lasts 1 to {MAX_LEASE_MS} ms"));
        }
        let ballot = self.known_ballot(&tx_id)?;
        if !ballot.rules.is_member(&holder) {
            return Err(Refusal::UnknownMember(holder));
        }
        if self.is_banned(&holder) {
            return Err(Refusal::Banned(holder));
        }
        if ballot.state != BallotState::Submitted {
            return unproven("only a SUBMITTED ballot can have a lease");
        }
        let until_ms = step.now_ms.saturating_add(op.ttl_ms);
        match &ballot.lease {
            Some(held) if held.holder == holder && held.until_ms == until_ms => {
                return Ok(Effect::None);
            }
            Some(held) if held.holder != holder && held.until_ms > step.now_ms => {
                return Err(Refusal::LeaseHeld {
                    holder: held.holder.clone(),
                    until_ms: held.until_ms,
                });
            }
            _ => {}
        }
        let changed = LeaseChanged {
            node_id: holder.to_string(),
            until_ms,
        };
        if let Some(ballot) = self.ballots.get_mut(&tx_id).map(Arc::make_mut) {
            ballot.lease = Some(Lease { holder, until_ms });
            ballot.revision = step.revision;
        }
        step.event(Some(&tx_id), Event::LeaseChanged(changed));
        Ok(Effect::Changed)
    }

    pub(super) fn release(
        &mut self,
        op: &ReleaseOp,
        step: &mut OpContext<'_>,
    ) -> Result<Effect, Refusal> {
        let tx_id = tx_id(&op.tx_id)?;
        let holder = node_id(&op.node_id)?;
        let held_by = |ballot: &&mut Arc<Ballot>| {
            let lease: Option<&NodeId> = ballot.lease.as_ref().map(|lease| &lease.holder);
            lease == Some(&holder)
        };
        let Some(ballot) = self.ballots.get_mut(&tx_id).filter(held_by) else {
            return Ok(Effect::None);
        };
        let ballot = Arc::make_mut(ballot);
        ballot.lease = None;
        ballot.revision = step.revision;
        step.event(Some(&tx_id), Event::LeaseChanged(LeaseChanged::default()));
        Ok(Effect::Changed)
    }
}

/// Rejects observations from an earlier round, because they say nothing about the chain since the
/// last conclusion.
fn check_round(ballot: &Ballot, seen: &ObservationBody) -> Result<(), Refusal> {
    match seen.round == ballot.round_for(seen.outcome) {
        true => Ok(()),
        false => unproven(format!(
            "the observations are of round {}, and the ballot is in round {}",
            seen.round, ballot.round
        )),
    }
}

/// What t members observed: exactly t equal observations of the ballot's reservation, or without
/// `observations` the reports that the ballot holds.
fn agreed_observation(
    ballot: &Ballot,
    observers: &Rules,
    observations: &[SignedStatement],
    step: &OpContext<'_>,
) -> Result<ObservationBody, Refusal> {
    let Some(reservation) = &ballot.reservation else {
        return unproven("nothing is reserved for this ballot yet");
    };
    if !ballot.rules.settlement().is_observed() {
        return unproven("this cluster has no chain to observe");
    }
    if let Some(reported) = ballot.reported()
        && observations.is_empty()
    {
        return Ok(reported.clone());
    }
    // Fewer than t members, or their endpoints, could otherwise fake a payment or a failure.
    let opened = step.open_threshold::<ObservationBody>(observations, observers)?;
    let Some(seen) = opened.first().map(|first| first.body.clone()) else {
        return unproven("there is no observation");
    };
    if opened.iter().any(|observation| observation.body != seen) {
        return unproven("the observations do not agree");
    }
    if seen.tx_id != ballot.tx_id
        || seen.account != reservation.account
        || seen.nonce != reservation.nonce
    {
        return unproven("the observations are about another reservation");
    }
    Ok(seen)
}

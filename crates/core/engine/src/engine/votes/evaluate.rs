//! Evaluates one transaction: which statements this node signs, what it passes to the log writer,
//! and what it does about the payment. Each evaluation starts afresh from the log and the collected
//! statements, so a lost reply needs no special handling.

use quorate_protocol::TxId;
use quorate_protocol::ballot::Ballot;
use quorate_protocol::statement::ObservationBody;
use quorate_protocol::wire::log_message::Said;
use quorate_protocol::wire::{self, BallotState, SignedStatement};

use super::spreading::after_slack;
use crate::api::Now;
use crate::engine::local::Journal;
use crate::engine::{Engine, Signing, Timer};

/// The first pause between two sendings of this node's own statements.
const FIRST_RESEND_MS: u64 = 1_000;
/// The longest such pause.
const LONGEST_RESEND_MS: u64 = 30_000;

/// A proof that t members' statements form together.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Proof {
    /// Their decisions for a nonce.
    Certificate(u64),
    Abort,
    Seen(ObservationBody),
}

/// The earlier of two times, where none is never.
pub(crate) fn earlier(a: Option<u64>, b: Option<u64>) -> Option<u64> {
    match (a, b) {
        (Some(a), Some(b)) => Some(a.min(b)),
        (a, b) => a.or(b),
    }
}

impl Engine {
    /// Looks at one transaction anew, does what is due, and sets its next alarm.
    pub(crate) fn evaluate(&mut self, now: Now, tx_id: &TxId) {
        if !self.is_live() {
            return;
        }
        self.follow_opened(now, tx_id);
        // Nearly every event leads here, and usually there is little to do. Look up the ballot and
        // these flags once, because no step below changes the ballot or sets the flags.
        let Some(local) = self.locals.get(tx_id) else {
            return;
        };
        let lacks_guard = local.journal == Journal::Known && local.guard.is_none();
        let is_parked = !local.parked.is_empty();
        let is_requested = local.is_requested;
        let is_awaited = !local.waiters.is_empty();
        let is_voting = local.own_vote.is_some();
        let ballot = self.state.ballot_as_it_is(tx_id);
        let ballot = ballot.as_deref();
        if let Some(ballot) = ballot {
            self.note_last_nonce(ballot);
        } else if let Some(collected) = self.state.observable(tx_id).cloned() {
            let wake = self.follow_result(now, &collected);
            self.nap(now, tx_id, wake);
            return self.retire(tx_id, Some(&collected));
        }
        if let Some(ballot) = ballot.filter(|ballot| !self.takes_part(ballot)) {
            // The ballot is from before this node joined or after it left.
            if is_parked {
                return;
            }
            self.reject_waiters(tx_id, &self.not_its_ballot(ballot));
            if ballot.closers.is_some() && self.is_member() {
                self.give_outcome(now, ballot);
            } else if !self.observes(ballot) {
                return self.drop_local(tx_id);
            }
            let wake = self.follow_result(now, ballot);
            self.nap(now, tx_id, wake);
            return self.retire(tx_id, Some(ballot));
        }
        if let Some(ballot) = ballot {
            if lacks_guard {
                self.adopt_own_vote(ballot);
            }
            if is_awaited {
                self.answer_waiters(ballot);
            }
            self.give_outcome(now, ballot);
        }
        if is_requested {
            self.vote_for_request(now, tx_id);
        }
        let mut wake = None;
        if is_voting {
            wake = self.follow_own_vote(now, tx_id);
        }
        if let Some(ballot) = ballot {
            wake = earlier(wake, self.follow_result(now, ballot));
            wake = earlier(wake, self.abstain(now, ballot));
        }
        self.nap(now, tx_id, wake);
        self.retire(tx_id, ballot);
    }

    /// Writes a ballot's proofs, delivers it and watches it. Returns when to do so again.
    fn follow_result(&mut self, now: Now, ballot: &Ballot) -> Option<u64> {
        if matches!(self.signing, Signing::Stopped(_)) {
            return self.resend_own(now, ballot);
        }
        self.write_proofs(now, ballot);
        let wake = earlier(self.deliver(now, ballot), self.resend_own(now, ballot));
        earlier(wake, self.watch_chain(now, ballot))
    }

    /// Queues each proof for the log once t matching statements have been collected.
    fn write_proofs(&mut self, now: Now, ballot: &Ballot) {
        if ballot.abort_reason().is_some() {
            if ballot.aborts.is_empty()
                && let Some(aborts) = self.abort_proof_in_hand(ballot)
            {
                self.write_proof(now, &ballot.tx_id, Proof::Abort, aborts, Said::Abort);
            }
            return;
        }
        if !ballot.is_decided() {
            return;
        }
        let nonce = ballot
            .reservation
            .as_ref()
            .map_or(0, |reserved| reserved.nonce);
        let tx_id = &ballot.tx_id;
        self.write_give_up(now, ballot);
        if ballot.certificate.is_none()
            && self.has_certificate(ballot)
            && let Some(decisions) = self.certificate_in_hand(ballot)
        {
            let proof = Proof::Certificate(nonce);
            self.write_proof(now, tx_id, proof, decisions, Said::Decision);
        }
        let Some(agreeing) = self.observations_in_hand(ballot) else {
            return;
        };
        if ballot.awaits_observation(agreeing.body) {
            let seen = Proof::Seen(agreeing.body.clone());
            let observations = agreeing.signed.into_iter().cloned().collect();
            self.write_proof(now, tx_id, seen, observations, Said::Observation);
        }
    }

    fn write_proof(
        &mut self,
        now: Now,
        tx_id: &TxId,
        proof: Proof,
        signed: Vec<SignedStatement>,
        said: fn(SignedStatement) -> Said,
    ) {
        if let Some(local) = self.locals.get_mut(tx_id)
            && !local.written.contains(&proof)
        {
            local.written.push(proof);
            self.writer
                .backlog
                .put_proof(now, signed.into_iter().map(said));
        }
    }

    /// Resends this node's statements about a ballot until the ballot has its proof.
    fn resend_own(&mut self, now: Now, ballot: &Ballot) -> Option<u64> {
        let slack_ms = self.slack_ms();
        let local = self.locals.get_mut(&ballot.tx_id)?;
        let undone = local.says_undone(ballot);
        let own = local.own_observation.as_ref();
        let is_observing = own.is_some_and(|own| own.signed.is_some());
        let open_question = match ballot.state {
            BallotState::Collecting | BallotState::ThresholdReached => false,
            BallotState::Submitted => ballot.certificate.is_none() || is_observing,
            BallotState::Confirmed | BallotState::Failed => {
                !ballot.is_proven() || undone && is_observing
            }
            _ => !ballot.is_proven(),
        };
        let silent = local.own_outcome.is_none() && !is_observing;
        if !open_question || silent {
            local.resend_mono = None;
            return None;
        }
        // Only the first repeat waits longer, so that faulty deputies gain no further time.
        let slack_ms = slack_ms * u64::from(local.resend_after_ms == FIRST_RESEND_MS);
        match local.resend_mono {
            None => {
                local.resend_after_ms = FIRST_RESEND_MS;
                local.resend_mono = Some(now.mono_ms + local.resend_after_ms);
            }
            Some(at) if at + slack_ms <= now.mono_ms => {
                let pause_ms = local.resend_after_ms;
                local.resend_after_ms = (pause_ms * 2).min(LONGEST_RESEND_MS);
                local.resend_mono = Some(now.mono_ms + local.resend_after_ms);
                let at = local.resend_mono;
                let mut batch = wire::Batch::default();
                local.add_own_statements(&mut batch);
                if let Some(deputies) = self.deputies(pause_ms) {
                    self.tell(&deputies, batch);
                } else if self.has_all_streams() || !self.remind(now, &ballot.tx_id) {
                    self.broadcast(now, batch);
                }
                return at;
            }
            Some(at) => return Some(after_slack(now, at, slack_ms)),
        }
        local.resend_mono
    }

    /// Queues the accusations that the log lacks, and the unbans that have t acts.
    pub(crate) fn evaluate_members(&mut self, now: Now) {
        if !self.is_live() || matches!(self.signing, Signing::Stopped(_)) {
            return;
        }
        let unsigned = self.sign_accusations(now);
        let unbans = self.unbans_in_hand().into_iter().map(Said::Act);
        self.writer.backlog.put_proof(now, unbans);
        let unwritten = self
            .accusations
            .unwritten(&self.state, &self.config.node_id);
        for accusation in unwritten {
            self.writer.backlog.put(now, Said::Accusation(accusation));
        }
        if let Some(at) = unsigned {
            self.timers.wake_at(Timer::Members, at);
        }
    }
}

//! Submits a certified transaction to the ledger, in the stages below. See "Exactly once" in
//! docs/protocol.md.
//!
//! | stage | action | next |
//! |---|---|---|
//! | Lease | Wait while a connected peer holds the 60 s lease. The lease is only advisory. | Row |
//! | Row | Write the PENDING row to the audit store. | Variants, once the row is durable |
//! | Variants | Read the transactions that were signed before from the audit store. | FirstLook |
//! | FirstLook | Look up the nonce on the chain. | Watching if ours is there. If nothing is there, Preparing, or Head if a variant is already signed. |
//! | Preparing | Sign a transaction without sending it. | Storing |
//! | Storing | Write its hash and bytes to the audit store. | Head, once they are durable |
//! | Head | Read the log's head linearizably, and catch up with it. | LastLook |
//! | LastLook | Look up the nonce again. | Sending if nothing is there. Head if there is no answer. |
//! | Sending | Send the bytes. After 5 failures in a row, pause. Never use a new nonce. | Watching if accepted. Preparing if the fee is too low. Otherwise Head. |
//! | Watching | Wait for t observations. | Head if the transaction disappears from the chain |
//!
//! After a crash the submission starts again at Lease. Every stage is safe to repeat, because the
//! reservation fixes the account, nonce and payload. Nothing is signed or sent until the
//! certificate is in the log.

use quorate_protocol::TxId;
use quorate_protocol::ballot::{Ballot, Lease};
use quorate_protocol::wire::{BallotState, Reservation};

use super::{Engine, Pending};
use crate::api::{
    Alert, AuditAnswer, AuditAsk, ChainAnswer, ChainAsk, Effect, LookHint, Now, Prepared,
    SendOutcome, Sighting, Ticket,
};

/// The longest wait for another node's lease: its 60 s, plus 30 s for clock error.
const LEASE_PATIENCE_MS: u64 = 90_000;

/// How long an answer is waited for before the step is taken again.
pub(super) const ANSWER_MS: u64 = 10_000;

/// Sendings in a row, and the first pause between them, which doubles.
const TRIES: u32 = 5;
const FIRST_PAUSE_MS: u64 = 100;

/// The pause after all tries have failed.
const LONG_PAUSE_MS: u64 = 10_000;

/// First and longest pause between two looks at the chain.
pub(super) const LOOK_MS: (u64, u64) = (50, 2_000);

/// How long a transaction that was taken may be invisible before it is sent again.
const INVISIBLE_MS: u64 = 2_000;

/// The stage that a submission has reached.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
enum Stage {
    #[default]
    Idle,
    Lease,
    Row,
    Variants,
    FirstLook,
    Preparing,
    Storing,
    Head,
    /// The log must be read up to this segment.
    Awaiting(u64),
    LastLook,
    Sending,
    Watching,
}

/// One submission, as far as this process has come with it.
#[derive(Clone, Debug, Default)]
pub(super) struct Submission {
    step: Stage,
    /// The question under way, and when it is asked again.
    asked: Option<(Ticket, u64)>,
    /// Nothing is done before this monotonic time.
    pause_until: u64,
    begun_mono: u64,
    watching_since: u64,
    tries: u32,
    /// Whether an alert about the failed tries was raised.
    told: bool,
    /// How often this process sent it.
    pub(super) attempts: u32,
    fee: u32,
    variants: Vec<(u32, Prepared)>,
}

impl Submission {
    /// Hash of the latest variant; empty before one is signed.
    pub(super) fn tx_hash(&self) -> Vec<u8> {
        let latest = self.variants.last();
        latest
            .map(|(_, prepared)| prepared.tx_hash.clone())
            .unwrap_or_default()
    }

    /// Whether this is the question under way.
    fn is_asked(&self, ticket: Ticket) -> bool {
        self.asked.is_some_and(|(asked, _)| asked == ticket)
    }

    fn go(&mut self, step: Stage) {
        self.step = step;
        self.asked = None;
    }

    fn pause(&mut self, now: Now, ms: u64, then: Stage) {
        self.go(then);
        self.pause_until = now.mono_ms + ms;
    }

    /// The chain does not show the transaction, so it was dropped or undone by a reorganisation.
    /// Sends the same bytes again.
    pub(super) fn not_seen(&mut self, now: Now) {
        if self.step == Stage::Watching && now.mono_ms >= self.watching_since + INVISIBLE_MS {
            self.go(Stage::Head);
        }
    }

    /// Schedules a retry from this stage, with exponential backoff. Returns true, once per
    /// submission, when so many tries have failed that an alert is needed.
    fn try_again(&mut self, now: Now, from: Stage) -> bool {
        self.tries += 1;
        if self.tries < TRIES {
            self.pause(now, FIRST_PAUSE_MS << (self.tries - 1), from);
            return false;
        }
        self.tries = 0;
        self.pause(now, LONG_PAUSE_MS, from);
        !std::mem::replace(&mut self.told, true)
    }
}

impl Engine {
    /// Takes the steps that can be taken now.
    pub(super) fn walk_submission(&mut self, now: Now, ballot: &Ballot) -> Option<u64> {
        if let Some(safe) = ballot.rules.safe() {
            return self.deliver(now, ballot, safe);
        }
        let tx_id = &ballot.tx_id;
        let go_on = self.config.submits
            && self.is_in_service()
            && ballot.state == BallotState::Submitted
            && ballot.certificate.is_some()
            && !ballot.given_up;
        if !go_on {
            if let Some(local) = self.locals.get_mut(tx_id)
                && local.submission.step != Stage::Idle
            {
                local.submission.go(Stage::Idle);
            }
            return None;
        }
        let reservation = ballot.reservation.as_ref()?;
        let value = ballot.value.as_ref()?;
        // Nobody waits for a holder that is gone.
        let is_there = |holder| self.is_own(holder) || self.peers.contains_key(holder);
        let lease = ballot
            .lease
            .as_ref()
            .filter(|lease| is_there(&lease.holder));
        let (position, turn) = (self.position(), self.turn());
        let own = self.config.node_id.clone();
        loop {
            let submission = &mut self.locals.get_mut(tx_id)?.submission;
            if submission.pause_until > now.mono_ms {
                return Some(submission.pause_until);
            }
            if let Some((_, again)) = submission.asked {
                if again > now.mono_ms {
                    return Some(again);
                }
                submission.asked = None;
                // No answer: what was read of the log before may be old by now.
                if matches!(submission.step, Stage::LastLook | Stage::Sending) {
                    submission.go(Stage::Head);
                }
            }
            match submission.step {
                Stage::Idle => {
                    let is_ours = lease.is_some_and(|lease| lease.holder == own);
                    let delay = if is_ours { 0 } else { turn * self.stagger_ms() };
                    let submission = &mut self.locals.get_mut(tx_id)?.submission;
                    // The delay also staggers the nodes that stop waiting for a lease.
                    submission.begun_mono = now.mono_ms + delay;
                    submission.pause_until = submission.begun_mono;
                    submission.go(Stage::Lease);
                }
                Stage::Lease => {
                    let patience = submission.begun_mono + LEASE_PATIENCE_MS;
                    // Of those that wait for its end the first in turn goes on.
                    let after_ms = turn * LEASE_PATIENCE_MS;
                    let until = |lease: &Lease| match lease.holder == own {
                        true => lease.until_ms,
                        false => lease.until_ms.saturating_add(after_ms),
                    };
                    let held = lease.filter(|lease| until(lease) > now.wall_ms);
                    match held {
                        Some(lease) if lease.holder == own => {
                            submission.go(Stage::Row);
                        }
                        _ if patience <= now.mono_ms => submission.go(Stage::Row),
                        Some(lease) => {
                            let free = now.mono_ms + (until(lease) - now.wall_ms);
                            return Some(free.min(patience));
                        }
                        // The certificate's writer has lost its lease, or does not submit.
                        None => submission.go(Stage::Row),
                    }
                }
                Stage::Row => {
                    let ask = AuditAsk::Pending {
                        tx_id: tx_id.clone(),
                        value: value.clone(),
                        reservation: reservation.clone(),
                    };
                    return self.ask_audit(now, tx_id, ask);
                }
                Stage::Variants => {
                    let ask = AuditAsk::Variants {
                        tx_id: tx_id.clone(),
                        nonce: reservation.nonce,
                    };
                    return self.ask_audit(now, tx_id, ask);
                }
                Stage::FirstLook | Stage::LastLook => {
                    let ask = look(reservation);
                    return self.ask_chain(now, tx_id, ask);
                }
                Stage::Preparing => {
                    let attempt = submission.fee;
                    let ask = ChainAsk::Prepare {
                        reservation: reservation.clone(),
                        attempt,
                    };
                    return self.ask_chain(now, tx_id, ask);
                }
                Stage::Storing => {
                    let Some((attempt, prepared)) = submission.variants.last().cloned() else {
                        submission.go(Stage::Preparing);
                        continue;
                    };
                    let ask = AuditAsk::Variant {
                        tx_id: tx_id.clone(),
                        nonce: reservation.nonce,
                        attempt,
                        prepared,
                    };
                    return self.ask_audit(now, tx_id, ask);
                }
                Stage::Head => {
                    let ticket = self.ask(now, Pending::SubmissionHead(tx_id.clone()));
                    self.out.push(Effect::ReadHead { ticket });
                    let again = now.mono_ms + ANSWER_MS;
                    self.locals.get_mut(tx_id)?.submission.asked = Some((ticket, again));
                    return Some(again);
                }
                Stage::Awaiting(head) => {
                    if position < head {
                        // Segments touch the transaction only when they are about
                        // it, so look again soon.
                        return Some(now.mono_ms + 10);
                    }
                    submission.go(Stage::LastLook);
                }
                Stage::Sending => {
                    let Some((_, prepared)) = submission.variants.last() else {
                        submission.go(Stage::Preparing);
                        continue;
                    };
                    let raw = prepared.raw.clone();
                    return self.ask_chain(now, tx_id, ChainAsk::Send { raw });
                }
                // The observers say when there is something to do again.
                Stage::Watching => return None,
            }
        }
    }

    fn ask_audit(&mut self, now: Now, tx_id: &TxId, ask: AuditAsk) -> Option<u64> {
        let ticket = self.ask(now, Pending::Submission(tx_id.clone()));
        self.out.push(Effect::Audit { ticket, ask });
        let again = now.mono_ms + ANSWER_MS;
        self.locals.get_mut(tx_id)?.submission.asked = Some((ticket, again));
        Some(again)
    }

    fn ask_chain(&mut self, now: Now, tx_id: &TxId, ask: ChainAsk) -> Option<u64> {
        let ticket = self.ask(now, Pending::Submission(tx_id.clone()));
        self.out.push(Effect::Chain { ticket, ask });
        let again = now.mono_ms + ANSWER_MS;
        self.locals.get_mut(tx_id)?.submission.asked = Some((ticket, again));
        Some(again)
    }

    pub(super) fn submission_head(
        &mut self,
        now: Now,
        ticket: Ticket,
        tx_id: &TxId,
        head: Result<u64, String>,
    ) {
        // An answer that was waited for in vain may be old by now; it was asked again.
        if let Some(local) = self.locals.get_mut(tx_id)
            && local.submission.is_asked(ticket)
        {
            match head {
                Ok(head) => local.submission.go(Stage::Awaiting(head)),
                Err(_) => local.submission.pause(now, 1_000, Stage::Head),
            }
            self.touch(tx_id);
        }
    }

    pub(super) fn audit_answered(&mut self, now: Now, ticket: Ticket, answer: AuditAnswer) {
        let Some(Pending::Submission(tx_id)) = self.answered(ticket).map(|asked| asked.what) else {
            return;
        };
        let mut alert = None;
        if let Some(local) = self.locals.get_mut(&tx_id)
            && local.submission.is_asked(ticket)
        {
            let submission = &mut local.submission;
            let step = submission.step;
            match (step, answer) {
                (Stage::Row, AuditAnswer::Done) => submission.go(Stage::Variants),
                (Stage::Variants, AuditAnswer::Variants(variants)) => {
                    submission.fee = variants.last().map_or(0, |(attempt, _)| *attempt);
                    submission.variants = variants;
                    submission.go(Stage::FirstLook);
                }
                (Stage::Storing, AuditAnswer::Done) => submission.go(Stage::Head),
                (_, AuditAnswer::Conflict(detail)) => {
                    submission.pause(now, LONG_PAUSE_MS, step);
                    alert = Some(format!("the audit store refuses the submission: {detail}"));
                }
                // The audit store is unavailable. Submissions pause, but votes are still accepted.
                _ => submission.pause(now, 1_000, step),
            }
        }
        if let Some(detail) = alert {
            let tx_id = tx_id.clone();
            self.alert(Alert::Submission { tx_id, detail });
        }
        self.touch(&tx_id);
    }

    pub(super) fn chain_answered(&mut self, now: Now, ticket: Ticket, answer: ChainAnswer) {
        match self.answered(ticket).map(|asked| asked.what) {
            Some(Pending::Handover(tx_id, handed)) => {
                self.handed_over(now, ticket, (tx_id, handed), &answer);
            }
            Some(Pending::ObserverLook(tx_id)) => {
                self.looked(now, ticket, &tx_id, answer);
                self.touch(&tx_id);
            }
            Some(Pending::Submission(tx_id)) => {
                self.submission_chain(now, ticket, &tx_id, answer);
                self.touch(&tx_id);
            }
            _ => {}
        }
    }

    fn submission_chain(&mut self, now: Now, ticket: Ticket, tx_id: &TxId, answer: ChainAnswer) {
        let Some(ballot) = self.state.ballot(tx_id) else {
            return;
        };
        let payload = ballot.reservation.as_ref().map(|r| r.payload.clone());
        let Some(local) = self.locals.get_mut(tx_id) else {
            return;
        };
        if !local.submission.is_asked(ticket) {
            return;
        }
        let submission = &mut local.submission;
        let step = submission.step;
        let mut vain: Option<String> = None;
        match (step, answer) {
            (Stage::FirstLook, ChainAnswer::Seen(Sighting::Nothing)) => {
                let signed = !submission.variants.is_empty();
                submission.go(if signed {
                    Stage::Head
                } else {
                    Stage::Preparing
                });
            }
            (Stage::LastLook, ChainAnswer::Seen(Sighting::Nothing)) => {
                submission.go(Stage::Sending)
            }
            (Stage::FirstLook | Stage::LastLook, ChainAnswer::Seen(seen)) => {
                let there = match &seen {
                    Sighting::Pending { payload, .. } | Sighting::Included { payload, .. } => {
                        Some(payload)
                    }
                    Sighting::Nothing | Sighting::Unused { .. } | Sighting::Final { .. } => None,
                };
                // There is nothing to send, whether the transaction is ours or not. The observers
                // report it once it is deep enough. A pending foreign transaction may still be
                // dropped.
                let foreign = there != payload.as_ref();
                if foreign && matches!(seen, Sighting::Pending { .. }) {
                    // What was read of the log will be old by then.
                    let again = match step {
                        Stage::LastLook => Stage::Head,
                        _ => step,
                    };
                    submission.pause(now, LONG_PAUSE_MS, again);
                } else {
                    submission.watching_since = now.mono_ms;
                    submission.go(Stage::Watching);
                }
                local.look_mono = Some(now.mono_ms);
            }
            (Stage::Preparing, ChainAnswer::Prepared(prepared)) => {
                let known = submission
                    .variants
                    .iter()
                    .any(|(_, known)| *known == prepared);
                if !known {
                    submission.variants.push((submission.fee, prepared));
                }
                submission.go(Stage::Storing);
            }
            (Stage::Sending, ChainAnswer::Sent(outcome)) => {
                submission.attempts += 1;
                let attempts = submission.attempts;
                match outcome {
                    SendOutcome::Accepted => {
                        submission.tries = 0;
                        submission.told = false;
                        submission.watching_since = now.mono_ms;
                        submission.go(Stage::Watching);
                        local.look_mono = Some(now.mono_ms);
                        local.look_after_ms = LOOK_MS.0;
                    }
                    // Never a new nonce: look who used it.
                    SendOutcome::NonceTooLow => {
                        let told = submission.try_again(now, Stage::Head);
                        vain = told.then(|| "the chain says that the nonce was used".into());
                    }
                    SendOutcome::Unknown(why) => {
                        vain = submission.try_again(now, Stage::Head).then_some(why);
                    }
                    SendOutcome::Underpriced => {
                        submission.fee += 1;
                        let told = submission.try_again(now, Stage::Preparing);
                        vain = told.then(|| "the fee is too low".into());
                    }
                }
                let ask = AuditAsk::Attempted {
                    tx_id: tx_id.clone(),
                    attempts,
                };
                // Nobody waits for this one; its answer finds no question.
                let ticket = self.ask(now, Pending::Unawaited);
                self.out.push(Effect::Audit { ticket, ask });
            }
            (Stage::Sending, answer) => {
                let why = match answer {
                    ChainAnswer::Unavailable(why) => why,
                    _ => "the chain's answer does not match the request".into(),
                };
                vain = submission.try_again(now, Stage::Head).then_some(why);
            }
            (Stage::LastLook, _) => submission.pause(now, 1_000, Stage::Head),
            // The endpoint is unavailable.
            _ => submission.pause(now, 1_000, step),
        }
        if let Some(why) = vain {
            let tx_id = tx_id.clone();
            let detail = format!(
                "sending failed {TRIES} times in a row, and the node keeps trying; the last error \
                 was: {why}"
            );
            self.alert(Alert::Submission { tx_id, detail });
        }
    }

    /// Discards everything about the old nonce after another transaction took it and a new nonce
    /// was reserved.
    pub(super) fn reserved_anew(&mut self, tx_id: &TxId) {
        if let Some(local) = self.locals.get_mut(tx_id) {
            local.decisions.clear();
            local.observations.clear();
            local.own_observation = None;
            local.submission = Submission::default();
            local.look_mono = None;
            // A pending answer is about the old nonce. Applied to the new nonce, it would report
            // that one as taken too, and leave a gap that nothing fills.
            local.looking = None;
        }
    }
}

pub(super) fn look(reservation: &Reservation) -> ChainAsk {
    ChainAsk::Look {
        reservation: reservation.clone(),
        hint: LookHint::default(),
    }
}

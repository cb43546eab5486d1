//! Decides whether this node signs a decision or an attempt, and whether it sends a transaction.
//!
//! Besides the bars of every deed, these apply:
//!
//! | bar | decision | attempt | send |
//! |---|---|---|---|
//! | t trustees have given the payment up | withheld | only the cancellation | only the cancellation |
//! | fewer than t members hold the replicated log | withheld | withheld | |
//! | the account is not verified | withheld for a starting point | withheld for a handover | withheld for a handover |
//! | a fee ceiling | | withheld | withheld if this node's wallet pays |

use std::sync::Arc;

use quorate_protocol::attempt::{Attempt, AttemptId, Cause};
use quorate_protocol::ballot::Ballot;
use quorate_protocol::statement::{AttemptBody, AttemptSignatureBody, DecisionBody};
use quorate_protocol::wire::BallotState;

use super::{Deed, Permit, Statement};
use crate::api::{Delivery, Now, Reject};
use crate::engine::Engine;

/// Why this trustee would not sign an attempt.
pub(crate) struct Objection {
    pub(crate) cause: Cause,
    pub(crate) detail: String,
}

impl Engine {
    /// Whether this node's decision could cause a payment that is given up, or that its pause stops.
    pub(crate) fn withholds_decision(&self, ballot: &Ballot) -> bool {
        // A node that merely cannot sign now still stands by the decision that it has signed.
        let is_paused = ballot.is_decided() && self.pause_bars(Deed::Decide(ballot)).is_some();
        is_paused || (ballot.given_up && !self.is_spent(ballot))
    }

    /// Lets the decision of a ballot pass.
    pub(crate) fn permit_decision(&mut self, ballot: &Ballot) -> Option<Permit<Statement>> {
        // Until it is SUBMITTED, a ballot can still be aborted, and a decision cannot be taken back.
        if !ballot.is_decided() {
            return None;
        }
        if self.withholds_decision(ballot) || !self.may(Deed::Decide(ballot)) {
            return None;
        }
        // Under a wrong starting point, a ballot without a certificate can end without a
        // cancellation, because no attempt can pay it.
        if self.awaits_start(ballot) && !self.is_spent(ballot) {
            return None;
        }
        // A store that forks the log could otherwise have one outcome signed on each branch.
        if !self.is_held(&ballot.tx_id, self.state.rules().threshold()) {
            return None;
        }
        let body = DecisionBody {
            tx_id: ballot.tx_id.clone(),
            value: ballot.value.clone()?,
            reservation: ballot.reservation.clone(),
        };
        let statement = self.checked_statement(&ballot.rules, &body).ok()?;
        Some(Permit(statement))
    }

    /// Why this trustee would not sign an attempt whose parameters are right.
    pub(crate) fn objection(&self, now: Now, attempt: &Attempt) -> Option<Objection> {
        let first = attempt.draft.nonces.start;
        if let Err(bar) = self.check_bars(Deed::SignAttempt(attempt)) {
            return Some(match bar {
                Reject::Unavailable { why, .. } => Objection {
                    cause: Cause::Signatures,
                    detail: why,
                },
                _ => Objection {
                    cause: Cause::Pause,
                    detail: self.pause_advice(first, self.has_paying_rival(attempt, first)),
                },
            });
        }
        if attempt.is_handover
            && let Some(wait) = self.handover_objection(now, first)
        {
            return Some(Objection {
                cause: wait.cause,
                detail: wait.detail,
            });
        }
        let exceeded = self.too_dear(now, attempt)?;
        Some(Objection {
            cause: Cause::Fee,
            detail: exceeded.into(),
        })
    }

    /// Lets this node's proposal of an attempt pass.
    pub(crate) fn permit_proposal(
        &self,
        now: Now,
        attempt: &Attempt,
        number: u64,
    ) -> Option<Permit<Statement>> {
        if self.objection(now, attempt).is_some() {
            return None;
        }
        let body = AttemptBody {
            number,
            draft: attempt.draft.clone(),
        };
        Some(Permit(self.statement(&attempt.rules, &body)))
    }

    /// Lets the chain key sign an attempt of the replicated log.
    pub(crate) fn permit_attempt(&self, now: Now, id: &AttemptId) -> Option<Permit<Arc<Attempt>>> {
        // The log wants no signature for an attempt that pays what t trustees have given up.
        if !self.state.awaits_signature(id, &self.config.node_id) {
            return None;
        }
        let attempt = self.state.attempt(id)?;
        // An attempt that fewer than t members hold may be on a losing branch of the log. The chain
        // could then execute a payment that the surviving branch lacks.
        let is_held = attempt.segment <= self.committed();
        if !is_held || self.objection(now, attempt).is_some() {
            return None;
        }
        Some(Permit(attempt.clone()))
    }

    /// Lets the statement pass that publishes the chain key's signatures. An operator may have
    /// paused while that key was signing.
    pub(crate) fn permit_signatures(
        &self,
        now: Now,
        body: &AttemptSignatureBody,
    ) -> Option<Permit<Statement>> {
        let _attempt = self.permit_attempt(now, &body.attempt)?;
        Some(Permit(self.statement(self.state.rules(), body)))
    }

    /// Lets a complete attempt pass to the chain.
    pub(crate) fn permit_send(&self, now: Now, attempt: &Attempt) -> Option<Permit<Delivery>> {
        // The signatures may be older than a pause, which must still keep this node from sending
        // the payment.
        if !self.config.submits || !self.may(Deed::SendAttempt(attempt)) {
            return None;
        }
        let nonces = attempt.draft.nonces.clone();
        // A handover moves all the money, so its destination is checked even if others have signed.
        if attempt.is_handover && self.handover_objection(now, nonces.start).is_some() {
            return None;
        }
        // A complete attempt stays valid after a give-up, and would compete with the cancellation.
        if !self.state.still_wants(attempt) {
            return None;
        }
        // The wallet signs when the attempt is sent, so its ceilings are checked then too.
        if attempt.is_paid_by_proposer() && self.too_dear(now, attempt).is_some() {
            return None;
        }
        Some(Permit(Delivery {
            // The audit trail has the rows of all earlier nonces once it has that of the last.
            nonce: nonces.clone().next_back().unwrap_or(nonces.start),
            call: attempt.rules.settlement().attempts()?.assemble(attempt)?,
            gas: 0,
            changes_owners: attempt.is_handover,
            is_batch: false,
        }))
    }

    /// Whether this node may send a ballot's transaction, on a chain without attempts.
    pub(crate) fn may_deliver(&self, ballot: &Ballot) -> bool {
        // Only the signatures of t members make a reservation binding. Without them, another branch
        // of the log could still abort a ballot that the chain has already paid.
        let is_approved = ballot.certificate.is_some() || ballot.given_up;
        self.config.submits
            && self.is_in_service()
            && is_approved
            && ballot.state == BallotState::Submitted
            && self.may(Deed::Deliver(ballot))
    }

    /// Lets that transaction pass. For a ballot that was given up, it is the cancellation.
    pub(crate) fn permit_delivery(&self, ballot: &Ballot) -> Option<Permit<Delivery>> {
        if !self.may_deliver(ballot) {
            return None;
        }
        ballot.delivery().map(Permit)
    }
}

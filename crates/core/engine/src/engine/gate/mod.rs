//! The one gate that decides whether this node may approve, vote, sign or send.
//!
//! Only the code in this folder can create a [`Permit`], and [`outbox`] lets no signature, delivery
//! or vote leave the engine without one. A new reason to withhold any of them belongs here.
//!
//! | bar | approvals and votes for a value | decisions and attempts | sends |
//! |---|---|---|---|
//! | a pause | withheld | withheld | withheld |
//! | a quarantine | withheld | withheld | |
//! | signing has stopped, as after a detected fork | withheld | withheld | withheld |
//! | no valid policy, wrong decimals or a wrong clock | withheld | | |
//! | a give-up that this node has kept | withheld | | |
//! | the further bars in | [`approvals`], [`votes`] | [`settlement`] | [`settlement`] |
//!
//! One missing decision would block every later nonce. Once a ballot has its nonce, the only stops
//! are therefore a pause and t give-ups. Stops, abstentions and aborts pass without any check.
//! [`super::pause`] says what a pause lets through.

mod approvals;
mod outbox;
mod settlement;
mod state;
mod votes;

use std::ops::Deref;

use quorate_protocol::attempt::Attempt;
use quorate_protocol::ballot::Ballot;
use quorate_protocol::{TxId, Value, command, reasons};

use crate::api::{ClockVerdict, Now, Reject};
use crate::engine::Engine;
pub(crate) use outbox::{Outbox, Statement};
pub(crate) use settlement::Objection;
pub(crate) use state::Gate;
pub(crate) use votes::{Grounds, PermittedVote, Voter};
pub use votes::{Holding, OwedVote};

/// When a client should try again after a refusal because of the clock.
const CLOCK_RETRY_MS: u64 = 10_000;

/// Something that the gate has let pass. The permit holds what is signed or sent, so it cannot be
/// used for anything else. Use it in the same event, because the next event may bring a stop.
#[must_use]
pub(crate) struct Permit<T>(T);

impl<T> Deref for Permit<T> {
    type Target = T;

    fn deref(&self) -> &T {
        &self.0
    }
}

/// A step that this node can take towards a payment.
#[derive(Clone, Copy)]
pub(crate) enum Deed<'a> {
    /// Approve the request with this id and value.
    Approve(&'a TxId, &'a Value),
    /// Vote for a value in this ballot.
    Vote(&'a TxId, &'a Value),
    /// Sign a ballot's decision.
    Decide(&'a Ballot),
    /// Propose or sign an attempt.
    SignAttempt(&'a Attempt),
    /// Send a complete attempt to the chain.
    SendAttempt(&'a Attempt),
    /// Send a ballot's transaction or its cancellation, on a chain without attempts.
    Deliver(&'a Ballot),
}

impl Engine {
    /// Applies the bars that the table of this module names. Every permit begins with this check.
    pub(crate) fn check_bars(&self, deed: Deed<'_>) -> Result<(), Reject> {
        let not_signing = || self.not_signing(self.clock.now);
        let bar = self.pause_bars(deed).or_else(|| match deed {
            // The policy's delays and limits depend on the clock, and its amounts on the decimals.
            // If either is wrong, the policy could allow a payment that it is meant to hold.
            Deed::Approve(tx_id, value) | Deed::Vote(tx_id, value) => self
                .give_up_refusal(tx_id)
                .or_else(|| self.unusable_policy())
                .or_else(not_signing)
                .or_else(|| self.wrong_clock())
                .or_else(|| self.wrong_decimals(tx_id, value)),
            Deed::Decide(_) | Deed::SignAttempt(_) => not_signing(),
            Deed::SendAttempt(_) | Deed::Deliver(_) if self.is_stopped() => not_signing(),
            Deed::SendAttempt(_) | Deed::Deliver(_) => None,
        });
        bar.map_or(Ok(()), Err)
    }

    pub(crate) fn may(&self, deed: Deed<'_>) -> bool {
        self.check_bars(deed).is_ok()
    }

    /// Says why the node would neither approve a request nor vote for it now.
    pub fn bar_of(&self, tx_id: &TxId, value: &Value) -> Option<Reject> {
        self.check_bars(Deed::Approve(tx_id, value)).err()
    }

    /// Says so if this node has kept a give-up for a payment that has no nonce yet. A cancellation
    /// can lose the race against its payment, so the node must not help the payment to a nonce.
    pub fn give_up_refusal(&self, tx_id: &TxId) -> Option<Reject> {
        if !self.keeps_give_up(tx_id) {
            return None;
        }
        let tx_id = tx_id.user_id();
        if self.state.is_used(&tx_id) {
            return None;
        }
        Some(Reject::Policy {
            reason: reasons::GIVEN_UP,
            why: format!(
                "an operator of this trustee has given {tx_id} up, so its node neither approves \
                 it nor votes for it. The other trustees can still pay it if enough of them \
                 approve. If the payment is wanted after all, an operator can run {}",
                command!(on self.account_name(), "quorate give-up {} --overrule", tx_id)
            ),
        })
    }

    fn unusable_policy(&self) -> Option<Reject> {
        let why = self.gate.loaded_policy.policy.as_ref().err()?;
        Some(Reject::Policy {
            reason: reasons::POLICY_UNUSABLE,
            why: format!(
                "this node approves and votes for nothing until it has a valid policy: {why}"
            ),
        })
    }

    fn wrong_clock(&self) -> Option<Reject> {
        let ClockVerdict::Off(off) = self.current_verdict() else {
            return None;
        };
        Some(Reject::Unavailable {
            reason: "NODE_CLOCK_OFF",
            why: format!(
                "{off}. Until then, this node approves and votes for nothing, but you can still \
                 decline, withdraw and pause"
            ),
            retry_ms: CLOCK_RETRY_MS,
        })
    }

    /// Looks at all ballots and requests again, because what the node may sign has changed.
    pub(crate) fn reconsider(&mut self, now: Now) {
        self.touched.extend(self.locals.keys().cloned());
        self.revisit_requests(now);
    }
}

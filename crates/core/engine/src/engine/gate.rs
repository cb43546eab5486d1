//! The one gate that decides whether this node may approve, vote, sign or send.
//!
//! | bar | approvals and votes for a value | decisions and attempts | sends |
//! |---|---|---|---|
//! | a pause | withheld | withheld | withheld |
//! | a quarantine, or signing has stopped | withheld | withheld | |
//! | no valid policy, or wrong decimals | withheld | | |
//! | a wrong clock | withheld | | |
//!
//! One missing decision would block every later nonce, so neither the policy nor the clock withholds
//! anything once a ballot has its nonce. Stops never ask the gate. [`super::pause`] says what a pause
//! lets through.

use std::collections::{BTreeSet, VecDeque};
use std::sync::Arc;

use quorate_protocol::attempt::Attempt;
use quorate_protocol::ballot::Ballot;
use quorate_protocol::{TxId, Value, reasons};

use crate::api::{ClockVerdict, LoadedPolicy, Now, PolicyRecords, Reject, Trust};
use crate::engine::Engine;
use crate::engine::requests::limits::Counted;
use crate::signals::Habits;

/// When a client should try again after a refusal because of the clock.
const CLOCK_RETRY_MS: u64 = 10_000;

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

/// Everything that this node keeps for its trustee's policy.
#[derive(Default)]
pub(crate) struct Gate {
    pub(crate) dates: crate::engine::requests::dates::Dates,
    pub(crate) loaded_policy: LoadedPolicy,
    /// It is `None` if the trustee has only one account.
    pub(crate) claimed: Option<Arc<dyn crate::engine::ClaimedIds>>,
    /// It is `None` if the driver verifies no destinations.
    pub(crate) destinations: Option<crate::engine::settlement::destinations::Checks>,
    /// It is `None` if the driver tries no proposed rules.
    pub(crate) forecasts: Option<crate::engine::votes::consequences::Forecasts>,
    pub(crate) screenings: crate::engine::requests::screening::Screenings,
    pub(crate) vetoes: Option<Arc<dyn crate::engine::StoredVetoes>>,
    pub(crate) pauses_after_loss: bool,
    pub(crate) trust: Trust,
    /// The numbers of the active passkeys.
    pub(crate) passkeys: BTreeSet<u64>,
    pub(crate) kept: PolicyRecords,
    pub(crate) changed_consents: u64,
    /// The use of the limits. It is `None` until the count of the payments has begun.
    pub(crate) counted: Option<Counted>,
    pub(crate) habits: Habits,
    /// When the delay of each held request ends, on the stopwatch.
    pub(crate) delays: BTreeSet<(u64, TxId)>,
    pub(crate) refused: VecDeque<TxId>,
}

impl Engine {
    /// Lets a deed pass, or says what bars it.
    pub(crate) fn permit(&self, deed: Deed<'_>) -> Result<(), Reject> {
        let not_signing = || self.not_signing(self.clock.now);
        let bar = self.pause_bars(deed).or_else(|| match deed {
            // The policy's delays and limits depend on the clock, and its amounts on the decimals.
            // If either is wrong, the policy could allow a payment that it is meant to hold.
            Deed::Approve(tx_id, value) | Deed::Vote(tx_id, value) => self
                .unusable_policy()
                .or_else(not_signing)
                .or_else(|| self.wrong_clock())
                .or_else(|| self.wrong_decimals(tx_id, value)),
            Deed::Decide(_) | Deed::SignAttempt(_) => not_signing(),
            Deed::SendAttempt(_) | Deed::Deliver(_) => None,
        });
        bar.map_or(Ok(()), Err)
    }

    pub(crate) fn may(&self, deed: Deed<'_>) -> bool {
        self.permit(deed).is_ok()
    }

    /// Says why the node would neither approve a request nor vote for it now.
    pub fn bar_of(&self, tx_id: &TxId, value: &Value) -> Option<Reject> {
        self.permit(Deed::Approve(tx_id, value)).err()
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
        let ClockVerdict::Off(off) = &self.clock.verdict else {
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

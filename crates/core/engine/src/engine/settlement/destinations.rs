//! Keeps this trustee from voting for a new account, or moving money to it, before its own node has
//! verified that account on the chain.
//!
//! The address follows from the rules, but only the chain knows what is at that address. The driver
//! asks its own endpoints, and reports the result with [`crate::Event::Destination`].

use std::collections::BTreeMap;

use quorate_protocol::attempt::{Cause, Exclusion, Waiting};
use quorate_protocol::ballot::{Ballot, is_final};
use quorate_protocol::wire::BallotState;
use quorate_protocol::{TxId, command};

use crate::api::{Destination, Now, Reject, Verification};
use crate::engine::Engine;
use crate::engine::votes::clients::unavailable;

/// For so long, a successful check allows a signature.
const FRESH_MS: u64 = 60_000;

/// What this node's endpoints have shown at a destination.
pub(crate) struct DestinationCheck {
    destination: Destination,
    verification: Verification,
    /// When the result arrived, on the monotonic clock.
    at_mono: u64,
}

/// The last check for each proposal.
pub(crate) type Checks = BTreeMap<TxId, DestinationCheck>;

impl Engine {
    /// The proposals for which this node may still have to sign a vote or a handover.
    pub fn destinations(&self) -> Vec<Destination> {
        let is_over = |ballot: &Ballot| {
            is_final(ballot.state)
                || ballot.given_up
                || ballot.is_decided() && ballot.reservation.is_none()
        };
        let ids = self.state.proposals().map(|(_, proposal)| &proposal.tx_id);
        ids.filter(|tx_id| self.state.collected(tx_id).is_none())
            .filter(|tx_id| !self.state.ballot(tx_id).is_some_and(is_over))
            .filter_map(|tx_id| self.destination(tx_id))
            .collect()
    }

    /// The destination of a ballot, if it decides on a new starting point.
    pub fn destination(&self, tx_id: &TxId) -> Option<Destination> {
        let rules = &self.state.proposal(tx_id)?.rules;
        if !rules.starts_afresh() {
            return None;
        }
        Some(Destination {
            tx_id: tx_id.clone(),
            rules: rules.clone(),
            state: self
                .state
                .ballot(tx_id)
                .map(|ballot| ballot.state)
                .unwrap_or_default(),
        })
    }

    /// The result of the last check for a ballot.
    pub fn verification(&self, tx_id: &TxId) -> Option<&Verification> {
        Some(&self.gate.destinations.get(tx_id)?.verification)
    }

    pub(crate) fn set_verification(&mut self, now: Now, of: Destination, found: Verification) {
        self.touch(&of.tx_id);
        let checks = &mut self.gate.destinations;
        checks.retain(|tx_id, _| {
            self.state.proposal(tx_id).is_some() || self.state.ballot(tx_id).is_some()
        });
        let check = DestinationCheck {
            destination: of,
            verification: found,
            at_mono: now.mono_ms,
        };
        checks.insert(check.destination.tx_id.clone(), check);
    }

    fn fresh_verification(&self, now: Now, tx_id: &TxId) -> Option<&Verification> {
        let check = self.gate.destinations.get(tx_id)?;
        let wanted = self.destination(tx_id)?;
        let checked = &check.destination;
        // A handover moves all the money, and the new account may have changed since the vote. It
        // therefore needs a recent check of its own, for exactly these rules.
        let is_for_stage = wanted.state != BallotState::Submitted || checked.state == wanted.state;
        if checked.rules == wanted.rules && is_for_stage && now.mono_ms < check.at_mono + FRESH_MS {
            Some(&check.verification)
        } else {
            None
        }
    }

    /// Refuses a vote for an unverified destination. A vote after the decision changes nothing.
    pub(crate) fn check_destination(&self, now: Now, tx_id: &TxId) -> Result<(), Reject> {
        if self.destination(tx_id).is_none()
            || self.state.ballot(tx_id).is_some_and(Ballot::is_decided)
        {
            return Ok(());
        }
        let unchecked = Verification::Unknown("the check has not ended yet".into());
        let found = self.fresh_verification(now, tx_id).unwrap_or(&unchecked);
        let Some(problem) = found.problem() else {
            return Ok(());
        };
        let why = format!("{problem}. Nothing was signed");
        Err(match found {
            Verification::Wrong(_) => Reject::Policy {
                reason: "BAD_ROOT",
                why,
            },
            _ => unavailable("DESTINATION_UNVERIFIED", &why),
        })
    }

    /// Why this node takes no part in the handover with this nonce, if it does not.
    pub(crate) fn handover_objection(&self, now: Now, nonce: u64) -> Option<Waiting> {
        // An anchor moves to a script whose address is the hash of the new keys.
        if self.state.rules().exclusion()? == Exclusion::Anchor {
            return None;
        }
        let tx_id = self
            .state
            .reserved_for(nonce)
            .filter(|tx_id| tx_id.is_rules())?;
        let (cause, detail) = match self.fresh_verification(now, tx_id) {
            None => (Cause::Turn, "this node is verifying the new account".into()),
            Some(found @ Verification::Wrong(_)) => (
                Cause::Failure,
                format!(
                    "{}. This node does not sign the handover, so cancel it with {}",
                    found.problem()?,
                    command!(on self.account_name(), "quorate give-up {}", tx_id)
                ),
            ),
            Some(found) => (Cause::Unavailable, found.problem()?),
        };
        Some(Waiting {
            nonces: nonce..nonce + 1,
            cause,
            detail,
        })
    }

    /// What the decided change of the rules waits for, if its destination is not verified.
    pub(crate) fn handover_wait(&self, now: Now) -> Option<Waiting> {
        let ballot = self.state.ballot(&self.state.changing()?.tx_id)?;
        if ballot.given_up {
            return None;
        }
        let reserved = ballot.reservation.as_ref()?;
        self.handover_objection(now, reserved.nonce)
    }
}

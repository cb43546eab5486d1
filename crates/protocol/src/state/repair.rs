//! Finds what the owners of the paying account must do when the chain has undone final blocks.
//!
//! Nodes send an undone transaction again by themselves. They cannot help if no ballot has the
//! account's next nonce any more, or if the Safe no longer accepts a ballot's signatures.

use std::ops::Range;

use super::LogState;
use crate::ballot::Ballot;
use crate::delivery::Delivery;
use crate::repair::{Repair, SafeState};
use crate::wire::BallotState;

impl LogState {
    /// The nonces that have been reserved so far.
    pub fn reserved_nonces(&self) -> Range<u64> {
        let first = self.rules.chain().first_nonce;
        first..first.saturating_add(self.reservations)
    }

    /// The ballot that nodes send when they find this nonce unused. If there is none, the nonce
    /// blocks all later ones.
    pub fn sent_with(&self, nonce: u64) -> Option<&Ballot> {
        let ballot = self.ballot(self.reserved_for(nonce)?)?;
        let observers = self.observers(ballot);
        // A failure that names no transaction cannot be observed as undone.
        let reopens = || {
            let seen = ballot.observed.as_ref();
            seen.is_some_and(|seen| !seen.tx_hash.is_empty())
                && observers.members_not_in(&self.rules).count() < observers.starters()
        };
        let is_sent = ballot.reservation.as_ref()?.nonce == nonce
            && (ballot.state == BallotState::Submitted || reopens())
            && (!ballot.superseded || ballot.rules.settlement().delivery(ballot).is_some());
        is_sent.then_some(ballot)
    }

    /// What an operator sends for a nonce that the ledger has lost, unless nodes send something.
    /// That is the payment if the log has it as CONFIRMED, and otherwise an empty transaction.
    pub fn ledger_repair(&self, nonce: u64) -> Option<Delivery> {
        let tx_id = self
            .reserved_for(nonce)
            .filter(|_| self.sent_with(nonce).is_none())?;
        let collected = || self.ballots.last_view(tx_id).map(|it| (**it).clone());
        let view = self.view(tx_id).or_else(collected);
        let paid = view.filter(|it| it.state() == BallotState::Confirmed);
        let paid = paid
            .and_then(|it| it.submission?.reservation)
            .filter(|it| it.nonce == nonce);
        Some(Delivery {
            nonce,
            call: paid.map(|it| it.payload).unwrap_or_default(),
            gas: 0,
            changes_owners: false,
        })
    }

    /// The repair that a Safe in this state needs, or `None` if the nodes can go on by themselves.
    pub fn repair(&self, safe: &SafeState) -> Option<Repair> {
        let left = safe.nonce..self.reserved_nonces().end;
        // These differ if an epoch's proof names an earlier attempt at its handover than the last.
        let epochs = |nonce| {
            let by_proof = self.rules.at_nonce(nonce);
            let ballot = self.reserved_for(nonce).and_then(|it| self.ballot(it));
            [by_proof, ballot.map_or(by_proof, |it| &it.rules)]
        };
        let (cancelled, sets_owners) = if safe.is_handed_on {
            // Whatever follows the handover was signed for the previous owners. The next epoch
            // begins when those ballots have ended.
            (left.count(), false)
        } else if epochs(safe.nonce).iter().all(|it| safe.is_owned_by(it)) {
            let gap = left.take_while(|nonce| self.sent_with(*nonce).is_none());
            (gap.count(), false)
        } else {
            let earlier = left.take_while(|nonce| epochs(*nonce) != [&self.rules; 2]);
            (earlier.count(), !safe.is_owned_by(&self.rules))
        };
        (cancelled > 0 || sets_owners).then_some(Repair {
            cancelled: safe.nonce..safe.nonce + Repair::MOST.min(cancelled as u64),
            sets_owners: sets_owners && cancelled as u64 <= Repair::MOST,
        })
    }
}

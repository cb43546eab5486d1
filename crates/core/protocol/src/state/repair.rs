//! Finds what the owners of the paying account must do when the chain has undone final blocks.
//!
//! Nodes send an undone transaction again by themselves. They cannot help if no ballot has the
//! account's next nonce any more, or if the account no longer accepts a ballot's signatures.

use std::ops::Range;

use super::LogState;
use crate::ballot::Ballot;
use crate::rules::settlement::Delivery;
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
        let ballot = self.observable(self.reserved_for(nonce)?)?;
        let observers = self.observers(ballot);
        // A failure that names no transaction cannot be observed as undone.
        let reopens = || {
            let seen = ballot.observed.as_ref();
            seen.is_some_and(|seen| !seen.tx_hash.is_empty())
                && observers.members_not_in(&self.rules).count() < observers.starters()
        };
        let is_sent = ballot.reservation.as_ref()?.nonce == nonce
            && (ballot.state == BallotState::Submitted || reopens())
            && (!ballot.superseded || ballot.delivery().is_some());
        if !is_sent {
            return None;
        }
        Some(ballot)
    }

    /// What an operator sends for a nonce that the ledger has lost, unless nodes send something.
    /// That is the payment if the log has it as CONFIRMED, and otherwise an empty transaction.
    pub fn ledger_repair(&self, nonce: u64) -> Option<Delivery> {
        let tx_id = self.reserved_for(nonce)?;
        // A repair would compete with the nodes' own transaction for this nonce.
        if self.sent_with(nonce).is_some() {
            return None;
        }
        let view = self.view_of_any_age(tx_id);
        let paid = view.filter(|view| view.state() == BallotState::Confirmed);
        let paid = paid
            .and_then(|view| view.submission?.reservation)
            .filter(|reservation| reservation.nonce == nonce);
        Some(Delivery {
            nonce,
            call: paid
                .map(|reservation| reservation.payload)
                .unwrap_or_default(),
            gas: 0,
            changes_owners: false,
            is_batch: false,
        })
    }
}

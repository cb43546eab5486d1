//! Builds the transactions with which a Safe's owners make it match the replicated log again. None
//! of them moves money.

use std::ops::Range;

use quorate_protocol::Rules;
use quorate_protocol::state::LogState;

use crate::{Owners, SafeRules as _, SafeTx};

/// What the chain shows of the Safe at one block.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SafeState {
    /// Its next nonce.
    pub nonce: u64,
    /// Its owners.
    pub owners: Owners,
    /// How many owners must sign.
    pub threshold: usize,
    /// Whether the chain has the marker of a handover to the epoch after the one in force.
    pub is_handed_on: bool,
}

impl SafeState {
    /// Whether the Safe has the threshold and the owners of these rules, in the order on which the
    /// next handover relies.
    pub fn is_owned_by(&self, rules: &Rules) -> bool {
        self.threshold == rules.threshold() && self.owners == rules.owners()
    }
}

/// Consecutive transactions of the Safe that let the cluster go on.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Repair {
    /// The nonces that are used up without a payment.
    pub cancelled: Range<u64>,
    /// Whether the following nonce gives the Safe to the members of the rules in force. That comes
    /// last, so that the same owners can sign all transactions.
    pub sets_owners: bool,
}

impl Repair {
    /// The most nonces that one repair cancels. The next repair continues with the rest.
    pub const MOST: u64 = 256;

    /// The repair that a Safe in this state needs, or `None` if the nodes can go on by themselves.
    pub fn needed(state: &LogState, safe: &SafeState) -> Option<Self> {
        let left = safe.nonce..state.reserved_nonces().end;
        // These differ if an epoch's proof names an earlier attempt at its handover than the last.
        let epochs = |nonce| {
            let by_proof = state.rules().at_nonce(nonce);
            let ballot = state.reserved_for(nonce).and_then(|it| state.ballot(it));
            [by_proof, ballot.map_or(by_proof, |it| &it.rules)]
        };
        let (cancelled, sets_owners) = if safe.is_handed_on {
            // Whatever follows the handover was signed for the previous owners. The next epoch
            // begins when those ballots have ended.
            (left.count(), false)
        } else if epochs(safe.nonce).iter().all(|it| safe.is_owned_by(it)) {
            let gap = left.take_while(|nonce| state.sent_with(*nonce).is_none());
            (gap.count(), false)
        } else {
            let earlier = left.take_while(|nonce| epochs(*nonce) != [state.rules(); 2]);
            (earlier.count(), !safe.is_owned_by(state.rules()))
        };
        (cancelled > 0 || sets_owners).then_some(Self {
            cancelled: safe.nonce..safe.nonce + Self::MOST.min(cancelled as u64),
            sets_owners: sets_owners && cancelled as u64 <= Self::MOST,
        })
    }

    /// The part of this repair that the Safe has not executed. Returns `None` if nothing is left,
    /// if the repair does not fit the Safe's nonce, or if it would take a later handover back.
    pub fn rest(&self, safe: &SafeState) -> Option<Self> {
        let Range { start, end } = self.cancelled;
        let nonces = start..end.saturating_add(self.sets_owners.into());
        (nonces.contains(&safe.nonce) && !(self.sets_owners && safe.is_handed_on)).then_some(Self {
            cancelled: safe.nonce..end,
            sets_owners: self.sets_owners,
        })
    }

    /// The transactions for a Safe that has these owners now, in the order of their nonces.
    pub fn transactions(&self, owners: &Owners, rules: &Rules) -> Vec<SafeTx> {
        let Some(safe) = rules.safe() else {
            return Vec::new();
        };
        let cancellations = self.cancelled.clone().map(|it| safe.cancellation(it));
        let last = self.sets_owners.then(|| {
            let calls = owners.clone().arrange(&rules.owners(), rules.threshold());
            safe.management(&calls, self.cancelled.end)
        });
        cancellations.chain(last).collect()
    }
}

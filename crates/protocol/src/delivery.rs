//! Assembles the transaction that t members have approved for a ballot.

use crate::ballot::Ballot;
use crate::evm::{Safe, SafeTx};
use crate::settlement::Settlement;
use crate::statement::{DecisionBody, OperatorActBody, approvals};

/// An approved transaction of the paying account. Sending it more than once is harmless.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Delivery {
    /// The account's nonce.
    pub nonce: u64,
    /// What the account is called with. On the ledger this is the reserved payload.
    pub call: Vec<u8>,
    /// The signed gas. The sender measures what the call needs beside it.
    pub gas: u64,
    /// It changes the account's owners or its threshold.
    pub changes_owners: bool,
}

impl Delivery {
    /// A transaction with its approvals, which are 65 bytes each in the order of their signers.
    pub fn of(safe: &Safe, tx: &SafeTx, approvals: &[u8]) -> Self {
        Self {
            nonce: tx.nonce,
            call: safe.execution(tx, approvals),
            gas: tx.gas,
            changes_owners: tx.changes_owners,
        }
    }
}

impl Settlement {
    /// What t members have approved for a ballot: its payment, or its cancellation if it was given
    /// up. Returns `None` while there is nothing to send.
    pub fn delivery(&self, ballot: &Ballot) -> Option<Delivery> {
        let reservation = ballot.reservation.as_ref()?;
        match (self, ballot.given_up) {
            (Self::Ledger, false) => ballot.certificate.as_ref().map(|_| Delivery {
                nonce: reservation.nonce,
                call: reservation.payload.clone(),
                gas: 0,
                changes_owners: false,
            }),
            (Self::Ethereum(safe), false) => {
                let decisions = &ballot.certificate.as_ref()?.decisions;
                let approved = approvals::<DecisionBody>(decisions, &ballot.rules);
                Some(Delivery::of(safe, &safe.payment(reservation), &approved))
            }
            (Self::Ethereum(safe), true) => {
                let approved = approvals::<OperatorActBody>(&ballot.cancellation, &ballot.rules);
                let cancellation = safe.cancellation(reservation.nonce);
                Some(Delivery::of(safe, &cancellation, &approved))
            }
            (Self::Ledger, true) | (Self::Certificate, _) => None,
        }
    }
}

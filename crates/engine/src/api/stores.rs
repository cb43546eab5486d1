//! The engine's requests to the log store, the chain and the audit store, and their answers.

use quorate_protocol::ballot::Ballot;
use quorate_protocol::evm::{Safe, SafeTx};
use quorate_protocol::{TxId, wire};

/// The result of writing a batch to the log.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Written {
    /// It is in the log.
    Here,
    /// Another segment has its number.
    Taken,
    /// The store has lost the segment that the batch was to follow.
    Short {
        /// The number of the store's last segment.
        last: u64,
    },
}

/// What a chain endpoint shows for (account, nonce).
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Sighting {
    /// Nothing.
    Nothing,
    /// A transaction that waits for a block.
    Pending {
        /// Its hash.
        tx_hash: Vec<u8>,
        /// Its payload.
        payload: Vec<u8>,
    },
    /// A transaction in a block.
    Included {
        /// Its hash.
        tx_hash: Vec<u8>,
        /// Its payload.
        payload: Vec<u8>,
        /// It took effect; false when the chain reverted it.
        succeeded: bool,
        /// Height of its block.
        block_number: u64,
        /// Hash of its block.
        block_hash: Vec<u8>,
        /// How deep the block lies: 1 is the head itself.
        depth: u64,
    },
    /// The nonce is unused at the last final block, on a chain that reports finality. The height
    /// shows whether this endpoint lags behind others.
    Unused {
        /// Height of that block.
        final_block: u64,
    },
    /// The final result of the reservation, on a chain that reports finality.
    Final {
        /// What became of it; never UNDONE.
        outcome: wire::ChainOutcome,
        /// Hash of the transaction; empty when the nonce was taken.
        tx_hash: Vec<u8>,
        /// Height of its block; 0 when the nonce was taken.
        block_number: u64,
        /// Hash of its block; empty when the nonce was taken.
        block_hash: Vec<u8>,
    },
}

/// A signed chain transaction, not sent yet.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Prepared {
    /// Its hash, known before it is sent.
    pub tx_hash: Vec<u8>,
    /// Its signed bytes.
    pub raw: Vec<u8>,
}

/// What the chain answered to a transaction sent.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum SendOutcome {
    /// Taken.
    Accepted,
    /// The nonce is used: look who used it.
    NonceTooLow,
    /// The fee is too low for the chain now.
    Underpriced,
    /// No answer: unknown whether it was taken.
    Unknown(String),
}

/// A question to the chain.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ChainAsk {
    /// What is there for a reservation's account and nonce? Read-only.
    Look {
        /// The reservation.
        reservation: wire::Reservation,
        /// Where to search.
        hint: LookHint,
    },
    /// Sign a transaction without sending it.
    Prepare {
        /// What was reserved.
        reservation: wire::Reservation,
        /// 0 for the first; a higher number pays a higher fee.
        attempt: u32,
    },
    /// Send signed bytes.
    Send {
        /// The bytes.
        raw: Vec<u8>,
    },
    /// Deliver a transaction that the account's owners have approved, and keep trying until it is
    /// on the chain. The latest delivery for a nonce applies, and repeating one is harmless.
    Deliver(Delivery),
}

/// What the replicated log knows about where a reservation's transaction can be. It shortens a
/// search, and is never taken for an answer.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct LookHint {
    /// When the ballot was opened, in milliseconds since the Unix epoch, or 0 if not known.
    pub opened_ms: u64,
    /// If the ballot has ended: the block that t members observed, or 0 if they named none.
    pub concluded: Option<u64>,
}

impl LookHint {
    /// The hint for a ballot.
    pub fn of(ballot: &Ballot) -> Self {
        let block = ballot.observed.as_ref().map_or(0, |seen| seen.block_number);
        Self {
            opened_ms: ballot.opened_ms,
            concluded: (ballot.state != wire::BallotState::Submitted).then_some(block),
        }
    }
}

/// An approved transaction of the trustees' account, which anybody may send.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Delivery {
    /// The account's nonce.
    pub nonce: u64,
    /// What the account is called with.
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

/// The chain's answer.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ChainAnswer {
    /// To a look.
    Seen(Sighting),
    /// To a preparation.
    Prepared(Prepared),
    /// To a sending.
    Sent(SendOutcome),
    /// The endpoint could not be asked.
    Unavailable(String),
}

/// A request to the audit store about a submission. The rest of the audit record is a projection of
/// the log, which the engine does not handle.
#[derive(Clone, Debug, PartialEq)]
pub enum AuditAsk {
    /// Write the PENDING row of a reservation; one that is there already with the
    /// same account and nonce is success.
    Pending {
        /// The transaction.
        tx_id: TxId,
        /// The value decided.
        value: quorate_protocol::Value,
        /// What was reserved.
        reservation: wire::Reservation,
    },
    /// Store a signed variant before it is sent; the same again is success.
    Variant {
        /// The transaction.
        tx_id: TxId,
        /// The nonce that was signed. If the row has a newer nonce by now, it rejects the variant,
        /// which would otherwise be sent for the wrong nonce.
        nonce: u64,
        /// Which attempt.
        attempt: u32,
        /// Hash and bytes.
        prepared: Prepared,
    },
    /// Give back the stored variants of a transaction for one nonce, oldest first.
    Variants {
        /// The transaction.
        tx_id: TxId,
        /// The reservation's. After a fork of the log the row may have another one by now.
        nonce: u64,
    },
    /// Count one sending.
    Attempted {
        /// The transaction.
        tx_id: TxId,
        /// How often it was sent in all.
        attempts: u32,
    },
}

/// The audit store's answer.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum AuditAnswer {
    /// Durable.
    Done,
    /// To [`AuditAsk::Variants`].
    Variants(Vec<(u32, Prepared)>),
    /// Another row has the same tx_id or (account, nonce). This uniqueness constraint should never
    /// be violated.
    Conflict(String),
    /// The store could not be asked.
    Unavailable(String),
}

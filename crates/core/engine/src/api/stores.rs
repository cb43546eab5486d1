//! The engine's requests to the log store and the chain, and their answers.

use std::sync::Arc;

use quorate_protocol::attempt::{Attempt, Plan, Work};
use quorate_protocol::ballot::Ballot;
use quorate_protocol::settlement::Delivery;
use quorate_protocol::wire;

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
        /// Height of that block. It is `None` if no endpoint shows the blocks that matter, or if the
        /// chain's results name no blocks.
        final_block: Option<u64>,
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
    /// Deliver an approved transaction. Repeating a delivery is harmless, and a cancellation
    /// replaces the payment with the same nonce.
    Deliver(Delivery),
    /// What should this node propose, sign and send? Only a chain with attempts is asked. Later
    /// looks recognise the attempts of the latest such request.
    Plan(Arc<Work>),
    /// Sign an attempt with this trustee's chain key.
    Sign(Arc<Attempt>),
}

/// What the replicated log knows about where a reservation's transaction can be. It shortens a
/// search, because no block from before the ballot can have its transaction.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct LookHint {
    /// When the ballot was opened, in milliseconds since the Unix epoch, if that is known.
    pub opened_ms: Option<u64>,
    /// Where the ballot has ended, or `None` while it is open.
    pub concluded: Option<Conclusion>,
}

/// Where on the chain a ballot has ended, according to the replicated log.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Conclusion {
    /// In the block with this number, which t members have observed.
    InBlock(u64),
    /// The log names no block.
    WithoutBlock,
}

impl Conclusion {
    /// The block that the log names.
    pub fn block(self) -> Option<u64> {
        match self {
            Self::InBlock(number) => Some(number),
            Self::WithoutBlock => None,
        }
    }
}

impl LookHint {
    /// The hint for a ballot.
    pub fn of(ballot: &Ballot) -> Self {
        // The signed and stored formats write an absent block or time as 0.
        let conclusion = match &ballot.observed {
            Some(seen) if seen.block_number > 0 => Conclusion::InBlock(seen.block_number),
            _ => Conclusion::WithoutBlock,
        };
        Self {
            opened_ms: (ballot.opened_ms > 0).then_some(ballot.opened_ms),
            concluded: (ballot.state != wire::BallotState::Submitted).then_some(conclusion),
        }
    }
}

/// The chain's answer.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ChainAnswer {
    /// To a look.
    Seen(Sighting),
    /// The delivery was accepted, or its nonce is already taken. A look shows what became of it.
    Delivered,
    /// The answer to [`ChainAsk::Plan`].
    Planned(Plan),
    /// The answer to [`ChainAsk::Sign`].
    Signed(Vec<u8>),
    /// The endpoint could not be asked.
    Unavailable(String),
}

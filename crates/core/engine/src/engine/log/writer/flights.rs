//! Follows this node's batches from their signing until the node reads them back.
//!
//! Reading a batch back is its acknowledgement. The store's answer is not, because a node that
//! cannot apply segments as fast as the store takes them must slow down too.

use quorate_protocol::state::AppliedBatch;
use quorate_protocol::statement::VoteBody;

use crate::api::Now;

/// A key limits its own wait, so this limit applies only if its answer is lost.
const SIGNING_MS: u64 = 30_000;

/// How long a segment is waited for from a store that may lose a batch.
const ANSWER_MS: u64 = 2_000;

/// PBFT keeps a batch until it is ordered, or reports that it cannot. Writing the same messages
/// again would only add to the load that has delayed them, so this wait is a last resort.
const ORDERED_MS: u64 = 30_000;

/// When to try again after the key or the store has failed.
pub(super) const RETRY_MS: u64 = 500;

/// Names one batch of this process.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct BatchId(u64);

/// What a batch is made of, apart from its signature.
#[derive(Clone, Debug)]
pub(crate) struct UnsignedBatch {
    pub(super) id: BatchId,
    pub(super) time_ms: u64,
    pub(super) messages: Vec<u8>,
    /// The votes of this trustee among those messages.
    pub(super) own_votes: Vec<VoteBody>,
}

struct Flight {
    id: BatchId,
    messages_digest: [u8; 32],
    /// Whether PBFT orders the batch. Any other store takes it only as the very next segment.
    is_ordered: bool,
    is_signed: bool,
    until_mono: u64,
}

/// The batches that are on their way.
#[derive(Default)]
pub(super) struct Flights {
    all: Vec<Flight>,
    next: BatchId,
    retry_mono: u64,
}

impl Flights {
    pub(super) fn next_id(&self) -> BatchId {
        self.next
    }

    pub(super) fn is_empty(&self) -> bool {
        self.all.is_empty()
    }

    pub(super) fn has(&self, id: BatchId) -> bool {
        self.all.iter().any(|flight| flight.id == id)
    }

    /// Adds the batch with [`Self::next_id`], which is being signed.
    pub(super) fn begin(&mut self, now: Now, messages_digest: [u8; 32], is_ordered: bool) {
        self.all.push(Flight {
            id: self.next,
            messages_digest,
            is_ordered,
            is_signed: false,
            until_mono: now.mono_ms + SIGNING_MS,
        });
        self.next.0 += 1;
    }

    /// Notes that a batch goes to the store now.
    pub(super) fn signed(&mut self, now: Now, id: BatchId) {
        let Some(flight) = self.all.iter_mut().find(|flight| flight.id == id) else {
            return;
        };
        flight.is_signed = true;
        flight.until_mono = now.mono_ms
            + if flight.is_ordered {
                ORDERED_MS
            } else {
                ANSWER_MS
            };
    }

    pub(super) fn failed(&mut self, now: Now, id: BatchId) {
        if self.has(id) {
            self.all.retain(|flight| flight.id != id);
            self.retry_mono = now.mono_ms + RETRY_MS;
        }
    }

    /// Ends the batches that a new segment contains, and those whose place it has taken.
    pub(super) fn read(&mut self, batches: &[AppliedBatch]) {
        self.retry_mono = 0;
        self.all.retain(|flight| {
            flight.is_ordered
                && batches
                    .iter()
                    .all(|batch| batch.messages_digest != flight.messages_digest)
        });
    }

    /// Ends all batches, because they were made for other rules or another store.
    pub(super) fn clear(&mut self) {
        self.all.clear();
    }

    /// Keeps the batch that is being signed from reaching the store.
    pub(super) fn discard_unsigned(&mut self) {
        self.all.retain(|flight| flight.is_signed);
    }

    pub(super) fn expire(&mut self, now: Now) {
        self.all.retain(|flight| flight.until_mono > now.mono_ms);
    }

    /// When the first batch is given up.
    pub(super) fn expiry_mono(&self) -> Option<u64> {
        self.all.iter().map(|flight| flight.until_mono).min()
    }

    /// From when on there is room for another batch, unless an acknowledgement comes earlier.
    pub(super) fn room_mono(&self, most: usize) -> u64 {
        // Batches are signed one by one, so that they reach the store in their order.
        let has_room = self.all.len() < most && self.all.iter().all(|flight| flight.is_signed);
        match self.expiry_mono() {
            Some(expiry_mono) if !has_room => expiry_mono,
            _ => self.retry_mono,
        }
    }
}

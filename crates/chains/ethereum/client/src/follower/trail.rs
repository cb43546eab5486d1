//! Remembers at which blocks the account had which nonce.
//!
//! A pruned node has forgotten a block's state by the time that the block is final. The
//! follower therefore reads the nonce while a block is new, and uses that reading once the
//! block is final. The trail also says in which blocks to search for a payment's event.

use std::collections::VecDeque;

use quorate_ethereum_rules::Word;
use serde::{Deserialize, Serialize};
use serde_json::Value;

use crate::blocks::{Header, by_hash};

/// How many readings are kept. At two looks a second that covers more than half an hour in
/// which every block pays.
const KEPT: usize = 4_096;

/// How many earlier final readings are stored on disk.
const STORED: usize = 128;

/// A block, and the account's next nonce after it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Reading {
    pub(crate) number: u64,
    #[serde(with = "hex::serde")]
    pub(crate) hash: Word,
    /// In seconds since the Unix epoch.
    pub(crate) timestamp: u64,
    pub(crate) nonce: u64,
}

impl Reading {
    pub(super) fn of(block: &Header, nonce: u64) -> Self {
        Self {
            number: block.number.0,
            hash: block.hash.0,
            timestamp: block.timestamp.0,
            nonce,
        }
    }

    /// The parameter that asks for the state at this block.
    pub(crate) fn at(&self) -> Value {
        by_hash(&self.hash)
    }
}

/// The final readings on a node's disk. Releases before 0.3.0 read and write only `last`.
#[derive(Serialize, Deserialize)]
pub(super) struct Stored {
    #[serde(flatten)]
    pub(super) last: Reading,
    /// They let a restarted node verify a taken nonce without an archive node. The oldest is first.
    #[serde(default)]
    pub(super) earlier: Vec<Reading>,
}

/// The readings between which a nonce was used, as far as there are any.
#[derive(Clone, Copy)]
pub(crate) struct BlockBounds {
    /// The last reading at which the nonce was unused.
    pub(crate) before: Option<Reading>,
    /// The first reading at which it was used.
    pub(crate) after: Option<Reading>,
}

/// The first and the last reading of each nonce, oldest first.
#[derive(Clone, Debug, Default)]
pub(crate) struct Trail(VecDeque<Reading>);

impl Trail {
    pub(super) fn note(&mut self, reading: Reading) {
        // A reorganisation replaces the last blocks.
        let is_undone = |old: &Reading| old.number >= reading.number || old.nonce > reading.nonce;
        while self.0.back().is_some_and(is_undone) {
            self.0.pop_back();
        }
        let before_last = self.0.iter().nth_back(1);
        if before_last.is_some_and(|old| old.nonce == reading.nonce) {
            self.0.pop_back();
        }
        self.0.push_back(reading);
        if self.0.len() > KEPT {
            self.0.pop_front();
        }
    }

    /// What is stored before the next final reading is accepted.
    pub(super) fn stored_with(&self, last: Reading) -> Stored {
        let earlier = self.0.range(self.0.len().saturating_sub(STORED)..);
        Stored {
            last,
            earlier: earlier.copied().collect(),
        }
    }

    pub(crate) fn newest(&self) -> Option<Reading> {
        self.0.back().copied()
    }

    /// The newest reading at or below a height.
    pub(crate) fn at_most(&self, height: u64) -> Option<Reading> {
        self.0.iter().rfind(|old| old.number <= height).copied()
    }

    /// Forgets a reading of a block that is not in the chain any more.
    pub(super) fn forget(&mut self, reading: &Reading) {
        self.0.retain(|old| old != reading);
    }

    /// The readings that are closest to the use of a nonce.
    pub(crate) fn around(&self, nonce: u64) -> BlockBounds {
        let used = self.0.partition_point(|old| old.nonce <= nonce);
        let before = used.checked_sub(1).and_then(|at| self.0.get(at));
        let after = self.0.get(used);
        BlockBounds {
            before: before.copied(),
            after: after.copied(),
        }
    }
}

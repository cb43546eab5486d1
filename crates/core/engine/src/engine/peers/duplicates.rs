//! Remembers recently processed statements, so that a duplicate costs only a lookup.

use std::collections::{BTreeSet, VecDeque};

/// How many digests are kept.
const CAPACITY: usize = 10_000;

/// For how long, in milliseconds.
const LIFETIME_MS: u64 = 60_000;

/// A digest, and when it was remembered.
#[derive(Clone, Copy)]
struct Remembered {
    at_mono: u64,
    digest: [u8; 32],
}

/// A set of digests that is bounded in size and age.
#[derive(Default)]
pub(crate) struct Duplicates {
    known: BTreeSet<[u8; 32]>,
    order: VecDeque<Remembered>,
    dropped: u64,
}

impl Duplicates {
    /// Whether the digest was remembered and is not forgotten yet.
    pub(crate) fn contains(&mut self, mono_ms: u64, digest: &[u8; 32]) -> bool {
        self.forget(mono_ms, CAPACITY);
        self.known.contains(digest)
    }

    /// Remembers a digest. Call this only after the statement was recorded or permanently dropped,
    /// because later copies of it are ignored.
    pub(crate) fn remember(&mut self, mono_ms: u64, digest: [u8; 32]) {
        if self.known.insert(digest) {
            self.order.push_back(Remembered {
                at_mono: mono_ms,
                digest,
            });
            self.forget(mono_ms, CAPACITY);
        }
    }

    /// Counts one that is dropped because it is remembered.
    pub(crate) fn drop_one(&mut self) {
        self.dropped += 1;
    }

    /// How many were dropped.
    pub(crate) fn dropped(&self) -> u64 {
        self.dropped
    }

    /// How many are remembered.
    pub(crate) fn len(&self) -> usize {
        self.order.len()
    }

    fn forget(&mut self, mono_ms: u64, most: usize) {
        while let Some(oldest) = self.order.front().copied() {
            if self.order.len() <= most && mono_ms.saturating_sub(oldest.at_mono) < LIFETIME_MS {
                break;
            }
            self.order.pop_front();
            self.known.remove(&oldest.digest);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn it_is_bounded_and_forgets() {
        let mut duplicates = Duplicates::default();
        duplicates.remember(0, [1; 32]);
        assert!(duplicates.contains(LIFETIME_MS - 1, &[1; 32]));
        assert!(!duplicates.contains(LIFETIME_MS, &[1; 32]));
        for i in 0..=CAPACITY as u64 {
            let mut digest = [0; 32];
            digest[..8].copy_from_slice(&i.to_be_bytes());
            duplicates.remember(LIFETIME_MS, digest);
        }
        assert!(!duplicates.contains(LIFETIME_MS, &[0; 32]));
        assert_eq!(duplicates.known.len(), CAPACITY);
        assert_eq!(duplicates.order.len(), CAPACITY);
    }
}

//! Caches successful signature verifications. The same vote arrives from many peers, and several
//! parts of one node verify it.

use std::collections::HashSet;
use std::sync::atomic::{AtomicU64, Ordering};

use parking_lot::{Mutex, MutexGuard};
use quorate_protocol::chain_key::ChainAddress;
use quorate_protocol::{Domain, PublicKey, Verifier};

use crate::key::SigningKey;
use crate::verify::{Ed25519Verifier, VerifyItem, verify_batch};

/// How many good signatures are remembered unless told otherwise.
pub const DEFAULT_CAPACITY: usize = 65_536;

/// The number of locks. Sharding keeps threads from waiting for each other.
const SHARDS: usize = 16;

type Digest = [u8; 32];

/// An [`Ed25519Verifier`] that caches valid signatures. Invalid signatures are not cached, because
/// an attacker could use them to evict the valid ones.
///
/// Share it in an `Arc`. Memory is bounded by the capacity, at about 80 bytes for each entry.
pub struct CachedVerifier {
    shards: Vec<Mutex<Shard>>,
    /// Entries in one generation of one shard.
    generation: usize,
    /// The first bytes of recent valid signatures. See [`Self::has_seen`].
    recent: Vec<AtomicU64>,
}

/// A cache with two generations. New entries go to the young generation. When that is full it
/// replaces the old generation, whose unused entries are dropped.
#[derive(Default)]
struct Shard {
    young: HashSet<Digest>,
    old: HashSet<Digest>,
}

impl Default for CachedVerifier {
    fn default() -> Self {
        Self::new(DEFAULT_CAPACITY)
    }
}

impl CachedVerifier {
    /// Remembers at most `capacity` signatures, rounded down to a multiple of 32 but
    /// at least 32.
    pub fn new(capacity: usize) -> Self {
        Self {
            shards: (0..SHARDS).map(|_| Mutex::default()).collect(),
            generation: (capacity / (2 * SHARDS)).max(1),
            recent: (0..=capacity / 4).map(|_| AtomicU64::new(0)).collect(),
        }
    }

    /// Whether a signature was probably found valid a short time ago. This is only a hint that
    /// [`Self::prewarm`] would be wasted. It says nothing about the statement that comes with the
    /// signature now.
    pub fn has_seen(&self, signature: &[u8]) -> bool {
        self.slot(signature)
            .is_some_and(|(slot, mark)| slot.load(Ordering::Relaxed) == mark)
    }

    fn note_seen(&self, signature: &[u8]) {
        if let Some((slot, mark)) = self.slot(signature) {
            slot.store(mark, Ordering::Relaxed);
        }
    }

    fn slot(&self, signature: &[u8]) -> Option<(&AtomicU64, u64)> {
        let mark = u64::from_le_bytes(*signature.first_chunk()?);
        let index = usize::try_from(mark % self.recent.len() as u64).ok()?;
        Some((&self.recent[index], mark))
    }

    /// Checks those items that are not yet known to be good, as one batch, and
    /// remembers the good ones. The answers are in the order of the items.
    pub fn prewarm(&self, items: Vec<VerifyItem>) -> Vec<bool> {
        let digests: Vec<Digest> = items
            .iter()
            .map(|i| digest(&i.key, i.domain, &i.statement, &i.signature))
            .collect();
        let mut answers: Vec<bool> = digests.iter().map(|d| self.knows(d)).collect();
        let misses: Vec<usize> = (0..items.len()).filter(|&i| !answers[i]).collect();
        let views: Vec<&VerifyItem> = misses.iter().map(|&i| &items[i]).collect();
        for (index, good) in misses.into_iter().zip(verify_batch(views)) {
            answers[index] = good;
            if good {
                self.remember(digests[index]);
                self.note_seen(&items[index].signature);
            }
        }
        answers
    }

    /// Signs a statement, and remembers the signature as valid. Returns `None` if faulty memory has
    /// damaged the key or the signature.
    pub fn sign(&self, key: &SigningKey, domain: Domain, statement: &[u8]) -> Option<Vec<u8>> {
        let signature = key.sign_checked(domain, statement)?;
        self.remember(digest(&key.public_key(), domain, statement, &signature));
        self.note_seen(&signature);
        Some(signature)
    }

    /// How many signatures are remembered now.
    pub fn len(&self) -> usize {
        let count = |shard: &Mutex<Shard>| {
            let shard = shard.lock();
            shard.young.len() + shard.old.len()
        };
        self.shards.iter().map(count).sum()
    }

    /// Whether nothing is remembered.
    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }

    fn shard(&self, digest: &Digest) -> MutexGuard<'_, Shard> {
        self.shards[usize::from(digest[0]) % SHARDS].lock()
    }

    fn knows(&self, digest: &Digest) -> bool {
        let mut shard = self.shard(digest);
        if shard.young.contains(digest) {
            return true;
        }
        if !shard.old.remove(digest) {
            return false;
        }
        shard.insert(*digest, self.generation);
        true
    }

    /// Whether the digest is cached, or `check` succeeds now.
    fn is_good(&self, digest: Digest, check: impl FnOnce() -> bool) -> bool {
        if self.knows(&digest) {
            return true;
        }
        let good = check();
        if good {
            self.remember(digest);
        }
        good
    }

    fn remember(&self, digest: Digest) {
        let mut shard = self.shard(&digest);
        if !shard.old.contains(&digest) {
            shard.insert(digest, self.generation);
        }
    }
}

impl Shard {
    fn insert(&mut self, digest: Digest, generation: usize) {
        if self.young.len() >= generation {
            self.old = std::mem::take(&mut self.young);
        }
        self.young.insert(digest);
    }
}

impl Verifier for CachedVerifier {
    fn verify(&self, key: &PublicKey, domain: Domain, statement: &[u8], signature: &[u8]) -> bool {
        let digest = digest(key, domain, statement, signature);
        self.is_good(digest, || {
            Ed25519Verifier.verify(key, domain, statement, signature)
        })
    }

    fn is_sound_key(&self, key: &PublicKey) -> bool {
        Ed25519Verifier.is_sound_key(key)
    }

    fn approves(&self, signer: &ChainAddress, message: &[u8], signature: &[u8]) -> bool {
        // No scheme has the number -1, so these digests cannot collide with those of statements.
        let digest = digest_of(-1, [&signer.0, b"", message, signature]);
        self.is_good(digest, || {
            Ed25519Verifier.approves(signer, message, signature)
        })
    }
}

impl std::fmt::Debug for CachedVerifier {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("CachedVerifier")
            .field("len", &self.len())
            .finish_non_exhaustive()
    }
}

/// Each part goes in with its length before it, so that no two different quadruples
/// feed the same bytes to the hash.
fn digest_of(scheme: i32, parts: [&[u8]; 4]) -> Digest {
    // One buffer hashes faster than nine small updates.
    let mut bytes = Vec::with_capacity(36 + parts.iter().map(|part| part.len()).sum::<usize>());
    bytes.extend(scheme.to_le_bytes());
    for part in parts {
        bytes.extend((part.len() as u64).to_le_bytes());
        bytes.extend(part);
    }
    *blake3::hash(&bytes).as_bytes()
}

fn digest(key: &PublicKey, domain: Domain, statement: &[u8], signature: &[u8]) -> Digest {
    digest_of(
        key.scheme as i32,
        [&key.bytes, domain.tag(), statement, signature],
    )
}

#[cfg(test)]
mod tests;

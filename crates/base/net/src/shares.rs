//! Bounds how much each caller's work in progress may hold, in bytes or in calls.

use std::collections::HashMap;
use std::hash::Hash;
use std::sync::{Arc, Weak};

use bytes::Bytes;
use parking_lot::Mutex;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

/// An equal capacity for each key. A key that holds nothing takes no memory.
pub struct Shares<Key> {
    capacity: u32,
    all: Mutex<HashMap<Key, Weak<Semaphore>>>,
}

/// A part of one key's capacity, which is given back when this is dropped.
#[derive(Default)]
pub struct Share(Option<OwnedSemaphorePermit>);

impl<Key: Eq + Hash> Shares<Key> {
    /// Gives each key this capacity.
    pub fn new(capacity: u32) -> Self {
        Self {
            capacity,
            all: Mutex::default(),
        }
    }

    fn of(&self, key: Key) -> Arc<Semaphore> {
        let mut all = self.all.lock();
        if let Some(known) = all.get(&key).and_then(Weak::upgrade) {
            return known;
        }
        all.retain(|_, others| others.strong_count() > 0);
        let new = Arc::new(Semaphore::new(self.capacity as usize));
        all.insert(key, Arc::downgrade(&new));
        new
    }

    /// More than the capacity counts as all of it, so that the largest work still runs, alone.
    fn clamped(&self, amount: usize) -> u32 {
        u32::try_from(amount).map_or(self.capacity, |amount| amount.min(self.capacity))
    }

    /// Waits for an amount, behind those that have asked with the same key before.
    pub async fn take(&self, key: Key, amount: usize) -> Share {
        let permit = self.of(key).acquire_many_owned(self.clamped(amount));
        // Nobody closes the semaphore.
        Share(permit.await.ok())
    }

    /// Takes an amount if it is free now.
    pub fn try_take(&self, key: Key, amount: usize) -> Option<Share> {
        let permit = self.of(key).try_acquire_many_owned(self.clamped(amount));
        Some(Share(Some(permit.ok()?)))
    }
}

struct Counted {
    bytes: Bytes,
    _share: Share,
}

impl AsRef<[u8]> for Counted {
    fn as_ref(&self) -> &[u8] {
        &self.bytes
    }
}

impl Share {
    /// Keeps at most as much as an answer has bytes, until those are sent or their connection ends.
    /// A server hands an answer to its connection at once, so only the bytes know when that is.
    pub fn until_sent(mut self, bytes: Bytes) -> Bytes {
        if let Some(permit) = &mut self.0 {
            drop(permit.split(permit.num_permits().saturating_sub(bytes.len())));
        }
        Bytes::from_owner(Counted {
            bytes,
            _share: self,
        })
    }
}

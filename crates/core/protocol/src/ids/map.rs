//! An ordered map from transaction ids to values. It serves the lookups that every event makes.
//!
//! A busy node looks each ballot up some hundred times, and searching a `BTreeMap` for that took a
//! tenth of its CPU time. A pure crate has no secret with which it could key a `HashMap`, so a
//! trustee could choose ids that collide. Here a hash only suggests where a value is. If the
//! suggestion is wrong, the tree is searched, so chosen ids cannot make a lookup much slower.

use std::collections::BTreeMap;
use std::fmt;

use super::TxId;

/// A map of at most this size has no hints, because its tree is only one node.
const SMALL: usize = 11;

/// The number of hints. It is many times the number of ballots that a node works on at once.
const HINTS: usize = 4_096;

/// A map that iterates in the order of its ids.
#[derive(Clone)]
pub struct TxMap<V> {
    entries: Vec<Entry<V>>,
    /// The position of each id in `entries`.
    positions: BTreeMap<TxId, usize>,
    /// For each hash, the position of the id that was inserted or moved last. It may be out of date.
    hints: Vec<u32>,
}

#[derive(Clone)]
struct Entry<V> {
    tx_id: TxId,
    value: V,
}

impl<V> Default for TxMap<V> {
    fn default() -> Self {
        Self {
            entries: Vec::new(),
            positions: BTreeMap::new(),
            hints: Vec::new(),
        }
    }
}

impl<V> TxMap<V> {
    #[inline]
    fn position(&self, tx_id: &TxId) -> Option<usize> {
        let hint = self.hints.get(tx_id.0.mix() % HINTS).map(|at| *at as usize);
        hint.filter(|at| {
            self.entries
                .get(*at)
                .is_some_and(|entry| entry.tx_id == *tx_id)
        })
        .or_else(|| self.positions.get(tx_id).copied())
    }

    /// Records where an entry is now.
    fn place(&mut self, at: usize) {
        let tx_id = &self.entries[at].tx_id;
        self.positions.insert(tx_id.clone(), at);
        if self.entries.len() > SMALL {
            self.hints.resize(HINTS, 0);
            self.hints[tx_id.0.mix() % HINTS] = at as u32;
        }
    }

    fn push(&mut self, tx_id: TxId, value: V) -> usize {
        let at = self.entries.len();
        self.entries.push(Entry { tx_id, value });
        self.place(at);
        at
    }

    /// The number of entries.
    pub fn len(&self) -> usize {
        self.entries.len()
    }

    /// Whether there are no entries.
    pub fn is_empty(&self) -> bool {
        self.entries.is_empty()
    }

    /// Whether an id has a value.
    #[inline]
    pub fn contains_key(&self, tx_id: &TxId) -> bool {
        self.position(tx_id).is_some()
    }

    /// The value of an id.
    #[inline]
    pub fn get(&self, tx_id: &TxId) -> Option<&V> {
        self.position(tx_id).map(|at| &self.entries[at].value)
    }

    /// The value of an id, to be changed.
    #[inline]
    pub fn get_mut(&mut self, tx_id: &TxId) -> Option<&mut V> {
        self.position(tx_id).map(|at| &mut self.entries[at].value)
    }

    /// The value of an id. If there is none, `new` makes it.
    pub fn get_or_insert_with(&mut self, tx_id: &TxId, new: impl FnOnce() -> V) -> &mut V {
        let at = self.position(tx_id);
        let at = at.unwrap_or_else(|| self.push(tx_id.clone(), new()));
        &mut self.entries[at].value
    }

    /// Sets the value of an id, and returns its previous value.
    pub fn insert(&mut self, tx_id: TxId, value: V) -> Option<V> {
        if let Some(old) = self.get_mut(&tx_id) {
            return Some(std::mem::replace(old, value));
        }
        self.push(tx_id, value);
        None
    }

    /// Removes an id, and returns its value.
    pub fn remove(&mut self, tx_id: &TxId) -> Option<V> {
        let at = self.positions.remove(tx_id)?;
        let Entry { value, .. } = self.entries.swap_remove(at);
        if at < self.entries.len() {
            self.place(at);
        }
        Some(value)
    }

    /// The entries, in the order of their ids.
    pub fn iter(&self) -> impl Iterator<Item = (&TxId, &V)> {
        let positions = self.positions.iter();
        positions.map(|(tx_id, at)| (tx_id, &self.entries[*at].value))
    }

    /// The ids, in order.
    pub fn keys(&self) -> impl Iterator<Item = &TxId> {
        self.positions.keys()
    }

    /// The values, in the order of their ids.
    pub fn values(&self) -> impl Iterator<Item = &V> {
        self.iter().map(|(_, value)| value)
    }

    /// Changes each value, in the order of their ids.
    pub fn change_each(&mut self, mut change: impl FnMut(&mut V)) {
        for at in self.positions.values() {
            change(&mut self.entries[*at].value);
        }
    }
}

impl<V> FromIterator<(TxId, V)> for TxMap<V> {
    fn from_iter<I: IntoIterator<Item = (TxId, V)>>(entries: I) -> Self {
        let mut map = Self::default();
        for (tx_id, value) in entries {
            map.insert(tx_id, value);
        }
        map
    }
}

impl<V: PartialEq> PartialEq for TxMap<V> {
    fn eq(&self, other: &Self) -> bool {
        self.iter().eq(other.iter())
    }
}

impl<V: fmt::Debug> fmt::Debug for TxMap<V> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_map().entries(self.iter()).finish()
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use proptest::prelude::*;

    use super::*;

    /// The ids of odd numbers differ only in their middle, so they all have the same hash.
    fn id(number: u16) -> TxId {
        let padding = "x".repeat(usize::from(number % 2) * 40);
        TxId::new(&format!("{padding}{number:05}{padding}")).unwrap()
    }

    proptest! {
        #[test]
        fn it_behaves_like_an_ordered_map_even_if_hashes_collide(
            steps in prop::collection::vec((0..4_u8, 0..60_u16, any::<u8>()), 0..400),
        ) {
            let mut map = TxMap::default();
            let mut model = BTreeMap::new();
            for (step, number, value) in steps {
                let tx_id = id(number);
                match step {
                    0 => assert_eq!(map.remove(&tx_id), model.remove(&tx_id)),
                    1 => assert_eq!(
                        map.get_or_insert_with(&tx_id, || value),
                        model.entry(tx_id).or_insert(value)
                    ),
                    2 => assert_eq!(map.get_mut(&tx_id), model.get_mut(&tx_id)),
                    _ => assert_eq!(map.insert(tx_id.clone(), value), model.insert(tx_id, value)),
                }
            }
            assert!(map.iter().eq(model.iter()) && map.len() == model.len());
            assert!((0..60).map(id).all(|tx_id| map.get(&tx_id) == model.get(&tx_id)));
            assert_eq!(map, model.into_iter().collect());
        }
    }

    #[test]
    fn ids_that_are_numbered_in_order_rarely_share_a_hint() {
        assert_eq!(id(1).0.mix(), id(3).0.mix());
        for prefix in ["", "inv-", "bench-663d3bec4fe9c-000", &"long-".repeat(12)] {
            let ids = (0..256).map(|number| TxId::new(&format!("{prefix}{number:04}")).unwrap());
            let hints: BTreeSet<_> = ids.map(|tx_id| tx_id.0.mix() % HINTS).collect();
            assert!(hints.len() > 240, "{prefix}: {}", hints.len());
        }
    }
}

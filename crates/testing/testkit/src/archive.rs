//! Provides an in-memory archive, and a check that restoring from snapshots gives the same state as
//! reading the whole log.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use quorate_protocol::state::{Alarm, Archive, Archived, ListCursor, LogState, Snapshot};
use quorate_protocol::wire::BallotState;
use quorate_protocol::{Rules, TxId};

use crate::FakeVerifier;

/// What snapshots have brought.
#[derive(Clone, Default)]
pub struct MemoryArchive {
    ballots: BTreeMap<TxId, Option<Archived>>,
    nonces: BTreeMap<u64, TxId>,
}

impl MemoryArchive {
    /// Takes a snapshot in, and gives the archive as it is then.
    pub fn store(&mut self, snapshot: &Snapshot) -> Arc<dyn Archive> {
        self.ballots.extend(snapshot.ballots.clone());
        self.nonces.extend(snapshot.nonces.clone());
        Arc::new(self.clone())
    }

    fn all_alarms(&self) -> impl Iterator<Item = Alarm> {
        let rows = self.ballots.iter();
        rows.filter_map(|(tx_id, row)| Some((row.as_ref()?.alarm_ms?, tx_id.clone())))
    }
}

impl Archive for MemoryArchive {
    fn ballot(&self, tx_id: &TxId) -> Option<Archived> {
        self.ballots.get(tx_id)?.clone()
    }

    fn reserved_for(&self, nonce: u64) -> Option<TxId> {
        self.nonces.get(&nonce).cloned()
    }

    fn next_alarm_ms(&self, after_ms: u64) -> Option<u64> {
        let alarms = self.all_alarms().map(|(at_ms, _)| at_ms);
        alarms.filter(|at_ms| *at_ms > after_ms).min()
    }

    fn alarms(&self, after: Option<&Alarm>, until_ms: u64, limit: usize) -> Vec<Alarm> {
        let rung: BTreeSet<_> = self
            .all_alarms()
            .filter(|it| Some(it) > after && it.0 <= until_ms)
            .collect();
        rung.into_iter().take(limit).collect()
    }

    fn list(
        &self,
        state: BallotState,
        after: Option<&ListCursor>,
        limit: usize,
    ) -> Vec<ListCursor> {
        let all = self.ballots.iter().filter_map(|(tx_id, row)| {
            let row = row.as_ref()?;
            (row.state == state).then(|| (Reverse(row.opened_ms), tx_id.clone()))
        });
        let mut places: Vec<_> = all.filter(|place| Some(place) > after).collect();
        places.sort_unstable();
        places.truncate(limit);
        places
    }

    fn is_damaged(&self, tx_id: &TxId) {
        panic!("{tx_id} cannot be read as it was written");
    }
}

/// Reads a log twice: all in memory, and begun anew from a snapshot after `every` segments.
/// Gives the most ballots that were out of memory.
///
/// # Errors
/// Where the two differ first.
pub fn snapshots_change_nothing(
    rules: &Arc<Rules>,
    segments: &[Vec<u8>],
    every: usize,
    mut store: impl FnMut(&Snapshot) -> Arc<dyn Archive>,
) -> Result<usize, String> {
    let (mut plain, mut paged) = (LogState::new(rules.clone()), LogState::new(rules.clone()));
    let (mut known, mut most) = (BTreeSet::new(), 0);
    for some in segments.chunks(every) {
        for segment in some {
            let expected = plain.apply_segment(segment, &FakeVerifier);
            if paged.apply_segment(segment, &FakeVerifier) != expected {
                let number = plain.head().number;
                return Err(format!(
                    "segment {number} means something else after a snapshot"
                ));
            }
        }
        known.extend(plain.ballots().map(|ballot| ballot.tx_id.clone()));
        let alike = |paged: &LogState| {
            let first = rules.chain().first_nonce;
            let mut nonces = first..=first.saturating_add(plain.reservations());
            let page = plain.list(&[], None, 2);
            let confirmed =
                |state: &LogState| state.list(&[BallotState::Confirmed], page.last(), 3);
            known.iter().all(|tx_id| {
                paged.ballot(tx_id) == plain.ballot(tx_id)
                    && paged.observable(tx_id) == plain.observable(tx_id)
                    && paged.collected(tx_id) == plain.collected(tx_id)
                    && paged.view_of_any_age(tx_id) == plain.view_of_any_age(tx_id)
            }) && nonces.all(|nonce| paged.reserved_for(nonce) == plain.reserved_for(nonce))
                && paged.requests().eq(plain.requests())
                && paged.census() == plain.census()
                && paged.list(&[], None, 2) == page
                && confirmed(paged) == confirmed(&plain)
        };
        let before = alike(&paged);
        let snapshot = paged.snapshot(0);
        let restored = LogState::restore(&snapshot.state, rules, store(&snapshot));
        paged = restored.ok_or("a snapshot cannot be read")?;
        let alarms = |state: &LogState| {
            let first = state.next_alarm_ms(0)?;
            Some((first, state.next_alarm_ms(first)))
        };
        if !before || !alike(&paged) || alarms(&paged) != alarms(&plain) {
            let number = plain.head().number;
            return Err(format!(
                "a snapshot shows another state at segment {number}"
            ));
        }
        most = most.max(plain.ballots().count() - paged.ballots().count());
    }
    Ok(most)
}

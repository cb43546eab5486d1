//! Takes and restores snapshots. A snapshot encodes the in-memory state and moves finished ballots
//! to the archive, so its cost does not grow with the number of old ballots. Snapshots are a local
//! cache. Replaying the segments gives the same state.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use super::LogState;
use super::ballots::{Archive, Archived, Ballots};
use super::stored::{WithRules, seal, unseal};
use crate::ballot::Ballot;
use crate::ids::TxId;
use crate::recency::Recency;
use crate::rules::Rules;

/// A snapshot. It must be stored atomically.
#[derive(Clone, Debug)]
pub struct Snapshot {
    /// For [`LogState::restore`]; replaces the one before.
    pub state: Vec<u8>,
    /// The changes to the archive. `None` removes the ballot from the archive.
    pub ballots: BTreeMap<TxId, Option<Archived>>,
    /// Who got which nonce, since the snapshot before.
    pub nonces: BTreeMap<u64, TxId>,
    /// The state without the archived ballots.
    rest: LogState,
}

impl Snapshot {
    /// Returns the state of this snapshot. `archive` must already contain the snapshot's changes.
    pub fn into_state(self, archive: Arc<dyn Archive>) -> LogState {
        self.rest.over(archive)
    }
}

impl LogState {
    /// Takes a snapshot. The latest `keep` finished ballots with a nonce stay in memory, and so do
    /// as many without one. Aborts thus never displace a result that the chain may undo.
    pub fn snapshot(&self, keep: usize) -> Snapshot {
        let resident = self.ballots.resident.values();
        let over = resident.filter_map(|ballot| Some((ballot, self.rests_until(ballot)?)));
        let mut over: Vec<_> = over.collect();
        over.sort_by_key(|(ballot, _)| Reverse(Recency::of(ballot)));
        let (results, aborts): (Vec<_>, Vec<_>) = over
            .into_iter()
            .partition(|(ballot, _)| ballot.reservation.is_some());
        let older = [results, aborts].map(|latest| latest.into_iter().skip(keep));
        let mut rest = self.clone();
        let Ballots {
            resident,
            alarms,
            collected,
            reserved,
            recalled,
            archived,
            ..
        } = &mut rest.ballots;
        let recalled: BTreeSet<_> = std::mem::take(recalled);
        let mut ballots: BTreeMap<_, _> = recalled.into_iter().map(|id| (id, None)).collect();
        // Collected ballots are archived for ever, because a forgotten id could be paid again.
        for (tx_id, remains) in std::mem::take(collected) {
            let row = Archived {
                state: remains.view.state(),
                opened_ms: remains.view.opened_ms,
                alarm_ms: None,
                bytes: seal(&*remains),
            };
            ballots.insert(tx_id, Some(row));
        }
        for (ballot, alarm_ms) in older.into_iter().flatten() {
            let tx_id = ballot.tx_id.clone();
            let state = ballot.state;
            resident.remove(&tx_id);
            alarms.set(&tx_id, None);
            *archived.entry(state).or_default() += 1;
            let row = Archived {
                state,
                opened_ms: ballot.opened_ms,
                alarm_ms: Some(alarm_ms),
                bytes: seal(ballot),
            };
            ballots.insert(tx_id, Some(row));
        }
        let nonces = std::mem::take(reserved);
        let rest = WithRules(rest);
        Snapshot {
            state: seal(&rest),
            ballots,
            nonces,
            rest: rest.0,
        }
    }

    /// Restores a state from a snapshot and the matching archive. Returns `None` if the bytes are
    /// damaged, or are from another version or cluster.
    pub fn restore(state: &[u8], rules: &Arc<Rules>, archive: Arc<dyn Archive>) -> Option<Self> {
        Some(unseal::<WithRules>(state, rules)?.0.over(archive))
    }

    fn over(mut self, archive: Arc<dyn Archive>) -> Self {
        self.ballots.attach(archive, self.rules.clone());
        self
    }

    /// The time until which a finished ballot can stay in the archive, unless a statement names it.
    fn rests_until(&self, ballot: &Ballot) -> Option<u64> {
        let alarm_ms = self.ballots.resting(&ballot.tx_id)?.alarm_ms;
        if alarm_ms <= self.time_ms && !self.takes_steps() {
            return None;
        }
        Some(alarm_ms)
    }
}

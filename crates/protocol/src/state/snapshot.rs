//! Snapshots: what a state keeps in memory as bytes, and what is over for its archive. One
//! costs the same after a million ballots. It is its node's own, and only saves time: the
//! segments give the same again.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use super::LogState;
use super::ballots::{Archive, Archived, Ballots, Whole};
use super::stored::{WithRules, seal, unseal};
use crate::ballot::{Ballot, is_final};
use crate::ids::TxId;
use crate::rules::Rules;

/// To be stored whole or not at all.
#[derive(Clone, Debug)]
pub struct Snapshot {
    /// For [`LogState::restore`]; replaces the one before.
    pub state: Vec<u8>,
    /// What the archive has of these ballots from now on; none: nothing.
    pub ballots: BTreeMap<TxId, Option<Archived>>,
    /// Who got which nonce, since the snapshot before.
    pub nonces: BTreeMap<u64, TxId>,
    /// The state without them.
    rest: LogState,
}

impl Snapshot {
    /// The state that it was taken of, once `archive` has what it brings.
    pub fn into_state(self, archive: Arc<dyn Archive>) -> LogState {
        self.rest.over(archive)
    }
}

impl LogState {
    /// A snapshot in which the latest `keep` of the ballots that are over stay in memory.
    pub fn snapshot(&self, keep: usize) -> Snapshot {
        let resident = self.ballots.resident.values();
        let over = resident.filter_map(|ballot| Some((ballot, self.rests_until(ballot)?)));
        let mut over: Vec<_> = over.collect();
        over.sort_by_key(|(ballot, _)| Reverse(ballot.since_ms));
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
        for (tx_id, state) in std::mem::take(collected) {
            ballots.insert(tx_id, Some(Archived { state, whole: None }));
        }
        for (ballot, alarm_ms) in over.into_iter().skip(keep) {
            let (tx_id, state) = (ballot.tx_id.clone(), ballot.state);
            resident.remove(&tx_id);
            alarms.set(&tx_id, None);
            *archived.entry(state).or_default() += 1;
            let whole = Some(Whole {
                opened_ms: ballot.opened_ms,
                alarm_ms,
                bytes: seal(ballot),
            });
            ballots.insert(tx_id, Some(Archived { state, whole }));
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

    /// The state in a snapshot, and the archive as it was then; none for bytes that
    /// are damaged, another version's, or of another cluster.
    pub fn restore(state: &[u8], rules: &Arc<Rules>, archive: Arc<dyn Archive>) -> Option<Self> {
        Some(unseal::<WithRules>(state, rules)?.0.over(archive))
    }

    fn over(mut self, archive: Arc<dyn Archive>) -> Self {
        self.ballots
            .attach(archive, self.rules.clone(), self.time_ms);
        self
    }

    /// Until when only a statement that names it can change a ballot that is over. One with a
    /// lie in it does not rest: a ban that is lifted may come again by it.
    fn rests_until(&self, ballot: &Ballot) -> Option<u64> {
        let lies = ballot
            .violations
            .iter()
            .any(|found| found.misbehaviour.is_some());
        let alarm_ms = *self.ballots.alarms.of.get(&ballot.tx_id)?;
        let rests = is_final(ballot.state) && ballot.is_proven() && !lies;
        (rests && alarm_ms > self.time_ms).then_some(alarm_ms)
    }
}

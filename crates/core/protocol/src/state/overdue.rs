//! Chooses which of the ballots whose time is up a batch processes.
//!
//! After an outage, any number of archived ballots may be due for row 15 or for collection. Each
//! batch takes only the earliest of them, so that they do not all return to memory at once. Ballots
//! that cannot be archived never wait. No choice here may depend on which ballots a node happens to
//! have in memory, because nodes take their snapshots at different times.

use std::collections::BTreeSet;

use super::ballots::{RestingBallot, rests};
use super::{LogState, WITH_STEPS};
use crate::ids::TxId;

/// How many overdue ballots an empty batch processes. Each message adds one, so that the steps keep
/// up with any load. This number is a rule of the log, and changes only with the protocol version.
pub const BALLOTS_IN_A_STEP: usize = 256;

/// The share of the overdue ballots that falls to one batch.
pub(super) struct Share {
    most: usize,
    /// The log's time before the batch.
    time_ms: u64,
    /// [`LogState::passed_ms`] before the batch.
    passed_ms: u64,
}

impl LogState {
    pub(super) fn takes_steps(&self) -> bool {
        self.protocol >= WITH_STEPS
    }

    /// The time up to which every alarm can be processed. Row 15 also needs the clocks of t members.
    fn passed_ms(&self) -> u64 {
        self.time_ms.min(self.certain_ms().unwrap_or(u64::MAX))
    }

    /// Whether overdue ballots wait for a further batch, which may be empty. Occasionally that
    /// batch finds nothing left to do.
    pub fn has_overdue(&self) -> bool {
        let first_ms = self.ballots.next_alarm_ms(0);
        self.takes_steps() && first_ms.is_some_and(|at_ms| at_ms <= self.passed_ms())
    }

    /// The share of the next batch, which has this many messages.
    pub(super) fn share(&self, messages: usize) -> Share {
        Share {
            most: match self.takes_steps() {
                true => BALLOTS_IN_A_STEP + messages,
                false => usize::MAX,
            },
            time_ms: self.time_ms,
            passed_ms: self.passed_ms(),
        }
    }

    /// Loads the ballots that a batch processes, and returns them in the order of their alarms.
    pub(super) fn load_share(&mut self, share: &Share) -> Vec<TxId> {
        self.ballots.recall_until(self.time_ms, share.most);
        let alarms = &self.ballots.alarms;
        let resident = &self.ballots.resident;
        let earliest = alarms.between(0, self.time_ms).take(share.most);
        // Earlier batches have left only resting ballots behind, so the search can skip those.
        let urgent = alarms
            .between(share.passed_ms, self.time_ms)
            .filter(|(_, tx_id)| resident.get(tx_id).is_some_and(|ballot| !rests(ballot)));
        let all: BTreeSet<_> = earliest.chain(urgent).collect();
        all.into_iter().map(|(_, tx_id)| tx_id.clone()).collect()
    }

    /// Whether a ballot is overdue, and is processed only in its turn or when something names it.
    pub(super) fn awaits_its_step(&self, tx_id: &TxId) -> bool {
        let resting = self.ballots.resting(tx_id);
        self.takes_steps() && resting.is_some_and(|resting| resting.alarm_ms <= self.time_ms)
    }

    /// Whether an earlier batch would have processed a ballot if there were no limit.
    pub(super) fn was_deferred(&self, tx_id: &TxId, share: &Share) -> bool {
        self.takes_steps()
            && self
                .ballots
                .resting(tx_id)
                .is_some_and(|RestingBallot { ballot, alarm_ms }| {
                    let needs_clocks = !ballot.roll_called && ballot.deadline_ms().is_some();
                    alarm_ms <= share.passed_ms || !needs_clocks && alarm_ms <= share.time_ms
                })
    }
}

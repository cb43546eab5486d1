//! Defines the small fee, which a node signs for a replacement without evidence of its own.
//!
//! Every other limit on a fee is a multiple of one node's estimate. Estimates can be far too low,
//! and a payment would then wait for a sum that nobody cares about.

use std::collections::BTreeMap;

use super::attempt::{Ceilings, DailyFees, Slot, Task, Work};

impl Ceilings {
    /// The small fee, which is 1 % of the highest fee.
    pub fn small_fee(self) -> u64 {
        self.max_fee / 100
    }
}

/// Shares out the tenth of the daily ceiling that small fees may use, within one plan.
#[derive(Clone, Debug)]
pub struct SmallFees {
    ceilings: Ceilings,
    used: DailyFees,
}

impl SmallFees {
    /// Begins with what [`Work::surcharges`] has left.
    pub fn new(work: &Work, ceilings: Ceilings) -> Self {
        Self {
            ceilings,
            used: work.surcharges.clone(),
        }
    }

    /// The highest fee that counts as small for a slot.
    pub fn limit(&self, slot: Slot, task: Task) -> u64 {
        let small = self.ceilings.small_fee();
        // Cancellations and handovers do not count towards the daily ceiling.
        if task != Task::Pay {
            return small;
        }
        let others = self.used.total_without(|other| other == slot);
        small.min((self.ceilings.max_daily_fees / 10).saturating_sub(others))
    }

    /// Sets a slot's limit aside, because the plan proposes or signs a replacement for it.
    pub fn reserve(&mut self, slot: Slot) {
        let limit = self.limit(slot, Task::Pay);
        let used = self.used.by_slot.entry(slot).or_default();
        *used = limit.max(*used);
    }
}

/// The height at which this node first saw a complete attempt for each slot. Unlike the answers to
/// its sends, this is also known to a node that cannot send.
#[derive(Clone, Debug, Default)]
pub struct WaitingSince(BTreeMap<Slot, u64>);

impl WaitingSince {
    /// Takes note of the complete attempts at the latest block.
    pub fn follow(&mut self, work: &Work, height: u64) {
        let known = std::mem::take(&mut self.0);
        for attempt in work.attempts.iter().filter(|attempt| attempt.is_complete()) {
            let slot = attempt.slot();
            self.0
                .insert(slot, known.get(&slot).copied().unwrap_or(height));
        }
    }

    /// For how many blocks a slot has had a complete attempt.
    pub fn blocks(&self, slot: Slot, height: u64) -> u64 {
        self.0
            .get(&slot)
            .map_or(0, |since| height.saturating_sub(*since))
    }
}

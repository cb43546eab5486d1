//! Computes the time of the replicated log. The time follows the writer's clock, but only as far as
//! the latest heads of enough members confirm. One wrong clock therefore cannot move a deadline.

use std::collections::BTreeMap;

use crate::ids::NodeId;
use crate::rules::Rules;
use crate::statement::{HeadBody, Signed};

/// The segment number and the time of a head. Heads are ordered by number, and then by time.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct HeadStamp {
    pub(super) number: u64,
    pub(super) time_ms: u64,
}

impl HeadStamp {
    pub(super) fn of(head: &HeadBody) -> Self {
        Self {
            number: head.number,
            time_ms: head.time_ms,
        }
    }
}

/// The last head of each member in the log.
#[derive(Clone, Debug, Default, PartialEq)]
pub(super) struct Clocks {
    /// The greatest head that each member has signed.
    pub(super) heads: BTreeMap<NodeId, HeadStamp>,
    /// The segment that last moved the log's time.
    pub(super) moved: u64,
}

/// How many members' clocks must reach a time before the log does. This is at most t, so that t
/// members can make progress alone, and at least 2 unless t is 1.
pub(super) fn hurriers(rules: &Rules) -> usize {
    rules.threshold().min(rules.starters().max(2))
}

impl Clocks {
    /// The `rank`-th latest time among the members' last heads; none while there are fewer.
    fn latest(&self, rules: &Rules, rank: usize) -> Option<u64> {
        let heads = rules
            .members()
            .filter_map(|member| self.heads.get(&member.node_id));
        let mut times: Vec<u64> = heads.map(|head| head.time_ms).collect();
        times.sort_unstable_by_key(|time_ms| std::cmp::Reverse(*time_ms));
        times.get(rank.checked_sub(1)?).copied()
    }

    /// The latest time that these heads allow for the log.
    pub(super) fn limit(&self, rules: &Rules) -> Option<u64> {
        let latest = self.latest(rules, hurriers(rules))?;
        Some(latest.saturating_add(rules.clock_skew_ms()))
    }

    /// The time that the clocks of t members have reached, plus the skew. Nobody is marked silent
    /// for a later deadline.
    pub(super) fn certain(&self, rules: &Rules) -> Option<u64> {
        let latest = self.latest(rules, rules.threshold())?;
        Some(latest.saturating_add(rules.clock_skew_ms()))
    }

    /// The number and time of a member's last head.
    pub(super) fn head_of(&self, node_id: &NodeId) -> Option<HeadStamp> {
        self.heads.get(node_id).copied()
    }

    /// Applies the heads in segment `number` and the writer's clock. Returns the log's new time. It
    /// is earlier than the old time `now_ms` only if t members report that the log is far ahead of
    /// their clocks.
    pub(super) fn tell(
        &mut self,
        number: u64,
        now_ms: u64,
        writer_ms: u64,
        heads: &[Signed<HeadBody>],
        rules: &Rules,
    ) -> u64 {
        let back = self.back(number, now_ms, heads, rules);
        if let Some(back) = back {
            for head in self.heads.values_mut() {
                head.number = number - 1;
                head.time_ms = back.min(head.time_ms);
            }
        }
        for head in heads.iter().filter(|head| head.body.number < number) {
            let said = HeadStamp::of(&head.body);
            let last = self.heads.entry(head.node_id.clone()).or_default();
            *last = said.max(*last);
        }
        let before = back.unwrap_or(now_ms);
        // Without the limit, one writer could end settle windows and deadlines early.
        let time_ms = match self.limit(rules) {
            Some(limit) => before.max(writer_ms.min(limit)),
            None => before,
        };
        if time_ms != now_ms {
            self.moved = number;
        }
        time_ms
    }

    /// The time to go back to after all clocks were ahead and have been corrected. This is the t-th
    /// earliest time among the heads that ask to go back.
    fn back(
        &self,
        number: u64,
        now_ms: u64,
        heads: &[Signed<HeadBody>],
        rules: &Rules,
    ) -> Option<u64> {
        let behind = heads
            .iter()
            .filter(|head| self.asks_back(number, now_ms, &head.body, rules));
        let behind: BTreeMap<&NodeId, u64> = behind
            .map(|head| (&head.node_id, head.body.time_ms))
            .collect();
        let mut times: Vec<u64> = behind.into_values().collect();
        times.sort_unstable();
        times.get(rules.threshold() - 1).copied()
    }

    /// Whether a head in segment `number` says that the log's time is far ahead.
    pub(super) fn asks_back(
        &self,
        number: u64,
        now_ms: u64,
        head: &HeadBody,
        rules: &Rules,
    ) -> bool {
        (self.moved..number).contains(&head.number)
            && head.time_ms.saturating_add(2 * rules.clock_skew_ms()) < now_ms
    }
}

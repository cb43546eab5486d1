//! The log's time. No clock moves it alone: it follows the writer's, but only so far as
//! others' clocks, by the last heads in the log, have come too.

use std::collections::BTreeMap;

use crate::ids::NodeId;
use crate::rules::Rules;
use crate::statement::{HeadBody, Signed};

/// The last head of each member in the log.
#[derive(Clone, Debug, Default, PartialEq)]
pub(super) struct Clocks {
    /// By its number and time: the greatest of each member.
    pub(super) heads: BTreeMap<NodeId, (u64, u64)>,
    /// The segment that last moved the log's time.
    pub(super) moved: u64,
}

/// So many members' clocks must have come to a time before the log does: fewer than t, for
/// t alone could never hurry it, and never one alone where there are others to ask.
pub(super) fn hurriers(rules: &Rules) -> usize {
    rules.threshold().min(rules.starters().max(2))
}

impl Clocks {
    /// The `rank`-th latest time among the members' last heads; none while there are fewer.
    fn latest(&self, rules: &Rules, rank: usize) -> Option<u64> {
        let heads = rules.members().filter_map(|m| self.heads.get(&m.node_id));
        let mut times: Vec<u64> = heads.map(|(_, time_ms)| *time_ms).collect();
        times.sort_unstable_by_key(|time_ms| std::cmp::Reverse(*time_ms));
        times.get(rank.checked_sub(1)?).copied()
    }

    /// How far the log's time can go by these heads.
    pub(super) fn limit(&self, rules: &Rules) -> Option<u64> {
        let latest = self.latest(rules, hurriers(rules))?;
        Some(latest.saturating_add(rules.clock_skew_ms()))
    }

    /// Until when t members' clocks have come: whoever is silent by fewer is not.
    pub(super) fn certain(&self, rules: &Rules) -> Option<u64> {
        let latest = self.latest(rules, rules.threshold())?;
        Some(latest.saturating_add(rules.clock_skew_ms()))
    }

    /// The number and time of a member's last head.
    pub(super) fn head_of(&self, node_id: &NodeId) -> Option<(u64, u64)> {
        self.heads.get(node_id).copied()
    }

    /// Takes in heads of segment `number`, in which they stand, and the writer's clock.
    /// Gives the log's time, which was `now_ms`; earlier than that only where t members say
    /// that it had come to stand far ahead of them.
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
            for (of, time_ms) in self.heads.values_mut() {
                *of = number - 1;
                *time_ms = back.min(*time_ms);
            }
        }
        for head in heads.iter().filter(|head| head.body.number < number) {
            let said = (head.body.number, head.body.time_ms);
            let last = self.heads.entry(head.node_id.clone()).or_default();
            *last = said.max(*last);
        }
        let before = back.unwrap_or(now_ms);
        let time_ms = match self.limit(rules) {
            Some(limit) => before.max(writer_ms.min(limit)),
            None => before,
        };
        if time_ms != now_ms {
            self.moved = number;
        }
        time_ms
    }

    /// All clocks were ahead, and are right again: the t-th earliest of the times that t
    /// members give since the log's time stands.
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

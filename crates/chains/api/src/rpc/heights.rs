//! Decides which height counts when endpoints show different ones.
//!
//! The height that a majority has reached counts. Of two endpoints, that is the lower height, because
//! nothing shows whether one lags or the other runs ahead. An endpoint that stands still while the
//! other advances loses its vote after a while, or it could stop the node for ever.
//!
//! Sound providers learn of finality at different times. A distance from the height that counts is
//! therefore a fault only once it has lasted.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

/// An endpoint that has disputed the greatest height keeps its vote for so long after its last answer.
/// Otherwise one lost request would let an endpoint win that runs ahead.
const ABSENCE: Duration = Duration::from_secs(60);

/// Two looks that are at most this far apart are taken to miss nothing between them.
const CLOSE_LOOKS: Duration = Duration::from_secs(60);

/// An endpoint's distance from the height that counts.
#[derive(Clone, Copy)]
struct Distance {
    since: Instant,
    last_look: Instant,
    own: u64,
    counted: u64,
}

impl Distance {
    /// Whether the two heights have been apart ever since an earlier look.
    fn continues(&self, earlier: &Self) -> bool {
        let is_same_side = (self.own > self.counted) == (earlier.own > earlier.counted);
        // An idle node can look half an hour later, and find two sound providers apart again by
        // chance. They cannot have met if the lower one is still below the other's earlier height.
        let cannot_have_met = self.own.min(self.counted) < earlier.own.max(earlier.counted);
        is_same_side && (self.last_look - earlier.last_look <= CLOSE_LOOKS || cannot_have_met)
    }
}

/// What one endpoint has last shown.
#[derive(Clone, Copy)]
struct Progress {
    height: u64,
    /// The greatest height of any endpoint when this one reached its own.
    top_then: u64,
    /// When another endpoint first went beyond that.
    overtaken: Option<Instant>,
    /// The time of its last answer, if that was clearly below the greatest height.
    disputed: Option<Instant>,
}

/// The result of one comparison.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Counted {
    /// The height that counts.
    pub height: u64,
    /// The indexes of the endpoints that have lost their vote.
    pub standing_still: Vec<usize>,
}

/// Follows one kind of height at all endpoints.
#[derive(Default)]
pub struct Heights {
    /// How long an endpoint may stand still. A command does not run for long enough to tell, so it
    /// has no such time, and takes the greater of two heights.
    standstill: Option<Duration>,
    seen: BTreeMap<usize, Progress>,
    standing_still: Vec<usize>,
    distances: BTreeMap<usize, Distance>,
    briefly_apart: Vec<usize>,
}

impl Heights {
    pub(super) fn new(standstill: Duration) -> Self {
        Self {
            standstill: Some(standstill),
            ..Self::default()
        }
    }

    /// See [`Counted::standing_still`], as of the last comparison.
    pub fn standing_still(&self) -> &[usize] {
        &self.standing_still
    }

    /// Whether the last comparison found an endpoint apart from the height that counts, but not for
    /// long enough to call that a fault.
    pub fn is_briefly_apart(&self, index: usize) -> bool {
        self.briefly_apart.contains(&index)
    }

    /// Whether a difference that began at `since` is a fault by now. For a command it never is.
    pub fn has_lasted(&self, since: Instant, now: Instant) -> bool {
        self.standstill
            .is_some_and(|standstill| now - since >= standstill)
    }

    /// Compares heights by the endpoint's index. Endpoints within `tolerance` are not apart.
    pub fn count(
        &mut self,
        shown: &BTreeMap<usize, u64>,
        tolerance: u64,
        now: Instant,
    ) -> Option<Counted> {
        self.briefly_apart.clear();
        let counted = self.vote(shown, tolerance, now)?;
        // An endpoint that did not answer keeps its distance, so that a lost request hides no fault.
        for (&index, &height) in shown {
            let earlier = self.distances.remove(&index);
            if height.abs_diff(counted.height) <= tolerance {
                continue;
            }
            let mut distance = Distance {
                since: now,
                last_look: now,
                own: height,
                counted: counted.height,
            };
            if let Some(earlier) = earlier
                && distance.continues(&earlier)
            {
                distance.since = earlier.since;
            }
            self.distances.insert(index, distance);
            if !self.has_lasted(distance.since, now) && !counted.standing_still.contains(&index) {
                self.briefly_apart.push(index);
            }
        }
        Some(counted)
    }

    /// Finds the height that counts.
    fn vote(
        &mut self,
        shown: &BTreeMap<usize, u64>,
        tolerance: u64,
        now: Instant,
    ) -> Option<Counted> {
        let top = *shown.values().max()?;
        for (&index, &height) in shown {
            let fresh = Progress {
                height,
                top_then: top,
                overtaken: None,
                disputed: None,
            };
            let known = self.seen.entry(index).or_insert(fresh);
            // A load balancer can alternate between old heights, so only a rise is progress.
            if height > known.height || height == top {
                *known = fresh;
            } else if top > known.top_then {
                known.overtaken.get_or_insert(now);
            }
            known.disputed = (height.saturating_add(tolerance) < top).then_some(now);
        }
        let Some(standstill) = self.standstill else {
            return Some(Counted {
                height: reached_by_half(shown.values().copied())?,
                standing_still: Vec::new(),
            });
        };
        let mut votes = shown.clone();
        let mut standing_still = Vec::new();
        for (&index, known) in &self.seen {
            if known
                .disputed
                .is_some_and(|at| now - at < ABSENCE.min(standstill))
            {
                votes.entry(index).or_insert(known.height);
            }
            if votes.contains_key(&index)
                && known.overtaken.is_some_and(|at| now - at >= standstill)
            {
                standing_still.push(index);
            }
        }
        // If a majority stands still, then so does the chain.
        if standing_still.len() > votes.len() / 2 {
            standing_still.clear();
        }
        self.standing_still.clone_from(&standing_still);
        votes.retain(|index, _| !standing_still.contains(index));
        let mut heights = Vec::from_iter(votes.into_values());
        heights.sort_unstable();
        Some(Counted {
            height: heights[(heights.len() - 1) / 2],
            standing_still,
        })
    }
}

/// The greatest value that at least half of these have reached.
pub fn reached_by_half(all: impl IntoIterator<Item = u64>) -> Option<u64> {
    let mut all = Vec::from_iter(all);
    all.sort_unstable();
    all.get(all.len() / 2).copied()
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The heights that count in looks 40 s apart, where 0 is no answer. A standstill takes 100 s.
    fn counted<const N: usize>(looks: &[[u64; N]]) -> Vec<u64> {
        let mut heights = Heights::new(Duration::from_secs(100));
        let mut now = Instant::now();
        let count = |look: &[u64; N]| {
            now += Duration::from_secs(40);
            let shown = look
                .iter()
                .copied()
                .enumerate()
                .filter(|(_, height)| *height > 0);
            heights.count(&shown.collect(), 1, now).unwrap().height
        };
        looks.iter().map(count).collect()
    }

    #[test]
    fn two_endpoints_outweigh_a_third_even_while_the_chain_stands_still() {
        assert_eq!(counted(&[[121, 107, 107], [90, 108, 108]]), [107, 108]);
        assert_eq!(
            counted(&[20, 30, 40, 50, 60, 70].map(|hasty| [hasty, 9, 9])),
            [9; 6]
        );
    }

    #[test]
    fn the_lower_of_two_heights_counts_until_it_has_stood_still() {
        let advancing = [1, 2, 3, 4, 5, 6];
        assert_eq!(counted(&advancing.map(|low| [10 * low, low])), advancing);
        assert_eq!(
            counted(&advancing.map(|high| [10 * high, 1])),
            [1, 1, 1, 1, 50, 60]
        );
        // A long wait for a block is no standstill.
        assert_eq!(counted(&[[30, 9]; 6]), [9; 6]);
    }

    #[test]
    fn a_lost_answer_ends_no_dispute_and_delays_nothing_else() {
        assert_eq!(counted(&[[30, 9], [31, 0], [32, 0]]), [9, 9, 32]);
        assert_eq!(counted(&[[10, 9], [11, 0]]), [9, 11]);
    }

    /// The second at which a node first blames one of two endpoints within a day, if it looks once
    /// in `gap` seconds. `heights` gives their final heights at a second.
    fn first_blame(gap: usize, heights: impl Fn(u64) -> [u64; 2]) -> Option<u64> {
        let mut all = Heights::new(Duration::from_secs(1_200));
        let start = Instant::now();
        (0..86_400).step_by(gap).find(|&second| {
            let shown = BTreeMap::from_iter(heights(second).into_iter().enumerate());
            let now = start + Duration::from_secs(second);
            let counted = all.count(&shown, 3, now).unwrap();
            shown.iter().any(|(&index, height)| {
                height.abs_diff(counted.height) > 3 && !all.is_briefly_apart(index)
            })
        })
    }

    /// Base's final height at a provider that learns of it `delay` seconds late.
    fn of_base(second: u64, delay: u64) -> u64 {
        (second + 3_840 - delay) / 384 * 192
    }

    #[test]
    fn providers_that_learn_of_finality_at_different_times_are_never_blamed() {
        // With gaps of 384 s and 1,536 s, every look finds them apart.
        for gap in [1, 6, 30, 60, 90, 384, 1_536, 1_800] {
            for delay in [1, 96, 192, 300] {
                let heights = |second| [of_base(second, 0), of_base(second, delay)];
                assert_eq!(first_blame(gap, heights), None, "{gap} s, {delay} s");
            }
        }
    }

    #[test]
    fn a_distance_that_lasts_is_blamed_after_the_standstill_time() {
        let hasty = |second: u64| [2_520 + second / 2, of_base(second, 0)];
        let one_step_ahead = |second| [of_base(second, 0) + 192, of_base(second, 0)];
        let hour_late = |second| [of_base(second, 0), of_base(second, 3_600)];
        let stopped = |second| [of_base(second, 0), 1_000];
        assert_eq!(first_blame(6, hasty), Some(1_200));
        assert_eq!(first_blame(600, hasty), Some(1_200));
        assert_eq!(first_blame(30, one_step_ahead), Some(1_200));
        assert_eq!(first_blame(1_800, hour_late), Some(1_800));
        assert_eq!(first_blame(1_800, stopped), Some(1_800));
    }

    #[test]
    fn a_lost_answer_does_not_make_a_lasting_distance_brief() {
        let mut heights = Heights::new(Duration::from_secs(30));
        let start = Instant::now();
        let all = BTreeMap::from([(0, 50), (1, 9), (2, 9)]);
        heights.count(&all, 1, start);
        assert!(heights.is_briefly_apart(0));
        let without_first = BTreeMap::from([(1, 9), (2, 9)]);
        heights.count(&without_first, 1, start + Duration::from_secs(20));
        assert!(!heights.is_briefly_apart(0), "its failure must be reported");
        heights.count(&all, 1, start + Duration::from_secs(40));
        assert!(!heights.is_briefly_apart(0));
    }
}

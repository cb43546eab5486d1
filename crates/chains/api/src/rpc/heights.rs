//! Decides which height counts when endpoints show different ones.
//!
//! The height that a majority has reached counts. Of two endpoints, that is the lower height, because
//! nothing shows whether one lags or the other runs ahead. An endpoint that stands still while the
//! other advances loses its vote after a while, or it could stop the node for ever.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

/// An endpoint that has disputed the greatest height keeps its vote for so long after its last answer.
/// Otherwise one lost request would let an endpoint win that runs ahead.
const ABSENCE: Duration = Duration::from_secs(60);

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

    /// Compares heights by the endpoint's index. Sound endpoints differ by up to `tolerance`.
    pub fn count(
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
}

//! Decides how often a node reads the chain. Providers charge for each request, so a node
//! reads quickly only while a payment is moving.
//!
//! | the node | pause between two looks |
//! |-|-|
//! | has no open payment | long enough to pay for the last look's requests from the idle allowance |
//! | has one that has just moved | half a block, and at least 0.5 s |
//! | has one that waits | a sixteenth of the time since it last moved, and at most 30 s |

use std::time::{Duration, Instant};

use parking_lot::Mutex;
use tokio::sync::Notify;

/// The node is idle when nobody has asked about an open payment for this long. The engine
/// asks about each one at least every 15 s.
const WANTED: Duration = Duration::from_secs(20);

/// The shortest pause, whatever the allowance is.
const SHORTEST: Duration = Duration::from_millis(200);

/// The shortest pause while a payment is moving.
const SHORTEST_QUICK: Duration = Duration::from_millis(500);

/// The longest pause while a payment is moving.
pub(crate) const LONGEST_QUICK: Duration = Duration::from_secs(6);

/// The longest pause while a payment is open.
pub(crate) const SLOW: Duration = Duration::from_secs(30);

/// The longest pause of an idle node.
const LONGEST: Duration = Duration::from_secs(1_800);

/// The shortest step. Waits are counted in steps and not in blocks, because five blocks of
/// 250 ms are too short for another node to get a transaction into one.
const STEP: Duration = Duration::from_secs(2);

/// Tells the follower whether anybody waits for news from the chain.
#[derive(Default)]
pub(crate) struct Demand {
    state: Mutex<Wanted>,
    pub(super) changed: Notify,
}

#[derive(Default)]
struct Wanted {
    /// When somebody last asked about an open payment, and when such a payment last moved.
    times: Option<(Instant, Instant)>,
    /// The highest nonce that was asked about.
    nonce: Option<u64>,
}

impl Wanted {
    /// When a payment last moved, unless the node is idle.
    fn moved(&self, now: Instant) -> Option<Instant> {
        let (asked, moved) = self.times?;
        (asked + WANTED > now).then_some(moved)
    }
}

impl Demand {
    /// Records that somebody waits for the chain, perhaps for the payment with this nonce.
    pub(crate) fn want(&self, nonce: Option<u64>) {
        let now = Instant::now();
        let mut state = self.state.lock();
        let moved = state.moved(now).filter(|_| nonce <= state.nonce);
        state.nonce = state.nonce.max(nonce);
        state.times = Some((now, moved.unwrap_or(now)));
        if moved.is_none() {
            self.changed.notify_one();
        }
    }

    /// Records that a payment has moved, so that the next looks come quickly again.
    pub(crate) fn hurry(&self) {
        if let Some((_, moved)) = &mut self.state.lock().times {
            *moved = Instant::now();
        }
        self.changed.notify_one();
    }

    /// The pause after a look. `idle` is the time in which the idle allowance pays for it.
    pub(super) fn pause(&self, now: Instant, block_seconds: f64, idle: Duration) -> Duration {
        let idle = idle.clamp(SHORTEST, LONGEST);
        let Some(moved) = self.state.lock().moved(now) else {
            return idle;
        };
        let half = Duration::try_from_secs_f64(block_seconds / 2.0).unwrap_or(LONGEST_QUICK);
        let quick = half.clamp(SHORTEST_QUICK, LONGEST_QUICK);
        let waited = now.saturating_duration_since(moved);
        (waited / 16).clamp(quick, SLOW).min(idle)
    }
}

/// Counts steps. A step takes at least one block and at least two seconds.
#[derive(Default)]
pub(super) struct Steps {
    count: u64,
    /// The time and the block at which the current step began.
    began: Option<(Instant, u64)>,
}

impl Steps {
    pub(super) fn at(&mut self, now: Instant, block: u64) -> u64 {
        let (time, first) = *self.began.get_or_insert((now, block));
        let by_time = now.saturating_duration_since(time).as_secs() / STEP.as_secs();
        let steps = by_time.min(block.abs_diff(first));
        if steps > 0 {
            self.count += steps;
            self.began = Some((now, block));
        }
        self.count
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const MINUTE: Duration = Duration::from_secs(60);

    #[test]
    fn looks_are_quick_only_while_a_payment_moves() {
        let demand = Demand::default();
        assert_eq!(demand.pause(Instant::now(), 0.25, MINUTE), MINUTE);
        demand.want(Some(7));
        let now = Instant::now();
        assert_eq!(demand.pause(now, 0.25, MINUTE), SHORTEST_QUICK);
        assert_eq!(demand.pause(now, 12.0, MINUTE), LONGEST_QUICK);
        assert_eq!(demand.pause(now + WANTED, 0.25, MINUTE), MINUTE);
        // The engine still asks, and the payment has not moved for a long time.
        for (waited, pause) in [(160, 10), (3_600, 30)] {
            let later = now + Duration::from_secs(waited);
            demand.state.lock().times = Some((later, now));
            assert_eq!(demand.pause(later, 0.25, MINUTE).as_secs(), pause);
        }
    }

    #[test]
    fn a_step_takes_a_block_and_two_seconds() {
        // Milliseconds between two blocks, and the steps in one minute.
        for (block_ms, expected) in [(250, 30), (2_000, 30), (12_000, 5), (u64::MAX, 0)] {
            let (start, mut steps) = (Instant::now(), Steps::default());
            let looks = (0..=60_000).step_by(500);
            let looks = looks.map(|ms| steps.at(start + Duration::from_millis(ms), ms / block_ms));
            assert_eq!(looks.max(), Some(expected), "{block_ms}");
        }
    }
}

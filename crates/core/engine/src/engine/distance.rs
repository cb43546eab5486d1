//! Tells the time that distance takes from the time that is spent in queues.

use crate::api::Now;

/// A shortest time is remembered for one to two such periods. With short periods, a queue that
/// never empties would soon pass for distance.
const PERIOD_MS: u64 = 300_000;

/// No network explains more than this, so a node that starts under load still sees its queues.
const FARTHEST_MS: u64 = 750;

/// The shortest time that some step has recently taken. Whatever the step takes beyond that time
/// is queueing delay.
#[derive(Default)]
pub(crate) struct Distance {
    /// The shortest times of this period and of the last one that had any.
    current_ms: Option<u64>,
    previous_ms: Option<u64>,
    period_ends_mono: u64,
}

impl Distance {
    pub(crate) fn note(&mut self, now: Now, took_ms: u64) {
        if now.mono_ms >= self.period_ends_mono {
            self.period_ends_mono = now.mono_ms + PERIOD_MS;
            self.previous_ms = self.current_ms.take();
        }
        self.current_ms = Some(took_ms.min(self.current_ms.unwrap_or(FARTHEST_MS)));
    }

    pub(crate) fn ms(&self) -> u64 {
        let shortest = self.current_ms.into_iter().chain(self.previous_ms);
        shortest.min().unwrap_or(0)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_queue_does_not_count_as_distance_but_a_lasting_change_does() {
        let mut distance = Distance::default();
        let mut after = |mono_ms, took_ms| {
            distance.note(
                Now {
                    mono_ms,
                    wall_ms: 0,
                },
                took_ms,
            );
            distance.ms()
        };
        assert_eq!(after(0, 9_000), FARTHEST_MS);
        assert_eq!(after(1, 150), 150);
        assert_eq!(after(PERIOD_MS, 400), 150);
        assert_eq!(after(2 * PERIOD_MS, 450), 400);
    }
}

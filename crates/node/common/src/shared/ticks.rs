//! Aligns the timers of regular checks, so that they share their wake-ups. Waking the thread costs
//! an idle node more than most of those checks do.

use std::sync::LazyLock;
use std::time::Duration;

use tokio::time::Instant;

static ORIGIN: LazyLock<Instant> = LazyLock::new(Instant::now);

/// The time until the next multiple of `period`.
pub fn until_next(period: Duration) -> Duration {
    rest_of(period, ORIGIN.elapsed())
}

fn rest_of(period: Duration, elapsed: Duration) -> Duration {
    let used = elapsed.as_nanos() % period.as_nanos().max(1);
    period.saturating_sub(Duration::from_nanos(used as u64))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn timers_that_are_set_at_different_times_ring_together() {
        let ms = Duration::from_millis;
        for (period, now) in [(1_000, 2_000), (500, 2_503), (250, 2_999)] {
            assert_eq!(ms(now) + rest_of(ms(period), ms(now)), ms(3_000));
        }
    }
}

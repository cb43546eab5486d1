//! Measures the stalls of the node's thread by how late a timer rings.

use std::time::Duration;

use quorate_telemetry::metrics::Gauge;
use tokio::time::{Instant, sleep_until};

use crate::shared::ticks;

const EVERY: Duration = Duration::from_millis(100);

/// A stall is shown for the rest of its period and all of the next, so that no scrape misses it.
const PERIOD: Duration = Duration::from_secs(60);

/// Keeps the gauge at the longest recent stall, for as long as the node runs.
pub async fn measure(gauge: Gauge) {
    let mut before = Duration::ZERO;
    loop {
        let (began, mut longest) = (Instant::now(), Duration::ZERO);
        while began.elapsed() < PERIOD {
            let due = Instant::now() + ticks::until_next(EVERY);
            sleep_until(due).await;
            longest = longest.max(due.elapsed());
            gauge.set(longest.max(before).as_secs_f64());
        }
        before = longest;
    }
}

#[cfg(test)]
mod tests {
    use tokio::time::{advance, sleep};

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn a_stall_is_shown_for_one_to_two_minutes() {
        let gauge = Gauge::default();
        tokio::spawn(measure(gauge.clone()));
        sleep(PERIOD / 2).await;
        advance(Duration::from_secs(3)).await;
        for expected in [2.89..3.01, 0.0..0.01] {
            sleep(PERIOD).await;
            assert!(expected.contains(&gauge.get()), "{gauge:?}");
        }
    }
}

//! Decides when the next request may be sent: to one endpoint that has a rate limit
//! ([`Throttle`]), and to all endpoints under the operator's daily budget ([`Budget`]).

use std::collections::VecDeque;
use std::time::{Duration, Instant};

/// The first and the longest pause after a rate limit that names no time. It doubles for as
/// long as no request succeeds.
const PAUSE: (Duration, Duration) = (Duration::from_secs(1), Duration::from_secs(60));

/// The longest pause that an endpoint can ask for.
const LONGEST_PAUSE: Duration = Duration::from_secs(300);

/// The least and the most time between two requests to an endpoint that has just limited us.
const SPACING: (Duration, Duration) = (Duration::from_millis(50), Duration::from_secs(1));

/// How long a limit is still reported after it was last met.
const REPORTED: Duration = Duration::from_secs(60);

/// A limit that lasts this long is taken to count by the minute, if so many requests have caused it.
/// A limit of 10 s can seem to last for 15 s, because the pauses double.
const LONG: Duration = Duration::from_secs(20);
const BUSY: usize = 50;

const MINUTE: Duration = Duration::from_secs(60);
const DAY: Duration = Duration::from_secs(86_400);

/// Adapts to one endpoint's rate limit. Each refusal doubles the time between two requests,
/// and each success shortens it by a fiftieth.
#[derive(Debug, Default)]
pub(super) struct Throttle {
    spacing: Duration,
    /// The spacing that a limit by the minute needs. It shrinks ten times more slowly.
    floor: Duration,
    /// The times of the last minute's answers.
    answers: VecDeque<Instant>,
    next: Option<Instant>,
    /// The last limit: until when nothing is sent, and what the endpoint said.
    limit: Option<(Instant, String)>,
    /// Since when, and how often, it has limited us with no other answer in between.
    streak: Option<(Instant, u32)>,
}

impl Throttle {
    /// Until when the next request must wait, so that requests are evenly spaced.
    pub(super) fn due(&self, now: Instant) -> Option<Instant> {
        self.next.filter(|next| *next > now)
    }

    /// Records that a request is sent.
    pub(super) fn sent(&mut self, now: Instant) {
        self.next = Some(now + self.spacing.max(self.floor));
    }

    /// Until when the endpoint must be left alone, and what it said.
    pub(super) fn paused(&self, now: Instant) -> Option<(Instant, String)> {
        self.limit.clone().filter(|(until, _)| *until > now)
    }

    /// What the endpoint said, if it has limited us lately.
    pub(super) fn complaint(&self, now: Instant) -> Option<&str> {
        let (until, said) = self.limit.as_ref()?;
        (*until + REPORTED > now).then_some(said)
    }

    /// Since when no request has succeeded, if a limit is the cause.
    pub(super) fn limited_since(&self) -> Option<Instant> {
        self.streak.map(|(since, _)| since)
    }

    /// Records a rate limit, and returns when the endpoint may be asked again.
    pub(super) fn limited(&mut self, now: Instant, said: &str, wish: Option<Duration>) -> Instant {
        // Requests that were sent together meet the same limit, and count as one.
        if let Some((until, _)) = self.paused(now) {
            return until;
        }
        let (since, times) = self.streak.unwrap_or((now, 0));
        let own = PAUSE.0.saturating_mul(1 << times.min(16)).min(PAUSE.1);
        let until = now + wish.map_or(own, |wish| wish.clamp(PAUSE.0, LONGEST_PAUSE));
        self.streak = Some((since, times + 1));
        // A limit that outlasts a pause counts over a longer time, which says nothing new about its rate.
        if times == 0 {
            self.spacing = (self.spacing * 2).clamp(SPACING.0, SPACING.1);
        }
        self.limit = Some((until, said.to_owned()));
        until
    }

    pub(super) fn has_answered(&self) -> bool {
        !self.answers.is_empty()
    }

    /// Records any answer other than a rate limit.
    pub(super) fn answered(&mut self, now: Instant) {
        // Simulations and blockhashes would expire between one burst and the next.
        if self
            .streak
            .take()
            .is_some_and(|(since, _)| now >= since + LONG)
            && self.answers.len() >= BUSY
        {
            self.floor = (MINUTE * 11 / 10 / self.answers.len() as u32).min(SPACING.1);
        }
        let old = self.answers.partition_point(|at| *at + MINUTE < now);
        self.answers.drain(..old);
        self.answers.push_back(now);
        self.floor = self.floor * 499 / 500;
        self.spacing = self.spacing * 49 / 50;
    }
}

/// Keeps the requests of any 24 hours within a number. A fifth of them may be sent at once,
/// so that a busy hour is not slowed down, and the others are spread evenly over the day.
#[derive(Debug)]
pub(super) struct Budget {
    pub(super) per_day: u64,
    /// When the even share would have paid for all requests so far.
    paid: Option<Instant>,
    /// Until when the last request that had to wait was delayed.
    delayed: Option<Instant>,
}

impl Budget {
    pub(super) fn new(per_day: u64) -> Self {
        Self {
            per_day,
            paid: None,
            delayed: None,
        }
    }

    /// Counts one request, or says how long it must wait. A caller that gives up has used nothing.
    pub(super) fn take(&mut self, now: Instant) -> Result<(), Duration> {
        let gap = DAY.div_f64(self.per_day.max(1) as f64 * 0.8);
        let paid = self.paid.map_or(now, |paid| paid.max(now)) + gap;
        // The even share of six hours is a fifth of the budget.
        let wait = (paid - now).saturating_sub(DAY / 4);
        if !wait.is_zero() {
            self.delayed = Some(now + wait);
            return Err(wait);
        }
        self.paid = Some(paid);
        Ok(())
    }

    /// How long work that can wait must do so, to leave payments half of what may be sent at once.
    pub(super) fn until_spare(&self, now: Instant) -> Duration {
        let owed = self.paid.map(|paid| paid.saturating_duration_since(now));
        owed.unwrap_or_default().saturating_sub(DAY / 8)
    }

    /// Whether the budget has delayed a request lately.
    pub(super) fn is_used_up(&self, now: Instant) -> bool {
        self.delayed.is_some_and(|until| until + REPORTED > now)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_node_that_asks_without_pause_stays_within_its_budget() {
        for per_day in [1_000, 37_500] {
            let (start, mut budget) = (Instant::now(), Budget::new(per_day));
            let (mut now, mut sent) = (start, Vec::new());
            while now < start + Duration::from_secs(86_400) {
                while let Err(wait) = budget.take(now) {
                    assert_eq!(
                        budget.take(now),
                        Err(wait),
                        "a request that waits uses nothing"
                    );
                    now += wait;
                }
                sent.push(now);
            }
            let at_once = sent.iter().filter(|at| **at == start).count() as u64;
            assert!(at_once.abs_diff(per_day / 5) <= 1, "{at_once}");
            let in_a_day = sent.len() as u64 - 1;
            assert!((per_day - 2..=per_day).contains(&in_a_day), "{in_a_day}");
            assert!(budget.is_used_up(now));
            assert!(!budget.is_used_up(now + 2 * REPORTED));
        }
    }

    #[test]
    fn a_statement_never_makes_a_payment_wait_for_the_budget() {
        let (mut now, mut budget) = (Instant::now(), Budget::new(1_000));
        for _ in 0..5_000 {
            now += budget.until_spare(now);
            assert_eq!(budget.take(now), Ok(()));
        }
        assert!((0..98).all(|_| budget.take(now).is_ok()));
    }

    /// When requests are served in half an hour, if the endpoint allows 100 in each window.
    fn served_with(window: Duration) -> Vec<Instant> {
        let (mut throttle, start) = (Throttle::default(), Instant::now());
        let (mut now, mut served) = (start, Vec::<Instant>::new());
        while now < start + 30 * MINUTE {
            now = throttle.due(now).unwrap_or(now);
            throttle.sent(now);
            if served
                .iter()
                .nth_back(99)
                .is_none_or(|at| *at + window <= now)
            {
                throttle.answered(now);
                served.push(now);
            } else {
                now = throttle.limited(now, "slow down", None);
            }
        }
        served
    }

    #[test]
    fn a_limit_for_ten_seconds_is_not_spread_over_a_minute() {
        let served = served_with(Duration::from_secs(10));
        let took = served[400] - served[0];
        assert!(took.as_secs() < 90, "{took:?}");
    }

    #[test]
    fn a_limit_by_the_minute_is_spread_over_the_minute() {
        let served = served_with(MINUTE);
        let longest = served[101..]
            .windows(2)
            .map(|it| it[1] - it[0])
            .max()
            .unwrap();
        assert!(
            served.len() > 2_400 && longest.as_secs() < 20,
            "{} {longest:?}",
            served.len()
        );
    }

    #[test]
    fn pauses_double_until_a_request_succeeds() {
        let (mut throttle, mut now) = (Throttle::default(), Instant::now());
        let mut pause = |throttle: &mut Throttle| {
            let until = throttle.limited(now, "slow down", None);
            assert_eq!(throttle.limited(now, "slow down", None), until);
            (until - std::mem::replace(&mut now, until)).as_secs()
        };
        let pauses: Vec<_> = (0..8).map(|_| pause(&mut throttle)).collect();
        assert_eq!(pauses, [1, 2, 4, 8, 16, 32, 60, 60]);
        throttle.answered(Instant::now());
        assert_eq!(pause(&mut throttle), 1);
    }
}

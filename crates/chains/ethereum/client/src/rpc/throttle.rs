//! Decides when the next request may be sent: to one endpoint that has a rate limit
//! ([`Throttle`]), and to all endpoints under the operator's daily budget ([`Budget`]).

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

const DAY: Duration = Duration::from_secs(86_400);

/// Adapts to one endpoint's rate limit. Each refusal doubles the time between two requests,
/// and each success shortens it by a fiftieth.
#[derive(Debug, Default)]
pub(super) struct Throttle {
    spacing: Duration,
    next: Option<Instant>,
    /// The last limit: until when nothing is sent, and what the endpoint said.
    limit: Option<(Instant, String)>,
    /// Since when, and how often, it has limited us with no other answer in between.
    streak: Option<(Instant, u32)>,
}

impl Throttle {
    /// Reserves the time at which a request is sent.
    pub(super) fn turn(&mut self, now: Instant) -> Instant {
        let at = self.next.map_or(now, |next| next.max(now));
        self.next = Some(at + self.spacing);
        at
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
        self.spacing = (self.spacing * 2).clamp(SPACING.0, SPACING.1);
        self.limit = Some((until, said.to_owned()));
        until
    }

    /// Records any answer other than a rate limit.
    pub(super) fn answered(&mut self) {
        self.streak = None;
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

    /// Reserves the time at which a request is sent.
    pub(super) fn turn(&mut self, now: Instant) -> Instant {
        let gap = DAY.div_f64(self.per_day.max(1) as f64 * 0.8);
        let paid = self.paid.map_or(now, |paid| paid.max(now)) + gap;
        self.paid = Some(paid);
        // The even share of six hours is a fifth of the budget.
        let wait = (paid - now).saturating_sub(DAY / 4);
        if !wait.is_zero() {
            self.delayed = Some(now + wait);
        }
        now + wait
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
                now = budget.turn(now);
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
            assert_eq!(budget.turn(now), now);
        }
        assert!((0..98).all(|_| budget.turn(now) == now));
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
        throttle.answered();
        assert_eq!(pause(&mut throttle), 1);
    }
}

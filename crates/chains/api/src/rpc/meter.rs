//! Keeps reads of the chain's past from using up the requests that payments need.
//!
//! Statements, exports and searches run their questions through a [`Meter`]. Each request that is sent
//! on their behalf counts against its endpoint's *history budget*. A question that would exceed the
//! budget is dropped as a whole. It never sees a failed request, so it cannot take the answers of some
//! endpoints for those of all.

use std::collections::VecDeque;
use std::fmt;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};

use tokio::sync::mpsc;

use super::{Pool, Server};

/// The default of `chain.history_requests_per_day`.
pub const HISTORY_PER_DAY: u64 = 5_000;

const DAY: Duration = Duration::from_secs(86_400);

/// Requests that are sent within this time are remembered together.
const GRAIN: Duration = Duration::from_secs(60);

/// How long one request of [`Meter::run_patiently`] may wait for room in `chain.max_requests_per_day`.
const LONGEST_WAIT: Duration = Duration::from_secs(30);

tokio::task_local! {
    static QUESTION: Question;
}

/// What the pool knows about the question on whose behalf it sends a request.
#[derive(Clone)]
struct Question {
    meter: Meter,
    /// Whether each request waits for room in `chain.max_requests_per_day` that payments do not need.
    is_patient: bool,
    stop: mpsc::Sender<OverBudget>,
}

impl Question {
    fn current() -> Option<Self> {
        QUESTION.try_with(Clone::clone).ok()
    }

    /// Never returns, because the meter drops the question.
    async fn end(&self, over: OverBudget) {
        // Of several requests that run together, the first one gives the reason.
        let _ = self.stop.try_send(over);
        std::future::pending().await
    }
}

/// Counts the requests of one statement, export or search.
#[derive(Clone, Debug, Default)]
pub struct Meter {
    sent: Arc<AtomicU64>,
}

impl Meter {
    /// How many requests were sent to all endpoints together.
    pub fn sent(&self) -> u64 {
        self.sent.load(Ordering::Relaxed)
    }

    /// Runs a question, unless its requests exceed a budget. Tasks that it spawns are not counted.
    /// The caller first waits for a [`Pool::spare_turn`], and keeps the question short.
    pub async fn run<T>(&self, question: impl Future<Output = T>) -> Result<T, OverBudget> {
        self.run_with(false, question).await
    }

    /// The same, but it slows down to leave payments their part of `chain.max_requests_per_day`. The
    /// question must hold no lock that a payment needs.
    pub async fn run_patiently<T>(
        &self,
        question: impl Future<Output = T>,
    ) -> Result<T, OverBudget> {
        self.run_with(true, question).await
    }

    async fn run_with<T>(
        &self,
        is_patient: bool,
        question: impl Future<Output = T>,
    ) -> Result<T, OverBudget> {
        let (stop, mut stopped) = mpsc::channel(1);
        let scope = Question {
            meter: self.clone(),
            is_patient,
            stop,
        };
        tokio::select! {
            biased;
            Some(over) = stopped.recv() => Err(over),
            answer = QUESTION.scope(scope, question) => Ok(answer),
        }
    }
}

/// What a question is about to need from each endpoint.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Forecast {
    /// About how many requests.
    pub requests: u64,
    /// Sentences that say why it needs so many, and how it could need fewer. The last has no full stop.
    pub explanation: String,
}

/// Why a question was dropped. It is displayed as what follows "because", and ends with advice.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum OverBudget {
    /// An endpoint's history budget is too small.
    History {
        /// The endpoint's host.
        endpoint: String,
        /// Its budget.
        per_day: u64,
        /// What is left of that.
        left: u64,
        /// When it has room, if no other question uses it. Without a forecast, when all of it is free.
        /// There is no such time if the question needs more than the whole budget.
        free_in: Option<Duration>,
        /// What the question needs, if that was known before the budget ran out.
        forecast: Option<Forecast>,
    },
    /// Payments may need what is left of `chain.max_requests_per_day`.
    Total,
}

impl fmt::Display for OverBudget {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        const KEY: &str = "chain.history_requests_per_day";
        const IF: &str = "if the provider's plan has room for that beside the payments";
        match self {
            Self::Total => write!(
                f,
                "payments may need what is left of chain.max_requests_per_day. Try again \
                 later. The node's operator can raise that setting, {IF}"
            ),
            Self::History {
                endpoint,
                per_day,
                left,
                free_in,
                forecast,
            } => {
                match forecast {
                    Some(forecast) => write!(
                        f,
                        "that needs about {} more requests to the endpoint {endpoint}, and only \
                         {left} of the {per_day} that {KEY} allows in 24 h are left. {}. ",
                        forecast.requests, forecast.explanation
                    )?,
                    None => write!(
                        f,
                        "statements, exports and searches have used all {per_day} requests to the \
                         endpoint {endpoint} that {KEY} allows in 24 h. "
                    )?,
                }
                if let Some(wait) = free_in {
                    let hours = wait.as_secs().div_ceil(3_600).clamp(1, 24);
                    write!(f, "The budget has room again in {hours} h. ")?;
                }
                write!(f, "The node's operator can raise {KEY}, {IF}")
            }
        }
    }
}

/// The requests for the past that one endpoint has been sent in the last 24 hours.
#[derive(Debug, Default)]
pub(super) struct Spent {
    /// Oldest first.
    groups: VecDeque<Group>,
}

#[derive(Debug)]
struct Group {
    began: Instant,
    requests: u64,
}

impl Group {
    /// When even its last request is a day old.
    fn expires(&self) -> Instant {
        self.began + GRAIN + DAY
    }
}

impl Spent {
    fn total(&mut self, now: Instant) -> u64 {
        let expired = self.groups.partition_point(|group| group.expires() <= now);
        self.groups.drain(..expired);
        self.groups.iter().map(|group| group.requests).sum()
    }

    fn add(&mut self, now: Instant, requests: u64) {
        match self.groups.back_mut() {
            Some(group) if now < group.began + GRAIN => group.requests += requests,
            _ => self.groups.push_back(Group {
                began: now,
                requests,
            }),
        }
    }

    /// How long it takes until at most so many requests count.
    fn until_at_most(&mut self, now: Instant, most: u64) -> Duration {
        let mut total = self.total(now);
        let mut until = now;
        for group in &self.groups {
            if total <= most {
                break;
            }
            total -= group.requests;
            until = group.expires();
        }
        until - now
    }
}

impl Pool {
    /// Whether the history budget of every working endpoint has room for so many requests.
    pub fn has_room_for(&self, requests: u64) -> bool {
        let has_room = |server: Server<'_>| self.left_at(server) >= requests;
        self.usable().into_iter().all(has_room)
    }

    /// Ends the question that a [`Meter`] runs, unless the history budget has room for what it needs.
    /// A question that cannot be completed then leaves the budget to others.
    pub async fn announce(&self, forecast: Forecast) {
        let fullest = self.usable().into_iter().min_by_key(|it| self.left_at(*it));
        if let Some(question) = Question::current()
            && let Some(server) = fullest
            && self.left_at(server) < forecast.requests
        {
            question.end(self.over(server, Some(forecast))).await;
        }
    }

    /// Counts requests that are about to be sent, if a [`Meter`] runs their question.
    pub(super) async fn meter(&self, server: Server<'_>, requests: u64) {
        let Some(question) = Question::current() else {
            return;
        };
        while let Some(budget) = self.budget.as_ref().filter(|_| question.is_patient) {
            let wait = budget.lock().until_spare(Instant::now());
            if wait.is_zero() {
                break;
            }
            if wait > LONGEST_WAIT {
                question.end(OverBudget::Total).await;
            }
            tokio::time::sleep(wait).await;
        }
        if !self.take(server, requests) {
            question.end(self.over(server, None)).await;
        }
        question.meter.sent.fetch_add(requests, Ordering::Relaxed);
    }

    fn take(&self, server: Server<'_>, requests: u64) -> bool {
        let now = Instant::now();
        let mut spent = server.spent();
        let has_room = spent.total(now).saturating_add(requests) <= self.history_per_day;
        if has_room {
            spent.add(now, requests);
        }
        has_room
    }

    fn left_at(&self, server: Server<'_>) -> u64 {
        let spent = server.spent().total(Instant::now());
        self.history_per_day.saturating_sub(spent)
    }

    fn over(&self, server: Server<'_>, forecast: Option<Forecast>) -> OverBudget {
        let per_day = self.history_per_day;
        let needed = forecast.as_ref().map_or(per_day, |it| it.requests);
        let free_in = per_day
            .checked_sub(needed)
            .map(|most| server.spent().until_at_most(Instant::now(), most));
        OverBudget::History {
            endpoint: server.to_string(),
            per_day,
            left: self.left_at(server),
            free_in,
            forecast,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const HOUR: Duration = Duration::from_secs(3_600);

    #[test]
    fn no_day_has_more_requests_than_the_budget_however_often_they_are_tried() {
        let (start, mut spent, mut sent) = (Instant::now(), Spent::default(), Vec::new());
        for step in 0..3 * 86_400 / 7 {
            let now = start + Duration::from_secs(7 * step);
            if spent.total(now) < 100 {
                spent.add(now, 1);
                sent.push(now);
            }
        }
        assert_eq!(sent.len(), 300);
        assert!(sent.windows(101).all(|it| it[100] - it[0] >= DAY));
    }

    #[test]
    fn the_oldest_requests_make_room_first() {
        let (start, mut spent) = (Instant::now(), Spent::default());
        spent.add(start, 60);
        spent.add(start + 5 * HOUR, 40);
        let now = start + 6 * HOUR;
        let waits = [100, 40, 39].map(|most| spent.until_at_most(now, most));
        assert_eq!(
            waits,
            [Duration::ZERO, 18 * HOUR + GRAIN, 23 * HOUR + GRAIN]
        );
    }
}

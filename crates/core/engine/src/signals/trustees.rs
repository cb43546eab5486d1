//! Notices when a trustee starts to vote differently than it used to.
//!
//! Each signal compares a trustee's latest samples with its own earlier ones, by the log-likelihood
//! ratio of two rates. At most one ballot a second is sampled, because ballots that are voted on
//! together are not independent, and would turn one slow moment into an alarm.

use std::collections::{BTreeMap, VecDeque};

use quorate_protocol::Rules;
use quorate_protocol::wire::board_event::Event;
use quorate_protocol::wire::{self, BallotState, BoardEntry, RequestChange, TrusteeSignal};

/// The signals, each with what the trustee did.
pub const TRUSTEE_SIGNALS: [(&str, &str); 5] = [
    ("VOTES_LATE", "voted later than it usually does"),
    ("VOTES_FIRST", "voted first"),
    ("VOTES_ALONE", "was the only one to vote"),
    ("VOTES_AGAINST", "voted for another value than most others"),
    ("REFUSES", "abstained or declined"),
];
const LATE: usize = 0;
const REFUSES: usize = 4;

const SAMPLE_EVERY_MS: u64 = 1_000;
const MOST_OPEN: usize = 1_024;

/// How many samples count as recent, and how many earlier ones a baseline needs and keeps.
const RECENT: usize = 20;
const LEAST_BASELINE: usize = 60;
const MOST_BASELINE: usize = 300;

/// A vote is late if it comes this long after the 90th percentile of the trustee's baseline.
const LATE_BY_MS: i64 = 250;

struct Sampled {
    opened_ms: u64,
    /// The votes, in the log's order.
    votes: Vec<SampledVote>,
}

struct SampledVote {
    node_id: String,
    /// The log's time when it recorded the vote.
    time_ms: u64,
    /// It is `None` for an abstention.
    value: Option<wire::Choice>,
}

#[derive(Default)]
struct History {
    /// For each signal, the samples: a delay in milliseconds, or else 0 or 1.
    series: [VecDeque<i64>; 5],
    answered_ms: u64,
}

impl History {
    fn push(&mut self, signal: usize, sample: i64) {
        let series = &mut self.series[signal];
        series.push_back(sample);
        if series.len() > RECENT + MOST_BASELINE {
            series.pop_front();
        }
    }

    fn shift(&self, signal: usize) -> Option<Shift> {
        let mut samples: Vec<_> = self.series[signal].iter().copied().collect();
        let count = samples
            .len()
            .checked_sub(RECENT)
            .filter(|count| *count >= LEAST_BASELINE)?;
        let (before, recent) = samples.split_at_mut(count);
        let bar = match signal {
            LATE => {
                let (_, percentile_ms, _) = before.select_nth_unstable(count * 9 / 10);
                percentile_ms.saturating_add(LATE_BY_MS)
            }
            _ => 0,
        };
        let rate = |samples: &[i64]| Rate {
            hits: samples.iter().filter(|sample| **sample > bar).count(),
            samples: samples.len(),
        };
        Some(Shift {
            recent: rate(recent),
            before: rate(before),
        })
    }
}

/// How often a trustee did something.
#[derive(Clone, Copy, Debug)]
pub struct Rate {
    /// The samples in which the trustee did it.
    pub hits: usize,
    /// All samples.
    pub samples: usize,
}

/// How often a trustee did something, lately and before.
#[derive(Clone, Copy, Debug)]
pub struct Shift {
    /// The latest samples.
    pub recent: Rate,
    /// The baseline.
    pub before: Rate,
}

impl Shift {
    /// A shift is a signal from this score on. `make bench ONLY=signals` tunes it.
    pub const UNUSUAL: f64 = 9.0;

    /// The log-likelihood ratio of a higher rate against the baseline's rate.
    pub fn score(&self) -> f64 {
        let usual = (self.before.hits + 1) as f64 / (self.before.samples + 2) as f64;
        let rate = self.recent.hits as f64 / self.recent.samples as f64;
        let term = |rate: f64, usual: f64| {
            if rate > 0.0 {
                rate * (rate / usual).ln()
            } else {
                0.0
            }
        };
        match rate > usual {
            true => {
                self.recent.samples as f64 * (term(rate, usual) + term(1.0 - rate, 1.0 - usual))
            }
            false => 0.0,
        }
    }
}

/// How each trustee has voted lately.
#[derive(Default)]
pub struct Patterns {
    open: BTreeMap<String, Sampled>,
    sampled_ms: u64,
    trustees: BTreeMap<String, History>,
}

impl Patterns {
    /// Takes the next entry of the replicated log.
    pub fn note(&mut self, entry: &BoardEntry, rules: &Rules) {
        let now_ms = entry.time_ms;
        for event in &entry.events {
            match &event.event {
                Some(Event::StateChanged(changed))
                    if changed.from() == BallotState::Unspecified
                        && now_ms.abs_diff(self.sampled_ms) >= SAMPLE_EVERY_MS =>
                {
                    self.sampled_ms = now_ms;
                    let is_full = self.open.len() >= MOST_OPEN;
                    self.close(|sampled| {
                        is_full || now_ms.abs_diff(sampled.opened_ms) > rules.vote_timeout_ms()
                    });
                    let sampled = Sampled {
                        opened_ms: now_ms,
                        votes: Vec::new(),
                    };
                    self.open.insert(event.tx_id.clone(), sampled);
                }
                Some(Event::VoteRecorded(vote)) => {
                    if let Some(sampled) = self.open.get_mut(&event.tx_id) {
                        let is_value = |choice: &wire::Choice| {
                            !matches!(choice.kind, Some(wire::choice::Kind::Abstention(_)))
                        };
                        let value = vote.choice.clone().filter(is_value);
                        sampled.votes.push(SampledVote {
                            node_id: vote.node_id.clone(),
                            time_ms: now_ms,
                            value,
                        });
                        self.close(|sampled| sampled.votes.len() >= rules.total());
                    }
                }
                Some(Event::RequestChanged(changed))
                    if matches!(
                        changed.change(),
                        RequestChange::Approved | RequestChange::Declined
                    ) =>
                {
                    let history = self.trustees.entry(changed.node_id.clone()).or_default();
                    if now_ms.abs_diff(history.answered_ms) >= SAMPLE_EVERY_MS {
                        history.answered_ms = now_ms;
                        history.push(
                            REFUSES,
                            (changed.change() == RequestChange::Declined).into(),
                        );
                    }
                }
                // Who is first or late depends on who the others are.
                Some(Event::RulesChanged(_)) => *self = Self::default(),
                _ => {}
            }
        }
    }

    fn close(&mut self, is_over: impl Fn(&Sampled) -> bool) {
        for (_, Sampled { votes, .. }) in self.open.extract_if(.., |_, sampled| is_over(sampled)) {
            let values = || votes.iter().filter_map(|vote| vote.value.as_ref());
            let support = |value| values().filter(|other| *other == value).count();
            let most = values().map(support).max().unwrap_or(0);
            for (at, vote) in votes.iter().enumerate() {
                // The delay counts from the median vote, which one early voter cannot move.
                let median_ms = votes[(votes.len() - 1) / 2].time_ms;
                let samples = [
                    vote.time_ms.wrapping_sub(median_ms).cast_signed(),
                    (at == 0 && votes.len() > 1).into(),
                    (votes.len() == 1).into(),
                    vote.value
                        .as_ref()
                        .is_some_and(|value| support(value) < most)
                        .into(),
                    vote.value.is_none().into(),
                ];
                let history = self.trustees.entry(vote.node_id.clone()).or_default();
                (0..)
                    .zip(samples)
                    .for_each(|(signal, sample)| history.push(signal, sample));
            }
        }
    }

    /// Each trustee's shifts, in the order of [`TRUSTEE_SIGNALS`], where it has a baseline.
    pub fn shifts(&self) -> impl Iterator<Item = (&str, [Option<Shift>; 5])> {
        let all = self.trustees.iter();
        all.map(|(node_id, history)| (&**node_id, std::array::from_fn(|at| history.shift(at))))
    }

    /// The signals that are raised now.
    pub fn signals(&self) -> Vec<TrusteeSignal> {
        let mut signals = Vec::new();
        for (node_id, shifts) in self.shifts() {
            for (shift, (reason, did)) in shifts.into_iter().zip(TRUSTEE_SIGNALS) {
                let unusual = shift.filter(|shift| shift.score() >= Shift::UNUSUAL);
                signals.extend(unusual.map(|Shift { recent, before }| TrusteeSignal {
                    node_id: node_id.to_owned(),
                    reason: reason.to_owned(),
                    message: format!(
                        "{node_id} {did} in {} of its last {} samples, against {} of the {} before",
                        recent.hits, recent.samples, before.hits, before.samples
                    ),
                }));
            }
        }
        signals
    }
}

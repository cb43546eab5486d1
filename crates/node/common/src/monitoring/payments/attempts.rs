//! Says what payments wait for on a chain with attempts, and when a payment on any chain is stuck.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use quorate_engine::Engine;
use quorate_protocol::attempt::Cause;
use quorate_protocol::ballot::Ballot;
use quorate_protocol::wire::BallotState;

use crate::monitoring::conditions::{Condition, Finding};
use crate::shared::human;

/// How long decisions and signatures may be missing, and sending may fail.
const UNSIGNED: Duration = Duration::from_secs(5 * 60);

/// The same for a cancellation, because any block could make the payment meanwhile.
const UNSIGNED_CANCELLATION: Duration = Duration::from_secs(20);

/// How long any payment may take in addition to twice the time until finality. Blocks can come at
/// random intervals, so a tighter limit would raise false alerts.
const UNCONFIRMED: Duration = Duration::from_secs(3 * 3600);

/// The same on a chain without attempts, where a payment is in a block within a few minutes.
const UNCONFIRMED_WITHOUT_ATTEMPTS: Duration = Duration::from_secs(5 * 60);

/// What the account's transactions make a SUBMITTED ballot wait for.
pub fn wait_of(engine: &Engine, ballot: &Ballot) -> Option<(Cause, String)> {
    let nonce = ballot.reservation.as_ref()?.nonce;
    let wait = engine.attempt_wait(nonce)?;
    let is_approved = ballot.certificate.is_some() || ballot.given_up;
    let applies = is_approved || matches!(wait.cause, Cause::Account | Cause::Unavailable);
    (ballot.state == BallotState::Submitted && applies).then_some(())?;
    // A signed cancellation needs an operator too, if it waits behind a payment that is not sent.
    if ballot.given_up
        && matches!(wait.cause, Cause::Block | Cause::Turn)
        && let Some(detail) = engine.pause_wait(ballot, 0)
    {
        return Some((Cause::Pause, detail));
    }
    // The advice to give a payment up must not be taken for this one.
    let first = wait.nonces.start;
    let ahead = engine.state().reserved_for(first);
    let detail = match ahead
        .filter(|_| matches!(wait.cause, Cause::Funds | Cause::Failure) && first != nonce)
    {
        Some(id) => format!(
            "it waits for nonce {first}, which belongs to {id}; {}",
            wait.detail
        ),
        None => wait.detail.clone(),
    };
    Some((wait.cause, detail))
}

/// The first of the ballots that wait for the same cause.
#[derive(Clone)]
pub struct Delay {
    nonce: u64,
    /// Only a chain with attempts knows the cause.
    cause: Option<Cause>,
    is_given_up: bool,
    detail: String,
    /// For how long the ballot has been SUBMITTED.
    age: Duration,
}

/// One delay for each cause among payments and among cancellations, in the order of the nonces.
pub fn delays(engine: &Engine, now_ms: u64) -> Vec<Delay> {
    let (state, mut found) = (engine.state(), Vec::<Delay>::new());
    if !engine.is_in_service() {
        return found;
    }
    if state.rules().settlement().attempts().is_none() {
        let oldest = state.submitted().min_by_key(|ballot| ballot.since_ms);
        return Vec::from_iter(oldest.map(|ballot| unexplained(ballot, now_ms)));
    }
    let submitted = state.submitted();
    let submitted = submitted.filter_map(|it| Some((it.reservation.as_ref()?.nonce, it)));
    for (nonce, ballot) in submitted.collect::<BTreeMap<_, _>>() {
        let (cause, detail) = match wait_of(engine, ballot) {
            Some(wait) => wait,
            None if ballot.certificate.is_some() => (
                Cause::Unavailable,
                "this node is still reading the chain".into(),
            ),
            None => (
                Cause::Signatures,
                "fewer than t trustees have signed its decision".into(),
            ),
        };
        if found
            .iter()
            .all(|it| (it.cause, it.is_given_up) != (Some(cause), ballot.given_up))
        {
            found.push(Delay {
                nonce,
                cause: Some(cause),
                is_given_up: ballot.given_up,
                detail: format!("{}: {detail}", ballot.tx_id.user_id()),
                age: Duration::from_millis(now_ms.saturating_sub(ballot.since_ms)),
            });
        }
    }
    found
}

fn unexplained(ballot: &Ballot, now_ms: u64) -> Delay {
    let lack = match ballot.certificate {
        None if !ballot.given_up => "fewer than t trustees have signed its decision",
        _ => "fewer than t trustees have seen its result on the chain",
    };
    let id = ballot.tx_id.user_id();
    let since = human::utc(ballot.since_ms);
    Delay {
        nonce: ballot
            .reservation
            .as_ref()
            .map_or(0, |reserved| reserved.nonce),
        cause: None,
        is_given_up: ballot.given_up,
        detail: format!("{id}: it has been SUBMITTED since {since}, and {lack}"),
        age: Duration::from_millis(now_ms.saturating_sub(ballot.since_ms)),
    }
}

/// The current delays, and since when each has lasted.
#[derive(Default)]
pub(super) struct Delays(Vec<(Delay, Instant)>);

impl Delays {
    pub(super) fn note(&mut self, found: Vec<Delay>, now: Instant) {
        let dated = |new: Delay| {
            let same = self
                .0
                .iter()
                .find(|(it, _)| (it.nonce, it.cause) == (new.nonce, new.cause));
            (new, same.map_or(now, |(_, since)| *since))
        };
        self.0 = found.into_iter().map(dated).collect();
    }

    /// Says of each delay whether it is ordinary, or needs an operator.
    pub(super) fn judged(&self, now: Instant, finality_seconds: f64) -> Vec<Finding> {
        let judge = |(delay, since): &(Delay, Instant)| {
            let exceeds =
                |limit| delay.age.saturating_sub(limit).as_secs_f64() > 2.0 * finality_seconds;
            let Some(cause) = delay.cause else {
                return exceeds(UNCONFIRMED_WITHOUT_ATTEMPTS)
                    .then(|| Finding::new(Condition::PaymentStuck, &delay.detail));
            };
            let is_stuck = match cause {
                Cause::Fee | Cause::Funds | Cause::Failure | Cause::Stalled => true,
                // The unwanted payment can be made at any moment.
                Cause::Pause | Cause::Unsent if delay.is_given_up => true,
                Cause::Signatures | Cause::Unavailable if delay.is_given_up => {
                    now - *since >= UNSIGNED_CANCELLATION
                }
                Cause::Signatures | Cause::Unsent | Cause::Unavailable | Cause::Pause => {
                    now - *since >= UNSIGNED
                }
                // The chain reports a lost starting point itself. A new one only needs more blocks.
                Cause::Account | Cause::Turn | Cause::Block | Cause::Finality => false,
            };
            let condition = match is_stuck || exceeds(UNCONFIRMED) {
                true => Condition::PaymentStuck,
                false => Condition::PaymentWaits,
            };
            Some(Finding::new(condition, &delay.detail))
        };
        self.0.iter().filter_map(judge).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const WAITS: Condition = Condition::PaymentWaits;
    const STUCK: Condition = Condition::PaymentStuck;

    #[test]
    fn without_attempts_a_payment_is_stuck_after_five_minutes_and_twice_the_finality() {
        let mut script = quorate_testkit::Script::paying();
        let tx_id = script.submitted("rent", 1);
        let ballot = script.state.ballot(&tx_id).unwrap();
        let after = |seconds: u64| {
            let mut delays = Delays::default();
            let delay = unexplained(ballot, ballot.since_ms + 1_000 * seconds);
            delays.note(vec![delay], Instant::now());
            delays.judged(Instant::now(), 900.0)
        };
        assert_eq!(after(2_100), []);
        let stuck = &after(2_101)[0];
        assert!(stuck.condition == STUCK && stuck.detail.starts_with("rent: "));
    }

    #[test]
    fn an_unsigned_cancellation_is_stuck_after_20_seconds() {
        let start = Instant::now();
        let delay = Delay {
            nonce: 0,
            cause: Some(Cause::Signatures),
            is_given_up: true,
            detail: String::new(),
            age: Duration::ZERO,
        };
        let mut delays = Delays::default();
        delays.note(vec![delay], start);
        let after = |seconds| delays.judged(start + Duration::from_secs(seconds), 0.0)[0].condition;
        assert_eq!([19, 20].map(after), [WAITS, STUCK]);
    }

    #[test]
    fn only_a_wait_that_needs_an_operator_is_stuck() {
        for (cause, nonce, minutes, expected) in [
            (Cause::Finality, 0, 150, WAITS),
            (Cause::Block, 0, 301, STUCK),
            (Cause::Fee, 0, 0, STUCK),
            (Cause::Stalled, 0, 0, STUCK),
            (Cause::Funds, 0, 0, STUCK),
            (Cause::Signatures, 0, 4, WAITS),
            (Cause::Signatures, 0, 5, STUCK),
            // In a busy cluster, some payment always waits for signatures.
            (Cause::Signatures, 1, 5, WAITS),
        ] {
            let (start, age) = (Instant::now(), Duration::from_secs(60 * minutes));
            let delay = |nonce| {
                vec![Delay {
                    nonce,
                    cause: Some(cause),
                    is_given_up: false,
                    detail: String::new(),
                    age,
                }]
            };
            let mut delays = Delays::default();
            delays.note(delay(0), start);
            delays.note(delay(nonce), start + age);
            assert_eq!(
                delays.judged(start + age, 3600.0)[0].condition,
                expected,
                "{cause:?} {minutes}"
            );
        }
    }
}

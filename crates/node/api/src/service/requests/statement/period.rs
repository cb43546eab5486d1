//! Finds the blocks between which a period lies.

use std::time::Duration;

use quorate_chain::ChainError;
use quorate_chain::history::History;
use quorate_chain::rpc::{Meter, OverBudget};
use quorate_node_common::shared::status::{ApiError, unavailable};

/// How often a question to the chain is repeated. The pauses add up to a minute, so that a
/// rate limit does not end a long statement.
const RETRIES: u32 = 6;

/// Awaits a question that a [`Meter`] runs, and asks again while the endpoints are unavailable. The
/// result is the answer, or [`OverBudget`].
macro_rules! patiently {
    ($question:expr) => {{
        let mut failures = 0;
        loop {
            match $question.await {
                Ok(Ok(answer)) => break Ok(answer),
                Err(over) => break Err(over),
                Ok(Err(error)) => {
                    $crate::service::requests::statement::period::pause(error, &mut failures)
                        .await?
                }
            }
        }
    }};
}
pub(super) use patiently;

pub(super) fn failure(error: ChainError) -> ApiError {
    let why = format!("cannot complete the statement, because {error}");
    unavailable("CHAIN_UNAVAILABLE", why)
}

pub(super) async fn pause(error: ChainError, failures: &mut u32) -> Result<(), ApiError> {
    if *failures >= RETRIES || !matches!(error, ChainError::Unavailable(_)) {
        return Err(failure(error));
    }
    tokio::time::sleep(Duration::from_secs(1 << *failures)).await;
    *failures += 1;
    Ok(())
}

/// The blocks of a period.
pub(super) struct Period {
    pub(super) opening: Bound,
    pub(super) closing: Bound,
    /// The period reaches the last final block.
    pub(super) is_open_ended: bool,
    /// Why the blocks were not found.
    pub(super) over_budget: Option<OverBudget>,
}

impl Period {
    /// Finds the blocks between two times. The end is `u64::MAX` if the period has none.
    pub(super) async fn find(
        past: &mut dyn History,
        meter: &Meter,
        from_ms: u64,
        until_ms: u64,
    ) -> Result<Self, ApiError> {
        let unknown = |over| Self {
            opening: Bound::unknown(from_ms),
            closing: Bound::unknown(until_ms),
            is_open_ended: false,
            over_budget: Some(over),
        };
        let last = match patiently!(meter.run_patiently(past.last_final())) {
            Ok(last) => last,
            Err(over) => return Ok(unknown(over)),
        };
        let opening = match Bound::find(past, meter, from_ms, last).await? {
            Ok(opening) => opening,
            Err(over) => return Ok(unknown(over)),
        };
        let closing = match Bound::find(past, meter, until_ms, last).await? {
            Ok(closing) => closing,
            Err(over) => return Ok(unknown(over)),
        };
        Ok(Self {
            is_open_ended: closing.block == last,
            opening,
            closing,
            over_budget: None,
        })
    }
}

/// One end of a period.
#[derive(Clone)]
pub(super) struct Bound {
    pub(super) time_ms: u64,
    /// The last block before that time.
    pub(super) block: u64,
    /// Why the time of that block is not known. The right block may then be an earlier one.
    pub(super) missing: Option<String>,
    /// Whether the block was searched for to the end. Otherwise only the time counts.
    pub(super) is_found: bool,
}

impl Bound {
    fn unknown(time_ms: u64) -> Self {
        Self {
            time_ms,
            block: 0,
            missing: None,
            is_found: false,
        }
    }

    /// Sets the bits of the block's number from the highest down. Unlike a bisection, this asks for
    /// the same blocks however long the chain has become. One period therefore begins where the
    /// previous one has ended, even on Bitcoin, whose block times can go backwards.
    async fn find(
        past: &mut dyn History,
        meter: &Meter,
        time_ms: u64,
        last: u64,
    ) -> Result<Result<Self, OverBudget>, ApiError> {
        let (mut block, mut missing) = (if time_ms == u64::MAX { last } else { 0 }, None);
        for bit in (0..u64::BITS).rev().filter(|_| time_ms > 0) {
            let candidate = block | 1 << bit;
            if candidate > last || candidate == block {
                continue;
            }
            match patiently!(meter.run_patiently(past.time_ms(candidate))) {
                Err(over) => return Ok(Err(over)),
                Ok(Ok(found_ms)) if found_ms >= time_ms => {}
                // Endpoints drop the oldest blocks first.
                Ok(found) => (block, missing) = (candidate, found.err()),
            }
        }
        Ok(Ok(Self {
            time_ms,
            block,
            missing,
            is_found: true,
        }))
    }

    /// Whether a payment was made before this end. Its block is 0 if that is not known.
    pub(super) fn is_after(&self, block: u64, time_ms: u64) -> bool {
        match block {
            _ if !self.is_found => time_ms < self.time_ms,
            _ if block > self.block => false,
            1.. if self.missing.is_none() => true,
            _ => time_ms < self.time_ms,
        }
    }
}

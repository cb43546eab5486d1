//! Finds the blocks between which a period lies.

use std::time::Duration;

use quorate_chain::ChainError;
use quorate_chain::history::History;
use quorate_node_common::shared::status::{ApiError, unavailable};

/// How often a question to the chain is repeated. The pauses add up to a minute, so that a
/// rate limit does not end a long statement.
const RETRIES: u32 = 6;

/// Awaits a question to the chain, and asks again while the endpoints are unavailable.
macro_rules! patiently {
    ($question:expr) => {{
        let mut failures = 0;
        loop {
            match $question.await {
                Ok(answer) => break answer,
                Err(error) => {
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

/// One end of a period.
#[derive(Clone)]
pub(super) struct Bound {
    pub(super) time_ms: u64,
    /// The last block before that time.
    pub(super) block: u64,
    /// Why the time of that block is not known. The right block may then be an earlier one.
    pub(super) missing: Option<String>,
}

impl Bound {
    /// Sets the bits of the block's number from the highest down. Unlike a bisection, this asks for
    /// the same blocks however long the chain has become. One period therefore begins where the
    /// previous one has ended, even on Bitcoin, whose block times can go backwards.
    pub(super) async fn find(
        past: &mut dyn History,
        time_ms: u64,
        last: u64,
    ) -> Result<Self, ApiError> {
        let (mut block, mut missing) = (if time_ms == u64::MAX { last } else { 0 }, None);
        for bit in (0..u64::BITS).rev().filter(|_| time_ms > 0) {
            let candidate = block | 1 << bit;
            if candidate > last || candidate == block {
                continue;
            }
            match patiently!(past.time_ms(candidate)) {
                Ok(found_ms) if found_ms >= time_ms => {}
                // Endpoints drop the oldest blocks first.
                found => (block, missing) = (candidate, found.err()),
            }
        }
        Ok(Self {
            time_ms,
            block,
            missing,
        })
    }

    /// Whether a payment was made before this end. Its block is 0 if that is not known.
    pub(super) fn is_after(&self, block: u64, time_ms: u64) -> bool {
        match block {
            _ if block > self.block => false,
            1.. if self.missing.is_none() => true,
            _ => time_ms < self.time_ms,
        }
    }
}

//! Tests every chain behind hosted providers that have limits and misbehave.

mod bench;
mod bitcoin;
mod budget;
pub(crate) mod chain;
mod cosmos;
mod ethereum;
mod majority;
mod month;
mod outage;
mod pause;
mod pool;
pub(crate) mod receiver;
mod remembered;
mod runs;
mod solana;
mod stage;
mod stalls;
mod suite;
mod unfinished;
mod upgrade;
mod whole_upgrade;

use quorate_testkit::servers::provider::{Plan, Reply};

const UNLIMITED: Plan = Plan {
    seconds: 1,
    requests: None,
    per_method: None,
    accounts: None,
    closes_reused: false,
};

/// A common free plan.
const TEN_A_SECOND: Plan = Plan {
    requests: Some(10),
    ..UNLIMITED
};

/// An error that no client knows.
const UNKNOWN: Reply = Reply::Error(200, -31_999, "the moon is in the wrong phase");

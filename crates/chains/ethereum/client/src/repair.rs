//! Reads who owns the Safe now, and sends the transactions with which those owners repair it.

use quorate_ethereum_rules::Safe;
use quorate_ethereum_rules::SafeRules as _;
use quorate_ethereum_rules::contracts::MULTI_SEND;
use quorate_ethereum_rules::repair::SafeState;
use quorate_protocol::Rules;
use serde_json::Value;

use super::blocks::{self, by_hash};
use super::creation::{CreateError, Maker};
use super::rpc::{Endpoints, RpcError};
use super::wallet::Call;
use super::{Options, account};

/// How many of the Safe's transactions one Ethereum transaction carries.
const TOGETHER: usize = 16;

/// Reads the Safe at the latest block. `rules` are the rules in force.
///
/// # Errors
/// [`CreateError`] if no endpoint shows the Safe.
pub async fn read_safe(options: &Options, rules: &Rules) -> Result<SafeState, CreateError> {
    let safe = rules.safe().ok_or(CreateError::NoAccount)?;
    let endpoints = options.connect(safe)?;
    safe_at(&endpoints, rules, &latest_block(&endpoints).await?).await
}

/// Names the latest block by its hash, so that several requests read the same state.
pub(super) async fn latest_block(endpoints: &Endpoints) -> Result<Value, RpcError> {
    blocks::prefer_current(endpoints).await;
    let latest = blocks::tip(endpoints).await?;
    Ok(by_hash(&latest.hash.0))
}

pub(super) async fn safe_at(
    endpoints: &Endpoints,
    rules: &Rules,
    at: &Value,
) -> Result<SafeState, CreateError> {
    let safe = rules.safe().ok_or(CreateError::NoAccount)?;
    let found = account::state(endpoints, safe, rules.epoch(), at).await?;
    found.ok_or_else(|| CreateError::Missing {
        name: "account",
        why: format!(
            "{} is not a valid Safe: run `quorate chain check --config FILE`",
            safe.account
        ),
    })
}

/// Sends signed calls of the Safe, of which the first has this nonce. Returns when all of their
/// nonces are used in a block. `what` names the calls in errors.
///
/// # Errors
/// [`CreateError`]. It is safe to retry, because the Safe executes each nonce once.
pub async fn send_repair(
    options: &Options,
    (what, safe): (&'static str, &Safe),
    mut nonce: u64,
    calls: &[Vec<u8>],
) -> Result<(), CreateError> {
    let maker = Maker::new(options, safe)?;
    for calls in calls.chunks(TOGETHER) {
        nonce += calls.len() as u64;
        let call = Call {
            to: MULTI_SEND.address,
            data: &safe.together(calls),
        };
        maker.use_nonce(what, call, safe, nonce - 1).await?;
    }
    Ok(())
}

//! Inspects a Safe that exists already, and simulates the transaction that hands it to a cluster.

use quorate_ethereum_rules::adoption::Controls;
use quorate_ethereum_rules::contracts::COURIER;
use quorate_ethereum_rules::{ChainAddress, Safe, abi};
use quorate_protocol::Rules;
use serde_json::json;

use super::account;
use super::creation::CreateError;
use super::gas::{Simulator, state_diff};
use super::repair::latest_block;
use super::rpc::{Endpoints, RpcError};
use super::simulation::network;
pub use super::survivors::{Survivor, Survivors, survivors};

/// A Safe at the latest block.
#[derive(Clone, Debug)]
pub struct Existing {
    /// Its contract, such as "SafeL2 1.3.0".
    pub version: String,
    /// Its next nonce.
    pub nonce: u64,
    /// Who and what can act for it.
    pub controls: Controls,
}

/// Reads a Safe, and checks that all of its code is published.
///
/// # Errors
/// [`CreateError::Missing`] if the address is not that of such a Safe.
pub async fn inspect(
    endpoints: &Endpoints,
    account: &ChainAddress,
) -> Result<Existing, CreateError> {
    let at = latest_block(endpoints).await?;
    let refuse = |why| CreateError::Missing {
        name: "this Safe cannot be adopted",
        why,
    };
    let version = account::version(endpoints, account, &at)
        .await?
        .map_err(refuse)?;
    let controls = account::controls(endpoints, account, &at).await?;
    Ok(Existing {
        version,
        nonce: account::nonce(endpoints, account, &at).await?,
        controls: controls
            .filter(|it| !it.owners.0.is_empty())
            .ok_or_else(|| refuse(format!("{account} has no owners")))?,
    })
}

/// Whether the latest block shows that the owners have handed the Safe to this cluster.
///
/// # Errors
/// When no endpoint answers.
pub async fn is_adopted(
    endpoints: &Endpoints,
    rules: &Rules,
    safe: &Safe,
) -> Result<bool, RpcError> {
    account::is_adopted(endpoints, rules, safe, &json!("latest")).await
}

/// Whether the courier is deployed. Without it an adoption succeeds, but leaves no marker.
///
/// # Errors
/// When no endpoint answers.
pub async fn has_courier(endpoints: &Endpoints) -> Result<bool, RpcError> {
    Ok(account::code_of(endpoints, &COURIER, &json!("latest"))
        .await?
        .is
        .is_ok())
}

/// Simulates the owners' transaction with these calls, as if one owner were enough.
///
/// # Errors
/// The endpoint's refusal if the transaction would revert.
pub async fn simulate(
    endpoints: &Endpoints,
    safe: &Safe,
    found: &Existing,
    calls: &[Vec<u8>],
) -> Result<(), RpcError> {
    let from = found
        .controls
        .owners
        .0
        .first()
        .copied()
        .unwrap_or(ChainAddress::ZERO);
    let one = state_diff(&[account::threshold_of_one()]);
    let chain = Simulator {
        endpoints,
        network: network(endpoints, safe).await?,
        safe,
        from,
        overrides: Some(json!({ safe.account.to_lower(): { "stateDiff": one } })),
    };
    // With v = 1, the Safe takes the sender's call as that owner's signature.
    let signature = [&abi::address(&from)[..], &[0; 32], &[1]].concat();
    let input = safe.execution(&safe.management(calls, found.nonce), &signature);
    chain
        .call((safe.account, 0, &input), chain.network.max_gas)
        .await
        .map(drop)
}

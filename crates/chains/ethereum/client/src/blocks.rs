//! Determines the latest block and the last final block by comparing all endpoints.

use std::collections::BTreeMap;
use std::time::{SystemTime, UNIX_EPOCH};

use quorate_ethereum_rules::Word;
use serde::Deserialize;
use serde_json::{Value, json};

use super::encoding::{Bytes, Quantity, data, quantity};
use super::rpc::{Endpoints, RpcError};
use quorate_chain::{Trouble, TroubleKind};

/// An endpoint that is more than this many blocks and seconds behind the others is asked
/// after them. Blocks alone would not do, because three of Arbitrum's take under a second.
const BEHIND_BLOCKS: u64 = 3;
const BEHIND_SECONDS: u64 = 3;

/// A latest block of this age shows that the endpoint does not follow the chain.
const STALE_SECONDS: u64 = 300;

const NO_FINAL_BLOCK: &str = "it names no final block";

/// Endpoints that are left out, each with a reason that names it.
pub(super) type LeftOut = BTreeMap<String, String>;

/// A block, without what is in it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(super) struct Header {
    pub(super) number: Quantity,
    pub(super) hash: Bytes<32>,
    pub(super) parent_hash: Bytes<32>,
    pub(super) timestamp: Quantity,
    #[serde(default)]
    pub(super) base_fee_per_gas: Option<Quantity<u128>>,
    #[serde(default)]
    pub(super) gas_limit: Option<Quantity>,
    /// What the `NUMBER` opcode gives in this block. Only Arbitrum's blocks have it.
    #[serde(default)]
    pub(super) l1_block_number: Option<Quantity>,
}

/// The parameter that asks for the state at one exact block (EIP-1898).
pub(super) fn by_hash(hash: &Word) -> Value {
    json!({"blockHash": data(hash)})
}

/// A block's age in seconds, by this machine's clock.
pub(super) fn age(block: &Header) -> u64 {
    let now = SystemTime::now().duration_since(UNIX_EPOCH);
    now.map_or(0, |now| now.as_secs().saturating_sub(block.timestamp.0))
}

/// Says how old the latest block is, if it is too old for an endpoint that follows the chain.
pub(super) fn stale(latest: &Header) -> Option<Trouble> {
    let age = age(latest);
    let old = match age {
        ..STALE_SECONDS => return None,
        STALE_SECONDS..7_200 => format!("{} min", age / 60),
        _ => format!("{} h", age / 3_600),
    };
    let detail = format!(
        "the latest block that any endpoint shows, {}, is {old} old. The endpoint has stopped \
         following the chain, the chain has halted, or this machine's clock is wrong. Check the \
         clock, and add or switch to another endpoint",
        latest.number.0
    );
    Some(Trouble::new(TroubleKind::Stale, detail))
}

pub(super) fn away(error: RpcError) -> Trouble {
    Trouble::new(TroubleKind::Away, error.advised())
}

/// The latest block of the first endpoint that answers.
pub(super) async fn tip(endpoints: &Endpoints) -> Result<Header, RpcError> {
    let params = json!(["latest", false]);
    endpoints.ask("eth_getBlockByNumber", params).await
}

/// The latest block that any endpoint shows, and which one.
pub(super) async fn latest(
    endpoints: &Endpoints,
    left_out: &mut LeftOut,
) -> Result<(usize, Header), Trouble> {
    let shown = endpoints.ask_each("eth_getBlockByNumber", json!(["latest", false]));
    let mut all: Vec<(usize, String, Header)> = Vec::new();
    for (of, (host, answer)) in shown.await.into_iter().enumerate() {
        match answer {
            Ok(block) => all.push((of, host, block)),
            Err(why) => {
                left_out.insert(host, why.to_string());
            }
        }
    }
    let latest = all.iter().rev().max_by_key(|(_, _, block)| block.number.0);
    let Some((of, _, latest)) = latest.cloned() else {
        let all = Vec::from_iter(std::mem::take(left_out).into_values());
        return Err(Trouble::new(TroubleKind::Away, all.join("; ")));
    };
    for (of, host, block) in all {
        let behind = latest.number.0 - block.number.0;
        let seconds = latest.timestamp.0.saturating_sub(block.timestamp.0);
        if behind > BEHIND_BLOCKS && seconds > BEHIND_SECONDS {
            endpoints.server(of).put_last(None);
            left_out.insert(
                host.clone(),
                format!("endpoint {host}: it is {behind} blocks behind"),
            );
        }
    }
    Ok((of, latest))
}

/// The last final block that all endpoints agree on, and one that shows it; none when all
/// show older ones than `highest`, the highest that was shown before.
pub(super) async fn last_final(
    endpoints: &Endpoints,
    highest: &mut u64,
    left_out: &mut LeftOut,
) -> Result<Option<(usize, Header)>, Trouble> {
    let shown = endpoints.ask_each("eth_getBlockByNumber", json!(["finalized", false]));
    let mut all = Vec::new();
    let mut is_old = false;
    for (of, (host, answer)) in shown.await.into_iter().enumerate() {
        let block: Option<Header> = match answer {
            Ok(block) => block,
            Err(why) => {
                left_out.insert(host, format!("{NO_FINAL_BLOCK} ({why})"));
                continue;
            }
        };
        let why = match block {
            Some(block) if block.number.0 >= *highest => {
                all.push((of, host, block));
                continue;
            }
            Some(block) => {
                is_old = true;
                let behind = *highest - block.number.0;
                format!("its last final block is {behind} blocks behind")
            }
            None => format!("{NO_FINAL_BLOCK}. Use an endpoint that knows the tag `finalized`"),
        };
        left_out.insert(host.clone(), format!("endpoint {host}: {why}"));
    }
    let lowest = all.iter().min_by_key(|(_, _, block)| block.number.0);
    let Some((of, _, lowest)) = lowest.cloned() else {
        let each = Vec::from_iter(left_out.values().cloned()).join("; ");
        let why =
            format!("no endpoint names a final block, so no payment can be confirmed. {each}");
        return if is_old {
            Ok(None)
        } else {
            Err(Trouble::new(TroubleKind::Away, why))
        };
    };
    let height = lowest.number.0;
    let mut hashes = Vec::new();
    for (of, host, block) in &all {
        let there = match block.number.0 == height {
            true => Ok(*block),
            false => at(endpoints, *of, height).await,
        };
        match there {
            Ok(block) => hashes.push((endpoints.server(*of), block.hash)),
            Err(why) => _ = left_out.insert(host.clone(), why.to_string()),
        }
    }
    endpoints.agree(height, hashes)?;
    let shown = all.iter().map(|(_, _, block)| block.number.0).max();
    *highest = shown.unwrap_or(*highest);
    Ok(Some((of, lowest)))
}

/// A block by its height, as one endpoint shows it.
pub(super) async fn at(endpoints: &Endpoints, of: usize, height: u64) -> Result<Header, RpcError> {
    let params = json!([quantity(height), false]);
    endpoints
        .server(of)
        .ask("eth_getBlockByNumber", &params)
        .await
}

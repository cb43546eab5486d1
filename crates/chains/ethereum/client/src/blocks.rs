//! Determines the latest block and the last final block by comparing all endpoints.

use std::collections::BTreeMap;
use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};

use quorate_ethereum_rules::Word;
use serde::Deserialize;
use serde_json::{Value, json};

use super::encoding::{Bytes, Quantity, data, quantity};
use super::rpc::{Endpoints, RpcError};
use quorate_chain::rpc::reached_by_half;
use quorate_chain::{Trouble, TroubleKind};

/// An endpoint that is more than this many blocks and seconds from the others is asked
/// after them. Blocks alone would not do, because three of Arbitrum's take under a second.
const BEHIND_BLOCKS: u64 = 3;
const BEHIND_SECONDS: u64 = 3;

/// A latest block of this age shows that the endpoint does not follow the chain.
const STALE_SECONDS: u64 = 300;

/// The simulations of this much time share one comparison of the endpoints.
const SHARED_COMPARISON: Duration = Duration::from_secs(10);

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
        "the latest block that the endpoints show, {}, is {old} old. The endpoint has stopped \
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

/// A block, and the index of an endpoint that shows it.
#[derive(Clone, Copy)]
pub(super) struct Shown {
    pub(super) by: usize,
    pub(super) block: Header,
}

fn heights_of(blocks: &BTreeMap<usize, Header>) -> BTreeMap<usize, u64> {
    blocks
        .iter()
        .map(|(by, block)| (*by, block.number.0))
        .collect()
}

fn shown_by_half(blocks: &BTreeMap<usize, Header>) -> Option<Shown> {
    let height = reached_by_half(heights_of(blocks).into_values())?;
    let (&by, &block) = blocks.iter().find(|(_, block)| block.number.0 == height)?;
    Some(Shown { by, block })
}

fn is_out_of_step(block: Header, latest: Header) -> bool {
    latest.number.0.abs_diff(block.number.0) > BEHIND_BLOCKS
        && latest.timestamp.0.abs_diff(block.timestamp.0) > BEHIND_SECONDS
}

/// The latest block that at least half of the endpoints have reached. Of two that is the higher one,
/// because nothing is concluded from a block that is not final.
pub(super) async fn latest(
    endpoints: &Endpoints,
    left_out: &mut LeftOut,
) -> Result<Shown, Trouble> {
    let answers = endpoints.ask_each("eth_getBlockByNumber", json!(["latest", false]));
    let mut all = BTreeMap::<usize, Header>::new();
    for (by, (host, answer)) in answers.await.into_iter().enumerate() {
        match answer {
            Ok(block) => _ = all.insert(by, block),
            Err(why) => _ = left_out.insert(host, why.to_string()),
        }
    }
    let heights = heights_of(&all);
    // This only finds out who stands still, for the next look at the final blocks.
    endpoints
        .latest_heights
        .lock()
        .count(&heights, BEHIND_BLOCKS, Instant::now());
    let Some(Shown { by, block: latest }) = shown_by_half(&all) else {
        let all = Vec::from_iter(std::mem::take(left_out).into_values());
        return Err(Trouble::new(TroubleKind::Away, all.join("; ")));
    };
    for (index, block) in all {
        let distance = latest.number.0.abs_diff(block.number.0);
        let is_out_of_step = is_out_of_step(block, latest);
        let server = endpoints.server(index);
        server.set_out_of_step(is_out_of_step);
        if is_out_of_step {
            let side = if block.number.0 < latest.number.0 {
                "behind"
            } else {
                "ahead"
            };
            left_out.insert(
                server.to_string(),
                format!("endpoint {server}: it is {distance} blocks {side}"),
            );
        }
    }
    Ok(Shown { by, block: latest })
}

/// Asks the endpoints that lag after the others. A command has no follower that does this.
/// A failure shows in the command's next request.
pub async fn prefer_current(endpoints: &Endpoints) {
    if endpoints.servers().len() > 1 {
        let _ = latest(endpoints, &mut LeftOut::new()).await;
    }
}

/// Does the same before a simulation. An idle node may not have looked at the chain for half an hour,
/// and a call that fails now can still succeed at an endpoint that has stopped since.
pub(super) async fn prefer_current_to_simulate(endpoints: &Endpoints) {
    // Simulations that start together wait here for the same comparison.
    let mut compared = endpoints.compared.lock().await;
    let is_recent = compared.is_some_and(|at| at.elapsed() < SHARED_COMPARISON);
    if is_recent || endpoints.servers().len() < 2 {
        return;
    }
    let params = &json!(["latest", false]);
    let answers = endpoints.each(|server| async move {
        let block = server.ask::<Header>("eth_getBlockByNumber", params);
        let answer = tokio::time::timeout(endpoints.comparison_time, block).await;
        answer.ok().transpose()
    });
    let answers = answers.await.into_iter().enumerate();
    let all = BTreeMap::from_iter(answers.filter_map(|(by, answer)| Some((by, answer.ok()??))));
    *compared = Some(Instant::now());
    let Some(latest) = shown_by_half(&all) else {
        return;
    };
    // The slow answers are missing, so only the follower may find an endpoint in step again.
    for (index, block) in all {
        if is_out_of_step(block, latest.block) {
            endpoints.server(index).set_out_of_step(true);
        }
    }
}

/// The final block of each endpoint that names one.
async fn finals(endpoints: &Endpoints, left_out: &mut LeftOut) -> BTreeMap<usize, Header> {
    let answers = endpoints.ask_each("eth_getBlockByNumber", json!(["finalized", false]));
    let mut all = BTreeMap::new();
    for (by, (host, answer)) in answers.await.into_iter().enumerate() {
        let why = match answer {
            Ok(Some(block)) => {
                all.insert(by, block);
                continue;
            }
            Ok(None) => format!(
                "endpoint {host}: {NO_FINAL_BLOCK}. Use an endpoint that knows the tag `finalized`"
            ),
            Err(why) => format!("{NO_FINAL_BLOCK} ({why})"),
        };
        left_out.insert(host, why);
    }
    all
}

/// The result of comparing the endpoints' final blocks.
pub(super) struct LastFinal {
    pub(super) shown: Shown,
    /// The final height of each endpoint that is apart from that block, but not for long enough to
    /// be left out.
    pub(super) briefly_apart: BTreeMap<usize, u64>,
}

/// The last block that a majority of the endpoints calls final.
pub(super) async fn last_final(
    endpoints: &Endpoints,
    left_out: &mut LeftOut,
) -> Result<LastFinal, Trouble> {
    let all = finals(endpoints, left_out).await;
    let mut heights = heights_of(&all);
    // An endpoint that has stopped altogether shows that sooner by its latest block.
    let stopped = endpoints.latest_heights.lock().standing_still().to_vec();
    if heights.keys().any(|by| !stopped.contains(by)) {
        heights.retain(|by, _| !stopped.contains(by));
    }
    let counted = endpoints
        .final_heights
        .lock()
        .count(&heights, BEHIND_BLOCKS, Instant::now());
    let unknown = |left_out: &LeftOut| {
        let each = Vec::from_iter(left_out.values().cloned()).join("; ");
        let why =
            format!("no endpoint names a final block, so no payment can be confirmed. {each}");
        Trouble::new(TroubleKind::Away, why)
    };
    let counted = counted.ok_or_else(|| unknown(left_out))?;
    let mut briefly_apart = BTreeMap::new();
    for (&by, block) in &all {
        let server = endpoints.server(by);
        if endpoints.is_briefly_apart(server) {
            briefly_apart.insert(by, block.number.0);
        } else if let Some(why) =
            endpoints.objection(server, block.number.0, &counted, BEHIND_BLOCKS)
        {
            let why = format!("endpoint {server}: by its last final block, {why}");
            left_out.entry(server.to_string()).or_insert(why);
        }
    }
    // An endpoint that lags can still show that the others are on another branch.
    heights.retain(|by, _| !counted.standing_still.contains(by));
    if let Some(lowest) = heights.into_values().min()
        && lowest < counted.height
    {
        compare(endpoints, &all, lowest, &mut LeftOut::new()).await?;
    }
    let agreed = compare(endpoints, &all, counted.height, left_out).await?;
    Ok(LastFinal {
        shown: agreed.ok_or_else(|| unknown(left_out))?,
        briefly_apart,
    })
}

/// The block at a height, unless the endpoints that call this height final show different blocks.
async fn compare(
    endpoints: &Endpoints,
    finals: &BTreeMap<usize, Header>,
    height: u64,
    left_out: &mut LeftOut,
) -> Result<Option<Shown>, Trouble> {
    let mut all = Vec::new();
    for (&by, last) in finals.iter().filter(|(_, last)| last.number.0 >= height) {
        let there = if last.number.0 == height {
            Ok(*last)
        } else {
            at(endpoints, by, height).await
        };
        match there {
            Ok(block) => all.push(Shown { by, block }),
            Err(why) => _ = left_out.insert(endpoints.server(by).to_string(), why.to_string()),
        }
    }
    endpoints.agree(
        height,
        all.iter()
            .map(|shown| (endpoints.server(shown.by), shown.block.hash)),
    )?;
    Ok(all
        .into_iter()
        .min_by_key(|shown| finals[&shown.by].number.0))
}

/// An ancestor of a final block. If that block's endpoint has pruned it, another endpoint is asked that
/// has the same final block.
pub(super) async fn ancestor(
    endpoints: &Endpoints,
    of: Shown,
    height: u64,
) -> Result<Header, RpcError> {
    let found = at(endpoints, of.by, height).await;
    if found.is_err() {
        for other in (0..endpoints.servers().len()).filter(|other| *other != of.by) {
            if at(endpoints, other, of.block.number.0)
                .await
                .is_ok_and(|block| block.hash == of.block.hash)
                && let Ok(block) = at(endpoints, other, height).await
            {
                return Ok(block);
            }
        }
    }
    found
}

/// A block by its height, as one endpoint shows it.
async fn at(endpoints: &Endpoints, of: usize, height: u64) -> Result<Header, RpcError> {
    let params = json!([quantity(height), false]);
    endpoints
        .server(of)
        .ask("eth_getBlockByNumber", &params)
        .await
}

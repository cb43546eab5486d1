//! Finds the transaction that has used a sequence. Nothing is ever concluded from an absence.

use std::collections::BTreeMap;
use std::ops::RangeInclusive;

use quorate_chain::rpc::{Meaning, RpcError, Server};
use quorate_cosmos_rules::{Transaction, tag_in};
use serde_json::{Value, json};
use sha2::{Digest as _, Sha256};

use crate::rpc::{Node, account_at, bytes, number};

/// How many sequences at earlier heights are remembered.
const REMEMBERED: usize = 1_024;

/// A transaction of the account in a block.
#[derive(Clone, Debug)]
pub(crate) struct IncludedTx {
    pub(crate) tag: u64,
    pub(crate) hash: [u8; 32],
    pub(crate) height: u64,
    pub(crate) has_succeeded: bool,
    /// Its content, if Quorate has built it.
    pub(crate) content: Option<Transaction>,
}

/// Transactions by their sequence.
pub(crate) type BySequence = BTreeMap<u64, IncludedTx>;

pub(crate) fn items(value: &Value) -> impl Iterator<Item = &Value> {
    value.as_array().into_iter().flatten()
}

/// The sequence that a transaction has used. The event exists only if its signatures were valid.
/// The events of messages have an index, and are ignored because a contract could choose them.
fn sequence_in(result: &Value, account: &str) -> Option<u64> {
    let is_own = |event: &&Value| {
        event["type"] == "tx"
            && items(&event["attributes"]).all(|attribute| attribute["key"] != "msg_index")
    };
    let attributes = items(&result["events"])
        .filter(is_own)
        .flat_map(|event| items(&event["attributes"]));
    let mut values = attributes
        .filter(|attribute| attribute["key"] == "acc_seq")
        .filter_map(|attribute| attribute["value"].as_str());
    values.find_map(|value| value.strip_prefix(account)?.strip_prefix('/')?.parse().ok())
}

fn used(raw: &Value, code: u64, height: u64) -> Option<IncludedTx> {
    let raw = bytes(raw).filter(|raw| !raw.is_empty())?;
    Some(IncludedTx {
        tag: tag_in(&raw)?,
        hash: Sha256::digest(&raw).into(),
        height,
        content: Transaction::read(&raw),
        has_succeeded: code == 0,
    })
}

/// The account's transactions in one block.
pub(crate) async fn in_block(
    server: Server<'_>,
    account: &str,
    height: u64,
) -> Result<BySequence, RpcError> {
    let params = || json!({ "height": height.to_string() });
    let read = |results: Value| {
        let all = items(results.get("txs_results")?).enumerate();
        let own = all.filter_map(|(at, result)| {
            Some((at, sequence_in(result, account)?, result["code"].as_u64()))
        });
        own.map(|(at, sequence, code)| Some((at, sequence, code?)))
            .collect::<Option<Vec<_>>>()
    };
    let own = server.call("block_results", params(), read).await?;
    if own.is_empty() {
        return Ok(BySequence::new());
    }
    let read = |block: Value| {
        let txs = &block["block"]["data"]["txs"];
        own.iter()
            .map(|(at, sequence, code)| Some((*sequence, used(&txs[at], *code, height)?)))
            .collect()
    };
    server.call("block", params(), read).await
}

/// Asks the index, which an endpoint need not have.
async fn search(server: Server<'_>, account: &str, sequence: u64) -> Option<IncludedTx> {
    let read = |result: Value| {
        let hit = items(&result["txs"])
            .find(|hit| sequence_in(&hit["tx_result"], account) == Some(sequence))?;
        used(
            &hit["tx"],
            hit["tx_result"]["code"].as_u64()?,
            number(&hit["height"])?,
        )
    };
    let params = json!({ "query": format!("tx.acc_seq='{account}/{sequence}'") });
    server.call("tx_search", params, read).await.ok()
}

impl Node {
    /// Remembers the next sequence of an account after a block.
    pub(crate) fn note(&self, account: &str, height: u64, sequence: u64) {
        let mut known = self.sequences.lock();
        if known.len() >= REMEMBERED {
            // Keeping every second one costs each later search about one request.
            let mut keeps = true;
            known.retain(|_, _| {
                keeps = !keeps;
                keeps
            });
        }
        known.insert((height, account.into()), sequence);
    }

    /// Finds a sequence that was used between two heights, and whatever shares its block.
    pub(crate) async fn find(
        &self,
        server: Server<'_>,
        account: &str,
        sequence: u64,
        heights: RangeInclusive<u64>,
    ) -> Result<BySequence, RpcError> {
        let (mut low, mut high) = heights.into_inner();
        // An account's sequence only rises, so each one that was read before narrows the search.
        for ((height, address), next) in self.sequences.lock().iter() {
            if address != account || !(low..high).contains(height) {
                continue;
            }
            if *next > sequence {
                high = *height;
            } else {
                low = height + 1;
            }
        }
        let hit = match low < high {
            true => search(server, account, sequence).await,
            false => None,
        };
        if let Some(used) = &hit {
            low = used.height;
            high = used.height;
        }
        let mut refusal = None;
        while low < high {
            let middle = low.midpoint(high);
            match account_at(server, account, middle).await {
                Ok((_, found)) => {
                    let next = found.map_or(0, |account| account.sequence);
                    self.note(account, middle, next);
                    if next > sequence {
                        high = middle;
                    } else {
                        low = middle + 1;
                    }
                }
                // A refused height counts as too early. The block's own events confirm the answer.
                Err(why @ RpcError::Refused { .. }) => {
                    low = middle + 1;
                    refusal = Some(why);
                }
                Err(error) => return Err(error),
            }
        }
        let why = match in_block(server, account, high).await {
            Ok(found) if found.contains_key(&sequence) => return Ok(found),
            Ok(_) => refusal.unwrap_or_else(|| {
                self.sequences.lock().clear();
                server.refusal(
                    Meaning::NotUnderstood,
                    &format!("its block {high} lacks sequence {sequence}"),
                )
            }),
            Err(error) => error,
        };
        // The results of a block can be too large to read, or can be discarded.
        let hit = match hit {
            None => search(server, account, sequence).await,
            known => known,
        };
        hit.map(|used| BySequence::from([(sequence, used)]))
            .ok_or(why)
    }
}

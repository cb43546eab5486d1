//! Hides the old blocks of Ethereum, Cosmos and Solana, as their pruned nodes do. Bitcoin's requests
//! name blocks by their hashes, so `BitcoinProxy` prunes those.

use serde_json::Value;

use super::{Call, Reply};

/// The part of the past that a provider keeps. The default keeps everything.
#[derive(Clone, Copy, Debug, Default)]
pub struct Pruning {
    /// The first block that it has.
    pub first_block: u64,
    /// It leaves the pruned logs of Ethereum out of its answers, instead of refusing the query.
    pub is_silent: bool,
}

/// Reads a height in any of the forms that the chains use. A tag such as "latest" is none.
fn height(value: &Value) -> Option<u64> {
    match value.as_str() {
        Some(text) => match text.strip_prefix("0x") {
            Some(digits) => u64::from_str_radix(digits, 16).ok(),
            None => text.parse().ok(),
        },
        None => value.as_u64(),
    }
}

impl Pruning {
    fn lacks(self, block: &Value) -> bool {
        height(block).is_some_and(|height| height < self.first_block)
    }

    /// The answer to a request that names a pruned block.
    pub(super) fn refusal(self, call: &Call) -> Option<Reply> {
        let params = &call.params;
        let no_history = Reply::Error(200, 4_444, "pruned history unavailable");
        let no_state = Reply::Error(200, -32_000, "missing trie node");
        let (block, reply) = match &*call.method {
            "eth_getLogs" if !self.is_silent => (&params[0]["fromBlock"], no_history),
            "eth_getBlockByNumber" | "eth_getTransactionByBlockNumberAndIndex" => {
                (&params[0], no_history)
            }
            "eth_getBalance" | "eth_getCode" | "eth_getTransactionCount" | "eth_call" => {
                (&params[1], no_state)
            }
            "eth_getStorageAt" => (&params[2], no_state),
            "getBlock" | "getBlockTime" => (
                &params[0],
                Reply::Error(200, -32_001, "Block cleaned up, does not exist on node"),
            ),
            // On Cosmos, the height 0 means the latest block.
            _ if params["height"] == "0" => return None,
            _ => (
                &params["height"],
                Reply::Error(
                    500,
                    -32_603,
                    "height is not available, lowest height is later",
                ),
            ),
        };
        self.lacks(block).then_some(reply)
    }

    /// Removes what is in pruned blocks from a result.
    pub(super) fn hide(self, call: &Call, result: &mut Value) {
        let retain = |list: &mut Value, field: &str| {
            if let Some(list) = list.as_array_mut() {
                list.retain(|item| !self.lacks(&item[field]));
            }
        };
        match &*call.method {
            "eth_getLogs" => retain(result, "blockNumber"),
            "getSignaturesForAddress" => retain(result, "slot"),
            "eth_getTransactionReceipt" if self.lacks(&result["blockNumber"]) => {
                *result = Value::Null;
            }
            "getTransaction" if self.lacks(&result["slot"]) => *result = Value::Null,
            "tx_search" => {
                let count = |result: &Value| result["txs"].as_array().map_or(0, Vec::len) as u64;
                let before = count(result);
                retain(&mut result["txs"], "height");
                let total = height(&result["total_count"]).unwrap_or(before);
                result["total_count"] = (total + count(result) - before).to_string().into();
            }
            _ => {}
        }
    }
}

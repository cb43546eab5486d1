//! Reads the chain through the first endpoint that works, and sends through all of them.

use std::path::Path;
use std::time::Duration;

use bitcoin::block::Header;
use bitcoin::consensus::Decodable as _;
use bitcoin::consensus::encode::deserialize_hex;
use bitcoin::constants::genesis_block;
use bitcoin::merkle_tree::calculate_root;
use bitcoin::{BlockHash, Network, OutPoint, ScriptBuf, Transaction, VarInt};
use quorate_bitcoin_rules::network_of;
use quorate_chain::history::Kept;
pub use quorate_chain::rpc::RpcError;
use quorate_chain::rpc::{Class, Dialect, Meaning, Pool, Server, mentions};
use quorate_chain::{ChainError, Trouble};
use quorate_http::Endpoint;
use quorate_protocol::sends::Sent;
use serde_json::{Value, json};

const NETWORKS: [Network; 5] = [
    Network::Bitcoin,
    Network::Testnet,
    Network::Testnet4,
    Network::Signet,
    Network::Regtest,
];

/// Bitcoin Core's error while it starts, and that for a transaction that is in a block already.
const WARMING_UP: i64 = -28;
const ALREADY_MINED: i64 = -27;

/// JSON-RPC's own code.
const NO_SUCH_METHOD: i64 = -32_601;

/// btcd has one code for duplicates and for invalid transactions, so the message decides.
const DUPLICATE_WORDS: &[&str] = &[
    "already have",
    "already exists",
    "txn-already-",
    "txn-same-nonwitness-data",
];

/// Words of Bitcoin Core and btcd for a fee below the mempool's minimum, and for a rival in the mempool.
const CHEAP_WORDS: &[&str] = &[
    "fee not met",
    "under the required amount",
    "insufficient priority",
    "due to low fees",
];
const RIVAL_WORDS: &[&str] = &[
    "replacement",
    "insufficient fee",
    "txn-mempool-conflict",
    "already spent in mempool",
    "in the memory pool",
];

/// Whether an endpoint says that it does not relay the transaction's `OP_RETURN` output.
pub(crate) fn refuses_data_output(error: &RpcError) -> bool {
    error.mentions(&["scriptpubkey", "datacarrier"])
}

/// What a refused send says about its fee.
pub(crate) fn refusal(error: &RpcError) -> Sent {
    match error.to_string() {
        why if error.mentions(RIVAL_WORDS) => Sent::RivalHeld(why),
        why if error.mentions(CHEAP_WORDS) => Sent::TooCheap(why),
        why if refuses_data_output(error) => Sent::Failed(format!(
            "{why}; every transaction of the account has an OP_RETURN output of 34 bytes, so check \
             the endpoint's -datacarrier and -datacarriersize"
        )),
        why => Sent::Failed(why),
    }
}

/// Words of a server that lacks a block so far, or that is busy with another search.
const LAG_WORDS: &[&str] = &[
    "out of range",
    "block not found",
    "not fully downloaded",
    "already in progress",
];

const ADVICE: &[(u16, &str)] = &[
    (
        401,
        "Check the user and the password in its URL, or the cookie file (chain.cookie_path, or \
         --rpc-cookie-path for a command)",
    ),
    (
        503,
        "If this is your own node, its work queue may be full: raise -rpcworkqueue",
    ),
];

const DIALECT: Dialect = Dialect {
    identify: || ("getblockhash", json!([0])),
    network_in: |it| {
        let hash = hash_in(it)?;
        let known = NETWORKS
            .iter()
            .find(|it| genesis_block(**it).block_hash() == hash);
        Some(known.map_or("unknown".into(), Network::to_string))
    },
    classify: |code, message| match code {
        // These are the codes for a transaction that the mempool does not take.
        ALREADY_MINED..=-25 => Some(Class::Refusal(Meaning::Verdict)),
        _ if code == WARMING_UP || mentions(message, LAG_WORDS) => Some(Class::NotNow),
        _ => mentions(message, &["pruned"]).then_some(Class::Refusal(Meaning::Gone)),
    },
    null_is_gone: &[],
    refused_like_limits: &[],
    advice: ADVICE,
    time: |method| {
        Duration::from_secs(match method {
            "getblock" => 120,
            "scantxoutset" => 1_800,
            _ => 8,
        })
    },
    // The largest block has 4 MB, and is sent as hexadecimal text.
    bytes: 9_000_000,
};

/// An endpoint may be so many blocks behind without being reported.
pub(crate) const LAG: u64 = 1;

/// Fees are estimated for a confirmation within so many blocks.
const TARGET_BLOCKS: u64 = 3;

/// The latest block.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Tip {
    /// Its height.
    pub height: u64,
    /// Its hash.
    pub hash: BlockHash,
    /// The first block that has not been pruned.
    pub oldest: u64,
}

/// An output that no block has spent.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Unspent {
    /// Its amount.
    pub satoshis: u64,
    /// Its output script.
    pub script: ScriptBuf,
    /// The depth of its block, which is at least 1.
    pub confirmations: u64,
    /// Whether it is a miner's reward.
    pub is_coinbase: bool,
    /// The latest block at the time of the answer.
    pub tip: BlockHash,
}

/// The endpoints of one network. No endpoint is used before it has shown the right genesis block.
pub struct Rpc {
    pub(crate) pool: Pool,
}

fn hash_in(value: &Value) -> Option<BlockHash> {
    value.as_str()?.parse().ok()
}

/// Reads an amount in BTC, such as `1e-8`. Up to 21 million, the error of a float stays below half
/// a satoshi, so the result is exact.
fn satoshis(value: &Value) -> Option<u64> {
    let btc = value.as_f64().filter(|it| (0.0..=21e6).contains(it))?;
    Some((btc * 1e8).round() as u64)
}

async fn tip_of(server: Server<'_>) -> Result<(u64, Tip), RpcError> {
    let read = |it: Value| {
        let tip = Tip {
            height: u32::try_from(it["blocks"].as_u64()?).ok()?.into(),
            hash: hash_in(&it["bestblockhash"])?,
            oldest: it["pruneheight"].as_u64().unwrap_or(0),
        };
        Some((tip, it["initialblockdownload"] == true))
    };
    match server.call("getblockchaininfo", json!([]), read).await? {
        (tip, false) if tip.height > 0 => Ok((tip.height, tip)),
        (Tip { height, .. }, _) => Err(server.unavailable(format!(
            "it is at block {height} of its initial block download: wait, or on regtest mine a \
             block"
        ))),
    }
}

async fn hash_at(server: Server<'_>, height: u64) -> Result<BlockHash, RpcError> {
    server
        .call("getblockhash", json!([height]), |it| hash_in(&it))
        .await
}

/// Decodes one transaction at a time, because a decoded block takes many times its size.
fn decode(text: Value, hash: BlockHash, mut each: impl FnMut(Transaction)) -> Option<Header> {
    let bytes = hex::decode(text.as_str()?).ok()?;
    drop(text);
    let mut rest = &bytes[..];
    let header = Header::consensus_decode(&mut rest)
        .ok()
        .filter(|it| it.block_hash() == hash)?;
    let mut ids = Vec::new();
    for _ in 0..VarInt::consensus_decode(&mut rest).ok()?.0 {
        let tx = Transaction::consensus_decode(&mut rest).ok()?;
        ids.push(tx.compute_txid().to_raw_hash());
        each(tx);
    }
    (calculate_root(ids.into_iter())? == header.merkle_root.to_raw_hash()).then_some(header)
}

impl Rpc {
    /// Prepares the client without contacting an endpoint.
    pub fn new(
        endpoints: &[Endpoint],
        ca: Option<&Path>,
        cookie: Option<&Path>,
        chain_id: &str,
    ) -> Result<Self, ChainError> {
        let unknown = || ChainError::Settings(format!("{chain_id:?} is not a Bitcoin network"));
        let network = network_of(chain_id).ok_or_else(unknown)?;
        let pool = Pool::new(DIALECT, endpoints, ca)?.of_network(&network.to_string());
        Ok(Self {
            pool: pool.with_cookie(cookie.map(Path::to_owned)),
        })
    }

    pub(crate) async fn call<T>(
        &self,
        method: &str,
        params: Value,
        read: impl Fn(Value) -> Option<T>,
    ) -> Result<T, RpcError> {
        self.pool
            .first(|it| it.call(method, params.clone(), &read))
            .await
    }

    /// The latest block of the first endpoint that keeps up with the others. Further calls prefer
    /// that endpoint.
    pub async fn tip(&self) -> Result<Tip, RpcError> {
        let all = self.pool.choose(LAG, tip_of).await?;
        let oldest = all.iter().map(|it| it.1.oldest).min().unwrap_or(0);
        Ok(Tip { oldest, ..all[0].1 })
    }

    /// Fails if two endpoints show different blocks at a height.
    pub(crate) async fn compare(&self, height: u64) -> Result<(), Trouble> {
        self.pool.compare(height, |it| hash_at(it, height)).await
    }

    /// The hash of the best chain's block at a height.
    pub async fn hash_at(&self, height: u64) -> Result<BlockHash, RpcError> {
        self.pool.first(|it| hash_at(it, height)).await
    }

    /// A block's header, which pruned endpoints keep too.
    pub async fn header(&self, hash: BlockHash) -> Result<Header, RpcError> {
        let read = |it: Value| {
            deserialize_hex::<Header>(it.as_str()?)
                .ok()
                .filter(|it| it.block_hash() == hash)
        };
        self.call("getblockheader", json!([hash.to_string(), false]), read)
            .await
    }

    /// Passes each transaction of a block to `each`, on a thread that may block. It returns the
    /// state only if the transactions match the block's hash.
    pub async fn fold_block<S: Send + 'static>(
        &self,
        hash: BlockHash,
        mut state: S,
        mut each: impl FnMut(&mut S, Transaction) + Send + 'static,
    ) -> Result<(Header, S), RpcError> {
        let params = &json!([hash.to_string(), 0]);
        let asked = self
            .pool
            .shown(|it| async move { Ok((it.ask("getblock", params).await?, it)) });
        let (text, server) = asked.await?.map_err(|message| RpcError::Refused {
            meaning: if mentions(&message, &["pruned"]) {
                Meaning::Gone
            } else {
                Meaning::NotUnderstood
            },
            what: "no endpoint shows the block".into(),
            code: 0,
            message,
            data: None,
        })?;
        let fold = move || Some((decode(text, hash, |tx| each(&mut state, tx))?, state));
        let folded = tokio::task::spawn_blocking(fold).await.ok().flatten();
        let damaged = || server.unavailable(format!("its copy of block {hash} is damaged"));
        folded
            .ok_or_else(damaged)
            .inspect_err(|why| server.put_last(Some(why.clone())))
    }

    /// Looks a coin up, ignoring the mempool. `None` means that it is spent or in no block.
    pub async fn unspent(&self, coin: OutPoint) -> Result<Option<Unspent>, RpcError> {
        let read = |it: Value| match it {
            Value::Null => Some(None),
            _ => Some(Some(Unspent {
                satoshis: satoshis(&it["value"])?,
                script: ScriptBuf::from_hex(it["scriptPubKey"]["hex"].as_str()?).ok()?,
                confirmations: it["confirmations"].as_u64().filter(|it| *it > 0)?,
                is_coinbase: it["coinbase"] == true,
                tip: hash_in(&it["bestblock"])?,
            })),
        };
        // No block has room for such an output, and Bitcoin Core answers a huge number with an error.
        if coin.vout > 1_000_000 {
            return Ok(None);
        }
        self.call(
            "gettxout",
            json!([coin.txid.to_string(), coin.vout, false]),
            read,
        )
        .await
    }

    /// The unspent coins of these scripts with their amounts, largest first. A pruned Bitcoin Core knows
    /// them too, but searches for minutes. btcd and most providers refuse.
    pub async fn coins(
        &self,
        scripts: &[ScriptBuf],
    ) -> Result<Kept<Vec<(OutPoint, u64)>>, RpcError> {
        let coin = |it: &Value| {
            let at = OutPoint::new(
                it["txid"].as_str()?.parse().ok()?,
                it["vout"].as_u64()?.try_into().ok()?,
            );
            Some((at, satoshis(&it["amount"])?))
        };
        let read = |it: Value| {
            let all = it["unspents"]
                .as_array()
                .filter(|_| it["success"] == true)?;
            let mut all = all.iter().map(coin).collect::<Option<Vec<_>>>()?;
            all.sort_unstable_by_key(|it| std::cmp::Reverse(it.1));
            Some(all)
        };
        let wanted = Vec::from_iter(scripts.iter().map(|it| format!("raw({it:x})")));
        self.pool
            .shown(|it| it.call("scantxoutset", json!(["start", wanted]), read))
            .await
    }

    /// The fee rate in satoshis for 1,000 vB, or why none of the working endpoints has one. That lifts a
    /// limit on fees, so an error counts only if it says so.
    pub async fn estimate(&self) -> Result<Kept<u64>, RpcError> {
        let asked = self.pool.in_order(|it| async move {
            let read = |it: Value| it.is_object().then(|| satoshis(&it["feerate"]));
            let rate = it
                .call("estimatesmartfee", json!([TARGET_BLOCKS]), read)
                .await?;
            rate.ok_or_else(|| it.refusal(Meaning::Gone, "it has too little data"))
        });
        let has_none = |it: &RpcError| {
            it.is_gone()
                || it.mentions(&["estimation disabled"])
                || matches!(
                    it,
                    RpcError::Refused {
                        code: NO_SUCH_METHOD,
                        ..
                    }
                )
        };
        match asked.await {
            Ok(rate) => Ok(Ok(rate)),
            Err(all) => match all.iter().find(|it| !has_none(it)) {
                Some(error) => Err(error.clone()),
                None => Ok(Err(RpcError::combined(all).to_string())),
            },
        }
    }

    /// Sends a transaction to every endpoint. [`Sent::prevailing`] says whose answer counts.
    pub async fn send(&self, transaction: &[u8]) -> Result<(), RpcError> {
        let params = &json!([hex::encode(transaction)]);
        let sent = self
            .pool
            .broadcast(refusal, RpcError::is_verdict, |it| async move {
                match it.ask::<Value>("sendrawtransaction", params).await {
                    Err(RpcError::Refused {
                        code: ALREADY_MINED,
                        ..
                    }) => Ok(()),
                    Err(why) if why.mentions(DUPLICATE_WORDS) => Ok(()),
                    answer => answer.map(drop),
                }
            });
        sent.await
    }
}

//! Reads the chain through the first endpoint that works, and sends through all of them.

mod server;

use std::collections::BTreeMap;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use bitcoin::block::Header;
use bitcoin::consensus::Decodable as _;
use bitcoin::consensus::encode::deserialize_hex;
use bitcoin::merkle_tree::calculate_root;
use bitcoin::{BlockHash, OutPoint, ScriptBuf, Transaction, VarInt};
use futures_util::future::join_all;
use quorate_bitcoin_rules::network_of;
use quorate_chain::ChainError;
use quorate_http::{Endpoint, Http};
use serde_json::{Value, json};

use self::server::Server;
use crate::locked;

/// The largest block has 4 MB, and is sent as hexadecimal text.
const BLOCK_BYTES: usize = 9_000_000;
const BLOCK_ANSWER: Duration = Duration::from_secs(120);

/// How long a failed endpoint is not asked while another works, so that it delays few calls.
const REST: Duration = Duration::from_secs(30);

/// An endpoint may be so many blocks behind without being reported.
pub(crate) const LAG: u64 = 1;

/// Fees are estimated for a confirmation within so many blocks.
const TARGET_BLOCKS: u64 = 3;

/// Why a call has no result. The text names only the endpoint's host.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum RpcError {
    /// No endpoint gave a usable answer. It may work later.
    #[error("{0}")]
    Unreachable(String),
    /// An endpoint has answered with an error.
    #[error("{0}")]
    Refused(String),
    /// An endpoint has another genesis block.
    #[error("endpoint {endpoint} serves the network {found:?}, but the rules require {expected:?}")]
    OtherNetwork {
        /// Its host.
        endpoint: String,
        /// Its network.
        found: String,
        /// The network of the rules.
        expected: String,
    },
}

impl From<RpcError> for ChainError {
    fn from(error: RpcError) -> Self {
        match error {
            RpcError::OtherNetwork {
                found, expected, ..
            } => Self::OtherChain { found, expected },
            other => Self::Unavailable(other.to_string()),
        }
    }
}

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
    servers: Vec<Server>,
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

/// Combines the errors of several endpoints. It is a refusal if any of them has refused.
fn combined(errors: Vec<RpcError>) -> RpcError {
    let all = Vec::from_iter(errors.iter().map(RpcError::to_string)).join("; ");
    match &errors[..] {
        [only] => only.clone(),
        _ if errors.iter().any(|it| matches!(it, RpcError::Refused(_))) => RpcError::Refused(all),
        _ => RpcError::Unreachable(all),
    }
}

async fn tip_of(server: &Server) -> Result<Tip, RpcError> {
    let read = |it: Value| {
        let tip = Tip {
            height: u32::try_from(it["blocks"].as_u64()?).ok()?.into(),
            hash: hash_in(&it["bestblockhash"])?,
            oldest: it["pruneheight"].as_u64().unwrap_or(0),
        };
        Some((tip, it["initialblockdownload"] == true))
    };
    match server.call("getblockchaininfo", &json!([]), read).await? {
        (tip, false) if tip.height > 0 => Ok(tip),
        (Tip { height, .. }, _) => Err(server.unreachable(format!(
            "it is at block {height} of its initial block download: wait, or on regtest mine a \
             block"
        ))),
    }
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
    /// Prepares the client without contacting an endpoint. Only the first endpoint gets the cookie,
    /// because the others may belong to somebody else.
    pub fn new(
        endpoints: &[Endpoint],
        ca: Option<&Path>,
        mut cookie: Option<&Path>,
        chain_id: &str,
    ) -> Result<Self, ChainError> {
        let unknown = || ChainError::Settings(format!("{chain_id:?} is not a Bitcoin network"));
        let network = network_of(chain_id).ok_or_else(unknown)?;
        if endpoints.is_empty() {
            return Err(ChainError::Settings(
                "no endpoint is given: set chain.endpoints".into(),
            ));
        }
        let http =
            Http::trusting(ca, "chain.ca_path", BLOCK_ANSWER).map_err(ChainError::Settings)?;
        let http = Arc::new(http.with_limits(BLOCK_BYTES, BLOCK_ANSWER));
        let server = |it: &Endpoint| {
            Server::new(
                it.clone(),
                http.clone(),
                cookie.take().map(Path::to_owned),
                network,
            )
        };
        Ok(Self {
            servers: endpoints.iter().map(server).collect(),
        })
    }

    /// The endpoints without a failure within this time, or all of them if none works.
    fn usable(&self, within: Duration) -> Vec<&Server> {
        let none_works = self.left_out().len() == self.servers.len();
        let is_usable = |it: &&Server| {
            none_works
                || locked(&it.failure)
                    .as_ref()
                    .is_none_or(|(_, at)| at.elapsed() >= within)
        };
        self.servers.iter().filter(is_usable).collect()
    }

    /// Why some endpoints are not used.
    pub(crate) fn left_out(&self) -> Vec<RpcError> {
        self.servers
            .iter()
            .filter_map(|it| Some(locked(&it.failure).clone()?.0))
            .collect()
    }

    /// How often each method was called.
    pub(crate) fn requests(&self) -> BTreeMap<String, u64> {
        let mut all = BTreeMap::new();
        for (method, count) in self
            .servers
            .iter()
            .flat_map(|it| locked(&it.requests).clone())
        {
            *all.entry(method.into()).or_default() += count;
        }
        all
    }

    /// Fails if an endpoint answers now and serves another network.
    pub(crate) async fn check_network(&self) -> Result<(), RpcError> {
        let all = join_all(self.servers.iter().map(Server::verify_network)).await;
        all.into_iter()
            .find(|it| matches!(it, Err(RpcError::OtherNetwork { .. })))
            .unwrap_or(Ok(()))
    }

    async fn call<T>(
        &self,
        method: &'static str,
        params: Value,
        read: impl Fn(Value) -> Option<T>,
    ) -> Result<(T, &Server), RpcError> {
        let mut errors = Vec::new();
        for server in self.usable(Duration::MAX) {
            match server.call(method, &params, &read).await {
                Ok(result) => return Ok((result, server)),
                Err(error) => errors.push(error),
            }
        }
        Err(combined(errors))
    }

    /// The latest block of the first endpoint that keeps up with the others. Further calls prefer
    /// that endpoint.
    pub async fn tip(&self) -> Result<Tip, RpcError> {
        let servers = self.usable(REST);
        let answers = join_all(servers.iter().map(|it| tip_of(it))).await;
        let best = answers
            .iter()
            .flatten()
            .fold(0, |best, it| it.height.max(best));
        let mut chosen = None;
        for (server, answer) in servers.into_iter().zip(answers) {
            match answer {
                Ok(tip) if tip.height + LAG >= best => {
                    *locked(&server.failure) = None;
                    let chosen = chosen.get_or_insert(tip);
                    chosen.oldest = chosen.oldest.min(tip.oldest);
                }
                Ok(Tip { height, .. }) => server.leave_out(&server.unreachable(format!(
                    "it is at block {height}, but another endpoint is at {best}"
                ))),
                Err(error) => server.leave_out(&error),
            }
        }
        chosen.ok_or_else(|| combined(self.left_out()))
    }

    /// Names two endpoints that show different blocks at a height, if there are any.
    pub(crate) async fn disagreement(&self, height: u64) -> Option<String> {
        let servers = Some(self.usable(Duration::MAX)).filter(|it| it.len() > 1)?;
        let (params, mut first) = (json!([height]), None);
        for server in servers {
            if let Ok(hash) = server
                .call("getblockhash", &params, |it| hash_in(&it))
                .await
            {
                let (one, expected) = *first.get_or_insert((&server.endpoint, hash));
                if hash != expected {
                    return Some(format!(
                        "the endpoints {one} and {} show different final blocks at height {height}: \
                         compare them with a block explorer, and remove the wrong one",
                        server.endpoint
                    ));
                }
            }
        }
        None
    }

    /// The hash of the best chain's block at a height.
    pub async fn hash_at(&self, height: u64) -> Result<BlockHash, RpcError> {
        Ok(self
            .call("getblockhash", json!([height]), |it| hash_in(&it))
            .await?
            .0)
    }

    /// A block's header, which pruned endpoints keep too.
    pub async fn header(&self, hash: BlockHash) -> Result<Header, RpcError> {
        let read = |it: Value| {
            deserialize_hex::<Header>(it.as_str()?)
                .ok()
                .filter(|it| it.block_hash() == hash)
        };
        Ok(self
            .call("getblockheader", json!([hash.to_string(), false]), read)
            .await?
            .0)
    }

    /// Passes each transaction of a block to `each`, on a thread that may block. It returns the
    /// state only if the transactions match the block's hash.
    pub async fn fold_block<S: Send + 'static>(
        &self,
        hash: BlockHash,
        mut state: S,
        mut each: impl FnMut(&mut S, Transaction) + Send + 'static,
    ) -> Result<(Header, S), RpcError> {
        let (text, server) = self
            .call("getblock", json!([hash.to_string(), 0]), Some)
            .await?;
        let fold = move || Some((decode(text, hash, |tx| each(&mut state, tx))?, state));
        let folded = tokio::task::spawn_blocking(fold).await.ok().flatten();
        let damaged = || server.unreachable(format!("its copy of block {hash} is damaged"));
        folded
            .ok_or_else(damaged)
            .inspect_err(|why| server.leave_out(why))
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
        Ok(self
            .call(
                "gettxout",
                json!([coin.txid.to_string(), coin.vout, false]),
                read,
            )
            .await?
            .0)
    }

    /// The fee rate in satoshis for 1,000 vB. btcd has no estimate, and a new Bitcoin Core has none yet.
    pub async fn estimate(&self) -> Result<Option<u64>, RpcError> {
        let (params, mut result) = (json!([TARGET_BLOCKS]), Ok(None));
        for server in self.usable(Duration::MAX) {
            match server
                .call("estimatesmartfee", &params, |it| {
                    Some(satoshis(&it["feerate"]))
                })
                .await
            {
                Ok(None) | Err(RpcError::Refused(_)) => result = Ok(None),
                Ok(rate) => return Ok(rate),
                Err(error) => result = Err(error),
            }
        }
        result
    }

    /// Sends a transaction to every endpoint. It succeeds if any accepts it or has it already.
    pub async fn send(&self, transaction: &[u8]) -> Result<(), RpcError> {
        let params = json!([hex::encode(transaction)]);
        let sent = self
            .servers
            .iter()
            .map(|it| it.call("sendrawtransaction", &params, Some));
        let errors: Option<_> = join_all(sent).await.into_iter().map(Result::err).collect();
        errors.map(combined).map_or(Ok(()), Err)
    }
}

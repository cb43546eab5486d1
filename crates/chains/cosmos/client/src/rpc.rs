//! Asks the endpoints of a chain. CometBFT's `abci_query` carries the SDK's gRPC queries.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::time::Duration;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use parking_lot::Mutex;
use prost::Message;
use quorate_chain::rpc::{Class, Dialect, Meaning, Pool, REPEATS_MS, RpcError, Server, mentions};
use quorate_chain::{ChainError, Remote, Trouble};
use quorate_cosmos_rules::sdk::Any;
use quorate_cosmos_rules::{Payments, Transaction, coin};
use quorate_protocol::Rules;
use quorate_protocol::sends::Sent;
use quorate_protocol::wire::CosmosCoin;
use serde_json::{Value, json};

use crate::queries::{
    BaseAccount, Bech32PrefixResponse, DerivedAccount, Params, QueryAccountRequest,
    QueryAccountResponse, QueryBalanceRequest, QueryBalanceResponse, QueryModuleAccountsResponse,
    QueryParamsResponse, QuerySendEnabledRequest, QuerySendEnabledResponse, QuerySupplyOfRequest,
    QuerySupplyOfResponse, SendEnabled, SimulateRequest, SimulateResponse,
};

/// An endpoint may be so many blocks behind another.
pub(crate) const LAG: u64 = 5;

/// The SDK's codes for a low fee, a transaction that the mempool has, an account that does not
/// exist, and a wrong sequence.
const LOW_FEE: u64 = 13;
const IN_MEMPOOL: u64 = 19;
const NOT_FOUND: i64 = 22;
const WRONG_SEQUENCE: u64 = 32;

/// Words of CometBFT and the SDK for a height that a server has not reached, and for one that is pruned.
const LAG_WORDS: &[&str] = &[
    "less than or equal to the current",
    "in the future",
    "is not ready",
    "did not contain latest block",
];
const GONE_WORDS: &[&str] = &[
    "lowest height is",
    "could not find results",
    "not persisting",
    "failed to load state",
    "pruned",
];

const DIALECT: Dialect = Dialect {
    identify: || ("status", json!({})),
    network_in: |status| Some(status["node_info"]["network"].as_str()?.into()),
    classify: |_, message| match mentions(message, LAG_WORDS) {
        true => Some(Class::NotNow),
        false => mentions(message, GONE_WORDS).then_some(Class::Refusal(Meaning::Gone)),
    },
    null_is_gone: &[],
    refused_like_limits: &[],
    advice: &[],
    time: |_| Duration::from_secs(8),
    // A block has at most 21 MB by default, and is sent in Base64.
    bytes: 32 << 20,
};

/// The latest block.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Tip {
    pub(crate) height: u64,
    pub(crate) time_ms: u64,
}

/// What one endpoint's mempool has answered to a transaction.
pub(crate) struct MempoolAnswer {
    pub(crate) sent: Sent,
    /// The mempool has refused it, because it lacks the account's previous transaction.
    pub(crate) follows_gap: bool,
    /// The endpoint has only remembered the transaction, which it may have refused before.
    pub(crate) is_cached: bool,
}

impl MempoolAnswer {
    const CACHED: Self = Self {
        sent: Sent::Held,
        follows_gap: false,
        is_cached: true,
    };
}

impl From<Sent> for MempoolAnswer {
    fn from(sent: Sent) -> Self {
        Self {
            sent,
            follows_gap: false,
            is_cached: false,
        }
    }
}

pub(crate) struct Node {
    pub(crate) endpoints: Pool,
    /// The sequences of accounts at some heights, so that a search goes on where an earlier one has ended.
    pub(crate) sequences: Mutex<BTreeMap<(u64, String), u64>>,
    /// The sequence that the last simulation needed.
    simulated: AtomicU64,
}

/// CometBFT writes numbers of 64 bits as strings.
pub(crate) fn number(value: &Value) -> Option<u64> {
    value.as_str()?.parse().ok()
}

pub(crate) fn bytes(value: &Value) -> Option<Vec<u8>> {
    STANDARD.decode(value.as_str().unwrap_or_default()).ok()
}

fn time_ms(value: &Value) -> Option<u64> {
    let (day, time) = value.as_str()?.split_once('T')?;
    let seconds = time
        .get(..8)?
        .split(':')
        .try_fold(0, |sum, part| Some(sum * 60 + part.parse::<u64>().ok()?))?;
    Some(quorate_date::read_day(day)? + seconds * 1_000)
}

fn balance_request(address: &str, denom: &str) -> Vec<u8> {
    let request = QueryBalanceRequest {
        address: address.into(),
        denom: denom.into(),
    };
    request.encode_to_vec()
}

fn balance_in(response: &[u8]) -> Option<u128> {
    units(&QueryBalanceResponse::decode(response).ok()?.balance)
}

/// Every kind of account has its base account in field 1, at some depth. Anybody can create a
/// vesting account at an unused address.
fn account_in(any: Any) -> Option<BaseAccount> {
    let type_url = String::from_utf8_lossy(&any.type_url);
    let depth = if type_url.ends_with(".BaseAccount") {
        0
    } else if type_url.contains("vesting") {
        // A `BaseVestingAccount` lies in between.
        2
    } else {
        1
    };
    let mut bytes = any.value;
    for _ in 0..depth {
        bytes = DerivedAccount::decode(&*bytes).ok()?.base_account;
    }
    BaseAccount::decode(&*bytes).ok()
}

/// An amount beyond 128 bits counts as the largest one.
pub(crate) fn units(coin: &CosmosCoin) -> Option<u128> {
    let is_number =
        coin.amount.bytes().all(|byte| byte.is_ascii_digit()) && !coin.amount.is_empty();
    is_number.then(|| coin.amount.parse().unwrap_or(u128::MAX))
}

/// A transfer that is only simulated, and so needs no real gas limit or fee.
pub(crate) fn probe(to: &str, denom: &str, units: u128) -> Transaction {
    Transaction {
        to: to.to_owned(),
        coins: vec![coin(denom, units)],
        gas: 1,
        fee: 1,
        ..Transaction::default()
    }
}

/// The first number after "expected" in the SDK's message about a wrong sequence.
fn expected_in(log: &str) -> Option<u64> {
    let rest = log.split_once("sequence mismatch, expected ")?.1;
    rest.split(',').next()?.parse().ok()
}

/// Runs a query at a height, where 0 is the latest. Returns the height too. The inner error is a fact,
/// which is a missing account or a failed simulation. A path without a leading slash is one of the SDK.
async fn query<T>(
    server: Server<'_>,
    (path, data): (&str, &[u8]),
    height: u64,
    read: impl Fn(&[u8]) -> Option<T>,
) -> Result<(u64, Result<T, String>), RpcError> {
    let root = if path.starts_with('/') {
        ""
    } else {
        "/cosmos."
    };
    let params = json!({ "path": format!("{root}{path}"), "data": hex::encode(data), "height": height.to_string() });
    let read = |result: Value| {
        let result = &result["response"];
        let log = result["log"].as_str().unwrap_or_default();
        let answer = match result["code"].as_i64()? {
            0 => Ok(read(&bytes(&result["value"])?)?),
            code if code == NOT_FOUND || mentions(log, &["gas used", "sequence mismatch"]) => {
                Err(server.quoted(log))
            }
            code => {
                return Some(Err(match (DIALECT.classify)(code, log) {
                    Some(Class::NotNow) => server.unavailable(server.quoted(log)),
                    Some(Class::Refusal(meaning)) => server.refusal(meaning, log),
                    None => server.refusal(Meaning::NotUnderstood, &format!("{path}: {log}")),
                }));
            }
        };
        Some(Ok((number(&result["height"])?, answer)))
    };
    // Behind a load balancer, the next server may have the block.
    for pause in REPEATS_MS.map(Duration::from_millis) {
        match server.call("abci_query", params.clone(), &read).await? {
            Err(RpcError::Unavailable(_)) => tokio::time::sleep(pause).await,
            answer => return answer,
        }
    }
    server.call("abci_query", params, read).await?
}

/// Runs a query that always has an answer.
async fn fact<T>(
    server: Server<'_>,
    asked: (&str, &[u8]),
    height: u64,
    read: fn(&[u8]) -> Option<T>,
) -> Result<T, RpcError> {
    let (_, answer) = query(server, asked, height, read).await?;
    answer.map_err(|why| server.refusal(Meaning::NotUnderstood, &why))
}

/// The account at a height, if it exists, and that height.
pub(crate) async fn account_at(
    server: Server<'_>,
    address: &str,
    height: u64,
) -> Result<(u64, Option<BaseAccount>), RpcError> {
    let read = |bytes: &[u8]| account_in(QueryAccountResponse::decode(bytes).ok()?.account);
    let request = QueryAccountRequest {
        address: address.into(),
    };
    let asked = ("auth.v1beta1.Query/Account", &*request.encode_to_vec());
    let (height, account) = query(server, asked, height, read).await?;
    Ok((height, account.ok()))
}

/// What an address holds at a height, including coins that are still vesting.
pub(crate) async fn balance_at(
    server: Server<'_>,
    address: &str,
    denom: &str,
    height: u64,
) -> Result<u128, RpcError> {
    let asked = (
        "bank.v1beta1.Query/Balance",
        &*balance_request(address, denom),
    );
    fact(server, asked, height, balance_in).await
}

/// The time of a block. For a block that it has pruned, CometBFT refuses or sends no header.
pub(crate) async fn time_at(server: Server<'_>, height: u64) -> Result<u64, RpcError> {
    let params = json!({ "height": height.to_string() });
    let read = |result: Value| match result.get("header")? {
        Value::Null => Some(None),
        header => time_ms(&header["time"]).map(Some),
    };
    let found = server.call("header", params, read).await?;
    found.ok_or_else(|| server.refusal(Meaning::Gone, &format!("block {height} has no header")))
}

/// The application's answer to a transaction.
struct CheckResult<'a> {
    code: u64,
    is_sdk: bool,
    log: &'a str,
}

impl<'a> CheckResult<'a> {
    /// CometBFT 1.0 reports a refusal as an error, with the code, the log and the codespace in its text.
    fn in_error(text: &'a str) -> Option<Self> {
        let (_, rest) = text.split_once("code=")?;
        let digits = rest.split(|next: char| !next.is_ascii_digit()).next()?;
        let codespace = rest.rsplit_once("codespace=");
        Some(Self {
            code: digits.parse().ok().filter(|code| *code > 0)?,
            // A long text is cut off before its codespace.
            is_sdk: codespace
                .is_none_or(|(_, name)| name.trim_start_matches('\'').starts_with("sdk")),
            log: rest.split_once("log=").map_or(rest, |(_, log)| log),
        })
    }

    fn meaning(self, server: Server<'_>, sequence: u64) -> MempoolAnswer {
        let Self { code, is_sdk, log } = self;
        let why = format!(
            "endpoint {server} answered with code {code}: {}",
            server.quoted(log)
        );
        let sent = match code {
            0 => Sent::Held,
            IN_MEMPOOL if is_sdk => return MempoolAnswer::CACHED,
            // The fee markets of the Hub and of Osmosis use this code too.
            LOW_FEE if is_sdk => Sent::TooCheap(why),
            // The expected sequence counts the mempool's transactions too.
            WRONG_SEQUENCE if is_sdk && expected_in(log) > Some(sequence) => Sent::RivalHeld(why),
            WRONG_SEQUENCE if is_sdk => {
                let why = "the endpoint has not seen the account's previous transaction";
                return MempoolAnswer {
                    follows_gap: true,
                    ..Sent::Failed(why.into()).into()
                };
            }
            _ => Sent::Failed(why),
        };
        sent.into()
    }
}

/// Offers a transaction to one endpoint's mempool.
pub(crate) async fn broadcast(
    server: Server<'_>,
    raw: &[u8],
    sequence: u64,
) -> Result<MempoolAnswer, RpcError> {
    let read = |result: Value| {
        let checked = CheckResult {
            code: result["code"].as_u64()?,
            is_sdk: result["codespace"] == "sdk",
            log: result["log"].as_str().unwrap_or_default(),
        };
        Some(checked.meaning(server, sequence))
    };
    let params = json!({ "tx": STANDARD.encode(raw) });
    let answer = server.call("broadcast_tx_sync", params, read).await;
    if let Err(RpcError::Refused { message, data, .. }) = &answer {
        for text in data.iter().chain([message]) {
            if mentions(text, &["already exists in cache"]) {
                return Ok(MempoolAnswer::CACHED);
            }
            if let Some(checked) = CheckResult::in_error(text) {
                return Ok(checked.meaning(server, sequence));
            }
        }
    }
    answer
}

impl Node {
    pub(crate) fn new(remote: &Remote, chain_id: &str) -> Result<Self, ChainError> {
        let endpoints = remote.pool(DIALECT, chain_id)?;
        Ok(Self {
            endpoints,
            sequences: Mutex::default(),
            simulated: 0.into(),
        })
    }

    pub(crate) async fn connect(remote: &Remote, chain_id: &str) -> Result<Self, ChainError> {
        let node = Self::new(remote, chain_id)?;
        node.tip().await?;
        Ok(node)
    }

    /// Checks every endpoint's network and height.
    pub(crate) async fn tip(&self) -> Result<Tip, RpcError> {
        let chosen = self.endpoints.choose(LAG, |server| async move {
            let read = |status: Value| {
                let sync = &status["sync_info"];
                let tip = (
                    number(&sync["latest_block_height"])?,
                    time_ms(&sync["latest_block_time"])?,
                );
                Some((
                    status["node_info"]["network"].as_str()?.to_owned(),
                    sync["catching_up"] == true,
                    tip,
                ))
            };
            let (network, is_catching_up, tip) = server.call("status", json!({}), read).await?;
            server.check_network(&network)?;
            match is_catching_up || tip.0 == 0 {
                true => {
                    Err(server.unavailable(format!("it is still catching up, at block {}", tip.0)))
                }
                false => Ok(tip),
            }
        });
        let (height, time_ms) = chosen.await?[0];
        Ok(Tip { height, time_ms })
    }

    /// Fails if two endpoints show different states after a block that all of them have.
    pub(crate) async fn compare(&self, tip: Tip) -> Result<(), Trouble> {
        let height = tip.height.saturating_sub(LAG).max(1);
        let read = |result: Value| {
            let hashes = [
                &result["header"]["last_block_id"]["hash"],
                &result["header"]["app_hash"],
            ];
            Some([hashes[0].as_str()?, hashes[1].as_str()?].concat())
        };
        let params = json!({ "height": height.to_string() });
        self.endpoints
            .compare(height, |server| server.call("header", params.clone(), read))
            .await
    }

    pub(crate) async fn ask<T>(
        &self,
        path: &str,
        data: &[u8],
        height: u64,
        read: fn(&[u8]) -> Option<T>,
    ) -> Result<T, RpcError> {
        self.endpoints
            .first(|server| fact(server, (path, data), height, read))
            .await
    }

    /// Offers one transaction to every endpoint, and returns the answer that counts.
    pub(crate) async fn offer(&self, raw: &[u8], sequence: u64) -> Result<Sent, RpcError> {
        let results = self
            .endpoints
            .each(|server| broadcast(server, raw, sequence))
            .await;
        let answers = Vec::from_iter(results.iter().flatten().map(|answer| &answer.sent));
        match Sent::prevailing(&answers) {
            Some(at) => Ok(answers[at].clone()),
            None => Err(RpcError::combined(
                results.into_iter().filter_map(Result::err).collect(),
            )),
        }
    }

    /// The account in the latest block, and that block's height.
    pub(crate) async fn account(
        &self,
        address: &str,
    ) -> Result<(u64, Option<BaseAccount>), RpcError> {
        self.endpoints
            .first(|server| account_at(server, address, 0))
            .await
    }

    /// What an address can spend at a height, where 0 is the latest.
    pub(crate) async fn balance(
        &self,
        address: &str,
        denom: &str,
        height: u64,
    ) -> Result<u128, RpcError> {
        let path = "bank.v1beta1.Query/SpendableBalanceByDenom";
        self.ask(path, &balance_request(address, denom), height, balance_in)
            .await
    }

    pub(crate) async fn supply(&self, denom: &str) -> Result<u128, RpcError> {
        let request = QuerySupplyOfRequest {
            denom: denom.into(),
        };
        let read = |bytes: &[u8]| units(&QuerySupplyOfResponse::decode(bytes).ok()?.amount);
        let path = "bank.v1beta1.Query/SupplyOf";
        self.ask(path, &request.encode_to_vec(), 0, read).await
    }

    pub(crate) async fn prefix(&self) -> Result<String, RpcError> {
        let read = |bytes: &[u8]| Some(Bech32PrefixResponse::decode(bytes).ok()?.bech32_prefix);
        self.ask("auth.v1beta1.Query/Bech32Prefix", &[], 0, read)
            .await
    }

    pub(crate) async fn params(&self) -> Result<Params, RpcError> {
        let read = |bytes: &[u8]| Some(QueryParamsResponse::decode(bytes).ok()?.params);
        self.ask("auth.v1beta1.Query/Params", &[], 0, read).await
    }

    /// The addresses that belong to the chain's own modules.
    pub(crate) async fn modules(&self) -> Result<BTreeSet<String>, RpcError> {
        let read = |bytes: &[u8]| {
            let accounts = QueryModuleAccountsResponse::decode(bytes).ok()?.accounts;
            let address = |any: Vec<u8>| Some(account_in(Any::decode(&*any).ok()?)?.address);
            Some(accounts.into_iter().filter_map(address).collect())
        };
        self.ask("auth.v1beta1.Query/ModuleAccounts", &[], 0, read)
            .await
    }

    /// Whether the bank module has disabled transfers of a denomination.
    pub(crate) async fn is_frozen(&self, denom: &str) -> Result<bool, RpcError> {
        let request = QuerySendEnabledRequest {
            denoms: vec![denom.into()],
        };
        let read = |bytes: &[u8]| {
            let entries = QuerySendEnabledResponse::decode(bytes).ok()?.send_enabled;
            let is_disabled =
                |entry: Vec<u8>| SendEnabled::decode(&*entry).is_ok_and(|entry| !entry.enabled);
            Some(entries.into_iter().any(is_disabled))
        };
        let path = "bank.v1beta1.Query/SendEnabled";
        self.ask(path, &request.encode_to_vec(), 0, read).await
    }

    /// The gas that a transaction uses, or why it fails.
    pub(crate) async fn simulate(
        &self,
        rules: &Rules,
        tx: Transaction,
    ) -> Result<Result<u64, String>, RpcError> {
        let simulated = self.simulate_with(rules, tx, &[]).await?;
        Ok(simulated.map_err(|log| cause_of(&log)))
    }

    /// The same with the sends of further transactions. A failure is given in the chain's own words.
    pub(crate) async fn simulate_with(
        &self,
        rules: &Rules,
        mut tx: Transaction,
        further: &[Transaction],
    ) -> Result<Result<u64, String>, RpcError> {
        // A simulation needs the sequence after those in the mempool, which only its error reveals.
        for _ in 0..8 {
            tx.sequence = self.simulated.load(Relaxed);
            let request = SimulateRequest {
                tx_bytes: tx.unsigned(rules, further).unwrap_or_default(),
            };
            let asked = ("tx.v1beta1.Service/Simulate", &*request.encode_to_vec());
            let read = |bytes: &[u8]| Some(SimulateResponse::decode(bytes).ok()?.gas_info.gas_used);
            let (_height, result) = self
                .endpoints
                .first(|server| query(server, asked, 0, read))
                .await?;
            match result {
                Ok(gas) => return Ok(Ok(gas)),
                Err(why) => match expected_in(&why) {
                    Some(sequence) => self.simulated.store(sequence, Relaxed),
                    None => return Ok(Err(why)),
                },
            }
        }
        Err(RpcError::Unavailable(
            "the account's sequence keeps changing during the simulation".into(),
        ))
    }

    /// Why the account cannot even send itself one unit of the fee asset, although it has that.
    pub(crate) async fn frozen_fee_asset(&self, rules: &Rules) -> Result<Option<String>, RpcError> {
        let denom = Payments::of(rules.chain()).network.denom;
        let tx = probe(&rules.chain().account, &denom, 1);
        let failure = self.simulate(rules, tx).await?.err();
        let Some(why) = failure.filter(|why| !mentions(why, &["insufficient funds"])) else {
            return Ok(None);
        };
        Ok(Some(format!(
            "the chain refuses transfers of the fee asset {denom} from this account, even to \
             itself ({why}). Until that changes, no \
             payment can be cancelled, and no recovery can move {denom}. Check the notices of its \
             issuer and of the chain. Do not pay in another way, because waiting payments can still \
             be made"
        )))
    }
}

/// Removes the layers that gRPC and the SDK wrap around the cause of a failure.
fn cause_of(log: &str) -> String {
    let log = log
        .rsplit_once("message index: 0: ")
        .or(log.rsplit_once("desc = "))
        .map_or(log, |(_, cause)| cause);
    let end = [" [", " with gas used"]
        .iter()
        .filter_map(|suffix| log.find(suffix))
        .min();
    log[..end.unwrap_or(log.len())].into()
}

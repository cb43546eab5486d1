//! Tells the pool of endpoints how Ethereum's clients answer, and makes typed calls through it.

use std::collections::BTreeMap;
use std::ops::Deref;
use std::path::Path;
use std::time::{Duration, Instant};

use quorate_chain::ChainError;
use quorate_chain::history::Kept;
pub use quorate_chain::rpc::RpcError;
use quorate_chain::rpc::{Class, Dialect, Meaning, Pool, Server, mentions};
use quorate_ethereum_rules::contracts::FACTORY;
use quorate_ethereum_rules::{ChainAddress, Word};
use quorate_http::Endpoint;
use serde::Deserialize as _;
use serde::de::DeserializeOwned;
use serde_json::{Value, json};

use super::encoding::{Bytes, Data, Logs, Quantity, data};

/// Words of a node that does not have a block yet, as happens behind a load balancer.
const LAG_WORDS: [&str; 5] = [
    "header not found",
    "header for hash not found",
    "block not found",
    "unknown block",
    "beyond current head",
];

/// Words for a call that was executed and failed, in geth, Reth, Nethermind, Besu, anvil and
/// Hardhat.
const VERDICT_WORDS: [&str; 11] = [
    "revert",
    "out of gas",
    "outofgas",
    "gas required exceeds",
    "insufficient funds",
    "insufficient balance",
    "enough funds",
    "invalid opcode",
    "invalid jump",
    "vm execution error",
    "evm error",
];

/// Words for a state or a block that a node has pruned. The last one is EIP-4444's.
const GONE_WORDS: [&str; 4] = [
    "missing trie node",
    "historical state",
    "pruned",
    "history unavailable",
];

pub(super) const DIALECT: Dialect = Dialect {
    identify: || ("eth_chainId", json!([])),
    network_in: |it| Some(Quantity::<u64>::deserialize(it).ok()?.0.to_string()),
    classify: |code, message| match () {
        () if code == 3 || mentions(message, &VERDICT_WORDS) => {
            Some(Class::Refusal(Meaning::Verdict))
        }
        () if mentions(message, &LAG_WORDS) => Some(Class::NotNow),
        () => mentions(message, &GONE_WORDS).then_some(Class::Refusal(Meaning::Gone)),
    },
    // Besu answers like this.
    null_is_gone: &[
        "eth_getStorageAt",
        "eth_getBalance",
        "eth_getCode",
        "eth_call",
    ],
    // BNB Chain's public endpoints refuse all logs with -32005, and Nethermind too many.
    refused_like_limits: &["eth_getLogs"],
    advice: &[],
    // There may be a second endpoint to ask within the engine's time.
    time: |_| Duration::from_secs(4),
    bytes: 8 << 20,
};

/// Several endpoints of one chain.
pub struct Endpoints {
    pub(super) pool: Pool,
    /// When a simulation last compared their latest blocks.
    pub(super) compared: tokio::sync::Mutex<Option<Instant>>,
    /// How long that waits for each block. A silent endpoint must leave time for the simulation, which
    /// some callers allow only 2 s.
    pub(super) comparison_time: Duration,
}

impl Deref for Endpoints {
    type Target = Pool;

    fn deref(&self) -> &Pool {
        &self.pool
    }
}

impl Endpoints {
    pub(super) fn of_pool(pool: Pool) -> Self {
        Self {
            pool,
            compared: Default::default(),
            comparison_time: Duration::from_secs(1),
        }
    }

    /// Trusts the CA certificates in a file, or those of the system.
    pub fn new(all: Vec<Endpoint>, ca_path: Option<&Path>) -> Result<Self, ChainError> {
        Pool::new(DIALECT, &all, ca_path).map(Self::of_pool)
    }

    /// Uses only the endpoints that serve this chain.
    #[must_use]
    pub fn of_chain(self, chain_id: u64) -> Self {
        Self::of_pool(self.pool.of_network(&chain_id.to_string()))
    }

    /// Asks one endpoint after the other until one answers.
    pub async fn ask<T: DeserializeOwned>(
        &self,
        method: &str,
        params: Value,
    ) -> Result<T, RpcError> {
        self.first(|it| it.ask(method, &params)).await
    }

    /// The longest list of logs that any endpoint has, because a pruned or lagging index answers with a
    /// short one. If most endpoints refuse a range or time out, the caller must narrow it. Otherwise
    /// only the pruned endpoint might answer.
    pub(super) async fn logs<T: DeserializeOwned>(
        &self,
        filter: Value,
    ) -> Result<Kept<Vec<T>>, RpcError> {
        // An endpoint that has just failed is not asked at all.
        let unasked =
            |server: Server<'_>| (server.index(), server.unavailable("it does not answer"));
        let silent = parking_lot::Mutex::new(BTreeMap::from_iter(self.servers().map(unasked)));
        let ask = |server| {
            let asked = Server::ask::<Logs<T>>(server, "eth_getLogs", &filter);
            let silent = &silent;
            async move {
                let answer = asked.await;
                match &answer {
                    Err(why) if !why.is_gone() => silent.lock().insert(server.index(), why.clone()),
                    _ => silent.lock().remove(&server.index()),
                };
                answer.map(|Logs(logs)| logs)
            }
        };
        let logs = self.fullest(ask, Vec::len).await?;
        let silent = Vec::from_iter(silent.into_inner().into_values());
        let is_range = filter[0]["fromBlock"] != filter[0]["toBlock"];
        if logs.is_err() || !is_range || silent.len() <= self.servers().len() / 2 {
            return Ok(logs);
        }
        match RpcError::combined(silent) {
            refusal @ RpcError::Refused { .. } => Ok(Err(refusal.to_string())),
            failure => Err(failure),
        }
    }

    /// Like [`Self::ask`], for a state that may be pruned.
    async fn ask_past<T: DeserializeOwned>(
        &self,
        method: &str,
        params: Value,
        is_blank: fn(&T) -> bool,
    ) -> Result<T, RpcError> {
        let first = self.ask(method, params.clone()).await?;
        self.verified(first, method, &params, is_blank).await
    }

    /// Verifies an answer about the block that the last parameter names. Some clients answer with zeros
    /// for a state that they have pruned, so a blank answer yields to that of another endpoint. If
    /// another one has pruned the state, the answer counts only if some endpoint shows that it has not.
    pub(super) async fn verified<T: DeserializeOwned>(
        &self,
        answer: T,
        method: &str,
        params: &Value,
        is_blank: fn(&T) -> bool,
    ) -> Result<T, RpcError> {
        let at = params.as_array().and_then(|all| all.last());
        let Some(at) = at.filter(|at| *at != "latest") else {
            return Ok(answer);
        };
        if !is_blank(&answer) || self.servers().len() == 1 {
            return Ok(answer);
        }
        let mut gone = None;
        for other in self.each(|server| server.ask(method, params)).await {
            match other {
                Ok(other) if !is_blank(&other) => return Ok(other),
                Err(why) if why.is_gone() => gone = Some(why),
                Ok(_) | Err(_) => {}
            }
        }
        match gone {
            Some(why) if !self.has_state(at).await => Err(why),
            _ => Ok(answer),
        }
    }

    /// Whether an endpoint shows a contract at this block that every supported network has. A blank
    /// answer about that block is then a fact.
    pub(super) async fn has_state(&self, at: &Value) -> bool {
        let params = json!([FACTORY.address.to_lower(), at]);
        let all = self
            .each(|server| server.ask::<Data>("eth_getCode", &params))
            .await;
        all.into_iter().flatten().any(|Data(code)| !code.is_empty())
    }

    /// Asks all endpoints at once, and returns each one's host and answer in their order.
    pub async fn ask_each<T: DeserializeOwned>(
        &self,
        method: &str,
        params: Value,
    ) -> Vec<(String, Result<T, RpcError>)> {
        let answers = self.each(|it| it.ask(method, &params)).await;
        self.servers()
            .map(|it| it.to_string())
            .zip(answers)
            .collect()
    }

    /// A word of a contract's storage, at a block: a tag, or `{"blockHash": …}`.
    ///
    /// # Errors
    /// [`RpcError`].
    pub async fn storage(
        &self,
        contract: &ChainAddress,
        slot: &Word,
        at: &Value,
    ) -> Result<Word, RpcError> {
        let params = json!([contract.to_lower(), data(slot), at]);
        let Bytes(word) = self
            .ask_past("eth_getStorageAt", params, |word: &Bytes<32>| {
                word.0 == [0; 32]
            })
            .await?;
        Ok(word)
    }

    /// The code at an address, at a block. It is empty where there is no contract.
    ///
    /// # Errors
    /// [`RpcError`].
    pub async fn code(&self, address: &ChainAddress, at: &Value) -> Result<Vec<u8>, RpcError> {
        let params = json!([address.to_lower(), at]);
        let Data(code) = self
            .ask_past("eth_getCode", params, |code: &Data| code.0.is_empty())
            .await?;
        Ok(code)
    }
}

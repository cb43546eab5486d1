//! Tells the pool of endpoints how Ethereum's clients answer, and makes typed calls through it.

use std::ops::Deref;
use std::path::Path;
use std::time::Duration;

use quorate_chain::ChainError;
pub use quorate_chain::rpc::RpcError;
use quorate_chain::rpc::{Class, Dialect, Meaning, Pool, mentions};
use quorate_ethereum_rules::{ChainAddress, Word};
use quorate_http::Endpoint;
use serde::Deserialize as _;
use serde::de::DeserializeOwned;
use serde_json::{Value, json};

use super::encoding::{Bytes, Data, Quantity, data};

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
    advice: &[],
    // There may be a second endpoint to ask within the engine's time.
    time: |_| Duration::from_secs(4),
    bytes: 8 << 20,
};

/// Several endpoints of one chain.
pub struct Endpoints(pub(super) Pool);

impl Deref for Endpoints {
    type Target = Pool;

    fn deref(&self) -> &Pool {
        &self.0
    }
}

impl Endpoints {
    /// Trusts the CA certificates in a file, or those of the system.
    pub fn new(all: Vec<Endpoint>, ca_path: Option<&Path>) -> Result<Self, ChainError> {
        Pool::new(DIALECT, &all, ca_path).map(Self)
    }

    /// Uses only the endpoints that serve this chain.
    #[must_use]
    pub fn of_chain(self, chain_id: u64) -> Self {
        Self(self.0.of_network(&chain_id.to_string()))
    }

    /// Asks one endpoint after the other until one answers.
    pub async fn ask<T: DeserializeOwned>(
        &self,
        method: &str,
        params: Value,
    ) -> Result<T, RpcError> {
        self.first(|it| it.ask(method, &params)).await
    }

    /// The same without waiting for a rate limit, for a request that is soon out of date.
    pub(super) async fn ask_now<T: DeserializeOwned>(
        &self,
        method: &str,
        params: Value,
    ) -> Result<T, RpcError> {
        self.first(|it| it.hasty().ask(method, &params)).await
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
        let Bytes(word) = self.ask("eth_getStorageAt", params).await?;
        Ok(word)
    }

    /// The code at an address, at a block. It is empty where there is no contract.
    ///
    /// # Errors
    /// [`RpcError`].
    pub async fn code(&self, address: &ChainAddress, at: &Value) -> Result<Vec<u8>, RpcError> {
        let params = json!([address.to_lower(), at]);
        let Data(code) = self.ask("eth_getCode", params).await?;
        Ok(code)
    }
}

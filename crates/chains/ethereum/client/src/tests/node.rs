//! Provides a scripted Ethereum node. A test sets its blocks, storage, events and faults.

use std::collections::BTreeMap;
use std::sync::Arc;

use axum::Router;
use axum::extract::State;
use axum::http::StatusCode;
use axum::http::header::RETRY_AFTER;
use axum::response::{IntoResponse, Response};
use parking_lot::{Mutex, MutexGuard};
use quorate_ethereum_rules::contracts::FACTORY;
use quorate_ethereum_rules::{ChainAddress, Word};
use serde_json::{Value, json};
use tokio::net::TcpListener;
use tokio::task::JoinSet;

use super::super::Endpoint;
use super::super::encoding::{data, quantity};

pub(crate) struct Node {
    script: Arc<Mutex<Script>>,
    port: u16,
    _serves: JoinSet<()>,
}

/// What the node shows.
#[derive(Debug)]
pub(crate) struct Script {
    pub(crate) chain_id: u64,
    pub(crate) latest: u64,
    /// None on a chain that has no such tag.
    pub(crate) finalized: Option<u64>,
    /// Blocks from each height on are of another fork, by its number.
    pub(crate) forks: BTreeMap<u64, u8>,
    /// Of how many blocks it knows what was stored.
    pub(crate) keeps: u64,
    /// Its result for an older state, if that is not an error.
    pub(crate) pruned_as: Option<Value>,
    /// What is stored from which block on.
    pub(crate) storage: Vec<(u64, ChainAddress, Word, Word)>,
    /// Block and topics.
    pub(crate) events: Vec<(u64, [Word; 2])>,
    /// The most blocks whose events are given at once.
    pub(crate) range: u64,
    /// From this block on, every call reverts.
    pub(crate) reverts_from: u64,
    pub(crate) fault: Option<Fault>,
    /// What was asked.
    pub(crate) asked: Vec<String>,
}

#[derive(Clone, Debug)]
pub(crate) enum Fault {
    /// Takes questions and gives no answer.
    Hangs,
    /// Another status, with `Retry-After`.
    Status(u16, Option<u64>),
    /// A JSON-RPC error.
    Error(Value),
    /// Another body.
    Body(&'static str),
}

impl Node {
    pub(crate) async fn start() -> Self {
        let script = Arc::new(Mutex::new(Script {
            chain_id: 31337,
            latest: 100,
            finalized: Some(36),
            forks: BTreeMap::new(),
            keeps: u64::MAX,
            pruned_as: None,
            storage: Vec::new(),
            events: Vec::new(),
            range: u64::MAX,
            reverts_from: u64::MAX,
            fault: None,
            asked: Vec::new(),
        }));
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let port = listener.local_addr().unwrap().port();
        let app = Router::new().fallback(answer).with_state(script.clone());
        let mut serves = JoinSet::new();
        serves.spawn(async move { axum::serve(listener, app).await.unwrap() });
        Self {
            script,
            port,
            _serves: serves,
        }
    }

    pub(crate) fn endpoint(&self) -> Endpoint {
        let port = self.port;
        format!("http://127.0.0.1:{port}/v3/sesame-key?auth=open-up")
            .parse()
            .unwrap()
    }

    pub(crate) fn script(&self) -> MutexGuard<'_, Script> {
        self.script.lock()
    }

    /// How often something was asked.
    pub(crate) fn asked(&self, method: &str) -> usize {
        self.script()
            .asked
            .iter()
            .filter(|asked| *asked == method)
            .count()
    }
}

impl Script {
    fn fork(&self, height: u64) -> u8 {
        self.forks
            .range(..=height)
            .next_back()
            .map_or(0, |(_, fork)| *fork)
    }

    pub(crate) fn hash(&self, height: u64) -> Word {
        let mut hash = [self.fork(height); 32];
        hash[24..].copy_from_slice(&height.to_be_bytes());
        hash
    }

    fn block(&self, height: u64) -> Value {
        if height > self.latest {
            return Value::Null;
        }
        json!({
            "number": quantity(height),
            "hash": data(&self.hash(height)),
            "parentHash": data(&self.hash(height.saturating_sub(1))),
            "timestamp": quantity(1_000_000 + height),
            "baseFeePerGas": quantity(7_u64),
            "transactions": [],
        })
    }

    /// The height that a question is about.
    fn height(&self, at: &Value) -> Option<u64> {
        let number = |text: &str| u64::from_str_radix(text, 16).ok();
        match at {
            Value::String(tag) if tag == "latest" => Some(self.latest),
            Value::String(tag) if tag == "finalized" => self.finalized,
            Value::String(height) => number(height.strip_prefix("0x")?),
            at => {
                let hash = at["blockHash"].as_str()?;
                let height = number(hash.get(50..)?)?;
                (data(&self.hash(height)) == *hash && height <= self.latest).then_some(height)
            }
        }
    }

    fn result(&self, method: &str, params: &Value) -> Result<Value, Value> {
        let unknown = || json!({"code": -32000, "message": "header not found"});
        match method {
            "eth_chainId" => Ok(quantity(self.chain_id)),
            "eth_getBlockByNumber" => {
                let height = self.height(&params[0]).ok_or_else(unknown)?;
                Ok(self.block(height))
            }
            "eth_getStorageAt" => {
                let height = self.height(&params[2]).ok_or_else(unknown)?;
                if self.latest - height >= self.keeps {
                    return self
                        .pruned_as
                        .clone()
                        .ok_or(json!({"code": -32000, "message": "missing trie node"}));
                }
                let is_it = |(since, of, slot, _): &&(u64, ChainAddress, Word, Word)| {
                    *since <= height && params[0] == *of.to_lower() && params[1] == data(slot)
                };
                let word = self.storage.iter().rev().find(is_it);
                Ok(data(&word.map_or([0; 32], |(_, _, _, word)| *word)))
            }
            "eth_getCode" => {
                let is_kept = |height: u64| self.latest - height < self.keeps;
                let has_factory = params[0] == *FACTORY.address.to_lower()
                    && self.height(&params[1]).is_some_and(is_kept);
                Ok(if has_factory { "0x00" } else { "0x" }.into())
            }
            "eth_getLogs" => {
                let bound = |name: &str| self.height(&params[0][name]).ok_or_else(unknown);
                let (from, to) = (bound("fromBlock")?, bound("toBlock")?);
                if to - from >= self.range {
                    return Err(json!({"code": -32602, "message": "the range is too wide"}));
                }
                let found = self
                    .events
                    .iter()
                    .filter(|(block, _)| (from..=to).contains(block));
                let found = found.map(|(block, topics)| {
                    json!({"blockNumber": quantity(*block), "topics": topics.map(|t| data(&t))})
                });
                Ok(found.collect())
            }
            // The simulation of one payment answers with a record and one byte of flags.
            "eth_call" if params[0]["to"].is_null() => {
                let flags = if self.latest >= self.reverts_from {
                    1
                } else {
                    3
                };
                Ok(data(&[&[0; 288][..], &[flags]].concat()))
            }
            "eth_call" => Ok(json!("0x")),
            "eth_getBalance" => Ok(json!("0x0")),
            other => panic!("asked for {other}"),
        }
    }
}

async fn answer(State(script): State<Arc<Mutex<Script>>>, body: String) -> Response {
    let question: Value = serde_json::from_str(&body).unwrap();
    let method = question["method"].as_str().unwrap();
    let (fault, result) = {
        let mut script = script.lock();
        script.asked.push(method.to_owned());
        (
            script.fault.clone(),
            script.result(method, &question["params"]),
        )
    };
    let reply = |name: &str, value: Value| {
        json!({"jsonrpc": "2.0", "id": question["id"], name: value})
            .to_string()
            .into_response()
    };
    match (fault, result) {
        (Some(Fault::Hangs), _) => std::future::pending().await,
        (Some(Fault::Status(status, after)), _) => {
            let after = after.map(|seconds| [(RETRY_AFTER, seconds.to_string())]);
            (
                StatusCode::from_u16(status).unwrap(),
                after.map(IntoResponse::into_response).unwrap_or_default(),
            )
                .into_response()
        }
        (Some(Fault::Error(error)), _) | (None, Err(error)) => reply("error", error),
        (Some(Fault::Body(body)), _) => body.into_response(),
        (None, Ok(result)) => reply("result", result),
    }
}

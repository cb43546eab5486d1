//! Makes JSON-RPC calls to one endpoint, and keeps its credentials out of the errors.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use bitcoin::Network;
use bitcoin::constants::genesis_block;
use http::HeaderMap;
use http::header::AUTHORIZATION;
use quorate_http::{Endpoint, Http};
use serde_json::{Value, json};
use tokio::task::spawn_blocking;

use super::{BLOCK_ANSWER, RpcError};
use crate::locked;

/// How long any call but that for a block may take. The engine waits for 10 s.
const ANSWER: Duration = Duration::from_secs(8);

/// Bitcoin Core's error while it starts.
const WARMING_UP: i64 = -28;

/// The error for a transaction that is in a block already.
const ALREADY_MINED: i64 = -27;

pub(super) struct Server {
    pub(super) endpoint: Endpoint,
    http: Arc<Http>,
    cookie: Option<PathBuf>,
    network: Network,
    /// Whether it has shown the right genesis block since it was last unreachable.
    is_verified: AtomicBool,
    /// Until when it has asked not to be called.
    limited: Mutex<Instant>,
    pub(super) requests: Mutex<BTreeMap<&'static str, u64>>,
    /// Why it is left out, and when that was last found.
    pub(super) failure: Mutex<Option<(RpcError, Instant)>>,
}

impl Server {
    pub(super) fn new(
        endpoint: Endpoint,
        http: Arc<Http>,
        cookie: Option<PathBuf>,
        network: Network,
    ) -> Self {
        Self {
            endpoint,
            http,
            cookie,
            network,
            is_verified: false.into(),
            limited: Instant::now().into(),
            requests: Mutex::default(),
            failure: Mutex::default(),
        }
    }

    pub(super) fn unreachable(&self, why: impl std::fmt::Display) -> RpcError {
        RpcError::Unreachable(format!("endpoint {}: {why}", self.endpoint))
    }

    pub(super) fn leave_out(&self, why: &RpcError) {
        *locked(&self.failure) = Some((why.clone(), Instant::now()));
    }

    pub(super) async fn verify_network(&self) -> Result<(), RpcError> {
        if self.is_verified.load(Relaxed) {
            return Ok(());
        }
        let genesis = self.post("getblockhash", &json!([0])).await?;
        let all = [
            Network::Bitcoin,
            Network::Testnet,
            Network::Testnet4,
            Network::Signet,
            Network::Regtest,
        ];
        let found = all
            .into_iter()
            .find(|it| genesis == genesis_block(*it).block_hash().to_string());
        if found != Some(self.network) {
            return Err(RpcError::OtherNetwork {
                endpoint: self.endpoint.to_string(),
                found: found.map_or("unknown".into(), |it| it.to_string()),
                expected: self.network.to_string(),
            });
        }
        self.is_verified.store(true, Relaxed);
        Ok(())
    }

    /// Calls a method, and converts its result with `read`.
    pub(super) async fn call<T>(
        &self,
        method: &'static str,
        params: &Value,
        read: impl Fn(Value) -> Option<T>,
    ) -> Result<T, RpcError> {
        let result = async {
            self.verify_network().await?;
            let value = self.post(method, params).await?;
            read(value)
                .ok_or_else(|| self.unreachable(format!("its answer to {method} is not valid")))
        };
        result.await.inspect_err(|error| {
            if !matches!(error, RpcError::Refused(_)) {
                self.is_verified.store(false, Relaxed);
                self.leave_out(error);
            }
        })
    }

    /// Bitcoin Core writes a new cookie whenever it starts, so the file is read for every call.
    async fn cookie(&self) -> Result<Option<String>, RpcError> {
        let Some(path) = &self.cookie else {
            return Ok(None);
        };
        let text = tokio::fs::read_to_string(path).await.map_err(|why| {
            self.unreachable(format!(
                "cannot read the cookie file {}: {why}. Check that Bitcoin Core runs, and that \
                 this user may read the file (see -rpccookieperms)",
                path.display()
            ))
        })?;
        Ok(Some(STANDARD.encode(text.trim())))
    }

    async fn post(&self, method: &'static str, params: &Value) -> Result<Value, RpcError> {
        let limited =
            || self.unreachable("its rate limit is reached: raise that limit, or chain.poll_ms");
        if Instant::now() < *locked(&self.limited) {
            return Err(limited());
        }
        let cookie = self.cookie().await?;
        let basic = cookie
            .as_ref()
            .and_then(|it| format!("Basic {it}").parse().ok());
        let headers = HeaderMap::from_iter(basic.map(|it| (AUTHORIZATION, it)));
        *locked(&self.requests).entry(method).or_default() += 1;
        let body = json!({ "jsonrpc": "2.0", "id": 1, "method": method, "params": params });
        let patience = if method == "getblock" {
            BLOCK_ANSWER
        } else {
            ANSWER
        };
        let posted = self
            .http
            .post_with(&self.endpoint, headers, body.to_string());
        let late = |_| Err(format!("no answer within {} s", patience.as_secs()));
        let answer = tokio::time::timeout(patience, posted)
            .await
            .unwrap_or_else(late);
        let answer = answer.map_err(|why| self.unreachable(why))?;
        let (status, body) = (answer.status, answer.body);
        let reply = spawn_blocking(move || serde_json::from_slice::<Value>(&body).ok()).await;
        let mut reply = reply.ok().flatten().unwrap_or_default();
        let code = reply["error"]["code"].as_i64();
        let message = reply["error"]["message"].as_str().map(|it| {
            let it = cookie.map_or(it.into(), |cookie| it.replace(&cookie, "…"));
            self.endpoint.hide(&it, 300)
        });
        let refused = |why| {
            RpcError::Refused(format!(
                "endpoint {} refuses {method}: {why}",
                self.endpoint
            ))
        };
        // Before version 28, Bitcoin Core sends its errors with the HTTP status 404 or 500.
        match (status.as_u16(), message) {
            (401, _) => Err(self.unreachable(
                "it does not accept the credentials (HTTP 401): check the user and the password \
                 in its URL, or chain.cookie_path",
            )),
            (429, _) => {
                *locked(&self.limited) =
                    Instant::now() + answer.retry_after.unwrap_or(ANSWER).min(BLOCK_ANSWER);
                Err(limited())
            }
            (_, Some(why)) if code == Some(WARMING_UP) => {
                Err(self.unreachable(format!("it is still starting ({why})")))
            }
            (_, Some(why)) if method == "sendrawtransaction" && is_duplicate(code, &why) => {
                Ok(Value::Null)
            }
            (..=500, Some(why)) => Err(refused(why)),
            (400..500, None) => Err(refused(format!("HTTP {status}"))),
            (200, None) if reply["error"].is_null() && reply.get("result").is_some() => {
                Ok(reply["result"].take())
            }
            _ => Err(self.unreachable(format!(
                "it answered HTTP {status} without a JSON-RPC result"
            ))),
        }
    }
}

/// btcd has one code for duplicates and for invalid transactions, so the message decides.
fn is_duplicate(code: Option<i64>, message: &str) -> bool {
    let phrases = [
        "already have",
        "already exists",
        "txn-already-",
        "txn-same-nonwitness-data",
    ];
    code == Some(ALREADY_MINED) || phrases.iter().any(|it| message.contains(it))
}

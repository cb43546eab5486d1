//! A proxy before a Bitcoin node, with outages, fee estimates and a profile of Bitcoin Core.
//!
//! The profile imitates Core's documented behaviour, and has not been compared with a running Core.
//! The node behind it still decides what is relayed.

use std::collections::BTreeMap;
use std::io::Write as _;
use std::path::PathBuf;
use std::sync::Arc;

use axum::Router;
use axum::http::{HeaderMap, StatusCode};
use base64::prelude::{BASE64_STANDARD, Engine as _};
use bitcoin::consensus::encode::deserialize_hex;
use bitcoin::{OutPoint, Transaction, TxOut};
use parking_lot::Mutex;
use serde_json::{Value, json};
use tempfile::{NamedTempFile, TempDir};
use tokio::sync::oneshot;

use super::bitcoin_node::Bitcoin;
use super::router::serve;
use crate::regtest::{AUTHORIZATION, Regtest};

/// The result or the error of a call.
type Answer = Result<Value, Value>;

#[derive(Clone)]
struct State {
    node: Regtest,
    is_core: bool,
    authorization: String,
    is_down: bool,
    is_warming_up: bool,
    estimate: Option<u64>,
    pruned_below: u64,
    scans: bool,
    calls: BTreeMap<String, usize>,
}

/// Like a hosted provider, it serves only methods that need no wallet and no index.
pub struct BitcoinProxy {
    state: Arc<Mutex<State>>,
    port: u16,
    dir: TempDir,
    _stop: oneshot::Sender<()>,
}

impl BitcoinProxy {
    /// Passes the node's answers on. Small amounts have an exponent, as in `5.46e-6`.
    pub fn plain(chain: &Bitcoin) -> Self {
        let state = Arc::new(Mutex::new(State {
            node: chain.node,
            is_core: false,
            authorization: AUTHORIZATION.into(),
            is_down: false,
            is_warming_up: false,
            estimate: None,
            pruned_below: 0,
            scans: false,
            calls: BTreeMap::new(),
        }));
        let shared = state.clone();
        let (port, _stop) = serve(Router::new().fallback(
            move |headers: HeaderMap, body: String| {
                std::future::ready(respond(&shared, &headers, &body))
            },
        ));
        Self {
            state,
            port,
            dir: tempfile::tempdir().expect("a directory"),
            _stop,
        }
    }

    /// Has Core's cookie file, HTTP statuses, error codes and limit on fees, and writes amounts with
    /// eight decimals.
    pub fn core(chain: &Bitcoin) -> Self {
        let proxy = Self::plain(chain);
        proxy.state.lock().is_core = true;
        proxy.renew_cookie();
        proxy
    }

    /// Its URL, which has credentials unless the proxy wants a cookie.
    pub fn endpoint(&self) -> String {
        match self.state.lock().is_core {
            true => format!("http://127.0.0.1:{}", self.port),
            false => Regtest(self.port).url(),
        }
    }

    /// The cookie file, which exists only with Core's profile.
    pub fn cookie_path(&self) -> PathBuf {
        self.dir.path().join(".cookie")
    }

    /// Replaces the cookie, as Core does at each start.
    pub fn renew_cookie(&self) {
        let mut state = self.state.lock();
        let cookie = format!(
            "__cookie__:{}",
            blake3::hash(state.authorization.as_bytes())
        );
        let mut file = NamedTempFile::new_in(&self.dir).expect("a file");
        file.write_all(cookie.as_bytes()).expect("a cookie");
        file.persist(self.cookie_path()).expect("a cookie");
        state.authorization = format!("Basic {}", BASE64_STANDARD.encode(cookie));
    }

    /// Answers everything with HTTP status 503.
    pub fn set_down(&self, is_down: bool) {
        self.state.lock().is_down = is_down;
    }

    /// Answers everything with error −28, as Core does while it starts.
    pub fn set_warming_up(&self, is_warming_up: bool) {
        self.state.lock().is_warming_up = is_warming_up;
    }

    /// Sets the answer of `estimatesmartfee`, in sat/vB.
    pub fn set_estimate(&self, rate: Option<u64>) {
        self.state.lock().estimate = rate;
    }

    /// Serves only the headers of the blocks below this height.
    pub fn prune_below(&self, height: u64) {
        self.state.lock().pruned_below = height;
    }

    /// Searches the unspent coins and the mempool, as an own node does and a provider does not.
    pub fn set_scanning(&self, scans: bool) {
        self.state.lock().scans = scans;
    }

    /// How often a method was called, including the calls that were refused.
    pub fn calls(&self, method: &str) -> usize {
        self.state.lock().calls.get(method).copied().unwrap_or(0)
    }
}

fn refuse(code: i64, message: &str) -> Answer {
    Err(json!({"code": code, "message": message}))
}

fn respond(state: &Mutex<State>, headers: &HeaderMap, body: &str) -> (StatusCode, String) {
    let request: Value = serde_json::from_str(body).unwrap_or_default();
    let method = request["method"].as_str().unwrap_or_default();
    *state.lock().calls.entry(method.into()).or_default() += 1;
    let state = state.lock().clone();
    if state.is_down {
        return (
            StatusCode::SERVICE_UNAVAILABLE,
            "Work queue depth exceeded".into(),
        );
    }
    if headers
        .get("authorization")
        .is_none_or(|it| *it != state.authorization)
    {
        return (StatusCode::UNAUTHORIZED, String::new());
    }
    let answer = state.answer(method, &request["params"]);
    // Core 28 and later use status 200 instead if the request is JSON-RPC 2.0.
    let status = match &answer {
        Err(error) if state.is_core && error["code"] == -32601 => StatusCode::NOT_FOUND,
        Err(_) if state.is_core => StatusCode::INTERNAL_SERVER_ERROR,
        _ => StatusCode::OK,
    };
    let response =
        json!({"result": answer.as_ref().ok(), "error": answer.err(), "id": request["id"]});
    let mut text = response.to_string();
    for name in ["value", "feerate"] {
        let amount = &response["result"][name];
        if let Some(btc) = amount.as_f64().filter(|_| state.is_core) {
            text = text.replace(&format!("{name:?}:{amount}"), &format!("{name:?}:{btc:.8}"));
        }
    }
    (status, text)
}

/// The outputs that match a list of `raw(…)` descriptors.
fn outputs<'a>(tx: &'a Transaction, descriptors: &Value) -> Vec<(OutPoint, &'a TxOut)> {
    let wanted = descriptors.as_array().expect("descriptors");
    (0..)
        .zip(&tx.output)
        .filter(|(_, it)| wanted.contains(&format!("raw({:x})", it.script_pubkey).into()))
        .map(|(vout, it)| (OutPoint::new(tx.compute_txid(), vout), it))
        .collect()
}

impl State {
    fn pass(&self, method: &str, params: &Value) -> Answer {
        match self.node.exchange(method, params) {
            Ok(mut it) if it["error"].is_null() => Ok(it["result"].take()),
            Ok(mut it) => Err(it["error"].take()),
            Err(error) => refuse(-32603, &error.to_string()),
        }
    }

    fn answer(&self, method: &str, params: &Value) -> Answer {
        let pass = || self.pass(method, params);
        match method {
            _ if self.is_warming_up => refuse(-28, "Loading block index…"),
            "estimatesmartfee" => match self.estimate {
                Some(rate) => Ok(json!({"feerate": rate as f64 / 1e5, "blocks": params[0]})),
                None if self.is_core => {
                    Ok(json!({"errors": ["Insufficient data or no feerate found"], "blocks": 0}))
                }
                None => pass(),
            },
            "getblockchaininfo" => pass().map(|mut info| {
                if self.is_core {
                    info["initialblockdownload"] = false.into();
                }
                if self.pruned_below > 0 {
                    info["pruned"] = true.into();
                    info["pruneheight"] = self.pruned_below.into();
                }
                info
            }),
            "getblock" if self.pruned_below > 0 => {
                let header = self.pass("getblockheader", &json!([params[0], true]))?;
                match header["height"].as_u64() < Some(self.pruned_below) {
                    true => refuse(-1, "Block not available (pruned data)"),
                    false => pass(),
                }
            }
            "getblockhash" if self.is_core => pass().or(refuse(-8, "Block height out of range")),
            "gettxout" if self.is_core && params[2] != false && self.is_being_spent(params) => {
                Ok(Value::Null)
            }
            "scantxoutset" if self.scans => Ok(self.unspent(&params[1])),
            "getdescriptoractivity" if self.scans => {
                let all = self.node.mempool().expect("the mempool");
                let all = all.iter().flat_map(|tx| outputs(tx, &params[1]));
                let all = all.map(|(at, it)| {
                    json!({
                        "type": "receive", "txid": at.txid.to_string(), "vout": at.vout,
                        "amount": it.value.to_btc(),
                        "output_spk": {"hex": it.script_pubkey.to_hex_string()},
                    })
                });
                Ok(json!({"activity": Value::from_iter(all)}))
            }
            "sendrawtransaction" if self.is_core => self.send_like_core(params),
            "getbestblockhash" | "getblock" | "getblockcount" | "getblockhash"
            | "getblockheader" | "gettxout" | "sendrawtransaction" => pass(),
            _ => refuse(-32601, "Method not found"),
        }
    }

    /// Reads every block, because btcd has no `scantxoutset`.
    fn unspent(&self, descriptors: &Value) -> Value {
        let (tip, mut coins) = (self.node.height().expect("a height"), BTreeMap::new());
        for height in 1..=tip {
            for tx in self.node.block(height).expect("a block").txdata {
                for input in &tx.input {
                    coins.remove(&input.previous_output);
                }
                for (at, it) in outputs(&tx, descriptors) {
                    let coin = json!({
                        "txid": at.txid.to_string(), "vout": at.vout, "height": height,
                        "amount": it.value.to_btc(), "coinbase": tx.is_coinbase(),
                        "scriptPubKey": it.script_pubkey.to_hex_string(),
                    });
                    coins.insert(at, coin);
                }
            }
        }
        json!({"success": true, "height": tip, "unspents": Value::from_iter(coins.into_values())})
    }

    fn is_being_spent(&self, coin: &Value) -> bool {
        let inputs = self
            .node
            .mempool()
            .into_iter()
            .flatten()
            .flat_map(|it| it.input);
        inputs
            .map(|it| it.previous_output)
            .any(|it| coin[0] == it.txid.to_string() && coin[1] == it.vout)
    }

    fn send_like_core(&self, params: &Value) -> Answer {
        let Ok(tx) = deserialize_hex::<Transaction>(params[0].as_str().unwrap_or_default()) else {
            return refuse(
                -22,
                "TX decode failed. Make sure the tx has at least one input.",
            );
        };
        let txid = json!(tx.compute_txid().to_string());
        if !self.pass("gettxout", &json!([txid, 0, false]))?.is_null() {
            return refuse(-27, "Transaction outputs already in utxo set");
        }
        let mut fee = -tx.output.iter().map(|it| it.value.to_btc()).sum::<f64>();
        for coin in tx.input.iter().map(|it| it.previous_output) {
            let amount = |with_mempool: bool| {
                let params = json!([coin.txid.to_string(), coin.vout, with_mempool]);
                self.pass("gettxout", &params).ok()?["value"].as_f64()
            };
            match amount(false).or_else(|| amount(true)) {
                Some(btc) => fee += btc,
                None => return refuse(-25, "bad-txns-inputs-missingorspent"),
            }
        }
        // The limit is in BTC for 1,000 vB, and 0 removes it.
        let limit = params[1].as_f64().unwrap_or(0.1);
        if limit > 0.0 && fee * 1000.0 > limit * tx.vsize() as f64 {
            return refuse(
                -25,
                "Fee exceeds maximum configured by user (e.g. -maxtxfee, maxfeerate)",
            );
        }
        // Unlike btcd, Core accepts a transaction that is already in its mempool.
        self.pass("sendrawtransaction", &json!([params[0]]))
            .or_else(|error| {
                self.pass("getrawtransaction", &json!([txid]))
                    .map(|_| txid)
                    .map_err(|_| error)
            })
    }
}

//! Runs a proxy in front of a real Ethereum node that lies, fails or delays on demand. By default
//! the proxy behaves like geth, which is stricter than anvil.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;
use std::time::{Duration, Instant};

use axum::Router;
use axum::body::Bytes;
use axum::extract::State;
use axum::http::StatusCode;
use axum::http::header::{CONTENT_TYPE, RETRY_AFTER};
use axum::response::{IntoResponse, Response};
use parking_lot::Mutex;
use serde_json::{Value, json};
use tokio::sync::oneshot;

use super::anvil::{self, Anvil, Refusal};
use super::router::serve;

mod network;
mod profile;
mod transaction;

pub use profile::{Complaint, Profile};
pub use transaction::Transaction;

/// How an endpoint behaves; by default, well.
#[derive(Clone, Debug, Default)]
pub struct Misbehaviour {
    /// The network or the provider that it acts like.
    pub profile: Profile,
    /// It answers these methods with an error.
    pub refuses: BTreeMap<&'static str, Complaint>,
    /// Its blocks are dated so much earlier.
    pub old_by: Duration,
    /// It answers so much later.
    pub late: Duration,
    /// It answers nothing but 429, and wants to be left alone for so many seconds.
    pub busy: Option<u64>,
    /// It answers nothing but 503.
    pub down: bool,
    /// It knows nothing of so many of the latest blocks.
    pub behind: u64,
    /// The block that it calls `finalized` is never a later one.
    pub last_final: Option<u64>,
    /// It denies this many times that it has a receipt, although it shows the block's state.
    pub late_receipts: usize,
    /// It finds no logs.
    pub hides_logs: bool,
    /// It shows this receipt and its first log, although there is no such transaction.
    pub invents: Option<Value>,
    /// It says that it is of this chain.
    pub chain_id: Option<u64>,
    /// What it does with transactions that [`Misbehaving::next_sending`] says nothing of.
    pub sendings: Sending,
}

/// What an endpoint does with a transaction that it is sent.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub enum Sending {
    /// Takes it, or refuses it, as geth would.
    #[default]
    Take,
    /// Says that it took it, and forgets it.
    Swallow,
    /// Refuses it, in these words.
    Refuse(String),
    /// Says that it refuses it, in these words, and takes it.
    TakeAndDeny(String),
    /// Takes it and never answers: time to kill the sender.
    TakeSilently,
    /// Forgets it and never answers.
    SwallowSilently,
}

/// A proxy in front of an Ethereum node that misbehaves as the test instructs. It runs on its own
/// thread, so it works while a test blocks. Dropping it stops it.
pub struct Misbehaving {
    shared: Arc<Shared>,
    port: u16,
    _stop: oneshot::Sender<()>,
}

struct Shared {
    node: u16,
    state: Mutex<Inner>,
}

#[derive(Default)]
struct Inner {
    behaviour: Misbehaviour,
    next: VecDeque<Sending>,
    sent: Vec<Transaction>,
    /// Taken, and too cheap for the next block.
    waiting: Vec<Transaction>,
    asked: BTreeMap<String, usize>,
    /// When the requests of the last second came that were within the rate limit.
    recent: VecDeque<Instant>,
}

impl Inner {
    /// The provider's own objection to a request, if it has one.
    fn complaint(&mut self, question: &Value) -> Option<Complaint> {
        let profile = self.behaviour.profile;
        if let Some((most, complaint)) = profile.rate {
            self.recent
                .retain(|at| at.elapsed() < Duration::from_secs(1));
            if self.recent.len() >= most {
                return Some(complaint);
            }
            self.recent.push_back(Instant::now());
        }
        let end = |name: &str| read_height(&question["params"][0][name]);
        let width = end("toBlock")
            .zip(end("fromBlock"))
            .map(|(to, from)| (to + 1).saturating_sub(from));
        let too_wide = profile
            .log_range
            .filter(|(most, _)| width.is_some_and(|width| width > *most));
        let refused = self.behaviour.refuses.get(question["method"].as_str()?);
        refused
            .copied()
            .or(too_wide.map(|(_, complaint)| complaint))
    }
}

impl Misbehaving {
    /// A well-behaved one before this node.
    pub fn before(node: &Anvil) -> Self {
        Self::before_port(node.port())
    }

    /// The same before the node at this port of 127.0.0.1.
    pub fn before_port(node: u16) -> Self {
        let shared = Arc::new(Shared {
            node,
            state: Mutex::default(),
        });
        let router = Router::new().fallback(answer).with_state(shared.clone());
        let (port, stop) = serve(router);
        Self {
            shared,
            port,
            _stop: stop,
        }
    }

    /// Where clients find it, as a URL.
    pub fn endpoint(&self) -> String {
        format!("http://127.0.0.1:{}", self.port)
    }

    /// Asks it, as [`Anvil::try_ask`] does.
    ///
    /// # Errors
    /// [`Refusal`]; with the code 0 when there was no answer.
    pub fn try_ask(&self, method: &str, params: Value) -> Result<Value, Refusal> {
        anvil::ask(self.port, method, params)
    }

    /// Changes how it behaves from now on: `set(|it| it.behind = 3)`.
    pub fn set(&self, change: impl FnOnce(&mut Misbehaviour)) {
        change(&mut self.shared.state.lock().behaviour);
    }

    /// What it does with the next transaction that it is sent; or with the one after those
    /// that it was told so of already.
    pub fn next_sending(&self, sending: Sending) {
        self.shared.state.lock().next.push_back(sending);
    }

    /// All transactions that it was sent so far, whatever it did with them.
    pub fn sent(&self) -> Vec<Transaction> {
        self.shared.state.lock().sent.clone()
    }

    /// How many requests it has had in all, whatever it answered.
    pub fn requests(&self) -> usize {
        self.shared.state.lock().asked.values().sum()
    }

    /// How often it was asked this, whatever it answered.
    pub fn asked(&self, method: &str) -> usize {
        let state = self.shared.state.lock();
        state.asked.get(method).copied().unwrap_or_default()
    }
}

async fn answer(State(shared): State<Arc<Shared>>, body: Bytes) -> Response {
    let Ok(question) = serde_json::from_slice::<Value>(&body) else {
        return StatusCode::BAD_REQUEST.into_response();
    };
    let behaviour = {
        let mut state = shared.state.lock();
        for question in all(&question) {
            let method = question["method"].as_str().unwrap_or_default();
            *state.asked.entry(method.to_owned()).or_default() += 1;
        }
        if let Some(Complaint {
            status,
            code,
            message,
        }) = state.complaint(&question)
        {
            let error = json!({"jsonrpc": "2.0", "id": question["id"], "error": {"code": code, "message": message}});
            let status = StatusCode::from_u16(status).expect("a status");
            return (status, error.to_string()).into_response();
        }
        state.behaviour.clone()
    };
    tokio::time::sleep(behaviour.late).await;
    if behaviour.down {
        return StatusCode::SERVICE_UNAVAILABLE.into_response();
    }
    if let Some(seconds) = behaviour.busy {
        let headers = [(RETRY_AFTER, seconds.to_string())];
        return (StatusCode::TOO_MANY_REQUESTS, headers).into_response();
    }
    let answered = tokio::task::spawn_blocking(move || {
        let answers = all(&question)
            .iter()
            .map(|one| shared.reply(&behaviour, one));
        let mut answers: Vec<_> = answers.collect();
        match question.is_array() {
            true => Value::Array(answers),
            false => answers.remove(0),
        }
    });
    match answered.await {
        Ok(answer) => ([(CONTENT_TYPE, "application/json")], answer.to_string()).into_response(),
        Err(_) => StatusCode::INTERNAL_SERVER_ERROR.into_response(),
    }
}

/// One question, or several at once.
fn all(question: &Value) -> &[Value] {
    match question {
        Value::Array(all) => all,
        one => std::slice::from_ref(one),
    }
}

impl Shared {
    fn ask(&self, method: &str, params: Value) -> Result<Value, Refusal> {
        anvil::ask(self.node, method, params)
    }

    fn reply(&self, behaviour: &Misbehaviour, question: &Value) -> Value {
        let method = question["method"].as_str().unwrap_or_default();
        let mut answer = json!({"jsonrpc": "2.0", "id": question["id"]});
        match self.decide(behaviour, method, question["params"].clone()) {
            Ok(result) => answer["result"] = result,
            Err(Refusal {
                code,
                message,
                data,
            }) => {
                answer["error"] = json!({"code": code, "message": message});
                if let Some(data) = data {
                    answer["error"]["data"] = data.into();
                }
            }
        }
        answer
    }

    fn decide(
        &self,
        behaviour: &Misbehaviour,
        method: &str,
        mut params: Value,
    ) -> Result<Value, Refusal> {
        self.send_waiting();
        match (method, behaviour.chain_id) {
            ("eth_chainId", Some(id)) => return Ok(anvil::number(id).into()),
            ("net_version", Some(id)) => return Ok(id.to_string().into()),
            ("eth_getLogs", _) if behaviour.hides_logs => return Ok(json!([])),
            ("eth_sendRawTransaction", _) => return self.take(behaviour, &params[0]),
            _ => {}
        }
        if let Some(result) = behaviour.profile.intercept(method, &params) {
            return Ok(result);
        }
        let view = View::of(self, behaviour)?;
        if method == "eth_blockNumber" {
            return Ok(anvil::number(view.latest).into());
        }
        if let Some(block) = block_of(method, &mut params) {
            view.show(self, block)?;
        }
        behaviour.profile.prune(self, &view, method, &mut params)?;
        if method == "eth_getLogs" {
            for end in ["fromBlock", "toBlock"] {
                if let Some(block) = params[0].get_mut(end) {
                    // Some versions find nothing beyond the head.
                    if view.show(self, block).is_err() {
                        return Ok(json!([]));
                    }
                }
            }
        }
        let mut result = self.ask(method, params.clone())?;
        if method == "eth_getTransactionByHash" {
            self.show_transaction(&view, &params[0], &mut result);
        } else if read_height(&result["blockNumber"]).is_some_and(|at| at > view.latest) {
            result = Value::Null;
        }
        if method == "eth_getTransactionReceipt" && !result.is_null() && behaviour.late_receipts > 0
        {
            self.state.lock().behaviour.late_receipts = behaviour.late_receipts - 1;
            result = Value::Null;
        }
        behaviour.rewrite(method, &params, &mut result);
        if let Some(receipt) = &behaviour.invents {
            let [from, to] = ["fromBlock", "toBlock"].map(|end| read_height(&params[0][end]));
            match (method, result.as_array_mut()) {
                ("eth_getLogs", Some(logs))
                    if (from..=to).contains(&read_height(&receipt["blockNumber"])) =>
                {
                    logs.push(receipt["logs"][0].clone())
                }
                ("eth_getTransactionReceipt", _) if params[0] == receipt["transactionHash"] => {
                    result = receipt.clone()
                }
                _ => {}
            }
        }
        Ok(result)
    }

    /// An endpoint that does not know a transaction's block reports the transaction as pending.
    fn show_transaction(&self, view: &View, hash: &Value, result: &mut Value) {
        if read_height(&result["blockNumber"]).is_some_and(|at| at > view.latest) {
            for field in ["blockNumber", "blockHash", "transactionIndex"] {
                result[field] = Value::Null;
            }
        }
        let hash = anvil::read_digits(hash).unwrap_or_default();
        if result.is_null()
            && self
                .state
                .lock()
                .waiting
                .iter()
                .any(|tx| tx.hash[..] == hash)
        {
            *result = json!({"hash": anvil::digits(&hash), "blockNumber": null});
        }
    }

    fn take(&self, behaviour: &Misbehaviour, raw: &Value) -> Result<Value, Refusal> {
        let read = anvil::read_digits(raw).and_then(|raw| Transaction::read(&raw));
        let transaction = read.ok_or_else(|| refusal("transaction type not supported"))?;
        let (sending, before) = {
            let mut state = self.state.lock();
            let next = state.next.pop_front();
            let place =
                |tx: &&Transaction| (tx.from, tx.nonce) == (transaction.from, transaction.nonce);
            let before: Vec<_> = state.sent.iter().filter(place).cloned().collect();
            state.sent.push(transaction.clone());
            (next.unwrap_or_else(|| behaviour.sendings.clone()), before)
        };
        behaviour.profile.admit(self, &transaction)?;
        let taken = Ok(anvil::digits(&transaction.hash).into());
        match sending {
            Sending::Take => self.take_as_geth(transaction, &before).and(taken),
            Sending::Swallow => taken,
            Sending::Refuse(words) => Err(refusal(&words)),
            Sending::TakeAndDeny(words) => {
                // Whatever comes of it, it says the same.
                let _ = self.take_as_geth(transaction, &before);
                Err(refusal(&words))
            }
            silent => {
                if silent == Sending::TakeSilently {
                    self.take_as_geth(transaction, &before)?;
                }
                // This thread is for one question, and goes with the process.
                loop {
                    std::thread::park();
                }
            }
        }
    }

    /// `before` are the sender's others with the same nonce.
    fn take_as_geth(&self, new: Transaction, before: &[Transaction]) -> Result<(), Refusal> {
        for old in before {
            if old.hash != new.hash && self.waits(old)? && !new.outbids(old) {
                return Err(refusal("replacement transaction underpriced"));
            }
        }
        if self
            .state
            .lock()
            .waiting
            .iter()
            .any(|old| old.hash == new.hash)
        {
            return Err(refusal("already known"));
        }
        match self.forward(&new) {
            Err(refused) if refused.message.contains("less than block base fee") => {
                let mut state = self.state.lock();
                let place = (new.from, new.nonce);
                state.waiting.retain(|old| (old.from, old.nonce) != place);
                state.waiting.push(new);
                Ok(())
            }
            Err(refused) => Err(self.in_words_of_geth(&new, refused)),
            Ok(_) => Ok(()),
        }
    }

    fn forward(&self, transaction: &Transaction) -> Result<Value, Refusal> {
        let raw = anvil::digits(&transaction.raw);
        self.ask("eth_sendRawTransaction", json!([raw]))
    }

    /// Whether the node has it, and no block does.
    fn waits(&self, transaction: &Transaction) -> Result<bool, Refusal> {
        let hash = anvil::digits(&transaction.hash);
        let found = self.ask("eth_getTransactionByHash", json!([hash]))?;
        let is_pending = found.is_object() && found["blockNumber"].is_null();
        Ok(is_pending || self.state.lock().waiting.contains(transaction))
    }

    /// Tries those again that were too cheap.
    fn send_waiting(&self) {
        let waiting = std::mem::take(&mut self.state.lock().waiting);
        let cheap = |tx: &Transaction| {
            let sent = self.forward(tx);
            sent.is_err_and(|refused| refused.message.contains("less than block base fee"))
        };
        let waiting: Vec<_> = waiting.into_iter().filter(cheap).collect();
        self.state.lock().waiting.extend(waiting);
    }

    fn in_words_of_geth(&self, sent: &Transaction, refused: Refusal) -> Refusal {
        let of = json!([sent.from.to_lower(), "latest"]);
        let number = |method| self.ask(method, of.clone()).map(|n| anvil::read_number(&n));
        let has = |words| refused.message.contains(words);
        let words = if has("already imported") {
            "already known".into()
        } else if has("nonce too low") {
            let next = number("eth_getTransactionCount").unwrap_or_default();
            format!("nonce too low: next nonce {next}, tx nonce {}", sent.nonce)
        } else if has("Insufficient funds") {
            let balance = number("eth_getBalance").unwrap_or_default();
            let cost = sent.max_fee * u128::from(sent.gas);
            let over = cost.saturating_sub(balance);
            format!(
                "insufficient funds for gas * price + value: balance {balance}, tx cost {cost}, \
                 overshot {over}"
            )
        } else if has("tx_gas_limit_cap") {
            let cap = 1 << 24;
            format!(
                "transaction gas limit too high (cap: {cap}, tx: {})",
                sent.gas
            )
        } else {
            return refused;
        };
        refusal(&words)
    }
}

/// The blocks that an endpoint shows under their names.
struct View {
    latest: u64,
    last_final: u64,
    is_behind: bool,
}

impl View {
    fn of(shared: &Shared, behaviour: &Misbehaviour) -> Result<Self, Refusal> {
        let height = |tag: &str| {
            let block = shared.ask("eth_getBlockByNumber", json!([tag, false]))?;
            let height = read_height(&block["number"]).unwrap_or_default();
            Ok(height.saturating_sub(behaviour.behind))
        };
        let latest = height("latest")?;
        let last_final = match behaviour.profile.final_height(latest) {
            Some(last_final) => last_final,
            None => height("finalized")?,
        };
        Ok(Self {
            latest,
            last_final: behaviour
                .last_final
                .map_or(last_final, |last| last.min(last_final)),
            is_behind: behaviour.behind > 0,
        })
    }

    /// Puts a block's number in the place of its name; refuses those that are not known yet.
    fn show(&self, shared: &Shared, block: &mut Value) -> Result<(), Refusal> {
        match block.as_str() {
            Some("latest" | "pending") if self.is_behind => {
                *block = anvil::number(self.latest).into();
            }
            Some("safe" | "finalized") => *block = anvil::number(self.last_final).into(),
            Some(_) if read_height(block).is_some_and(|at| at > self.latest) => {
                return Err(refusal("header not found"));
            }
            None if self.is_behind && block["blockHash"].is_string() => {
                let params = json!([block["blockHash"], false]);
                let found = shared.ask("eth_getBlockByHash", params)?;
                if read_height(&found["number"]).is_none_or(|at| at > self.latest) {
                    return Err(refusal("header for hash not found"));
                }
            }
            _ => {}
        }
        Ok(())
    }
}

/// The parameter that says at which block.
fn block_of<'a>(method: &str, params: &'a mut Value) -> Option<&'a mut Value> {
    let place = match method {
        "eth_getBlockByNumber" => 0,
        "eth_getStorageAt" | "eth_getProof" => 2,
        "eth_getBalance"
        | "eth_getCode"
        | "eth_getTransactionCount"
        | "eth_call"
        | "eth_estimateGas"
        | "eth_feeHistory" => 1,
        _ => return None,
    };
    params.get_mut(place)
}

fn read_height(json: &Value) -> Option<u64> {
    u64::from_str_radix(json.as_str()?.strip_prefix("0x")?, 16).ok()
}

fn refusal(words: &str) -> Refusal {
    Refusal {
        code: -32000,
        message: words.to_owned(),
        data: None,
    }
}

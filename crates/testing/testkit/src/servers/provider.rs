//! Imitates a hosted provider before any chain's JSON-RPC endpoint.
//!
//! It speaks HTTP/1.1 itself, because a handler of axum cannot close a connection without an answer.

mod pruning;

use std::collections::BTreeMap;
use std::io::{BufRead as _, BufReader, Read as _, Write as _};
use std::net::{Ipv4Addr, TcpStream};
use std::sync::{Arc, Weak};
use std::time::{Duration, Instant};

use parking_lot::Mutex;
use serde_json::{Value, json};

pub use self::pruning::Pruning;
use super::ports::free_listener;
use crate::http;

/// A request to a provider.
#[derive(Clone, Debug)]
pub struct Call {
    /// Its method. An `abci_query` is named after its path.
    pub method: String,
    /// Its parameters.
    pub params: Value,
    request: Value,
    /// The line of that header, if there is one.
    authorization: String,
}

impl Call {
    /// A text that is the same for each repetition.
    pub fn question(&self) -> String {
        format!("{} {}", self.method, self.params)
    }
}

/// What a provider answers without asking its node.
#[derive(Clone, Debug)]
pub enum Reply {
    /// This result.
    Result(Value),
    /// An HTTP status with the code and the message of a JSON-RPC error.
    Error(u16, i64, &'static str),
    /// An HTTP status without a body.
    Status(u16),
    /// It closes the connection.
    Closed,
}

/// The limits of a customer. The default has none.
#[derive(Clone, Copy, Debug, Default)]
pub struct Plan {
    /// The length of the sliding window in which requests are counted.
    pub seconds: u64,
    /// The most requests in that window.
    pub requests: Option<usize>,
    /// The same for each method.
    pub per_method: Option<usize>,
    /// The most accounts in Solana's `getMultipleAccounts`.
    pub accounts: Option<usize>,
    /// A connection is closed when its second request arrives, as if it had just timed out.
    pub closes_reused: bool,
}

/// What a provider was asked.
#[derive(Clone, Debug, Default)]
pub struct Counts {
    /// All requests by method.
    pub methods: BTreeMap<String, usize>,
    /// The requests that the plan has refused.
    pub refused: usize,
    /// The requests that the script has answered.
    pub scripted: usize,
}

impl Counts {
    /// The number of all requests.
    pub fn total(&self) -> usize {
        self.methods.values().sum()
    }
}

type Script = Box<dyn FnMut(&Call) -> Option<Reply> + Send>;
type Rewrite = Box<dyn FnMut(&Call, &mut Value) + Send>;

#[derive(Default)]
struct State {
    plan: Plan,
    pruning: Pruning,
    /// How many further requests the month's quota allows.
    quota: Option<usize>,
    script: Option<Script>,
    rewrite: Option<Rewrite>,
    delay: Duration,
    /// The requests that count against the plan, with their methods.
    served: Vec<(Instant, String)>,
    counts: Counts,
}

impl State {
    fn refusal(&mut self, call: &Call, is_reused: bool) -> Option<Reply> {
        let plan = self.plan;
        let exceeds = |count, most: Option<usize>| most.is_some_and(|most| count > most);
        self.served
            .retain(|it| it.0.elapsed().as_secs() < plan.seconds);
        let same = self.served.iter().filter(|it| it.1 == call.method).count();
        if is_reused && plan.closes_reused {
            return Some(Reply::Closed);
        }
        if exceeds(self.served.len() + 1, plan.requests) || exceeds(same + 1, plan.per_method) {
            return Some(Reply::Error(429, 429, "Too many requests"));
        }
        if self.quota == Some(0) {
            return Some(Reply::Error(429, 429, "Monthly capacity limit exceeded"));
        }
        self.quota = self.quota.map(|left| left - 1);
        self.served.push((Instant::now(), call.method.clone()));
        let accounts = call.params[0].as_array().map_or(0, Vec::len);
        (call.method == "getMultipleAccounts" && exceeds(accounts, plan.accounts)).then_some(
            Reply::Error(413, -32_615, "this plan reads fewer accounts in a call"),
        )
    }

    fn reply(&mut self, call: &Call, is_reused: bool) -> Option<Reply> {
        *self.counts.methods.entry(call.method.clone()).or_default() += 1;
        let refusal = self
            .refusal(call, is_reused)
            .inspect(|_| self.counts.refused += 1);
        refusal
            .or_else(|| self.script.as_mut()?(call).inspect(|_| self.counts.scripted += 1))
            .or_else(|| self.pruning.refusal(call))
    }
}

/// The endpoint of one customer, who has an allowance of its own. Dropping it stops it.
pub struct Provider {
    state: Arc<Mutex<State>>,
    node: u16,
    /// Its port of 127.0.0.1.
    pub port: u16,
}

fn read_call(from: &mut BufReader<&TcpStream>) -> Option<Call> {
    let (mut body, mut authorization) = (Vec::new(), String::new());
    for line in from
        .lines()
        .map_while(Result::ok)
        .take_while(|it| !it.is_empty())
    {
        match line.to_lowercase().split_once(": ") {
            Some(("content-length", length)) => body.resize(length.parse().ok()?, 0),
            Some(("authorization", _)) => authorization = line + "\r\n",
            _ => {}
        }
    }
    from.read_exact(&mut body).ok()?;
    let request: Value = serde_json::from_slice(&body).ok()?;
    let params = request["params"].clone();
    let method = params["path"]
        .as_str()
        .or(request["method"].as_str())?
        .into();
    Some(Call {
        method,
        params,
        request,
        authorization,
    })
}

fn forward(node: u16, call: &Call) -> (u16, String) {
    http::post(node, "/", &call.authorization, &call.request.to_string())
        .unwrap_or((502, String::new()))
}

/// Answers the requests of one connection until it is to be closed.
fn converse(mut stream: &TcpStream, node: u16, state: &Weak<Mutex<State>>) -> Option<()> {
    let (mut reader, mut is_reused) = (BufReader::new(stream), false);
    loop {
        let (call, state) = (read_call(&mut reader)?, state.upgrade()?);
        let delay = state.lock().delay;
        std::thread::sleep(delay);
        let with = |key: &str, it: Value| {
            json!({"jsonrpc": "2.0", "id": call.request["id"], key: it}).to_string()
        };
        let reply = state
            .lock()
            .reply(&call, std::mem::replace(&mut is_reused, true));
        let (status, body) = match reply {
            Some(Reply::Closed) => return None,
            Some(Reply::Status(status)) => (status, String::new()),
            Some(Reply::Result(result)) => (200, with("result", result)),
            Some(Reply::Error(status, code, message)) => (
                status,
                with("error", json!({"code": code, "message": message})),
            ),
            None => {
                let (status, mut body) = forward(node, &call);
                let state = &mut *state.lock();
                if (state.rewrite.is_some() || state.pruning.first_block > 0)
                    && let Ok(mut answer) = serde_json::from_str::<Value>(&body)
                    && answer["error"].is_null()
                {
                    state.pruning.hide(&call, &mut answer["result"]);
                    if let Some(rewrite) = &mut state.rewrite {
                        rewrite(&call, &mut answer["result"]);
                    }
                    body = answer.to_string();
                }
                (status, body)
            }
        };
        let length = body.len();
        let answer = format!("HTTP/1.1 {status} \r\nContent-Length: {length}\r\n\r\n{body}");
        stream.write_all(answer.as_bytes()).ok()?;
    }
}

impl Provider {
    /// Starts an endpoint without limits before this port of 127.0.0.1.
    pub fn before(node: u16) -> Self {
        let (listener, state) = (free_listener(), Arc::default());
        let port = listener.local_addr().expect("it is bound").port();
        let weak = Arc::downgrade(&state);
        std::thread::spawn(move || {
            for stream in listener
                .incoming()
                .take_while(|_| weak.strong_count() > 0)
                .flatten()
            {
                let state = weak.clone();
                std::thread::spawn(move || converse(&stream, node, &state));
            }
        });
        Self { state, node, port }
    }

    /// Begins afresh under a plan: without a script, without rewriting, and with no request counted.
    pub fn reset(&self, plan: Plan) {
        *self.state.lock() = State {
            plan,
            ..State::default()
        };
    }

    /// Drops the old blocks, until the next [`Self::reset`].
    pub fn prune(&self, pruning: Pruning) {
        self.state.lock().pruning = pruning;
    }

    /// Begins a month in which it answers so many requests, and refuses all further ones.
    pub fn set_quota(&self, requests: Option<usize>) {
        self.state.lock().quota = requests;
    }

    /// Answers the requests for which `script` has a reply.
    pub fn script(&self, script: impl FnMut(&Call) -> Option<Reply> + Send + 'static) {
        self.state.lock().script = Some(Box::new(script));
    }

    /// Answers every request for one method with this reply.
    pub fn answer(&self, method: &str, reply: Reply) {
        let method = method.to_owned();
        self.script(move |it| (it.method == method).then(|| reply.clone()));
    }

    /// Adds this time to each request, as a distant provider does.
    pub fn delay(&self, delay: Duration) {
        self.state.lock().delay = delay;
    }

    /// Changes the node's results.
    pub fn rewrite(&self, rewrite: impl FnMut(&Call, &mut Value) + Send + 'static) {
        self.state.lock().rewrite = Some(Box::new(rewrite));
    }

    /// Passes on a request that a script has kept.
    pub fn forward(&self, call: &Call) {
        forward(self.node, call);
    }

    /// What it was asked since the last [`Self::reset`].
    pub fn counts(&self) -> Counts {
        self.state.lock().counts.clone()
    }
}

impl Drop for Provider {
    fn drop(&mut self) {
        // The listener ends when it wakes up and finds its state gone.
        self.state = Arc::default();
        let _ = TcpStream::connect((Ipv4Addr::LOCALHOST, self.port));
    }
}

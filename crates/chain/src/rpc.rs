//! Makes JSON-RPC calls to the first of several endpoints that serves the right network and keeps
//! up with the others. Errors name only an endpoint's host, because its URL may hold a key.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use futures_util::future::join_all;
use http::HeaderMap;
use quorate_http::{Endpoint, Http};
use serde_json::{Value, json};

use crate::api::ChainError;
use crate::api::history::Kept;
use crate::locked;
use crate::remote::Remote;

/// How long a call may take. The engine waits for 10 s.
const ANSWER: Duration = Duration::from_secs(8);

/// The largest answer. A Cosmos block has at most 21 MB by default, and is sent in Base64.
const MOST_BYTES: usize = 32 << 20;

/// How long a failed endpoint is not asked while another works, so that it delays few calls.
const REST: Duration = Duration::from_secs(30);

/// Why a call has no result.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum RpcError {
    /// No usable answer came. It may work later.
    #[error("{0}")]
    Unreachable(String),
    /// The endpoint has answered with this code and this description.
    #[error("{1}")]
    Refused(i64, String),
    /// The endpoint serves another network.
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

impl From<RpcError> for String {
    fn from(error: RpcError) -> Self {
        error.to_string()
    }
}

/// One endpoint.
pub struct Server {
    endpoint: Endpoint,
    http: Arc<Http>,
    /// Until when it has asked not to be called.
    limited: Mutex<Instant>,
    requests: Mutex<BTreeMap<&'static str, u64>>,
    /// What [`Endpoints::choose`] last found, and when.
    standing: Mutex<Option<(Result<(), RpcError>, Instant)>>,
}

impl Server {
    /// An error that names this endpoint.
    pub fn unreachable(&self, why: impl std::fmt::Display) -> RpcError {
        RpcError::Unreachable(format!("endpoint {}: {why}", self.endpoint))
    }

    /// A text from this endpoint, without secrets and without control characters.
    pub fn quoted(&self, text: &str) -> String {
        self.endpoint.hide(text, 300)
    }

    /// Fails unless the network that this endpoint has named is the expected one.
    pub fn check_network(&self, found: &str, expected: &str) -> Result<(), RpcError> {
        (found == expected)
            .then_some(())
            .ok_or_else(|| RpcError::OtherNetwork {
                endpoint: self.endpoint.to_string(),
                found: self.quoted(found),
                expected: expected.into(),
            })
    }

    /// Whether it has passed its latest check.
    pub fn is_usable(&self) -> bool {
        matches!(*locked(&self.standing), Some((Ok(()), _)))
    }

    /// Calls a method, and converts its result with `read`.
    pub async fn call<T>(
        &self,
        method: &'static str,
        params: Value,
        read: impl FnOnce(Value) -> Option<T>,
    ) -> Result<T, RpcError> {
        let limited =
            || self.unreachable("its rate limit is reached: raise that limit, or chain.poll_ms");
        if Instant::now() < *locked(&self.limited) {
            return Err(limited());
        }
        *locked(&self.requests).entry(method).or_default() += 1;
        let body = json!({ "jsonrpc": "2.0", "id": 1, "method": method, "params": params });
        let posted = self
            .http
            .post_with(&self.endpoint, HeaderMap::new(), body.to_string());
        let answer = posted.await.map_err(|why| self.unreachable(why))?;
        let mut reply: Value = serde_json::from_slice(&answer.body).unwrap_or_default();
        let error = &reply["error"];
        match (answer.status.as_u16(), error["message"].as_str()) {
            (429, _) => {
                *locked(&self.limited) =
                    Instant::now() + answer.retry_after.unwrap_or(ANSWER).min(REST);
                Err(limited())
            }
            // CometBFT sends its errors with the HTTP status 500, and has their cause in `data`.
            (..=500, Some(message)) => {
                let why = self.quoted(error["data"].as_str().unwrap_or(message));
                let why = format!("endpoint {} refuses {method}: {why}", self.endpoint);
                Err(RpcError::Refused(error["code"].as_i64().unwrap_or(0), why))
            }
            (200, None) => {
                let result = reply.get_mut("result").map(Value::take).and_then(read);
                result
                    .ok_or_else(|| self.unreachable(format!("its answer to {method} is not valid")))
            }
            _ => Err(self.unreachable(format!(
                "it answered HTTP {} without a JSON-RPC result",
                answer.status
            ))),
        }
    }
}

/// The endpoints of one network. None is used before it has passed [`Self::choose`].
pub struct Endpoints(Vec<Server>);

/// Joins the errors of several endpoints.
fn combined(mut errors: Vec<RpcError>) -> RpcError {
    match errors.len() {
        0 => RpcError::Unreachable("no endpoint has answered yet".into()),
        1 => errors.remove(0),
        _ => RpcError::Unreachable(Vec::from_iter(errors.into_iter().map(String::from)).join("; ")),
    }
}

impl Endpoints {
    /// Prepares the client without contacting an endpoint.
    pub fn new(remote: &Remote) -> Result<Self, ChainError> {
        if remote.endpoints.is_empty() {
            return Err(ChainError::Settings(
                "no endpoint is given: set chain.endpoints".into(),
            ));
        }
        let http = Http::trusting(remote.ca_path.as_deref(), "chain.ca_path", ANSWER);
        let http = Arc::new(
            http.map_err(ChainError::Settings)?
                .with_limits(MOST_BYTES, ANSWER),
        );
        let server = |it: &Endpoint| Server {
            endpoint: it.clone(),
            http: http.clone(),
            limited: Instant::now().into(),
            requests: Mutex::default(),
            standing: Mutex::default(),
        };
        Ok(Self(remote.endpoints.iter().map(server).collect()))
    }

    /// Asks every endpoint for its height with `probe`, which must also check its network. Those that
    /// fail or are more than `lag` behind are left out. Returns the answer of the first other one.
    pub async fn choose<'a, T, F: Future<Output = Result<(u64, T), RpcError>>>(
        &'a self,
        lag: u64,
        probe: impl Fn(&'a Server) -> F,
    ) -> Result<(u64, T), RpcError> {
        let none_works = self.usable().next().is_none();
        let rests = |it: &Server| matches!(&*locked(&it.standing), Some((Err(_), at)) if at.elapsed() < REST);
        let asked = Vec::from_iter(self.0.iter().filter(|it| none_works || !rests(it)));
        let probes = Vec::from_iter(asked.iter().copied().map(&probe));
        let answers = join_all(probes).await;
        let best = answers.iter().flatten().fold(0, |best, it| it.0.max(best));
        let mut chosen = None;
        for (server, answer) in asked.into_iter().zip(answers) {
            let standing = match answer {
                Ok((height, _)) if height.saturating_add(lag) < best => Err(server.unreachable(
                    format!("it is at block {height}, but another endpoint is at {best}"),
                )),
                answer => answer.map(|it| _ = chosen.get_or_insert(it)),
            };
            *locked(&server.standing) = Some((standing, Instant::now()));
        }
        chosen.ok_or_else(|| combined(self.left_out()))
    }

    /// The endpoints that have passed their latest check, in the order of preference.
    pub fn usable(&self) -> impl Iterator<Item = &Server> {
        self.0.iter().filter(|it| it.is_usable())
    }

    /// Why some endpoints are not used.
    pub fn left_out(&self) -> Vec<RpcError> {
        let failure = |it: &Server| locked(&it.standing).clone()?.0.err();
        self.0.iter().filter_map(failure).collect()
    }

    /// Asks one usable endpoint after another until one has an answer.
    pub async fn first<'a, T, F: Future<Output = Result<T, RpcError>>>(
        &'a self,
        ask: impl Fn(&'a Server) -> F,
    ) -> Result<T, RpcError> {
        let mut errors = Vec::new();
        for server in Vec::from_iter(self.usable()) {
            match ask(server).await {
                Ok(answer) => return Ok(answer),
                Err(error) => errors.push(error),
            }
        }
        Err(combined(if errors.is_empty() {
            self.left_out()
        } else {
            errors
        }))
    }

    /// Like [`Self::first`], for a fact that endpoints drop after some time. It counts as dropped
    /// only if every usable endpoint refuses.
    pub async fn kept<'a, T, F: Future<Output = Result<T, RpcError>>>(
        &'a self,
        ask: impl Fn(&'a Server) -> F,
    ) -> Result<Kept<T>, RpcError> {
        let mut errors = Vec::new();
        for server in Vec::from_iter(self.usable()) {
            match ask(server).await {
                Ok(answer) => return Ok(Ok(answer)),
                Err(error) => errors.push(error),
            }
        }
        match errors.iter().all(|it| matches!(it, RpcError::Refused(..))) {
            _ if errors.is_empty() => Err(combined(self.left_out())),
            true => Ok(Err(combined(errors).into())),
            false => Err(combined(errors)),
        }
    }

    /// How often each method was called.
    pub fn requests(&self) -> BTreeMap<String, u64> {
        let mut all = BTreeMap::new();
        for (method, count) in self.0.iter().flat_map(|it| locked(&it.requests).clone()) {
            *all.entry(method.into()).or_default() += count;
        }
        all
    }
}

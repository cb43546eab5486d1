//! A JSON-RPC client for several endpoints of one chain. It asks one after the other until
//! one answers, or all of them at once.
//!
//! | an endpoint | then |
//! |-|-|
//! | is unreachable, slow, or answers something else | the next one is asked, and this one comes last for a while |
//! | has a rate limit | the next one is asked; if there is none, the request waits and is sent again |
//! | serves another chain | the next one is asked, and its answers are never used |
//! | refuses the request, or lacks the block | the next one is asked |

mod reply;
mod throttle;

use std::collections::BTreeMap;
use std::path::Path;
use std::sync::Mutex;
use std::time::{Duration, Instant};

use futures_util::future::join_all;
use quorate_ethereum_rules::{ChainAddress, Word};
use quorate_http::Endpoint;
use quorate_http::Http;
use serde::de::DeserializeOwned;
use serde_json::{Value, json};
use tokio::sync::Semaphore;

use self::reply::Reply;
pub(super) use self::reply::mentions;
use self::throttle::{Budget, Throttle};
use super::encoding::{Bytes, Data, Quantity, data};
use super::locked;
use quorate_chain::ChainError;

/// How long one answer may take. The engine waits 10 s, and there may be a second endpoint to ask.
const ANSWER: Duration = Duration::from_secs(4);

/// How long an endpoint that failed is asked after the others.
const LAST: Duration = Duration::from_secs(30);

/// How long a command waits for an endpoint that answers nothing but a rate limit.
const PATIENCE: Duration = Duration::from_secs(20);

/// How often one request may be sent and meet a rate limit. Other requests may succeed
/// meanwhile, because some providers limit each method separately.
const TRIES: u32 = 7;

/// The most requests that are open at once.
const AT_ONCE: usize = 8;

/// Why a request has no result.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum RpcError {
    /// No endpoint could answer now. This says nothing about the request.
    #[error("{0}")]
    Unavailable(String),
    /// An endpoint understood the request and answered with an error.
    #[error("refused with code {code}: {message}")]
    Refused {
        /// The error's code.
        code: i64,
        /// The endpoint's own words.
        message: String,
        /// The data of the error, such as the reason of a revert.
        data: Option<String>,
    },
}

impl RpcError {
    /// Whether a simulated call was executed and failed. Every other refusal is about the
    /// endpoint, and not about the call.
    pub fn is_verdict(&self) -> bool {
        matches!(self, Self::Refused { code, message, .. } if reply::is_verdict(*code, message))
    }

    /// Of the errors of several endpoints, the one with the highest rank is reported.
    fn rank(&self) -> (bool, bool) {
        let has_data = matches!(self, Self::Refused { data: Some(_), .. });
        (self.is_verdict(), has_data)
    }
}

/// Why one attempt at one endpoint has no result.
struct Miss {
    error: RpcError,
    /// When to try again, if a rate limit was the cause and waiting is worth it.
    again: Option<Instant>,
    /// The request was sent, and not only held back by a pause.
    was_sent: bool,
}

impl From<RpcError> for Miss {
    fn from(error: RpcError) -> Self {
        Self {
            error,
            again: None,
            was_sent: true,
        }
    }
}

/// Waits until the first of these rate limits ends. Returns false if there is none to wait for.
async fn waited<'a>(misses: impl Iterator<Item = &'a Miss>, tries: &mut u32) -> bool {
    let limited = misses.filter_map(|miss| Some((miss.again?, miss.was_sent)));
    let Some((again, was_sent)) = limited.min() else {
        return false;
    };
    *tries += u32::from(was_sent);
    if *tries < TRIES {
        tokio::time::sleep_until(again.into()).await;
    }
    *tries < TRIES
}

/// Several endpoints of one chain.
pub struct Endpoints {
    http: Http,
    all: Vec<Asked>,
    chain_id: Option<u64>,
    turns: Semaphore,
    patience: Duration,
    budget: Option<Mutex<Budget>>,
    requests: Mutex<BTreeMap<String, u64>>,
}

struct Asked {
    endpoint: Endpoint,
    standing: Mutex<Standing>,
}

#[derive(Default)]
struct Standing {
    /// Its chain id was verified since it last failed.
    is_known: bool,
    /// It is asked after the others until then.
    last_until: Option<Instant>,
    /// Why it failed last, if that is why it comes last.
    failed: Option<String>,
    throttle: Throttle,
}

impl Endpoints {
    /// Trusts the CA certificates in a file, or those of the system.
    ///
    /// # Errors
    /// [`ChainError::Settings`] when there is no endpoint, or no CA certificate in the file.
    pub fn new(all: Vec<Endpoint>, ca_path: Option<&Path>) -> Result<Self, ChainError> {
        if all.is_empty() {
            let why = "no endpoint is configured: set chain.endpoints_path";
            return Err(ChainError::Settings(why.into()));
        }
        let asked = |endpoint| Asked {
            endpoint,
            standing: Mutex::default(),
        };
        Ok(Self {
            http: Http::trusting(ca_path, "chain.ca_path or --rpc-ca-path", ANSWER)
                .map_err(ChainError::Settings)?,
            all: all.into_iter().map(asked).collect(),
            chain_id: None,
            turns: Semaphore::new(AT_ONCE),
            patience: PATIENCE,
            budget: None,
            requests: Mutex::default(),
        })
    }

    /// Uses only the endpoints that serve this chain.
    #[must_use]
    pub fn of_chain(self, chain_id: u64) -> Self {
        let chain_id = Some(chain_id);
        Self { chain_id, ..self }
    }

    /// Fails if an endpoint serves another chain. An unavailable endpoint is not an error.
    pub(super) async fn check_chain_id(&self, chain_id: u64) -> Result<(), ChainError> {
        for (host, answer) in self.ask_each::<Quantity>("eth_chainId", json!([])).await {
            match answer {
                Ok(Quantity(found)) if found != chain_id => {
                    return Err(ChainError::OtherChain {
                        found: format!("{found} (at {host})"),
                        expected: chain_id.to_string(),
                    });
                }
                Ok(_) => {}
                Err(why) => {
                    tracing::warn!(host, %why, "chain.endpoint_away: the endpoint is unavailable \
                        and will be retried")
                }
            }
        }
        Ok(())
    }

    /// Waits this long for an endpoint that answers nothing but a rate limit.
    #[must_use]
    pub(super) fn with_patience(self, patience: Duration) -> Self {
        Self { patience, ..self }
    }

    /// Accepts answers of this size and duration, but only one at a time, which bounds the memory.
    #[must_use]
    pub(super) fn with_large_answers(self, (bytes, time): (usize, Duration)) -> Self {
        Self {
            http: self.http.with_limits(bytes, time),
            turns: Semaphore::new(1),
            ..self
        }
    }

    /// Delays requests so that no more than this many are sent in any 24 hours.
    #[must_use]
    pub(super) fn with_budget(self, per_day: Option<u64>) -> Self {
        let budget = per_day.map(|per_day| Mutex::new(Budget::new(per_day)));
        Self { budget, ..self }
    }

    /// Waits until the budget has room for a request that is less urgent than a payment.
    pub(super) async fn spare_turn(&self) {
        let wait = || Some(locked(self.budget.as_ref()?).until_spare(Instant::now()));
        while let Some(wait) = wait().filter(|it| !it.is_zero()) {
            tokio::time::sleep(wait).await;
        }
    }

    /// Asks one endpoint after the other until one answers.
    ///
    /// # Errors
    /// [`RpcError`]. Of several, the one that says most is returned.
    pub async fn ask<T: DeserializeOwned>(
        &self,
        method: &str,
        params: Value,
    ) -> Result<T, RpcError> {
        self.ask_among(self.order(), method, &params, 0).await
    }

    /// The same without waiting for a rate limit, for a request that is soon out of date.
    pub(super) async fn ask_now<T: DeserializeOwned>(
        &self,
        method: &str,
        params: Value,
    ) -> Result<T, RpcError> {
        self.ask_among(self.order(), method, &params, TRIES).await
    }

    /// Asks one endpoint, by its index.
    pub(super) async fn ask_one<T: DeserializeOwned>(
        &self,
        of: usize,
        method: &str,
        params: &Value,
    ) -> Result<T, RpcError> {
        self.ask_among(vec![of], method, params, 0).await
    }

    fn order(&self) -> Vec<usize> {
        let now = Instant::now();
        let is_last = |of: &usize| {
            let last_until = locked(&self.all[*of].standing).last_until;
            last_until.is_some_and(|until| until > now)
        };
        let mut order: Vec<_> = (0..self.all.len()).collect();
        order.sort_by_cached_key(is_last);
        order
    }

    async fn ask_among<T: DeserializeOwned>(
        &self,
        order: Vec<usize>,
        method: &str,
        params: &Value,
        mut tries: u32,
    ) -> Result<T, RpcError> {
        loop {
            let mut misses = Vec::new();
            for of in &order {
                match self.attempt(*of, method, params).await {
                    Ok(answer) => return Ok(answer),
                    Err(miss) => misses.push(miss),
                }
            }
            let errors = misses.iter().map(|miss| &miss.error);
            let refusals = errors.filter(|error| matches!(error, RpcError::Refused { .. }));
            if let Some(refusal) = refusals.rev().max_by_key(|error| error.rank()) {
                return Err(refusal.clone());
            }
            if !waited(misses.iter(), &mut tries).await {
                let each = order.iter().zip(misses);
                let each = each.map(|(of, miss)| format!("{}: {}", self.name(*of), miss.error));
                return Err(RpcError::Unavailable(each.collect::<Vec<_>>().join("; ")));
            }
        }
    }

    /// Asks all endpoints at once, and returns each one's host and answer in their order. An
    /// endpoint that failed a moment ago is not asked again while another one works.
    pub async fn ask_each<T: DeserializeOwned>(
        &self,
        method: &str,
        params: Value,
    ) -> Vec<(String, Result<T, RpcError>)> {
        let mut tries = 0;
        loop {
            let now = Instant::now();
            let failed = self.all.iter().map(|of| locked(&of.standing).failed(now));
            let mut failed: Vec<_> = failed.collect();
            if failed.iter().all(Option::is_some) {
                failed.fill(None);
            }
            let each = failed.into_iter().enumerate();
            let each = each.map(async |(of, failed)| match failed {
                Some(why) => Err(RpcError::Unavailable(why).into()),
                None => self.attempt(of, method, &params).await,
            });
            let answers: Vec<Result<T, Miss>> = join_all(each).await;
            if answers.iter().all(Result::is_err) {
                let misses: Vec<_> = answers.into_iter().filter_map(Result::err).collect();
                if waited(misses.iter(), &mut tries).await {
                    continue;
                }
                return self.named(misses.into_iter().map(Err));
            }
            return self.named(answers.into_iter());
        }
    }

    fn named<T>(
        &self,
        answers: impl Iterator<Item = Result<T, Miss>>,
    ) -> Vec<(String, Result<T, RpcError>)> {
        let name = |(of, answer): (usize, Result<T, Miss>)| {
            (self.name(of), answer.map_err(|miss| miss.error))
        };
        answers.enumerate().map(name).collect()
    }

    /// How many endpoints there are.
    pub(super) fn count(&self) -> usize {
        self.all.len()
    }

    /// The host of an endpoint, by its index.
    pub(super) fn name(&self, of: usize) -> String {
        self.all[of].endpoint.to_string()
    }

    /// Verifies the chain id of every endpoint again before its next answer is used.
    pub(super) fn doubt(&self) {
        for asked in &self.all {
            locked(&asked.standing).is_known = false;
        }
    }

    /// Asks an endpoint after the others for a while, although it answers.
    pub(super) fn put_last(&self, of: usize) {
        let mut standing = locked(&self.all[of].standing);
        standing.last_until = Some(Instant::now() + LAST);
        standing.failed = None;
    }

    /// How many requests were sent so far, by method.
    pub(super) fn requests(&self) -> BTreeMap<String, u64> {
        locked(&self.requests).clone()
    }

    /// The rate limits that have delayed requests lately, and what to do about each.
    pub(super) fn limits(&self) -> Vec<String> {
        let now = Instant::now();
        let limits = self.all.iter().filter_map(|asked| {
            let standing = locked(&asked.standing);
            Some(format!(
                "{} limits this node's requests: {}. Payments are slower while this lasts. Add \
                 another endpoint, or move to a larger plan",
                asked.endpoint,
                standing.throttle.complaint(now)?
            ))
        });
        let budget = self.budget.as_ref().map(locked);
        let budget = budget.filter(|budget| budget.is_used_up(now));
        let budget = budget.map(|budget| {
            format!(
                "chain.max_requests_per_day ({}) is used up, so requests wait and payments are \
                 slower. Raise it if your provider's plan allows more",
                budget.per_day
            )
        });
        limits.chain(budget).collect()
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

    async fn attempt<T: DeserializeOwned>(
        &self,
        of: usize,
        method: &str,
        params: &Value,
    ) -> Result<T, Miss> {
        let asked = &self.all[of];
        let is_known = locked(&asked.standing).is_known;
        if let Some(expected) = self.chain_id.filter(|_| !is_known) {
            let Quantity::<u64>(found) = self.post(asked, "eth_chainId", &json!([])).await?;
            if found != expected {
                let why = format!("it serves chain {found}, not {expected}: use another endpoint");
                return Err(RpcError::Unavailable(why).into());
            }
            locked(&asked.standing).is_known = true;
        }
        self.post(asked, method, params).await
    }

    async fn post<T: DeserializeOwned>(
        &self,
        asked: &Asked,
        method: &str,
        params: &Value,
    ) -> Result<T, Miss> {
        let _turn = self.turns.acquire().await;
        self.wait_for_turn(asked).await?;
        *locked(&self.requests).entry(method.to_owned()).or_default() += 1;
        let request = json!({"jsonrpc": "2.0", "id": 1, "method": method, "params": params});
        let endpoint = &asked.endpoint;
        let answer = self
            .http
            .post(endpoint, endpoint.uri(), request.to_string())
            .await;
        let reply = match &answer {
            Ok(answer) => Reply::of(endpoint, answer),
            Err(why) => Reply::Failed(why.clone()),
        };
        let now = Instant::now();
        let mut standing = locked(&asked.standing);
        let result = match reply {
            Reply::Limited(said, wish) => {
                let until = standing.throttle.limited(now, &said, wish);
                standing.fail(now, &said);
                return Err(self.limited(&standing, (until, said), true));
            }
            Reply::Failed(why) => {
                standing.is_known = false;
                standing.fail(now, &why);
                return Err(RpcError::Unavailable(why).into());
            }
            Reply::Lags(said) => Err(RpcError::Unavailable(said)),
            Reply::Refused(error) => Err(error),
            Reply::Result(result) => Ok(result),
        };
        standing.throttle.answered();
        if standing.failed.take().is_some() {
            standing.last_until = None;
        }
        drop(standing);
        let none = |_| RpcError::Unavailable(format!("it returned no valid result for {method}"));
        Ok(serde_json::from_str(result?).map_err(none)?)
    }

    /// Waits until the endpoint's rate limit and the budget allow one more request.
    async fn wait_for_turn(&self, asked: &Asked) -> Result<(), Miss> {
        let now = Instant::now();
        let turn = {
            let mut standing = locked(&asked.standing);
            if let Some(pause) = standing.throttle.paused(now) {
                return Err(self.limited(&standing, pause, false));
            }
            standing.throttle.turn(now)
        };
        let budget = self.budget.as_ref().map(|budget| locked(budget).turn(now));
        let turn = budget.map_or(turn, |budget| budget.max(turn));
        if turn > now {
            tokio::time::sleep_until(turn.into()).await;
        }
        Ok(())
    }

    fn limited(&self, standing: &Standing, pause: (Instant, String), was_sent: bool) -> Miss {
        let (until, said) = pause;
        let since = standing.throttle.limited_since();
        let since = since.unwrap_or_else(Instant::now);
        Miss {
            error: RpcError::Unavailable(said),
            again: (until <= since + self.patience).then_some(until),
            was_sent,
        }
    }
}

impl Standing {
    fn fail(&mut self, now: Instant, why: &str) {
        self.last_until = Some(now + LAST);
        self.failed = Some(why.to_owned());
    }

    fn failed(&self, now: Instant) -> Option<String> {
        let is_recent = self.last_until.is_some_and(|until| until > now);
        self.failed.clone().filter(|_| is_recent)
    }
}

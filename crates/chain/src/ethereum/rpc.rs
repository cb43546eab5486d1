//! Asks Ethereum nodes by JSON-RPC: one after the other until one answers, or all at once.
//!
//! | an endpoint | then |
//! |-|-|
//! | is away, slow, or answers what was not asked | the next one is asked, and it comes last for a while |
//! | answers 429, or names a time in `Retry-After` | the next one, and it is left alone until then |
//! | is of another chain | the next one; it is never believed |
//! | refuses the question | the next one: its words may mean anything |

use std::fmt;
use std::net::IpAddr;
use std::path::Path;
use std::str::FromStr;
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use futures_util::future::join_all;
use http::{StatusCode, Uri};
use quorate_protocol::evm::{ChainAddress, Word};
use serde::Deserialize;
use serde::de::DeserializeOwned;
use serde_json::{Value, json};
use tokio::sync::Semaphore;

use super::encoding::{Bytes, Data, Quantity, data};
use super::http::{Answer, Http};
use crate::api::ChainError;

/// How long an endpoint that failed is asked after the others.
const LAST: Duration = Duration::from_secs(30);

/// How long an endpoint is left alone that wants fewer questions and names no time; and the
/// longest.
const PAUSE: Duration = Duration::from_secs(5);
const LONGEST_PAUSE: Duration = Duration::from_secs(300);

/// The most questions that are open at once.
const AT_ONCE: usize = 16;

/// The most characters of an endpoint's words that are repeated, and of what comes with
/// them.
const WORDS: usize = 300;
const DATA: usize = 4096;

/// Where an Ethereum node answers. Shown by its host only: paths hold API keys.
#[derive(Clone, PartialEq, Eq)]
pub struct Endpoint(Uri);

/// Why a text is no endpoint. The text itself is not repeated: it may hold a key.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum BadEndpoint {
    /// No URL, or one without a host.
    #[error("an endpoint is a URL, such as https://ethereum.example/KEY")]
    Form,
    /// Others could read and change what is said.
    #[error("an endpoint on another machine must begin with https://")]
    Plain,
    /// A name or password before the host.
    #[error("an endpoint's URL cannot hold a user name: take one with its key in the path")]
    User,
}

impl FromStr for Endpoint {
    type Err = BadEndpoint;

    fn from_str(text: &str) -> Result<Self, BadEndpoint> {
        let uri: Uri = text.trim().parse().map_err(|_| BadEndpoint::Form)?;
        let authority = uri.authority().ok_or(BadEndpoint::Form)?;
        if authority.as_str().contains('@') {
            return Err(BadEndpoint::User);
        }
        let host = authority.host();
        let bare = host.trim_start_matches('[').trim_end_matches(']');
        let here = host == "localhost" || bare.parse().is_ok_and(|ip: IpAddr| ip.is_loopback());
        match uri.scheme_str() {
            _ if host.is_empty() => Err(BadEndpoint::Form),
            Some("https") => Ok(Self(uri)),
            Some("http") if here => Ok(Self(uri)),
            Some("http") => Err(BadEndpoint::Plain),
            _ => Err(BadEndpoint::Form),
        }
    }
}

impl Endpoint {
    /// The whole URL, with whatever key is in it.
    pub(super) fn uri(&self) -> &Uri {
        &self.0
    }
}

impl fmt::Display for Endpoint {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(
            self.0
                .authority()
                .map_or("", |authority| authority.as_str()),
        )
    }
}

impl fmt::Debug for Endpoint {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, f)
    }
}

/// Why a question had no answer.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum RpcError {
    /// No endpoint could be asked.
    #[error("{0}")]
    Unavailable(String),
    /// An endpoint answered with an error. What its words mean differs from one to the
    /// other: only what the chain shows afterwards counts.
    #[error("refused with code {code}: {message}")]
    Refused {
        /// The code.
        code: i64,
        /// Its words.
        message: String,
        /// What came with them, such as the reason of a call that reverts.
        data: Option<String>,
    },
}

impl RpcError {
    /// Of the errors of several endpoints, the one that says most is told.
    fn tells(&self) -> u8 {
        match self {
            Self::Unavailable(_) => 0,
            Self::Refused { data: None, .. } => 1,
            Self::Refused { data: Some(_), .. } => 2,
        }
    }
}

/// Several endpoints of one chain.
pub struct Endpoints {
    http: Http,
    all: Vec<Asked>,
    chain_id: Option<u64>,
    turns: Semaphore,
}

struct Asked {
    endpoint: Endpoint,
    standing: Mutex<Standing>,
}

#[derive(Default)]
struct Standing {
    /// It was asked for its chain since it last failed.
    is_known: bool,
    /// Asked after the others until then.
    last_until: Option<Instant>,
    /// Not asked until then.
    alone_until: Option<Instant>,
    /// Why it failed last, if that is why it comes last.
    failed: Option<String>,
}

#[derive(Deserialize)]
struct Reply {
    #[serde(default)]
    result: Value,
    error: Option<Failure>,
}

#[derive(Deserialize)]
struct Failure {
    code: i64,
    #[serde(default)]
    message: String,
    data: Option<Value>,
}

impl Endpoints {
    /// With the CA certificates in a file, or the system's.
    ///
    /// # Errors
    /// [`ChainError::Settings`] when there is no endpoint, or no CA in the file.
    pub fn new(all: Vec<Endpoint>, ca_path: Option<&Path>) -> Result<Self, ChainError> {
        if all.is_empty() {
            let why = "no endpoint is named: see chain.endpoints_path";
            return Err(ChainError::Settings(why.into()));
        }
        let asked = |endpoint| Asked {
            endpoint,
            standing: Mutex::default(),
        };
        Ok(Self {
            http: Http::new(ca_path)?,
            all: all.into_iter().map(asked).collect(),
            chain_id: None,
            turns: Semaphore::new(AT_ONCE),
        })
    }

    /// Believes those only that are of this chain.
    #[must_use]
    pub fn of_chain(self, chain_id: u64) -> Self {
        Self {
            chain_id: Some(chain_id),
            ..self
        }
    }

    /// Asks one endpoint after the other until one answers.
    ///
    /// # Errors
    /// [`RpcError`]: of several, the one that says most.
    pub async fn ask<T: DeserializeOwned>(
        &self,
        method: &str,
        params: Value,
    ) -> Result<T, RpcError> {
        let now = Instant::now();
        let mut order: Vec<_> = (0..self.all.len()).collect();
        order.sort_by_key(|of| self.all[*of].standing().last_until.is_some_and(|t| t > now));
        let mut away = Vec::new();
        let mut refused: Option<RpcError> = None;
        for of in order {
            match self.ask_one(of, method, &params).await {
                Ok(answer) => return Ok(answer),
                Err(RpcError::Unavailable(why)) => away.push(format!("{}: {why}", self.name(of))),
                Err(error) if refused.as_ref().is_none_or(|r| r.tells() < error.tells()) => {
                    refused = Some(error);
                }
                Err(_) => {}
            }
        }
        Err(refused.unwrap_or_else(|| RpcError::Unavailable(away.join("; "))))
    }

    /// Asks all endpoints at once; gives each one's host and answer, in their order. One
    /// that failed a moment ago keeps nobody waiting: its failure is given again.
    pub async fn ask_each<T: DeserializeOwned>(
        &self,
        method: &str,
        params: Value,
    ) -> Vec<(String, Result<T, RpcError>)> {
        let now = Instant::now();
        let mut failed: Vec<_> = self
            .all
            .iter()
            .map(|of| of.standing().failed(now))
            .collect();
        if failed.iter().all(Option::is_some) {
            failed.fill(None);
        }
        let each = failed
            .into_iter()
            .enumerate()
            .map(async |(of, failed)| match failed {
                Some(why) => Err(RpcError::Unavailable(why)),
                None => self.ask_one(of, method, &params).await,
            });
        let answers = join_all(each).await;
        let names = (0..self.all.len()).map(|of| self.name(of));
        names.zip(answers).collect()
    }

    /// The host of one of them, by its place.
    pub(super) fn name(&self, of: usize) -> String {
        self.all[of].endpoint.to_string()
    }

    /// Asks one of them, by its place.
    pub(super) async fn ask_one<T: DeserializeOwned>(
        &self,
        of: usize,
        method: &str,
        params: &Value,
    ) -> Result<T, RpcError> {
        let asked = &self.all[of];
        let is_known = asked.standing().is_known;
        if let Some(expected) = self.chain_id.filter(|_| !is_known) {
            let Quantity::<u64>(found) = self.post(asked, "eth_chainId", &json!([])).await?;
            if found != expected {
                let why = format!("it is of chain {found}, not {expected}: name another endpoint");
                return Err(RpcError::Unavailable(why));
            }
            asked.standing().is_known = true;
        }
        self.post(asked, method, params).await
    }

    /// Asks all for their chain again before they are believed.
    pub(super) fn doubt(&self) {
        for asked in &self.all {
            asked.standing().is_known = false;
        }
    }

    /// Asks one of them after the others for a while, though it answers.
    pub(super) fn put_last(&self, of: usize) {
        let mut standing = self.all[of].standing();
        standing.last_until = Some(Instant::now() + LAST);
        standing.failed = None;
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

    /// The code at an address, at a block; empty where there is none.
    ///
    /// # Errors
    /// [`RpcError`].
    pub async fn code(&self, address: &ChainAddress, at: &Value) -> Result<Vec<u8>, RpcError> {
        let Data(code) = self
            .ask("eth_getCode", json!([address.to_lower(), at]))
            .await?;
        Ok(code)
    }

    async fn post<T: DeserializeOwned>(
        &self,
        asked: &Asked,
        method: &str,
        params: &Value,
    ) -> Result<T, RpcError> {
        let _turn = self.turns.acquire().await;
        let alone = asked.standing().alone_until;
        let alone = alone.and_then(|until| until.checked_duration_since(Instant::now()));
        if let Some(left) = alone {
            let seconds = left.as_secs() + 1;
            let why = format!("it wants no questions for another {seconds} s");
            return Err(RpcError::Unavailable(why));
        }
        let question = json!({"jsonrpc": "2.0", "id": 1, "method": method, "params": params});
        let answer = self
            .http
            .post(&asked.endpoint.0, question.to_string())
            .await;
        let read = answer.map_err(RpcError::Unavailable).and_then(|answer| {
            asked.heed(&answer);
            asked.endpoint.read(&answer)
        });
        let mut standing = asked.standing();
        if let Err(RpcError::Unavailable(why)) = &read {
            standing.is_known = false;
            standing.last_until = Some(Instant::now() + LAST);
            standing.failed = Some(why.clone());
        } else if standing.failed.take().is_some() {
            standing.last_until = None;
        }
        drop(standing);
        let none = |_| RpcError::Unavailable(format!("it has no answer to {method}"));
        serde_json::from_value(read?).map_err(none)
    }
}

impl Standing {
    fn failed(&self, now: Instant) -> Option<String> {
        self.failed
            .clone()
            .filter(|_| self.last_until.is_some_and(|until| until > now))
    }
}

impl Asked {
    fn standing(&self) -> MutexGuard<'_, Standing> {
        self.standing.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Leaves it alone for as long as it asks for.
    fn heed(&self, answer: &Answer) {
        let too_many = answer.status == StatusCode::TOO_MANY_REQUESTS;
        let pause = match answer.retry_after {
            None if too_many => PAUSE,
            Some(pause) if !answer.status.is_success() => pause.min(LONGEST_PAUSE),
            _ => return,
        };
        self.standing().alone_until = Some(Instant::now() + pause);
    }
}

impl Endpoint {
    fn read(&self, answer: &Answer) -> Result<Value, RpcError> {
        let status = answer.status;
        // Some send what they refuse with another status than 200.
        let reply: Option<Reply> = serde_json::from_slice(&answer.body).ok();
        let why = match reply {
            _ if status == StatusCode::TOO_MANY_REQUESTS => "it wants fewer questions (429)".into(),
            Some(Reply {
                error: Some(failure),
                ..
            }) => {
                let data = failure.data.map(|data| match data {
                    Value::String(text) => text,
                    other => other.to_string(),
                });
                return Err(RpcError::Refused {
                    code: failure.code,
                    message: self.hide(&failure.message, WORDS),
                    data: data.map(|data| self.hide(&data, DATA)),
                });
            }
            Some(Reply { result, .. }) if status.is_success() => return Ok(result),
            _ if status.is_success() => "its answer is no JSON-RPC: check its URL".into(),
            _ => format!("it answered {status}: check its URL and key"),
        };
        Err(RpcError::Unavailable(why))
    }

    /// An endpoint's words without what in its URL may be a key.
    fn hide(&self, words: &str, most: usize) -> String {
        let parts = self.0.path_and_query().map_or("", |path| path.as_str());
        let parts = parts
            .split(['/', '?', '&', '='])
            .filter(|part| part.len() > 5);
        let hidden = parts.fold(words.to_owned(), |words, part| words.replace(part, "…"));
        hidden.chars().take(most).collect()
    }
}

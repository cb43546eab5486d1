//! Sorts an endpoint's answer into a fact, "gone", "not now" or "not understood".
//!
//! Providers report a rate limit or a node that lags as an ordinary JSON-RPC error. Neither says
//! anything about the request, so neither may be taken for a verdict on a payment.

use std::time::Duration;

use quorate_http::Answer;
use serde::{Deserialize, Deserializer};
use serde_json::Value;
use serde_json::value::RawValue;

use super::Dialect;
use crate::api::{ChainError, Trouble, TroubleKind};

/// The most characters of an endpoint's message that are repeated, and of the data with it.
pub(super) const WORDS: usize = 300;
const DATA: usize = 4096;

/// How long an endpoint is left alone when the plan's quota is used up.
const QUOTA_PAUSE: Duration = Duration::from_secs(120);

/// Error codes for a rate limit: Alchemy's, EIP-1474's (Infura), QuickNode's, Base's and Helius's.
const LIMIT_CODES: [i64; 5] = [429, LIMIT_EXCEEDED, -32007, -32016, -32429];

/// EIP-1474 does not say which limit this code means.
const LIMIT_EXCEEDED: i64 = -32005;

/// Words for a rate limit, whatever the code is.
const LIMIT_WORDS: &[&str] = &[
    "rate limit",
    "rate exceeded",
    "too many requests",
    "request limit",
    "capacity limit",
    "quota",
];

/// Words for a request that is too large. Infura gives it the code of a rate limit.
const SIZE_WORDS: &[&str] = &["range", " results", "response size"];

/// Words for a failure that passes.
const PASSING_WORDS: &[&str] = &[
    "try again",
    "temporar",
    "timeout",
    "timed out",
    "overloaded",
];

/// Why a request has no result.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum RpcError {
    /// "Not now": no usable answer came. This says nothing about the request or the chain.
    #[error("{0}")]
    Unavailable(String),
    /// An endpoint has answered with an error that waiting is not known to change.
    #[error("{what}: {message}")]
    Refused {
        /// What follows from it.
        meaning: Meaning,
        /// Which endpoint refuses what.
        what: String,
        /// The error's code.
        code: i64,
        /// The endpoint's own words.
        message: String,
        /// The data of the error, such as the reason of a revert.
        data: Option<String>,
    },
    /// The endpoint serves another network.
    #[error("endpoint {endpoint} serves chain {found}, not {expected}: use another endpoint")]
    OtherNetwork {
        /// Its host.
        endpoint: String,
        /// Its network.
        found: String,
        /// The network of the rules.
        expected: String,
    },
}

/// What a refusal means. Of several endpoints' refusals, the greatest one is reported.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Meaning {
    /// The endpoint no longer keeps this part of the past.
    Gone,
    /// Nothing follows from it, so a message quotes it and guesses no cause.
    NotUnderstood,
    /// It is a fact about the request, such as a call that was executed and failed.
    Verdict,
}

/// What a chain's client recognises in an error.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Class {
    /// The endpoint refuses the request.
    Refusal(Meaning),
    /// It may answer in a moment, for example when it has the block.
    NotNow,
}

impl RpcError {
    /// What it means, if it is a refusal.
    pub fn meaning(&self) -> Option<Meaning> {
        match self {
            Self::Refused { meaning, .. } => Some(*meaning),
            _ => None,
        }
    }

    /// Whether it is a fact about the request. Every other error is about the endpoint.
    pub fn is_verdict(&self) -> bool {
        self.meaning() == Some(Meaning::Verdict)
    }

    /// Whether the endpoint no longer keeps what was asked for.
    pub fn is_gone(&self) -> bool {
        self.meaning() == Some(Meaning::Gone)
    }

    /// Whether it is a refusal with any of these lower-case phrases.
    pub fn mentions(&self, words: &[&str]) -> bool {
        matches!(self, Self::Refused { message, .. } if mentions(message, words))
    }

    pub(super) fn joined(all: &[Self]) -> String {
        Vec::from_iter(all.iter().map(Self::to_string)).join("; ")
    }

    /// The refusal that says most, or else all errors together.
    pub fn combined(all: Vec<Self>) -> Self {
        let rank = |it: &&Self| {
            (
                it.meaning(),
                matches!(it, Self::Refused { data: Some(_), .. }),
            )
        };
        let network = |it: &Self| match it {
            Self::OtherNetwork { found, .. } => Some(found.clone()),
            _ => None,
        };
        let is_other_network = all
            .iter()
            .all(|it| network(it).is_some() && network(it) == network(&all[0]));
        match all.iter().rev().max_by_key(rank) {
            Some(it) if it.meaning().is_some() || is_other_network => it.clone(),
            _ => Self::Unavailable(Self::joined(&all)),
        }
    }

    /// Describes an error that stops the caller's work, with the remedy.
    pub fn advised(&self) -> String {
        match self.meaning() {
            Some(Meaning::Gone) => format!("{self}. Add an endpoint with the full history"),
            Some(Meaning::NotUnderstood) => format!(
                "{self}. Quorate does not understand this answer. If it lasts, ask the provider, or \
                 add another endpoint"
            ),
            _ => self.to_string(),
        }
    }
}

impl From<RpcError> for ChainError {
    fn from(error: RpcError) -> Self {
        match error {
            RpcError::OtherNetwork {
                found, expected, ..
            } => Self::OtherChain { found, expected },
            other => Self::Unavailable(other.advised()),
        }
    }
}

impl From<RpcError> for String {
    fn from(error: RpcError) -> Self {
        error.advised()
    }
}

impl From<RpcError> for Trouble {
    fn from(error: RpcError) -> Self {
        let kind = error
            .meaning()
            .map_or(TroubleKind::Away, |_| TroubleKind::Refused);
        Self::new(kind, error.advised())
    }
}

/// Whether a message has any of these lower-case phrases.
pub fn mentions(message: &str, words: &[&str]) -> bool {
    let message = message.to_lowercase();
    words.iter().any(|word| message.contains(word))
}

/// Why one answer has no result.
pub(super) enum Miss {
    Refused(RpcError),
    /// The endpoint wants fewer requests, and perhaps none for the given time.
    Limited(String, Option<Duration>),
    /// It works, but cannot answer this request yet.
    NotNow(String),
    /// It has failed with a server error, which may concern only this request.
    Faltered(String),
    /// It does not work.
    Failed(String),
}

#[derive(Deserialize)]
struct Body<'a> {
    #[serde(borrow, default, deserialize_with = "present")]
    result: Option<&'a RawValue>,
    #[serde(default)]
    error: Value,
}

/// A result of `null` is a fact, such as a spent coin, whereas a missing result is not.
fn present<'de, D: Deserializer<'de>>(from: D) -> Result<Option<&'de RawValue>, D::Error> {
    Deserialize::deserialize(from).map(Some)
}

/// The result as JSON text, because a tree of values would take many times the memory. `hide` removes
/// secrets from a text and shortens it, and `what` begins the description of a refusal.
pub(super) fn result_in<'a>(
    answer: &'a Answer,
    dialect: &Dialect,
    method: &str,
    what: &str,
    hide: impl Fn(&str, usize) -> String,
) -> Result<&'a str, Miss> {
    let (status, wish) = (answer.status, answer.retry_after);
    // Many servers send a JSON-RPC error with a status other than 200.
    let error = match serde_json::from_slice(&answer.body) {
        Ok(Body {
            result: Some(result),
            error: Value::Null,
        }) if status.is_success() => {
            return Ok(result.get());
        }
        body => body.map_or(Value::Null, |it| it.error),
    };
    let (code, data) = (error["code"].as_i64().unwrap_or(0), &error["data"]);
    let message = match (error["message"].as_str().or(error.as_str()), data.as_str()) {
        // JSON-RPC's own messages say nothing, so servers put the cause into the data.
        (Some("Internal error"), Some(cause)) => cause,
        (message, _) => message.unwrap_or_default(),
    };
    let quoted = hide(message, WORDS);
    let said = match (error.is_null(), status.is_success()) {
        (true, true) => "its answer is not JSON-RPC".to_owned(),
        (true, false) => match std::str::from_utf8(&answer.body).map(str::trim) {
            // A page of HTML would only hide the status.
            Ok(text) if (1..WORDS).contains(&text.len()) && !text.starts_with('<') => {
                format!("it answered HTTP {status}, \"{}\"", hide(text, WORDS))
            }
            _ => format!("it answered HTTP {status}"),
        },
        (false, true) => format!("it answered \"{quoted}\" (code {code})"),
        (false, false) => format!("it answered HTTP {status}, \"{quoted}\" (code {code})"),
    };
    let advised = |usual: &str| {
        let own = dialect.advice.iter().find(|it| status == it.0);
        format!("{said}. {}", own.map_or(usual, |it| it.1))
    };
    let refused = |meaning| {
        let text = data
            .as_str()
            .map_or_else(|| data.to_string(), str::to_owned);
        Miss::Refused(RpcError::Refused {
            meaning,
            what: if error.is_null() {
                what.into()
            } else {
                format!("{what} with code {code}")
            },
            code,
            message: if error.is_null() {
                said.clone()
            } else {
                quoted.clone()
            },
            data: (!data.is_null()).then(|| hide(&text, DATA)),
        })
    };
    let is_large = status == 413 || mentions(message, SIZE_WORDS);
    let is_passing =
        mentions(message, PASSING_WORDS) || message.eq_ignore_ascii_case("internal error");
    Err(match (status.as_u16(), (dialect.classify)(code, message)) {
        (402, _) => Miss::Limited(said, wish.or(Some(QUOTA_PAUSE))),
        (429, _) => Miss::Limited(said, wish),
        (300.., _) if wish.is_some() => Miss::Limited(said, wish),
        // A contract chooses the reason of its failure, so that reason may look like anything.
        (..=500, Some(Class::Refusal(Meaning::Verdict))) if status != 401 => {
            refused(Meaning::Verdict)
        }
        _ if mentions(message, LIMIT_WORDS) && !is_large => Miss::Limited(said, None),
        (code, _) if code > 501 || code >= 500 && error.is_null() => {
            Miss::Faltered(advised("If that lasts, add another endpoint"))
        }
        // A plan or a proxy can forbid single methods and large requests.
        (403 | 405 | 413, _) if error.is_null() => refused(Meaning::NotUnderstood),
        _ if error.is_null() || status == 401 => Miss::Failed(advised("Check its URL and its key")),
        (_, Some(Class::NotNow)) => Miss::NotNow(said),
        _ if is_passing && !is_large => Miss::NotNow(said),
        (_, Some(Class::Refusal(meaning))) => refused(meaning),
        _ if code == LIMIT_EXCEEDED && dialect.refused_like_limits.contains(&method) => {
            refused(Meaning::NotUnderstood)
        }
        _ if LIMIT_CODES.contains(&code) && !is_large => Miss::Limited(said, None),
        _ => refused(Meaning::NotUnderstood),
    })
}

//! Sorts an endpoint's answer into a result, a refusal, a rate limit or a failure.
//!
//! Providers report a rate limit or a node that lags as an ordinary JSON-RPC error. Neither
//! says anything about the request, so neither may be taken for a verdict on a payment.

use std::time::Duration;

use http::StatusCode;
use quorate_http::{Answer, Endpoint};
use serde::Deserialize;
use serde_json::Value;
use serde_json::value::RawValue;

use super::RpcError;

/// The most characters of an endpoint's message that are repeated, and of the data with it.
const WORDS: usize = 300;
const DATA: usize = 4096;

/// How long an endpoint is left alone when the plan's quota is used up.
const QUOTA_PAUSE: Duration = Duration::from_secs(120);

/// Error codes for a rate limit: Alchemy's, EIP-1474's (Infura), QuickNode's and Base's.
const LIMIT_CODES: [i64; 4] = [429, -32005, -32007, -32016];

/// Words for a rate limit, whatever the code is.
const LIMIT_WORDS: [&str; 5] = [
    "rate limit",
    "too many requests",
    "request limit",
    "capacity limit",
    "quota",
];

/// Words for a log query that is too large. Infura gives it the code of a rate limit.
const RANGE_WORDS: [&str; 3] = ["range", "results", "response size"];

/// Words of a node that does not have a block yet, as happens behind a load balancer.
const LAG_WORDS: [&str; 5] = [
    "header not found",
    "header for hash not found",
    "block not found",
    "unknown block",
    "beyond current head",
];

/// Words for a call that was executed and failed, in geth, Reth, Nethermind, Besu and anvil.
const VERDICT_WORDS: [&str; 10] = [
    "revert",
    "out of gas",
    "outofgas",
    "gas required exceeds",
    "insufficient funds",
    "insufficient balance",
    "invalid opcode",
    "invalid jump",
    "vm execution error",
    "evm error",
];

/// What an endpoint answered.
pub(super) enum Reply<'a> {
    /// The result as JSON text, because a tree of values would take many times the memory.
    Result(&'a str),
    /// It understood the request and refuses it.
    Refused(RpcError),
    /// It wants fewer requests, and perhaps none for the given time.
    Limited(String, Option<Duration>),
    /// It does not have the block yet.
    Lags(String),
    /// It does not work.
    Failed(String),
}

#[derive(Deserialize)]
struct Body<'a> {
    #[serde(borrow)]
    result: Option<&'a RawValue>,
    error: Option<Failure>,
}

#[derive(Deserialize)]
struct Failure {
    code: i64,
    #[serde(default)]
    message: String,
    data: Option<Value>,
}

pub(crate) fn mentions(message: &str, words: &[&str]) -> bool {
    let message = message.to_lowercase();
    words.iter().any(|word| message.contains(word))
}

/// Whether an error says that a call was executed and failed.
pub(super) fn is_verdict(code: i64, message: &str) -> bool {
    code == 3 || mentions(message, &VERDICT_WORDS)
}

impl<'a> Reply<'a> {
    pub(super) fn of(endpoint: &Endpoint, answer: &'a Answer) -> Self {
        let status = answer.status;
        // Some providers send a JSON-RPC error with a status other than 200.
        let (result, failure) = match serde_json::from_slice(&answer.body) {
            Ok(Body { result, error }) => (Some(result.map_or("null", RawValue::get)), error),
            Err(_) => (None, None),
        };
        let quoted = failure.as_ref().map(|failure| {
            let message = endpoint.hide(&failure.message, WORDS);
            format!("\"{message}\" (code {})", failure.code)
        });
        let said = match (quoted, status.is_success()) {
            (Some(quoted), true) => format!("it answered {quoted}"),
            (Some(quoted), false) => format!("it answered HTTP {status}, {quoted}"),
            (None, _) => format!("it answered HTTP {status}"),
        };
        if status == StatusCode::PAYMENT_REQUIRED {
            return Self::Limited(said, answer.retry_after.or(Some(QUOTA_PAUSE)));
        }
        let names_a_pause = answer.retry_after.is_some() && !status.is_success();
        if status == StatusCode::TOO_MANY_REQUESTS || names_a_pause {
            return Self::Limited(said, answer.retry_after);
        }
        match (failure, result) {
            (Some(failure), _) => Self::of_failure(endpoint, failure, said),
            (None, Some(result)) if status.is_success() => Self::Result(result),
            _ if status.is_success() => {
                Self::Failed("its answer is not JSON-RPC. Check its URL".into())
            }
            _ => Self::Failed(format!("{said}. Check its URL and its key")),
        }
    }

    fn of_failure(endpoint: &Endpoint, failure: Failure, said: String) -> Self {
        let Failure {
            code,
            message,
            data,
        } = failure;
        // A contract chooses the reason of its revert, so that reason may look like anything.
        if !is_verdict(code, &message) {
            let is_limit = LIMIT_CODES.contains(&code) || mentions(&message, &LIMIT_WORDS);
            if is_limit && !mentions(&message, &RANGE_WORDS) {
                return Self::Limited(said, None);
            }
            if mentions(&message, &LAG_WORDS) {
                return Self::Lags(said);
            }
        }
        let data = data.map(|data| match data {
            Value::String(text) => text,
            other => other.to_string(),
        });
        Self::Refused(RpcError::Refused {
            code,
            message: endpoint.hide(&message, WORDS),
            data: data.map(|data| endpoint.hide(&data, DATA)),
        })
    }
}

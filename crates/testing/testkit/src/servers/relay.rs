//! A proxy before any chain's JSON-RPC endpoint. It can lag, and can keep transactions to itself.

use std::collections::BTreeMap;
use std::sync::Arc;

use axum::Router;
use axum::http::{HeaderMap, StatusCode};
use base64::prelude::{BASE64_STANDARD, Engine as _};
use parking_lot::Mutex;
use serde_json::{Value, json};
use tokio::sync::oneshot;

use super::router::serve;
use crate::http;

#[derive(Default)]
struct State {
    lags: bool,
    swallows: bool,
    /// Requests that contain this text in any letter case get an error.
    fails: Option<String>,
    /// The last answer to each question.
    answers: BTreeMap<String, Value>,
    sent: Vec<Vec<u8>>,
    calls: usize,
}

/// The proxy. Dropping it stops it.
pub struct Relay {
    state: Arc<Mutex<State>>,
    /// Its port of 127.0.0.1.
    pub port: u16,
    _stop: oneshot::Sender<()>,
}

fn respond(
    state: &Mutex<State>,
    node: u16,
    headers: &HeaderMap,
    body: &str,
) -> (StatusCode, String) {
    let request: Value = serde_json::from_str(body).unwrap_or_default();
    let (question, id) = (
        format!("{} {}", request["method"], request["params"]),
        &request["id"],
    );
    let (sent, accepted) = match request["method"].as_str() {
        Some("broadcast_tx_sync") => (request["params"]["tx"].as_str(), json!({"code": 0})),
        Some("sendTransaction") => (request["params"][0].as_str(), json!("")),
        _ => (None, Value::Null),
    };
    {
        let mut state = state.lock();
        state.calls += 1;
        if state
            .fails
            .as_ref()
            .is_some_and(|text| body.to_lowercase().contains(text))
        {
            let error = json!({"code": -31000, "message": "the index is damaged"});
            return (
                StatusCode::OK,
                json!({"jsonrpc": "2.0", "id": id, "error": error}).to_string(),
            );
        }
        // On Cosmos, `chain check` sends a single byte.
        let raw = sent.and_then(|it| BASE64_STANDARD.decode(it).ok());
        state.sent.extend(raw.filter(|it| it.len() > 1));
        let swallowed = (state.swallows && sent.is_some()).then_some(&accepted);
        if let Some(result) = swallowed.or(state.answers.get(&question).filter(|_| state.lags)) {
            return (
                StatusCode::OK,
                json!({"jsonrpc": "2.0", "id": id, "result": result}).to_string(),
            );
        }
    }
    let password = headers.get("authorization").and_then(|it| it.to_str().ok());
    let header = password.map_or_else(String::new, |it| format!("Authorization: {it}\r\n"));
    let (status, text) = http::post(node, "/", &header, body).unwrap_or((503, String::new()));
    let answer: Value = serde_json::from_str(&text).unwrap_or_default();
    if let Some(result) = answer.get("result").filter(|_| answer["error"].is_null()) {
        state.lock().answers.insert(question, result.clone());
    }
    (
        StatusCode::from_u16(status).unwrap_or(StatusCode::BAD_GATEWAY),
        text,
    )
}

impl Relay {
    /// Starts a proxy before this port of 127.0.0.1.
    pub fn before(node: u16) -> Self {
        let state = Arc::new(Mutex::new(State::default()));
        let shared = state.clone();
        let (port, _stop) = serve(Router::new().fallback(
            move |headers: HeaderMap, body: String| {
                let state = shared.clone();
                async move {
                    let answer =
                        tokio::task::spawn_blocking(move || respond(&state, node, &headers, &body));
                    answer.await.unwrap_or_default()
                }
            },
        ));
        Self { state, port, _stop }
    }

    /// Its URL.
    pub fn url(&self) -> String {
        format!("http://127.0.0.1:{}", self.port)
    }

    /// Repeats its earlier answers. New questions still get current ones, as from a provider whose
    /// servers are at different heights.
    pub fn set_lagging(&self, lags: bool) {
        self.state.lock().lags = lags;
    }

    /// Accepts the transactions of Cosmos and Solana without passing them on.
    pub fn set_swallowing(&self, swallows: bool) {
        self.state.lock().swallows = swallows;
    }

    /// Answers the requests that contain a text with an error that no client understands.
    pub fn set_failing(&self, text: Option<&str>) {
        self.state.lock().fails = text.map(str::to_lowercase);
    }

    /// Those transactions since the last call, whether or not they were passed on.
    pub fn take_sent(&self) -> Vec<Vec<u8>> {
        std::mem::take(&mut self.state.lock().sent)
    }

    /// How many requests it has had.
    pub fn calls(&self) -> usize {
        self.state.lock().calls
    }
}

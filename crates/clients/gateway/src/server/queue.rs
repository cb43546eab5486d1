//! Bounds the memory of each caller's large requests and unread answers.
//!
//! A caller's use of one path is a *lane*, so a flood of lists never delays a stop, or a colleague. The
//! node has its own queue, which limits how many answers are computed at once.

use std::sync::Arc;
use std::time::Instant;

use axum::Extension;
use axum::body::{Body, HttpBody as _, to_bytes};
use axum::extract::{Request, State};
use axum::http::{StatusCode, header};
use axum::middleware::Next;
use axum::response::{IntoResponse as _, Response};
use futures_util::StreamExt as _;
use quorate_net::{Share, Shares};
use quorate_protocol::wire::RequestAct;
use serde::Deserialize;
use tokio::time::timeout;

use super::{MAX_BODY_LEN, SLOWEST_BULK, read_body};
use crate::error::Problem;
use crate::node::{Arrived, Caller, DEADLINE};

const LANE_BYTES: u32 = 64 << 20;

/// How many requests one caller and all callers may have. Each holds a connection, and stops need
/// connections too.
const MOST_OF_CALLER: u32 = 640;
const MOST_OF_ALL: u32 = 768;

/// Stops do not count there, so a lane limits how many large ones may wait.
const MOST_LARGE_STOPS: u32 = 256;

/// The reads that come before a stop have so many further places for each caller.
const MOST_BEFORE_STOPS: u32 = 16;

/// Their routes, as [`route_of`] writes them. A decline needs the digest of its payment.
const BEFORE_STOPS: [&str; 6] = [
    "/v1/payments/",
    "/v1/policy",
    "/v1/rules",
    "/payment",
    "/act",
    "/review",
];

/// The path that both stops and approves.
const ANSWERS: &str = "/v1/requests/answers";

/// A body of up to so many bytes has a few rows, and never waits.
const FEW_ROWS_LEN: usize = 4 << 10;

/// The last parts of the paths that take stops.
const STOPS: [&str; 9] = [
    "pause",
    "answers",
    "cancellations",
    "give-up",
    "give-up-for-good",
    "related",
    "act",
    "confirm",
    "stop-payee",
];

/// A stop of 1,000 requests is smaller than this, and does not wait behind the larger bodies of its path.
const LARGE_BODY_LEN: usize = 512 << 10;

/// What a page of 1,000 payments takes as JSON.
const ANSWER_BYTES: usize = 4 << 20;

/// How much larger a body is once it is parsed.
const BYTES_PER_SENT_BYTE: usize = 16;

#[derive(Clone, PartialEq, Eq, Hash)]
struct Lane {
    caller: String,
    /// The path, without any id in it.
    route: String,
    is_large: bool,
    is_stop: bool,
}

pub(super) struct Queue {
    large_stops: Shares<Lane>,
    places_of_callers: Shares<String>,
    places_of_all: Shares<()>,
    before_stops: Shares<String>,
    memory: Shares<Lane>,
}

impl Default for Queue {
    fn default() -> Self {
        Self {
            large_stops: Shares::new(MOST_LARGE_STOPS),
            places_of_callers: Shares::new(MOST_OF_CALLER),
            places_of_all: Shares::new(MOST_OF_ALL),
            before_stops: Shares::new(MOST_BEFORE_STOPS),
            memory: Shares::new(LANE_BYTES),
        }
    }
}

impl Queue {
    /// What a request holds for its connection. A stop needs nothing.
    fn place(&self, caller: &str, request: &Request) -> Option<Vec<Share>> {
        if is_stop(request) {
            return Some(Vec::new());
        }
        if let Some(of_caller) = self.places_of_callers.try_take(caller.to_owned(), 1)
            && let Some(of_all) = self.places_of_all.try_take((), 1)
        {
            return Some(vec![of_caller, of_all]);
        }
        if !BEFORE_STOPS.contains(&route_of(request).as_str()) {
            return None;
        }
        Some(vec![self.before_stops.try_take(caller.to_owned(), 1)?])
    }
}

/// Marks a request to [`ANSWERS`] that is known to approve.
#[derive(Clone)]
struct Approves;

fn is_stop(request: &Request) -> bool {
    let last = request.uri().path().rsplit('/').next().unwrap_or_default();
    !request.method().is_safe()
        && STOPS.contains(&last)
        && request.extensions().get::<Approves>().is_none()
}

/// The only field of an answer that the queue needs. Protobuf's JSON has it as a name or a number.
#[derive(Deserialize)]
struct Answer {
    act: serde_json::Value,
}

/// Marks a small answer that approves. A large one waits in its lane, whatever it says.
async fn mark_approval(request: Request) -> Result<Request, Problem> {
    let len = request.body().size_hint().exact();
    if request.uri().path() != ANSWERS || len.is_none_or(|len| len > MAX_BODY_LEN as u64) {
        return Ok(request);
    }
    let (mut parts, body) = request.into_parts();
    let body = read_body(body, MAX_BODY_LEN, SLOWEST_BULK).await?;
    let approve = RequestAct::Approve;
    if let Ok(Answer { act }) = serde_json::from_slice(&body)
        && (act == approve.as_str_name() || act == i32::from(approve))
    {
        parts.extensions.insert(Approves);
    }
    Ok(Request::from_parts(parts, Body::from(body)))
}

/// The memory that a request may need. A small form, vote or stop needs none, and never waits.
fn needed(request: &Request) -> Option<usize> {
    let small_len = match is_stop(request) {
        true => MAX_BODY_LEN,
        false => FEW_ROWS_LEN,
    };
    match request.body().size_hint().exact() {
        _ if request.method().is_safe() => Some(ANSWER_BYTES),
        Some(len) if len as usize <= small_len => None,
        Some(len) => Some((len as usize).saturating_mul(BYTES_PER_SENT_BYTE)),
        None => Some(LARGE_BODY_LEN * BYTES_PER_SENT_BYTE),
    }
}

/// Only the routes that read have ids, which are their third part.
fn route_of(request: &Request) -> String {
    let mut parts = Vec::from_iter(request.uri().path().split('/'));
    if request.method().is_safe()
        && let Some(id) = parts.get_mut(3)
    {
        *id = "";
    }
    parts.join("/")
}

fn refusal() -> Response {
    let why = "nothing was done, because too many requests are under way. \
               Make fewer requests at once, and read their answers";
    let problem = Problem::new(StatusCode::TOO_MANY_REQUESTS, "TOO_MANY_CALLS", why);
    // A refused caller must not keep the connection that a stop needs.
    ([(header::CONNECTION, "close")], problem).into_response()
}

/// Lets a request wait for room in its lane before its body is read, and counts its answer until it is sent.
pub(super) async fn wait(
    State(queue): State<Arc<Queue>>,
    Extension(caller): Extension<Arc<Caller>>,
    mut request: Request,
    next: Next,
) -> Response {
    request.extensions_mut().insert(Arrived(Instant::now()));
    let request = match mark_approval(request).await {
        Ok(request) => request,
        Err(problem) => return problem.into_response(),
    };
    let Some(place) = queue.place(&caller.name, &request) else {
        return refusal();
    };
    let Some(needed) = needed(&request) else {
        return next.run(request).await;
    };
    let lane = Lane {
        caller: caller.name.clone(),
        route: route_of(&request),
        is_large: needed > LARGE_BODY_LEN * BYTES_PER_SENT_BYTE,
        is_stop: is_stop(&request),
    };
    let mut large_stop = None;
    if lane.is_stop {
        large_stop = queue.large_stops.try_take(lane.clone(), 1);
        if large_stop.is_none() {
            return refusal();
        }
    }
    let Ok(memory) = timeout(DEADLINE, queue.memory.take(lane, needed)).await else {
        return refusal();
    };
    let response = next.run(request).await;
    drop(large_stop);
    // A stream is written only as fast as it is read, but it keeps its connection.
    if response.body().size_hint().exact().is_none() {
        return response.map(|body| {
            Body::from_stream(body.into_data_stream().inspect(move |_| {
                let _held = &place;
            }))
        });
    }
    let (parts, body) = response.into_parts();
    match to_bytes(body, usize::MAX).await {
        Ok(bytes) => Response::from_parts(parts, Body::from(memory.until_sent(bytes))),
        Err(error) => Problem::internal(error).into_response(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn post(path: &str) -> Request {
        Request::post(path).body(Body::empty()).unwrap()
    }

    #[tokio::test]
    async fn an_approval_does_not_count_as_a_stop() {
        for (act, stops) in [
            (r#""REQUEST_ACT_APPROVE""#.to_owned(), false),
            (i32::from(RequestAct::Approve).to_string(), false),
            (r#""REQUEST_ACT_DECLINE""#.to_owned(), true),
            (r#""REQUEST_ACT_WITHDRAW""#.to_owned(), true),
        ] {
            let body = Body::from(format!(r#"{{"requests": [], "act": {act}}}"#));
            let request = Request::post(ANSWERS).body(body).unwrap();
            assert_eq!(is_stop(&mark_approval(request).await.unwrap()), stops);
        }
    }

    #[test]
    fn waiting_votes_leave_connections_for_a_colleague_and_for_every_stop() {
        let queue = Queue::default();
        let flood = |caller| {
            let votes = (0..900).map(|n| post(&format!("/v1/ballots/{n}/votes")));
            Vec::from_iter(votes.filter_map(|vote| queue.place(caller, &vote)))
        };
        let mut held = flood("erp");
        assert_eq!(held.len(), 640);
        held.extend(flood("ann"));
        assert_eq!(held.len(), 768);
        for path in [
            "/v1/pause",
            "/v1/requests/answers",
            "/v1/ballots/7/give-up",
            "/act",
        ] {
            assert!(queue.place("erp", &post(path)).is_some(), "{path}");
        }
        assert!(queue.place("ben", &post("/v1/resume")).is_none());
        let read = |path| Request::get(path).body(Body::empty()).unwrap();
        assert!(queue.place("erp", &read("/v1/payments/7")).is_some());
        assert!(queue.place("erp", &read("/v1/payments")).is_none());
        held.pop();
        assert!(queue.place("ben", &post("/v1/resume")).is_some());
    }
}

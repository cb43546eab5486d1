//! Bounds the memory of each caller's large requests and unread answers.
//!
//! A caller's use of one path is a *lane*, so a flood of lists never delays a stop, or a colleague. The
//! node has its own queue, which limits how many answers are computed at once.

use std::sync::Arc;

use axum::Extension;
use axum::body::{Body, HttpBody as _, to_bytes};
use axum::extract::{Request, State};
use axum::http::StatusCode;
use axum::middleware::Next;
use axum::response::{IntoResponse as _, Response};
use quorate_net::Shares;
use tokio::time::timeout;

use super::MAX_BODY_LEN;
use crate::error::Problem;
use crate::node::{Caller, DEADLINE};

const LANE_BYTES: u32 = 64 << 20;

/// How many requests one lane and one caller may have. Each holds a connection, and stops need
/// connections too.
const MOST_IN_LANE: u32 = 256;
const MOST_OF_CALLER: u32 = 640;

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
}

pub(super) struct Queue {
    places: Shares<Lane>,
    places_of_callers: Shares<String>,
    memory: Shares<Lane>,
}

impl Default for Queue {
    fn default() -> Self {
        Self {
            places: Shares::new(MOST_IN_LANE),
            places_of_callers: Shares::new(MOST_OF_CALLER),
            memory: Shares::new(LANE_BYTES),
        }
    }
}

/// The memory that a request may need. A small form or vote needs none, and never waits.
fn needed(request: &Request) -> Option<usize> {
    match request.body().size_hint().exact() {
        _ if request.method().is_safe() => Some(ANSWER_BYTES),
        Some(len) if len as usize <= MAX_BODY_LEN => None,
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
    let why = "nothing was done, because this caller has too many requests to this path under way. \
               Make fewer requests at once, and read their answers";
    Problem::new(StatusCode::TOO_MANY_REQUESTS, "TOO_MANY_CALLS", why).into_response()
}

/// Lets a request wait for room in its lane before its body is read, and counts its answer until it is sent.
pub(super) async fn wait(
    State(queue): State<Arc<Queue>>,
    Extension(caller): Extension<Arc<Caller>>,
    request: Request,
    next: Next,
) -> Response {
    let Some(needed) = needed(&request) else {
        return next.run(request).await;
    };
    let lane = Lane {
        caller: caller.name.clone(),
        route: route_of(&request),
        is_large: needed > LARGE_BODY_LEN * BYTES_PER_SENT_BYTE,
    };
    let of_caller = queue.places_of_callers.try_take(caller.name.clone(), 1);
    let Some(_places) = of_caller.zip(queue.places.try_take(lane.clone(), 1)) else {
        return refusal();
    };
    let Ok(memory) = timeout(DEADLINE, queue.memory.take(lane, needed)).await else {
        return refusal();
    };
    let response = next.run(request).await;
    // A stream is written only as fast as it is read.
    if response.body().size_hint().exact().is_none() {
        return response;
    }
    let (parts, body) = response.into_parts();
    match to_bytes(body, usize::MAX).await {
        Ok(bytes) => Response::from_parts(parts, Body::from(memory.until_sent(bytes))),
        Err(error) => Problem::internal(error).into_response(),
    }
}

//! `/v1/events` serves the node's `Watch` call as server-sent events or over a WebSocket.
//!
//! One revision can have several events, so an event's id is `<revision>.<index>`. A client that
//! resumes with the last id that it received misses no event and gets none twice.

use std::convert::Infallible;
use std::future::ready;
use std::sync::Arc;
use std::time::Duration;

use axum::Extension;
use axum::extract::Query;
use axum::extract::ws::rejection::WebSocketUpgradeRejection;
use axum::extract::ws::{Message, WebSocket, WebSocketUpgrade};
use axum::http::{HeaderMap, StatusCode};
use axum::response::sse::{Event, KeepAlive, Sse};
use axum::response::{IntoResponse as _, Response};
use futures_util::StreamExt as _;
use futures_util::stream::{self, BoxStream};
use prost::Message as _;
use quorate_protocol::wire::WatchRequest;
use serde_json::Value;

use crate::api::{Pairs, describe, read, write};
use crate::error::Problem;
use crate::node::{MOST_STREAMS, Node, within};

/// How often a quiet stream says something, so that proxies keep it.
const ALIVE: Duration = Duration::from_secs(15);

/// How long a browser waits before it tries again to reach a node that is down.
const RETRY: Duration = Duration::from_secs(2);

/// A revision, and the index of one of its events. Index 0 stands before its first event.
type Id = (u64, u64);

fn read_id(text: &str) -> Result<Id, Problem> {
    let id = text
        .split_once('.')
        .and_then(|(revision, place)| Some((revision.parse().ok()?, place.parse().ok()?)));
    id.filter(|(revision, _)| *revision > 0)
        .ok_or_else(|| Problem::invalid("an event's id is a revision and an index, such as 17.2"))
}

pub(crate) async fn serve(
    Extension(node): Extension<Arc<Node>>,
    Query(mut query): Query<Pairs>,
    headers: HeaderMap,
    upgrade: Result<WebSocketUpgrade, WebSocketUpgradeRejection>,
) -> Result<Response, Problem> {
    let after = query.extract_if(.., |(name, _)| name == "after").last();
    // A browser that connects again repeats its first query, and adds this.
    let last = headers
        .get("last-event-id")
        .map(|id| id.to_str().unwrap_or_default());
    let after = last
        .or(after.as_ref().map(|(_, id)| id.as_str()))
        .map(read_id)
        .transpose()?;
    let (start, events) = match watch(&node, query, after).await {
        // A browser that reconnects gives up for good on any status but 200. After an empty
        // stream it tries again, from the same event.
        Err(problem) if last.is_some() && problem.status.is_server_error() => {
            let again = Event::default().retry(RETRY).comment(&problem.reason);
            return Ok(Sse::new(stream::iter([Ok::<_, Infallible>(again)])).into_response());
        }
        events => events?,
    };
    if let Ok(upgrade) = upgrade {
        let upgrade = upgrade
            .max_message_size(1024)
            .max_frame_size(1024)
            .read_buffer_size(1024);
        return Ok(upgrade.on_upgrade(|socket| pour(events, socket)));
    }
    let events = events.map(|json| {
        let event = json["id"]
            .as_str()
            .map(|id| Event::default().id(id))
            .unwrap_or_default();
        Ok::<_, Infallible>(event.data(json.to_string()))
    });
    // An id without data is not an event, but a browser resumes from it if it is cut off early.
    let start = start.map(|revision| Ok(Event::default().id(format!("{revision}.0"))));
    let events = stream::iter(start).chain(events);
    let events = Sse::new(events).keep_alive(KeepAlive::new().interval(ALIVE));
    // Without this header nginx holds events back until its buffer is full.
    Ok(([("x-accel-buffering", "no")], events).into_response())
}

/// Returns the revision at which a watch "from now" begins, and the `WatchResponse`s as JSON.
/// Events get their `id`, and an error ends the stream.
async fn watch(
    node: &Node,
    query: Pairs,
    after: Option<Id>,
) -> Result<(Option<u64>, BoxStream<'static, Value>), Problem> {
    let method = describe("VoteService/Watch")?;
    let mut request: WatchRequest = read(&method.input(), query, &[])?
        .transcode_to()
        .map_err(Problem::internal)?;
    request.from_revision = after.map_or(request.from_revision, |(revision, _)| revision);
    let permit = node.streams.clone().try_acquire_owned().map_err(|_| {
        Problem::new(
            StatusCode::TOO_MANY_REQUESTS,
            "TOO_MANY_STREAMS",
            format!("this caller has {MOST_STREAMS} event streams open, which is the limit"),
        )
    })?;
    let is_from_now = request.from_revision == 0 && request.tx_id.is_empty();
    let watch = within(ALIVE, async { Ok(node.client.watch(request).await?) }).await?;
    let start = watch.from_revision.filter(|_| is_from_now);
    let mut last: Id = (0, 0);
    let events = watch.events.filter_map(move |answer| {
        let _held = &permit;
        let json = answer.map_err(Problem::from).and_then(|answer| {
            let mut json = write(method.output(), &answer.encode_to_vec())?;
            let Some(event) = answer.event else {
                return Ok(Some(json));
            };
            last = (
                event.revision,
                if event.revision == last.0 {
                    last.1 + 1
                } else {
                    1
                },
            );
            json["id"] = format!("{}.{}", last.0, last.1).into();
            Ok((Some(last) > after).then_some(json))
        });
        ready(json.unwrap_or_else(|problem| Some(Value::from(&problem))))
    });
    Ok((start, events.boxed()))
}

async fn pour(mut events: BoxStream<'static, Value>, mut socket: WebSocket) {
    loop {
        let message = tokio::select! {
            event = events.next() => match event {
                Some(json) => Message::text(json.to_string()),
                None => Message::Close(None),
            },
            heard = socket.recv() => match heard {
                Some(Ok(_)) => continue,
                _ => return,
            },
            () = tokio::time::sleep(ALIVE) => Message::Ping(Vec::new().into()),
        };
        let is_last = matches!(message, Message::Close(_));
        if socket.send(message).await.is_err() || is_last {
            return;
        }
    }
}

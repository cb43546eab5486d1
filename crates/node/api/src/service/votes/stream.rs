//! `SubmitStream` takes many votes on one stream, and answers each as `Submit` would.

use std::collections::HashMap;
use std::sync::{Arc, Weak};
use std::time::Duration;

use futures_util::stream::{self, BoxStream, StreamExt as _};
use parking_lot::Mutex;
use quorate_node_common::monitoring::traces::link_of;
use quorate_node_common::shared::status::{ApiError, unavailable, unreadable};
use quorate_protocol::wire::submit_stream_response::Result as Outcome;
use quorate_protocol::wire::{SubmitError, SubmitStreamRequest, SubmitStreamResponse};
use quorate_telemetry::TraceContext;
use quorate_tls::{Identity, PeerInfo};
use tonic::{Request, Status, Streaming};

use crate::service::gate::{REFUSED_AFTER, Rules};
use crate::service::{Api, DEADLINE, shutting_down};

/// The most votes of one stream that the node works on at once. Further votes are not read yet.
const AT_ONCE: usize = 1024;

/// The most streams of one client.
const MOST_STREAMS: usize = 8;

pub(super) type Results = BoxStream<'static, Result<SubmitStreamResponse, Status>>;

/// Counts the open streams of each client. Each stream holds one clone of its client's `Arc`.
#[derive(Default)]
pub(crate) struct OpenStreams(Mutex<HashMap<Identity, Weak<()>>>);

impl OpenStreams {
    fn enter(&self, client: &Identity) -> Result<Arc<()>, ApiError> {
        let mut open = self.0.lock();
        open.retain(|_, streams| streams.strong_count() > 0);
        let streams = open.entry(client.clone()).or_default();
        if streams.strong_count() >= MOST_STREAMS {
            return Err(unavailable(
                "TOO_MANY_STREAMS",
                format!("this client has {MOST_STREAMS} streams of votes open, which is the limit"),
            ));
        }
        let held = streams.upgrade().unwrap_or_default();
        *streams = Arc::downgrade(&held);
        Ok(held)
    }
}

/// Serves one stream. The votes under way are answered before the stream ends for any reason.
pub(super) fn open(
    api: Arc<Api>,
    request: Request<Streaming<SubmitStreamRequest>>,
) -> Result<Results, ApiError> {
    let (metadata, mut extensions, incoming) = request.into_parts();
    let link = link_of(&metadata);
    let client = Arc::new(
        extensions
            .remove::<PeerInfo>()
            .ok_or(ApiError::NoIdentity)?,
    );
    let gate = extensions
        .remove::<Arc<Rules>>()
        .ok_or(ApiError::NoIdentity)?;
    let held = api.streams.enter(&client.identity)?;
    let ended = Arc::new(Mutex::new(None));
    let why = ended.clone();
    let votes = stream::unfold(
        (incoming, api.node.stopping.clone()),
        move |(mut incoming, stopping)| {
            let why = why.clone();
            async move {
                let next = tokio::select! {
                    next = incoming.message() => next.map_err(|status| unreadable(&status).unwrap_or(status)),
                    () = stopping.cancelled() => Err(shutting_down().into()),
                };
                match next {
                    Ok(vote) => Some((vote?, (incoming, stopping))),
                    Err(status) => {
                        *why.lock() = Some(status);
                        None
                    }
                }
            }
        },
    );
    let results = votes.map(move |vote| {
        let _held = &held;
        cast(api.clone(), gate.clone(), client.clone(), vote, link)
    });
    let last = std::iter::from_fn(move || ended.lock().take());
    let results = results.buffer_unordered(AT_ONCE).map(Ok);
    Ok(results.chain(stream::iter(last).map(Err)).boxed())
}

async fn cast(
    api: Arc<Api>,
    gate: Arc<Rules>,
    client: Arc<PeerInfo>,
    vote: SubmitStreamRequest,
    link: Option<TraceContext>,
) -> SubmitStreamResponse {
    let deadline = match vote.timeout_ms {
        0 => DEADLINE,
        ms => Duration::from_millis(ms.into()),
    };
    let answer = match gate.limit(&client.identity) {
        Ok(()) => {
            api.cast(
                Some(&client),
                vote.submit.unwrap_or_default(),
                deadline,
                link,
            )
            .await
        }
        Err(error) => {
            tokio::time::sleep(REFUSED_AFTER).await;
            Err(error)
        }
    };
    let result = match answer.map_err(Status::from) {
        Ok(answer) => Outcome::Submitted(answer),
        Err(status) => Outcome::Error(SubmitError {
            code: status.code().into(),
            reason: tonic_types::StatusExt::get_details_error_info(&status)
                .map(|it| it.reason)
                .unwrap_or_default(),
            message: status.message().to_owned(),
            details: status.details().to_vec(),
        }),
    };
    SubmitStreamResponse {
        id: vote.id,
        result: Some(result),
    }
}

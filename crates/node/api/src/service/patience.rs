//! Limits how long a request may take to arrive. Without a limit, a caller that sends its
//! bytes very slowly would hold a call slot and its buffers for ever.

use std::time::Duration;

use futures_util::stream::{self, StreamExt as _};
use http_body_util::{BodyStream, StreamBody};
use quorate_node_common::shared::status::ApiError;
use tonic::Status;
use tonic::body::Body;

/// The streaming methods, whose requests may stay open.
const STREAMS: [&str; 4] = [
    "Exchange",
    "SubmitStream",
    "Replicate",
    "ServerReflectionInfo",
];

/// Fails the request if it has not arrived completely in time.
pub(super) fn within(patience: Duration, request: http::Request<Body>) -> http::Request<Body> {
    let method = request.uri().path().rsplit('/').next();
    if method.is_some_and(|method| STREAMS.contains(&method)) {
        return request;
    }
    request.map(|body| {
        let deadline = Box::pin(tokio::time::sleep(patience));
        let frames = BodyStream::new(body);
        let frames = stream::unfold(Some((frames, deadline)), move |state| async move {
            let (mut frames, mut deadline) = state?;
            let frame = tokio::select! {
                biased;
                frame = frames.next() => frame?,
                () = &mut deadline => {
                    return Some((Err(Status::from(ApiError::RequestSlow(patience))), None));
                }
            };
            Some((frame, Some((frames, deadline))))
        });
        Body::new(StreamBody::new(frames))
    })
}

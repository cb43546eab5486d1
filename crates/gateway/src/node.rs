//! Makes gRPC calls to the node on behalf of one caller. Pages that refresh themselves share
//! their answers, so the node's load does not grow with the number of open pages.

use std::collections::HashMap;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::{Duration, Instant};

use axum::http::StatusCode;
use axum::http::uri::PathAndQuery;
use bytes::{Buf as _, BufMut as _, Bytes};
use prost::Message;
use tokio::sync::{OnceCell, Semaphore};
use tonic::client::Grpc;
use tonic::codec::{Codec, DecodeBuf, Decoder, EncodeBuf, Encoder};
use tonic::transport::Channel;
use tonic::{Request, Status};

use crate::error::Problem;

/// How long a call may take, a vote that waits for its ballot's end too.
const DEADLINE: Duration = Duration::from_secs(30);

/// How long a page waits for an answer before it says that there is none.
const PATIENCE: Duration = Duration::from_secs(5);

/// The most bytes in an answer.
const MAX_ANSWER_LEN: usize = 64 << 20;

/// An answer is shared for a second; longer where else the node would be asked more often than
/// this in a second.
const CALLS_PER_SEC: u32 = 20;

/// The most answers that are kept for sharing.
const MOST_SHARED: usize = 512;

/// The most streams of events: a node takes 1,024 calls at once on one connection.
pub(crate) const MOST_STREAMS: usize = 256;

/// A method, such as `VoteService/Status`, and its request.
type Question = (&'static str, Vec<u8>);

#[derive(Clone)]
struct Shared {
    asked: Instant,
    used: Instant,
    answer: Arc<OnceCell<Result<Bytes, Problem>>>,
}

/// A node, as one certificate reaches it.
pub struct Node {
    pub(crate) caller: String,
    pub(crate) is_operator: bool,
    pub(crate) channel: Channel,
    pub(crate) streams: Arc<Semaphore>,
    shared: Mutex<HashMap<Question, Shared>>,
}

impl Node {
    /// `caller` is a name for the log. `is_operator` only says what pages offer: the node
    /// decides by the channel's certificate.
    pub fn new(caller: String, channel: Channel, is_operator: bool) -> Arc<Self> {
        Arc::new(Self {
            caller,
            is_operator,
            channel,
            streams: Arc::new(Semaphore::new(MOST_STREAMS)),
            shared: Mutex::default(),
        })
    }

    /// One call, bytes for bytes.
    pub(crate) async fn call(&self, method: &str, request: Vec<u8>) -> Result<Bytes, Problem> {
        let path =
            PathAndQuery::try_from(format!("/quorate.v1.{method}")).map_err(Problem::internal)?;
        let mut request = Request::new(request);
        request.set_timeout(DEADLINE);
        let mut grpc = Grpc::new(self.channel.clone()).max_decoding_message_size(MAX_ANSWER_LEN);
        within(DEADLINE + PATIENCE, async {
            grpc.ready()
                .await
                .map_err(|error| Status::from_error(error.into()))?;
            Ok(grpc.unary(request, path, Verbatim).await?.into_inner())
        })
        .await
    }

    /// One call with messages.
    pub(crate) async fn ask<A: Message + Default>(
        &self,
        method: &str,
        request: impl Message,
    ) -> Result<A, Problem> {
        A::decode(self.call(method, request.encode_to_vec()).await?).map_err(Problem::internal)
    }

    /// A call for a page, and how old its answer is: unless it must be `fresh`, another page's
    /// may do.
    pub(crate) async fn look<A: Message + Default>(
        &self,
        method: &'static str,
        request: impl Message,
        fresh: bool,
    ) -> Result<(A, Duration), Problem> {
        let request = request.encode_to_vec();
        let shared = self.share((method, request.clone()), fresh, Instant::now());
        let call = || within(PATIENCE, self.call(method, request));
        let answer = shared.answer.get_or_init(call).await.clone()?;
        Ok((
            A::decode(answer).map_err(Problem::internal)?,
            shared.asked.elapsed(),
        ))
    }

    fn share(&self, question: Question, fresh: bool, now: Instant) -> Shared {
        let mut all = self.shared.lock().unwrap_or_else(PoisonError::into_inner);
        all.retain(|_, shared| now < shared.used + 2 * PATIENCE);
        let lasts = Duration::from_secs(all.len() as u64) / CALLS_PER_SEC;
        let lasts = lasts.max(Duration::from_secs(1));
        let new = Shared {
            asked: now,
            used: now,
            answer: Arc::default(),
        };
        if all.len() >= MOST_SHARED && !all.contains_key(&question) {
            return new;
        }
        let shared = all.entry(question).or_insert_with(|| new.clone());
        if fresh || now >= shared.asked + lasts {
            *shared = new;
        }
        shared.used = now;
        shared.clone()
    }
}

/// A node that stands still keeps its connections, and says nothing.
pub(crate) async fn within<T>(
    limit: Duration,
    call: impl Future<Output = Result<T, Problem>>,
) -> Result<T, Problem> {
    tokio::time::timeout(limit, call).await.unwrap_or_else(|_| {
        let message = format!("the node has not answered within {} s", limit.as_secs());
        Err(Problem::new(
            StatusCode::BAD_GATEWAY,
            "NODE_UNREACHABLE",
            message,
        ))
    })
}

/// Messages that are encoded already.
struct Verbatim;

impl Codec for Verbatim {
    type Encode = Vec<u8>;
    type Decode = Bytes;
    type Encoder = Self;
    type Decoder = Self;

    fn encoder(&mut self) -> Self {
        Self
    }

    fn decoder(&mut self) -> Self {
        Self
    }
}

impl Encoder for Verbatim {
    type Item = Vec<u8>;
    type Error = Status;

    fn encode(&mut self, item: Vec<u8>, to: &mut EncodeBuf<'_>) -> Result<(), Status> {
        to.put_slice(&item);
        Ok(())
    }
}

impl Decoder for Verbatim {
    type Item = Bytes;
    type Error = Status;

    fn decode(&mut self, from: &mut DecodeBuf<'_>) -> Result<Option<Bytes>, Status> {
        Ok(Some(from.copy_to_bytes(from.remaining())))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn the_node_does_not_feel_how_many_pages_are_open() {
        // 200 pages, each once a second for 100 s: all alike, and all different.
        for (different, most) in [(1, 100), (200, 100 * CALLS_PER_SEC as usize)] {
            let channel = Channel::from_static("http://127.0.0.1:1").connect_lazy();
            let (node, began) = (Node::new(String::new(), channel, false), Instant::now());
            let calls = (0..20_000).filter(|turn| {
                let now = began + Duration::from_millis(5 * turn);
                node.share(("", vec![(turn % different) as u8]), false, now)
                    .asked
                    == now
            });
            assert_eq!(calls.count(), most);
        }
    }
}

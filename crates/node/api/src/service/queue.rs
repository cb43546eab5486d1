//! Bounds the work in progress, so that no caller can exhaust a node's memory or crowd out a stop.
//!
//! A call that has passed the gate needs up to three things, in this order:
//!
//! 1. A *place* on its connection. Stops need none, and the places leave room for them.
//! 2. Memory in its *lane*, which is its caller's use of one method. The call keeps that until its answer
//!    is sent, so a caller that floods the node or reads nothing only blocks its own lane.
//! 3. For a list or many rows, one of the node's few [turns](quorate_tasks::turn). Each lane has only a
//!    few calls in that line, so nobody waits behind another caller's flood.

mod count;

use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;

use bytes::{Bytes, BytesMut};
use http_body_util::{BodyExt as _, Full};
use prost::Message as _;
use quorate_grpc::QUEUED_HEADER;
use quorate_net::{Share, Shares};
use quorate_node_common::shared::status::{ApiError, unavailable};
use quorate_protocol::wire::RequestAct;
use quorate_tasks::turn;
use quorate_tls::{Identity, PeerInfo, Role};
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tokio::time::{Instant, timeout};
use tonic::Status;
use tonic::body::Body;
use tonic::metadata::MetadataMap;
use tower::{Layer, Service};

use super::gate::{STOP_METHODS, method};
use super::{MAX_ROWS_LEN, deadline, parse_timeout};

/// The calls that HTTP/2 allows on one connection. A client queues further ones silently, even a stop,
/// so the node refuses other calls well before that.
pub(crate) const MOST_STREAMS: u32 = 4_096;

/// The watches of one connection, and those of one caller.
const MOST_WATCHES: u32 = 1_024;
const MOST_WATCHES_OF_CALLER: u32 = 4 * MOST_WATCHES;

/// The calls of one connection that are neither watches nor stops.
const MOST_CALLS: u32 = 2_048;

/// The reads that commands and pages make before a stop. They have further places, also on a spare
/// connection, but not without limit, because they can wait for a chain.
const BEFORE_STOPS: [&str; 5] = ["GetPayment", "GetPolicy", "GetRules", "GetCaller", "Review"];
const MOST_BEFORE_STOPS: u32 = 512;

/// A watch waits so long for the place of one that its client has just closed.
const CLOSING: Duration = Duration::from_millis(100);

/// The memory of the calls that have begun in one lane, and of the requests that wait for it.
const LANE_BYTES: u32 = 32 << 20;

/// What the calls need while they are computed. A page or a review of 1,000 payments takes about 6 MB.
const LIST_BYTES: usize = 8 << 20;
const COLLECTION_BYTES: usize = 1 << 20;
const LEAST_BYTES: usize = 16 << 10;
const BYTES_PER_REQUESTED_BYTE: usize = 64;

/// How many calls compute at once. They share one thread, so more would only delay a stop.
const TURNS: usize = 3;

/// A request of up to so many bytes has a few rows, and takes no turn.
const FEW_ROWS_LEN: usize = 4 << 10;

/// The methods whose work does not depend on the size of their request.
const LISTS: [&str; 7] = [
    "List",
    "ListPayments",
    "SearchPayments",
    "ListRuns",
    "GetOverview",
    "FindRuns",
    "ListRunHistory",
];

/// The methods that return all they have, but compute little.
const COLLECTIONS: [&str; 2] = ["GetAddressBook", "ListPayeeProposals"];

/// The method that both stops and approves.
const ANSWER: &str = "AnswerRequests";

/// The lane of the calls of `AnswerRequests` that approve, so that no stop waits behind them.
const APPROVALS: &str = "approvals";

/// The lane of the stops of a few requests, so that they do not wait behind those of whole runs.
const SMALL_STOPS: &str = "small stops";

type Lane = (Identity, &'static str);

/// What one call holds.
#[derive(Default)]
struct Admitted {
    place: Share,
    memory: Share,
    turn: Option<OwnedSemaphorePermit>,
    /// What a watch holds until its stream ends.
    lasting: Vec<Share>,
}

/// The work in progress of all callers.
pub(crate) struct Queue {
    calls: Shares<u64>,
    before_stops: Shares<u64>,
    watches: Shares<u64>,
    watches_of_callers: Shares<Identity>,
    requests: Shares<Lane>,
    lanes: Shares<Lane>,
    turns: Arc<Semaphore>,
}

impl Default for Queue {
    fn default() -> Self {
        Self {
            calls: Shares::new(MOST_CALLS),
            before_stops: Shares::new(MOST_BEFORE_STOPS),
            watches: Shares::new(MOST_WATCHES),
            watches_of_callers: Shares::new(MOST_WATCHES_OF_CALLER),
            requests: Shares::new(LANE_BYTES),
            lanes: Shares::new(LANE_BYTES),
            turns: Arc::new(Semaphore::new(TURNS)),
        }
    }
}

fn too_many_calls(why: &str) -> ApiError {
    let why = format!(
        "nothing was done, because {why}. Make fewer calls at once, and read their answers"
    );
    unavailable("TOO_MANY_CALLS", why)
}

/// The only field of an `AnswerRequestsRequest` that the queue needs. Decoding it builds no row.
#[derive(prost::Message)]
struct Answer {
    #[prost(enumeration = "RequestAct", tag = "1")]
    act: i32,
}

fn is_stop(method: &str, body: &[u8]) -> bool {
    let act = |message| Answer::decode(message).ok().map(|answer| answer.act());
    match method {
        ANSWER => count::messages(body).next().and_then(act) != Some(RequestAct::Approve),
        other => STOP_METHODS.contains(&other) && !BEFORE_STOPS.contains(&other),
    }
}

/// Tells the service how much of the caller's time is left, so that its answer still comes in time.
fn shorten_deadline(headers: &mut http::HeaderMap, waited: Duration) {
    if let Some(asked) = headers.get_mut("grpc-timeout")
        && let Some(time) = asked.to_str().ok().and_then(parse_timeout)
        // The header has at most eight digits.
        && let left_ms @ ..100_000_000 = time.saturating_sub(waited).as_millis()
        && let Ok(left) = format!("{left_ms}m").parse()
    {
        *asked = left;
    }
}

/// How long a call has waited in this node's queue and in a gateway's, in milliseconds.
pub(super) fn queued_ms(headers: &http::HeaderMap) -> u64 {
    let said = headers.get(QUEUED_HEADER).and_then(|ms| ms.to_str().ok());
    said.and_then(|ms| ms.parse().ok()).unwrap_or(0)
}

fn add_queued_time(headers: &mut http::HeaderMap, waited: Duration) {
    let waited_ms = u64::try_from(waited.as_millis()).unwrap_or(u64::MAX);
    let total_ms = queued_ms(headers).saturating_add(waited_ms);
    headers.insert(QUEUED_HEADER, total_ms.into());
}

impl Queue {
    /// The place of a call that is not a watch.
    fn place(&self, peer: &PeerInfo, method: &str, is_stop: bool) -> Result<Share, ApiError> {
        if is_stop {
            return Ok(Share::default());
        }
        let place = self.ordinary_place(peer);
        if place.is_err()
            && BEFORE_STOPS.contains(&method)
            && let Some(reserved) = self.before_stops.try_take(peer.connection_id, 1)
        {
            return Ok(reserved);
        }
        place
    }

    fn ordinary_place(&self, peer: &PeerInfo) -> Result<Share, ApiError> {
        if peer.is_spare() {
            let why = format!(
                "{} already has all the connections that it may have, alone or with the other \
                 clients, so this one takes only stops. Share one connection between calls, and \
                 close the others",
                peer.identity
            );
            return Err(unavailable("TOO_MANY_CONNECTIONS", why));
        }
        let place = self.calls.try_take(peer.connection_id, 1);
        place.ok_or_else(|| {
            too_many_calls(&format!("this connection has {MOST_CALLS} calls under way"))
        })
    }

    async fn admit_watch(&self, peer: &PeerInfo) -> Result<Admitted, ApiError> {
        drop(self.ordinary_place(peer)?);
        let shares = async {
            let of_connection = self.watches.take(peer.connection_id, 1).await;
            let of_caller = self.watches_of_callers.take(peer.identity.clone(), 1).await;
            vec![of_connection, of_caller]
        };
        let lasting = timeout(CLOSING, shares)
            .await
            .map_err(|_| ApiError::TooManyWatches {
                of_connection: MOST_WATCHES,
                of_caller: MOST_WATCHES_OF_CALLER,
            })?;
        Ok(Admitted {
            lasting,
            ..Admitted::default()
        })
    }

    /// Reads a request before it waits. An unread one would use up its connection's window, and a
    /// stop on that connection could then not arrive.
    async fn read(&self, lane: &Lane, mut body: Body) -> Result<Bytes, Status> {
        let mut bytes = BytesMut::new();
        let mut shares = Vec::new();
        // The service refuses a longer message by its first bytes.
        while bytes.len() <= MAX_ROWS_LEN + count::HEADER_LEN
            && let Some(frame) = body.frame().await
        {
            let data = frame?.into_data().unwrap_or_default();
            shares.push(self.hold_request(lane, data.len())?);
            bytes.extend_from_slice(&data);
        }
        Ok(bytes.freeze())
    }

    fn hold_request(&self, lane: &Lane, len: usize) -> Result<Share, ApiError> {
        let share = self.requests.try_take(lane.clone(), len);
        share.ok_or_else(|| too_many_calls("too many large requests of this caller are waiting"))
    }

    /// Admits a list, or a call that can name many rows.
    async fn admit_work(
        &self,
        peer: &PeerInfo,
        request: &mut http::Request<Body>,
    ) -> Result<Admitted, Status> {
        let method = method(request.uri().path());
        let arrived = Instant::now();
        let mut lane = (peer.identity.clone(), method);
        let body = self.read(&lane, std::mem::take(request.body_mut())).await?;
        count::check(request.uri().path(), &body)?;
        let is_stop = is_stop(method, &body);
        let mut admitted = Admitted {
            place: self.place(peer, method, is_stop)?,
            ..Admitted::default()
        };
        let has_many_rows = body.len() > FEW_ROWS_LEN;
        if is_stop && !has_many_rows {
            lane.1 = SMALL_STOPS;
        } else if method == ANSWER && !is_stop {
            lane.1 = APPROVALS;
        }
        let _waiting = self.hold_request(&lane, body.len())?;
        let takes_turn = LISTS.contains(&method) || has_many_rows && !is_stop;
        let least = match takes_turn {
            true => LIST_BYTES,
            false if COLLECTIONS.contains(&method) => COLLECTION_BYTES,
            false => LEAST_BYTES,
        };
        let needed = least.max(BYTES_PER_REQUESTED_BYTE * body.len());
        let began = Instant::now();
        let wait = async {
            admitted.memory = self.lanes.take(lane, needed).await;
            if takes_turn {
                admitted.turn = self.turns.clone().acquire_owned().await.ok();
            }
        };
        let patience = deadline(&MetadataMap::from_headers(request.headers().clone()));
        let late = |_| too_many_calls("earlier calls have taken all the time of this one");
        timeout(patience, wait).await.map_err(late)?;
        shorten_deadline(request.headers_mut(), began.elapsed());
        add_queued_time(request.headers_mut(), arrived.elapsed());
        *request.body_mut() = Body::new(Full::new(body));
        Ok(admitted)
    }

    async fn admit(
        &self,
        peer: &PeerInfo,
        request: &mut http::Request<Body>,
    ) -> Result<Admitted, Status> {
        let path = request.uri().path();
        let method = method(path);
        let has_rows = ["/quorate.v1.RequestService/", "/quorate.v1.PeopleService/"]
            .iter()
            .any(|service| path.starts_with(service));
        match method {
            "Watch" if path.starts_with("/quorate.") => Ok(self.admit_watch(peer).await?),
            _ if has_rows || LISTS.contains(&method) => self.admit_work(peer, request).await,
            _ => Ok(Admitted {
                place: self.place(peer, method, is_stop(method, &[]))?,
                ..Admitted::default()
            }),
        }
    }
}

/// Puts the queue before a service.
#[derive(Clone, Default)]
pub(crate) struct QueueLayer(Arc<Queue>);

impl<S> Layer<S> for QueueLayer {
    type Service = Queued<S>;

    fn layer(&self, inner: S) -> Queued<S> {
        let queue = self.0.clone();
        Queued { queue, inner }
    }
}

/// A service behind the queue.
#[derive(Clone)]
pub(crate) struct Queued<S> {
    queue: Arc<Queue>,
    inner: S,
}

impl<S> Service<http::Request<Body>> for Queued<S>
where
    S: Service<http::Request<Body>, Response = http::Response<Body>> + Clone + Send + 'static,
    S::Future: Send + 'static,
    S::Error: Send + 'static,
{
    type Response = http::Response<Body>;
    type Error = S::Error;
    type Future = Pin<Box<dyn Future<Output = Result<Self::Response, Self::Error>> + Send>>;

    fn poll_ready(&mut self, cx: &mut Context<'_>) -> Poll<Result<(), S::Error>> {
        self.inner.poll_ready(cx)
    }

    fn call(&mut self, mut request: http::Request<Body>) -> Self::Future {
        let peer = request.extensions().get::<PeerInfo>();
        let Some(peer) = peer
            .filter(|peer| peer.identity.role != Role::Node)
            .cloned()
        else {
            return Box::pin(self.inner.call(request));
        };
        // Only the service that was polled is ready, so the call takes that one along.
        let unpolled = self.inner.clone();
        let mut inner = std::mem::replace(&mut self.inner, unpolled);
        let queue = self.queue.clone();
        Box::pin(async move {
            let Admitted {
                place,
                memory,
                turn,
                lasting,
            } = match queue.admit(&peer, &mut request).await {
                Ok(admitted) => admitted,
                Err(status) => return Ok(status.into_http()),
            };
            let response = turn::holding(turn, inner.call(request)).await?;
            // An unread answer still takes a stream of its connection, so it keeps its place too.
            let mut held = Some((place, memory));
            Ok(response.map(|body| {
                Body::new(body.map_frame(move |frame| {
                    let _lasting = &lasting;
                    frame.map_data(|data| match held.take() {
                        Some((place, memory)) => place.until_sent(memory.until_sent(data)),
                        None => data,
                    })
                }))
            }))
        })
    }
}

//! Sends the benchmark's votes to one node on as few streams as possible. If the node is too old
//! for streams, or a stream breaks, the votes go by single calls instead. Repeating a vote is always
//! safe.

use std::collections::HashMap;
use std::sync::OnceLock;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use quorate_client::GRACE;
use quorate_console::busy;
use quorate_wire::v1::submit_stream_response::Result as Outcome;
use quorate_wire::v1::{SubmitRequest, SubmitResponse, SubmitStreamRequest};
use tokio::sync::{Semaphore, SemaphorePermit, mpsc, oneshot};
use tonic::Status;

use crate::client::Client;
use crate::failure::Failure;
use crate::output::Out;
use crate::reasons;

/// The most ballots that run at once. It allows 1,000 ballots a second at a latency of 4 s.
pub(super) const MOST_IN_FLIGHT: u32 = 4_096;

/// A node works on so many votes of one stream at once, and allows a client eight streams.
const VOTES_PER_STREAM: usize = 1_024;
const STREAMS: usize = (MOST_IN_FLIGHT as usize).div_ceil(VOTES_PER_STREAM);

/// The reasons for which a vote is repeated. Any other error is a result of the benchmark.
const BUSY: [&str; 4] = [
    reasons::OVERLOADED,
    reasons::COORDINATOR_UNAVAILABLE,
    reasons::RATE_LIMITED,
    reasons::CLIENT_QUOTA,
];

/// A vote, the time that it may take, and where its result goes.
type Job = (SubmitRequest, Duration, oneshot::Sender<Outcome>);

/// One of the streams to a node. It is opened for its first vote.
struct Stream {
    jobs: OnceLock<mpsc::UnboundedSender<Job>>,
    /// Each unanswered vote holds one permit.
    room: Semaphore,
}

/// Votes at one node.
pub(super) struct Voter {
    client: Client,
    node_id: String,
    out: Out,
    streams: [Stream; STREAMS],
    retries: AtomicU64,
}

impl Voter {
    pub(super) fn new(client: Client, node_id: String, out: Out) -> Self {
        Self {
            client,
            node_id,
            out,
            streams: std::array::from_fn(|_| Stream {
                jobs: OnceLock::new(),
                room: Semaphore::new(VOTES_PER_STREAM),
            }),
            retries: AtomicU64::new(0),
        }
    }

    fn open_stream(&self) -> mpsc::UnboundedSender<Job> {
        let (jobs, queue) = mpsc::unbounded_channel();
        let client = self.client.clone();
        let node_id = self.node_id.clone();
        let out = self.out;
        tokio::spawn(async move {
            if let Err(status) = carry(&client, queue).await {
                let why = status.message();
                out.note(format!(
                    "warning: the stream to {node_id} failed ({why}), so each vote now needs its own \
                     call. If that node is down, every further ballot fails and marks its trustee \
                     as silent"
                ));
            }
        });
        jobs
    }

    /// Puts a job on the first stream that has room, and returns its place there. The job is
    /// dropped if no stream has room, or if that stream has ended.
    fn send(&self, job: Job) -> Option<SemaphorePermit<'_>> {
        for stream in &self.streams {
            if let Ok(place) = stream.room.try_acquire() {
                let _ = stream.jobs.get_or_init(|| self.open_stream()).send(job);
                return Some(place);
            }
        }
        None
    }

    /// How many votes were repeated because the node was too busy.
    pub(super) fn retries(&self) -> u64 {
        self.retries.load(Ordering::Relaxed)
    }

    /// Casts a vote, and repeats it when a busy node says so. An error is its stable reason if it
    /// has one, and else its message.
    pub(super) async fn submit(&self, request: SubmitRequest) -> Result<SubmitResponse, String> {
        let mut attempts = 0;
        let once = |left| {
            attempts += 1;
            self.try_once(request.clone(), left)
        };
        let answer = busy::repeat(&BUSY, self.client.timeout(), once).await;
        self.retries.fetch_add(attempts - 1, Ordering::Relaxed);
        answer.map_err(|failure| failure.reason().unwrap_or(failure.message()).to_owned())
    }

    async fn try_once(
        &self,
        request: SubmitRequest,
        left: Duration,
    ) -> Result<SubmitResponse, Failure> {
        let (answer, answered) = oneshot::channel();
        // A job that is dropped closes `answered`, and its vote then goes by a single call.
        let _place = self.send((request.clone(), left, answer));
        match tokio::time::timeout(left + GRACE, answered).await {
            Ok(Ok(Outcome::Submitted(answer))) => Ok(answer),
            Ok(Ok(Outcome::Error(error))) => {
                let details = error.details.into();
                let status = Status::with_details(error.code.into(), error.message, details);
                Err(Failure::from_status(&status, "the node"))
            }
            Ok(Err(_)) => self.client.submit_once(request, left).await,
            Err(_) => Err(Failure::deadline()),
        }
    }
}

/// Puts the jobs on a stream, and hands each result to the job that waits for it.
async fn carry(client: &Client, mut jobs: mpsc::UnboundedReceiver<Job>) -> Result<(), Status> {
    let (votes, mut outgoing) = mpsc::unbounded_channel();
    let outgoing = futures_util::stream::poll_fn(move |context| outgoing.poll_recv(context));
    let mut results = client.submit_stream(outgoing).await?;
    let (mut waiting, mut id) = (HashMap::new(), 0);
    loop {
        tokio::select! {
            job = jobs.recv() => {
                let Some((submit, left, answer)) = job else { return Ok(()) };
                // A timeout of 0 would mean the node's default.
                let timeout_ms = u32::try_from(left.as_millis().max(1)).unwrap_or(u32::MAX);
                id += 1;
                waiting.insert(id, answer);
                let submit = Some(submit);
                // A stream that has ended shows in `results`.
                let _ = votes.send(SubmitStreamRequest { id, submit, timeout_ms });
            }
            result = results.message() => {
                if waiting.is_empty() && jobs.is_closed() {
                    // The benchmark is over, and its connections are closing.
                    return Ok(());
                }
                let result = result?.ok_or_else(|| Status::aborted("the stream ended"))?;
                if let Some((answer, outcome)) = waiting.remove(&result.id).zip(result.result) {
                    let _ = answer.send(outcome);
                }
            }
        }
    }
}

//! Defines the driver's mailbox and its messages. Other tasks reach the engine only through
//! this queue.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};

use quorate_engine::{
    Accepted, Answer, CallId, Engine, Event, Now, OperatorAct, Reject, StreamId, Submit,
};
use quorate_protocol::NodeId;
use quorate_protocol::wire::{Frame, RequestAct};
use quorate_telemetry::TraceContext;
use tokio::sync::{OwnedSemaphorePermit, mpsc, oneshot, watch};
use tracing::Span;

use crate::shared::locks::{is_locked_out, repeats};
use crate::shared::queue::Queue;

/// How many messages can be queued before senders have to wait.
pub(crate) const CAPACITY: usize = 4096;

/// The polling interval while a caller waits for a condition. Polling is needed because
/// some changes do not touch the log, such as a new stream or an incomplete act.
const LOOK_EVERY: Duration = Duration::from_millis(50);

/// A read-only query of the engine, which runs between two events.
pub(crate) type Look = Box<dyn FnOnce(&Engine, Now) -> Reply + Send>;

/// Sends a query's result. The driver withholds it if the query could not read the disk.
pub type Reply = Box<dyn FnOnce() + Send>;

/// A stream that came up.
pub struct StreamUp {
    /// The id by which the engine will know it.
    pub stream: StreamId,
    /// The node that the peer's TLS certificate names.
    pub peer: NodeId,
    /// The digest of this node's TLS certificate.
    pub own_certificate: [u8; 32],
    /// The digest of the peer's TLS certificate.
    pub peer_certificate: [u8; 32],
    /// Fresh random bytes, so that a replayed hello fails.
    pub challenge: [u8; 32],
    /// Where the driver puts the frames for this peer.
    pub queue: Queue,
}

/// A client's vote on its way in.
pub struct VoteCall {
    /// The number by which the engine answers.
    pub request: CallId,
    /// The vote.
    pub submit: Submit,
    /// Where the answer goes.
    pub answer: oneshot::Sender<Result<Answer, Reject>>,
    /// When the call came in.
    pub arrived: Instant,
    /// The caller's trace context.
    pub link: Option<TraceContext>,
}

/// A frame of a stream on its way in.
pub struct Received {
    /// The stream that brought it.
    pub stream: StreamId,
    /// The decoded frame.
    pub frame: Frame,
    /// When it was read and verified.
    pub arrival: Arrival,
    /// Whether its signatures still have to be verified, in one batch with other small frames.
    pub is_small: bool,
    /// The span in which the engine handles it.
    pub span: Span,
    /// The frame's share of its stream's memory budget, released on drop.
    pub room: OwnedSemaphorePermit,
}

/// One message to the driver. Large ones are boxed: the queue holds many.
pub enum Message {
    /// An event for the engine, and the span it belongs to.
    Event(Box<Event>, Span),
    /// Answers to questions that were asked together.
    Answers(Vec<Event>),
    /// A vote of a client.
    Submit(Box<VoteCall>, Span),
    /// An operator acts.
    Operate(
        CallId,
        Box<OperatorAct>,
        oneshot::Sender<Result<Accepted, Reject>>,
    ),
    /// A frame of a stream.
    Frame(Box<Received>),
    /// A stream came up.
    StreamUp(Box<StreamUp>),
    /// Segments of the replicated log.
    Segments {
        /// The number of the first one.
        from: u64,
        /// The segments in their order, as the store holds them.
        segments: Vec<Vec<u8>>,
        /// The primary, if the store is PBFT.
        primary: Option<NodeId>,
        /// When they were read and verified.
        arrival: Arrival,
        /// The reply says how far the engine has come.
        fed: oneshot::Sender<EngineStatus>,
    },
    /// A read-only query of the engine.
    Look(Look),
    /// Say goodbye on all streams.
    Goodbye(oneshot::Sender<()>),
    /// Asks how many clients are waiting.
    Waiting(oneshot::Sender<usize>),
    /// End.
    Stop,
    /// Stop immediately because of this fatal error.
    Fatal(String),
}

/// Whether an act can keep a payment from being made. A node accepts those on a full disk.
pub fn is_stop(act: &OperatorAct) -> bool {
    match act {
        OperatorAct::Request(said, _) => matches!(
            said.act,
            RequestAct::Decline | RequestAct::Withdraw | RequestAct::Cancel
        ),
        OperatorAct::StopUnseen { .. }
        | OperatorAct::Pause(Some(_))
        | OperatorAct::GiveUp { .. }
        | OperatorAct::GiveUpForGood { .. }
        | OperatorAct::ResolveRelated { .. } => true,
        _ => false,
    }
}

/// The driver is gone.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("the node is stopping")]
pub struct Gone;

/// The sending end of the driver's queue. Sending waits while the queue is full.
#[derive(Clone)]
pub struct Mailbox {
    sender: mpsc::Sender<Message>,
    /// Counts the acts that can take an approval back, such as withdrawals and pauses.
    objections: Arc<AtomicU64>,
}

impl Mailbox {
    /// Returns the mailbox, and the end that the driver reads.
    pub fn new() -> (Self, mpsc::Receiver<Message>) {
        let (sender, receiver) = mpsc::channel(CAPACITY);
        let mailbox = Self {
            sender,
            objections: Arc::default(),
        };
        (mailbox, receiver)
    }

    /// How many messages wait for the driver.
    pub fn waiting(&self) -> usize {
        self.sender.max_capacity() - self.sender.capacity()
    }

    /// Queues a message, and waits while the queue is full.
    pub async fn send(&self, message: Message) -> Result<(), Gone> {
        self.sender.send(message).await.map_err(|_| Gone)
    }

    /// An event, in the span that is current now.
    pub async fn event(&self, event: Event) -> Result<(), Gone> {
        self.send(Message::Event(Box::new(event), Span::current()))
            .await
    }

    /// Runs a read-only query on the engine.
    pub async fn look<T: Send + 'static>(
        &self,
        look: impl FnOnce(&Engine, Now) -> T + Send + 'static,
    ) -> Result<T, Gone> {
        let (sender, receiver) = oneshot::channel();
        let look: Look = Box::new(move |engine, now| {
            let found = look(engine, now);
            // Whoever asked may have gone; then nobody needs the answer.
            Box::new(move || drop(sender.send(found)))
        });
        self.send(Message::Look(look)).await?;
        receiver.await.map_err(|_| Gone)
    }

    /// Repeats a query until it returns a value. The query runs after every change of the
    /// status, and at least every `LOOK_EVERY`.
    pub async fn until<T: Send + 'static>(
        &self,
        engine_status: &watch::Receiver<EngineStatus>,
        look: impl Fn(&Engine) -> Option<T> + Clone + Send + 'static,
    ) -> Result<T, Gone> {
        let mut engine_status = engine_status.clone();
        loop {
            engine_status.borrow_and_update();
            let look = look.clone();
            if let Some(found) = self.look(move |engine, _| look(engine)).await? {
                return Ok(found);
            }
            if let Ok(Err(_)) = tokio::time::timeout(LOOK_EVERY, engine_status.changed()).await {
                return Err(Gone);
            }
        }
    }

    /// Passes acts to the engine together, and returns its answer to each. An approval is repeated
    /// while the claims are locked, unless it could then overtake a later objection.
    pub async fn operate(
        &self,
        next_request: &AtomicU64,
        acts: Vec<OperatorAct>,
    ) -> Result<Vec<Result<Accepted, Reject>>, Gone> {
        let objects = acts.iter().any(|act| match act {
            OperatorAct::Request(it, _) => {
                !matches!(it.act, RequestAct::Request | RequestAct::Approve)
            }
            OperatorAct::Note(_) => false,
            _ => true,
        });
        let before = self.objections.fetch_add(objects.into(), Ordering::Relaxed);
        let mut answers = self.operate_once(next_request, acts.clone()).await?;
        for pause in repeats() {
            let places = Vec::from_iter((0..acts.len()).filter(|at| is_locked_out(&answers[*at])));
            if places.is_empty() {
                break;
            }
            tokio::time::sleep(pause).await;
            if self.objections.load(Ordering::Relaxed) != before {
                break;
            }
            let again = places.iter().map(|at| acts[*at].clone()).collect();
            let again = self.operate_once(next_request, again).await?;
            for (at, answer) in places.into_iter().zip(again) {
                answers[at] = answer;
            }
        }
        Ok(answers)
    }

    async fn operate_once(
        &self,
        next_request: &AtomicU64,
        acts: Vec<OperatorAct>,
    ) -> Result<Vec<Result<Accepted, Reject>>, Gone> {
        let mut results = Vec::with_capacity(acts.len());
        for act in acts {
            let request = CallId(next_request.fetch_add(1, Ordering::Relaxed));
            let (answer, result) = oneshot::channel();
            self.send(Message::Operate(request, Box::new(act), answer))
                .await?;
            results.push(result);
        }
        futures_util::future::try_join_all(results)
            .await
            .map_err(|_| Gone)
    }

    /// Asks something that is answered through a channel.
    pub async fn ask<T>(
        &self,
        message: impl FnOnce(oneshot::Sender<T>) -> Message,
    ) -> Result<T, Gone> {
        let (sender, receiver) = oneshot::channel();
        self.send(message(sender)).await?;
        receiver.await.map_err(|_| Gone)
    }
}

/// A summary of the engine's state that other tasks can read without asking the driver.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct EngineStatus {
    /// Whether the node has read the replicated log and takes part in the protocol.
    pub in_service: bool,
    /// The revision of the last entry that was applied.
    pub revision: u64,
    /// The number of the last segment that was read.
    pub position: u64,
    /// The protocol version in force.
    pub protocol: u32,
    /// Whether any request is open.
    pub has_requests: bool,
    /// Whether an approval without a person waits for its screening.
    pub awaits_screening: bool,
    /// The disks have room for more than stops.
    pub room: bool,
    /// Whether the trustee is paused.
    pub is_paused: bool,
}

impl Default for EngineStatus {
    fn default() -> Self {
        Self {
            in_service: false,
            revision: 0,
            position: 0,
            protocol: 0,
            has_requests: false,
            awaits_screening: false,
            room: true,
            is_paused: false,
        }
    }
}

/// When a message was read, when its signatures were verified, and the size of that batch.
#[derive(Clone, Copy, Debug)]
pub struct Arrival {
    pub(crate) read: Instant,
    /// When its signatures had been verified.
    pub checked: Instant,
    /// How many messages were verified together.
    pub together: usize,
}

impl Arrival {
    /// Now, and nothing to verify.
    pub fn now() -> Self {
        let now = Instant::now();
        Self {
            read: now,
            checked: now,
            together: 1,
        }
    }
}

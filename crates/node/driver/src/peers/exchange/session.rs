//! Runs one Exchange stream from the moment it is established until it ends. One task reads
//! frames and passes them to the driver, and another task writes the outgoing queue.

use std::sync::Arc;
use std::time::{Duration, Instant};

use bytes::Bytes;
use futures_util::StreamExt as _;
use governor::{DefaultDirectRateLimiter, Quota, RateLimiter};
use quorate_engine::{Event, StreamId};
use quorate_node_common::shared::mailbox::{Arrival, Gone, Mailbox, Message, Received, StreamUp};
use quorate_node_common::shared::prewarm::SMALL;
use quorate_node_common::shared::queue::{Waiting, queue};
use quorate_protocol::statement::{self, VoteBody};
use quorate_protocol::wire::{Frame, frame};
use quorate_protocol::words::goodbye_word;
use quorate_tasks::{Task, spawn};
use quorate_telemetry::TraceContext;
use quorate_tls::PeerInfo;
use tokio::sync::{Semaphore, mpsc};
use tokio_stream::wrappers::ReceiverStream;
use tokio_util::sync::CancellationToken;
use tonic::{Status, Streaming};
use tracing::{Instrument as _, Span};

use super::codec::{BadBytes, bad_bytes, decode};
use super::pack::{MAX_FRAME, encode, pack};
use super::{GOODBYE_TIME, Sessions};
use crate::peers::failures::root_cause;

/// Frames that are read, verified and handed over together.
const CHUNK: usize = 64;

/// How many bytes of one stream may wait for the engine. A limit on the number of frames
/// would not bound their memory.
const ROOM: usize = 8 * MAX_FRAME;

/// Encoded frames between the writer and the connection.
const ENCODED: usize = 4;

/// How long the other end may take to end the stream after this end has.
const END_TIME: Duration = Duration::from_secs(1);

/// The two ends of a stream as the transport gives them.
pub struct Ends {
    /// The encoded frames from the peer.
    pub incoming: Streaming<Bytes>,
    /// The encoded frames for the peer.
    pub outgoing: mpsc::Sender<Bytes>,
}

impl Ends {
    /// The sender for [`Ends::outgoing`], and what the transport reads from it.
    pub fn outgoing() -> (mpsc::Sender<Bytes>, ReceiverStream<Bytes>) {
        let (sender, receiver) = mpsc::channel(ENCODED);
        (sender, ReceiverStream::new(receiver))
    }
}

/// Runs one session to its end.
pub async fn serve(sessions: &Arc<Sessions>, peer: PeerInfo, ends: Ends) {
    let stream = sessions.next_stream();
    let node = peer.identity.node_id.clone();
    let span = tracing::info_span!("exchange", stream = stream.0, peer = %node);
    run(sessions, stream, peer, ends).instrument(span).await;
}

/// Ends a stream whose task has failed. The engine would otherwise count the peer as connected, so
/// nobody would dial it again.
struct Unfinished {
    /// It is `None` once the engine has been told.
    mailbox: Option<Mailbox>,
    stream: StreamId,
    closing: CancellationToken,
}

impl Drop for Unfinished {
    fn drop(&mut self) {
        // A drop cannot wait for room in the mailbox, and the threads may be ending.
        if let Some(mailbox) = self.mailbox.take()
            && tokio::runtime::Handle::try_current().is_ok()
        {
            self.closing.cancel();
            let down = Event::StreamDown {
                stream: self.stream,
            };
            spawn(
                "end of a stream",
                Task::job(async move { mailbox.event(down).await }),
            );
        }
    }
}

async fn run(sessions: &Arc<Sessions>, stream: StreamId, peer: PeerInfo, ends: Ends) {
    let mut challenge = [0; 32];
    if let Err(error) = getrandom::fill(&mut challenge) {
        // Without a fresh challenge a replayed hello would pass.
        // Manual: The operating system provided no random bytes for the handshake's challenge, so
        // the node could not open a stream.
        tracing::error!(%error, "exchange.no_randomness");
        return;
    }
    let (queue, waiting) = queue();
    let closing = waiting.closing.clone();
    let up = StreamUp {
        stream,
        peer: peer.identity.node_id.clone(),
        own_certificate: peer.local_certificate_digest,
        peer_certificate: peer.certificate_digest,
        challenge,
        queue,
    };
    if sessions
        .mailbox
        .send(Message::StreamUp(Box::new(up)))
        .await
        .is_err()
    {
        return;
    }
    // Manual: A stream to a peer was opened.
    tracing::debug!(from = %peer.remote_addr, outgoing = peer.outgoing, "exchange.up");

    let mut unfinished = Unfinished {
        mailbox: Some(sessions.mailbox.clone()),
        stream,
        closing: closing.clone(),
    };
    let writing = write(sessions.clone(), stream, waiting, ends.outgoing);
    let writer = spawn("stream to a peer", Task::job(writing.in_current_span()));
    let mut incoming = ends.incoming.ready_chunks(CHUNK);
    let mut goodbye = None;
    let read = read(sessions, stream, &mut incoming, &mut goodbye);
    let why = tokio::select! {
        () = closing.cancelled() => {
            "this node closed it, and logged the reason as `stream.closed`".to_owned()
        }
        ended = read => {
            // Manual: The node receives nothing more on a stream from a peer. The event gives the
            // reason.
            tracing::debug!(why = %ended, "exchange.read_ended");
            ended
        }
    };
    sessions
        .failures
        .stream_failed(&peer, "Exchange", &goodbye.unwrap_or(why));
    // This end is done: whatever waits, a goodbye above all, may still leave, and the
    // other end may still end the stream by itself.
    closing.cancel();
    let drain = async {
        let _ = writer.await;
        // Of a stream that ends within a frame tonic repeats the error for ever, and never yields.
        while let Some(chunk) = incoming.next().await
            && chunk.iter().all(Result::is_ok)
        {}
    };
    if tokio::time::timeout(END_TIME, drain).await.is_err() {
        // A peer that neither reads nor closes would hold its queued frames for ever.
        peer.cancel.cancel();
    }
    // A driver that is gone has no streams to forget.
    let _ = sessions.mailbox.event(Event::StreamDown { stream }).await;
    unfinished.mailbox = None;
    // Manual: A stream to a peer ended.
    tracing::debug!("exchange.down");
}

/// Reads until the stream ends, and returns the cause. `goodbye` gets the peer's own reason.
async fn read(
    sessions: &Sessions,
    stream: StreamId,
    incoming: &mut (impl futures_util::Stream<Item = Vec<Result<Bytes, Status>>> + Unpin),
    goodbye: &mut Option<String>,
) -> String {
    let limiter: DefaultDirectRateLimiter =
        RateLimiter::direct(Quota::per_second(sessions.frames_per_sec));
    let room = Arc::new(Semaphore::new(ROOM));
    while let Some(chunk) = incoming.next().await {
        sessions.admission.linger().await;
        let mut frames = Vec::with_capacity(chunk.len());
        let mut sizes = Vec::with_capacity(chunk.len());
        let mut end = None;
        for item in chunk {
            match item
                .map_err(Err)
                .and_then(|bytes| Ok((bytes.len(), decode(&bytes).map_err(Ok)?)))
            {
                Ok((size, frame)) => {
                    if let Some(frame::Body::Goodbye(said)) = &frame.body {
                        let reason = goodbye_word(said.reason());
                        *goodbye = Some(format!(
                            "the peer closed it with {reason}: {:.200}",
                            said.detail
                        ));
                    }
                    frames.push(frame);
                    sizes.push(size);
                }
                Err(Ok(bad)) => end = Some(Ended::Bad(bad)),
                Err(Err(status)) => {
                    end = Some(match bad_bytes(&status) {
                        Some(bad) => Ended::Bad(bad),
                        None => Ended::Status(status),
                    });
                }
            }
            if end.is_some() {
                break;
            }
        }
        let received = sessions.meter.gossip_messages.of(["received"]);
        received.inc_by(frames.len() as u64);
        let mut arrival = Arrival::now();
        arrival.together = frames.len();
        let is_small = sizes.iter().sum::<usize>() < SMALL;
        if !is_small {
            frames = sessions.prewarmer.frames(frames).await;
        }
        arrival.checked = Instant::now();
        for (frame, size) in frames.into_iter().zip(sizes) {
            if limiter.check().is_err() {
                sessions.meter.rate_limited.of(["frames"]).inc();
                limiter.until_ready().await;
            }
            // A frame is at most 1 MiB, and the room is never closed.
            let size = u32::try_from(size).unwrap_or(u32::MAX);
            let Ok(room) = Arc::clone(&room).acquire_many_owned(size).await else {
                return Gone.to_string();
            };
            let span = span_of(&frame);
            let received = Received {
                stream,
                frame,
                arrival,
                is_small,
                span,
                room,
            };
            let message = Message::Frame(Box::new(received));
            if sessions.mailbox.send(message).await.is_err() {
                return Gone.to_string();
            }
        }
        match end {
            None => {}
            Some(Ended::Status(status)) => return root_cause(&status),
            Some(Ended::Bad(bad)) => {
                sessions.meter.gossip_messages_malformed.inc();
                // Manual: A peer sent bytes that are not a valid frame.
                tracing::warn!(why = %bad.why, "exchange.bad_frame");
                let event = Event::BadFrame {
                    stream,
                    subject_digest: bad.digest,
                    why: bad.why,
                };
                if sessions.mailbox.event(event).await.is_err() {
                    return Gone.to_string();
                }
                // The engine closes the stream; that ends this future.
                tokio::time::sleep(END_TIME).await;
                return "a bad frame".to_owned();
            }
        }
    }
    "the peer closed the stream".to_owned()
}

enum Ended {
    Bad(BadBytes),
    Status(Status),
}

/// The span that a frame is handled in; it names the trace of what is in it.
fn span_of(frame: &Frame) -> Span {
    let span = tracing::debug_span!("frame.receive", votes = tracing::field::Empty);
    if let Some(frame::Body::Batch(batch)) = &frame.body {
        span.record("votes", batch.votes.len());
        if tracing::enabled!(tracing::Level::DEBUG) {
            span.in_scope(|| batch.votes.iter().for_each(trace_vote));
        }
    }
    span
}

/// Notes a vote's arrival under the trace that it carries, or under the one that
/// belongs to its transaction.
fn trace_vote(vote: &quorate_protocol::wire::TracedVote) {
    let Some(signed) = &vote.vote else { return };
    let Ok((header, body)) = statement::parse::<VoteBody>(&signed.statement) else {
        return;
    };
    let derived = TraceContext::decision(&header.cluster_id, &body.tx_id);
    // A context of another trace is the sender's mistake and misleads nobody here.
    let context = vote
        .traceparent
        .parse()
        .ok()
        .filter(|c: &TraceContext| c.trace_id == derived.trace_id)
        .unwrap_or(derived);
    // Manual: A vote arrived on the stream from a peer.
    tracing::debug!(
        trace_id = %context.trace_id, parent_span_id = %context.span_id,
        tx_id = %body.tx_id, node_id = %header.node_id, "vote.receive"
    );
}

/// Writes what waits, packed, until the queue is closed or the other end is gone.
async fn write(
    sessions: Arc<Sessions>,
    stream: StreamId,
    mut waiting: Waiting,
    outgoing: mpsc::Sender<Bytes>,
) {
    let mut frames = Vec::new();
    loop {
        tokio::select! {
            biased;
            taken = waiting.frames.recv_many(&mut frames, CHUNK) => {
                if taken == 0 {
                    return;
                }
            }
            () = waiting.closing.cancelled() => {
                // Another thread may have queued the goodbye after the branch above was polled.
                frames.extend(std::iter::from_fn(|| waiting.frames.try_recv().ok()));
                if frames.is_empty() {
                    return;
                }
            }
            () = outgoing.closed() => return,
        }
        tokio::select! {
            biased;
            () = waiting.closing.cancelled() => {}
            () = sessions.admission.linger() => {}
        }
        if waiting.has_drained() {
            // Manual: The send queue of a stream was full, and has room again.
            tracing::info!("exchange.drained");
            let drained = sessions.mailbox.event(Event::Drained { stream });
            if drained.await.is_err() {
                return;
            }
        }
        for frame in pack(frames.drain(..), MAX_FRAME) {
            // Also a frame that waits already when the stream is closed waits no longer.
            let cut = async {
                waiting.closing.cancelled().await;
                tokio::time::sleep(GOODBYE_TIME).await;
            };
            let sent = tokio::select! {
                biased;
                sent = outgoing.send(encode(frame)) => sent.is_ok(),
                () = cut => false,
            };
            if !sent {
                return;
            }
            sessions.meter.gossip_messages.of(["sent"]).inc();
        }
    }
}

#[cfg(test)]
mod tests {
    use std::num::NonZeroU32;

    use quorate_crypto::CachedVerifier;
    use quorate_node_common::shared::mailbox::Mailbox;
    use quorate_node_common::shared::prewarm::Prewarmer;
    use quorate_node_common::shared::queue::{CAPACITY, Enqueued, Queue};
    use quorate_protocol::NodeId;
    use quorate_protocol::wire::{Goodbye, Ping};
    use quorate_tls::Registry;
    use tokio_util::sync::CancellationToken;

    use super::super::Admission;
    use super::*;

    struct Bench {
        queue: Queue,
        messages: mpsc::Receiver<Message>,
        sent: mpsc::Receiver<Bytes>,
        writer: tokio::task::JoinHandle<()>,
    }

    fn sessions() -> (Arc<Sessions>, mpsc::Receiver<Message>) {
        let (mailbox, messages) = Mailbox::new();
        let sessions = Arc::new(Sessions::new(
            NodeId::new("node1").unwrap(),
            mailbox,
            Prewarmer::new(
                quorate_node_common::shared::rules::InForce::new(
                    quorate_testkit::Cluster::new(1, 1).rules().clone(),
                ),
                Arc::new(CachedVerifier::default()),
            ),
            Arc::new(Admission::new(Registry::new())),
            Arc::default(),
            NonZeroU32::MIN,
            CancellationToken::new(),
        ));
        (sessions, messages)
    }

    fn bench() -> Bench {
        let (sessions, messages) = sessions();
        let (queue, waiting) = queue();
        let (outgoing, sent) = mpsc::channel(ENCODED);
        let writer = tokio::spawn(write(sessions, StreamId(1), waiting, outgoing));
        Bench {
            queue,
            messages,
            sent,
            writer,
        }
    }

    fn ping(token: u64) -> Frame {
        Frame {
            body: Some(frame::Body::Ping(Ping { token })),
        }
    }

    #[tokio::test]
    async fn a_peer_that_does_not_read_loses_one_stretch_and_is_then_resynchronised() {
        let mut bench = bench();
        let mut accepted = 0;
        loop {
            match bench.queue.offer(ping(accepted)) {
                Enqueued::Yes => accepted += 1,
                Enqueued::NowFull => break,
                other => panic!("{other:?}"),
            }
        }
        assert!(accepted >= CAPACITY as u64);
        assert_eq!(bench.queue.offer(ping(0)), Enqueued::Dropped);
        // The peer reads again: all that was accepted comes, in order.
        for token in 0..accepted {
            let bytes = bench.sent.recv().await.unwrap();
            assert_eq!(decode(&bytes).unwrap(), ping(token));
        }
        match bench.messages.recv().await.unwrap() {
            Message::Event(event, _) => {
                assert_eq!(
                    *event,
                    Event::Drained {
                        stream: StreamId(1)
                    }
                );
            }
            _ => panic!("another message"),
        }
        assert_eq!(bench.queue.offer(ping(7)), Enqueued::Yes);
        assert_eq!(decode(&bench.sent.recv().await.unwrap()).unwrap(), ping(7));
    }

    #[tokio::test]
    async fn a_goodbye_is_the_last_word() {
        let mut bench = bench();
        bench.queue.offer(ping(1));
        bench.queue.clone().close(Goodbye::default());
        assert_eq!(decode(&bench.sent.recv().await.unwrap()).unwrap(), ping(1));
        let last = decode(&bench.sent.recv().await.unwrap()).unwrap();
        assert!(matches!(last.body, Some(frame::Body::Goodbye(_))));
        assert!(bench.sent.recv().await.is_none());
        bench.writer.await.unwrap();
    }

    #[tokio::test(flavor = "multi_thread")]
    async fn a_goodbye_that_is_queued_while_the_writer_polls_is_sent() {
        let (sessions, _messages) = sessions();
        for round in 0..20_000_u32 {
            let (queue, waiting) = queue();
            let (outgoing, mut sent) = mpsc::channel(ENCODED);
            tokio::spawn(write(sessions.clone(), StreamId(1), waiting, outgoing));
            // Varies the moment at which the stream is closed.
            (0..round % 1000).for_each(|_| std::hint::spin_loop());
            queue.close(Goodbye::default());
            assert!(sent.recv().await.is_some(), "lost in round {round}");
        }
    }

    #[tokio::test(start_paused = true)]
    async fn a_writer_that_waits_already_is_cut_when_the_stream_is_closed() {
        let mut bench = bench();
        for token in 0..100 {
            bench.queue.offer(ping(token));
        }
        // Once all places are taken, the writer waits for the next one.
        while bench.sent.len() < ENCODED {
            tokio::task::yield_now().await;
        }
        let queue = bench.queue.clone();
        queue.close(Goodbye::default());
        tokio::time::timeout(Duration::from_secs(10), &mut bench.writer)
            .await
            .expect("the writer gives up")
            .unwrap();
    }

    #[tokio::test(start_paused = true)]
    async fn a_goodbye_does_not_wait_for_who_does_not_read() {
        let bench = bench();
        for token in 0..100 {
            bench.queue.offer(ping(token));
        }
        bench.queue.clone().close(Goodbye::default());
        // Nobody reads from `sent`; the clock is the test's.
        tokio::time::timeout(Duration::from_secs(10), bench.writer)
            .await
            .expect("the writer gives up")
            .unwrap();
    }
}

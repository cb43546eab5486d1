//! Queues outgoing PBFT messages for the other members.
//!
//! Sending never blocks. A message that does not fit in the queue is dropped, and the protocol
//! sends it again if it is still needed.

use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::Bytes;
use parking_lot::Mutex;
use prost::Message as _;
use quorate_pbft::Message;
use quorate_protocol::NodeId;
use quorate_protocol::segment::Head;
use quorate_protocol::wire::{PbftFrame, PbftMessage};
use tokio::sync::{OwnedSemaphorePermit, Semaphore, mpsc};

use super::MAX_FRAME;
use crate::packed::{pack, unpack_up_to};

/// A smaller batch fits into a packet or two anyway.
const COMPRESSED_FROM: usize = 2_048;

/// Bytes that may wait for one stream: of batches, and of all else.
const ROOM: [usize; 2] = [12 << 20, 2 << 20];

/// What a frame takes in memory beside its bytes.
const OVERHEAD: usize = 1_024;

type Queued = (PbftFrame, OwnedSemaphorePermit);

/// The process at the other end of a stream.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Process {
    /// The random number that it has drawn at its start.
    pub id: u64,
    /// Whether it reads compressed batches. Releases before 0.3.0 do not.
    pub accepts_compression: bool,
}

struct Queue {
    process: Process,
    sender: mpsc::UnboundedSender<Queued>,
    room: [Arc<Semaphore>; 2],
}

/// What is to be sent on one stream.
pub struct Outbox(mpsc::UnboundedReceiver<Queued>);

impl Outbox {
    /// The next frame; none when later streams have replaced this one.
    pub async fn next(&mut self) -> Option<PbftFrame> {
        self.0.recv().await.map(|(frame, _)| frame)
    }
}

/// The queues to each member, newest first. One process may have two streams, because both ends may
/// dial at once. One member may have two processes, and the older process must still receive the
/// segment that tells it to stop.
#[derive(Default)]
pub(super) struct Links(Mutex<BTreeMap<NodeId, Vec<Queue>>>);

pub(super) fn frame(base: Head, message: Option<Message>) -> PbftFrame {
    PbftFrame {
        base_number: base.number,
        base: Bytes::copy_from_slice(&base.digest),
        message: message.map(|it| PbftMessage { kind: Some(it) }),
        ..PbftFrame::default()
    }
}

/// The frame with a compressed batch, if the message is a batch that gets smaller.
fn compressed(base: Head, message: &Message) -> Option<PbftFrame> {
    let batch = match message {
        Message::Batch(batch) if batch.len() >= COMPRESSED_FROM => batch,
        _ => return None,
    };
    let packed = pack(batch);
    (packed.len() < batch.len()).then(|| PbftFrame {
        // The copy has no spare capacity, which a queue would hold without counting it.
        compressed_batch: Bytes::copy_from_slice(&packed),
        ..frame(base, None)
    })
}

/// The message in a frame. It shares no memory with the frame, which one kept vote would hold whole.
pub(super) fn message_in(frame: PbftFrame) -> Option<Message> {
    let Some(message) = frame.message else {
        let batch = unpack_up_to(&frame.compressed_batch, MAX_FRAME)?;
        return Some(Message::Batch(batch.into()));
    };
    match message.kind {
        Some(Message::Batch(batch)) if batch.len() > MAX_FRAME / 32 => Some(Message::Batch(batch)),
        _ => PbftMessage::decode(&*message.encode_to_vec()).ok()?.kind,
    }
}

impl Links {
    pub(super) fn add(&self, peer: &NodeId, process: Process) -> Outbox {
        let (sender, receiver) = mpsc::unbounded_channel();
        let mut links = self.0.lock();
        let queues = links.entry(peer.clone()).or_default();
        queues.retain(|it| !it.sender.is_closed());
        queues.truncate(3);
        queues.insert(
            0,
            Queue {
                process,
                sender,
                room: ROOM.map(|bytes| Semaphore::new(bytes).into()),
            },
        );
        Outbox(receiver)
    }

    pub(super) fn has(&self, peer: &NodeId) -> bool {
        self.0
            .lock()
            .get(peer)
            .into_iter()
            .flatten()
            .any(|it| !it.sender.is_closed())
    }

    /// Sends a message to these peers. A batch is compressed once for all of them.
    pub(super) fn send(&self, peers: &[NodeId], base: Head, message: Message) {
        let kind = usize::from(!matches!(message, Message::Batch(_)));
        let compressed = compressed(base, &message);
        let plain = frame(base, Some(message));
        let links = self.0.lock();
        for queues in peers.iter().filter_map(|peer| links.get(peer)) {
            let mut open = queues.iter().filter(|queue| !queue.sender.is_closed());
            let Some(latest) = open.next() else { continue };
            let older = open.find(|queue| queue.process.id != latest.process.id);
            for queue in older.into_iter().chain([latest]) {
                let frame = match &compressed {
                    Some(compressed) if queue.process.accepts_compression => compressed,
                    _ => &plain,
                };
                let len = (frame.encoded_len() + OVERHEAD) as u32;
                if let Ok(room) = queue.room[kind].clone().try_acquire_many_owned(len) {
                    let _ = queue.sender.send((frame.clone(), room));
                }
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The frame in which a batch of so many equal bytes reaches a peer.
    fn sent(len: usize, accepts_compression: bool) -> PbftFrame {
        let links = Links::default();
        let peer = NodeId::new("peer").unwrap();
        let mut outbox = links.add(
            &peer,
            Process {
                id: 1,
                accepts_compression,
            },
        );
        links.send(
            &[peer],
            Head::behind(&[0; 32]),
            Message::Batch(vec![7; len].into()),
        );
        outbox.0.try_recv().unwrap().0
    }

    #[test]
    fn a_batch_is_compressed_only_for_a_peer_that_accepts_that() {
        for accepts_compression in [true, false] {
            let frame = sent(100_000, accepts_compression);
            assert_eq!(frame.encoded_len() < 1_000, accepts_compression);
            assert_eq!(
                message_in(frame),
                Some(Message::Batch(vec![7; 100_000].into()))
            );
        }
    }

    #[test]
    fn a_compressed_batch_may_be_no_larger_than_a_frame() {
        assert!(message_in(sent(MAX_FRAME, true)).is_some());
        assert!(message_in(sent(MAX_FRAME + 1, true)).is_none());
    }
}

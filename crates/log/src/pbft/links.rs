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

/// Bytes that may wait for one stream: of batches, and of all else.
const ROOM: [usize; 2] = [12 << 20, 2 << 20];

/// What a frame takes in memory beside its bytes.
const OVERHEAD: usize = 1_024;

type Queued = (PbftFrame, OwnedSemaphorePermit);

struct Queue {
    process: u64,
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

impl Links {
    pub(super) fn add(&self, peer: &NodeId, process: u64) -> Outbox {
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

    pub(super) fn send(&self, peer: &NodeId, base: Head, message: Message) {
        let kind = usize::from(!matches!(message, Message::Batch(_)));
        let (frame, links) = (frame(base, Some(message)), self.0.lock());
        let mut queues = links
            .get(peer)
            .into_iter()
            .flatten()
            .filter(|it| !it.sender.is_closed());
        let Some(latest) = queues.next() else { return };
        let len = (frame.encoded_len() + OVERHEAD) as u32;
        for queue in queues
            .find(|it| it.process != latest.process)
            .into_iter()
            .chain([latest])
        {
            if let Ok(room) = queue.room[kind].clone().try_acquire_many_owned(len) {
                let _ = queue.sender.send((frame.clone(), room));
            }
        }
    }
}

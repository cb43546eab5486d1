//! Implements the bounded outgoing queue of one peer stream. The driver never waits for a
//! peer, so frames are dropped when the task that writes to the stream falls behind.

use std::sync::Arc;

use parking_lot::Mutex;
use quorate_protocol::wire::{Frame, Goodbye, frame};
use tokio::sync::mpsc;
use tokio_util::sync::CancellationToken;

/// How many frames wait for a peer before further ones are dropped.
pub const CAPACITY: usize = 1024;

/// What became of a frame.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Enqueued {
    /// It waits to be sent.
    Yes,
    /// It was dropped, and the queue was not full before: the engine must know.
    NowFull,
    /// It was dropped, as others before.
    Dropped,
    /// The stream has ended.
    Gone,
}

/// Whether frames are being dropped. The lock is held while the queue is checked and the
/// flag is set. Otherwise the queue could empty in between, and nobody would report it as
/// drained.
#[derive(Clone, Debug, Default)]
struct Full(Arc<Mutex<bool>>);

/// The driver's end.
#[derive(Clone, Debug)]
pub struct Queue {
    frames: mpsc::Sender<Frame>,
    full: Full,
    closing: CancellationToken,
}

/// The writer's end.
pub struct Waiting {
    /// The frames that wait to be sent.
    pub frames: mpsc::Receiver<Frame>,
    full: Full,
    /// The stream is to be closed once what waits is written.
    pub closing: CancellationToken,
}

/// Creates the queue of one stream, and returns the driver's end and the writer's end.
pub fn queue() -> (Queue, Waiting) {
    queue_of(CAPACITY)
}

fn queue_of(capacity: usize) -> (Queue, Waiting) {
    let (sender, receiver) = mpsc::channel(capacity);
    let full = Full::default();
    let closing = CancellationToken::new();
    let queue = Queue {
        frames: sender,
        full: full.clone(),
        closing: closing.clone(),
    };
    let waiting = Waiting {
        frames: receiver,
        full,
        closing,
    };
    (queue, waiting)
}

impl Queue {
    /// Queues a frame or drops it. After [`Enqueued::NowFull`], all frames are dropped until
    /// [`Waiting::has_drained`] returns true, so that the peer misses one contiguous range.
    pub fn offer(&self, frame: Frame) -> Enqueued {
        let mut full = self.full.0.lock();
        if *full {
            return Enqueued::Dropped;
        }
        match self.frames.try_send(frame) {
            Ok(()) => Enqueued::Yes,
            Err(mpsc::error::TrySendError::Closed(_)) => Enqueued::Gone,
            Err(mpsc::error::TrySendError::Full(_)) => {
                *full = true;
                Enqueued::NowFull
            }
        }
    }

    /// How many frames wait.
    pub(crate) fn len(&self) -> usize {
        self.frames.max_capacity() - self.frames.capacity()
    }

    /// Says goodbye, if there is room, and closes the stream.
    pub fn close(self, goodbye: Goodbye) {
        let body = Some(frame::Body::Goodbye(goodbye));
        // Without room the peer goes without a goodbye.
        let _ = self.frames.try_send(Frame { body });
        self.closing.cancel();
    }
}

impl Waiting {
    /// Returns true if the queue was full and has room again, and then accepts frames again.
    /// Call it after taking frames out.
    pub fn has_drained(&self) -> bool {
        let mut full = self.full.0.lock();
        let drained = *full && self.frames.len() * 2 <= self.frames.max_capacity();
        *full &= !drained;
        drained
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_full_queue_drops_until_it_has_drained() {
        let (queue, mut waiting) = queue_of(4);
        for _ in 0..4 {
            assert_eq!(queue.offer(Frame::default()), Enqueued::Yes);
        }
        assert!(!waiting.has_drained());
        assert_eq!(queue.offer(Frame::default()), Enqueued::NowFull);
        assert_eq!(queue.offer(Frame::default()), Enqueued::Dropped);
        waiting.frames.try_recv().unwrap();
        assert!(!waiting.has_drained(), "still more than half");
        assert_eq!(queue.offer(Frame::default()), Enqueued::Dropped);
        waiting.frames.try_recv().unwrap();
        assert!(waiting.has_drained());
        assert!(!waiting.has_drained(), "said once");
        assert_eq!(queue.offer(Frame::default()), Enqueued::Yes);
    }

    #[test]
    fn closing_says_goodbye_last() {
        let (queue, mut waiting) = queue_of(4);
        queue.offer(Frame::default());
        queue.clone().close(Goodbye::default());
        assert!(waiting.closing.is_cancelled());
        assert_eq!(waiting.frames.try_recv().unwrap(), Frame::default());
        let last = waiting.frames.try_recv().unwrap();
        assert!(matches!(last.body, Some(frame::Body::Goodbye(_))));
        drop(waiting);
        assert_eq!(queue.offer(Frame::default()), Enqueued::Gone);
    }
}

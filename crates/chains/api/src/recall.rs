//! Ends the sends that are under way when the engine takes its deliveries back.
//!
//! A send can wait for the audit store, a signer, a rate limit or another endpoint. Dropping its
//! future ends all those waits at once, so none of them needs to know about pauses.

use std::future::poll_fn;
use std::pin::pin;
use std::task::Poll;

use tokio::sync::watch;

/// Issues a [`Lease`] for each send, and ends all leases together.
#[derive(Default)]
pub struct Recall(watch::Sender<()>);

/// Lets a send run until the next recall. Take the lease before reading what is to be sent.
pub struct Lease(watch::Receiver<()>);

impl Recall {
    /// A lease that lasts until the next [`Self::end_leases`].
    pub fn lease(&self) -> Lease {
        Lease(self.0.subscribe())
    }

    /// Ends all leases. None of their sends takes another step after this has returned.
    pub fn end_leases(&self) {
        self.0.send_replace(());
    }
}

impl Lease {
    /// Runs a send. Returns `None` if it was recalled, although an endpoint may have received it.
    pub async fn run<F: Future>(self, send: F) -> Option<F::Output> {
        let mut recalls = self.0.clone();
        let mut send = pin!(send);
        let guarded = poll_fn(|context| {
            // This is a read lock, which makes a recall on another thread wait for the step.
            let lease = self.0.borrow();
            if lease.has_changed() {
                return Poll::Ready(None);
            }
            send.as_mut().poll(context).map(Some)
        });
        tokio::select! {
            biased;
            result = guarded => result,
            _ = recalls.changed() => None,
        }
    }
}

#[cfg(test)]
mod tests {
    use std::future::{pending, ready};

    use futures_util::FutureExt as _;

    use super::*;

    #[test]
    fn a_recall_ends_waiting_and_unstarted_sends_but_no_later_ones() {
        let recall = Recall::default();
        let unstarted = recall.lease();
        let mut waiting = pin!(recall.lease().run(pending::<()>()));
        assert_eq!(waiting.as_mut().now_or_never(), None);
        recall.end_leases();
        assert_eq!(waiting.now_or_never(), Some(None));
        assert_eq!(unstarted.run(ready(1)).now_or_never(), Some(None));
        assert_eq!(recall.lease().run(ready(1)).now_or_never(), Some(Some(1)));
    }
}

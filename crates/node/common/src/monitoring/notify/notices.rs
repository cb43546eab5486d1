//! Events that only this node knows, such as a pause. They are not in the replicated log, so those
//! that have not been sent are lost when the node stops.

use quorate_protocol::wire::Request;
use tokio::sync::watch;

use super::Kind;

/// The most notices that wait. A message shows only a few, and counts the others.
const MOST: usize = 2_000;

/// An event of this node that the replicated log does not show.
pub struct Notice {
    /// What has happened.
    pub kind: Kind,
    /// It is empty if the notice is about no request.
    pub request: Request,
    /// A human-readable sentence about it.
    pub text: String,
}

impl Notice {
    /// A notice about one request.
    pub fn new(kind: Kind, request: Request, text: String) -> Self {
        Self {
            kind,
            request,
            text,
        }
    }
}

/// The notices that wait for the notifier.
#[derive(Clone, Default)]
pub struct Notices(watch::Sender<Vec<Notice>>);

impl Notices {
    /// Does nothing unless a notifier listens.
    pub fn add(&self, notice: impl FnOnce() -> Notice) {
        if self.0.receiver_count() > 0 {
            self.0
                .send_modify(|all| all.extend((all.len() < MOST).then(notice)));
        }
    }

    /// Makes the node keep notices, for as long as the receiver exists.
    pub fn listen(&self) -> watch::Receiver<Vec<Notice>> {
        self.0.subscribe()
    }

    /// Removes and returns the notices that wait.
    pub fn take(&self) -> Vec<Notice> {
        self.0.send_replace(Vec::new())
    }
}

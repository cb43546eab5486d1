//! Events that only this node knows, such as a pause. They are not in the replicated log, so those
//! that have not been sent are lost when the node stops.

use quorate_protocol::wire::Request;
use tokio::sync::watch;

use super::Kind;

/// The most notices that wait. A message shows only a few, and counts the others.
const MOST: usize = 2_000;

pub(crate) struct Notice {
    pub(crate) kind: Kind,
    /// It is empty if the notice is about no request.
    pub(crate) request: Request,
    pub(crate) text: String,
}

impl Notice {
    pub(crate) fn new(kind: Kind, request: Request, text: String) -> Self {
        Self {
            kind,
            request,
            text,
        }
    }
}

/// The notices that wait for the notifier.
#[derive(Clone, Default)]
pub(crate) struct Notices(watch::Sender<Vec<Notice>>);

impl Notices {
    /// Does nothing unless a notifier listens.
    pub(crate) fn add(&self, notice: impl FnOnce() -> Notice) {
        if self.0.receiver_count() > 0 {
            self.0
                .send_modify(|all| all.extend((all.len() < MOST).then(notice)));
        }
    }

    pub(crate) fn listen(&self) -> watch::Receiver<Vec<Notice>> {
        self.0.subscribe()
    }

    pub(crate) fn take(&self) -> Vec<Notice> {
        self.0.send_replace(Vec::new())
    }
}

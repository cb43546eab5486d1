//! Signals the stages of a graceful shutdown to the components of a node.

use std::time::Duration;

use tokio_util::sync::CancellationToken;

/// The stages of a shutdown. Components can wait for a stage, but cannot start one.
#[derive(Default)]
pub(super) struct Shutdown {
    requested: CancellationToken,
    stopping: CancellationToken,
    ending: CancellationToken,
}

impl Shutdown {
    /// The token that an operator cancels to ask for a shutdown.
    pub(super) fn request(&self) -> CancellationToken {
        self.requested.clone()
    }

    /// Is cancelled when the node stops accepting new work.
    pub(super) fn stopping(&self) -> CancellationToken {
        self.stopping.child_token()
    }

    /// Is cancelled when the node stops waiting for its clients' answers.
    pub(super) fn ending(&self) -> CancellationToken {
        self.ending.child_token()
    }

    /// Goes through both stages. Between them, the work in progress gets `patience` to finish.
    pub(super) async fn run(&self, patience: Duration, work: impl Future<Output = ()>) {
        self.stopping.cancel();
        let _ = tokio::time::timeout(patience, work).await;
        self.ending.cancel();
    }
}

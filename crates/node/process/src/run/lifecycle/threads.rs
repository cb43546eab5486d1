//! Owns the tokio runtime of a node. It shuts the runtime down when the node stops, crashes
//! or fails to start.

use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use quorate_protocol::NodeId;
use tokio::runtime::{Builder, Handle, Runtime};
use tokio::sync::watch;
use tokio_util::sync::CancellationToken;

use crate::run::driver::{Driver, Stopped};
use crate::run::parts::StartError;

/// How long the threads may take to end.
const THREADS_TIME: Duration = Duration::from_secs(5);

/// A node's threads, until somebody takes them to end them.
#[derive(Clone)]
pub(super) struct Threads(Arc<Mutex<Option<Runtime>>>);

impl Threads {
    fn take(&self) -> Option<Runtime> {
        self.0.lock().take()
    }

    /// Shuts the runtime down. Returns true once the node's tasks are gone, and false if
    /// somebody else is already shutting it down.
    pub(super) async fn end(&self) -> bool {
        let Some(runtime) = self.take() else {
            return false;
        };
        let end = tokio::task::spawn_blocking(move || runtime.shutdown_timeout(THREADS_TIME));
        // A panic in there leaves nothing to be done.
        let _ = end.await;
        true
    }

    /// Ends them, and waits for nothing.
    pub(super) fn leave(&self) {
        if let Some(runtime) = self.take() {
            runtime.shutdown_background();
        }
    }
}

/// A guard that shuts the runtime down if the start is abandoned. The runtime cannot be a
/// plain local variable, because it must not be dropped in an async context.
pub(crate) struct Starting {
    pub(super) handle: Handle,
    pub(super) threads: Threads,
    is_done: bool,
}

impl Starting {
    /// Starts a runtime with one worker. A second worker would be woken for almost every message,
    /// and find nothing to do. Whatever takes long runs on the runtime's blocking threads.
    pub(super) fn new(node_id: &NodeId) -> Result<Self, StartError> {
        let runtime = Builder::new_multi_thread()
            .worker_threads(1)
            .thread_name(format!("quorate-{node_id}"))
            .enable_all()
            .build()
            .map_err(|error| StartError::Runtime(error.to_string()))?;
        Ok(Self {
            handle: runtime.handle().clone(),
            threads: Threads(Arc::new(Mutex::new(Some(runtime)))),
            is_done: false,
        })
    }

    /// The node has started: its handle ends them.
    pub(super) fn done(mut self) {
        self.is_done = true;
    }
}

impl Drop for Starting {
    fn drop(&mut self) {
        if !self.is_done {
            self.threads.leave();
        }
    }
}

/// Shuts the node down when the driver ends.
pub(super) struct Life {
    pub(super) threads: Threads,
    pub(super) ended: watch::Sender<Option<Stopped>>,
}

impl Life {
    /// Runs the driver; when it ends by itself, the node goes down as in a crash.
    pub(super) async fn run(self, driver: Driver, drained: CancellationToken) {
        let stopped = driver.run().await;
        if stopped == Stopped::Shutdown {
            self.ended.send_replace(Some(stopped));
            drained.cancel();
            return;
        }
        // Not on one of the threads that end.
        std::thread::spawn(move || {
            if let Some(runtime) = self.threads.take() {
                runtime.shutdown_timeout(THREADS_TIME);
            }
            self.ended.send_replace(Some(stopped));
        });
    }
}

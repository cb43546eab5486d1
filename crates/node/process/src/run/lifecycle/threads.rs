//! Owns the tokio runtime of a node. It shuts the runtime down when the node stops, crashes
//! or fails to start.

use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use quorate_node_driver::driver::{Driver, Stopped};
use quorate_protocol::NodeId;
use quorate_tasks::{End, Supervisor, Task, spawn};
use tokio::runtime::{Builder, Handle, Runtime};
use tokio::sync::watch;
use tokio_util::sync::CancellationToken;

use crate::run::parts::StartError;

/// How long the threads may take to end.
const THREADS_TIME: Duration = Duration::from_secs(5);

/// A node's threads, until somebody takes them to end them.
#[derive(Clone)]
pub(super) struct Threads {
    runtime: Arc<Mutex<Option<Runtime>>>,
    /// It is in charge of the tasks on these threads.
    pub(super) supervisor: Supervisor,
}

impl Threads {
    fn take(&self) -> Option<Runtime> {
        self.supervisor.close();
        self.runtime.lock().take()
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
        let supervisor = Supervisor::default();
        let adopting = supervisor.clone();
        let runtime = Builder::new_multi_thread()
            .worker_threads(1)
            .thread_name(format!("quorate-{node_id}"))
            .on_thread_start(move || adopting.adopt_thread())
            .enable_all()
            .build()
            .map_err(|error| StartError::Runtime(error.to_string()))?;
        Ok(Self {
            handle: runtime.handle().clone(),
            threads: Threads {
                runtime: Arc::new(Mutex::new(Some(runtime))),
                supervisor,
            },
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

/// Shuts the node down when the driver ends, or when another task fails that signing depends on.
#[derive(Clone)]
pub(super) struct Life {
    pub(super) threads: Threads,
    pub(super) ended: watch::Sender<Option<Stopped>>,
}

impl Life {
    /// Starts the driver. `drained` is cancelled when it has ended as it was asked to.
    pub(super) fn start(self, driver: Driver, drained: CancellationToken) {
        let life = self.clone();
        let drive = async move {
            let stopped = driver.run().await;
            if stopped == Stopped::Shutdown {
                life.ended.send_replace(Some(stopped));
                drained.cancel();
            } else {
                life.end(stopped);
            }
            End::Done
        };
        spawn("driver", Task::vital(drive));
        let await_failure = async move {
            let failure = self.threads.supervisor.fatal().await;
            self.end(Stopped::Failed(format!(
                "{failure}. This is a bug in Quorate, so report it with the event `task.failed` \
                 from the log output"
            )));
        };
        spawn("end of the node", Task::job(await_failure));
    }

    /// Takes the node down as a crash does.
    fn end(self, stopped: Stopped) {
        // Whoever has taken the threads reports the end, once the data directory is free.
        let Some(runtime) = self.threads.take() else {
            return;
        };
        // This cannot run on one of the threads that end.
        std::thread::spawn(move || {
            runtime.shutdown_timeout(THREADS_TIME);
            self.ended.send_replace(Some(stopped));
        });
    }
}

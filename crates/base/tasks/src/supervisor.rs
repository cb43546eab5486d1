//! Records the failures of one runtime's tasks.

use std::any::Any;
use std::cell::OnceCell;
use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use parking_lot::Mutex;
use tokio::sync::{broadcast, watch};
use tokio::time::Instant;

thread_local! {
    static CURRENT: OnceCell<Supervisor> = const { OnceCell::new() };
}

/// How a task has failed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Cause {
    /// It panicked. Only the log output has the message, because a message can quote a payment.
    Panicked,
    /// It returned although its work goes on.
    EndedEarly,
}

/// What follows from a failure.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Consequence {
    /// The task starts again after this pause.
    Restart(Duration),
    /// The node ends.
    NodeEnds,
    /// One piece of work was left undone.
    WorkDropped,
}

/// The latest failure of the tasks with one name.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Failure {
    /// The name.
    pub task: &'static str,
    /// How the task failed.
    pub cause: Cause,
    /// What followed.
    pub consequence: Consequence,
    /// When it failed.
    pub at: Instant,
    /// How often tasks with this name have failed in all.
    pub count: u64,
}

impl fmt::Display for Failure {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let cause = match self.cause {
            Cause::Panicked => "panicked",
            Cause::EndedEarly => "ended early",
        };
        write!(f, "the task \"{}\" {cause}", self.task)?;
        if self.count > 1 {
            write!(f, " ({} failures so far)", self.count)?;
        }
        match self.consequence {
            Consequence::Restart(pause) => {
                write!(f, ", and is restarted {} s later", pause.as_secs())
            }
            Consequence::NodeEnds => write!(f, ", and the node cannot sign safely without it"),
            Consequence::WorkDropped => write!(f, ", so one piece of its work was not done"),
        }
    }
}

/// Knows which tasks of a runtime have failed. Clones share their records.
#[derive(Clone, Debug, Default)]
pub struct Supervisor(Arc<Records>);

#[derive(Debug)]
struct Records {
    failures: Mutex<BTreeMap<&'static str, Failure>>,
    fatal: watch::Sender<Option<Failure>>,
    restartable: Mutex<BTreeSet<&'static str>>,
    interruptions: broadcast::Sender<&'static str>,
    is_closing: AtomicBool,
}

/// How many calls of [`Supervisor::interrupt`] can wait for a task to notice them.
const INTERRUPTIONS: usize = 64;

impl Default for Records {
    fn default() -> Self {
        Self {
            failures: Mutex::default(),
            fatal: watch::Sender::new(None),
            restartable: Mutex::default(),
            interruptions: broadcast::Sender::new(INTERRUPTIONS),
            is_closing: AtomicBool::new(false),
        }
    }
}

impl Supervisor {
    /// Takes charge of the tasks that run on this thread. Call it in a runtime's `on_thread_start`,
    /// so that libraries can start tasks without being handed a supervisor.
    pub fn adopt_thread(&self) {
        CURRENT.with(|current| {
            current.get_or_init(|| self.clone());
        });
    }

    /// The supervisor of this thread. A thread without one gets its own, which nobody reads.
    pub(crate) fn current() -> Self {
        CURRENT.with(|current| current.get_or_init(Self::default).clone())
    }

    /// Says that the node is shutting down. From now on, tasks may end, and none is restarted.
    pub fn close(&self) {
        self.0.is_closing.store(true, Ordering::Release);
    }

    pub(crate) fn is_closing(&self) -> bool {
        self.0.is_closing.load(Ordering::Acquire)
    }

    /// The latest failure under each name.
    pub fn failures(&self) -> Vec<Failure> {
        self.0.failures.lock().values().cloned().collect()
    }

    /// Waits for the first failure of a vital task. The caller must then end the node.
    pub async fn fatal(&self) -> Failure {
        let mut fatal = self.0.fatal.subscribe();
        loop {
            if let Some(failure) = fatal.borrow_and_update().clone() {
                return failure;
            }
            // This cannot fail, because `self` holds the sender.
            let _ = fatal.changed().await;
        }
    }

    /// The names of the tasks that would be restarted.
    pub fn restartable(&self) -> BTreeSet<&'static str> {
        self.0.restartable.lock().clone()
    }

    pub(crate) fn note_restartable(&self, task: &'static str) {
        self.0.restartable.lock().insert(task);
    }

    /// Makes the running tasks with this name end early, unless they are jobs. Tests inject faults with it.
    pub fn interrupt(&self, task: &'static str) {
        // It is not an error if no task runs.
        let _ = self.0.interruptions.send(task);
    }

    /// Waits until [`Self::interrupt`] names this task.
    pub(crate) async fn interrupted(&self, task: &'static str) {
        let mut interruptions = self.0.interruptions.subscribe();
        while interruptions.recv().await != Ok(task) {}
    }

    /// Logs and records a failure. `panic` is its payload, if the task panicked.
    pub(crate) fn report(
        &self,
        task: &'static str,
        panic: Option<Box<dyn Any + Send>>,
        consequence: Consequence,
    ) {
        let mut failures = self.0.failures.lock();
        let failure = Failure {
            task,
            cause: match panic {
                Some(_) => Cause::Panicked,
                None => Cause::EndedEarly,
            },
            consequence,
            at: Instant::now(),
            count: failures.get(task).map_or(0, |earlier| earlier.count) + 1,
        };
        failures.insert(task, failure.clone());
        drop(failures);
        let panic = panic.as_deref().map(message_of);
        // Manual: A background task panicked or ended early, which is a bug in Quorate. The event
        // names the task, and says [what follows](docs/alerts.md#quoratetaskfailed).
        tracing::error!(task, panic, "task.failed: {failure}");
        if consequence == Consequence::NodeEnds {
            self.0.fatal.send_modify(|first| {
                first.get_or_insert(failure);
            });
        }
    }
}

fn message_of(panic: &(dyn Any + Send)) -> &str {
    let literal = panic.downcast_ref::<&str>().copied();
    let formatted = panic.downcast_ref::<String>().map(String::as_str);
    literal.or(formatted).unwrap_or("no message")
}

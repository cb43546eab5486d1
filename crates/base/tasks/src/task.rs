//! Defines the kinds of task, and runs each under its supervisor.

use std::any::Any;
use std::panic::{AssertUnwindSafe, catch_unwind, resume_unwind};
use std::pin::Pin;
use std::task::{Context, Poll};
use std::time::Duration;
use std::{io, thread};

use futures_util::FutureExt as _;
use futures_util::future::BoxFuture;
use tokio::task::{JoinError, JoinHandle};
use tokio::time::{Instant, sleep};

use crate::supervisor::{Consequence, Supervisor};

const FIRST_PAUSE: Duration = Duration::from_secs(1);
const LONGEST_PAUSE: Duration = Duration::from_secs(60);

/// After running for so long, a task counts as healthy, and its next pause is the first one again.
const HEALTHY_AFTER: Duration = Duration::from_secs(600);

/// Why a restarted or a vital task has returned.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum End {
    /// Its work is over.
    Done,
    /// Its work is not over, which is a failure unless the node is shutting down.
    Early,
}

/// A loop that says nothing about its end was meant to run for as long as the node.
impl From<()> for End {
    fn from((): ()) -> Self {
        Self::Early
    }
}

/// The same holds for a loop that returns when a part that it needs is gone.
impl<E> From<Result<(), E>> for End {
    fn from(_: Result<(), E>) -> Self {
        Self::Early
    }
}

type Panic = Box<dyn Any + Send>;

/// Work for [`spawn`], together with what must follow if it fails.
#[must_use]
pub struct Task<T = ()>(Kind<T>);

enum Kind<T> {
    Restarted(Box<dyn FnMut() -> BoxFuture<'static, End> + Send>),
    Vital(BoxFuture<'static, End>),
    Job(BoxFuture<'static, T>),
}

impl Task {
    /// A loop that is started again after a failure. Each start gets a fresh clone of `state`, so
    /// that nothing which the failure has left half done is used again.
    pub fn restarted<S, F>(state: &S, run: impl Fn(S) -> F + Send + 'static) -> Self
    where
        S: Clone + Send + 'static,
        F: Future<Output: Into<End>> + Send + 'static,
    {
        let state = state.clone();
        let start = move || run(state.clone()).map(Into::into).boxed();
        Self(Kind::Restarted(Box::new(start)))
    }

    /// Work whose failure ends the node. Use it only for what signing depends on, because a node
    /// that has ended takes no declines or pauses either.
    pub fn vital(work: impl Future<Output: Into<End>> + Send + 'static) -> Self {
        Self(Kind::Vital(work.map(Into::into).boxed()))
    }
}

impl<T> Task<T> {
    /// One piece of work, which is expected to end.
    pub fn job(work: impl Future<Output = T> + Send + 'static) -> Self {
        Self(Kind::Job(work.boxed()))
    }
}

/// Starts a task on the current runtime. The name appears in log output, alerts and a metric's
/// label, so it must not contain an id or an address.
pub fn spawn<T: Send + 'static>(name: &'static str, task: Task<T>) -> Handle<T> {
    let supervised = async move {
        match task.0 {
            Kind::Restarted(start) => keep_running(name, start).await,
            Kind::Vital(work) => {
                if let Err(panic) = attempt(name, work).await {
                    Supervisor::current().report(name, panic, Consequence::NodeEnds);
                }
            }
            Kind::Job(work) => match AssertUnwindSafe(work).catch_unwind().await {
                Ok(result) => return Some(result),
                Err(panic) => {
                    Supervisor::current().report(name, Some(panic), Consequence::WorkDropped);
                }
            },
        }
        None
    };
    Handle {
        task: tokio::spawn(supervised),
        is_owned: false,
    }
}

/// Starts a thread that signing depends on. Its panic ends the node, as that of a vital task does.
///
/// # Errors
/// The operating system's error if it cannot start a thread.
pub fn spawn_thread(
    name: &'static str,
    work: impl FnOnce() + Send + 'static,
) -> io::Result<thread::JoinHandle<()>> {
    let supervisor = Supervisor::current();
    thread::Builder::new().name(name.to_owned()).spawn(move || {
        if let Err(panic) = catch_unwind(AssertUnwindSafe(work)) {
            supervisor.report(name, Some(panic), Consequence::NodeEnds);
        }
    })
}

/// The result of a task of a `JoinSet`, or `None` if that task was cancelled. If it panicked, the
/// caller panics too, so that the failure is reported under the caller's name.
pub fn joined<T>(result: Result<T, JoinError>) -> Option<T> {
    match result.map_err(JoinError::try_into_panic) {
        Ok(value) => Some(value),
        Err(Ok(panic)) => resume_unwind(panic),
        Err(Err(_cancelled)) => None,
    }
}

/// Runs work until it ends. The error is a failure, with its payload if it was a panic.
async fn attempt(name: &'static str, work: BoxFuture<'_, End>) -> Result<(), Option<Panic>> {
    let supervisor = Supervisor::current();
    let end = tokio::select! {
        biased;
        end = AssertUnwindSafe(work).catch_unwind() => end.map_err(Some)?,
        () = supervisor.interrupted(name) => End::Early,
    };
    match end == End::Done || supervisor.is_closing() {
        true => Ok(()),
        false => Err(None),
    }
}

async fn keep_running(
    name: &'static str,
    mut start: Box<dyn FnMut() -> BoxFuture<'static, End> + Send>,
) {
    let supervisor = Supervisor::current();
    supervisor.note_restartable(name);
    let mut pause = FIRST_PAUSE;
    loop {
        let began = Instant::now();
        // Creating the future can panic too.
        let Err(panic) = attempt(name, async { start().await }.boxed()).await else {
            return;
        };
        if began.elapsed() >= HEALTHY_AFTER {
            pause = FIRST_PAUSE;
        }
        supervisor.report(name, panic, Consequence::Restart(pause));
        sleep(pause).await;
        if supervisor.is_closing() {
            return;
        }
        pause = LONGEST_PAUSE.min(pause * 2);
    }
}

/// A task that has been started. Awaiting the handle gives the result of a job, or `None` if the job
/// has panicked or was cancelled. The task runs on when the handle is dropped, unless it is
/// [`owned`](Self::owned).
#[derive(Debug)]
pub struct Handle<T = ()> {
    task: JoinHandle<Option<T>>,
    is_owned: bool,
}

impl<T> Handle<T> {
    /// Makes the task end when this handle is dropped. That does not count as a failure.
    #[must_use]
    pub fn owned(mut self) -> Self {
        self.is_owned = true;
        self
    }

    /// Whether the task has ended for good.
    pub fn is_finished(&self) -> bool {
        self.task.is_finished()
    }

    /// Ends the task at its next `await`. That does not count as a failure.
    pub fn cancel(&self) {
        self.task.abort();
    }
}

impl<T> Future for Handle<T> {
    type Output = Option<T>;

    fn poll(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Option<T>> {
        let result = self.task.poll_unpin(context);
        result.map(|result| result.ok().flatten())
    }
}

impl<T> Drop for Handle<T> {
    fn drop(&mut self) {
        if self.is_owned {
            self.cancel();
        }
    }
}

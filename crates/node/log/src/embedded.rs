//! Stores the replicated log in one SQLite file, which the processes of one machine share.
//!
//! Each handle has one thread. The thread runs requests in order, and between requests polls for
//! writes by other processes. If a process has several handles on one file, as `quorate dev` does,
//! the oldest polls for all of them. A segment is on disk before the call returns (write-ahead log,
//! `synchronous = FULL`). The file has these tables:
//!
//! ```sql
//! meta(key, value)                             -- cluster_id, schema_version
//! segments(number, segment)                    -- the log
//! board_log(revision, time_ms, op, events)     -- what versions before segments kept
//! ```

use std::path::{Path, PathBuf};
use std::sync::mpsc::{self, Receiver, RecvTimeoutError, Sender};
use std::sync::{Arc, Weak};
use std::time::{Duration, Instant};

use async_trait::async_trait;
use parking_lot::Mutex;
use quorate_engine::Written;
use quorate_protocol::ClusterId;
use quorate_protocol::wire::BoardEntry;
use tokio::sync::{oneshot, watch};

use crate::api::{Derived, LogStore, StoreError};

mod file;
#[cfg(test)]
mod tests;

use file::LogFile;

/// How often to look whether other processes have written something.
const POLL: Duration = Duration::from_millis(5);

/// The same after a second without a change. At the higher rate, looking would take most of an idle
/// node's processor time.
const IDLE_POLL: Duration = Duration::from_millis(25);

/// The same for a handle that an older one wakes. It must notice when that one has closed.
const SPARE_POLL: Duration = Duration::from_millis(250);

/// How a handle works; the defaults fit a node.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Options {
    /// How long to wait while another process holds the file.
    pub busy_wait: Duration,
    /// Opens the file only for inspection, so that a file from an earlier version is not migrated.
    pub only_looks: bool,
}

impl Default for Options {
    /// 5 s; it may write.
    fn default() -> Self {
        Self {
            busy_wait: Duration::from_secs(5),
            only_looks: false,
        }
    }
}

type Job = Box<dyn FnOnce(&LogFile) + Send>;

/// A handle's file, and the way to its thread.
type Handle = (PathBuf, Weak<Sender<Job>>);

/// The handles of this process, the oldest first.
static HANDLES: Mutex<Vec<Handle>> = Mutex::new(Vec::new());

/// A handle on the embedded log. Several may be open on one file, in one process or in
/// several. Its thread ends with it, once what was asked is done.
#[derive(Debug)]
pub struct Embedded {
    jobs: Arc<Sender<Job>>,
    last: watch::Receiver<u64>,
    path: PathBuf,
}

impl Embedded {
    /// Opens the log at `path`, and makes it if there is none. Blocks on the disk: in async
    /// code, call it where blocking is allowed.
    ///
    /// # Errors
    /// [`StoreError`]: another cluster's file, a newer program's, a damaged one, or one that
    /// cannot be opened now.
    pub fn open(
        path: impl AsRef<Path>,
        cluster_id: &ClusterId,
        options: Options,
    ) -> Result<Self, StoreError> {
        let path = path.as_ref();
        let file = LogFile::open(path, cluster_id, options);
        let file = file.map_err(|error| error.in_file(path))?;
        let (jobs, waiting) = mpsc::channel();
        let (notice, last) = watch::channel(0);
        let jobs = Arc::new(jobs);
        let own = (path.to_owned(), Arc::downgrade(&jobs));
        HANDLES.lock().push(own.clone());
        let run = move || serve(&file, &own, &waiting, &notice);
        let thread = quorate_tasks::spawn_thread("log-store", run);
        thread.map_err(|e| {
            StoreError::Unavailable(format!("cannot start the store's thread: {e}"))
        })?;
        Ok(Self {
            jobs,
            last,
            path: path.to_owned(),
        })
    }

    /// Where the log lies.
    pub fn path(&self) -> &Path {
        &self.path
    }

    async fn ask<T: Send + 'static>(
        &self,
        question: impl FnOnce(&LogFile) -> Result<T, StoreError> + Send + 'static,
    ) -> Result<T, StoreError> {
        let (reply, answer) = oneshot::channel();
        let job: Job = Box::new(move |file| {
            // Whoever asked may have gone.
            let _ = reply.send(question(file));
        });
        self.jobs.send(job).map_err(|_| StoreError::Closed)?;
        answer.await.map_err(|_| StoreError::Closed)?
    }
}

/// Does what is asked until nobody can ask any more.
fn serve(file: &LogFile, own: &Handle, jobs: &Receiver<Job>, notice: &watch::Sender<u64>) {
    let (mut seen, mut changed) = (None, Instant::now());
    loop {
        let before = seen;
        match file.changes().and_then(|at| Ok((at, file.greatest()?))) {
            Ok((at, last)) if seen != Some((at, last)) => {
                (seen, changed) = (Some((at, last)), Instant::now());
                notice.send_replace(last);
            }
            Ok(_) => {}
            // The next look tries again, and whoever asks hears of it.
            // Manual: The node could not read the file of the embedded store. It tries again.
            Err(error) => tracing::debug!(%error, "log_store.not_read"),
        }
        let is_idle = changed.elapsed() >= Duration::from_secs(1);
        let pause = match share_news(own, seen != before) {
            true if is_idle => IDLE_POLL,
            true => POLL,
            false => SPARE_POLL,
        };
        match jobs.recv_timeout(pause) {
            Ok(job) => job(file),
            Err(RecvTimeoutError::Timeout) => {}
            Err(RecvTimeoutError::Disconnected) => return,
        }
    }
}

/// Passes a change on to the oldest handle on the file, which passes it on to all others. Returns
/// whether this handle is the oldest.
fn share_news((path, own): &Handle, has_changed: bool) -> bool {
    let mut all = HANDLES.lock();
    all.retain(|(_, jobs)| jobs.strong_count() > 0);
    let mut same = all.iter().filter(|it| it.0 == *path).map(|it| &it.1);
    let older = same.next().filter(|it| !it.ptr_eq(own));
    if has_changed {
        let told = older
            .into_iter()
            .chain(same.take_while(|_| older.is_none()));
        for jobs in told.filter_map(Weak::upgrade) {
            // A thread looks at the file after each job, and one that has ended needs no news.
            let _ = jobs.send(Box::new(|_| {}));
        }
    }
    older.is_none()
}

#[async_trait]
impl LogStore for Embedded {
    async fn append(&self, number: u64, segment: Vec<u8>) -> Result<Written, StoreError> {
        self.ask(move |file| file.append(number, &segment)).await
    }

    async fn put_back(&self, from: u64, segments: Vec<Vec<u8>>) -> Result<(), StoreError> {
        self.ask(move |file| file.put_back(from, &segments)).await
    }

    async fn compact(&self, first: u64) -> Result<(), StoreError> {
        self.ask(move |file| file.compact(first)).await
    }

    async fn read(&self, from: u64) -> Result<Vec<Vec<u8>>, StoreError> {
        self.ask(move |file| file.read(from)).await
    }

    async fn last(&self) -> Result<u64, StoreError> {
        self.ask(LogFile::last).await
    }

    fn watch(&self) -> watch::Receiver<u64> {
        self.last.clone()
    }

    async fn earlier(&self, derived: Derived<'_>) -> Result<Vec<BoardEntry>, StoreError> {
        let after = derived.state.revision();
        self.ask(move |file| file.earlier(after)).await
    }

    fn backend(&self) -> &'static str {
        "embedded"
    }
}

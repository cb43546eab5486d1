//! Uses a SQLite file that other processes lock, without holding up the node's thread.

use std::time::{Duration, Instant};

use parking_lot::Mutex;
use quorate_engine::Reject;
use quorate_sqlite::{failed_writes, is_busy};
use rusqlite::{Error, ffi};
use tokio::sync::Semaphore;

/// How long a task other than the driver waits for a lock.
pub const PATIENCE: Duration = Duration::from_secs(5);

/// The bounds of the pause between two tries. Most locks are held for less than a millisecond.
const PAUSES: (Duration, Duration) = (Duration::from_micros(200), Duration::from_millis(20));

/// Each waiting task takes a thread, and the runtime must have one left for the other tasks.
const MOST_WAITING: usize = 64;

/// Holds a connection whose busy timeout is zero.
pub struct SharedFile<C> {
    connection: Mutex<C>,
    waiting: Semaphore,
}

impl<C> SharedFile<C> {
    /// Wraps the connection to such a file.
    pub fn new(connection: C) -> Self {
        Self {
            connection: connection.into(),
            waiting: Semaphore::new(MOST_WAITING),
        }
    }

    /// Runs one statement or transaction, and repeats it while the file is locked. Only the calling
    /// task waits, because the node's other tasks first move to another thread.
    pub fn run<T>(
        &self,
        patience: Duration,
        work: impl Fn(&mut C) -> Result<T, Error>,
    ) -> Result<T, Error> {
        let once = || match self.connection.try_lock() {
            Some(mut connection) => work(&mut connection),
            None => Err(Error::SqliteFailure(
                ffi::Error::new(ffi::SQLITE_BUSY),
                None,
            )),
        };
        let mut result = once();
        if is_busy(&result)
            && !patience.is_zero()
            && let Ok(_place) = self.waiting.try_acquire()
        {
            tokio::task::block_in_place(|| {
                let began = Instant::now();
                while is_busy(&result) && began.elapsed() < patience {
                    std::thread::sleep((began.elapsed() / 8).clamp(PAUSES.0, PAUSES.1));
                    result = once();
                }
            });
        }
        result.inspect_err(|error| failed_writes::note("claims.db, people.db or runs.db", error))
    }
}

/// The engine's answer to an approval or a vote while the claims are locked.
pub fn claims_locked() -> Reject {
    let why = "another process has locked claims.db in accounts.claims_dir. Try again. If this \
               lasts, ask your operator to find out which process keeps the lock";
    Reject::Unavailable {
        reason: "IDS_UNCHECKED",
        why: why.into(),
        retry_ms: 1_000,
    }
}

/// Whether the engine has refused only because another process has locked the claims.
pub fn is_locked_out<T>(answer: &Result<T, Reject>) -> bool {
    answer.as_ref().is_err_and(|it| *it == claims_locked())
}

/// The pauses after which the node repeats such a call for its client. They add up to about 13 s.
pub fn repeats() -> impl Iterator<Item = Duration> {
    (0..8).map(|count| Duration::from_millis(50 << count))
}

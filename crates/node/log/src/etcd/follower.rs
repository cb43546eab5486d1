//! Follows the end of the log with an etcd watch, and caches the latest segments for readers.

use std::collections::BTreeMap;
use std::future::pending;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::sync::watch;

use super::connection::{Connection, is_too_large};
use super::wire::WatchResponse;
use super::wire::event::EventType;
use super::{LONGEST_ANSWER, SEGMENTS, end_of, last, number_of};
use crate::api::StoreError;
use crate::meter::Meter;

/// The pauses between two tries.
pub(super) const PAUSE: (Duration, Duration) =
    (Duration::from_millis(10), Duration::from_millis(500));

/// How long the watch may be silent about a segment that is known to exist. After that, the member
/// is assumed to lag or hang.
const LATE: Duration = Duration::from_millis(500);

/// The most bytes that are kept for readers.
const KEPT: usize = 4 * 1024 * 1024;

/// The latest segments, for whoever reads on.
#[derive(Debug, Default)]
pub(super) struct Recent {
    told: Mutex<Told>,
    last: watch::Sender<u64>,
    /// The greatest number that is known to be there.
    expected: watch::Sender<u64>,
    /// Counts what the watched member sends.
    meter: Mutex<Meter>,
}

#[derive(Debug, Default)]
struct Told {
    segments: BTreeMap<u64, Vec<u8>>,
    len: usize,
    /// The first segment that was overwritten.
    doubted: Option<u64>,
    whole: Whole,
}

/// How far the log is known to have no gap.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Whole {
    pub(super) up_to: u64,
    /// Counts resets of `up_to`. A result computed before the latest reset is discarded.
    round: u64,
}

impl Whole {
    fn give_up(&mut self) {
        (self.up_to, self.round) = (0, self.round + 1);
    }
}

impl Told {
    fn remove(&mut self, number: u64) -> Option<Vec<u8>> {
        let removed = self.segments.remove(&number);
        self.len -= removed.as_ref().map_or(0, Vec::len);
        removed
    }

    fn doubt(&mut self, number: u64) {
        self.doubted = Some(self.doubted.map_or(number, |first| first.min(number)));
    }

    fn forget(&mut self) {
        self.segments.clear();
        self.len = 0;
        self.whole.give_up();
    }
}

impl Recent {
    /// Segments from a number on, as far as they were told of.
    pub(super) fn read(&self, from: u64) -> Vec<Vec<u8>> {
        let told = self.told.lock();
        let there = told.segments.range(from..).zip(from..);
        let next = there.take_while(|((number, _), next)| *number == next);
        next.map(|((_, segment), _)| segment.clone()).collect()
    }

    pub(super) fn last(&self) -> watch::Receiver<u64> {
        self.last.subscribe()
    }

    /// This number is there.
    pub(super) fn expect(&self, number: u64) {
        raise(&self.expected, number);
    }

    /// Waits for the watch to deliver a segment that exists. Returns nothing if the watch is late.
    pub(super) async fn read_arriving(&self, number: u64) -> Vec<Vec<u8>> {
        self.expect(number);
        let meter = self.meter.lock().clone();
        let mut last = self.last();
        let arrived = async { last.wait_for(|last| *last >= number).await.is_ok() };
        meter.wait(LATE, LONGEST_ANSWER, arrived).await;
        self.read(number)
    }

    pub(super) fn whole(&self) -> Whole {
        self.told.lock().whole
    }

    /// Counted on from what was `known`, there is no gap up to `last`.
    pub(super) fn is_whole(&self, known: Whole, last: u64) {
        let whole = &mut self.told.lock().whole;
        if whole.round == known.round {
            whole.up_to = last;
        }
    }

    pub(super) fn take_doubt(&self) -> Option<u64> {
        self.told.lock().doubted.take()
    }

    /// Restarts from the current end of the log, because etcd may have been restored from a backup.
    fn begin(&self, there: u64) {
        self.told.lock().forget();
        self.expected.send_replace(there);
        self.last.send_replace(there);
    }

    /// Takes in what has changed.
    fn take(&self, changes: WatchResponse) {
        let mut greatest = 0;
        let mut told = self.told.lock();
        for event in changes.events {
            let r#type = event.r#type();
            let Some((number, kv)) = event.kv.and_then(|kv| Some((number_of(&kv.key)?, kv))) else {
                continue;
            };
            let before = told.remove(number);
            if r#type == EventType::Delete {
                // A compaction, or a gap: counting tells.
                told.whole.give_up();
            } else if kv.version > 1 && before.as_ref() != Some(&kv.value) {
                told.doubt(number);
            } else if told.whole.up_to > 0 && number == told.whole.up_to + 1 {
                told.whole.up_to = number;
            }
            if r#type == EventType::Put {
                told.len += kv.value.len();
                told.segments.insert(number, kv.value);
                greatest = greatest.max(number);
            }
            while told.len > KEPT
                && let Some(oldest) = told.segments.keys().next().copied()
            {
                told.remove(oldest);
            }
        }
        drop(told);
        raise(&self.last, greatest);
    }
}

fn raise(known: &watch::Sender<u64>, number: u64) {
    known.send_if_modified(|known| {
        let more = number > *known;
        *known = number.max(*known);
        more
    });
}

/// Follows the log's end for as long as the handle is there.
pub(super) async fn follow(connection: Arc<Connection>, recent: Arc<Recent>) {
    let mut pause = PAUSE.0;
    loop {
        let begun = tokio::time::Instant::now();
        let member = connection.current();
        if let Err(error) = listen(&connection, &recent).await {
            // Manual: The watch on etcd ended, and the node starts a new watch.
            tracing::debug!(%error, "etcd.followed_anew");
        }
        connection.leave(member);
        if begun.elapsed() > PAUSE.1 {
            pause = PAUSE.0;
        }
        tokio::time::sleep(pause).await;
        pause = (pause * 2).min(PAUSE.1);
    }
}

/// Hears of changes until the stream ends, or is late.
async fn listen(connection: &Connection, recent: &Recent) -> Result<(), StoreError> {
    let (there, at) = last(connection, 0).await?;
    recent.begin(there);
    let prefix = connection.full(SEGMENTS);
    let end = end_of(&prefix);
    let meter = connection.meter();
    *recent.meter.lock() = meter.clone();
    let mut changes = connection.watch(prefix, end, at + 1).await?;
    let mut expected = recent.expected.subscribe();
    loop {
        let is_behind = *expected.borrow_and_update() > *recent.last.borrow();
        let answer = tokio::select! {
            biased;
            answer = changes.message() => answer,
            _ = expected.changed(), if !is_behind => continue,
            _ = meter.wait(LATE, LONGEST_ANSWER, pending::<()>()), if is_behind => return Ok(()),
        };
        match answer {
            Ok(Some(answer)) if !answer.canceled && answer.compact_revision == 0 => {
                recent.take(answer);
            }
            Ok(_) => return Ok(()),
            // So much at once that it does not come through: it is read page by page.
            Err(status) if is_too_large(&status) => return Ok(()),
            Err(status) => return Err(StoreError::Unavailable(status.to_string())),
        }
    }
}

//! The log, as the engine wants it: a segment behind its head, and what the store has lost.

use std::collections::VecDeque;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use quorate_engine::{Event, Ticket, Written};
use quorate_log::{LogStore, StoreError};
use quorate_protocol::segment::{Head, compose};
use quorate_protocol::wire::LogBatch;

use crate::record::journal::{JournalError, SharedJournal};

/// Puts a batch behind the log's head.
pub(super) async fn write(
    store: Arc<dyn LogStore>,
    ticket: Ticket,
    head: Head,
    batch: LogBatch,
    time_ms: u64,
) -> Event {
    let segment = compose(&head, &batch, time_ms);
    let result: Result<Written, StoreError> = store.append(head.number + 1, segment).await;
    let result = result.map_err(|error| error.to_string());
    Event::Written { ticket, result }
}

/// The store or this node's replica has failed.
#[derive(Debug, thiserror::Error)]
pub(crate) enum LogError {
    #[error(transparent)]
    Journal(#[from] JournalError),
    #[error(transparent)]
    Store(#[from] StoreError),
}

/// Compares the store with what this node holds, and puts back what it lacks; one at a time.
#[derive(Clone, Default)]
pub(super) struct PuttingBack(Arc<AtomicBool>);

impl PuttingBack {
    /// Begins, unless it is under way.
    pub(super) fn begin(&self, store: Arc<dyn LogStore>, journal: SharedJournal, held: u64) {
        if self.0.swap(true, Ordering::AcqRel) {
            return;
        }
        let under_way = self.0.clone();
        tokio::spawn(async move {
            match put_back(store.as_ref(), journal, held).await {
                Ok(0) => {}
                Ok(segments) => tracing::warn!(segments, "log.put_back: the store has them again"),
                // The engine asks again when it matters.
                Err(error) => tracing::warn!(%error, "log.not_put_back"),
            }
            under_way.store(false, Ordering::Release);
        });
    }
}

/// Has the store hold what this node does: what stands there instead is written over up to
/// `held`, and what is missing at the end is put behind. Gives how many segments it was.
pub(crate) async fn put_back(
    store: &dyn LogStore,
    journal: SharedJournal,
    held: u64,
) -> Result<usize, LogError> {
    let floor = journal.run(|journal| journal.floor()).await?;
    let (mut next, mut done) = (floor, 0);
    loop {
        let own = journal.run(move |journal| journal.segments(next)).await?;
        if own.is_empty() {
            return Ok(done);
        }
        let mut there = VecDeque::new();
        for segment in own {
            if there.is_empty() {
                there = match store.read(next).await {
                    // Another node's floor is higher.
                    Err(StoreError::Compacted { first }) => {
                        next = first;
                        break;
                    }
                    read => read?.into(),
                };
            }
            let begins = next == floor && floor > 1;
            match there.pop_front() {
                Some(there) if there == segment => {}
                // A gap, or the end, where others may be writing.
                None if !begins => match store.append(next, segment).await? {
                    Written::Here => done += 1,
                    _ => return Ok(done),
                },
                // Another log, and nobody knows yet which one holds.
                Some(_) if !begins && next > held => return Ok(done),
                _ => {
                    store.put_back(next, vec![segment]).await?;
                    done += 1;
                }
            }
            if begins {
                // An older copy may have a part of what lay before: that would be a gap.
                store.compact(floor).await?;
            }
            next += 1;
        }
    }
}

#[cfg(test)]
mod tests {
    use quorate_engine::Record;
    use quorate_log::Embedded;
    use quorate_log::embedded::Options;
    use quorate_protocol::{ClusterId, NodeId};

    use super::*;
    use crate::record::journal::Journal;

    const CLUSTER: ClusterId = ClusterId([7; 32]);

    fn text(number: u64) -> Vec<u8> {
        format!("segment {number}").into_bytes()
    }

    #[tokio::test]
    async fn the_store_gets_back_what_it_has_lost_and_what_t_hold() {
        let dir = tempfile::tempdir().unwrap();
        let own = NodeId::new("node1").unwrap();
        let mut journal = Journal::open(dir.path(), &own, &CLUSTER).unwrap();
        let records = (1..=9).map(|number| Record::Segment {
            number,
            previous: [0; 32],
            time_ms: 0,
            segment: text(number),
        });
        journal.commit(&records.collect::<Vec<_>>()).unwrap();
        let journal = SharedJournal::new(journal);
        let path = dir.path().join("board.db");
        let store = Embedded::open(path, &CLUSTER, Options::default()).unwrap();
        let log = |numbers: std::ops::RangeInclusive<u64>| numbers.map(text).collect::<Vec<_>>();
        // All of it, what comes behind a gap, and what is missing at the end.
        assert_eq!(put_back(&store, journal.clone(), 0).await.unwrap(), 9);
        assert_eq!(put_back(&store, journal.clone(), 0).await.unwrap(), 0);
        assert_eq!(store.read(1).await.unwrap(), log(1..=9));
        store.put_back(4, vec![b"other".to_vec()]).await.unwrap();
        // It may be the right one.
        assert_eq!(put_back(&store, journal.clone(), 3).await.unwrap(), 0);
        assert_eq!(put_back(&store, journal.clone(), 4).await.unwrap(), 1);
        assert_eq!(store.read(1).await.unwrap(), log(1..=9));
    }
}

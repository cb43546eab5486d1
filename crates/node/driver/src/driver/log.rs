//! Writes to the log's store for the engine. It appends new segments, and restores segments
//! that the store has lost.

use std::sync::Arc;

use quorate_engine::{Event, Ticket, Written};
use quorate_log::{LogStore, StoreError};
use quorate_protocol::segment::{Head, compose};
use quorate_protocol::wire::LogBatch;
use quorate_tasks::{Handle, Task, spawn};

use crate::record::journal::SharedJournal;
use crate::record::put_back::put_back;

/// Appends a batch as the segment after `head`.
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

/// Compares the store with this node's segments and restores what the store lacks. Only one
/// such task runs at a time.
#[derive(Default)]
pub(super) struct PuttingBack(Option<Handle>);

impl PuttingBack {
    /// Begins, unless it is under way.
    pub(super) fn begin(&mut self, store: Arc<dyn LogStore>, journal: SharedJournal, held: u64) {
        if self.0.as_ref().is_some_and(|task| !task.is_finished()) {
            return;
        }
        let restore = async move {
            match put_back(store.as_ref(), journal, held).await {
                Ok(0) => {}
                // Manual: The store was missing segments, and this node has restored them from its
                // own copy. The event gives their number.
                Ok(segments) => tracing::warn!(
                    segments,
                    "log.put_back: restored segments that the store had lost"
                ),
                // The engine asks again when it matters.
                // Manual: The node could not compare the store with its own copy, or could not
                // restore the missing segments. The event gives the reason, and the node tries
                // again.
                Err(error) => tracing::warn!(%error, "log.not_put_back"),
            }
        };
        self.0 = Some(spawn("refill of the store", Task::job(restore)));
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
        // The whole log, the segments after a gap, and the segments missing at the end.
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

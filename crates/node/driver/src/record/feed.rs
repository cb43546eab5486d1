//! Provides the entries that this node has applied to watchers and to the audit projector.
//!
//! Recent entries are kept in memory. Older ones are read from the node's `log.db`, and are
//! checked against the digest that was computed when they were applied.

use std::collections::VecDeque;
use std::sync::Arc;

use parking_lot::Mutex;
use quorate_audit::mark::{self, Mark};
use quorate_log::StoreError;
use quorate_protocol::wire::board_event::Event;
use quorate_protocol::wire::{BallotState, BoardEntry, BoardEvent};
use quorate_protocol::{ClusterId, TxId};
use tokio::sync::watch;

use crate::record::replica::{Marked, Replica};

/// How many entries are kept in memory.
pub(crate) const RECENT: usize = 2048;

/// Why entries could not be read.
#[derive(Debug, thiserror::Error)]
pub enum FeedError {
    /// The file cannot be read.
    #[error(transparent)]
    Store(#[from] StoreError),
    /// The file differs from what this node applied.
    #[error(
        "from revision {0} on, log.db does not contain the entries that this node applied: stop \
         the node, move log.db away, and start it again"
    )]
    Differs(u64),
}

/// The applied entries of the replicated log.
pub struct Feed {
    /// The entries on disk. Those that are not there yet stay in memory.
    kept: Arc<Replica>,
    known: Mutex<Known>,
    head: watch::Sender<u64>,
    /// The last revision that has reserved a nonce.
    reserved: watch::Sender<u64>,
    /// Changes whenever a ballot is confirmed.
    confirmed: watch::Sender<()>,
    /// The digest before the first entry.
    first: [u8; 32],
    recent: usize,
}

struct Known {
    /// The revision before the recent ones.
    before: u64,
    recent: VecDeque<Marked>,
    /// Of the whole log, as the audit store keeps it.
    digest: [u8; 32],
}

impl Known {
    /// The latest entries after a revision, if they follow it.
    fn after(&self, revision: u64) -> Option<impl Iterator<Item = &Marked>> {
        let skip = usize::try_from(revision.checked_sub(self.before)?);
        Some(self.recent.iter().skip(skip.unwrap_or(usize::MAX)))
    }

    fn last(&self) -> u64 {
        self.before + self.recent.len() as u64
    }
}

impl Feed {
    /// Creates a feed that continues after the entries on disk.
    pub fn new(cluster_id: ClusterId, kept: Arc<Replica>) -> Self {
        let (first, before) = (mark::first(cluster_id), kept.whole());
        let known = Known {
            before,
            recent: VecDeque::new(),
            digest: kept.digest(before).unwrap_or(first),
        };
        Self {
            first,
            kept,
            known: Mutex::new(known),
            head: watch::Sender::new(before),
            reserved: watch::Sender::new(0),
            confirmed: watch::Sender::new(()),
            recent: RECENT,
        }
    }

    /// Appends entries that the engine has applied, in order.
    pub(crate) fn push(&self, entries: Vec<BoardEntry>) {
        let reserves = |it: &&BoardEvent| matches!(it.event, Some(Event::Reserved(_)));
        let mut events = entries.iter().flat_map(|entry| &entry.events);
        let reserved = events.rfind(reserves).map(|event| event.revision);
        let mut events = entries.iter().flat_map(|entry| &entry.events);
        let confirms = events.any(|event| match &event.event {
            Some(Event::StateChanged(change)) => change.to() == BallotState::Confirmed,
            _ => false,
        });
        let mut known = self.known.lock();
        for entry in entries {
            if entry.revision != known.last() + 1 {
                // Manual: The node applied entries of the replicated log out of order. This is a
                // bug.
                tracing::error!(
                    revision = entry.revision,
                    known = known.last(),
                    "feed.gap: the engine applied entries out of order"
                );
                continue;
            }
            let digest = mark::next(&known.digest, &entry);
            known.recent.push_back((Arc::new(entry), digest));
            known.digest = digest;
        }
        let kept = self.kept.whole();
        while known.recent.len() > self.recent && known.before < kept {
            known.recent.pop_front();
            known.before += 1;
        }
        let head = known.last();
        drop(known);
        self.head.send_replace(head);
        reserved.map(|revision| self.reserved.send_replace(revision));
        if confirms {
            self.confirmed.send_replace(());
        }
    }

    /// Changes whenever a ballot is confirmed.
    pub fn confirmations(&self) -> watch::Receiver<()> {
        self.confirmed.subscribe()
    }

    /// Waits until an entry after a revision has reserved a nonce.
    pub(crate) async fn reserves_after(&self, revision: u64) {
        // The sender is this feed's own.
        let _ = self
            .reserved
            .subscribe()
            .wait_for(|at| *at > revision)
            .await;
    }

    /// Watches the last applied revision.
    pub fn heads(&self) -> watch::Receiver<u64> {
        self.head.subscribe()
    }

    /// The mark of the log at a revision. `None` if that revision is not applied yet.
    pub fn mark(&self, revision: u64) -> Option<Mark> {
        Some(Mark::of(revision, self.digest(revision)?))
    }

    fn digest(&self, revision: u64) -> Option<[u8; 32]> {
        let Some(before) = revision.checked_sub(1) else {
            return Some(self.first);
        };
        if let Some(mut recent) = self.known.lock().after(before) {
            return recent.next().map(|(_, digest)| *digest);
        }
        self.kept.digest(revision)
    }

    /// The last applied revision.
    pub fn head(&self) -> u64 {
        *self.head.borrow()
    }

    /// The revision after which the segments continue, once the node has settled it.
    pub(crate) fn before_segments(&self) -> Option<u64> {
        self.kept.before_segments()
    }

    /// See `Replica::skip_others`.
    pub fn skip_others(&self, tx_id: &TxId, after: u64) -> u64 {
        self.kept.skip_others(tx_id, after)
    }

    /// The first applied entries that are not in `log.db` yet.
    pub fn unkept(&self, limit: usize) -> Vec<Marked> {
        let known = self.known.lock();
        let unkept = known.after(self.kept.whole()).into_iter().flatten();
        unkept.take(limit).cloned().collect()
    }

    /// Whether the entries after a revision are in memory, so that reading them copies nothing.
    pub fn has_in_memory(&self, after: u64) -> bool {
        after >= self.known.lock().before
    }

    /// Returns up to `limit` applied entries after revision `after`, in order.
    pub async fn read(&self, after: u64, limit: usize) -> Result<Vec<Arc<BoardEntry>>, FeedError> {
        let older = {
            let known = self.known.lock();
            if let Some(recent) = known.after(after) {
                return Ok(recent.take(limit).map(|(entry, _)| entry.clone()).collect());
            }
            usize::try_from(known.before - after).unwrap_or(limit)
        };
        let entries = self.kept.copy().derived(after, limit.min(older)).await?;
        let next = |before, entry| mark::next(&before, entry);
        let found = self
            .digest(after)
            .map(|first| entries.iter().fold(first, next));
        match entries.last().and_then(|last| self.digest(last.revision)) {
            Some(believed) if found == Some(believed) => {
                Ok(entries.into_iter().map(Arc::new).collect())
            }
            _ => Err(FeedError::Differs(after + 1)),
        }
    }
}

#[cfg(test)]
mod tests {
    use quorate_protocol::wire::{BoardOp, StateChanged};

    use super::*;

    fn entry(revision: u64) -> BoardEntry {
        BoardEntry {
            revision,
            time_ms: revision,
            op: Some(BoardOp::default()),
            events: vec![BoardEvent {
                revision,
                tx_id: format!("tx{}", revision / 3),
                event: Some(Event::StateChanged(StateChanged::default())),
                ..BoardEvent::default()
            }],
        }
    }

    /// A feed of ten entries: the first six are in the file only, the others in memory only.
    fn feed() -> (tempfile::TempDir, Feed) {
        let directory = tempfile::tempdir().unwrap();
        let kept = Arc::new(Replica::open(directory.path(), None).unwrap());
        let mut feed = Feed::new(ClusterId([7; 32]), kept.clone());
        feed.recent = 2;
        feed.push((1..=6).map(entry).collect());
        kept.keep(&feed.unkept(9)).unwrap();
        feed.push((7..=10).map(entry).collect());
        (directory, feed)
    }

    async fn revisions(feed: &Feed, after: u64, limit: usize) -> Vec<u64> {
        let entries = feed.read(after, limit).await.unwrap();
        entries.iter().map(|entry| entry.revision).collect()
    }

    #[tokio::test]
    async fn it_reads_from_memory_and_from_the_file_alike_and_never_beyond_what_is_believed() {
        let (_directory, feed) = feed();
        assert_eq!(*feed.heads().borrow(), 10);
        let mut after = 0;
        let mut all = Vec::new();
        loop {
            let some = revisions(&feed, after, 4).await;
            let Some(last) = some.last() else { break };
            after = *last;
            all.extend(some);
        }
        assert_eq!(all, (1..=10).collect::<Vec<_>>());
        assert_eq!(revisions(&feed, 8, 100).await, [9, 10]);
        assert!(revisions(&feed, 10, 100).await.is_empty());
        assert!(revisions(&feed, u64::MAX, 100).await.is_empty());
        // What the file is not known to have stays in memory.
        assert_eq!(feed.known.lock().before, 6);
        assert_eq!(feed.unkept(9).len(), 4);
        let mark = (1..=2).fold([7; 32], |before, at| mark::next(&before, &entry(at)));
        assert_eq!(feed.mark(2), Some(Mark::of(2, mark)));
        assert_eq!(feed.mark(0), Some(Mark::of(0, [7; 32])));
        assert!(feed.mark(10).is_some() && feed.mark(11).is_none());
    }

    #[tokio::test]
    async fn a_file_cannot_show_what_was_not_believed() {
        let (directory, feed) = feed();
        let mut forged: Vec<Marked> = (1..=4)
            .map(|at| (Arc::new(entry(at)), feed.digest(at).unwrap()))
            .collect();
        Arc::make_mut(&mut forged[1].0).time_ms = 9;
        let file = Replica::open(directory.path(), None).unwrap();
        file.give_up_after(0, 0).unwrap();
        file.keep(&forged).unwrap();
        assert!(matches!(feed.read(1, 3).await, Err(FeedError::Differs(2))));
        // Nor what it lacks.
        assert!(matches!(feed.read(4, 5).await, Err(FeedError::Differs(5))));
    }

    #[tokio::test]
    async fn entries_out_of_order_are_not_taken() {
        let (_directory, feed) = feed();
        feed.push(vec![entry(11), entry(13), entry(12)]);
        assert_eq!(revisions(&feed, 10, 5).await, [11, 12]);
    }
}

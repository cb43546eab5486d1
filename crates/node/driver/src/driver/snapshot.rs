//! Takes periodic snapshots, so that memory use and start-up time do not grow with the
//! number of finished ballots.

use super::Driver;
use crate::record::journal::JournalError;

/// A snapshot is taken after about so many ballots. Each takes one entry for each member's vote,
/// and four more.
const BALLOTS: u64 = 1_000;

/// A cluster with more members has large ballots, so it takes a snapshot after so many entries.
const MANY_MEMBERS: u64 = 12;
const ENTRIES_WITH_MANY: u64 = 8_000;

/// From so many members on, the nodes take their snapshots at different revisions. The log would
/// otherwise stand still while all of them do so.
const STAGGERED: u64 = 8;

impl Driver {
    /// Takes one if it is due. The segments up to here are durable.
    pub(super) async fn take_snapshot(&mut self) {
        let progress = self.engine.state().revision() + self.engine.position();
        let rules = self.engine.state().rules();
        let members = rules.total() as u64;
        let every = match members > MANY_MEMBERS {
            true => ENTRIES_WITH_MANY,
            false => BALLOTS * (members + 4),
        };
        let own = self.engine.node_id();
        let first = || {
            let rank = rules.members().position(|it| it.node_id == *own);
            let rank = rank.filter(|_| members >= STAGGERED).unwrap_or(0) as u64;
            progress + every - every * rank / members
        };
        if progress < *self.snapshot_due.get_or_insert_with(first) {
            return;
        }
        let Some(snapshot) = self.engine.snapshot() else {
            return;
        };
        let kept = self.ports.kept.clone();
        let entries = self.ports.feed.unkept(usize::MAX);
        let stored = tokio::task::spawn_blocking(move || {
            kept.keep(&entries)?;
            kept.store(&snapshot)?;
            Ok::<_, JournalError>(snapshot.into_state(kept))
        });
        match stored.await.unwrap_or_else(|error| Err(error.into())) {
            Ok(state) => self.engine.resume(state),
            Err(error) => {
                // Manual: The node could not write a snapshot. The event gives the reason. Memory
                // use grows until a snapshot succeeds.
                tracing::warn!(%error, "snapshot.failed: memory use grows until a snapshot \
                     succeeds")
            }
        }
        // Each snapshot contains all open ballots, so take fewer when there are very many.
        let resident = self.engine.state().ballots().count() as u64;
        self.snapshot_due = Some(progress + every.max(4 * resident));
    }
}

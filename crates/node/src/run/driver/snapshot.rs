//! Takes periodic snapshots, so that memory use and start-up time do not grow with the
//! number of finished ballots.

use super::Driver;
use crate::record::journal::JournalError;

/// A snapshot is taken after about so many ballots. Each takes one entry for each member's vote,
/// and four more.
const BALLOTS: u64 = 1_000;

/// With more members, it is taken after fewer ballots, so that they need no more memory.
const MEMBERS: usize = 10;

impl Driver {
    /// Takes one if it is due. The segments up to here are durable.
    pub(super) async fn take_snapshot(&mut self) {
        let progress = self.engine.state().revision() + self.engine.position();
        let every = BALLOTS * (self.engine.state().rules().total().min(MEMBERS) as u64 + 4);
        if progress < *self.snapshot_due.get_or_insert(progress + every) {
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

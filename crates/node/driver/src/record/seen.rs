//! Detects a rollback of the audit store, by remembering how far this node has seen it get.
//!
//! A store that is older than that was restored from a backup or replaced, which is
//! reported as `STORE_ROLLBACK`. Projection brings its rows back, because the replicated
//! log has them all.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use parking_lot::Mutex;
use quorate_audit::{AuditError, AuditStore, Mark};
use quorate_node_common::monitoring::alerts::{Alerts, Name};

use crate::record::journal::{JournalError, Reached, SharedJournal};

/// How often the highest seen revision is made durable. Each write makes the sign guard
/// wait for the disk. A smaller rollback is detected only while the node keeps running.
const KEEP_EVERY: Duration = Duration::from_secs(1);

/// How long a payment waits for its audit row before the engine is told to try again, and the
/// first and the longest pause between two looks.
const ROW: Duration = Duration::from_secs(2);
const LOOK: (Duration, Duration) = (Duration::from_millis(4), Duration::from_millis(20));

/// The audit store, with a check that it has not been rolled back.
pub struct SeenAudit {
    store: Arc<dyn AuditStore>,
    journal: SharedJournal,
    alerts: Arc<Alerts>,
    seen: Mutex<Seen>,
    is_projecting: AtomicBool,
}

struct Seen {
    /// The highest revision that the store was seen to have reached.
    reached: Reached,
    /// What of it is durable, and since when.
    kept: Reached,
    kept_at: Option<Instant>,
    stands: Stands,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Stands {
    /// Where it was seen, or further.
    Well,
    /// Before.
    Behind,
}

impl SeenAudit {
    /// Begins with what the journal has kept.
    pub fn new(
        store: Arc<dyn AuditStore>,
        journal: SharedJournal,
        alerts: Arc<Alerts>,
    ) -> Result<Self, JournalError> {
        let reached = journal.lock().audit_seen()?;
        Ok(Self {
            store,
            journal,
            alerts,
            is_projecting: AtomicBool::new(false),
            seen: Mutex::new(Seen {
                reached,
                kept: reached,
                kept_at: None,
                stands: Stands::Well,
            }),
        })
    }

    /// Whether this node held the lease on the projection when it last asked for it.
    pub fn is_projecting(&self) -> bool {
        self.is_projecting.load(Ordering::Relaxed)
    }

    pub(super) fn set_projecting(&self, is_projecting: bool) {
        self.is_projecting.store(is_projecting, Ordering::Relaxed);
    }

    /// The store itself.
    pub fn store(&self) -> &dyn AuditStore {
        self.store.as_ref()
    }

    /// The store's revision, and which log it is a projection of.
    pub(crate) async fn mark(&self) -> Result<Mark, AuditError> {
        let known = self.known();
        let mark = self.store.mark().await?;
        self.note(reached(&mark), known);
        Ok(mark)
    }

    /// The store's revision.
    pub async fn cursor(&self) -> Result<u64, AuditError> {
        self.mark().await.map(|mark| mark.revision)
    }

    /// The highest revision that the store was seen to have reached.
    pub fn known(&self) -> Reached {
        self.seen.lock().reached
    }

    /// Records the store's current position, and raises an alert if it has gone backwards. The
    /// comparison uses what was [`known`](Self::known) before the store was asked, because
    /// other tasks may have seen it advance since. After the store has lost a fork, positions
    /// on that fork no longer count.
    pub(crate) fn note(&self, at: Reached, known: Reached) {
        let mut seen = self.seen.lock();
        let before = seen.stands;
        let cursor = at.revision;
        if at.fork < seen.reached.fork && at.fork == known.fork {
            // This answer dates from before the fork was lost.
            return;
        }
        if at.fork > seen.reached.fork {
            // Manual: This node noticed that a node has quarantined rows of the audit record, and
            // that the record continues without them.
            tracing::warn!(
                cursor,
                past = at.fork,
                "audit.past_lost: the audit store continues without its quarantined rows, which \
                 the log had lost or which contradicted the log"
            );
            seen.reached = at;
            seen.stands = Stands::Well;
        } else if at.fork <= known.fork && cursor < known.revision {
            let known = known.revision;
            seen.stands = Stands::Behind;
            if before != Stands::Behind {
                tracing::error!(
                    cursor,
                    seen = known,
                    "alert.store_rollback: the audit store is older than this node last saw it; \
                     it is being rebuilt from the log"
                );
                self.alerts.raise(
                    Name::StoreRollback,
                    vec![("store", "audit".into())],
                    format!(
                        "the audit store is at revision {cursor}, but this node has already \
                         seen it at revision {known}. The missing rows are rebuilt from the \
                         replicated log"
                    ),
                );
            }
        } else {
            if cursor >= seen.reached.revision {
                seen.reached = at;
            }
            seen.stands = Stands::Well;
            if before == Stands::Behind {
                // Manual: An audit store that was restored from an older copy has again reached the
                // revision that this node saw before.
                tracing::warn!(
                    cursor,
                    "audit.caught_up: the audit store has recovered from the rollback"
                );
            }
        }
    }

    /// Makes durable what was seen, if that is due. It may fail: then less is known
    /// after a restart.
    pub(crate) async fn keep(&self) {
        let reached = {
            let mut seen = self.seen.lock();
            let due = seen.kept_at.is_none_or(|at| at.elapsed() >= KEEP_EVERY);
            if !due || seen.kept == seen.reached {
                return;
            }
            seen.kept_at = Some(Instant::now());
            seen.kept = seen.reached;
            seen.reached
        };
        let kept = self
            .journal
            .run(move |journal| journal.keep_audit_seen(reached));
        if let Err(error) = kept.await {
            // Manual: The node could not save in its journal which revision the audit store has
            // reached. After a restart, it may miss a rollback of the audit store.
            tracing::warn!(%error, "audit.not_kept: a rollback may go unnoticed after a restart");
        }
    }

    /// Waits until the store has projected this node's log up to `mark`.
    ///
    /// # Errors
    /// Why a payment must wait longer.
    pub(crate) async fn reaches(&self, mark: Mark) -> Result<(), String> {
        let (began, mut pause) = (Instant::now(), LOOK.0);
        let why = loop {
            match self.store.digests(mark.revision.saturating_sub(1), 1).await {
                // A store that has a different entry there still shows a lost fork.
                Ok(found)
                    if found
                        .first()
                        .is_some_and(|(at, digest)| !Mark::of(*at, *digest).contradicts(&mark)) =>
                {
                    return Ok(());
                }
                Ok(_) if began.elapsed() < ROW => tokio::time::sleep(pause).await,
                Ok(_) => {
                    break format!("the audit store has not reached revision {}", mark.revision);
                }
                Err(error) => break error.to_string(),
            }
            pause = LOOK.1.min(3 * pause / 2);
        };
        Err(format!(
            "the payment waits for its row in the audit store (chain.audit_first): {why}"
        ))
    }
}

fn reached(mark: &Mark) -> Reached {
    Reached {
        fork: mark.fork,
        revision: mark.revision,
    }
}

#[cfg(test)]
mod tests {
    use quorate_audit::SqliteAudit;
    use quorate_node_common::monitoring::metrics::Meter;
    use quorate_protocol::NodeId;
    use quorate_protocol::wire::BoardEntry;
    use quorate_testkit::Cluster;

    use super::*;
    use crate::record::journal::Journal;

    fn entry(revision: u64) -> BoardEntry {
        BoardEntry {
            revision,
            ..BoardEntry::default()
        }
    }

    fn at(revision: u64) -> Reached {
        Reached { fork: 0, revision }
    }

    #[tokio::test]
    async fn a_store_that_is_older_than_it_was_is_reported_once() {
        let directory = tempfile::tempdir().unwrap();
        let cluster = Cluster::new(4, 3);
        let rules = Arc::clone(cluster.rules());
        let own = NodeId::new("node1").unwrap();
        let mut journal = Journal::open(directory.path(), &own, &rules.cluster_id()).unwrap();
        journal.keep_audit_seen(at(2)).unwrap();
        let journal = SharedJournal::new(journal);
        let store = SqliteAudit::open(directory.path().join("audit.db"), rules).unwrap();
        let meter = Arc::new(Meter::default());
        let alerts = Alerts::new(meter.clone(), own, cluster.rules(), None, None);
        let audit = SeenAudit::new(Arc::new(store), journal.clone(), Arc::new(alerts)).unwrap();

        let is_behind = || audit.seen.lock().stands == Stands::Behind;
        for _ in 0..2 {
            assert_eq!(audit.cursor().await.unwrap(), 0);
            assert!(is_behind());
        }
        assert_eq!(meter.counts().alerts, 1, "told once");

        for revision in 1..=3 {
            let reached = audit
                .store()
                .project(
                    Mark::at(revision - 1),
                    &[entry(revision).into()],
                    quorate_audit::Keep::Copies,
                )
                .await;
            audit.note(at(reached.unwrap()), audit.known());
            assert_eq!(is_behind(), revision == 1);
        }
        assert_eq!(audit.cursor().await.unwrap(), 3);
        assert_eq!(meter.counts().alerts, 1);
        audit.keep().await;
        assert_eq!(journal.lock().audit_seen().unwrap(), at(3));
        // A payment needs the very entry that this node has applied.
        let third = audit.mark().await.unwrap();
        assert_eq!(audit.reaches(third).await, Ok(()));
        for mark in [Mark::of(3, [9; 32]), Mark::at(4)] {
            let why = audit.reaches(mark).await.unwrap_err();
            assert!(why.contains("waits for its row"), "{why}");
        }
        // While the node runs, it finds out by itself.
        audit.note(at(1), audit.known());
        assert!(is_behind());
        assert_eq!(meter.counts().alerts, 2);
        // An answer from before the store advanced is not a rollback.
        audit.note(at(3), at(3));
        audit.note(at(9), at(3));
        audit.note(at(3), at(3));
        assert_eq!(meter.counts().alerts, 2);
        assert!(!is_behind());

        // The store lost a fork, so a lower revision is correct.
        let lost = |revision| Reached { fork: 1, revision };
        audit.note(lost(2), audit.known());
        assert!(!is_behind());
        assert_eq!(meter.counts().alerts, 2);
        assert_eq!(audit.known(), lost(2));
        audit.note(lost(1), audit.known());
        assert!(is_behind());
        assert_eq!(meter.counts().alerts, 3);
        // Looks from before, and from before it was lost, say nothing.
        audit.note(lost(2), at(9));
        audit.note(at(9), at(9));
        assert!(!is_behind());
        assert_eq!((meter.counts().alerts, audit.known()), (3, lost(2)));
        // A backup from before that is complete when it is where the log is.
        audit.note(at(1), audit.known());
        assert!(is_behind());
        audit.note(at(2), audit.known());
        assert!(!is_behind());
        assert_eq!(audit.known(), at(2));
    }
}

//! Detects a rollback of the audit store, by remembering how far this node has seen it get.
//!
//! A store that is older than that was restored from a backup or replaced, which is
//! reported as `STORE_ROLLBACK`. Projection brings its rows back, because the replicated
//! log has them all. Until then, the engine's requests to the audit store are refused. The
//! signed transactions that only engines write are not in the log, so the chain is asked
//! for them once the rows are back.

use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use quorate_audit::{AuditError, AuditStore, Mark};
use quorate_engine::{AuditAnswer, AuditAsk};

use crate::record::journal::{JournalError, Reached, SharedJournal};
use crate::watch::alerts::{Alerts, Name};

/// How often the highest seen revision is made durable. Each write makes the sign guard
/// wait for the disk. A smaller rollback is detected only while the node keeps running.
const KEEP_EVERY: Duration = Duration::from_secs(1);

/// The audit store, with a check that it has not been rolled back.
pub(crate) struct SeenAudit {
    store: Arc<dyn AuditStore>,
    journal: SharedJournal,
    alerts: Arc<Alerts>,
    seen: Mutex<Seen>,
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
    /// It was not looked at since the start.
    Unknown,
    /// Where it was seen, or further.
    Well,
    /// Before.
    Behind { at: u64 },
}

impl SeenAudit {
    /// Begins with what the journal has kept.
    pub(crate) fn new(
        store: Arc<dyn AuditStore>,
        journal: SharedJournal,
        alerts: Arc<Alerts>,
    ) -> Result<Self, JournalError> {
        let reached = journal.lock().audit_seen()?;
        Ok(Self {
            store,
            journal,
            alerts,
            seen: Mutex::new(Seen {
                reached,
                kept: reached,
                kept_at: None,
                stands: Stands::Unknown,
            }),
        })
    }

    /// The store itself.
    pub(crate) fn store(&self) -> &dyn AuditStore {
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
    pub(crate) async fn cursor(&self) -> Result<u64, AuditError> {
        self.mark().await.map(|mark| mark.revision)
    }

    /// The highest revision that the store was seen to have reached.
    pub(crate) fn known(&self) -> Reached {
        self.lock().reached
    }

    /// Records the store's current position, and raises an alert if it has gone backwards. The
    /// comparison uses what was [`known`](Self::known) before the store was asked, because
    /// other tasks may have seen it advance since. After the store has lost a fork, positions
    /// on that fork no longer count.
    pub(crate) fn note(&self, at: Reached, known: Reached) {
        let mut seen = self.lock();
        let before = seen.stands;
        let cursor = at.revision;
        if at.fork < seen.reached.fork && at.fork == known.fork {
            // This answer dates from before the fork was lost.
            return;
        }
        if at.fork > seen.reached.fork {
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
            seen.stands = Stands::Behind { at: cursor };
            if !matches!(before, Stands::Behind { .. }) {
                tracing::error!(
                    cursor,
                    seen = known,
                    "alert.store_rollback: the audit store is older than this node last saw it; \
                     it is being rebuilt from the log, and submissions to the development \
                     ledger wait until then"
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
            if matches!(before, Stands::Behind { .. }) {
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
            let mut seen = self.lock();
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
            tracing::warn!(%error, "audit.not_kept: a rollback may go unnoticed after a restart");
        }
    }

    /// Asks the store, unless it is older than it was.
    pub(crate) async fn ask_all(&self, asks: Vec<AuditAsk>) -> Vec<AuditAnswer> {
        let away = |why| vec![AuditAnswer::Unavailable(why); asks.len()];
        if self.lock().stands == Stands::Unknown
            && let Err(error) = self.cursor().await
        {
            return away(error.to_string());
        }
        let (stands, seen) = {
            let seen = self.lock();
            (seen.stands, seen.reached.revision)
        };
        match stands {
            Stands::Behind { at } => away(format!(
                "STORE_ROLLBACK: the audit store is at revision {at}, but this node has already \
                 seen it at revision {seen}; the missing rows must be rebuilt first"
            )),
            Stands::Unknown | Stands::Well => self.store.ask_all(asks).await,
        }
    }

    fn lock(&self) -> MutexGuard<'_, Seen> {
        self.seen.lock().unwrap_or_else(PoisonError::into_inner)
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
    use quorate_protocol::NodeId;
    use quorate_protocol::wire::BoardEntry;
    use quorate_testkit::{Cluster, tx};

    use super::*;
    use crate::record::journal::Journal;
    use crate::watch::metrics::Meter;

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
    async fn nothing_is_asked_of_a_store_that_is_older_than_it_was() {
        let directory = tempfile::tempdir().unwrap();
        let cluster = Cluster::new(4, 3);
        let rules = Arc::clone(cluster.rules());
        let own = NodeId::new("node1").unwrap();
        let mut journal = Journal::open(directory.path(), &own, &rules.cluster_id()).unwrap();
        journal.keep_audit_seen(at(2)).unwrap();
        let journal = SharedJournal::new(journal);
        let store = SqliteAudit::open(directory.path().join("audit.db"), rules).unwrap();
        let meter = Arc::new(Meter::default());
        let alerts = Alerts::new(meter.clone(), own, cluster.rules(), None);
        let audit = SeenAudit::new(Arc::new(store), journal.clone(), Arc::new(alerts)).unwrap();

        let ask = async || {
            let asks = vec![AuditAsk::Variants {
                tx_id: tx("a"),
                nonce: 0,
            }];
            audit.ask_all(asks).await.remove(0)
        };
        for _ in 0..2 {
            let AuditAnswer::Unavailable(why) = ask().await else {
                panic!("it was asked");
            };
            assert!(why.contains("STORE_ROLLBACK"), "{why}");
            assert!(why.contains('2'), "{why}");
        }
        assert_eq!(meter.counts().alerts, 1, "told once");

        for revision in 1..=3 {
            let reached = audit
                .store()
                .project(Mark::at(revision - 1), &[entry(revision)])
                .await;
            audit.note(at(reached.unwrap()), audit.known());
            let answer = ask().await;
            match revision {
                1 => assert!(matches!(answer, AuditAnswer::Unavailable(_)), "{answer:?}"),
                _ => assert_eq!(answer, AuditAnswer::Variants(Vec::new())),
            }
        }
        assert_eq!(audit.cursor().await.unwrap(), 3);
        assert_eq!(meter.counts().alerts, 1);
        audit.keep().await;
        assert_eq!(journal.lock().audit_seen().unwrap(), at(3));
        // While the node runs, it finds out by itself.
        audit.note(at(1), audit.known());
        assert!(matches!(ask().await, AuditAnswer::Unavailable(_)));
        assert_eq!(meter.counts().alerts, 2);
        // An answer from before the store advanced is not a rollback.
        audit.note(at(3), at(3));
        audit.note(at(9), at(3));
        audit.note(at(3), at(3));
        assert_eq!(meter.counts().alerts, 2);
        assert_eq!(ask().await, AuditAnswer::Variants(Vec::new()));

        // The store lost a fork, so a lower revision is correct.
        let lost = |revision| Reached { fork: 1, revision };
        audit.note(lost(2), audit.known());
        assert_eq!(ask().await, AuditAnswer::Variants(Vec::new()));
        assert_eq!(meter.counts().alerts, 2);
        assert_eq!(audit.known(), lost(2));
        audit.note(lost(1), audit.known());
        assert!(matches!(ask().await, AuditAnswer::Unavailable(_)));
        assert_eq!(meter.counts().alerts, 3);
        // Looks from before, and from before it was lost, say nothing.
        audit.note(lost(2), at(9));
        audit.note(at(9), at(9));
        assert_eq!(ask().await, AuditAnswer::Variants(Vec::new()));
        assert_eq!((meter.counts().alerts, audit.known()), (3, lost(2)));
        // A backup from before that is complete when it is where the log is.
        audit.note(at(1), audit.known());
        assert!(matches!(ask().await, AuditAnswer::Unavailable(_)));
        audit.note(at(2), audit.known());
        assert_eq!(ask().await, AuditAnswer::Variants(Vec::new()));
        assert_eq!(audit.known(), at(2));
    }
}

//! Old rows of the audit store go into its archive: the node that projects does it, every
//! hour. Ballots that ended long ago leave the log's state by themselves.

use std::sync::Arc;

use quorate_audit::archive::{Archived, Horizon};
use quorate_audit::retention::archive_some;
use quorate_audit::{AuditError, AuditStore};

use crate::shared::clock::Clock;
use crate::watch::alerts::{Alerts, Name};
use crate::watch::metrics::Meter;

/// Archives.
pub(crate) struct Collector {
    pub(crate) clock: Clock,
    pub(crate) meter: Arc<Meter>,
    pub(crate) alerts: Arc<Alerts>,
}

/// One round.
pub(crate) struct Round {
    /// Milliseconds since the Unix epoch.
    now_ms: u64,
    archived: Archived,
}

impl Collector {
    /// Begins with what is old now.
    pub(crate) fn begin(&self) -> Round {
        Round {
            now_ms: self.clock.wall_ms(),
            archived: Archived::default(),
        }
    }

    /// Does a little of a round, so that the projection soon has its turn and its lease is
    /// prolonged; says whether there is more to do. What fails the next round tries again.
    pub(crate) async fn go_on(&self, round: &mut Round, audit: &dyn AuditStore) -> bool {
        let some: Result<Archived, AuditError> =
            archive_some(audit, Horizon::at(round.now_ms)).await;
        if let Ok(some) = some
            && some != Archived::default()
        {
            round.archived += some;
            return true;
        }
        let Archived { submissions, votes } = round.archived;
        if submissions + votes > 0 {
            tracing::info!(submissions, votes, "audit.archived");
        }
        if let Err(error) = some {
            let detail = format!("old rows were not archived: {error}");
            tracing::warn!(detail, "alert.collection_failed");
            self.meter.collection_failures.inc();
            let about = self.alerts.this_node();
            self.alerts.raise(Name::CollectionFailed, about, &detail);
        }
        false
    }
}

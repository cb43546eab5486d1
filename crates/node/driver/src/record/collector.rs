//! Moves old rows of the audit store into its archive. The node that currently projects
//! does this every hour. Old ballots leave the state of the replicated log without this
//! module.

use std::sync::Arc;

use quorate_audit::archive::{Archived, Horizon};
use quorate_audit::retention::archive_some;
use quorate_audit::{AuditError, AuditStore};
use quorate_node_common::monitoring::alerts::{Alerts, Name};
use quorate_node_common::monitoring::metrics::Meter;
use quorate_node_common::shared::clock::Clock;

/// Archives old audit rows.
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

    /// Archives one small batch, so that projection and lease renewal are not delayed for long.
    /// Returns whether there is more to do. The next round retries whatever fails.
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
            // Manual: The node moved old submissions and votes to the archive tables.
            tracing::info!(submissions, votes, "audit.archived");
        }
        if let Err(error) = some {
            let detail = format!(
                "cannot archive old rows of the audit record, retrying within an hour: {error}"
            );
            // Manual: Old rows of the audit record could not be archived. The node tries again
            // later.
            tracing::warn!(detail, "alert.collection_failed");
            self.meter.collection_failures.inc();
            let about = self.alerts.this_node();
            self.alerts.raise(Name::CollectionFailed, about, &detail);
        }
        false
    }
}

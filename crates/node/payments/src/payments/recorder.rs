//! Keeps the outcome of every requested id in the audit store, for the view `payment_outcomes`.
//!
//! Events only say which ids have changed, and each row is then resolved from the state again. The
//! store keeps the position together with the rows, so a restored or new database is filled by itself.
//! This is no part of the projection, because nodes of earlier releases project into the same store.

use std::collections::BTreeSet;
use std::error::Error;
use std::sync::Arc;
use std::time::Duration;

use quorate_audit::rows::{OutcomesCursor, OutcomesStep};
use quorate_node_common::shared::mailbox::EngineStatus;
use quorate_node_common::shared::status::ApiError;
use quorate_node_driver::record::seen::SeenAudit;
use quorate_protocol::TxId;
use quorate_protocol::wire::BoardEntry;
use quorate_protocol::wire::board_event::Event;
use tokio::sync::watch;
use tokio::time::{Instant, sleep, timeout};

use super::Assessor;
use super::facts::Viewer;

/// The most entries of one step. The feed has twice as many in memory.
const STEP: u64 = 1_024;

/// How long entries are gathered for one step.
const GATHER: Duration = Duration::from_secs(1);

/// How soon an idle node notices that the store was restored.
const IDLE: Duration = Duration::from_secs(10);

/// From so many entries on, the view's lag is worth a warning.
const FAR_BEHIND: u64 = 50 * STEP;

#[derive(Clone)]
pub(crate) struct Recorder {
    pub(crate) node: Arc<Assessor>,
    pub(crate) audit: Arc<SeenAudit>,
    pub(crate) engine_status: watch::Receiver<EngineStatus>,
    /// Why the view is out of date, for `/ready`.
    pub(crate) trouble: watch::Sender<Option<String>>,
}

impl Recorder {
    /// Runs as long as the node. Of the nodes that share a store, only the one that projects writes.
    pub(crate) async fn run(self) {
        let mut heads = self.node.feed.heads();
        loop {
            let head = *heads.borrow_and_update();
            let began = Instant::now();
            let writes = self.audit.is_projecting() && self.engine_status.borrow().in_service;
            let lag = match writes {
                true => self.step(head).await,
                false => Ok(0),
            };
            self.trouble.send_replace(match &lag {
                Ok(..FAR_BEHIND) => None,
                Ok(lag) => Some(format!(
                    "the view payment_outcomes is being filled, and still lacks {lag} entries of \
                     the replicated log"
                )),
                Err(error) => Some(format!("the view payment_outcomes is out of date: {error}")),
            });
            match lag {
                Ok(0) => {
                    if writes {
                        drop(timeout(IDLE, heads.changed()).await);
                    }
                    let full = heads.wait_for(|latest| writes && *latest >= head + STEP);
                    drop(timeout(GATHER, full).await);
                }
                // Old entries are expensive to read, so votes get at least half of the time.
                Ok(_) => sleep(began.elapsed().min(GATHER)).await,
                Err(_) => sleep(GATHER).await,
            }
        }
    }

    /// Records the next entries up to `head`, and returns how many of them remain.
    async fn step(&self, head: u64) -> Result<u64, Box<dyn Error + Send + Sync>> {
        let (feed, store) = (&self.node.feed, self.audit.store());
        let digest_at = |revision| feed.mark(revision)?.digest;
        // A node that lags behind the store would take its rows for those of another fork.
        if store.cursor().await? > feed.head() {
            return Ok(0);
        }
        let stored = store.outcomes_cursor().await?;
        let stored = stored.filter(|cursor| digest_at(cursor.seen) == Some(cursor.digest));
        let after = stored.map_or(0, |cursor| cursor.revision);
        let wanted = head.saturating_sub(after).min(STEP);
        if wanted == 0 {
            return Ok(0);
        }
        let entries = feed.read(after, wanted as usize).await?;
        let Some(last) = entries.last() else {
            return Ok(0);
        };
        let mut viewer = Viewer::lenient(&self.node).0;
        let resolved = async {
            let ids = requested(&mut viewer, changed(&entries)).await?;
            viewer.outcomes(&ids).await
        };
        let outcomes = resolved.await.map_err(|_| "the node is busy or stopping")?;
        self.node.kept.failure().map_or(Ok(()), Err)?;
        let seen = feed.head();
        let step = OutcomesStep {
            is_first: stored.is_none(),
            outcomes,
            logged_ms: last.time_ms,
            cursor: OutcomesCursor {
                revision: last.revision,
                seen,
                digest: digest_at(seen).ok_or("the log's digest is unknown")?,
            },
        };
        store.record_outcomes(&step).await?;
        Ok(head.saturating_sub(last.revision))
    }
}

/// The ids whose outcome these entries may have changed.
fn changed(entries: &[Arc<BoardEntry>]) -> Vec<TxId> {
    let events = entries.iter().flat_map(|entry| &entry.events);
    let changes = events.filter(|event| {
        matches!(
            event.event,
            Some(Event::RequestChanged(_) | Event::StateChanged(_) | Event::Expired(_))
        )
    });
    let ids = changes.filter_map(|event| Some(TxId::new(&event.tx_id).ok()?.user_id()));
    Vec::from_iter(BTreeSet::from_iter(ids))
}

/// Leaves out the ids that have only direct votes. They have one ballot, whose row the view shows.
async fn requested(viewer: &mut Viewer<'_>, ids: Vec<TxId>) -> Result<Vec<TxId>, ApiError> {
    let open = viewer.look_up(&ids, |engine, id| engine.state().requested(id).is_some());
    let open = open.await?;
    viewer.catch_up().await?;
    let requested = ids
        .into_iter()
        .zip(open)
        .filter(|(id, is_open)| *is_open || !viewer.closed(id).is_empty());
    Ok(requested.map(|(id, _)| id).collect())
}

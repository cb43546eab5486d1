//! The projector writes the entries that this node has applied into the audit store.
//!
//! A lease in the store lets one node project at a time. If that node stops or cannot
//! continue, its lease expires and another node takes over. The lease is only advisory: the
//! store checks the cursor on every write, so of several concurrent writers one succeeds
//! and the others change nothing.

use std::sync::Arc;
use std::time::{Duration, Instant};

use quorate_audit::divergence::{contradicted, find};
use quorate_audit::fork::{Divergence, LostFork};
use quorate_audit::{AuditError, Keep, Mark, VerifyError};
use quorate_log::LogStore;
use quorate_node_common::monitoring::alerts::Name;
use quorate_node_common::monitoring::metrics::Meter;
use quorate_node_common::monitoring::traces::Rows;
use quorate_node_common::shared::beats::{Beats, Loop};
use quorate_node_common::shared::faults::Faults;
use quorate_node_common::shared::mailbox::{EngineStatus, Mailbox};
use quorate_protocol::state::{WITH_ENDINGS, WITH_REPORTS};
use quorate_protocol::wire::BoardEntry;
use quorate_protocol::{NodeId, command};
use rand::RngExt as _;
use tokio::sync::watch;
use tokio::time::timeout;

use crate::record::collector::{Collector, Round};
use crate::record::feed::{Feed, FeedError};
use crate::record::journal::Reached;
use crate::record::seen::SeenAudit;

/// Entries projected in one SQL transaction.
const CHUNK: usize = 1024;

/// What comes within this time is projected together. A ballot's rows are then written less often.
const TOGETHER: Duration = Duration::from_millis(250);

/// Stretches the timeouts in tests, which advance time themselves, so that a slow machine
/// cannot trigger them.
const STRETCH: u64 = if cfg!(test) { 60 } else { 1 };

/// How long the lease lasts. Nothing is projected for this long after its holder dies.
const LEASE: Duration = Duration::from_secs(5 * STRETCH);

/// How often its holder prolongs it.
const PROLONG: Duration = Duration::from_millis(1500 * STRETCH);

/// How long the store may take to say where its log ends.
const ANSWER: Duration = Duration::from_secs(2);

/// How long this node may lag behind the log before it counts as cut off from it.
const TRAILS: Duration = Duration::from_secs(3 * STRETCH);

/// The random pause, 500 ms to 1 s, of a node that lacks the lease or has lost a race. The
/// jitter keeps nodes from colliding repeatedly.
const LEAST_PAUSE_MS: u64 = 500;
const SPREAD_MS: u64 = 500;

/// How often the holder of the lease archives old rows.
const ARCHIVE_EVERY: Duration = Duration::from_secs(3600);

/// How long it may take to archive some, and to quarantine a fork.
const ARCHIVING: Duration = Duration::from_secs(600);

/// The pause after an error.
const AWAY: Duration = Duration::from_secs(1);

/// The pause after an error that needs a person.
const BROKEN: Duration = Duration::from_secs(60);

/// Projects for as long as the node runs.
pub(crate) async fn project(
    feed: Arc<Feed>,
    audit: Arc<SeenAudit>,
    own: Own,
    rows: Rows,
    collector: Collector,
    (beats, faults): (Arc<Beats>, Faults),
) {
    let mut heads = feed.heads();
    let mut projector = Projector::new(feed, audit, own, rows, collector);
    let mut away = false;
    loop {
        faults.pass(Loop::Projector).await;
        beats.moves(Loop::Projector);
        heads.borrow_and_update();
        let mut done = projector.step().await;
        match done {
            Ok(Progress::Parted) => {
                beats.waits(Loop::Projector, ARCHIVING);
                done = projector.quarantine().await;
            }
            Ok(Progress::Contradicted { entries, why }) => {
                beats.waits(Loop::Projector, ARCHIVING);
                done = projector.put_right(&entries, why).await;
            }
            _ => {}
        }
        if done.is_err() {
            // Another node takes the lease meanwhile, and may have another fork of the log.
            projector.prolonged = None;
            projector.audit.set_projecting(false);
        }
        match done {
            Ok(Progress::Parted | Progress::Contradicted { .. } | Progress::Behind) => {}
            // There may always be something new to project.
            Ok(step @ (Progress::Projected | Progress::UpToDate)) => {
                beats.waits(Loop::Projector, ARCHIVING);
                let more = projector.archive().await;
                if matches!(step, Progress::UpToDate) && !more {
                    beats.waits(Loop::Projector, PROLONG);
                    match timeout(PROLONG, heads.changed()).await {
                        Ok(Ok(())) => {}
                        Ok(Err(_)) => return,
                        // Look at the store again: it may have been restored.
                        Err(_) => projector.cursor = None,
                    }
                }
                if !more {
                    projector.gather().await;
                }
            }
            Ok(Progress::Others) => {
                projector.cursor = None;
                let jitter = rand::rng().random_range(0..SPREAD_MS);
                tokio::time::sleep(Duration::from_millis(LEAST_PAUSE_MS + jitter)).await;
            }
            Err(Halt::Away(why)) => {
                if !std::mem::replace(&mut away, true) {
                    // Manual: The audit store does not answer. Votes go on. Payments wait only if
                    // `chain.audit_first` is on.
                    tracing::warn!(%why, "audit.away: votes are still accepted, and payments \
                         wait if chain.audit_first is on");
                }
                projector.cursor = None;
                tokio::time::sleep(AWAY).await;
                continue;
            }
            Err(Halt::Broken(why)) => {
                // Manual: The node cannot continue the audit record, and [an operator must
                // act](docs/alerts.md#quorateauditlag).
                tracing::error!(%why, "audit.broken: this node writes nothing to the audit \
                     record until this is fixed");
                projector.cursor = None;
                beats.waits(Loop::Projector, BROKEN);
                tokio::time::sleep(BROKEN).await;
                continue;
            }
        }
        if std::mem::take(&mut away) {
            // Manual: The audit store answers again.
            tracing::info!("audit.back");
        }
    }
}

/// The result of one projection attempt.
enum Progress {
    /// A whole chunk was projected: there is more.
    Behind,
    /// All that there was is projected.
    Projected,
    /// There is nothing to project.
    UpToDate,
    /// Another node projects.
    Others,
    /// What was projected is not in the log.
    Parted,
    /// Rows of the store contradict these entries, which come next.
    Contradicted {
        entries: Vec<BoardEntry>,
        why: String,
    },
}

/// Why a projection attempt failed.
enum Halt {
    Away(String),
    Broken(String),
}

impl From<FeedError> for Halt {
    fn from(error: FeedError) -> Self {
        match error {
            FeedError::Store(error) => Self::Away(error.to_string()),
            FeedError::Differs(_) => Self::Broken(error.to_string()),
        }
    }
}

impl From<AuditError> for Halt {
    fn from(error: AuditError) -> Self {
        match error {
            AuditError::Unavailable(why) => Self::Away(why),
            other => Self::Broken(other.to_string()),
        }
    }
}

/// Reads some applied entries after a revision.
fn read(
    feed: &Arc<Feed>,
    after: u64,
) -> impl Future<Output = Result<Vec<BoardEntry>, String>> + use<> {
    let feed = Arc::clone(feed);
    async move {
        let entries = feed.read(after, CHUNK).await;
        let entries = entries.map_err(|error| error.to_string())?;
        Ok(entries.into_iter().map(Arc::unwrap_or_clone).collect())
    }
}

/// The node that projects, and the log that it follows.
pub(crate) struct Own {
    pub(crate) node_id: NodeId,
    pub(crate) store: Arc<dyn LogStore>,
    pub(crate) engine_status: watch::Receiver<EngineStatus>,
    pub(crate) mailbox: Mailbox,
    /// Whether payments wait for their rows.
    pub(crate) is_awaited: bool,
}

struct Projector {
    feed: Arc<Feed>,
    audit: Arc<SeenAudit>,
    own: Own,
    rows: Rows,
    meter: Arc<Meter>,
    collector: Collector,
    /// The store was once seen to be a projection of this node's log.
    agreed: bool,
    /// The last known position of the audit store.
    cursor: Option<Mark>,
    /// The last revision at which rows were quarantined that contradicted the log.
    put_right: Option<u64>,
    /// When the lease was last taken or prolonged.
    prolonged: Option<Instant>,
    /// Whether this node was cut off from the log at its last check.
    apart: bool,
    /// A head of the log that this node has not reached yet, and since when.
    trails: Option<(u64, Instant)>,
    /// When this node last tried to exclude earlier versions from the store.
    excluded: Option<Instant>,
    /// When this node last began to archive.
    archived: Option<Instant>,
    /// What it has begun, and not ended.
    round: Option<Round>,
}

/// Another node takes the lease over when this projector has failed.
impl Drop for Projector {
    fn drop(&mut self) {
        self.audit.set_projecting(false);
    }
}

impl Projector {
    fn new(
        feed: Arc<Feed>,
        audit: Arc<SeenAudit>,
        own: Own,
        rows: Rows,
        collector: Collector,
    ) -> Self {
        Self {
            feed,
            audit,
            own,
            rows,
            meter: collector.meter.clone(),
            collector,
            agreed: false,
            cursor: None,
            put_right: None,
            prolonged: None,
            apart: false,
            trails: None,
            excluded: None,
            archived: None,
            round: None,
        }
    }

    /// Waits for more entries to project together, but not while a payment waits for its row.
    async fn gather(&self) {
        let projected = self.cursor.map_or(0, |it| it.revision);
        match self.own.is_awaited {
            true => drop(timeout(TOGETHER, self.feed.reserves_after(projected)).await),
            false => tokio::time::sleep(TOGETHER).await,
        }
    }

    async fn step(&mut self) -> Result<Progress, Halt> {
        let from = match self.cursor {
            Some(from) => from,
            None => self.audit.mark().await?,
        };
        self.audit.keep().await;
        let believed = self.feed.mark(from.revision);
        let parted = match &believed {
            Some(mark) => mark.contradicts(&from),
            None => self.parted_before(self.feed.head()).await?,
        };
        if parted {
            return Ok(Progress::Parted);
        }
        self.agreed |= believed.is_some();
        // Read first, so that a node that cannot read the entries does not renew the lease.
        // Most nodes will not get the lease, so they read only one entry.
        let limit = self.prolonged.map_or(1, |_| CHUNK);
        let mut entries = self.feed.read(from.revision, limit).await?;
        if !self.leads(entries.is_empty()).await? {
            return Ok(Progress::Others);
        }
        if limit < CHUNK {
            entries = self.feed.read(from.revision, CHUNK).await?;
        }
        self.cursor = Some(from);
        let Some(mark) = believed.filter(|_| !entries.is_empty()) else {
            return Ok(Progress::UpToDate);
        };
        self.exclude_older().await;
        let keep = self.keep(from.revision);
        let known = self.audit.known();
        let began = Instant::now();
        match self.audit.store().project(mark, &entries, keep).await {
            Ok(revision) => {
                let reached = Reached {
                    fork: from.fork,
                    revision,
                };
                self.audit.note(reached, known);
                // The feed returns only applied entries, so this mark exists.
                self.cursor = self.feed.mark(revision).map(|mark| Mark {
                    fork: from.fork,
                    ..mark
                });
                self.rows.projected(&entries, began);
                Ok(match entries.len() < CHUNK {
                    true => Progress::Projected,
                    false => Progress::Behind,
                })
            }
            Err(AuditError::CursorMoved { .. } | AuditError::OtherFork { .. }) => {
                Ok(Progress::Others)
            }
            Err(AuditError::Contradiction(why)) => {
                let entries = entries.into_iter().map(Arc::unwrap_or_clone).collect();
                Ok(Progress::Contradicted { entries, why })
            }
            Err(error) => Err(error.into()),
        }
    }

    /// What the store keeps of the entries after a revision. A node of an earlier version may share
    /// the store until protocol 10 is in force. The log's first entry is always copied, because
    /// `quorate audit verify` takes a store without that copy for one that has no digests yet.
    fn keep(&self, after: u64) -> Keep {
        let protocol = self.own.engine_status.borrow().protocol;
        match self.feed.before_segments() {
            Some(last) if after > last && protocol >= WITH_ENDINGS => Keep::Digests,
            _ => Keep::Copies,
        }
    }

    /// Once the cluster uses reports, earlier versions derive different entries and must not
    /// project them. This is repeated, because the store may have been restored from a backup.
    async fn exclude_older(&mut self) {
        let is_due = self.excluded.is_none_or(|at| at.elapsed() >= ARCHIVE_EVERY);
        if !is_due || self.own.engine_status.borrow().protocol < WITH_REPORTS {
            return;
        }
        match self.audit.store().exclude_older().await {
            Ok(()) => {}
            Err(AuditError::Unavailable(_)) => return,
            // Manual: The cluster has switched from protocol 3 to a later version, but this node
            // may not raise the schema version that keeps older nodes from writing wrong rows. The
            // owner of the tables must [migrate
            // them](docs/operate/upgrading.md#migrate-the-audit-tables).
            Err(error) => tracing::warn!(%error, "audit.open_to_older: a node of an earlier \
                 version could still write wrong rows; run `quorate audit migrate` as the owner \
                 of the tables"),
        }
        self.excluded = Some(Instant::now());
    }

    /// Whether the audit store, which is ahead of this node, already differs from the log at
    /// this node's `head`.
    async fn parted_before(&self, head: u64) -> Result<bool, Halt> {
        let Some(mark) = self.feed.mark(head).filter(|_| head > 0) else {
            return Ok(false);
        };
        let there = self.audit.store().digests(head - 1, 1).await?;
        let there = there.first().map(|(at, digest)| Mark::of(*at, *digest));
        Ok(there.is_some_and(|there| there.contradicts(&mark)))
    }

    /// Quarantines projected rows that belong to a branch that the log has lost, so that
    /// projection can continue from the fork. Only a node that accepts the current log does
    /// this. A node that has seen another branch waits for `quorate reconcile`.
    async fn quarantine(&mut self) -> Result<Progress, Halt> {
        if self.agreed {
            // Other nodes have projected a different log since this node started. That cannot be
            // a reconciliation, because nodes are stopped for one. Quarantining now would make
            // the two sides undo each other for ever.
            return Err(Halt::Broken(
                "other nodes write a different replicated log into the audit store than this \
                 node reads: make sure that all nodes use the same log, then restart this node"
                    .to_owned(),
            ));
        }
        self.believes_log("the audit record contains rows that are not in the replicated log")
            .await?;
        if !self.leads(false).await? {
            return Ok(Progress::Others);
        }
        let found = find(self.audit.store(), |after| read(&self.feed, after)).await;
        // None: others have done it; or it was projected before stores kept digests.
        let fork = self.without(found).await?;
        Ok(fork.map_or(Progress::Others, |fork| {
            // Manual: The replicated log continued without some revisions that the audit record
            // already had. This node has [quarantined their
            // rows](docs/operate/audit.md#quarantined-rows).
            tracing::error!(
                past = fork.id,
                parted_at = fork.parted_at,
                reached = fork.reached,
                "audit.past_set_aside: rows after parted_at belong to a lost branch of the log \
                 and were quarantined; `quorate audit verify` lists them"
            );
            Progress::Behind
        }))
    }

    /// Quarantines rows that contradict the next entries, although the store is a projection of
    /// the same log. Somebody other than a node has written them. Otherwise a single row would
    /// block the audit record, and everything that waits for it, permanently.
    async fn put_right(&mut self, entries: &[BoardEntry], why: String) -> Result<Progress, Halt> {
        let before = entries.first().map(|entry| entry.revision - 1);
        if std::mem::take(&mut self.put_right) == before {
            // The last quarantine did not help, so somebody is still writing.
            return Err(AuditError::Contradiction(why).into());
        }
        self.believes_log("rows of the audit record contradict the log")
            .await?;
        let found = contradicted(self.audit.store(), entries, |after| read(&self.feed, after));
        let found = found.await;
        let Some(fork) = self.without(found).await? else {
            return Ok(Progress::Others);
        };
        self.put_right = before;
        tracing::error!(
            past = fork.id,
            revision = fork.reached,
            %why,
            "alert.store_tampering: rows of the audit record contradicted the log and were \
             quarantined; `quorate audit verify` lists them"
        );
        self.collector.alerts.raise(
            Name::StoreTampering,
            vec![("store", "audit".into())],
            format!("rows of the audit record contradicted the log, and are quarantined: {why}"),
        );
        Ok(Progress::Behind)
    }

    /// Fails with the description `wrong` if this node does not accept the log.
    async fn believes_log(&self, wrong: &str) -> Result<(), Halt> {
        let mailbox = &self.own.mailbox;
        let remedy = mailbox.look(|engine, _| {
            let reconcile =
                || command!(on engine.account_name(), "quorate reconcile --config FILE");
            engine.is_stopped().then(reconcile)
        });
        match remedy
            .await
            .map_err(|error| Halt::Away(error.to_string()))?
        {
            None => Ok(()),
            Some(reconcile) => Err(Halt::Broken(format!(
                "{wrong}, and this node has stopped signing, so it does not repair the record: \
                 see /ready for the reason, then stop the node and run {reconcile}"
            ))),
        }
    }

    /// Quarantines what was found; none when others have.
    async fn without(
        &mut self,
        found: Result<Option<Divergence>, VerifyError>,
    ) -> Result<Option<LostFork>, Halt> {
        let found = found.map_err(|error| match error {
            VerifyError::Audit(error) => error.into(),
            error => Halt::Away(error.to_string()),
        })?;
        let Some(divergence) = found else {
            return Ok(None);
        };
        let known = self.audit.known();
        match self.audit.store().quarantine(Arc::new(divergence)).await {
            Ok(fork) => {
                let reached = Reached {
                    fork: fork.id,
                    revision: fork.parted_at,
                };
                self.audit.note(reached, known);
                self.cursor = None;
                Ok(Some(fork))
            }
            Err(AuditError::CursorMoved { .. }) => Ok(None),
            Err(error) => Err(error.into()),
        }
    }

    /// Archives some old rows if that is due, and returns whether there are more. A node that
    /// has just started waits until it has caught up with the audit store. Otherwise it would
    /// find an empty log and not try again for an hour.
    async fn archive(&mut self) -> bool {
        if self.round.is_none() {
            if !self.agreed || self.archived.is_some_and(|at| at.elapsed() < ARCHIVE_EVERY) {
                return false;
            }
            self.archived = Some(Instant::now());
        }
        let mut round = self.round.take().unwrap_or_else(|| self.collector.begin());
        let more = self.collector.go_on(&mut round, self.audit.store()).await;
        self.round = more.then_some(round);
        more
    }

    /// Returns whether this node holds the lease, and takes the lease if it is free.
    ///
    /// An `idle` node may be up to date or cut off from the log, and cannot tell which by
    /// itself. It therefore asks the log's store before it renews the lease. A node that was
    /// cut off also asks before it takes the lease.
    async fn leads(&mut self, idle: bool) -> Result<bool, Halt> {
        if self.prolonged.is_some_and(|at| at.elapsed() < PROLONG) {
            return Ok(true);
        }
        let asked = Instant::now();
        if idle && (self.prolonged.is_some() || self.apart) {
            let why = self.follows_log().await.err();
            let was_apart = std::mem::replace(&mut self.apart, why.is_some());
            if let Some(why) = why {
                if !was_apart {
                    // Manual: This node cannot reach the replicated log, or has been behind it for
                    // too long. It leaves writing the audit record to the other nodes.
                    tracing::warn!(%why, "audit.apart: this node is not following the log, so \
                         it leaves the audit record to other nodes");
                }
                self.give_back().await;
                return Ok(false);
            }
        }
        let leads = self.audit.store().lease(&self.own.node_id, LEASE).await?;
        if leads && self.prolonged.is_none() {
            // Manual: This node now holds the lease to write the audit record.
            tracing::debug!(node_id = %self.own.node_id, "audit.projects: this node has the lease");
        }
        self.prolonged = leads.then_some(asked);
        self.meter.audit_projecting.set(f64::from(leads));
        self.audit.set_projecting(leads);
        Ok(leads)
    }

    /// Checks that this node keeps up with the log. An error says why it does not.
    async fn follows_log(&mut self) -> Result<(), String> {
        let head = match timeout(ANSWER, self.own.store.last()).await {
            Ok(Ok(head)) => head,
            Ok(Err(error)) => return Err(error.to_string()),
            Err(_) => return Err(format!("no answer within {} s", ANSWER.as_secs())),
        };
        let believed = self.own.engine_status.borrow().position;
        // A node always lags slightly behind a busy log. What matters is how long it takes to
        // reach a head that it has seen.
        self.trails.take_if(|(head, _)| *head <= believed);
        if head <= believed {
            return Ok(());
        }
        let (head, since) = *self.trails.get_or_insert((head, Instant::now()));
        match since.elapsed() < TRAILS {
            true => Ok(()),
            false => Err(format!(
                "the log has reached segment {head}, but this node has read it only up to \
                 segment {believed}"
            )),
        }
    }

    /// Ends the lease, so that others need not wait for its end. It may fail: then it
    /// lapses.
    async fn give_back(&mut self) {
        let had = self.prolonged.take();
        self.meter.audit_projecting.set(0.0);
        self.audit.set_projecting(false);
        // After its end it may be another's, which must not be ended.
        if had.is_some_and(|at| at.elapsed() < LEASE) {
            let _ = self
                .audit
                .store()
                .lease(&self.own.node_id, Duration::ZERO)
                .await;
        }
    }
}

#[cfg(test)]
mod tests;

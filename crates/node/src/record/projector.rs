//! Projects what this node believes into the audit store. One node does it at a time,
//! by a lease in the store; when that node is gone, or cannot, the lease ends and
//! another goes on. The lease is advice: the store compares the cursor, so that of
//! several one wins and none does harm.

use std::sync::Arc;
use std::time::{Duration, Instant};

use quorate_audit::divergence::{contradicted, find};
use quorate_audit::fork::{Divergence, LostFork};
use quorate_audit::{AuditError, Mark, VerifyError};
use quorate_log::LogStore;
use quorate_protocol::NodeId;
use quorate_protocol::wire::BoardEntry;
use rand::Rng as _;
use tokio::sync::watch;
use tokio::time::timeout;

use crate::record::collector::{Collector, Round};
use crate::record::feed::{Feed, FeedError};
use crate::record::journal::Reached;
use crate::record::seen::SeenAudit;
use crate::shared::beats::{Beats, Loop};
use crate::shared::faults::Faults;
use crate::shared::mailbox::{Mailbox, Pulse};
use crate::watch::alerts::Name;
use crate::watch::metrics::Meter;
use crate::watch::traces::Rows;

/// Entries projected in one SQL transaction.
const CHUNK: usize = 1024;

/// What comes within this time is projected together: no submission waits for that.
const TOGETHER: Duration = Duration::from_millis(50);

/// The tests below say themselves when time has gone by: what they measure lasts longer
/// there than any machine stands still.
const STRETCH: u64 = if cfg!(test) { 60 } else { 1 };

/// How long the lease lasts: so long nothing is projected after its holder died.
const LEASE: Duration = Duration::from_secs(5 * STRETCH);

/// How often its holder prolongs it.
const PROLONG: Duration = Duration::from_millis(1500 * STRETCH);

/// How long the store may take to say where its log ends.
const ANSWER: Duration = Duration::from_secs(2);

/// How long the log may go on before this node believes it: longer, and it is
/// not behind but apart.
const TRAILS: Duration = Duration::from_secs(3 * STRETCH);

/// The pause of who has no lease, and after another node was faster all the same: 500
/// ms to 1 s, so that they do not meet again and again.
const LEAST_PAUSE_MS: u64 = 500;
const SPREAD_MS: u64 = 500;

/// How often whoever has the lease archives.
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
            Ok(Step::Parted) => {
                beats.waits(Loop::Projector, ARCHIVING);
                done = projector.quarantine().await;
            }
            Ok(Step::Contradicted { entries, why }) => {
                beats.waits(Loop::Projector, ARCHIVING);
                done = projector.put_right(&entries, why).await;
            }
            _ => {}
        }
        match done {
            Ok(Step::Parted | Step::Contradicted { .. } | Step::Behind) => {}
            // There may always be something new to project.
            Ok(step @ (Step::Projected | Step::UpToDate)) => {
                beats.waits(Loop::Projector, ARCHIVING);
                let more = projector.archive().await;
                if matches!(step, Step::UpToDate) && !more {
                    beats.waits(Loop::Projector, PROLONG);
                    match timeout(PROLONG, heads.changed()).await {
                        Ok(Ok(())) => {}
                        Ok(Err(_)) => return,
                        // Look at the store again: it may have been restored.
                        Err(_) => projector.cursor = None,
                    }
                }
                if !more {
                    tokio::time::sleep(TOGETHER).await;
                }
            }
            Ok(Step::Others) => {
                projector.cursor = None;
                let jitter = rand::rng().random_range(0..SPREAD_MS);
                tokio::time::sleep(Duration::from_millis(LEAST_PAUSE_MS + jitter)).await;
            }
            Err(Halt::Away(why)) => {
                if !std::mem::replace(&mut away, true) {
                    tracing::warn!(%why, "audit.away: submissions pause, votes are still taken");
                }
                projector.cursor = None;
                tokio::time::sleep(AWAY).await;
                continue;
            }
            Err(Halt::Broken(why)) => {
                tracing::error!(%why, "audit.broken: nothing is projected");
                projector.cursor = None;
                beats.waits(Loop::Projector, BROKEN);
                tokio::time::sleep(BROKEN).await;
                continue;
            }
        }
        if std::mem::take(&mut away) {
            tracing::info!("audit.back");
        }
    }
}

/// What a step did.
enum Step {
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

/// Why a step did not come about.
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

/// Some entries after a revision that this node believes.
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
    pub(crate) pulse: watch::Receiver<Pulse>,
    pub(crate) mailbox: Mailbox,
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
    /// Where the store stands, as far as is known.
    cursor: Option<Mark>,
    /// The last revision at which rows were quarantined that contradicted the log.
    put_right: Option<u64>,
    /// When the lease was last taken or prolonged.
    prolonged: Option<Instant>,
    /// When this node last asked the log, it was apart from it.
    apart: bool,
    /// A head of the log that this node did not believe yet, and since when.
    trails: Option<(u64, Instant)>,
    /// When this node last began to archive.
    archived: Option<Instant>,
    /// What it has begun, and not ended.
    round: Option<Round>,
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
            archived: None,
            round: None,
        }
    }

    async fn step(&mut self) -> Result<Step, Halt> {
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
            return Ok(Step::Parted);
        }
        self.agreed |= believed.is_some();
        // Who cannot read the log does not prolong the lease.
        let entries = self.feed.read(from.revision, CHUNK).await?;
        if !self.leads(entries.is_empty()).await? {
            return Ok(Step::Others);
        }
        self.cursor = Some(from);
        let Some(mark) = believed.filter(|_| !entries.is_empty()) else {
            return Ok(Step::UpToDate);
        };
        let entries: Vec<_> = entries.into_iter().map(Arc::unwrap_or_clone).collect();
        let known = self.audit.known();
        let began = Instant::now();
        match self.audit.store().project(mark, &entries).await {
            Ok(revision) => {
                let reached = Reached {
                    fork: from.fork,
                    revision,
                };
                self.audit.note(reached, known);
                // Entries that were just read are believed.
                self.cursor = self.feed.mark(revision).map(|mark| Mark {
                    fork: from.fork,
                    ..mark
                });
                self.rows.projected(&entries, began);
                Ok(match entries.len() < CHUNK {
                    true => Step::Projected,
                    false => Step::Behind,
                })
            }
            Err(AuditError::CursorMoved { .. } | AuditError::OtherFork { .. }) => Ok(Step::Others),
            Err(AuditError::Contradiction(why)) => Ok(Step::Contradicted { entries, why }),
            Err(error) => Err(error.into()),
        }
    }

    /// Whether the store's fork and the log, which ends before where the store stands,
    /// differ already there.
    async fn parted_before(&self, head: u64) -> Result<bool, Halt> {
        let Some(mark) = self.feed.mark(head).filter(|_| head > 0) else {
            return Ok(false);
        };
        let there = self.audit.store().digests(head - 1, 1).await?;
        let there = there.first().map(|(at, digest)| Mark::of(*at, *digest));
        Ok(there.is_some_and(|there| there.contradicts(&mark)))
    }

    /// The log went on without what was projected: quarantines that, so that the log
    /// can be projected on from where the two part. Only a node that believes the log
    /// does it: one that has seen another fork waits for `quorate reconcile`.
    async fn quarantine(&mut self) -> Result<Step, Halt> {
        if self.agreed {
            // Since this start others have projected another log: no reconciliation, for
            // nodes do not run then. The two would take turns for ever.
            return Err(Halt::Broken(
                "others project another log than this node reads: see that all nodes use the same log, and start this one again".to_owned(),
            ));
        }
        self.believes_log("what was projected is not in the log")
            .await?;
        if !self.leads(false).await? {
            return Ok(Step::Others);
        }
        let found = find(self.audit.store(), |after| read(&self.feed, after)).await;
        // None: others have done it; or it was projected before stores kept digests.
        let fork = self.without(found).await?;
        Ok(fork.map_or(Step::Others, |fork| {
            tracing::error!(
                past = fork.id,
                parted_at = fork.parted_at,
                reached = fork.reached,
                "audit.past_set_aside: the log went on without what was projected after parted_at; quorate audit verify names it"
            );
            Step::Behind
        }))
    }

    /// Rows contradict the entries that come next, and the store is a projection of the same
    /// log: somebody wrote them past all nodes, or an engine for what the log has lost.
    /// Quarantines them, so that one row does not stop the record, and what waits for it, for
    /// good.
    async fn put_right(&mut self, entries: &[BoardEntry], why: String) -> Result<Step, Halt> {
        let before = entries.first().map(|entry| entry.revision - 1);
        if std::mem::take(&mut self.put_right) == before {
            // It has not helped: somebody goes on writing.
            return Err(AuditError::Contradiction(why).into());
        }
        self.believes_log("rows of the audit record contradict the log")
            .await?;
        let found = contradicted(self.audit.store(), entries, |after| read(&self.feed, after));
        let found = found.await;
        let Some(fork) = self.without(found).await? else {
            return Ok(Step::Others);
        };
        self.put_right = before;
        tracing::error!(
            past = fork.id,
            revision = fork.reached,
            %why,
            "alert.store_tampering: rows of the audit record contradicted the log; they are quarantined, and quorate audit verify names them"
        );
        self.collector.alerts.raise(
            Name::StoreTampering,
            vec![("store", "audit".into())],
            format!("rows of the audit record contradicted the log, and are quarantined: {why}"),
        );
        Ok(Step::Behind)
    }

    /// An error that says what is wrong when this node does not believe the log.
    async fn believes_log(&self, wrong: &str) -> Result<(), Halt> {
        let mailbox = &self.own.mailbox;
        let stopped = mailbox.look(|engine, _| engine.is_stopped()).await;
        match stopped.map_err(|error| Halt::Away(error.to_string()))? {
            false => Ok(()),
            true => Err(Halt::Broken(format!(
                "{wrong}, and this node does not believe the log: run quorate reconcile"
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

    /// Archives and collects some of what is old, if that is due; says whether there is
    /// more. Who has just started may have nothing to project because it has not read so
    /// far yet: it would find an empty log, and look again an hour later.
    async fn archive(&mut self) -> bool {
        if self.round.is_none() {
            if !self.agreed || self.archived.is_some_and(|at| at.elapsed() < ARCHIVE_EVERY) {
                return false;
            }
            self.archived = Some(Instant::now());
        }
        let mut round = self.round.take().unwrap_or_else(|| self.collector.begin());
        let more = self.collector.go_on(&mut round, self.audit.store()).await;
        self.round = Some(round).filter(|_| more);
        more
    }

    /// Whether this node has the lease; takes it if it is free. Who has nothing to
    /// project (`idle`) may be up to date or apart from the log, and memory does not
    /// say which: the log is asked before the lease is prolonged, and by who was apart
    /// before it is taken.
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
                    tracing::warn!(%why, "audit.apart: this node leaves the record to others");
                }
                self.give_back().await;
                return Ok(false);
            }
        }
        let leads = self.audit.store().lease(&self.own.node_id, LEASE).await?;
        if leads && self.prolonged.is_none() {
            tracing::debug!(node_id = %self.own.node_id, "audit.projects: this node has the lease");
        }
        self.prolonged = leads.then_some(asked);
        self.meter.audit_projecting.set(f64::from(u8::from(leads)));
        Ok(leads)
    }

    /// Asks the log whether this node follows it; an error says why it is apart.
    async fn follows_log(&mut self) -> Result<(), String> {
        let head = match timeout(ANSWER, self.own.store.last()).await {
            Ok(Ok(head)) => head,
            Ok(Err(error)) => return Err(error.to_string()),
            Err(_) => return Err(format!("no answer within {} s", ANSWER.as_secs())),
        };
        let believed = self.own.pulse.borrow().position;
        // Of a log that is written to all the time a node is always a little behind:
        // what counts is when it comes to where the log was.
        self.trails.take_if(|(head, _)| *head <= believed);
        if head <= believed {
            return Ok(());
        }
        let (head, since) = *self.trails.get_or_insert((head, Instant::now()));
        match since.elapsed() < TRAILS {
            true => Ok(()),
            false => Err(format!(
                "the log goes on to segment {head}, and this node has read it up to {believed}"
            )),
        }
    }

    /// Ends the lease, so that others need not wait for its end. It may fail: then it
    /// lapses.
    async fn give_back(&mut self) {
        let had = self.prolonged.take();
        self.meter.audit_projecting.set(0.0);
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

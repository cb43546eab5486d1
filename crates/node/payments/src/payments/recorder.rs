//! Keeps the outcome and the prospect of every id in the audit store, for the view `payment_outcomes`.
//!
//! Events only say which ids have changed, and each row is then resolved from the state again. The
//! store keeps the position together with the rows, so a restored or new database is filled by itself.
//! This is no part of the projection, because nodes of earlier releases project into the same store.
//!
//! The prospects have a position of their own, because nodes of release 0.3.0 record only outcomes.
//! A row says only what follows from the replicated log. Whether this node is out of touch or owes a
//! stop changes without an event, and is not true of the other nodes that share the store.

use std::collections::BTreeSet;
use std::error::Error;
use std::sync::Arc;
use std::time::Duration;

use quorate_audit::rows::{
    EndingRow, OutcomesCursor, OutcomesStep, ProspectRow, ProspectsPosition, ProspectsStep,
};
use quorate_engine::Engine;
use quorate_invoice::outcome::evidence_word;
use quorate_node_common::shared::mailbox::EngineStatus;
use quorate_node_common::shared::status::ApiError;
use quorate_node_driver::record::seen::SeenAudit;
use quorate_protocol::TxId;
use quorate_protocol::ballot::is_final;
use quorate_protocol::prospect::{IdState, kind_word};
use quorate_protocol::wire::board_event::Event;
use quorate_protocol::wire::{
    BallotState, BoardEntry, BoardEvent, EndingStep, PaymentOutcome, Refund,
};
use tokio::sync::watch;
use tokio::time::{Instant, sleep, timeout};

use super::Assessor;
use super::facts::Viewer;
use super::resolve::is_known;

/// The most entries of one step. The feed has twice as many in memory.
const STEP: u64 = 1_024;

/// How long entries are gathered for one step.
const GATHER: Duration = Duration::from_secs(1);

/// How soon an idle node notices that the store was restored.
const IDLE: Duration = Duration::from_secs(10);

/// From so many entries on, the view's lag is worth a warning.
const FAR_BEHIND: u64 = 50 * STEP;

type Failure = Box<dyn Error + Send + Sync>;

#[derive(Clone)]
pub(crate) struct Recorder {
    pub(crate) node: Arc<Assessor>,
    pub(crate) audit: Arc<SeenAudit>,
    pub(crate) engine_status: watch::Receiver<EngineStatus>,
    /// Why the view is out of date, for `/ready`.
    pub(crate) trouble: watch::Sender<Option<String>>,
}

/// What the view still lacks after a step.
#[derive(Default)]
struct Lag {
    /// The number of entries that are not recorded yet.
    entries: u64,
    /// Why no prospects can be recorded.
    refusal: Option<String>,
}

impl Lag {
    fn warning(&self) -> Option<String> {
        let entries = self.entries;
        if entries >= FAR_BEHIND {
            return Some(format!(
                "the view payment_outcomes is being filled, and still lacks {entries} entries of \
                 the replicated log"
            ));
        }
        let why = self.refusal.as_ref()?;
        Some(format!("the view payment_outcomes has no prospects: {why}"))
    }
}

/// The outcomes that one step writes.
#[derive(Default)]
struct Resolved {
    /// Those of ids that were requested or given up.
    requested: Vec<PaymentOutcome>,
    /// Those of ids whose direct votes have ended unpaid. The view takes all but their prospect from
    /// their one ballot's row.
    voted: Vec<PaymentOutcome>,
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
                false => Ok(Lag::default()),
            };
            self.trouble.send_replace(match &lag {
                Ok(lag) => lag.warning(),
                Err(error) => Some(format!("the view payment_outcomes is out of date: {error}")),
            });
            match lag.map(|lag| lag.entries) {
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

    /// Records the next entries up to `head`, and some earlier ones whose prospects are missing.
    async fn step(&self, head: u64) -> Result<Lag, Failure> {
        let (feed, store) = (&self.node.feed, self.audit.store());
        let digest_at = |revision| feed.mark(revision)?.digest;
        let is_of_this_log =
            |cursor: &OutcomesCursor| digest_at(cursor.seen) == Some(cursor.digest);
        let stored = store.outcomes_cursor().await?;
        if self.is_behind_the_store(stored).await? {
            return Ok(Lag::default());
        }
        let stored = stored.filter(is_of_this_log);
        let after = stored.map_or(0, |cursor| cursor.revision);
        let mut refusal = None;
        let prospects_after = match store.prospects_position().await? {
            ProspectsPosition::At(cursor)
                if is_of_this_log(&cursor) && cursor.revision <= after =>
            {
                cursor.revision
            }
            ProspectsPosition::At(_) | ProspectsPosition::Empty => 0,
            ProspectsPosition::Refused(why) => {
                refusal = Some(why);
                after
            }
        };

        let missed = self.read(prospects_after, after).await?;
        let new = self.read(after, head).await?;
        if missed.is_empty() && new.is_empty() {
            return Ok(Lag {
                entries: 0,
                refusal,
            });
        }
        let last = match new.last() {
            Some(last) => last.clone(),
            None => {
                let recorded = self.read(after.saturating_sub(1), after).await?.pop();
                recorded.ok_or("the last recorded entry is unknown")?
            }
        };
        let prospects_reach = match missed.last() {
            Some(entry) if entry.revision < after => entry.revision,
            _ => last.revision,
        };
        let entries = [missed, new].concat();
        let resolved = self.resolve(&entries).await;
        let resolved = resolved.map_err(|_| "the node is busy or stopping")?;
        self.node.kept.failure().map_or(Ok(()), Err)?;

        let seen = feed.head();
        let cursor = OutcomesCursor {
            revision: last.revision,
            seen,
            digest: digest_at(seen).ok_or("the log's digest is unknown")?,
        };
        let outcomes = resolved.requested.iter().chain(&resolved.voted);
        let prospects = refusal.is_none().then(|| ProspectsStep {
            is_first: prospects_after == 0,
            rows: outcomes.filter_map(prospect_row).collect(),
            endings: events(&entries).filter_map(ending_row).collect(),
            cursor: OutcomesCursor {
                revision: prospects_reach,
                ..cursor
            },
        });
        let step = OutcomesStep {
            is_first: stored.is_none(),
            outcomes: resolved.requested,
            logged_ms: last.time_ms,
            cursor,
            prospects,
        };
        store.record_outcomes(&step).await?;
        Ok(Lag {
            entries: head.max(last.revision) - prospects_reach,
            refusal,
        })
    }

    /// A node that lags behind the store would take its rows for those of another fork.
    async fn is_behind_the_store(&self, stored: Option<OutcomesCursor>) -> Result<bool, Failure> {
        let feed = &self.node.feed;
        if self.audit.store().cursor().await? > feed.head() {
            return Ok(true);
        }
        if stored.is_none_or(|cursor| cursor.seen <= feed.head()) {
            return Ok(false);
        }
        // The rows know of entries that this node lacks. If it is in touch, the log has lost them.
        let out_of_touch = self.node.look(|engine| engine.out_of_touch_ms()).await;
        Ok(!matches!(out_of_touch, Ok(None)))
    }

    /// The first entries after one revision, up to another.
    async fn read(&self, after: u64, until: u64) -> Result<Vec<Arc<BoardEntry>>, Failure> {
        match until.saturating_sub(after).min(STEP) {
            0 => Ok(Vec::new()),
            wanted => Ok(self.node.feed.read(after, wanted as usize).await?),
        }
    }

    /// The present outcomes of the ids that these entries may have changed.
    async fn resolve(&self, entries: &[Arc<BoardEntry>]) -> Result<Resolved, ApiError> {
        let mut ids = BTreeSet::from_iter(events(entries).filter_map(changed_id));
        if events(entries).any(changes_who_counts) {
            let open = |engine: &Engine| {
                Vec::from_iter(engine.state().requests().map(|(id, _)| id.clone()))
            };
            ids.extend(self.node.look(open).await?);
        }
        let confirmed = confirmed_ids(entries);
        let changed = Vec::from_iter(ids.iter().map(|id| Changed {
            tx_id: id.clone(),
            is_confirmed: confirmed.contains(id),
        }));
        let mut viewer = Viewer::lenient(&self.node).0;
        let needs = viewer.look_up(&changed, need_of).await?;
        viewer.catch_up().await?;
        let mut requested = Vec::new();
        let mut voted = Vec::new();
        for (id, need) in ids.into_iter().zip(needs) {
            if need == Need::Outcome || !viewer.closed(&id).is_empty() {
                requested.push(id);
            } else if need == Need::Prospect {
                voted.push(id);
            }
        }
        Ok(Resolved {
            requested: logged_outcomes(&mut viewer, &requested).await?,
            voted: logged_outcomes(&mut viewer, &voted).await?,
        })
    }
}

fn events(entries: &[Arc<BoardEntry>]) -> impl Iterator<Item = &BoardEvent> {
    entries.iter().flat_map(|entry| &entry.events)
}

/// The id whose outcome or prospect an event may have changed.
fn changed_id(event: &BoardEvent) -> Option<TxId> {
    match event.event.as_ref()? {
        Event::LeaseChanged(_) | Event::Collected(_) | Event::Certified(_) => None,
        _ => Some(TxId::new(&event.tx_id).ok()?.user_id()),
    }
}

/// The ids whose last move in these entries is to CONFIRMED.
fn confirmed_ids(entries: &[Arc<BoardEntry>]) -> BTreeSet<TxId> {
    let mut confirmed = BTreeSet::new();
    for event in events(entries) {
        if let Some(Event::StateChanged(moved)) = &event.event
            && let Some(id) = changed_id(event)
        {
            match moved.to() {
                BallotState::Confirmed => confirmed.insert(id),
                _ => confirmed.remove(&id),
            };
        }
    }
    confirmed
}

/// Whether an event changes whose answers count, and thereby the prospects of all open requests.
fn changes_who_counts(event: &BoardEvent) -> bool {
    matches!(
        event.event,
        Some(Event::RulesChanged(_) | Event::Banned(_) | Event::Unbanned(_))
    )
}

/// What the view needs for an id, unless that has an ended request.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Need {
    /// The row of its ballot says everything, or it has no row yet.
    Nothing,
    /// Its direct votes have ended unpaid.
    Prospect,
    /// It has an open request, or t members have given it up. It also needs its prospect.
    Outcome,
}

/// An id that some entries may have changed.
#[derive(Clone)]
struct Changed {
    tx_id: TxId,
    /// Whether they leave it CONFIRMED. If a later entry changes that, the id is looked up again.
    is_confirmed: bool,
}

fn need_of(engine: &Engine, changed: &Changed) -> Need {
    let state = engine.state();
    let tx_id = &changed.tx_id;
    if state.requested(tx_id).is_some() {
        return Need::Outcome;
    }
    // Most ballots end so, and under load they would have to be read from the archive by now.
    if changed.is_confirmed {
        return Need::Nothing;
    }
    if state.is_given_up_for_good(tx_id) {
        return Need::Outcome;
    }
    let resident = state.ballot(tx_id).map(|ballot| ballot.state);
    match resident.or_else(|| state.collected(tx_id)) {
        Some(end) if is_final(end) && end != BallotState::Confirmed => Need::Prospect,
        _ => Need::Nothing,
    }
}

/// The outcomes as they follow from the replicated log alone.
async fn logged_outcomes(
    viewer: &mut Viewer<'_>,
    ids: &[TxId],
) -> Result<Vec<PaymentOutcome>, ApiError> {
    if ids.is_empty() {
        return Ok(Vec::new());
    }
    let states = viewer.look_up(ids, |engine, tx_id| {
        IdState::of(engine.state(), tx_id, engine.state().views_of(tx_id))
    });
    let states = states.await?;
    viewer.catch_up().await?;
    let outcomes = states.into_iter().map(|mut id| {
        id.requests.extend(viewer.closed(&id.tx_id));
        id.outcome()
    });
    Ok(outcomes.filter(is_known).collect())
}

fn prospect_row(outcome: &PaymentOutcome) -> Option<ProspectRow> {
    let prospect = outcome.prospect.as_ref()?;
    Some(ProspectRow {
        tx_id: outcome.tx_id.clone(),
        status: outcome.status.clone(),
        prospect: kind_word(prospect.kind()),
        // A repetition or another account can make a refund unsafe at any time, and no event of this
        // id says so. A stored row therefore never calls a refund safe.
        refund: match prospect.refund() {
            Refund::Safe | Refund::AfterChecks => "ASK_NODE",
            Refund::Unsafe | Refund::Unspecified => "UNSAFE",
        },
        failure: evidence_word(outcome.failure()),
        summary: prospect.summary.clone(),
    })
}

fn ending_row(event: &BoardEvent) -> Option<EndingRow> {
    let Some(Event::EndingChanged(changed)) = &event.event else {
        return None;
    };
    let act = match changed.step() {
        EndingStep::GiveUp => "GIVE_UP",
        EndingStep::Promise => "PROMISE",
        EndingStep::Aborted | EndingStep::Ended | EndingStep::Unspecified => return None,
    };
    Some(EndingRow {
        tx_id: TxId::new(&event.tx_id).ok()?.user_id(),
        revision: event.revision,
        node_id: changed.node_ids.first()?.clone(),
        act,
        logged_ms: event.time_ms,
    })
}

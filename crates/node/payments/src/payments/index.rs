//! Keeps the search index up to date.
//!
//! Events only say which ids have changed. All rows of such an id are then replaced with what the
//! state says now, so neither the order nor a repetition matters, and no payment is counted twice. A
//! new index therefore starts at the end of the replicated log, and is filled backwards.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use quorate_invoice::search::fold;
use quorate_node_common::shared::status::{ApiError, unavailable};
use quorate_node_driver::record::journal::JournalError;
use quorate_node_driver::record::replica::search::{Indexed, Progress};
use quorate_protocol::TxId;
use quorate_protocol::ballot::is_final;
use quorate_protocol::wire::board_event::Event;
use quorate_protocol::wire::{BallotState, PaymentStage, RequestState};
use tokio::sync::{Notify, watch};
use tokio::time::{Instant, sleep, timeout};

use super::assess::Purpose;
use super::facts::{Facts, UnderId, Viewer};
use super::item::Item;
use super::{Assessor, sums, wallets};

/// The entries of one step. The index lags behind by up to so many until somebody searches.
const STEP: u64 = 512;

/// The ids in one query of the engine. Most of their ballots must be read from the archive.
const LOOKED_UP: usize = 50;

/// How long a search waits for the index, and for how many old entries at most.
const PATIENCE: Duration = Duration::from_secs(3);
const AWAITED: u64 = 10 * STEP;

/// With more entries in the replicated log, indexing or searching it can take longer than a page may.
const LONG_HISTORY: u64 = 10_000;

#[derive(Default)]
pub(crate) struct Index {
    wanted: Notify,
    /// The result of the last step. It is `None` until the stored index has been verified.
    progress: watch::Sender<Option<Result<Progress, String>>>,
}

/// The error of a search that the index cannot answer now.
pub fn unsearchable(why: impl ToString) -> ApiError {
    let why = format!("payments cannot be searched now: {}", why.to_string());
    unavailable("SEARCH_UNAVAILABLE", why)
}

/// Identifies a payment among those of its id.
pub fn tag(facts: &Facts) -> i64 {
    facts.request.as_ref().map_or(0, |it| {
        let digest = u64::from_be_bytes(it.digest.first_chunk().copied().unwrap_or_default());
        (digest ^ it.opened_ms ^ it.expires_ms.reverse_bits()).cast_signed()
    })
}

/// The payments under each id, with every ballot in at most one of them.
pub async fn payments_of(
    viewer: &mut Viewer<'_>,
    ids: &[TxId],
) -> Result<Vec<Vec<Facts>>, ApiError> {
    let mut all = Vec::new();
    for ids in ids.chunks(LOOKED_UP) {
        let found = viewer.look_up(ids, |engine, it| UnderId::of(engine, it, None));
        let found = found.await?;
        viewer.catch_up().await?;
        all.extend(found.iter().map(|it| distinct(it.payments(viewer))));
    }
    Ok(all)
}

fn distinct(mut all: Vec<Facts>) -> Vec<Facts> {
    if let Some(direct) = all.pop_if(|it| it.request.is_none())
        && let Some(ballot) = &direct.ballot
        && (ballot.continued_as.is_empty() || ballot.undone_ms > 0)
    {
        let mut open = all.iter_mut().filter(|it| it.is_requested());
        match open.find(|it| it.ballot.is_none() && it.value() == direct.value()) {
            Some(same) => same.ballot = direct.ballot,
            None => all.push(direct),
        }
    }
    let mut seen = BTreeSet::new();
    all.retain(|it| it.ballot.iter().all(|it| seen.insert(it.tx_id.clone())));
    all
}

fn row(viewer: &Viewer<'_>, tx_id: &TxId, facts: Facts) -> (Indexed<String>, (u64, String)) {
    let (request, ballot) = (facts.request.as_ref(), facts.ballot.as_ref());
    let is_declined = facts.is_requested()
        && !facts.is_decided()
        && request.is_some_and(|request| request.state() == RequestState::Declined);
    let stage = match ballot.map(|it| it.state()) {
        Some(BallotState::Confirmed) => PaymentStage::Paid,
        _ if is_declined => PaymentStage::Declined,
        state if facts.is_requested() || !state.is_none_or(is_final) => PaymentStage::Open,
        _ => PaymentStage::Ended,
    };
    let times = [
        ballot
            .filter(|it| is_final(it.state()))
            .map(|it| it.since_ms),
        request.map(|it| it.opened_ms),
        ballot.map(|it| it.opened_ms),
    ];
    let item = |value| Item::new(tx_id.clone(), value, facts.attachment.clone());
    let item = facts.value().map(item);
    let movements = item.as_ref().map(|item| sums::write(&viewer.rules, item));
    let mut words = format!("{tx_id}\n{}", request.map_or("", |it| &it.memo));
    if let Some(item) = &item
        && let [only] = &viewer.rules.movements(&item.action(&viewer.rules))[..]
        && wallets::is_tag(&only.transfer.memo)
    {
        words += &format!("\n{}", only.transfer.memo);
    }
    let time_ms = times.into_iter().flatten().next().unwrap_or(0);
    let row = Indexed {
        time_ms,
        opened_ms: match ballot {
            Some(ballot) if stage == PaymentStage::Paid => ballot.opened_ms,
            _ => time_ms,
        },
        tx_id: tx_id.to_string(),
        tag: tag(&facts),
        stage: stage.into(),
        words: fold(&words),
        movements: movements.unwrap_or_default(),
    };
    let run = facts.request.map(|it| (it.expires_ms, it.requested_by));
    (row, run.unwrap_or_default())
}

impl Assessor {
    /// Has the index brought up to a revision, and returns how far it has come in a short time.
    pub async fn indexed(&self, revision: u64) -> Result<Progress, ApiError> {
        let mut progress = self.index.progress.subscribe();
        let is_enough = |it: &Progress| it.until >= revision && !(1..AWAITED).contains(&it.after);
        self.index.wanted.notify_one();
        if !progress.borrow().iter().flatten().any(is_enough) {
            quorate_tasks::turn::end();
        }
        let enough = progress.wait_for(|it| it.iter().flatten().any(is_enough));
        drop(timeout(PATIENCE, enough).await);
        let last = progress.borrow().clone();
        let last = last.ok_or_else(|| unsearchable("the node is still starting"))?;
        last.map_err(unsearchable)
    }

    /// Whether the index has all that the replicated log has now, after a short wait for that.
    pub(super) async fn is_indexed(&self) -> Result<bool, ApiError> {
        let revision = self.look(|engine| engine.state().revision()).await?;
        let progress = self.indexed(revision).await?;
        Ok(progress.covers(revision))
    }

    /// Whether a check would hold a list up. It need not, because every approval is checked again.
    pub(super) fn must_not_wait(&self, purpose: Purpose) -> bool {
        purpose == Purpose::List && self.feed.head() > LONG_HISTORY
    }

    /// Whether the index is complete enough to check rows with. In a hurry, it may lack the latest
    /// entries of the replicated log.
    pub(super) async fn is_indexed_for(&self, purpose: Purpose) -> Result<bool, ApiError> {
        if !self.must_not_wait(purpose) {
            return self.is_indexed().await;
        }
        self.index.wanted.notify_one();
        let last = self.index.progress.borrow();
        Ok(last.iter().flatten().any(|progress| progress.covers(1)))
    }

    /// Runs as long as the node. A cluster that decides plain values may never be searched, so it
    /// spends nothing on the index between searches.
    pub(crate) async fn keep_indexing(self: Arc<Self>) {
        let pays = self.rules.get().settlement().payments().is_some();
        let (mut heads, mut head) = (self.feed.heads(), 0);
        loop {
            tokio::select! {
                () = self.index.wanted.notified() => {}
                _ = heads.wait_for(|it| *it >= head + STEP), if pays => {}
            }
            loop {
                head = self.feed.head();
                let (began, done) = (Instant::now(), self.index_some(head).await);
                // People must still find a run to stop it. A search says that it is out of date.
                if let Err(error) = &done
                    && error
                        .downcast_ref()
                        .is_some_and(JournalError::is_want_of_room)
                    && matches!(*self.index.progress.borrow(), Some(Ok(_)))
                {
                    break;
                }
                let done = done.map_err(|error| error.to_string()).transpose();
                self.index.progress.send_replace(done.clone());
                match done {
                    None => sleep(PATIENCE / 10).await,
                    Some(Ok(it)) if it.until < head => {}
                    Some(Ok(it)) if it.after > 0 => sleep(began.elapsed()).await,
                    Some(_) => break,
                }
            }
        }
    }

    /// Extends the index by one step in both directions. Returns `None` while the node replays the
    /// entries with which the stored index must be compared.
    async fn index_some(
        self: &Arc<Self>,
        head: u64,
    ) -> Result<Option<Progress>, Box<dyn std::error::Error + Send + Sync>> {
        let digest = |revision| self.feed.mark(revision)?.digest;
        let stored = self.kept.search_progress();
        if stored.is_some_and(|it| it.seen > head) {
            return Ok(None);
        }
        let stored = stored.filter(|it| it.digest == digest(it.seen));
        let (low, high) = stored.map_or((head, head), |it| (it.after, it.until));
        if stored.is_some() && (low, high) == (0, head) {
            return Ok(stored);
        }
        let (after, until) = (low.saturating_sub(STEP), head.min(high + STEP));
        let mut ids = BTreeSet::new();
        for (mut from, to) in [(after, low), (high, until)] {
            while from < to {
                let entries = self.feed.read(from, (to - from) as usize).await?;
                from = entries.last().map_or(to, |it| it.revision);
                for it in entries.iter().flat_map(|it| &it.events) {
                    use Event::{Expired, RequestChanged, StateChanged, VoteRecorded};
                    if let Some(
                        VoteRecorded(_) | StateChanged(_) | Expired(_) | RequestChanged(_),
                    ) = it.event
                    {
                        ids.insert(TxId::new(&it.tx_id)?.user_id());
                    }
                }
            }
        }
        let ids = Vec::from_iter(ids.into_iter().filter(|it| !it.is_rules()));
        let (mut viewer, mut rows) = (Viewer::lenient(self).0, Vec::new());
        let found = payments_of(&mut viewer, &ids).await;
        for (tx_id, all) in ids
            .iter()
            .zip(found.map_err(|_| "the node is busy or stopping")?)
        {
            rows.extend(all.into_iter().map(|it| row(&viewer, tx_id, it)));
        }
        self.kept.failure().map_or(Ok(()), Err)?;
        let (seen, kept) = (self.feed.head(), self.kept.clone());
        let progress = Progress {
            after,
            until,
            seen,
            digest: digest(seen),
        };
        let write = move || kept.index(stored.map(|_| &*ids), rows, progress);
        tokio::task::spawn_blocking(write).await??;
        Ok(Some(progress))
    }
}

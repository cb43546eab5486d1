//! Finds in the search index what was paid in each period, and what has recently expired or failed.
//!
//! A scan takes longer as the history grows. It therefore runs in the background, and a call returns the
//! previous result if the new one is not ready soon. Only the sums and a few groups stay in memory.

use std::collections::{BTreeSet, HashMap, VecDeque};
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use quorate_engine::replacements::successor;
use quorate_invoice::Status;
use quorate_node_common::shared::status::ApiError;
use quorate_node_driver::record::journal::JournalError;
use quorate_node_driver::record::replica::search::{ended_ids, is_open_or_paid, scan};
use quorate_node_payments::payments::book::Book;
use quorate_node_payments::payments::facts::{Facts, Viewer};
use quorate_node_payments::payments::index::{payments_of, unsearchable};
use quorate_node_payments::payments::item::Item;
use quorate_node_payments::payments::sums::{self, Sums, UNSUMMED};
use quorate_protocol::wire::{
    AttentionReason, Payment, PaymentGroup, PaymentStage, PeriodSums, RequestAct,
    SearchPaymentsRequest,
};
use quorate_protocol::{Rules, TxId};
use quorate_tasks::{Task, spawn};
use rusqlite::Connection;
use tokio::time::{Instant, timeout};

use super::{Group, shorten};
use crate::service::Api;

const HOUR_MS: u64 = 3_600_000;

/// For how long a payment that has expired or failed needs attention. It is still shown when the next
/// month's run is prepared.
const RECENT_MS: u64 = 45 * 24 * HOUR_MS;

/// How many ended ids one scan looks up.
const MOST_ENDED: usize = 2_000;

/// How long a call waits for the scan that it has started.
const PATIENCE: Duration = Duration::from_millis(50);

/// A scan that was slower than that is followed by a pause of so many times its duration, so that
/// open pages take a small share of a busy node.
const RESTS: u32 = 5;
const LONGEST_REST: Duration = Duration::from_secs(10);

/// How many results are kept. People in different time zones ask for different periods.
const REMEMBERED: usize = 8;

const INCOMPLETE: &str = "Older payments are still being read, so the monthly sums may be too low.";
const HAS_CALLS: &str = "Contract calls may have moved money that the monthly sums do not show. The \
                         statement has everything that has left the account.";

/// The result of a scan.
#[derive(Clone, Default)]
pub(super) struct Found {
    pub(super) periods: Vec<PeriodSums>,
    pub(super) groups: Vec<PaymentGroup>,
    /// The number of payments that need attention, including those of the groups that are left out.
    pub(super) payments: u32,
    pub(super) caveats: Vec<String>,
    /// Whether the index lacked some of the replicated log.
    is_partial: bool,
}

/// What a call gets.
#[derive(Default)]
pub(super) struct Latest {
    pub(super) found: Found,
    pub(super) lags: bool,
}

/// All that a result depends on, apart from its periods.
#[derive(Clone)]
struct Version {
    revision: u64,
    blocks: u64,
    /// Ended payments become old even while nothing else changes.
    hour: u64,
    book: Arc<Book>,
}

impl Version {
    fn is(&self, other: &Self) -> bool {
        self.revision == other.revision
            && self.blocks == other.blocks
            && self.hour == other.hour
            && Arc::ptr_eq(&self.book, &other.book)
    }
}

struct Kept {
    starts_ms: Vec<u64>,
    version: Version,
    found: Found,
}

#[derive(Default)]
pub(super) struct Past {
    kept: Mutex<VecDeque<Kept>>,
    /// Until when no scan starts. The lock also lets only one scan run at a time.
    rests_until: Arc<tokio::sync::Mutex<Option<Instant>>>,
}

impl Past {
    fn get(&self, starts_ms: &[u64], version: &Version) -> Latest {
        let all = self.kept.lock();
        let kept = all.iter().find(|kept| kept.starts_ms == starts_ms);
        Latest {
            found: kept.map(|kept| kept.found.clone()).unwrap_or_default(),
            lags: kept.is_none_or(|kept| kept.found.is_partial || !kept.version.is(version)),
        }
    }

    fn keep(&self, new: Kept) {
        let mut all = self.kept.lock();
        all.retain(|kept| kept.starts_ms != new.starts_ms);
        all.push_front(new);
        all.truncate(REMEMBERED);
    }
}

/// Adds up the paid payments of each period. As in a search, the time of a payment is its block's.
fn add_up(connection: &Connection, book: &Book, starts_ms: &[u64]) -> Result<Found, JournalError> {
    let wanted = SearchPaymentsRequest {
        from_ms: starts_ms.first().copied().unwrap_or(0),
        stage: PaymentStage::Paid.into(),
        ..SearchPaymentsRequest::default()
    };
    let mut all = Vec::from_iter(starts_ms.iter().map(|_| Sums::default()));
    let mut is_unsummed = false;
    scan(connection, &wanted, |row, block, _| {
        let block_ms = block.map(|block| block.time_ms).filter(|time| *time > 0);
        let time_ms = block_ms.unwrap_or(row.time_ms);
        let begun = starts_ms.partition_point(|start_ms| *start_ms <= time_ms);
        if let Some(period) = all[..begun].last_mut() {
            is_unsummed |= row.movements.starts_with(UNSUMMED);
            for movement in sums::read(book, row.movements) {
                is_unsummed |= !period.add(row.stage, movement);
            }
        }
    })?;
    let periods = starts_ms
        .iter()
        .zip(all)
        .map(|(start_ms, sums)| PeriodSums {
            start_ms: *start_ms,
            sums: sums.named(book),
        });
    Ok(Found {
        periods: periods.collect(),
        caveats: Vec::from_iter(is_unsummed.then(|| HAS_CALLS.to_owned())),
        ..Found::default()
    })
}

#[derive(Default)]
struct Unsettled {
    ids: Vec<TxId>,
    /// Whether more have ended than were looked at.
    is_cut: bool,
}

/// The ids that have ended recently, and that no replacement or repetition has taken over.
fn unsettled_ids(
    connection: &Connection,
    rules: &Rules,
    now_ms: u64,
) -> Result<Unsettled, JournalError> {
    let since_ms = now_ms.saturating_sub(RECENT_MS);
    let mut seen = BTreeSet::new();
    let mut ids = Vec::new();
    let all = ended_ids(connection, since_ms, now_ms, MOST_ENDED)?;
    let is_cut = all.len() >= MOST_ENDED;
    for ended in all {
        let Ok(tx_id) = TxId::new(&ended.tx_id) else {
            continue;
        };
        let is_taken_over = |by: String| is_open_or_paid(connection, &by, &ended.movements);
        let is_settled = is_taken_over(successor(&tx_id))?
            || rules.settlement().shares_markers() && is_taken_over(format!("{tx_id}.2"))?;
        if !is_settled && seen.insert(tx_id.clone()) {
            ids.push(tx_id);
        }
    }
    Ok(Unsettled { ids, is_cut })
}

/// Why an ended payment needs attention, if it does.
fn reason_of(payment: &Payment) -> Option<AttentionReason> {
    match Status::of(payment) {
        // The expiry is what this trustee wanted.
        Status::Expired if payment.own_answer() == RequestAct::Decline => None,
        Status::Expired => Some(AttentionReason::Expired),
        Status::Failed
        | Status::AbortedByzantine
        | Status::AbortedSplit
        | Status::AbortedTimeout => Some(AttentionReason::Failed),
        _ => None,
    }
}

fn opened_ms(facts: &Facts) -> u64 {
    let requested = facts.request.as_ref().map(|request| request.opened_ms);
    let voted = facts.ballot.as_ref().map(|ballot| ballot.opened_ms);
    requested.or(voted).unwrap_or(0)
}

/// Groups the ids by their runs. Only the latest payment under an id says what has become of it.
async fn group(viewer: &mut Viewer<'_>, ids: &[TxId]) -> Result<Vec<Group<Payment>>, ApiError> {
    let mut known = HashMap::new();
    let mut groups = Vec::new();
    for (tx_id, mut all) in ids.iter().zip(payments_of(viewer, ids).await?) {
        tokio::task::coop::consume_budget().await;
        // Give-ups open a ballot without a value.
        all.retain(|facts| facts.value().is_some());
        let Some(facts) = all.into_iter().max_by_key(opened_ms) else {
            continue;
        };
        let item = |value| Item::new(tx_id.clone(), value, facts.attachment.clone());
        let movements = facts
            .value()
            .map(|value| sums::write(&viewer.rules, &item(value)));
        let payment = viewer.payment(tx_id, facts);
        let Some(reason) = reason_of(&payment) else {
            continue;
        };
        let run = payment.run_id();
        let at = match &run {
            Some(run) => *known.entry((reason, run.clone())).or_insert(groups.len()),
            None => groups.len(),
        };
        if at == groups.len() {
            groups.push(Group::new(reason, run, payment));
        }
        let movements = movements.unwrap_or_default();
        groups[at].add(&viewer.book, PaymentStage::Ended, &movements);
    }
    Ok(groups)
}

async fn find(api: &Api, starts_ms: Vec<u64>, revision: u64) -> Result<Found, ApiError> {
    let assessor = &api.services.assessor;
    let mut viewer = Viewer::new(assessor)?;
    let progress = assessor.indexed(revision).await?;
    let book = viewer.book.clone();
    let rules = viewer.rules.clone();
    let now_ms = api.node.clock.wall_ms();
    let file = api.storage.replica.copy();
    let read = file.read(move |connection| {
        let found = add_up(connection, &book, &starts_ms)?;
        Ok((found, unsettled_ids(connection, &rules, now_ms)?))
    });
    let (mut found, Unsettled { ids, is_cut }) = read.await.map_err(unsearchable)?;
    let mut groups = group(&mut viewer, &ids).await?;
    found.payments = groups.iter().map(|group| group.count).sum();
    shorten(&mut groups);
    let described = |group: &Group<Payment>| group.described(&viewer.book, group.first.clone());
    found.groups = groups.iter().map(described).collect();
    found.is_partial = !progress.covers(revision);
    if progress.after > 0 {
        found.caveats.push(INCOMPLETE.to_owned());
    }
    if is_cut {
        found.caveats.push(format!(
            "Only {MOST_ENDED} of the payments that have ended unpaid were looked at, so an expired or \
             failed run may be larger than it is shown here. Its own page has all of its rows."
        ));
    }
    Ok(found)
}

/// The latest result for these periods. It starts a scan if that result is out of date.
pub(super) async fn latest(
    api: &Api,
    book: Arc<Book>,
    starts_ms: Vec<u64>,
) -> Result<Latest, ApiError> {
    let past = &api.overview.past;
    let version = Version {
        revision: api.look(|engine| engine.state().revision()).await?,
        blocks: api.services.assessor.blocks.version(),
        hour: api.node.clock.wall_ms() / HOUR_MS,
        book,
    };
    if past.get(&starts_ms, &version).lags
        && let Ok(mut rests_until) = past.rests_until.clone().try_lock_owned()
        && rests_until.is_none_or(|until| until <= Instant::now())
    {
        let api = api.clone();
        let starts_ms = starts_ms.clone();
        let version = version.clone();
        let scan = async move {
            let began = Instant::now();
            let found = find(&api, starts_ms.clone(), version.revision).await;
            let found = found.unwrap_or_else(|error| Found {
                caveats: vec![tonic::Status::from(error).message().to_owned()],
                is_partial: true,
                ..Found::default()
            });
            api.overview.past.keep(Kept {
                starts_ms,
                version,
                found,
            });
            let rest = RESTS * began.elapsed().saturating_sub(PATIENCE);
            *rests_until = Some(Instant::now() + rest.min(LONGEST_REST));
        };
        let _ = timeout(PATIENCE, spawn("sums of the overview", Task::job(scan))).await;
    }
    Ok(past.get(&starts_ms, &version))
}

//! Implements `ListRuns`. Small runs are assessed during the call, as any list is. The rows of large
//! runs are assessed in the background, and the call counts the latest results.

use std::collections::{HashMap, HashSet};
use std::sync::Arc;
use std::time::Duration;

use parking_lot::{Mutex, MutexGuard};
use quorate_engine::Engine;
use quorate_invoice::finding::Rank;
use quorate_invoice::warning::rank;
use quorate_node_common::shared::status::{ApiError, invalid};
use quorate_node_payments::payments::book::Book;
use quorate_node_payments::payments::facts::Viewer;
use quorate_node_payments::payments::sums::{self, Sums, UNSUMMED};
use quorate_protocol::TxId;
use quorate_protocol::wire::{
    ListRunsRequest, ListRunsResponse, Payment, PaymentScope, PaymentStage, Run, RunId,
};
use quorate_tasks::{Task, spawn};
use tokio::time::{Instant, sleep};

use super::list::{Entry, assessed, page_size, rows};
use crate::service::Api;

/// How many rows are assessed at once, apart from the first row of each run.
const AT_ONCE: usize = 100;

/// When a listed row is assessed again: soon if the replicated log has changed, and otherwise late.
const SOON: Duration = Duration::from_secs(20);
const LATE: Duration = Duration::from_secs(120);

/// An older result counts as unchecked.
const OUTDATED: Duration = Duration::from_secs(300);

/// The chain's answers can expire before it has been asked about all rows of a large run. A row
/// therefore stays checked for so long, and stays an exception if it was one.
const CHECKED: Duration = Duration::from_secs(6 * 3_600);

type Rows = Vec<(TxId, Entry)>;

/// Counts, after the log's position and the number of changed consents at which they were made.
type Counts = ([u64; 2], ListRunsResponse);

/// What the calls remember. Rows are named by the digests of their requests.
#[derive(Default)]
pub(crate) struct Inbox {
    /// The counts of each caller.
    counts: Mutex<HashMap<Option<String>, Counts>>,
    /// The node's own thread never takes this lock.
    movements: Mutex<HashMap<[u8; 32], String>>,
    results: Mutex<HashMap<[u8; 32], Assessed>>,
    /// Held by the one task that assesses rows, and by the one that asks the chain about them.
    turns: [tokio::sync::Mutex<()>; 2],
}

impl Inbox {
    /// The movements of open requests, which take long to decode. They are forgotten once most of them
    /// belong to requests that have ended. The node's own thread must not call this.
    pub(super) fn movements(&self, open: usize) -> MutexGuard<'_, HashMap<[u8; 32], String>> {
        let mut movements = self.movements.lock();
        if movements.len() > 2 * open + AT_ONCE {
            movements.clear();
        }
        movements
    }
}

#[derive(Clone, Copy)]
struct Assessed {
    at: Instant,
    revision: u64,
    is_exception: bool,
    /// When it was last assessed with the chain's answers.
    checked: Option<Instant>,
}

/// Groups the rows of the wanted runs, oldest first.
fn group(mut rows: Rows, wanted: &[RunId]) -> Vec<Rows> {
    let wanted: HashSet<_> = wanted
        .iter()
        .map(|it| (&*it.requested_by, it.expires_ms))
        .collect();
    rows.sort_by_cached_key(|it| it.1.opened_ms());
    let (mut places, mut runs) = (HashMap::new(), Vec::<Rows>::new());
    for row in &rows {
        let id = row.1.request().map(|it| (it.by.as_str(), it.expires_ms));
        if wanted.is_empty() || id.is_some_and(|it| wanted.contains(&it)) {
            let at = id.map_or(runs.len(), |it| *places.entry(it).or_insert(runs.len()));
            match runs.get_mut(at) {
                Some(run) => run.push(row.clone()),
                None => runs.push(vec![row.clone()]),
            }
        }
    }
    runs
}

fn add_up(api: &Api, book: &Book, rows: &Rows) -> Run {
    let (rules, mut known) = (api.node.rules.get(), api.inbox.movements.lock());
    let (mut sums, mut run) = (Sums::default(), Run::default());
    for (tx_id, entry) in rows {
        let write = || sums::write(&rules, &entry.item(tx_id));
        let text = match entry.request() {
            Some(it) => &*known.entry(it.digest).or_insert_with(write),
            None => &write(),
        };
        let is_summed = sums::read(book, text).all(|it| sums.add(PaymentStage::Open.into(), it));
        run.unsummed += u32::from(!is_summed || text.is_empty() || text.starts_with(UNSUMMED));
    }
    run.id = rows[0].1.request().map(|it| RunId {
        requested_by: it.by.to_string(),
        expires_ms: it.expires_ms,
    });
    (run.count, run.sums) = (rows.len() as u32, sums.named(book));
    run
}

/// Whether a row needs attention, which the line of its run would otherwise hide.
fn is_exception(payment: &Payment) -> bool {
    let mut findings = payment.warnings.iter().chain(&payment.signals);
    findings.any(|it| rank(&it.reason) != Rank::Routine)
        || (payment.policy.iter()).any(|it| it.enforced && it.result == "refuse")
        || payment.due_vote.is_some()
        || !payment.stops.is_empty()
}

/// Assesses rows, and remembers the results.
async fn assess(api: &Api, rows: &[(TxId, Entry)]) -> Result<Vec<Option<Payment>>, ApiError> {
    let (mut viewer, revision) = (
        Viewer::new(&api.services.assessor)?,
        api.storage.feed.head(),
    );
    viewer.catch_up().await?;
    let payments = assessed(&viewer, rows).await?;
    let (mut results, at) = (api.inbox.results.lock(), Instant::now());
    for ((_, entry), payment) in rows.iter().zip(&payments) {
        if let (Some(request), Some(payment)) = (entry.request(), payment) {
            let stays = |it: &&Assessed| it.checked.is_some_and(|it| at - it < CHECKED);
            let before = results
                .get(&request.digest)
                .filter(|it| payment.unchecked && stays(it));
            let result = Assessed {
                at,
                revision,
                is_exception: is_exception(payment) || before.is_some_and(|it| it.is_exception),
                checked: before.map_or((!payment.unchecked).then_some(at), |it| it.checked),
            };
            results.insert(request.digest, result);
        }
    }
    Ok(payments)
}

/// Assesses rows with pauses. The chain has its own turn, because asking it about a large run takes
/// many minutes. After an error the rows stay unchecked, and the next call retries.
async fn assess_slowly(api: Api, due: Rows, unchecked: Rows) -> Option<()> {
    for (rows, asks_chain) in [(due, false), (unchecked, true)] {
        let Ok(_turn) = api.inbox.turns[usize::from(asks_chain)].try_lock() else {
            continue;
        };
        for rows in rows.chunks(AT_ONCE) {
            if asks_chain {
                let items = rows.iter().map(|(tx_id, it)| it.item(tx_id)).collect();
                api.services.assessor.check_for_list(items).await;
            }
            let began = Instant::now();
            assess(&api, rows).await.ok()?;
            sleep((7 * began.elapsed()).min(Duration::from_millis(250))).await;
        }
    }
    Some(())
}

pub(super) async fn list(
    api: &Api,
    caller: String,
    wanted: ListRunsRequest,
) -> Result<ListRunsResponse, ApiError> {
    page_size(wanted.page_size)?;
    let inbox_of = match wanted.scope() {
        PaymentScope::Inbox => Some(caller),
        PaymentScope::Open => None,
        _ => return Err(invalid("scope", "must be the inbox or the open requests")),
    };
    // The votes that are due at a client depend on more than these numbers.
    let version = |it: &Engine| {
        it.signs_votes()
            .then(|| [it.position(), it.changed_consents()])
    };
    let version = api.look(version).await?.filter(|_| wanted.runs.is_empty());
    if let Some((at, counts)) = api.inbox.counts.lock().get(&inbox_of)
        && (wanted.page_size, version) == (0, Some(*at))
    {
        return Ok(counts.clone());
    }
    let caller = inbox_of.clone();
    let look = move |it: &Engine| (rows(it, caller.as_deref()), it.state().requests().count());
    let (all, open) = api.look(look).await?;
    let mut page = ListRunsResponse::default();
    let (most, runs) = (2 * open.max(all.len()) + AT_ONCE, group(all, &wanted.runs));
    page.total_runs = runs.len() as u32;
    page.total_payments = runs.iter().map(|it| it.len() as u32).sum();
    let counts = version.map(|it| (inbox_of, (it, page.clone())));
    api.inbox.counts.lock().extend(counts);
    let runs = runs.into_iter().skip(wanted.skip as usize);
    let runs: Arc<[Rows]> = runs.take(wanted.page_size as usize).collect();
    if !runs.is_empty() {
        page.runs = describe(api, runs, most).await?;
    }
    Ok(page)
}

/// Describes the runs of a page. Old rows are forgotten if more than `most` are remembered.
async fn describe(api: &Api, runs: Arc<[Rows]>, most: usize) -> Result<Vec<Run>, ApiError> {
    let book = api.services.assessor.address_book()?;
    let (node, names, all) = (api.clone(), book.clone(), runs.clone());
    let summed = tokio::task::spawn_blocking(move || {
        if node.inbox.movements.lock().len() > most {
            node.inbox.movements.lock().clear();
        }
        if node.inbox.results.lock().len() > most {
            node.inbox
                .results
                .lock()
                .retain(|_, it| it.at.elapsed() < OUTDATED);
        }
        Vec::from_iter(all.iter().map(|it| add_up(&node, &names, it)))
    });
    let (mut room, mut shown) = (AT_ONCE, Vec::new());
    for rows in runs.iter() {
        let left = room.checked_sub(rows.len() - 1);
        room = left.unwrap_or(room);
        // The last row stands in if the first ends during this call.
        let ends = || vec![rows[0].clone(), rows[rows.len() - 1].clone()];
        shown.push(left.map_or_else(ends, |_| rows.clone()));
    }
    let mut payments = assess(api, &shown.concat()).await?.into_iter();
    let mut all = summed
        .await
        .map_err(|it| ApiError::Internal(it.to_string()))?;
    let (results, now, revision) = (
        api.inbox.results.lock(),
        Instant::now(),
        api.storage.feed.head(),
    );
    let (mut due, mut unchecked) = (Vec::new(), Vec::new());
    for ((run, rows), shown) in all.iter_mut().zip(runs.iter()).zip(shown) {
        run.first = payments.by_ref().take(shown.len()).fold(None, Option::or);
        if let (None, Some(it)) = (&run.id, &run.first) {
            run.exceptions = is_exception(it).into();
            run.unchecked = it.unchecked.into();
            continue;
        }
        for row in rows {
            let result = row.1.request().and_then(|it| results.get(&it.digest));
            let result = result.filter(|it| now - it.at < OUTDATED);
            run.exceptions += u32::from(result.is_some_and(|it| it.is_exception));
            if result
                .is_none_or(|it| now - it.at > if it.revision < revision { SOON } else { LATE })
            {
                due.push(row.clone());
            }
            if result.is_none_or(|it| it.checked.is_none()) {
                run.unchecked += 1;
                unchecked.push(row.clone());
            }
        }
        // The balance can cover each row by itself, but not all of them.
        if run.count > 1 {
            let short = run
                .sums
                .iter()
                .filter(|it| api.services.assessor.exceeds_balance(&book, it));
            let short: u32 = short.map(|it| it.count).sum();
            run.exceptions = short.min(run.count).max(run.exceptions);
        }
    }
    spawn(
        "checks of the inbox",
        Task::job(assess_slowly(api.clone(), due, unchecked)),
    );
    all.retain(|it| it.first.is_some());
    Ok(all)
}

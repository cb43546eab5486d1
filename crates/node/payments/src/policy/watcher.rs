//! Turns each final event of a source chain into a request and an approval.
//!
//! The cursor passes a transaction only when its requests are in the replicated log, or when the
//! cursor's file lists it as set aside. A crash therefore repeats events and loses none. A repeated
//! event has the same id, which is paid once. A watcher does several [`Job`]s side by side, so that
//! a slow or failing one does not delay new deposits.

mod cursor;
mod duties;
mod ids;
mod inspect;
mod requests;

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use futures_util::future::{join, join_all};
use parking_lot::Mutex;
use quorate_chain::source::{DepositSource, Sight, SourceError, SourceLogs, SourcePlace};
use tokio::sync::watch;
use tokio::time::{Instant, sleep};

use self::cursor::CursorFile;
pub(super) use self::ids::Ids;
pub use self::inspect::Deposit;
use super::program::{Later, ProgramContext};

/// How many receipts are asked for at once, and how many events are collected before they are paid.
const RECEIPTS: usize = 4;
const EVENTS: usize = 200;

/// The longest wait before a transaction that was set aside is read again.
const LONGEST: Duration = Duration::from_secs(600);

/// Blocks are listed a second time, and the settings are examined again, after so many rounds.
const ROUNDS: u32 = 10;

/// For so long, a deposit serves as a test of log queries. Endpoints may prune older logs.
const RECENT: Duration = Duration::from_secs(24 * 3_600);

/// A source chain that has no new final block for so long is reported.
const STALE: Duration = Duration::from_secs(3_600);

type Source = Box<dyn DepositSource>;
type Failure = Box<dyn std::error::Error + Send + Sync>;

/// What must be set aside, and why.
type Unfinished = BTreeMap<SourcePlace, String>;

/// A `[watcher.NAME]` table.
#[derive(Clone)]
pub struct Watcher {
    /// Its name as a client, which is `watcher:NAME`.
    pub name: String,
    pub(super) source: Source,
    pub(super) ids: Ids,
    pub(super) every: Duration,
}

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Job {
    /// Compares the settings with the source chain.
    Examine,
    /// Checks each open request that lacks this watcher's approval against its receipt. That covers
    /// events which the endpoints have hidden, and approvals that a crash or a pause has dropped.
    CheckRequests,
    /// Reads what was set aside, with more time and memory.
    Retry,
    /// Lists all blocks a second time, because a log query can omit events without an error.
    Relist,
    /// Requests a deposit again whose request has ended unpaid.
    Pursue,
}

struct Running {
    name: String,
    ids: Ids,
    every: Duration,
    context: ProgramContext,
    cursor: CursorFile,
    /// Starts a round of each job. It is `None` while the final blocks cannot be trusted.
    source: watch::Sender<Option<Source>>,
    /// Keeps two jobs from approving one request at the same time.
    paying: tokio::sync::Mutex<()>,
    memory: Mutex<Memory>,
}

/// What a restart may lose.
#[derive(Default)]
struct Memory {
    /// Why each job has failed. `None` stands for the reading of new blocks.
    troubles: BTreeMap<Option<Job>, String>,
    absent: Vec<String>,
    /// The last examination, its time, and what the cursor then said about payable events.
    sight: Option<(Sight, Instant, Option<bool>)>,
    /// For what is set aside: why, when it is due, and the pause after its next failure.
    retries: BTreeMap<SourcePlace, (String, Instant, Duration)>,
    /// What the first listing has found in the blocks that await the second.
    listed: BTreeSet<SourcePlace>,
    /// The last transaction that was listed, and when.
    latest: Option<(SourcePlace, Instant)>,
    /// Where the next second listing ends, and when that block had been read.
    mark: Option<(u64, Instant)>,
    /// The revision of the log at which the stored duties needed nothing.
    pursued: Option<u64>,
}

impl Watcher {
    pub(super) async fn run(self, context: ProgramContext) {
        let running = Running {
            cursor: CursorFile::of(&self, &context.node.data_dir),
            name: self.name,
            ids: self.ids,
            every: self.every,
            context,
            source: watch::Sender::new(None),
            paying: tokio::sync::Mutex::default(),
            memory: Mutex::default(),
        };
        let jobs = [
            Job::Examine,
            Job::CheckRequests,
            Job::Retry,
            Job::Relist,
            Job::Pursue,
        ];
        let jobs = join_all(jobs.map(|job| running.work(job)));
        join(jobs, Box::pin(running.follow(self.source))).await;
    }
}

impl Running {
    async fn follow(&self, mut source: Source) {
        let (mut engine_status, mut advanced) =
            (self.context.node.engine_status.clone(), Instant::now());
        while engine_status
            .wait_for(|engine_status| engine_status.in_service)
            .await
            .is_ok()
        {
            let before = source.last();
            let refreshed = self.refresh(&mut source).await;
            if source.last() != before {
                advanced = Instant::now();
            }
            let trusted = refreshed.is_ok().then(|| source.clone());
            let result = match refreshed {
                Ok(from) if from <= source.last() => self.scan(&mut source, from).await,
                Ok(_) if advanced.elapsed() < STALE => Ok(false),
                Ok(_) => Err(format!(
                    "the endpoints have shown no final block after {before} for an hour"
                )
                .into()),
                Err(error) => Err(error),
            };
            let has_more = matches!(result, Ok(true));
            self.report(None, result.map(drop)).await;
            // While the watcher catches up, it comes to the other trustees' requests by itself.
            if !has_more {
                self.source.send_replace(trusted);
                sleep(self.every).await;
            }
        }
    }

    async fn work(&self, job: Job) {
        let (mut rounds, mut later) = (self.source.subscribe(), Later::default());
        while rounds.changed().await.is_ok() {
            let Some(mut source) = rounds.borrow_and_update().clone() else {
                continue;
            };
            let result = match job {
                Job::Examine => self.examine(&source).await,
                Job::CheckRequests => self.check_requests(&source, &mut later).await,
                Job::Pursue => self.pursue(&source).await,
                Job::Retry => self.retry(&source).await,
                Job::Relist => self.relist(&mut source).await,
            };
            self.report(Some(job), result).await;
        }
    }

    async fn report(&self, job: Option<Job>, result: Result<(), Failure>) {
        let cursor = self.cursor.read().await.unwrap_or_default();
        let mut memory = self.memory.lock();
        match result {
            Ok(()) => memory.troubles.remove(&job),
            Err(error) => memory.troubles.insert(job, error.to_string()),
        };
        let mut troubles = Vec::from_iter(memory.troubles.values().next().cloned());
        let mut doubts = memory.absent.clone();
        match &memory.sight {
            Some((Sight::Blind(why), ..)) => troubles.push(why.clone()),
            Some((Sight::Doubtful(why), ..)) => doubts.push(why.clone()),
            _ => {}
        }
        if !cursor.aside.is_empty() {
            let named = cursor
                .aside
                .iter()
                .map(|place| match memory.retries.get(place) {
                    Some((why, ..)) => format!("{place} ({why})"),
                    None => place.to_string(),
                });
            troubles.push(format!(
                "it has set aside {}. It keeps trying, and reads later deposits meanwhile. \
                 `quorate policy unpaid` lists what is not paid",
                quorate_invoice::listed(named, 3)
            ));
        }
        let trouble = (!troubles.is_empty()).then(|| troubles.join("; and "));
        let block = cursor.read.map_or(0, |it| it.number);
        self.context.oversight.doubt(&self.name, doubts.iter());
        self.context.oversight.program(&self.name, block, trouble);
    }

    /// Finds the last final block, and returns the first block that has not been read.
    async fn refresh(&self, source: &mut Source) -> Result<u64, Failure> {
        let rules = self.context.node.rules.get();
        if rules.settlement().account().is_some() && rules.settlement().payments().is_none() {
            return Err("this cluster votes on numbers, so it cannot pay an event".into());
        }
        let read = self.cursor.read().await?.read;
        if read.is_none() {
            // Without the file, nothing remembers which of them were set aside.
            self.memory.lock().listed.clear();
        }
        source.refresh(read).await?;
        self.memory.lock().absent = inspect::absent(source).collect();
        Ok(read.map_or(self.ids.from_block, |it| it.number.saturating_add(1)))
    }

    /// Reads on. Returns whether more blocks are to be read.
    async fn scan(&self, source: &mut Source, from: u64) -> Result<bool, Failure> {
        let (logs, block) = source.step(from..=u64::MAX).await?;
        self.take(source, logs).await?;
        self.cursor.update(|it| it.read = Some(block)).await?;
        Ok(block.number < source.last())
    }

    /// Pays each listed transaction that is new, or sets it aside.
    async fn take(&self, source: &Source, mut logs: SourceLogs) -> Result<(), Failure> {
        logs.retain(|place, _| !self.memory.lock().listed.contains(place));
        let places: Vec<_> = logs.keys().copied().collect();
        let (mut events, mut unfinished, mut taken) = (Vec::new(), Unfinished::new(), Vec::new());
        for some in places.chunks(RECEIPTS) {
            let asked: Vec<_> = some.iter().map(|it| source.read(*it)).collect();
            let before = unfinished.len();
            for (place, result) in some.iter().zip(join_all(asked).await) {
                // An event that cannot be paid is worth another attempt, so that its alert has an id.
                let is_payable = logs[place].iter().all(|it| it.value.is_ok());
                match result {
                    Ok(more) => events.extend(more),
                    Err(SourceError::TooFew(_))
                        if is_payable && self.is_handled(&logs[place]).await? => {}
                    Err(error) => {
                        unfinished.insert(*place, error.to_string());
                    }
                }
            }
            taken.extend_from_slice(some);
            // If the endpoints answer nothing any more, the remaining transactions are not at fault.
            let outage = match unfinished.len() > before {
                true => source.ping().await.err(),
                false => None,
            };
            if events.len() >= EVENTS || some.last() == places.last() || outage.is_some() {
                unfinished.extend(self.pay(&std::mem::take(&mut events)).await?);
                self.set_aside(std::mem::take(&mut unfinished)).await?;
                let latest = taken.iter().rfind(|it| it.transaction.is_some());
                let mut memory = self.memory.lock();
                memory.latest = memory.latest.max(latest.map(|it| (*it, Instant::now())));
                memory
                    .listed
                    .extend(taken.drain(..).filter(|it| it.transaction.is_some()));
            }
            outage.map_or(Ok(()), Err)?;
        }
        Ok(())
    }

    async fn set_aside(&self, unfinished: Unfinished) -> Result<(), Failure> {
        self.cursor.set_aside(&unfinished).await?;
        for (place, why) in unfinished {
            // Manual: A watcher has [set a transaction or a block
            // aside](docs/build/bridge.md#deposits-that-are-set-aside), and keeps trying it.
            tracing::warn!(watcher = self.name, %place, why, "watcher.set_aside");
            self.memory
                .lock()
                .retries
                .insert(place, (why, Instant::now(), self.every));
        }
        Ok(())
    }

    async fn retry(&self, source: &Source) -> Result<(), Failure> {
        let (mut due, began) = (
            Vec::from_iter(self.cursor.read().await?.aside),
            Instant::now(),
        );
        let schedule = |place: &SourcePlace| {
            self.memory
                .lock()
                .retries
                .get(place)
                .map_or((self.every, began), |(_, at, pause)| (*pause, *at))
        };
        due.retain(|it| schedule(it).1 <= began && it.block <= source.last());
        // Those that have failed least often come first.
        due.sort_by_cached_key(schedule);
        for place in due {
            let why = match source.read_patiently(place).await {
                Ok(events) => self.pay(&events).await?.into_values().next(),
                Err(error) => {
                    let logs = source.logs_at(place).await.unwrap_or_default();
                    let is_moot =
                        matches!(error, SourceError::TooFew(_)) && self.is_handled(&logs).await?;
                    (!is_moot).then(|| error.to_string())
                }
            };
            if let Some(why) = why {
                let (pause, _) = schedule(&place);
                self.memory
                    .lock()
                    .retries
                    .insert(place, (why, Instant::now() + pause, LONGEST.min(pause * 2)));
            } else {
                self.cursor
                    .update(|it| it.aside.retain(|it| *it != place))
                    .await?;
                self.memory.lock().retries.remove(&place);
            }
            if began.elapsed() >= self.every {
                break;
            }
        }
        Ok(())
    }

    async fn relist(&self, source: &mut Source) -> Result<(), Failure> {
        while self.source.borrow().is_some() {
            let cursor = self.cursor.read().await?;
            let Some(read) = cursor.read.map(|it| it.number) else {
                break;
            };
            let (mark, since) = *self
                .memory
                .lock()
                .mark
                .get_or_insert((read, Instant::now()));
            let (from, to) = (cursor.relist_from.max(self.ids.from_block), mark.min(read));
            if from > to {
                self.memory.lock().mark = None;
            }
            if from > to.min(source.last()) || since.elapsed() < self.every * ROUNDS {
                break;
            }
            let latest = self.memory.lock().latest;
            if let Some((place, at)) = latest
                && at.elapsed() < RECENT
                && place.block <= source.last()
                && source.logs_at(place).await?.is_empty()
            {
                return Err(format!(
                    "the endpoints' logs no longer show {place}, so they may hide new deposits too. \
                     The watcher lists the blocks from {from} on again when the logs are back"
                ).into());
            }
            let (logs, block) = source.step(from..=to).await?;
            self.take(source, logs).await?;
            let next = block.number.saturating_add(1);
            self.cursor.update(|it| it.relist_from = next).await?;
            self.memory.lock().listed.retain(|it| it.block >= next);
        }
        Ok(())
    }

    async fn examine(&self, source: &Source) -> Result<(), Failure> {
        let payable = self.cursor.read().await?.payable;
        let is_fresh = matches!(self.memory.lock().sight, Some((_, at, then)) if then == payable && at.elapsed() < self.every * ROUNDS);
        if !is_fresh {
            let sight = source.sight(payable).await?;
            self.memory.lock().sight = Some((sight, Instant::now(), payable));
        }
        Ok(())
    }
}

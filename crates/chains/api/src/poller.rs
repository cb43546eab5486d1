//! Decides when a chain with attempts is read: soon after the engine's work has changed, regularly
//! while ballots wait, and seldom otherwise.

use std::sync::Arc;
use std::time::Duration;

use futures_util::future::OptionFuture;
use quorate_protocol::Rules;
use quorate_protocol::attempt::{Task, Work};
use quorate_tasks::{End, Handle, spawn};
use tokio::sync::watch;
use tokio::time::{Instant, sleep, timeout};

/// The default pause between two polls while ballots wait.
const BUSY_MS: u64 = 1_000;

/// The pause is this many times as long without ballots.
const IDLE: u32 = 60;

/// The same after a failure, and when the work has not changed for a minute.
const STUCK: u32 = 5;

/// The shortest pause.
const LEAST: Duration = Duration::from_millis(200);

/// How long a plan waits for the poll that its work has caused, and other questions for the first poll.
const FOLLOWING: Duration = Duration::from_secs(1);
const STARTING: Duration = Duration::from_secs(9);

/// How far a poll has come.
pub(crate) enum Progress {
    Failed,
    /// More is due at once.
    Partial,
    Complete,
}

/// Runs a chain's poll until it is dropped.
pub(crate) struct Poller {
    /// The work, and a number that grows whenever a poll is wanted.
    demand: watch::Sender<(Arc<Work>, u64)>,
    /// That number and the rules' epoch for the last poll that has ended.
    done: watch::Receiver<(u64, u64)>,
    _task: Handle,
}

/// What a poll has to look at.
fn gist(work: &Work) -> impl PartialEq {
    let items = work
        .items
        .iter()
        .map(|(nonce, it)| (*nonce, it.is_ready, it.task == Task::Cancel));
    let last = work.attempts.last().map(|it| it.built.id);
    (
        work.rules.digest(),
        work.next_nonce,
        Vec::from_iter(items),
        last,
    )
}

impl Poller {
    /// Starts to call `poll`. Without ballots, a poll also waits for `spare_turn`.
    pub(crate) fn start<F: Future<Output = Progress> + Send, S: Future<Output = ()> + Send>(
        rules: &Arc<Rules>,
        poll_ms: Option<u64>,
        poll: impl Fn(Arc<Work>) -> F + Send + 'static,
        spare_turn: impl Fn() -> S + Send + 'static,
    ) -> Self {
        let (demand, mut demands) = watch::channel((Arc::new(Work::unknown(rules.clone())), 1));
        let (report, done) = watch::channel((0, 0));
        let busy = Duration::from_millis(poll_ms.unwrap_or(BUSY_MS));
        let task = async move {
            let (mut seen, mut changed) = (0, Instant::now());
            loop {
                let (work, version) = demands.borrow_and_update().clone();
                if std::mem::replace(&mut seen, version) != version {
                    changed = Instant::now();
                }
                let polled = poll(work.clone());
                let pause = match polled.await {
                    Progress::Partial => LEAST,
                    Progress::Complete if work.items.is_empty() => busy * IDLE,
                    Progress::Complete if changed.elapsed().as_secs() < 60 => busy,
                    _ => busy * STUCK,
                };
                report.send_replace((version, work.rules.epoch()));
                sleep(LEAST).await;
                let spare = work.items.is_empty().then(&spare_turn);
                let rested = async {
                    sleep(pause.saturating_sub(LEAST)).await;
                    OptionFuture::from(spare).await
                };
                tokio::select! {
                    _ = rested => {}
                    changed = demands.changed() => if changed.is_err() { return End::Done },
                }
            }
        };
        Self {
            demand,
            done,
            // Attempts are planned and signed from what the polls have seen.
            _task: spawn("chain follower", quorate_tasks::Task::vital(task)).owned(),
        }
    }

    /// The latest work.
    pub(crate) fn work(&self) -> Arc<Work> {
        self.demand.borrow().0.clone()
    }

    /// Asks for a poll.
    pub(crate) fn wake(&self) {
        self.demand.send_modify(|it| it.1 += 1);
    }

    /// Follows later rules, before the engine has asked for a plan under them.
    pub(crate) fn expect(&self, rules: &Arc<Rules>) {
        if rules.epoch() > self.work().rules.epoch() {
            let work = Arc::new(Work::unknown(rules.clone()));
            self.demand.send_modify(|it| *it = (work, it.1 + 1));
        }
    }

    /// Takes new work. If that needs a poll, it waits a moment for it.
    pub(crate) async fn follow(&self, work: Arc<Work>) {
        let is_new = self.demand.send_if_modified(|it| {
            let is_new = gist(&it.0) != gist(&work);
            *it = (work, it.1 + u64::from(is_new));
            is_new
        });
        let (wanted, mut done) = (self.demand.borrow().1, self.done.clone());
        if is_new {
            let _ = timeout(FOLLOWING, done.wait_for(|it| it.0 >= wanted)).await;
        }
    }

    /// Waits until a poll under the latest rules has ended, and returns the work.
    pub(crate) async fn started(&self) -> Arc<Work> {
        let (epoch, mut done) = (self.work().rules.epoch(), self.done.clone());
        let _ = timeout(STARTING, done.wait_for(|it| it.1 >= epoch)).await;
        self.work()
    }
}

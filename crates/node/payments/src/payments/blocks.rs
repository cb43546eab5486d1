//! Has the details of payments read that a search depends on or a review names, and that the node has
//! not stored yet. Neither waits for long, and neither makes the node repeat a request soon.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use quorate_chain::rpc::OverBudget;
use quorate_node_driver::record::replica::details::Confirmed;
use quorate_protocol::wire::Payment;
use quorate_tasks::{Task, spawn};
use tokio::sync::Mutex;
use tokio::time::{Instant, timeout, timeout_at};

use super::details::confirmation_of;
use super::details::gone::Gone;
use super::{AT_ONCE, Assessor};

/// How long the endpoints may take for a few payments.
const SLOWEST: Duration = Duration::from_secs(30);

/// How long the endpoints are left alone after an error. Open pages repeat their searches, and would
/// otherwise repeat the requests just as often.
const REST: Duration = Duration::from_secs(10);

/// The most blocks that are read at a time for a review, and how long the review waits for them.
const MOST_FOR_REVIEW: usize = 100;
const REVIEW_PATIENCE: Duration = Duration::from_secs(1);

#[derive(Default)]
pub struct Blocks {
    /// Until when the endpoints are left alone. The lock also lets only one task read at a time.
    rests_until: Arc<Mutex<Option<Instant>>>,
    writes: AtomicU64,
    over_budget: parking_lot::Mutex<Option<OverBudget>>,
    pub(super) gone: parking_lot::Mutex<Gone>,
}

impl Blocks {
    /// Changes whenever the index has gained blocks.
    pub fn version(&self) -> u64 {
        self.writes.load(Ordering::Acquire)
    }

    /// Why the last reading has left blocks unread, if the history budget was the cause.
    pub fn over_budget(&self) -> Option<OverBudget> {
        self.over_budget.lock().clone()
    }

    pub(super) fn note_write(&self) {
        self.writes.fetch_add(1, Ordering::Release);
    }
}

impl Assessor {
    /// Gives each paid payment its block's time, as far as that can be read in a short time.
    pub(super) async fn add_dates(self: &Arc<Self>, payments: Vec<&mut Payment>) {
        let paid = Vec::from_iter(
            payments
                .iter()
                .filter_map(|payment| confirmation_of(payment)),
        );
        self.read_dates(paid).await;
        for payment in payments {
            if let Some(paid) = confirmation_of(payment) {
                payment.block_time_ms = self
                    .kept
                    .block_ms(&paid.tx_id, paid.confirmed_ms)
                    .unwrap_or(0);
            }
        }
    }

    /// Adds the blocks of the latest of these payments to the index, so that a review gives them the
    /// dates that the books have. No review fails for lack of a date.
    pub(super) async fn read_dates(self: &Arc<Self>, mut paid: Vec<Confirmed>) {
        paid.sort_unstable_by(|one, other| other.cmp(one));
        paid.dedup();
        paid.truncate(MOST_FOR_REVIEW);
        paid.retain(|paid| self.kept.block_ms(&paid.tx_id, paid.confirmed_ms).is_none());
        if paid.is_empty() {
            return;
        }
        let deadline = Instant::now() + REVIEW_PATIENCE;
        drop(timeout_at(deadline, self.indexed(self.feed.head())).await);
        self.read_blocks(paid, deadline).await;
    }

    /// Adds the blocks of these rows to the index. The work goes on if it outlasts the deadline.
    pub async fn read_blocks(self: &Arc<Self>, mut rows: Vec<Confirmed>, deadline: Instant) {
        quorate_tasks::turn::end();
        let turn = self.blocks.rests_until.clone().lock_owned();
        let Ok(mut rests_until) = timeout_at(deadline, turn).await else {
            return;
        };
        if rests_until.is_some_and(|end| Instant::now() < end) {
            return;
        }
        let now_ms = self.clock.wall_ms();
        rows.retain(|row| self.blocks.gone.lock().why(row, now_ms).is_none());
        let node = self.clone();
        let read = async move {
            for some in rows.chunks(AT_ONCE) {
                if !node.store_blocks(some).await {
                    *rests_until = Some(Instant::now() + REST);
                    return;
                }
            }
        };
        let reading = spawn("reading of blocks", Task::job(read));
        drop(timeout_at(deadline, reading).await);
    }

    /// Returns `false` if errors have prevented all progress, or a budget is used up. Rows without a
    /// block stay unread, and searches say so.
    async fn store_blocks(self: &Arc<Self>, payments: &[Confirmed]) -> bool {
        let Some(mut inquiries) = self.inquiries(payments).await else {
            return false;
        };
        let Ok(over_budget) = timeout(SLOWEST, self.ask_within_budget(&mut inquiries)).await else {
            return false;
        };
        self.blocks.over_budget.lock().clone_from(&over_budget);
        let has_progress = inquiries.is_empty() || inquiries.iter().any(|it| it.result().is_ok());
        // This also gives the index the details that were stored already.
        let is_stored = self.store_details(inquiries.iter().collect()).await;
        is_stored && has_progress && over_budget.is_none()
    }
}

//! Stores the details of each confirmed payment before the endpoints drop them.
//!
//! Recent payments are read at once, which takes a few requests for each block. Earlier ones, which
//! the node has missed, and those that were tried in vain share a small daily budget.

use std::sync::Arc;
use std::time::Duration;

use futures_util::FutureExt as _;
use quorate_chain::TroubleKind;
use quorate_engine::Engine;
use quorate_node_common::shared::mailbox::EngineStatus;
use quorate_node_driver::record::replica::details::Due;
use tokio::sync::watch;
use tokio::time::{Instant, sleep, timeout};

use super::Inquiry;
use crate::payments::Assessor;

const DAY_MS: u64 = 86_400_000;

/// A payment is recent for this long, and is then tried so many times outside the budget. The last of
/// those tries comes after two hours, because a waiting payment can hold the later ones up for days.
const RECENT_MS: u64 = DAY_MS;
const FREE_TRIES: u32 = 7;

/// The most payments of one step.
const RECENT_STEP: u32 = 250;
const EARLIER_STEP: u32 = 16;

/// The budget is 1,000 requests in any day: 200 at once, and 800 that are spread evenly.
const REQUEST_MS: u64 = DAY_MS / 800;
const BURST_MS: u64 = 200 * REQUEST_MS;

/// The pause after the first try that was in vain. Each further one is four times as long.
const FIRST_PAUSE_MS: u64 = 5_000;

/// How long confirmations are gathered after a step, and how often an idle node looks for due payments.
const GATHER: Duration = Duration::from_millis(500);
const IDLE: Duration = Duration::from_secs(5);

/// Whether the budget, which is spent until the given time, allows a further step.
fn has_budget(spent_until_ms: u64, now_ms: u64) -> bool {
    spent_until_ms < now_ms + BURST_MS
}

/// Until when the budget is spent after so many further requests.
fn spend(spent_until_ms: u64, now_ms: u64, requests: u64) -> u64 {
    spent_until_ms.max(now_ms) + requests * REQUEST_MS
}

/// When a payment is read again after a try that has left it incomplete.
fn next_try(due: &Due, is_gone: bool, now_ms: u64) -> Option<u64> {
    // An export still asks, so an endpoint with the full history can be added later.
    if is_gone && due.payment.confirmed_ms + RECENT_MS < now_ms {
        return None;
    }
    let pause_ms = FIRST_PAUSE_MS.saturating_mul(4_u64.saturating_pow(due.tries));
    Some(now_ms + pause_ms.min(DAY_MS))
}

impl Assessor {
    /// Runs as long as the node.
    pub(crate) async fn keep_details(self: Arc<Self>, mut status: watch::Receiver<EngineStatus>) {
        drop(status.wait_for(|status| status.in_service).await);
        let mut confirmations = self.feed.confirmations();
        confirmations.mark_changed();
        let mut is_indexed = false;
        loop {
            if confirmations.has_changed().unwrap_or(false) {
                confirmations.mark_unchanged();
                is_indexed = false;
            }
            // The index notes which payments need their details.
            if !is_indexed {
                let head = self.feed.head();
                let progress = self.indexed(head).await;
                is_indexed = progress.is_ok_and(|progress| progress.until >= head);
            }
            let began = Instant::now();
            if self.read_recent().await || self.read_earlier().await {
                // Payments get at least half of the time.
                sleep(began.elapsed().min(GATHER)).await;
                continue;
            }
            sleep(GATHER).await;
            drop(timeout(IDLE, confirmations.clone().changed()).await);
        }
    }

    fn has_trouble(&self, kind: TroubleKind) -> bool {
        let mut troubles = self.chain.report().into_iter().flat_map(|it| it.troubles);
        troubles.any(|trouble| trouble.kind == kind)
    }

    /// An outage must not use up the tries of the payments.
    fn can_read(&self) -> bool {
        !self.has_trouble(TroubleKind::Away) && !self.doubts_final_blocks()
    }

    /// Returns whether it has made a step.
    async fn read_recent(self: &Arc<Self>) -> bool {
        let now_ms = self.clock.wall_ms();
        let since_ms = now_ms.saturating_sub(RECENT_MS);
        let due = self
            .kept
            .due_details(now_ms, since_ms, FREE_TRIES, RECENT_STEP);
        !due.is_empty() && self.can_read() && self.read_due(due).await
    }

    /// Returns whether it has made a step.
    async fn read_earlier(self: &Arc<Self>) -> bool {
        let now_ms = self.clock.wall_ms();
        let spent_until_ms = self.kept.backfill_spent_until();
        if !has_budget(spent_until_ms, now_ms) {
            return false;
        }
        let due = self.kept.due_details(now_ms, 0, u32::MAX, EARLIER_STEP);
        if due.is_empty() || !self.can_read() || self.must_yield().await {
            return false;
        }
        // Without this write, a full disk would let the node repeat its requests without any limit.
        let reserved_ms = spend(spent_until_ms, now_ms, EARLIER_STEP.into());
        let reserve = self.write(move |kept| kept.spend_on_backfill(reserved_ms));
        if !reserve.await {
            return false;
        }
        // The node's other requests of this moment count too, which errs on the safe side.
        let before = self.requests_sent();
        let is_done = self.read_due(due).await;
        let until_ms = spend(spent_until_ms, now_ms, self.requests_sent() - before);
        let settle = self.write(move |kept| kept.spend_on_backfill(until_ms));
        settle.await && is_done
    }

    fn requests_sent(&self) -> u64 {
        let report = self.chain.report();
        report.map_or(0, |report| report.requests.values().sum())
    }

    /// Whether payments may need the endpoints' capacity.
    async fn must_yield(&self) -> bool {
        let has_room = self.spare_turn().now_or_never().is_some();
        if !has_room || self.has_trouble(TroubleKind::RateLimited) {
            return true;
        }
        let is_paying = |engine: &Engine| engine.state().submitted().next().is_some();
        self.look(is_paying).await.unwrap_or(true)
    }

    /// Reads these payments, and postpones those that stay incomplete. Returns whether that is stored.
    async fn read_due(self: &Arc<Self>, all: Vec<Due>) -> bool {
        let payments = Vec::from_iter(all.iter().map(|due| due.payment.clone()));
        let Some(mut inquiries) = self.inquiries(&payments).await else {
            return false;
        };
        let mut open = Vec::from_iter(inquiries.iter_mut().filter(|it| !it.is_complete()));
        self.ask_for_details(&mut open).await;
        if !self.store_details(inquiries.iter().collect()).await {
            // The disk is full, or the final blocks are in doubt. Neither passes at once.
            sleep(12 * IDLE).await;
            return false;
        }
        let now_ms = self.clock.wall_ms();
        let mut next = Vec::new();
        for due in all {
            let mut own = inquiries.iter();
            let own = own.find(|inquiry| inquiry.is_about(&due.payment));
            let due_ms = match own.map(Inquiry::result) {
                Some(Ok(Ok(()))) => continue,
                Some(Ok(Err(_))) => next_try(&due, true, now_ms),
                Some(Err(_)) => next_try(&due, false, now_ms),
                // The chain has undone this confirmation.
                None => None,
            };
            next.push((due.payment, due_ms));
        }
        next.is_empty() || self.write(move |kept| kept.postpone_details(&next)).await
    }
}

#[cfg(test)]
mod tests {
    use quorate_node_driver::record::replica::details::Confirmed;
    use quorate_protocol::TxId;

    use super::*;

    #[test]
    fn a_backfill_without_end_stays_within_its_daily_budget() {
        let (mut spent_until_ms, mut days) = (0, [0; 3]);
        for now_ms in (DAY_MS..4 * DAY_MS).step_by(5_000) {
            while has_budget(spent_until_ms, now_ms) {
                spent_until_ms = spend(spent_until_ms, now_ms, 4);
                days[(now_ms / DAY_MS - 1) as usize] += 4;
            }
        }
        assert_eq!(days, [1_000, 800, 800]);
    }

    #[test]
    fn only_an_earlier_payment_that_is_gone_is_given_up() {
        let due = |tries| Due {
            payment: Confirmed {
                confirmed_ms: 0,
                tx_id: TxId::new("inv").unwrap(),
            },
            tries,
        };
        assert_eq!(next_try(&due(0), true, 1_000), Some(6_000));
        assert_eq!(next_try(&due(2), true, 1_000), Some(81_000));
        assert_eq!(next_try(&due(0), true, 2 * DAY_MS), None);
        assert_eq!(next_try(&due(99), false, 2 * DAY_MS), Some(3 * DAY_MS));
    }
}

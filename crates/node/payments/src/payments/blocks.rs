//! Reads from the chain when and in which transaction a payment was made, for the search index.
//!
//! The replicated log has neither, so the node must ask its endpoints. It asks only about the payments
//! that a search depends on or a review names, and stores each answer.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use futures_util::future::join_all;
use quorate_chain::ChainError;
use quorate_node_driver::record::replica::search::{Block, RowKey};
use quorate_protocol::TxId;
use quorate_protocol::wire::{Ballot, BallotState, Payment};
use quorate_tasks::{Task, spawn};
use tokio::sync::Mutex;
use tokio::time::{Instant, timeout_at};

use super::facts::{Facts, Viewer};
use super::index::{payments_of, tag};
use super::{AT_ONCE, Assessor, answer_within};

/// How long the endpoints may take for one payment.
const SLOWEST: Duration = Duration::from_secs(30);

/// How long the endpoints are left alone after an error. Open pages repeat their searches, and would
/// otherwise repeat the requests just as often.
const REST: Duration = Duration::from_secs(10);

/// For the same reason, a payment that no endpoint shows is asked for only once in this time.
const ROUND: Duration = Duration::from_secs(300);

/// The most blocks that are read at a time for a review, and how long the review waits for them.
const MOST_FOR_REVIEW: usize = 100;
const REVIEW_PATIENCE: Duration = Duration::from_secs(1);

/// A paid payment, as the replicated log knows it.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Confirmed {
    pub(super) confirmed_ms: u64,
    pub(super) tx_id: TxId,
}

impl Confirmed {
    pub(super) fn of_ballot(ballot: &Ballot) -> Option<Self> {
        Self::new(&ballot.tx_id, ballot.state(), ballot.since_ms)
    }

    fn of_payment(payment: &Payment) -> Option<Self> {
        Self::new(&payment.tx_id, payment.ballot_state(), payment.ended_ms)
    }

    fn new(id: &str, state: BallotState, confirmed_ms: u64) -> Option<Self> {
        if state != BallotState::Confirmed {
            return None;
        }
        let tx_id = TxId::new(id).ok()?.user_id();
        Some(Self {
            confirmed_ms,
            tx_id,
        })
    }
}

#[derive(Default)]
pub struct Blocks {
    /// The lock also lets only one task read at a time.
    setbacks: Arc<Mutex<Setbacks>>,
    writes: AtomicU64,
}

/// What keeps the node from asking again at once.
#[derive(Default)]
struct Setbacks {
    rests_until: Option<Instant>,
    /// The rows whose blocks no endpoint has shown in this round.
    unshown: BTreeSet<RowKey>,
    round_ends: Option<Instant>,
}

impl Blocks {
    /// Changes whenever the index has gained blocks.
    pub fn version(&self) -> u64 {
        self.writes.load(Ordering::Acquire)
    }
}

impl Assessor {
    /// Gives each paid payment its block's time, as far as that can be read in a short time.
    pub(super) async fn add_dates(self: &Arc<Self>, payments: Vec<&mut Payment>) {
        let paid = Vec::from_iter(
            payments
                .iter()
                .filter_map(|payment| Confirmed::of_payment(payment)),
        );
        self.read_dates(paid).await;
        for payment in payments {
            if let Some(paid) = Confirmed::of_payment(payment) {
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
        let rows = Vec::from_iter(
            paid.iter()
                .flat_map(|paid| self.kept.unread_rows(&paid.tx_id, paid.confirmed_ms)),
        );
        self.read_blocks(rows, deadline).await;
    }

    /// Adds the blocks of these rows to the index. The work goes on if it outlasts the deadline.
    pub async fn read_blocks(self: &Arc<Self>, mut rows: Vec<RowKey>, deadline: Instant) {
        let turn = self.blocks.setbacks.clone().lock_owned();
        let Ok(mut setbacks) = timeout_at(deadline, turn).await else {
            return;
        };
        let now = Instant::now();
        if setbacks.rests_until.is_some_and(|end| now < end) {
            return;
        }
        if setbacks.round_ends.is_none_or(|end| now >= end) {
            setbacks.unshown.clear();
            setbacks.round_ends = Some(now + ROUND);
        }
        rows.retain(|row| !setbacks.unshown.contains(row));
        let node = self.clone();
        let read = async move {
            for some in rows.chunks(AT_ONCE) {
                match node.store_blocks(some).await {
                    Some(unshown) => setbacks.unshown.extend(unshown),
                    None => {
                        setbacks.rests_until = Some(Instant::now() + REST);
                        return;
                    }
                }
            }
        };
        let reading = spawn("reading of blocks", Task::job(read));
        drop(timeout_at(deadline, reading).await);
    }

    /// Returns the rows that no endpoint shows, or `None` if errors have prevented all progress. Rows
    /// without a block stay unread, and searches say so.
    async fn store_blocks(self: &Arc<Self>, rows: &[RowKey]) -> Option<Vec<RowKey>> {
        let ids = Vec::from_iter(rows.iter().map(|row| row.tx_id.clone()));
        let (mut viewer, _) = Viewer::lenient(self);
        let found = payments_of(&mut viewer, &ids).await.ok()?;
        let mut questions = Vec::new();
        for (row, payments) in rows.iter().zip(found) {
            questions.push(answer_within(SLOWEST, self.block_of(row, payments)));
        }
        let mut blocks = Vec::new();
        let mut unshown = Vec::new();
        for (row, answer) in rows.iter().zip(join_all(questions).await) {
            match answer {
                Ok(Some(block)) => blocks.push((row.clone(), block)),
                Ok(None) => unshown.push(row.clone()),
                // The next search asks again.
                Err(_) => {}
            }
        }
        if blocks.is_empty() {
            return (!unshown.is_empty()).then_some(unshown);
        }
        let kept = self.kept.clone();
        let written = tokio::task::spawn_blocking(move || kept.add_blocks(&blocks));
        written.await.ok()?.ok()?;
        self.blocks.writes.fetch_add(1, Ordering::Release);
        Some(unshown)
    }

    /// The block of a row, if the row is still paid and an endpoint shows its block. `payments` are
    /// all payments with the row's id.
    async fn block_of(
        &self,
        row: &RowKey,
        payments: Vec<Facts>,
    ) -> Result<Option<Block<String>>, ChainError> {
        let own = payments.into_iter().find(|facts| tag(facts) == row.tag);
        let ballot = own.and_then(|facts| facts.ballot);
        let Some(paid) = ballot.filter(|ballot| ballot.state() == BallotState::Confirmed) else {
            return Ok(None);
        };
        let submission = paid.submission.unwrap_or_default();
        let Ok(observed) = <[u8; 32]>::try_from(&*submission.tx_hash) else {
            // The trustees have observed no transaction, so there is nothing to ask for.
            return Ok(Some(Block::default()));
        };
        let chain = &self.chain;
        let books = chain.books()?;
        let Ok(found) = books
            .transaction(&observed, submission.block_number)
            .await?
        else {
            return Ok(None);
        };
        let time_ms = books.block_time_ms(found.block_number).await?;
        Ok(time_ms.ok().map(|time_ms| Block {
            time_ms,
            transaction_hash: chain.hash_text(&found.chain_tx_hash),
        }))
    }
}

//! Finds out what became of a reservation whose nonce is used at the last final block. The
//! answer cannot change, so it is read once.
//!
//! | the payment marker shows | observed |
//! |-|-|
//! | this payment, and its block | CONFIRMED |
//! | another payment for the same thing, and its block | REVERTED, without a hash |
//! | nothing, and the account has an `ExecutionFailure` with our hash | REVERTED |
//! | nothing, and it has an `ExecutionSuccess` with the hash of the cancellation | CANCELLED |
//! | nothing, and [`taken`] verifies that an unexpected transaction took the nonce | NONCE_TAKEN |
//!
//! On Arbitrum the marker holds a block number of Ethereum. There the block is that of the
//! event which used the reservation's nonce.

mod failure;
mod taken;

use std::collections::HashMap;
use std::ops::RangeInclusive;
use std::sync::Arc;
use std::time::{Duration, Instant};

use parking_lot::Mutex;
use quorate_chain::history::Kept;
use quorate_engine::{Conclusion, LookHint, Sighting};
use quorate_ethereum_rules::contracts::COURIER;
use quorate_ethereum_rules::{Mark, Safe, Word};
use quorate_protocol::wire::{ChainOutcome, Reservation};
use quorate_tasks::{Handle, Task, spawn};
use serde_json::json;
use tokio::sync::{Semaphore, watch};

use self::failure::LastFailure;
use super::blocks::{self, Header, by_hash};
use super::encoding::quantity;
use super::events::{Event, Events, RANGES};
use super::follower::trail::{BlockBounds, Reading};
use super::markers::SharedReads;
use super::rpc::{Endpoints, RpcError};
use quorate_chain::Trouble;

/// An outcome that nobody has asked about for this long is forgotten. The engine asks every 15 s.
const KEPT: Duration = Duration::from_secs(600);

/// How many outcomes and headers there are before any is forgotten.
const MANY: usize = 1024;

/// How many headers and single markers are read at once. More would keep the follower and the
/// deliverer waiting behind a rate limit.
const AT_ONCE: usize = 4;

/// How often events that were not found are searched for again, each time at a new final block.
const AGAIN: u8 = 3;

/// How far a block's timestamp may be behind the time of the replicated log, in seconds.
const SKEW: u64 = 300;

/// The timestamps of a Layer 2 network can be hours behind, so only a block that is so many seconds
/// older than a ballot is surely from before it.
const SURELY_OLDER: u64 = 2 * 86_400;

/// How far back events are searched when nobody knows when the ballot began, in seconds.
const SEARCHED: u64 = 2 * 86_400;

/// The pause after the first failure to read an outcome. It doubles with each further failure.
const FIRST_PAUSE: Duration = Duration::from_millis(100);

/// Once the pause has grown to this, even an endpoint that is only unavailable is reported.
const REPORTED_PAUSE: Duration = Duration::from_secs(3);

/// The longest pause for an open ballot.
const LONGEST_OPEN_PAUSE: Duration = Duration::from_secs(30);

/// The longest pause for a ballot that has ended, whose outcome is only checked again.
const LONGEST_ENDED_PAUSE: Duration = Duration::from_secs(600);

/// It names no transaction, because nodes need not know which one has taken the nonce.
const NONCE_TAKEN: Sighting = Sighting::Final {
    outcome: ChainOutcome::NonceTaken,
    tx_hash: Vec::new(),
    block_number: 0,
    block_hash: Vec::new(),
};

/// A reservation, and what is known about where its nonce was used.
pub(super) struct Question {
    pub(super) reservation: Reservation,
    /// The Safe's hash of the payment.
    pub(super) hash: Word,
    pub(super) hint: LookHint,
    pub(super) last: Reading,
    pub(super) is_arbitrum: bool,
    /// The blocks in which it was used, according to readings of final blocks.
    pub(super) certain: BlockBounds,
    /// The same according to readings of latest blocks.
    pub(super) likely: BlockBounds,
}

impl Question {
    /// No block with an earlier timestamp can have a transaction of this ballot.
    fn opened_seconds(&self) -> Option<u64> {
        Some((self.hint.opened_ms? / 1_000).saturating_sub(SKEW))
    }

    /// Whether the ballot opened after the block with this timestamp.
    fn is_younger_than(&self, timestamp: u64) -> bool {
        self.opened_seconds()
            .is_some_and(|opened| timestamp < opened)
    }
}

type Answer = Option<Result<Sighting, RpcError>>;

/// The outcomes that are known or being read. Each is read by a task of its own, because a
/// search can take longer than the engine waits for one answer.
pub(super) struct Outcomes {
    reader: Arc<Reader>,
    known: Mutex<HashMap<Word, KnownOutcome>>,
    tasks: Mutex<Vec<Handle>>,
}

struct KnownOutcome {
    answer: watch::Receiver<Answer>,
    /// The final block at which it was read.
    at: u64,
    /// It was read for a ballot that had ended, for which a taken nonce is not verified.
    had_ended: bool,
    asked: Instant,
    /// How often it was read again because an event was missing.
    again: u8,
    began: Instant,
    /// If this reading fails, the next begins no sooner than this long after `began`.
    pause: Duration,
}

/// A payment marker, as the courier stores it.
#[derive(Clone, Copy)]
struct StoredMarker {
    block: u64,
    /// This payment left the marker, and not another payment for the same thing.
    is_ours: bool,
}

/// The event of the transaction that has used a reservation's nonce.
struct NonceUse {
    /// The Safe's hash of the payment or of its cancellation.
    used_by: Word,
    event: Event,
}

/// What earlier readings of the same outcome mean for this one.
#[derive(Clone, Copy)]
struct Retry {
    /// Blocks that were searched before are searched again.
    forgets: bool,
    /// Even an endpoint that is only unavailable is reported.
    has_failed_often: bool,
}

struct Reader {
    endpoints: Arc<Endpoints>,
    safe: Safe,
    events: Events,
    markers: SharedReads,
    turns: Semaphore,
    headers: Mutex<HashMap<u64, Header>>,
    failure: LastFailure,
}

impl Outcomes {
    pub(super) fn new(endpoints: Arc<Endpoints>, safe: Safe) -> Self {
        let reader = Reader {
            events: Events::new(endpoints.clone(), safe.account),
            endpoints,
            safe,
            markers: SharedReads::default(),
            turns: Semaphore::new(AT_ONCE),
            headers: Mutex::default(),
            failure: LastFailure::default(),
        };
        Self {
            reader: Arc::new(reader),
            known: Mutex::default(),
            tasks: Mutex::default(),
        }
    }

    pub(super) fn events(&self) -> &Events {
        &self.reader.events
    }

    /// Why outcomes cannot be read, if that is so.
    pub(super) fn trouble(&self) -> Option<Trouble> {
        self.reader.failure.trouble()
    }

    pub(super) async fn of(&self, question: Question) -> Result<Sighting, RpcError> {
        let mut answer = self.begin(question);
        let answer = answer.wait_for(Option::is_some).await;
        let answer = answer.ok().and_then(|answer| answer.clone());
        answer.unwrap_or_else(|| Err(RpcError::Unavailable("the node is stopping".into())))
    }

    /// Returns where the answer is or will be, and starts to read it if that is necessary.
    fn begin(&self, question: Question) -> watch::Receiver<Answer> {
        let hash = question.hash;
        let now = Instant::now();
        let at = question.last.number;
        let mut all = self.known.lock();
        let mut again = 0;
        let mut pause = FIRST_PAUSE;
        let has_ended = question.hint.concluded.is_some();
        if let Some(known) = all.get_mut(&hash)
            && (has_ended || !known.had_ended)
        {
            known.asked = now;
            // The task drops its sender when it has also searched for the transaction's hash.
            let is_done = known.answer.has_changed().is_err();
            let answer = known.answer.borrow();
            // A task that is done without an answer has panicked.
            let has_failed = answer.as_ref().map_or(is_done, Result::is_err);
            again = match &*answer {
                _ if has_failed && now >= known.began + known.pause => {
                    let longest = if has_ended {
                        LONGEST_ENDED_PAUSE
                    } else {
                        LONGEST_OPEN_PAUSE
                    };
                    pause = (2 * known.pause).min(longest);
                    known.again
                }
                // An endpoint's index of logs can lag, so a missing event may still appear.
                Some(Ok(seen))
                    if is_done
                        && known.at != at
                        && known.again < AGAIN
                        && self.lacks_event(seen) =>
                {
                    known.again + 1
                }
                _ => return known.answer.clone(),
            };
        }
        if all.len() >= MANY && all.len() == all.capacity() {
            all.retain(|_, known| now.duration_since(known.asked) < KEPT);
        }
        let (says, answer) = watch::channel(None);
        let forgets = all.get(&hash).is_some_and(|known| known.again != again);
        let known = KnownOutcome {
            answer: answer.clone(),
            at,
            had_ended: has_ended,
            asked: now,
            again,
            began: now,
            pause,
        };
        all.insert(hash, known);
        let mut tasks = self.tasks.lock();
        tasks.retain(|task| !task.is_finished());
        let reader = self.reader.clone();
        let retry = Retry {
            forgets,
            has_failed_often: pause >= REPORTED_PAUSE,
        };
        let read = async move { reader.answer(&question, hash, retry, &says).await };
        tasks.push(spawn("reading of a result", Task::job(read)).owned());
        answer
    }

    /// Whether an endpoint may have left out the event that belongs to a sighting.
    fn lacks_event(&self, seen: &Sighting) -> bool {
        let Sighting::Final {
            outcome, tx_hash, ..
        } = seen
        else {
            return false;
        };
        match Word::try_from(&**tx_hash) {
            Ok(hash) => self.events().known(&hash).is_none(),
            Err(_) => *outcome == ChainOutcome::NonceTaken,
        }
    }
}

impl Reader {
    /// Reads the outcome, and then the hash of the Ethereum transaction.
    async fn answer(
        &self,
        question: &Question,
        hash: Word,
        retry: Retry,
        says: &watch::Sender<Answer>,
    ) {
        let forgets = retry.forgets;
        let read = self.read(question, hash, forgets).await;
        let nonce = question.reservation.nonce;
        if let Err(error) = &read
            && (retry.has_failed_often || matches!(error, RpcError::Refused { .. }))
        {
            let why = format!(
                "this node cannot find out what became of the payment with nonce {nonce}: {error}. \
                 Do not pay it again. The node keeps asking. If this lasts, add or switch to an \
                 endpoint with the full history for eth_getLogs and eth_getStorageAt"
            );
            let is_open = question.hint.concluded.is_none();
            self.failure.note(is_open.then_some(nonce), why);
        }
        says.send_replace(Some(read.clone()));
        let Ok(Sighting::Final {
            outcome,
            block_number,
            ..
        }) = read
        else {
            return;
        };
        if outcome == ChainOutcome::Confirmed {
            let found = || self.events.known(&hash);
            let searched = self.search(block_number..=block_number, forgets, found);
            // Endpoints prune the logs of old payments, which says nothing about new ones. A statement
            // names the hashes that it lacks.
            if let Err(error @ RpcError::Refused { .. }) = searched.await
                && question.hint.concluded.is_none()
            {
                self.failure.note(
                    None,
                    format!(
                        "the payment with nonce {nonce} was made, but its transaction hash is not \
                     known, because {error}. Add or switch to an endpoint that \
                     serves it"
                    ),
                );
                return;
            }
        }
        self.failure.succeeded(nonce);
    }

    async fn read(
        &self,
        question: &Question,
        hash: Word,
        forgets: bool,
    ) -> Result<Sighting, RpcError> {
        let marker = self.marker(question).await?;
        // A marker that was read at the latest block may not be final.
        if let Some(marker) = marker
            && !question.is_arbitrum
            && marker.block <= question.last.number
        {
            return self.marked(marker, hash, marker.block).await;
        }
        // On Arbitrum only the event shows the block. Elsewhere, a marker that is not final was left
        // after this nonce was used, so it says nothing about this reservation.
        let marker = if question.is_arbitrum { marker } else { None };
        let is_paid = marker.is_some_and(|marker| marker.is_ours);
        let Some(NonceUse { used_by, event }) =
            self.event(question, hash, is_paid, forgets).await?
        else {
            return self.without_event(question, is_paid).await;
        };
        let header = self.required_header(event.block).await?;
        // A marker from after the event cannot have decided the outcome.
        if let Some(marker) = marker
            && header
                .l1_block_number
                .is_none_or(|l1_block| marker.block <= l1_block.0)
        {
            return self.marked(marker, hash, event.block).await;
        }
        // Not every node searches back so far, and all must report the same.
        if used_by != hash
            && question.hint.concluded.is_none()
            && question.is_younger_than(header.timestamp.0.saturating_add(SURELY_OLDER))
        {
            return Ok(NONCE_TAKEN);
        }
        let outcome = if used_by != hash {
            ChainOutcome::Cancelled
        } else if event.succeeded {
            ChainOutcome::Confirmed
        } else {
            ChainOutcome::Reverted
        };
        self.sighting(outcome, used_by.to_vec(), event.block).await
    }

    /// The outcome that a final marker proves. The courier accepts each marker once, so another
    /// payment's marker means that this payment was not made.
    async fn marked(
        &self,
        marker: StoredMarker,
        hash: Word,
        block: u64,
    ) -> Result<Sighting, RpcError> {
        if marker.is_ours {
            self.sighting(ChainOutcome::Confirmed, hash.to_vec(), block)
                .await
        } else {
            self.sighting(ChainOutcome::Reverted, Vec::new(), block)
                .await
        }
    }

    async fn sighting(
        &self,
        outcome: ChainOutcome,
        tx_hash: Vec<u8>,
        block_number: u64,
    ) -> Result<Sighting, RpcError> {
        let header = self.required_header(block_number).await?;
        Ok(Sighting::Final {
            outcome,
            tx_hash,
            block_number,
            block_hash: header.hash.0.to_vec(),
        })
    }

    /// The header of a final block, without which no outcome can be given.
    async fn required_header(&self, number: u64) -> Result<Header, RpcError> {
        self.header(number).await?.map_err(RpcError::Unavailable)
    }

    /// The outcome of a nonce for which neither the payment nor its cancellation has an event. A
    /// payment whose marker exists must never be reported as failed, or it might be paid again.
    async fn without_event(
        &self,
        question: &Question,
        is_paid: bool,
    ) -> Result<Sighting, RpcError> {
        if is_paid {
            let why = "its marker shows that it was made, but no endpoint shows its event".into();
            // The endpoint may only be late with its index.
            self.events.forget(0..=question.last.number).await;
            return Err(RpcError::Unavailable(why));
        }
        // For a ballot that has ended, it only matters that the state has no marker.
        if question.hint.concluded.is_none() {
            self.verify_taken(question).await?;
        }
        Ok(NONCE_TAKEN)
    }

    /// What the courier has stored under the reservation's payment marker.
    async fn marker(&self, question: &Question) -> Result<Option<StoredMarker>, RpcError> {
        let Some(mark) = Mark::of(&question.reservation.payload) else {
            return Ok(None);
        };
        let decode = |word: &Word| {
            let (block, is_ours) = mark.read(word)?;
            Some(StoredMarker { block, is_ours })
        };
        let slot = mark.slot(&self.safe.account);
        let read = async |at| self.endpoints.storage(&COURIER.address, &slot, &at).await;
        // A marker is written once and names its block, so a later state shows as much as the
        // final one, which a pruned node does not have.
        let shared = self.markers.latest(&self.endpoints, slot).await;
        if let Some(found) = shared.as_ref().and_then(decode) {
            return Ok(Some(found));
        }
        let _turn = self.turns.acquire().await;
        if let Some(found) = decode(&read(json!("latest")).await?) {
            return Ok(Some(found));
        }
        // That there is none only counts at a block that is known not to be too old.
        if let Ok(word) = read(question.last.at()).await {
            return Ok(decode(&word));
        }
        let latest = blocks::tip(&self.endpoints).await?;
        if latest.number.0 < question.last.number {
            return Err(RpcError::Unavailable(
                "the endpoint is behind the final block".into(),
            ));
        }
        Ok(decode(&read(by_hash(&latest.hash.0)).await?))
    }

    /// The final event of the payment or of its cancellation, and which hash it names. The
    /// narrowest guesses are searched first.
    async fn event(
        &self,
        question: &Question,
        payment: Word,
        is_paid: bool,
        forgets: bool,
    ) -> Result<Option<NonceUse>, RpcError> {
        let Question { hint, last, .. } = question;
        let hashes = self.own_hashes(question);
        let found = || {
            let known = |used_by: Word| {
                let event = self.events.known(&used_by)?;
                Some(NonceUse { used_by, event })
            };
            // A payment that succeeded leaves a marker, so its event proves nothing without one.
            let counts = |NonceUse { used_by, event }: &NonceUse| {
                event.block <= last.number && (is_paid || *used_by != payment || !event.succeeded)
            };
            hashes.into_iter().filter_map(known).find(counts)
        };
        let observed = hint.concluded.and_then(Conclusion::block);
        let likely = question.likely.before.zip(question.likely.after);
        let likely = likely.map(|(before, after)| (before.number + 1, after.number));
        let likely = likely.filter(|(from, to)| to.saturating_sub(*from) < RANGES[0]);
        for (from, to) in observed
            .map(|block| (block, block))
            .into_iter()
            .chain(likely)
        {
            if let Some(found) = self
                .search(from..=to.min(last.number), forgets, found)
                .await?
            {
                return Ok(Some(found));
            }
        }
        // Only a marker can change the end of a ballot that failed, so a long search is useless.
        if hint.concluded.is_some() && !is_paid {
            return Ok(None);
        }
        let blocks = self.possible_blocks(question).await?;
        let first = *blocks.start();
        if let Some(found) = self.search(blocks, forgets, found).await? {
            return Ok(Some(found));
        }
        // The owners' rejection can be in a block whose time is before the ballot's.
        let earliest = question
            .certain
            .before
            .map_or(0, |before| before.number + 1);
        let Some(opened) = question.opened_seconds() else {
            return Ok(None);
        };
        let since = opened.saturating_sub(SURELY_OLDER);
        let from = self.first_since(since, earliest..=first).await?;
        if from == first {
            return Ok(None);
        }
        self.search(from..=first - 1, forgets, found).await
    }

    /// The Safe's hashes of the payment and of its cancellation.
    fn own_hashes(&self, question: &Question) -> [Word; 2] {
        let cancellation = self.safe.cancellation(question.reservation.nonce);
        [question.hash, self.safe.hash(&cancellation)]
    }

    /// The final blocks that can have the payment or its cancellation.
    async fn possible_blocks(&self, question: &Question) -> Result<RangeInclusive<u64>, RpcError> {
        let Question { certain, last, .. } = question;
        let mut from = certain.before.map_or(0, |before| before.number + 1);
        let to = certain.after.unwrap_or(*last).number;
        if to.saturating_sub(from) >= RANGES[2] {
            let since = question.opened_seconds();
            let since = since.unwrap_or(last.timestamp.saturating_sub(SEARCHED));
            from = self.first_since(since, from..=to).await?;
        }
        Ok(from..=to)
    }

    async fn search<T>(
        &self,
        blocks: RangeInclusive<u64>,
        forgets: bool,
        found: impl Fn() -> Option<T>,
    ) -> Result<Option<T>, RpcError> {
        if forgets {
            self.events.forget(blocks.clone()).await;
        }
        self.events.search(blocks, found).await
    }

    /// The first of these final blocks that is not older than a time, found by bisection.
    async fn first_since(
        &self,
        seconds: u64,
        blocks: RangeInclusive<u64>,
    ) -> Result<u64, RpcError> {
        let (mut low, mut high) = blocks.into_inner();
        while low < high {
            let middle = low.midpoint(high);
            match self.header(middle).await? {
                Ok(header) if header.timestamp.0 >= seconds => high = middle,
                // A block that every endpoint has pruned is older than any open ballot.
                _ => low = middle + 1,
            }
        }
        Ok(low)
    }

    /// The header of a final block. Many payments share one.
    async fn header(&self, number: u64) -> Result<Kept<Header>, RpcError> {
        let known = || self.headers.lock().get(&number).copied();
        let _turn = self.turns.acquire().await;
        if let Some(header) = known() {
            return Ok(Ok(header));
        }
        let params = json!([quantity(number), false]);
        let header = match self
            .endpoints
            .shown(|server| server.ask("eth_getBlockByNumber", &params))
            .await?
        {
            Ok(header) => header,
            missing => return Ok(missing),
        };
        let mut headers = self.headers.lock();
        if headers.len() >= MANY {
            headers.clear();
        }
        headers.insert(number, header);
        Ok(Ok(header))
    }
}

//! Finds the events that the account emits for each of its transactions.
//!
//! An event gives what a payment marker cannot: why a payment failed, the hash of the Ethereum
//! transaction that carried it, and on Arbitrum its block. Providers limit the range of a log
//! query, some to five blocks. So the range that they accept is learned, every block is read
//! once for all payments, and a search that is interrupted continues where it stopped.

use std::collections::{BTreeMap, HashMap};
use std::ops::RangeInclusive;
use std::sync::Arc;
use std::time::{Duration, Instant};

use parking_lot::Mutex;
use quorate_chain::history::Kept;
use quorate_ethereum_rules::{ChainAddress, Word, keccak};
use serde::Deserialize;
use serde_json::json;

use super::encoding::{Bytes, Data, Quantity, data, quantity};
use super::rpc::{Endpoints, RpcError};
use quorate_chain::ChainTransaction;

/// The ranges of a log query that are tried, in blocks. They are the limits that providers have.
pub(super) const RANGES: [u64; 6] = [2_000, 500, 100, 10, 5, 1];

/// After this time a wider range is tried again, because the plan or the endpoint may be new.
const RELEARN: Duration = Duration::from_secs(3_600);

/// After a query has failed, others fail without being sent for this long.
const PAUSE: Duration = Duration::from_secs(2);

/// How many events are remembered.
const KEPT: usize = 65_536;

/// What the account said about one of its transactions.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Event {
    pub(super) succeeded: bool,
    pub(super) block: u64,
    /// The hash of the Ethereum transaction.
    pub(super) transaction: Option<Word>,
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
pub(super) struct Log {
    topics: Vec<Bytes<32>>,
    data: Option<Data>,
    block_number: Quantity,
    transaction_hash: Option<Bytes<32>>,
}

/// The account's events that were read so far.
pub(super) struct Events {
    endpoints: Arc<Endpoints>,
    account: ChainAddress,
    /// Held during each query, so that payments which need the same blocks share one.
    scan: tokio::sync::Mutex<Scan>,
    found: Mutex<FoundEvents>,
}

#[derive(Default)]
struct Scan {
    /// The last block of each range that was read, by its first block. No two overlap.
    done: BTreeMap<u64, u64>,
    /// The widest range to ask for, and when a wider one was refused.
    limit: Option<(u64, Instant)>,
    /// The width of a query that one endpoint has refused and another has answered.
    partly_refused: Option<u64>,
    failed: Option<(Instant, RpcError)>,
    /// The blocks in which [`Events::peek`] has just found nothing, with the time and the query's end.
    missed: BTreeMap<u64, (Instant, Result<Kept<()>, RpcError>)>,
}

#[derive(Default)]
struct FoundEvents {
    /// By the Safe's own hash of the transaction.
    events: HashMap<Word, Event>,
    /// What the audit record has not been given yet.
    unrecorded: Vec<ChainTransaction>,
}

/// The hashes that name the two events: success, then failure.
fn topics() -> [Word; 2] {
    ["Success", "Failure"]
        .map(|result| keccak(&[format!("Execution{result}(bytes32,uint256)").as_bytes()]))
}

/// Asks every endpoint for the account's events in these blocks.
pub(super) async fn query(
    endpoints: &Endpoints,
    account: &ChainAddress,
    blocks: &RangeInclusive<u64>,
) -> Vec<(String, Result<Vec<Log>, RpcError>)> {
    let filter = json!([{
        "address": account.to_lower(),
        "fromBlock": quantity(*blocks.start()),
        "toBlock": quantity(*blocks.end()),
        "topics": [topics().map(|topic| data(&topic))],
    }]);
    endpoints.ask_each("eth_getLogs", filter).await
}

/// As in `Pool::shown`, events are missing only if no endpoint of this network says "not now".
fn missing(all: Vec<RpcError>) -> Result<Kept<()>, RpcError> {
    let said = Vec::from_iter(all.iter().map(RpcError::to_string)).join("; ");
    let may_come = all
        .iter()
        .any(|error| matches!(error, RpcError::Unavailable(_)));
    match RpcError::combined(all) {
        _ if may_come => Err(RpcError::Unavailable(said)),
        RpcError::Refused { .. } => Ok(Err(said)),
        other => Err(other),
    }
}

impl Events {
    pub(super) fn new(endpoints: Arc<Endpoints>, account: ChainAddress) -> Self {
        Self {
            endpoints,
            account,
            scan: tokio::sync::Mutex::default(),
            found: Mutex::default(),
        }
    }

    /// The event of a transaction, if it was read already.
    pub(super) fn known(&self, hash: &Word) -> Option<Event> {
        self.found.lock().events.get(hash).copied()
    }

    /// The Safe's hashes of the transactions whose events were found in these blocks.
    pub(super) fn hashes_in(&self, blocks: &RangeInclusive<u64>) -> Vec<Word> {
        let found = self.found.lock();
        let inside = found
            .events
            .iter()
            .filter(|(_, event)| blocks.contains(&event.block));
        inside.map(|(hash, _)| *hash).collect()
    }

    /// Reads these final blocks, oldest first, until `wanted` returns something.
    pub(super) async fn search<T>(
        &self,
        blocks: RangeInclusive<u64>,
        wanted: impl Fn() -> Option<T>,
    ) -> Result<Option<T>, RpcError> {
        let (mut from, to) = blocks.into_inner();
        loop {
            let mut scan = self.scan.lock().await;
            if let Some(found) = wanted() {
                return Ok(Some(found));
            }
            let Some(blocks) = scan.next(from..=to) else {
                return Ok(None);
            };
            if let Some((_, error)) = scan.failed.as_ref().filter(|(at, _)| at.elapsed() < PAUSE) {
                return Err(error.clone());
            }
            let width = blocks.end() - blocks.start() + 1;
            let narrower = RANGES.into_iter().find(|range| *range < width);
            match (
                self.read(&mut scan, &blocks)
                    .await
                    .map_err(RpcError::combined),
                narrower,
            ) {
                (Ok(()), _) => {
                    from = blocks.end() + 1;
                    scan.mark(blocks);
                }
                (Err(RpcError::Refused { .. }), Some(narrower)) => {
                    scan.limit = Some((narrower, Instant::now()));
                }
                (Err(error), _) => {
                    scan.limit = match error {
                        // Even one block is refused, so the range was not the cause.
                        RpcError::Refused { .. } => None,
                        // A wide query may have timed out, or been stopped by a proxy.
                        _ => {
                            let narrower = narrower.filter(|range| *range > 1);
                            narrower.map(|range| (range, Instant::now())).or(scan.limit)
                        }
                    };
                    scan.failed = Some((Instant::now(), error.clone()));
                    return Err(error);
                }
            }
        }
    }

    /// Looks for one event in a block that other trustees saw as final. This node's endpoints
    /// may not have the block yet, so it does not count as read.
    pub(super) async fn peek(
        &self,
        hash: &Word,
        block: u64,
    ) -> Result<Kept<Option<Event>>, RpcError> {
        let known = || self.known(hash).filter(|event| event.block == block);
        if let Some(event) = known() {
            return Ok(Ok(Some(event)));
        }
        let mut scan = self.scan.lock().await;
        if known().is_some() {
            return Ok(Ok(known()));
        }
        // An earlier search may have met an index that lagged, so a block is read again.
        scan.missed.retain(|_, (at, _)| at.elapsed() < PAUSE);
        // A failure concerns every block, but one pruned block says nothing about another.
        let mut missed = scan.missed.iter();
        if let Some((_, (_, read))) = missed.find(|(at, (_, read))| **at == block || read.is_err())
        {
            return Ok(read.clone()?.map(|()| None));
        }
        let read = self.read(&mut scan, &(block..=block)).await;
        let read = read.map(Ok).or_else(missing);
        if known().is_none() {
            scan.missed.insert(block, (Instant::now(), read.clone()));
        }
        Ok(read?.map(|()| known()))
    }

    /// Reads these blocks again in the next search, because some endpoints leave events out.
    pub(super) async fn forget(&self, blocks: RangeInclusive<u64>) {
        let is_apart =
            |first: &u64, last: &mut u64| first > blocks.end() || &*last < blocks.start();
        let mut scan = self.scan.lock().await;
        scan.done.retain(is_apart);
        // The endpoints that have the events may be those with a limit on the range.
        if let Some(width) = scan.partly_refused.take()
            && let Some(narrower) = RANGES.into_iter().find(|range| (2..width).contains(range))
        {
            scan.limit = Some((narrower, Instant::now()));
        }
    }

    /// The transactions that were found since the last call.
    pub(super) fn take_unrecorded(&self) -> Vec<ChainTransaction> {
        std::mem::take(&mut self.found.lock().unrecorded)
    }

    /// Reads the events of these blocks from all endpoints. One answer is enough.
    async fn read(
        &self,
        scan: &mut Scan,
        blocks: &RangeInclusive<u64>,
    ) -> Result<(), Vec<RpcError>> {
        let mut logs: Option<Vec<Log>> = None;
        let mut errors = Vec::new();
        for (_, answer) in query(&self.endpoints, &self.account, blocks).await {
            match answer {
                Ok(answer) => logs.get_or_insert_default().extend(answer),
                Err(error) => errors.push(error),
            }
        }
        let Some(logs) = logs else {
            return Err(errors);
        };
        if errors
            .iter()
            .any(|error| error.meaning().is_some() && !error.is_gone())
        {
            scan.partly_refused = scan
                .partly_refused
                .max(Some(blocks.end() - blocks.start() + 1));
        }
        let mut found = self.found.lock();
        if found.events.len() >= KEPT {
            *found = FoundEvents::default();
            scan.done.clear();
        }
        let [success, failure] = topics();
        for log in logs {
            let in_data = log.data.as_ref().and_then(|data| data.0.first_chunk());
            // Safe 1.3.0 does not index the hash.
            let (([Bytes(what), Bytes(hash)], _) | ([Bytes(what)], Some(hash))) =
                (&log.topics[..], in_data)
            else {
                continue;
            };
            let what = *what;
            let hash = *hash;
            if ![success, failure].contains(&what) || !blocks.contains(&log.block_number.0) {
                continue;
            }
            let event = Event {
                succeeded: what == success,
                block: log.block_number.0,
                transaction: log.transaction_hash.map(|hash| hash.0),
            };
            let is_new = found.events.insert(hash, event) != Some(event);
            if is_new && let Some(chain_tx_hash) = event.transaction {
                found.unrecorded.push(ChainTransaction {
                    tx_hash: hash,
                    chain_tx_hash: chain_tx_hash.into(),
                    block_number: event.block,
                });
            }
        }
        Ok(())
    }
}

impl Scan {
    /// The first of these blocks that were not read yet, as many as one query may ask for.
    fn next(&self, blocks: RangeInclusive<u64>) -> Option<RangeInclusive<u64>> {
        let (mut from, to) = blocks.into_inner();
        while let Some((_, last)) = self
            .done
            .range(..=from)
            .next_back()
            .filter(|(_, last)| **last >= from)
        {
            from = last + 1;
        }
        let limit = self.limit.filter(|(_, at)| at.elapsed() < RELEARN);
        let width = limit.map_or(RANGES[0], |(width, _)| width);
        let read = self.done.range(from..).next().map(|(first, _)| first - 1);
        let to = to.min(from + width - 1).min(read.unwrap_or(u64::MAX));
        (from <= to).then_some(from..=to)
    }

    fn mark(&mut self, blocks: RangeInclusive<u64>) {
        let (from, to) = blocks.into_inner();
        match self.done.range_mut(..from).next_back() {
            Some((_, last)) if *last + 1 == from => *last = to,
            _ => drop(self.done.insert(from, to)),
        }
        if self.done.len() > KEPT {
            self.done.pop_first();
        }
    }
}

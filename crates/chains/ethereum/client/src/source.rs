//! Reads one kind of event from the final blocks of a source chain, for a watcher.
//!
//! An event here causes a payment, so no single endpoint is trusted. Every question goes to all
//! endpoints. An answer counts only if enough of them give it and none gives another. A log query
//! only says where to look, and each event is taken from its transaction's receipt.

mod deposits;
mod mapping;
mod receipts;

use std::collections::{BTreeMap, BTreeSet};
use std::ops::RangeInclusive;
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::join_all;
use quorate_chain::contracts::Watch;
use quorate_chain::rpc::{Dialect, Pool};
use quorate_chain::source::{SourceError, SourcePlace};
use quorate_ethereum_rules::{ChainAddress, Word};
use serde::Deserialize;
use serde::de::DeserializeOwned;
use serde_json::{Value, json};

pub(crate) use self::deposits::Deposits;
use super::encoding::{Bytes, Data, Logs, Quantity, data, quantity};
use super::events::RANGES;
use super::rpc::{DIALECT, Endpoints};
use quorate_chain::ChainError;

/// One step makes at most so many log queries. The next step then tries a wider range.
const QUERIES: usize = 50;

/// One step ends with the block in which it has found so many transactions.
const TRANSACTIONS: usize = 1_000;

/// The limits for an answer whose size a depositor chooses. An empty event costs at least 375 gas
/// and takes about 360 bytes of JSON, so this is enough for more than 250 million gas.
const LARGE: Dialect = Dialect {
    bytes: 256 << 20,
    time: |_| Duration::from_secs(120),
    ..DIALECT
};

/// A final block.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Deserialize)]
struct RawBlock {
    /// Its height.
    number: Quantity,
    /// Its hash.
    hash: Bytes<32>,
}

/// An event of a successful transaction in a final block.
#[derive(Clone, Debug, PartialEq, Eq)]
struct RawEvent {
    /// The hash of the transaction.
    transaction: Word,
    /// Its position among all events in the receipt, from 0.
    position: usize,
    /// The height of the block.
    block: u64,
    /// Its topics.
    topics: Vec<Word>,
    /// Its data.
    data: Vec<u8>,
}

/// What log queries show. These events must never cause a payment, because their positions count
/// from the start of the block and not of the receipt.
type RawLogs = BTreeMap<SourcePlace, Vec<RawEvent>>;

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct Found {
    block_number: Quantity,
    transaction_hash: Bytes<32>,
    log_index: Quantity<usize>,
    topics: Vec<Bytes<32>>,
    data: Data,
}

/// The logs of some blocks, as far as the endpoints agree on them.
struct Listing {
    logs: RawLogs,
    dispute: Option<Dispute>,
}

/// The first block for which endpoints list different logs.
struct Dispute {
    block: u64,
    error: SourceError,
}

/// A contract on a source chain, as one trustee's endpoints show it.
#[derive(Clone)]
struct Source {
    endpoints: Arc<Endpoints>,
    /// The same endpoints with the limits of [`LARGE`].
    patient: Arc<Endpoints>,
    agree: usize,
    contract: ChainAddress,
    /// The topics that an event must have. `None` accepts any.
    topics: Vec<Option<Word>>,
    /// The highest block that enough endpoints call final, and those endpoints.
    last: u64,
    witnesses: Vec<usize>,
    /// The index in [`RANGES`] of the widest log query that is tried.
    range: usize,
    /// Why each endpoint that did not name a final block has failed.
    absent: Vec<String>,
}

impl Source {
    /// Prepares to read the watched contract's events that have these topics. Nothing is sent yet.
    fn new(watch: &Watch, topics: Vec<Option<Word>>) -> Result<Self, ChainError> {
        let contract = watch.contract.as_str().parse().map_err(crate::invalid)?;
        let open = |dialect| Pool::new(dialect, &watch.endpoints, watch.ca_path.as_deref());
        Ok(Self {
            endpoints: Arc::new(Endpoints::of_pool(open(DIALECT)?).of_chain(watch.chain_id)),
            patient: Arc::new(
                Endpoints::of_pool(open(LARGE)?.one_at_a_time()).of_chain(watch.chain_id),
            ),
            agree: watch.agree.max(1),
            contract,
            topics,
            last: 0,
            witnesses: Vec::new(),
            range: 0,
            absent: Vec::new(),
        })
    }

    /// Finds the last final block, and checks that the block which was read last is still there.
    /// Call this before the other methods.
    async fn refresh(&mut self, read: Option<RawBlock>) -> Result<u64, SourceError> {
        self.witnesses = (0..self.endpoints.servers().len()).collect();
        let params = json!(["finalized", false]);
        let method = "eth_getBlockByNumber";
        let (finals, absent) = self.ask_each(method, params).await;
        let mut finals: Vec<(usize, RawBlock)> = self.enough(method, finals, &absent)?;
        self.absent = absent;
        finals.sort_by_key(|(_, block)| std::cmp::Reverse(block.number.0));
        self.last = finals[self.agree - 1].1.number.0;
        // An endpoint that lags would answer with empty lists, and seem to disagree.
        finals.retain(|(_, block)| block.number.0 >= self.last);
        self.witnesses = finals.iter().map(|(of, _)| *of).collect();
        match read {
            Some(read)
                if finals.iter().any(|(_, it)| *it != read)
                    && self.block(read.number.0).await? != read =>
            {
                Err(SourceError::Replaced(read.number.0))
            }
            _ => Ok(self.last),
        }
    }

    /// Lists the logs of the first of these final blocks, and returns the last block that it listed.
    async fn step(
        &mut self,
        blocks: RangeInclusive<u64>,
    ) -> Result<(RawLogs, RawBlock), SourceError> {
        let (from, last) = (*blocks.start(), self.last.min(*blocks.end()));
        let (mut found, mut next) = (RawLogs::new(), from);
        self.range = self.range.saturating_sub(1);
        for _ in 0..QUERIES {
            if next > last || found.values().map(Vec::len).sum::<usize>() >= TRANSACTIONS {
                break;
            }
            let to = last.min(next.saturating_add(RANGES[self.range] - 1));
            let narrower = RANGES.iter().position(|range| *range <= to - next);
            match (self.list(next..=to, &self.topics).await, narrower) {
                (Ok(Listing { logs, dispute }), _) => {
                    found.extend(logs);
                    match dispute {
                        None => next = to + 1,
                        Some(dispute) if dispute.block == from => return Err(dispute.error),
                        // An endpoint whose logs lag always disputes the newest deposit, but not the older ones.
                        Some(dispute) => {
                            next = dispute.block;
                            break;
                        }
                    }
                }
                // Providers limit the blocks and the results of a query, each in its own words.
                (Err(SourceError::TooFew(_)), Some(narrower)) => self.range = narrower,
                // If a query that matches nothing works, the logs of this one block are at fault.
                (Err(SourceError::TooFew(_)), None)
                    if self.logs(to..=to, &[Some([0xff; 32])]).await.is_ok() =>
                {
                    found.insert(
                        SourcePlace {
                            block: to,
                            transaction: None,
                        },
                        Vec::new(),
                    );
                    next = to + 1;
                }
                (Err(error), _) if next == from => return Err(error),
                (Err(_), _) => break,
            }
        }
        let to = found
            .keys()
            .nth(TRANSACTIONS)
            .map_or(next.saturating_sub(1), |it| it.block);
        found.retain(|it, _| it.block <= to);
        Ok((found, self.block(to).await?))
    }

    /// What a log query shows of one transaction. See [`RawLogs`].
    async fn logs_at(&self, place: SourcePlace) -> Result<Vec<RawEvent>, SourceError> {
        let mut logs = self.logs(place.block..=place.block, &self.topics).await?;
        Ok(logs.remove(&place).unwrap_or_default())
    }

    /// The contract's logs with the event's signature, whatever their arguments are, in as many of
    /// the last final blocks as one query can cover.
    async fn sample(&self) -> Result<RawLogs, SourceError> {
        let signature = self.topics.get(..1).unwrap_or_default();
        let mut logs = Ok(RawLogs::new());
        for range in RANGES {
            logs = self
                .logs(self.last.saturating_sub(range - 1)..=self.last, signature)
                .await;
            if !matches!(logs, Err(SourceError::TooFew(_))) {
                break;
            }
        }
        logs
    }

    /// The contract's present code.
    async fn code(&self) -> Result<Vec<u8>, SourceError> {
        let answers = self
            .ask("eth_getCode", json!([self.contract.to_lower(), "latest"]))
            .await?;
        self.agreed("the contract's code", answers, |Data(code)| code)
    }

    async fn logs(
        &self,
        blocks: RangeInclusive<u64>,
        topics: &[Option<Word>],
    ) -> Result<RawLogs, SourceError> {
        let Listing { logs, dispute } = self.list(blocks, topics).await?;
        dispute.map_or(Ok(logs), |dispute| Err(dispute.error))
    }

    async fn list(
        &self,
        blocks: RangeInclusive<u64>,
        topics: &[Option<Word>],
    ) -> Result<Listing, SourceError> {
        let (from, to) = (*blocks.start(), *blocks.end());
        let filter = json!([{
            "address": self.contract.to_lower(),
            "fromBlock": quantity(from),
            "toBlock": quantity(to),
            "topics": topics.iter().map(|it| it.map(|it| data(&it))).collect::<Vec<_>>(),
        }]);
        let (mut places, mut logs) = (Vec::new(), RawLogs::new());
        for (of, Logs(mut answer)) in self.ask::<Logs<Found>>("eth_getLogs", filter).await? {
            answer.retain(|it| blocks.contains(&it.block_number.0));
            answer.sort_by_key(|it| it.log_index.0);
            logs.clear();
            // Clients may number the logs of a block differently, so the numbers are not compared.
            let mut contents = BTreeMap::<_, Vec<_>>::new();
            for it in answer {
                let (block, transaction) = (it.block_number.0, it.transaction_hash.0);
                let place = SourcePlace {
                    block,
                    transaction: Some(transaction),
                };
                logs.entry(place).or_default().push(RawEvent {
                    transaction,
                    position: it.log_index.0,
                    block,
                    topics: it.topics.iter().map(|topic| topic.0).collect(),
                    data: it.data.0.clone(),
                });
                contents
                    .entry(place)
                    .or_default()
                    .push((it.topics, it.data));
            }
            places.push((of, contents));
        }
        let named = BTreeSet::from_iter(places.iter().flat_map(|(_, contents)| contents.keys()));
        let dispute = named.into_iter().find_map(|place| {
            let answers = places
                .iter()
                .map(|(of, contents)| (*of, contents.get(place)));
            let what = format!("the events in block {}", place.block);
            let error = self
                .agreed(&what, answers.collect(), |events| events)
                .err()?;
            Some(Dispute {
                block: place.block,
                error,
            })
        });
        if let Some(dispute) = &dispute {
            logs.retain(|place, _| place.block < dispute.block);
        }
        Ok(Listing { logs, dispute })
    }

    /// The final block at this height.
    async fn block(&self, number: u64) -> Result<RawBlock, SourceError> {
        let answers = self
            .ask("eth_getBlockByNumber", json!([quantity(number), false]))
            .await?;
        let hash = self.agreed(
            &format!("the final block {number}"),
            answers,
            |it: RawBlock| it.hash,
        )?;
        Ok(RawBlock {
            number: Quantity(number),
            hash,
        })
    }

    /// Asks all witnesses, and returns the answers if there are enough.
    async fn ask<T: DeserializeOwned>(
        &self,
        method: &str,
        params: Value,
    ) -> Result<Vec<(usize, T)>, SourceError> {
        let (answers, errors) = self.ask_each(method, params).await;
        self.enough(method, answers, &errors)
    }

    /// Asks all witnesses. Returns their answers, and why the others have failed.
    async fn ask_each<T: DeserializeOwned>(
        &self,
        method: &str,
        params: Value,
    ) -> (Vec<(usize, T)>, Vec<String>) {
        let asked: Vec<_> = self
            .witnesses
            .iter()
            .map(|of| self.endpoints.server(*of).ask(method, &params))
            .collect();
        let (mut answers, mut errors) = (Vec::new(), Vec::new());
        let all = join_all(asked).await;
        for (of, answer) in self.witnesses.iter().zip(all) {
            match answer {
                Ok(answer) => answers.push((*of, answer)),

                Err(why) => errors.push(why.to_string()),
            }
        }
        (answers, errors)
    }

    fn enough<T>(
        &self,
        method: &str,
        answers: Vec<T>,
        errors: &[String],
    ) -> Result<Vec<T>, SourceError> {
        match answers.len() >= self.agree {
            true => Ok(answers),
            false => Err(SourceError::TooFew(format!(
                "{} must agree, but {method} failed at {}",
                self.agree,
                errors.join("; ")
            ))),
        }
    }

    /// What all answers mean, if they all mean the same.
    fn agreed<T, M: PartialEq>(
        &self,
        what: &str,
        answers: Vec<(usize, T)>,
        meaning: impl Fn(T) -> M,
    ) -> Result<M, SourceError> {
        let mut groups: Vec<(M, Vec<String>)> = Vec::new();
        for (of, answer) in answers {
            let (meaning, name) = (meaning(answer), self.endpoints.server(of).to_string());
            match groups.iter_mut().find(|(known, _)| *known == meaning) {
                Some((_, names)) => names.push(name),
                None => groups.push((meaning, vec![name])),
            }
        }
        <[_; 1]>::try_from(groups)
            .map(|[(meaning, _)]| meaning)
            .map_err(|groups| {
                let sides: Vec<_> = groups
                    .iter()
                    .map(|(_, names)| names.join(" and "))
                    .collect();
                SourceError::Differ(format!("{what} ({})", sides.join(" against ")))
            })
    }
}

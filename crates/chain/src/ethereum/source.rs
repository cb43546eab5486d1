//! Reads one kind of event from the final blocks of a source chain, for a watcher.
//!
//! An event here causes a payment, so no single endpoint is trusted. Every question goes to all
//! endpoints. An answer counts only if enough of them give it and none gives another. A log query
//! only says where to look, and each event is taken from its transaction's receipt.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::RangeInclusive;
use std::path::Path;

use futures_util::future::join_all;
use futures_util::{StreamExt as _, stream};
use quorate_http::Endpoint;
use quorate_protocol::evm::{ChainAddress, Word};
use serde::Deserialize;
use serde::de::DeserializeOwned;
use serde_json::{Value, json};

use super::encoding::{Bytes, Data, Quantity, data, quantity};
use super::events::RANGES;
use super::rpc::{Endpoints, RpcError};
use crate::api::ChainError;

/// One step makes at most so many log queries. The next step then tries a wider range.
const QUERIES: usize = 50;

/// One step ends with the block in which it has found so many transactions.
const TRANSACTIONS: usize = 1_000;

/// How many receipts are asked for at once.
const AT_ONCE: usize = 4;

/// Why the source chain cannot be read now.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum SourceError {
    /// Fewer endpoints answer than must agree.
    #[error("too few endpoints answer: {0}")]
    TooFew(String),
    /// The endpoints contradict each other or themselves.
    #[error(
        "the endpoints disagree about {0}. Find out which endpoint is wrong, and replace it. Do \
         not lower `agree`, because one endpoint could then cause a payment"
    )]
    Differ(String),
    /// A block that was final has been replaced.
    #[error(
        "block {0} was final and has been replaced, so events that were paid may no longer exist. \
         Run `quorate pause`, and follow \"When a watcher stops\" in docs/bridge.md"
    )]
    Replaced(u64),
}

/// A final block.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Deserialize)]
pub struct SourceBlock {
    /// Its height.
    pub number: Quantity,
    /// Its hash.
    pub hash: Bytes<32>,
}

/// An event of a successful transaction in a final block.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SourceEvent {
    /// The hash of the transaction.
    pub transaction: Word,
    /// Its position among all events in the receipt, from 0.
    pub position: usize,
    /// The height of the block.
    pub block: u64,
    /// Its topics.
    pub topics: Vec<Word>,
    /// Its data.
    pub data: Vec<u8>,
}

#[derive(Clone, PartialEq, Deserialize)]
#[serde(rename_all = "camelCase")]
struct Receipt {
    status: Quantity,
    block_number: Quantity,
    block_hash: Bytes<32>,
    logs: Vec<Log>,
}

#[derive(Clone, PartialEq, Deserialize)]
struct Log {
    address: Bytes<20>,
    topics: Vec<Bytes<32>>,
    data: Data,
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct Found {
    block_number: Quantity,
    transaction_hash: Bytes<32>,
}

/// A contract on a source chain, as one trustee's endpoints show it.
pub struct Source {
    endpoints: Endpoints,
    agree: usize,
    contract: ChainAddress,
    /// The topics that an event must have. `None` accepts any.
    topics: Vec<Option<Word>>,
    /// The highest block that enough endpoints call final, and those endpoints.
    last: u64,
    witnesses: Vec<usize>,
    /// The index in [`RANGES`] of the widest log query that is tried.
    range: usize,
    /// The receipts of an unfinished step, so that a rate limit does not make it start again.
    receipts: BTreeMap<Word, Receipt>,
}

impl Source {
    /// Prepares to read the events of `contract` that have these topics. Nothing is sent yet.
    ///
    /// # Errors
    /// [`ChainError::Settings`] if the CA certificates cannot be read.
    pub fn new(
        (endpoints, ca_path): (Vec<Endpoint>, Option<&Path>),
        (chain_id, agree): (u64, usize),
        contract: ChainAddress,
        topics: Vec<Option<Word>>,
    ) -> Result<Self, ChainError> {
        Ok(Self {
            endpoints: Endpoints::new(endpoints, ca_path)?.of_chain(chain_id),
            agree: agree.max(1),
            contract,
            topics,
            last: 0,
            witnesses: Vec::new(),
            range: 0,
            receipts: BTreeMap::new(),
        })
    }

    /// Finds the last final block, and checks that the block which was read last is still there.
    /// Call this before the other methods.
    ///
    /// # Errors
    /// [`SourceError`].
    pub async fn refresh(&mut self, read: Option<SourceBlock>) -> Result<u64, SourceError> {
        self.witnesses = (0..self.endpoints.count()).collect();
        let params = json!(["finalized", false]);
        let mut finals: Vec<(usize, SourceBlock)> =
            self.ask("eth_getBlockByNumber", params).await?;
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

    /// Reads some of the final blocks from `from` on. Returns their events, and the last of them.
    ///
    /// # Errors
    /// [`SourceError`]. The step can be repeated.
    pub async fn step(
        &mut self,
        from: u64,
    ) -> Result<(Vec<SourceEvent>, SourceBlock), SourceError> {
        let (mut found, mut next) = (BTreeSet::new(), from);
        self.range = self.range.saturating_sub(1);
        for _ in 0..QUERIES {
            if next > self.last || found.len() >= TRANSACTIONS {
                break;
            }
            let to = self.last.min(next.saturating_add(RANGES[self.range] - 1));
            let narrower = RANGES.iter().position(|range| *range <= to - next);
            match (self.transactions(next..=to).await, narrower) {
                (Ok(more), _) => {
                    found.extend(more);
                    next = to + 1;
                }
                // Providers limit the blocks and the results of a query, each in its own words.
                (Err(SourceError::TooFew(_)), Some(narrower)) => self.range = narrower,
                (Err(error), _) if next == from => return Err(error),
                (Err(_), _) => break,
            }
        }
        let to = found
            .iter()
            .nth(TRANSACTIONS)
            .map_or(next.saturating_sub(1), |(block, _)| *block);
        found.retain(|(block, _)| *block <= to);
        self.fetch_receipts(found.iter().map(|(_, hash)| *hash).collect())
            .await?;
        let (last, mut receipts) = (self.block(to).await?, std::mem::take(&mut self.receipts));
        let mut events = Vec::new();
        for (block, hash) in found {
            let receipt = receipts
                .remove(&hash)
                .filter(|it| it.block_number.0 == block);
            let own = receipt.map(|it| self.events(hash, it)).unwrap_or_default();
            if own.is_empty() {
                let what = format!(
                    "0x{}, whose receipt lacks the event that their logs show",
                    hex::encode(hash)
                );
                return Err(SourceError::Differ(what));
            }
            events.extend(own);
        }
        Ok((events, last))
    }

    /// The events of one transaction. Returns `None` if it is not in a final block.
    ///
    /// # Errors
    /// [`SourceError`].
    pub async fn events_of(
        &self,
        transaction: Word,
    ) -> Result<Option<Vec<SourceEvent>>, SourceError> {
        let Some(receipt) = self.receipt(transaction).await? else {
            return Ok(None);
        };
        // Some nodes keep the receipts of blocks that a reorganisation has dropped.
        let is_canonical = self.block(receipt.block_number.0).await?.hash == receipt.block_hash;
        Ok(is_canonical.then(|| self.events(transaction, receipt)))
    }

    async fn fetch_receipts(&mut self, wanted: Vec<Word>) -> Result<(), SourceError> {
        let mut receipts = std::mem::take(&mut self.receipts);
        let missing: Vec<_> = wanted
            .into_iter()
            .filter(|it| !receipts.contains_key(it))
            .collect();
        let (mut result, this) = (Ok(()), &*self);
        let each =
            stream::iter(missing).map(|hash| async move { (hash, this.receipt(hash).await) });
        let mut each = each.buffered(AT_ONCE);
        while result.is_ok()
            && let Some((hash, receipt)) = each.next().await
        {
            result = receipt.map(|receipt| receipts.extend(receipt.map(|it| (hash, it))));
        }
        drop(each);
        self.receipts = receipts;
        result
    }

    fn events(&self, transaction: Word, receipt: Receipt) -> Vec<SourceEvent> {
        let is_wanted = |log: &Log| {
            let mut wanted = self.topics.iter().enumerate();
            receipt.status.0 == 1
                && log.address.0 == self.contract.0
                && wanted.all(|(at, it)| it.is_none_or(|it| log.topics.get(at) == Some(&Bytes(it))))
        };
        let logs = receipt
            .logs
            .iter()
            .enumerate()
            .filter(|(_, log)| is_wanted(log));
        let events = logs.map(|(position, log)| SourceEvent {
            transaction,
            position,
            block: receipt.block_number.0,
            topics: log.topics.iter().map(|topic| topic.0).collect(),
            data: log.data.0.clone(),
        });
        events.collect()
    }

    /// The block and the hash of each transaction that has a wanted event in these blocks.
    async fn transactions(
        &self,
        blocks: RangeInclusive<u64>,
    ) -> Result<BTreeSet<(u64, Word)>, SourceError> {
        let (from, to) = (*blocks.start(), *blocks.end());
        let filter = json!([{
            "address": self.contract.to_lower(),
            "fromBlock": quantity(from),
            "toBlock": quantity(to),
            "topics": self.topics.iter().map(|it| it.map(|it| data(&it))).collect::<Vec<_>>(),
        }]);
        let places = |logs: Vec<Found>| {
            let places = logs
                .iter()
                .map(|it| (it.block_number.0, it.transaction_hash.0));
            places.filter(|(block, _)| blocks.contains(block)).collect()
        };
        let answers = self.ask("eth_getLogs", filter).await?;
        self.agreed(
            &format!("the events in blocks {from} to {to}"),
            answers,
            places,
        )
    }

    async fn receipt(&self, transaction: Word) -> Result<Option<Receipt>, SourceError> {
        let answers = self
            .ask("eth_getTransactionReceipt", json!([data(&transaction)]))
            .await?;
        let if_final =
            |receipt: Option<Receipt>| receipt.filter(|it| it.block_number.0 <= self.last);
        self.agreed(
            &format!("the receipt of 0x{}", hex::encode(transaction)),
            answers,
            if_final,
        )
    }

    async fn block(&self, number: u64) -> Result<SourceBlock, SourceError> {
        let answers = self
            .ask("eth_getBlockByNumber", json!([quantity(number), false]))
            .await?;
        let hash = self.agreed(
            &format!("the final block {number}"),
            answers,
            |it: SourceBlock| it.hash,
        )?;
        Ok(SourceBlock {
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
        let asked: Vec<_> = self
            .witnesses
            .iter()
            .map(|of| self.endpoints.ask_one(*of, method, &params))
            .collect();
        let (mut answers, mut errors) = (Vec::new(), Vec::new());
        let all = join_all(asked).await;
        for (of, answer) in self.witnesses.iter().zip(all) {
            match answer {
                Ok(answer) => answers.push((*of, answer)),
                Err(RpcError::Unavailable(why)) => errors.push(why),
                Err(refusal) => errors.push(format!("{}: {refusal}", self.endpoints.name(*of))),
            }
        }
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
            let (meaning, name) = (meaning(answer), self.endpoints.name(of));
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

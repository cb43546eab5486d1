//! Reads the account's earlier balances, and finds its fees by following its sequence numbers. Its
//! transfers come from the index of transactions, if an endpoint has one.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::RangeInclusive;
use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use quorate_chain::ChainError;
use quorate_chain::history::{Flow, History, Kept, Movement, Stretch};
use quorate_chain::rpc::Forecast;
use quorate_cosmos_rules::Payments;
use quorate_protocol::Rules;
use quorate_protocol::payment::{Address, Token};
use serde_json::{Value, json};

use crate::results::{BySequence, in_block, items};
use crate::rpc::{Node, account_at, balance_at, number, time_at};

/// The most transactions that an index returns at once.
const PAGE: u64 = 100;

/// The transfers of so many blocks are searched for and held at once.
const WINDOW: u64 = 100_000;

/// The pauses after which a page is asked for again.
const PAUSES_S: [u64; 3] = [1, 2, 4];

/// The fewest requests that the fees of one block take.
const REQUESTS_FOR_FEES: u64 = 5;

/// Only the blocks that were read show how many transactions share a block. So many are enough for a
/// forecast.
const SAMPLE: u64 = 20;

pub(crate) struct Past {
    node: Arc<Node>,
    format: Payments,
    /// The addresses of all epochs.
    addresses: BTreeMap<String, Arc<Rules>>,
    /// The transfers of the window that are still to be listed, newest first, or why there is no index.
    transfers: Kept<Vec<Movement>>,
    /// The last block of the window, or 0 before the first search.
    searched: u64,
    /// The sentence about a failed search, until it is reported.
    missing: Option<String>,
    /// How many blocks with fees were read, and how many fees they had.
    blocks_read: u64,
    fees_read: u64,
}

impl Past {
    pub(crate) fn new(node: Arc<Node>, rules: &Arc<Rules>) -> Self {
        let addresses = rules
            .history()
            .map(|it| (it.chain().account.clone(), it.clone()));
        Self {
            node,
            format: Payments::of(rules.chain()),
            addresses: addresses.collect(),
            transfers: Ok(Vec::new()),
            searched: 0,
            missing: None,
            blocks_read: 0,
            fees_read: 0,
        }
    }

    /// The next sequence of an address after a block. To an endpoint, 0 means the latest block.
    async fn sequence(&self, address: &str, block: u64) -> Result<Kept<u64>, ChainError> {
        if block == 0 {
            return Ok(Ok(0));
        }
        let endpoints = &self.node.endpoints;
        let found = endpoints.shown(|it| account_at(it, address, block)).await?;
        Ok(found.map(|(_, account)| account.map_or(0, |it| it.sequence)))
    }

    /// The transfers in one result of a search in which `address` has the first of these roles.
    fn transfers_in(
        &self,
        hit: &Value,
        tokens: &[Token],
        address: &str,
        (flow, own, other): (Flow, &str, &str),
    ) -> Option<Vec<Movement>> {
        fn text<'a>(event: &'a Value, key: &str) -> Option<&'a str> {
            items(&event["attributes"]).find(|it| it["key"] == key)?["value"].as_str()
        }
        let (hash, block) = (
            hex::decode(hit["hash"].as_str()?).ok()?,
            number(&hit["height"])?,
        );
        // The fee is transferred before the signatures are checked, and has a line of its own.
        let events =
            items(&hit["tx_result"]["events"]).skip_while(|it| text(it, "acc_seq").is_none());
        let mut all = Vec::new();
        for event in events.filter(|it| it["type"] == "transfer" && text(it, own) == Some(address))
        {
            let other = text(event, other);
            let is_inside = other.is_some_and(|it| self.addresses.contains_key(it));
            let coins = text(event, "amount")
                .filter(|_| !is_inside)
                .unwrap_or_default();
            all.extend(coins.split(',').filter_map(|coin| {
                let (units, denom) = coin.split_at(coin.find(|it: char| !it.is_ascii_digit())?);
                let token = tokens
                    .iter()
                    .find(|it| self.format.denom(it.as_ref()) == denom)?;
                Some(Movement {
                    flow,
                    token: token.clone(),
                    units: units.parse().unwrap_or(u128::MAX),
                    counterparty: other.map(Address::canonical),
                    transaction: hash.clone(),
                    block,
                })
            }));
        }
        Some(all)
    }

    /// Searches the index, and returns the newest transfer first.
    async fn search(
        &self,
        tokens: &[Token],
        (from, to): (u64, u64),
    ) -> Result<Kept<Vec<Movement>>, String> {
        let (endpoints, mut all) = (&self.node.endpoints, Vec::new());
        for roles in [
            (Flow::In, "recipient", "sender"),
            (Flow::Out, "sender", "recipient"),
        ] {
            for address in self.addresses.keys() {
                let role = roles.1;
                let query = format!(
                    "transfer.{role}='{address}' AND tx.height>={from} AND tx.height<={to}"
                );
                let read = |it: Value| {
                    let hits = items(&it["txs"]).map(|hit| {
                        let transfers = self.transfers_in(hit, tokens, address, roles)?;
                        Some((hit["hash"].to_string(), transfers))
                    });
                    Some((
                        hits.collect::<Option<Vec<_>>>()?,
                        number(&it["total_count"])?,
                    ))
                };
                // An endpoint can list a transaction twice, on one page or on two.
                let mut seen = BTreeSet::new();
                for page in 1_u64.. {
                    let params = json!({ "query": query, "page": page.to_string(), "per_page": PAGE.to_string(), "order_by": "asc" });
                    let mut pauses = PAUSES_S.map(Duration::from_secs).into_iter();
                    let (hits, total) = loop {
                        let found = endpoints.fullest(
                            |server| server.call("tx_search", params.clone(), read),
                            |(_, total)| *total,
                        );
                        match found.await {
                            Ok(Ok(found)) => break found,
                            Ok(Err(why)) => return Ok(Err(why)),
                            Err(error) => tokio::time::sleep(pauses.next().ok_or(error)?).await,
                        }
                    };
                    let forecast = Forecast {
                        requests: total.div_ceil(PAGE).saturating_sub(page),
                        explanation: format!(
                            "The endpoint lists only {PAGE} of {total} transactions at once. Choose \
                             a shorter period"
                        ),
                    };
                    endpoints.announce(forecast).await;
                    let is_last = hits.is_empty() || page * PAGE >= total;
                    for (hash, transfers) in hits {
                        if seen.insert(hash) {
                            all.extend(transfers);
                        }
                    }
                    if is_last {
                        break;
                    }
                }
            }
        }
        all.sort_by_key(|it| std::cmp::Reverse(it.block));
        Ok(Ok(all))
    }

    /// Says how many requests the fees of these blocks need, if they are like those before them.
    async fn announce(&self, from: u64, end: u64) -> Result<(), ChainError> {
        let mut unread = 0_u64;
        for address in self.addresses.keys() {
            let first = self.sequence(address, from - 1).await?;
            if let (Ok(first), Ok(next)) = (first, self.sequence(address, end).await?) {
                unread = unread.saturating_add(next.saturating_sub(first));
            }
        }
        let blocks = unread.saturating_mul(self.blocks_read) / self.fees_read.max(1);
        let forecast = Forecast {
            requests: blocks.saturating_mul(REQUESTS_FOR_FEES),
            explanation: format!(
                "The account has sent {unread} more transactions, and each block with some of them \
                 takes at least {REQUESTS_FOR_FEES} requests. Choose a shorter period"
            ),
        };
        self.node.endpoints.announce(forecast).await;
        Ok(())
    }

    /// The fees up to the first of these blocks that has any.
    async fn fees(&mut self, blocks: RangeInclusive<u64>) -> Result<Stretch, ChainError> {
        let ((from, mut last), mut sent) = (blocks.into_inner(), Vec::new());
        for (address, rules) in &self.addresses {
            match self.first_sent(address, (from, last)).await? {
                Ok(found) if found.is_empty() => {}
                Ok(found) => {
                    let number = self
                        .node
                        .account(address)
                        .await?
                        .1
                        .map_or(0, |account| account.account_number);
                    for (sequence, mut used) in found {
                        // A recovery between the account's own addresses costs only its fee.
                        used.content.take_if(|it| {
                            (it.account_number, it.sequence) = (number, sequence);
                            it.is_recovery(rules) && !self.addresses.contains_key(&it.to)
                        });
                        sent.push(used);
                    }
                }
                Err(why) => {
                    let missing = Some(format!(
                        "The fees in the blocks {from} to {last} are not listed, because no \
                         endpoint shows the account's transactions ({why})."
                    ));
                    return Ok(Stretch {
                        missing,
                        ..Stretch::empty(last)
                    });
                }
            }
            last = sent.iter().map(|it| it.height).fold(last, u64::min);
        }
        let mut stretch = Stretch::empty(last);
        for it in sent.into_iter().filter(|it| it.height == last) {
            match it.content.map(|it| it.fee.into()) {
                Some(units) => stretch.movements.push(Movement {
                    flow: Flow::Fee,
                    token: None,
                    units,
                    counterparty: None,
                    transaction: it.hash.into(),
                    block: last,
                }),
                None => {
                    stretch.has_outside_spend = true;
                    stretch.missing = Some(format!(
                        "The account has sent the transaction {} in block {last} outside the \
                         cluster, so its fee is not listed, and its amounts may not be.",
                        hex::encode_upper(it.hash)
                    ));
                }
            }
        }
        Ok(stretch)
    }

    /// The first transactions that an address has sent in these blocks. They share one block.
    async fn first_sent(
        &self,
        address: &str,
        (from, to): (u64, u64),
    ) -> Result<Kept<BySequence>, ChainError> {
        let before = self.sequence(address, from - 1).await?;
        let (first, next) = match (before, self.sequence(address, to).await?) {
            (Ok(first), Ok(next)) => (first, next),
            (Err(why), _) | (_, Err(why)) => return Ok(Err(why)),
        };
        if first >= next {
            return Ok(Ok(BySequence::new()));
        }
        let endpoints = &self.node.endpoints;
        let found = endpoints.shown(|it| self.node.find(it, address, first, from..=to));
        let found = match found.await? {
            Ok(found) => found,
            missing => return Ok(missing),
        };
        // An index names only one transaction of a block whose results were not shown.
        let height = found.values().next().map_or(to, |it| it.height);
        let after = match self.sequence(address, height).await? {
            Ok(after) => after,
            Err(why) => return Ok(Err(why)),
        };
        let is_whole =
            |it: &BySequence| (from..=to).contains(&height) && after == first + it.len() as u64;
        if is_whole(&found) {
            return Ok(Ok(found));
        }
        let all = endpoints.shown(|it| in_block(it, address, height)).await?;
        let lacking = || format!("the results of block {height} lack some of them");
        Ok(all.and_then(|it| Some(it).filter(is_whole).ok_or_else(lacking)))
    }
}

#[async_trait]
impl History for Past {
    async fn last_final(&mut self) -> Result<u64, ChainError> {
        // The application's state can be a block behind the latest header.
        let address = self.addresses.keys().next().map_or("", String::as_str);
        Ok(self.node.account(address).await?.0)
    }

    async fn time_ms(&mut self, block: u64) -> Result<Kept<u64>, ChainError> {
        let endpoints = &self.node.endpoints;
        Ok(endpoints.shown(|it| time_at(it, block)).await?)
    }

    async fn balance(&mut self, token: &Token, block: u64) -> Result<Kept<u128>, ChainError> {
        let (endpoints, mut sum) = (&self.node.endpoints, 0_u128);
        let denom = self.format.denom(token.as_ref());
        for address in self.addresses.keys().filter(|_| block > 0) {
            let found = endpoints.shown(|it| balance_at(it, address, denom, block));
            match found.await? {
                Ok(units) => sum = sum.saturating_add(units),
                missing => return Ok(missing),
            }
        }
        Ok(Ok(sum))
    }

    async fn movements(
        &mut self,
        tokens: &[Token],
        blocks: RangeInclusive<u64>,
    ) -> Result<Stretch, ChainError> {
        let (from, end) = blocks.into_inner();
        if from > self.searched {
            let last = end.min(from.saturating_add(WINDOW - 1));
            // Many providers forbid a search or let it time out, so no error ends a statement.
            (self.transfers, self.searched) = match self.search(tokens, (from, last)).await {
                Ok(Ok(all)) => (Ok(all), last),
                Ok(Err(why)) if self.searched == 0 => (Err(why), end),
                Ok(Err(why)) | Err(why) => {
                    self.missing = Some(format!(
                        "The deposits and outflows in the blocks {from} to {end} are not listed, \
                         because the search for them has failed ({why})."
                    ));
                    (Ok(Vec::new()), end)
                }
            };
        }
        if self.blocks_read > 0 && self.blocks_read.is_multiple_of(SAMPLE) {
            self.announce(from, end).await?;
        }
        let mut stretch = self.fees(from..=self.searched).await?;
        self.blocks_read += u64::from(!stretch.movements.is_empty());
        self.fees_read += stretch.movements.len() as u64;
        let missing = stretch.missing.into_iter().chain(self.missing.take());
        stretch.missing = missing.reduce(|one, other| format!("{one} {other}"));
        if let Ok(all) = &mut self.transfers {
            let due = all.partition_point(|it| it.block > stretch.last);
            stretch.movements.splice(..0, all.drain(due..).rev());
        }
        Ok(stretch)
    }

    fn search_note(&self) -> Option<String> {
        let why = self.transfers.as_ref().err()?;
        Some(format!(
            "Deposits and outflows are not listed one by one, because no endpoint has searched its \
             transactions ({why}). The calculated deposits can hide money that has left."
        ))
    }

    fn fee_note(&self) -> Option<&'static str> {
        None
    }

    fn lists_deposits(&self) -> bool {
        false
    }
}

//! Turns logs into movements, and finds those that belong to one transaction of the Safe.
//!
//! Any contract can log a transfer that never happened, so only the tokens that the caller names are read.

use std::collections::{BTreeSet, VecDeque};
use std::sync::{Arc, LazyLock};

use quorate_chain::ChainError;
use quorate_chain::history::{Flow, Kept, Movement};
use quorate_chain::rpc::Meaning;
use quorate_ethereum_rules::contracts::COURIER;
use quorate_ethereum_rules::{ChainAddress, Word, abi, keccak};
use quorate_protocol::payment::{Address, Token, Transfer};
use serde::Deserialize;
use serde_json::{Value, json};
use tokio::sync::OnceCell;

use super::encoding::{Bytes, Data, Quantity, data, quantity};
use super::invalid;
use super::rpc::Endpoints;

/// The logs of so many blocks are remembered, because neighbouring payments share their blocks.
const REMEMBERED: usize = 8;

/// The hashes that name events.
pub(super) struct Topics {
    pub(super) received: Word,
    pub(super) transfer: Word,
    pub(super) wrap: Word,
    pub(super) unwrap: Word,
    /// The Safe logs one of these after each transaction.
    ends: [Word; 3],
}

pub(super) static EVENTS: LazyLock<Topics> = LazyLock::new(|| {
    let hash = |text: &str| keccak(&[text.as_bytes()]);
    Topics {
        received: hash("SafeReceived(address,uint256)"),
        transfer: hash("Transfer(address,address,uint256)"),
        wrap: hash("Deposit(address,uint256)"),
        unwrap: hash("Withdrawal(address,uint256)"),
        ends: [
            "ExecutionSuccess(bytes32,uint256)",
            "ExecutionFailure(bytes32,uint256)",
            "ExecutionFromModuleSuccess(address)",
        ]
        .map(hash),
    }
});

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
pub(super) struct Log {
    address: Bytes<20>,
    topics: Vec<Bytes<32>>,
    data: Data,
    block_number: Quantity,
    transaction_hash: Bytes<32>,
    transaction_index: Quantity,
    log_index: Quantity,
}

/// The first word of some data as a number.
pub(super) fn units_in(bytes: &[u8]) -> Option<u128> {
    Some(abi::read_number(bytes.first_chunk()?).unwrap_or(u128::MAX))
}

pub(super) fn addresses(tokens: &[Token]) -> Result<Vec<ChainAddress>, ChainError> {
    let all = tokens.iter().flatten();
    all.map(|it| it.as_str().parse().map_err(invalid)).collect()
}

/// The parameters of a log query.
pub(super) fn filter(sources: &[ChainAddress], (from, to): (u64, u64), topics: &Value) -> Value {
    json!([{
        "address": Vec::from_iter(sources.iter().map(|it| it.to_lower())),
        "fromBlock": quantity(from),
        "toBlock": quantity(to),
        "topics": topics,
    }])
}

impl Log {
    pub(super) fn is_from(&self, sources: &[ChainAddress], (from, to): (u64, u64)) -> bool {
        sources.contains(&ChainAddress(self.address.0))
            && (from..=to).contains(&self.block_number.0)
    }

    pub(super) fn place(&self) -> [u64; 3] {
        [self.block_number, self.transaction_index, self.log_index].map(|it| it.0)
    }

    /// The direction in which the account's money has moved, and the other side.
    fn flow(&self, account: ChainAddress) -> Option<(Flow, ChainAddress)> {
        let (source, what) = (ChainAddress(self.address.0), self.topics.first()?.0);
        let named = self.topics[1..].iter().map(|it| abi::read_address(&it.0));
        let (from, to) = match named.collect::<Option<Vec<_>>>()?[..] {
            [from] if what == EVENTS.received => (from, source),
            [from, to] if what == EVENTS.transfer => (from, to),
            [to] if what == EVENTS.wrap => (source, to),
            [from] if what == EVENTS.unwrap => (from, source),
            _ => return None,
        };
        let arrival = (to == account).then_some((Flow::In, from));
        (from == account).then_some((Flow::Out, to)).or(arrival)
    }
}

/// The account's movements in these logs.
pub(super) fn of(logs: &[Log], account: ChainAddress) -> Vec<Movement> {
    let neutral = |it: ChainAddress| Address::canonical(&it.to_string());
    let all = logs.iter().filter_map(|it| Some((it, it.flow(account)?)));
    let key = |it: &Log, flow| (it.transaction_hash.0, it.address.0, flow == Flow::In);
    // Some wrapped ether also logs a transfer from or to the zero address, and must not count twice.
    let minted = all.clone().filter(|(_, (_, other))| other.0 == [0; 20]);
    let minted = BTreeSet::from_iter(minted.map(|(it, (flow, _))| key(it, flow)));
    let movements = all.filter_map(|(log, (flow, other))| {
        let token = Some(ChainAddress(log.address.0)).filter(|it| *it != account);
        let is_echo = token.is_some() && log.topics.len() == 2 && minted.contains(&key(log, flow));
        Some(Movement {
            flow,
            token: token.map(neutral),
            // Anybody can log transfers of nothing in both directions, to plant a familiar-looking address.
            units: units_in(&log.data.0).filter(|it| *it > 0 && !is_echo)?,
            counterparty: Some(neutral(other)),
            transaction: log.transaction_hash.0.into(),
            block: log.block_number.0,
        })
    });
    movements.collect()
}

/// The logs of the Safe's transaction `hash`, and the position of the Ethereum transaction that
/// carried it. They begin after the Safe's previous transaction, if both had the same carrier.
fn share<'a>(logs: &'a [Log], account: ChainAddress, hash: &Word) -> Option<(&'a [Log], u64)> {
    let is_end = |it: &Log| it.address.0 == account.0;
    // Safe 1.3.0 does not index the hash.
    let names =
        |it: &Log| it.topics.get(1).map(|it| &it.0).or(it.data.0.first_chunk()) == Some(hash);
    let end = logs.iter().position(|it| is_end(it) && names(it))?;
    let carrier = logs[end].transaction_index;
    let mut shares = logs[..end].rsplit(|it| is_end(it) || it.transaction_index != carrier);
    Some((shares.next()?, carrier.0))
}

#[derive(Deserialize)]
struct Carrier {
    to: Option<Bytes<20>>,
    input: Data,
}

/// A block and some tokens, and their logs once they have been read.
type Reading = ((u64, Vec<ChainAddress>), OnceCell<Vec<Log>>);

/// Implements `Books::sent` with log queries, because endpoints drop their index of old receipts.
pub(super) struct Sent {
    endpoints: Arc<Endpoints>,
    account: ChainAddress,
    /// The latest readings. Only the payments of one block wait for each other.
    read: parking_lot::Mutex<VecDeque<Arc<Reading>>>,
}

impl Sent {
    pub(super) fn new(endpoints: Arc<Endpoints>, account: ChainAddress) -> Self {
        Self {
            endpoints,
            account,
            read: parking_lot::Mutex::default(),
        }
    }

    pub(super) async fn during(
        &self,
        hash: &Word,
        block: u64,
        tokens: &[Token],
        signed: &[Transfer],
    ) -> Result<Kept<(Vec<Transfer>, bool)>, ChainError> {
        let (account, key) = (self.account, (block, addresses(tokens)?));
        let reading = {
            let mut read = self.read.lock();
            let known = read
                .iter()
                .position(|it| it.0 == key)
                .and_then(|at| read.remove(at));
            read.push_front(known.unwrap_or_else(|| Arc::new((key.clone(), OnceCell::new()))));
            read.truncate(REMEMBERED);
            read[0].clone()
        };
        let [transfer, unwrap, own] =
            [EVENTS.transfer, EVENTS.unwrap, abi::address(&account)].map(|it| data(&it));
        let filters = &[
            (vec![account], json!([EVENTS.ends.map(|it| data(&it))])),
            (key.1, json!([[transfer, unwrap], own])),
        ];
        let (blocks, lacks) = ((block, block), &format!("no log of block {block} names it"));
        let asked = self.endpoints.shown(|it| async move {
            let mut all = Vec::new();
            for (sources, topics) in filters.iter().filter(|it| !it.0.is_empty()) {
                let params = filter(sources, blocks, topics);
                let logs: Vec<Log> = it.ask("eth_getLogs", &params).await?;
                all.extend(logs.into_iter().filter(|it| it.is_from(sources, blocks)));
            }
            all.sort_by_key(Log::place);
            share(&all, account, hash).ok_or_else(|| it.refusal(Meaning::Gone, lacks))?;
            Ok(all)
        });
        // Neither an error nor a refusal is remembered.
        let read = || async { asked.await.map_err(Err)?.map_err(Ok) };
        let logs = match reading.1.get_or_try_init(read).await {
            Ok(logs) => logs,
            Err(why) => return Ok(Err(why?)),
        };
        let Some((logs, carrier)) = share(logs, account, hash) else {
            return Ok(Err(lacks.clone()));
        };
        let sent = of(logs, account)
            .into_iter()
            .filter(|it| it.flow == Flow::Out);
        let sent = Vec::from_iter(sent.filter_map(|it| {
            Some(Transfer {
                payee: it.counterparty?,
                token: it.token,
                units: it.units,
                memo: String::new(),
            })
        }));
        let mut signed = signed.iter();
        if sent.iter().all(|it| signed.any(|other| other == it)) {
            return Ok(Ok((sent, true)));
        }
        // No log marks the beginning of the Safe's transaction, and anybody can deliver it. A thief's
        // contract could take tokens just before it, which must not pass for approved.
        let params = json!([quantity(block), quantity(carrier)]);
        let asked = self
            .endpoints
            .shown(|it| it.ask("eth_getTransactionByBlockNumberAndIndex", &params));
        Ok(asked.await?.map(|Carrier { to, input }| {
            let is_bundle =
                to == Some(Bytes(COURIER.address.0)) && input.0.get(12..32) == Some(&account.0[..]);
            (sent, is_bundle || to == Some(Bytes(account.0)))
        }))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_log_belongs_to_one_transaction_and_counts_once() {
        let (account, [zero, own, payee]) = (
            ChainAddress([1; 20]),
            [0, 1, 2].map(|it| abi::address(&ChainAddress([it; 20]))),
        );
        let log = |carrier: u8, source, topics: &[Word], word: Word| Log {
            address: Bytes([source; 20]),
            topics: topics.iter().copied().map(Bytes).collect(),
            data: Data(word.into()),
            block_number: Quantity(1),
            transaction_hash: Bytes([carrier; 32]),
            transaction_index: Quantity(carrier.into()),
            log_index: Quantity(0),
        };
        let sent = |carrier, to, units: u8| {
            log(carrier, 9, &[EVENTS.transfer, own, to], abi::number(units))
        };
        let logs = [
            sent(0, payee, 1),
            sent(1, payee, 2),
            // Only the Safe itself can end one of its transactions.
            log(1, 9, &[EVENTS.ends[0], [8; 32]], zero),
            log(1, 1, &[EVENTS.ends[0], [7; 32]], zero),
            sent(1, payee, 0),
            sent(1, zero, 3),
            log(1, 9, &[EVENTS.unwrap, own], abi::number(3_u8)),
            log(1, 1, &[EVENTS.ends[0]], [8; 32]),
        ];
        for (hash, units) in [(7, 2), (8, 3)] {
            let found = of(share(&logs, account, &[hash; 32]).unwrap().0, account);
            assert_eq!(Vec::from_iter(found.iter().map(|it| it.units)), [units]);
        }
    }
}

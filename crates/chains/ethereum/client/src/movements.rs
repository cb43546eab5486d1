//! Turns logs into movements, and finds those that belong to one transaction of the Safe.
//!
//! Any contract can log a transfer that never happened, so only the tokens that the caller names are read.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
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

use super::encoding::{Bytes, Data, Logs, Quantity, data, quantity};
use super::invalid;
use super::rpc::{Endpoints, RpcError};

/// The logs of so many blocks are remembered, because neighbouring payments share their blocks.
const REMEMBERED: usize = 8;

/// The hashes that name events.
pub(super) struct Topics {
    pub(super) received: Word,
    pub(super) transfer: Word,
    pub(super) wrap: Word,
    pub(super) unwrap: Word,
    /// The Safe logs one of these after each transaction.
    pub(super) ends: [Word; 3],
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
    all.map(|token| token.as_str().parse().map_err(invalid))
        .collect()
}

/// The parameters of a log query.
pub(super) fn filter(sources: &[ChainAddress], (from, to): (u64, u64), topics: &Value) -> Value {
    json!([{
        "address": Vec::from_iter(sources.iter().map(|source| source.to_lower())),
        "fromBlock": quantity(from),
        "toBlock": quantity(to),
        "topics": topics,
    }])
}

impl Log {
    /// Whether it ends a transaction of this Safe.
    pub(super) fn is_end_of(&self, account: ChainAddress) -> bool {
        let topic = self.topics.first();
        self.address.0 == account.0 && topic.is_some_and(|topic| EVENTS.ends.contains(&topic.0))
    }

    pub(super) fn is_from(&self, sources: &[ChainAddress], (from, to): (u64, u64)) -> bool {
        sources.contains(&ChainAddress(self.address.0))
            && (from..=to).contains(&self.block_number.0)
    }

    pub(super) fn place(&self) -> [u64; 3] {
        [self.block_number, self.transaction_index, self.log_index].map(|number| number.0)
    }

    /// How this log moves the account's money, if it does.
    fn flow(&self, account: ChainAddress) -> Option<LoggedFlow<'_>> {
        let source = ChainAddress(self.address.0);
        let what = self.topics.first()?.0;
        let named = self.topics[1..]
            .iter()
            .map(|topic| abi::read_address(&topic.0));
        let (from, to) = match named.collect::<Option<Vec<_>>>()?[..] {
            [from] if what == EVENTS.received => (from, source),
            [from, to] if what == EVENTS.transfer => (from, to),
            [to] if what == EVENTS.wrap => (source, to),
            [from] if what == EVENTS.unwrap => (from, source),
            _ => return None,
        };
        let logged = |flow, counterparty| LoggedFlow {
            log: self,
            flow,
            counterparty,
        };
        if from == account {
            Some(logged(Flow::Out, to))
        } else if to == account {
            Some(logged(Flow::In, from))
        } else {
            None
        }
    }
}

/// A log that moves the account's money.
struct LoggedFlow<'a> {
    log: &'a Log,
    flow: Flow,
    counterparty: ChainAddress,
}

/// What two logs have in common if they may describe the same movement.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct MovementKey {
    transaction: Word,
    contract: [u8; 20],
    is_incoming: bool,
}

impl LoggedFlow<'_> {
    fn key(&self) -> MovementKey {
        MovementKey {
            transaction: self.log.transaction_hash.0,
            contract: self.log.address.0,
            is_incoming: self.flow == Flow::In,
        }
    }
}

/// The account's movements in these logs.
pub(super) fn of(logs: &[Log], account: ChainAddress) -> Vec<Movement> {
    let neutral = |address: ChainAddress| Address::canonical(&address.to_string());
    let all = logs.iter().filter_map(|log| log.flow(account));
    // Some wrapped ether also logs a transfer from or to the zero address, and must not count twice.
    let minted = all
        .clone()
        .filter(|logged| logged.counterparty == ChainAddress::ZERO);
    let minted = BTreeSet::from_iter(minted.map(|logged| logged.key()));
    let movements = all.filter_map(|logged| {
        let log = logged.log;
        // The account itself logs the ether that it receives.
        let token = Some(ChainAddress(log.address.0)).filter(|source| *source != account);
        let is_wrap_or_unwrap = token.is_some() && log.topics.len() == 2;
        if is_wrap_or_unwrap && minted.contains(&logged.key()) {
            return None;
        }
        Some(Movement {
            flow: logged.flow,
            token: token.map(neutral),
            // Anybody can log transfers of nothing in both directions, to plant a familiar-looking address.
            units: units_in(&log.data.0).filter(|units| *units > 0)?,
            counterparty: Some(neutral(logged.counterparty)),
            transaction: log.transaction_hash.0.into(),
            block: log.block_number.0,
        })
    });
    movements.collect()
}

/// The part of a block that belongs to one transaction of the Safe.
struct TransactionLogs<'a> {
    logs: &'a [Log],
    /// The position in the block of the Ethereum transaction that carried it.
    carrier: u64,
    /// The hash of that transaction.
    carrier_hash: Word,
}

/// The logs of the Safe's transaction `hash`. They begin after the Safe's previous transaction, if
/// both had the same carrier.
fn share<'a>(logs: &'a [Log], account: ChainAddress, hash: &Word) -> Option<TransactionLogs<'a>> {
    let is_end = |log: &Log| log.address.0 == account.0;
    // Safe 1.3.0 does not index the hash.
    let names = |log: &Log| {
        log.topics
            .get(1)
            .map(|topic| &topic.0)
            .or(log.data.0.first_chunk())
            == Some(hash)
    };
    let end = logs.iter().position(|log| is_end(log) && names(log))?;
    let carrier = logs[end].transaction_index;
    let mut shares = logs[..end].rsplit(|log| is_end(log) || log.transaction_index != carrier);
    Some(TransactionLogs {
        logs: shares.next()?,
        carrier: carrier.0,
        carrier_hash: logs[end].transaction_hash.0,
    })
}

/// What these logs show as sent by the Safe's transaction `hash`.
fn transfers_of(logs: &[Log], account: ChainAddress, hash: &Word) -> Option<Vec<Transfer>> {
    let movements = of(share(logs, account, hash)?.logs, account).into_iter();
    let sent = movements.filter(|movement| movement.flow == Flow::Out);
    Some(Vec::from_iter(sent.filter_map(|movement| {
        Some(Transfer {
            payee: movement.counterparty?,
            token: movement.token,
            units: movement.units,
            memo: String::new(),
        })
    })))
}

/// Whether a signed transfer of a token has no logged transfer of its own. Ether is not logged.
fn lacks_any(logged: &[Transfer], signed: &[Transfer]) -> bool {
    let mut logged = logged.iter();
    let mut of_tokens = signed
        .iter()
        .filter(|transfer| transfer.token.is_some() && transfer.units > 0);
    !of_tokens.all(|transfer| logged.any(|other| other == transfer))
}

#[derive(Deserialize)]
struct Carrier {
    to: Option<Bytes<20>>,
    input: Data,
}

#[derive(Deserialize)]
struct Receipt {
    logs: Vec<Log>,
}

/// What was read about one Ethereum transaction, which can carry many payments.
#[derive(Default)]
struct Carried {
    /// The same logs as in [`BlockLogs::joint_logs`], from its receipt.
    logs: OnceCell<Vec<Log>>,
    /// Whether it has called only the account.
    is_direct: OnceCell<bool>,
}

/// A block and some tokens, and their logs once they have been read.
struct BlockLogs {
    block: u64,
    tokens: Vec<ChainAddress>,
    logs: OnceCell<Vec<Log>>,
    /// The same from a single query. Its answer is larger, but the Safe's own event in it shows that
    /// the server had the block's logs. Behind a load balancer, a second query may reach one that lags.
    joint_logs: OnceCell<Vec<Log>>,
    /// By their positions in the block.
    carriers: parking_lot::Mutex<BTreeMap<u64, Arc<Carried>>>,
}

/// Why the logs of a block were not read.
enum LogsError {
    /// The query has failed, and may succeed later.
    Failed(RpcError),
    /// No endpoint shows the logs, for this reason.
    NotKept(String),
}

impl LogsError {
    fn of<T>(asked: Result<Kept<T>, RpcError>) -> Result<T, Self> {
        asked.map_err(Self::Failed)?.map_err(Self::NotKept)
    }
}

fn not_logged(block: u64) -> String {
    format!("no log of block {block} names it")
}

/// Implements `Books::sent` with log queries, because endpoints drop their index of old receipts.
pub(super) struct Sent {
    endpoints: Arc<Endpoints>,
    account: ChainAddress,
    /// The latest readings. Only the payments of one block wait for each other.
    read: parking_lot::Mutex<VecDeque<Arc<BlockLogs>>>,
}

impl Sent {
    pub(super) fn new(endpoints: Arc<Endpoints>, account: ChainAddress) -> Self {
        Self {
            endpoints,
            account,
            read: parking_lot::Mutex::default(),
        }
    }

    /// The entry for a block and these tokens, which becomes the most recently used one.
    fn remembered(&self, block: u64, tokens: Vec<ChainAddress>) -> Arc<BlockLogs> {
        let mut read = self.read.lock();
        let known = read
            .iter()
            .position(|entry| entry.block == block && entry.tokens == tokens)
            .and_then(|at| read.remove(at));
        let entry = known.unwrap_or_else(|| {
            Arc::new(BlockLogs {
                block,
                tokens,
                logs: OnceCell::new(),
                joint_logs: OnceCell::new(),
                carriers: parking_lot::Mutex::default(),
            })
        });
        read.push_front(entry.clone());
        read.truncate(REMEMBERED);
        entry
    }

    /// Reads where the Safe's transactions end in a block, and what the tokens log as sent by the Safe.
    async fn read_logs(
        &self,
        entry: &BlockLogs,
        hash: &Word,
        is_joint: bool,
    ) -> Result<Vec<Log>, LogsError> {
        let account = self.account;
        let outgoing = [data(&EVENTS.transfer), data(&EVENTS.unwrap)];
        let sender = data(&abi::address(&account));
        let ends = EVENTS.ends.map(|end| data(&end));
        let filters = &if is_joint {
            let topics = [&ends[..], &outgoing].concat();
            vec![([&[account], &entry.tokens[..]].concat(), json!([topics]))]
        } else {
            vec![
                (vec![account], json!([ends])),
                (entry.tokens.clone(), json!([outgoing, sender])),
            ]
        };
        let blocks = (entry.block, entry.block);
        let lacks = &not_logged(entry.block);
        let asked = self.endpoints.shown(|server| async move {
            let mut all = Vec::new();
            for (sources, topics) in filters {
                // A query without addresses would match every contract.
                if sources.is_empty() {
                    continue;
                }
                let params = filter(sources, blocks, topics);
                let Logs::<Log>(logs) = server.ask("eth_getLogs", &params).await?;
                all.extend(logs.into_iter().filter(|log| log.is_from(sources, blocks)));
            }
            all.sort_by_key(Log::place);
            // The Safe always logs the end of its transaction, so this answer is incomplete.
            if share(&all, account, hash).is_none() {
                return Err(server.refusal(Meaning::Gone, lacks));
            }
            Ok(all)
        });
        LogsError::of(asked.await)
    }

    /// Reads the same logs from the receipt of the transaction that has carried `hash`.
    async fn read_receipt(
        &self,
        entry: &BlockLogs,
        hash: &Word,
        carrier_hash: &Word,
    ) -> Result<Vec<Log>, LogsError> {
        let account = self.account;
        let blocks = (entry.block, entry.block);
        let is_wanted = &|log: &Log| {
            let is_of =
                |events: &[Word]| log.topics.first().is_some_and(|it| events.contains(&it.0));
            log.is_from(&[account], blocks) && is_of(&EVENTS.ends)
                || log.is_from(&entry.tokens, blocks) && is_of(&[EVENTS.transfer, EVENTS.unwrap])
        };
        let params = &json!([data(carrier_hash)]);
        let asked = self.endpoints.shown(|server| async move {
            let receipt: Option<Receipt> = server.ask("eth_getTransactionReceipt", params).await?;
            let mut logs = receipt.map(|receipt| receipt.logs).unwrap_or_default();
            logs.retain(is_wanted);
            logs.sort_by_key(Log::place);
            if share(&logs, account, hash).is_none() {
                return Err(server.refusal(Meaning::Gone, "it has no receipt"));
            }
            Ok(logs)
        });
        LogsError::of(asked.await)
    }

    /// Whether the transaction at this position of a block has called nothing but the account.
    async fn read_carrier(&self, block: u64, position: u64) -> Result<bool, LogsError> {
        let params = &json!([quantity(block), quantity(position)]);
        let asked = self
            .endpoints
            .shown(|server| server.ask("eth_getTransactionByBlockNumberAndIndex", params));
        let Carrier { to, input } = LogsError::of(asked.await)?;
        let account = self.account;
        // The courier calls only the account that the first word of a bundle names.
        let is_bundle =
            to == Some(Bytes(COURIER.address.0)) && input.0.get(12..32) == Some(&account.0[..]);
        Ok(is_bundle || to == Some(Bytes(account.0)))
    }

    /// See [`quorate_chain::Books::sent`].
    pub(super) async fn during(
        &self,
        hash: &Word,
        block: u64,
        tokens: &[Token],
        signed: &[Transfer],
    ) -> Result<Kept<(Vec<Transfer>, bool)>, ChainError> {
        let entry = self.remembered(block, addresses(tokens)?);
        match self.read_sent(&entry, hash, signed).await {
            Ok(sent) => Ok(Ok(sent)),
            Err(LogsError::NotKept(why)) => Ok(Err(why)),
            Err(LogsError::Failed(error)) => Err(error.into()),
        }
    }

    /// Neither an error nor a refusal is remembered, so the next call asks again.
    async fn read_sent(
        &self,
        entry: &BlockLogs,
        hash: &Word,
        signed: &[Transfer],
    ) -> Result<(Vec<Transfer>, bool), LogsError> {
        let account = self.account;
        let not_named = || LogsError::NotKept(not_logged(entry.block));
        let all = entry
            .logs
            .get_or_try_init(|| self.read_logs(entry, hash, false))
            .await?;
        let TransactionLogs {
            carrier,
            carrier_hash,
            ..
        } = share(all, account, hash).ok_or_else(not_named)?;
        let carried = entry.carriers.lock().entry(carrier).or_default().clone();
        let mut sent = transfers_of(all, account, hash).ok_or_else(not_named)?;
        // A list without a token's log does not show that nothing was moved, because an endpoint's
        // index can lack some logs or all of them. People would be told to pay again.
        let has_no_token = all.iter().all(|log| log.address.0 == account.0);
        if !entry.tokens.is_empty() && (has_no_token || lacks_any(&sent, signed)) {
            let receipt = || self.read_receipt(entry, hash, &carrier_hash);
            let joint = || self.read_logs(entry, hash, true);
            let all = match entry.joint_logs.get() {
                Some(logs) => logs,
                None => match carried.logs.get_or_try_init(receipt).await {
                    Err(LogsError::NotKept(_)) => entry.joint_logs.get_or_try_init(joint).await?,
                    read => read?,
                },
            };
            sent = transfers_of(all, account, hash).ok_or_else(not_named)?;
        }
        // The iterator only advances, so each signed transfer explains at most one logged transfer.
        let mut signed = signed.iter();
        if sent
            .iter()
            .all(|logged| signed.any(|other| other == logged))
        {
            return Ok((sent, true));
        }
        // No log marks the beginning of the Safe's transaction, and anybody can deliver it. A thief's
        // contract could take tokens just before it, which must not pass for approved.
        let read = || self.read_carrier(entry.block, carrier);
        Ok((sent, *carried.is_direct.get_or_try_init(read).await?))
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
            let found = of(share(&logs, account, &[hash; 32]).unwrap().logs, account);
            assert_eq!(Vec::from_iter(found.iter().map(|it| it.units)), [units]);
        }
    }
}

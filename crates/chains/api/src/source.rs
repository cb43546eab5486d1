//! Defines how a watcher reads deposits from the final blocks of a source chain.

use std::collections::BTreeMap;
use std::ops::RangeInclusive;

use async_trait::async_trait;
use quorate_engine::policy::Word;
use quorate_protocol::Value;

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
         Run `quorate pause`, and follow \"When a watcher stops\" in docs/build/bridge.md"
    )]
    Replaced(u64),
}

/// Where a log query says that events are.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct SourcePlace {
    /// The height of the block.
    pub block: u64,
    /// The transaction, or `None` for a whole block whose logs cannot be listed.
    pub transaction: Option<Word>,
}

impl std::fmt::Display for SourcePlace {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        if let Some(hash) = self.transaction {
            write!(f, "transaction 0x{} in ", hex::encode(hash))?;
        }
        write!(f, "block {}", self.block)
    }
}

/// What the source chain says about a watcher's settings, with the evidence.
#[derive(Clone, Debug)]
pub enum Sight {
    /// The settings fit the chain.
    Clear(&'static str),
    /// The settings look wrong, but a deposit can still prove them right.
    Doubtful(String),
    /// The watcher cannot pay any deposit.
    Blind(String),
}

/// A final block.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct SourceBlock {
    /// Its height.
    pub number: u64,
    /// Its hash.
    pub hash: Word,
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
    /// Whether it meets the watcher's conditions.
    pub is_selected: bool,
    /// The value that pays it, or why there is none.
    pub value: Result<Value, String>,
}

/// What log queries show. These events must never cause a payment, because their positions count
/// from the start of the block and not of the receipt.
pub type SourceLogs = BTreeMap<SourcePlace, Vec<SourceEvent>>;

/// A result of a [`DepositSource`]. After an error, the call can be repeated.
pub type Read<T> = Result<T, SourceError>;

/// Deposits as one trustee's endpoints show them. No single endpoint may be trusted.
#[async_trait]
pub trait DepositSource: Send + Sync {
    /// A copy that keeps the last final block of this moment.
    fn snapshot(&self) -> Box<dyn DepositSource>;

    /// Identifies the events that are read. A cursor is valid only for the same selection.
    fn selection(&self) -> String;

    /// What the ids of all events of this chain begin with. The transaction's hash follows.
    fn prefix(&self) -> String;

    /// Finds the last final block, and checks that the block which was read last is still there.
    /// Call this before the methods below.
    async fn refresh(&mut self, read: Option<SourceBlock>) -> Read<u64>;

    /// The last final block, as of the last refresh.
    fn last(&self) -> u64;

    /// The endpoints that failed in the last refresh, each with the cause.
    fn absent(&self) -> &[String];

    /// Fails if the endpoints no longer show the last final block.
    async fn ping(&self) -> Read<()>;

    /// Lists the logs of the first of these final blocks, and returns the last block that it listed.
    async fn step(&mut self, blocks: RangeInclusive<u64>) -> Read<(SourceLogs, SourceBlock)>;

    /// Lists the logs of one place again.
    async fn logs_at(&self, place: SourcePlace) -> Read<Vec<SourceEvent>>;

    /// Reads the events of a place from its receipts.
    async fn read(&self, place: SourcePlace) -> Read<Vec<SourceEvent>>;

    /// Like [`Self::read`], but with more time and memory.
    async fn read_patiently(&self, place: SourcePlace) -> Read<Vec<SourceEvent>>;

    /// The events of a transaction that is said to be in this block. There are none unless the
    /// transaction is final.
    async fn events_of(&self, hash: Word, block: Option<u64>) -> Read<Vec<SourceEvent>>;

    /// Compares the settings with the chain. `payable` says whether any event so far could be
    /// paid, and is `None` until an event is found.
    async fn sight(&self, payable: Option<bool>) -> Read<Sight>;
}

impl Clone for Box<dyn DepositSource> {
    fn clone(&self) -> Self {
        self.snapshot()
    }
}

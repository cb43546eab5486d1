//! The trait that every chain implements.

use std::collections::BTreeMap;
use std::sync::Arc;

use async_trait::async_trait;
use quorate_engine::{ChainAnswer, ChainAsk, Delivery};
use quorate_protocol::Rules;
pub use quorate_protocol::evm::ChainTransaction;
use quorate_protocol::evm::{Call, Word};

/// A block.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Block {
    /// Its height; 0 is the genesis.
    pub number: u64,
    /// Its hash.
    pub hash: Vec<u8>,
    /// Hash of the block before it.
    pub parent: Vec<u8>,
    /// What is in it, in order.
    pub transactions: Vec<BlockTransaction>,
}

/// A transaction in a block.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct BlockTransaction {
    /// Its hash.
    pub tx_hash: Vec<u8>,
    /// Who paid.
    pub account: String,
    /// The account's nonce.
    pub nonce: u64,
    /// What was sent.
    pub payload: Vec<u8>,
    /// It took effect; false when the chain reverted it.
    pub succeeded: bool,
}

/// Why a chain did not do what it was asked.
#[derive(Debug, thiserror::Error)]
pub enum ChainError {
    /// The endpoint is unreachable or refuses. Ask again.
    #[error("the chain is unavailable: {0}")]
    Unavailable(String),
    /// It is another chain than the rules name.
    #[error("this is chain {found:?}, not {expected:?}: check the chain's settings")]
    OtherChain {
        /// The one found.
        found: String,
        /// The one that the rules name.
        expected: String,
    },
    /// Somebody tampered with it.
    #[error("block {block} of the chain is not what it was: {reason}")]
    Tampered {
        /// Height of the first bad block.
        block: u64,
        /// What is wrong.
        reason: String,
    },
    /// The key cannot be used.
    #[error("chain key: {0}")]
    Key(String),
    /// A setting of the chain cannot be used.
    #[error("{0}")]
    Settings(String),
    /// The paying account, or what it rests on, is not what it must be: nothing is approved.
    #[error("the paying account is not as it must be: {0}")]
    Account(String),
}

/// How a chain is that is reached over a network, and this node's way to it.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Report {
    /// Height of the latest block.
    pub latest_block: u64,
    /// Its time, in seconds since the Unix epoch.
    pub latest_seconds: u64,
    /// Height of the last block that is final.
    pub final_block: u64,
    /// The paying account's next nonce at the latest block.
    pub next_nonce: u64,
    /// What is in it there, in wei.
    pub balance: Option<u128>,
    /// Seconds between two blocks, as measured.
    pub block_seconds: f64,
    /// Seconds until a block is final, as measured; 0 until one was seen to become so.
    pub finality_seconds: f64,
    /// The latest block's base fee, in wei for a unit of gas.
    pub base_fee: u128,
    /// What pays for gas, if this node delivers.
    pub wallet: Option<Wallet>,
    /// What is wrong now, the worst first.
    pub troubles: Vec<Trouble>,
    /// How many requests were sent to the endpoints since the node started, by method.
    pub requests: BTreeMap<String, u64>,
}

/// What speaks against a call that somebody is about to vote for.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Doubt {
    /// A stable name, such as `WOULD_FAIL`.
    pub reason: String,
    /// The same in human-readable form.
    pub detail: String,
}

/// The wallet that pays for gas.
#[derive(Clone, Debug, PartialEq)]
pub struct Wallet {
    /// Its address, with its checksum.
    pub address: String,
    /// What is in it, in wei.
    pub balance: u128,
    /// How many payments that is enough for, at today's fee.
    pub payments: u64,
}

/// Something that people should see to.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Trouble {
    /// What kind of thing.
    pub kind: TroubleKind,
    /// What is wrong and what to do, for people. No endpoint's path is in it: it may hold a
    /// key.
    pub detail: String,
}

/// What can be wrong with a chain or the way to it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum TroubleKind {
    /// A block that was final is another one now: nothing is observed until people have
    /// looked.
    FinalityBroken,
    /// Owners, code or settings of the paying account are not those of the rules: nothing
    /// is approved.
    AccountWrong,
    /// No endpoint answers.
    Away,
    /// Endpoints show different final blocks: nothing is observed.
    EndpointsDisagree,
    /// The latest block that any endpoint shows is too old.
    Stale,
    /// An endpoint refuses something that a payment needs.
    Refused,
    /// An endpoint's rate limit, or the operator's budget, delays requests.
    RateLimited,
    /// An endpoint is left out: behind the others, or of another chain.
    EndpointLeftOut,
    /// Blocks do not become final in time.
    FinalityLate,
    /// A payment waits for a lower fee, or a higher ceiling.
    FeeTooHigh,
    /// A payment waits for one before it.
    NonceBlocked,
    /// The wallet is nearly empty.
    WalletLow,
    /// Something else sends from the wallet.
    WalletShared,
}

/// A chain, through one endpoint. Every handle may be used by many tasks at once.
#[async_trait]
pub trait Chain: Send + Sync + 'static {
    /// Answers an engine: what is there for (account, nonce), at which depth (1 is the
    /// head itself); sign without sending; send. Looking needs no key, and neither a
    /// preparation nor a look changes anything.
    async fn ask(&self, ask: ChainAsk) -> ChainAnswer;

    /// [`Self::ask`] for each, in no order; the answers are in that of the questions.
    async fn ask_all(&self, asks: Vec<ChainAsk>) -> Vec<ChainAnswer> {
        futures_util::future::join_all(asks.into_iter().map(|ask| self.ask(ask))).await
    }

    /// The latest blocks, newest first, at most `limit`.
    ///
    /// # Errors
    /// [`ChainError::Unavailable`].
    async fn recent_blocks(&self, limit: usize) -> Result<Vec<Block>, ChainError>;

    /// Signs the Keccak-256 of a message with this trustee's chain key, if the paying
    /// account is as it must be: 65 bytes.
    ///
    /// # Errors
    /// [`ChainError::Key`] when there is none, [`ChainError::Account`], or
    /// [`ChainError::Unavailable`] while nobody knows.
    async fn approve(&self, _message: &[u8]) -> Result<Vec<u8>, ChainError> {
        Err(ChainError::Key("this chain takes no approvals".into()))
    }

    /// How the chain is and this node's way to it; none for one that is a file.
    fn report(&self) -> Option<Report> {
        None
    }

    /// The hash of the chain's own transaction that carried the account's transaction
    /// `tx_hash` in a final block, if an endpoint shows it.
    async fn transaction(&self, _tx_hash: &Word, _block: u64) -> Option<Word> {
        None
    }

    /// The transactions of the account that were found since the last call.
    fn take_transactions(&self) -> Vec<ChainTransaction> {
        Vec::new()
    }

    /// Simulates a call from the paying account, and returns what speaks against it.
    ///
    /// # Errors
    /// [`ChainError::Unavailable`] when no endpoint simulates it.
    async fn simulate(&self, _call: &Call) -> Result<Option<Doubt>, ChainError> {
        Err(ChainError::Settings("this chain takes no calls".into()))
    }

    /// The gas limit with which any wallet can send an approval to the paying account.
    ///
    /// # Errors
    /// [`ChainError::Unavailable`] when it cannot be measured.
    async fn gas_to_send(&self, _approval: &Delivery) -> Result<u64, ChainError> {
        Err(ChainError::Settings("this chain takes no approvals".into()))
    }

    /// Says who must own the paying account from now on.
    fn expect_owners(&self, _owners: Ownership) {}

    /// Which kind this is: "ledger", "ethereum".
    fn kind(&self) -> &'static str;
}

/// Who must own the paying account.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Ownership {
    /// The rules in force.
    pub rules: Arc<Rules>,
    /// Those that are decided: the chain shows their owners before the log does.
    pub next: Option<Arc<Rules>>,
    /// The node has caught up with the replicated log. Until then the rules may be old ones,
    /// and other owners on the chain are no reason for an alert.
    pub is_current: bool,
}

impl From<Arc<Rules>> for Ownership {
    fn from(rules: Arc<Rules>) -> Self {
        Self {
            rules,
            next: None,
            is_current: true,
        }
    }
}

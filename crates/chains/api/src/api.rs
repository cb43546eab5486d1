//! Defines [`Chain`], the trait that every chain implements, with its errors and health reports.

pub mod history;
mod traits;

use std::collections::BTreeMap;
use std::sync::Arc;

use quorate_invoice::Finding;
use quorate_protocol::Rules;
use quorate_protocol::message::Message;
use quorate_protocol::payment::{Address, Token};
pub use quorate_protocol::settlement::ChainTransaction;
use quorate_protocol::wire::{Mention, Warning};

pub use self::traits::{
    Books, Chain, ContractAccount, Monitor, MovingAccount, Parts, PaymentChecks, SigningChain,
    no_attempts,
};

/// A block.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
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
    /// The paying account.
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
    /// Blocks have not included a command's transaction. The message has the remedy.
    #[error("{0}")]
    PassedOver(String),
    /// It is another chain than the rules name.
    #[error(
        "this is chain {found:?}, but the rules require {expected:?}: check the chain settings"
    )]
    OtherChain {
        /// The one found.
        found: String,
        /// The one that the rules name.
        expected: String,
    },
    /// Somebody tampered with it.
    #[error("block {block} of the chain has been modified: {reason}")]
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
    /// The paying account, or a contract that it depends on, does not match the rules. Nothing is
    /// approved.
    #[error("the paying account does not match the rules: {0}")]
    Account(String),
}

impl From<quorate_settings::ConfigError> for ChainError {
    fn from(error: quorate_settings::ConfigError) -> Self {
        Self::Settings(error.to_string())
    }
}

/// The health of a remote chain and of this node's connection to it.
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
    /// What is in it there, in the smallest unit of the native asset.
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

/// What the account needs beside the amounts of some payments, in the smallest native unit.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Cost {
    /// The estimated fee.
    pub fee: u128,
    /// What must stay in the account.
    pub reserve: u128,
}

/// A reason not to vote for a call, found by simulating it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Doubt {
    /// What was found.
    pub reason: Finding,
    /// The same in human-readable form.
    pub detail: String,
    /// The facts that the description mentions.
    pub mentions: Vec<Mention>,
}

impl Doubt {
    /// A doubt with this name and this description.
    pub fn new(reason: Finding, detail: impl Into<Message>) -> Self {
        let Message { text, mentions } = detail.into();
        Self {
            reason,
            detail: text,
            mentions,
        }
    }
}

impl From<Doubt> for Warning {
    fn from(doubt: Doubt) -> Self {
        doubt
            .reason
            .warning(Message::new(&doubt.detail, &doubt.mentions))
    }
}

/// What the chain's state says about a payment, before anybody approves it.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Inspection {
    /// Why the payee or the token cannot be paid correctly, or may not be what was meant.
    pub doubt: Option<Doubt>,
    /// The token's decimals, if the chain fixes them.
    pub decimals: Option<u32>,
    /// What the payment costs beside its amount and its fee, as a sentence.
    pub cost: String,
}

/// What the chain says about a token's decimals.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Decimals {
    /// The token has so many.
    Stated(u32),
    /// The chain or this token fixes none, so only the address book can say.
    Unstated,
    /// There is no token at this address.
    NoToken,
}

/// What a simulation of contract calls has shown.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct SimulationResult {
    /// Why the calls would fail, or would pay nothing. No node votes for such a request.
    pub failure: Option<Doubt>,
    /// What else a trustee should know.
    pub warnings: Vec<Doubt>,
    /// The gas that the calls take, unless they revert.
    pub gas: Option<u64>,
    /// The balances and allowances that change.
    pub changes: Vec<Change>,
    /// A sentence that says what was compared. It is empty if nothing was.
    pub scope: String,
}

/// A balance or an allowance of the account before and after some calls. A larger amount than
/// these fields hold is `u128::MAX`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Change {
    /// The asset.
    pub token: Token,
    /// Who may take the tokens, if this is an allowance.
    pub spender: Option<Address>,
    /// The amount before.
    pub before: u128,
    /// The amount after.
    pub after: u128,
}

/// The wallet that pays for gas.
#[derive(Clone, Debug, PartialEq)]
pub struct Wallet {
    /// Its address, with its checksum.
    pub address: String,
    /// What is in it, as if the native asset had 18 decimals like ether.
    pub balance: u128,
    /// How many payments that is enough for, at today's fee.
    pub payments: u64,
}

/// A problem that needs an operator's attention.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Trouble {
    /// What kind of thing.
    pub kind: TroubleKind,
    /// A human-readable description of the problem and its remedy. It never includes an endpoint's
    /// path, which may hold an API key.
    pub detail: String,
}

impl Trouble {
    /// A problem of this kind.
    pub fn new(kind: TroubleKind, detail: impl ToString) -> Self {
        let detail = detail.to_string();
        Self { kind, detail }
    }
}

/// The kinds of problem with a chain or the connection to it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum TroubleKind {
    /// A final block was replaced. Nothing is observed until an operator has investigated.
    FinalityBroken,
    /// Owners, code or settings of the paying account are not those of the rules: nothing
    /// is approved.
    AccountWrong,
    /// No endpoint answers.
    Away,
    /// Endpoints show different final blocks: nothing is observed.
    EndpointsDisagree,
    /// The latest block that the endpoints show is too old.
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
    /// The trustees may have money that no payment will use, such as at an earlier epoch's address.
    MoneyLeftBehind,
    /// No endpoint estimates fees, so transactions start at the lowest rate.
    NoFeeEstimate,
}

/// Who must own the paying account.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Ownership {
    /// The rules in force.
    pub rules: Arc<Rules>,
    /// Rules that are decided but not yet in force. Their owners appear on the chain before the
    /// change appears in the replicated log.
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

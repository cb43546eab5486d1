//! Defines [`History`], through which an account statement reads the past of the paying account.

use std::ops::RangeInclusive;
use std::time::{Duration, Instant};

use async_trait::async_trait;
use parking_lot::Mutex;
use quorate_protocol::payment::{Address, Token};

use super::ChainError;

/// A fact about the past, or the reason why no endpoint shows it. Asking again does not
/// help, whereas it may help after a [`ChainError`].
pub type Kept<T> = Result<T, String>;

/// The time of the final block that was last asked for. Many payments share it.
#[derive(Debug, Default)]
pub struct LastBlockTime(Mutex<Option<BlockTime>>);

#[derive(Clone, Copy, Debug)]
struct BlockTime {
    height: u64,
    time_ms: u64,
    read_at: Instant,
}

impl LastBlockTime {
    /// If finality breaks, another block gets the same height. A node stores the time of a payment's
    /// block for good, so an old answer must not be used.
    const HOLDS: Duration = Duration::from_secs(2);

    /// The time of this block, if it has just been read.
    pub fn get(&self, height: u64) -> Option<u64> {
        let last = (*self.0.lock())?;
        (last.height == height && last.read_at.elapsed() < Self::HOLDS).then_some(last.time_ms)
    }

    /// Notes what has just been read.
    pub fn set(&self, height: u64, time_ms: u64) {
        let read_at = Instant::now();
        *self.0.lock() = Some(BlockTime {
            height,
            time_ms,
            read_at,
        });
    }
}

/// The way in which a movement changes a balance.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Flow {
    /// Money has arrived from outside the account.
    In,
    /// Money was sent, with or without an approval.
    Out,
    /// The account has paid a fee in the native asset.
    Fee,
}

/// A change of a balance that the chain has recorded.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Movement {
    /// Its direction.
    pub flow: Flow,
    /// The asset.
    pub token: Token,
    /// The amount in the asset's smallest unit. A larger amount than this holds is `u128::MAX`.
    pub units: u128,
    /// The sender or the recipient, if the chain names one.
    pub counterparty: Option<Address>,
    /// The hash of the transaction.
    pub transaction: Vec<u8>,
    /// The block of the transaction.
    pub block: u64,
}

/// What some consecutive blocks hold.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Stretch {
    /// The last of the blocks.
    pub last: u64,
    /// The movements, oldest first.
    pub movements: Vec<Movement>,
    /// A sentence that says which movements of these blocks cannot be listed, and why.
    pub missing: Option<String>,
    /// The account has sent a transaction outside the cluster, so a difference is real.
    pub has_outside_spend: bool,
}

impl Stretch {
    /// Blocks without movements, up to this one.
    pub fn empty(last: u64) -> Self {
        Self {
            last,
            ..Self::default()
        }
    }
}

/// The final blocks, as one statement reads them. The account includes its addresses of all epochs.
///
/// The caller asks for the opening balances, then for the movements in the order of the blocks, and
/// then for the closing balances. A call that has failed can be repeated.
///
/// Each call runs under a [`Meter`](crate::rpc::Meter), which may drop it at any request. The caller
/// then asks only for the closing balances. A chain that can tell how many requests the remaining
/// blocks need says so early, with [`Pool::announce`](crate::rpc::Pool::announce).
#[async_trait]
pub trait History: Send + Sync {
    /// The last final block.
    async fn last_final(&mut self) -> Result<u64, ChainError>;

    /// The time of a block after block 0, in milliseconds since the Unix epoch. A block whose time is
    /// missing counts as old, and a period whose end rests on that is incomplete.
    async fn time_ms(&mut self, block: u64) -> Result<Kept<u64>, ChainError>;

    /// The balance after a block. A larger balance than the type holds is `u128::MAX`.
    async fn balance(&mut self, token: &Token, block: u64) -> Result<Kept<u128>, ChainError>;

    /// The movements of these assets in the first of these blocks, as many as fit into one step.
    async fn movements(
        &mut self,
        tokens: &[Token],
        blocks: RangeInclusive<u64>,
    ) -> Result<Stretch, ChainError>;

    /// Whether [`Self::movements`] lists all deposits.
    fn lists_deposits(&self) -> bool;

    /// A sentence that says why [`Self::movements`] has listed only fees, if that is so.
    fn search_note(&self) -> Option<String> {
        None
    }

    /// A sentence that says who pays the fees, unless the account does.
    fn fee_note(&self) -> Option<&'static str>;
}

//! What the world needs from the model of a chain with attempts. A model is both the chain and each
//! node's client, which it builds around the product's planner.
//!
//! A price is for a million units of size, as the planners have it. On Bitcoin, one vB is 1,000 units.

use std::collections::BTreeMap;

use fastrand::Rng;
use quorate_engine::Sighting;
use quorate_protocol::attempt::{Attempt, AttemptId, Ceilings, Draft, Plan, Task, Work};
use quorate_protocol::sends::Sent;
use quorate_protocol::wire::{ChainOutcome, Reservation};
use quorate_protocol::{NodeId, Rules};

use crate::calls::Output;
use crate::world::chain::Mined;

/// How many attempts a flood has.
pub(super) const FLOOD: u64 = 40;

/// The words with which a mempool keeps a transaction that the owners have made outside Quorate.
pub(super) const OUTSIDE: &str = "the owners have spent the same coin";

/// What a transaction does, according to its bytes.
pub(crate) struct Content {
    /// What goes to other addresses than the account's.
    pub(crate) outputs: Vec<Output>,
    /// The part of the fee that depends on the price.
    pub(crate) fee: u64,
    /// The size for which an honest proposer would pay.
    pub(crate) size: u64,
}

impl Content {
    pub(crate) fn price(&self) -> u64 {
        self.fee.saturating_mul(1_000_000) / self.size
    }

    pub(crate) fn fee_at(&self, price: u64) -> u64 {
        price.saturating_mul(self.size).div_ceil(1_000_000)
    }
}

/// An attempt that some node has signed.
pub(crate) struct Candidate {
    /// It has every signature that exists, whether or not the log has it.
    pub(crate) attempt: Attempt,
    pub(crate) content: Content,
    /// When it was first signed.
    pub(crate) signed_ms: u64,
    /// Whether anybody can send it. On Solana, that takes the signature of the proposer's wallet.
    pub(super) is_public: bool,
    /// Whether a mempool has preferred a transaction that the log does not show as complete. That is
    /// either the owners' own, or one that makes a payment which this attempt cancels.
    pub(crate) is_outbid: bool,
    /// Whether an endpoint has said that its mempool has this attempt or a rival.
    pub(crate) was_held: bool,
    /// What its outputs do for each nonce, according to the first signer's ballots.
    pub(super) effects: Vec<Mined>,
}

pub(super) type Candidates = BTreeMap<AttemptId, Candidate>;

/// What it takes to get into a block.
#[derive(Clone, Copy, Default)]
pub(crate) struct Market {
    /// The price on which the estimates are based.
    pub(crate) price: u64,
    /// What the mempools demand.
    pub(crate) minimum: u64,
    /// What blocks demand in addition, without anybody saying so.
    pub(crate) landing: u64,
    pub(super) is_empty: bool,
}

impl Market {
    pub(crate) fn demanded(self) -> u64 {
        self.price.max(self.minimum)
    }
}

/// One process, as it asks its endpoint.
pub(crate) struct Asker<'a> {
    pub(super) place: usize,
    pub(super) node_id: &'a NodeId,
    pub(super) work: &'a Work,
    pub(super) now_ms: u64,
    /// The latest block that the endpoint shows.
    pub(super) height: u64,
    /// Selects the endpoint's lie. All lying endpoints agree, as if they belonged to one provider.
    pub(super) lie: Option<u64>,
    pub(super) is_spoiler: bool,
    /// The estimate, or 0 without one.
    pub(super) price: u64,
    pub(super) ceilings: Ceilings,
    pub(super) market: Market,
}

impl Asker<'_> {
    pub(super) fn is_given_up(&self, nonce: u64) -> bool {
        self.work
            .items
            .get(&nonce)
            .is_some_and(|it| it.task == Task::Cancel)
    }
}

/// What an account has of the token.
#[derive(Clone, Copy, Default)]
pub(crate) struct Tokens {
    pub(crate) held: u64,
    /// The sum of all that has ever arrived.
    pub(crate) received: u64,
}

impl Tokens {
    pub(crate) fn receive(&mut self, units: u64) {
        self.held += units;
        self.received += units;
    }
}

/// A chain and its clients.
pub(crate) trait Model: Send {
    /// The price with which the market begins.
    fn usual_price(&self) -> u64;

    /// At least the fee of the smallest payment at a price.
    fn least_fee(&self, rules: &Rules, price: u64) -> u64;

    /// The account, as a transaction names it.
    fn address(&self, rules: &Rules) -> Vec<u8>;

    fn read(&self, attempt: &Attempt) -> Option<Content>;

    fn height(&self) -> u64;

    /// Whether the next block could take a transaction that has its signatures.
    fn is_next(&self, candidate: &Candidate) -> bool;

    /// The same for any future block.
    fn may_execute(&self, candidate: &Candidate, all: &Candidates) -> bool;

    /// Offers a transaction to the mempool.
    fn relay(&mut self, market: Market, candidate: &Candidate, bytes: &[u8]) -> Sent;

    /// Makes a block that begins with `private`, whatever its fee is. Returns its transactions, and
    /// whether each has succeeded.
    fn mine(
        &mut self,
        market: Market,
        private: Option<&Candidate>,
        all: &Candidates,
    ) -> Vec<(AttemptId, bool)>;

    /// Undoes blocks, if this chain can. Returns the first height, and the final transactions in them.
    fn reorganise(&mut self, _depth: u32, _is_lost: bool) -> Option<(u64, Vec<AttemptId>)> {
        None
    }

    fn drop_waiting(&mut self);

    /// Whether a transaction waits that may still change the account.
    fn is_busy(&self) -> bool {
        false
    }

    fn deposit(&mut self, rules: &Rules, units: u64, times: u8);

    /// The account's money, with pending deposits and without dust.
    fn balance(&self, rules: &Rules) -> u64;

    fn tokens(&self, _rules: &Rules) -> Tokens {
        Tokens::default()
    }

    /// The account's tokens, if this model has any.
    fn tokens_mut(&mut self, _rules: &Rules) -> Option<&mut Tokens> {
        None
    }

    /// What the smallest transaction can spend.
    fn at_hand(&self, rules: &Rules) -> u64 {
        self.balance(rules)
    }

    /// t owners send a transaction outside Quorate, which leaves at most so much in the account.
    fn recover(&mut self, rules: &Rules, left: u64) -> Option<()>;

    /// Whether no payment can follow from the starting point of these rules.
    fn is_lost(&self, _rules: &Rules) -> bool {
        false
    }

    /// Prepares another starting point for the same account, if this chain has such a thing.
    fn new_start(&mut self, _rules: &Rules, _is_mistyped: bool) -> Option<String> {
        None
    }

    /// Runs the process's planner.
    fn plan(&mut self, asker: &Asker<'_>) -> Plan;

    /// Tells that planner the answer to a send.
    fn sent(&mut self, asker: &Asker<'_>, id: AttemptId, answer: Sent);

    /// What became of a nonce, or `None` if the client cannot say.
    fn look(
        &mut self,
        asker: &Asker<'_>,
        reservation: &Reservation,
        is_concluded: bool,
    ) -> Option<Sighting>;

    /// What the liar `spoiler` proposes where an honest node would propose this.
    fn spoil(
        &mut self,
        asker: &Asker<'_>,
        rng: &mut Rng,
        honest: Option<Draft>,
    ) -> Option<Vec<Draft>>;

    /// Drops what a process has in memory.
    fn forget(&mut self, place: usize);
}

/// A result on a chain whose observations name no block hash.
pub(super) fn seen(outcome: ChainOutcome, tx_hash: &[u8], block_number: u64) -> Sighting {
    Sighting::Final {
        outcome,
        tx_hash: tx_hash.into(),
        block_number,
        block_hash: Vec::new(),
    }
}

/// The fees of a spoiler's attempts, in the place of one honest fee.
pub(super) fn spoiled_fees(rng: &mut Rng, fee: u64) -> std::ops::Range<u64> {
    let (percent, copies) = match rng.u32(0..12) {
        0 => (500, FLOOD),
        1 => (100, FLOOD),
        2 | 3 => (rng.u64(300..5_000), 1),
        // Only some members accept these, or all accept them narrowly.
        4..10 => ([45, 51, 60, 170, 199, 220][rng.usize(0..6)], 1),
        _ => (100, 2),
    };
    let first = fee * percent / 100 + 1;
    first..first + copies
}

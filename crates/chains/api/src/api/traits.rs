//! Defines [`Chain`], its optional [`Parts`], and [`SigningChain`]. No check has a default, so a chain
//! that forgets one does not compile. A method fails with [`ChainError::Unavailable`] if no endpoint can answer now.

use std::sync::Arc;

use async_trait::async_trait;
use quorate_engine::{ChainAnswer, ChainAsk, Delivery, LookHint};
use quorate_protocol::attempt::{Attempt, Work};
use quorate_protocol::payment::{Address, Token, Transfer};
use quorate_protocol::wire::Reservation;
use quorate_protocol::{Rules, TxId, Value};

use super::history::{History, Kept};
use super::{
    Block, ChainError, ChainTransaction, Cost, Decimals, Doubt, Inspection, Ownership, Report,
    SimulationResult,
};

/// A chain, as one node reads it. Nothing that is reachable from here signs or sends. Many tasks may
/// use it at once.
#[async_trait]
pub trait Chain: Send + Sync + 'static {
    /// Answers [`ChainAsk::Look`] with what the chain shows at a reservation's account and nonce.
    async fn look_up(&self, reservation: Reservation, hint: LookHint) -> ChainAnswer;

    /// Answers [`ChainAsk::Plan`]. Later looks recognise the attempts of this work.
    async fn plan_for(&self, work: Arc<Work>) -> ChainAnswer;

    /// The latest blocks, newest first, at most `limit`.
    async fn recent_blocks(&self, limit: usize) -> Result<Vec<Block>, ChainError>;

    /// What else it can do.
    fn parts(&self) -> Parts<'_>;

    /// Which kind this is, such as "ledger", "ethereum" or "none".
    fn kind(&self) -> &'static str;
}

/// The handle that signs with the chain key, and sends. It signs whatever it is given, so only a node's
/// driver and the commands that repair or recover hold it. All other code gets a [`Chain`].
#[async_trait]
pub trait SigningChain: Chain {
    /// Answers [`ChainAsk::Sign`] with this trustee's signatures of an attempt.
    async fn sign_attempt(&self, attempt: Arc<Attempt>) -> ChainAnswer;

    /// Signs a message of the chain's `Settlement`, if the account is a contract. It fails with
    /// [`ChainError::Key`] without a key, and with [`ChainError::Account`] unless the account matches
    /// the rules.
    async fn approve(&self, _message: &[u8]) -> Result<Vec<u8>, ChainError> {
        Err(ChainError::Settings("this chain has no approvals".into()))
    }

    /// Answers [`ChainAsk::Deliver`].
    async fn send(&self, delivery: Delivery) -> ChainAnswer;

    /// Drops the deliveries that the client has taken, and ends their sends and repeats.
    fn recall_sends(&self);

    /// Answers any request of an engine.
    async fn ask(&self, ask: ChainAsk) -> ChainAnswer {
        match ask {
            ChainAsk::Look { reservation, hint } => self.look_up(reservation, hint).await,
            ChainAsk::Plan(work) => self.plan_for(work).await,
            ChainAsk::Sign(attempt) => self.sign_attempt(attempt).await,
            ChainAsk::Deliver(delivery) => self.send(delivery).await,
        }
    }

    /// Runs [`Self::ask`] for each request, in any order. The answers are in the order of the
    /// requests.
    async fn ask_all(&self, asks: Vec<ChainAsk>) -> Vec<ChainAnswer> {
        futures_util::future::join_all(asks.into_iter().map(|ask| self.ask(ask))).await
    }
}

/// What a chain without attempts answers when it is asked to plan or to sign one.
pub fn no_attempts() -> ChainAnswer {
    ChainAnswer::Unavailable("this chain has no attempts".into())
}

/// What only some chains can do. A chain on a network names every field.
pub struct Parts<'a> {
    /// A local file has none.
    pub monitor: Option<&'a dyn Monitor>,
    /// Without it, no payment is checked against the chain.
    pub payment_checks: Option<&'a dyn PaymentChecks>,
    /// Without it, there are no balances and no statements.
    pub books: Option<&'a dyn Books>,
    /// Only an account that is a contract has one.
    pub contract: Option<&'a dyn ContractAccount>,
    /// Only an account whose address changes with its members has one.
    pub moving: Option<&'a dyn MovingAccount>,
}

impl Parts<'_> {
    /// The parts of a cluster without a chain.
    pub const NONE: Self = Self {
        monitor: None,
        payment_checks: None,
        books: None,
        contract: None,
        moving: None,
    };
}

/// Follows an account on a network. No method asks an endpoint.
pub trait Monitor: Sync {
    /// The health of the chain and of the connection to it.
    fn report(&self) -> Report;

    /// The transactions of the account that were found since the last call.
    fn take_transactions(&self) -> Vec<ChainTransaction>;

    /// A transaction's hash as the chain's own tools write it.
    fn hash_text(&self, hash: &[u8]) -> String;

    /// What so many payments would cost now, if the account pays its own fees.
    fn cost(&self, payments: usize) -> Option<Cost>;

    /// The ids of recent transactions that have spent the account's money, and that no
    /// [`ChainAsk::Plan`] has named.
    fn unknown_spends(&self) -> Vec<[u8; 32]>;

    /// Says who must own the paying account from now on.
    fn expect_owners(&self, owners: Ownership);
}

/// Examines payments before anybody approves them.
#[async_trait]
pub trait PaymentChecks: Sync {
    /// Reads a token's decimals. A chain that fixes none answers without an endpoint.
    async fn decimals(&self, token: &Address) -> Result<Decimals, ChainError>;

    /// Inspects the payees and tokens of many payments with few requests. The answer is empty if only
    /// a simulation can tell.
    async fn inspect(&self, transfers: &[Transfer]) -> Result<Vec<Inspection>, ChainError>;

    /// Simulates a value, and returns what speaks against it.
    async fn simulate(&self, value: &Value) -> Result<Option<Doubt>, ChainError>;

    /// Simulates many values with few requests, and says of each whether nothing speaks against it. No
    /// value may pass because of another one's effect. Only [`Self::simulate`] can judge the others.
    async fn simulate_list(&self, values: &[Value]) -> Result<Vec<bool>, ChainError>;
}

/// Reads the account's balances and its past.
#[async_trait]
pub trait Books: Sync {
    /// The balance at the latest block, in the smallest unit of an asset, and at most `u128::MAX`. It
    /// fails with [`ChainError::Settings`] if the address is not a token.
    async fn balance(&self, token: Token) -> Result<u128, ChainError>;

    /// The chain's own transaction that carried the account's transaction `hash` in a final block. The
    /// block is 0 if observations name none.
    async fn transaction(
        &self,
        hash: &[u8; 32],
        block: u64,
    ) -> Result<Kept<ChainTransaction>, ChainError>;

    /// What these tokens have logged as sent by the account during its transaction `hash`. Only on a
    /// chain with contracts can that differ from what was signed, so other chains return nothing.
    /// The flag is false if the contract that delivered the transaction could have taken them itself.
    async fn sent(
        &self,
        _hash: &[u8; 32],
        _block: u64,
        _tokens: &[Token],
        _signed: &[Transfer],
    ) -> Result<Kept<(Vec<Transfer>, bool)>, ChainError> {
        Ok(Ok((Vec::new(), true)))
    }

    /// The time of a final block in milliseconds since the Unix epoch, or 0 if the block has no time.
    async fn block_time_ms(&self, number: u64) -> Result<Kept<u64>, ChainError>;

    /// Waits until the budget of requests has room that payments do not need.
    async fn spare_turn(&self);

    /// Begins to read the account's past for one statement.
    async fn history(&self) -> Result<Box<dyn History>, ChainError>;
}

/// An account that gets another address with other keys, so that money can stay behind.
#[async_trait]
pub trait MovingAccount: Sync {
    /// What the address of the present or an earlier epoch holds of an asset. Dust does not count,
    /// because moving it costs more than it is worth.
    async fn held_at(&self, epoch: &Rules, token: Token) -> Result<u128, ChainError>;

    /// How much of the native asset a handover would have to leave out now.
    async fn beyond_handover(&self) -> Result<u128, ChainError>;

    /// Whether [`Self::held_at`] costs a request to an endpoint.
    fn asks_endpoints(&self) -> bool;
}

/// An account that is a contract, which checks its owners' approvals and calls other contracts.
#[async_trait]
pub trait ContractAccount: Sync {
    /// Simulates a contract call, or a batch with its `calls`. With `tokens`, it also compares the
    /// account's balances of them, and of the contracts that are called. Without them, the answer
    /// about a single call says only whether it would fail.
    async fn try_calls(
        &self,
        value: &Value,
        calls: &[u8],
        tokens: Option<&[Address]>,
    ) -> Result<SimulationResult, ChainError>;

    /// Whether an earlier cluster that owned the account has used the payment marker of each of these ids.
    async fn paid_earlier(&self, markers: &[TxId]) -> Result<Vec<bool>, ChainError>;

    /// The gas limit with which any wallet can send an approval to the account.
    async fn gas_to_send(&self, approval: &Delivery) -> Result<u64, ChainError>;
}

/// What a missing part means for its callers.
impl dyn Chain {
    /// [`Monitor::report`], or `None` for a local file.
    pub fn report(&self) -> Option<Report> {
        Some(self.parts().monitor?.report())
    }

    /// [`Monitor::hash_text`], or hexadecimal digits for a local file.
    pub fn hash_text(&self, hash: &[u8]) -> String {
        let own = self.parts().monitor.map(|it| it.hash_text(hash));
        own.unwrap_or_else(|| format!("0x{}", hex::encode(hash)))
    }

    /// [`Monitor::cost`]. A local file has no fees.
    pub fn cost(&self, payments: usize) -> Option<Cost> {
        self.parts().monitor?.cost(payments)
    }

    /// [`Monitor::expect_owners`]. The account of a local file has no owners.
    pub fn expect_owners(&self, owners: Ownership) {
        if let Some(monitor) = self.parts().monitor {
            monitor.expect_owners(owners);
        }
    }

    /// [`PaymentChecks::inspect`]. A local file finds nothing.
    pub async fn inspect(&self, transfers: &[Transfer]) -> Result<Vec<Inspection>, ChainError> {
        match self.parts().payment_checks {
            Some(payment_checks) => payment_checks.inspect(transfers).await,
            None => Ok(Vec::new()),
        }
    }

    /// [`PaymentChecks::decimals`]. A local file states none.
    pub async fn decimals(&self, token: &Address) -> Result<Decimals, ChainError> {
        match self.parts().payment_checks {
            Some(payment_checks) => payment_checks.decimals(token).await,
            None => Ok(Decimals::Unstated),
        }
    }

    /// [`PaymentChecks::simulate`]. A local file finds nothing.
    pub async fn simulate(&self, value: &Value) -> Result<Option<Doubt>, ChainError> {
        match self.parts().payment_checks {
            Some(payment_checks) => payment_checks.simulate(value).await,
            None => Ok(None),
        }
    }

    /// [`PaymentChecks::simulate_list`]. In a local file, everything passes.
    pub async fn simulate_list(&self, values: &[Value]) -> Result<Vec<bool>, ChainError> {
        match self.parts().payment_checks {
            Some(payment_checks) => payment_checks.simulate_list(values).await,
            None => Ok(vec![true; values.len()]),
        }
    }

    /// Its [`Books`], or an error for the user.
    pub fn books(&self) -> Result<&dyn Books, ChainError> {
        let none = || ChainError::Settings("this chain does not have balances".into());
        self.parts().books.ok_or_else(none)
    }

    /// [`Books::balance`].
    pub async fn balance(&self, token: Token) -> Result<u128, ChainError> {
        self.books()?.balance(token).await
    }

    /// Its [`ContractAccount`], or an error for the user.
    pub fn contract(&self) -> Result<&dyn ContractAccount, ChainError> {
        let none = || ChainError::Settings("this chain has no contract calls".into());
        self.parts().contract.ok_or_else(none)
    }

    /// [`ContractAccount::try_calls`].
    pub async fn try_calls(
        &self,
        value: &Value,
        calls: &[u8],
        tokens: Option<&[Address]>,
    ) -> Result<SimulationResult, ChainError> {
        self.contract()?.try_calls(value, calls, tokens).await
    }
}

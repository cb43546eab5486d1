//! Answers the engine and the node for a chain whose account is read by polling. The chain supplies
//! a [`Follower`], and nothing is concluded from it unless its last poll has succeeded.

use std::sync::Arc;
use std::time::{Duration, Instant, SystemTime};

use async_trait::async_trait;
use futures_util::{Stream, StreamExt as _, stream};
use parking_lot::Mutex;
use quorate_engine::{ChainAnswer, Delivery, LookHint, Sighting};
use quorate_protocol::attempt::{Attempt, Plan, Work};
use quorate_protocol::payment::{Address, Token, Transfer};
use quorate_protocol::wire::Reservation;
use quorate_protocol::words::duration;
use quorate_protocol::{Rules, RulesDigest, Value};
use quorate_signer::{AccountKey, SignError};

use crate::api::history::{History, Kept, LastBlockTime};
use crate::api::{
    Block, Books, Chain, ChainError, ChainTransaction, Cost, Decimals, Doubt, Inspection, Monitor,
    MovingAccount, Ownership, Parts, PaymentChecks, Report, SigningChain, Trouble, TroubleKind,
};
use crate::poller::{Poller, Progress};
use crate::provider::Setup;
use crate::rpc::{Pool, RpcError};

/// Blocks become final within seconds, so an older one means trouble.
const STALE: Duration = Duration::from_secs(300);

/// How long one step of a poll starts further requests. The rest waits for the next poll, so under a
/// rate limit the oldest payments are sent before the newest are simulated.
pub const SLICE: Duration = Duration::from_secs(2);

/// An idle node compares its endpoints in one of so many polls.
const COMPARED: u64 = 5;

/// Runs requests in their order and a few at a time, and starts none after [`SLICE`].
pub fn sliced<F: Future>(pool: &Pool, all: Vec<F>) -> impl Stream<Item = F::Output> + use<F> {
    let began = Instant::now();
    let at_once = if pool.limits().is_empty() { 6 } else { 2 };
    stream::iter(all.into_iter().take_while(move |_| began.elapsed() < SLICE)).buffered(at_once)
}

/// Says so if the last final block, whose time is given in seconds since the Unix epoch, is too old.
pub fn stale(seconds: u64) -> Option<String> {
    let now = SystemTime::UNIX_EPOCH.elapsed().unwrap_or_default();
    let age = Some(now.saturating_sub(Duration::from_secs(seconds))).filter(|age| *age > STALE)?;
    Some(format!(
        "the last final block is {} old: check whether the chain has halted, or use another endpoint",
        duration(age.as_millis() as u64)
    ))
}

/// The last final block that a poll has read.
#[derive(Clone, Copy, Debug, Default)]
pub struct FinalBlock {
    /// Its height.
    pub height: u64,
    /// Its time, in seconds since the Unix epoch.
    pub seconds: u64,
}

/// What only the chain knows. The methods mean the same as those of [`Chain`] and its [`Parts`].
#[async_trait]
pub trait Follower: Send + Sync + 'static {
    /// See [`Chain::kind`].
    const KIND: &'static str;

    /// Its endpoints.
    fn pool(&self) -> &Pool;

    /// Reads the account, after it has compared the endpoints if `compares` is set.
    async fn read(&self, work: &Work, compares: bool) -> Result<FinalBlock, Trouble>;

    /// Sends and simulates for a [`SLICE`] each, and returns whether more is due at once. A failure
    /// concerns one payment, and becomes the cause of its wait.
    async fn act(&self, work: &Work) -> bool;

    /// Says what to propose, sign and send.
    fn plan(&self, work: &Work) -> Plan;

    /// Signs an attempt.
    async fn sign(key: &AccountKey, attempt: &Attempt) -> Result<Vec<u8>, SignError>;

    /// Keeps a transaction for [`Self::act`], and returns whether it is new.
    async fn deliver(&self, work: &Work, delivery: Delivery) -> Result<bool, String>;

    /// Drops all that [`Self::deliver`] has kept. Sends must run under a lease of [`Pool::recall`].
    fn clear_outbox(&self);

    /// Says what has used a nonce.
    async fn look(
        self: &Arc<Self>,
        work: &Work,
        reservation: Reservation,
        hint: LookHint,
    ) -> Result<Sighting, String>;

    /// The account's part of [`Monitor::report`], once it has been read.
    fn report(&self, work: &Work) -> Report;

    /// See [`Monitor::take_transactions`].
    fn take_transactions(&self) -> Vec<ChainTransaction>;

    /// See [`Monitor::hash_text`].
    fn hash_text(hash: &[u8]) -> String;

    /// See [`Monitor::cost`].
    fn cost(&self, payments: usize) -> Option<Cost>;

    /// See [`Monitor::unknown_spends`].
    fn unknown_spends(&self) -> Vec<[u8; 32]>;

    /// Takes note of rules that are decided, but not yet in force.
    fn expect(&self, next: &Rules);

    /// See [`PaymentChecks::decimals`].
    async fn decimals(&self, token: &Address) -> Result<Decimals, ChainError>;

    /// See [`PaymentChecks::inspect`].
    async fn inspect(
        &self,
        rules: &Rules,
        transfers: &[Transfer],
    ) -> Result<Vec<Inspection>, ChainError>;

    /// See [`PaymentChecks::simulate`].
    async fn simulate(&self, rules: &Rules, value: &Value) -> Result<Option<Doubt>, ChainError>;

    /// See [`PaymentChecks::simulate_list`].
    async fn simulate_list(&self, rules: &Rules, values: &[Value])
    -> Result<Vec<bool>, ChainError>;

    /// See [`Books::balance`].
    async fn balance(&self, rules: &Rules, token: Token) -> Result<u128, ChainError>;

    /// The largest amount of the native asset that is not worth moving.
    fn dust(&self) -> u128;

    /// See [`Books::transaction`].
    async fn transaction(
        &self,
        hash: &[u8; 32],
        block: u64,
    ) -> Result<Kept<ChainTransaction>, RpcError>;

    /// See [`Books::block_time_ms`].
    async fn block_time_ms(&self, number: u64) -> Result<Kept<u64>, RpcError>;

    /// See [`Books::history`].
    fn history(&self, rules: &Arc<Rules>) -> Box<dyn History>;
}

/// How the polls have gone.
#[derive(Clone, Default)]
struct Polls {
    count: u64,
    /// When the last one had read the account, or had failed.
    ended: Option<Instant>,
    /// The rules whose account was last read, and the block at which it was read.
    read: Option<(RulesDigest, FinalBlock)>,
    /// Why nothing may be concluded now.
    unsure: Option<Trouble>,
}

/// The chain, as one node reads it and pays on it.
pub struct Polled<F> {
    follower: Arc<F>,
    poller: Poller,
    polls: Arc<Mutex<Polls>>,
    key: Option<AccountKey>,
    block_time: LastBlockTime,
}

async fn read<F: Follower>(follower: &F, polls: &Mutex<Polls>, work: &Work) -> bool {
    let Polls { count, unsure, .. } = polls.lock().clone();
    let compares = !work.items.is_empty() || unsure.is_some() || count.is_multiple_of(COMPARED);
    let block = follower.read(work, compares).await;
    let polls = &mut *polls.lock();
    polls.count += 1;
    polls.ended = Some(Instant::now());
    polls.unsure = match block {
        Ok(block) => {
            polls.read = Some((work.rules.digest(), block));
            stale(block.seconds).map(|why| Trouble::new(TroubleKind::Stale, why))
        }
        Err(trouble) => Some(trouble),
    };
    polls.unsure.is_none()
}

impl<F: Follower> Polled<F> {
    /// Checks the endpoints' network, and starts to poll.
    pub async fn start(
        follower: F,
        setup: Setup<'_>,
        poll_ms: Option<u64>,
    ) -> Result<Self, ChainError> {
        // One of several endpoints is only left out.
        if follower.pool().servers().len() == 1 {
            follower.pool().check_network().await?;
        }
        let follower = Arc::new(follower);
        let polls = Arc::<Mutex<Polls>>::default();
        let shared = (follower.clone(), polls.clone());
        let idle = follower.clone();
        let poll = move |work: Arc<Work>| {
            let (follower, polls) = shared.clone();
            async move {
                match read(&*follower, &polls, &work).await {
                    false => Progress::Failed,
                    true if follower.act(&work).await => Progress::Partial,
                    true => Progress::Complete,
                }
            }
        };
        let spare_turn = move || {
            let follower = idle.clone();
            async move { follower.pool().spare_turn().await }
        };
        Ok(Self {
            poller: Poller::start(setup.rules, poll_ms, poll, spare_turn),
            follower,
            polls,
            key: setup.approver,
            block_time: LastBlockTime::default(),
        })
    }

    /// The latest work, if the follower has read its account and may be relied on.
    async fn settled(&self) -> Result<Arc<Work>, String> {
        let work = self.poller.started().await;
        match &*self.polls.lock() {
            Polls {
                unsure: Some(why), ..
            } => Err(why.detail.clone()),
            Polls {
                ended: Some(at), ..
            } if at.elapsed() > STALE && !work.items.is_empty() => {
                Err("a limit on requests has kept this node from reading the account".into())
            }
            Polls {
                read: Some((rules, _)),
                ..
            } if *rules == work.rules.digest() => Ok(work),
            _ => Err("the account has not been read yet".into()),
        }
    }

    async fn rules(&self) -> Result<Arc<Rules>, ChainError> {
        Ok(self
            .settled()
            .await
            .map_err(ChainError::Unavailable)?
            .rules
            .clone())
    }

    async fn signatures(&self, attempt: &Attempt) -> Result<Vec<u8>, String> {
        let key = self
            .key
            .as_ref()
            .ok_or("this node has no chain key: set keys.chain_key_path")?;
        let signed = F::sign(key, attempt).await;
        signed.map_err(|why| format!("the chain key does not sign: {why}"))
    }
}

#[async_trait]
impl<F: Follower> Chain for Polled<F> {
    async fn look_up(&self, reservation: Reservation, hint: LookHint) -> ChainAnswer {
        let seen = async {
            let work = self.settled().await?;
            self.follower.look(&work, reservation, hint).await
        };
        seen.await
            .map_or_else(ChainAnswer::Unavailable, ChainAnswer::Seen)
    }

    async fn plan_for(&self, work: Arc<Work>) -> ChainAnswer {
        self.poller.follow(work).await;
        match self.settled().await {
            Ok(work) => ChainAnswer::Planned(self.follower.plan(&work)),
            Err(why) => ChainAnswer::Unavailable(why),
        }
    }

    /// The last final block, with nothing but its height.
    async fn recent_blocks(&self, limit: usize) -> Result<Vec<Block>, ChainError> {
        self.rules().await?;
        let block = self.polls.lock().read.map(|(_, block)| Block {
            number: block.height,
            ..Block::default()
        });
        Ok(block.into_iter().take(limit).collect())
    }

    fn parts(&self) -> Parts<'_> {
        Parts {
            monitor: Some(self),
            payment_checks: Some(self),
            books: Some(self),
            contract: None,
            moving: Some(self),
        }
    }

    fn kind(&self) -> &'static str {
        F::KIND
    }
}

#[async_trait]
impl<F: Follower> SigningChain for Polled<F> {
    async fn sign_attempt(&self, attempt: Arc<Attempt>) -> ChainAnswer {
        let signed = self.signatures(&attempt).await;
        signed.map_or_else(ChainAnswer::Unavailable, ChainAnswer::Signed)
    }

    async fn send(&self, delivery: Delivery) -> ChainAnswer {
        match self.follower.deliver(&self.poller.work(), delivery).await {
            Ok(true) => self.poller.wake(),
            Ok(false) => {}
            Err(why) => return ChainAnswer::Unavailable(why),
        }
        ChainAnswer::Delivered
    }

    fn recall_sends(&self) {
        self.follower.clear_outbox();
        self.follower.pool().recall.end_leases();
    }
}

impl<F: Follower> Monitor for Polled<F> {
    fn report(&self) -> Report {
        let work = self.poller.work();
        let pool = self.follower.pool();
        let Polls { read, unsure, .. } = self.polls.lock().clone();
        let mut report = match read {
            Some((rules, _)) if rules == work.rules.digest() => self.follower.report(&work),
            _ => Report::default(),
        };
        let unread = "the chain has not been read since this node started: wait";
        let unread = read
            .is_none()
            .then(|| Trouble::new(TroubleKind::Away, unread));
        report
            .troubles
            .extend(unsure.or(unread).into_iter().chain(pool.troubles()));
        report.troubles.sort_by_key(|trouble| trouble.kind);
        let block = read.map(|(_, block)| block).unwrap_or_default();
        Report {
            latest_block: block.height,
            final_block: block.height,
            latest_seconds: block.seconds,
            requests: pool.requests(),
            ..report
        }
    }

    fn take_transactions(&self) -> Vec<ChainTransaction> {
        self.follower.take_transactions()
    }

    fn hash_text(&self, hash: &[u8]) -> String {
        F::hash_text(hash)
    }

    fn cost(&self, payments: usize) -> Option<Cost> {
        self.follower.cost(payments)
    }

    fn unknown_spends(&self) -> Vec<[u8; 32]> {
        self.follower.unknown_spends()
    }

    fn expect_owners(&self, owners: Ownership) {
        if let Some(next) = &owners.next {
            self.follower.expect(next);
        }
        self.poller.expect(&owners.rules);
    }
}

#[async_trait]
impl<F: Follower> PaymentChecks for Polled<F> {
    async fn decimals(&self, token: &Address) -> Result<Decimals, ChainError> {
        self.follower.decimals(token).await
    }

    async fn inspect(&self, transfers: &[Transfer]) -> Result<Vec<Inspection>, ChainError> {
        self.follower
            .inspect(&*self.rules().await?, transfers)
            .await
    }

    async fn simulate(&self, value: &Value) -> Result<Option<Doubt>, ChainError> {
        self.follower.simulate(&*self.rules().await?, value).await
    }

    async fn simulate_list(&self, values: &[Value]) -> Result<Vec<bool>, ChainError> {
        let rules = self.rules().await?;
        self.follower.simulate_list(&rules, values).await
    }
}

#[async_trait]
impl<F: Follower> Books for Polled<F> {
    async fn balance(&self, token: Token) -> Result<u128, ChainError> {
        self.follower.balance(&*self.rules().await?, token).await
    }

    async fn transaction(
        &self,
        hash: &[u8; 32],
        block: u64,
    ) -> Result<Kept<ChainTransaction>, ChainError> {
        Ok(self.follower.transaction(hash, block).await?)
    }

    async fn block_time_ms(&self, number: u64) -> Result<Kept<u64>, ChainError> {
        if let Some(time_ms) = self.block_time.get(number) {
            return Ok(Ok(time_ms));
        }
        let found = self.follower.block_time_ms(number).await?;
        Ok(found.inspect(|time_ms| self.block_time.set(number, *time_ms)))
    }

    async fn spare_turn(&self) {
        self.follower.pool().spare_turn().await;
    }

    async fn history(&self) -> Result<Box<dyn History>, ChainError> {
        Ok(self.follower.history(&self.rules().await?))
    }
}

#[async_trait]
impl<F: Follower> MovingAccount for Polled<F> {
    async fn held_at(&self, epoch: &Rules, token: Token) -> Result<u128, ChainError> {
        // The endpoints are relied on only after a poll has succeeded.
        self.rules().await?;
        let dust = if token.is_none() {
            self.follower.dust()
        } else {
            0
        };
        let units = self.follower.balance(epoch, token).await?;
        Ok(if units > dust { units } else { 0 })
    }

    /// One transfer moves a whole balance.
    async fn beyond_handover(&self) -> Result<u128, ChainError> {
        Ok(0)
    }

    fn asks_endpoints(&self) -> bool {
        true
    }
}

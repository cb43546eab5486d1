//! Pays decided ballots on Ethereum, from a Safe that the trustees own.
//!
//! | module | job |
//! |-|-|
//! | `rpc` | talk to Ethereum nodes, within their rate limits |
//! | `blocks`, `follower`, `account` | follow the final block, and check the account there |
//! | `balance`, `history` | read what the account holds, and what it held and received earlier |
//! | `outcome`, `events` | find out what became of a payment |
//! | `deliverer`, `courier`, `gas`, `fees`, `refusal`, `wallet` | send approved payments in bundles |
//! | `settings` | read the configuration, and open the chain with it |
//! | `network` | what differs between networks |
//! | `check`, `simulation`, `creation` | what commands do before a payment |
//! | `calls`, `trial` | encode, decode and simulate contract calls and batches |
//! | `adoption`, `survivors` | inspect a Safe that exists already, and simulate its adoption |
//! | `repair` | what the Safe's owners do after broken finality |
//! | `recovery` | empty the Safe without a node |
//! | `source`, `signature` | read the events of another chain for a watcher |

mod account;
pub mod adoption;
mod balance;
mod blocks;
pub mod calls;
mod check;
mod courier;
mod creation;
mod deliverer;
pub mod encoding;
mod events;
mod fees;
mod follower;
mod gas;
mod history;
mod movements;
mod network;
mod outcome;
mod recovery;
mod refusal;
mod repair;
mod rpc;
mod settings;
mod signature;
mod simulation;
mod solidity;
mod source;
mod survivors;
#[cfg(test)]
mod tests;
mod trial;
mod wallet;

use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use quorate_engine::{ChainAnswer, ChainAsk, Delivery, LookHint, Sighting};
use quorate_ethereum_rules::SafeRules as _;
use quorate_ethereum_rules::contracts::COURIER;
use quorate_ethereum_rules::{Batch, Mark, Safe, Word, keccak};
use quorate_protocol::payment::{Address, Token, Transfer};
use quorate_protocol::wire::Reservation;
use quorate_protocol::{NodeId, Rules, TxId, Value};
use quorate_signer::AccountKey;
use tokio::sync::watch;
use tokio::task::JoinSet;

pub use check::{check_chain, check_network};
pub use creation::{CreateError, Created, CreationOutcome, create_account, creation_calls};
pub use gas::GasError;
pub use quorate_chain::Finding;
pub use quorate_http::{BadEndpoint, Endpoint};
pub use repair::{read_safe, send_repair};
pub use rpc::{Endpoints, RpcError};
pub use settings::{CLIENT, EthereumSettings};
pub use simulation::{gas_to_send, simulate_call, unmeasured_gas};
pub use solidity::Solidity;

use self::blocks::{Header, trouble};
use self::deliverer::Deliverer;
use self::deliverer::terms::Terms;
use self::follower::pace::{Demand, SLOW};
use self::follower::{Follower, View};
use self::network::Network;
use self::outcome::{Outcomes, Question};
use self::wallet::GasWallet;
use quorate_chain::Ownership;
use quorate_chain::history::{History, Kept};
use quorate_chain::rpc::NODE_PATIENCE;
use quorate_chain::{
    Block, Books, Chain, ChainError, ChainTransaction, ContractAccount, Cost, Doubt, Inspection,
    Monitor, Parts, Preview, Report, Trial, TroubleKind, check_keys,
};

/// In wei.
const GWEI: u128 = 1_000_000_000;

/// How long an approval waits for an idle node to read the chain again.
const WAKING: Duration = Duration::from_secs(4);

fn invalid(error: impl ToString) -> ChainError {
    ChainError::Settings(error.to_string())
}

/// How many requests a node may make to all its endpoints together.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Requests {
    /// The most in any 24 hours. Further requests wait.
    pub max_per_day: Option<u64>,
    /// The most in a day without an open payment.
    pub idle_per_day: u64,
}

impl Default for Requests {
    /// No limit while payments are open, and otherwise one request in ten seconds.
    fn default() -> Self {
        Self {
            max_per_day: None,
            idle_per_day: 8_640,
        }
    }
}

impl Requests {
    /// The time for each request of an idle node, which leaves half of a budget for payments.
    fn idle_gap(self) -> Duration {
        let per_day = self
            .idle_per_day
            .min(self.max_per_day.unwrap_or(u64::MAX) / 2);
        Duration::from_secs(86_400).div_f64(per_day.max(1) as f64)
    }
}

/// What a node needs to read the chain, to approve payments, and to deliver them.
pub struct Options {
    /// The cluster's rules: they name the chain, the account and its owners.
    pub rules: Arc<Rules>,
    /// This node.
    pub node_id: NodeId,
    /// The endpoints, in order of preference. An `https` endpoint must support TLS 1.3.
    pub endpoints: Vec<Endpoint>,
    /// CA certificates of the endpoints; the system's without it.
    pub ca_path: Option<PathBuf>,
    /// Where the last accepted final block is stored. A command that only looks has none.
    pub data_dir: Option<PathBuf>,
    /// This trustee's chain key; without one nothing is approved.
    pub approver: Option<AccountKey>,
    /// What pays for gas; without one nothing is delivered.
    pub wallet: Option<AccountKey>,
    /// The most that a unit of gas may cost, in gwei.
    pub max_fee_gwei: u64,
    /// How many requests the node may make.
    pub requests: Requests,
}

impl Options {
    /// The endpoints for a command, which are used only if they serve the account's chain.
    ///
    /// # Errors
    /// [`ChainError::Settings`].
    pub fn connect(&self, safe: &Safe) -> Result<Endpoints, ChainError> {
        let endpoints = Endpoints::new(self.endpoints.clone(), self.ca_path.as_deref())?;
        Ok(endpoints.of_chain(safe.chain_id))
    }
}

/// The chain as the deliverer needs it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Head {
    /// The height of the latest block.
    number: u64,
    /// The clock that waits are counted by: see [`follower::pace`].
    step: u64,
    network: Network,
    /// The paying account's next nonce at the latest block.
    nonce: u64,
    /// Its next nonce at the last final block.
    final_nonce: u64,
}

/// The chain, as one node reads it and pays on it.
pub struct Ethereum {
    endpoints: Arc<Endpoints>,
    safe: Safe,
    approver: Option<AccountKey>,
    outcomes: Outcomes,
    sent: movements::Sent,
    demand: Arc<Demand>,
    /// It was opened by a command that only looks, and not by a node.
    is_command: bool,
    owners: watch::Sender<Ownership>,
    view: watch::Receiver<View>,
    /// None without a wallet.
    deliverer: Option<Deliverer>,
    /// They end with it.
    _tasks: JoinSet<()>,
}

impl Ethereum {
    /// Checks the chain ID of each endpoint, and starts following the chain. Endpoints that are
    /// unavailable now are retried later. Dropping the value stops its tasks.
    ///
    /// # Errors
    /// [`ChainError::OtherChain`] or [`ChainError::Settings`]. [`ChainError::Key`] if the approver
    /// is not this member's key, or if the wallet uses a member's chain key.
    pub async fn open(options: Options) -> Result<Self, ChainError> {
        let rules = options.rules;
        let safe = rules
            .safe()
            .cloned()
            .ok_or_else(|| ChainError::Settings("the rules have no Ethereum account".into()))?;
        check_keys(
            &rules,
            &options.node_id,
            options.approver.as_ref(),
            options.wallet.as_ref(),
        )?;
        let endpoints = Endpoints::new(options.endpoints, options.ca_path.as_deref())?;
        let pool = endpoints
            .of_chain(safe.chain_id)
            .0
            .with_budget(options.requests.max_per_day);
        if let Err(RpcError::OtherNetwork {
            endpoint,
            found,
            expected,
        }) = pool.check_network().await
        {
            let found = format!("{found} (at {endpoint})");
            return Err(ChainError::OtherChain { found, expected });
        }
        let endpoints = Arc::new(Endpoints(pool.with_patience(NODE_PATIENCE)));
        let owners = watch::Sender::new(Ownership {
            is_current: false,
            ..Ownership::from(rules)
        });
        let terms = options.wallet.map(|signer| {
            let wallet = GasWallet::new(endpoints.clone(), signer, safe.chain_id);
            Terms::new(
                owners.subscribe(),
                &options.node_id,
                &safe,
                wallet,
                options.max_fee_gwei,
            )
        });
        let (ours, dir) = (endpoints.clone(), options.data_dir.as_deref());
        let demand = Arc::new(Demand::default());
        let pace = (demand.clone(), options.requests.idle_gap());
        let follower = Follower::new(ours, owners.subscribe(), safe.clone(), dir, pace)
            .map_err(ChainError::Settings)?;
        let view = follower.view();
        let deliverer = terms.map(|terms| Deliverer::spawn(terms, follower.heads()));
        let mut tasks = JoinSet::new();
        tasks.spawn(follower.run());
        Ok(Self {
            sent: movements::Sent::new(endpoints.clone(), safe.account),
            outcomes: Outcomes::new(endpoints.clone(), safe.clone()),
            endpoints,
            safe,
            approver: options.approver,
            owners,
            demand,
            is_command: options.data_dir.is_none(),
            view,
            deliverer,
            _tasks: tasks,
        })
    }

    /// The account with the `call_gas` that applies to a nonce.
    fn safe_at(&self, nonce: u64) -> Safe {
        let owners = self.owners.borrow();
        owners
            .rules
            .at_nonce(nonce)
            .safe()
            .unwrap_or(&self.safe)
            .clone()
    }

    /// Reads the view, as soon as the chain was looked at.
    async fn view<T>(&self, read: impl FnOnce(&View) -> T) -> Result<T, ChainError> {
        let mut view = self.view.clone();
        let looked = view.wait_for(|view| view.looked.is_some()).await;
        let looked = looked.map(|view| read(&view));
        looked.map_err(|_| ChainError::Unavailable("the node is stopping".into()))
    }

    async fn look(&self, reservation: Reservation, hint: LookHint) -> Result<Sighting, String> {
        let nonce = reservation.nonce;
        let question = self.view(|view| {
            let is_open = view.last.is_none_or(|last| nonce >= last.nonce);
            if is_open {
                self.demand.want(Some(nonce));
            }
            if let Some(why) = &view.unsure {
                return Err(why.detail.clone());
            }
            // A command cannot wait for a pruned node's readings to become final. It signs nothing.
            let newest = view.recent.at_most(u64::MAX).filter(|_| self.is_command);
            let (last, latest) = view
                .last
                .or(newest)
                .zip(view.latest)
                .ok_or("no final block is known yet")?;
            Ok(Question {
                reservation,
                hash: Word::default(),
                hint,
                last,
                is_arbitrum: Network::of(self.safe.chain_id, &latest).is_arbitrum,
                certain: view.finals.around(nonce),
                likely: view.recent.around(nonce),
            })
        });
        let mut question = question.await.map_err(|error| error.to_string())??;
        if nonce >= question.last.nonce {
            let final_block = question.last.number;
            return Ok(Sighting::Unused { final_block });
        }
        // Most looks end above, so the hash is computed only here.
        let safe = self.safe_at(nonce);
        question.hash = keccak(&[&safe.approval(&question.reservation)]);
        let outcome = self.outcomes.of(question).await;
        outcome.map_err(|error| error.to_string())
    }
}

#[async_trait]
impl Chain for Ethereum {
    async fn ask(&self, ask: ChainAsk) -> ChainAnswer {
        let why = match ask {
            ChainAsk::Look { reservation, hint } => match self.look(reservation, hint).await {
                Ok(sighting) => return ChainAnswer::Seen(sighting),
                Err(why) => why,
            },
            ChainAsk::Plan(_) | ChainAsk::Sign(_) => "this chain has no attempts".into(),
            ChainAsk::Deliver(approval) => match &self.deliverer {
                Some(deliverer) => {
                    self.demand.want(Some(approval.nonce));
                    self.demand.hurry();
                    deliverer.deliver(approval);
                    return ChainAnswer::Delivered;
                }
                None => "this node has no wallet, so other nodes deliver payments".into(),
            },
        };
        ChainAnswer::Unavailable(why)
    }

    /// The latest block, without its transactions: they are thousands, and none of them is
    /// the account's own.
    async fn recent_blocks(&self, limit: usize) -> Result<Vec<Block>, ChainError> {
        match self.view(|view| (view.unsure.clone(), view.latest)).await? {
            (Some(why), _) if why.kind == TroubleKind::Away => {
                Err(ChainError::Unavailable(why.detail))
            }
            (_, latest) => {
                let block = |latest: Header| Block {
                    number: latest.number.0,
                    hash: latest.hash.0.to_vec(),
                    parent: latest.parent_hash.0.to_vec(),
                    transactions: Vec::new(),
                };
                Ok(latest.map(block).into_iter().take(limit).collect())
            }
        }
    }

    fn parts(&self) -> Parts<'_> {
        Parts {
            monitor: Some(self),
            preview: Some(self),
            books: Some(self),
            contract: Some(self),
        }
    }

    fn kind(&self) -> &'static str {
        "ethereum"
    }
}

impl Monitor for Ethereum {
    fn report(&self) -> Report {
        let view = self.view.borrow();
        let account = view
            .account
            .as_ref()
            .and_then(|account| account.as_ref().err());
        let account = account.map(|why| trouble(TroubleKind::AccountWrong, why.clone()));
        // A node that has not checked its account yet must not appear ready.
        let unread = view.looked.is_none().then(|| {
            let why = "the chain has not been read since this node started: wait";
            trouble(TroubleKind::Away, why.into())
        });
        let troubles = view.unsure.clone().or(unread).into_iter().chain(account);
        let mut troubles: Vec<_> = troubles.chain(view.troubles.clone()).collect();
        let deliverer = self.deliverer.as_ref();
        troubles.extend(deliverer.into_iter().flat_map(Deliverer::troubles));
        troubles.extend(self.outcomes.trouble());
        troubles.extend(self.endpoints.troubles());
        troubles.sort_by_key(|trouble| trouble.kind);
        let latest = view.latest.as_ref();
        Report {
            latest_block: latest.map_or(0, |latest| latest.number.0),
            latest_seconds: latest.map_or(0, |latest| latest.timestamp.0),
            final_block: view.finalized.map_or(0, |last| last.number.0),
            next_nonce: view.nonce,
            balance: view.balance,
            block_seconds: view.block_seconds,
            finality_seconds: view.finality_seconds,
            base_fee: latest
                .and_then(|latest| latest.base_fee_per_gas)
                .map_or(0, |fee| fee.0),
            wallet: deliverer.and_then(Deliverer::wallet),
            troubles,
            requests: self.endpoints.requests(),
        }
    }

    fn take_transactions(&self) -> Vec<ChainTransaction> {
        self.outcomes.events().take_unrecorded()
    }

    fn expect_owners(&self, owners: Ownership) {
        self.owners
            .send_if_modified(|known| std::mem::replace(known, owners) != *known);
    }

    fn hash_text(&self, hash: &[u8]) -> String {
        format!("0x{}", hex::encode(hash))
    }

    /// Gas wallets pay the fees.
    fn cost(&self, _: usize) -> Option<Cost> {
        None
    }

    /// A transaction outside Quorate shows as a nonce that the replicated log has not reserved.
    fn unknown_spends(&self) -> Vec<Word> {
        Vec::new()
    }
}

#[async_trait]
impl Preview for Ethereum {
    async fn inspect(&self, _: &[Transfer]) -> Result<Vec<Inspection>, ChainError> {
        Ok(Vec::new())
    }

    async fn simulate(&self, value: &Value) -> Result<Option<Doubt>, ChainError> {
        let call = &self.safe.call(value).map_err(invalid)?;
        let simulated = simulate_call(&self.endpoints, &self.safe_at(u64::MAX), call).await;
        simulated.map_err(|error| ChainError::Unavailable(error.to_string()))
    }
}

#[async_trait]
impl ContractAccount for Ethereum {
    async fn approve(&self, message: &[u8]) -> Result<Vec<u8>, ChainError> {
        let none = || ChainError::Key("this node has no chain key: set keys.chain_key_path".into());
        let approver = self.approver.as_ref().ok_or_else(none)?;
        self.demand.want(None);
        let mut view = self.view.clone();
        let is_fresh = |view: &View| view.looked.is_some_and(|at| at.elapsed() <= SLOW);
        // If that takes longer, the last check of the account counts.
        let _ = tokio::time::timeout(WAKING, async { view.wait_for(is_fresh).await.is_ok() }).await;
        // An endpoint that is unavailable for a while changes nothing about the account.
        match self
            .view(|view| (view.unsure.clone(), view.account.clone()))
            .await?
        {
            (Some(why), _) if why.kind != TroubleKind::Away => {
                Err(ChainError::Unavailable(why.detail))
            }
            (_, Some(Ok(()))) => {
                let signed = approver
                    .sign(message)
                    .await
                    .map_err(|e| ChainError::Key(e.to_string()))?;
                Ok(signed.to_vec())
            }
            (_, Some(Err(why))) => Err(ChainError::Account(why)),
            (why, None) => {
                let why = why.map_or("the account has not been checked yet".into(), |why| {
                    why.detail
                });
                Err(ChainError::Unavailable(why))
            }
        }
    }

    async fn try_calls(
        &self,
        value: &Value,
        calls: &[u8],
        tokens: Option<&[Address]>,
    ) -> Result<Trial, ChainError> {
        let safe = &self.safe_at(u64::MAX);
        let (calls, gas) = match Batch::read(value) {
            Some(batch) => (
                safe.calls(calls).map_err(invalid)?,
                batch.map_err(invalid)?.gas,
            ),
            None => (vec![safe.call(value).map_err(invalid)?], safe.call_gas),
        };
        let tokens = tokens.map(|all| {
            all.iter()
                .filter_map(|it| it.as_str().parse().ok())
                .collect()
        });
        let tried = trial::try_calls(&self.endpoints, safe, (&calls, gas), tokens).await;
        tried.map_err(|error| ChainError::Unavailable(error.to_string()))
    }

    async fn was_paid_earlier(&self, marker: &TxId) -> Result<bool, ChainError> {
        if self.safe.adopted_at.is_none() {
            return Ok(false);
        }
        let slot = Mark::of_payment(marker, None, &[]).slot(&self.safe.account);
        let stored = self
            .endpoints
            .storage(&COURIER.address, &slot, &"latest".into())
            .await;
        Ok(stored.map_err(|error| ChainError::Unavailable(error.to_string()))? != [0; 32])
    }

    async fn gas_to_send(&self, approval: &Delivery) -> Result<u64, ChainError> {
        let gas = gas_to_send(&self.endpoints, &self.safe, approval).await;
        gas.map_err(|error| ChainError::Unavailable(error.to_string()))
    }
}

#[async_trait]
impl Books for Ethereum {
    async fn balance(&self, token: Token) -> Result<u128, ChainError> {
        let token = token
            .map(|it| it.as_str().parse().map_err(invalid))
            .transpose()?;
        balance::of(&self.endpoints, &self.safe.account, token).await
    }

    async fn history(&self) -> Result<Box<dyn History>, ChainError> {
        let past = history::Past::new(self.endpoints.clone(), self.safe.account);
        Ok(Box::new(past))
    }

    async fn transaction(
        &self,
        hash: &Word,
        block: u64,
    ) -> Result<Kept<ChainTransaction>, ChainError> {
        let event = self.outcomes.events().peek(hash, block).await?;
        Ok(event.and_then(|it| {
            let found = it
                .and_then(|it| it.transaction)
                .ok_or_else(|| format!("no log of block {block} names it"))?;
            Ok(ChainTransaction {
                tx_hash: *hash,
                chain_tx_hash: found.into(),
                block_number: block,
            })
        }))
    }

    async fn sent(
        &self,
        hash: &Word,
        block: u64,
        tokens: &[Token],
        signed: &[Transfer],
    ) -> Result<Kept<Vec<Transfer>>, ChainError> {
        self.sent.during(hash, block, tokens, signed).await
    }

    async fn block_time_ms(&self, number: u64) -> Result<Kept<u64>, ChainError> {
        let header = self.outcomes.header(number).await?;
        Ok(header.map(|it| it.timestamp.0.saturating_mul(1_000)))
    }
}

//! Implements [`Chain`] and its optional parts for a Safe.

use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use quorate_chain::history::{History, Kept, LastBlockTime};
use quorate_chain::rpc::NODE_PATIENCE;
use quorate_chain::{
    Block, Books, Chain, ChainError, ChainTransaction, ContractAccount, Cost, Decimals, Doubt,
    Inspection, Monitor, Parts, PaymentChecks, Report, SimulationResult, Trouble, TroubleKind,
    check_keys,
};
use quorate_chain::{Ownership, SigningChain, no_attempts};
use quorate_engine::{ChainAnswer, Delivery, LookHint, Sighting};
use quorate_ethereum_rules::SafeRules as _;
use quorate_ethereum_rules::{Batch, Mark, Safe, Word, keccak};
use quorate_protocol::attempt::{Attempt, Work};
use quorate_protocol::payment::{Address, Token, Transfer};
use quorate_protocol::wire::Reservation;
use quorate_protocol::{TxId, Value};
use quorate_signer::AccountKey;
use quorate_tasks::{Handle, Task, spawn};
use tokio::sync::watch;

use crate::blocks::Header;
use crate::deliverer::Deliverer;
use crate::deliverer::terms::Terms;
use crate::follower::pace::{Demand, SLOW};
use crate::follower::{Follower, View};
use crate::gas::Simulator;
use crate::network::Network;
use crate::outcome::{Outcomes, Question};
use crate::tokens::Tokens;
use crate::wallet::GasWallet;
use crate::{
    Endpoints, Options, RpcError, balance, batch_simulation, gas_to_send, history, invalid,
    list_simulation, markers, movements, simulation,
};

/// How long an approval waits for an idle node to read the chain again.
const WAKING: Duration = Duration::from_secs(4);

/// The chain, as one node reads it and pays on it.
pub struct Ethereum {
    endpoints: Arc<Endpoints>,
    safe: Safe,
    approver: Option<AccountKey>,
    outcomes: Outcomes,
    sent: movements::Sent,
    block_time: LastBlockTime,
    tokens: Tokens,
    demand: Arc<Demand>,
    /// It was opened by a command that only looks, and not by a node.
    is_command: bool,
    owners: watch::Sender<Ownership>,
    pub(crate) view: watch::Receiver<View>,
    /// None without a wallet.
    deliverer: Option<Deliverer>,
    /// They end with it.
    _follower: Handle,
}

fn not_simulated(error: RpcError) -> ChainError {
    ChainError::Unavailable(error.to_string())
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
        let mut pool = endpoints
            .of_chain(safe.chain_id)
            .pool
            .with_budget(options.requests.max_per_day)
            .with_history_budget(options.requests.history_per_day);
        if let Err(RpcError::OtherNetwork {
            endpoint,
            found,
            expected,
        }) = pool.check_network().await
        {
            let found = format!("{found} (at {endpoint})");
            return Err(ChainError::OtherChain { found, expected });
        }
        if options.data_dir.is_some() {
            pool = pool.with_standstill(options.requests.standstill);
        }
        let endpoints = Arc::new(Endpoints::of_pool(pool.with_patience(NODE_PATIENCE)));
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
                options.account_name.clone(),
            )
        });
        let demand = Arc::new(Demand::default());
        let follower = Follower::new(
            endpoints.clone(),
            owners.subscribe(),
            safe.clone(),
            options.data_dir.as_deref(),
            demand.clone(),
            options.requests.idle_gap(),
            options.account_name.clone(),
        )
        .map_err(ChainError::Settings)?;
        let view = follower.view();
        let deliverer = terms.map(|terms| Deliverer::spawn(terms, follower.heads()));
        // The chain key signs only while the follower sees the account that the rules expect.
        let follower = spawn("chain follower", Task::vital(follower.run())).owned();
        Ok(Self {
            sent: movements::Sent::new(endpoints.clone(), safe.account),
            block_time: LastBlockTime::default(),
            tokens: Tokens::default(),
            outcomes: Outcomes::new(endpoints.clone(), safe.clone()),
            endpoints,
            safe,
            approver: options.approver,
            owners,
            demand,
            is_command: options.data_dir.is_none(),
            view,
            deliverer,
            _follower: follower,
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

    /// The account with the `call_gas` that a new payment would get.
    fn current_safe(&self) -> Safe {
        let owners = self.owners.borrow();
        owners.rules.safe().unwrap_or(&self.safe).clone()
    }

    /// Prepares a simulation. The network's limits are those of the last block that the follower has seen.
    async fn simulator<'a>(&'a self, safe: &'a Safe) -> Result<Simulator<'a>, ChainError> {
        let latest = self.view.borrow().latest;
        let network = latest.map(|latest| Network::of(safe.chain_id, &latest));
        let prepared = simulation::through_safe(&self.endpoints, safe, network).await;
        prepared.map_err(not_simulated)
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
            let newest = if self.is_command {
                view.recent.newest()
            } else {
                None
            };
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
            let final_block = Some(question.last.number);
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
    async fn look_up(&self, reservation: Reservation, hint: LookHint) -> ChainAnswer {
        let seen = self.look(reservation, hint).await;
        seen.map_or_else(ChainAnswer::Unavailable, ChainAnswer::Seen)
    }

    async fn plan_for(&self, _: Arc<Work>) -> ChainAnswer {
        no_attempts()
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
            payment_checks: Some(self),
            books: Some(self),
            contract: Some(self),
            moving: None,
        }
    }

    fn kind(&self) -> &'static str {
        "ethereum"
    }
}

#[async_trait]
impl SigningChain for Ethereum {
    async fn sign_attempt(&self, _: Arc<Attempt>) -> ChainAnswer {
        no_attempts()
    }

    async fn send(&self, delivery: Delivery) -> ChainAnswer {
        let Some(deliverer) = &self.deliverer else {
            let why = "this node has no wallet, so other nodes deliver payments";
            return ChainAnswer::Unavailable(why.into());
        };
        self.demand.want(Some(delivery.nonce));
        self.demand.hurry();
        deliverer.deliver(delivery);
        ChainAnswer::Delivered
    }

    fn recall_sends(&self) {
        if let Some(deliverer) = &self.deliverer {
            deliverer.recall();
        }
        self.endpoints.recall.end_leases();
    }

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
            (_, Some(Err(fault))) => Err(ChainError::Account(fault.detail)),
            (why, None) => {
                let why = why.map_or("the account has not been checked yet".into(), |why| {
                    why.detail
                });
                Err(ChainError::Unavailable(why))
            }
        }
    }
}

impl Monitor for Ethereum {
    fn report(&self) -> Report {
        let view = self.view.borrow();
        let account = view
            .account
            .as_ref()
            .and_then(|account| account.as_ref().err());
        let account = account.map(|fault| Trouble::new(TroubleKind::AccountWrong, &fault.detail));
        // A node that has not checked its account yet must not appear ready.
        let unread = view.looked.is_none().then(|| {
            let why = "the chain has not been read since this node started: wait";
            Trouble::new(TroubleKind::Away, why)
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
impl PaymentChecks for Ethereum {
    async fn decimals(&self, token: &Address) -> Result<Decimals, ChainError> {
        let token = token.as_str().parse().map_err(invalid)?;
        Ok(self.tokens.decimals(&self.endpoints, token).await?)
    }

    async fn inspect(&self, transfers: &[Transfer]) -> Result<Vec<Inspection>, ChainError> {
        self.tokens
            .inspect(&self.endpoints, self.safe.chain_id, transfers)
            .await
    }

    async fn simulate(&self, value: &Value) -> Result<Option<Doubt>, ChainError> {
        let call = &self.safe.call(value).map_err(invalid)?;
        let safe = &self.current_safe();
        let doubt = simulation::doubt_about(&self.simulator(safe).await?, call).await;
        doubt.map_err(not_simulated)
    }

    async fn simulate_list(&self, values: &[Value]) -> Result<Vec<bool>, ChainError> {
        let safe = &self.current_safe();
        let calls = Vec::from_iter(values.iter().map(|value| safe.call(value).ok()));
        let valid = Vec::from_iter(calls.iter().flatten().cloned());
        let passing = list_simulation::passing(&self.simulator(safe).await?, &valid).await;
        let mut passing = passing.map_err(not_simulated)?.into_iter();
        let each = calls.iter();
        Ok(each
            .map(|call| call.is_some() && passing.next() == Some(true))
            .collect())
    }
}

#[async_trait]
impl ContractAccount for Ethereum {
    async fn try_calls(
        &self,
        value: &Value,
        calls: &[u8],
        tokens: Option<&[Address]>,
    ) -> Result<SimulationResult, ChainError> {
        let safe = &self.current_safe();
        let chain = &self.simulator(safe).await?;
        let (calls, gas) = match Batch::read(value) {
            Some(batch) => (
                safe.calls(calls).map_err(invalid)?,
                batch.map_err(invalid)?.gas,
            ),
            None if tokens.is_none() => {
                let call = safe.call(value).map_err(invalid)?;
                let failure = simulation::failure_of(chain, &self.tokens, &call).await?;
                return Ok(SimulationResult {
                    failure,
                    ..SimulationResult::default()
                });
            }
            None => (vec![safe.call(value).map_err(invalid)?], safe.call_gas),
        };
        let tokens = tokens.map(|all| {
            all.iter()
                .filter_map(|it| it.as_str().parse().ok())
                .collect()
        });
        let tried = batch_simulation::try_calls(chain, (&calls, gas), tokens).await;
        tried.map_err(not_simulated)
    }

    async fn paid_earlier(&self, markers: &[TxId]) -> Result<Vec<bool>, ChainError> {
        if self.safe.adopted_at.is_none() {
            return Ok(vec![false; markers.len()]);
        }
        let slot = |marker| Mark::of_payment(marker, None, &[]).slot(&self.safe.account);
        let slots = Vec::from_iter(markers.iter().map(slot));
        let are_set = markers::are_set(&self.endpoints, &slots).await;
        are_set.map_err(not_simulated)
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

    async fn spare_turn(&self) {
        self.endpoints.spare_turn().await;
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
        let event = match self.outcomes.events().peek(hash, block).await {
            Ok(event) => event,
            // Erigon has the same words for a block that it has pruned and for one that it lacks so far.
            Err(error) => match self.block_time_ms(block).await {
                Ok(Err(_)) => Err(error.to_string()),
                _ => return Err(error.into()),
            },
        };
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
    ) -> Result<Kept<(Vec<Transfer>, bool)>, ChainError> {
        self.sent.during(hash, block, tokens, signed).await
    }

    async fn block_time_ms(&self, number: u64) -> Result<Kept<u64>, ChainError> {
        if let Some(time_ms) = self.block_time.get(number) {
            return Ok(Ok(time_ms));
        }
        let found = history::time_of(&self.endpoints, number).await?;
        Ok(found.inspect(|time_ms| self.block_time.set(number, *time_ms)))
    }
}

//! Keeps the view of the account current, and simulates what is to be signed.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::{Duration, Instant};

use futures_util::StreamExt as _;
use parking_lot::Mutex;
use quorate_chain::polled::{Polled, sliced};
use quorate_chain::rpc::{RpcError, SHORT_STANDSTILL};
use quorate_chain::{ChainError, Setup};
use quorate_cosmos_rules::{
    Planner, Simulation, Terms, Transaction, View, account_trouble, next_nonce,
};
use quorate_protocol::attempt::{Attempt, Work};
use quorate_protocol::multisig::SimulationKey;
use quorate_protocol::sends::Sent;
use quorate_protocol::{Rules, RulesDigest};

use crate::price::Prices;
use crate::results::IncludedTx;
use crate::rpc::{LAG, Node, Tip};
use crate::settings::CosmosSettings;

/// How long a simulation's success is relied on, and its failure.
const SUCCESS_LASTS: Duration = Duration::from_secs(40);
const FAILURE_LASTS: Duration = Duration::from_secs(5);

/// A success is renewed before it expires. Otherwise a payment's wait and its alert would end for a moment.
const RENEWED: Duration = Duration::from_secs(30);

/// How often the chain's parameters are read.
const SELDOM: Duration = Duration::from_secs(3_600);

/// The gas that a payment is assumed to need before it is simulated, with the planner's margin.
pub(crate) const USUAL_GAS: u64 = 225_000;

/// A complete attempt that the engine wants to be sent.
#[derive(Clone)]
pub(crate) struct Outgoing {
    pub(crate) attempt: Arc<Attempt>,
    pub(crate) raw: Arc<[u8]>,
    /// The height at which the endpoints last had it.
    pub(crate) held_height: Option<u64>,
    /// The refusals as too cheap, by the index of the endpoint.
    pub(crate) too_cheap: BTreeMap<usize, Sent>,
}

/// A simulation that no endpoint has answered.
#[derive(Clone)]
pub(crate) struct UnansweredSimulation {
    pub(crate) nonce: u64,
    pub(crate) why: String,
}

/// A search that has not found the transaction which has used a nonce.
pub(crate) struct FailedSearch {
    pub(crate) nonce: u64,
    pub(crate) at: Instant,
    pub(crate) why: String,
}

/// What the last polls have shown.
#[derive(Default)]
pub(crate) struct State {
    /// The rules whose account the view shows.
    pub(crate) rules: Option<RulesDigest>,
    pub(crate) view: View,
    pub(crate) block_seconds: f64,
    pub(crate) prices: Prices,
    pub(crate) unsimulated: Option<UnansweredSimulation>,
    /// Since when the account has been in a state that the log does not explain.
    pub(crate) wrong_since: Option<Instant>,
    /// When a plan has last confirmed the outbox.
    pub(crate) planned: Option<Instant>,
    pub(crate) modules: BTreeSet<String>,
    pub(crate) planner: Planner,
    pub(crate) outbox: BTreeMap<u64, Outgoing>,
    simulated: BTreeMap<SimulationKey, Instant>,
    seldom: Option<(RulesDigest, Instant)>,
    first: Option<Tip>,
}

impl State {
    /// A failed simulation stays on show until the next result, but an old success is not signed.
    pub(crate) fn expire(&mut self, work: &Work) {
        let next = next_nonce(work, self.view.sequence).unwrap_or(0);
        let gas = &mut self.view.gas;
        self.simulated.retain(|key, at| {
            let lifetime = match gas.get(key) {
                Some(Ok(_)) => SUCCESS_LASTS,
                Some(Err(_)) => FAILURE_LASTS,
                None => return false,
            };
            key.nonce >= next && at.elapsed() < lifetime
        });
        gas.retain(|key, result| {
            self.simulated.contains_key(key) || (key.nonce >= next && result.is_err())
        });
    }
}

/// What was read from blocks.
#[derive(Default)]
pub(crate) struct History {
    /// By account and sequence.
    pub(crate) used: BTreeMap<(String, u64), IncludedTx>,
    /// The blocks of ended ballots that were read, or that no endpoint has.
    pub(crate) read: BTreeSet<(u64, String)>,
    pub(crate) failed_search: Option<FailedSearch>,
    /// The transactions that the audit record lacks.
    pub(crate) unrecorded: BTreeMap<[u8; 32], u64>,
    /// The unknown transactions that have used waiting nonces.
    pub(crate) foreign: BTreeMap<u64, [u8; 32]>,
}

/// The account, as one node follows it.
pub(crate) struct Cosmos {
    pub(crate) node: Arc<Node>,
    pub(crate) terms: Terms,
    pub(crate) is_command: bool,
    pub(crate) state: Mutex<State>,
    pub(crate) history: Mutex<History>,
    /// One search runs at a time, because it finds the neighbours of its sequence too.
    pub(crate) searching: Arc<tokio::sync::Mutex<()>>,
}

impl Cosmos {
    pub(crate) async fn open(
        settings: &CosmosSettings,
        setup: Setup<'_>,
    ) -> Result<Polled<Self>, ChainError> {
        let remote = &settings.remote;
        let is_command = setup.data_dir.is_none();
        let mut node = Node::new(remote, &setup.rules.chain().chain_id)?;
        node.endpoints = remote.for_node(node.endpoints, is_command, SHORT_STANDSTILL);
        let follower = Self {
            node: node.into(),
            terms: Terms {
                price: 0,
                least: 0,
                pads_all: settings.pad_gas,
                ceilings: settings.ceilings(setup.rules)?,
            },
            is_command,
            state: Mutex::new(State {
                prices: Prices::new(settings.gas_price, setup.rules),
                ..State::default()
            }),
            history: Mutex::default(),
            searching: Arc::default(),
        };
        Polled::start(follower, setup, settings.poll_ms).await
    }

    pub(crate) async fn read_account(&self, work: &Work, tip: Tip) -> Result<(), RpcError> {
        let rules = &work.rules;
        let address = &work.rules.chain().account;
        let mut prices = self.state.lock().prices.clone();
        // Payments go on without a price, because a mempool refuses a fee that is too low.
        prices
            .refresh(&self.node, tip.height, !work.items.is_empty())
            .await;
        self.state.lock().prices = prices;
        let seldom = self.state.lock().seldom;
        if seldom.is_none_or(|(of, at)| of != rules.digest() || at.elapsed() > SELDOM) {
            self.read_seldom(rules).await?;
        }
        let (height, account) = self.node.account(address).await?;
        let number = account.as_ref().map(|account| account.account_number);
        let sequence = account.map_or(0, |account| account.sequence);
        let mut view = View {
            height,
            number,
            sequence,
            ..View::default()
        };
        for denom in Planner::denoms(work, &view) {
            // The sequence says which payments a balance already reflects, so both need one height.
            let balance = self.node.balance(address, &denom, height).await?;
            view.balances.insert(denom, balance);
        }
        let state = &mut *self.state.lock();
        if state.rules.replace(rules.digest()) != Some(rules.digest()) {
            state.view.foreign = None;
        } else if height < state.view.height && state.view.height - height <= LAG {
            // A provider's servers can be a few blocks apart.
            return Ok(());
        }
        self.node.note(address, height, sequence);
        let old = std::mem::take(&mut state.view);
        state.view = View {
            byte_gas: old.byte_gas,
            gas: old.gas,
            foreign: old.foreign,
            frozen: old.frozen,
            ..view
        };
        let first = *state.first.get_or_insert(tip);
        if tip.height > first.height {
            state.block_seconds = tip.time_ms.saturating_sub(first.time_ms) as f64
                / 1e3
                / (tip.height - first.height) as f64;
        }

        let is_wrong = account_trouble(work, &state.view).is_some();
        state.wrong_since = is_wrong.then(|| state.wrong_since.unwrap_or_else(Instant::now));
        Ok(())
    }

    async fn read_seldom(&self, rules: &Arc<Rules>) -> Result<(), RpcError> {
        let byte_gas = self.node.params().await?.tx_size_cost_per_byte;
        let modules = self.node.modules().await?;
        let state = &mut *self.state.lock();
        state.view.byte_gas = byte_gas;
        state.modules = modules;
        state.seldom = Some((rules.digest(), Instant::now()));
        Ok(())
    }

    /// Simulates the oldest payments that need it, and returns whether more are due.
    pub(crate) async fn prepare(&self, work: &Work) -> bool {
        let due = {
            let state = &mut *self.state.lock();
            state.expire(work);
            let mut wanted = state.planner.to_simulate(work, &state.view);
            // Later payments wait behind a failure anyway, and all cancellations fail alike.
            let has_failed = |key: &SimulationKey| matches!(state.view.gas.get(key), Some(Err(_)));
            let mut last_failure: Option<SimulationKey> = None;
            wanted.retain(|Simulation { key, .. }| {
                let is_wanted = last_failure.is_none_or(|failed| key.cancels && !failed.cancels);
                if is_wanted && has_failed(key) {
                    last_failure = Some(*key);
                }
                is_wanted
            });
            // A failure ends the round, so repeating one must not come before a cancellation.
            wanted.sort_by_key(|simulation| has_failed(&simulation.key));
            wanted.retain(|simulation| {
                let last = state.simulated.get(&simulation.key);
                last.is_none_or(|at| at.elapsed() >= RENEWED)
            });
            wanted
        };
        let mut left = due.len();
        let mut unsimulated = None;
        let run = |Simulation { key, transaction }| async move {
            (key, self.simulate_due(&work.rules, transaction).await)
        };
        let mut results = sliced(
            &self.node.endpoints,
            Vec::from_iter(due.into_iter().map(run)),
        );
        let mut has_failed = false;
        while !has_failed && let Some((key, result)) = results.next().await {
            let state = &mut *self.state.lock();
            left -= 1;
            has_failed = !matches!(result, Ok(Ok(_)));
            match result {
                Ok(gas) => {
                    state.view.gas.insert(key, gas);
                    state.simulated.insert(key, Instant::now());
                }
                Err(why) => {
                    unsimulated = Some(UnansweredSimulation {
                        nonce: key.nonce,
                        why: format!("it waits for its simulation: {}", why.advised()),
                    });
                }
            }
        }
        self.state.lock().unsimulated = unsimulated;
        left > 0 && !has_failed
    }

    /// After a failure, this also finds out whether a cancellation could succeed.
    async fn simulate_due(
        &self,
        rules: &Rules,
        tx: Transaction,
    ) -> Result<Result<u64, String>, RpcError> {
        let gas = self.node.simulate(rules, tx).await?;
        if gas.is_err() {
            let frozen = self.node.frozen_fee_asset(rules).await?;
            self.state.lock().view.frozen = frozen;
        }
        Ok(gas)
    }
}

//! Keeps the view of the account current, simulates what is to be signed, and sends what is complete.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use futures_util::future::join_all;
use futures_util::{StreamExt as _, stream};
use quorate_chain::rpc::{RpcError, Server};
use quorate_chain::{ChainError, locked};
use quorate_cosmos_rules::{
    Payments, Planner, Terms, View, account_trouble, fee_for, next_nonce, sequence_of,
};
use quorate_protocol::attempt::{Attempt, Work};
use quorate_protocol::{Rules, RulesDigest};

use crate::node::{Admission, CHANGING, Node, Tip, broadcast};
use crate::settings::CosmosSettings;

/// How long a simulation's success is relied on, and its failure.
const SIMULATED: [Duration; 2] = [Duration::from_secs(30), Duration::from_secs(5)];

/// How many simulations run at a time.
const AT_ONCE: usize = 4;

/// How often the chain's parameters and the earlier addresses are read.
const SELDOM: Duration = Duration::from_secs(3_600);

/// A mempool can evict a transaction, so it is offered again after so many blocks.
const OFFER_BLOCKS: u64 = 5;

/// The gas that a payment is assumed to need before it is simulated, with the planner's margin.
pub(crate) const USUAL_GAS: u64 = 225_000;

/// A complete attempt that the engine wants to be sent.
pub(crate) struct Outgoing {
    pub(crate) attempt: Arc<Attempt>,
    pub(crate) raw: Arc<[u8]>,
    /// The height at which the endpoints last had it.
    pub(crate) held: Option<u64>,
}

/// A sequence, its attempt, and the signed transaction.
type Due = (u64, Arc<Attempt>, Arc<[u8]>);

/// What the last polls have shown.
#[derive(Default)]
pub(crate) struct State {
    /// The rules whose account the view shows.
    pub(crate) rules: Option<RulesDigest>,
    pub(crate) view: View,
    pub(crate) tip: Tip,
    pub(crate) block_seconds: f64,
    pub(crate) price: u64,
    /// Why the last poll has failed.
    pub(crate) failure: Option<RpcError>,
    /// Since when the account has been in a state that the log does not explain.
    pub(crate) wrong_since: Option<Instant>,
    /// Why the mempool refuses the next transaction.
    pub(crate) refusal: Option<String>,
    pub(crate) left_behind: Vec<String>,
    pub(crate) modules: BTreeSet<String>,
    /// The account's sequence at recent heights, oldest first.
    pub(crate) marks: VecDeque<(u64, u64)>,
    pub(crate) planner: Planner,
    pub(crate) outbox: BTreeMap<u64, Outgoing>,
    simulated: BTreeMap<(u64, bool), Instant>,
    seldom: Option<(RulesDigest, Instant)>,
    first: Option<Tip>,
}

pub(crate) struct Follower {
    pub(crate) node: Node,
    pub(crate) settings: CosmosSettings,
    pub(crate) terms: Terms,
    pub(crate) state: Mutex<State>,
}

impl Follower {
    pub(crate) fn new(settings: &CosmosSettings, rules: &Rules) -> Result<Self, ChainError> {
        Ok(Self {
            node: Node::new(&settings.remote, &rules.chain().chain_id)?,
            settings: settings.clone(),
            terms: Terms {
                price: 0,
                pads_all: settings.pad_gas,
                ceilings: settings.ceilings(rules)?,
            },
            state: Mutex::default(),
        })
    }

    /// Returns whether the endpoints have answered.
    pub(crate) async fn poll(self: Arc<Self>, work: Arc<Work>) -> bool {
        let polled = async {
            self.read(&work).await?;
            self.send(&work).await;
            self.simulate(&work).await
        };
        let failure = polled.await.err();
        let mut state = locked(&self.state);
        state.failure = failure;
        state.failure.is_none()
    }

    async fn read(&self, work: &Work) -> Result<(), RpcError> {
        let (rules, address) = (&work.rules, &work.rules.chain().account);
        let tip = self.node.tip().await?;
        let seldom = locked(&self.state).seldom;
        if seldom.is_none_or(|(of, at)| of != rules.digest() || at.elapsed() > SELDOM) {
            self.read_seldom(rules).await?;
        }
        let (height, account) = self.node.account(address).await?;
        let (number, sequence) = (
            account.as_ref().map(|it| it.number),
            account.map_or(0, |it| it.sequence),
        );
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
        let state = &mut *locked(&self.state);
        if state.rules.replace(rules.digest()) != Some(rules.digest()) {
            (state.marks, state.view.foreign) = (VecDeque::new(), None);
        } else if height < state.view.height && state.view.height - height <= OFFER_BLOCKS {
            // A provider's servers can be a few blocks apart.
            return Ok(());
        }
        state.marks.retain(|it| it.0 < height);
        state.marks.push_back((height, sequence));
        state.marks.drain(..state.marks.len().saturating_sub(64));
        let old = std::mem::take(&mut state.view);
        state.view = View {
            byte_gas: old.byte_gas,
            gas: old.gas,
            foreign: old.foreign,
            ..view
        };
        let first = *state.first.get_or_insert(tip);
        if tip.height > first.height {
            state.block_seconds = tip.time_ms.saturating_sub(first.time_ms) as f64
                / 1e3
                / (tip.height - first.height) as f64;
        }
        state.tip = tip;
        let is_wrong = account_trouble(work, &state.view).is_some();
        state.wrong_since = is_wrong.then(|| state.wrong_since.unwrap_or_else(Instant::now));
        Ok(())
    }

    async fn read_seldom(&self, rules: &Arc<Rules>) -> Result<(), RpcError> {
        let (byte_gas, modules) = (
            self.node.params().await?.byte_gas,
            self.node.modules().await?,
        );
        let (price, format) = (
            self.settings.price(&self.node, rules).await.0,
            Payments::of(rules.chain()),
        );
        let mut left_behind = Vec::new();
        for next in rules.history() {
            let Some(old) = next.previous().filter(|it| {
                ![next, rules]
                    .iter()
                    .any(|now| now.chain().account == it.chain().account)
            }) else {
                continue;
            };
            let (address, epoch) = (&old.chain().account, old.epoch());
            // Anybody can send worthless tokens, so only the known denominations count.
            let denoms = BTreeSet::from_iter(
                next.chain()
                    .handover_assets
                    .iter()
                    .chain([&format.network.denom]),
            );
            for denom in denoms {
                let units = self.node.balance(address, denom, 0).await?;
                let dust = if *denom == format.network.denom {
                    fee_for(USUAL_GAS, price)
                } else {
                    0
                };
                left_behind.extend((units > dust.into()).then(|| {
                    format!(
                        "{} is at {address}, the account of epoch {epoch}: move it with `quorate chain \
                         recover plan --epoch {epoch}`",
                        format.amount(denom, units)
                    )
                }));
            }
        }
        let state = &mut *locked(&self.state);
        (
            state.view.byte_gas,
            state.modules,
            state.price,
            state.left_behind,
        ) = (byte_gas, modules, price, left_behind);
        state.seldom = Some((rules.digest(), Instant::now()));
        Ok(())
    }

    async fn simulate(&self, work: &Work) -> Result<(), RpcError> {
        let due = {
            let State {
                view,
                planner,
                simulated,
                ..
            } = &mut *locked(&self.state);
            let mut wanted = planner.to_simulate(work, view);
            let next = next_nonce(work, view.sequence).unwrap_or(0);
            simulated.retain(|key, at| {
                key.0 >= next
                    && view
                        .gas
                        .get(key)
                        .is_some_and(|it| at.elapsed() < SIMULATED[usize::from(it.is_err())])
            });
            // A failure stays on show until the next result, but an old success is not signed.
            view.gas
                .retain(|key, it| simulated.contains_key(key) || key.0 >= next && it.is_err());
            wanted.retain(|(key, _)| !simulated.contains_key(key));
            wanted
        };
        let run = |(key, tx)| async move { (key, self.node.simulate(&work.rules, tx).await) };
        let mut results = stream::iter(due).map(run).buffered(AT_ONCE);
        while let Some((key, result)) = results.next().await {
            if matches!(result, Err(RpcError::Refused(CHANGING, _))) {
                break;
            }
            let (result, mut state) = (result?, locked(&self.state));
            let has_failed = result.is_err();
            state.view.gas.insert(key, result);
            state.simulated.insert(key, Instant::now());
            // Later payments wait behind a failure anyway.
            if has_failed {
                break;
            }
        }
        Ok(())
    }

    /// Offers the outbox to every endpoint, because each mempool has a price of its own.
    async fn send(&self, work: &Work) {
        let (height, due) = {
            let state = locked(&self.state);
            let (height, next) = (
                state.view.height,
                next_nonce(work, state.view.sequence).unwrap_or(0),
            );
            let due = state
                .outbox
                .range(next..)
                .filter(|(_, it)| it.held.is_none_or(|at| at + OFFER_BLOCKS <= height));
            let due = due.filter_map(|(nonce, it)| {
                Some((
                    sequence_of(work, *nonce)?,
                    it.attempt.clone(),
                    it.raw.clone(),
                ))
            });
            (height, Vec::from_iter(due))
        };
        let offers = Vec::from_iter(
            self.node
                .endpoints
                .usable()
                .map(|server| offer(server, &due)),
        );
        let answers = join_all(offers).await;
        let Some((held, end)) = answers.into_iter().max_by_key(|it| it.0) else {
            return;
        };
        let state = &mut *locked(&self.state);
        for (_, attempt, _) in &due[..held] {
            let known = state.outbox.get_mut(&attempt.draft.nonces.start);
            if let Some(it) = known.filter(|it| it.attempt.built.id == attempt.built.id) {
                it.held = Some(height);
            }
        }
        state.refusal = None;
        match (due.get(held), end) {
            (Some((_, attempt, _)), Ok(Admission::Underpriced)) => {
                state.planner.underpriced(attempt, height)
            }
            (Some((sequence, ..)), Ok(Admission::Refused(why))) => {
                state.refusal = Some(format!(
                    "the transaction with sequence {sequence} was not accepted ({why}). It is sent again \
                     and may still be executed, so do not pay it in another way"
                ));
            }
            // An earlier transaction was evicted, so all are offered again.
            (_, Ok(Admission::Early)) => state.outbox.values_mut().for_each(|it| it.held = None),
            _ => {}
        }
    }
}

/// Offers transactions in order until one is not held. Returns how many were, and the last answer.
async fn offer(server: &Server, all: &[Due]) -> (usize, Result<Admission, RpcError>) {
    for (at, (sequence, _, raw)) in all.iter().enumerate() {
        match broadcast(server, raw, *sequence).await {
            Ok(Admission::Held) => {}
            other => return (at, other),
        }
    }
    (all.len(), Ok(Admission::Held))
}

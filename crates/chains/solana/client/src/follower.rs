//! Reads the account and the markers of waiting ballots, and simulates what is to be signed.

use std::collections::{BTreeMap, VecDeque};
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use futures_util::{StreamExt as _, stream};
use prost::Message as _;
use quorate_chain::rpc::RpcError;
use quorate_chain::{ChainTransaction, locked};
use quorate_protocol::attempt::{Cause, Item, Task, Work};
use quorate_protocol::multisig::Order;
use quorate_protocol::wire::SolanaAttempt;
use quorate_protocol::{Rules, RulesDigest};
use quorate_solana_rules::steps::{FREEZE, TOKEN_ACCOUNT_BYTES};
use quorate_solana_rules::{
    Account, CLOCK, Marker, Payment, Payments, Planner, Prospect, Pubkey, TOKEN, View, WRAPPED_SOL,
    fee_at, message_of, sol,
};

use crate::account::{Fault, account_of, fault_of};
use crate::inspect::spendable;
use crate::node::{Commitment, Node, Rent};

/// How many nonces are prepared at a time.
const WINDOW: usize = 128;

/// How long a simulation's success is relied on, and its failure.
const SIMULATED: [Duration; 2] = [Duration::from_secs(20), Duration::from_secs(5)];

/// How many requests run at a time.
const AT_ONCE: usize = 8;

/// How often the price is read, and the rent and the earlier addresses.
const PRICED: Duration = Duration::from_secs(3);
const SELDOM: Duration = Duration::from_secs(3_600);

/// How many final markers are remembered.
const REMEMBERED: usize = 8_192;

/// A slot that no endpoint has reached for this long is given up, because it may have been a lie.
const BEHIND: Duration = Duration::from_secs(120);

/// What the last polls have shown.
#[derive(Default)]
pub(crate) struct State {
    /// The rules whose account the view shows.
    pub(crate) rules: Option<RulesDigest>,
    pub(crate) view: View,
    /// The highest final slot, and when it was seen.
    pub(crate) slot: Option<(u64, Instant)>,
    /// The time of the final state, in seconds since the Unix epoch.
    pub(crate) seconds: u64,
    pub(crate) rent: Rent,
    pub(crate) balance: u64,
    /// Why the last poll has failed.
    pub(crate) failure: Option<RpcError>,
    /// What is wrong with the account, and since when.
    pub(crate) fault: Option<(Fault, Instant)>,
    /// The account of a decided change of rules.
    pub(crate) successor: Option<Pubkey>,
    pub(crate) left_behind: Vec<String>,
    pub(crate) planner: Planner,
    /// The markers that are final, and the order in which they were found.
    pub(crate) markers: BTreeMap<Pubkey, Marker>,
    order: VecDeque<Pubkey>,
    /// The markers whose transactions the audit record lacks, and how often they were looked up.
    unnamed: VecDeque<(Pubkey, u8)>,
    pub(crate) named: Vec<ChainTransaction>,
    /// The marker of each waiting nonce.
    pub(crate) addresses: BTreeMap<u64, Pubkey>,
    simulated: BTreeMap<(u64, bool), Instant>,
    priced: Option<Instant>,
    seldom: Option<(RulesDigest, Instant)>,
}

impl State {
    pub(crate) fn remember(&mut self, address: Pubkey, marker: Marker) {
        if self.markers.insert(address, marker).is_none() {
            self.order.push_back(address);
        }
        if self.order.len() > REMEMBERED
            && let Some(oldest) = self.order.pop_front()
        {
            self.markers.remove(&oldest);
        }
    }

    /// What a payment of SOL costs this node's wallet.
    pub(crate) fn cost(&self, rules: &Rules) -> u64 {
        fee_at(self.view.price, rules.threshold()) + self.rent.of(TOKEN_ACCOUNT_BYTES)
    }
}

pub(crate) struct Follower {
    pub(crate) node: Node,
    pub(crate) wallet: Option<Pubkey>,
    /// The operator's own price.
    pub(crate) price: Option<u64>,
    pub(crate) state: Mutex<State>,
}

/// What an item pays. A handover is inspected as a payment of each of its tokens.
fn payments_of(rules: &Rules, item: &Item) -> Vec<Payment> {
    match Order::read(&item.payload).filter(|_| item.task != Task::Cancel) {
        Some(Order::Pay { value, .. }) => {
            Vec::from_iter(Payments(rules.chain().chain_id.clone()).payment(&value))
        }
        Some(Order::HandOver { to, assets }) => {
            let payment = |mint: &String| {
                Some(Payment {
                    payee: to.parse().ok()?,
                    mint: Some(mint.parse().ok()?),
                    amount: 0,
                })
            };
            assets.iter().filter_map(payment).collect()
        }
        None => Vec::new(),
    }
}

impl Follower {
    /// Returns whether the endpoints have answered.
    pub(crate) async fn poll(self: Arc<Self>, work: Arc<Work>) -> bool {
        let polled = async {
            self.read_final(&work).await?;
            self.read_recent(&work).await?;
            self.prepare(&work).await
        };
        let failure = polled.await.err();
        let has_succeeded = failure.is_none();
        locked(&self.state).failure = failure;
        if has_succeeded {
            self.name_transactions().await;
        }
        has_succeeded
    }

    async fn read_final(&self, work: &Work) -> Result<(), RpcError> {
        let (rules, slot) = (&work.rules, self.node.final_slot().await?);
        let (account, seldom) = (account_of(rules)?, locked(&self.state).seldom);
        if seldom.is_none_or(|(of, at)| of != rules.digest() || at.elapsed() > SELDOM) {
            self.read_seldom(rules).await?;
        }
        let (waiting, highest) = {
            let state = &mut *locked(&self.state);
            let known = std::mem::take(&mut state.addresses);
            let address = |(nonce, it): (&u64, &Item)| {
                (
                    *nonce,
                    known
                        .get(nonce)
                        .copied()
                        .unwrap_or_else(|| Account::marker(&it.rules, &it.payload)),
                )
            };
            state.addresses = work.items.iter().map(address).collect();
            let waiting = state
                .addresses
                .values()
                .filter(|it| !state.markers.contains_key(it));
            (
                Vec::from_iter(waiting.copied()),
                state
                    .slot
                    .filter(|it| it.1.elapsed() < BEHIND)
                    .map_or(0, |it| it.0),
            )
        };
        let wrapped = account.address.token_account(WRAPPED_SOL, TOKEN);
        let fixed = [
            CLOCK,
            account.address,
            wrapped,
            Account::marker_mint(rules).1,
            self.wallet.unwrap_or(CLOCK),
        ];
        let all = self
            .node
            .accounts(
                &[&fixed[..], &waiting].concat(),
                Commitment::Finalized(highest),
            )
            .await?;
        let Some(([clock, multisig, wrapped, mint, wallet], markers)) = all.split_first_chunk()
        else {
            return Ok(());
        };
        let state = &mut *locked(&self.state);
        for (address, marker) in waiting
            .into_iter()
            .zip(markers)
            .filter_map(|(at, it)| Some((at, it.marker()?)))
        {
            state.remember(address, marker);
            state
                .unnamed
                .extend((state.unnamed.len() < REMEMBERED).then_some((address, 0)));
        }
        for item in work.items.values().filter(|it| it.task == Task::HandOver) {
            if let Some(Order::HandOver { to, .. }) = Order::read(&item.payload) {
                state.successor = to.parse().ok();
            }
        }
        // Until the first attempt, nothing may have been minted.
        let is_new = Account::founder(rules).chain().start == rules.chain().start
            && work.attempts.is_empty()
            && work.next_nonce.checked_sub(work.start_nonce) == Some(work.items.len() as u64);
        let fault = fault_of(account, [multisig, mint], state.successor, is_new);
        state.view.trouble = fault.map(Fault::advice);
        state.fault = fault.map(|it| (it, state.fault.map_or_else(Instant::now, |it| it.1)));
        state.view.wallet = self
            .wallet
            .map(|it| (it, wallet.lamports.saturating_sub(state.rent.0)));
        (state.seconds, state.balance) = (
            clock.number(32).unwrap_or(0),
            spendable(multisig, wrapped, state.rent),
        );
        (state.rules, state.slot) = (
            Some(rules.digest()),
            Some((slot.max(highest), Instant::now())),
        );
        Ok(())
    }

    async fn read_seldom(&self, rules: &Arc<Rules>) -> Result<(), RpcError> {
        let (rent, mut left_behind) = (self.node.rent().await?, Vec::new());
        for next in rules.history() {
            let Some(old) = next
                .previous()
                .filter(|it| it.chain().account != next.chain().account)
            else {
                continue;
            };
            let (address, epoch) = (account_of(old)?.address, old.epoch());
            // Anybody can send worthless tokens, so only the known ones count.
            let mints = Vec::from_iter(
                next.chain()
                    .handover_assets
                    .iter()
                    .filter_map(|it| it.parse().ok())
                    .map(Some),
            );
            for mint in mints.into_iter().chain([None]) {
                let (what, flag) = match (mint, self.node.balance(address, rent, mint).await?) {
                    (None, lamports) if lamports > rent.of(TOKEN_ACCOUNT_BYTES) => {
                        (sol(lamports), String::new())
                    }
                    (Some(mint), units @ 1..) => (
                        format!("{units} units of the token {mint}"),
                        format!(" --token {mint}"),
                    ),
                    _ => continue,
                };
                left_behind.push(format!(
                    "{what} is at {address}, the account of epoch {epoch}: move it with `quorate chain \
                     recover plan --epoch {epoch}{flag}`"
                ));
            }
        }
        let state = &mut *locked(&self.state);
        (state.rent, state.left_behind, state.seldom) =
            (rent, left_behind, Some((rules.digest(), Instant::now())));
        Ok(())
    }

    /// Reads what has landed without being final, and what a new attempt needs.
    async fn read_recent(&self, work: &Work) -> Result<(), RpcError> {
        let rivals = work.rivals();
        let (mut landed, mut open) = (BTreeMap::new(), Vec::new());
        let (is_priced, is_idle) = {
            let state = locked(&self.state);
            for (nonce, address) in &state.addresses {
                match state.markers.get(address) {
                    Some(marker) => _ = landed.insert(*nonce, *marker),
                    None if rivals.contains_key(nonce) => open.push((*nonce, *address)),
                    None => {}
                }
            }
            let is_idle = landed.len() == work.items.len();
            (
                state
                    .priced
                    .is_some_and(|at| at.elapsed() < if is_idle { SELDOM } else { PRICED }),
                is_idle,
            )
        };
        let addresses = Vec::from_iter(open.iter().map(|it| it.1));
        let markers = self
            .node
            .accounts(&addresses, Commitment::Confirmed)
            .await?;
        landed.extend(
            open.into_iter()
                .zip(markers)
                .filter_map(|((nonce, _), it)| Some((nonce, it.marker()?))),
        );
        if !is_priced {
            let price = match self.price {
                Some(price) => price,
                None => {
                    self.node
                        .price(&[Account::marker_mint(&work.rules).1])
                        .await?
                }
            };
            let state = &mut *locked(&self.state);
            (state.view.price, state.priced) = (price, Some(Instant::now()));
        }
        if !is_idle {
            let blockhash = self.node.blockhash().await?;
            locked(&self.state).view.blockhash = blockhash;
        }
        locked(&self.state).view.landed = landed;
        Ok(())
    }

    /// Finds out what the waiting nonces need, and whether they would succeed.
    async fn prepare(&self, work: &Work) -> Result<(), RpcError> {
        let (rules, rivals) = (&work.rules, work.rivals());
        let (due, rent) = {
            let state = &mut *locked(&self.state);
            let payer = state
                .view
                .wallet
                .filter(|it| it.1 >= 3 * state.cost(rules))
                .map(|it| it.0);
            state.view.is_funded = payer.is_some();
            let State {
                view, simulated, ..
            } = state;
            let waits =
                |nonce: &u64| work.items.contains_key(nonce) && !view.landed.contains_key(nonce);
            // A failure stays on show until the next result, but an old success is not signed.
            view.prospects.retain(|key, it| {
                waits(&key.0)
                    && (it.is_err()
                        || simulated
                            .get(key)
                            .is_some_and(|at| at.elapsed() < SIMULATED[0]))
            });
            simulated.retain(|key, _| view.prospects.contains_key(key));
            let mut due = Vec::new();
            for (nonce, item) in work
                .items
                .iter()
                .filter(|(nonce, it)| it.is_ready && waits(nonce) && view.trouble.is_none())
            {
                let key = (*nonce, item.task == Task::Cancel);
                // A node without money of its own simulates with the proposer's.
                let other = || {
                    Pubkey::read(
                        &SolanaAttempt::decode(&*rivals.get(nonce)?.last()?.draft.parameters)
                            .ok()?
                            .payer,
                    )
                };
                let is_due = view.prospects.get(&key).is_none_or(|it| {
                    it.is_err()
                        && simulated
                            .get(&key)
                            .is_none_or(|at| at.elapsed() >= SIMULATED[1])
                });
                due.extend(
                    payer
                        .or_else(other)
                        .filter(|_| is_due)
                        .map(|payer| (key, item, payer)),
                );
            }
            // Payments that keep failing must not crowd the others out.
            due.sort_by_key(|(key, ..)| simulated.get(key).copied());
            due.truncate(WINDOW.saturating_sub(view.prospects.values().flatten().count()));
            (due, state.rent)
        };
        if due.is_empty() {
            return Ok(());
        }
        let payments = Vec::from_iter(due.iter().map(|(_, item, _)| payments_of(rules, item)));
        let mut inspected = self
            .node
            .inspect(account_of(rules)?.address, rent, &payments.concat())
            .await?
            .into_iter();
        let mut simulations = Vec::new();
        for ((key, item, payer), payments) in due.into_iter().zip(payments) {
            let mut prospect = Ok(Prospect {
                tokens: Vec::new(),
                rent: rent.of(TOKEN_ACCOUNT_BYTES),
            });
            for (payment, found) in payments.into_iter().zip(&mut inspected) {
                prospect = prospect.and_then(|mut all| {
                    let it = found.map_err(|it| (Cause::Failure, format!("{}: wait until that changes, or give it up", it.detail)))?;
                    let amount = if item.task == Task::HandOver { it.balance } else { payment.amount };
                    if it.balance < amount {
                        let write = |units| it.mint.map_or_else(|| sol(units), |it| format!("{units} units of the token {}", it.address));
                        let (needs, has) = (write(amount), write(it.balance));
                        return Err((Cause::Funds, format!("it needs {needs}, but the account has {has}: send a deposit, or give it up")));
                    }
                    if amount > 0 {
                        all.tokens.extend(it.mint.map(|it| it.token(amount)));
                        all.rent += it.rent;
                    }
                    Ok(all)
                });
            }
            simulations.push(self.simulate(rules, key, item, payer, prospect));
        }
        let mut results = stream::iter(simulations).buffer_unordered(AT_ONCE);
        while let Some(result) = results.next().await {
            result?;
        }
        Ok(())
    }

    async fn simulate(
        &self,
        rules: &Rules,
        key: (u64, bool),
        item: &Item,
        payer: Pubkey,
        mut prospect: Result<Prospect, (Cause, String)>,
    ) -> Result<(), RpcError> {
        if let Ok(Prospect { tokens, .. }) = &mut prospect {
            tokens.sort_by(|one, other| one.mint.cmp(&other.mint));
            let parameters = SolanaAttempt {
                payer: payer.0.into(),
                signers: rules
                    .members()
                    .take(rules.threshold())
                    .map(|it| it.node_id.to_string())
                    .collect(),
                blockhash: vec![0; 32],
                cancels: key.1,
                tokens: tokens.clone(),
                ..SolanaAttempt::default()
            };
            let simulated = match message_of(rules, key.0, item, &parameters) {
                Ok(message) => self.node.simulate(&message).await?,
                Err(why) => Err(why),
            };
            if let Err(why) = simulated {
                prospect = Err((
                    Cause::Failure,
                    format!("its simulation fails ({why}): wait until that changes, or give it up"),
                ));
            }
        }
        let state = &mut *locked(&self.state);
        state.view.prospects.insert(key, prospect);
        state.simulated.insert(key, Instant::now());
        Ok(())
    }

    /// The transaction that has frozen a marker. Strangers' transactions can name the marker too.
    pub(crate) async fn transaction(&self, marker: Pubkey) -> Option<ChainTransaction> {
        let (all, _) = self.node.history(marker).await.ok()?;
        for it in all.iter().take(10) {
            if self
                .node
                .has_called(&it.signature, (TOKEN, marker), &[FREEZE])
                .await
                .ok()?
            {
                let chain_tx_hash = bs58::decode(&it.signature).into_vec().ok()?;
                return Some(ChainTransaction {
                    tx_hash: marker.0,
                    chain_tx_hash,
                    block_number: it.slot,
                });
            }
        }
        None
    }

    /// Looks up transactions for the audit record. An endpoint's history can lag behind its state.
    async fn name_transactions(&self) {
        let due = std::mem::take(&mut locked(&self.state).unnamed);
        let lookups =
            Vec::from_iter(due.into_iter().map(|(marker, tries)| async move {
                (marker, tries, self.transaction(marker).await)
            }));
        let mut results = stream::iter(lookups).buffer_unordered(AT_ONCE);
        while let Some((marker, tries, found)) = results.next().await {
            let state = &mut *locked(&self.state);
            state
                .unnamed
                .extend((found.is_none() && tries < 5).then_some((marker, tries + 1)));
            state.named.extend(found);
        }
    }
}

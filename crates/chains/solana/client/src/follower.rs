//! Reads the account, the markers of waiting ballots, and the transactions that have set them.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;
use std::time::{Duration, Instant, SystemTime};

use futures_util::StreamExt as _;
use parking_lot::Mutex;
use quorate_chain::history::Kept;
use quorate_chain::polled::{FinalBlock, Polled, sliced};
use quorate_chain::rpc::{RpcError, SHORT_STANDSTILL};
use quorate_chain::{ChainError, ChainTransaction, Setup};
use quorate_protocol::attempt::{Attempt, Ceilings, Item, Task, Work};
use quorate_protocol::multisig::{Order, SimulationKey};
use quorate_protocol::{NodeId, Rules};
use quorate_signer::AccountKey;
use quorate_solana_rules::steps::TOKEN_ACCOUNT_BYTES;
use quorate_solana_rules::{
    Account, CLOCK, FeePayer, Marker, Planner, Pubkey, TOKEN, View, WRAPPED_SOL, fee_at,
};
use tokio::sync::Semaphore;

use crate::account::{Fault, account_of, fault_of};
use crate::inspect::spendable;
use crate::rpc::{Commitment, Node, Quote, Rent, key_of};
use crate::settings::SolanaSettings;

#[cfg(test)]
mod tests;

/// Under a rate limit, a poll reads the final state of only so many markers that have landed, and of so
/// many others.
const FEW_LANDED: usize = 30;
const FEW_OTHERS: usize = 15;

/// How often an endpoint may lack the transaction of a marker before it is no longer asked.
const LOOKUPS: u8 = 5;

/// How often the price is read, and the rent.
const PRICED: Duration = Duration::from_secs(3);
const SELDOM: Duration = Duration::from_secs(3_600);

/// How many final markers are remembered.
const REMEMBERED: usize = 8_192;

/// A slot that no endpoint has reached for this long is given up, because it may have been a lie.
const BEHIND: Duration = Duration::from_secs(120);

/// The length of a slot is measured once so many have passed, and is assumed until then.
const MEASURED_SLOTS: u64 = 100;
const ASSUMED_SLOT_SECONDS: f64 = 0.4;

/// A complete attempt that the engine wants to be sent.
pub(crate) struct Outgoing {
    pub(crate) attempt: Arc<Attempt>,
    pub(crate) raw: Vec<u8>,
    /// When the engine first and last asked for that.
    pub(crate) since: Instant,
    pub(crate) wanted: Instant,
    pub(crate) sent: Option<Instant>,
}

/// A reading of the final state.
#[derive(Clone, Copy)]
pub(crate) struct FinalRead {
    /// The highest final slot so far. The accounts may have been read at an earlier one.
    pub(crate) slot: u64,
    pub(crate) at: Instant,
}

/// What is wrong with the account.
#[derive(Clone, Copy)]
pub(crate) struct AccountFault {
    pub(crate) kind: Fault,
    /// Since when every poll has found a fault of any kind, so that nothing was signed.
    pub(crate) since: Instant,
    /// The final slot at that time.
    pub(crate) since_slot: u64,
}

/// The marker of an ended ballot that the endpoint has not shown.
#[derive(Clone, Copy)]
pub(crate) struct MissingMarker {
    /// When it was first missed. This is compared with the chain's clock.
    pub(crate) since: SystemTime,
    pub(crate) checked_at: Instant,
}

/// What the last polls have shown.
#[derive(Default)]
pub(crate) struct State {
    pub(crate) view: View,
    pub(crate) last_read: Option<FinalRead>,
    /// The time of the final state, in seconds since the Unix epoch.
    pub(crate) seconds: u64,
    first_read: Option<FinalBlock>,
    pub(crate) rent: Rent,
    pub(crate) balance: u64,
    pub(crate) fault: Option<AccountFault>,
    /// The account of a decided change of rules.
    pub(crate) successor: Option<Pubkey>,
    pub(crate) planner: Planner,
    /// The markers that are final, and the order in which they were found.
    pub(crate) markers: BTreeMap<Pubkey, Marker>,
    order: VecDeque<Pubkey>,
    /// The markers that the last reading has shown as not set, each with the slot of that state.
    pub(crate) unset_at: BTreeMap<Pubkey, u64>,
    /// The markers whose transactions the audit record lacks, and how often they were looked up.
    unnamed: VecDeque<(Pubkey, u8)>,
    pub(crate) named: Vec<ChainTransaction>,
    /// The marker of each waiting nonce.
    pub(crate) addresses: BTreeMap<u64, Pubkey>,
    /// Where the next poll begins among the markers that have not landed, so that all take turns.
    looked: usize,
    /// The transactions of the final markers, as far as they were found.
    freezers: BTreeMap<Pubkey, ChainTransaction>,
    /// The one transaction that is sent for each nonce.
    pub(crate) outbox: BTreeMap<u64, Outgoing>,
    pub(crate) simulated: BTreeMap<SimulationKey, Instant>,
    priced: Option<Instant>,
    /// Says that the price is not an estimate.
    pub(crate) unpriced: Option<String>,
    rent_read: Option<Instant>,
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
            self.freezers.remove(&oldest);
        }
    }

    /// The mean length of a slot since this node started.
    pub(crate) fn slot_seconds(&self) -> f64 {
        match (self.first_read, self.last_read) {
            (Some(first), Some(last))
                if last.slot.saturating_sub(first.height) >= MEASURED_SLOTS =>
            {
                self.seconds.saturating_sub(first.seconds) as f64
                    / (last.slot - first.height) as f64
            }
            _ => ASSUMED_SLOT_SECONDS,
        }
    }

    /// What a payment of SOL costs this node's wallet.
    pub(crate) fn cost(&self, rules: &Rules) -> u64 {
        fee_at(self.view.price, rules.threshold()) + self.rent.of(TOKEN_ACCOUNT_BYTES)
    }
}

/// The account, as one node follows it.
pub(crate) struct Solana {
    pub(crate) node: Arc<Node>,
    pub(crate) own: NodeId,
    pub(crate) ceilings: Ceilings,
    pub(crate) wallet: Option<AccountKey>,
    pub(crate) is_command: bool,
    began: Instant,
    pub(crate) state: Mutex<State>,
    /// The markers of ended ballots that were not set.
    pub(crate) missing: Mutex<BTreeMap<Pubkey, MissingMarker>>,
    pub(crate) rechecking: Semaphore,
    /// The markers that another nonce has paid.
    pub(crate) foreign: Mutex<BTreeMap<u64, [u8; 32]>>,
}

impl Solana {
    pub(crate) async fn open(
        settings: &SolanaSettings,
        setup: Setup<'_>,
    ) -> Result<Polled<Self>, ChainError> {
        let remote = &settings.remote;
        let is_command = setup.data_dir.is_none();
        let mut node = Node::new(remote, &setup.rules.chain().chain_id)?;
        node.own_price = settings.priority_fee;
        node.endpoints = remote.for_node(node.endpoints, is_command, SHORT_STANDSTILL);
        let follower = Self {
            node: node.into(),
            own: setup.node_id.clone(),
            ceilings: settings.ceilings(setup.rules)?,
            wallet: setup.wallet.clone(),

            is_command,
            began: Instant::now(),
            state: Mutex::default(),
            missing: Mutex::default(),
            rechecking: Semaphore::new(2),
            foreign: Mutex::default(),
        };
        Polled::start(follower, setup, settings.poll_ms).await
    }

    /// The planner's clock.
    pub(crate) fn now_ms(&self) -> u64 {
        self.began.elapsed().as_millis() as u64
    }

    pub(crate) async fn read_final(&self, work: &Work, slot: u64) -> Result<(), RpcError> {
        let rules = &work.rules;
        let payer = self.wallet.as_ref().map(key_of);
        let account = account_of(rules)?;
        let rent_read = self.state.lock().rent_read;
        if rent_read.is_none_or(|at| at.elapsed() > SELDOM) {
            let rent = self.node.rent().await?;
            let state = &mut *self.state.lock();
            state.rent = rent;
            state.rent_read = Some(Instant::now());
        }
        // A state that is older than the last one could lack a marker, so it is not accepted.
        let highest = match self.state.lock().last_read {
            Some(read) if read.at.elapsed() < BEHIND => read.slot,
            _ => 0,
        };
        let waiting = {
            let state = &mut *self.state.lock();
            let known = std::mem::take(&mut state.addresses);
            let address = |(nonce, item): (&u64, &Item)| {
                (
                    *nonce,
                    known
                        .get(nonce)
                        .copied()
                        .unwrap_or_else(|| Account::marker(&item.rules, &item.payload)),
                )
            };
            state.addresses = work.items.iter().map(address).collect();
            let waiting = state
                .addresses
                .iter()
                .filter(|(_, address)| !state.markers.contains_key(*address));
            let (mut landed, mut others): (Vec<_>, Vec<_>) =
                waiting.partition(|(nonce, _)| state.view.landed.contains_key(*nonce));
            // While the account is wrong, a ballot can end because it has no marker, so all must be read.
            if state.fault.is_none() && !self.is_command && !self.node.endpoints.limits().is_empty()
            {
                let first = state.looked % others.len().max(1);
                others.rotate_left(first);
                landed.truncate(FEW_LANDED);
                others.truncate(FEW_OTHERS);
                state.looked = first + others.len();
            }
            Vec::from_iter(
                landed
                    .into_iter()
                    .chain(others)
                    .map(|(_, address)| *address),
            )
        };
        let wrapped = account.address.token_account(WRAPPED_SOL, TOKEN);
        let fixed = [
            CLOCK,
            account.address,
            wrapped,
            Account::marker_mint_address(rules),
            // Without a wallet, any address keeps the positions in this list.
            payer.unwrap_or(CLOCK),
        ];
        let all = self
            .node
            .dated_accounts(
                &[&fixed[..], &waiting].concat(),
                Commitment::Finalized(highest),
            )
            .await?;
        let Some((fixed, markers)) = all.split_first_chunk() else {
            return Ok(());
        };
        let [clock, multisig, wrapped, mint, wallet] =
            fixed.each_ref().map(|account| &account.stored);
        let slot = slot.max(highest);
        let state = &mut *self.state.lock();
        state.unset_at.clear();
        for (address, account) in waiting.into_iter().zip(markers) {
            let Some(marker) = account.stored.marker() else {
                // Behind a load balancer, the server that shows the accounts may not have reached
                // `slot`. Demanding that slot would fail every poll of such a provider, so the
                // answer's own slot counts. Without one, only the demanded slot is certain.
                let shown = account.slot.unwrap_or(highest);
                state.unset_at.insert(address, shown.min(slot));
                continue;
            };
            state.remember(address, marker);
            state
                .unnamed
                .extend((state.unnamed.len() < REMEMBERED).then_some((address, 0)));
        }
        // A handover that was given up can still land before its cancellation.
        for item in work.items.values().filter(|item| item.task != Task::Pay) {
            if let Some(Order::HandOver { to, .. }) = Order::read(&item.payload) {
                state.successor = to.parse().ok();
            }
        }
        let reserved = work
            .next_nonce
            .and_then(|next| next.checked_sub(work.start_nonce));
        // Until the first attempt, nothing may have been minted.
        let is_new = Account::founder(rules).chain().start == rules.chain().start
            && work.attempts.is_empty()
            && reserved == Some(work.items.len() as u64);
        let fault = fault_of(account, [multisig, mint], state.successor, is_new);
        state.view.trouble = fault.map(|fault| fault.advice(self.node.account_name.as_deref()));
        state.fault = fault.map(|kind| match state.fault {
            Some(earlier) => AccountFault { kind, ..earlier },
            None => AccountFault {
                kind,
                since: Instant::now(),
                since_slot: slot,
            },
        });
        // A wallet must keep its own rent.
        state.view.wallet = payer.map(|address| FeePayer {
            address,
            spendable: wallet.lamports.saturating_sub(state.rent.empty_account),
        });
        state.seconds = clock.clock_seconds();
        state.first_read.get_or_insert(FinalBlock {
            height: slot,
            seconds: state.seconds,
        });
        state.balance = spendable(multisig, wrapped, state.rent);
        state.last_read = Some(FinalRead {
            slot,
            at: Instant::now(),
        });
        Ok(())
    }

    /// Reads what has landed without being final, and what a new attempt needs.
    pub(crate) async fn read_recent(&self, work: &Work) -> Result<(), RpcError> {
        let rivals = work.rivals();
        let mut landed = BTreeMap::new();
        let mut open = Vec::new();
        let priced = {
            let state = self.state.lock();
            for (nonce, address) in &state.addresses {
                match state.markers.get(address) {
                    Some(marker) => _ = landed.insert(*nonce, *marker),
                    None if rivals.contains_key(nonce) => open.push((*nonce, *address)),
                    None => {}
                }
            }
            state.priced
        };
        let is_idle = landed.len() == work.items.len();
        let price_lasts = if is_idle { SELDOM } else { PRICED };
        let is_priced = priced.is_some_and(|at| at.elapsed() < price_lasts);
        let addresses = Vec::from_iter(open.iter().map(|(_, address)| *address));
        let markers = self
            .node
            .accounts(&addresses, Commitment::Confirmed)
            .await?;
        landed.extend(
            open.into_iter()
                .zip(markers)
                .filter_map(|((nonce, _), stored)| Some((nonce, stored.marker()?))),
        );
        if !is_priced {
            let Quote { price, doubt } = self
                .node
                .price(&[Account::marker_mint_address(&work.rules)])
                .await?;
            let state = &mut *self.state.lock();
            state.unpriced = doubt;
            state.view.price = price;
            state.priced = Some(Instant::now());
        }
        if !is_idle {
            let blockhash = self.node.blockhash().await?;
            self.state.lock().view.blockhash = blockhash;
        }
        self.state.lock().view.landed = landed;
        Ok(())
    }

    /// The transaction that has set a marker.
    pub(crate) async fn freezer(&self, marker: Pubkey) -> Result<Kept<ChainTransaction>, RpcError> {
        if let Some(known) = self.state.lock().freezers.get(&marker) {
            return Ok(Ok(known.clone()));
        }
        let found = self.node.freezer(marker).await?;
        let state = &mut *self.state.lock();
        if let Ok(transaction) = &found
            && state.markers.contains_key(&marker)
        {
            state.freezers.insert(marker, transaction.clone());
        }
        Ok(found)
    }

    /// Looks up transactions for the audit record, and returns whether more are due. An endpoint's history
    /// can lag behind its state.
    pub(crate) async fn name_transactions(&self) -> bool {
        let due = Vec::from_iter(
            self.state
                .lock()
                .unnamed
                .iter()
                .take(128)
                .map(|(marker, _)| self.freezer(*marker)),
        );
        let mut results = sliced(&self.node.endpoints, due);
        let mut works = true;
        while let Some(found) = results.next().await {
            let state = &mut *self.state.lock();
            let Some((marker, tries)) = state.unnamed.pop_front() else {
                break;
            };
            works &= matches!(found, Ok(Ok(_)));
            match found {
                Ok(Ok(transaction)) => state.named.push(transaction),
                _ => state
                    .unnamed
                    .extend((tries < LOOKUPS).then_some((marker, tries + 1))),
            }
        }
        works && !self.state.lock().unnamed.is_empty()
    }
}

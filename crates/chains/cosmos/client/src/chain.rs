//! Answers the engine and the node from what the follower has seen.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use async_trait::async_trait;
use quorate_chain::rpc::RpcError;
use quorate_chain::{
    Block, Chain, ChainError, ChainTransaction, Cost, Doubt, Inspection, Ownership, Poller, Report,
    Setup, Trouble, TroubleKind, locked,
};
use quorate_cosmos_rules::{
    Payments, Terms, account_trouble, fee_for, is_cancellation, next_nonce, sequence_of, tag_of,
};
use quorate_engine::{ChainAnswer, ChainAsk, Delivery, LookHint, Sighting};
use quorate_invoice::Finding;
use quorate_protocol::Value;
use quorate_protocol::attempt::{Cause, Plan, Task, Work};
use quorate_protocol::payment::{Token, Transfer};
use quorate_protocol::wire::{ChainOutcome, Reservation};
use quorate_signer::AccountKey;

use crate::check::{payment, stale};
use crate::follower::{Follower, Outgoing, USUAL_GAS};
use crate::history::Past;
use crate::results::{self, Found, Used};
use crate::settings::CosmosSettings;

/// How many results are remembered.
const REMEMBERED: usize = 4_096;

/// The pause before a search that has failed is repeated.
const SEARCH_AGAIN: Duration = Duration::from_secs(10);

/// A node that is a little behind the log can see a sequence before its reservation.
const CATCHING_UP: Duration = Duration::from_secs(5);

/// What was read from blocks.
#[derive(Default)]
struct History {
    /// By account and sequence.
    used: BTreeMap<(String, u64), Used>,
    /// The blocks of ended ballots that were read, or that no endpoint has.
    read: BTreeSet<(u64, String)>,
    /// The last search that has failed: its nonce, when, and why.
    missing: Option<(u64, Instant, String)>,
    /// What [`Chain::take_transactions`] has yet to return.
    unrecorded: BTreeMap<[u8; 32], u64>,
    /// The unknown transactions that have used waiting nonces.
    foreign: BTreeMap<u64, [u8; 32]>,
}

impl History {
    fn add(&mut self, account: &str, found: Found) {
        if self.used.len() >= REMEMBERED {
            let mut heights = Vec::from_iter(self.used.values().map(|it| it.height));
            let middle = *heights.select_nth_unstable(REMEMBERED / 2).1;
            self.used.retain(|_, it| it.height > middle);
        }
        self.used.extend(
            found
                .into_iter()
                .map(|(sequence, it)| ((account.into(), sequence), it)),
        );
    }
}

/// The chain, as one node reads it and pays on it.
pub(crate) struct Cosmos {
    follower: Arc<Follower>,
    poller: Poller,
    key: Option<AccountKey>,
    is_command: bool,
    history: Mutex<History>,
    /// One search runs at a time, because it finds the neighbours of its sequence too.
    searching: tokio::sync::Mutex<()>,
    /// The height and the time of the block that was last asked for. Many payments share it.
    block_time: Mutex<Option<(u64, u64)>>,
}

impl Cosmos {
    pub(crate) async fn open(
        settings: &CosmosSettings,
        setup: Setup<'_>,
    ) -> Result<Self, ChainError> {
        let follower = Arc::new(Follower::new(settings, setup.rules)?);
        if let Err(error @ RpcError::OtherNetwork { .. }) = follower.node.tip().await {
            return Err(error.into());
        }
        let shared = follower.clone();
        Ok(Self {
            poller: Poller::start(setup.rules, settings.poll_ms, move |work| {
                shared.clone().poll(work)
            }),
            follower,
            key: setup.approver,
            is_command: setup.data_dir.is_none(),
            history: Mutex::default(),
            searching: Default::default(),
            block_time: Mutex::default(),
        })
    }

    /// The latest work, if the view is of its account and may be relied on.
    async fn settled(&self) -> Result<Arc<Work>, String> {
        let work = self.poller.started().await;
        let state = locked(&self.follower.state);
        match &state.failure {
            Some(why) => Err(why.to_string()),
            None if state.rules != Some(work.rules.digest()) => {
                Err("the account has not been read yet".into())
            }
            None => stale(state.tip).map_or(Ok(work), Err),
        }
    }

    async fn plan(&self, work: Arc<Work>) -> Result<Plan, String> {
        self.poller.follow(work).await;
        let work = self.settled().await?;
        let state = &mut *locked(&self.follower.state);
        let terms = Terms {
            price: state.price,
            ..self.follower.terms
        };
        let mut plan = state.planner.plan(&work, &state.view, terms);
        state
            .outbox
            .retain(|_, it| plan.send.contains(&it.attempt.built.id));
        // The follower repeats deliveries itself, so the engine seldom needs to.
        plan.height /= 10;
        let history = &mut *locked(&self.history);
        history
            .foreign
            .retain(|nonce, _| *nonce >= work.start_nonce);
        history
            .missing
            .take_if(|it| !work.items.contains_key(&it.0));
        if let Some((nonce, _, why)) = &history.missing {
            let later = std::mem::take(&mut plan.waits);
            plan.wait(*nonce..nonce + 1, Cause::Unavailable, why.clone());
            plan.waits.extend(later);
        }
        Ok(plan)
    }

    fn deliver(&self, Delivery { nonce, call, .. }: Delivery) -> Result<(), String> {
        if locked(&self.follower.state)
            .outbox
            .get(&nonce)
            .is_some_and(|it| *it.raw == *call)
        {
            return Ok(());
        }
        let work = self.poller.work();
        let mut rivals = work
            .attempts
            .iter()
            .filter(|it| it.draft.nonces.start == nonce);
        let attempt = rivals.find(|it| {
            it.rules
                .settlement()
                .attempts()
                .and_then(|chain| chain.assemble(it))
                .as_ref()
                == Some(&call)
        });
        let attempt = attempt.ok_or("the attempt is no longer planned")?.clone();
        locked(&self.follower.state).outbox.insert(
            nonce,
            Outgoing {
                attempt,
                raw: call.into(),
                held: None,
            },
        );
        self.poller.wake();
        Ok(())
    }

    /// Finds what has used a sequence of the current account.
    async fn search(&self, account: &str, nonce: u64, sequence: u64) -> Result<Used, String> {
        let known = || {
            locked(&self.history)
                .used
                .get(&(account.into(), sequence))
                .copied()
        };
        if let Some(used) = known() {
            return Ok(used);
        }
        let _turn = self.searching.lock().await;
        if let Some(used) = known() {
            return Ok(used);
        }
        if let Some((_, _, why)) = locked(&self.history)
            .missing
            .as_ref()
            .filter(|it| it.0 == nonce && it.1.elapsed() < SEARCH_AGAIN)
        {
            return Err(why.clone());
        }
        let heights = {
            let state = locked(&self.follower.state);
            let before = state.marks.iter().rfind(|it| it.1 <= sequence);
            let after = state.marks.iter().find(|it| it.1 > sequence);
            (
                before.map_or(1, |it| it.0 + 1),
                after.map_or(state.view.height, |it| it.0),
            )
        };
        let found = self
            .follower
            .node
            .endpoints
            .first(|server| results::find(server, account, sequence, heights))
            .await;
        let history = &mut *locked(&self.history);
        let used = found.and_then(|found| {
            let used = found.get(&sequence).copied();
            history.add(account, found);
            used.ok_or_else(|| RpcError::Unreachable("it was not found".into()))
        });
        used.map_err(|why| {
            let why = format!(
                "sequence {sequence} is used, but no endpoint shows by which transaction ({why}): add an \
                 archive endpoint that keeps block results"
            );
            history.missing = Some((nonce, Instant::now(), why.clone()));
            why
        })
    }

    /// Reads the block in which t members have observed a result, once.
    async fn confirm(
        &self,
        account: &str,
        height: u64,
        is_it: impl Fn(u64, &Used) -> bool,
    ) -> Result<Option<Used>, String> {
        let _turn = self.searching.lock().await;
        let find = |history: &History| {
            let mut own = history
                .used
                .range((account.to_owned(), 0)..=(account.to_owned(), u64::MAX));
            own.rfind(|(key, it)| it.height == height && is_it(key.1, it))
                .map(|(_, it)| *it)
        };
        let is_known = {
            let history = locked(&self.history);
            find(&history).is_some() || history.read.contains(&(height, account.into()))
        };
        if !is_known {
            let found = self.follower.node.endpoints.first(|server| async move {
                match results::in_block(server, account, height).await {
                    Err(RpcError::Refused(..)) => Ok(Found::new()),
                    other => other,
                }
            });
            let (found, history) = (found.await?, &mut *locked(&self.history));
            history.add(account, found);
            if history.read.len() >= REMEMBERED {
                history.read.pop_first();
            }
            history.read.insert((height, account.into()));
        }
        Ok(find(&locked(&self.history)))
    }

    async fn look(&self, reservation: Reservation, hint: LookHint) -> Result<Sighting, String> {
        let (
            Reservation {
                account,
                nonce,
                payload,
            },
            work,
        ) = (reservation, self.settled().await?);
        if work.next_nonce == u64::MAX || nonce >= work.next_nonce {
            return Err("the nonce is newer than the last plan".into());
        }
        let (height, next) = {
            let view = &locked(&self.follower.state).view;
            (view.height, view.sequence)
        };
        let is_given_up = work
            .items
            .get(&nonce)
            .is_some_and(|it| it.task == Task::Cancel);
        let (tags, sequence) = (
            [false, true].map(|it| tag_of(&payload, it)),
            sequence_of(&work, nonce),
        );
        let known = sequence.and_then(|it| {
            locked(&self.history)
                .used
                .get(&(account.clone(), it))
                .copied()
        });
        let used = match (sequence, hint.concluded) {
            // Otherwise a mistyped start would block every payment and change of rules for ever.
            (Some(_), None)
                if next_nonce(&work, next).is_none()
                    && is_given_up
                    && !work.attempts.iter().any(|it| it.pays(nonce)) =>
            {
                return Ok(Sighting::Final {
                    outcome: ChainOutcome::NonceTaken,
                    tx_hash: Vec::new(),
                    block_number: 0,
                    block_hash: Vec::new(),
                });
            }
            (Some(sequence), _) if sequence >= next => {
                return Ok(Sighting::Unused {
                    final_block: height,
                });
            }
            _ if known.is_some() => known,
            (Some(sequence), None) => Some(self.search(&account, nonce, sequence).await?),
            (_, Some(height @ 1..)) => {
                self.confirm(&account, height, |at, it| {
                    Some(at) == sequence || tags.contains(&it.tag)
                })
                .await?
            }
            _ => None,
        };
        // No block is final before block 1, so this contradicts no result.
        let Some(used) = used else {
            return Ok(Sighting::Unused { final_block: 0 });
        };
        let outcome = match () {
            () if !tags.contains(&used.tag) => ChainOutcome::NonceTaken,
            () if is_cancellation(used.tag) => ChainOutcome::Cancelled,
            () if used.has_succeeded => ChainOutcome::Confirmed,
            () => ChainOutcome::Reverted,
        };
        if hint.concluded.is_none() {
            locked(&self.history)
                .unrecorded
                .insert(used.hash, used.height);
            if outcome == ChainOutcome::NonceTaken {
                locked(&self.history).foreign.insert(nonce, used.hash);
                let state = &mut *locked(&self.follower.state);
                state.view.foreign.get_or_insert(nonce);
                state.wrong_since.get_or_insert_with(Instant::now);
                // That transaction may have paid this ballot, so only operators may end it.
                if !is_given_up {
                    return Err("an unknown transaction has used the sequence".into());
                }
            }
        }
        // A block is final at once, so its height identifies it.
        Ok(Sighting::Final {
            outcome,
            tx_hash: used.hash.into(),
            block_number: used.height,
            block_hash: Vec::new(),
        })
    }
}

#[async_trait]
impl Chain for Cosmos {
    async fn ask(&self, ask: ChainAsk) -> ChainAnswer {
        let answer = match (ask, &self.key) {
            (ChainAsk::Plan(work), _) => self.plan(work).await.map(ChainAnswer::Planned),
            (ChainAsk::Sign(_), None) => {
                Err("this node has no chain key: set keys.chain_key_path".into())
            }
            (ChainAsk::Sign(attempt), Some(key)) => {
                match key.sign_digest(&attempt.built.id).await {
                    Ok(signature) => Ok(ChainAnswer::Signed(signature.into())),
                    Err(why) => Err(format!("the chain key does not sign: {why}")),
                }
            }
            (ChainAsk::Deliver(it), _) => self.deliver(it).map(|()| ChainAnswer::Delivered),
            (ChainAsk::Look { reservation, hint }, _) => {
                self.look(reservation, hint).await.map(ChainAnswer::Seen)
            }
        };
        answer.unwrap_or_else(ChainAnswer::Unavailable)
    }

    /// The latest block, with nothing but its height.
    async fn recent_blocks(&self, limit: usize) -> Result<Vec<Block>, ChainError> {
        self.settled().await.map_err(ChainError::Unavailable)?;
        let number = locked(&self.follower.state).view.height;
        let block = Block {
            number,
            hash: Vec::new(),
            parent: Vec::new(),
            transactions: Vec::new(),
        };
        Ok([block].into_iter().take(limit).collect())
    }

    fn report(&self) -> Option<Report> {
        let (work, endpoints) = (self.poller.work(), &self.follower.node.endpoints);
        let state = locked(&self.follower.state);
        let is_read = state.rules == Some(work.rules.digest());
        let is_lasting = self.is_command
            || state
                .wrong_since
                .is_some_and(|it| it.elapsed() >= CATCHING_UP);
        let left_out = endpoints
            .left_out()
            .into_iter()
            .filter(|_| state.failure.is_none());
        let found = [
            (
                TroubleKind::AccountWrong,
                Vec::from_iter(
                    account_trouble(&work, &state.view).filter(|_| is_read && is_lasting),
                ),
            ),
            (
                TroubleKind::Away,
                Vec::from_iter(state.failure.clone().map(String::from)),
            ),
            (
                TroubleKind::Stale,
                Vec::from_iter(stale(state.tip).filter(|_| is_read && state.failure.is_none())),
            ),
            (
                TroubleKind::Refused,
                Vec::from_iter(state.refusal.clone().filter(|_| !state.outbox.is_empty())),
            ),
            (
                TroubleKind::EndpointLeftOut,
                Vec::from_iter(left_out.map(String::from)),
            ),
            (TroubleKind::MoneyLeftBehind, state.left_behind.clone()),
        ];
        let troubles = found
            .into_iter()
            .flat_map(|(kind, all)| all.into_iter().map(move |it| Trouble::new(kind, it)));
        let native = Payments::of(work.rules.chain()).network.denom;
        Some(Report {
            latest_block: state.view.height,
            latest_seconds: state.tip.time_ms / 1_000,
            final_block: state.view.height,
            next_nonce: next_nonce(&work, state.view.sequence)
                .filter(|_| is_read && work.next_nonce < u64::MAX)
                .unwrap_or(0),
            balance: state
                .view
                .balances
                .get(&native)
                .copied()
                .filter(|_| is_read),
            block_seconds: state.block_seconds,
            troubles: troubles.collect(),
            requests: endpoints.requests(),
            ..Report::default()
        })
    }

    async fn transaction(&self, tx_hash: &[u8; 32], block: u64) -> Option<ChainTransaction> {
        Some(ChainTransaction::direct(*tx_hash, block))
    }

    fn take_transactions(&self) -> Vec<ChainTransaction> {
        let found = std::mem::take(&mut locked(&self.history).unrecorded);
        found
            .into_iter()
            .map(|(hash, height)| ChainTransaction::direct(hash, height))
            .collect()
    }

    fn hash_text(&self, hash: &[u8]) -> String {
        hex::encode_upper(hash)
    }

    fn cost(&self, payments: usize) -> Option<Cost> {
        let state = locked(&self.follower.state);
        let padding = (state.view.byte_gas << 20) * u64::from(self.follower.terms.pads_all);
        let fee = u128::from(fee_for(USUAL_GAS + padding, state.price)) * payments as u128;
        state.rules.map(|_| Cost { fee, reserve: 0 })
    }

    fn unknown_spends(&self) -> Vec<[u8; 32]> {
        locked(&self.history).foreign.values().copied().collect()
    }

    async fn simulate(&self, value: &Value) -> Result<Option<Doubt>, ChainError> {
        let rules = &self.settled().await.map_err(ChainError::Unavailable)?.rules;
        let transfer = Payments::of(rules.chain())
            .transfer(value)
            .map_err(ChainError::Settings)?;
        let simulated = self
            .follower
            .node
            .simulate(rules, payment(rules, &transfer))
            .await?;
        Ok(simulated.err().map(|why| {
            Doubt::new(
                Finding::WouldFail,
                format!("the payment would fail now: {why}"),
            )
        }))
    }

    async fn inspect(&self, transfers: &[Transfer]) -> Result<Vec<Inspection>, ChainError> {
        let work = self.settled().await.map_err(ChainError::Unavailable)?;
        let (format, mut frozen) = (Payments::of(work.rules.chain()), BTreeSet::new());
        for denom in BTreeSet::from_iter(transfers.iter().map(|it| format.denom(it.token.as_ref())))
        {
            frozen.extend(self.follower.node.is_frozen(denom).await?.then_some(denom));
        }
        let state = locked(&self.follower.state);
        let inspect = |Transfer { payee, token, .. }: &Transfer| {
            let denom = format.denom(token.as_ref());
            let doubt = if state.modules.contains(payee.as_str()) {
                Some(Doubt::new(
                    Finding::UnpayablePayee,
                    format!(
                        "{payee} belongs to a module of the chain, and not to a person: ask the payee for its own address"
                    ),
                ))
            } else {
                frozen.contains(denom).then(|| {
                    Doubt::new(
                        Finding::UnpayableToken,
                        format!("the chain has disabled transfers of {denom}"),
                    )
                })
            };
            Inspection {
                doubt,
                ..Inspection::default()
            }
        };
        Ok(transfers.iter().map(inspect).collect())
    }

    async fn balance(&self, token: Token) -> Result<u128, ChainError> {
        let work = self.settled().await.map_err(ChainError::Unavailable)?;
        let (chain, format) = (work.rules.chain(), Payments::of(work.rules.chain()));
        Ok(self
            .follower
            .node
            .balance(&chain.account, format.denom(token.as_ref()), 0)
            .await?)
    }

    async fn block_time_ms(&self, number: u64) -> Result<u64, ChainError> {
        if let Some((_, time_ms)) = locked(&self.block_time).filter(|it| it.0 == number) {
            return Ok(time_ms);
        }
        let time_ms = self.follower.node.block_time_ms(number).await?;
        *locked(&self.block_time) = Some((number, time_ms));
        Ok(time_ms)
    }

    async fn history(&self) -> Result<Box<dyn quorate_chain::history::History>, ChainError> {
        let work = self.settled().await.map_err(ChainError::Unavailable)?;
        Ok(Box::new(Past::new(self.follower.clone(), &work.rules)))
    }

    fn expect_owners(&self, owners: Ownership) {
        self.poller.expect(&owners.rules);
    }

    fn kind(&self) -> &'static str {
        "cosmos"
    }
}

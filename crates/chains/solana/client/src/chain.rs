//! Answers the engine and the node from what the follower has seen.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant, SystemTime};

use async_trait::async_trait;
use quorate_chain::history::History;
use quorate_chain::rpc::RpcError;
use quorate_chain::{
    Block, Chain, ChainError, ChainTransaction, Doubt, Inspection, Ownership, Poller, Report,
    Setup, Trouble, TroubleKind, Wallet, locked,
};
use quorate_engine::{ChainAnswer, ChainAsk, Delivery, LookHint, Sighting};
use quorate_invoice::Finding;
use quorate_protocol::attempt::{Cause, Ceilings, Plan, Task, Work};
use quorate_protocol::payment::{Token, Transfer};
use quorate_protocol::wire::{ChainOutcome, Reservation};
use quorate_protocol::{NodeId, Value};
use quorate_signer::AccountKey;
use quorate_solana_rules::steps::TOKEN_ACCOUNT_BYTES;
use quorate_solana_rules::{Account, CLOCK, Marker, Message, Payment, Payments, Pubkey, sol};

use crate::account::{Fault, account_of};
use crate::check::stale;
use crate::follower::Follower;
use crate::history::Past;
use crate::inspect::Payable;
use crate::node::{Commitment, Node, key_of};
use crate::settings::SolanaSettings;

const SLOT_SECONDS: f64 = 0.4;
const FINALITY_SECONDS: f64 = 13.0;

/// A node that is a little behind the log can see a marker or a handover before its ballot.
const CATCHING_UP: Duration = Duration::from_secs(15);

/// A final state this much later than a ballot's end must have its marker, even if clocks differ.
const MISSING: Duration = Duration::from_secs(120);

/// No attempt is signed while the account is wrong, so after this time all have expired.
const EXPIRED: Duration = Duration::from_secs(180);

/// A wallet is reported if it pays for fewer payments.
const FEW_PAYMENTS: u64 = 50;

/// The chain, as one node reads it and pays on it.
pub(crate) struct Solana {
    follower: Arc<Follower>,
    poller: Poller,
    own: NodeId,
    ceilings: Ceilings,
    key: Option<AccountKey>,
    wallet: Option<AccountKey>,
    is_command: bool,
    began: Instant,
    /// Why the endpoints have refused this node's transaction for a nonce.
    refusals: Mutex<BTreeMap<u64, String>>,
    /// The markers of ended ballots that were not set: when that was first seen, and last checked.
    missing: Mutex<BTreeMap<Pubkey, (SystemTime, Instant)>>,
    /// The markers that another nonce has paid.
    foreign: Mutex<BTreeMap<u64, [u8; 32]>>,
}

impl Solana {
    pub(crate) async fn open(
        settings: &SolanaSettings,
        setup: Setup<'_>,
    ) -> Result<Self, ChainError> {
        let follower = Arc::new(Follower {
            node: Node::new(&settings.remote, &setup.rules.chain().chain_id)?,
            wallet: setup.wallet.as_ref().map(key_of),
            price: settings.priority_fee,
            state: Mutex::default(),
        });
        if let Err(error @ RpcError::OtherNetwork { .. }) = follower.node.final_slot().await {
            return Err(error.into());
        }
        let shared = follower.clone();
        Ok(Self {
            poller: Poller::start(setup.rules, settings.poll_ms, move |work| {
                shared.clone().poll(work)
            }),
            follower,
            own: setup.node_id.clone(),
            ceilings: settings.ceilings(setup.rules)?,
            key: setup.approver,
            wallet: setup.wallet,
            is_command: setup.data_dir.is_none(),
            began: Instant::now(),
            refusals: Mutex::default(),
            missing: Mutex::default(),
            foreign: Mutex::default(),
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
            None => stale(state.seconds).map_or(Ok(work), Err),
        }
    }

    async fn plan(&self, work: Arc<Work>) -> Result<Plan, String> {
        self.poller.follow(work).await;
        let work = self.settled().await?;
        let (state, now_ms) = (
            &mut *locked(&self.follower.state),
            self.began.elapsed().as_millis() as u64,
        );
        let mut plan = state
            .planner
            .plan(&work, &state.view, (&self.own, self.ceilings), now_ms);
        let mut refusals = locked(&self.refusals);
        refusals.retain(|nonce, _| work.items.contains_key(nonce));
        for wait in plan.waits.iter_mut().filter(|it| it.cause == Cause::Block) {
            wait.detail.extend(
                refusals
                    .get(&wait.nonces.start)
                    .map(|why| format!(" ({why})")),
            );
        }
        Ok(plan)
    }

    /// Adds the wallet's signature. A refusal counts as a delivery, because the engine soon sends again.
    async fn deliver(&self, Delivery { nonce, call, .. }: Delivery) -> Result<(), String> {
        let (message, signatures) =
            Message::split(&call).ok_or("the attempt is not a Solana transaction")?;
        let wallet = self
            .wallet
            .as_ref()
            .filter(|it| message.signers().next() == Some(key_of(it)));
        let signed = wallet
            .ok_or("another wallet pays for this attempt")?
            .sign_ed25519(&message.0)
            .await;
        let own = signed.map_err(|why| format!("the gas wallet does not sign: {why}"))?;
        match self
            .follower
            .node
            .send(&[&message.0, &own, signatures.get(64..).unwrap_or_default()].concat())
            .await
        {
            Ok(()) => locked(&self.refusals).remove(&nonce),
            Err(RpcError::Refused(_, why)) => locked(&self.refusals).insert(nonce, why),
            Err(error) => return Err(error.into()),
        };
        Ok(())
    }

    /// Reads the marker of a ballot that has ended. An endpoint that lags does not have it yet, so its
    /// absence counts only in a state that is certainly later.
    async fn recheck(&self, address: Pubkey) -> Result<Option<Marker>, String> {
        let (unknown, known) = (
            "the endpoint does not show the payment marker yet",
            locked(&self.missing).get(&address).copied(),
        );
        if known.is_some_and(|it| it.1.elapsed() < MISSING) {
            return Err(unknown.into());
        }
        let [clock, marker] = self
            .follower
            .node
            .these([CLOCK, address], Commitment::Finalized(0))
            .await?;
        let missing = &mut *locked(&self.missing);
        missing.retain(|at, it| *at != address && it.1.elapsed() < 2 * MISSING);
        if let Some(marker) = marker.marker() {
            locked(&self.follower.state).remember(address, marker);
            return Ok(Some(marker));
        }
        let since = known.map_or_else(SystemTime::now, |it| it.0);
        missing.insert(address, (since, Instant::now()));
        let seen = SystemTime::UNIX_EPOCH
            + Duration::from_secs(clock.number(32).unwrap_or(0).min(u32::MAX.into()));
        match self.is_command || seen > since + MISSING {
            true => Ok(None),
            false => Err(unknown.into()),
        }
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
        let rules = work
            .rules
            .history()
            .find(|it| it.chain().account == account);
        let rules = rules
            .filter(|_| work.next_nonce < u64::MAX)
            .ok_or("the nonce is newer than the last plan")?;
        let cached = locked(&self.follower.state).addresses.get(&nonce).copied();
        let address = cached.unwrap_or_else(|| Account::marker(rules, &payload));
        let (known, fault) = {
            let state = locked(&self.follower.state);
            (state.markers.get(&address).copied(), state.fault)
        };
        let is_void = |since: Instant| {
            !work.attempts.iter().any(|it| it.pays(nonce))
                || known.is_none() && since.elapsed() > EXPIRED
        };
        let is_open = hint.concluded.is_none();
        let is_given_up = work
            .items
            .get(&nonce)
            .is_some_and(|it| it.task == Task::Cancel);
        let marker = match known {
            None if !is_open => self.recheck(address).await?,
            known => known,
        };
        let (outcome, tx_hash) = match (marker, fault) {
            // Otherwise a missing account would block every change of the rules for ever.
            (_, Some((_, since))) if is_open && is_given_up && is_void(since) => {
                (ChainOutcome::NonceTaken, Vec::new())
            }
            // A marker that was set before any attempt proves nothing.
            (_, Some((fault @ Fault::Used, _))) if is_open => return Err(fault.advice()),
            (Some(Marker::Paid(paid)), _) => {
                locked(&self.foreign)
                    .extend((is_open && paid != nonce).then_some((nonce, address.0)));
                (ChainOutcome::Confirmed, address.0.into())
            }
            (Some(Marker::Cancelled), _) if is_given_up || !is_open => {
                (ChainOutcome::Cancelled, address.0.into())
            }
            _ => return Ok(Sighting::Unused { final_block: 0 }),
        };
        Ok(Sighting::Final {
            outcome,
            tx_hash,
            block_number: 0,
            block_hash: Vec::new(),
        })
    }

    async fn inspected(
        &self,
        payments: &[Payment],
    ) -> Result<Vec<Result<Payable, Doubt>>, ChainError> {
        let work = self.settled().await.map_err(ChainError::Unavailable)?;
        let rent = locked(&self.follower.state).rent;
        Ok(self
            .follower
            .node
            .inspect(account_of(&work.rules)?.address, rent, payments)
            .await?)
    }
}

#[async_trait]
impl Chain for Solana {
    async fn ask(&self, ask: ChainAsk) -> ChainAnswer {
        let answer = match (ask, &self.key) {
            (ChainAsk::Plan(work), _) => self.plan(work).await.map(ChainAnswer::Planned),
            (ChainAsk::Sign(_), None) => {
                Err("this node has no chain key: set keys.chain_key_path".into())
            }
            (ChainAsk::Sign(attempt), Some(key)) => {
                let signed = key.sign_ed25519(&attempt.built.transaction).await;
                signed
                    .map(ChainAnswer::Signed)
                    .map_err(|why| format!("the chain key does not sign: {why}"))
            }
            (ChainAsk::Deliver(it), _) => self.deliver(it).await.map(|()| ChainAnswer::Delivered),
            (ChainAsk::Look { reservation, hint }, _) => {
                self.look(reservation, hint).await.map(ChainAnswer::Seen)
            }
        };
        answer.unwrap_or_else(ChainAnswer::Unavailable)
    }

    /// The last final slot, with nothing but its number.
    async fn recent_blocks(&self, limit: usize) -> Result<Vec<Block>, ChainError> {
        self.settled().await.map_err(ChainError::Unavailable)?;
        let number = locked(&self.follower.state).slot.map_or(0, |it| it.0);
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
        let wallet = state.view.wallet.map(|(address, lamports)| Wallet {
            address: address.to_string(),
            balance: u128::from(lamports) * 1_000_000_000,
            // A simulation needs a reserve, because the payee may lack a token account.
            payments: (lamports / state.cost(&work.rules)).saturating_sub(2),
        });
        let is_lasting = |(fault, since): &(Fault, Instant)| {
            self.is_command
                || *fault == Fault::Missing
                || since.elapsed() >= CATCHING_UP && work.next_nonce < u64::MAX
        };
        let low = wallet.as_ref().filter(|it| it.payments < FEW_PAYMENTS);
        let left_out = endpoints
            .left_out()
            .into_iter()
            .filter(|_| state.failure.is_none());
        let found = [
            (
                TroubleKind::AccountWrong,
                Vec::from_iter(
                    state
                        .fault
                        .filter(|it| is_read && is_lasting(it))
                        .map(|it| it.0.advice()),
                ),
            ),
            (
                TroubleKind::Away,
                Vec::from_iter(state.failure.clone().map(String::from)),
            ),
            (
                TroubleKind::Stale,
                Vec::from_iter(stale(state.seconds).filter(|_| is_read && state.failure.is_none())),
            ),
            (
                TroubleKind::EndpointLeftOut,
                Vec::from_iter(left_out.map(String::from)),
            ),
            (
                TroubleKind::WalletLow,
                Vec::from_iter(low.map(|it| {
                    format!(
                        "the gas wallet {} has SOL for only {} payments: send it more",
                        it.address, it.payments
                    )
                })),
            ),
            (TroubleKind::MoneyLeftBehind, state.left_behind.clone()),
        ];
        let troubles = found
            .into_iter()
            .flat_map(|(kind, all)| all.into_iter().map(move |it| Trouble::new(kind, it)));
        let slot = state.slot.map_or(0, |it| it.0);
        let mut open = work
            .items
            .keys()
            .filter(|it| !state.view.landed.contains_key(it));
        Some(Report {
            latest_block: slot,
            latest_seconds: state.seconds,
            final_block: slot,
            next_nonce: open
                .next()
                .copied()
                .or((work.next_nonce < u64::MAX).then_some(work.next_nonce))
                .unwrap_or(0),
            balance: is_read.then_some(state.balance.into()),
            block_seconds: SLOT_SECONDS,
            finality_seconds: FINALITY_SECONDS,
            wallet,
            troubles: troubles.collect(),
            requests: endpoints.requests(),
            ..Report::default()
        })
    }

    async fn transaction(&self, tx_hash: &[u8; 32], _: u64) -> Option<ChainTransaction> {
        self.follower.transaction(Pubkey(*tx_hash)).await
    }

    fn take_transactions(&self) -> Vec<ChainTransaction> {
        std::mem::take(&mut locked(&self.follower.state).named)
    }

    fn hash_text(&self, hash: &[u8]) -> String {
        bs58::encode(hash).into_string()
    }

    fn unknown_spends(&self) -> Vec<[u8; 32]> {
        locked(&self.foreign).values().copied().collect()
    }

    async fn simulate(&self, value: &Value) -> Result<Option<Doubt>, ChainError> {
        let format = Payments(self.poller.work().rules.chain().chain_id.clone());
        let payment = format.payment(value).map_err(ChainError::Settings)?;
        Ok(match self.inspected(&[payment]).await?.pop().transpose() {
            Ok(Some(it)) if it.balance < payment.amount => Some(Doubt::new(
                Finding::WouldFail,
                "the payment would wait, because the account has too little of this asset",
            )),
            found => found.err(),
        })
    }

    async fn inspect(&self, transfers: &[Transfer]) -> Result<Vec<Inspection>, ChainError> {
        let payments = transfers
            .iter()
            .map(Payment::of)
            .collect::<Result<Vec<_>, _>>();
        let all = self
            .inspected(&payments.map_err(ChainError::Settings)?)
            .await?;
        let marker = sol(locked(&self.follower.state).rent.of(TOKEN_ACCOUNT_BYTES));
        let describe = |found| match found {
            Err(refusal) => Inspection {
                doubt: Some(refusal),
                ..Inspection::default()
            },
            Ok(Payable {
                mint, rent, doubt, ..
            }) => Inspection {
                doubt,
                decimals: mint.map(|it| it.decimals.into()),
                cost: match rent {
                    0 => format!(
                        "a trustee's gas wallet pays {marker} of rent for the payment marker"
                    ),
                    _ => format!(
                        "a trustee's gas wallet pays {marker} of rent for the payment marker, and {} for the payee's new token account",
                        sol(rent)
                    ),
                },
            },
        };
        Ok(all.into_iter().map(describe).collect())
    }

    async fn balance(&self, token: Token) -> Result<u128, ChainError> {
        let work = self.settled().await.map_err(ChainError::Unavailable)?;
        let mint = token
            .map(|it| it.as_str().parse())
            .transpose()
            .map_err(|why: &str| ChainError::Settings(why.into()))?;
        let rent = locked(&self.follower.state).rent;
        Ok(self
            .follower
            .node
            .balance(account_of(&work.rules)?.address, rent, mint)
            .await?
            .into())
    }

    async fn block_time_ms(&self, number: u64) -> Result<u64, ChainError> {
        Ok(self.follower.node.block_time_ms(number).await?)
    }

    async fn history(&self) -> Result<Box<dyn History>, ChainError> {
        let work = self.settled().await.map_err(ChainError::Unavailable)?;
        Ok(Box::new(Past::new(self.follower.clone(), &work.rules)))
    }

    fn expect_owners(&self, owners: Ownership) {
        if let Some(next) = owners.next.as_deref().and_then(Account::of) {
            locked(&self.follower.state).successor = Some(next.address);
        }
        self.poller.expect(&owners.rules);
    }

    fn kind(&self) -> &'static str {
        "solana"
    }
}

//! Answers the engine and the node from what the follower has seen.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

use async_trait::async_trait;
use bitcoin::consensus::deserialize;
use bitcoin::hashes::Hash as _;
use bitcoin::{BlockHash, Transaction};
use futures_util::future::try_join_all;
use parking_lot::Mutex;
use quorate_bitcoin_rules::{
    MAX_DEPOSITS, Mined, Outcome, Payments, Planner, Terms, digests, id_of,
};
use quorate_chain::history::{History, Kept, LastBlockTime};
use quorate_chain::{
    Block, Books, Chain, ChainError, ChainTransaction, Cost, Decimals, Doubt, Inspection, Monitor,
    MovingAccount, Ownership, Parts, PaymentChecks, Report, Setup, SigningChain, Trouble,
    TroubleKind,
};
use quorate_engine::{ChainAnswer, Conclusion, Delivery, LookHint, Sighting};
use quorate_protocol::attempt::{Attempt, AttemptId, Cause, Ceilings, Plan, Work};
use quorate_protocol::payment::{Address, Token, Transfer};
use quorate_protocol::sends::Sent;
use quorate_protocol::wire::{ChainOutcome, Reservation};
use quorate_protocol::{Rules, Value};
use quorate_signer::AccountKey;
use quorate_tasks::{Handle, spawn};
use tokio::sync::watch;

use crate::follower::{Demand, Follower, Seen, final_height};
use crate::history::Past;
use crate::rpc::{Rpc, RpcError, refusal};
use crate::settings::BitcoinSettings;
use crate::standing::Standing;

/// How long a node's question waits for the first poll under new rules.
const SETTLING: Duration = Duration::from_secs(2);

/// How often a refused transaction is sent again between blocks.
pub(crate) const RESEND_SECONDS: u64 = 15;

const BLOCK_SECONDS: f64 = 600.0;

/// How many signatures are remembered.
const SIGNATURES: usize = 100 * MAX_DEPOSITS;

/// The chain, as one node reads it and pays on it.
pub(crate) struct Bitcoin {
    rpc: Arc<Rpc>,
    settings: BitcoinSettings,
    ceilings: Ceilings,
    key: Option<AccountKey>,
    /// A command waits for the scan, whereas a node asks again later.
    is_command: bool,
    demand: watch::Sender<Demand>,
    seen: watch::Receiver<Seen>,
    /// The rounds of [`Plan::resend_round`] count from here.
    pub(crate) opened: Instant,
    planner: Mutex<Planner>,
    /// The signatures by their digests. A slow signer needs several requests for a large attempt.
    signatures: Mutex<BTreeMap<[u8; 32], [u8; 64]>>,
    /// What the last plan says about transactions that no endpoint has accepted.
    refusals: Mutex<Vec<Trouble>>,
    /// The heights of the transactions that [`Monitor::take_transactions`] has yet to return.
    found: Mutex<BTreeMap<AttemptId, u64>>,
    block_time: LastBlockTime,
    /// The follower ends when this is dropped.
    _follower: Handle,
}

/// Whether new work can name coins that the follower has yet to look up, or changes its pace.
fn needs_poll(before: &Work, now: &Work) -> bool {
    let last_attempt = |work: &Work| work.attempts.last().map(|attempt| attempt.built.id);
    before.rules.digest() != now.rules.digest()
        || before.items.is_empty() != now.items.is_empty()
        || last_attempt(before) != last_attempt(now)
}

/// A block's hash in the byte order that block explorers show.
fn shown(hash: BlockHash) -> Vec<u8> {
    hash.to_byte_array().into_iter().rev().collect()
}

impl Bitcoin {
    pub(crate) async fn open(
        settings: &BitcoinSettings,
        setup: Setup<'_>,
    ) -> Result<Self, ChainError> {
        let follower = Follower::open(settings, setup.rules, setup.data_dir).await?;
        let is_command = setup.data_dir.is_none();
        let owners = Ownership {
            is_current: is_command,
            ..setup.rules.clone().into()
        };
        let (demand, demands) = watch::channel(Demand {
            owners,
            work: None,
            version: 0,
        });
        Ok(Self {
            rpc: follower.rpc.clone(),
            settings: settings.clone(),
            ceilings: settings.ceilings(setup.rules)?,
            key: setup.approver,
            is_command,
            demand,
            seen: follower.seen.subscribe(),
            opened: Instant::now(),
            planner: Mutex::default(),
            signatures: Mutex::default(),
            refusals: Mutex::default(),
            found: Mutex::default(),
            block_time: LastBlockTime::default(),
            // Attempts are planned and signed from what the follower has seen.
            _follower: spawn(
                "chain follower",
                quorate_tasks::Task::vital(follower.run(demands)),
            )
            .owned(),
        })
    }

    /// Changes the demand, and starts a poll if `change` returns true.
    fn demand(&self, change: impl FnOnce(&mut Demand) -> bool) {
        self.demand.send_if_modified(|demand| {
            let is_due = change(demand) && (demand.owners.is_current || demand.version > 0);
            demand.version += u64::from(is_due);
            is_due
        });
    }

    fn standing(&self) -> Standing {
        let seen = self.seen.borrow().clone();
        Standing {
            seen,
            demand: self.demand.borrow().clone(),
            account_name: self.settings.remote.account_name().map(str::to_owned),
        }
    }

    /// The standing, if conclusions may be drawn from it.
    async fn settled(&self) -> Result<Standing, String> {
        let mut seen = self.seen.clone();
        if self.is_command {
            self.demand(|demand| demand.version == 0);
            let version = self.demand.borrow().version;
            // The follower ends only after it has published the reason.
            let _ = seen.wait_for(|seen| seen.version >= version).await;
        } else {
            let digest = Some(self.standing().rules().digest());
            let polled = seen.wait_for(|seen| seen.unsure.is_some() || seen.checked == digest);
            let _ = tokio::time::timeout(SETTLING, polled).await;
        }
        let now = self.standing();
        match &now.seen.unsure {
            Some(why) => Err(why.detail.clone()),
            None if now.is_checked() || self.is_command && now.demand.work.is_none() => Ok(now),
            None => Err(now.unread().into()),
        }
    }

    async fn plan(&self, work: Arc<Work>) -> Result<Plan, String> {
        self.demand(|demand| {
            if demand.owners.rules.find(&work.rules.digest()).is_none() {
                demand.owners.rules = work.rules.clone();
            }
            let before = demand.work.replace(work.clone());
            self.is_command || before.is_none_or(|before| needs_poll(&before, &work))
        });
        let now = self.settled().await?;
        let terms = Terms {
            rate: now.estimate(),
            block_rate: now.seen.block_rate,
            gather_ms: self.settings.gather_ms,
            ceilings: self.ceilings,
        };
        let mut plan = self.planner.lock().plan(&work, &now.seen.scan.view, terms);
        if let Some(why) = now.late_estimate() {
            // The planner accepts any rate without an estimate, and an outage must not lift that limit.
            plan.propose.clear();
            plan.sign.clear();
            for wait in plan
                .waits
                .iter_mut()
                .filter(|wait| wait.cause == Cause::Signatures)
            {
                wait.cause = Cause::Unavailable;
                wait.detail.clone_from(&why);
            }
        }
        for wait in plan
            .waits
            .iter_mut()
            .filter(|wait| wait.cause == Cause::Funds)
        {
            wait.detail
                .extend(now.seen.gap.iter().map(|gap| format!(". But {gap}")));
        }
        let unsent = plan.waits.iter().filter(|wait| wait.cause == Cause::Unsent);
        // An operator who has repaired the endpoint should not have to wait for a block.
        if unsent.clone().next().is_some() {
            plan.resend_round = Some(self.opened.elapsed().as_secs() / RESEND_SECONDS);
        }
        *self.refusals.lock() = unsent
            .map(|wait| Trouble::new(TroubleKind::Refused, &wait.detail))
            .collect();
        Ok(plan)
    }

    async fn sign(&self, attempt: &Attempt) -> Result<Vec<u8>, String> {
        let key = self
            .key
            .as_ref()
            .ok_or("this node has no chain key: set keys.chain_key_path")?;
        let digests = digests(attempt).ok_or("the attempt is not a Bitcoin transaction")?;
        let all = digests.into_iter().map(|digest| async move {
            if let Some(known) = self.signatures.lock().get(&digest) {
                return Ok(*known);
            }
            key.sign_digest(&digest).await.inspect(|signature| {
                let mut known = self.signatures.lock();
                if known.len() >= SIGNATURES {
                    known.clear();
                }
                known.insert(digest, *signature);
            })
        });
        let all = try_join_all(all)
            .await
            .map_err(|why| format!("the chain key does not sign: {why}"))?;
        Ok(all.concat())
    }

    /// A refusal counts as a delivery, so that the engine tries again only when the plan says so.
    async fn deliver(&self, bytes: &[u8]) -> Result<(), String> {
        let txid = deserialize::<Transaction>(bytes)
            .map_err(|error| error.to_string())?
            .compute_txid();
        // A delivery can wait for the audit record, and a payment can be given up meanwhile.
        let is_outdated = |work: &Arc<Work>| {
            work.attempts
                .iter()
                .any(|attempt| attempt.built.id == id_of(txid) && work.is_outdated(attempt))
        };
        if self.demand.borrow().work.as_ref().is_some_and(is_outdated) {
            return Ok(());
        }
        let sent = self.rpc.send(bytes).await;
        let answer = sent.as_ref().err().map_or(Sent::Held, refusal);
        let height = self.seen.borrow().scan.view.height;
        self.planner.lock().sent(id_of(txid), answer, height);
        match sent {
            Ok(()) => {}
            // The usual reason is a block that this node has not read yet.
            Err(RpcError::Refused { .. }) => self.demand(|_| true),
            Err(error) => return Err(error.to_string()),
        }
        Ok(())
    }

    async fn look(&self, nonce: u64, concluded: Option<Conclusion>) -> Result<Sighting, String> {
        let is_concluded = concluded.is_some();
        let Standing { demand, seen, .. } = self.settled().await?;
        let outcome = demand
            .work
            .map(|work| seen.scan.view.outcome(&work, nonce, is_concluded));
        let executed = |outcome, id: AttemptId, mined: Mined| {
            // The transaction of a ballot that has ended is not news for the audit record.
            if !is_concluded {
                self.found.lock().insert(id, mined.height);
            }
            Sighting::Final {
                outcome,
                tx_hash: id.to_vec(),
                block_number: mined.height,
                block_hash: shown(mined.hash),
            }
        };
        let may_precede_scan = match concluded {
            Some(Conclusion::InBlock(block)) => block < seen.scan.from,
            Some(Conclusion::WithoutBlock) => seen.scan.from > 0,
            None => false,
        };
        match outcome.unwrap_or(Outcome::Unknown) {
            Outcome::Paid(id, mined) => Ok(executed(ChainOutcome::Confirmed, id, mined)),
            Outcome::Cancelled(id, mined) => Ok(executed(ChainOutcome::Cancelled, id, mined)),
            Outcome::Taken => Ok(Sighting::Final {
                outcome: ChainOutcome::NonceTaken,
                tx_hash: Vec::new(),
                block_number: 0,
                block_hash: Vec::new(),
            }),
            Outcome::Unused(final_block) => Ok(Sighting::Unused {
                final_block: Some(final_block),
            }),
            // Without a height, this contradicts no result that names a block.
            Outcome::Unknown
                if self.is_command && !seen.scan.view.is_complete && may_precede_scan =>
            {
                Ok(Sighting::Unused { final_block: None })
            }
            Outcome::Unknown => Err(format!(
                "the known attempts and the blocks from {} on do not show what became of \
                 nonce {nonce}",
                seen.scan.from
            )),
        }
    }
}

#[async_trait]
impl Chain for Bitcoin {
    async fn look_up(&self, reservation: Reservation, hint: LookHint) -> ChainAnswer {
        let seen = self.look(reservation.nonce, hint.concluded).await;
        seen.map_or_else(ChainAnswer::Unavailable, ChainAnswer::Seen)
    }

    async fn plan_for(&self, work: Arc<Work>) -> ChainAnswer {
        let plan = self.plan(work).await;
        plan.map_or_else(ChainAnswer::Unavailable, ChainAnswer::Planned)
    }

    /// The latest block, without its transactions.
    async fn recent_blocks(&self, limit: usize) -> Result<Vec<Block>, ChainError> {
        let seen = self.settled().await.map_err(ChainError::Unavailable)?.seen;
        let latest = seen.latest.map(|header| Block {
            number: seen.scan.view.height,
            hash: shown(header.block_hash()),
            parent: shown(header.prev_blockhash),
            transactions: Vec::new(),
        });
        Ok(latest.into_iter().take(limit).collect())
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
        "bitcoin"
    }
}

#[async_trait]
impl SigningChain for Bitcoin {
    async fn sign_attempt(&self, attempt: Arc<Attempt>) -> ChainAnswer {
        let signed = self.sign(&attempt).await;
        signed.map_or_else(ChainAnswer::Unavailable, ChainAnswer::Signed)
    }

    async fn send(&self, delivery: Delivery) -> ChainAnswer {
        let sent = self.deliver(&delivery.call).await;
        sent.map_or_else(ChainAnswer::Unavailable, |()| ChainAnswer::Delivered)
    }

    /// This client keeps no delivery. It sends within the request, which the node ends itself.
    fn recall_sends(&self) {}
}

impl Monitor for Bitcoin {
    fn report(&self) -> Report {
        let now = self.standing();
        let latest_block = now.seen.scan.view.height;
        let mut troubles = now.troubles();
        troubles.extend(self.refusals.lock().clone());
        troubles.extend(self.rpc.pool.troubles());
        troubles.sort_by_key(|trouble| trouble.kind);
        Report {
            latest_block,
            latest_seconds: now.seen.latest.map_or(0, |header| header.time.into()),
            final_block: final_height(now.rules(), latest_block),
            next_nonce: now.trail().map_or(0, |trail| trail.nonce),
            balance: now.is_checked().then(|| now.balance().into()),
            block_seconds: BLOCK_SECONDS,
            finality_seconds: BLOCK_SECONDS * f64::from(now.rules().chain().confirmations),
            troubles,
            requests: self.rpc.pool.requests(),
            ..Report::default()
        }
    }

    fn take_transactions(&self) -> Vec<ChainTransaction> {
        let found = std::mem::take(&mut *self.found.lock()).into_iter();
        found
            .map(|(id, block)| ChainTransaction::direct(id, block))
            .collect()
    }

    fn hash_text(&self, hash: &[u8]) -> String {
        hex::encode(hash)
    }

    fn cost(&self, payments: usize) -> Option<Cost> {
        self.standing().cost(payments)
    }

    fn unknown_spends(&self) -> Vec<[u8; 32]> {
        self.standing().unknown_spends()
    }

    fn expect_owners(&self, owners: Ownership) {
        self.demand(|demand| std::mem::replace(&mut demand.owners, owners) != demand.owners);
    }
}

#[async_trait]
impl PaymentChecks for Bitcoin {
    async fn decimals(&self, _: &Address) -> Result<Decimals, ChainError> {
        Ok(Decimals::Unstated)
    }

    async fn inspect(&self, _: &[Transfer]) -> Result<Vec<Inspection>, ChainError> {
        Ok(Vec::new())
    }

    async fn simulate(&self, value: &Value) -> Result<Option<Doubt>, ChainError> {
        let now = self.settled().await.map_err(ChainError::Unavailable)?;
        let payment =
            Payments::on(&now.rules().chain().chain_id).map(|payments| payments.output(value));
        Ok(payment
            .transpose()
            .map_err(ChainError::Settings)?
            .and_then(|output| now.doubt(&output)))
    }

    /// A simulation asks no endpoint here.
    async fn simulate_list(&self, values: &[Value]) -> Result<Vec<bool>, ChainError> {
        self.settled().await.map_err(ChainError::Unavailable)?;
        let mut passing = Vec::new();
        for value in values {
            passing.push(matches!(self.simulate(value).await, Ok(None)));
        }
        Ok(passing)
    }
}

#[async_trait]
impl Books for Bitcoin {
    async fn balance(&self, token: Token) -> Result<u128, ChainError> {
        if token.is_some() {
            return Err(ChainError::Settings("Bitcoin has no tokens".into()));
        }
        let now = self.settled().await.map_err(ChainError::Unavailable)?;
        Ok(now.balance().into())
    }

    async fn transaction(
        &self,
        hash: &[u8; 32],
        block: u64,
    ) -> Result<Kept<ChainTransaction>, ChainError> {
        Ok(Ok(ChainTransaction::direct(*hash, block)))
    }

    async fn block_time_ms(&self, number: u64) -> Result<Kept<u64>, ChainError> {
        if let Some(time_ms) = self.block_time.get(number) {
            return Ok(Ok(time_ms));
        }
        let header = self.rpc.header(self.rpc.hash_at(number).await?).await?;
        let time_ms = u64::from(header.time) * 1_000;
        self.block_time.set(number, time_ms);
        Ok(Ok(time_ms))
    }

    async fn spare_turn(&self) {
        self.rpc.pool.spare_turn().await;
    }

    async fn history(&self) -> Result<Box<dyn History>, ChainError> {
        let now = self.settled().await.map_err(ChainError::Unavailable)?;
        Ok(Box::new(Past::new(self.rpc.clone(), &now)))
    }
}

#[async_trait]
impl MovingAccount for Bitcoin {
    async fn held_at(&self, epoch: &Rules, token: Token) -> Result<u128, ChainError> {
        if token.is_some() {
            return Ok(0);
        }
        let now = self.settled().await.map_err(ChainError::Unavailable)?;
        Ok(now.held_at(epoch).into())
    }

    async fn beyond_handover(&self) -> Result<u128, ChainError> {
        let now = self.settled().await.map_err(ChainError::Unavailable)?;
        Ok(now.beyond_handover().into())
    }

    fn asks_endpoints(&self) -> bool {
        false
    }
}

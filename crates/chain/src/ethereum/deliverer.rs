//! Gets approved payments onto the chain: [`queue`] decides what is sent when, and this
//! carries it out, one wallet transaction at a time. Nothing is kept on disk; whatever was
//! under way before a restart is found on the chain.

mod books;
mod queue;

use quorate_engine::Delivery;
use quorate_protocol::NodeId;
use quorate_protocol::evm::contracts::COURIER;
use quorate_protocol::evm::{Amount, Safe};
use quorate_protocol::wire::Reservation;
use tokio::sync::{mpsc, watch};
use tokio::task::JoinSet;

use self::books::Books;
use self::queue::{Next, Queue, UnderWay};
use super::courier::{self, Bundle};
use super::encoding::quantity;
use super::fees::{Fees, words};
use super::rpc::RpcError;
use super::wallet::{Call, GasWallet, Standing};
use super::{GWEI, Head};
use crate::Ownership;
use crate::api::{Trouble, TroubleKind, Wallet};

/// Blocks between two looks at a wallet that has nothing to do.
const IDLE: u64 = 25;

/// A wallet that is enough for fewer payments is low.
const FEW: u64 = 50;

/// The gas of a payment alone, without and for each approval, as measured.
const PAYMENT_GAS: [u64; 2] = [83_100, 7_100];

/// Delivers until it is dropped.
pub(super) struct Deliverer {
    approvals: mpsc::UnboundedSender<Delivery>,
    status: watch::Receiver<Status>,
    /// Ends with this.
    _task: JoinSet<()>,
}

#[derive(Default)]
struct Status {
    /// The head at which it was so.
    #[cfg_attr(not(test), expect(dead_code, reason = "tests wait for it"))]
    head: Option<Head>,
    wallet: Option<Wallet>,
    troubles: Vec<Trouble>,
}

/// For whom is delivered, and how.
pub(super) struct Terms {
    /// The paying account.
    pub(super) safe: Safe,
    pub(super) owners: watch::Receiver<Ownership>,
    /// This node's place among the members when it started, from 0.
    pub(super) place: u64,
    /// What pays for gas.
    pub(super) wallet: GasWallet,
    /// The most that a unit of gas may cost, in wei.
    pub(super) ceiling: u128,
}

impl Terms {
    pub(super) fn new(
        owners: watch::Receiver<Ownership>,
        node_id: &NodeId,
        safe: &Safe,
        wallet: GasWallet,
        max_fee_gwei: u64,
    ) -> Self {
        let rules = owners.borrow().rules.clone();
        let before = rules.members().filter(|member| member.node_id < *node_id);
        Self {
            safe: safe.clone(),
            owners,
            place: before.count() as u64,
            wallet,
            ceiling: u128::from(max_fee_gwei) * GWEI,
        }
    }

    fn threshold(&self) -> u64 {
        self.owners.borrow().rules.threshold() as u64
    }

    /// What is in the wallet, and how far that goes.
    pub(super) fn describe(&self, wallet: &Standing) -> Wallet {
        let nothing = Reservation::default();
        let one = self.safe.payment(&nothing).share(self.threshold());
        let [payment, approval] = PAYMENT_GAS.map(u128::from);
        let price = wallet.base_fee + wallet.market.tip;
        let cost = price.saturating_mul(payment + approval * u128::from(self.threshold()));
        // The last one needs what it may take at most, too.
        let fees = wallet.market.up_to(self.ceiling);
        let last = fees.max.saturating_mul(courier::least_gas(one).into());
        let rest = wallet.balance.checked_sub(last);
        let payments = rest.map_or(0, |rest| 1 + rest / cost.max(1));
        Wallet {
            address: self.wallet.address().to_string(),
            balance: wallet.balance,
            payments: u64::try_from(payments).unwrap_or(u64::MAX),
        }
    }

    /// Why no payment goes, if gas costs more than the ceiling.
    pub(super) fn too_dear(&self, wallet: &Standing) -> Trouble {
        Trouble {
            kind: TroubleKind::FeeTooHigh,
            detail: format!(
                "payments wait: a unit of gas costs {} now, and chain.max_fee_gwei allows {}. \
                 Raise it, or wait",
                words(wallet.base_fee + wallet.market.tip),
                words(self.ceiling)
            ),
        }
    }
}

impl Deliverer {
    /// Delivers from now on. While there is no head, nothing is sent.
    pub(super) fn spawn(terms: Terms, mut heads: watch::Receiver<Option<Head>>) -> Self {
        let (approvals, mut inbox) = mpsc::unbounded_channel();
        let (says, status) = watch::channel(Status::default());
        let mut worker = Worker {
            queue: Queue::new(terms.place),
            terms,
            books: Books::default(),
            looked: None,
            is_done: false,
            short: None,
            held: None,
            wallet: None,
            says,
        };
        let mut task = JoinSet::new();
        task.spawn(async move {
            loop {
                tokio::select! {
                    changed = heads.changed() => if changed.is_err() { return },
                    approval = inbox.recv() => match approval {
                        Some(approval) => worker.queue.take(approval),
                        None => return,
                    },
                }
                while let Ok(approval) = inbox.try_recv() {
                    worker.queue.take(approval);
                }
                let head = *heads.borrow_and_update();
                if let Some(head) = head {
                    worker.turn(&head).await;
                }
            }
        });
        Self {
            approvals,
            status,
            _task: task,
        }
    }

    /// Delivers this, and sees to it that it arrives. The latest for a nonce counts; the
    /// same again is harmless.
    pub(super) fn deliver(&self, approval: Delivery) {
        // The task ends with this only.
        let _ = self.approvals.send(approval);
    }

    /// The wallet, once it was looked at.
    pub(super) fn wallet(&self) -> Option<Wallet> {
        self.status.borrow().wallet.clone()
    }

    /// What people should see to.
    pub(super) fn troubles(&self) -> Vec<Trouble> {
        self.status.borrow().troubles.clone()
    }
}

struct Worker {
    terms: Terms,
    queue: Queue,
    books: Books,
    /// The head at which the wallet was last looked at.
    looked: Option<Head>,
    /// Nothing more can be done at that head.
    is_done: bool,
    /// How many payments the last transaction had, and how many its gas was enough for.
    short: Option<(u64, u64)>,
    /// What keeps the next payment from going, and since which block.
    held: Option<(Trouble, u64)>,
    wallet: Option<Wallet>,
    says: watch::Sender<Status>,
}

impl Worker {
    async fn turn(&mut self, head: &Head) {
        self.queue.see(head);
        let is_new = self.looked != Some(*head);
        let idle = self.looked.map(|seen| head.number.abs_diff(seen.number));
        let wants = self.queue.is_busy(head)
            || self.books.has_doubts()
            || idle.is_none_or(|blocks| blocks >= IDLE);
        if wants && (is_new || !self.is_done) {
            let held = match self.look(head).await {
                Ok(held) => {
                    self.looked = Some(*head);
                    self.is_done = self.waits(head) || self.queue.under_way().is_some();
                    held
                }
                // The next head comes when an endpoint answers again.
                Err(error) => Some(blocked(format!(
                    "payments wait, as nobody says how the wallet is: {error}"
                ))),
            };
            let since = self.held.as_ref().map(|(_, since)| *since);
            self.held = held.map(|trouble| (trouble, since.unwrap_or(head.number)));
        }
        self.report(head);
    }

    /// Whether anything could go.
    fn waits(&self, head: &Head) -> bool {
        self.queue.free(head).next().is_some()
    }

    /// Looks at the wallet, and does what there is to do; gives what keeps payments from
    /// going.
    async fn look(&mut self, head: &Head) -> Result<Option<Trouble>, RpcError> {
        let at = quantity(head.number);
        let wallet = self.terms.wallet.standing(&at).await?;
        let done = self.queue.settle(head, wallet.nonce);
        if let Some(done) = &done {
            let (from, until) = done.carries;
            let gone = head.nonce.clamp(from, until) - from;
            self.short = (gone < until - from).then_some((until - from, gone));
            tracing::info!(
                nonce = done.nonce,
                from,
                until,
                gone,
                "chain.bundle_included"
            );
        }
        self.books
            .enter(&self.terms.wallet, head, wallet.nonce, done)
            .await?;
        let account = &self.terms.safe.account;
        if self.books.settle(&self.terms.wallet, head, account).await {
            self.queue.moved_nothing(head);
        }
        let is_lost = match self.queue.late(head) {
            Some(sent) => self.terms.wallet.is_lost(&sent.signed.hash).await?,
            None => false,
        };
        self.wallet = Some(self.terms.describe(&wallet));
        Ok(
            match self.queue.next(head, &wallet, self.terms.ceiling, is_lost) {
                Next::Wait => None,
                Next::Forget => {
                    *self.queue.under_way() = None;
                    None
                }
                Next::TooDear => Some(self.terms.too_dear(&wallet)),
                Next::Repeat => {
                    self.repeat(head).await;
                    None
                }
                Next::Send(fees) => self.send(head, &wallet, fees).await?,
            },
        )
    }

    async fn repeat(&mut self, head: &Head) {
        let Some(sent) = self.queue.under_way() else {
            return;
        };
        sent.is_repeated = true;
        sent.since = head.number;
        let (nonce, raw) = (sent.nonce, sent.signed.raw.clone());
        let answer = self.terms.wallet.send(&raw).await;
        tracing::info!(nonce, ?answer, "chain.bundle_repeated");
    }

    /// Sends a bundle; gives what keeps it from going.
    async fn send(
        &mut self,
        head: &Head,
        wallet: &Standing,
        fees: Fees,
    ) -> Result<Option<Trouble>, RpcError> {
        let whole = Bundle::new(&self.terms.safe.account, self.queue.free(head));
        let (bundle, gas) = match self.fit(head, &whole, wallet, fees).await? {
            Ok(fitting) => fitting,
            Err(trouble) => return Ok(Some(trouble)),
        };
        let call = Call {
            to: COURIER.address,
            data: bundle.data(),
        };
        let signed = self.terms.wallet.sign(wallet.nonce, fees, gas, call).await;
        let signed = match signed {
            Ok(signed) => signed,
            Err(why) => {
                let detail = format!("payments wait, as the wallet cannot sign: {why}");
                return Ok(Some(blocked(detail)));
            }
        };
        let before = self.queue.under_way().take();
        let before = before.map(|sent| sent.hashes()).unwrap_or_default();
        let (from, until) = (head.nonce, head.nonce + bundle.len() as u64);
        let answer = self.terms.wallet.send(&signed.raw).await;
        let was_refused = matches!(answer, Err(RpcError::Refused { .. }));
        let (nonce, hash) = (wallet.nonce, hex::encode(signed.hash));
        match answer {
            Ok(()) => tracing::info!(nonce, from, until, gas, ?fees, hash, "chain.bundle_sent"),
            // It may have been taken all the same: the next blocks show it.
            Err(error) => {
                tracing::warn!(nonce, from, until, gas, ?fees, hash, %error, "chain.bundle_refused");
            }
        }
        *self.queue.under_way() = Some(UnderWay {
            nonce,
            carries: (from, until),
            fees,
            signed,
            before,
            since: head.number,
            was_refused,
            is_repeated: false,
            is_outdated: false,
        });
        Ok(None)
    }

    /// As much of a bundle as a transaction can carry out and the wallet can pay for, and the
    /// gas that it needs; or what keeps it from going.
    async fn fit(
        &self,
        head: &Head,
        whole: &Bundle,
        wallet: &Standing,
        fees: Fees,
    ) -> Result<Result<(Bundle, u64), Trouble>, RpcError> {
        let affordable = u64::try_from(wallet.balance / fees.max.max(1)).unwrap_or(u64::MAX);
        let most = affordable.min(courier::MAX_GAS);
        let (mut good, mut bad, mut size) = (0, whole.len() + 1, whole.len());
        let mut best = None;
        while bad - good > 1 + good / 8 {
            let part = whole.first(size);
            match self.estimate(head, &part, most).await? {
                Some(gas) => {
                    good = size;
                    best = Some((part, gas));
                }
                None => bad = size,
            }
            size = good.midpoint(bad);
        }
        if let Some(best) = best {
            return Ok(Ok(best));
        }
        let first = whole.first(1);
        let least = first.least_gas();
        if least > most {
            return Ok(Err(self.too_poor(wallet, least, fees)));
        }
        let why = self.why_refused(head, most).await?;
        Ok(why.map_or(Ok((first, least)), Err))
    }

    /// The gas that a bundle needs, if that is no more than `most`. None also if something
    /// in it cannot be carried out.
    async fn estimate(
        &self,
        head: &Head,
        bundle: &Bundle,
        most: u64,
    ) -> Result<Option<u64>, RpcError> {
        let least = bundle.least_gas();
        if least > most {
            return Ok(None);
        }
        let call = Call {
            to: COURIER.address,
            data: &bundle.strict(),
        };
        let at = quantity(head.number);
        match self.terms.wallet.estimate(call, most, &at).await {
            // What was too little before is not believed again.
            Ok(_) if self.short.is_some() => Ok(Some(most)),
            Ok(gas) => Ok(Some(gas.clamp(least, most))),
            Err(RpcError::Refused { .. }) => Ok(None),
            Err(error) => Err(error),
        }
    }

    /// What the account itself says of the first approval, if it would not carry it out.
    async fn why_refused(&self, head: &Head, gas: u64) -> Result<Option<Trouble>, RpcError> {
        let Some(first) = self.queue.free(head).next() else {
            return Ok(None);
        };
        let call = Call {
            to: self.terms.safe.account,
            data: &first.call,
        };
        let at = quantity(head.number);
        match self.terms.wallet.simulate(call, gas, &at).await {
            Ok(()) => Ok(None),
            Err(error @ RpcError::Refused { .. }) => Ok(Some(blocked(format!(
                "the account refuses what was approved for its nonce {}, and all payments \
                 behind it wait: {error}",
                first.nonce
            )))),
            Err(error) => Err(error),
        }
    }

    /// Says what people should see to.
    fn report(&self, head: &Head) {
        let mut troubles = Vec::new();
        // What passes by itself until the next block is none.
        let waits = self.waits(head);
        let is_told = |held: &&(Trouble, u64)| waits && held.1 < head.number;
        let held = self.held.as_ref().filter(is_told);
        troubles.extend(held.map(|(trouble, _)| trouble.clone()));
        if let Some((nonce, since)) = self.queue.gap()
            && head.number.saturating_sub(since) >= queue::PATIENCE
        {
            let t = self.terms.threshold();
            troubles.push(blocked(format!(
                "{} approved payments wait for the one with the account's nonce {nonce}, which \
                 {t} trustees have not approved yet: it goes on when {t} of their nodes run, or \
                 when {t} operators give it up (quorate give-up)",
                self.queue.waiting(head)
            )));
        }
        if let Some((all, gone)) = self.short.filter(|_| waits) {
            troubles.push(blocked(format!(
                "the last transaction had gas for {gone} of its {all} payments only, as an \
                 endpoint estimated: the next one gets more"
            )));
        }
        let is_empty = held.is_some_and(|(trouble, _)| trouble.kind == TroubleKind::WalletLow);
        troubles.extend(self.wallet.as_ref().filter(|_| !is_empty).and_then(low));
        if let Some(nonce) = self.books.unexpected(head) {
            let kind = TroubleKind::WalletShared;
            let detail = format!(
                "something else sends from the wallet {}: its transaction {nonce} is none of \
                 this node's. Give each node a wallet of its own",
                self.terms.wallet.address()
            );
            troubles.push(Trouble { kind, detail });
        }
        self.says.send_replace(Status {
            head: Some(*head),
            wallet: self.wallet.clone(),
            troubles,
        });
    }

    fn too_poor(&self, wallet: &Standing, gas: u64, fees: Fees) -> Trouble {
        Trouble {
            kind: TroubleKind::WalletLow,
            detail: format!(
                "payments wait for another node's wallet: {} has {}, and the next one may take \
                 {}. Send it some",
                self.terms.wallet.address(),
                Amount(wallet.balance),
                Amount(fees.max.saturating_mul(gas.into()))
            ),
        }
    }
}

/// What to say of a wallet that will soon be empty.
pub(super) fn low(wallet: &Wallet) -> Option<Trouble> {
    (wallet.payments < FEW).then(|| Trouble {
        kind: TroubleKind::WalletLow,
        detail: format!(
            "the wallet {} has {} left, enough for {} payments at today's fee: send it some",
            wallet.address,
            Amount(wallet.balance),
            wallet.payments
        ),
    })
}

fn blocked(detail: String) -> Trouble {
    let kind = TroubleKind::NonceBlocked;
    Trouble { kind, detail }
}

#[cfg(test)]
mod tests;

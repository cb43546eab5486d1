//! Gets approved payments onto the chain. [`queue`] decides what is sent when, and this module
//! carries that out, one wallet transaction at a time. It sends nothing that did not succeed
//! in a simulation. It stores nothing: after a restart, the chain shows what was under way.

mod books;
mod queue;
mod report;
pub(super) mod terms;

use std::sync::Arc;
use std::time::{Duration, Instant};

use quorate_engine::Delivery;
use quorate_ethereum_rules::contracts::COURIER;
use quorate_tasks::{End, Handle, Task, spawn};
use tokio::sync::{Mutex, OwnedMutexGuard, mpsc, watch};

use self::books::Books;
use self::queue::{Next, Queue, UnderWay};
use self::terms::{PaymentCost, Terms};
use super::Head;
use super::courier::Bundle;
use super::encoding::quantity;
use super::fees::{Fees, cap_for, words};
use super::follower::pace::LONGEST_QUICK;
use super::gas::{self, FittedBundle, GasError, Simulator};
use super::refusal::Refusal;
use super::rpc::RpcError;
use super::wallet::{Call, Standing};
use quorate_chain::{Trouble, TroubleKind, Wallet};

/// Steps between two looks at a wallet that has nothing to do.
const IDLE: u64 = 25;

/// A head that is older than this is not acted on. An approval wakes the follower, so a new
/// head comes soon.
const FRESH: Duration = LONGEST_QUICK.saturating_add(Duration::from_secs(2));

/// About how many bytes the transaction of one payment has, for the forecast of L1 fees.
const PAYMENT_LEN: usize = 1_200;

/// What the engine wants from the deliverer.
enum Order {
    Deliver(Delivery),
    /// Send none of the earlier deliveries, unless it is ordered again.
    Recall,
}

/// Delivers until it is dropped.
pub(super) struct Deliverer {
    approvals: mpsc::UnboundedSender<Order>,
    status: watch::Receiver<Status>,
    /// The task ends when this is dropped.
    _task: Handle,
}

#[derive(Default)]
struct Status {
    /// The head at which it was so.
    #[cfg_attr(not(test), expect(dead_code, reason = "tests wait for it"))]
    head: Option<Head>,
    wallet: Option<Wallet>,
    troubles: Vec<Trouble>,
}

impl Deliverer {
    /// Delivers from now on. While there is no head, nothing is sent.
    pub(super) fn spawn(terms: Terms, heads: watch::Receiver<Option<Head>>) -> Self {
        let (approvals, inbox) = mpsc::unbounded_channel();
        let (says, status) = watch::channel(Status::default());
        let inbox = Arc::new(Mutex::new(inbox));
        // The engine orders each delivery only once, so the approvals must outlast a worker.
        let queue = Arc::new(Mutex::new(Queue::new(terms.place)));
        let task = Task::restarted(&terms, move |terms| {
            work(
                terms,
                inbox.clone(),
                queue.clone(),
                says.clone(),
                heads.clone(),
            )
        });
        Self {
            approvals,
            status,
            _task: spawn("deliverer", task).owned(),
        }
    }

    /// Delivers an approval, and sees to it that it arrives. The latest one for a nonce
    /// counts, and the same one again is harmless.
    pub(super) fn deliver(&self, approval: Delivery) {
        // The task only ends with this value.
        let _ = self.approvals.send(Order::Deliver(approval));
    }

    /// Takes all approvals back.
    pub(super) fn recall(&self) {
        let _ = self.approvals.send(Order::Recall);
    }

    /// The wallet, once it has been read.
    pub(super) fn wallet(&self) -> Option<Wallet> {
        self.status.borrow().wallet.clone()
    }

    /// What an operator should see to.
    pub(super) fn troubles(&self) -> Vec<Trouble> {
        self.status.borrow().troubles.clone()
    }
}

/// Delivers until the deliverer or the follower is gone.
async fn work(
    terms: Terms,
    inbox: Arc<Mutex<mpsc::UnboundedReceiver<Order>>>,
    queue: Arc<Mutex<Queue>>,
    says: watch::Sender<Status>,
    mut heads: watch::Receiver<Option<Head>>,
) -> End {
    let mut queue = queue.lock_owned().await;
    queue.keep_only_approvals();
    let mut worker = Worker {
        queue,
        terms,
        inbox: inbox.lock_owned().await,
        books: Books::default(),
        looked: None,
        is_done: false,
        is_overtaken: false,
        short: None,
        most_payments: usize::MAX,
        prices: None,
        held: None,
        wallet: None,
        says,
    };
    let mut shown = Instant::now();
    loop {
        tokio::select! {
            biased;
            changed = heads.changed() => match changed {
                Ok(()) => shown = Instant::now(),
                Err(_) => return End::Done,
            },
            order = worker.inbox.recv() => match order {
                Some(order) => worker.take(order),
                None => return End::Done,
            },
            // The last turn took a cancellation from the inbox, and has not sent it.
            () = std::future::ready(()), if worker.is_overtaken => {}
        }
        worker.take_approvals();
        // A cancellation cannot wait for the next block, which would make the payment.
        if std::mem::take(&mut worker.is_overtaken) {
            worker.is_done = false;
        }
        let head = *heads.borrow_and_update();
        if let Some(head) = head
            && shown.elapsed() < FRESH
        {
            worker.turn(&head).await;
        }
    }
}

/// A transaction that succeeded in a simulation.
struct Offer {
    bundle: Bundle,
    /// The gas that each approval gets beside its floor.
    extra: u64,
    gas: u64,
    fees: Fees,
}

/// A transaction whose gas was not enough for all its payments.
#[derive(Clone, Copy)]
struct Shortfall {
    carried: u64,
    executed: u64,
}

/// What keeps the next payment from being sent.
struct Holdup {
    trouble: Trouble,
    /// The step since which this or another trouble has done so.
    since: u64,
}

struct Worker {
    terms: Terms,
    inbox: OwnedMutexGuard<mpsc::UnboundedReceiver<Order>>,
    queue: OwnedMutexGuard<Queue>,
    books: Books,
    /// The head at which the wallet was last read.
    looked: Option<Head>,
    /// Nothing more can be done at that head.
    is_done: bool,
    /// A payment in hand was cancelled or recalled since the last turn began.
    is_overtaken: bool,
    /// Set if the last transaction left some of its payments out.
    short: Option<Shortfall>,
    /// The most payments in one bundle. A refusal halves it, because size may be the cause.
    most_payments: usize,
    /// The gas of a plain payment and its L1 fee, as last measured.
    prices: Option<PaymentCost>,
    held: Option<Holdup>,
    wallet: Option<Wallet>,
    says: watch::Sender<Status>,
}

impl Worker {
    /// Takes the approvals that have arrived.
    fn take_approvals(&mut self) {
        while let Ok(order) = self.inbox.try_recv() {
            self.take(order);
        }
    }

    fn take(&mut self, order: Order) {
        match order {
            Order::Deliver(approval) => self.is_overtaken |= self.queue.take(approval),
            Order::Recall => {
                self.queue.recall();
                self.is_overtaken = true;
            }
        }
    }

    async fn turn(&mut self, head: &Head) {
        self.queue.see(head);
        let is_new = self.looked != Some(*head);
        let idle = self.looked.map(|seen| head.step.abs_diff(seen.step));
        let wants = self.queue.is_busy(head)
            || self.books.has_doubts()
            || idle.is_none_or(|steps| steps >= IDLE);
        if wants && (is_new || !self.is_done) {
            let held = match self.look(head).await {
                Ok(held) => {
                    self.looked = Some(*head);
                    self.is_done = self.waits(head) || self.queue.under_way().is_some();
                    held
                }
                Err(error) => Some(refused(format!(
                    "payments wait, because this node cannot read its gas wallet or the fees: \
                     {error}. If this lasts, add or switch to another endpoint"
                ))),
            };
            let since = self.held.as_ref().map_or(head.step, |held| held.since);
            self.held = held.map(|trouble| Holdup { trouble, since });
        }
        self.report(head);
    }

    /// Whether anything could go.
    fn waits(&self, head: &Head) -> bool {
        self.queue.free(head).next().is_some()
    }

    fn simulator(&self, head: &Head) -> Simulator<'_> {
        Simulator {
            endpoints: &self.terms.wallet.endpoints,
            network: head.network,
            safe: &self.terms.safe,
            from: self.terms.wallet.address(),
            overrides: None,
        }
    }

    /// Reads the wallet and does what there is to do. Returns what keeps payments from going.
    async fn look(&mut self, head: &Head) -> Result<Option<Trouble>, RpcError> {
        let wallet = self.terms.wallet.standing(&quantity(head.number)).await?;
        let done = self.queue.settle(head, wallet.nonce);
        if let Some(done) = &done {
            let from = done.carries.start;
            let until = done.carries.end;
            let carried = until - from;
            // The courier stops without an error when gas runs short, so only the nonce shows how far it got.
            let gone = head.nonce.clamp(from, until) - from;
            self.short = (gone < carried).then_some(Shortfall {
                carried,
                executed: gone,
            });
            // Manual: The transaction with a bundle was included in a block.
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
            .await;
        let account = &self.terms.safe.account;
        if self.books.settle(&self.terms.wallet, head, account).await {
            self.queue.moved_nothing(head);
        }
        let is_lost = match self.queue.late(head) {
            Some(sent) => self.terms.wallet.is_lost(&sent.signed.hash).await,
            None => false,
        };
        if !is_lost && self.queue.late(head).is_some() {
            self.queue.found();
        }
        if self.prices.is_none() && wallet.balance > 0 {
            // Only the forecast depends on these. A delivery measures them again.
            let plain = self.simulator(head).plain().await.unwrap_or(0);
            let l1_fee = self.terms.wallet.l1_fee(PAYMENT_LEN).await.unwrap_or(0);
            self.prices = Some(PaymentCost { plain, l1_fee });
        }
        self.wallet = Some(
            self.terms
                .describe(&wallet, self.prices.unwrap_or_default()),
        );
        Ok(
            match self.queue.next(head, &wallet, self.terms.ceiling, is_lost) {
                Next::Wait => None,
                Next::Forget => {
                    *self.queue.under_way() = None;
                    None
                }
                Next::TooDear => Some(self.terms.too_dear(&wallet)),
                Next::Stuck(fees) => Some(Trouble::new(
                    TroubleKind::FeeTooHigh,
                    format!(
                        "payments wait: their transaction offers {} for a unit of gas and is in no \
                     block, and chain.max_fee_gwei leaves no room to offer more. Raise it, or wait",
                        words(fees.max)
                    ),
                )),
                Next::Repeat => {
                    self.repeat(head).await;
                    None
                }
                Next::Send(fees) => self.send(head, &wallet, fees, is_lost).await.err(),
            },
        )
    }

    /// Sends the same bytes again, unless they make a payment that was given up or recalled.
    async fn repeat(&mut self, head: &Head) {
        let lease = self.terms.wallet.endpoints.recall.lease();
        self.take_approvals();
        if self.queue.carries_recalled() {
            return;
        }
        let Some(sent) = self
            .queue
            .under_way()
            .as_mut()
            .filter(|sent| !sent.is_outdated)
        else {
            return;
        };
        let Some(answer) = lease.run(self.terms.wallet.send(&sent.signed.raw)).await else {
            return;
        };
        // Manual: No endpoint knew the transaction with a bundle any more, so the node sent the
        // same bytes again.
        tracing::info!(nonce = sent.nonce, ?answer, "chain.bundle_repeated");
        sent.repeated(head.step, answer.err().as_ref());
    }

    /// Sends a bundle. An error is what keeps it from going.
    async fn send(
        &mut self,
        head: &Head,
        wallet: &Standing,
        fees: Fees,
        is_lost: bool,
    ) -> Result<(), Trouble> {
        let Some(Offer {
            bundle,
            extra,
            gas,
            fees,
        }) = self.prepare(head, wallet, fees, is_lost).await?
        else {
            self.repeat(head).await;
            return Ok(());
        };
        let call = Call {
            to: COURIER.address,
            data: bundle.data(),
        };
        let signed = self.terms.wallet.sign(wallet.nonce, fees, gas, call).await;
        let signed = signed.map_err(|why| {
            blocked(format!(
                "payments wait, because the wallet cannot sign: {why}"
            ))
        })?;
        // Simulating and signing take time, in which a payment may have been given up or recalled.
        let lease = self.terms.wallet.endpoints.recall.lease();
        self.take_approvals();
        if self.is_overtaken {
            return Ok(());
        }
        let from = head.nonce;
        let until = from + bundle.len() as u64;
        let answer = lease.run(self.terms.wallet.send(&signed.raw)).await;
        let answer = answer.unwrap_or_else(|| {
            Err(RpcError::Unavailable(
                "a pause has interrupted the send".into(),
            ))
        });
        let nonce = wallet.nonce;
        let hash = hex::encode(signed.hash);
        match &answer {
            Ok(()) => {
                // Manual: The node sent a bundle of signed payments, as one transaction from its
                // gas wallet.
                tracing::info!(nonce, from, until, gas, ?fees, hash, "chain.bundle_sent");
                self.most_payments = self.most_payments.saturating_mul(2);
            }
            // It may have been taken all the same. The next blocks show that.
            Err(error) => {
                // Manual: An endpoint refused the transaction with a bundle. The transaction may
                // have been accepted anyway, which the next blocks will show.
                tracing::warn!(nonce, from, until, gas, ?fees, hash, %error, "chain.bundle_refused");
                let may_be_size = !matches!(
                    Refusal::of(error),
                    Refusal::Unanswered | Refusal::Underpriced | Refusal::Rival
                );
                if may_be_size && bundle.len() > 1 {
                    self.most_payments = bundle.len() / 2;
                }
            }
        }
        let sent = UnderWay::new(nonce, from..until, fees, extra, signed, head.step);
        self.queue.sent(sent, answer.err().as_ref());
        Ok(())
    }

    /// As many approvals as one transaction can carry and the wallet can pay for. An error is
    /// what keeps the first one from going, and `None` means that the transaction under way will do.
    async fn prepare(
        &mut self,
        head: &Head,
        wallet: &Standing,
        fees: Fees,
        is_lost: bool,
    ) -> Result<Option<Offer>, Trouble> {
        let Some(first) = self.queue.free(head).next() else {
            return Err(blocked("no approval is ready".into()));
        };
        let nonce = first.nonce;
        let failed = |error: GasError| match error {
            GasError::Endpoint(_) => refused(format!(
                "the payment with nonce {nonce} and all behind it wait, because {error}. If this \
                 lasts, add or switch to another endpoint"
            )),
            GasError::Refused(_) | GasError::TooLarge { .. } => blocked(format!(
                "what was approved for the account's nonce {nonce} is not sent, and all payments \
                 behind it wait, because {error}. To cancel it, {} operators run {}. {}",
                self.terms.threshold(),
                self.terms.give_up_command(),
                self.terms.repair_advice()
            )),
        };
        let terms = &self.terms;
        if wallet.balance == 0 {
            return Err(terms.too_poor(wallet, fees.cost(gas::least_for(first.gas))));
        }
        let chain = self.simulator(head);
        let shares = chain.shares(first).await.map_err(failed)?;
        let bundle = |extra| {
            let approvals = self.queue.bundle(head).take(self.most_payments);
            Bundle::new(&terms.safe.account, approvals, extra, head.network.max_len)
        };
        // The simulation was wrong last time, so each further attempt gets much more gas.
        let futile = self.queue.futile(head);
        let extra = futile.map_or(shares.extra, |futile| {
            shares
                .extra
                .max(futile.extra.saturating_mul(4))
                .min(shares.room)
        });
        // With no more gas than last time, another transaction would only drain the wallet.
        if let Some(futile) = futile.filter(|futile| extra <= futile.extra) {
            return Err(blocked(format!(
                "{} transactions of this node did not move the account's nonce {nonce}, although \
                 they succeeded in the endpoint's simulation and the last one had all the gas that \
                 is possible. This node sends no more for that nonce, and other nodes may still \
                 deliver it. Switch to another endpoint and restart this node",
                futile.times
            )));
        }
        let mut whole = bundle(extra);
        let least = whole.first(1).least_gas();
        // The L1 fee grows with the data, so a wallet that cannot pay it sends fewer payments.
        let l1_fee = loop {
            let fee = terms.wallet.l1_fee(whole.data().len()).await;
            let fee = fee.map_err(|error| failed(error.into()))?;
            if fee <= wallet.balance.saturating_sub(fees.cost(least)) || whole.len() <= 1 {
                break fee;
            }
            whole = whole.first(whole.len() / 2);
        };
        // The balance and the endpoints' limit act as a lower ceiling. Merely cutting the fee cap would
        // make a replacement that every pool refuses.
        let cap = cap_for(least, wallet.balance.saturating_sub(l1_fee));
        let fees = if (wallet.price()..fees.max).contains(&cap) {
            match self.queue.next(head, wallet, cap, is_lost) {
                Next::Send(lower) => lower,
                Next::Repeat | Next::Wait => return Ok(None),
                Next::TooDear | Next::Stuck(_) | Next::Forget => fees,
            }
        } else {
            fees
        };
        let needs = fees.cost(least).saturating_add(l1_fee);
        if wallet.balance < needs {
            return Err(terms.too_poor(wallet, needs));
        }
        let affordable = fees.gas_for(wallet.balance - l1_fee);
        let most = affordable
            .min(fees.most_gas().max(least))
            .min(head.network.max_gas);
        let fitted = chain.fit(&whole, most).await;
        let FittedBundle { bundle, gas } = fitted.map_err(|error| {
            // If the balance has set the gas limit, a failed simulation points to the wallet.
            if most == affordable && error.is_verdict() {
                terms.too_poor(wallet, fees.cost(most.saturating_add(extra)))
            } else {
                failed(error.into())
            }
        })?;
        self.prices = Some(PaymentCost {
            plain: shares.plain,
            // The forecast is for one payment, whereas this L1 fee is for a whole bundle.
            l1_fee: self.prices.map_or(l1_fee, |known| known.l1_fee),
        });
        // The last estimate was too low, so this one is not trusted.
        let gas = if self.short.is_some() { most } else { gas };
        Ok(Some(Offer {
            bundle,
            extra,
            gas,
            fees,
        }))
    }
}

fn blocked(detail: String) -> Trouble {
    Trouble::new(TroubleKind::NonceBlocked, detail)
}

fn refused(detail: String) -> Trouble {
    Trouble::new(TroubleKind::Refused, detail)
}

#[cfg(test)]
mod tests;

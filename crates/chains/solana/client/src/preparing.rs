//! Simulates what is to be signed, and sends what is complete. Both begin with the oldest payment.

use std::time::{Duration, Instant};

use futures_util::StreamExt as _;
use prost::Message as _;
use quorate_chain::Doubt;
use quorate_chain::polled::sliced;
use quorate_chain::rpc::RpcError;
use quorate_protocol::Rules;
use quorate_protocol::attempt::{Attempt, Cause, Item, Task, Work};
use quorate_protocol::multisig::{Order, SimulationKey, Wait};
use quorate_protocol::sends::Sent;
use quorate_protocol::wire::SolanaAttempt;
use quorate_solana_rules::steps::TOKEN_ACCOUNT_BYTES;
use quorate_solana_rules::{Payment, Payments, Prospect, Pubkey, fee_at, message_of, sol};

use crate::account::account_of;
use crate::follower::{Solana, State};
use crate::inspect::Payable;
use crate::rpc::{Failure, Rent};

/// How many nonces are prepared at a time, and how many in one poll under a rate limit.
const WINDOW: usize = 128;
const FEW: usize = 13;

/// How long a simulation's success is relied on, and its failure.
const SUCCESS_LASTS: Duration = Duration::from_secs(20);
const FAILURE_LASTS: Duration = Duration::from_secs(5);

/// The engine repeats a delivery every 2 s, unless one of its guards objects.
const WANTED: Duration = Duration::from_secs(6);

/// After this time, a transaction has probably expired.
const PROBABLY_EXPIRED: Duration = Duration::from_secs(60);

/// How often such a transaction is still sent, to notice the end of an outage.
const PROBE_INTERVAL: Duration = Duration::from_secs(10);

/// A simulation that is due.
struct Simulation<'a> {
    key: SimulationKey,
    item: &'a Item,
    payer: Pubkey,
}

/// Whether an attempt's ballot still waits, and the attempt pays nothing that was given up.
pub(crate) fn is_wanted(work: &Work, attempt: &Attempt) -> bool {
    let item = work.items.get(&attempt.draft.nonces.start);
    item.is_some_and(|item| item.task != Task::Cancel || attempt.only_cancels())
}

/// What an item pays. A handover is inspected as a payment of each of its tokens.
fn payments_of(rules: &Rules, item: &Item) -> Vec<Payment> {
    if item.task == Task::Cancel {
        return Vec::new();
    }
    match Order::read(&item.payload) {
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

/// What a task needs according to the inspections of its payments, or its first obstacle.
fn prospect_of(
    task: Task,
    rent: Rent,
    payments: &[Payment],
    inspections: Vec<Result<Payable, Doubt>>,
) -> Result<Prospect, Wait> {
    // Every task creates a payment marker.
    let mut prospect = Prospect {
        tokens: Vec::new(),
        rent: rent.of(TOKEN_ACCOUNT_BYTES),
    };
    for (payment, inspection) in payments.iter().zip(inspections) {
        let payable = inspection.map_err(|doubt| {
            let why = format!("{}: wait until that changes, or give it up", doubt.detail);
            Wait::new(Cause::Failure, why)
        })?;
        let amount = match task {
            Task::HandOver => payable.balance,
            _ => payment.amount,
        };
        if payable.balance < amount {
            let write = |units| match payable.mint {
                Some(mint) => format!("{units} units of the token {}", mint.address),
                None => sol(units),
            };
            let why = format!(
                "it needs {}, but the account has {}: send a deposit, or give it up",
                write(amount),
                write(payable.balance)
            );
            return Err(Wait::new(Cause::Funds, why));
        }
        // A handover leaves out the tokens that the account does not hold.
        if amount > 0 {
            prospect
                .tokens
                .extend(payable.mint.map(|mint| mint.token(amount)));
            prospect.rent += payable.rent;
        }
    }
    Ok(prospect)
}

fn payer_of(attempt: &Attempt) -> Option<Pubkey> {
    let parameters = SolanaAttempt::decode(&*attempt.draft.parameters).ok()?;
    Pubkey::read(&parameters.payer)
}

fn unanswered(why: &RpcError) -> Wait {
    Wait::new(
        Cause::Unavailable,
        format!("it waits for its simulation: {}", why.advised()),
    )
}

impl State {
    /// A failed simulation stays on show until the next result, but an old success is not signed.
    pub(crate) fn expire(&mut self, work: &Work) {
        let Self {
            view,
            simulated,
            outbox,
            ..
        } = self;
        let waits =
            |nonce: &u64| work.items.contains_key(nonce) && !view.landed.contains_key(nonce);
        simulated.retain(|key, _| waits(&key.nonce));
        view.prospects.retain(|key, prospect| {
            simulated
                .get(key)
                .is_some_and(|at| prospect.is_err() || at.elapsed() < SUCCESS_LASTS)
        });
        outbox.retain(|nonce, outgoing| {
            waits(nonce) && is_wanted(work, &outgoing.attempt) && outgoing.wanted.elapsed() < WANTED
        });
    }

    /// Orders the simulations that are due, and keeps those that fit into the window. Cancellations have
    /// a window of their own, because paused or unsent payments can fill the other for a long time.
    fn narrow<T>(
        &self,
        due: &mut Vec<T>,
        key_of: impl Fn(&T) -> SimulationKey,
        is_awaited: impl Fn(u64) -> bool,
    ) {
        let prospects = &self.view.prospects;
        // Another trustee's proposal expires, so it comes right after cancellations. What was simulated
        // before comes last, because it must not crowd the others out.
        due.sort_by_key(|simulation| {
            let key = key_of(simulation);
            let is_new = !prospects.contains_key(&key);
            (
                !(is_new && key.cancels),
                !(is_new && is_awaited(key.nonce)),
                self.simulated.get(&key).copied(),
            )
        });
        let prepared = |cancels| {
            prospects
                .iter()
                .filter(|(key, prospect)| key.cancels == cancels && prospect.is_ok())
                .count()
        };
        let mut cancellations = prepared(true);
        let mut others = prepared(false);
        due.retain(|simulation| {
            let used = match key_of(simulation).cancels {
                true => &mut cancellations,
                false => &mut others,
            };
            *used += 1;
            *used <= WINDOW
        });
    }

    /// The simulations to run, with the most urgent first.
    fn due_simulations<'a>(&mut self, work: &'a Work) -> Vec<Simulation<'a>> {
        // A simulation has no priority fee. Only a payment can need further token accounts.
        let least = fee_at(0, work.rules.threshold()) + self.rent.of(TOKEN_ACCOUNT_BYTES);
        let wallet = self.view.wallet;
        let own_payer = |cancels: bool| {
            let wallet = wallet?;
            let needed = if cancels { least } else { 3 * least };
            (wallet.spendable >= needed).then_some(wallet.address)
        };
        self.view.is_funded = own_payer(false).is_some();
        self.expire(work);
        if self.view.trouble.is_some() {
            return Vec::new();
        }
        let rivals = work.rivals();
        let last_rival = |nonce: u64| rivals.get(&nonce)?.last().copied();
        let mut due = Vec::new();
        for (&nonce, item) in &work.items {
            if !item.is_ready || self.view.landed.contains_key(&nonce) {
                continue;
            }
            let key = SimulationKey::new(nonce, item.task);
            let is_due = match self.view.prospects.get(&key) {
                None => true,
                Some(Ok(_)) => false,
                Some(Err(_)) => self
                    .simulated
                    .get(&key)
                    .is_none_or(|at| at.elapsed() >= FAILURE_LASTS),
            };
            // A node without money of its own simulates with the proposer's.
            let payer = own_payer(key.cancels).or_else(|| payer_of(last_rival(nonce)?));
            if is_due && let Some(payer) = payer {
                due.push(Simulation { key, item, payer });
            }
        }
        let is_awaited = |nonce| last_rival(nonce).is_some_and(|rival| !rival.is_complete());
        self.narrow(&mut due, |simulation| simulation.key, is_awaited);
        due
    }

    fn record(&mut self, key: SimulationKey, prospect: Result<Prospect, Wait>) {
        self.view.prospects.insert(key, prospect);
        self.simulated.insert(key, Instant::now());
    }
}

impl Solana {
    /// Sends new transactions before it repeats others, and returns whether new ones are left.
    pub(crate) async fn send(&self, work: &Work) -> bool {
        let due = {
            let state = &mut *self.state.lock();
            state.expire(work);
            let due = state.outbox.iter().filter(|(_, outgoing)| {
                outgoing.sent.is_none_or(|at| {
                    at < outgoing.wanted
                        && (outgoing.since.elapsed() < PROBABLY_EXPIRED
                            || at.elapsed() >= PROBE_INTERVAL)
                })
            });
            let mut due = Vec::from_iter(due);
            // Among new transactions, cancellations go first, because they race against a payment.
            due.sort_by_key(|&(nonce, outgoing)| {
                (outgoing.sent, !outgoing.attempt.only_cancels(), *nonce)
            });
            Vec::from_iter(due.into_iter().map(|(nonce, _)| *nonce))
        };
        let sends = Vec::from_iter(due.into_iter().map(|nonce| self.send_one(nonce)));
        sliced(&self.node.endpoints, sends).count().await;
        self.state
            .lock()
            .outbox
            .values()
            .any(|outgoing| outgoing.sent.is_none())
    }

    /// Reads the outbox only now, because the payment may have been given up during earlier sends.
    async fn send_one(&self, nonce: u64) -> Option<()> {
        let id;
        let raw = {
            let state = &mut *self.state.lock();
            let outgoing = state.outbox.get_mut(&nonce)?;
            outgoing.sent = Some(Instant::now());
            id = outgoing.attempt.built.id;
            outgoing.raw.clone()
        };
        let answer = self.node.send(&raw).await;
        let planner = &mut self.state.lock().planner;
        let at = self.now_ms();
        match answer {
            Ok(()) => planner.sent(id, Sent::Held, at),
            // The endpoint works, so this is no outage, and a new attempt can succeed.
            Err(why) if why.is_verdict() || why.mentions(&["blockhash"]) => {
                planner.rejected(id, why.to_string(), at)
            }
            Err(why) => planner.sent(id, Sent::Failed(why.advised()), at),
        }
        Some(())
    }

    /// Finds out what the waiting nonces need, and whether they would succeed. Returns whether some
    /// have not been simulated yet.
    pub(crate) async fn prepare(&self, work: &Work) -> bool {
        let rules = &work.rules;
        let mut due = self.state.lock().due_simulations(work);
        let rent = self.state.lock().rent;
        if due.is_empty() {
            return false;
        }
        let keys = Vec::from_iter(due.iter().map(|simulation| simulation.key));
        if !self.node.endpoints.limits().is_empty() {
            due.truncate(FEW);
        }
        let payments = Vec::from_iter(
            due.iter()
                .map(|simulation| payments_of(rules, simulation.item)),
        );
        let inspected = async {
            self.node
                .inspect(account_of(rules)?.address, rent, &payments.concat())
                .await
        };
        let mut inspected = match inspected.await {
            Ok(all) => all.into_iter(),
            Err(why) => {
                let state = &mut *self.state.lock();
                for simulation in &due {
                    state.record(simulation.key, Err(unanswered(&why)));
                }
                return false;
            }
        };
        let mut simulations = Vec::new();
        for (simulation, payments) in due.into_iter().zip(payments) {
            // All of an item's inspections are taken even if one fails, so the next item gets its own.
            let inspections = inspected.by_ref().take(payments.len()).collect();
            let prospect = prospect_of(simulation.item.task, rent, &payments, inspections);
            simulations.push(self.simulate_due(rules, simulation, prospect));
        }
        sliced(&self.node.endpoints, simulations).count().await;
        let state = self.state.lock();
        keys.iter().any(|key| !state.simulated.contains_key(key))
    }

    async fn simulate_due(
        &self,
        rules: &Rules,
        Simulation { key, item, payer }: Simulation<'_>,
        mut prospect: Result<Prospect, Wait>,
    ) {
        if let Ok(Prospect { tokens, .. }) = &mut prospect {
            tokens.sort_by(|one, other| one.mint.cmp(&other.mint));
            let parameters = SolanaAttempt {
                payer: payer.0.into(),
                signers: rules
                    .members()
                    .take(rules.threshold())
                    .map(|member| member.node_id.to_string())
                    .collect(),
                blockhash: vec![0; 32],
                cancels: key.cancels,
                tokens: tokens.clone(),
                ..SolanaAttempt::default()
            };
            let simulated = match message_of(rules, key.nonce, item, &parameters) {
                Ok(message) => self.node.simulate(&message).await,
                Err(why) => Ok(Err(Failure::Other(why))),
            };
            let advice = if key.cancels { "" } else { ", or give it up" };
            prospect = match simulated {
                Ok(Ok(())) => prospect,
                // The payment has landed since the last poll, so nobody should give it up.
                Ok(Err(Failure::Marked)) => Err(Wait::new(
                    Cause::Block,
                    "its payment marker is set in a block that this node has not read yet",
                )),
                Ok(Err(why)) => Err(Wait::new(
                    Cause::Failure,
                    format!("its simulation fails ({why}): wait until that changes{advice}"),
                )),
                Err(why) => Err(unanswered(&why)),
            };
        }
        self.state.lock().record(key, prospect);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_window_full_of_payments_holds_up_no_cancellation() {
        let payment = |nonce| SimulationKey::new(nonce, Task::Pay);
        let cancellation = SimulationKey::new(502, Task::Cancel);
        let mut state = State::default();
        for nonce in 1..WINDOW as u64 {
            state.record(payment(nonce), Ok(Prospect::default()));
        }
        let mut due = vec![payment(500), payment(501), cancellation];
        state.narrow(&mut due, |key| *key, |nonce| nonce == 501);
        assert_eq!(due, [cancellation, payment(501)]);
    }
}

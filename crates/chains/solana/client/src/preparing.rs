//! Simulates what is to be signed, and sends what is complete. Both begin with the oldest payment.

use std::time::{Duration, Instant};

use futures_util::StreamExt as _;
use prost::Message as _;
use quorate_chain::locked;
use quorate_chain::polled::sliced;
use quorate_chain::rpc::RpcError;
use quorate_protocol::Rules;
use quorate_protocol::attempt::{Cause, Item, Task, Work};
use quorate_protocol::multisig::Order;
use quorate_protocol::wire::SolanaAttempt;
use quorate_solana_rules::steps::TOKEN_ACCOUNT_BYTES;
use quorate_solana_rules::{Payment, Payments, Prospect, Pubkey, message_of, sol};

use crate::account::account_of;
use crate::follower::{Solana, State};

/// How many nonces are prepared at a time, and how many in one poll under a rate limit.
const WINDOW: usize = 128;
const FEW: usize = 13;

/// How long a simulation's success is relied on, and its failure.
const SIMULATED: [Duration; 2] = [Duration::from_secs(20), Duration::from_secs(5)];

/// The engine repeats a delivery every 2 s, unless one of its guards objects.
const WANTED: Duration = Duration::from_secs(6);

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

fn unanswered(why: &RpcError) -> (Cause, String) {
    (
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
        simulated.retain(|key, _| waits(&key.0));
        view.prospects.retain(|key, it| {
            simulated
                .get(key)
                .is_some_and(|at| it.is_err() || at.elapsed() < SIMULATED[0])
        });
        outbox.retain(|key, it| waits(&key.0) && it.wanted.elapsed() < WANTED);
    }

    fn record(&mut self, key: (u64, bool), prospect: Result<Prospect, (Cause, String)>) {
        self.view.prospects.insert(key, prospect);
        self.simulated.insert(key, Instant::now());
    }
}

impl Solana {
    /// Sends new transactions before it repeats others, and returns whether new ones are left.
    pub(crate) async fn send(&self, work: &Work) -> bool {
        let mut due = {
            let state = &mut *locked(&self.state);
            state.expire(work);
            let due = state
                .outbox
                .iter()
                .filter(|(_, it)| it.sent < Some(it.wanted));
            Vec::from_iter(due.map(|(key, it)| (it.sent, key.clone(), it.raw.clone())))
        };
        due.sort();
        let sends = Vec::from_iter(due.into_iter().map(|(_, key, raw)| async move {
            let refusal = self.node.send(&raw).await.err();
            if let Some(it) = locked(&self.state).outbox.get_mut(&key) {
                (it.sent, it.refusal) = (Some(Instant::now()), refusal);
            }
        }));
        sliced(&self.node.endpoints, sends).count().await;
        locked(&self.state)
            .outbox
            .values()
            .any(|it| it.sent.is_none())
    }

    /// Finds out what the waiting nonces need, and whether they would succeed. Returns whether some
    /// have not been simulated yet.
    pub(crate) async fn prepare(&self, work: &Work) -> bool {
        let (rules, rivals) = (&work.rules, work.rivals());
        let (mut due, rent) = {
            let state = &mut *locked(&self.state);
            let payer = state
                .view
                .wallet
                .filter(|it| it.1 >= 3 * state.cost(rules))
                .map(|it| it.0);
            state.view.is_funded = payer.is_some();
            state.expire(work);
            let State {
                view, simulated, ..
            } = state;
            let waits =
                |nonce: &u64| work.items.contains_key(nonce) && !view.landed.contains_key(nonce);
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
            // Another trustee's proposal expires, so it comes first. Payments that were simulated before
            // come last, because they must not crowd the others out.
            due.sort_by_key(|(key, ..)| {
                let last = rivals.get(&key.0).and_then(|it| it.last());
                let is_awaited =
                    last.is_some_and(|it| !it.is_complete()) && !view.prospects.contains_key(key);
                (!is_awaited, simulated.get(key).copied())
            });
            due.truncate(WINDOW.saturating_sub(view.prospects.values().flatten().count()));
            (due, state.rent)
        };
        if due.is_empty() {
            return false;
        }
        let keys = Vec::from_iter(due.iter().map(|it| it.0));
        if !self.node.endpoints.limits().is_empty() {
            due.truncate(FEW);
        }
        let payments = Vec::from_iter(due.iter().map(|(_, item, _)| payments_of(rules, item)));
        let inspected = async {
            self.node
                .inspect(account_of(rules)?.address, rent, &payments.concat())
                .await
        };
        let mut inspected = match inspected.await {
            Ok(all) => all.into_iter(),
            Err(why) => {
                let state = &mut *locked(&self.state);
                due.iter()
                    .for_each(|it| state.record(it.0, Err(unanswered(&why))));
                return false;
            }
        };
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
            simulations.push(self.simulate_due(rules, key, item, payer, prospect));
        }
        sliced(&self.node.endpoints, simulations).count().await;
        let state = locked(&self.state);
        keys.iter().any(|it| !state.simulated.contains_key(it))
    }

    async fn simulate_due(
        &self,
        rules: &Rules,
        key: (u64, bool),
        item: &Item,
        payer: Pubkey,
        mut prospect: Result<Prospect, (Cause, String)>,
    ) {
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
                Ok(message) => self.node.simulate(&message).await,
                Err(why) => Ok(Err(why)),
            };
            let advice = if key.1 { "" } else { ", or give it up" };
            prospect = match simulated {
                Ok(Ok(())) => prospect,
                Ok(Err(why)) => Err((
                    Cause::Failure,
                    format!("its simulation fails ({why}): wait until that changes{advice}"),
                )),
                Err(why) => Err(unanswered(&why)),
            };
        }
        locked(&self.state).record(key, prospect);
    }
}

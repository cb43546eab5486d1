//! Simulates what is to be signed, and sends what is complete. Both begin with the oldest payment.

use std::time::{Duration, Instant};

use futures_util::StreamExt as _;
use prost::Message as _;
use quorate_chain::polled::sliced;
use quorate_chain::rpc::RpcError;
use quorate_protocol::Rules;
use quorate_protocol::attempt::{Attempt, Cause, Item, Task, Work};
use quorate_protocol::multisig::Order;
use quorate_protocol::sends::Sent;
use quorate_protocol::wire::SolanaAttempt;
use quorate_solana_rules::steps::TOKEN_ACCOUNT_BYTES;
use quorate_solana_rules::{Payment, Payments, Prospect, Pubkey, fee_at, message_of, sol};

use crate::account::account_of;
use crate::follower::{Solana, State};
use crate::rpc::Failure;

/// How many nonces are prepared at a time, and how many in one poll under a rate limit.
const WINDOW: usize = 128;
const FEW: usize = 13;

/// How long a simulation's success is relied on, and its failure.
const SIMULATED: [Duration; 2] = [Duration::from_secs(20), Duration::from_secs(5)];

/// The engine repeats a delivery every 2 s, unless one of its guards objects.
const WANTED: Duration = Duration::from_secs(6);

/// After the first of these times, a transaction has probably expired. It is then sent only at the
/// second interval, to notice the end of an outage.
const PROBING: [Duration; 2] = [Duration::from_secs(60), Duration::from_secs(10)];

/// Whether an attempt's ballot still waits, and the attempt pays nothing that was given up.
pub(crate) fn is_wanted(work: &Work, attempt: &Attempt) -> bool {
    let item = work.items.get(&attempt.draft.nonces.start);
    item.is_some_and(|it| it.task != Task::Cancel || attempt.only_cancels())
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
        outbox.retain(|nonce, it| {
            waits(nonce) && is_wanted(work, &it.attempt) && it.wanted.elapsed() < WANTED
        });
    }

    /// Orders the simulations that are due, and keeps those that fit into the window. Cancellations have
    /// a window of their own, because paused or unsent payments can fill the other for a long time.
    fn narrow<T>(
        &self,
        due: &mut Vec<T>,
        key_of: impl Fn(&T) -> (u64, bool),
        is_awaited: impl Fn(u64) -> bool,
    ) {
        let prospects = &self.view.prospects;
        // Another trustee's proposal expires, so it comes right after cancellations. What was simulated
        // before comes last, because it must not crowd the others out.
        due.sort_by_key(|it| {
            let key = key_of(it);
            let is_new = !prospects.contains_key(&key);
            (
                !(is_new && key.1),
                !(is_new && is_awaited(key.0)),
                self.simulated.get(&key).copied(),
            )
        });
        let mut used = [false, true].map(|cancels| {
            prospects
                .iter()
                .filter(|(key, it)| key.1 == cancels && it.is_ok())
                .count()
        });
        due.retain(|it| {
            let used = &mut used[usize::from(key_of(it).1)];
            *used += 1;
            *used <= WINDOW
        });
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
            let state = &mut *self.state.lock();
            state.expire(work);
            let due = state.outbox.iter().filter(|(_, it)| {
                it.sent.is_none_or(|at| {
                    at < it.wanted
                        && (it.since.elapsed() < PROBING[0] || at.elapsed() >= PROBING[1])
                })
            });
            Vec::from_iter(due.map(|(nonce, it)| (it.sent, !it.attempt.only_cancels(), *nonce)))
        };
        due.sort_unstable();
        let sends = Vec::from_iter(due.into_iter().map(|it| self.send_one(it.2)));
        sliced(&self.node.endpoints, sends).count().await;
        self.state
            .lock()
            .outbox
            .values()
            .any(|it| it.sent.is_none())
    }

    /// Reads the outbox only now, because the payment may have been given up during earlier sends.
    async fn send_one(&self, nonce: u64) -> Option<()> {
        let (id, raw) = {
            let state = &mut *self.state.lock();
            let it = state.outbox.get_mut(&nonce)?;
            it.sent = Some(Instant::now());
            (it.attempt.built.id, it.raw.clone())
        };
        let answer = self.node.send(&raw).await;
        let (planner, at) = (&mut self.state.lock().planner, self.now_ms());
        match answer {
            Ok(()) => planner.sent(id, Sent::Held, at),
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
        let (rules, rivals) = (&work.rules, work.rivals());
        let (mut due, rent) = {
            let state = &mut *self.state.lock();
            // A simulation has no priority fee. Only a payment can need further token accounts.
            let least = fee_at(0, rules.threshold()) + state.rent.of(TOKEN_ACCOUNT_BYTES);
            let wallet = state.view.wallet;
            let payer = |cancels: bool| {
                Some(
                    wallet
                        .filter(|it| it.1 >= if cancels { least } else { 3 * least })?
                        .0,
                )
            };
            state.view.is_funded = payer(false).is_some();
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
                    payer(key.1)
                        .or_else(other)
                        .filter(|_| is_due)
                        .map(|payer| (key, item, payer)),
                );
            }
            let is_awaited = |nonce| {
                rivals
                    .get(&nonce)
                    .and_then(|it| it.last())
                    .is_some_and(|it| !it.is_complete())
            };
            state.narrow(&mut due, |it| it.0, is_awaited);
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
                let state = &mut *self.state.lock();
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
        let state = self.state.lock();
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
                Err(why) => Ok(Err(Failure::Other(why))),
            };
            let advice = if key.1 { "" } else { ", or give it up" };
            prospect = match simulated {
                Ok(Ok(())) => prospect,
                // The payment has landed since the last poll, so nobody should give it up.
                Ok(Err(Failure::Marked)) => Err((
                    Cause::Block,
                    "its payment marker is set in a block that this node has not read yet".into(),
                )),
                Ok(Err(why)) => Err((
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
        let mut state = State::default();
        for nonce in 1..WINDOW as u64 {
            state.record((nonce, false), Ok(Prospect::default()));
        }
        let mut due = vec![(500, false), (501, false), (502, true)];
        state.narrow(&mut due, |it| *it, |nonce| nonce == 501);
        assert_eq!(due, [(502, true), (501, false)]);
    }
}

//! Answers the engine and the node from what the follower has seen.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::{Duration, Instant};

use async_trait::async_trait;
use quorate_chain::history::{History, Kept};
use quorate_chain::polled::{FinalBlock, Follower};
use quorate_chain::rpc::{Pool, RpcError};
use quorate_chain::{
    ChainError, ChainTransaction, Cost, Decimals, Doubt, Inspection, Report, Trouble, TroubleKind,
};
use quorate_cosmos_rules::{PADDED_BYTES, Payments, Terms, account_trouble, fee_for, next_nonce};
use quorate_engine::{Delivery, LookHint, Sighting};
use quorate_invoice::Finding;
use quorate_protocol::attempt::{Attempt, Cause, Plan, Waiting, Work};
use quorate_protocol::multisig::has_read_log;
use quorate_protocol::payment::{Address, Token, Transfer};
use quorate_protocol::wire::Reservation;
use quorate_protocol::{Rules, Value};
use quorate_signer::{AccountKey, SignError};

use crate::check::payment;
use crate::follower::{Cosmos, FailedSearch, Outgoing, USUAL_GAS, UnansweredSimulation};
use crate::history::Past;
use crate::rpc::time_at;

/// A node that is a little behind the log can see a sequence before its reservation.
const CATCHING_UP: Duration = Duration::from_secs(5);

/// The engine repeats a delivery once in so many blocks.
const REDELIVERY_BLOCKS: u64 = 10;

#[async_trait]
impl Follower for Cosmos {
    const KIND: &'static str = "cosmos";

    fn pool(&self) -> &Pool {
        &self.node.endpoints
    }

    async fn look(
        self: &Arc<Self>,
        work: &Work,
        reservation: Reservation,
        hint: LookHint,
    ) -> Result<Sighting, String> {
        self.outcome(work, reservation, hint).await
    }

    fn history(&self, rules: &Arc<Rules>) -> Box<dyn History> {
        Box::new(Past::new(self.node.clone(), rules))
    }

    async fn read(&self, work: &Work, compares: bool) -> Result<FinalBlock, Trouble> {
        let tip = self.node.tip().await?;
        if compares {
            self.node.compare(tip).await?;
        }
        self.read_account(work, tip).await?;
        Ok(FinalBlock {
            height: self.state.lock().view.height,
            seconds: tip.time_ms / 1_000,
        })
    }

    fn clear_outbox(&self) {
        self.state.lock().outbox.clear();
    }

    async fn act(&self, work: &Work) -> bool {
        let lease = self.pool().recall.lease();
        let has_more_sends = lease.run(self.send(work)).await.unwrap_or(false);
        let has_more_simulations = self.prepare(work).await;
        has_more_sends || has_more_simulations
    }

    async fn sign(key: &AccountKey, attempt: &Attempt) -> Result<Vec<u8>, SignError> {
        Ok(key.sign_digest(&attempt.built.id).await?.into())
    }

    fn plan(&self, work: &Work) -> Plan {
        let state = &mut *self.state.lock();
        state.expire(work);
        let terms = Terms {
            price: state.prices.current().price,
            least: state.prices.least(),
            ..self.terms
        };
        let mut plan = state.planner.plan(work, &state.view, terms);
        state
            .outbox
            .retain(|_, outgoing| plan.send.contains(&outgoing.attempt.built.id));
        state.planned = Some(Instant::now());
        // The follower repeats deliveries itself, so the engine seldom needs to.
        plan.height /= REDELIVERY_BLOCKS;
        if let Some(UnansweredSimulation { nonce, why }) = state.unsimulated.clone() {
            let wait = Waiting {
                nonces: nonce..u64::MAX,
                cause: Cause::Unavailable,
                detail: why,
            };
            // The last wait is the general one.
            plan.waits.insert(plan.waits.len().saturating_sub(1), wait);
        }
        let history = &mut *self.history.lock();
        history
            .foreign
            .retain(|nonce, _| *nonce >= work.start_nonce);
        history
            .failed_search
            .take_if(|search| !work.items.contains_key(&search.nonce));
        if let Some(FailedSearch { nonce, why, .. }) = &history.failed_search {
            // The first wait that covers a nonce applies, so this one goes to the front.
            let later = std::mem::take(&mut plan.waits);
            plan.wait(*nonce..nonce + 1, Cause::Unavailable, why.clone());
            plan.waits.extend(later);
        }
        plan
    }

    async fn deliver(
        &self,
        work: &Work,
        Delivery { nonce, call, .. }: Delivery,
    ) -> Result<bool, String> {
        if self
            .state
            .lock()
            .outbox
            .get(&nonce)
            .is_some_and(|outgoing| *outgoing.raw == *call)
        {
            return Ok(false);
        }

        let mut rivals = work
            .attempts
            .iter()
            .filter(|attempt| attempt.draft.nonces.start == nonce);
        let attempt = rivals.find(|rival| {
            rival
                .rules
                .settlement()
                .attempts()
                .and_then(|chain| chain.assemble(rival))
                .as_ref()
                == Some(&call)
        });
        let attempt = attempt.ok_or("the attempt is no longer planned")?.clone();
        self.state.lock().outbox.insert(
            nonce,
            Outgoing {
                attempt,
                raw: call.into(),
                held_height: None,
                too_cheap: BTreeMap::new(),
            },
        );
        Ok(true)
    }

    fn report(&self, work: &Work) -> Report {
        let state = self.state.lock();
        let is_lasting = self.is_command
            || state
                .wrong_since
                .is_some_and(|since| since.elapsed() >= CATCHING_UP);
        let wrong = if is_lasting {
            account_trouble(work, &state.view)
        } else {
            None
        };
        let refusal = state.planner.refusal();
        let unpriced = state.prices.failure().map(|why| format!(
"the current price of gas is unknown ({why}), so transactions start at the usual price. If \
                 that lasts, add another endpoint"));
        let troubles = wrong
            .map(|why| Trouble::new(TroubleKind::AccountWrong, why))
            .into_iter()
            .chain(unpriced.map(|why| Trouble::new(TroubleKind::NoFeeEstimate, why)))
            .chain(refusal.map(|why| Trouble::new(TroubleKind::Refused, why)));
        let next_nonce = if has_read_log(work) {
            next_nonce(work, state.view.sequence)
        } else {
            None
        };
        let native = Payments::of(work.rules.chain()).network.denom;
        Report {
            next_nonce: next_nonce.unwrap_or(0),
            balance: state.view.balances.get(&native).copied(),
            block_seconds: state.block_seconds,
            troubles: troubles.collect(),
            ..Report::default()
        }
    }

    /// The next account is read only when its rules are in force.
    fn expect(&self, _: &Rules) {}

    fn take_transactions(&self) -> Vec<ChainTransaction> {
        let found = std::mem::take(&mut self.history.lock().unrecorded);
        found
            .into_iter()
            .map(|(hash, height)| ChainTransaction::direct(hash, height))
            .collect()
    }

    fn hash_text(hash: &[u8]) -> String {
        hex::encode_upper(hash)
    }

    fn cost(&self, payments: usize) -> Option<Cost> {
        let state = self.state.lock();
        let padding = if self.terms.pads_all {
            state.view.byte_gas.wrapping_mul(PADDED_BYTES)
        } else {
            0
        };
        let fee = u128::from(fee_for(USUAL_GAS + padding, state.prices.current().price))
            * payments as u128;
        state.rules.map(|_| Cost { fee, reserve: 0 })
    }

    fn unknown_spends(&self) -> Vec<[u8; 32]> {
        self.history.lock().foreign.values().copied().collect()
    }

    async fn simulate(&self, rules: &Rules, value: &Value) -> Result<Option<Doubt>, ChainError> {
        let transfer = Payments::of(rules.chain())
            .transfer(value)
            .map_err(ChainError::Settings)?;
        let simulated = self.node.simulate(rules, payment(rules, &transfer)).await?;
        Ok(simulated.err().map(|why| {
            Doubt::new(
                Finding::WouldFail,
                format!("the payment would fail now: {why}"),
            )
        }))
    }

    async fn simulate_list(
        &self,
        rules: &Rules,
        values: &[Value],
    ) -> Result<Vec<bool>, ChainError> {
        let format = Payments::of(rules.chain());
        let read = |value| Some(payment(rules, &format.transfer(value).ok()?));
        let payments = Vec::from_iter(values.iter().map(read));
        let valid = Vec::from_iter(payments.iter().flatten().cloned());
        let mut passing = self.node.passing(rules, &valid).await?.into_iter();
        let each = payments.iter();
        Ok(each
            .map(|payment| payment.is_some() && passing.next() == Some(true))
            .collect())
    }

    async fn decimals(&self, _: &Address) -> Result<Decimals, ChainError> {
        Ok(Decimals::Unstated)
    }

    async fn inspect(
        &self,
        rules: &Rules,
        transfers: &[Transfer],
    ) -> Result<Vec<Inspection>, ChainError> {
        let format = Payments::of(rules.chain());
        let mut frozen = BTreeSet::new();
        for denom in BTreeSet::from_iter(
            transfers
                .iter()
                .map(|transfer| format.denom(transfer.token.as_ref())),
        ) {
            frozen.extend(self.node.is_frozen(denom).await?.then_some(denom));
        }
        // The follower may not have read them yet.
        let lacks_modules = self.state.lock().modules.is_empty();
        if lacks_modules {
            let modules = self.node.modules().await?;
            self.state.lock().modules = modules;
        }
        let state = self.state.lock();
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

    async fn balance(&self, rules: &Rules, token: Token) -> Result<u128, ChainError> {
        let account = &rules.chain().account;
        let format = Payments::of(rules.chain());
        Ok(self
            .node
            .balance(account, format.denom(token.as_ref()), 0)
            .await?)
    }

    fn dust(&self) -> u128 {
        fee_for(USUAL_GAS, self.state.lock().prices.current().price).into()
    }

    async fn transaction(
        &self,
        hash: &[u8; 32],
        block: u64,
    ) -> Result<Kept<ChainTransaction>, RpcError> {
        Ok(Ok(ChainTransaction::direct(*hash, block)))
    }

    async fn block_time_ms(&self, number: u64) -> Result<Kept<u64>, RpcError> {
        self.pool().shown(|server| time_at(server, number)).await
    }
}

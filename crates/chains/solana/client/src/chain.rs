//! Answers the engine and the node from what the follower has seen.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::{Duration, Instant};

use async_trait::async_trait;
use quorate_chain::history::{History, Kept};
use quorate_chain::polled::{FinalBlock, Follower};
use quorate_chain::rpc::{Pool, RpcError};
use quorate_chain::{
    ChainError, ChainTransaction, Cost, Decimals, Doubt, Inspection, Report, Trouble, TroubleKind,
    Wallet,
};
use quorate_engine::{Delivery, LookHint, Sighting};
use quorate_invoice::Finding;
use quorate_protocol::attempt::{Attempt, Plan, Work};
use quorate_protocol::multisig::has_read_log;
use quorate_protocol::payment::{Address, Token, Transfer};
use quorate_protocol::wire::Reservation;
use quorate_protocol::{Rules, Value};
use quorate_signer::{AccountKey, SignError};
use quorate_solana_rules::steps::TOKEN_ACCOUNT_BYTES;
use quorate_solana_rules::{Account, Message, Payment, Payments, Pubkey, sol};

use crate::account::{Fault, account_of};
use crate::follower::{Outgoing, Solana};
use crate::history::Past;
use crate::inspect::Payable;
use crate::preparing::is_wanted;
use crate::rpc::{Commitment, key_of};

/// The most slots that a block needs to become final. TowerBFT takes so many, and Alpenglow takes less
/// than one. Alerts derive their patience from this, so it stays at the greater number.
const FINALITY_SLOTS: f64 = 32.0;

/// A node that is a little behind the log can see a marker or a handover before its ballot.
const CATCHING_UP: Duration = Duration::from_secs(15);

/// A wallet is reported if it pays for fewer payments.
const FEW_PAYMENTS: u64 = 50;

/// What speaks against a payment that was inspected.
fn doubt_about(payment: &Payment, inspected: Result<Payable, Doubt>) -> Option<Doubt> {
    match inspected {
        Ok(payable) if payable.balance < payment.amount => Some(Doubt::new(
            Finding::WouldFail,
            "the payment would wait, because the account has too little of this asset",
        )),
        inspected => inspected.err(),
    }
}

impl Solana {
    async fn inspected(
        &self,
        rules: &Rules,
        payments: &[Payment],
    ) -> Result<Vec<Result<Payable, Doubt>>, RpcError> {
        let rent = self.state.lock().rent;
        self.node
            .inspect(account_of(rules)?.address, rent, payments)
            .await
    }
}

#[async_trait]
impl Follower for Solana {
    const KIND: &'static str = "solana";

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
        let slot = self.node.final_slot().await?;
        if compares {
            self.node.compare(slot).await?;
        }
        self.read_final(work, slot).await?;
        self.read_recent(work).await?;
        let state = self.state.lock();
        Ok(FinalBlock {
            height: state.last_read.map_or(slot, |read| read.slot),
            seconds: state.seconds,
        })
    }

    fn clear_outbox(&self) {
        self.state.lock().outbox.clear();
    }

    async fn act(&self, work: &Work) -> bool {
        let lease = self.pool().recall.lease();
        let has_more_sends = lease.run(self.send(work)).await.unwrap_or(false);
        let has_more_simulations = self.prepare(work).await;
        // The audit record gets its hashes when no payment needs the endpoints.
        has_more_sends || has_more_simulations || self.name_transactions().await
    }

    fn plan(&self, work: &Work) -> Plan {
        let state = &mut *self.state.lock();
        state.expire(work);
        let plan = state
            .planner
            .plan(work, &state.view, &self.own, self.ceilings, self.now_ms());
        let wanted = BTreeSet::from_iter(&plan.send);
        state
            .outbox
            .retain(|_, outgoing| wanted.contains(&outgoing.attempt.built.id));
        plan
    }

    async fn sign(key: &AccountKey, attempt: &Attempt) -> Result<Vec<u8>, SignError> {
        key.sign_ed25519(&attempt.built.transaction).await
    }

    /// Adds the wallet's signature. The engine repeats this for as long as it wants the transaction sent.
    async fn deliver(
        &self,
        work: &Work,
        Delivery { nonce, call, .. }: Delivery,
    ) -> Result<bool, String> {
        let (message, signatures) =
            Message::split(&call).ok_or("the attempt is not a Solana transaction")?;
        let is_delivered =
            |attempt: &Attempt| attempt.by == self.own && attempt.built.transaction == message.0;
        if let Some(known) = self.state.lock().outbox.get_mut(&nonce)
            && is_delivered(&known.attempt)
        {
            known.wanted = Instant::now();
            return Ok(false);
        }
        // A delivery can wait for the audit store until its ballot has ended or was given up.
        let Some(attempt) = work
            .attempts
            .iter()
            .find(|attempt| is_delivered(attempt) && is_wanted(work, attempt))
        else {
            return Ok(false);
        };
        let wallet = self
            .wallet
            .as_ref()
            .filter(|wallet| message.signers().next() == Some(key_of(wallet)));
        let wallet = wallet.ok_or("another wallet pays for this attempt")?;
        let own = wallet
            .sign_ed25519(&message.0)
            .await
            .map_err(|why| format!("the gas wallet does not sign: {why}"))?;
        // The payer's signature is the first one, and was left blank.
        let raw = [&message.0, &own, signatures.get(64..).unwrap_or_default()].concat();
        let outgoing = Outgoing {
            attempt: attempt.clone(),
            raw,
            since: Instant::now(),
            wanted: Instant::now(),
            sent: None,
        };
        self.state.lock().outbox.insert(nonce, outgoing);
        Ok(true)
    }

    fn report(&self, work: &Work) -> Report {
        let state = self.state.lock();
        let wallet = state.view.wallet.map(|payer| Wallet {
            address: payer.address.to_string(),
            balance: u128::from(payer.spendable) * 1_000_000_000,
            // A simulation needs a reserve, because the payee may lack a token account.
            payments: (payer.spendable / state.cost(&work.rules)).saturating_sub(2),
        });
        let wrong = state.fault.filter(|fault| {
            self.is_command
                || fault.kind == Fault::Missing
                || (fault.since.elapsed() >= CATCHING_UP && has_read_log(work))
        });
        let low = wallet
            .as_ref()
            .filter(|wallet| wallet.payments < FEW_PAYMENTS)
            .map(|wallet| {
                format!(
                    "the gas wallet {} has SOL for only {} payments: send it more",
                    wallet.address, wallet.payments
                )
            });
        let refusal = state
            .planner
            .refusal()
            .map(|why| Trouble::new(TroubleKind::Refused, why));
        let wrong = wrong.map(|fault| {
            Trouble::new(
                TroubleKind::AccountWrong,
                fault.kind.advice(self.node.account_name.as_deref()),
            )
        });
        let troubles = wrong
            .into_iter()
            .chain(refusal)
            .chain(
                state
                    .unpriced
                    .iter()
                    .map(|why| Trouble::new(TroubleKind::NoFeeEstimate, why)),
            )
            .chain(low.map(|why| Trouble::new(TroubleKind::WalletLow, why)));
        let open = work
            .items
            .keys()
            .find(|nonce| !state.view.landed.contains_key(nonce));
        Report {
            next_nonce: open.copied().or(work.next_nonce).unwrap_or(0),
            balance: Some(state.balance.into()),
            block_seconds: state.slot_seconds(),
            finality_seconds: FINALITY_SLOTS * state.slot_seconds(),
            wallet,
            troubles: troubles.collect(),
            ..Report::default()
        }
    }

    /// Gas wallets pay the fees.
    fn cost(&self, _: usize) -> Option<Cost> {
        None
    }

    fn expect(&self, next: &Rules) {
        self.state.lock().successor = Account::of(next).map(|account| account.address);
    }

    fn take_transactions(&self) -> Vec<ChainTransaction> {
        std::mem::take(&mut self.state.lock().named)
    }

    fn hash_text(hash: &[u8]) -> String {
        bs58::encode(hash).into_string()
    }

    fn unknown_spends(&self) -> Vec<[u8; 32]> {
        self.foreign.lock().values().copied().collect()
    }

    async fn simulate(&self, rules: &Rules, value: &Value) -> Result<Option<Doubt>, ChainError> {
        let format = Payments(rules.chain().chain_id.clone());
        let payment = format.payment(value).map_err(ChainError::Settings)?;
        let found = self.inspected(rules, &[payment]).await?.pop();
        Ok(found.and_then(|found| doubt_about(&payment, found)))
    }

    async fn simulate_list(
        &self,
        rules: &Rules,
        values: &[Value],
    ) -> Result<Vec<bool>, ChainError> {
        let format = Payments(rules.chain().chain_id.clone());
        let payments = Vec::from_iter(values.iter().map(|value| format.payment(value).ok()));
        let valid = Vec::from_iter(payments.iter().flatten().copied());
        let mut all = self.inspected(rules, &valid).await?.into_iter();
        let mut passes = |payment: &Payment| {
            let found = all.next();
            found.is_some_and(|found| doubt_about(payment, found).is_none())
        };
        let each = payments.iter();
        Ok(each
            .map(|payment| payment.as_ref().is_some_and(&mut passes))
            .collect())
    }

    async fn decimals(&self, token: &Address) -> Result<Decimals, ChainError> {
        let mint = token.as_str().parse();
        let mint = mint.map_err(|why: &str| ChainError::Settings(why.into()))?;
        let [stored] = self.node.these([mint], Commitment::Confirmed).await?;
        Ok(stored.decimals().map_or(Decimals::NoToken, |decimals| {
            Decimals::Stated(decimals.into())
        }))
    }

    async fn inspect(
        &self,
        rules: &Rules,
        transfers: &[Transfer],
    ) -> Result<Vec<Inspection>, ChainError> {
        let payments = transfers
            .iter()
            .map(Payment::of)
            .collect::<Result<Vec<_>, _>>();
        let payments = payments.map_err(ChainError::Settings)?;
        let all = self.inspected(rules, &payments).await?;
        let marker = sol(self.state.lock().rent.of(TOKEN_ACCOUNT_BYTES));
        let describe = |found| match found {
            Err(refusal) => Inspection {
                doubt: Some(refusal),
                ..Inspection::default()
            },
            Ok(Payable {
                mint, rent, doubt, ..
            }) => Inspection {
                doubt,
                decimals: mint.map(|mint| mint.decimals.into()),
                cost: match rent {
                    0 => format!("a trustee pays {marker} of rent for the payment marker"),
                    _ => format!(
                        "a trustee pays {marker} of rent for the payment marker, and {} for the payee's new token account",
                        sol(rent)
                    ),
                },
            },
        };
        Ok(all.into_iter().map(describe).collect())
    }

    async fn balance(&self, rules: &Rules, token: Token) -> Result<u128, ChainError> {
        let mint = token
            .map(|address| address.as_str().parse())
            .transpose()
            .map_err(|why: &str| ChainError::Settings(why.into()))?;
        let rent = self.state.lock().rent;
        Ok(self
            .node
            .balance(account_of(rules)?.address, rent, mint)
            .await?
            .into())
    }

    fn dust(&self) -> u128 {
        self.state.lock().rent.of(TOKEN_ACCOUNT_BYTES).into()
    }

    async fn transaction(
        &self,
        hash: &[u8; 32],
        _: u64,
    ) -> Result<Kept<ChainTransaction>, RpcError> {
        self.freezer(Pubkey(*hash)).await
    }

    async fn block_time_ms(&self, number: u64) -> Result<Kept<u64>, RpcError> {
        self.node.block_time_ms(number).await
    }
}

//! Empties the address of one epoch with one transaction that its members sign outside the cluster.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use quorate_chain::ChainError;
use quorate_chain::recovery::{
    LeftOut, Plan, Recovery, RecoveryError, Signatures, Unsigned, Wish, check_recipient,
};
use quorate_cosmos_rules::{Account, MAX_DENOMS, Payments, Transaction, coin, fee_for, tag_of};
use quorate_protocol::Rules;
use quorate_protocol::payment::{PaymentFormat as _, Token};
use quorate_protocol::rules::Member;
use quorate_signer::{AccountKey, SignError};

use crate::node::{Admission, broadcast};
use crate::results::find;
use crate::settings::CosmosSettings;

/// How many seconds `send` waits for a block.
const PATIENCE: u32 = 90;

/// The recovery of a multisig account.
pub(crate) struct BankRecovery<'a>(pub(crate) &'a CosmosSettings);

fn transaction(plan: &Plan) -> Result<Transaction, RecoveryError> {
    check_recipient(&plan.rules, &plan.to)?;
    let format = Payments::of(plan.rules.chain());
    let mut coins = Vec::from_iter(
        plan.amounts
            .iter()
            .map(|(token, units)| coin(format.denom(token.as_ref()), *units)),
    );
    coins.sort_by(|one, other| one.denom.cmp(&other.denom));
    let mut tx = Transaction {
        to: plan.to.to_string(),
        coins,
        account_number: plan.parameter("account_number")?,
        sequence: plan.parameter("sequence")?,
        gas: plan.parameter("gas")?,
        fee: plan.parameter("fee")?,
        ..Transaction::default()
    };
    tx.tag = tag_of(&tx.digest(&plan.rules), false);
    Ok(tx)
}

#[async_trait(?Send)]
impl Recovery for BankRecovery<'_> {
    /// An address belongs to the keys of its epoch for ever.
    async fn check_owners(&self, _: &Arc<Rules>) -> Result<(), RecoveryError> {
        Ok(())
    }

    async fn plan(&self, wish: Wish<'_>) -> Result<(Plan, LeftOut), RecoveryError> {
        let Wish {
            rules, to, tokens, ..
        } = wish;
        check_recipient(rules, to)?;
        let (node, address, format) = (
            self.0.connect(rules).await?,
            &rules.chain().account,
            Payments::of(rules.chain()),
        );
        let mut plan = Plan {
            rules: rules.clone(),
            to: to.clone(),
            amounts: BTreeMap::new(),
            parameters: BTreeMap::new(),
        };
        let (height, Some(account)) = node.account(address).await? else {
            return Ok((plan, Vec::new()));
        };
        let held = node.denoms(address).await?;
        let held = held
            .iter()
            .filter_map(|it| format.token(it).ok().filter(|token| token.as_str() == it));
        let (mut seen, mut left_out, mut gas) = (BTreeSet::new(), LeftOut::new(), 0);
        // The named tokens come first, because strangers can fill an account with worthless ones.
        for token in [None]
            .into_iter()
            .chain(tokens.iter().cloned().chain(held).map(Some))
        {
            let denom = format.denom(token.as_ref());
            let units = node.balance(address, denom, height).await?;
            if !seen.insert(token.clone()) || units == 0 {
                continue;
            }
            let tx = Transaction {
                to: to.to_string(),
                coins: vec![coin(denom, 1)],
                gas: 1,
                fee: 1,
                ..Transaction::default()
            };
            match node.simulate(rules, tx).await? {
                Ok(_) if plan.amounts.len() >= MAX_DENOMS => left_out.push((
                    token,
                    format!("a plan moves at most {MAX_DENOMS} denominations"),
                )),
                Ok(used) => {
                    gas += used;
                    plan.amounts.insert(token, units);
                }
                Err(why) => left_out.push((token, format!("its transfer would fail: {why}"))),
            }
        }
        // Whoever sees the signatures can pad the transaction until it runs out of gas.
        let gas = gas * 3 / 2 + (node.params().await?.byte_gas << 20);
        let fee = fee_for(gas, self.0.price(&node, rules).await.0);
        let has = node.balance(address, format.denom(None), height).await?;
        let Some(rest) = has.checked_sub(fee.into()) else {
            let (needs, has) = (
                format.native().write(fee.into()),
                format.native().write(has),
            );
            return Err(ChainError::Settings(format!(
                "the fee is {needs}, but {address} has only {has}: send it the difference"
            ))
            .into());
        };
        plan.amounts.entry(None).and_modify(|it| *it = rest);
        plan.amounts.retain(|_, units| *units > 0);
        let numbers = [
            ("account_number", account.number),
            ("sequence", account.sequence),
            ("gas", gas),
            ("fee", fee),
        ];
        plan.parameters
            .extend(numbers.map(|(name, it)| (name.to_owned(), it.to_string())));
        Ok((plan, left_out))
    }

    fn build(&self, plan: &Plan) -> Result<Vec<Unsigned>, RecoveryError> {
        let (tx, native) = (
            transaction(plan)?,
            Payments::of(plan.rules.chain()).native(),
        );
        let (fee, most) = (
            native.write(tx.fee.into()),
            self.0.ceilings(&plan.rules)?.max_fee,
        );
        if tx.fee > most {
            return Err(RecoveryError::Invalid(format!(
                "its fee is {fee}, but chain.max_fee is {}. Write a plan with a lower chain.gas_price, or \
                 raise the ceiling with --set if you accept this fee",
                native.write(most.into())
            )));
        }
        let digest = tx.digest(&plan.rules);
        Ok(vec![Unsigned {
            hash: hex::encode_upper(digest),
            summary: format!(
                "sequence {} on {}, with a fee of {fee}",
                tx.sequence,
                plan.rules.chain().chain_id
            ),
            messages: vec![digest.into()],
        }])
    }

    async fn sign(&self, key: &AccountKey, message: &[u8]) -> Result<Vec<u8>, SignError> {
        let wrong = |_| SignError::Unavailable("a digest must have 32 bytes".into());
        Ok(key
            .sign_digest(message.try_into().map_err(wrong)?)
            .await?
            .into())
    }

    fn verifies(&self, rules: &Rules, member: &Member, message: &[u8], signature: &[u8]) -> bool {
        let known = Account::of(rules).zip(message.try_into().ok());
        known.is_some_and(|(account, digest)| account.verifies(&member.node_id, digest, signature))
    }

    async fn send(
        &self,
        plan: &Plan,
        signatures: &Signatures,
        wallet: Option<AccountKey>,
    ) -> Result<Vec<String>, RecoveryError> {
        if wallet.is_some() {
            return Err(ChainError::Settings(
                "a Cosmos account pays its own fees, so remove --wallet-key".into(),
            )
            .into());
        }
        let (tx, address) = (transaction(plan)?, &plan.rules.chain().account);
        let signatures = signatures
            .iter()
            .map(|(by, all)| (by.clone(), all.concat()));
        let raw = tx.signed(&plan.rules, &signatures.collect());
        let raw = raw.ok_or_else(|| RecoveryError::Invalid("it has too few signatures".into()))?;
        let (node, mut is_sent) = (self.0.connect(&plan.rules).await?, false);
        for _ in 0..PATIENCE {
            let (height, account) = node.account(address).await?;
            if account.is_some_and(|it| it.sequence > tx.sequence) {
                let found = node
                    .endpoints
                    .first(|it| find(it, address, tx.sequence, (1, height)))
                    .await?;
                return match found.get(&tx.sequence).filter(|it| it.tag == tx.tag) {
                    Some(it) if it.has_succeeded => {
                        Ok(Vec::from_iter(is_sent.then(|| hex::encode_upper(it.hash))))
                    }
                    Some(it) => Err(RecoveryError::Outdated(format!(
                        "it has failed in transaction {}",
                        hex::encode_upper(it.hash)
                    ))),
                    None => Err(RecoveryError::Outdated(format!(
                        "another transaction has used its sequence {}",
                        tx.sequence
                    ))),
                };
            }
            if !is_sent {
                // A failure would cost the fee and the signatures.
                node.simulate(&plan.rules, tx.clone())
                    .await?
                    .map_err(|why| {
                        RecoveryError::WouldFail(format!("the plan would fail: {why}"))
                    })?;
                let why = match node
                    .endpoints
                    .first(|it| broadcast(it, &raw, tx.sequence))
                    .await?
                {
                    Admission::Held => None,
                    Admission::Underpriced => Some(
                        "its fee is too low: write a new plan with a higher chain.gas_price".into(),
                    ),
                    Admission::Early => Some("the account has not reached its sequence".into()),
                    Admission::Refused(why) => Some(why),
                };
                why.map_or(Ok(()), |why| {
                    Err(RecoveryError::NotSent(format!(
                        "the transaction was not accepted, because {why}"
                    )))
                })?;
                is_sent = true;
            }
            tokio::time::sleep(Duration::from_secs(1)).await;
        }
        Err(RecoveryError::NotSent(format!(
            "the transaction was sent, but is in no block after {PATIENCE} s"
        )))
    }

    async fn balance(&self, plan: &Plan, token: &Token) -> Result<Option<u128>, RecoveryError> {
        let (node, chain) = (self.0.connect(&plan.rules).await?, plan.rules.chain());
        Ok(Some(
            node.balance(&chain.account, Payments::of(chain).denom(token.as_ref()), 0)
                .await?,
        ))
    }
}

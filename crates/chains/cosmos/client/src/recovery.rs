//! Empties the address of one epoch with one transaction that its members sign outside the cluster.

mod choice;
mod search;

use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use quorate_chain::ChainError;
use quorate_chain::recovery::{
    Plan, Procedure, Recovery, RecoveryError, Rest, Scope, Signatures, Unsigned, Wish,
    check_recipient,
};
use quorate_chain::rpc::RpcError;
use quorate_cosmos_rules::{Account, Payments, Transaction, coin, tag_of};
use quorate_protocol::Rules;
use quorate_protocol::rules::Member;
use quorate_protocol::sends::Sent;
use quorate_signer::{AccountKey, SignError};

use crate::rpc::Node;
use crate::settings::CosmosSettings;

/// How many seconds `send` waits for a block.
const PATIENCE: u32 = 90;

/// The recovery of a multisig account.
pub(crate) struct BankRecovery<'a>(pub(crate) &'a CosmosSettings);

impl BankRecovery<'_> {
    async fn connect(&self, plan: &Plan) -> Result<Node, RecoveryError> {
        match Node::connect(&self.0.remote, chain_id(plan)).await {
            Err(ChainError::OtherChain { found, expected }) => Err(RecoveryError::OtherId {
                found,
                expected,
                account_name: self.0.remote.account_name().map(str::to_owned),
            }),
            node => Ok(node?),
        }
    }
}

fn chain_id(plan: &Plan) -> &str {
    plan.new_chain_id
        .as_ref()
        .unwrap_or(&plan.rules.chain().chain_id)
}

fn digest(plan: &Plan, tx: &Transaction) -> Result<[u8; 32], RecoveryError> {
    let why = "a chain id consists of letters, digits, points, underscores and hyphens";
    tx.digest_on(&plan.rules, chain_id(plan))
        .ok_or_else(|| RecoveryError::Invalid(why.into()))
}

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
    tx.tag = tag_of(&digest(plan, &tx)?, false);
    Ok(tx)
}

#[async_trait(?Send)]
impl Recovery for BankRecovery<'_> {
    /// An address belongs to the keys of its epoch for ever.
    async fn check_owners(&self, _: &Arc<Rules>) -> Result<(), RecoveryError> {
        Ok(())
    }

    fn procedure(&self) -> Procedure {
        Procedure {
            names_signers: false,
            has_coins: false,
            keeps_address: false,
            has_optional_checksum: false,
            has_memos: true,
            can_change_id: true,
            page: "docs/recover/money.md#on-cosmos",
        }
    }

    async fn plan(&self, wish: Wish<'_>) -> Result<(Plan, Rest), RecoveryError> {
        check_recipient(wish.scope.rules, wish.to)?;
        let mut plan = wish.draft();
        let node = self.connect(&plan).await?;
        let rest = choice::fill(self.0, &node, wish.scope, &mut plan).await?;
        Ok((plan, rest))
    }

    fn build(&self, plan: &Plan) -> Result<Vec<Unsigned>, RecoveryError> {
        let tx = transaction(plan)?;
        let native = Payments::of(plan.rules.chain()).native();
        let fee = native.write(tx.fee.into());
        let most = self.0.ceilings(&plan.rules)?.max_fee;
        if tx.fee > most {
            return Err(RecoveryError::Invalid(format!(
                "its fee is {fee}, but chain.max_fee is {}. Write a plan with a lower chain.gas_price, or \
                 raise the ceiling with --set if you accept this fee",
                native.write(most.into())
            )));
        }
        let digest = digest(plan, &tx)?;
        Ok(vec![Unsigned {
            hash: hex::encode_upper(digest),
            summary: format!(
                "sequence {} on {}, with a fee of {fee}",
                tx.sequence,
                chain_id(plan)
            ),
            messages: vec![digest.into()],
        }])
    }

    /// A signature covers the amounts and the fee, and a false parameter makes the transaction fail.
    async fn check_facts(&self, _: &Plan) -> Result<(), RecoveryError> {
        Ok(())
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
        let tx = transaction(plan)?;
        let address = &plan.rules.chain().account;
        let signatures = signatures
            .iter()
            .map(|(by, all)| (by.clone(), all.concat()));
        let raw = tx.signed(&plan.rules, &signatures.collect());
        let raw = raw.ok_or_else(|| RecoveryError::Invalid("it has too few signatures".into()))?;
        let node = self.connect(plan).await?;
        let mut is_sent = false;
        for _ in 0..PATIENCE {
            let (height, account) = node.account(address).await?;
            if account.is_some_and(|account| account.sequence > tx.sequence) {
                let found = node
                    .endpoints
                    .first(|server| node.find(server, address, tx.sequence, 1..=height))
                    .await?;
                return match found.get(&tx.sequence).filter(|used| used.tag == tx.tag) {
                    Some(used) if used.has_succeeded => Ok(Vec::from_iter(
                        is_sent.then(|| hex::encode_upper(used.hash)),
                    )),
                    Some(used) => Err(RecoveryError::Outdated(format!(
                        "it has failed in transaction {}",
                        hex::encode_upper(used.hash)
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
                let why = match node.offer(&raw, tx.sequence).await {
                    Ok(Sent::Held | Sent::RivalHeld(_)) => None,
                    Ok(Sent::TooCheap(why)) => Some(format!(
                        "its fee is too low ({why}): write a new plan with a higher chain.gas_price"
                    )),
                    Ok(Sent::Failed(why)) => Some(why),
                    Err(why @ RpcError::Refused { .. }) => Some(why.to_string()),
                    Err(why) => return Err(why.into()),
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

    async fn confirmations(&self, _: &Plan) -> Result<Option<u64>, RecoveryError> {
        Ok(None)
    }

    async fn remaining(&self, plan: &Plan, scope: Scope<'_>) -> Result<Rest, RecoveryError> {
        self.connect(plan).await?.survey(scope).await
    }
}

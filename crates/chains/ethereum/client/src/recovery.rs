//! Empties a Safe with one transaction that its owners sign outside the cluster.
//!
//! The transaction also sets a marker. Once its nonce is used, that marker tells whether the
//! recovery or a pending payment has used it, without a search through old blocks.

mod search;

use std::cmp::Ordering;
use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;
use std::sync::Arc;

use async_trait::async_trait;
use quorate_chain::ChainError;
use quorate_chain::recovery::{
    Plan, Procedure, Recovery, RecoveryError, Rest, Scope, Signatures, Unsigned, Wish,
};
use quorate_crypto::Ed25519Verifier;
use quorate_ethereum_rules::contracts::COURIER;
use quorate_ethereum_rules::network::network_name;
use quorate_ethereum_rules::repair::SafeState;
use quorate_ethereum_rules::{Call, EvmPayments, Mark, Safe, SafeRules as _, SafeTx};
use quorate_http::Endpoint;
use quorate_protocol::payment::{Address, PaymentFormat as _, Token, Transfer};
use quorate_protocol::rules::Member;
use quorate_protocol::{Rules, Verifier as _};
use quorate_signer::{AccountKey, SignError};
use serde_json::{Value, json};

use super::creation::{CreateError, CreationOutcome, Maker};
use super::encoding::{Data, data, quantity};
use super::repair::{latest_block, safe_at};
use super::rpc::{Endpoints, RpcError};
use super::{account, wallet};

/// The only parameter of a plan.
const NONCE: &str = "nonce";

impl From<CreateError> for RecoveryError {
    fn from(error: CreateError) -> Self {
        match error {
            CreateError::Settings(error) => error.into(),
            CreateError::Away(why) => ChainError::Unavailable(why).into(),
            CreateError::Missing { .. } => ChainError::Account(error.to_string()).into(),
            error => Self::NotSent(error.to_string()),
        }
    }
}

/// The recovery of a Safe, with the settings that its online steps need.
pub(super) struct SafeRecovery<'a> {
    pub(super) endpoints: &'a [Endpoint],
    pub(super) ca_path: Option<&'a Path>,
    pub(super) max_fee_gwei: u64,
}

impl SafeRecovery<'_> {
    async fn connect(&self, safe: &Safe) -> Result<Arc<Endpoints>, ChainError> {
        if self.endpoints.is_empty() {
            let why = "no endpoint is given: add --rpc-url or --config";
            return Err(ChainError::Settings(why.into()));
        }
        let endpoints =
            Endpoints::new(self.endpoints.to_vec(), self.ca_path)?.of_chain(safe.chain_id);
        endpoints.check_network().await?;
        crate::prefer_current(&endpoints).await;
        Ok(Arc::new(endpoints))
    }
}

#[async_trait(?Send)]
impl Recovery for SafeRecovery<'_> {
    async fn check_owners(&self, rules: &Arc<Rules>) -> Result<(), RecoveryError> {
        let endpoints = self.connect(safe_of(rules)?).await?;
        compare_owners(&state(&endpoints, rules).await?.0, rules)
    }

    fn procedure(&self) -> Procedure {
        Procedure {
            names_signers: false,
            has_coins: false,
            keeps_address: true,
            has_optional_checksum: true,
            has_memos: false,
            can_change_id: false,
            page: "docs/recover/money.md",
        }
    }

    async fn plan(&self, wish: Wish<'_>) -> Result<(Plan, Rest), RecoveryError> {
        let (mut plan, rules, to) = (wish.draft(), wish.scope.rules, wish.to);
        let safe = safe_of(rules)?;
        let endpoints = self.connect(safe).await?;
        // The nonce is read first, so that a payment in between makes the plan outdated.
        let nonce = account::nonce(&endpoints, &safe.account, &json!("latest")).await?;
        plan.parameters.insert(NONCE.into(), nonce.to_string());
        let mut rest = search::survey(&endpoints, safe, wish.scope).await?;
        // Only named tokens are moved, because a stranger's contract could make the whole plan fail.
        for token in wish.scope.wanted() {
            let held = rest.take(rules, &token);
            let units = held.units.unwrap_or(0);
            let call = transfer(safe, to, &token, units)?;
            if units == 0 {
                continue;
            }
            match simulate(&endpoints, safe, &call).await? {
                Ok(true) => drop(plan.amounts.insert(token, units)),
                Ok(false) => rest.add(held.because("its transfer returns false")),
                // A contract that refuses ether may be unable to pass tokens on.
                Err(why) if token.is_none() => {
                    return Err(invalid(format!("{to} does not accept ether ({why})")));
                }
                Err(why) => rest.add(held.because(format!("its transfer fails ({why})"))),
            }
        }
        Ok((plan, rest))
    }

    fn build(&self, plan: &Plan) -> Result<Vec<Unsigned>, RecoveryError> {
        let (safe, (tx, _)) = (safe_of(&plan.rules)?, transaction(plan)?);
        let network = network_name(safe.chain_id);
        Ok(vec![Unsigned {
            hash: format!("0x{}", hex::encode(safe.hash(&tx))),
            summary: format!("the Safe's nonce {} on {network}", tx.nonce),
            messages: vec![safe.message(&tx)],
        }])
    }

    /// A signature covers the amounts and the fee, and a false parameter makes the transaction fail.
    async fn check_facts(&self, _: &Plan) -> Result<(), RecoveryError> {
        Ok(())
    }

    async fn sign(&self, key: &AccountKey, message: &[u8]) -> Result<Vec<u8>, SignError> {
        Ok(key.sign(message).await?.to_vec())
    }

    fn verifies(&self, _: &Rules, member: &Member, message: &[u8], signature: &[u8]) -> bool {
        let owner = member.chain_address;
        owner.is_some_and(|it| Ed25519Verifier.approves(&it, message, signature))
    }

    async fn send(
        &self,
        plan: &Plan,
        signatures: &Signatures,
        wallet: Option<AccountKey>,
    ) -> Result<Vec<String>, RecoveryError> {
        let (rules, safe) = (&plan.rules, safe_of(&plan.rules)?);
        let (tx, marker) = transaction(plan)?;
        let endpoints = self.connect(safe).await?;
        if is_executed(&endpoints, rules, tx.nonce, &marker).await? {
            return Ok(Vec::new());
        }
        // The Safe's own error would not say which transfer has failed.
        for (token, units) in &plan.amounts {
            let call = transfer(safe, &plan.to, token, *units)?;
            if let Err(why) = simulate(&endpoints, safe, &call).await? {
                if is_executed(&endpoints, rules, tx.nonce, &marker).await? {
                    // Another trustee has sent the plan meanwhile.
                    return Ok(Vec::new());
                }
                let asset = token.as_ref().map_or("ether", Address::as_str);
                let why = format!("the transfer of {asset} fails ({why})");
                return Err(RecoveryError::WouldFail(why));
            }
        }
        let wallet = wallet.ok_or(RecoveryError::NoWallet)?;
        let maker = Maker::with(endpoints.clone(), wallet, safe, self.max_fee_gwei);
        // This also checks the code to which the transaction delegates.
        maker.create(rules).await?;

        // The Safe wants the signatures in the order of their owners' addresses.
        let by_owner: BTreeMap<_, _> = rules
            .members()
            .filter_map(|it| Some((it.chain_address?, signatures.get(&it.node_id)?.concat())))
            .collect();
        let approvals = Vec::from_iter(by_owner.into_values().take(rules.threshold()).flatten());
        let call = wallet::Call {
            to: safe.account,
            data: &safe.execution(&tx, &approvals),
        };
        let sent = maker
            .use_nonce("the recovery", call, safe, tx.nonce)
            .await?;
        match (
            is_executed(&endpoints, rules, tx.nonce, &marker).await?,
            sent,
        ) {
            (true, CreationOutcome::Made(id)) => Ok(vec![format!("0x{}", hex::encode(id))]),
            (true, CreationOutcome::Was) => Ok(Vec::new()),
            (false, _) => Err(RecoveryError::NotSent(
                "the endpoint no longer shows the block of the recovery".into(),
            )),
        }
    }

    async fn confirmations(&self, _: &Plan) -> Result<Option<u64>, RecoveryError> {
        Ok(None)
    }

    async fn remaining(&self, plan: &Plan, scope: Scope<'_>) -> Result<Rest, RecoveryError> {
        let safe = safe_of(&plan.rules)?;
        search::survey(&*self.connect(safe).await?, safe, scope).await
    }
}

fn invalid(why: impl ToString) -> RecoveryError {
    RecoveryError::Invalid(why.to_string())
}

fn safe_of(rules: &Rules) -> Result<&Safe, RecoveryError> {
    rules
        .safe()
        .ok_or_else(|| invalid("its rules name no Safe"))
}

/// Builds one transfer, also for a cluster whose own payments follow a call template.
fn transfer(safe: &Safe, to: &Address, token: &Token, units: u128) -> Result<Call, RecoveryError> {
    if token.as_ref() == Some(to) {
        return Err(invalid(format!("the recipient {to} is a token's contract")));
    }
    let call = |token| {
        let payee = to.clone();
        let value = EvmPayments { chain_id: None }.encode(&Transfer {
            payee,
            token,
            units,
            memo: String::new(),
        });
        let call = Call::read(&value.map_err(invalid)?).map_err(invalid)?;
        call.check(&safe.account).map_err(invalid)?;
        Ok(call)
    };
    // An address that must not get ether must not get tokens either.
    call(None).and_then(|_| call(token.clone()))
}

fn transaction(plan: &Plan) -> Result<(SafeTx, Mark), RecoveryError> {
    let safe = safe_of(&plan.rules)?;
    let nonce = plan.parameters.get(NONCE).and_then(|it| it.parse().ok());
    let nonce = nonce.filter(|_| plan.parameters.len() == 1);
    let nonce = nonce.ok_or_else(|| invalid("its only parameter must be a nonce in digits"))?;
    let amounts = plan.amounts.iter();
    let calls = amounts.map(|(token, units)| transfer(safe, &plan.to, token, *units));
    Ok(safe.recovery(&calls.collect::<Result<Vec<_>, _>>()?, nonce))
}

/// The Safe at the latest block, and that block. A Safe that does not exist yet is shown as it
/// will be created.
async fn state(
    endpoints: &Endpoints,
    rules: &Arc<Rules>,
) -> Result<(SafeState, Value), RecoveryError> {
    let at = latest_block(endpoints).await?;
    let code = endpoints.code(&safe_of(rules)?.account, &at).await?;
    let found = match code.is_empty() {
        true => SafeState {
            nonce: 0,
            owners: rules.first().owners(),
            threshold: rules.first().threshold(),
            is_handed_on: false,
        },
        false => safe_at(endpoints, rules, &at).await?,
    };
    Ok((found, at))
}

/// Unlike a handover, a recovery does not depend on the order of the owners.
fn compare_owners(found: &SafeState, rules: &Rules) -> Result<(), RecoveryError> {
    let owners = BTreeSet::from_iter(&found.owners.0);
    if found.threshold == rules.threshold() && owners == BTreeSet::from_iter(&rules.owners().0) {
        return Ok(());
    }
    let owners = Vec::from_iter(owners.iter().map(ToString::to_string)).join(", ");
    Err(RecoveryError::OtherOwners {
        epoch: rules.epoch(),
        found: format!("{} of the owners {owners}", found.threshold),
    })
}

/// Whether the Safe has executed the recovery. Fails if it has not, and cannot do so next.
async fn is_executed(
    endpoints: &Endpoints,
    rules: &Arc<Rules>,
    nonce: u64,
    marker: &Mark,
) -> Result<bool, RecoveryError> {
    let (found, at) = state(endpoints, rules).await?;
    let slot = marker.slot(&safe_of(rules)?.account);
    if endpoints.storage(&COURIER.address, &slot, &at).await? != [0; 32] {
        return Ok(true);
    }
    match found.nonce.cmp(&nonce) {
        Ordering::Equal => compare_owners(&found, rules).map(|()| false),
        Ordering::Greater => Err(RecoveryError::Outdated(format!(
            "another transaction, such as a pending payment, has used the Safe's nonce {nonce}"
        ))),
        Ordering::Less => Err(RecoveryError::WouldFail(format!(
            "the plan has nonce {nonce}, but the Safe is only at nonce {}. The endpoint may be out of date",
            found.nonce
        ))),
    }
}

/// Whether a transfer would report success, or else why it would revert.
async fn simulate(
    endpoints: &Endpoints,
    safe: &Safe,
    call: &Call,
) -> Result<Result<bool, String>, RpcError> {
    let asked = json!({
        "from": safe.account.to_lower(),
        "to": call.to.to_lower(),
        "value": quantity(call.amount.0),
        "data": data(&call.data),
    });
    match endpoints.ask("eth_call", json!([asked, "latest"])).await {
        // Some tokens, such as USDT, return nothing.
        Ok(Data(returned)) => Ok(Ok(call.data.is_empty() || returned != [0; 32])),
        Err(error) if error.is_verdict() => Ok(Err(error.to_string())),
        Err(error) => Err(error),
    }
}

//! Looks at all that a node needs of a chain, once: for people who set one up.

use std::path::Path;
use std::sync::Arc;

use quorate_protocol::evm::contracts::{FACTORY, FALLBACK, MULTI_SEND, SAFE};
use quorate_protocol::evm::{Amount, Safe};
use serde_json::json;

use super::Options;
use super::account::{self, Finding};
use super::blocks::{self, LeftOut};
use super::deliverer::{Terms, low};
use super::encoding::{Quantity, data, quantity};
use super::fees::words;
use super::rpc::{Endpoint, Endpoints, RpcError};
use super::signer::Signer;
use super::wallet::GasWallet;
use crate::api::ChainError;

/// Looks at each endpoint, at the last final block, at the account there, and at the wallet
/// that pays for gas: a finding for each thing, in the order in which they should be mended.
///
/// # Errors
/// [`ChainError::Settings`] when nothing can be asked at all.
pub async fn check_chain(options: &Options) -> Result<Vec<Finding>, ChainError> {
    let rules = &options.rules;
    let safe = rules.safe().ok_or_else(|| {
        ChainError::Settings(
            "the rules name no account on Ethereum: there is nothing to check".into(),
        )
    })?;
    let hosts: Vec<_> = options.endpoints.iter().map(Endpoint::to_string).collect();
    let endpoints = Endpoints::new(options.endpoints.clone(), options.ca_path.as_deref())?;
    let endpoints = Arc::new(endpoints.of_chain(safe.chain_id));
    let mut left_out = LeftOut::new();
    let latest = blocks::latest(&endpoints, &mut left_out).await;
    let last = match latest {
        Ok(_) => blocks::last_final(&endpoints, &mut 0, &mut left_out).await,
        Err(ref away) => Err(away.clone()),
    };
    let mut findings = Vec::new();
    let head = latest.as_ref().ok().map(|(_, latest)| latest.number.0);
    if let Ok((_, latest)) = latest {
        let each = hosts.into_iter().map(|host| {
            let is = left_out
                .remove(&host)
                .map_or_else(|| Ok(format!("of chain {}", safe.chain_id)), Err);
            Finding::new(format!("endpoint {host}"), is)
        });
        findings.extend(each);
        let age = |block: &blocks::Header| latest.number.0.saturating_sub(block.number.0);
        let is = match &last {
            Ok(Some((_, last))) => Ok(format!(
                "block {}, {} behind the latest",
                last.number.0,
                age(last)
            )),
            Ok(None) => Err("none is known".into()),
            Err(trouble) => Err(trouble.detail.clone()),
        };
        findings.push(Finding::new("last final block", is));
    } else if let Err(away) = latest {
        findings.push(Finding::new("endpoints", Err(away.detail)));
    }
    if let Ok(Some((_, last))) = last {
        let at = json!({"blockHash": data(&last.hash.0)});
        match account::check(&endpoints, rules, &at).await {
            Ok(of_account) => findings.extend(of_account),
            Err(error) => findings.push(Finding::new("account", Err(error.to_string()))),
        }
    }
    if let Some(head) = head {
        let money = money(&endpoints, safe).await.map_err(|e| e.to_string());
        findings.push(Finding::new("money", money));
        match &options.wallet {
            Some(signer) => {
                findings.extend(gas(options, safe, &endpoints, signer.clone(), head).await);
            }
            None => {
                let none = "none: this node looks, and others deliver".into();
                findings.push(Finding::new("gas wallet", Ok(none)));
            }
        }
    }
    Ok(findings)
}

/// What the account has, and which payment is the next one.
async fn money(endpoints: &Endpoints, safe: &Safe) -> Result<String, RpcError> {
    let latest = json!("latest");
    let params = json!([safe.account.to_lower(), latest]);
    let Quantity(balance) = endpoints.ask("eth_getBalance", params).await?;
    let slot = account::nonce_slot();
    let nonce = endpoints.storage(&safe.account, &slot, &latest).await?;
    let nonce = account::number_in(&nonce).unwrap_or_default();
    Ok(format!(
        "{} in the account; the payment with nonce {nonce} is the next",
        Amount(balance)
    ))
}

/// Whether gas can be paid for.
async fn gas(
    options: &Options,
    safe: &Safe,
    endpoints: &Arc<Endpoints>,
    signer: Arc<dyn Signer>,
    head: u64,
) -> Vec<Finding> {
    let wallet = GasWallet {
        endpoints: endpoints.clone(),
        signer,
        chain_id: safe.chain_id,
    };
    let terms = Terms::new(
        tokio::sync::watch::channel(options.rules.clone().into()).1,
        &options.node_id,
        safe,
        wallet,
        options.max_fee_gwei,
    );
    let standing = match terms.wallet.standing(&quantity(head)).await {
        Ok(standing) => standing,
        Err(error) => return vec![Finding::new("gas wallet", Err(error.to_string()))],
    };
    let price = standing.base_fee.saturating_add(standing.market.tip);
    let fee = match price > terms.ceiling {
        true => Err(terms.too_dear(&standing).detail),
        false => Ok(format!(
            "a unit of gas costs {}, and chain.max_fee_gwei allows {}",
            words(price),
            words(terms.ceiling)
        )),
    };
    let wallet = terms.describe(&standing);
    let enough = match low(&wallet) {
        Some(trouble) => Err(trouble.detail),
        None => Ok(format!(
            "{} has {}, enough for {} payments",
            wallet.address,
            Amount(wallet.balance),
            wallet.payments
        )),
    };
    vec![Finding::new("fee", fee), Finding::new("gas wallet", enough)]
}

/// The id of the chain that all endpoints are of, if accounts can be made on it.
///
/// # Errors
/// [`ChainError::Unavailable`] when one does not answer, [`ChainError::OtherChain`] when
/// they differ, [`ChainError::Settings`] when a published contract is missing.
pub async fn chain_for_accounts(
    endpoints: Vec<Endpoint>,
    ca_path: Option<&Path>,
) -> Result<u64, ChainError> {
    let endpoints = Endpoints::new(endpoints, ca_path)?;
    let mut known = None;
    for (host, answer) in endpoints
        .ask_each::<Quantity>("eth_chainId", json!([]))
        .await
    {
        let away = |why| ChainError::Unavailable(format!("{host}: {why}"));
        let Quantity(found) = answer.map_err(away)?;
        let expected = *known.get_or_insert(found);
        if found != expected {
            return Err(ChainError::OtherChain {
                found: format!("{found} (at {host})"),
                expected: expected.to_string(),
            });
        }
    }
    let away = |error: super::RpcError| ChainError::Unavailable(error.to_string());
    for contract in [SAFE, FACTORY, FALLBACK, MULTI_SEND] {
        let found = account::code_of(&endpoints, &contract, &json!("latest")).await;
        if let Err(why) = found.map_err(away)?.is {
            return Err(ChainError::Settings(format!("{}: {why}", contract.name)));
        }
    }
    known.ok_or_else(|| ChainError::Settings("no endpoint is named".into()))
}

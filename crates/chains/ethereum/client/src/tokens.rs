//! Finds the payments that would succeed on the chain without paying what they show.

use std::collections::{BTreeMap, BTreeSet};

use parking_lot::Mutex;
use quorate_chain::{ChainError, Decimals, Doubt, Inspection};
use quorate_ethereum_rules::erc20::{MINT, STANDARD};
use quorate_ethereum_rules::network::other_coin;
use quorate_ethereum_rules::{Call, ChainAddress, abi};
use quorate_invoice::Finding;
use quorate_protocol::payment::Transfer;
use serde_json::{Value, json};

use super::encoding::{Data, data};
use super::invalid;
use super::rpc::{Endpoints, RpcError};

/// The most tokens that are remembered.
const MOST: usize = 4_096;

/// The decimals of the tokens that have stated them, so that each token costs one request.
#[derive(Default)]
pub(super) struct Tokens(Mutex<BTreeMap<ChainAddress, u32>>);

/// What a call returns, or `None` if it reverts.
async fn answer(endpoints: &Endpoints, call: Value) -> Result<Option<Vec<u8>>, RpcError> {
    match endpoints.ask("eth_call", json!([call, "latest"])).await {
        Ok(Data(returned)) => Ok(Some(returned)),
        Err(error) if error.is_verdict() => Ok(None),
        Err(error) => Err(error),
    }
}

/// Whether a call is of one of the standard functions of a token.
pub(super) fn is_standard(call: &Call) -> bool {
    STANDARD
        .iter()
        .any(|it| call.data.starts_with(&it.selector))
}

/// Whether a call can only be meant for a token.
pub(super) fn calls_token(call: &Call) -> bool {
    is_standard(call) || call.data.starts_with(&MINT.selector)
}

/// Whether a token reports a failure without reverting. Some tokens do so although they pay.
pub(super) fn answers_false(call: &Call, returned: &[u8]) -> bool {
    is_standard(call) && returned.starts_with(&[0; 32])
}

impl Tokens {
    /// Asks the chain, even if the token has stated its decimals before.
    pub(super) async fn decimals(
        &self,
        endpoints: &Endpoints,
        token: ChainAddress,
    ) -> Result<Decimals, RpcError> {
        let call = json!({"to": token.to_lower(), "data": data(&abi::selector("decimals()"))});
        // ERC-20 does not require this function.
        let Some(mut returned) = answer(endpoints, call.clone()).await? else {
            return Ok(Decimals::Unstated);
        };
        if returned.is_empty() {
            if endpoints.code(&token, &json!("latest")).await?.is_empty() {
                return Ok(Decimals::NoToken);
            }
            // The contract may have appeared between the two questions.
            returned = answer(endpoints, call).await?.unwrap_or_default();
        }
        let number = returned.first_chunk().and_then(abi::read_number);
        let Some(decimals) = number.and_then(|number| u8::try_from(number).ok()) else {
            return Ok(Decimals::Unstated);
        };
        let mut known = self.0.lock();
        if known.len() < MOST || known.contains_key(&token) {
            known.insert(token, decimals.into());
        }
        Ok(Decimals::Stated(decimals.into()))
    }

    pub(super) async fn describe(
        &self,
        endpoints: &Endpoints,
        token: ChainAddress,
    ) -> Result<Inspection, RpcError> {
        let known = self.0.lock().get(&token).copied();
        let decimals = match known {
            Some(decimals) => Decimals::Stated(decimals),
            None => self.decimals(endpoints, token).await?,
        };
        let mut found = Inspection::default();
        match decimals {
            Decimals::Stated(decimals) => found.decimals = Some(decimals),
            Decimals::Unstated => {}
            Decimals::NoToken => {
                let why = format!(
                    "the token {token} has no contract on this network, so nothing would be paid. \
                     Check whether its address belongs to another network"
                );
                found.doubt = Some(Doubt::new(Finding::UnpayableToken, why));
            }
        }
        Ok(found)
    }

    /// Describes the asset of each transfer.
    pub(super) async fn inspect(
        &self,
        endpoints: &Endpoints,
        chain_id: u64,
        transfers: &[Transfer],
    ) -> Result<Vec<Inspection>, ChainError> {
        let assets = BTreeSet::from_iter(transfers.iter().map(|it| it.token.clone()));
        let mut all = BTreeMap::new();
        for asset in assets {
            let found = match &asset {
                Some(token) => {
                    let token: ChainAddress = token.as_str().parse().map_err(invalid)?;
                    self.describe(endpoints, token).await?
                }
                None => Inspection {
                    doubt: other_coin(chain_id).map(|why| Doubt::new(Finding::NotEther, why)),
                    ..Inspection::default()
                },
            };
            all.insert(asset, found);
        }
        let each = transfers.iter().filter_map(|it| all.get(&it.token));
        Ok(each.cloned().collect())
    }
}

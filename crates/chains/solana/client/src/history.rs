//! Reads the account's earlier balances. An endpoint keeps no earlier state, but each transaction
//! records the balances that it found. Nothing records the rent of that time, so a balance includes
//! its rent. Subtracting the current rent would change past statements whenever that falls.

use std::collections::BTreeSet;
use std::ops::RangeInclusive;
use std::sync::Arc;

use async_trait::async_trait;
use quorate_chain::ChainError;
use quorate_chain::history::{History, Kept, Stretch};
use quorate_chain::rpc::{Meaning, RpcError, Server};
use quorate_protocol::Rules;
use quorate_protocol::payment::Token;
use quorate_solana_rules::{Account, Pubkey, Stored, TOKEN, TOKEN_2022, WRAPPED_SOL};
use serde_json::{Value, json};

use crate::node::{Commitment, Node, SKIPPED};

/// After so many slots without a block, the endpoint is taken to lack them.
const MOST_SKIPPED: u64 = 32;

/// What an address holds: its lamports, and its tokens if the endpoint records those.
type Held = (u64, Option<u64>);

pub(crate) struct Past {
    node: Arc<Node>,
    /// The multisigs of all epochs.
    multisigs: BTreeSet<Pubkey>,
}

/// The time of the last block up to a slot.
async fn time_at(server: Server<'_>, slot: u64) -> Result<u64, RpcError> {
    let mut why = server.refusal(Meaning::Gone, &format!("it has no block near slot {slot}"));
    for at in (slot.saturating_sub(MOST_SKIPPED)..=slot).rev() {
        match server
            .ask::<Option<u64>>("getBlockTime", &json!([at]))
            .await
        {
            Ok(Some(seconds)) => return Ok(seconds.saturating_mul(1_000)),
            // Agave also answers so when its long-term storage fails.
            Ok(None) => why = server.unavailable(format!("it shows no time for slot {at}")),
            Err(RpcError::Refused { code, .. }) if SKIPPED.contains(&code) => {}
            Err(error) => return Err(error),
        }
    }
    Err(why)
}

/// What an address held before a transaction.
fn held_before(tx: &Value, address: &str) -> Option<Held> {
    let (meta, loaded) = (&tx["meta"], &tx["meta"]["loadedAddresses"]);
    let named = &tx["transaction"]["message"]["accountKeys"];
    let lists = [named, &loaded["writable"], &loaded["readonly"]].map(Value::as_array);
    let mut keys = lists.into_iter().flatten().flatten();
    let at = keys.position(|it| it == address)?;
    let units = meta["preTokenBalances"].as_array().and_then(|all| {
        let own = all.iter().find(|it| it["accountIndex"] == at);
        own.map_or(Some(0), |it| {
            it["uiTokenAmount"]["amount"].as_str()?.parse().ok()
        })
    });
    Some((meta["preBalances"][at].as_u64()?, units))
}

/// What an address held after a slot. `now` was read before this call, in a later final slot.
async fn held_at(
    server: Server<'_>,
    (address, now): (&str, &Stored),
    slot: u64,
) -> Result<Held, RpcError> {
    // The list is newest first, so this ends as the first transaction after the slot.
    let mut first: Option<String> = None;
    let reaches_slot = loop {
        let read = |it: Value| {
            let each = |it: &Value| Some((it["slot"].as_u64()?, it["signature"].as_str()?.into()));
            let all = it.as_array()?.iter().map(each);
            all.collect::<Option<Vec<(u64, String)>>>()
        };
        let params = json!([address, { "commitment": "finalized", "before": first }]);
        let page = server.call("getSignaturesForAddress", params, read).await?;
        let later = page.iter().rfind(|it| it.0 > slot).map(|it| it.1.clone());
        let is_stuck = later.is_none() || later == first;
        first = later.or(first);
        let reaches_slot = page.iter().any(|it| it.0 <= slot);
        if reaches_slot || is_stuck {
            break reaches_slot;
        }
    };
    let held = match first {
        None => Some((now.lamports, Some(now.units().unwrap_or(0)))),
        Some(signature) => {
            let options = json!({ "encoding": "json", "commitment": "finalized", "maxSupportedTransactionVersion": 1 });
            let (params, read) = (json!([signature, options]), |it| {
                held_before(&it, address).map(Some)
            });
            server.call("getTransaction", params, read).await?
        }
    };
    // An address with lamports has an earlier transaction. If that is gone, later ones may be too.
    let gone = || {
        server.refusal(
            Meaning::Gone,
            &format!("the transactions of {address} are gone"),
        )
    };
    held.filter(|it| reaches_slot || it.0 == 0).ok_or_else(gone)
}

impl Past {
    pub(crate) fn new(node: Arc<Node>, rules: &Arc<Rules>) -> Self {
        let multisigs = rules.history().filter_map(|it| Account::of(it));
        Self {
            node,
            multisigs: multisigs.map(|it| it.address).collect(),
        }
    }
}

#[async_trait]
impl History for Past {
    async fn last_final(&mut self) -> Result<u64, ChainError> {
        Ok(self.node.final_slot().await?)
    }

    async fn time_ms(&mut self, block: u64) -> Result<Kept<u64>, ChainError> {
        let endpoints = &self.node.endpoints;
        Ok(endpoints.shown(|it| time_at(it, block)).await?)
    }

    async fn balance(&mut self, token: &Token, block: u64) -> Result<Kept<u128>, ChainError> {
        let mint = token.as_ref().map(|it| it.as_str().parse()).transpose();
        let mint: Option<Pubkey> = mint.map_err(|why: &str| ChainError::Settings(why.into()))?;
        let (node, mut sum) = (&self.node, 0);
        for multisig in self.multisigs.iter().copied() {
            let addresses = match mint {
                None => [multisig, multisig.token_account(WRAPPED_SOL, TOKEN)],
                Some(mint) => [TOKEN, TOKEN_2022].map(|it| multisig.token_account(mint, it)),
            };
            let stored = node.these(addresses, Commitment::Finalized(block)).await?;
            for (address, stored) in addresses.map(|it| it.to_string()).iter().zip(&stored) {
                let held = node
                    .endpoints
                    .shown(|it| held_at(it, (address, stored), block))
                    .await?;
                sum += u128::from(match (held, mint) {
                    (Err(why), _) => return Ok(Err(why)),
                    (Ok((lamports, _)), None) => lamports,
                    (Ok((_, Some(units))), _) => units,
                    (Ok((0, _)), _) => 0,
                    _ => return Ok(Err(format!("no token balance of {address} is recorded"))),
                });
            }
        }
        Ok(Ok(sum))
    }

    async fn spare_turn(&mut self) {
        self.node.endpoints.spare_turn().await;
    }

    async fn movements(
        &mut self,
        _: &[Token],
        blocks: RangeInclusive<u64>,
    ) -> Result<Stretch, ChainError> {
        Ok(Stretch::empty(*blocks.end()))
    }

    fn lists_deposits(&self) -> bool {
        false
    }

    fn fee_note(&self) -> Option<&'static str> {
        Some(
            "The trustees' gas wallets pay fees and rent, so the account itself pays no fees. The \
             balances of SOL include the rent that must stay in the account, and that rent counts as \
             a deposit.",
        )
    }
}

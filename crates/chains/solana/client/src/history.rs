//! Reads the account's earlier balances and its movements. An endpoint keeps no earlier state, but
//! each transaction records the balances before and after it.
//!
//! Nothing records the rent of that time, so a balance includes
//! its rent. Subtracting the current rent would change past statements whenever that falls.

use std::collections::BTreeSet;
use std::ops::RangeInclusive;
use std::sync::Arc;

use async_trait::async_trait;
use quorate_chain::ChainError;
use quorate_chain::history::{Flow, History, Kept, Movement, Stretch};
use quorate_chain::rpc::{Meaning, RpcError, Server};
use quorate_protocol::Rules;
use quorate_protocol::payment::Token;
use quorate_solana_rules::{Account, Pubkey, Stored, TOKEN, TOKEN_2022, WRAPPED_SOL};
use serde_json::{Value, json};

use crate::rpc::{Commitment, Node, SKIPPED, transaction};

#[cfg(test)]
mod tests;

/// After so many slots without a block, the endpoint is taken to lack them.
const MOST_SKIPPED: u64 = 32;

/// What an address holds: its lamports, and its tokens if the endpoint records those.
type Held = (u64, Option<u64>);

pub(crate) struct Past {
    node: Arc<Node>,
    /// The multisigs of all epochs.
    multisigs: BTreeSet<Pubkey>,
    /// The slots and signatures of the period's transactions that are still to be read.
    unread: Option<BTreeSet<(u64, String)>>,
    /// A transaction that is gone has been reported.
    has_gaps: bool,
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

/// The addresses that a transaction names, in the order of its balances.
fn keys(tx: &Value) -> impl Iterator<Item = &Value> {
    let loaded = &tx["meta"]["loadedAddresses"];
    let named = &tx["transaction"]["message"]["accountKeys"];
    let lists = [named, &loaded["writable"], &loaded["readonly"]].map(Value::as_array);
    lists.into_iter().flatten().flatten()
}

/// A transaction without a token program, such as a transfer of SOL to a token account, moves no
/// tokens. Its lists of token balances are empty, whatever its accounts hold.
fn names_token_program(tx: &Value) -> bool {
    let programs = [TOKEN, TOKEN_2022].map(|program| program.to_string());
    keys(tx).any(|key| programs.iter().any(|program| key == program))
}

/// What an address held before ("pre") or after ("post") a transaction that names it.
fn held(tx: &Value, address: &str, when: &str) -> Option<Held> {
    let meta = &tx["meta"];
    let at = keys(tx).position(|key| key == address)?;
    let units = meta[format!("{when}TokenBalances")]
        .as_array()
        .and_then(|all| {
            let own = all.iter().find(|it| it["accountIndex"] == at);
            own.map_or(Some(0), |it| {
                it["uiTokenAmount"]["amount"].as_str()?.parse().ok()
            })
        });
    Some((meta[format!("{when}Balances")][at].as_u64()?, units))
}

/// What these addresses have gained or lost of an asset in a transaction.
fn change(tx: &Value, token: &Token, addresses: &[String]) -> Option<(Flow, u128)> {
    let sum = |when| {
        let all = addresses.iter().filter_map(|it| held(tx, it, when));
        all.map(|it| if token.is_some() { it.1 } else { Some(it.0) }.map(u128::from))
            .sum::<Option<u128>>()
    };
    let (before, after) = (sum("pre")?, sum("post")?);
    let flow = if after > before { Flow::In } else { Flow::Out };
    tx["meta"]
        .is_object()
        .then_some((flow, after.abs_diff(before)))
}

/// Passes the slot and the signature of each transaction of an address after a slot to `take`,
/// newest first. Returns the oldest of them, and whether the endpoint has an earlier one.
async fn since(
    server: Server<'_>,
    address: &str,
    slot: u64,
    mut take: impl FnMut((u64, String)),
) -> Result<(Option<String>, bool), RpcError> {
    let mut first: Option<String> = None;
    loop {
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
        page.into_iter()
            .filter(|it| it.0 > slot)
            .for_each(&mut take);
        if reaches_slot || is_stuck {
            return Ok((first, reaches_slot));
        }
    }
}

/// What one endpoint says that an address held.
struct Reading {
    held: Held,
    /// Whether the endpoint lists a transaction before the slot, and one after it. An index that is
    /// pruned lacks the first, and one that lags lacks the second.
    lists: [bool; 2],
}

/// Whether the last transaction that an endpoint lists up to a slot has left another balance than
/// the present one. An empty list of later transactions is then incomplete.
async fn lags(
    server: Server<'_>,
    address: &str,
    now: &Stored,
    slot: u64,
) -> Result<bool, RpcError> {
    let params = json!([address, { "commitment": "finalized", "limit": 1 }]);
    let page: Value = server.ask("getSignaturesForAddress", &params).await?;
    let newest = &page[0];
    // A transaction that has arrived since `now` was read says nothing about that balance.
    let (Some(signature), true) = (
        newest["signature"].as_str(),
        newest["slot"].as_u64() <= Some(slot),
    ) else {
        return Ok(false);
    };
    let has_changed = |tx: Value| {
        let (lamports, units) = held(&tx, address, "post")?;
        let differs = |units: u64| now.units().is_some_and(|present| present != units);
        Some(lamports != now.lamports || (names_token_program(&tx) && units.is_some_and(differs)))
    };
    match transaction(server, signature, has_changed).await {
        Ok(has_changed) => Ok(has_changed),
        Err(error) if error.is_gone() => Ok(false),
        Err(error) => Err(error),
    }
}

/// What an address held before these transactions, which are its latest ones, newest first.
async fn held_before(
    server: Server<'_>,
    address: &str,
    now: &Stored,
    later: &[String],
) -> Result<Held, RpcError> {
    let mut first_lamports = None;
    for signature in later.iter().rev() {
        let tx = transaction(server, signature, |tx| {
            Some((held(&tx, address, "pre")?, names_token_program(&tx)))
        });
        let ((lamports, units), records_tokens) = tx.await?;
        let lamports = *first_lamports.get_or_insert(lamports);
        if records_tokens || now.units().is_none() {
            return Ok((lamports, units));
        }
    }
    let lamports = first_lamports.unwrap_or(now.lamports);
    Ok((lamports, Some(now.units().unwrap_or(0))))
}

/// What an address held after a slot. `now` was read before this call, in a later final slot.
async fn held_at(
    server: Server<'_>,
    (address, now): (&str, &Stored),
    slot: u64,
) -> Result<Reading, RpcError> {
    let mut later = Vec::new();
    let take = |(_, signature): (u64, String)| later.push(signature);
    let (first, reaches_slot) = since(server, address, slot, take).await?;
    let lists = [reaches_slot, first.is_some()];
    if first.is_none() && reaches_slot && lags(server, address, now, slot).await? {
        let why = format!("its list of the transactions of {address} does not explain the balance");
        return Err(server.refusal(Meaning::Gone, &why));
    }
    let held = held_before(server, address, now, &later).await?;
    // An address with lamports has an earlier transaction. If that is gone, later ones may be too.
    let gone = || {
        server.refusal(
            Meaning::Gone,
            &format!("the transactions of {address} are gone"),
        )
    };
    Some(held)
        .filter(|it| reaches_slot || it.0 == 0)
        .map(|held| Reading { held, lists })
        .ok_or_else(gone)
}

impl Past {
    pub(crate) fn new(node: Arc<Node>, rules: &Arc<Rules>) -> Self {
        let multisigs = rules.history().filter_map(|it| Account::of(it));
        Self {
            node,
            multisigs: multisigs.map(|it| it.address).collect(),
            unread: None,
            has_gaps: false,
        }
    }

    /// The two addresses at which each multisig can hold an asset.
    fn holders(&self, token: &Token) -> Result<Vec<[Pubkey; 2]>, ChainError> {
        let mint = token.as_ref().map(|it| it.as_str().parse()).transpose();
        let mint: Option<Pubkey> = mint.map_err(|why: &str| ChainError::Settings(why.into()))?;
        let of = |multisig: &Pubkey| match mint {
            None => [*multisig, multisig.token_account(WRAPPED_SOL, TOKEN)],
            Some(mint) => [TOKEN, TOKEN_2022].map(|it| multisig.token_account(mint, it)),
        };
        Ok(self.multisigs.iter().map(of).collect())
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
        let (node, mut sum) = (&self.node, 0);
        for addresses in self.holders(token)? {
            let stored = node.these(addresses, Commitment::Finalized(block)).await?;
            for (address, stored) in addresses.map(|it| it.to_string()).iter().zip(&stored) {
                let held = node
                    .endpoints
                    .fullest(
                        |server| held_at(server, (address, stored), block),
                        |reading| reading.lists,
                    )
                    .await?
                    .map(|reading| reading.held);
                sum += u128::from(match (held, token) {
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
        tokens: &[Token],
        blocks: RangeInclusive<u64>,
    ) -> Result<Stretch, ChainError> {
        let ((from, end), mut assets) = (blocks.into_inner(), Vec::new());
        for token in tokens {
            let all = self.holders(token)?.concat();
            assets.push((token, Vec::from_iter(all.iter().map(Pubkey::to_string))));
        }
        let (endpoints, mut stretch, mut gone) = (&self.node.endpoints, Stretch::empty(end), None);
        let missing = |why| {
            format!(
                "Some deposits and outflows from slot {from} on are not listed, because no endpoint \
                 shows their transactions ({why})."
            )
        };
        let mut listed = BTreeSet::new();
        for (_, addresses) in if self.unread.is_none() {
            &assets[..]
        } else {
            &[]
        } {
            for address in addresses {
                endpoints.spare_turn().await;
                let found = endpoints.fullest(
                    |server| async move {
                        let mut all = Vec::new();
                        since(server, address, from - 1, |it| {
                            all.extend((it.0 <= end).then_some(it))
                        })
                        .await?;
                        Ok(all)
                    },
                    Vec::len,
                );
                match found.await? {
                    Ok(all) => listed.extend(all),
                    Err(why) => {
                        return Ok(Stretch {
                            missing: Some(missing(why)),
                            ..stretch
                        });
                    }
                }
            }
        }
        let unread = self.unread.get_or_insert(listed);
        stretch.last = unread.first().map_or(end, |it| it.0);
        let (block, next) = (stretch.last, (stretch.last + 1, String::new()));
        for (_, signature) in unread.range(..next.clone()) {
            let read = |tx: Value| {
                let all = assets.iter().map(|(token, addresses)| {
                    let (flow, units) = change(&tx, token, addresses)?;
                    let transaction = bs58::decode(signature).into_vec().ok()?;
                    Some(Movement {
                        flow,
                        token: (*token).clone(),
                        units,
                        counterparty: None,
                        transaction,
                        block,
                    })
                });
                all.collect::<Option<Vec<_>>>()
            };
            endpoints.spare_turn().await;
            match endpoints
                .shown(|it| transaction(it, signature, read))
                .await?
            {
                Ok(all) => stretch.movements.extend(all),
                Err(why) => gone = Some(why),
            }
        }
        *unread = unread.split_off(&next);
        stretch.missing = gone
            .filter(|_| !std::mem::replace(&mut self.has_gaps, true))
            .map(missing);
        Ok(stretch)
    }

    /// An endpoint can drop old transactions without saying so.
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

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
use quorate_chain::rpc::{Forecast, Meaning, RpcError, Server};
use quorate_protocol::Rules;
use quorate_protocol::payment::Token;
use quorate_solana_rules::{Account, Pubkey, Stored, TOKEN, TOKEN_2022, WRAPPED_SOL};
use serde_json::{Value, json};

use crate::rpc::{Commitment, Node, SKIPPED, transaction};

#[cfg(test)]
mod tests;

/// After so many slots without a block, the endpoint is taken to lack them.
const MOST_SKIPPED: u64 = 32;

/// The check for a lagging list looks past at most so many transactions that record no tokens. Each
/// costs a request, and anybody can add more of them.
const MOST_GIFTS: usize = 100;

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

/// What a transaction records about an address, either before or after it.
struct Recorded {
    lamports: u64,
    units: Option<u64>,
    /// Whether `units` says anything. See [`names_token_program`].
    has_units: bool,
}

async fn recorded(
    server: Server<'_>,
    signature: &str,
    address: &str,
    when: &str,
) -> Result<Recorded, RpcError> {
    let read = |tx: Value| {
        let (lamports, units) = held(&tx, address, when)?;
        Some(Recorded {
            lamports,
            units,
            // An address without lamports has no account, and therefore no tokens.
            has_units: lamports == 0 || names_token_program(&tx),
        })
    };
    transaction(server, signature, read).await
}

/// Whether an address is a token account, or may have been one that is closed now.
fn may_have_held_tokens(now: &Stored) -> bool {
    now.units().is_some() || now.data.is_empty()
}

/// Whether the last transactions that an endpoint lists up to a slot have left another balance than
/// the present one. Its list of later transactions is then incomplete.
async fn lags(
    server: Server<'_>,
    address: &str,
    now: &Stored,
    slot: u64,
) -> Result<bool, RpcError> {
    let params = json!([address, { "commitment": "finalized", "limit": MOST_GIFTS }]);
    let page: Vec<Value> = server.ask("getSignaturesForAddress", &params).await?;
    for (position, listed) in page.iter().enumerate() {
        let Some(signature) = listed["signature"].as_str() else {
            break;
        };
        let after = match recorded(server, signature, address, "post").await {
            Ok(after) => after,
            Err(error) if error.is_gone() => break,
            Err(error) => return Err(error),
        };
        // A later transaction may have arrived since `now` was read, and says nothing about it.
        let is_earlier = listed["slot"].as_u64() <= Some(slot);
        if is_earlier && position == 0 && after.lamports != now.lamports {
            return Ok(true);
        }
        if !may_have_held_tokens(now) {
            break;
        }
        if after.has_units {
            let present = now.units().unwrap_or(0);
            return Ok(is_earlier && after.units.is_some_and(|units| units != present));
        }
    }
    Ok(false)
}

/// The state before the oldest transaction after a slot that records an address's tokens. `first` is
/// the oldest of all, and records none. Only this rare case keeps the later signatures in memory.
async fn next_with_units(
    server: Server<'_>,
    address: &str,
    slot: u64,
    first: &str,
) -> Result<Option<Recorded>, RpcError> {
    let mut later = Vec::new();
    let take = |(_, signature): (u64, String)| later.push(signature);
    since(server, address, slot, take).await?;
    if later.pop().as_deref() != Some(first) {
        let why = format!("it shows different lists of the transactions of {address}");
        return Err(server.unavailable(why));
    }
    while let Some(signature) = later.pop() {
        let before = recorded(server, &signature, address, "pre").await?;
        if before.has_units {
            return Ok(Some(before));
        }
    }
    Ok(None)
}

/// What an address held after a slot. `now` was read before this call, in a later final slot.
async fn held_at(
    server: Server<'_>,
    (address, now): (&str, &Stored),
    slot: u64,
) -> Result<Reading, RpcError> {
    let (first, reaches_slot) = since(server, address, slot, drop).await?;
    let lists = [reaches_slot, first.is_some()];
    let mut lamports = now.lamports;
    let mut with_units = None;
    if let Some(first) = &first {
        let before = recorded(server, first, address, "pre").await?;
        lamports = before.lamports;
        with_units = if before.has_units || !may_have_held_tokens(now) {
            Some(before)
        } else {
            next_with_units(server, address, slot, first).await?
        };
    }
    // The present balance is also that of the slot, unless the list lacks a later transaction.
    if with_units.is_none() && reaches_slot && lags(server, address, now, slot).await? {
        let why = format!("its list of the transactions of {address} does not explain the balance");
        return Err(server.refusal(Meaning::Gone, &why));
    }
    let present = now.units().unwrap_or(0);
    let held: Held = (
        lamports,
        with_units.map_or(Some(present), |before| before.units),
    );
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
        let forecast = Forecast {
            requests: unread.len() as u64,
            explanation:
                "Each transaction of the account takes one request. Choose a shorter period".into(),
        };
        endpoints.announce(forecast).await;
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
            "The trustees pay the network's fees and rent, so the account itself pays no fees. The \
             balances of SOL include the rent that must stay in the account, and that rent counts as \
             a deposit.",
        )
    }
}

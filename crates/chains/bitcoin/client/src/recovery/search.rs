//! Finds the coins at the addresses of all epochs, and says what stays behind.

use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, Instant};

use bitcoin::{Amount, BlockHash, OutPoint, ScriptBuf, Txid};
use quorate_bitcoin_rules::{LEAST_RATE, Mined, View, btc};
use quorate_chain::ChainError;
use quorate_chain::recovery::{Left, RecoveryError, Rest, Scope};
use serde_json::{Value, json};

use super::account_of;
use crate::follower::scan_once;
use crate::rpc::{Rpc, RpcError};
use crate::scan::{MOST_COINS, script_of};
use crate::settings::BitcoinSettings;

/// Anybody can send coins, and each costs requests, so only the largest are looked up and moved.
pub(super) const MOST_EXAMINED: usize = 1_000;

/// An endpoint makes one search at a time. A command waits this long for another search to end.
const PATIENCE: Duration = Duration::from_secs(1_800);

pub(super) const REMEDY: &str = "Use an endpoint that allows scantxoutset, such as your own pruned \
    node, or that has all blocks. Or find the coins in a block explorer, and name them with --coin";

/// An unspent coin in a block.
#[derive(Clone)]
pub(super) struct Coin {
    pub(super) at: OutPoint,
    pub(super) satoshis: u64,
    pub(super) script: ScriptBuf,
    pub(super) height: u64,
    /// Whether it is a miner's reward that cannot be spent yet.
    pub(super) is_young: bool,
}

/// The result of a search.
#[derive(Default)]
pub(super) struct Found {
    pub(super) coins: Vec<Coin>,
    /// Why the address that is emptied may have more coins than these, other than dust.
    pub(super) gap: Option<String>,
    /// What else the search has not covered.
    pub(super) not_searched: Vec<String>,
}

pub(super) fn sum<'a>(coins: impl IntoIterator<Item = &'a Coin>) -> u64 {
    coins
        .into_iter()
        .fold(0, |sum, it| sum.saturating_add(it.satoshis))
}

pub(super) fn scripts(scope: Scope<'_>) -> Vec<ScriptBuf> {
    scope.accounts().filter_map(|it| script_of(it)).collect()
}

impl Rpc {
    async fn height_of(&self, block: BlockHash) -> Result<u64, RpcError> {
        let params = json!([block.to_string(), true]);
        let read = |it: Value| it["height"].as_u64();
        self.call("getblockheader", params, read).await
    }

    /// Those of some coins that are unspent. This needs none of their blocks.
    pub(super) async fn look_up(&self, all: BTreeSet<OutPoint>) -> Result<Vec<Coin>, RpcError> {
        let (mut coins, mut tips) = (Vec::new(), BTreeMap::new());
        for at in all {
            let Some(it) = self.unspent(at).await? else {
                continue;
            };
            let tip = match tips.get(&it.tip) {
                Some(height) => *height,
                None => self.height_of(it.tip).await?,
            };
            tips.insert(it.tip, tip);
            coins.push(Coin {
                at,
                satoshis: it.satoshis,
                script: it.script,
                height: tip.saturating_sub(it.confirmations - 1),
                is_young: it.is_coinbase && it.confirmations < 100,
            });
        }
        Ok(coins)
    }

    /// The coins that scripts have received after a block, whether or not they are spent. The flag
    /// says whether the endpoints have shown all of those blocks.
    pub(super) async fn received(
        &self,
        scripts: &[ScriptBuf],
        after: u64,
    ) -> Result<(View, bool), RpcError> {
        let (mut view, tip, first) = (View::default(), self.tip().await?, after.saturating_add(1));
        let mut is_whole = tip.oldest <= first;
        for height in first.max(tip.oldest)..=tip.height {
            let (hash, scripts) = (self.hash_at(height).await?, scripts.to_vec());
            let mined = Mined { height, hash };
            let read = self.fold_block(hash, view, move |view, tx| view.read(&tx, mined, &scripts));
            (view, is_whole) = match read.await {
                // The missing block may have spent the coins that were found before it.
                Err(why) if why.meaning().is_some() => (View::default(), false),
                read => (read?.1, is_whole),
            };
        }
        view.height = tip.height;
        view.coins.retain(|_, it| scripts.contains(&it.script));
        Ok((view, is_whole))
    }

    /// What transactions in the mempool pay to these scripts. Bitcoin Core 29 and later answer this.
    async fn unconfirmed(
        &self,
        scripts: &[ScriptBuf],
    ) -> Result<Vec<(Txid, ScriptBuf, u64)>, RpcError> {
        let one = |it: &Value| {
            Some((
                it["txid"].as_str()?.parse().ok()?,
                ScriptBuf::from_hex(it["output_spk"]["hex"].as_str()?).ok()?,
                Amount::from_btc(it["amount"].as_f64()?).ok()?.to_sat(),
            ))
        };
        let read = |it: Value| {
            let all = it["activity"].as_array()?.iter();
            all.filter(|it| it["type"] == "receive").map(one).collect()
        };
        let wanted = Vec::from_iter(scripts.iter().map(|it| format!("raw({it:x})")));
        self.call("getdescriptoractivity", json!([[], wanted, true]), read)
            .await
    }
}

impl Found {
    /// The unspent coins that blocks have shown.
    pub(super) fn of(view: &View) -> Self {
        let unspent = view.coins.iter().filter(|it| it.1.spent.is_none());
        let coins = unspent.map(|(at, it)| Coin {
            at: *at,
            satoshis: it.satoshis,
            script: it.script.clone(),
            height: it.mined.height,
            is_young: !view.is_spendable(it, 1),
        });
        Self {
            coins: coins.collect(),
            ..Self::default()
        }
    }

    /// Asks an endpoint for all unspent coins but the `skipped` ones. The inner error says why none
    /// has answered.
    pub(super) async fn unspent(
        rpc: &Rpc,
        scope: Scope<'_>,
        skipped: &BTreeSet<OutPoint>,
    ) -> Result<Result<Self, String>, RecoveryError> {
        let began = Instant::now();
        let mut all = loop {
            match rpc
                .coins(&scripts(scope))
                .await
                .unwrap_or_else(|why| Err(why.to_string()))
            {
                Ok(all) => break all,
                Err(why) if why.contains("already in progress") && began.elapsed() < PATIENCE => {
                    tokio::time::sleep(Duration::from_secs(2)).await;
                }
                Err(why) => return Ok(Err(why)),
            }
        };
        all.retain(|it| !skipped.contains(&it.0));
        let small = all.split_off(MOST_EXAMINED.min(all.len()));
        let coins = rpc.look_up(all.iter().map(|it| it.0).collect()).await?;
        let mut found = Self {
            coins,
            ..Self::default()
        };
        if let Some((_, largest)) = small.first() {
            let why = format!(
                "the cluster's {} smallest coins, with {} in all, were not examined. Write another \
                 plan when the larger ones have moved, or name coins with --coin",
                small.len(),
                btc(small.iter().map(|it| it.1).fold(0, u64::saturating_add))
            );
            match account_of(scope.rules)?.is_worth_spending(*largest, LEAST_RATE) {
                true => found.gap = Some(why),
                false => found.not_searched.push(why),
            }
        }
        Ok(Ok(found))
    }

    /// Reads the account's blocks, because [`Self::unspent`] has failed for this reason.
    pub(super) async fn in_blocks(
        settings: &BitcoinSettings,
        scope: Scope<'_>,
        refusal: &str,
    ) -> Result<Self, RecoveryError> {
        let mut later = scope.epochs.iter();
        let latest = later
            .find(|it| it.history().any(|it| it == scope.rules))
            .unwrap_or(scope.rules);
        let view = scan_once(settings, latest)
            .await
            .map_err(|error| match error {
                ChainError::Unavailable(why) => ChainError::Unavailable(format!("{why}. {REMEDY}")),
                error => error,
            })?;
        let mut found = Self::of(&view);
        if !view.is_complete {
            found.gap = Some(format!(
                "blocks that are pruned or before chain.scan_from were not searched, nor were the \
                 unspent coins ({refusal}). {REMEDY}"
            ));
        } else if view.coins.len() >= MOST_COINS {
            found.gap = Some(format!(
                "the search keeps only the {MOST_COINS} largest coins. Name others with --coin"
            ));
        }
        for account in scope.accounts().map(|it| &it.chain().account) {
            if latest.history().all(|it| it.chain().account != *account) {
                found.not_searched.push(format!(
                    "{account} was not searched. Name the file that has its epoch with --rules"
                ));
            }
        }
        Ok(found)
    }

    /// Describes the coins, which no plan moves, and the deposits in the mempool. `own` are the plan's
    /// transactions.
    pub(super) async fn into_rest(
        self,
        rpc: &Rpc,
        scope: Scope<'_>,
        own: &[Txid],
        is_dust: impl Fn(&Coin) -> bool,
    ) -> Result<Rest, RecoveryError> {
        let mut rest = Rest {
            not_searched: self.not_searched,
            ..Rest::default()
        };
        if let Some(gap) = self.gap {
            rest.add(Left::new(scope.rules, None, None).because("the search is not complete"));
            rest.not_searched.push(gap);
        }
        let waiting = rpc
            .unconfirmed(&scripts(scope))
            .await
            .unwrap_or_else(|why| {
                rest.not_searched.push(format!(
                "deposits that are in no block yet were not searched ({why}). Look for them in a \
                 block explorer"
            ));
                Vec::new()
            });
        for rules in scope.accounts() {
            let account = account_of(rules)?;
            let script = account.address.script_pubkey();
            let left = |satoshis: u64| Left::new(rules, None, Some(satoshis.into()));
            let coins = self.coins.iter().filter(|it| it.script == script);
            let (young, coins): (Vec<_>, Vec<_>) = coins.partition(|it| it.is_young);
            let (dust, coins): (Vec<_>, Vec<_>) = coins.into_iter().partition(|it| is_dust(it));
            rest.add(left(sum(coins)));
            let why = "it is a miner's reward: write another plan after 100 confirmations";
            rest.add(left(sum(young)).because(why));
            let why = "it is in coins that are not worth their fee. A plan with a lower \
                       chain.fee_rate may move them";
            rest.add(Left {
                is_dust: true,
                ..left(sum(dust)).because(why)
            });
            let deposits = waiting
                .iter()
                .filter(|it| it.1 == script && !own.contains(&it.0));
            let satoshis = deposits.map(|it| it.2).fold(0, u64::saturating_add);
            let why = "it is in no block yet: write another plan if it is confirmed";
            rest.add(Left {
                is_dust: !account.is_worth_spending(satoshis, LEAST_RATE),
                ..left(satoshis).because(why)
            });
        }
        Ok(rest)
    }
}

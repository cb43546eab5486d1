//! Chooses the coins of a recovery, and says what stays behind.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use bitcoin::{OutPoint, ScriptBuf, Transaction, Txid};
use quorate_bitcoin_rules::{Account, Coin, DUST, LEAST_RATE, View, btc, root_of};
use quorate_chain::ChainError;
use quorate_chain::recovery::RecoveryError;
use quorate_protocol::Rules;

use super::sweep::{MAX_INPUTS, Sweep};
use crate::follower::scan_once;
use crate::rpc::Rpc;
use crate::settings::BitcoinSettings;

/// The result of a search.
pub(super) struct Chosen {
    pub(super) sweeps: Vec<Sweep>,
    /// The latest block at the time of the search.
    pub(super) height: u64,
    /// What stays behind other than dust, if every block was searched.
    pub(super) left: Option<u64>,
    /// Why money stays behind.
    pub(super) notes: Vec<String>,
}

type Coins<'a> = Vec<(&'a OutPoint, &'a Coin)>;

fn sum(coins: &[(&OutPoint, &Coin)]) -> u64 {
    coins
        .iter()
        .map(|it| it.1.satoshis)
        .fold(0, u64::saturating_add)
}

fn unspent<'a>(view: &'a View, account: &Account) -> Coins<'a> {
    let script = account.address.script_pubkey();
    view.coins
        .iter()
        .filter(|(_, it)| it.spent.is_none() && it.script == script)
        .collect()
}

/// Reads the transactions that have created these coins from their blocks, which needs no `txindex`.
async fn previous(
    rpc: &Rpc,
    coins: &Coins<'_>,
) -> Result<BTreeMap<Txid, Transaction>, RecoveryError> {
    let (mut blocks, mut found) = (BTreeMap::<_, BTreeSet<_>>::new(), BTreeMap::new());
    for (at, coin) in coins {
        blocks.entry(coin.mined.hash).or_default().insert(at.txid);
    }
    for (hash, wanted) in blocks {
        let read = rpc.fold_block(hash, found, move |found, tx| {
            found.extend(wanted.get(&tx.compute_txid()).map(|id| (*id, tx)));
        });
        found = read.await?.1;
    }
    match coins.iter().find(|(at, _)| !found.contains_key(&at.txid)) {
        Some((at, _)) => {
            Err(ChainError::Unavailable(format!("the block of the coin {at} has changed")).into())
        }
        None => Ok(found),
    }
}

fn is_root(rules: &Arc<Rules>, at: &OutPoint) -> bool {
    rules.history().any(|it| root_of(it) == Some(*at))
}

/// Without the replicated log, an anchor is recognised as a root, or as output 0 of a transaction
/// that the members of any epoch have signed.
fn may_be_anchor(rules: &Arc<Rules>, at: &OutPoint, tx: &Transaction) -> bool {
    let script = tx.input.first().and_then(|it| it.witness.last());
    let mut accounts = rules.history().filter_map(|it| Account::of(it));
    is_root(rules, at) || at.vout == 0 && accounts.any(|it| script == Some(it.script.as_bytes()))
}

/// Names the earlier addresses that hold money.
fn elsewhere(rules: &Arc<Rules>, view: &View) -> Vec<String> {
    let mut seen = BTreeSet::from([&rules.chain().account]);
    let others = rules
        .history()
        .filter(|it| seen.insert(&it.chain().account));
    let note = |it: &Arc<Rules>| {
        let (has, epoch) = (sum(&unspent(view, Account::of(it)?)), it.epoch());
        (has > 0).then(|| {
            format!(
                "{} is at an earlier address: write another plan with --epoch {epoch}",
                btc(has)
            )
        })
    };
    others.filter_map(note).collect()
}

/// Plans to move the account's coins, the anchor first and then the largest.
pub(super) async fn choose(
    settings: &BitcoinSettings,
    rules: &Arc<Rules>,
    account: &Account,
    to: &ScriptBuf,
) -> Result<Chosen, RecoveryError> {
    let rpc = settings.rpc(rules)?;
    let height = rpc.tip().await?.height;
    let is_list = settings.scan_from.is_some_and(|it| it > height);
    if !is_list && *to == account.address.script_pubkey() {
        let why = "the recipient is the address that would be emptied. Choose an earlier --epoch, \
                   or name the anchor with --coin if you only want to spend it";
        return Err(RecoveryError::Invalid(why.into()));
    }
    let view = scan_once(settings, rules).await?;
    let rate = settings.rate(&rpc).await?.unwrap_or(0).max(LEAST_RATE);
    let (mut coins, mut notes) = (unspent(&view, account), elsewhere(rules, &view));
    if is_list {
        coins.retain(|(at, _)| settings.coins.contains(at) || is_root(rules, at));
        if let Some(at) = settings
            .coins
            .iter()
            .find(|at| coins.iter().all(|it| it.0 != *at))
        {
            let why = format!(
                "{at} is not a confirmed and unspent coin of {}",
                account.address
            );
            return Err(RecoveryError::Invalid(why));
        }
    }
    let young: Coins = coins
        .extract_if(.., |it| !view.is_spendable(it.1, 1))
        .collect();
    if !young.is_empty() {
        notes.push(format!(
            "{} is a miner's reward with fewer than 100 confirmations",
            btc(sum(&young))
        ));
    }
    let mut dust = sum(&coins);
    let is_worth = |it: &Coin| account.is_worth_spending(it.satoshis, rate);
    coins.retain(|(at, it)| is_worth(it) || at.vout == 0 || is_root(rules, at));
    let previous = previous(&rpc, &coins).await?;
    let is_anchor = |at: &OutPoint| may_be_anchor(rules, at, &previous[&at.txid]);
    coins.retain(|(at, it)| is_worth(it) || is_anchor(at));
    coins.sort_by_key(|(at, it)| Reverse((is_anchor(at), it.satoshis)));

    let mut sweeps = Vec::new();
    for part in coins.chunks(MAX_INPUTS) {
        let fee = account
            .vsize(part.len(), [to.len()])
            .saturating_mul(rate)
            .div_ceil(1_000);
        let pays = sum(part).saturating_sub(fee);
        if pays >= DUST {
            let inputs = Vec::from_iter(part.iter().map(|(at, _)| (**at, &previous[&at.txid])));
            sweeps.push(Sweep::new(account, &inputs, to, pays).map_err(RecoveryError::Invalid)?);
            dust = dust.saturating_sub(sum(part));
        }
    }
    if dust > 0 {
        notes.push(format!(
            "{} is in coins that are not worth their fee",
            btc(dust)
        ));
    }
    let is_complete = view.is_complete && !is_list;
    if !is_complete {
        notes.push(
            match coins.iter().any(|it| is_anchor(it.0)) {
                true => "not every block was searched, so there may be more coins",
                false => {
                    "not every block was searched, and none of these coins is the anchor. Signed \
                      payments can still be made until the anchor is spent"
                }
            }
            .into(),
        );
    }
    Ok(Chosen {
        sweeps,
        height: view.height,
        left: is_complete.then(|| sum(&young)),
        notes,
    })
}

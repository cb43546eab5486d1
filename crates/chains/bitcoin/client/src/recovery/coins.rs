//! Chooses the coins of a recovery.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use bitcoin::{OutPoint, ScriptBuf, Transaction, Txid};
use quorate_bitcoin_rules::{Account, DUST, LEAST_RATE, root_of};
use quorate_chain::ChainError;
use quorate_chain::recovery::{RecoveryError, Rest, Scope};
use quorate_protocol::Rules;

use super::search::{Coin, Found, MOST_EXAMINED, sum};
use super::sweep::{MAX_INPUTS, Origin, Sweep};
use super::{account_of, inputs_of, invalid};
use crate::rpc::Rpc;
use crate::settings::BitcoinSettings;

/// Any output 0 in a pruned block may be the anchor. So many are spent even if they are dust.
const MOST_GUESSED: usize = 5;

/// The transactions of a plan.
pub(super) struct Chosen {
    pub(super) sweeps: Vec<Sweep>,
    /// The latest block when the search began.
    pub(super) height: u64,
    /// What those blocks have paid and the plan leaves, other than dust, if the search is complete.
    pub(super) left: Option<u64>,
    pub(super) rest: Rest,
}

/// Reads the transactions that have created these coins from their blocks, which needs no `txindex`.
/// The result lacks those whose blocks every endpoint refuses.
async fn previous(
    rpc: &Rpc,
    coins: &[&Coin],
    oldest: u64,
) -> Result<BTreeMap<Txid, Transaction>, RecoveryError> {
    let (mut blocks, mut all) = (BTreeMap::<_, BTreeSet<_>>::new(), BTreeMap::new());
    for coin in coins.iter().filter(|it| it.height >= oldest) {
        blocks.entry(coin.height).or_default().insert(coin.at.txid);
    }
    for (height, wanted) in blocks {
        let (hash, count) = (rpc.hash_at(height).await?, wanted.len());
        let read = rpc.fold_block(hash, Vec::new(), move |found, tx| {
            found.extend(wanted.get(&tx.compute_txid()).map(|id| (*id, tx)));
        });
        match read.await {
            Err(why) if why.meaning().is_some() => {}
            Ok((_, found)) if found.len() < count => {
                let why = format!("block {height} has changed during the search");
                return Err(ChainError::Unavailable(why).into());
            }
            read => all.extend(read?.1),
        }
    }
    Ok(all)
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

/// Looks up the roots and the coins that the user has named.
async fn listed(rpc: &Rpc, rules: &Arc<Rules>, named: &[OutPoint]) -> Result<Found, RecoveryError> {
    let (roots, address) = (
        rules.history().filter_map(|it| root_of(it)),
        &account_of(rules)?.address,
    );
    let coins = rpc
        .look_up(roots.chain(named.iter().copied()).collect())
        .await?;
    let script = address.script_pubkey();
    let is_own = |at: &OutPoint| coins.iter().any(|it| it.at == *at && it.script == script);
    if let Some(at) = named.iter().find(|at| !is_own(at)) {
        return Err(invalid(format!(
            "{at} is not a confirmed and unspent coin of {address}"
        )));
    }
    let gap = "only the named coins were looked up. A plan without --coin searches for others";
    Ok(Found {
        coins,
        gap: Some(gap.into()),
        not_searched: Vec::new(),
    })
}

/// Plans to move the account's coins, the anchor first and then the largest.
pub(super) async fn choose(
    settings: &BitcoinSettings,
    scope: Scope<'_>,
    to: &ScriptBuf,
) -> Result<Chosen, RecoveryError> {
    let (rules, account) = (scope.rules, account_of(scope.rules)?);
    let (rpc, script) = (settings.rpc(rules)?, account.address.script_pubkey());
    let (tip, mut warnings) = (rpc.tip().await?, Vec::new());
    let mut found = if settings.scan_from.is_some_and(|it| it > tip.height) {
        listed(&rpc, rules, &settings.coins).await?
    } else if *to == script {
        let why = "the recipient is the address that would be emptied. Choose an earlier --epoch, \
                   or name the anchor with --coin if you only want to spend it";
        return Err(invalid(why));
    } else {
        match Found::unspent(&rpc, scope, &BTreeSet::new()).await? {
            Ok(found) => found,
            Err(why) => Found::in_blocks(settings, scope, &why).await?,
        }
    };
    let rate = settings.rate(&rpc).await?.unwrap_or_else(|why| {
        warnings.push(format!(
            "no endpoint estimates fees ({why}), so the plan pays 2 sat/vB, and may never be mined. \
             Look the rate up, and write a plan with --set chain.fee_rate=RATE"
        ));
        LEAST_RATE
    });
    let rate = rate.max(LEAST_RATE);

    let is_worth = |it: &Coin| account.is_worth_spending(it.satoshis, rate);
    let mut coins = Vec::from_iter(
        found
            .coins
            .iter()
            .filter(|it| it.script == script && !it.is_young),
    );
    coins.retain(|it| is_worth(it) || it.at.vout == 0 || is_root(rules, &it.at));
    coins.sort_by_key(|it| Reverse((is_root(rules, &it.at), it.satoshis)));
    let is_partial =
        coins.len() > MOST_EXAMINED || found.gap.is_some() || !found.not_searched.is_empty();
    coins.truncate(MOST_EXAMINED);
    let previous = previous(&rpc, &coins, tip.oldest).await?;
    let origin = |it: &Coin| {
        previous
            .get(&it.at.txid)
            .map_or(Origin::Stated(it.satoshis), Origin::Proven)
    };
    let is_anchor = |it: &Coin| match origin(it) {
        Origin::Proven(tx) => may_be_anchor(rules, &it.at, tx),
        Origin::Stated(_) => is_root(rules, &it.at),
    };
    let has_anchor = coins.iter().any(|it| is_anchor(it));
    let is_guess =
        |it: &Coin| !has_anchor && it.at.vout == 0 && !previous.contains_key(&it.at.txid);
    if coins.iter().any(|it| is_guess(it)) {
        let why = "the anchor cannot be recognised without the coins' blocks. It is output 0 of the \
                   account's last transaction. Signed payments can still be made until it is spent";
        warnings.push(why.into());
    } else if is_partial && !has_anchor {
        let why = "none of these coins is the anchor. Signed payments can still be made until the \
                   anchor is spent";
        warnings.push(why.into());
    }
    let mut guesses = 0..MOST_GUESSED;
    coins.retain(|it| is_worth(it) || is_anchor(it) || is_guess(it) && guesses.next().is_some());
    coins.sort_by_key(|it| Reverse((is_anchor(it) || is_guess(it), it.satoshis)));

    let mut sweeps = Vec::new();
    for part in coins.chunks(MAX_INPUTS) {
        let fee = account
            .vsize(part.len(), [to.len()])
            .saturating_mul(rate)
            .div_ceil(1_000);
        let pays = sum(part.iter().copied()).saturating_sub(fee);
        if pays >= DUST {
            let inputs = Vec::from_iter(part.iter().map(|it| (it.at, origin(it))));
            sweeps.push(Sweep::new(account, &inputs, to, pays).map_err(invalid)?);
        }
    }
    if sweeps.iter().any(|it| !it.stated.is_empty()) {
        let why = "no endpoint shows the blocks of some coins, so each signer needs its own endpoint to \
                   verify their amounts. To sign offline, plan at an endpoint that has all blocks";
        warnings.push(why.into());
    }
    // A chosen coin stays only if its transaction cannot pay its fee.
    let (chosen, moved) = (
        BTreeSet::from_iter(coins.iter().map(|it| it.at)),
        inputs_of(&sweeps),
    );
    let is_dust = |it: &Coin| !is_worth(it) || chosen.contains(&it.at);
    found.coins.retain(|it| !moved.contains(&it.at));
    let stays = |it: &&Coin| it.script == script && it.height <= tip.height && !is_dust(it);
    let left = found
        .gap
        .is_none()
        .then(|| sum(found.coins.iter().filter(stays)));
    let rest = Rest {
        warnings,
        ..found.into_rest(&rpc, scope, &[], is_dust).await?
    };
    Ok(Chosen {
        sweeps,
        height: tip.height,
        left,
        rest,
    })
}

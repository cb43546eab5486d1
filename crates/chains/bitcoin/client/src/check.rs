//! Tests what a payment needs, for `quorate chain check`, and tests the root of proposed rules.

use std::sync::Arc;
use std::time::Duration;

use quorate_bitcoin_rules::{Account, Coin, DUST, LEAST_RATE, btc, root_of};
use quorate_chain::{ChainError, Finding, Setup};
use quorate_protocol::Rules;

use crate::follower::{final_height, scan_once};
use crate::rpc::{Rpc, RpcError, Tip, Unspent};
use crate::scan::script_of;
use crate::settings::BitcoinSettings;
use crate::standing::{NO_ESTIMATE, fee, no_root, stale};

/// How long a check searches for the account's money. A running node knows the balance anyway.
const SCAN: Duration = Duration::from_secs(15);

/// Checks that the root of proposed rules is unspent and final, and that it pays their account.
///
/// # Errors
/// [`ChainError`] if no endpoint can tell.
pub async fn check_root(rpc: &Rpc, rules: &Rules) -> Result<Finding, ChainError> {
    let Some(root) = root_of(rules) else {
        return Ok(Finding::new("root", Err(no_root(rules))));
    };
    rpc.tip().await?;
    Ok(Finding::new(
        "root",
        judge_root(rules, rpc.unspent(root).await?),
    ))
}

fn judge_root(rules: &Rules, found: Option<Unspent>) -> Result<String, String> {
    let (root, account) = (&rules.chain().start, &rules.chain().account);
    let coin = found.ok_or_else(|| {
        format!("the coin {root} is spent, or is in no block: check it in a block explorer")
    })?;
    let (amount, has) = (btc(coin.satoshis), coin.confirmations);
    let needs = if coin.is_coinbase {
        100
    } else {
        rules.chain().confirmations.into()
    };
    if Some(coin.script) != script_of(rules) {
        Err(format!(
            "the coin {root} does not pay the account {account}: check the number of its output"
        ))
    } else if coin.satoshis < DUST {
        Err(format!(
            "the coin {root} is dust: use a deposit of at least {}",
            btc(DUST)
        ))
    } else if has < needs {
        Err(format!(
            "the coin {root} has {has} of {needs} confirmations: wait"
        ))
    } else {
        Ok(format!(
            "the coin {root} pays {amount} to the account, and is unspent and final"
        ))
    }
}

pub(crate) async fn check_chain(
    settings: &BitcoinSettings,
    setup: Setup<'_>,
) -> Result<Vec<Finding>, ChainError> {
    let rpc = settings.rpc(setup.rules)?;
    let mut all = Vec::new();
    if let Err(error) = check_endpoints(settings, &rpc, setup.rules, &mut all).await {
        all.push(Finding::new("endpoints", Err(error.to_string())));
    }
    all.push(Finding::of_chain_key(&settings.remote, &setup).await);
    Ok(all)
}

async fn check_endpoints(
    settings: &BitcoinSettings,
    rpc: &Rpc,
    rules: &Arc<Rules>,
    all: &mut Vec<Finding>,
) -> Result<(), RpcError> {
    let tip = rpc.tip().await?;
    let left_out = rpc.left_out().into_iter().map(|it| it.to_string());
    let wrong = left_out.chain(rpc.disagreement(final_height(rules, tip.height)).await);
    all.extend(wrong.map(|why| Finding::new("endpoints", Err(why))));
    all.push(Finding::new("network", Ok(rules.chain().chain_id.clone())));
    let (latest, ()) = rpc.fold_block(tip.hash, (), |(), _| ()).await?;
    all.push(Finding::new(
        "latest block",
        stale(rules, &latest).map_or(Ok(format!("block {}", tip.height)), Err),
    ));
    all.push(history(settings.first_block(rules), tip));
    all.extend(coins(settings, rpc, rules).await?);
    all.extend(
        fees(settings, rules, settings.rate(rpc).await?)
            .into_iter()
            .flatten(),
    );
    Ok(())
}

fn history(first: u64, Tip { oldest, height, .. }: Tip) -> Finding {
    let why = if oldest > first {
        format!(
            "the blocks {first} to {} are pruned, so a node that has not read them misses their \
             deposits: add an archive endpoint, or list those deposits in chain.coins",
            oldest - 1
        )
    } else if first > height + 1 {
        format!("the search for deposits begins at block {first}, but the latest block is {height}")
    } else {
        return Finding::new(
            "history",
            Ok(format!("the blocks from {first} on are available")),
        );
    };
    Finding::warning("history", why)
}

async fn coins(
    settings: &BitcoinSettings,
    rpc: &Rpc,
    rules: &Arc<Rules>,
) -> Result<Vec<Finding>, RpcError> {
    let scanned = tokio::time::timeout(SCAN, scan_once(settings, rules))
        .await
        .ok();
    let view = scanned
        .transpose()
        .map_err(|it| RpcError::Unreachable(it.to_string()))?;
    // Later epochs inherit a root, which pays the account of the epoch that has named it.
    let named = rules
        .history()
        .find(|it| it.starts_afresh())
        .unwrap_or(rules.first());
    let root = match root_of(rules) {
        None => Finding::warning("root", no_root(rules)),
        Some(at) => {
            let never_existed = view
                .as_ref()
                .is_some_and(|it| it.is_complete && !it.coins.contains_key(&at));
            match rpc.unspent(at).await? {
                None if never_existed => Finding::warning(
                    "root",
                    format!(
                        "no block since the account's first has the coin {at}: check it in a block explorer"
                    ),
                ),
                None => Finding::new(
                    "root",
                    Ok(format!(
                        "the coin {at} has been spent, as by any payment; only `quorate doctor` checks that the anchor exists"
                    )),
                ),
                found => Finding::new("root", judge_root(named, found)),
            }
        }
    };
    let script = script_of(rules);
    let is_own = |it: &Coin| it.spent.is_none() && Some(&it.script) == script.as_ref();
    let is_empty = root_of(rules).is_some()
        && view
            .as_ref()
            .is_some_and(|it| it.is_complete && !it.coins.values().any(is_own));
    let money = view.map_or(
        "counting it takes too long here: see `quorate info`".into(),
        |view| {
            let own = view.coins.into_values().filter(is_own);
            format!(
                "{} at {}",
                btc(own.map(|it| it.satoshis).fold(0, u64::saturating_add)),
                rules.chain().account
            )
        },
    );
    let money = match is_empty {
        true => Finding::warning("money", format!("{money}, so nothing can be paid")),
        false => Finding::new("money", Ok(money)),
    };
    let mut all = vec![root, money];
    for at in &settings.coins {
        if rpc.unspent(*at).await?.map(|it| it.script) != script {
            all.push(Finding::warning(
                "chain.coins",
                format!("{at} is not an unspent coin of the account: remove it"),
            ));
        }
    }
    Ok(all)
}

fn fees(settings: &BitcoinSettings, rules: &Rules, known: Option<u64>) -> Option<[Finding; 2]> {
    let rate = known.unwrap_or(0).max(LEAST_RATE);
    let from = |source| {
        Finding::new(
            "fee rate",
            Ok(format!("{} sat/vB, {source}", rate as f64 / 1e3)),
        )
    };
    let estimate = match (settings.fee_rate, known) {
        (Some(_), _) => from("from chain.fee_rate"),
        (_, Some(_)) => from("from the endpoint's estimate"),
        _ if rules.chain().chain_id == "bitcoin" => {
            Finding::warning("fee rate", NO_ESTIMATE.into())
        }
        _ => from("because no endpoint has an estimate"),
    };
    let one = fee(Account::of(rules)?, 1, 0, rate);
    let ceilings = settings.ceilings(rules).ok()?;
    let [cost, most, daily] = [one, ceilings.max_fee, ceilings.max_daily_fees].map(btc);
    let is = format!(
        "one payment costs {cost}, chain.max_fee is {most} and chain.max_daily_fees is {daily}"
    );
    let is = match one <= ceilings.max_fee.min(ceilings.max_daily_fees) {
        true => Ok(is),
        false => Err(format!(
            "{is}: wait until fees fall, or raise those settings"
        )),
    };
    Some([estimate, Finding::new("fee ceilings", is)])
}

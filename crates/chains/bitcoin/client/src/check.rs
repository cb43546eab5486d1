//! Tests what a payment needs, for `quorate chain check`, and tests the root of proposed rules.

use std::sync::Arc;
use std::time::Duration;

use bitcoin::absolute::LockTime;
use bitcoin::consensus::serialize;
use bitcoin::transaction::Version;
use bitcoin::{Amount, OutPoint, ScriptBuf, Transaction, TxIn, TxOut};
use quorate_bitcoin_rules::{Account, Coin, DUST, LEAST_RATE, btc, root_of, txid_of};
use quorate_chain::history::Kept;
use quorate_chain::rpc::mentions;
use quorate_chain::{ChainError, Finding, Setup};
use quorate_protocol::Rules;
use quorate_protocol::sends::Sent;
use tokio::time::timeout;

use crate::follower::{final_height, scan_once};
use crate::gap::remedy;
use crate::rpc::{Rpc, RpcError, Tip, Unspent, refusal, refuses_data_output};
use crate::scan::script_of;
use crate::settings::BitcoinSettings;
use crate::standing::{fee, no_estimate, no_root, stale};

/// How long a check searches for the account's money. A running node knows the balance anyway.
const SCAN: Duration = Duration::from_secs(15);

/// Checks that the root of proposed rules is unspent and final, and that it pays their account.
///
/// # Errors
/// [`ChainError`] if no endpoint can tell.
pub async fn check_root(
    rpc: &Rpc,
    rules: &Rules,
    account_name: Option<&str>,
) -> Result<Finding, ChainError> {
    let Some(root) = root_of(rules) else {
        return Ok(Finding::new("root", Err(no_root(rules, account_name))));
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
        all.push(Finding::new("endpoints", Err(error.advised())));
    }
    all.extend(Finding::of_rate_limits(&rpc.pool));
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
    let compared = rpc.compare(final_height(rules, tip.height)).await;
    all.extend(Finding::of_endpoints(&rpc.pool, compared));
    all.push(Finding::new("network", Ok(rules.chain().chain_id.clone())));
    let (latest, ()) = rpc.fold_block(tip.hash, (), |(), _| ()).await?;
    all.push(Finding::new(
        "latest block",
        stale(rules, &latest).map_or(Ok(format!("block {}", tip.height)), Err),
    ));
    all.push(history(settings.first_block(rules), tip));
    all.extend(sending(rpc, rules).await);
    all.extend(coins(settings, rpc, rules, tip).await?);
    all.extend(
        fees(settings, rules, settings.rate(rpc).await?)
            .into_iter()
            .flatten(),
    );
    Ok(())
}

/// Sends an unsigned transaction that spends a coin which cannot exist. Bitcoin Core checks the outputs
/// first, so its refusal shows whether it would relay a transaction of the account.
async fn sending(rpc: &Rpc, rules: &Rules) -> Option<Finding> {
    let output = |satoshis, script_pubkey| TxOut {
        value: Amount::from_sat(satoshis),
        script_pubkey,
    };
    let probe = Transaction {
        version: Version::TWO,
        lock_time: LockTime::ZERO,
        input: vec![TxIn {
            previous_output: OutPoint::new(txid_of([1; 32]), 0),
            ..TxIn::default()
        }],
        output: vec![
            output(DUST, script_of(rules)?),
            output(0, ScriptBuf::new_op_return([1; 32])),
        ],
    };
    let refused = rpc.send(&serialize(&probe)).await.err();
    Some(match refused.as_ref().map(refusal) {
        Some(Sent::Failed(why)) if refused.as_ref().is_some_and(refuses_data_output) => {
            Finding::new("sending", Err(why))
        }
        Some(Sent::Failed(why))
            if !mentions(
                &why,
                &[
                    "missingorspent",
                    "missing inputs",
                    "missing-inputs",
                    "orphan",
                ],
            ) =>
        {
            Finding::warning(
                "sending",
                format!("a test transaction has not reached a mempool: {why}"),
            )
        }
        _ => Finding::new("sending", Ok("an endpoint takes transactions".into())),
    })
}

fn history(first: u64, Tip { oldest, height, .. }: Tip) -> Finding {
    let why = if oldest > first {
        format!(
            "the blocks {first} to {} are pruned, so a statement cannot list their deposits and \
             fees: add an archive endpoint if you need those",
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
    tip: Tip,
) -> Result<Vec<Finding>, RpcError> {
    let is_whole = tip.oldest.max(settings.first_block(rules)) <= rules.chain().first_block.max(1);
    let scanned = match is_whole {
        true => timeout(SCAN, scan_once(settings, rules)).await.ok(),
        false => None,
    };
    let view = scanned
        .transpose()
        .map_err(|it| RpcError::Unavailable(it.to_string()))?;
    // Later epochs inherit a root, which pays the account of the epoch that has named it.
    let named = rules
        .history()
        .find(|it| it.starts_afresh())
        .unwrap_or(rules.first());
    let root = match root_of(rules) {
        None => Finding::warning("root", no_root(rules, settings.remote.account_name())),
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
    let slow = "counting it takes too long here: see `quorate info`";
    let amounts = match view.filter(|it| it.is_complete) {
        Some(view) => Ok(Vec::from_iter(
            view.coins
                .into_values()
                .filter(is_own)
                .map(|it| it.satoshis),
        )),
        None if is_whole => Err(slow.to_owned()),
        None => match timeout(SCAN, rpc.coins(script.as_slice())).await {
            Ok(Ok(Ok(all))) => Ok(Vec::from_iter(
                all.into_iter().map(|it| it.1).filter(|it| *it >= DUST),
            )),
            Ok(Ok(Err(why))) => {
                let from = tip.oldest.max(settings.first_block(rules));
                Err(format!(
                    "the blocks before {from} are not read, and {why}. {}",
                    remedy(from)
                ))
            }
            Ok(Err(why)) => Err(why.to_string()),
            Err(_) => Err(slow.to_owned()),
        },
    };
    let has = |satoshis| format!("{} at {}", btc(satoshis), rules.chain().account);
    let money = match amounts.map(|all| all.into_iter().fold(0, u64::saturating_add)) {
        Ok(0) if root_of(rules).is_some() => {
            Finding::warning("money", format!("{}, so nothing can be paid", has(0)))
        }
        Ok(satoshis) => Finding::new("money", Ok(has(satoshis))),
        Err(why) => Finding::warning("money", format!("not known, because {why}")),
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

fn fees(settings: &BitcoinSettings, rules: &Rules, known: Kept<u64>) -> Option<[Finding; 2]> {
    let rate = known.clone().unwrap_or(0).max(LEAST_RATE);
    let from = |source| {
        Finding::new(
            "fee rate",
            Ok(format!("{} sat/vB, {source}", rate as f64 / 1e3)),
        )
    };
    let estimate = match (settings.fee_rate, known) {
        (Some(_), _) => from("from chain.fee_rate"),
        (_, Ok(_)) => from("from the endpoint's estimate"),
        (_, Err(why)) => Finding::warning("fee rate", no_estimate(&why)),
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

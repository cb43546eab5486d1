//! Adds up the movements of payments, and compares the sums with the account's balances.

use std::collections::{BTreeMap, HashSet};

use futures_util::{StreamExt as _, stream};
use quorate_invoice::{Finding, amount};
use quorate_node_common::shared::status::{ApiError, invalid};
use quorate_protocol::payment::{Token, Transfer};
use quorate_protocol::wire::{Total, Warning};

use super::assess::{Purpose, Row};
use super::facts::Viewer;
use super::known::Known;
use super::recent::{BALANCE_AGE, Balance};
use super::{AT_ONCE, MOST_ITEMS};

/// The sums of one asset, in its smallest unit.
#[derive(Default)]
struct Sum {
    count: u32,
    units: u128,
    committed: u128,
    /// The part of `units` that another call of its batch may bring in.
    earned: u128,
    /// Whether a single call takes tokens, for which no vote is held back.
    may_fail: bool,
}

type Sums = BTreeMap<Token, Sum>;

/// An unknown contract may be a collection of NFTs, whose `transferFrom` names no amount.
fn counted<'a>(viewer: &Viewer<'_>, item: &'a Known) -> impl Iterator<Item = &'a Transfer> {
    let all = item.movements.iter();
    all.filter(|it| it.is_plain || it.transfer.token.iter().all(|it| viewer.book.has_token(it)))
        .map(|it| &it.transfer)
}

fn read(viewer: &Viewer<'_>, total: &Total) -> Result<(Token, Sum), ApiError> {
    let token = viewer.book.format.token(&total.token).ok();
    let read = |text: &str| {
        let units = amount::read(text, "", viewer.book.asset_of(&token).decimals);
        units.map_err(|detail| invalid("earlier", detail))
    };
    let sum = Sum {
        count: total.count,
        units: read(&total.amount)?,
        committed: read(&total.committed)?,
        ..Sum::default()
    };
    Ok((token, sum))
}

/// Returns the totals and their warnings. Unless it is for a review, the rows get those warnings.
pub(super) async fn add(
    viewer: &Viewer<'_>,
    (rows, items): (&mut [&mut Row], &[Known]),
    pending: &[Known],
    purpose: Purpose,
    earlier: &[Total],
) -> Result<(Vec<Total>, Vec<Warning>), ApiError> {
    let (mut committed, mut reserved) = (BTreeMap::<_, u128>::new(), HashSet::new());
    for it in pending.iter().filter(|it| it.is_committed) {
        for transfer in counted(viewer, it) {
            let sum = committed.entry(&transfer.token).or_default();
            *sum = sum.saturating_add(transfer.units);
        }
        reserved.insert(it.digest);
    }
    let add_up = |mut sums: Sums, item: &Known| {
        let may_earn = item.is_batch() && item.call.iter().any(|it| it.transfers().is_none());
        for Transfer { token, units, .. } in counted(viewer, item) {
            let sum = sums.entry(token.clone()).or_insert_with(|| Sum {
                committed: committed.get(token).copied().unwrap_or(0),
                ..Sum::default()
            });
            (sum.count, sum.units) = (
                sum.count.saturating_add(1),
                sum.units.saturating_add(*units),
            );
            sum.earned = sum.earned.saturating_add(if may_earn { *units } else { 0 });
            sum.may_fail |=
                token.is_some() && !item.is_batch() && item.movements.iter().any(|it| !it.is_plain);
            // A payment that is already approved must not count twice.
            if reserved.contains(&item.digest) {
                sum.committed = sum.committed.saturating_sub(*units);
            }
        }
        sums
    };
    let before = earlier.iter().take(MOST_ITEMS).map(|it| read(viewer, it));
    let sums = items.iter().fold(before.collect::<Result<_, _>>()?, add_up);
    let balances = balances(viewer, sums.keys().cloned().collect(), purpose).await;
    for (row, item) in rows.iter_mut().zip(items) {
        for (token, own) in &add_up(Sums::new(), item) {
            let Some(balance) = balances.get(token) else {
                row.payment.unchecked |=
                    purpose == Purpose::List && token.iter().all(|it| viewer.book.has_token(it));
                continue;
            };
            if purpose != Purpose::List {
                row.payment
                    .signals
                    .extend(large_share(viewer, token, own, balance));
            }
            match purpose {
                Purpose::List | Purpose::Callback => row.add(shortage(viewer, token, own, balance)),
                Purpose::Confirmation => row.add(shortage(viewer, token, &sums[token], balance)),
                _ => {}
            }
        }
    }
    let (mut totals, mut warnings) = (Vec::new(), Vec::new());
    for (token, balance) in balances {
        let (asset, sum) = (viewer.book.asset_of(&token), &sums[&token]);
        let write = |units| amount::write(units, asset.decimals);
        warnings.extend(shortage(viewer, &token, sum, &balance));
        totals.push(Total {
            fee: cost(viewer, &token, sum)
                .map(|it| write(it.fee))
                .unwrap_or_default(),
            token: token.map(|it| it.to_string()).unwrap_or_default(),
            count: sum.count,
            amount: write(sum.units),
            balance: balance.map(write).unwrap_or_default(),
            committed: write(sum.committed),
            limits: Vec::new(),
            asset: asset.symbol,
        });
    }
    Ok((totals, warnings))
}

async fn balances(
    viewer: &Viewer<'_>,
    tokens: Vec<Token>,
    purpose: Purpose,
) -> BTreeMap<Token, Balance> {
    let node = viewer.node;
    let read = stream::iter(tokens).map(|token| async move {
        let known = match purpose {
            // Another trustee can name any number of tokens.
            Purpose::List | Purpose::Callback
                if token.iter().any(|it| !viewer.book.has_token(it)) =>
            {
                return None;
            }
            Purpose::List => Some(node.recent.balance(&token, 4 * BALANCE_AGE)?),
            Purpose::Callback => node.recent.balance(&token, BALANCE_AGE),
            _ => None,
        };
        Some(match known {
            Some(balance) => (token, balance),
            None => (token.clone(), node.balance(token).await),
        })
    });
    let all: Vec<_> = read.buffered(AT_ONCE).collect().await;
    all.into_iter().flatten().collect()
}

fn cost(viewer: &Viewer<'_>, token: &Token, sum: &Sum) -> Option<quorate_chain::Cost> {
    token
        .is_none()
        .then(|| viewer.node.chain.cost(sum.count as usize))?
}

fn shortage(viewer: &Viewer<'_>, token: &Token, sum: &Sum, balance: &Balance) -> Option<Warning> {
    let asset = viewer.book.asset_of(token);
    let balance = match balance {
        Ok(balance) => *balance,
        Err(why) => {
            let why = format!("the balance of {} could not be read: {why}", asset.symbol);
            return Some(Finding::BalanceUnknown.warning(why));
        }
    };
    // Only the simulation can tell whether a batch works that spends more than the account has.
    let units = sum.units - if sum.earned > balance { sum.earned } else { 0 };
    let kept = cost(viewer, token, sum).map_or(0, |it| it.fee + it.reserve);
    if balance.saturating_sub(kept) >= units.saturating_add(sum.committed) {
        return None;
    }
    let shown = |units| format!("{} {}", amount::write(units, asset.decimals), asset.symbol);
    let mut message = format!(
        "the account has {}, but this needs {}",
        shown(balance),
        shown(units)
    );
    if kept > 0 {
        message += &format!(" and about {} for the fee and the change", shown(kept));
    }
    if sum.committed > 0 {
        message += &format!(", and {} are already approved", shown(sum.committed));
    }
    message += match sum.may_fail {
        true => ". A contract call that the account cannot cover fails, so fund the account first",
        false if viewer.node.chain.report().is_none() => {
            ". What the account cannot cover is never paid, because the development ledger takes no deposits"
        }
        false => ". What the account cannot cover waits until it is funded",
    };
    Some(Finding::BalanceTooLow.warning(message))
}

/// The signal for a request that takes a quarter of the balance or more.
fn large_share(
    viewer: &Viewer<'_>,
    token: &Token,
    own: &Sum,
    balance: &Balance,
) -> Option<Warning> {
    let (asset, balance) = (viewer.book.asset_of(token), *balance.as_ref().ok()?);
    let percent = own.units.saturating_mul(100).checked_div(balance)?;
    let (balance, symbol) = (amount::write(balance, asset.decimals), asset.symbol);
    let message = format!("the amount is {percent} % of the account's {balance} {symbol}");
    (percent >= 25).then(|| Finding::LargeShare.warning(message))
}

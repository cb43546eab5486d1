//! Adds up the reviewed payments, and compares the sums with the account's balances.

use std::collections::BTreeMap;

use futures_util::{StreamExt as _, stream};
use quorate_invoice::amount;
use quorate_invoice::warning::warning;
use quorate_protocol::payment::Token;
use quorate_protocol::wire::{Total, Warning};

use super::AT_ONCE;
use super::facts::Viewer;
use super::known::Known;
use crate::shared::status::{ApiError, invalid};

/// The sums of one asset, in its smallest unit.
#[derive(Default)]
struct Sum {
    count: u32,
    units: u128,
    committed: u128,
}

pub(super) async fn totals(
    viewer: &Viewer<'_>,
    unpaid: &[Known],
    pending: &[Known],
    earlier: &[Total],
) -> Result<(Vec<Total>, Vec<Warning>), ApiError> {
    let (mut committed, mut reserved) = (BTreeMap::new(), BTreeMap::new());
    for it in pending.iter().filter(|it| it.is_committed) {
        for transfer in it.transfers() {
            let sum: &mut u128 = committed.entry(transfer.token).or_default();
            *sum = sum.saturating_add(transfer.units);
        }
        reserved.insert(&it.tx_id, it.transfers());
    }
    let mut sums: BTreeMap<Token, Sum> = BTreeMap::new();
    for total in earlier.iter().take(super::MOST_ITEMS) {
        let token = viewer.book.format.token(&total.token).ok();
        let read = |text: &str| {
            let units = amount::read(text, "", viewer.book.asset_of(&token).decimals);
            units.map_err(|detail| invalid("earlier", detail))
        };
        let (count, units, committed) =
            (total.count, read(&total.amount)?, read(&total.committed)?);
        sums.insert(
            token,
            Sum {
                count,
                units,
                committed,
            },
        );
    }
    let each = unpaid.iter().flat_map(|it| {
        let transfers = it.transfers();
        let is_reserved = reserved.get(&it.tx_id) == Some(&transfers);
        transfers
            .into_iter()
            .map(move |transfer| (transfer, is_reserved))
    });
    for (transfer, is_reserved) in Vec::from_iter(each) {
        let sum = sums.entry(transfer.token.clone()).or_insert_with(|| Sum {
            committed: committed.get(&transfer.token).copied().unwrap_or(0),
            ..Sum::default()
        });
        (sum.count, sum.units) = (
            sum.count.saturating_add(1),
            sum.units.saturating_add(transfer.units),
        );
        // A payment that is already approved must not count twice.
        if is_reserved {
            sum.committed = sum.committed.saturating_sub(transfer.units);
        }
    }
    let tokens: Vec<_> = sums.keys().cloned().collect();
    let balances = stream::iter(tokens).map(|token| viewer.api.balance(token));
    let balances: Vec<_> = balances.buffered(AT_ONCE).collect().await;
    let (mut totals, mut warnings) = (Vec::new(), Vec::new());
    for ((token, sum), balance) in sums.into_iter().zip(balances) {
        let asset = viewer.book.asset_of(&token);
        let (symbol, write) = (&asset.symbol, |units| amount::write(units, asset.decimals));
        let cost = viewer
            .api
            .payments
            .chain()
            .cost(sum.count as usize)
            .filter(|_| token.is_none());
        let kept = cost.as_ref().map_or(0, |it| it.fee + it.reserve);
        match &balance {
            Ok(balance)
                if balance.saturating_sub(kept) >= sum.units.saturating_add(sum.committed) => {}
            Ok(balance) => {
                let shown = |units| format!("{} {symbol}", write(units));
                let (has, needs) = (shown(*balance), shown(sum.units));
                let mut message = format!("the account has {has}, but this needs {needs}");
                if kept > 0 {
                    message += &format!(" and about {} for the fee and the change", shown(kept));
                }
                if sum.committed > 0 {
                    message += &format!(", and {} are already approved", shown(sum.committed));
                }
                message += ". What the account cannot cover waits until it is funded";
                warnings.push(warning("BALANCE_TOO_LOW", message));
            }
            Err(why) => {
                let message = format!("the balance of {symbol} could not be read: {why}");
                warnings.push(warning("BALANCE_UNKNOWN", message));
            }
        }
        totals.push(Total {
            asset: symbol.clone(),
            token: token.map(|it| it.to_string()).unwrap_or_default(),
            count: sum.count,
            amount: write(sum.units),
            balance: balance.map(write).unwrap_or_default(),
            committed: write(sum.committed),
            limits: Vec::new(),
            fee: cost.map(|it| write(it.fee)).unwrap_or_default(),
        });
    }
    Ok((totals, warnings))
}

/// The signal for a payment of a quarter of the balance or more.
pub(super) fn large_share(viewer: &Viewer<'_>, item: &Known, totals: &[Total]) -> Option<Warning> {
    let transfer = item.transfer()?;
    let asset = viewer.book.asset_of(&transfer.token);
    let total = totals.iter().find(|total| total.asset == asset.symbol)?;
    let balance = amount::read(&total.balance, "", asset.decimals).ok()?;
    let percent = transfer
        .units
        .saturating_mul(100)
        .checked_div(balance)
        .filter(|it| *it >= 25)?;
    let message = format!(
        "the amount is {percent} % of the account's {} {}",
        total.balance, total.asset
    );
    Some(warning("LARGE_SHARE", message))
}

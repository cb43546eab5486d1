//! Rounds down the amounts that have more decimals than their asset, if the user has asked for it.

use quorate_invoice::amount::{is_sat, plain};
use quorate_protocol::wire::PaymentOrder;

use crate::agreement::Payer;
use crate::names::has;

/// The amount without its excess decimals, if it has any.
pub(crate) fn rounded(order: &PaymentOrder, payer: &Payer) -> Option<String> {
    let decimals = match payer.asset(&order.asset) {
        Some(asset) => asset.decimals,
        None if is_sat(&order.asset) => 0,
        None if has("ether bitcoin", &order.asset.to_lowercase()) => payer.assets.first()?.decimals,
        None => return None,
    };
    let (number, unit) = order
        .amount
        .split_at(order.amount.find(' ').unwrap_or(order.amount.len()));
    let (whole, part) = number.split_once('.')?;
    let kept = part.get(..decimals as usize).filter(|it| *it != part)?;
    let number = plain(&format!("{whole}{kept}"), -(kept.len() as i32));
    // The point in 600.500 sat may group thousands.
    let is_ambiguous = decimals == 0 && whole.len() <= 3 && part.len() <= 3;
    // The node refuses what is not rounded, so no row is dropped as zero.
    (number != "0" && !is_ambiguous).then(|| number + unit)
}

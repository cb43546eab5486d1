//! Finds the payments that would not reach their payee correctly, before anybody approves them.

use std::time::Duration;

use quorate_chain::{Doubt, Inspection};
use quorate_invoice::warning::item_error;
use quorate_protocol::payment::Transfer;
use quorate_protocol::wire::ItemError;

use super::facts::Viewer;
use super::review::Item;

/// How long the chain may take to inspect the payments of one call.
const INSPECTING: Duration = Duration::from_secs(10);

/// What the address book and the chain say about an item.
#[derive(Clone, Default)]
pub(super) struct Payable {
    /// Why it must not be requested.
    pub(super) refusal: Option<ItemError>,
    /// The text of `Payment.cost`.
    pub(super) cost: String,
}

/// Judges each item. An unavailable chain refuses nothing: a review then says that it has not
/// simulated the payment, and nodes sign only what they have simulated.
pub(super) async fn judge(viewer: &Viewer<'_>, items: &[Item]) -> Vec<Payable> {
    let transfer = |it: &Item| viewer.rules.payment(&it.value)?.transfer();
    let transfers = Vec::from_iter(items.iter().map(transfer));
    let asked = Vec::from_iter(transfers.iter().flatten().cloned());
    let found = tokio::time::timeout(INSPECTING, viewer.api.payments.chain().inspect(&asked)).await;
    let mut found = found.into_iter().flatten().flatten();
    let judge = |it: Transfer| of_transfer(viewer, &it, found.next().unwrap_or_default());
    let mut judged = asked.into_iter().map(judge);
    let payable = |it: Option<_>| it.and_then(|_| judged.next()).unwrap_or_default();
    transfers.into_iter().map(payable).collect()
}

fn of_transfer(viewer: &Viewer<'_>, transfer: &Transfer, found: Inspection) -> Payable {
    let listed = viewer.book.assets().find(|it| it.token == transfer.token);
    let refusal = match (found.refusal, listed.zip(found.decimals)) {
        (Some(Doubt { reason, detail }), _) => {
            let field = if reason == "UNPAYABLE_TOKEN" {
                "asset"
            } else {
                "payee"
            };
            Some(item_error(field, &reason, detail))
        }
        (_, Some((asset, decimals))) if asset.decimals != decimals => {
            let (symbol, wrong) = (asset.symbol, asset.decimals);
            let why = format!(
                "{symbol} has {decimals} decimals on the chain, but {wrong} in this trustee's \
                 address book, so its amounts are read and shown wrongly: correct the book"
            );
            Some(item_error("asset", "WRONG_DECIMALS", why))
        }
        _ => viewer.book.check_memo(transfer).err(),
    };
    Payable {
        refusal,
        cost: found.cost,
    }
}

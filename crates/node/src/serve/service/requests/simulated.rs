//! Simulates the items of a review, each by itself, as far as the time allows.

use std::time::Duration;

use futures_util::{StreamExt as _, stream};
use quorate_invoice::warning::warning;
use quorate_protocol::wire::{Effects, Warning};
use tokio::time::{Instant, timeout_at};

use super::facts::Viewer;
use super::known::Known;
use super::{AT_ONCE, calls};

/// How long one call simulates. A long list gets less time for each of its parts, so that it is
/// reviewed within a minute.
const SIMULATING: Duration = Duration::from_secs(10);
const SIMULATING_MANY: Duration = Duration::from_secs(2);
const MANY: usize = 500;

type Simulated = (Vec<Warning>, Option<Effects>);

pub(super) async fn simulate(viewer: &Viewer<'_>, unpaid: &[Known]) -> Vec<Simulated> {
    let time = if unpaid.len() > MANY {
        SIMULATING_MANY
    } else {
        SIMULATING
    };
    let until = Instant::now() + time;
    let all = stream::iter(0..unpaid.len()).map(|at| async move {
        if viewer.rules.settlement().words(&unpaid[at].value).is_none() {
            return Simulated::default();
        }
        let simulated = match Instant::now() < until {
            true => timeout_at(until, one(viewer, &unpaid[at])).await.ok(),
            false => None,
        };
        let why = match simulated {
            Some(Ok(found)) => return found,
            Some(Err(why)) => why,
            None => format!(
                "the review's {} s for simulations were used up",
                time.as_secs()
            ),
        };
        let message = format!("the call was not simulated: {why}");
        (vec![warning("NOT_SIMULATED", message)], None)
    });
    all.buffered(AT_ONCE).collect().await
}

async fn one(viewer: &Viewer<'_>, item: &Known) -> Result<Simulated, String> {
    let (chain, attachment) = (viewer.api.payments.chain(), item.attachment.as_deref());
    let (mut warnings, mut effects) = Simulated::default();
    if viewer.rules.batch_rules(&item.value).is_some() {
        (warnings, effects) = calls::review(viewer, &item.value, attachment).await?;
    } else {
        let doubt = chain
            .simulate(&item.value)
            .await
            .map_err(|it| it.to_string())?;
        // The review reports a blocked account and an unpayable payee or token by itself.
        let doubt = doubt
            .filter(|it| it.reason != "ACCOUNT_BLOCKED" && !it.reason.starts_with("UNPAYABLE_"));
        warnings.extend(doubt.map(|it| warning(&it.reason, it.detail)));
        if warnings.is_empty() && item.call.as_ref().is_some_and(|it| it.transfer().is_none()) {
            (warnings, effects) = calls::review(viewer, &item.value, attachment).await?;
        }
    }
    let marker = item.marker();
    if *marker == item.tx_id
        && chain
            .was_paid_earlier(marker)
            .await
            .map_err(|it| it.to_string())?
    {
        warnings.push(warning("PAID_BY_EARLIER_CLUSTER", format!(
            "this Safe has already paid the id {marker}, before this cluster adopted it, so the payment \
             would fail. If it is the same invoice, leave it out. Otherwise choose another id"
        )));
    }
    Ok((warnings, effects))
}

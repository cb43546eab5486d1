//! Says which reviewed payments would wait for one of this trustee's rolling limits.
//!
//! The real order is that of the releases, which is not known yet. The forecast puts the released
//! payments first, then those that this trustee has approved, and then the list in its own order.

use std::collections::HashMap;

use quorate_engine::Engine;
use quorate_engine::policy::{Asset, Limit, Usage};
use quorate_invoice::Finding;
use quorate_invoice::amount;
use quorate_node_common::shared::human::mentioned_time;
use quorate_node_common::shared::status::ApiError;
use quorate_protocol::wire::{LimitShare, Total, Warning};
use quorate_protocol::words::span;
use quorate_protocol::{TxId, compose};

use super::facts::Viewer;
use super::known::{Known, Stage};
use crate::payments::book::Book;

/// The symbol and the decimals of a limit's asset.
pub fn unit_of(limit: &Limit, book: &Book) -> (String, u32) {
    let asset = match &limit.scope.asset {
        Some(Asset::Money(token)) => Some(book.asset_of(token)),
        Some(Asset::Number) | None => None,
    };
    asset.map(|it| (it.symbol, it.decimals)).unwrap_or_default()
}

/// Explains a limit that may count too much, during one window after the journal was lost.
pub fn overcount(usage: &Usage, lost_ms: Option<u64>, now_ms: u64) -> Option<String> {
    let limit = &usage.limit;
    let is_recent = now_ms < lost_ms?.saturating_add(limit.window_ms);
    (is_recent && limit.scope.remembered.is_some() && usage.paid(now_ms) > 0).then(|| {
        format!(
            "the limit \"{}\" may also count earlier payments to other payees, because this node was \
             restored or replaced. To avoid that, an operator can replace the limit's payees with \
             every address that they have had (see docs/recover/data.md)",
            limit.name
        )
    })
}

/// The payments under one limit, in the order in which they would be made.
#[derive(Default)]
struct Queue<'a> {
    free: u128,
    sum: u128,
    /// The first payment that does not fit, or until then the last payment.
    blocker: Option<&'a str>,
    /// For each payment, the sum before it and the payment that it would wait behind.
    places: HashMap<&'a TxId, (u128, Option<&'a str>)>,
}

impl<'a> Queue<'a> {
    fn add(&mut self, id: &'a str, units: u128) {
        if self.sum <= self.free {
            self.blocker = Some(id);
        }
        self.sum = self.sum.saturating_add(units);
    }

    fn join(&mut self, tx_id: &'a TxId, units: u128) -> (u128, Option<&'a str>) {
        self.places.get(tx_id).copied().unwrap_or_else(|| {
            let place = (self.sum, self.blocker);
            self.places.insert(tx_id, place);
            self.add(tx_id.as_str(), units);
            place
        })
    }
}

/// The warnings for each item. `earlier` and `totals` carry the sums from one part of a long list
/// to the next.
pub(super) async fn waits(
    viewer: &Viewer<'_>,
    items: &[Known],
    pending: &[Known],
    earlier: &[Total],
    totals: &mut [Total],
) -> Result<Vec<Vec<Warning>>, ApiError> {
    let look = |engine: &Engine| {
        engine
            .policy()
            .filter(|it| !it.only_reports)
            .map(|_| (engine.usages().to_vec(), engine.outdated_ms()))
    };
    let mut warnings = vec![Vec::new(); items.len()];
    let Some((usages, lost_ms)) = viewer.node.look(look).await?.filter(|it| !it.0.is_empty())
    else {
        return Ok(warnings);
    };
    let action = |it: &Known| {
        it.call
            .clone()
            .unwrap_or_else(|| viewer.rules.action(&it.tx_id, &it.value))
    };
    let pending = pending
        .iter()
        .filter(|it| it.is_committed || matches!(it.stage, Stage::Paid(_)));
    let mut pending: Vec<_> = pending.map(|it| (it, action(it))).collect();
    pending.sort_by_key(|(it, _)| it.stage);
    let actions: Vec<_> = items.iter().map(action).collect();
    for usage in &usages {
        let (limit, paid) = (&usage.limit, usage.paid(viewer.node.clock.wall_ms()));
        let doubt = overcount(usage, lost_ms, viewer.node.clock.wall_ms());
        let counted = pending
            .iter()
            .filter_map(|(it, action)| Some((*it, limit.counts(action)?)));
        let (approved, recent): (Vec<_>, Vec<_>) = counted.partition(|(it, _)| it.is_committed);
        let mut queue = Queue {
            free: limit.most.saturating_sub(paid),
            blocker: recent.last().map(|(it, _)| it.tx_id.as_str()),
            ..Queue::default()
        };
        for (tx_id, units) in usage
            .queue()
            .chain(approved.iter().map(|(it, units)| (&it.tx_id, *units)))
        {
            queue.join(tx_id, units);
        }
        let before = queue.sum;
        if let Some(share) = earlier
            .iter()
            .flat_map(|it| &it.limits)
            .find(|it| it.name == limit.name)
        {
            queue.add(&share.blocker, share.units.parse().unwrap_or(0));
        }
        for ((item, action), warnings) in items.iter().zip(&actions).zip(&mut warnings) {
            // The policy refuses what is larger than the whole limit.
            if let Some(units) = limit.counts(action).filter(|it| *it <= limit.most) {
                let place = queue.join(&item.tx_id, units);
                if place.0.saturating_add(units) > queue.free {
                    let mut warning = wait(viewer, (usage, paid), (item, units), place);
                    if let Some(doubt) = &doubt {
                        warning.message += &format!(". However, {doubt}");
                    }
                    warnings.push(warning);
                }
            }
        }
        let (symbol, _) = unit_of(limit, &viewer.book);
        if let Some(total) = totals
            .iter_mut()
            .find(|it| it.asset == symbol && queue.sum > before)
        {
            total.limits.push(LimitShare {
                name: limit.name.clone(),
                units: (queue.sum - before).to_string(),
                blocker: queue.blocker.unwrap_or_default().to_owned(),
            });
        }
    }
    Ok(warnings)
}

fn wait(
    viewer: &Viewer<'_>,
    (usage, paid): (&Usage, u128),
    (item, units): (&Known, u128),
    (ahead, blocker): (u128, Option<&str>),
) -> Warning {
    let (limit, sum) = (&usage.limit, ahead.saturating_add(units));
    let sooner = match ahead > 0 && paid.saturating_add(units) <= limit.most {
        true => ". It fits sooner if the requests ahead of it expire or are withdrawn",
        false => "",
    };
    let (symbol, decimals) = unit_of(limit, &viewer.book);
    let [most, paid, ahead] = [limit.most, paid, ahead].map(|it| {
        format!("{} {symbol}", amount::write(it, decimals))
            .trim_end()
            .to_owned()
    });
    let windows = u64::try_from((sum - 1) / limit.most.max(1)).unwrap_or(u64::MAX);
    let until_ms = usage.has_room_at(sum).unwrap_or(
        viewer
            .node
            .clock
            .wall_ms()
            .saturating_add(limit.window_ms.saturating_mul(windows)),
    );
    let expiry = match item.stage {
        Stage::Listed {
            expires_ms: Some(ms),
        } if ms <= until_ms => compose!(
            "The request expires before that, on ",
            mentioned_time(ms),
            ". Request it again then, under the same id"
        ),
        Stage::Listed {
            expires_ms: Some(ms),
        } => compose!("The request expires on ", mentioned_time(ms)),
        _ => "Make sure that the request expires later than that".into(),
    };
    let behind = blocker
        .map(|id| format!(" behind {id:.128}"))
        .unwrap_or_default();
    Finding::LimitWait.warning(compose!(
        format!("it would wait{behind} until at least "),
        mentioned_time(until_ms),
        format!(
            ", because the limit \"{}\" allows {most} in {}, with {paid} paid and {ahead} ahead of \
             this payment. ",
            limit.name,
            span(limit.window_ms)
        ),
        expiry,
        sooner
    ))
}

//! Samples what waits, and how much money and limit is left. It never asks the chain.

use quorate_engine::{Engine, Now};
use quorate_node_common::context::NodeContext;
use quorate_node_common::monitoring::backups::last_backup_ms;
use quorate_node_common::monitoring::metrics::{number, seconds};
use quorate_node_common::shared::clock::{millis, wall_ms};
use quorate_node_common::shared::mailbox::Gone;
use quorate_node_payments::payments::Assessor;
use quorate_node_payments::payments::book::Book;
use quorate_node_payments::payments::limits::unit_of;

/// An amount in whole units of an asset with so many decimals.
fn whole(units: u128, decimals: u32) -> f64 {
    units as f64 / 10_f64.powf(f64::from(decimals))
}

pub(super) async fn sample(node: &NodeContext, assessor: &Assessor) -> Result<(), Gone> {
    let account = node.account_label();
    let book = assessor.book.current_or_empty();
    balances(node, assessor, &book);
    let backup_ms = last_backup_ms(&node.data_dir).unwrap_or_default();
    let backup = node.meter.last_backup_timestamp.of([account.clone()]);
    backup.set(seconds(backup_ms.unwrap_or(0)));

    let meter = node.meter.clone();
    let look = move |engine: &Engine, now: Now| {
        let requests = || engine.state().requests();
        let released = requests()
            .filter(|(_, requested)| requested.release.is_some())
            .count();
        for (state, count) in [
            ("open", requests().count() - released),
            ("released", released),
        ] {
            meter
                .requests
                .of([account.clone(), state.to_owned()])
                .set(number(count));
        }
        // The policy may have lost a limit.
        meter.limit_amount.clear();
        meter.limit_left.clear();
        for usage in engine.usages() {
            let limit = &usage.limit;
            let (asset, decimals) = unit_of(limit, &book);
            let used = usage.paid(now.wall_ms).saturating_add(usage.pending());
            let labels = [account.clone(), limit.name.clone(), asset];
            meter
                .limit_amount
                .of(labels.clone())
                .set(whole(limit.most, decimals));
            meter
                .limit_left
                .of(labels)
                .set(whole(limit.most.saturating_sub(used), decimals));
        }
    };
    node.mailbox.look(look).await
}

fn balances(node: &NodeContext, assessor: &Assessor, book: &Book) {
    let meter = &node.meter;
    meter.account_balance.clear();
    meter.balance_read_timestamp.clear();
    if node.rules.get().settlement().payments().is_none() {
        return;
    }
    let polled = node.chain.report().and_then(|report| {
        let read_ms = report.latest_seconds.saturating_mul(1_000);
        Some((report.balance?, read_ms))
    });
    for asset in book.assets() {
        let asked = assessor.last_balance(&asset.token);
        let asked = asked.map(|read| (read.units, wall_ms().saturating_sub(millis(read.age))));
        let native = polled.filter(|_| asset.token.is_none());
        if let Some((units, read_ms)) = native.or(asked) {
            let labels = [node.account_label(), asset.symbol];
            meter
                .account_balance
                .of(labels.clone())
                .set(whole(units, asset.decimals));
            meter
                .balance_read_timestamp
                .of(labels)
                .set(seconds(read_ms));
        }
    }
}

//! Draws the sums paid in each month. The chart is a list of months and exact figures, so a screen reader
//! needs no other form. Its bars are SVG, because the pages' CSP allows no style attributes.

use maud::{Markup, html};
use quorate_protocol::wire::{PaymentSum, PeriodSums};

use super::{Account, answered};
use crate::pages::View;
use crate::pages::words::{figure, url};

/// How many assets of one account get a chart.
const MOST_ASSETS: usize = 4;

/// One sum of each asset, with the most often paid asset first.
fn assets(periods: &[PeriodSums]) -> Vec<&PaymentSum> {
    let sums = || periods.iter().flat_map(|period| &period.sums);
    let mut assets = Vec::from_iter(sums());
    assets.sort_by_key(|sum| &sum.token);
    assets.dedup_by_key(|sum| sum.token.clone());
    assets.sort_by_cached_key(|asset| {
        let own = sums().filter(|sum| sum.token == asset.token);
        std::cmp::Reverse(own.map(|sum| u64::from(sum.count)).sum::<u64>())
    });
    assets
}

/// The length of each bar in per cent. A small sum stays visible beside a large one.
fn lengths(amounts: &[&str]) -> Vec<f64> {
    let sizes = Vec::from_iter(amounts.iter().map(|it| it.parse().unwrap_or(0.0_f64)));
    let largest = sizes.iter().copied().fold(0.0, f64::max);
    let length = |size: f64| match size > 0.0 {
        true => (100.0 * size / largest).max(1.0),
        false => 0.0,
    };
    sizes.into_iter().map(length).collect()
}

/// The search for what was paid in the month with the index `at`.
fn month_url(view: &View, periods: &[PeriodSums], at: usize) -> String {
    let zone = &view.frame.zone;
    let first = zone.day(periods[at].start_ms);
    let next = periods.get(at + 1);
    let last = next.map(|next| zone.day(next.start_ms.saturating_sub(1)));
    let fields = [
        ("from", &*first),
        ("until", last.as_deref().unwrap_or_default()),
        ("stage", "paid"),
        ("account", view.account_name().unwrap_or_default()),
    ];
    view.top(&url("./payments", &fields))
}

fn chart(view: &View, periods: &[PeriodSums], asset: &PaymentSum) -> Markup {
    let amounts = Vec::from_iter(periods.iter().map(|period| {
        let own = period.sums.iter().find(|sum| sum.token == asset.token);
        own.map_or("0", |sum| &sum.amount)
    }));
    html! {
        figure .card {
            figcaption {
                @if asset.asset == asset.token { "Base units of " code { (asset.token) } } @else { strong { (asset.asset) } }
                @if !view.accounts.is_empty() { " " small { "from " (view.node.account) } }
            }
            ol {
                @for (at, length) in lengths(&amounts).into_iter().enumerate() {
                    @let month = view.frame.zone.show(periods[at].start_ms, "%b %Y");
                    li .faint[length == 0.0] {
                        @if length > 0.0 { a href=(month_url(view, periods, at)) { (month) } } @else { (month) }
                        svg aria-hidden="true" { rect width=(format!("{length:.1}%")) height="100%" rx="3" {} }
                        span .money { (figure(amounts[at])) }
                    }
                }
            }
        }
    }
}

pub(in crate::pages) fn months(all: &[Account<'_>]) -> Markup {
    let mut answered = answered(all);
    answered.retain(|(view, _)| view.pays());
    html! {
        section #months data-live {
            @if let Some((view, _)) = answered.first() {
                div .heading { h2 { "Paid in each month" } a href=(view.top("./payments?stage=paid")) { "All that was paid" } }
                div .charts {
                    @for (view, overview) in &answered {
                        @for asset in assets(&overview.periods).into_iter().take(MOST_ASSETS) { (chart(view, &overview.periods, asset)) }
                    }
                }
                @for (view, overview) in &answered {
                    @let paid = assets(&overview.periods).len();
                    @if overview.periods.is_empty() && overview.caveats.is_empty() {
                        p .small.faint { (view.prefix()) "Past payments are being read. Their sums appear in a moment, and so do any that have expired or failed." }
                    } @else if paid == 0 && !overview.history_lags && answered.len() == 1 {
                        p .small.faint { "Nothing was paid in the last " (overview.periods.len()) " months." }
                    } @else if paid > MOST_ASSETS {
                        p .small.faint { (view.prefix()) "Payments has the sums of all " (paid) " assets." }
                    }
                }
            }
        }
    }
}

#[cfg(test)]
mod tests {
    #[test]
    fn only_a_month_without_payments_has_no_bar() {
        let lengths = super::lengths(&["0", "0.01", "500", "1000"]);
        assert_eq!(lengths, [0.0, 1.0, 50.0, 100.0]);
        assert_eq!(super::lengths(&["0"]), [0.0]);
    }
}

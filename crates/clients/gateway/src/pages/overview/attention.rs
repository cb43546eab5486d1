//! Lists what needs attention, each item with its reason and one action, and the caller's own requests.

use maud::{Markup, html};
use quorate_protocol::wire::{
    AttentionReason, GetOverviewResponse, Payment, PaymentGroup, RequestAct,
};
use quorate_review::has_threshold;

use super::{Account, answered};
use crate::pages::words::{amount, badge, count, payment_url, run_url, sentence, status_text};
use crate::pages::{View, answers, payment, prospect, stops};

/// A group of one account.
#[derive(Clone, Copy)]
struct Item<'a> {
    view: &'a View,
    overview: &'a GetOverviewResponse,
    group: &'a PaymentGroup,
    first: &'a Payment,
}

fn items<'a>(
    all: &[Account<'a>],
    groups: fn(&GetOverviewResponse) -> &[PaymentGroup],
) -> Vec<Item<'a>> {
    let mut items = Vec::new();
    for (view, overview) in answered(all) {
        for group in groups(overview) {
            items.extend(group.first.as_ref().map(|first| Item {
                view,
                overview,
                group,
                first,
            }));
        }
    }
    items
}

impl Item<'_> {
    /// The page of the only payment, or else that of the run.
    fn url(&self) -> String {
        match &self.group.run {
            Some(run) if self.group.count > 1 => self.view.top(&run_url(run)),
            _ => self.view.link(&payment_url(&self.first.tx_id)),
        }
    }

    /// Which payments these are.
    fn subject(&self) -> Markup {
        let Self { view, group, .. } = self;
        let mut runs = group.run.iter();
        let is_unverified = runs.any(|run| run.requested_by != view.rules.node_id);
        html! {
            strong {
                @if group.count == 1 { (payment::heading(view, self.first)) }
                @else {
                    @for (at, sum) in group.sums.iter().enumerate() { @if at > 0 { " and " } (amount(&sum.amount, &sum.asset, &sum.token)) }
                    @if !group.sums.is_empty() { " in " } (count(group.count as usize, "payment"))
                }
            }
            " " small {
                @if group.run_name.is_empty() { (self.first.tx_id) @if group.count > 1 { " and " (group.count - 1) " more" } }
                @else { bdi { (group.run_name) } @if is_unverified { " (unverified name)" } }
                @if !view.accounts.is_empty() { ", from " (view.node.account) }
            }
        }
    }

    fn expiry(&self) -> Markup {
        let request = self.first.request.as_ref();
        self.view
            .time(request.map_or(0, |request| request.expires_ms))
    }

    /// For whom or for what the payments wait.
    fn wait(&self) -> String {
        answers::waiting(self.view, self.first).unwrap_or_else(|| {
            // What a decided payment waits for is in an operator's words.
            match has_threshold(self.first) || self.first.waits_for.is_empty() {
                true => sentence(status_text(self.first)),
                false => sentence(&self.first.waits_for),
            }
        })
    }

    fn line(&self, label: &Markup, reason: &Markup, url: &str, action: &str) -> Markup {
        html! {
            li {
                @if !label.0.is_empty() { div .label { (label) } }
                div .grow { div { (self.subject()) } div .reason { (reason) } }
                a .button href=(url) { (action) span .unseen { ": " (self.first.tx_id) } }
            }
        }
    }

    fn open_action(&self) -> &'static str {
        match self.group.count {
            1 => "Open the payment",
            _ => "Open the run",
        }
    }

    fn needing_attention(&self) -> Markup {
        let Self { view, first, .. } = *self;
        let mut url = self.url();
        let mut action = self.open_action();
        let (label, reason) = match self.group.reason() {
            AttentionReason::ShortOfMoney => {
                url = view.top("./balances");
                action = "Where to deposit";
                let needed = Vec::from_iter(self.group.sums.iter().map(|sum| &*sum.token));
                let deposit = prospect::deposit(view, Some(self.overview), &needed);
                let reason = html! { (deposit) " The money must arrive by " (self.expiry()) "." };
                (badge("bad", "Short of money"), reason)
            }
            AttentionReason::Failed => {
                let reason = html! { (sentence(status_text(first))) " Do not pay in another way until the payment's page says that this is safe." };
                (badge("bad", "Failed"), reason)
            }
            AttentionReason::Declined => {
                let reason = html! { (stops::declines(view, first)) " " (prospect::after_decline(view, first)) };
                (badge("warn", "Declined"), reason)
            }
            AttentionReason::Expiring => {
                if answers::may(view, RequestAct::Approve, first) {
                    action = "Review";
                }
                let reason = html! { "Expires on " (self.expiry()) ". " (self.wait()) };
                (badge("warn", "Expires soon"), reason)
            }
            AttentionReason::Expired => {
                if view.requests() && self.group.count == 1 {
                    action = "Request it again";
                }
                let reason = html! { "Expired on " (self.expiry()) ". " @if self.group.count == 1 { (stops::declines(view, first)) " " } "Before you request it again, check that it was not paid under another reference." };
                (badge("warn", "Expired"), reason)
            }
            // A later version of the node can have further reasons.
            AttentionReason::Unspecified => (badge("warn", "Check"), html! { (self.wait()) }),
        };
        self.line(&label, &reason, &url, action)
    }
}

fn attention_count(all: &[Account<'_>]) -> usize {
    let counts = answered(all).into_iter();
    counts.map(|(_, it)| it.attention_payments as usize).sum()
}

/// Leads past the inbox, which comes first and can fill many screens.
pub(in crate::pages) fn summary(all: &[Account<'_>]) -> Markup {
    let total = attention_count(all);
    html! {
        @if total > 0 {
            a .jump.badge.bad href="#attention" { (count(total, "payment")) @if total == 1 { " needs" } @else { " need" } " attention" }
        }
    }
}

/// Names the payments whose groups the nodes have left out.
fn rest(items: &[Item<'_>], total: usize) -> Markup {
    let shown: usize = items.iter().map(|item| item.group.count as usize).sum();
    html! {
        @if total > shown && !items.is_empty() {
            p .small { a href=(items[0].view.top("./payments")) { "Find " (count(total - shown, "more payment")) " under Payments" } }
        }
    }
}

pub(in crate::pages) fn attention(all: &[Account<'_>]) -> Markup {
    let mut items = items(all, |overview| &overview.attention);
    items.sort_by_key(|item| item.group.reason);
    html! {
        section #attention data-live {
            @if !items.is_empty() {
                h2 { "Needs attention" }
                ul .card.items.tasks { @for item in &items { (item.needing_attention()) } }
                (rest(&items, attention_count(all)))
            }
            @for (view, overview) in answered(all) {
                @for caveat in &overview.caveats { p .small.faint { (view.prefix()) (sentence(caveat)) } }
            }
        }
    }
}

pub(in crate::pages) fn own_requests(all: &[Account<'_>]) -> Markup {
    let mut items = items(all, |overview| &overview.own);
    let counts = answered(all).into_iter();
    let total = counts.map(|(_, it)| it.own_payments as usize).sum();
    let rest = rest(&items, total);
    // The inbox already has the requests that wait for their own maker.
    items.retain(|item| !answers::may(item.view, RequestAct::Approve, item.first));
    html! {
        section #own data-live {
            @if !items.is_empty() {
                h2 { "Your requests" }
                ul .card.items.tasks {
                    @for item in &items { (item.line(&html! {}, &html! { (item.wait()) }, &item.url(), item.open_action())) }
                }
                (rest)
            }
        }
    }
}

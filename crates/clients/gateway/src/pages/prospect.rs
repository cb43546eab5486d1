//! Shows the node's answer to the question whether a reference will be paid. The pages add no
//! judgement of their own.

use futures_util::future::join_all;
use maud::{Markup, html};
use quorate_invoice::Status;
use quorate_protocol::prospect::{add_account, kind_word, sentences};
use quorate_protocol::reasons;
use quorate_protocol::wire::{
    GetOverviewResponse, GetPaymentRequest, GetPaymentResponse, GetRulesRequest, GetRulesResponse,
    Payment, PaymentOutcome, Prospect, ProspectKind, Refund,
};

use super::words::{amount, with_commands};
use super::{View, answers};
use crate::node::Node;

/// Whether a payment that a trustee has declined can still be paid.
pub(super) fn after_decline(view: &View, payment: &Payment) -> String {
    match answers::waiting(view, payment) {
        Some(waiting) => format!("It can still be paid. {waiting}"),
        None if Status::of(payment) == Status::Declined => {
            "It is not paid unless a trustee changes their answer.".to_owned()
        }
        None => "It can still be paid.".to_owned(),
    }
}

/// What an account must get, so that its approved payments in the `needed` assets are made. An older
/// node gives no overview, and names only what each payment needs.
pub(super) fn deposit(
    view: &View,
    overview: Option<&GetOverviewResponse>,
    needed: &[&str],
) -> Markup {
    let assets = overview.iter().flat_map(|overview| &overview.assets);
    let lacking = Vec::from_iter(
        assets.filter(|asset| !asset.to_deposit.is_empty() && needed.contains(&&*asset.token)),
    );
    html! {
        @if lacking.is_empty() { "The payment's page says how much is missing." } @else {
            "Deposit "
            @for (at, asset) in lacking.iter().enumerate() {
                @if at > 0 { " and " } strong { (amount(&asset.to_deposit, &asset.asset, &asset.token)) }
            }
            @if let Some(name) = view.account_name() { " into " (name) }
            " for all payments that have their approvals."
        }
    }
}

/// The kind in a few words.
pub(super) fn headline(kind: ProspectKind) -> &'static str {
    match kind {
        ProspectKind::Paid => "Already paid.",
        ProspectKind::UnderWay => "Still under way.",
        ProspectKind::Open => "Can still be paid.",
        ProspectKind::NotNow => "Not being paid now.",
        ProspectKind::Never => "Will never be paid.",
        ProspectKind::Unknown | ProspectKind::Unspecified => "May still be paid.",
    }
}

/// The tone for somebody who wants the payment stopped. Only an end for good is green.
pub(super) fn tone_after_stop(kind: ProspectKind) -> &'static str {
    match kind {
        ProspectKind::Paid | ProspectKind::UnderWay => "bad",
        ProspectKind::Open | ProspectKind::Unknown | ProspectKind::Unspecified => "warn",
        ProspectKind::NotNow => "",
        ProspectKind::Never => "good",
    }
}

pub(super) fn refund_word(refund: Refund) -> &'static str {
    match refund {
        Refund::Safe => "SAFE",
        Refund::AfterChecks => "AFTER_CHECKS",
        Refund::Unsafe | Refund::Unspecified => "UNSAFE",
    }
}

/// The sentences, each as a paragraph.
pub(super) fn paragraphs(prospect: &Prospect) -> Markup {
    html! { @for text in sentences(prospect) { p { (with_commands(&text)) } } }
}

/// The prospect with which a page leads. If it `is_folded`, only its first sentence shows at once.
pub(super) fn notice(prospect: &Prospect, tone: &str, is_folded: bool) -> Markup {
    let summary = prospect.summary.as_str();
    let first_end = summary.find(". ").filter(|_| is_folded);
    let (lead, more) = summary.split_at(first_end.map_or(summary.len(), |at| at + 1));
    let rest = Prospect {
        summary: more.trim_start().to_owned(),
        ..prospect.clone()
    };
    html! {
        div #prospect .prospect.notice.(tone) data-kind=(kind_word(prospect.kind())) data-refund=(refund_word(prospect.refund())) {
            @if is_folded { details { summary { (lead) } (paragraphs(&rest)) } }
            @else { p { strong { (lead) } } (paragraphs(&rest)) }
        }
    }
}

/// The prospect on the page that answers a give-up.
pub(super) async fn after_stop(view: &View, outcome: Option<PaymentOutcome>) -> Markup {
    let mut outcome = outcome.unwrap_or_default();
    ask_other_accounts(view, &mut outcome).await;
    html! {
        @if let Some(prospect) = &outcome.prospect { (notice(prospect, tone_after_stop(prospect.kind()), false)) }
    }
}

/// The accounts to ask before a refund. A node knows only those on its own machine.
fn other_accounts<'a>(view: &'a View, outcome: &PaymentOutcome) -> Vec<&'a Node> {
    let kind = outcome.prospect.as_ref().map(Prospect::kind);
    if kind != Some(ProspectKind::Never) {
        return Vec::new();
    }
    let all = view.frame.caller.nodes.iter().map(|node| &**node);
    Vec::from_iter(all.filter(|node| node.account != view.node.account))
}

/// What another account says of an id, or `None` if it certainly does not have the id. Without a
/// reliable answer, the outcome has no prospect, which leaves the account unchecked.
async fn ask(node: &Node, tx_id: &str, fresh: bool) -> Option<PaymentOutcome> {
    let request = GetPaymentRequest {
        compare: false,
        tx_id: tx_id.to_owned(),
    };
    let found = node.look::<GetPaymentResponse>("RequestService/GetPayment", request, fresh);
    match found.await {
        Ok((found, _)) => Some(found.outcome.unwrap_or_default()),
        Err(problem) if problem.reason == reasons::UNKNOWN_TRANSACTION => {
            // A node that is cut off does not know what the others have requested or paid since.
            let rules =
                node.look::<GetRulesResponse>("VoteService/GetRules", GetRulesRequest {}, fresh);
            match rules.await {
                Ok((rules, _)) if !rules.may_be_outdated => None,
                _ => Some(PaymentOutcome::default()),
            }
        }
        Err(_) => Some(PaymentOutcome::default()),
    }
}

/// Adds to an id that will never be paid what the caller's other accounts say of it.
pub(super) async fn ask_other_accounts(view: &View, outcome: &mut PaymentOutcome) {
    let others = other_accounts(view, outcome);
    let questions = others
        .iter()
        .map(|node| ask(node, &outcome.tx_id, view.fresh));
    let answers = join_all(questions).await;
    for (node, there) in others.iter().zip(answers) {
        add_account(outcome, &node.account, there.as_ref());
    }
}

/// Names the other accounts as unchecked, for a list that is too long to ask them about each row.
pub(super) fn leave_other_accounts_unchecked(view: &View, outcome: &mut PaymentOutcome) {
    for node in other_accounts(view, outcome) {
        add_account(outcome, &node.account, Some(&PaymentOutcome::default()));
    }
}

//! Shows the payees that are proposed and not added yet.

use std::collections::{BTreeMap, BTreeSet};

use maud::{Markup, html};
use quorate_invoice::listed;
use quorate_protocol::wire::{ListPayeeProposalsResponse as List, PayeeProposal, PayeeState};

use super::{adding, ticks};
use crate::pages::{View, passkeys};

fn is_pending(payee: &PayeeProposal) -> bool {
    !matches!(payee.state(), PayeeState::Added | PayeeState::Stopped)
}

/// One notice about all pending payees of an account, or nothing if it has none.
pub(in crate::pages) fn pending_payees(view: &View, list: &List) -> Markup {
    let pending = Vec::from_iter(list.proposals.iter().filter(|payee| is_pending(payee)));
    let proposers = BTreeSet::from_iter(pending.iter().map(|payee| &payee.proposed_by));
    let unconfirmed = pending.iter().filter(|payee| payee.confirmed_by.is_empty());
    let unconfirmed = unconfirmed.count();
    let times = pending.iter().map(|payee| payee.effective_ms);
    let first_ms = times.filter(|ms| *ms > 0).min();
    html! {
        @if let [only] = pending[..] {
            p .notice.warn {
                (view.prefix()) (only.proposed_by) " has proposed the new payee " strong { bdi { (only.name) } } ". "
                @if unconfirmed > 0 { "A second person must confirm it. " }
                @if let Some(ms) = first_ms { "It takes effect on " (view.time(ms)) ". " }
                a href=(view.top("./payees")) { "Check its address" }
            }
        } @else if !pending.is_empty() {
            p .notice.warn {
                (view.prefix()) (listed(&proposers, 3)) @if proposers.len() == 1 { " has" } @else { " have" }
                " proposed " strong { (pending.len()) " new payees" } ". "
                @if unconfirmed == pending.len() { "A second person must confirm them. " }
                @else if unconfirmed > 0 { "A second person must confirm " (unconfirmed) " of them. " }
                @if let Some(ms) = first_ms { "The first takes effect on " (view.time(ms)) ". " }
                a href=(view.top("./payees")) { "Check their addresses" }
            }
        }
    }
}

/// The pending payees of an account. Those with the same people and state share a card.
pub(super) fn cards(view: &View, list: &List) -> Markup {
    let mut groups = BTreeMap::<_, Vec<_>>::new();
    for payee in list.proposals.iter().filter(|payee| is_pending(payee)) {
        let key = (payee.state, &payee.proposed_by, &payee.confirmed_by);
        groups.entry(key).or_default().push(payee);
    }
    for group in groups.values_mut() {
        group.sort_by_cached_key(|payee| (payee.warnings.is_empty(), payee.name.to_lowercase()));
    }
    html! {
        @for group in groups.values() {
            @if let [only] = group[..] { (adding::card(view, list, only)) } @else { (shared_card(view, list, group)) }
        }
    }
}

fn shared_card(view: &View, list: &List, payees: &[&PayeeProposal]) -> Markup {
    let first = payees[0];
    let confirms = adding::may_confirm(view, list, first);
    let first_ms = payees
        .iter()
        .map(|payee| payee.effective_ms)
        .min()
        .unwrap_or_default();
    // The buttons that stop belong to another form, so that the Enter key never presses one.
    let stop_form = format!("stop-{}", first.id);
    let stop = |payee: &PayeeProposal| {
        html! {
            @if adding::may_stop(view, payee) {
                button .quiet form=(stop_form) name="id" value=(payee.id) aria-label={ "Stop " (payee.name) } { "Stop" }
            }
        }
    };
    html! {
        form #(stop_form) hidden method="post" action=(view.link("./stop-payee")) {}
        form .card.plain.payee-list method="post" action=(view.link("./payees")) data-keep="payee-list" data-passkey=[confirms.then(|| view.link(ticks::CHALLENGE))] {
            h2 { (payees.len()) " new payees " span .badge.open { "Not added yet" } }
            dl .facts {
                dt { "Get paid" } dd { (view.network()) @if !view.accounts.is_empty() { ", from " (view.node.account) } }
                dt { "Proposed by" } dd { (first.proposed_by) }
                @if !first.confirmed_by.is_empty() { dt { "Confirmed by" } dd { (first.confirmed_by) } }
                @if first_ms > 0 { dt { "Take effect" } dd { (view.time(first_ms)) " at the earliest" } }
            }
            @if confirms {
                p { "Check each whole address with its payee, on a phone number that you already had. Untick those that you have not checked, and they keep waiting." }
                (ticks::list(payees, stop))
                (passkeys::trouble())
                div .actions { button { "Confirm the ticked payees" } }
            } @else {
                p { @match first.state() {
                    _ if !list.obstacle.is_empty() => { (list.obstacle) }
                    PayeeState::Proposed => { "A second person must confirm them." }
                    PayeeState::Announced => { "Check the addresses in the announcement on your notification channel." }
                    _ => { (first.detail) }
                } }
                ul .items { @for payee in payees { li { (ticks::shown(payee)) (stop(payee)) (ticks::warnings(payee)) } } }
            }
        }
    }
}

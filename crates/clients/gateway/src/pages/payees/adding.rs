//! The forms that propose, confirm and stop a new payee. The node makes every check.

use std::sync::Arc;

use axum::extract::Query;
use axum::response::Redirect;
use axum::{Extension, Form, Json};
use maud::{Markup, html};
use quorate_protocol::wire::{
    CreatePayeeChallengeRequest, CreatePayeeChallengeResponse, ListPayeeProposalsRequest,
    ListPayeeProposalsResponse as List, PayeeProposal, PayeeState, SignPayeeRequest,
    StopPayeeRequest,
};
use quorate_protocol::words::span;

use crate::api::Pairs;
use crate::error::Problem;
use crate::node::Node;
use crate::pages::{Page, View, field, passkeys, problem, words};

pub(super) fn may_add(view: &View, list: &List) -> bool {
    list.obstacle.is_empty()
        && view.node.person.is_some()
        && view.requests()
        && list.people.contains(&view.me.name)
}

pub(super) fn may_confirm(view: &View, list: &List, it: &PayeeProposal) -> bool {
    may_add(view, list) && it.state() == PayeeState::Proposed && it.proposed_by != view.me.name
}

pub(super) fn may_stop(view: &View, it: &PayeeProposal) -> bool {
    view.approves()
        || view.requests() && [&it.proposed_by, &it.confirmed_by].contains(&&view.me.name)
}

/// The link to the form, or whom to ask instead.
pub(super) fn offer(view: &View, list: &List) -> Markup {
    html! {
        @if may_add(view, list) {
            p { a .button href=(view.link("./add-payee")) { "Add a payee" @if !view.accounts.is_empty() { " on " (view.node.account) } } }
        } @else if view.node.is_operator && list.people.is_empty() {
            p .faint {
                (view.prefix())
                "As the operator, you add a payee to the file " code { "address-book.toml" } " in the node's data directory. "
                "Your policy can also let two colleagues add payees here."
            }
        } @else {
            p .faint {
                (view.prefix())
                @if list.obstacle.is_empty() { "To add a payee, ask two of these colleagues, who need their passkeys: " (list.people.join(", ")) "." }
                (list.obstacle)
            }
        }
    }
}

/// Shows a payee, and has the fields that name exactly what is shown.
fn shown(view: &View, it: &PayeeProposal) -> Markup {
    html! {
        @for (name, value) in [("id", &it.id), ("name", &it.name), ("address", &it.address)] { input type="hidden" name=(name) value=(value); }
        dl .facts {
            dt { "Address" } dd { span .address { (it.address) } }
            dt { "Gets paid" } dd { (view.network()) @if !view.accounts.is_empty() { ", from " (view.node.account) } }
            @if !it.id.is_empty() { dt { "Proposed by" } dd { (it.proposed_by) } }
            @if !it.confirmed_by.is_empty() { dt { "Confirmed by" } dd { (it.confirmed_by) } }
            @if it.effective_ms > 0 { dt { "Takes effect" } dd { (view.time(it.effective_ms)) " at the earliest" } }
        }
        @for warning in &it.warnings { p .notice.warn { "Take care: " bdi { (warning.message) } "." } }
    }
}

/// A pending payee.
pub(super) fn card(view: &View, list: &List, it: &PayeeProposal) -> Markup {
    let confirms = may_confirm(view, list, it);
    let stops = may_stop(view, it);
    html! {
        form .card method="post" action=(view.link("./payees")) data-passkey=[confirms.then(|| view.link("./payee-challenge"))] {
            h2 { bdi { (it.name) } " " span .badge.open { "Not added yet" } }
            (shown(view, it))
            p { @if confirms { "Check the whole address with the payee, on a phone number that you already had." } @else { (it.detail) } }
            @if confirms { (passkeys::trouble()) }
            div .actions {
                @if confirms { button { "Confirm this payee" } }
                @if stops { button .quiet formaction=(view.link("./stop-payee")) { "Stop" } }
            }
        }
    }
}

async fn checked(node: &Node, form: &Pairs) -> Result<CreatePayeeChallengeResponse, Problem> {
    let [name, address, id] = ["name", "address", "id"].map(|it| field(form, it).trim().to_owned());
    let request = CreatePayeeChallengeRequest { name, address, id };
    Ok(node.client.create_payee_challenge(request).await?)
}

/// The form, and its review once the node accepts what was typed. A review stores nothing.
pub(super) async fn form(mut view: View, Query(mut query): Query<Pairs>) -> Page {
    view.is_live = false;
    query.retain(|it| it.0 != "id");
    let list: List = view
        .look(
            "PeopleService/ListPayeeProposals",
            ListPayeeProposalsRequest {},
        )
        .await?;
    if !may_add(&view, &list) {
        return view.show("Add a payee", &offer(&view, &list));
    }
    let typed = ["name", "address"].map(|it| (it, field(&query, it)));
    let review = match field(&query, "review") {
        "" => Ok(None),
        _ => checked(&view.node, &query).await.map(|it| it.proposal),
    };
    let main = html! {
        @if let Ok(Some(it)) = &review {
            form .card method="post" action="./payees" data-passkey="./payee-challenge" {
                h2 { bdi { (it.name) } }
                (shown(&view, it))
                (passkeys::trouble())
                div .actions { button { "Propose this payee" } a .button href=(words::url("./add-payee", &typed)) { "Change" } }
            }
        } @else {
            @if let Err(refusal) = &review { (problem::notice(refusal)) }
            form .card.fields data-keep="payee" {
                label { "Name" input name="name" value=(typed[0].1) required autocomplete="off"; }
                label { "Address" input name="address" value=(typed[1].1) required autocomplete="off" autocapitalize="none" spellcheck="false"; }
                div .actions { button name="review" value="1" { "Review" } }
            }
        }
        p .faint {
            "After a colleague has confirmed it, the address is announced on your notification channel, and takes effect "
            (span(list.delay_ms)) " later. Other trustees keep their own payees."
            @if view.has_chain_memos() { " If the payee needs a chain memo, as exchanges do, ask your operator to add it instead." }
        }
    };
    view.show("Add a payee", &main)
}

pub(super) async fn challenge(
    Extension(node): Extension<Arc<Node>>,
    Form(form): Form<Pairs>,
) -> Result<Json<serde_json::Value>, Problem> {
    Ok(passkeys::offer(
        checked(&node, &form).await?.challenge.unwrap_or_default(),
    ))
}

pub(super) async fn sign(view: View, Form(form): Form<Pairs>) -> Result<Redirect, Problem> {
    let assertion = Some(passkeys::assertion(&form)?);
    let request = SignPayeeRequest { assertion };
    view.node.client.sign_payee(request).await?;
    // A run can have more to save, on this account or on another.
    let next = match ["by", "expires"].map(|name| (name, field(&form, name))) {
        [(_, ""), _] => "./payees?signed=1".to_owned(),
        run => words::url("./save-payees", &run),
    };
    Ok(Redirect::to(&view.top(&next)))
}

pub(super) async fn stop(view: View, Form(form): Form<Pairs>) -> Result<Redirect, Problem> {
    let (id, reason) = (field(&form, "id").to_owned(), String::new());
    let next = view.top(&words::url("./payees", &[("stopped", &id)]));
    let request = StopPayeeRequest { id, reason };
    view.node.client.stop_payee(request).await?;
    Ok(Redirect::to(&next))
}

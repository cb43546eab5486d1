//! A list of payees with ticks, for which one passkey signature counts.

use std::sync::Arc;

use axum::{Extension, Form, Json};
use maud::{Markup, html};
use quorate_protocol::wire::{CreatePayeeListChallengeRequest, PayeeProposal, ShownPayee};
use serde_json::{Value, json};

use crate::api::Pairs;
use crate::error::Problem;
use crate::node::Node;
use crate::pages::passkeys;

/// Where the form of such a list gets its challenge.
pub(super) const CHALLENGE: &str = "./payee-list-challenge";

/// A name with its whole address.
pub(super) fn shown(payee: &PayeeProposal) -> Markup {
    html! { span .grow { strong { bdi { (payee.name) } } " " span .address { (payee.address) } } }
}

pub(super) fn warnings(payee: &PayeeProposal) -> Markup {
    html! { @for warning in &payee.warnings { p .notice.warn.small { "Take care: " bdi { (warning.message) } "." } } }
}

/// Each tick names exactly what its row shows. A payee with a warning starts unticked.
pub(super) fn list(payees: &[&PayeeProposal], beside: impl Fn(&PayeeProposal) -> Markup) -> Markup {
    let ticked = payees
        .iter()
        .filter(|payee| payee.warnings.is_empty())
        .count();
    html! {
        @if payees.len() > 1 {
            label .scripted.all {
                input type="checkbox" data-all checked[ticked == payees.len()] aria-label="Tick all";
                span { span data-count { (ticked) } " of " (payees.len()) " ticked" }
            }
        }
        ul .items { @for payee in payees { li {
            label .grow {
                input type="checkbox" name="pick" value=(json!([payee.id, payee.name, payee.address])) checked[payee.warnings.is_empty()];
                (shown(payee))
            }
            (beside(payee))
            (warnings(payee))
        } } }
    }
}

pub(super) async fn challenge(
    Extension(node): Extension<Arc<Node>>,
    Form(form): Form<Pairs>,
) -> Result<Json<Value>, Problem> {
    let mut payees = Vec::new();
    for (_, tick) in form.iter().filter(|(name, _)| name == "pick") {
        let [id, name, address]: [String; 3] = serde_json::from_str(tick)
            .map_err(|_| Problem::invalid("the list of payees is damaged. Load the page again"))?;
        payees.push(ShownPayee { name, address, id });
    }
    let request = CreatePayeeListChallengeRequest { payees };
    let made = node.client.create_payee_list_challenge(request).await?;
    Ok(passkeys::offer(made.challenge.unwrap_or_default()))
}

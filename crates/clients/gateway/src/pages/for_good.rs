//! Lets an operator give a reference up at any stage, and overrule its own give-up.

use axum::response::{IntoResponse as _, Response};
use maud::{Markup, html};
use quorate_invoice::Finding;
use quorate_protocol::wire::{
    GetPaymentRequest, GetPaymentResponse, GiveUpForGoodRequest, OverruleGiveUpRequest, Payment,
    Prospect,
};
use quorate_protocol::{TxId, command, reasons};

use super::words::{payment_url, url};
use super::{View, payment, prospect};
use crate::error::Problem;

/// What a payment's page tells an operator about giving it up.
pub(super) fn offer(view: &View, payment: &Payment, said: &Prospect) -> Markup {
    if !view.operates() || said.missing_give_ups == 0 {
        return html! {};
    }
    let tx_id = &payment.tx_id;
    let link = |act| url("./act", &[("do", act), ("tx_id", tx_id)]);
    let mut warnings = payment.warnings.iter();
    let is_given_up = said.given_up_by.contains(&view.rules.node_id)
        || warnings.any(|warning| warning.reason == Finding::GivenUp);
    let account = view.account_name();
    let line = match said.has_nonce {
        true => command!(on account, "quorate give-up {}", tx_id),
        false => command!(on account, "quorate give-up {} --for-good", tx_id),
    };
    html! {
        div #give-up .small {
            p { "An operator gives it up with " code { (line.line()) } "." }
            @if view.node.is_operator { p .actions {
                @if said.has_nonce { a .button href=(link("give-up")) { "Give up…" } }
                @else { a .button href=(link("give-up-for-good")) { "Give up for good…" } }
                @if is_given_up { a .button href=(link("overrule-give-up")) { "Overrule our give-up…" } }
            } }
        }
    }
}

async fn look_up(view: &mut View, tx_id: &str) -> Result<GetPaymentResponse, Problem> {
    let request = GetPaymentRequest {
        compare: false,
        tx_id: tx_id.to_owned(),
    };
    view.look("RequestService/GetPayment", request).await
}

/// Every value under the id, because a give-up covers all of them.
fn payments(view: &View, found: &GetPaymentResponse) -> Markup {
    let said = found.outcome.iter().flat_map(|outcome| &outcome.prospect);
    html! {
        @for one in &found.payments {
            p { @if quorate_invoice::text::of_payment(one).is_none() { strong { (payment::heading(view, one)) } } @else { (view.describe(one)) } }
        }
        @for said in said { (prospect::notice(said, "", false)) }
    }
}

fn ask(view: &View, title: &str, tx_id: &str, text: &Markup) -> Response {
    let main = html! {
        (text)
        form method="post" { button .danger { (title) } a .button href=(payment_url(tx_id)) { "Back" } }
    };
    view.show(&format!("{title}?"), &main).into_response()
}

fn back(tx_id: &str) -> Markup {
    html! { p { a href=(payment_url(tx_id)) { "Back to " (tx_id) } } }
}

pub(super) async fn confirm(view: &mut View, tx_id: &str) -> Result<Response, Problem> {
    let mut found = look_up(view, tx_id).await?;
    if let Some(outcome) = &mut found.outcome {
        prospect::ask_other_accounts(view, outcome).await;
    }
    let text = html! {
        (payments(view, &found))
        p { (view.rules.node_id) " agrees that the reference " (tx_id) " is never paid, with any amount or payee. From now on, your node neither approves it nor votes for it." }
        p .notice.warn {
            "When " (view.summary().threshold) " trustees have given it up, the reference can never be used again. "
            "Until then, the others can still pay it. If it gets its nonce first, a cancellation competes with the payment."
        }
    };
    Ok(ask(
        view,
        &format!("Give up {tx_id} for good"),
        tx_id,
        &text,
    ))
}

pub(super) async fn carry_out(view: &View, tx_id: String) -> Result<Response, Problem> {
    let request = GiveUpForGoodRequest {
        tx_id: tx_id.clone(),
        even_if_unknown: false,
    };
    let done = view.node.client.give_up_for_good(request).await?;
    let cancellation = done.cancellation.unwrap_or_default();
    let prospect = prospect::after_stop(view, done.outcome).await;
    let main = html! {
        (prospect)
        @if !cancellation.warning.is_empty() {
            p .notice.warn { (cancellation.warning) " " a href={ "./act?do=give-up&tx_id=" (cancellation.tx_id) } { "Choose now" } }
        }
        (back(&tx_id))
    };
    let title = format!("Your company has given {tx_id} up");
    Ok(view.show(&title, &main).into_response())
}

pub(super) async fn confirm_overrule(view: &mut View, tx_id: &str) -> Result<Response, Problem> {
    // Anybody can make a link to here, so only an id goes into the sentences.
    TxId::new(tx_id).map_err(Problem::invalid)?;
    let mut found = match look_up(view, tx_id).await {
        // An operator can have given up an id that nobody has requested.
        Err(problem) if problem.reason == reasons::UNKNOWN_TRANSACTION => Default::default(),
        found => found?,
    };
    if let Some(outcome) = &mut found.outcome {
        prospect::ask_other_accounts(view, outcome).await;
    }
    let text = html! {
        (payments(view, &found))
        p .notice.warn {
            "Your node can then approve " (tx_id) " and vote for it again, and your policy may do so at once. "
            "Do not overrule the give-up if the payment was refunded or made in another way, because it would then be paid twice."
        }
    };
    let title = format!("Overrule the give-up of {tx_id}");
    Ok(ask(view, &title, tx_id, &text))
}

pub(super) async fn overrule(view: &View, tx_id: String) -> Result<Response, Problem> {
    let request = OverruleGiveUpRequest { tx_id };
    let done = view.node.client.overrule_give_up(request).await?;
    let mut outcome = done.outcome.unwrap_or_default();
    prospect::ask_other_accounts(view, &mut outcome).await;
    let main = html! {
        @if let Some(said) = &outcome.prospect { (prospect::notice(said, "", false)) }
        @if done.may_still_count {
            p .notice.warn { "The other trustees may already have your give-up, and it then still counts. Tell them that you want the payment after all." }
        }
        (back(&done.tx_id))
    };
    let title = match done.overruled {
        true => "Your give-up is overruled",
        false => "Your node had no give-up to overrule",
    };
    Ok(view.show(title, &main).into_response())
}

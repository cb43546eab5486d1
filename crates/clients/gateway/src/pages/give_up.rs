//! Lets an operator give a payment up, and choose what becomes of the payments that are related to it.

use axum::response::{IntoResponse as _, Response};
use maud::html;
use quorate_protocol::TxId;
use quorate_protocol::wire::{GiveUpRequest, RelatedChoice, ResolveRelatedRequest};
use quorate_protocol::words::relation;

use super::words::{ballot_url, choice, table};
use super::{View, prospect};
use crate::error::Problem;

fn without_choice(tx_id: &str) -> ResolveRelatedRequest {
    ResolveRelatedRequest {
        tx_id: tx_id.into(),
        ..ResolveRelatedRequest::default()
    }
}

pub(super) async fn confirm(view: &mut View, tx_id: &str) -> Result<Response, Problem> {
    let mut ballot = view.ballot(tx_id).await?;
    // The node gives up the current try, so the page must show that try's value.
    if !ballot.continued_as.is_empty() {
        ballot = view.ballot(&ballot.continued_as).await?;
    }
    let (rules, title) = (view.summary(), format!("Give up {tx_id}"));
    let is_rules = TxId::new(tx_id).is_ok_and(|it| it.is_rules());
    // An older node cannot list them, which must not prevent a cancellation.
    let client = &view.node.client;
    let listed = client.resolve_related(without_choice(tx_id)).await;
    let related = listed.as_ref().map_or(&[][..], |it| &it.related);
    let rows = related.iter().map(|it| {
        let choose = html! {
            @if it.choice() == RelatedChoice::GiveUp { "You have given it up." }
            @else {
                select name=(it.tx_id) aria-label={ "Your choice for " (it.tx_id) } {
                    @if it.choice() != RelatedChoice::LetPay { option value="" { "Choose later" } }
                    option value="pay" { "Let it be paid" }
                    option value="give-up" { "Give it up too" }
                }
            }
        };
        let link = html! { a href=(ballot_url(&it.tx_id)) { (it.tx_id) } };
        (
            "",
            [
                link,
                html! { (it.description) },
                html! { (relation(it)) },
                choose,
            ],
        )
    });
    let main = html! {
        p { (view.rules.node_id) " agrees to cancel this order: " strong { (choice(rules.encoding(), ballot.value.as_ref())) } ". That cannot be taken back." }
        p .notice.warn {
            "When " (rules.threshold) " trustees have approved, a cancellation competes with the payment for its nonce. "
            "Until the ballot is FAILED the payment may still be made. "
            @if is_rules { "Once it is FAILED, you can propose the change again." }
            @else { "Do not repeat it before then, and follow the advice on its page afterwards." }
        }
        @if listed.is_err() { p .notice.warn { "The node has not listed the payments that come before this one. They can hold the cancellation up." } }
        form method="post" {
            @if !related.is_empty() {
                h2 { "Related payments" }
                p { "These payments can still be made, and the cancellation can make that happen sooner. During a pause, the cancellation may wait until you choose." }
                @if related.len() > 1 {
                    label .scripted { "One choice for all" select data-every {
                        option value="" { "Choose later" } option value="pay" { "Let them be paid" } option value="give-up" { "Give them up too" }
                    } }
                }
                (table(["Payment", "Amount and payee", "Relation", "Your choice"], rows))
            }
            button { (title) } a .button href=(ballot_url(tx_id)) { "Back" }
        }
    };
    Ok(view.show(&format!("{title}?"), &main).into_response())
}

pub(super) async fn carry_out(
    view: &View,
    tx_id: String,
    body: &[u8],
) -> Result<Response, Problem> {
    let form: Vec<(String, String)> =
        serde_urlencoded::from_bytes(body).map_err(Problem::invalid)?;
    let with = |choice| {
        Vec::from_iter(
            form.iter()
                .filter(|it| it.1 == choice)
                .map(|it| it.0.clone()),
        )
    };
    let request = ResolveRelatedRequest {
        tx_id: tx_id.clone(),
        give_up: with("give-up"),
        let_pay: with("pay"),
    };
    if request != without_choice(&tx_id) {
        view.node.client.resolve_related(request.clone()).await?;
    }
    let done = view.node.client.give_up(GiveUpRequest { tx_id }).await?;
    let prospect = prospect::after_stop(view, done.outcome).await;
    let main = html! {
        (prospect)
        p .notice { (done.acts_by.len()) " of the " (done.threshold) " trustees needed have given it up: " (done.acts_by.join(", ")) "." }
        @if !request.give_up.is_empty() { p { "You have also given up " (request.give_up.join(", ")) "." } }
        @if !request.let_pay.is_empty() { p { "You let these be paid: " (request.let_pay.join(", ")) "." } }
        @if !done.warning.is_empty() {
            p .notice.warn { (done.warning) " " a href={ "./act?do=give-up&tx_id=" (done.tx_id) } { "Choose now" } }
        }
        p { a href=(ballot_url(&done.tx_id)) { "Back to " (done.tx_id) } }
    };
    Ok(view.show("Signed", &main).into_response())
}

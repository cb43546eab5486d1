//! The page of one transaction id: its requests, the trustees' answers, and its ballots.

use axum::extract::Query;
use maud::{Markup, html};
use quorate_protocol::wire::{
    Ballot, GetPaymentRequest, GetPaymentResponse, Payment, RequestAct, ReviewResponse,
};
use quorate_review::{exact, is_open, warnings_of};

use super::ballot::Which;
use super::review::pick;
use super::words::{
    advice, amount, badge, ballot_url, copyable, count, memo, moment, outcome, payee, state,
    status, table, warnings,
};
use super::{Page, View, calls, policy, rules};
use crate::error::Problem;

pub(super) async fn page(mut view: View, Query(Which { tx_id }): Query<Which>) -> Page {
    let request = GetPaymentRequest {
        tx_id: tx_id.clone(),
    };
    let GetPaymentResponse { payments, ballots } =
        view.look("RequestService/GetPayment", request).await?;
    let open: Vec<_> = payments.iter().filter(|it| is_open(it)).collect();
    // A review asks the chain, so an automatic refresh does not repeat it.
    let mut reviews = Vec::new();
    for payment in open.iter().filter(|_| view.fresh) {
        let reviewed = view
            .node
            .session()
            .review(&[exact(payment, "")])
            .await
            .map_err(Problem::from);
        reviews.push((payment, reviewed));
    }
    let is_paid = |it: &Payment| it.status == "CONFIRMED" && !it.transaction_hash.is_empty();
    let first = payments.first().map_or("unknown", |it| &it.status);
    let main = html! {
        div #payment data-live data-final[payments.iter().any(is_paid)] data-spoken={ (tx_id) " is " (first) } {
            @if open.len() > 1 {
                p .notice.bad { (open.len()) " different requests have this id, and at most one of them is paid. Compare each with your own records." }
            }
            @for payment in &payments { section { (facts(&view, payment, &ballots)) } }
            @if !ballots.is_empty() {
                h2 { "Tries" }
                (table(["Ballot", "State", "Reason", "Opened"], ballots.iter().map(|it| ("", [
                    html! { a href=(ballot_url(&it.tx_id)) { (it.tx_id) } },
                    html! { (state(it.state())) (outcome(it.failure(), it.undone_ms)) },
                    html! { (it.reason) },
                    moment(it.opened_ms),
                ]))))
            }
        }
        @if !reviews.is_empty() {
            div #review {
                h2 { "Review" }
                p .faint { "Your node made these checks at " (moment(view.rules.server_time_ms)) "." }
                @for (payment, reviewed) in &reviews {
                    @if reviews.len() > 1 { p .value { (view.describe(payment)) } }
                    (findings(reviewed))
                }
            }
        }
    };
    view.show(&tx_id, &main)
}

fn findings(reviewed: &Result<ReviewResponse, Problem>) -> Markup {
    let reviewed = match reviewed {
        Ok(reviewed) => reviewed,
        Err(problem) => {
            return html! { p .notice.warn { "The request could not be reviewed: " (problem.message) } };
        }
    };
    let payments = reviewed.reviews.iter().flat_map(|it| &it.payment);
    let own = payments.clone().flat_map(warnings_of);
    let all: Vec<_> = own.chain(&reviewed.warnings).cloned().collect();
    html! {
        @if all.is_empty() { p { "There are no warnings." } } @else { (warnings(&all)) }
        @for payment in payments { (calls::effects(payment)) }
    }
}

fn facts(view: &View, payment: &Payment, ballots: &[Ballot]) -> Markup {
    let (request, own) = (payment.request.as_ref(), payment.own_answer());
    let ballot = ballots.iter().find(|it| it.tx_id == payment.ballot_id);
    let explorer = ballot.and_then(|it| it.submission.as_ref());
    let explorer = explorer
        .map(|it| &it.explorer_url)
        .filter(|url| url.starts_with("http"));
    html! {
        p .standing {
            (status(&payment.status)) (outcome(payment.failure(), payment.undone_ms)) " " (payment.waits_for)
            @if own == RequestAct::Approve { " " (badge("good", "you approved")) }
            @if own == RequestAct::Decline { " " (badge("warn", "you declined")) }
        }
        (advice(&payment.advice))
        @if let Some(due) = &payment.due_vote {
            p .notice.warn { "Your vote in the ballot " (due.tx_id) " is due. Your node does not hold the vote key, so sign the vote on the machine that has it." }
        }
        (warnings(payment.warnings.iter().filter(|it| it.reason == "DECLINED")))
        (policy::ruling(payment))
        (rules::change(view, &payment.tx_id, payment.value.as_ref()))
        dl {
            @if payment.payee.is_empty() {
                dt { "Value" } dd .value { (view.describe(payment)) }
            } @else {
                dt { "Amount" } dd { strong { (amount(&payment.amount, &payment.asset)) } }
                dt { "Payee" } dd { (payee(payment)) }
                @if !payment.token.is_empty() { dt { "Token" } dd { (copyable(&payment.token, "token's address")) } }
            }
            @if let Some(request) = request {
                @if !request.memo.is_empty() { dt { "Memo" } dd { (memo(&request.memo)) " " (badge("", "unverified")) } }
                dt { "Requested" } dd { "by " (request.requested_by) " at " (moment(request.opened_ms)) }
                @if !request.closed { dt { "Expires" } dd { (moment(request.expires_ms)) } }
                dt { "Approved by" }
                dd {
                    @if payment.approved_by.is_empty() { "nobody" } @else { (payment.approved_by.join(", ")) }
                    span .faint { " (it needs " (count(request.threshold as usize, "approval")) ")" }
                }
                @for decline in &request.declines { dt { "Declined by" } dd { (decline.node_id) " " (memo(&decline.reason)) } }
                @if request.retry_ms > view.rules.server_time_ms { dt { "Next try" } dd { (moment(request.retry_ms)) } }
            } @else {
                dt { "Voted for by" } dd { (payment.approved_by.join(", ")) span .faint { " (direct votes, without a request)" } }
            }
            @if !payment.transaction_hash.is_empty() {
                dt { "Transaction" }
                dd {
                    (copyable(&payment.transaction_hash, "hash"))
                    @if let Some(url) = explorer { " " a href=(url) rel="noreferrer" { "Open in the block explorer" } }
                }
            }
            @if payment.block_number > 0 {
                dt { "Block" } dd { (payment.block_number) @if payment.block_time_ms > 0 { " at " (moment(payment.block_time_ms)) } }
            }
            dt { "Id" } dd { (copyable(&payment.tx_id, "id")) }
            @if request.is_some() { dt { "Digest" } dd { (copyable(&hex::encode(&payment.digest), "digest")) } }
        }
        (calls::list(payment))
        @if payment.advice.contains("--replace") {
            form method="post" action="./new" {
                input type="hidden" name="days" value="7";
                button .quiet name="replace" value=(payment.tx_id) { "Replace…" }
            }
        }
        @if is_open(payment) {
            form method="post" action="./review" {
                input type="hidden" name="pick" value=(pick(payment, ""));
                @if own != RequestAct::Approve { button name="act" value="approve" { "Approve…" } }
                @if own != RequestAct::Decline { button .quiet name="act" value="decline" { "Decline…" } }
                @if own != RequestAct::Unspecified { button .quiet name="act" value="withdraw" { "Withdraw…" } }
            }
        }
    }
}

//! The page of one transaction id: its requests, the trustees' answers, and its ballots.

use axum::extract::Query;
use maud::{Markup, html};
use quorate_invoice::warning::decisive;
use quorate_invoice::{Finding, Status};
use quorate_protocol::wire::{Ballot, GetPaymentRequest, GetPaymentResponse, Payment, RequestAct};
use quorate_review::{Plan, Source, exact, is_open, is_unconfirmed};

use super::ballot::Which;
use super::review::{self, pick};
use super::words::{
    advice, amount, badge, ballot_url, copyable, memo, moment, outcome, payee, payment_url, state,
    table, warnings,
};
use super::{Page, View, answers, calls, policy, rules};
use crate::error::Problem;

const DAY_MS: u64 = 86_400_000;

pub(super) async fn page(mut view: View, Query(Which { tx_id }): Query<Which>) -> Page {
    let request = GetPaymentRequest {
        compare: true,
        tx_id: tx_id.clone(),
    };
    let GetPaymentResponse { payments, ballots } =
        view.look("RequestService/GetPayment", request).await?;
    let open: Vec<_> = payments.iter().filter(|it| is_open(it)).collect();
    // A review asks the chain, so an automatic refresh does not repeat it.
    let mut reviews = Vec::new();
    for payment in open.iter().filter(|_| view.fresh) {
        let items = [exact(payment, "")];
        let plan = Plan::new(
            view.node.session(),
            RequestAct::Approve,
            Source::Named(&items),
        );
        reviews.push((payment, plan.await.map_err(Problem::from)));
    }
    // A passkey's own prompt is the confirmation, so its holder approves on this page.
    let is_direct = view.node.person.is_some() && open.len() == 1;
    let is_paid =
        |it: &Payment| Status::of(it) == Status::Confirmed && !it.transaction_hash.is_empty();
    let first = payments
        .first()
        .map_or("unknown", |it| answers::plain(&view, it));
    let main = html! {
        div #payment data-live data-reviewed=(open.iter().map(|it| version(it)).collect::<String>()) data-final[payments.iter().any(is_paid)] data-spoken={ (tx_id) ": " (first) } {
            @if open.len() > 1 {
                p .notice.bad { (open.len()) " different requests have this id, and at most one of them is paid. Compare each with your own records." }
            }
            @for payment in &payments {
                // A correction takes the place of what was cancelled.
                @if Status::of(payment) == Status::Cancelled && !std::ptr::eq(payment, &payments[0]) {
                    section { p .faint { "An earlier request with this id was cancelled: " (view.describe(payment)) ", requested at " (moment(payment.opened_ms)) } }
                } @else {
                    section { (facts(&view, payment, &ballots, is_direct)) }
                }
            }
            @if !ballots.is_empty() && (view.node.person.is_none() || ballots.len() > 1) {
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
                    @match reviewed {
                        Ok(plan) => (review::findings(&view, plan, is_direct && answers::may_approve(&view, payment))),
                        Err(problem) => p .notice.warn { "The request could not be reviewed: " (problem.message) },
                    }
                }
            }
        }
    };
    view.show(&tx_id, &main)
}

/// Changes whenever a review of the request becomes outdated, so that `live.js` removes that review.
fn version(payment: &Payment) -> String {
    let request = payment
        .request
        .as_ref()
        .map(|it| (it.expires_ms, &it.declines));
    let warnings = Vec::from_iter(decisive(payment).map(|it| &it.reason));
    let facts = format!(
        "{:?}",
        (&payment.digest, request, payment.own_answer, warnings)
    );
    blake3::hash(facts.as_bytes()).to_hex()[..8].to_owned()
}

fn facts(view: &View, payment: &Payment, ballots: &[Ballot], is_direct: bool) -> Markup {
    let (request, missing) = (payment.request.as_ref(), answers::missing(view, payment));
    let ballot = ballots.iter().find(|it| it.tx_id == payment.ballot_id);
    let explorer = ballot.and_then(|it| it.submission.as_ref());
    let explorer = explorer
        .map(|it| &it.explorer_url)
        .filter(|url| url.starts_with("http"));
    html! {
        p .standing {
            (answers::status(view, payment))
            @if let Some(own) = answers::own_badge(view, payment) { " " (own) }
            @if Status::of(payment) == Status::Submitted { " It is approved, and can no longer be withdrawn. It waits for the chain." }
            @else if Status::of(payment) == Status::ThresholdReached { " The trustees' nodes are signing it." }
            @else if missing.is_none() { " " (payment.waits_for) }
        }
        @if is_unconfirmed(payment) { p .faint { "For operators: " (payment.waits_for) } }
        (advice(&payment.advice))
        @if let Some(due) = &payment.due_vote {
            p .notice.warn { "Your vote in the ballot " (due.tx_id) " is due. Your node does not hold the vote key, so sign the vote on the machine that has it." }
        }
        // An automatic refresh has no review, and removes one that lacks these warnings.
        div .current { (warnings(quorate_review::merged(decisive(payment)).iter().filter(|it| is_open(payment) && it.reason != Finding::Declined))) }
        (warnings(payment.warnings.iter().filter(|it| it.reason == Finding::Declined)))
        (rules::change(view, &payment.tx_id, payment.value.as_ref()))
        dl {
            @if payment.payee.is_empty() {
                dt { "Value" } dd .value { (view.describe(payment)) }
            } @else {
                dt { "Amount" } dd { strong { (amount(&payment.amount, &payment.asset, &payment.token)) } }
                dt { "Payee" } dd { (payee(payment)) }
                @if !payment.token.is_empty() { dt { "Token" } dd { (copyable(&payment.token, "token's address")) } }
            }
            @if let Some(request) = request {
                @if !request.memo.is_empty() { dt { "Memo" } dd { (memo(&request.memo)) " " (badge("", "unverified")) } }
                dt { "Requested" } dd { "by " (answers::trustee(view, &request.requested_by, std::slice::from_ref(&payment.requested_by_person))) " at " (moment(request.opened_ms)) }
                @if !request.closed { dt { "Expires" } dd { (moment(request.expires_ms)) } }
                dt { "Approved by" }
                dd {
                    @let approvers = answers::approvers(view, payment);
                    @if approvers.is_empty() { "nobody" } @else { (approvers) }
                }
                @if let Some(missing) = &missing { dt { "Still missing" } dd #missing { (missing) } }
                @for decline in &request.declines {
                    dt { "Declined by" }
                    dd { (answers::trustee(view, &decline.node_id, std::slice::from_ref(&payment.declined_by_person))) " " (memo(&decline.reason)) }
                }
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
        (policy::ruling(payment))
        (calls::list(payment))
        @if payment.advice.contains("--replace") {
            form method="post" action="./new" {
                input type="hidden" name="days" value="7";
                button .quiet name="replace" value=(payment.tx_id) { "Replace…" }
            }
        }
        (actions(view, payment, is_direct))
    }
}

/// What the person can do with a request. With `is_direct`, the review has the button that approves.
fn actions(view: &View, payment: &Payment, is_direct: bool) -> Markup {
    let Some(request) = &payment.request else {
        return html! {};
    };
    let (own, trustee) = (answers::own(view, payment), payment.own_answer());
    let is_maker = match &*view.me.role {
        "operator" => request.requested_by == view.rules.node_id,
        role => !role.is_empty() && role != "reader" && payment.requested_by_person == view.me.name,
    };
    // A colleague's answer is replaced by an answer of one's own, and not by a withdrawal.
    let is_nobodys = trustee != RequestAct::Unspecified
        && payment.approved_by_people.is_empty()
        && payment.declined_by_person.is_empty();
    let days = request
        .expires_ms
        .saturating_sub(request.opened_ms)
        .saturating_add(DAY_MS / 2)
        / DAY_MS;
    let days = days.clamp(1, 90).to_string();
    let typed = [
        ("days", &days),
        ("tx_id", &payment.tx_id),
        (
            "payee",
            if payment.payee_name.is_empty() {
                &payment.payee
            } else {
                &payment.payee_name
            },
        ),
        ("amount", &payment.amount),
        ("asset", &payment.asset),
        ("chain_memo", &payment.chain_memo),
        ("memo", &request.memo),
    ];
    html! {
        @if is_open(payment) && Status::of(payment) != Status::Submitted {
            form method="post" action="./review" {
                input type="hidden" name="pick" value=(pick(payment, ""));
                @match (answers::may_approve(view, payment), is_direct) {
                    (false, _) => {}
                    (true, false) => button name="act" value="approve" { "Approve…" },
                    // The link loads the page anew, because the review does not refresh itself.
                    (true, true) => a .button href={ (payment_url(&payment.tx_id)) "&at=" (version(payment)) "#review" } { "Review and approve ↓" },
                }
                @if view.approves() {
                    @if trustee != RequestAct::Decline { button .quiet name="act" value="decline" { "Decline…" } }
                    @if own != RequestAct::Unspecified || is_nobodys { button .quiet name="act" value="withdraw" { "Withdraw…" } }
                }
                @if is_maker && request.tries.is_empty() { button .quiet name="act" value="cancel" { "Cancel the request…" } }
            }
        } @else if Status::of(payment) == Status::Cancelled && view.is_offered("./new") {
            @if payment.warnings.iter().any(|it| it.reason == Finding::SharedMarker) {
                p .notice.warn { "This request repeated an earlier payment. Make it again only with " code { "quorate request --again" } ", so that the two cannot both be paid." }
            } @else {
                @let form = if view.makes_calls && view.pays() && payment.payee.is_empty() { "./calls?" } else { "./new?" };
                p { a .button href={ (form) (serde_urlencoded::to_string(typed).unwrap_or_default()) } { "Request a correction" } }
            }
        }
    }
}

/// The payments under an id. There are none if the node does not answer.
pub(super) async fn under_id(view: &View, tx_id: &str) -> Vec<Payment> {
    let request = GetPaymentRequest {
        compare: false,
        tx_id: tx_id.to_owned(),
    };
    let found = view.node.client.get_payment(request).await;
    found.unwrap_or_default().payments
}

/// Shows the cancelled request that a new one with this id would correct.
pub(super) async fn corrected(view: &View, tx_id: &str) -> Markup {
    if tx_id.is_empty() {
        return html! {};
    }
    let found = under_id(view, tx_id.trim()).await;
    html! {
        @if let Some(old) = found.first().filter(|it| Status::of(it) == Status::Cancelled) {
            div #corrected .notice {
                p { "The cancelled request " (old.tx_id) " was for " strong .value { (view.describe(old)) } "." }
                (calls::list(old))
            }
        }
    }
}

//! The page of one payment: what it pays, who is missing, and what the person can do.

use std::slice::from_ref;

use axum::extract::Query;
use maud::{Markup, html};
use quorate_invoice::status::dated_ms;
use quorate_invoice::text;
use quorate_invoice::warning::decisive;
use quorate_invoice::{Finding, Status};
use quorate_protocol::wire::{
    Ballot, BallotState, GetPaymentRequest, GetPaymentResponse, Payment, Prospect, ProspectKind,
    Refund, RequestAct, RunId,
};
use quorate_review::stops::{caveat, is_declined};
use quorate_review::{Notice, Plan, Source, exact, has_threshold, is_cancellable, is_open};

use super::review::{self, pick};
use super::words::{
    advice, amount, ballot_url, copy, copyable, is_short, outcome, payment_url, run_url, sentence,
    state, status, technical, url,
};
use super::{
    Page, View, answers, calls, confirm, field, findings, for_good, names, problem, prospect,
    rules, stops, wording,
};
use crate::api::Pairs;
use crate::error::Problem;

pub(super) async fn page(mut view: View, Query(query): Query<Pairs>) -> Page {
    let tx_id = field(&query, "tx_id");
    let request = GetPaymentRequest {
        compare: true,
        tx_id: tx_id.to_owned(),
    };
    let mut found: GetPaymentResponse = view.look("RequestService/GetPayment", request).await?;
    let mut payments = std::mem::take(&mut found.payments);
    // Give-ups open a ballot without a value, which is not another request.
    if payments.iter().any(|payment| payment.value.is_some()) {
        payments.retain(|payment| payment.value.is_some());
    }
    let mut deciding = found.outcome.clone().unwrap_or_default();
    prospect::ask_other_accounts(&view, &mut deciding).await;
    let said = deciding.prospect.as_ref();
    // A paid request comes before the rivals that it has superseded.
    let decides =
        |payment: &Payment| payment.digest == deciding.digest && payment.status == deciding.status;
    payments.sort_by_key(|payment| (!is_open(payment), !decides(payment)));
    let (first, others) = payments
        .split_first()
        .ok_or_else(|| Problem::invalid("no payment has this reference"))?;
    let open = payments.iter().filter(|it| is_open(it)).count();
    // A review asks the chain, so an automatic refresh does not repeat it.
    let mut reviewed = None;
    if open == 1 && view.fresh && !has_threshold(first) {
        let items = [exact(first, "")];
        let plan = Plan::new(
            view.node.session(),
            RequestAct::Approve,
            Source::Named(&items),
        )
        .await;
        reviewed =
            Some(plan.map_err(Problem::from).and_then(|plan| {
                review::inline(&view, without_shown_declines(plan, first), first)
            }));
    }
    let is_final = Status::of(first) == Status::Confirmed && !first.transaction_hash.is_empty();
    let warnings = |payment: &Payment| {
        let mut notices = Notice::about(payment, None);
        notices.retain(|notice| !is_decline(notice));
        findings::list(&notices, &["bad"], false)
    };
    let spoken = format!("{tx_id} is {}", wording::status(&first.status));
    let main = html! {
        (confirm::forget(field(&query, "done")))
        div .card.payment.own-page {
            div #payment data-live data-reviewed=(version(first)) data-final[is_final] data-spoken=(spoken) {
                h1 { (title(&view, first)) }
                @if let Some(said) = said { (lead(said, &payments)) }
                (standing(&view, first, said))
                (facts(&view, first, ""))
            }
            @match &reviewed {
                Some(Ok(review)) => div #review { (review) },
                Some(Err(it)) => (problem::notice(it)),
                None => {}
            }
            div #next data-live {
                // This takes the place of a review that has become outdated.
                div .current {
                    (warnings(first))
                    @if open == 1 && answers::may(&view, RequestAct::Approve, first) && !is_barred(first) {
                        div .decide {
                            p .small { "This payment needs a new review before you can approve it." }
                            a .button.primary[!has_objection(first)] href=(payment_url(&first.tx_id)) { "Review it again" }
                        }
                    }
                }
                (actions(&view, first, &found, open > 1))
            }
            div #record data-live {
                (details(&view, first, &found.ballots))
                @if let Some(said) = said { (for_good::offer(&view, first, said)) }
                @for other in others {
                    section {
                        p .faint { "Another request has this reference. At most one of them is paid." }
                        h2 { (heading(&view, other)) }
                        (standing(&view, other, said))
                        @if Status::of(other) != Status::Cancelled { (facts(&view, other, "")) (details(&view, other, &found.ballots)) }
                        @if is_open(other) { (warnings(other)) (actions(&view, other, &found, true)) }
                    }
                }
            }
        }
    };
    view.show_bare(tx_id, &main)
}

/// The page says who has declined above the facts, so the findings need not repeat that.
fn is_decline(notice: &Notice) -> bool {
    notice.reason == Finding::Declined
}

/// The review is later than the rest of the page, and keeps any decline that has come meanwhile.
fn without_shown_declines(mut plan: Plan, shown: &Payment) -> Plan {
    let declines = |payment: &Payment| payment.request.clone().map(|request| request.declines);
    let mut reviewed = plan.entries.iter();
    if reviewed.all(|entry| declines(&entry.payment) == declines(shown)) {
        plan.notices.retain(|notice| !is_decline(notice));
    }
    plan
}

/// Whether somebody has declined or stopped a payment. Approving is then not the page's main action.
pub(super) fn has_objection(payment: &Payment) -> bool {
    let mut requests = payment.request.iter();
    !payment.stops.is_empty() || requests.any(|request| !request.declines.is_empty())
}

/// The prospect of the reference. It stands out if somebody wants the payment stopped.
fn lead(said: &Prospect, payments: &[Payment]) -> Markup {
    let mut open = payments.iter().filter(|payment| is_open(payment));
    let is_unwanted = !said.declined_by.is_empty()
        || !said.given_up_by.is_empty()
        || said.stop_unpublished
        || open.any(|payment| !payment.stops.is_empty());
    let tone = match said.kind() {
        ProspectKind::Paid if payments.iter().any(is_doubted) => "warn",
        ProspectKind::Paid => "good",
        ProspectKind::UnderWay | ProspectKind::Open if is_unwanted => {
            prospect::tone_after_stop(said.kind())
        }
        ProspectKind::UnderWay if payments.iter().any(is_short) => "warn",
        ProspectKind::UnderWay => "open",
        ProspectKind::Open | ProspectKind::Never => "",
        ProspectKind::NotNow | ProspectKind::Unknown | ProspectKind::Unspecified => "warn",
    };
    // An ordinary approval should fit on the screen of a phone.
    let is_folded = said.kind() == ProspectKind::Open && !is_unwanted;
    // For these few seconds, the node describes the ballot in an operator's words.
    let is_settling = |payment: &Payment| payment.ballot_state() == BallotState::ThresholdReached;
    let mut said = said.clone();
    if payments.iter().any(is_settling) && !payments.iter().any(is_short) {
        said.waits_for.clear();
    }
    prospect::notice(&said, tone, is_folded)
}

/// Whether the node would refuse an approval now.
fn is_barred(payment: &Payment) -> bool {
    answers::is_stopped(payment) || answers::is_refused(payment)
}

/// Changes whenever a review becomes outdated, so that `live.js` removes that review. Another
/// approval does that too, because the person's own may now be the one that sends the money.
fn version(payment: &Payment) -> String {
    let request = payment
        .request
        .as_ref()
        .map(|it| (it.expires_ms, it.closed, &it.declines));
    let warnings = Vec::from_iter(decisive(payment).map(|it| &it.reason));
    let answers = (
        &payment.approved_by,
        &payment.approved_by_people,
        &payment.stops,
    );
    let facts = format!(
        "{:?}",
        (
            &payment.digest,
            request,
            answers,
            warnings,
            is_barred(payment)
        )
    );
    blake3::hash(facts.as_bytes()).to_hex()[..8].to_owned()
}

/// The amount and the payee. An address without a name is whole.
pub(super) fn heading(view: &View, payment: &Payment) -> Markup {
    html! {
        @if text::of_payment(payment).is_some() { "The text " bdi { (text::value_of(payment, text::BRIEF)) } }
        @else if payment.payee.is_empty() { bdi .value { (view.describe(payment)) } }
        @else { (amount(&payment.amount, &payment.asset, &payment.token)) " to " (names::payee(payment)) }
    }
}

/// The heading above [`facts`], which show a whole text in its frame.
pub(super) fn title(view: &View, payment: &Payment) -> Markup {
    html! { @if text::of_payment(payment).is_none() { (heading(view, payment)) } @else { "A text to decide" } }
}

/// Where one request stands. `said` is the prospect of its id, which an older node does not give.
fn standing(view: &View, payment: &Payment, said: Option<&Prospect>) -> Markup {
    let is_cause_shown = said.is_some_and(|said| said.waits_for == payment.waits_for);
    // The ballot of a cancelled request has advice too, but its correction needs no operator.
    let needs_operator = !payment.advice.is_empty()
        && Status::of(payment) != Status::Cancelled
        && said.is_none_or(|said| said.refund() != Refund::Safe);
    let is_pending = is_open(payment) && !has_threshold(payment);
    let waiting = answers::waiting(view, payment);
    html! {
        @if is_pending && answers::own(view, payment) == RequestAct::Approve {
            @let (tone, text) = answers::after_approval(view, payment);
            p .standing.notice.(tone) { (text) }
        } @else if let Some(waiting) = &waiting {
            p .standing { (waiting) }
        } @else {
            p .standing {
                (status(payment)) " "
                @if payment.ended_ms > 0 { (view.time(dated_ms(payment))) }
            }
        }
        (stops::other_declines(view, payment))
        @if said.is_none() && is_pending && Status::of(payment) == Status::Declined {
            p .notice.warn { "Trustees can change their answers until it expires, so it can still be paid. Do not pay it in another way, and ask your operator how to end it for good." }
        }
        @if is_pending && waiting.is_none() && caveat(payment).is_none() && !is_cause_shown && !payment.waits_for.is_empty() {
            p .small.faint { (sentence(&payment.waits_for)) }
        }
        @if view.operates() { (advice(&payment.advice)) } @else if needs_operator {
            p .notice.warn { "Ask your operator to look at this payment. Do not request it under a new reference, because it could then be paid twice." }
        }
        @if let Some(due) = &payment.due_vote {
            p .notice.warn { "Your vote in the ballot " (due.tx_id) " is due. Your operator must sign it on the machine that has the vote key." }
        }
    }
}

/// All that a person signs, and who has answered. `note` is for a payment that is not yet requested.
pub(super) fn facts(view: &View, payment: &Payment, note: &str) -> Markup {
    let request = payment
        .request
        .as_ref()
        .filter(|_| !payment.status.is_empty());
    let (note, approvers) = (
        names::note(payment, request.map_or(note, |it| &it.memo)),
        answers::approvers(view, payment),
    );
    html! {
        @if text::of_payment(payment).is_some() { (view.describe(payment)) }
        (stops::notice(view, payment))
        (rules::change(view, &payment.tx_id, payment.value.as_ref()))
        dl .facts {
            dt { "Reference" } dd { (payment.tx_id) }
            @if !note.is_empty() { dt { "Note" } dd { q { bdi { (note) } } " " small { "unverified" } } }
            @if !payment.payee_name.is_empty() { dt { "Address" } dd { span .address { (payment.payee) } (copy(&payment.payee, "address")) } }
            @if !payment.chain_memo.is_empty() { dt { "Chain memo" } dd .value { bdi { (payment.chain_memo) } } }
            @if !payment.token.is_empty() && payment.asset == payment.token { dt { "Asset" } dd .address { (payment.token) } }
            @if !view.accounts.is_empty() { dt { "Account" } dd { (view.node.account) ", " (view.network()) } }
            @if request.is_some() { dt { "Requested" } dd { (answers::asked(view, payment)) } }
            @if !approvers.is_empty() { dt { "Approved by" } dd { (approvers) } }
            @if let Some(request) = request {
                // The declines of an open request have a notice of their own.
                @for it in request.declines.iter().filter(|_| request.closed) {
                    dt { "Declined by" }
                    dd { (answers::who(view, &it.node_id, from_ref(&payment.declined_by_person))) @if !it.reason.is_empty() { " " q { bdi { (it.reason) } } } }
                }
                @if request.retry_ms > view.rules.server_time_ms { dt { "Next try" } dd { (view.time(request.retry_ms)) } }
                @if !request.closed { dt { "Expires" } dd { (view.time(request.expires_ms)) } }
            }
        }
        (calls::list(payment))
    }
}

fn details(view: &View, payment: &Payment, ballots: &[Ballot]) -> Markup {
    let ballot = ballots.iter().find(|it| it.tx_id == payment.ballot_id);
    let explorer = ballot.and_then(|it| Some(&it.submission.as_ref()?.explorer_url));
    let digest = hex::encode(&payment.digest);
    let codes = [
        ("Transaction", &payment.transaction_hash),
        ("Token", &payment.token),
        ("Digest", &digest),
    ];
    html! {
        p .actions.small {
            @if !payment.payee_name.is_empty() { a href=(view.top(&url("./payee", &[("name", &payment.payee_name)]))) { "About this payee" } }
            @if let Some(it) = &payment.request {
                @let run = RunId { requested_by: it.requested_by.clone(), expires_ms: it.expires_ms };
                a href={ (view.top(&run_url(&run))) "&skip=0" } { "Requested together" }
            }
            @if Status::of(payment) == Status::Confirmed { a href=(url("./receipt", &[("tx_id", &payment.tx_id)])) { "Receipt" } }
            @if let Some(url) = explorer.filter(|it| it.starts_with("http")) { a href=(url) rel="noreferrer" { "Open in the block explorer" } }
        }
        (technical(&html! {
            @if !view.operates() { (advice(&payment.advice)) }
            dl .facts {
                dt { "State" } dd { (payment.status) " " (payment.waits_for) }
                @if let Some(ruling) = &payment.policy { dt { "Policy" } dd { (ruling.message) } }
                @for (name, code) in codes.iter().filter(|it| !it.1.is_empty()) { dt { (name) } dd { (copyable(code, &name.to_lowercase())) } }
                @if payment.block_number > 0 {
                    dt { "Block" } dd { (payment.block_number) @if payment.block_time_ms > 0 { ", " (view.time(payment.block_time_ms)) } }
                }
                @for it in ballots {
                    dt { "Ballot" }
                    dd { a href=(ballot_url(&it.tx_id)) { (it.tx_id) } " " (state(it.state())) (outcome(it.failure(), it.undone_ms)) " " (it.reason) }
                }
            }
        }))
    }
}

/// Whether the chain may have undone a payment.
fn is_doubted(payment: &Payment) -> bool {
    let mut warnings = payment.warnings.iter();
    warnings.any(|warning| warning.reason == Finding::FinalityBroken)
}

/// Whether a payment is a transfer that is certainly paid, so that a new reference is a new payment.
pub(super) fn can_repeat(payment: &Payment) -> bool {
    Status::of(payment) == Status::Confirmed && !payment.payee.is_empty() && !is_doubted(payment)
}

/// The secondary actions. A request that `competes` with another is approved on a page of its own.
fn actions(view: &View, payment: &Payment, found: &GetPaymentResponse, competes: bool) -> Markup {
    let may = |act| answers::may(view, act, payment);
    let mut said = found.outcome.iter().flat_map(|outcome| &outcome.prospect);
    let is_used_up = said.any(|said| said.kind() == ProspectKind::Never);
    // The new request keeps the reference, so that at most one of the two is paid.
    let offer = match Status::of(payment) {
        _ if is_used_up => None,
        Status::Cancelled => Some("Request a correction"),
        Status::Expired => Some("Request it again"),
        _ => None,
    };
    html! {
        @if is_open(payment) {
            form .actions method="post" action="./review" {
                input type="hidden" name="pick" value=(pick(payment, ""));
                @if competes && may(RequestAct::Approve) && !is_barred(payment) { button .quiet name="act" value="approve" { "Approve this one…" } }
                @if may(RequestAct::Decline) { button .quiet name="act" value="decline" { "Decline…" } }
                @if may(RequestAct::Withdraw) {
                    button .quiet name="act" value="withdraw" { "Take back my " @if is_declined(payment) { "decline…" } @else { "approval…" } }
                }
                @if may(RequestAct::Cancel) && is_cancellable(payment, found, view.rules.protocol) { button .quiet name="act" value="cancel" { "Cancel…" } }
            }
        } @else if !view.requests() {
        } @else if can_repeat(payment) {
            p .actions { a .button href=(url("./new", &[("again", &payment.tx_id)])) { "Pay again" } }
        } @else if payment.replaceable {
            form .actions method="post" action="./new" { button .quiet name="replace" value=(payment.tx_id) { "Replace…" } }
        } @else if let Some((request, offer)) = payment.request.as_ref().zip(offer) {
            @if payment.warnings.iter().any(|it| it.reason == Finding::SharedMarker) {
                p .notice.warn { "This request repeated an earlier payment. Only your operator can repeat it in such a way that the two cannot both be paid." }
            } @else {
                @let form = if view.makes_calls && view.pays() && payment.payee.is_empty() { "./calls" } else { "./new" };
                @let days = (request.expires_ms.saturating_sub(request.opened_ms) / (confirm::DAY_MS / 2)).div_ceil(2).clamp(1, 90).to_string();
                @let payee = if payment.payee_name.is_empty() { &payment.payee } else { &payment.payee_name };
                @let amount = retyped(payment);
                @let typed = [("days", &*days), ("tx_id", &payment.tx_id), ("payee", payee), ("amount", &amount), ("asset", &payment.asset), ("chain_memo", &payment.chain_memo), ("memo", &request.memo)];
                p .actions { a .button href=(url(form, &typed)) { (offer) } }
            }
        }
    }
}

/// The amount for a form. With exactly three decimals, its point could be a thousands separator.
pub(super) fn retyped(Payment { amount, .. }: &Payment) -> String {
    amount.clone() + quorate_invoice::amount::doubt(amount).map_or("", |_| "0")
}

/// The payments under an id.
pub(super) async fn under_id(view: &View, tx_id: &str) -> Result<Vec<Payment>, Problem> {
    let request = GetPaymentRequest {
        compare: false,
        tx_id: tx_id.to_owned(),
    };
    Ok(view.node.client.get_payment(request).await?.payments)
}

/// Shows the cancelled or expired request that a new one with this id would follow.
pub(super) async fn corrected(view: &View, tx_id: &str) -> Markup {
    if tx_id.is_empty() {
        return html! {};
    }
    let found = under_id(view, tx_id.trim()).await.unwrap_or_default();
    html! {
        @if let Some(old) = found.first().filter(|old| matches!(Status::of(old), Status::Cancelled | Status::Expired)) {
            div #corrected .notice {
                p { "The " (wording::status(&old.status)) " request " (old.tx_id) " was for " strong .value { (view.describe(old)) } "." }
                (calls::list(old))
            }
        }
    }
}

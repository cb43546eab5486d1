//! The review page that comes before every request and every answer, and the actions behind it.
//!
//! The node reviews the exact value that will be signed. The confirming form carries that value
//! for a new request, and its digest for an answer. A later change of the address book or a
//! competing request therefore cannot change what the trustee has confirmed.

use std::collections::HashSet;

use axum::Form;
use axum::response::{IntoResponse as _, Redirect, Response};
use maud::{Markup, html};
use prost::Message as _;
use quorate_protocol::wire::request_item::What;
use quorate_protocol::wire::{
    AnswerRequestsRequest, AnswerRequestsResponse, CreateRequestsRequest, CreateRequestsResponse,
    ItemReview, Payment, Request, RequestAct, RequestItem, RequestName, ReviewRequest,
    ReviewResponse,
};

use super::words::{amount, count, memo, payee, payment_url, table, warnings};
use super::{Page, View, field};
use crate::api::Pairs;
use crate::error::Problem;
use crate::node::Node;

/// The most items that one call to the node takes.
const MOST_ITEMS: usize = 1_000;

const DAY_MS: u64 = 86_400_000;

/// The name of each act in forms, and its verb in the imperative and in the past.
const ACTS: [(RequestAct, &str, &str, &str); 4] = [
    (RequestAct::Request, "request", "Request", "Requested"),
    (RequestAct::Approve, "approve", "Approve", "Approved"),
    (RequestAct::Decline, "decline", "Decline", "Declined"),
    (
        RequestAct::Withdraw,
        "withdraw",
        "Withdraw your answer to",
        "Withdrew your answer to",
    ),
];

/// What a form asks for.
#[derive(Clone, Copy)]
pub(super) struct Intent {
    pub(super) act: RequestAct,
    name: &'static str,
    verb: &'static str,
    past: &'static str,
    /// How long new requests stay open. 0 means the node's default.
    days: u64,
}

impl Intent {
    pub(super) fn read(name: &str, days: &str) -> Result<Self, Problem> {
        let found = ACTS.into_iter().find(|it| it.1 == name);
        let (act, name, verb, past) = found.ok_or_else(|| {
            Problem::invalid(format!(
                "{name:?} is not a valid act. Use request, approve, decline or withdraw"
            ))
        })?;
        let days = match days.trim().parse() {
            Ok(days @ 0..=90) => days,
            _ if days.is_empty() => 0,
            _ => {
                return Err(Problem::invalid(format!(
                    "a request can stay open for 1 to 90 days, but {days:?} was given"
                )));
            }
        };
        Ok(Self {
            act,
            name,
            verb,
            past,
            days,
        })
    }

    fn title(self, verb: &str, items: usize) -> String {
        let noun = match self.act {
            RequestAct::Request => "payment",
            _ => "request",
        };
        format!("{verb} {}", count(items, noun))
    }

    /// Why the act does not apply to a reviewed item, if it does not.
    fn obstacle(self, review: &ItemReview) -> Option<String> {
        let error = review.error.as_ref().map(|it| it.message.clone());
        let Some(payment) = &review.payment else {
            return Some(error.unwrap_or_default());
        };
        let (status, own) = (&payment.status, payment.own_answer());
        if self.act == RequestAct::Request {
            return (!status.is_empty()).then(|| format!("It exists already, and is {status}."));
        }
        Some(match (open_request(payment), review.others.first()) {
            (Some(_), _) if own == self.act => "You have given this answer already.".to_owned(),
            (Some(_), _) if self.act == RequestAct::Withdraw && own == RequestAct::Unspecified => {
                "You have not answered this request.".to_owned()
            }
            (Some(_), _) => return None,
            (None, _) if !status.is_empty() => {
                format!("It is {status}, and takes no answers.")
            }
            (None, Some(other)) => format!(
                "The request differs. You have: {}. The request has: {}.",
                payment.description, other.description
            ),
            (None, None) => error.unwrap_or("No open request has this id.".to_owned()),
        })
    }
}

/// The payment's request, if it still takes answers.
pub(super) fn open_request(payment: &Payment) -> Option<&Request> {
    payment.request.as_ref().filter(|request| !request.closed)
}

/// The item for exactly this payment's value.
pub(super) fn exact(payment: &Payment, memo: &str) -> RequestItem {
    RequestItem {
        tx_id: payment.tx_id.clone(),
        what: payment.value.clone().map(What::Value),
        memo: memo.to_owned(),
    }
}

/// The same item as the value of a form's field.
pub(super) fn pick(payment: &Payment, memo: &str) -> String {
    hex::encode(exact(payment, memo).encode_to_vec())
}

/// Decodes the fields named `pick`.
fn picked<M: prost::Message + Default>(form: &Pairs) -> Result<Vec<M>, Problem> {
    let all = form.iter().filter(|(name, _)| name == "pick");
    all.map(|(_, text)| M::decode(&*hex::decode(text).ok()?).ok())
        .collect::<Option<_>>()
        .ok_or_else(|| Problem::invalid("the form is damaged. Load the page again"))
}

/// Has the node review any number of items.
pub(super) async fn ask(node: &Node, items: &[RequestItem]) -> Result<ReviewResponse, Problem> {
    let mut all = ReviewResponse::default();
    for items in items.chunks(MOST_ITEMS) {
        let request = ReviewRequest {
            items: items.to_vec(),
            earlier: all.totals,
        };
        let part: ReviewResponse = node.ask("RequestService/Review", request).await?;
        all.reviews.extend(part.reviews);
        (all.totals, all.warnings) = (part.totals, part.warnings);
    }
    Ok(all)
}

/// Reviews the requests that were ticked in a list.
pub(super) async fn ticked(view: View, Form(form): Form<Pairs>) -> Page {
    let intent = Intent::read(field(&form, "act"), "")?;
    let items: Vec<RequestItem> = picked(&form)?;
    let mut ids = HashSet::new();
    let twice = items.iter().find(|it| !ids.insert(&it.tx_id));
    if items.is_empty() || twice.is_some() {
        let main = html! {
            p .notice.warn {
                @match twice {
                    Some(item) => { "You selected two different requests with the id " (item.tx_id) ". At most one of them can be paid, so answer them one at a time." }
                    None => "No request is selected. Tick the box of each request that you want to answer.",
                }
            }
            p { a href="./" { "Back to the inbox" } }
        };
        return view.show("Select requests", &main);
    }
    let reviewed = ask(&view.node, &items).await?;
    page(&view, intent, &items, reviewed, "./").await
}

/// Shows the reviewed items with their totals, and asks for the confirmation.
pub(super) async fn page(
    view: &View,
    intent: Intent,
    items: &[RequestItem],
    mut reviewed: ReviewResponse,
    back: &str,
) -> Page {
    let (mut kept, mut left_out) = (Vec::new(), Vec::new());
    for (item, review) in items.iter().zip(&reviewed.reviews) {
        match (intent.obstacle(review), &review.payment) {
            (None, Some(payment)) => kept.push(exact(payment, &item.memo)),
            (why, _) => left_out.push((!review.others.is_empty(), &item.tx_id, why)),
        }
    }
    left_out.sort_by_key(|(differs, ..)| !differs);
    if !left_out.is_empty() {
        // The totals must cover only what the button confirms.
        reviewed = ask(&view.node, &kept).await?;
    }
    let payments = reviewed.reviews.iter().map(|it| it.payment.as_ref());
    let rows = payments.zip(&kept);
    let mut rows: Vec<_> = rows.filter_map(|(it, item)| Some((it?, item))).collect();
    rows.sort_by_key(|(payment, _)| payment.warnings.is_empty());
    let doubtful = rows.iter().filter(|it| !it.0.warnings.is_empty()).count();
    let (title, is_new) = (
        intent.title(intent.verb, rows.len()),
        intent.act == RequestAct::Request,
    );
    let main = html! {
        @if !rows.is_empty() { p { (consequence(view, intent)) } }
        @if doubtful > 0 && rows.len() > 1 {
            p .notice.warn { "There are warnings about " (doubtful) " of the " (rows.len()) ". Those are listed first." }
        }
        @if !reviewed.totals.is_empty() {
            h2 { "Totals" }
            div #totals {
                (table(["Total", "Payments", "Balance", "Already committed"], reviewed.totals.iter().map(|it| ("", [
                    amount(&it.amount, &it.asset),
                    html! { (it.count) },
                    html! { @if it.balance.is_empty() { "could not be read" } @else { (amount(&it.balance, &it.asset)) } },
                    amount(&it.committed, &it.asset),
                ]))))
            }
        }
        (warnings(&reviewed.warnings))
        @if !left_out.is_empty() {
            h2 { "Left out: " (left_out.len()) }
            div #left-out {
                (table(["Id", "Reason"], left_out.iter().map(|(differs, tx_id, why)| {
                    (if *differs { "bad" } else { "" }, [html! { (tx_id) }, html! { (why.as_deref().unwrap_or_default()) }])
                })))
            }
        }
        @if rows.is_empty() {
            p { a .button href=(back) { "Back" } }
        } @else {
            h2 { @if is_new { "Payments" } @else { "Requests" } }
            ul #reviewed { @for (payment, item) in &rows { (entry(view, payment, item, is_new)) } }
            form .bar method="post" action="./confirm" {
                input type="hidden" name="act" value=(intent.name);
                input type="hidden" name="days" value=(intent.days);
                @for (payment, item) in &rows {
                    @let name = RequestName { tx_id: payment.tx_id.clone(), digest: payment.digest.clone() };
                    input type="hidden" name="pick" value=(hex::encode(if is_new { item.encode_to_vec() } else { name.encode_to_vec() }));
                }
                @if intent.act == RequestAct::Decline {
                    label { "Reason, shown to the other trustees" input name="reason" maxlength="256" autocomplete="off"; }
                }
                button { (title) }
                a .button href=(back) { "Cancel" }
            }
        }
    };
    match rows.is_empty() {
        true => view.show(&format!("There is nothing to {}", intent.name), &main),
        false => view.show(&format!("{title}?"), &main),
    }
}

fn consequence(view: &View, intent: Intent) -> String {
    let (own, t) = (&view.rules.node_id, view.summary().threshold);
    match intent.act {
        RequestAct::Approve => format!(
            "You approve for the trustee {own}. A request is paid as soon as it has {}, and cannot be stopped after that.",
            count(t as usize, "approval")
        ),
        RequestAct::Decline => format!(
            "You decline for the trustee {own}. Nobody is banned for declining, and you can still approve later. A request is still paid if it gets {} from the others.",
            count(t as usize, "approval")
        ),
        RequestAct::Withdraw => format!(
            "You take back the answer of the trustee {own}. This cannot stop a payment that your node has already voted for."
        ),
        _ => format!(
            "The trustee {own} makes the request. A request is not an approval, so nothing is paid before it has {}.",
            count(t as usize, "approval")
        ),
    }
}

/// One payment in full. Nothing is shortened here, because the trustee signs all of it.
fn entry(view: &View, payment: &Payment, item: &RequestItem, is_new: bool) -> Markup {
    let request = payment.request.as_ref().filter(|_| !is_new);
    html! {
        li {
            div .facts {
                strong .id { (payment.tx_id) }
                @if payment.payee.is_empty() {
                    span .value { (view.describe(payment)) }
                } @else {
                    strong { (amount(&payment.amount, &payment.asset)) }
                    span { "to " (payee(payment)) }
                    @if payment.asset == payment.token { span { "token " code { (payment.token) } } }
                }
            }
            div .facts.faint {
                @let text = request.map_or(&item.memo, |it| &it.memo);
                @if !text.is_empty() { span { "Memo (unverified): " (memo(text)) } }
                @if let Some(request) = request { span { "Requested by " (request.requested_by) } }
                @if !payment.approved_by.is_empty() { span { "Approved by " (payment.approved_by.join(", ")) } }
                @for decline in request.iter().flat_map(|it| &it.declines) {
                    span { "Declined by " (decline.node_id) " " (memo(&decline.reason)) }
                }
            }
            (super::policy::ruling(payment))
            (warnings(&payment.warnings))
            (warnings(&payment.signals))
        }
    }
}

/// Carries out what the review page has shown.
pub(super) async fn confirm(view: View, Form(form): Form<Pairs>) -> Result<Response, Problem> {
    let intent = Intent::read(field(&form, "act"), field(&form, "days"))?;
    let (mut done, mut refused, mut held) = (Vec::new(), Vec::new(), Vec::new());
    let partly = |done: usize, mut problem: Problem| {
        if done > 0 {
            let done = intent.title(intent.past, done);
            problem.message = format!("{done}, and then this error occurred: {}", problem.message);
        }
        problem
    };
    if intent.act == RequestAct::Request {
        for items in picked::<RequestItem>(&form)?.chunks(MOST_ITEMS) {
            let request = CreateRequestsRequest {
                items: items.to_vec(),
                lifetime_ms: intent.days * DAY_MS,
            };
            let answer = view.node.ask("RequestService/CreateRequests", request);
            let _: CreateRequestsResponse = answer.await.map_err(|it| partly(done.len(), it))?;
            done.extend(items.iter().map(|it| it.tx_id.clone()));
        }
    } else {
        for names in picked::<RequestName>(&form)?.chunks(MOST_ITEMS) {
            let request = AnswerRequestsRequest {
                act: intent.act.into(),
                requests: names.to_vec(),
                reason: field(&form, "reason").trim().to_owned(),
            };
            let answer = view.node.ask("RequestService/AnswerRequests", request);
            let answer: AnswerRequestsResponse =
                answer.await.map_err(|it| partly(done.len(), it))?;
            for (name, result) in names.iter().zip(answer.results) {
                match result.error {
                    Some(error) => refused.push((name.tx_id.clone(), error.message)),
                    None if !result.held.is_empty() => held.push((name.tx_id.clone(), result.held)),
                    None => done.push(name.tx_id.clone()),
                }
            }
        }
    }
    if let ([tx_id], [], []) | ([], [(tx_id, _)], []) = (&*done, &*held, &*refused) {
        return Ok(Redirect::to(&payment_url(tx_id)).into_response());
    }
    let reasons = |all: &[(String, String)]| {
        let row = |(tx_id, why): &(String, String)| {
            (
                "",
                [
                    html! { a href=(payment_url(tx_id)) { (tx_id) } },
                    html! { (why) },
                ],
            )
        };
        table(["Id", "Reason"], all.iter().map(row))
    };
    let main = html! {
        @if !held.is_empty() {
            p .notice.warn { "Your node has stored your approval, but its policy holds " (count(held.len(), "request")) "." }
            (reasons(&held))
        }
        @if refused.is_empty() && held.is_empty() {
            p .notice.good {
                @if intent.act == RequestAct::Request { "The requests are in the replicated log. Each trustee now finds them in its inbox, and so do you." }
                @else { "Your answers are in the replicated log." }
            }
        } @else if !refused.is_empty() {
            p .notice.bad { "Your answer had no effect on " (count(refused.len(), "request")) "." }
            (reasons(&refused))
        }
        p .actions { a .button href="./" { "Back to the inbox" } a .button href="./requests" { "Open requests" } }
    };
    let title = intent.title(intent.past, done.len());
    Ok(view.show(&title, &main).into_response())
}

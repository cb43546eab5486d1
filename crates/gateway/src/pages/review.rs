//! The review page that comes before every request and every answer.
//!
//! The node reviews the exact value that will be signed. The confirming form carries that value
//! for a new request, and its digest for an answer. A later change of the address book or a
//! competing request therefore cannot change what the trustee has confirmed.

use std::collections::HashSet;

use axum::Form;
use quorate_invoice::Finding;

use maud::{Markup, html};
use prost::Message as _;
use quorate_invoice::warning::{Rank, rank};
use quorate_protocol::wire::{Payment, RequestAct, RequestItem};
use quorate_review::{CHUNK, Entry, Group, Plan, Source, exact, groups, merged, warnings_of};

use super::words::{amount, count, memo, payee, table, warnings};
use super::{Page, View, answers, field, passkeys};
use crate::api::Pairs;
use crate::error::Problem;

/// The name of each act in forms, and its verb in the imperative and in the past.
const ACTS: [(RequestAct, &str, &str, &str); 5] = [
    (RequestAct::Request, "request", "Request", "Requested"),
    (RequestAct::Approve, "approve", "Approve", "Approved"),
    (RequestAct::Decline, "decline", "Decline", "Declined"),
    (
        RequestAct::Withdraw,
        "withdraw",
        "Withdraw your answer to",
        "Withdrew your answer to",
    ),
    (RequestAct::Cancel, "cancel", "Cancel", "Cancelled"),
];

/// What a form asks for.
#[derive(Clone, Copy)]
pub(super) struct Intent {
    pub(super) act: RequestAct,
    name: &'static str,
    verb: &'static str,
    pub(super) past: &'static str,
    /// How long new requests stay open. 0 means the node's default.
    pub(super) days: u64,
}

impl Intent {
    pub(super) fn read(name: &str, days: &str) -> Result<Self, Problem> {
        let found = ACTS.into_iter().find(|it| it.1 == name);
        let (act, name, verb, past) = found.ok_or_else(|| {
            Problem::invalid(format!(
                "{name:?} is not a valid act. Use request, approve, decline, withdraw or cancel"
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

    pub(super) fn title(self, verb: &str, items: usize) -> String {
        let noun = match self.act {
            RequestAct::Request => "payment",
            _ => "request",
        };
        format!("{verb} {}", count(items, noun))
    }
}

/// The item for exactly this payment, as the value of a form's field.
pub(super) fn pick(payment: &Payment, memo: &str) -> String {
    hex::encode(exact(payment, memo).encode_to_vec())
}

/// Decodes the fields with this name.
pub(super) fn picked<M: prost::Message + Default>(
    form: &Pairs,
    field: &str,
) -> Result<Vec<M>, Problem> {
    let all = form.iter().filter(|(name, _)| name == field);
    all.map(|(_, text)| M::decode(&*hex::decode(text).ok()?).ok())
        .collect::<Option<_>>()
        .ok_or_else(|| Problem::invalid("the form is damaged. Load the page again"))
}

/// Reviews the requests that were ticked in a list.
pub(super) async fn ticked(view: View, Form(form): Form<Pairs>) -> Page {
    let intent = Intent::read(field(&form, "act"), "")?;
    let items: Vec<RequestItem> = picked(&form, "pick")?;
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
    let plan = Plan::new(view.node.session(), intent.act, Source::Named(&items)).await?;
    page(&view, intent, &plan, "./")
}

/// Shows the reviewed items with their totals, and asks for the confirmation.
pub(super) fn page(view: &View, intent: Intent, plan: &Plan, back: &str) -> Page {
    page_below(view, &html! {}, intent, plan, back)
}

/// The same page with something above the review.
pub(super) fn page_below(
    view: &View,
    above: &Markup,
    intent: Intent,
    plan: &Plan,
    back: &str,
) -> Page {
    let skipped = plan
        .skipped
        .iter()
        .map(|it| ("bad", &it.tx_id, it.row, it.error.message.clone()));
    let done = plan.done.iter().map(|it| {
        (
            "",
            &it.payment.tx_id,
            it.row,
            format!("it {}", quorate_invoice::status::standing(&it.payment)),
        )
    });
    let left_out: Vec<_> = skipped.chain(done).collect();
    let mut rows: Vec<_> = plan.entries.iter().collect();
    rows.sort_by_cached_key(|it| {
        warnings_of(&it.payment)
            .first()
            .map_or(Rank::Routine, |it| rank(&it.reason))
    });
    let (title, is_new) = (
        intent.title(intent.verb, rows.len()),
        intent.act == RequestAct::Request,
    );
    let main = html! {
        (above)
        @if !rows.is_empty() { p { (consequence(view, intent)) } }
        (notices(plan))
        @if !plan.totals.is_empty() && !rows.is_empty() {
            h2 { "Totals" }
            div #totals {
                (table(["Total", "Payments", "Balance", "Already committed"], plan.totals.iter().map(|it| ("", [
                    amount(&it.amount, &it.asset, &it.token),
                    html! { (it.count) },
                    html! { @if it.balance.is_empty() { "could not be read" } @else { (amount(&it.balance, &it.asset, &it.token)) } },
                    amount(&it.committed, &it.asset, &it.token),
                ]))))
                @for total in plan.totals.iter().filter(|it| !it.fee.is_empty()) {
                    p { "The account also pays a fee of about " (amount(&total.fee, &total.asset, &total.token)) "." }
                }
            }
        }
        @if !left_out.is_empty() {
            h2 { "Left out: " (left_out.len()) }
            div #left-out {
                (table(["Id", "Reason"], left_out.iter().map(|(tone, tx_id, row, why)| {
                    (*tone, [html! { (tx_id) @if let Some(row) = row { " (row " (row) ")" } }, html! { @for line in why.lines() { div { (line) } } }])
                })))
            }
        }
        @if rows.is_empty() {
            p { a .button href=(back) { "Back" } }
        } @else {
            h2 { @if is_new { "Payments" } @else { "Requests" } }
            ul #reviewed { @for row in &rows { (entry(view, row, intent.act, rows.len() > 1)) } }
            (confirmation(view, intent, plan, &title, Some(back)))
        }
    };
    match rows.is_empty() {
        true => view.show(&format!("There is nothing to {}", intent.name), &main),
        false => view.show(&format!("{title}?"), &main),
    }
}

/// The form that carries a plan out.
fn confirmation(
    view: &View,
    intent: Intent,
    plan: &Plan,
    button: &str,
    back: Option<&str>,
) -> Markup {
    let signs = intent.act == RequestAct::Approve && view.node.person.is_some();
    if signs && plan.entries.len() > CHUNK {
        return html! { p .notice.bad { "A passkey approves at most " (CHUNK) " requests at once. Select fewer, or divide the file." } };
    }
    html! {
        form .bar method="post" action="./confirm" data-passkey=[signs.then_some("./challenge")] {
            input type="hidden" name="act" value=(intent.name);
            input type="hidden" name="days" value=(intent.days);
            @for (entry, pick) in plan.entries.iter().zip(plan.picks()) {
                @let bytes = if intent.act == RequestAct::Request { entry.item().encode_to_vec() } else { pick.name.encode_to_vec() };
                input type="hidden" name=(if pick.overrules { "overrule" } else { "pick" }) value=(hex::encode(bytes));
            }
            @if !plan.doubts.is_empty() {
                input type="hidden" name="doubts" value="on";
                label .accept { input type="checkbox" name="accepted" required; "I have read the warnings at the top, and these are the payments that I mean." }
            }
            @if intent.act == RequestAct::Decline {
                label { "Reason, shown to the other trustees" input name="reason" maxlength="256" autocomplete="off"; }
            }
            button { (button) }
            @if let Some(back) = back { a .button href=(back) { "Back" } }
            @if signs { (passkeys::trouble()) }
        }
    }
}

/// The review of one request on its own page, which has shown the payment itself.
pub(super) fn findings(view: &View, plan: &Plan, approves: bool) -> Markup {
    let intent = Intent::read("approve", "")
        .ok()
        .filter(|_| approves && !plan.entries.is_empty());
    html! {
        @if plan.notices.is_empty() && plan.skipped.is_empty() { p { "There are no warnings." } }
        (notices(plan))
        @for it in &plan.skipped { p .notice.bad { "This request cannot be approved: " (it.error.message) } }
        @for Entry { payment, .. } in &plan.entries {
            (warnings(merged(warnings_of(payment)).iter().filter(|it| rank(&it.reason) >= Rank::Ordinary)))
            (super::calls::effects(payment))
        }
        @if let Some(intent) = intent {
            @for Entry { payment, .. } in &plan.entries {
                p .value { strong { (payment.tx_id) } ": " (view.describe(payment)) }
                (answers::uncounted(view, payment))
            }
            p { (consequence(view, intent)) }
            (confirmation(view, intent, plan, "Approve with your passkey", None))
        }
    }
}

/// What could change the decision, and then the other warnings that belong to no payment.
fn notices(plan: &Plan) -> Markup {
    let groups = groups(&plan.notices);
    let is_general = |group: &&Group<'_>| group.shown.iter().all(|it| it.tx_id.is_empty());
    html! {
        div #notices {
            @for group in groups.iter().filter(|it| it.is_decisive || is_general(it)) {
                @let (tone, label) = match Finding::of(group.reason) {
                    Some(Finding::Cost) => ("", "Cost: "),
                    _ => (if group.is_decisive { "bad" } else { "warn" }, "Warning: "),
                };
                div .notice.(tone) data-reason=(group.reason) {
                    @for notice in &group.shown { p { (label) (notice) } }
                    @if !group.more.is_empty() {
                        details { summary { (group.more.len()) " more like this" } @for notice in &group.more { p { (notice) } } }
                    }
                }
            }
        }
    }
}

fn consequence(view: &View, intent: Intent) -> String {
    let (own, t) = (&view.rules.node_id, view.summary().threshold);
    match intent.act {
        RequestAct::Approve => format!(
            "You approve for the trustee {own}. A request is paid as soon as it is approved by {}, and cannot be stopped after that.",
            count(t as usize, "trustee")
        ),
        RequestAct::Decline => format!(
            "You decline for the trustee {own}, which also takes back your colleagues' approvals. Nobody is banned for declining, and you can still approve later. A request is still paid if it gets {} from the others.",
            count(t as usize, "approval")
        ),
        RequestAct::Withdraw => format!(
            "You take back the answer of the trustee {own}, together with your colleagues' approvals and declines. This cannot stop a payment that your node has already voted for."
        ),
        RequestAct::Cancel => "The request ends for all trustees, and loses its approvals. You can then request the right payment under the same id.".to_owned(),
        _ => format!(
            "The trustee {own} makes the request. A request is not an approval, so nothing is paid before it has {}.",
            count(t as usize, "approval")
        ),
    }
}

/// One payment in full. Nothing is shortened here, because the trustee signs all of it.
fn entry(view: &View, item: &Entry, act: RequestAct, is_in_list: bool) -> Markup {
    let payment = &item.payment;
    // The warnings at the top are repeated only where they could be out of sight.
    let own = warnings_of(payment)
        .into_iter()
        .filter(|it| is_in_list || rank(&it.reason) >= Rank::Ordinary);
    let request = payment
        .request
        .as_ref()
        .filter(|_| act != RequestAct::Request);
    html! {
        li {
            div .facts {
                strong .id { (payment.tx_id) }
                @if payment.payee.is_empty() {
                    span .value { (view.describe(payment)) }
                } @else {
                    strong { (amount(&payment.amount, &payment.asset, &payment.token)) }
                    span { "to " (payee(payment)) }
                    @if payment.asset == payment.token { span { "token " code { (payment.token) } } }
                }
            }
            div .facts.faint {
                @let text = request.map_or(&item.memo, |it| &it.memo);
                @if !text.is_empty() { span { "Memo (unverified): " (memo(text)) } }
                @if let Some(request) = request { span { "Requested by " (request.requested_by) } }
                @let approvers = answers::approvers(view, payment);
                @if !approvers.is_empty() { span { "Approved by " (approvers) } }
                @for decline in request.iter().flat_map(|it| &it.declines) {
                    span { "Declined by " (decline.node_id) " " (memo(&decline.reason)) }
                }
            }
            (super::calls::list(payment))
            (super::calls::effects(payment))
            (super::policy::ruling(payment))
            @if act == RequestAct::Approve { (answers::uncounted(view, payment)) }
            (warnings(&merged(own)))
        }
    }
}

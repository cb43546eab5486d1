//! The review page that comes before every request and every answer.
//!
//! The node reviews the exact value that will be signed. The confirming form carries that value
//! for a new request, and its digest for an answer. A later change of the address book or a
//! competing request therefore cannot change what the trustee has confirmed.

use std::collections::{BTreeSet, HashSet};

use maud::{Markup, html};
use prost::Message as _;
use quorate_invoice::Finding;
use quorate_invoice::warning::is_decisive;
use quorate_protocol::wire::{Payment, RequestAct, RequestItem};
use quorate_review::stops::needs_own_review;
use quorate_review::{CHUNK, Entry, Pick, Plan, Source, exact};

use super::drafts::Sent;
use super::words::{amount, count};
use super::{Page, View, answers, calls, findings, passkeys, payment, run_table, stops, wording};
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
        "Take back my answer to",
        "Took back your answer to",
    ),
    (RequestAct::Cancel, "cancel", "Cancel", "Cancelled"),
];

/// What a form asks for.
#[derive(Clone, Copy)]
pub(super) struct Intent {
    pub(super) act: RequestAct,
    pub(super) name: &'static str,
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

    fn button(self, parts: &[Part<'_>]) -> String {
        let items = entries(parts).count();
        let outdated = outdated(parts);
        if let late @ 1.. = late_rows(parts) {
            let marks = format!("{} as corrected too late", count(late, "payment"));
            return match outdated {
                0 => format!("Mark {marks}"),
                _ => format!("Cancel {outdated} and mark {marks}"),
            };
        }
        let payments = count(items, "payment");
        match (items, outdated) {
            (_, 0) => format!("{} {payments}", self.verb),
            (0, _) => format!("Cancel {}", count(outdated, "payment")),
            _ => format!("Cancel {outdated} and request {payments}"),
        }
    }

    pub(super) fn question(self, parts: &[Part<'_>]) -> String {
        match affected(parts) {
            0 if self.act == RequestAct::Withdraw => "There is nothing to take back".to_owned(),
            0 => format!("There is nothing to {}", self.name),
            _ => self.button(parts) + "?",
        }
    }
}

/// How many rows a corrected file cancels first.
fn outdated(parts: &[Part<'_>]) -> usize {
    parts.iter().map(|(_, plan)| plan.outdated.len()).sum()
}

fn late_rows(parts: &[Part<'_>]) -> usize {
    parts.iter().map(|(_, plan)| plan.late_rows()).sum()
}

/// How many payments the button does something with.
fn affected(parts: &[Part<'_>]) -> usize {
    entries(parts).count() + outdated(parts) + late_rows(parts)
}

/// What an act would do on one account.
pub(super) type Part<'a> = (&'a View, Plan);

fn entries<'a>(parts: &'a [Part<'a>]) -> impl Iterator<Item = &'a Entry> {
    parts.iter().flat_map(|it| &it.1.entries)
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

/// Reviews the requests that were ticked in a list, or in another review.
pub(super) async fn ticked(mut view: View, sent: Sent) -> Page {
    view.is_live = false;
    // The link with which one row of a run is declined has no draft.
    let url = match sent.url.as_deref() {
        None if sent.get("act") == "decline" => "",
        url => url.ok_or_else(super::drafts::gone)?,
    };
    let (act, boxes) = match sent.get("instead") {
        "" => (sent.get("act"), "pick"),
        act => (act, "row"),
    };
    let intent = Intent::read(act, "")?;
    let items: Vec<RequestItem> = picked(&sent.form, boxes)?;
    let mut ids = HashSet::new();
    let twice = items.iter().find(|it| !ids.insert(&it.tx_id));
    if items.is_empty() || twice.is_some() {
        let main = html! {
            p .notice.warn {
                @match twice {
                    Some(item) => { "You selected two different requests with the reference " (item.tx_id) ". At most one of them can be paid, so answer them one at a time." }
                    None => "No payment is selected. Tick each payment that you want to answer.",
                }
            }
            p { a href="./" { "Back to the overview" } }
        };
        return view.show("Select payments", &main);
    }
    let mut plan = Plan::new(view.node.session(), intent.act, Source::Named(&items)).await?;
    if intent.act == RequestAct::Cancel {
        // A payment with t votes can be cancelled until it has its nonce.
        let in_time = |entry: &mut Entry| answers::may(&view, intent.act, &entry.payment);
        plan.entries.extend(plan.done.extract_if(.., in_time));
    }
    let mut parts = [(&view, plan)];
    let onward = match narrow(intent, &mut parts).await? {
        0 => (
            sent.get("next"),
            sent.get("rest").parse::<u16>().unwrap_or(0).into(),
        ),
        rest => (url, rest),
    };
    view.show(
        &intent.question(&parts),
        &html! { (body(intent, &parts, onward)) (back(&view.top("./"), "Back to the overview")) },
    )
}

pub(super) fn back(url: &str, words: &str) -> Markup {
    html! { p { a .button href=(url) { (words) } } }
}

/// Reduces an approval that takes several gestures to the next ones. Returns how many rows remain.
pub(super) async fn narrow(intent: Intent, parts: &mut [Part<'_>]) -> Result<usize, Problem> {
    let (mut rest, are_several) = (0, parts.len() > 1);
    for (view, plan) in parts {
        let is_long = view.node.person.is_some() && plan.entries.len() > CHUNK;
        if intent.act == RequestAct::Approve && (is_long || are_several) {
            plan.done.extend(
                plan.entries
                    .extract_if(.., |it| !answers::may(view, intent.act, &it.payment)),
            );
            rest += plan.entries.len().saturating_sub(CHUNK);
            plan.entries.truncate(CHUNK);
            let items = Vec::from_iter(plan.entries.iter().map(Entry::item));
            plan.totals = view.node.session().review(&items).await?.totals;
        }
    }
    Ok(rest)
}

/// The review with its buttons. `onward` says where the result leads, and how many rows wait there.
pub(super) fn body(intent: Intent, parts: &[Part<'_>], onward: (&str, usize)) -> Markup {
    body_without(&[], intent, parts, onward)
}

/// A review that lacks the `missing` accounts, which its result then names.
pub(super) fn body_without(
    missing: &[&str],
    intent: Intent,
    parts: &[Part<'_>],
    (next, rest): (&str, usize),
) -> Markup {
    let approves = intent.act == RequestAct::Approve;
    let all = entries(parts).count() + rest;
    // An approval is given on one account, and any other act on all at once.
    let forms = parts.chunks(if approves { 1 } else { usize::MAX });
    html! {
        @for own in forms {
            @let rows = entries(own).count();
            // The last row of a run or a file may be one that the person has left out.
            @let has_ticks = approves && (rows > 1 || !next.is_empty());
            @let is_stopped = approves && entries(own).any(|it| answers::is_stopped(&it.payment));
            div .review.single[rows == 1 && parts.len() == 1] { (form(intent, own, &html! {
                input type="hidden" name="next" value=(next);
                input type="hidden" name="rest" value=(all - rows);
                @for name in missing { input type="hidden" name="missing" value=(name); }
                @for (view, plan) in own { (summary(view, intent, plan)) }
                @if affected(own) > 0 {
                    (acceptance(own))
                    @if intent.act == RequestAct::Decline {
                        label { "Reason, which all approvers can read" input name="reason" maxlength="256" autocomplete="off"; }
                    }
                    // The bar sticks only within this element, so it never comes before a warning.
                    div {
                        @for (view, plan) in own.iter().filter(|it| it.1.entries.len() > 1) {
                            (run_table::table(view, &plan.entries, has_ticks, false))
                        }
                        @for it in entries(own).filter(|_| has_ticks && rows == 1) {
                            label .accept { input type="checkbox" name="row" value=(pick(&it.payment, "")) checked; "Include " (it.payment.tx_id) }
                            p .if-some.notice.warn { "You have left out this payment." }
                        }
                        @if is_stopped { p .notice.bad { "You cannot approve while your company's approvals are stopped." } }
                        @else { div .decide.sticks[rows > 1] {
                            (consequence(intent, own))
                            button .danger[matches!(intent.act, RequestAct::Decline | RequestAct::Cancel)] {
                                span .if-all { (intent.button(own)) }
                                @if has_ticks { span .if-some { "Approve the " span data-count {} " ticked" } }
                            }
                            @if signs(own[0].0, intent) { (passkeys::trouble()) }
                        } }
                    }
                    @if has_ticks {
                        @let url = own[0].0.link("./review");
                        // This box is sent with the others, and says that a missing tick counts.
                        div hidden { input type="checkbox" name="ticks" checked; }
                        div .actions {
                            button .quiet formaction=(url) formnovalidate name="instead" value="decline" { "Decline the ticked…" }
                            button .quiet.if-some formaction=(url) formnovalidate name="instead" value="approve" { "Show the sum of the ticked" }
                        }
                    }
                }
            })) }
        }
        @if rest > 0 { p .notice { "One approval covers one account and at most 1,000 rows. The next page leads on to " (count(rest, "more payment")) "." } }
    }
}

/// The box with which a person accepts the doubts, if there are any.
fn acceptance(parts: &[Part<'_>]) -> Markup {
    html! {
        @if parts.iter().any(|(_, plan)| !plan.doubts.is_empty()) {
            input type="hidden" name="doubts" value="on";
            label .accept { input type="checkbox" name="accepted" required; "I have read the warnings, and these are the payments that I mean." }
        }
    }
}

fn signs(view: &View, intent: Intent) -> bool {
    intent.act == RequestAct::Approve && view.node.person.is_some()
}

/// The hidden field for one payment. That of an overrule has the ids of the stops on the page.
fn entry_field(view: &View, intent: Intent, entry: &Entry, mut pick: Pick, suffix: &str) -> Markup {
    let field = |name: &str, bytes: Vec<u8>| {
        html! { input type="hidden" name={ (name) (suffix) } value=(hex::encode(bytes)); }
    };
    match intent.act {
        RequestAct::Request => field("pick", entry.item().encode_to_vec()),
        RequestAct::Approve if needs_own_review(&entry.payment, &view.me.name) => {
            pick.overrule(&entry.payment);
            field("overrule", pick.to_overrule().encode_to_vec())
        }
        _ => field("pick", pick.name.encode_to_vec()),
    }
}

/// The form that carries plans out.
fn form(intent: Intent, parts: &[Part<'_>], inner: &Markup) -> Markup {
    let Some((view, plan)) = parts.first() else {
        return html! {};
    };
    let action = if parts.len() > 1 {
        view.top("./confirm")
    } else {
        view.link("./confirm")
    };
    // A row that was left out stays so in every review, but a reason belongs to its payment.
    let key = match plan.entries.first() {
        Some(first) if intent.act != RequestAct::Approve => {
            format!("picks {}", first.payment.tx_id)
        }
        _ => "rows".to_owned(),
    };
    html! {
        form .plain method="post" action=(action) data-keep=(key) data-passkey=[signs(view, intent).then(|| view.link("./challenge"))] {
            input type="hidden" name="act" value=(intent.name);
            input type="hidden" name="days" value=(intent.days);
            @if let Some(used) = &plan.columns {
                input type="hidden" name="columns" value=(hex::encode(used.encode_to_vec()));
            }
            @for (view, plan) in parts {
                @let account = if parts.len() > 1 { format!(".{}", view.node.account) } else { String::new() };
                @for (entry, pick) in plan.entries.iter().zip(plan.picks()) {
                    (entry_field(view, intent, entry, pick, &account))
                }
                @if !plan.entries.is_empty() && plan.run.label.is_some() {
                    input type="hidden" name={ "run" (account) } value=(hex::encode(plan.run.encode_to_vec()));
                }
                @if let Some(label) = &plan.late_label {
                    input type="hidden" name={ "late" (account) } value=(hex::encode(label.encode_to_vec()));
                }
                @for old in &plan.outdated {
                    input type="hidden" name={ "outdated" (account) } value=(hex::encode(Pick::from(old).name.encode_to_vec()));
                }
                // The result of a cancellation names every row that was too late.
                @for late in plan.done.iter().filter(|_| intent.act == RequestAct::Cancel) {
                    input type="hidden" name={ "pick" (account) } value=(hex::encode(Pick::from(&late.payment).name.encode_to_vec()));
                }
            }
            (inner)
        }
    }
}

/// The totals and the exceptions of one account.
fn summary(view: &View, intent: Intent, plan: &Plan) -> Markup {
    let pays = matches!(intent.act, RequestAct::Request | RequestAct::Approve);
    html! {
        @if view.base != "./" { h2 .from { "From " (view.node.account) " " span .faint.small { (view.network()) } } }
        @if let [only] = &plan.entries[..] {
            div .card.payment {
                h2 { (payment::title(view, &only.payment)) }
                (payment::facts(view, &only.payment, &only.memo))
                (calls::effects(&only.payment))
                @if pays { (balances(plan)) }
            }
        } @else if !plan.totals.is_empty() && !plan.entries.is_empty() {
            div .card.totals {
                @for it in &plan.totals { p { strong { (amount(&it.amount, &it.asset, &it.token)) } " " span .faint { (count(it.count as usize, "payment")) } } }
                @if pays { (balances(plan)) }
                p .if-some.small { "These totals include the rows that you have left out." }
            }
        }
        @if !plan.skipped.is_empty() {
            div .finding.notice.bad.left-out {
                strong { "Left out (" (plan.skipped.len()) ")" }
                @for it in &plan.skipped {
                    p .lines { @if it.payee.is_empty() { (it.tx_id) } @else { bdi title=(it.tx_id) { (it.payee) } } @if let Some(row) = it.row { " (row " (row) ")" } ": " bdi { (wording::error(&it.error)) } }
                }
            }
        }
        (findings::list(&plan.notices, &["bad", "warn", ""], plan.entries.len() + plan.done.len() + plan.skipped.len() > 1))
        @if !plan.done.is_empty() {
            div .finding.notice.bad[!pays].warn[intent.act == RequestAct::Request] {
                strong {
                    @match intent.act { RequestAct::Request => "Already requested", RequestAct::Approve => "Already approved", _ => "Too late" }
                    " (" (plan.done.len()) ")"
                }
                @if intent.act == RequestAct::Request { p { "These rows are not requested now." } }
                (run_table::table(view, &plan.done, false, true))
            }
        }
    }
}

fn balances(plan: &Plan) -> Markup {
    html! {
        @for it in &plan.totals {
            @let money = |number: &str| amount(number, &it.asset, &it.token);
            div .faint.small {
                @if it.balance.is_empty() { "The balance in " (it.asset) " could not be read" } @else { "Balance " (money(&it.balance)) }
                @if !it.committed.trim_matches(['0', '.']).is_empty() { ", with " (money(&it.committed)) " already committed" }
                @if !it.fee.is_empty() { ". The account also pays a fee of about " (money(&it.fee)) }
            }
        }
    }
}

/// The review of one request on its own page, which has shown the payment itself.
pub(super) fn inline(view: &View, plan: Plan, shown: &Payment) -> Result<Markup, Problem> {
    let (intent, parts) = (Intent::read("approve", "")?, [(view, plan)]);
    let plan = &parts[0].1;
    Ok(html! {
        (findings::list(&plan.notices, &["bad", "warn"], false))
        @for it in &plan.skipped { p .notice.bad { "This cannot be approved: " (wording::error(&it.error)) } }
        @for Entry { payment, .. } in &plan.entries {
            (calls::effects(payment))
            // The review is later than the rest of the page, and its stops are the ones overruled.
            @if payment.stops != shown.stops { (stops::notice(view, payment)) }
            @let is_offered = answers::may(view, intent.act, payment) && !answers::is_stopped(payment);
            @if is_offered && answers::is_refused(shown) {
                p .small { "You cannot approve this payment, for the reason shown above." }
            } @else if is_offered {
                (form(intent, &parts, &html! { (acceptance(&parts)) div .decide {
                    (consequence(intent, &parts))
                    button .quiet[answers::uncounted(view, payment).is_some() || super::payment::has_objection(payment)] { "Approve" }
                    @if signs(view, intent) { (passkeys::trouble()) }
                } }))
            }
        }
        div .routine { (balances(plan)) (findings::list(&plan.notices, &[""], false)) }
    })
}

/// Whether the trustees' threshold is reached once the caller's own trustee approves.
fn lacks_one_approval(payment: &Payment) -> bool {
    let mut requests = payment.request.iter();
    payment.own_answer() != RequestAct::Approve
        && payment.needed_people <= 1
        && requests.any(|request| request.approved_by.len() + 1 == request.threshold as usize)
}

/// What pressing the button does.
fn consequence(intent: Intent, parts: &[Part<'_>]) -> Markup {
    let all = Vec::from_iter(entries(parts).map(|it| &it.payment));
    let automatic = all
        .iter()
        .flat_map(|it| &it.policy)
        .filter(|it| it.enforced && it.result == "approve")
        .count();
    // A browser can reopen a long page below its warnings, so the button names them again.
    let reasons = parts
        .iter()
        .flat_map(|it| &it.1.notices)
        .map(|it| &*it.reason);
    let is_grave =
        |reason: &&str| is_decisive(reason) || Finding::of(reason).is_some_and(Finding::is_doubt);
    let grave = BTreeSet::from_iter(reasons.filter(is_grave).map(findings::title));
    let sends = all.iter().filter(|it| it.approval_sends).count();
    let uncounted = Vec::from_iter(
        all.iter()
            .filter_map(|it| answers::uncounted(parts.first()?.0, it)),
    );
    let approves = intent.act == RequestAct::Approve;
    let is_plain = !all.is_empty()
        && parts.iter().all(|(view, _)| view.takes_plain_values())
        && all.iter().all(|payment| payment.payee.is_empty());
    let outdated = parts.iter().flat_map(|(_, plan)| &plan.outdated);
    let cancelled = all
        .iter()
        .copied()
        .filter(|_| intent.act == RequestAct::Cancel);
    let requests = outdated
        .chain(cancelled)
        .flat_map(|payment| &payment.request);
    let released = requests.filter(|request| !request.tries.is_empty()).count();
    html! {
        @if released > 0 {
            p .finding.notice.warn { "The trustees have already approved " (count(released, "payment")) " that you cancel, so the money may be sent first. The next page says which came first." }
        }
        @if approves && all.len() > 1 && !grave.is_empty() {
            p .notice.bad.small { a href="#main" { "Read the warnings" } ": " (Vec::from_iter(grave).join(", ")) }
        }
        @if let Some(why) = uncounted.first().filter(|_| approves) {
            p .finding.notice.warn { "Your approval will not count" @if uncounted.len() < all.len() { " for " (count(uncounted.len(), "payment")) } ", because " (why) "." }
        }
        p .small {
            @if approves && parts.iter().any(|(view, _)| signs(view, intent) && view.policy.confirms_approvals) { "After your passkey, you enter a code from your notification channel. " }
            @if approves { @if let Some((view, _)) = parts.first() { (stops::overruled(view, &all)) } }
            @match intent.act {
                RequestAct::Approve if is_plain && sends > 0 => { strong { "Your approval is the last that is needed." } " It is final." }
                RequestAct::Approve if is_plain => "A value is decided once it has all its approvals.",
                RequestAct::Request if is_plain && automatic > 0 => strong { "Your policy approves this automatically, so the value may be decided at once." },
                RequestAct::Request if is_plain => "A value is decided once it has all its approvals. A request is not one of them.",
                RequestAct::Decline if is_plain => "You decline for your whole company, which also takes back your colleagues' approvals. The value is still decided if enough other trustees approve it.",
                RequestAct::Approve if sends > 0 => {
                    strong { "Your approval sends " @if all.len() == 1 { "this payment." } @else if sends == all.len() { "the ticked payments." } @else { "up to " (sends) " of these payments." } }
                    " It is final."
                }
                RequestAct::Approve if all.iter().any(|payment| lacks_one_approval(payment)) => {
                    strong { "Yours can be the last approval that is needed." } " A payment is then sent as soon as the balance and the limits allow."
                }
                RequestAct::Approve => "A payment is sent once it has all its approvals.",
                RequestAct::Decline => "You decline for your whole company, which also takes back your colleagues' approvals. A payment is still sent if enough other trustees approve it.",
                RequestAct::Withdraw if all.iter().all(|payment| payment.states_facts) => "This also takes back your colleagues' approvals, but not their declines. Your company approves again only if you do, or if a colleague overrules you. It cannot stop a payment that is already under way.",
                RequestAct::Withdraw => "This also takes back your colleagues' approvals and declines. It cannot stop a payment that is already under way.",
                RequestAct::Cancel => "A cancelled payment loses its approvals. You can then request the right one under the same reference.",
                _ if late_rows(parts) > 0 => "A mark does not stop a payment, or bring its money back. The marked rows start unticked when somebody pays this run again.",
                _ if all.is_empty() => "A cancelled payment loses its approvals.",
                _ if automatic > 0 => strong { "Your policy approves " (count(automatic, "payment")) " automatically, so the money may be sent at once." },
                _ => "A payment is sent once it has all its approvals. A request is not one of them.",
            }
        }
    }
}

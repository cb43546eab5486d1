//! Carries out what a review has shown, and says what became of each payment.

use std::collections::{BTreeMap, BTreeSet, HashMap, HashSet};
use std::sync::Arc;

use axum::response::{IntoResponse as _, Redirect, Response};
use axum::{Extension, Form, Json};
use maud::{Markup, html};
use quorate_protocol::message::Message;
use quorate_protocol::reasons;
use quorate_protocol::wire::{
    CreateRunRequest, Overrule, Payment, ProspectKind, RequestAct, RequestItem, RequestName, RunId,
    RunLabel,
};
use quorate_review::stops::caveat;
use quorate_review::{
    Answered, CHUNK, Cancellations, Held, Interrupted, Pick, Plan, Skipped, Source,
};

use super::drafts::{Content, Visit, gone};
use super::results::Results;
use super::review::{self, Intent, picked};
use super::words::{count, payment_url, run_url};
use super::{
    Accounts, Page, View, answers, code, field, passkeys, payment, problem, run, stops, wording,
};
use crate::api::Pairs;
use crate::error::Problem;
use crate::node::Node;

pub(super) const DAY_MS: u64 = 86_400_000;

/// For how many different holds the result looks up who is missing.
const MOST_HOLDS: usize = 20;

const UNCOUNTED: &str = "Your policy asks for other approvals than yours.";
const UNPUBLISHED: &str = "Stopped at your company. The other trustees have not heard of it yet and can still pay, so tell them yourself.";
/// This is said only for an older node, which gives no prospect.
const AFTER_RELEASE: &str = "Stopped at your company, but only after it had all its approvals. Check whether it is still paid.";
const UNSURE: &str = "It is not known whether this was recorded. Go back and repeat the step with the same references, which is safe.";
const STILL_OPEN: &str = "Not cancelled, so nothing was requested. Upload the file again, and its review names each row that is too late.";
const UNSENT: &str = "Not requested. Go back and request the rest with the same references, which pays nothing twice.";

/// The requests that a form answers. A form for several accounts ends its names with `.ACCOUNT`.
fn picks(form: &Pairs, suffix: &str) -> Result<Vec<Pick>, Problem> {
    let mut picks = Vec::new();
    for name in picked(form, &format!("pick{suffix}"))? {
        picks.push(Pick {
            name,
            replaces_decline: false,
            stop_ids: Vec::new(),
        });
    }
    for overrule in picked::<Overrule>(form, &format!("overrule{suffix}"))? {
        picks.push(Pick {
            name: overrule.request.unwrap_or_default(),
            replaces_decline: true,
            stop_ids: overrule.stop_ids,
        });
    }
    if !field(form, "ticks").is_empty() {
        let ticked = picked::<RequestItem>(form, "row")?.into_iter();
        let ticked = HashSet::<_>::from_iter(ticked.map(|it| it.tx_id));
        picks.retain(|it| ticked.contains(&it.name.tx_id));
        if picks.is_empty() {
            return Err(Problem::invalid("no payment is ticked"));
        }
    }
    Ok(picks)
}

/// What a form has for one account.
struct Posted<'a> {
    view: &'a View,
    /// The requests to answer.
    picks: Vec<Pick>,
    /// The rows to request, with their label, and those to cancel first.
    items: Vec<RequestItem>,
    run: CreateRunRequest,
    outdated: Vec<RequestName>,
    /// What a replacement without new rows says of its late rows.
    late_label: Option<RunLabel>,
}

impl<'a> Posted<'a> {
    fn read(view: &'a View, intent: Intent, form: &Pairs, suffix: &str) -> Result<Self, Problem> {
        let mut posted = Self {
            view,
            picks: Vec::new(),
            items: Vec::new(),
            run: CreateRunRequest::default(),
            outdated: Vec::new(),
            late_label: None,
        };
        if intent.act == RequestAct::Request {
            posted.items = picked(form, &format!("pick{suffix}"))?;
            posted.run = picked(form, &format!("run{suffix}"))?
                .pop()
                .unwrap_or_default();
            posted.outdated = picked(form, &format!("outdated{suffix}"))?;
            posted.late_label = picked(form, &format!("late{suffix}"))?.pop();
        } else {
            posted.picks = picks(form, suffix)?;
        }
        Ok(posted)
    }
}

/// What a passkey must sign before the same form is submitted.
pub(super) async fn challenge(
    Extension(node): Extension<Arc<Node>>,
    Form(form): Form<Pairs>,
) -> Result<Json<serde_json::Value>, Problem> {
    let picks = picks(&form, "")?;
    let made = node.session().challenge(&picks).await?;
    stops::check_challenge(made.challenge.as_ref(), &picks)?;
    Ok(passkeys::offer(made))
}

/// Has the browser forget what was typed or ticked for an act that is done.
pub(super) fn forget(act: &str) -> Markup {
    html! { @if !act.is_empty() { span hidden data-forget=(if act == "request" { "new" } else { "picks" }) {} } }
}

#[derive(Default)]
struct Outcome<'a> {
    results: Results<'a>,
    /// The cancelled rows of a corrected run that get no new request.
    dropped: Results<'a>,
    runs: Vec<RunId>,
    /// How many outdated rows of a corrected run are cancelled.
    cancelled: usize,
    /// How many of its rows are marked as corrected too late.
    marked: usize,
    /// The new review of the payments that have a new warning.
    review: Option<Markup>,
    problem: Option<Problem>,
}

impl<'a> Outcome<'a> {
    /// Cancels one account's outdated rows. Returns whether all their requests have closed.
    async fn cancel_outdated(&mut self, part: &Posted<'a>) -> bool {
        let view = part.view;
        let rows = &part.outdated;
        match view.node.session().cancel_outdated(rows).await {
            Ok(Cancellations { left, mut outcomes }) => {
                self.cancelled += rows.len() - left.len();
                for Skipped { tx_id, error, .. } in &left {
                    let why = wording::error(error);
                    let outcome = outcomes.remove(tx_id);
                    self.results
                        .add_stop(("bad", STILL_OPEN), view, tx_id, &why, outcome.as_ref());
                }
                // A new request outdates the prospect of its id at once.
                for item in part.items.iter().filter(|_| left.is_empty()) {
                    outcomes.remove(&item.tx_id);
                }
                for (tx_id, outcome) in &outcomes {
                    self.dropped
                        .add_stop(("good", "Cancelled."), view, tx_id, "", Some(outcome));
                }
                left.is_empty()
            }
            Err(Interrupted { error, .. }) => {
                self.problem = Some(error.into());
                for row in rows {
                    self.results.add(("bad", UNSURE), view, &row.tx_id, "");
                }
                false
            }
        }
    }

    async fn mark_late_rows(&mut self, view: &'a View, label: &RunLabel) {
        match view.node.session().mark_late_rows(label.clone()).await {
            Ok(()) => self.marked += label.late_tx_ids.len(),
            Err(error) => self.problem = Some(error.into()),
        }
    }

    /// Requests one account's rows, unless an earlier account has failed.
    async fn request(
        &mut self,
        view: &'a View,
        items: &[RequestItem],
        days: u64,
        mut details: CreateRunRequest,
    ) {
        let (session, made) = (
            view.node.session(),
            (
                "good",
                "Requested. The approvers find this on their first page.",
            ),
        );
        for chunk in items.chunks(CHUNK) {
            let mut fates = vec![("bad", UNSENT); chunk.len()];
            if self.problem.is_none() {
                match session
                    .create_in(
                        self.runs.last().cloned(),
                        chunk,
                        days * DAY_MS,
                        &mut details,
                    )
                    .await
                {
                    Ok(created) => {
                        self.runs.extend(created.run);
                        self.runs.dedup();
                        fates.fill(made);
                    }
                    Err(Interrupted { error, .. }) => {
                        fates.fill(("bad", UNSURE));
                        // After a refusal, nothing is under way, and the node knows what it has.
                        if self.problem.insert(error.into()).status.is_client_error()
                            && let Ok(now) = session.review(chunk).await
                        {
                            let known = now
                                .reviews
                                .iter()
                                .map(|it| it.payment.iter().any(|it| !it.status.is_empty()));
                            fates = known
                                .map(|it| if it { made } else { ("bad", UNSENT) })
                                .collect();
                        }
                    }
                }
            }
            for (item, fate) in chunk.iter().zip(fates) {
                self.results.add(fate, view, &item.tx_id, "");
            }
        }
    }

    async fn answer(
        &mut self,
        view: &'a View,
        intent: Intent,
        form: &Pairs,
        picks: &[Pick],
    ) -> Result<(), Problem> {
        let session = view.node.session();
        if intent.act == RequestAct::Approve && view.node.person.is_some() {
            let answered = match field(form, code::FIELD) {
                "" => {
                    session
                        .approve_signed(picks, passkeys::assertion(form)?)
                        .await?
                }
                entered => session.confirm_signed(picks, entered).await?,
            };
            self.note(view, intent, picks, answered).await;
            return Ok(());
        }
        match session
            .answer(intent.act, field(form, "reason").trim(), picks)
            .await
        {
            Ok(answered) => self.note(view, intent, picks, answered).await,
            Err(Interrupted { error, done }) => {
                let is_refused =
                    self.problem.insert(error.into()).status.is_client_error() && done == 0;
                for it in picks {
                    self.results.add(
                        (
                            "bad",
                            if is_refused {
                                "This was refused."
                            } else {
                                UNSURE
                            },
                        ),
                        view,
                        &it.name.tx_id,
                        "",
                    );
                }
            }
        }
        Ok(())
    }

    async fn note(&mut self, view: &'a View, intent: Intent, picks: &[Pick], answered: Answered) {
        let mut rest = HashSet::<_>::from_iter(picks.iter().map(|it| &it.name.tx_id));
        let outcomes = answered.outcomes.iter();
        let outcomes =
            HashMap::<_, _>::from_iter(outcomes.map(|outcome| (&outcome.tx_id, outcome)));
        for payment in &answered.recorded {
            let tx_id = &payment.tx_id;
            rest.remove(tx_id);
            if intent.act == RequestAct::Approve {
                self.results
                    .add(answers::approved(view, payment), view, tx_id, "");
                continue;
            }
            let outcome = outcomes.get(tx_id).copied();
            let why = caveat(payment).unwrap_or_default();
            let fate = match intent.act {
                _ if outcome.is_none() && !why.is_empty() => ("warn", AFTER_RELEASE.to_owned()),
                RequestAct::Withdraw => ("good", "Your answer is taken back.".to_owned()),
                _ => ("good", format!("{}.", intent.past)),
            };
            self.results.add_stop(fate, view, tx_id, why, outcome);
        }
        for Payment {
            tx_id, waits_for, ..
        } in &answered.unpublished
        {
            rest.remove(tx_id);
            let outcome = outcomes.get(tx_id).copied();
            self.results
                .add_stop(("warn", UNPUBLISHED), view, tx_id, waits_for, outcome);
        }
        let mut holds = BTreeMap::new();
        for Held { tx_id: id, ruling } in &answered.held {
            let why = wording::message(&Message::new(&ruling.message, &ruling.mentions));
            rest.remove(id);
            if answers::is_discounted(view, ruling) {
                self.results.add(("warn", UNCOUNTED), view, id, &why);
                continue;
            }
            if !holds.contains_key(&ruling.message) && holds.len() < MOST_HOLDS {
                let found = payment::under_id(view, id).await.unwrap_or_default();
                let own = found
                    .into_iter()
                    .find(|it| answers::own(view, it) == RequestAct::Approve);
                // The rows of one hold wait for the same colleagues, but not for the same trustees.
                let fate = own.map(|it| answers::approved(view, &answers::own_part(view, it)));
                holds.insert(&ruling.message, fate);
            }
            let fate = holds.get(&ruling.message).cloned().flatten();
            self.results.add(
                fate.unwrap_or_else(|| ("warn", format!("Still waiting: {why}."))),
                view,
                id,
                "",
            );
        }
        for it in &answered.skipped {
            let text = match &*it.error.reason {
                reasons::REVIEW_OUTDATED => {
                    "Not approved, because something has changed since your review. Read it, and decide again."
                }
                reasons::DECLINED => {
                    "Not approved, because it was stopped. Open the payment to read why."
                }
                reasons::TOO_LATE => "Too late.",
                reasons::NOT_RECORDED => "This is not confirmed yet.",
                _ => "This had no effect.",
            };
            rest.remove(&it.tx_id);
            let why = wording::error(&it.error);
            let outcome = outcomes.get(&it.tx_id).copied();
            self.results
                .add_stop(("bad", text), view, &it.tx_id, &why, outcome);
        }
        for id in rest {
            self.results.add(
                ("open", "Enough others had already approved."),
                view,
                id,
                "",
            );
        }
        if !answered.outdated.is_empty() {
            let plan = Plan::new(
                view.node.session(),
                intent.act,
                Source::Named(&answered.outdated),
            )
            .await;
            self.review = Some(match plan {
                Ok(plan) => review::body(intent, &[(view, plan)], ("", 0)),
                Err(error) => problem::notice(&error.into()),
            });
        }
    }
}

pub(super) async fn submit(
    accounts: Accounts,
    Extension(node): Extension<Arc<Node>>,
    visit: Visit,
) -> Result<Response, Problem> {
    let form = visit.read().form;
    let intent = Intent::read(field(&form, "act"), field(&form, "days"))?;
    if field(&form, "doubts") != field(&form, "accepted") {
        return Err(Problem::invalid(
            "the review has doubts. Go back, read the warnings, and tick the box",
        ));
    }
    let is_stop = !matches!(intent.act, RequestAct::Request | RequestAct::Approve);
    let mut missing =
        BTreeSet::from_iter(form.iter().filter(|it| it.0 == "missing").map(|it| &*it.1));
    let mut absence = None;
    // Nothing is signed unless the whole form can be read. Only a stop goes on without an account.
    let (mut seen, mut parts) = (HashSet::new(), Vec::new());
    for (name, _) in &form {
        let mut kinds = ["pick", "overrule", "outdated", "late"].into_iter();
        if let Some(suffix) = kinds.find_map(|kind| name.strip_prefix(kind))
            && seen.insert(suffix)
        {
            let account = suffix.strip_prefix('.').unwrap_or(&node.account);
            let view = match run::view_of(&accounts, account) {
                Err(problem) if is_stop => {
                    missing.insert(account);
                    absence = Some(problem);
                    continue;
                }
                view => view?,
            };
            parts.push(Posted::read(view, intent, &form, suffix)?);
        }
    }
    let view = parts
        .first()
        .ok_or_else(|| absence.unwrap_or_else(|| Problem::invalid("no payment is selected")))?
        .view;
    if !field(&form, code::REFUSAL).is_empty() {
        let ended = view
            .node
            .session()
            .confirm_signed(&parts[0].picks, "")
            .await;
        return match ended.map_err(Problem::from) {
            Err(problem) if problem.reason != reasons::NO_PENDING_APPROVAL => Err(problem),
            _ => Ok(Redirect::to(&view.top("./")).into_response()),
        };
    }
    let used_columns = picked(&form, "columns")?.pop();
    let mut outcome = Outcome::default();
    let mut is_cleared = true;
    for part in &parts {
        is_cleared &= outcome.cancel_outdated(part).await;
    }
    for part in &parts {
        match intent.act {
            RequestAct::Request if !is_cleared => {}
            RequestAct::Request => {
                if let Some(label) = &part.late_label {
                    outcome.mark_late_rows(part.view, label).await;
                }
                outcome
                    .request(part.view, &part.items, intent.days, part.run.clone())
                    .await
            }
            _ => match outcome.answer(part.view, intent, &form, &part.picks).await {
                // The page gets an address, because a phone may reload it after a look at the channel.
                Err(refusal) if code::is_wanted(&refusal) && visit.is_browser => {
                    let page = code::form(part.view, &form, &refusal);
                    let page = Content::Result(code::TITLE.to_owned(), page);
                    return Ok(visit.keep(page)?.into_response());
                }
                answered => answered?,
            },
        }
    }
    let Outcome {
        results,
        dropped,
        runs,
        cancelled,
        marked,
        review,
        problem,
    } = outcome;
    let all = results.total();
    let done = results.done();
    if let Some(used) = used_columns
        && !done.is_empty()
    {
        // The payments are made either way, and the next upload then merely asks again.
        let _ = view.node.session().remember_columns(used).await;
    }
    let under_way =
        results.count_of(ProspectKind::UnderWay) + dropped.count_of(ProspectKind::UnderWay);
    let next = Some(field(&form, "next")).filter(|it| it.starts_with("./"));
    let rest = field(&form, "rest").parse().unwrap_or(0);
    let mut unreached = None;
    if next.is_some() && matches!(intent.act, RequestAct::Cancel | RequestAct::Withdraw) {
        missing.extend(accounts.missing());
        unreached = accounts.unreached().await;
    }
    let is_whole = missing.is_empty() && unreached.is_none();
    // The payment's own page can say the rest, but a stop that is not enough needs its own heading.
    let is_simple = is_whole && all == 1 && rest + cancelled + under_way == 0;
    if is_simple && let [only] = done[..] {
        let done = if visit.is_browser {
            format!("&done={}", intent.name)
        } else {
            String::new()
        };
        return Ok(
            Redirect::to(&(only.view.link(&payment_url(&only.tx_id)) + &done)).into_response(),
        );
    }
    let title = match done.len() {
        _ if !is_cleared => "Nothing was requested".to_owned(),
        0 if problem.is_some() => "That did not work".to_owned(),
        0 if all == 0 && cancelled > 0 => format!("Cancelled {}", count(cancelled, "payment")),
        0 if all == 0 && marked > 0 => format!("Marked {}", count(marked, "payment")),
        _ if is_stop && !is_whole => "Not all accounts were reached".to_owned(),
        _ if results.says(UNPUBLISHED) => "Tell the other trustees".to_owned(),
        0 if results.says(UNCOUNTED) => "Your approval does not count".to_owned(),
        0 => "Check what has happened".to_owned(),
        done if done < all => format!("{} {done} of {all} payments", intent.past),
        _ => format!("{} {}", intent.past, count(all, "payment")),
    };
    let title = match under_way {
        0 => title,
        1 => format!("{title}. 1 payment is still under way"),
        _ => format!("{title}. {under_way} payments are still under way"),
    };
    let main = html! {
        @if let Some(problem) = &problem { (problem::notice(problem)) } @else { (forget(intent.name)) }
        @if let Some(warning) = &unreached { (warning) }
        @for name in &missing {
            p .missing.notice.bad { strong { "The account " (name) " did not answer, so nothing was changed there." } " If this run has payments from it, they can still be paid. Open the run and repeat this step once the account answers." }
        }
        @if cancelled > 0 { p #cancelled .notice { "Cancelled " (count(cancelled, "payment")) " that the file has changed or dropped." } }
        @if marked > 0 { p #marked .notice { "Marked " (count(marked, "payment")) " as corrected too late. Nothing new was requested." } }
        (results.show(parts.len() > 1))
        (dropped.show(parts.len() > 1))
        @if let Some(review) = review { (review) }
        p .actions {
            @if let Some(next) = next.filter(|_| rest > 0) { a .button.primary href=(view.top(next)) { "Continue with " (count(rest, "more payment")) } }
            @else if let Some(next) = next.filter(|it| it.starts_with("./run")) { a .button href=(view.top(next)) { "Open the run" } }
            @for run in &runs { a .button href=(view.top(&run_url(run))) { "Open the run" } }
            a .button href=(view.top("./")) { "Back to the overview" }
        }
    };
    match problem {
        _ if visit.is_browser => Ok(visit.keep(Content::Result(title, main))?.into_response()),
        None if is_stop && !is_whole || !is_cleared => {
            let status = axum::http::StatusCode::CONFLICT;
            Ok((status, accounts.show(&title, &main)).into_response())
        }
        None => Ok(accounts.show(&title, &main).into_response()),
        Some(mut problem) => {
            if !done.is_empty() {
                problem.message =
                    format!("{title}, and then this error occurred: {}", problem.message);
            }
            Err(problem)
        }
    }
}

pub(super) async fn result(mut accounts: Accounts, visit: Visit) -> Page {
    accounts.is_live = false;
    match visit.content {
        Some(Content::Result(title, main)) => accounts.show(&title, &main),
        _ => Err(gone()),
    }
}

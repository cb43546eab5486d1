//! Shows how a file differs from its earlier runs, and asks the maker what a review leaves open.

use maud::{Markup, html};
use quorate_invoice::Status;
use quorate_invoice::status::dated_ms;
use quorate_protocol::wire::{Payment, RunId};
use quorate_review::{Choices, Correction, Mode, Question, Verdict};

use super::drafts::Sent;
use super::review::Part;
use super::words::{amount, badge, count, memo, payment_url, run_url, status};
use super::{View, names, run};
use crate::error::Problem;

const VERDICTS: [(&str, Verdict, &str); 2] = [
    ("same", Verdict::Same, "The same payment"),
    ("further", Verdict::Further, "A further payment"),
];

/// Reads what the forms of this module have sent.
pub(super) fn choices(sent: &Sent) -> Result<Choices, Problem> {
    let mut choices = Choices {
        is_person: sent.is_browser,
        ..Choices::default()
    };
    choices.mode = match sent.get("mode") {
        "" => None,
        "replace" => Some(Mode::Replace),
        "add" => Some(Mode::Add),
        other => {
            return Err(Problem::invalid(format!(
                "{other:?} is not a valid mode. Use replace or add"
            )));
        }
    };
    for (name, value) in &sent.form {
        let Some(key) = name.strip_prefix("verdict.") else {
            continue;
        };
        let verdict = VERDICTS.iter().find(|(name, ..)| name == value);
        let key = key
            .split_once('.')
            .and_then(|(row, id)| Some((row.parse().ok()?, id.to_owned())));
        let (Some(key), Some((_, verdict, _))) = (key, verdict) else {
            return Err(Problem::invalid(
                "each row must be the same payment or a further one. Go back, and choose",
            ));
        };
        choices.verdicts.insert(key, *verdict);
    }
    Ok(choices)
}

/// The amount and the payee. `with_address` adds the address to a name.
pub(super) fn what(view: &View, row: &Payment, with_address: bool) -> Markup {
    html! {
        @if row.payee.is_empty() { span .value { (view.describe(row)) } } @else {
            (amount(&row.amount, &row.asset, &row.token)) " to " (names::payee(row))
            @if with_address && !row.payee_name.is_empty() { " " span .address { (row.payee) } }
            @if !row.chain_memo.is_empty() { " with the chain memo " code { bdi { (row.chain_memo) } } }
        }
    }
}

/// The link to a row's page. A reference that Quorate has made up would only push the payee aside.
fn reference(view: &View, row: &Payment) -> Markup {
    let url = view.link(&payment_url(&row.tx_id));
    html! {
        @if quorate_review::derived_from(row).is_some() { a href=(url) title=(row.tx_id) { "Details" } }
        @else { a href=(url) { (row.tx_id) } }
    }
}

/// The amount and the payee, and then the link.
pub(super) fn linked(view: &View, row: &Payment) -> Markup {
    html! { (what(view, row, false)) " " (reference(view, row)) }
}

/// An old and a new value, with their addresses if those differ.
pub(super) fn change(view: &View, old: &Payment, new: &Payment) -> Markup {
    let has_moved = old.payee != new.payee;
    html! {
        div { "Was " (what(view, old, has_moved)) }
        div { strong { "Now " (what(view, new, has_moved)) } }
    }
}

/// Says when a row was paid and with which note, or else where it stands.
pub(super) fn standing(view: &View, row: &Payment) -> Markup {
    let note = row.request.as_ref().map_or("", |request| &request.memo);
    let note = names::note(row, note);
    html! {
        @if Status::of(row) == Status::Confirmed { "paid on " (view.date(dated_ms(row))) } @else { (status(row)) }
        @if !note.is_empty() { " as " (memo(note)) }
    }
}

fn fate(view: &View, correction: &Correction, old: &Payment) -> Markup {
    html! {
        @if correction.is_too_late(old) { div { (badge("bad", "Too late to cancel")) " " (standing(view, old)) } }
        @if correction.leaves_open(old) { div { (badge("warn", "Stays open")) " The earlier request can still be paid, unless you replace the run." } }
    }
}

/// Marks a paid row that its run's corrected file no longer has.
pub(super) fn late_mark() -> Markup {
    html! { p .small { (badge("bad", "Corrected too late")) " A corrected file dropped or changed the earlier payment when it could no longer be cancelled. Its address or its amount may be wrong." } }
}

fn differences(view: &View, correction: &Correction) -> Markup {
    html! {
        ul .items.differences {
            @for changed in &correction.changed {
                li { (badge("warn", "Changed")) div .grow {
                    (change(view, &changed.old, &changed.new)) (reference(view, &changed.old)) (fate(view, correction, &changed.old))
                } }
            }
            @for old in &correction.dropped {
                li { (badge("bad", "Dropped")) div .grow { div { (linked(view, old)) } (fate(view, correction, old)) } }
            }
            @for added in &correction.added {
                li { (badge("open", "Added")) div .grow {
                    (what(view, &added.payment, false)) " " (memo(names::note(&added.payment, &added.memo)))
                    @if quorate_review::derived_from(&added.payment).is_none() { " " small { (added.payment.tx_id) } }
                } }
            }
        }
    }
}

/// The run whose name the comparison shows, or else the latest one.
fn linked_run(correction: &Correction) -> Option<&RunId> {
    let mut runs = correction.runs.iter();
    let named = runs.find(|run| run.label.iter().any(|label| !label.name.is_empty()));
    named.or(correction.runs.first())?.id.as_ref()
}

/// The comparison of every account with its earlier runs.
pub(super) fn comparison(parts: &[Part<'_>]) -> Markup {
    html! {
        @for (view, plan) in parts { @if let Some(correction) = &plan.correction {
            div .card.compared {
                p {
                    strong { (view.prefix()) (correction.counts()) }
                    @if let Some(id) = linked_run(correction) {
                        ", compared with "
                        a href={ (view.top(&run_url(id))) "&skip=0" } { @if let Some(name) = correction.name() { bdi { (name) } } @else { "your earlier run" } }
                        (correction.other_runs())
                    }
                }
                @if correction.contradicts() { (differences(view, correction)) }
                @else if !correction.dropped.is_empty() { details { summary { "Show the rows" } (differences(view, correction)) } }
            }
        } }
    }
}

fn question(view: &View, question: &Question) -> Markup {
    let earlier = &question.earlier;
    let name = format!("verdict.{}.{}", question.row, earlier.tx_id);
    html! {
        li {
            div .grow {
                strong { "Row " (question.row) ": " } bdi { (question.description) } " " (memo(&question.memo))
                div { (run::link(view, &earlier.tx_id)) ", " (what(view, earlier, false)) ": " (standing(view, earlier)) }
            }
            select name=(name) required aria-label={ "Row " (question.row) " is" } {
                option value="" { "Choose…" }
                @for (value, _, words) in VERDICTS { option value=(value) { (words) } }
            }
        }
    }
}

/// The form for the rows that may be earlier payments, if there are any.
pub(super) fn ask_about_rows(parts: &[Part<'_>], sent: &Sent, action: &str) -> Option<Markup> {
    let mut open = Vec::new();
    for (view, plan) in parts {
        open.extend(plan.open_questions().map(|question| (*view, question)));
    }
    if open.is_empty() {
        return None;
    }
    Some(html! {
        form #questions .plain.card method="post" action=(action) {
            p .notice.bad {
                strong { (count(open.len(), "row")) " may have been requested or paid before, and will not be paid now unless you say so." }
                @if let Some(advice) = open.iter().find_map(|(_, asked)| asked.advice) { " " (advice) "." }
            }
            @if open.len() > 1 {
                label .scripted { "Every row is" select data-every {
                    option value="" { "Choose…" }
                    @for (value, _, words) in VERDICTS { option value=(value) { (words) } }
                } }
            }
            ul .items { @for (view, asked) in open { (question(view, asked)) } }
            div .actions { button { "Continue" } }
            (sent.carried())
        }
    })
}

/// The comparison with the choice between replacing and adding, if the maker must make it.
pub(super) fn ask_for_mode(parts: &[Part<'_>], sent: &Sent, action: &str) -> Option<Markup> {
    if !parts.iter().any(|(_, plan)| plan.needs_mode) {
        return None;
    }
    Some(html! {
        (comparison(parts))
        form #mode .plain method="post" action=(action) {
            (sent.carried())
            p { strong { "Replace" } " cancels the changed and the dropped rows first. The unchanged rows keep their approvals. A row that is too late to cancel is marked, so that it is not paid again by mistake." }
            p { strong { "Add" } " cancels nothing, so the dropped rows can be paid as well as the added ones." }
            div .actions {
                button name="mode" value="replace" { "Replace the run…" }
                button .quiet name="mode" value="add" { "Add to the run…" }
            }
        }
    })
}

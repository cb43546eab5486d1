//! Shows how a file differs from its earlier runs, asks what it means, and cancels what it replaces.

use quorate_invoice::status::standing;
use quorate_protocol::prospect::sentences;
use quorate_review::{Cancellations, Choices, Correction, Mode, Pick, Verdict};
use quorate_wire::v1::{Payment, ProspectKind};
use serde_json::{Value, json};

use super::review::{Part, print_skipped};
use super::{count, file, progress};
use crate::failure::{Failure, Outcome};
use crate::output::{Out, Tone};
use crate::prompt;

fn fate(correction: &Correction, old: &Payment) -> String {
    match correction.is_too_late(old) {
        true => format!(", too late: it {}", standing(old)),
        false if correction.leaves_open(old) => ", but the earlier request stays open".to_owned(),
        false => String::new(),
    }
}

/// One line for each row that is not unchanged.
fn differences(correction: &Correction) -> Vec<String> {
    let mut lines = Vec::new();
    for change in &correction.changed {
        lines.push(format!(
            "changed: row {}, {} from {} to {}{}",
            change.row,
            change.old.tx_id,
            change.old.description,
            change.new.description,
            fate(correction, &change.old)
        ));
    }
    for old in &correction.dropped {
        lines.push(format!(
            "dropped: {}, {}{}",
            old.tx_id,
            old.description,
            fate(correction, old)
        ));
    }
    for added in &correction.added {
        let Payment {
            tx_id, description, ..
        } = &added.payment;
        let row = added.row.unwrap_or_default();
        lines.push(format!("added: row {row}, {tx_id}, {description}"));
    }
    lines
}

pub(super) fn print(out: Out, part: &Part) {
    let Some(correction) = &part.plan.correction else {
        return;
    };
    let run = match correction.name() {
        Some(name) => format!("the run {name:?}"),
        None => "your earlier run".to_owned(),
    };
    out.line(format!(
        "{}compared with {run}{}: {}",
        part.label(),
        correction.other_runs(),
        correction.counts()
    ));
    if correction.contradicts() {
        for line in differences(correction) {
            out.line(out.paint(Tone::Warn, line));
        }
    }
    let open = correction
        .replaced()
        .filter(|old| correction.leaves_open(old));
    if let open @ 1.. = open.count() {
        let warning = format!(
            "warning: nothing is cancelled, so {} can still be paid. If this file is the whole run, \
             use --replace-run to cancel what it has dropped or changed",
            count(open, "earlier request")
        );
        out.line(out.paint(Tone::Warn, warning));
    }
}

pub(super) fn to_json(correction: &Correction) -> Value {
    let old = |old: &Payment| json!({ "tx_id": old.tx_id, "status": old.status, "too_late": correction.is_too_late(old), "stays_open": correction.leaves_open(old) });
    json!({
        "runs": correction.runs.len(),
        "unchanged": correction.unchanged,
        "changed": correction.changed.iter().map(|change| old(&change.old)).collect::<Value>(),
        "added": correction.added.iter().map(|added| json!({ "tx_id": added.payment.tx_id })).collect::<Value>(),
        "dropped": correction.dropped.iter().map(old).collect::<Value>(),
    })
}

fn has_open_questions(parts: &[Part]) -> bool {
    parts
        .iter()
        .any(|part| part.plan.open_questions().next().is_some())
}

/// What the maker can do instead of answering the open questions.
pub(super) fn advice(parts: &[Part]) -> Option<&'static str> {
    let mut open = parts.iter().flat_map(|part| part.plan.open_questions());
    open.find_map(|question| question.advice)
}

/// Fails if the file is to replace a run that was not found.
pub(super) fn check_run(parts: &[Part]) -> Outcome {
    match parts.iter().find_map(|part| part.plan.missing_run.as_ref()) {
        None => Ok(()),
        Some(message) => Err(Failure::named("NO_RUN_TO_REPLACE", message).hint(
            "correct --name or --id-prefix. Leave out --replace-run only for a new run, because the \
             file is then paid as well as any earlier one. Nothing was signed",
        )),
    }
}

/// Asks a person what the plans leave open. Returns false if there is nothing to ask.
pub(super) fn ask(out: Out, parts: &[Part], choices: &mut Choices) -> Outcome<bool> {
    if has_open_questions(parts) {
        ask_about_rows(out, parts, choices)?;
        return Ok(true);
    }
    if !parts.iter().any(|part| part.plan.needs_mode) {
        return Ok(false);
    }
    parts.iter().for_each(|part| print(out, part));
    let question = "Does the file replace the run, so that its changed and dropped rows are cancelled, or \
                    does it add to the run? [replace/add]";
    choices.mode = Some(prompt::until_valid(
        out,
        question,
        "replace or add",
        |answer| match answer {
            "replace" => Some(Mode::Replace),
            "add" => Some(Mode::Add),
            _ => None,
        },
    )?);
    Ok(true)
}

fn ask_about_rows(out: Out, parts: &[Part], choices: &mut Choices) -> Outcome {
    let ask = "Is it the same payment or a further payment? Write \"all\" before your answer to give it \
               for the remaining rows too. [same/further]";
    let read = |answer: &str| {
        let for_all = answer.strip_prefix("all ");
        let verdict = match for_all.unwrap_or(answer) {
            "same" => Verdict::Same,
            "further" => Verdict::Further,
            _ => return None,
        };
        Some((verdict, for_all.is_some()))
    };
    if let Some(advice) = advice(parts) {
        out.line(format!("{advice}."));
    }
    let mut for_all = None;
    for question in parts.iter().flat_map(|part| part.plan.open_questions()) {
        let line = format!("row {}: {}", question.row, question.message().text);
        out.line(out.paint(Tone::Bad, line));
        let verdict = match for_all {
            Some(verdict) => verdict,
            None => {
                let (verdict, is_for_all) =
                    prompt::until_valid(out, ask, "same, further, all same or all further", read)?;
                for_all = is_for_all.then_some(verdict);
                verdict
            }
        };
        let key = (question.row, question.earlier.tx_id.clone());
        choices.verdicts.insert(key, verdict);
    }
    Ok(())
}

/// Stops a script whose file corrects a run, unless a flag says what that means.
pub(super) fn check_mode(parts: &[Part]) -> Outcome {
    if has_open_questions(parts) || !parts.iter().any(|part| part.plan.needs_mode) {
        return Ok(());
    }
    let corrections = parts.iter().flat_map(|part| &part.plan.correction);
    let lines = Vec::from_iter(corrections.flat_map(differences));
    let message = format!("the file corrects an earlier run:{}", file::lines(&lines));
    Err(Failure::named("CORRECTED_FILE", message).hint(
        "add --replace-run to cancel the changed and dropped rows first. With --add-to-run they stay, and \
         can be paid as well as the new rows. Nothing was signed",
    ))
}

/// Says what will become of the outdated ids, unless the cancellation has stopped them. Another
/// trustee's request can still pay an id whose own row is cancelled.
fn print_prospects(out: Out, cancellations: &Cancellations) {
    let outcomes = cancellations.outcomes.values();
    let prospects = outcomes.flat_map(|outcome| &outcome.prospect);
    let unstopped = prospects
        .filter(|prospect| !matches!(prospect.kind(), ProspectKind::NotNow | ProspectKind::Never));
    for prospect in unstopped {
        let line = Vec::from_iter(sentences(prospect)).join(" ");
        out.line(out.paint(Tone::Warn, line));
    }
}

/// Cancels the outdated rows on all accounts, and fails unless the replicated log shows all of that.
pub(super) async fn cancel_outdated(out: Out, parts: &[Part]) -> Outcome {
    let mut left = 0;
    for part in parts.iter().filter(|part| !part.plan.outdated.is_empty()) {
        let names = Vec::from_iter(part.plan.outdated.iter().map(|old| Pick::from(old).name));
        let progress = progress(out, "cancelling");
        let done = part.client.session(&progress).cancel_outdated(&names).await;
        let done = done.or_else(|cut| part.client.interrupted(cut))?;
        print_skipped(out, &done.left);
        out.line(format!(
            "{}{} cancelled",
            part.label(),
            names.len() - done.left.len()
        ));
        print_prospects(out, &done);
        left += done.left.len();
    }
    if left == 0 {
        return Ok(());
    }
    let message = format!(
        "nothing was requested, because {} could not be cancelled",
        count(left, "outdated row")
    );
    Err(Failure::failed(message).hint(
        "repeat the command, whose review then names each row that is too late. Only the maker of a row \
         and an operator can cancel it",
    ))
}

/// Marks the rows that a replacement without new rows has dropped or changed too late.
pub(super) async fn mark_late_rows(out: Out, parts: &[Part]) -> Outcome {
    for part in parts {
        let Some(label) = part.plan.late_label.clone() else {
            continue;
        };
        let progress = progress(out, "marking");
        let marked = part.client.session(&progress).mark_late_rows(label).await;
        part.client.explained(marked)?;
        out.line(format!(
            "{} marked as corrected too late",
            part.plan.late_rows()
        ));
    }
    Ok(())
}

//! Writes the label that goes with the new rows of a file, or that stands alone if there are none.

use std::collections::BTreeSet;

use quorate_invoice::id;
use quorate_protocol::statement::to_memo;
use quorate_protocol::wire::{RunId, RunLabel};

use super::compare::run_of;
use super::{Choices, Draft, corrections};
use crate::correction::Mode;
use crate::runs::MOST_RUNS;
use crate::whole_run::WholeRun;

/// The most late ids that a node takes in a label.
const MOST_LATE_IDS: usize = 20_000;

/// Only an account with new rows stores its label, so each label describes the correction of all accounts.
pub(super) fn add_labels(drafts: &mut [Draft<'_>], choices: &Choices) {
    let Some(Draft { sheet, .. }) = drafts.first() else {
        return;
    };
    let mut label = RunLabel {
        name: to_memo(sheet.name.as_deref().unwrap_or_default()),
        id_prefix: id::typed(sheet.id_prefix.as_deref().unwrap_or_default()),
        repeats: choices.repeats.clone(),
        file_rows: drafts
            .iter()
            .map(|draft| draft.sheet.rows.len() as u32)
            .sum(),
        continues_ms: continued_runs(drafts, choices),
        ..RunLabel::default()
    };
    if choices.mode == Some(Mode::Replace) {
        for correction in corrections(drafts) {
            if label.name.is_empty() {
                correction
                    .name()
                    .unwrap_or_default()
                    .clone_into(&mut label.name);
            }
            let mut labels = correction.runs.iter().flat_map(|run| &run.label);
            label.repeats = label
                .repeats
                .or_else(|| labels.find_map(|old| old.repeats.clone()));
        }
        label.late_tx_ids = late_ids(drafts);
    }
    for draft in drafts
        .iter_mut()
        .filter(|draft| !draft.sheet.rows.is_empty())
    {
        draft.plan.run.label = Some(RunLabel {
            tx_ids: draft.ids(),
            ..label.clone()
        });
    }
}

/// The ids of the rows that the file drops or changes too late, on all accounts.
fn late_ids(drafts: &[Draft<'_>]) -> Vec<String> {
    let mut ids = Vec::new();
    for correction in corrections(drafts) {
        let late = correction
            .replaced()
            .filter(|old| correction.is_too_late(old));
        ids.extend(late.map(|old| old.tx_id.clone()));
    }
    ids.truncate(MOST_LATE_IDS);
    ids
}

/// A replacement without new rows stores none of those labels. Its late rows get a label of their own,
/// because the form that pays the run again would otherwise tick them.
pub(super) async fn add_late_label(drafts: &mut [Draft<'_>], choices: &Choices) {
    if choices.mode != Some(Mode::Replace) || drafts.iter().any(Draft::has_new_rows) {
        return;
    }
    let label = RunLabel {
        continues_ms: continued_runs(drafts, choices),
        late_tx_ids: late_ids(drafts),
        ..RunLabel::default()
    };
    let can_store = |draft: &Draft<'_>| !draft.sheet.rows.is_empty() && !draft.runs.is_old_node;
    let Some(at) = drafts.iter().position(can_store) else {
        return;
    };
    let Some(&expires_ms) = label.continues_ms.first() else {
        return;
    };
    if label.late_tx_ids.is_empty() {
        return;
    }
    let latest = RunId {
        requested_by: drafts[at].trustee.clone(),
        expires_ms,
    };
    let mut sessions = Vec::new();
    for draft in drafts.iter() {
        if draft.plan.correction.is_some() {
            sessions.push(draft.session);
        }
    }
    // A script may send the same file every hour, and its labels would crowd out the run's other parts.
    let known = WholeRun::read(&sessions, &latest).await.unwrap_or_default();
    if label
        .late_tx_ids
        .iter()
        .any(|id| !known.late_ids.contains(id))
    {
        drafts[at].plan.late_label = Some(label);
    }
}

/// The expiries of the runs that the file replaces, or whose name and rows it repeats.
fn continued_runs(drafts: &[Draft<'_>], choices: &Choices) -> Vec<u64> {
    let mut expiries = BTreeSet::new();
    for draft in drafts {
        let Some(correction) = &draft.plan.correction else {
            continue;
        };
        let shared = correction
            .shared_runs
            .difference(&draft.runs.foreign)
            .copied();
        if choices.mode == Some(Mode::Replace) {
            expiries.extend(shared.chain(correction.dropped.iter().map(run_of)));
        } else {
            expiries.extend(shared.filter(|expiry| draft.is_namesake(*expiry)));
        }
    }
    expiries.into_iter().rev().take(MOST_RUNS).collect()
}

//! Writes the label that goes with the new rows of a file.

use std::collections::BTreeSet;

use quorate_invoice::id;
use quorate_protocol::statement::to_memo;
use quorate_protocol::wire::RunLabel;

use super::compare::run_of;
use super::{Choices, Draft, corrections};
use crate::correction::{Mode, is_too_late};
use crate::runs::MOST_RUNS;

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
            let late = correction.replaced().filter(|old| is_too_late(old));
            label.late_tx_ids.extend(late.map(|old| old.tx_id.clone()));
        }
        label.late_tx_ids.truncate(MOST_LATE_IDS);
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

//! Names what the comparison of a file with its earlier runs cannot settle.

use quorate_client::Error;
use quorate_invoice::warning::{message_of, repeated_run};
use quorate_invoice::{Finding, quoted};
use quorate_protocol::wire::{FindRunsRequest, RequestAct, RowMatch, RunLabel};

use super::{AccountError, Choices, Draft, unsafe_correction};
use crate::accounts::unchecked_account;
use crate::correction::{Change, Correction, Mode};
use crate::notices::{Notice, NoticeKind};
use crate::session::{has_threshold, is_open, is_unknown_method};

/// The notices about the accounts that could not be searched for dropped rows. They are doubts if such
/// a row could stay open beside one that takes its place, unless the maker has chosen to add.
pub(super) fn of_silent_accounts<'a>(
    mut silent: Vec<&'a str>,
    corrections: &[&Correction],
    choices: &'a Choices,
) -> Vec<Notice> {
    let is_doubt = match choices.mode {
        Some(mode) => mode == Mode::Replace,
        None => corrections
            .iter()
            .any(|correction| correction.added.len() > correction.renewed),
    };
    if is_doubt {
        silent.extend(choices.missing_accounts.iter().map(String::as_str));
    }
    let why = "did not answer, so it is not known whether the run has rows there that this file has dropped";
    let notices = silent
        .into_iter()
        .map(|account| unchecked_account(account, why));
    Vec::from_iter(notices.map(|notice| match is_doubt {
        true => Notice {
            kind: NoticeKind::Doubt,
            ..Notice::new(Finding::UnsafeCorrection, notice.message)
        },
        false => notice,
    }))
}

impl Draft<'_> {
    /// A file that has lost or gained its column of ids looks like one with only further rows.
    pub(super) fn doubt_renamed_rows(&mut self) {
        let corrections = self.plan.correction.iter();
        for Change { row, old, new } in corrections.flat_map(|correction| &correction.renamed) {
            let message = format!(
                "this run already has {} as {}, so this row would pay it again. Unless that is meant, \
                 use the file with the columns that it had then",
                old.description, old.tx_id
            );
            self.plan
                .notices
                .push(unsafe_correction(*row, &new.tx_id, message));
        }
    }

    /// A node before release 0.3.0 does not say which matches are guesses, so each id that it changes is
    /// a doubt. An approver may still take an open request with exactly the row's value.
    pub(super) async fn doubt_old_matches(
        &mut self,
        act: RequestAct,
        matches: &[RowMatch],
    ) -> Result<(), Error> {
        let mut doubts = Vec::new();
        for ((row, found), review) in self
            .sheet
            .rows
            .iter()
            .zip(matches)
            .zip(&self.reviewed.reviews)
        {
            let is_approvable = act == RequestAct::Approve
                && review
                    .payment
                    .as_ref()
                    .is_some_and(|payment| is_open(payment) && !has_threshold(payment));
            if found.tx_id == row.item.tx_id || is_approvable {
                continue;
            }
            let message = format!(
                "your node takes {} for {}, but is too old to say whether that is a guess. Go on only \
                 if they are the same payment, and have the node upgraded",
                row.item.tx_id, found.tx_id
            );
            doubts.push(Notice {
                kind: NoticeKind::Doubt,
                row: Some(row.line),
                tx_id: found.tx_id.clone(),
                ..Notice::new(Finding::PossibleRepeat, message)
            });
        }
        if doubts.is_empty() {
            return Ok(());
        }
        // This method came with the same release as the guesses.
        match self
            .session
            .client
            .find_runs(FindRunsRequest::default())
            .await
        {
            Err(error) if is_unknown_method(&error) => self.plan.notices.extend(doubts),
            answer => drop(answer?),
        }
        Ok(())
    }

    pub(super) fn has_new_rows(&self) -> bool {
        let reviews = self.reviewed.reviews.iter().enumerate();
        let kept = reviews.filter(|(at, _)| !self.left_out.contains_key(at));
        let mut payments = kept.flat_map(|(_, review)| &review.payment);
        payments.any(|payment| !is_open(payment) && !has_threshold(payment))
    }

    /// A label counts too, because a lagging search may show none of its rows.
    fn has_earlier_run(&self) -> bool {
        !self.runs.rows.is_empty() || self.runs.read.values().any(|run| run.label.is_some())
    }
}

/// Says why the comparison with the earlier runs is not complete, if it is not. A gap on one account
/// concerns the whole file, because a row may have moved to another account.
pub(super) fn add_gaps(drafts: &mut [Draft<'_>], choices: &Choices) {
    let replaces = choices.mode == Some(Mode::Replace);
    let is_incomplete = drafts.iter().any(|draft| draft.runs.is_incomplete);
    let mut notices = Vec::new();
    if is_incomplete && (replaces || drafts.iter().any(Draft::has_new_rows)) {
        let why = "the earlier rows of this run could not all be read, so a dropped row may stay open, \
                   and a new row may repeat one. Try again in a minute";
        notices.push(Notice {
            kind: NoticeKind::Doubt,
            ..Notice::new(Finding::UnsafeCorrection, why)
        });
    }
    if let Some(draft) = drafts.iter().find(|draft| draft.runs.unread > 0) {
        let why = format!(
            "the file is compared with {} earlier runs, but not with older ones that also have its \
             name or its ids",
            draft.runs.read.len()
        );
        notices.push(Notice::new(Finding::RunUnchecked, why));
    }
    let lacks_run = replaces && !is_incomplete && !drafts.iter().any(Draft::has_earlier_run);
    for draft in drafts
        .iter_mut()
        .filter(|draft| !draft.sheet.rows.is_empty())
    {
        draft.plan.notices.append(&mut notices);
        draft.plan.missing_run = lacks_run.then(|| missing_run(draft.sheet.name.as_deref()));
        if draft.runs.is_old_node {
            let why = "your node is too old to keep a run's name, to show accepted doubts to your \
                       colleagues, or to ask whether a row repeats a similar payment. Check every \
                       row that is left out, and have the node upgraded";
            draft
                .plan
                .notices
                .push(Notice::new(Finding::RunUnchecked, why));
        }
    }
}

/// Says so if the file pays an earlier run of a series again. The approvers' nodes say the same once the
/// run has its label.
pub(super) async fn add_later_run(
    drafts: &mut [Draft<'_>],
    choices: &Choices,
) -> Result<(), AccountError> {
    let Some(repeats) = &choices.repeats else {
        return Ok(());
    };
    let mut later = Vec::new();
    for (at, draft) in drafts.iter().enumerate() {
        let series = draft.session.series(repeats).await;
        let series = series.map_err(|error| AccountError { at, error })?;
        // An interrupted repetition is finished under its name.
        let name = draft
            .sheet
            .name
            .as_deref()
            .unwrap_or_default()
            .to_lowercase();
        let is_own = |label: &RunLabel| {
            label.name.to_lowercase() == name && label.repeats == choices.repeats
        };
        let runs = series.into_iter().filter(|run| run.is_later);
        later.extend(runs.filter(|run| !run.label.iter().any(is_own)));
    }
    let latest = later.into_iter().max_by_key(|run| run.requested_ms);
    if let Some((latest, draft)) = latest.zip(drafts.iter_mut().find(|it| it.has_new_rows())) {
        let message = message_of(&repeated_run(&latest));
        draft.plan.notices.push(Notice {
            kind: NoticeKind::Doubt,
            ..Notice::new(Finding::RepeatedRun, message)
        });
    }
    Ok(())
}

fn missing_run(name: Option<&str>) -> String {
    let named = name.map_or(String::new(), |name| {
        format!("the name {} or ", quoted(name))
    });
    format!(
        "there is nothing to replace, because no run of your company was found with {named}a row of \
         this file. Check the run's name and its account in the inbox. Only the company that has \
         requested a run can replace it"
    )
}

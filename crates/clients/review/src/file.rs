//! Works out what requesting or approving a file would do on all its accounts.
//!
//! Each account reviews its rows and finds its [questions](crate::Question). A request is then
//! compared with its earlier runs. What follows from that is decided for all accounts together,
//! because a corrected row can move from one account to another.

mod ask;
mod compare;
mod doubts;
mod label;
mod unrequested;

use std::collections::{BTreeMap, BTreeSet, HashMap, HashSet};

use quorate_client::Error;
use quorate_invoice::{Finding, id, listed};
use quorate_protocol::statement::to_memo;
use quorate_protocol::wire::{
    AcceptedDoubt, GetRulesRequest, Payment, RequestAct, RequestState, ReviewResponse, RunId,
};
use quorate_sheet::Sheet;

use crate::accounts::{self, PATIENCE};
use crate::correction::{Correction, Mode, is_past_approval};
use crate::earlier;
use crate::entry::Entry;
use crate::notices::{Notice, NoticeKind};
use crate::plan::{Plan, leave_out_stopped};
use crate::questions::Verdict;
use crate::session::{Session, is_open};
use ask::NewNotes;
use compare::EarlierRuns;

/// The most doubts about a whole run that the node is given.
const MOST_RUN_DOUBTS: usize = 500;

/// The most bytes of an accepted doubt.
const MAX_DOUBT_LEN: usize = 1_000;

/// What the maker has said about a file.
#[derive(Clone, Debug, Default)]
pub struct Choices {
    /// Whether a person is there. A person chooses a mode in more cases than a script must.
    pub is_person: bool,
    /// What the file means for its earlier runs.
    pub mode: Option<Mode>,
    /// The answers to questions, by the row and the id of the earlier payment that was shown.
    pub verdicts: BTreeMap<(usize, String), Verdict>,
    /// The run that the file pays again.
    pub repeats: Option<RunId>,
    /// The accounts that have no part, because they did not answer.
    pub missing_accounts: Vec<String>,
}

/// The rows of a file on one account.
#[derive(Clone, Copy)]
pub struct FilePart<'a> {
    /// The account's name. It is empty if the trustee has only one.
    pub account: &'a str,
    /// Its node.
    pub session: Session<'a>,
    /// The rows. An account without rows is only searched for rows that the file has dropped.
    pub sheet: &'a Sheet,
}

/// The node of an account has failed.
pub struct AccountError {
    /// The index of its part.
    pub at: usize,
    /// The error of the call.
    pub error: Error,
}

/// A plan whose rows can still get other ids.
pub(crate) struct Draft<'a> {
    pub(crate) session: Session<'a>,
    pub(crate) sheet: Sheet,
    /// The trustee's node id on this account.
    pub(crate) trustee: String,
    /// One review for each row.
    pub(crate) reviewed: ReviewResponse,
    /// Whether some reviews are later than the totals.
    pub(crate) has_new_ids: bool,
    /// The id that the node has guessed, by the index of the row.
    pub(crate) guesses: BTreeMap<usize, String>,
    /// The rows that are not requested because of an earlier payment, each with that payment.
    pub(crate) left_out: BTreeMap<usize, Payment>,
    pub(crate) runs: EarlierRuns,
    pub(crate) plan: Plan,
}

/// Returns one plan for each part. The act is a request or an approval.
pub async fn plan_file(
    parts: &[FilePart<'_>],
    act: RequestAct,
    choices: &Choices,
) -> Result<Vec<Plan>, AccountError> {
    let mut drafts = Vec::new();
    for (at, part) in parts.iter().enumerate() {
        let mut draft = Draft::new(*part);
        if !part.sheet.rows.is_empty() {
            let reviewed = draft.review(act).await;
            reviewed.map_err(|error| AccountError { at, error })?;
        }
        drafts.push(draft);
    }
    let mut notes = NewNotes::default();
    for (at, draft) in drafts.iter().enumerate() {
        let added = notes.add(draft).await;
        added.map_err(|error| AccountError { at, error })?;
    }
    for (at, draft) in drafts.iter_mut().enumerate() {
        if !draft.sheet.rows.is_empty() {
            let settled = draft.settle_rows(act, choices, &notes).await;
            settled.map_err(|error| AccountError { at, error })?;
        }
    }
    if act == RequestAct::Request {
        compare_with_runs(parts, &mut drafts, choices).await?;
        apply_mode(&mut drafts, choices);
        doubts::add_gaps(&mut drafts, choices);
        Box::pin(doubts::add_later_run(&mut drafts, choices)).await?;
        label::add_labels(&mut drafts, choices);
        Box::pin(label::add_late_label(&mut drafts, choices)).await;
    }
    let is_undecided = drafts.iter().any(|Draft { plan, .. }| {
        plan.needs_mode || plan.missing_run.is_some() || plan.open_questions().next().is_some()
    });
    let joined = run_to_join(&drafts, choices);
    let mut plans = Vec::new();
    for (at, draft) in drafts.into_iter().enumerate() {
        let plan = draft.finish(act, is_undecided).await;
        plans.push(plan.map_err(|error| AccountError { at, error })?);
    }
    if act == RequestAct::Request {
        add_accepted_doubts(&mut plans);
        for plan in &mut plans {
            plan.run.expires_ms = joined.unwrap_or(0);
        }
    }
    Ok(plans)
}

/// Reads on every account the runs that any account has found.
async fn compare_with_runs(
    parts: &[FilePart<'_>],
    drafts: &mut [Draft<'_>],
    choices: &Choices,
) -> Result<(), AccountError> {
    let expiries = drafts.iter().flat_map(|draft| draft.runs.read.keys());
    let mut expiries = BTreeSet::from_iter(expiries.copied());
    expiries.extend(drafts.iter().flat_map(Draft::earlier_parts));
    let mut silent = Vec::new();
    for (at, (part, draft)) in parts.iter().zip(drafts.iter_mut()).enumerate() {
        if !part.sheet.rows.is_empty() {
            if draft.has_new_ids || draft.runs.read.len() < expiries.len() {
                let read = draft.read_runs(expiries.clone()).await;
                read.map_err(|error| AccountError { at, error })?;
            }
        } else if (!expiries.is_empty() || part.sheet.name.is_some())
            && draft.search_without_rows(expiries.clone()).await.is_err()
        {
            silent.push(part.account);
        }
    }
    let has_runs = drafts.iter().any(|draft| !draft.runs.rows.is_empty());
    let foreign = foreign_runs(drafts);
    for (at, draft) in drafts.iter_mut().enumerate() {
        draft.runs.foreign.clone_from(&foreign);
        let has_rows = !draft.sheet.rows.is_empty();
        let mut correction = draft.compare();
        let asked = Box::pin(correction.find_cancellable(draft.session)).await;
        asked.map_err(|error| AccountError { at, error })?;
        if has_rows && has_runs || !correction.dropped.is_empty() {
            draft.plan.correction = Some(correction);
        }
    }
    let unchecked = doubts::of_silent_accounts(silent, &corrections(drafts), choices);
    if let Some(first) = drafts.iter_mut().find(|draft| !draft.sheet.rows.is_empty()) {
        first.plan.notices.extend(unchecked);
    }
    Ok(())
}

/// If the file has the name of a run, these are the runs that were read and have other names, unless
/// that run has replaced them.
fn foreign_runs(drafts: &[Draft<'_>]) -> BTreeSet<u64> {
    let (mut has_namesake, mut foreign) = (false, BTreeSet::new());
    for draft in drafts {
        let name = to_memo(draft.sheet.name.as_deref().unwrap_or_default()).to_lowercase();
        let prefix = draft.sheet.id_prefix.as_deref().map(id::typed);
        for (expiry, run) in &draft.runs.read {
            let Some(label) = run.label.as_ref().filter(|label| !label.name.is_empty()) else {
                continue;
            };
            if label.name.to_lowercase() == name {
                has_namesake = true;
            } else if prefix.as_ref() != Some(&label.id_prefix) {
                foreign.insert(*expiry);
            }
        }
    }
    if !has_namesake {
        foreign.clear();
    }
    for expiry in drafts.iter().flat_map(Draft::earlier_parts) {
        foreign.remove(&expiry);
    }
    foreign
}

fn corrections<'a>(drafts: &'a [Draft<'_>]) -> Vec<&'a Correction> {
    Vec::from_iter(drafts.iter().flat_map(|draft| &draft.plan.correction))
}

/// Whether the maker must say that the file replaces its runs, or adds to them.
fn needs_mode(all: &[&Correction], choices: &Choices) -> bool {
    let contradicts = all.iter().any(|correction| correction.contradicts());
    let changes = all.iter().any(|correction| !correction.changed.is_empty());
    let has_new_rows = |correction: &&Correction| correction.added.len() > correction.renewed;
    let adds_new = changes || all.iter().any(has_new_rows);
    let repeats = changes || all.iter().any(|correction| correction.unchanged > 0);
    let drops = all.iter().any(|correction| !correction.dropped.is_empty());
    let adds = all.iter().any(|correction| !correction.added.is_empty());
    match choices.is_person {
        // Even if nothing can be requested or cancelled, only a replacement marks the late rows. A file
        // that only drops paid invoices has no other purpose.
        true => contradicts || (drops && !adds),
        // Scripts rely on repeating a part of a file, and on requesting only further rows.
        false => contradicts && adds_new && repeats,
    }
}

fn apply_mode(drafts: &mut [Draft<'_>], choices: &Choices) {
    let all = corrections(drafts);
    let needs_mode = choices.mode.is_none() && needs_mode(&all, choices);
    let too_late = all.iter().flat_map(|correction| correction.late_drops());
    let too_late = listed(too_late.map(|payment| &payment.tx_id), 3);
    for draft in drafts {
        draft.plan.needs_mode = needs_mode;
        if let Some(correction) = &mut draft.plan.correction {
            correction.cancels_nothing = !needs_mode && choices.mode != Some(Mode::Replace);
        }
        // A person who has yet to choose must not be told that a paid row is an error of the file.
        if choices.mode == Some(Mode::Replace) || needs_mode && choices.is_person {
            draft.leave_out_late_changes();
        }
        if choices.mode == Some(Mode::Replace) {
            draft.replace(&too_late);
        } else {
            draft.doubt_renamed_rows();
        }
    }
}

/// The run that takes the new rows of a replacement: the latest one that keeps an open row. The log
/// refuses a request that was cancelled with the same expiry, so such a row needs a new run.
fn run_to_join(drafts: &[Draft<'_>], choices: &Choices) -> Option<u64> {
    if choices.mode != Some(Mode::Replace) {
        return None;
    }
    let reviews = drafts.iter().flat_map(|draft| &draft.reviewed.reviews);
    let wanted = HashSet::<_>::from_iter(
        reviews.filter_map(|review| Some(&review.payment.as_ref()?.digest)),
    );
    let mut kept = BTreeSet::new();
    let foreign = drafts.iter().flat_map(|draft| &draft.runs.foreign);
    let mut barred = BTreeSet::from_iter(foreign.copied());
    for row in drafts.iter().flat_map(|draft| &draft.runs.rows) {
        if let Some(request) = &row.request
            && wanted.contains(&row.digest)
        {
            if is_open(row) {
                kept.insert(request.expires_ms);
            } else if request.tries.is_empty() || request.state() == RequestState::Cancelled {
                barred.insert(request.expires_ms);
            }
        }
    }
    kept.difference(&barred).last().copied()
}

/// Notes the doubts for the maker's colleagues. One that is about no new row concerns the whole run.
fn add_accepted_doubts(plans: &mut [Plan]) {
    let accepted = |tx_id: &str, text: String| {
        let mut message = text.replace(char::is_control, " ");
        message.truncate(message.floor_char_boundary(MAX_DOUBT_LEN));
        AcceptedDoubt {
            tx_id: tx_id.to_owned(),
            message,
        }
    };
    let mut of_run = Vec::new();
    for plan in plans.iter_mut() {
        let ids = HashSet::<_>::from_iter(plan.entries.iter().map(|entry| &entry.payment.tx_id));
        for doubt in &plan.doubts {
            match ids.contains(&doubt.tx_id) {
                true => plan
                    .run
                    .doubts
                    .push(accepted(&doubt.tx_id, doubt.message.text.clone())),
                false => of_run.push(accepted("", doubt.to_string())),
            }
        }
    }
    if let more @ 1.. = of_run.len().saturating_sub(MOST_RUN_DOUBTS) {
        of_run.truncate(MOST_RUN_DOUBTS);
        of_run.push(accepted("", format!("the file had {more} further doubts")));
    }
    for plan in plans {
        plan.run.doubts.extend(of_run.iter().cloned());
    }
}

fn unsafe_correction(row: usize, tx_id: &str, message: String) -> Notice {
    Notice {
        kind: NoticeKind::Doubt,
        row: Some(row),
        tx_id: tx_id.to_owned(),
        ..Notice::new(Finding::UnsafeCorrection, message)
    }
}

impl<'a> Draft<'a> {
    fn new(part: FilePart<'a>) -> Self {
        Self {
            session: part.session,
            sheet: part.sheet.clone(),
            trustee: String::new(),
            reviewed: ReviewResponse::default(),
            has_new_ids: false,
            guesses: BTreeMap::new(),
            left_out: BTreeMap::new(),
            runs: EarlierRuns::default(),
            plan: Plan::default(),
        }
    }

    /// The ids that the rows have now.
    pub(crate) fn ids(&self) -> Vec<String> {
        let reviews = self.reviewed.reviews.iter().enumerate();
        let payments =
            reviews.filter_map(|(at, review)| self.left_out.get(&at).or(review.payment.as_ref()));
        payments.map(|payment| payment.tx_id.clone()).collect()
    }

    async fn review(&mut self, act: RequestAct) -> Result<(), Error> {
        let session = self.session;
        let rules = session.client.get_rules(GetRulesRequest {}).await?;
        let payer = accounts::payer(session, &rules).await?;
        self.trustee = rules.node_id;
        self.sheet.round(&payer);
        let account = Some(&*payer.account).filter(|name| !name.is_empty());
        let notices = &mut self.plan.notices;
        let mut matches = earlier::under_prefix(session, &self.sheet, account, notices).await?;
        let mut items = Vec::from_iter(self.sheet.rows.iter().map(|row| row.item.clone()));
        for (at, (item, found)) in items.iter_mut().zip(&mut matches).enumerate() {
            let approves_guess = act == RequestAct::Approve && found.tx_id == found.guessed_tx_id;
            if !found.guessed_tx_id.is_empty() && !approves_guess {
                found.tx_id.clone_from(&found.further_tx_id);
                self.guesses.insert(at, found.guessed_tx_id.clone());
            }
            item.tx_id.clone_from(&found.tx_id);
        }
        self.reviewed = session.review_for(act, &items).await?;
        let ReviewResponse {
            reviews, protocol, ..
        } = &mut self.reviewed;
        self.sheet.compare(&payer, reviews);
        let adopted = earlier::adopt(session, &self.sheet, &matches, *protocol, reviews).await?;
        self.has_new_ids = !adopted.is_empty();
        self.plan.notices.extend(adopted);
        // An approval needs the runs only for the notes of ids that were paid with another value.
        let has_used_ids = self.reviewed.reviews.iter().any(earlier::is_used);
        if act == RequestAct::Request || has_used_ids {
            self.read_runs(BTreeSet::new()).await?;
        }
        self.doubt_old_matches(act, &matches).await
    }

    /// Gives the rows their final ids, and refuses those that cannot be approved.
    async fn settle_rows(
        &mut self,
        act: RequestAct,
        choices: &Choices,
        notes: &NewNotes,
    ) -> Result<(), Error> {
        self.ask(act, choices, notes).await?;
        if act == RequestAct::Approve {
            leave_out_stopped(self.session, &mut self.reviewed.reviews).await?;
            self.explain_unrequested().await;
        }
        Ok(())
    }

    async fn search_without_rows(&mut self, expiries: BTreeSet<u64>) -> Result<(), Error> {
        let client = self.session.client.within(PATIENCE);
        self.trustee = client.get_rules(GetRulesRequest {}).await?.node_id;
        self.read_runs(expiries).await
    }

    /// The id of a changed row that is too late may still be paid with its old value.
    fn leave_out_late_changes(&mut self) {
        let corrections = self.plan.correction.iter();
        let late = corrections.flat_map(Correction::late_changes);
        let late = HashMap::<_, _>::from_iter(late.map(|change| (change.row, &change.old)));
        for (at, row) in self.sheet.rows.iter().enumerate() {
            if let Some(old) = late.get(&row.line) {
                self.left_out.insert(at, (*old).clone());
            }
        }
    }

    /// Chooses the rows to cancel. `too_late` lists the dropped rows of all accounts that cannot be.
    fn replace(&mut self, too_late: &str) {
        let Plan {
            correction: Some(correction),
            outdated,
            notices,
            ..
        } = &mut self.plan
        else {
            return;
        };
        outdated.extend(
            correction
                .replaced()
                .filter(|payment| !correction.is_too_late(payment))
                .cloned(),
        );
        let may_repeat = format!(
            "the file has dropped {too_late}, but that is too late to cancel. If this row is meant to \
             take its place, both would be paid"
        );
        if !too_late.is_empty() {
            for added in &correction.added {
                let row = added.row.unwrap_or_default();
                notices.push(unsafe_correction(
                    row,
                    &added.payment.tx_id,
                    may_repeat.clone(),
                ));
            }
        }
        // Of two equal rows, the file may have kept the open one and dropped the paid one.
        let late = correction.late_drops();
        let late =
            HashMap::<_, _>::from_iter(late.map(|payment| (&payment.description, &payment.tx_id)));
        for (row, review) in self.sheet.rows.iter().zip(&self.reviewed.reviews) {
            if let Some(kept) = &review.payment
                && !is_past_approval(kept)
                && let Some(twin) = late.get(&kept.description)
            {
                let message = format!(
                    "this row stays open, but the dropped {twin} is the same payment, and is too late to \
                     cancel. If only one is due, cancel this row"
                );
                notices.push(unsafe_correction(row.line, &kept.tx_id, message));
            }
        }
        // A derived id does not say which of a payee's rows a changed row once was.
        if self.sheet.id_prefix.is_none() {
            return;
        }
        for change in &correction.changed {
            let message = if correction.is_too_late(&change.old) {
                format!(
                    "it is too late to change {}, so this row is left out. If it is a further payment, \
                     list both in the file",
                    change.old.description
                )
            } else if !too_late.is_empty() {
                may_repeat.clone()
            } else {
                continue;
            };
            notices.push(unsafe_correction(change.row, &change.new.tx_id, message));
        }
    }

    /// The ids of the changed rows whose rivals are all cancelled before anything is requested.
    fn uncontested(&self) -> HashSet<String> {
        let outdated = HashSet::<_>::from_iter(self.plan.outdated.iter().map(|old| &old.digest));
        let reviews = self.reviewed.reviews.iter();
        let cleared = reviews.filter(|review| {
            review
                .others
                .iter()
                .all(|old| outdated.contains(&old.digest))
        });
        let rivals = cleared.flat_map(|review| &review.others);
        rivals.map(|old| old.tx_id.clone()).collect()
    }

    async fn finish(mut self, act: RequestAct, is_undecided: bool) -> Result<Plan, Error> {
        if self.sheet.rows.is_empty() {
            if is_undecided {
                self.plan.outdated.clear();
            }
            return Ok(self.plan);
        }
        let uncontested = self.uncontested();
        let reviews = std::mem::take(&mut self.reviewed.reviews);
        for (at, (row, review)) in self.sheet.rows.iter().zip(reviews).enumerate() {
            match self.left_out.get(&at) {
                Some(earlier) => self.plan.done.push(Entry {
                    row: Some(row.line),
                    memo: row.item.memo.clone(),
                    payment: earlier.clone(),
                }),
                None => self.plan.add(act, &row.item, Some(row.line), review),
            }
        }
        if act == RequestAct::Request && (is_undecided || !self.plan.skipped.is_empty()) {
            self.plan.entries.clear();
            self.plan.outdated.clear();
            self.plan.late_label = None;
        }
        if is_undecided
            || self.has_new_ids
            || !self.left_out.is_empty()
            || self.plan.has_left_items_out()
        {
            self.reviewed = self.plan.review_entries(self.session).await?;
        }
        for Entry { payment, .. } in &mut self.plan.entries {
            if uncontested.contains(&payment.tx_id) {
                let warnings = &mut payment.warnings;
                warnings.retain(|warning| warning.reason != Finding::CompetingRequest);
            }
        }
        if let Some(label) = &mut self.plan.run.label {
            label.new_rows = self.plan.entries.len() as u32;
        }
        let Self {
            mut plan,
            session,
            reviewed,
            sheet,
            ..
        } = self;
        plan.conclude(session, act, reviewed, Some(&sheet)).await;
        Ok(plan)
    }
}

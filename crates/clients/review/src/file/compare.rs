//! Compares a file with the trustee's own earlier runs that have its name or one of its ids.

use std::collections::{BTreeMap, BTreeSet, HashMap, HashSet};

use quorate_client::Error;
use quorate_invoice::{Status, id};
use quorate_protocol::wire::{
    FailureEvidence, FindRunsRequest, FindRunsResponse, LabelledRun, Payment, RunId,
};

use super::Draft;
use crate::correction::{Change, Correction, is_past_approval};
use crate::earlier::{has_value, original_id};
use crate::entry::Entry;
use crate::runs::MOST_RUNS;
use crate::session::{has_threshold, is_open, is_unknown_method};

fn may_be_paid(payment: &Payment) -> bool {
    let is_unproven = matches!(
        payment.failure(),
        FailureEvidence::Unproven | FailureEvidence::Observed
    );
    is_open(payment) || has_threshold(payment) || is_unproven
}

/// The expiry that identifies a row's run.
pub(super) fn run_of(row: &Payment) -> u64 {
    row.request.as_ref().map_or(0, |request| request.expires_ms)
}

/// The trustee's own runs that a file is compared with on one account.
#[derive(Default)]
pub(crate) struct EarlierRuns {
    /// The runs that were read, by their expiries. Some have rows only on other accounts.
    pub(crate) read: BTreeMap<u64, LabelledRun>,
    pub(crate) rows: Vec<Payment>,
    /// The runs that only share an id with the file, which names another one. It drops none of their rows.
    pub(crate) foreign: BTreeSet<u64>,
    /// Whether rows of these runs may be missing.
    pub(crate) is_incomplete: bool,
    /// How many further runs match.
    pub(crate) unread: usize,
    /// Whether the node is too old to know labels.
    pub(crate) is_old_node: bool,
}

impl Draft<'_> {
    /// Reads the runs that have the file's name or one of its ids, and those with these expiries.
    pub(crate) async fn read_runs(&mut self, mut expiries: BTreeSet<u64>) -> Result<(), Error> {
        for review in &self.reviewed.reviews {
            let payments = review.payment.iter().chain(&review.others);
            let requests = payments.flat_map(|payment| &payment.request);
            let own = requests.filter(|request| request.requested_by == self.trustee);
            expiries.extend(own.map(|request| request.expires_ms));
        }
        let runs = Vec::from_iter(expiries.into_iter().rev().take(2 * MOST_RUNS).map(
            |expires_ms| RunId {
                requested_by: self.trustee.clone(),
                expires_ms,
            },
        ));
        let wanted = FindRunsRequest {
            runs: runs.clone(),
            name: self.sheet.name.clone().unwrap_or_default(),
            id_prefix: id::typed(self.sheet.id_prefix.as_deref().unwrap_or_default()),
            tx_ids: self.ids(),
            await_search: true,
            ..FindRunsRequest::default()
        };
        let found = match self.session.client.find_runs(wanted).await {
            Err(error) if is_unknown_method(&error) => {
                self.runs.is_old_node = true;
                let unlabelled = |id| LabelledRun {
                    id: Some(id),
                    ..LabelledRun::default()
                };
                FindRunsResponse {
                    runs: runs.into_iter().map(unlabelled).collect(),
                    search_lags: false,
                }
            }
            answer => answer?,
        };
        self.runs.unread = found.runs.len().saturating_sub(MOST_RUNS);
        for run in found.runs.into_iter().take(MOST_RUNS) {
            let id = run.id.clone().unwrap_or_default();
            if self.runs.read.contains_key(&id.expires_ms) {
                continue;
            }
            match self.session.run(&id).await {
                Err(error) if is_unknown_method(&error) => self.runs.unread += 1,
                answer => {
                    let rows = answer?;
                    let may_lack_rows = found.search_lags || !rows.is_whole;
                    let has_gap = may_lack_rows && !self.repeats(&rows.label.tx_ids);
                    self.runs.is_incomplete |= has_gap;
                    self.runs.rows.extend(rows.found.payments);
                    self.runs.read.insert(id.expires_ms, run);
                }
            }
        }
        Ok(())
    }

    /// Whether a run that was read has the file's name.
    pub(super) fn is_namesake(&self, expires_ms: u64) -> bool {
        let label = self
            .runs
            .read
            .get(&expires_ms)
            .and_then(|run| run.label.as_ref());
        let both = label.zip(self.sheet.name.as_ref());
        both.is_some_and(|(label, name)| label.name.to_lowercase() == name.to_lowercase())
    }

    /// The expiries of the runs that the file's own runs continue. Rows that a correction has kept stay
    /// there, although such a run may have neither the file's name nor one of its ids.
    pub(super) fn earlier_parts(&self) -> BTreeSet<u64> {
        let mut expiries = BTreeSet::<u64>::new();
        for (expiry, run) in &self.runs.read {
            let Some(label) = &run.label else { continue };
            if self.sheet.name.is_none() || label.name.is_empty() || self.is_namesake(*expiry) {
                expiries.extend(&label.continues_ms);
            }
        }
        expiries
    }

    /// Whether the file drops and changes none of these ids of a run, so that its rows need not be read.
    fn repeats(&self, listed: &[String]) -> bool {
        let ids = HashSet::<_>::from_iter(self.ids());
        let mut reviews = self.reviewed.reviews.iter();
        !listed.is_empty()
            && listed.iter().all(|id| ids.contains(id))
            && reviews.all(|review| review.others.is_empty())
    }

    /// Compares the rows with the runs that were read.
    pub(crate) fn compare(&self) -> Correction {
        let mut live = BTreeMap::<&str, Vec<&Payment>>::new();
        for row in &self.runs.rows {
            if is_open(row) || has_threshold(row) {
                live.entry(&row.tx_id).or_default().push(row);
            }
        }
        let expired = self.runs.rows.iter();
        let expired = expired.filter(|row| Status::of(row) == Status::Expired);
        let expired = HashSet::<_>::from_iter(expired.map(|row| &row.digest));
        let mut correction = Correction::default();
        // The digests of the earlier rows that the file repeats or changes.
        let mut covered = HashSet::new();
        for (at, (row, review)) in self
            .sheet
            .rows
            .iter()
            .zip(&self.reviewed.reviews)
            .enumerate()
        {
            let left_out = self.left_out.get(&at);
            let Some(payment) = left_out.or(review.payment.as_ref()) else {
                continue;
            };
            let under_id = live.get(&*payment.tx_id).into_iter().flatten().copied();
            let under_id = Vec::from_iter(under_id);
            if left_out.is_some() || has_value(review) {
                // Only one value is decided under an id, even if a later try has other bytes.
                let is_same = |old: &&&Payment| {
                    old.digest == payment.digest || has_threshold(old) && has_threshold(payment)
                };
                if let Some(same) = under_id.iter().find(is_same) {
                    covered.insert(&same.digest);
                    correction.unchanged += 1;
                }
            } else if let Some(old) = under_id.iter().max_by_key(|old| is_past_approval(old)) {
                covered.insert(&old.digest);
                correction.changed.push(Change {
                    row: row.line,
                    old: (*old).clone(),
                    new: payment.clone(),
                });
            } else {
                // A request that has ended without a proof is not dropped by being made again.
                covered.insert(&payment.digest);
                correction.renewed += usize::from(expired.contains(&payment.digest));
                correction.added.push(Entry {
                    row: Some(row.line),
                    memo: row.item.memo.clone(),
                    payment: payment.clone(),
                });
            }
        }
        let (kept, lacking): (Vec<&Payment>, Vec<&Payment>) = self
            .runs
            .rows
            .iter()
            .partition(|row| covered.contains(&row.digest));
        // A further payment follows a paid one with its original id. The file does not drop that
        // payment, nor the other paid rows of a run with which it has nothing else in common.
        let ids = self.ids();
        let continued = ids.iter().filter(|id| original_id(id) != id.as_str());
        let continued = HashSet::<_>::from_iter(continued.map(|id| original_id(id)));
        let is_continued = |row: &Payment| continued.contains(original_id(&row.tx_id));
        let past = lacking.iter().copied().filter(|row| is_continued(row));
        let mut past = BTreeSet::from_iter(past.map(run_of));
        for row in kept {
            past.remove(&run_of(row));
            correction.shared_runs.insert(run_of(row));
        }
        let dropped = lacking.into_iter().filter(|row| {
            let is_past = has_threshold(row) && (is_continued(row) || past.contains(&run_of(row)));
            may_be_paid(row) && !is_past && !self.runs.foreign.contains(&run_of(row))
        });
        correction.dropped = dropped.cloned().collect();

        let requests = self.runs.rows.iter().flat_map(|row| &row.request);
        let with_rows = BTreeSet::from_iter(requests.map(|request| request.expires_ms));
        let runs = with_rows
            .iter()
            .rev()
            .filter(|expiry| !self.runs.foreign.contains(*expiry))
            .filter_map(|expiry| self.runs.read.get(expiry));
        correction.runs = runs.cloned().collect();
        let labels = correction.runs.iter().flat_map(|run| &run.label);
        let prefixes = labels
            .map(|label| &label.id_prefix)
            .chain(&self.sheet.id_prefix);
        let starts = prefixes.filter(|prefix| !prefix.is_empty());
        let starts = Vec::from_iter(starts.map(|prefix| id::batch_start(prefix)));
        let is_derived = |row: &Payment| starts.iter().any(|start| row.tx_id.starts_with(start));
        correction.has_own_numbers =
            self.sheet.id_prefix.is_none() && !correction.dropped.iter().any(is_derived);
        let has_prefix = self.sheet.id_prefix.is_some();
        let of_other_kind = correction
            .dropped
            .iter()
            .filter(|old| is_derived(old) != has_prefix);
        let of_other_kind =
            HashMap::<_, _>::from_iter(of_other_kind.map(|old| (&old.description, old)));
        for added in &correction.added {
            if let Some(old) = of_other_kind.get(&added.payment.description) {
                correction.renamed.push(Change {
                    row: added.row.unwrap_or_default(),
                    old: (*old).clone(),
                    new: added.payment.clone(),
                });
            }
        }
        correction
    }
}

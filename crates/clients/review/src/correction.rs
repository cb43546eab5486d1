//! Describes how a file differs from the trustee's own earlier runs, and what its maker can do about that.

use std::collections::BTreeSet;

use quorate_protocol::wire::{LabelledRun, Payment};

use crate::entry::Entry;
use crate::session::{has_threshold, is_open};

/// What a file means for the earlier runs that it differs from.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Mode {
    /// Their changed and dropped rows are cancelled first.
    Replace,
    /// They stay as they are.
    Add,
}

/// A row of a file, and the row of an earlier run from which it differs.
pub struct Change {
    /// The row of the file.
    pub row: usize,
    /// What the earlier run has. If there are several requests, this is the one that has come furthest.
    pub old: Payment,
    /// What the file has.
    pub new: Payment,
}

/// How a file differs from its earlier runs on one account.
#[derive(Default)]
pub struct Correction {
    /// The runs, with the latest expiry first.
    pub runs: Vec<LabelledRun>,
    /// How many rows the file repeats.
    pub unchanged: usize,
    /// The rows that it changes.
    pub changed: Vec<Change>,
    /// Its new rows.
    pub added: Vec<Entry>,
    /// The rows that it lacks, and that are paid or can still be paid.
    pub dropped: Vec<Payment>,
    /// The new rows that equal a dropped one, where only one of the two has its id from a prefix. A
    /// file has such rows when it has lost or gained its column of ids.
    pub(crate) renamed: Vec<Change>,
    /// Whether it is settled that the file cancels nothing.
    pub(crate) cancels_nothing: bool,
    /// The expiries of the runs whose rows the file repeats or changes.
    pub(crate) shared_runs: BTreeSet<u64>,
    /// How many of the new rows have expired in these runs.
    pub(crate) renewed: usize,
    /// Whether the file and its dropped rows have numbers of their own, and no ids from a prefix.
    pub(crate) has_own_numbers: bool,
}

/// Whether a row can no longer be cancelled, because it has had all its approvals.
pub fn is_too_late(payment: &Payment) -> bool {
    let was_released = payment
        .request
        .iter()
        .any(|request| !request.tries.is_empty());
    was_released || has_threshold(payment) || !is_open(payment)
}

impl Correction {
    /// Whether the file contradicts its runs. A list of unpaid invoices loses its paid ones every week,
    /// and their numbers keep them from being paid again, so that is not a contradiction.
    pub fn contradicts(&self) -> bool {
        let is_routine = self.has_own_numbers && self.dropped.iter().all(has_threshold);
        !self.changed.is_empty() || !self.dropped.is_empty() && !is_routine
    }

    /// The earlier rows that the file changes or drops.
    pub fn replaced(&self) -> impl Iterator<Item = &Payment> {
        let changed = self.changed.iter().map(|change| &change.old);
        changed.chain(&self.dropped)
    }

    /// Whether a changed or dropped row could be cancelled, but is not.
    pub fn leaves_open(&self, old: &Payment) -> bool {
        self.cancels_nothing && !is_too_late(old)
    }

    /// The name of the latest run that has one.
    pub fn name(&self) -> Option<&str> {
        let labels = self.runs.iter().flat_map(|run| &run.label);
        labels
            .map(|label| label.name.as_str())
            .find(|name| !name.is_empty())
    }

    /// What follows the name of one run if there are more, such as " and 2 other runs".
    pub fn other_runs(&self) -> String {
        match self.runs.len() {
            0 | 1 => String::new(),
            2 => " and 1 other run".to_owned(),
            count => format!(" and {} other runs", count - 1),
        }
    }

    /// Counts the rows, as in "1 changed, 2 added, 0 dropped, 9 unchanged".
    pub fn counts(&self) -> String {
        format!(
            "{} changed, {} added, {} dropped, {} unchanged",
            self.changed.len(),
            self.added.len(),
            self.dropped.len(),
            self.unchanged
        )
    }
}

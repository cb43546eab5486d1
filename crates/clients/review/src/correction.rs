//! Describes how a file differs from the trustee's own earlier runs, and what its maker can do about that.

use std::collections::BTreeSet;

use quorate_client::Error;
use quorate_protocol::state::WITH_ENDINGS;
use quorate_protocol::wire::{
    GetPaymentRequest, GetPaymentResponse, GetRulesRequest, LabelledRun, Payment, ProspectKind,
};

use crate::entry::Entry;
use crate::session::{Session, has_threshold, is_open};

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
    /// The digests of the changed and dropped rows that were released, and can still be cancelled.
    pub(crate) cancellable: BTreeSet<Vec<u8>>,
}

/// Whether a row has had all its approvals, or has ended.
pub(crate) fn is_past_approval(payment: &Payment) -> bool {
    let was_released = payment
        .request
        .iter()
        .any(|request| !request.tries.is_empty());
    was_released || has_threshold(payment) || !is_open(payment)
}

/// Whether its requester can cancel a payment now. `found` is what the node has under its id, and
/// `protocol` is the version in force.
pub fn is_cancellable(payment: &Payment, found: &GetPaymentResponse, protocol: u32) -> bool {
    if !is_past_approval(payment) {
        return true;
    }
    let Some(request) = payment.request.as_ref().filter(|request| !request.closed) else {
        return false;
    };
    let outcome = found.outcome.as_ref();
    // An older node has no prospect, and cancels nothing that was released.
    let Some(prospect) = outcome.and_then(|outcome| outcome.prospect.as_ref()) else {
        return false;
    };
    let mut ballots = found.ballots.iter();
    let last_try = ballots.find(|ballot| Some(&ballot.tx_id) == request.tries.last());
    // The cancellation lacks only its abort proof, and repeating it waits for that proof.
    if last_try.is_some_and(|ballot| !ballot.cancelled_by.is_empty()) {
        return true;
    }
    if prospect.value == payment.value {
        return prospect.cancellable_by == request.requested_by;
    }
    // The prospect is about a rival that is nearer to its payment, so this release has lapsed.
    let is_undecided = matches!(
        prospect.kind(),
        ProspectKind::UnderWay | ProspectKind::Open | ProspectKind::NotNow
    );
    protocol >= WITH_ENDINGS && is_undecided && !prospect.has_nonce
}

impl Correction {
    /// Asks the node which of the changed and dropped rows can be cancelled in spite of their release.
    pub(crate) async fn find_cancellable(&mut self, session: Session<'_>) -> Result<(), Error> {
        let released = self
            .replaced()
            .filter(|old| is_open(old) && is_past_approval(old));
        let released = Vec::from_iter(released);
        if released.is_empty() {
            return Ok(());
        }
        let protocol = session.client.get_rules(GetRulesRequest {}).await?.protocol;
        if protocol < WITH_ENDINGS {
            return Ok(());
        }
        let mut cancellable = BTreeSet::new();
        for old in released {
            let request = GetPaymentRequest {
                compare: false,
                tx_id: old.tx_id.clone(),
            };
            let found = session.client.get_payment(request).await?;
            if is_cancellable(old, &found, protocol) {
                cancellable.insert(old.digest.clone());
            }
        }
        self.cancellable = cancellable;
        Ok(())
    }

    /// Whether a changed or dropped row can no longer be cancelled.
    pub fn is_too_late(&self, old: &Payment) -> bool {
        is_past_approval(old) && !self.cancellable.contains(&old.digest)
    }

    /// The changed rows that can no longer be cancelled.
    pub fn late_changes(&self) -> impl Iterator<Item = &Change> {
        let changed = self.changed.iter();
        changed.filter(|change| self.is_too_late(&change.old))
    }

    /// The dropped rows that can no longer be cancelled.
    pub(crate) fn late_drops(&self) -> impl Iterator<Item = &Payment> {
        self.dropped.iter().filter(|old| self.is_too_late(old))
    }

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
        self.cancels_nothing && !self.is_too_late(old)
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

#[cfg(test)]
mod tests {
    use quorate_protocol::Value;
    use quorate_protocol::wire::{Ballot, PaymentOutcome, Prospect, Request};

    use super::*;

    fn released() -> Payment {
        Payment {
            status: "RELEASED".into(),
            value: Some((&Value::Number(1)).into()),
            request: Some(Request {
                requested_by: "ann".into(),
                tries: vec!["a".into()],
                ..Request::default()
            }),
            ..Payment::default()
        }
    }

    fn answer(number: u64, cancellable_by: &str, has_nonce: bool) -> GetPaymentResponse {
        let prospect = Prospect {
            kind: ProspectKind::UnderWay.into(),
            value: Some((&Value::Number(number)).into()),
            cancellable_by: cancellable_by.into(),
            has_nonce,
            ..Prospect::default()
        };
        GetPaymentResponse {
            outcome: Some(PaymentOutcome {
                prospect: Some(prospect),
                ..PaymentOutcome::default()
            }),
            ..GetPaymentResponse::default()
        }
    }

    #[test]
    fn a_released_row_is_cancellable_only_if_the_node_says_so() {
        let row = released();
        assert!(is_cancellable(&row, &answer(1, "ann", false), 10));
        assert!(!is_cancellable(&row, &answer(1, "", false), 10));
        assert!(!is_cancellable(&row, &GetPaymentResponse::default(), 10));
    }

    #[test]
    fn a_lapsed_row_is_cancellable_until_its_rival_has_a_nonce() {
        let row = released();
        assert!(is_cancellable(&row, &answer(2, "ben", false), 10));
        assert!(!is_cancellable(&row, &answer(2, "", true), 10));
        assert!(!is_cancellable(&row, &answer(2, "ben", false), 9));
    }

    #[test]
    fn a_cancellation_that_lacks_its_proof_is_repeated() {
        let mut found = answer(1, "", false);
        found.ballots.push(Ballot {
            tx_id: "a".into(),
            cancelled_by: "ann".into(),
            ..Ballot::default()
        });
        assert!(is_cancellable(&released(), &found, 10));
    }
}

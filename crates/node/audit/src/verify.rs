//! Verifies that the audit store matches the replicated log.
//!
//! Anyone with write access to the database can edit, remove or insert rows. To detect this, the
//! verification checks the hash chain of the violations ([`seal`](mod@crate::seal)). It also
//! compares the violations, decisions, certificates and submissions with the rows derived from the
//! log.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::ops::RangeInclusive;

use quorate_protocol::ballot::state_name;
use quorate_protocol::wire::BoardEntry;
use quorate_protocol::wire::board_event::Event;
use quorate_protocol::{TxId, log};

use crate::batch::Batch;
use crate::error::AuditError;
use crate::fork::{DECISIONS, KEYS, Losses, SUBMISSIONS, VIOLATIONS};
use crate::lineage::Lineage;
use crate::mark::{self, Mark};
use crate::page::Page;
use crate::quarantine::said;
use crate::rows::{DecisionRow, Filter, SubmissionRow, SubmissionState, ViolationRow};
use crate::seal::{Head, seal};
use crate::store::AuditStore;
use crate::{VerifyError, evidence};

#[cfg(test)]
mod tests;

/// What is wrong with one row.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum FindingKind {
    /// It differs from what the log says, or from its seal.
    Edited,
    /// It is not there, and must be.
    Removed,
    /// It is there, and nothing in the log explains it.
    Inserted,
}

impl FindingKind {
    /// "edited", "removed", "inserted".
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Edited => "edited",
            Self::Removed => "removed",
            Self::Inserted => "inserted",
        }
    }
}

/// A row that differs from the log or breaks the hash chain.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Finding {
    /// What is wrong.
    pub kind: FindingKind,
    /// In which table.
    pub table: &'static str,
    /// The row: its tx_id, or for a violation its number. For rows that are missing one
    /// after the other, "2 to 4".
    pub row: String,
    /// A human-readable explanation.
    pub why: String,
}

impl fmt::Display for Finding {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self {
            kind,
            table,
            row,
            why,
        } = self;
        write!(f, "{} row of {table}, {row}: {why}", kind.as_str())
    }
}

/// What was compared, and how it came out.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Report {
    /// The log's revision up to which the store was compared: its cursor.
    pub revision: u64,
    /// The log's last revision: what comes after `revision` is not projected yet.
    pub head: u64,
    /// Violations that the log gives.
    pub violations: u64,
    /// Transactions that the log gives a decision or a submission for.
    pub transactions: u64,
    /// The submissions that the log gives up to there, archived or not.
    pub submissions: Vec<SubmissionRow>,
    /// What is wrong; empty when all is well.
    pub findings: Vec<Finding>,
    /// What was quarantined because the log has lost it: not wrong, and not in the log.
    pub losses: Losses,
    /// The numbers of the violations that were not compared with the log, because `losses` lists
    /// them. Note that any role that may quarantine a fork can add any row to that list.
    pub exempt: BTreeSet<u64>,
}

/// The maximum number of passes over differing rows while the projection is advancing.
const PASSES: usize = 20;

/// Compares a store with the replicated log.
///
/// `log` returns some entries after a given revision, and no entries at the end of the log. The
/// caller must have verified these entries. If a node projects during the comparison, rows that
/// differ are checked again.
///
/// The segments continue after the revision `before_segments`. The store must have a copy of each
/// entry up to that revision, and a copy or the digest of each later one.
///
/// # Errors
/// [`VerifyError`] if the comparison cannot be completed.
pub async fn verify(
    store: &dyn AuditStore,
    lineage: &Lineage,
    before_segments: u64,
    mut log: impl AsyncFnMut(u64) -> Result<Vec<BoardEntry>, String>,
) -> Result<Report, VerifyError> {
    let mut expected = Expected {
        page: Page::of_new_store(lineage.cluster_id()),
        reached: 0,
        digest: mark::first(lineage.cluster_id()),
        before_segments,
        other_entry: None,
    };
    let mut only = None;
    let mut passes = 0;
    loop {
        passes += 1;
        let mark = store.mark().await?;
        let cursor = mark.revision;
        while expected.reached < cursor {
            let mut entries = log(expected.reached).await.map_err(VerifyError::Log)?;
            entries.retain(|entry| entry.revision <= cursor);
            if entries.is_empty() {
                let head = expected.reached;
                return Err(VerifyError::LogEnds { cursor, head });
            }
            expected.read(&entries, store, lineage).await?;
        }
        if Mark::of(expected.reached, expected.digest).contradicts(&mark) {
            return Err(VerifyError::OtherFork { cursor });
        }
        let losses = store.losses().await?;
        let mut findings = expected
            .compare(store, lineage, &losses, only.as_ref())
            .await?;
        lost_forks(&mark, &losses, &mut findings);
        for id in losses.put_in() {
            let why = "the row took the number of the next violation, and nodes are not allowed \
                       to delete it";
            findings.add(FindingKind::Inserted, VIOLATIONS, &id, why);
        }
        if let Some(revision) = expected.other_entry {
            let why = "the stored copy or digest of this entry of the replicated log is wrong or \
                       missing, so a node cannot rely on the table from this revision on";
            findings.add(FindingKind::Edited, ENTRIES, &revision, why);
        }
        let mut findings = findings.into_vec();
        let moved = store.mark().await? != mark;
        if findings.is_empty() || !moved || passes == PASSES {
            let (head, reserved) = rest(cursor, &mut log).await?;
            findings.retain(|finding| {
                let new = finding.kind == FindingKind::Inserted && finding.table == SUBMISSIONS;
                !new || !reserved.contains(&finding.row)
            });
            return Ok(Report {
                revision: cursor,
                head,
                violations: expected.page.violations.len() as u64,
                transactions: expected.tx_ids().len() as u64,
                submissions: expected.page.submissions.rows().cloned().collect(),
                findings,
                exempt: losses.violations(),
                losses,
            });
        }
        only = Some(findings.into_iter().map(|finding| finding.row).collect());
    }
}

/// What follows in the log: its last revision, and what was reserved. A node of an earlier version
/// writes a PENDING row before the projection comes to its reservation.
async fn rest(
    mut after: u64,
    log: &mut impl AsyncFnMut(u64) -> Result<Vec<BoardEntry>, String>,
) -> Result<(u64, BTreeSet<String>), VerifyError> {
    let mut reserved = BTreeSet::new();
    loop {
        let entries = log(after).await.map_err(VerifyError::Log)?;
        let Some(last) = entries.last() else {
            return Ok((after, reserved));
        };
        after = last.revision;
        let events = entries.into_iter().flat_map(|entry| entry.events);
        let reservations = events.filter(|it| matches!(it.event, Some(Event::Reserved(_))));
        reserved.extend(reservations.map(|event| event.tx_id));
    }
}

/// The store says how many forks were lost; each has its row.
fn lost_forks(mark: &Mark, losses: &Losses, out: &mut Findings) {
    let there: BTreeSet<_> = losses.forks.iter().map(|fork| fork.id).collect();
    let mut before = 0;
    for id in there.iter().filter(|id| (1..=mark.fork).contains(*id)) {
        out.missing(LOST_PASTS, before, id - 1);
        before = *id;
    }
    out.missing(LOST_PASTS, before, mark.fork);
}

/// What a store must show that has projected the log up to a revision.
struct Expected {
    page: Page,
    reached: u64,
    /// Over the log up to there.
    digest: [u8; 32],
    before_segments: u64,
    /// The first entry that the store keeps otherwise.
    other_entry: Option<u64>,
}

impl Expected {
    /// Derives the rows of the next entries, and compares the entries with `projected_entries`.
    async fn read(
        &mut self,
        entries: &[BoardEntry],
        store: &dyn AuditStore,
        lineage: &Lineage,
    ) -> Result<(), AuditError> {
        let digests = entries.iter().scan(self.digest, |digest, entry| {
            *digest = mark::next(digest, entry);
            Some((entry.revision, *digest))
        });
        let digests: Vec<_> = digests.collect();
        if self.other_entry.is_none() {
            self.other_entry = self.first_other(entries, &digests, store).await?;
        }
        let batch = Batch::new(self.reached, entries, lineage)?;
        self.reached = batch.reached;
        self.digest = digests.last().map_or(self.digest, |(_, digest)| *digest);
        batch.carry_out(&mut self.page)
    }

    /// The revision of the first of these entries that the store keeps wrongly, or not at all. A
    /// store without a copy of the log's first entry comes from an older version, and is not checked.
    async fn first_other(
        &self,
        entries: &[BoardEntry],
        digests: &[(u64, [u8; 32])],
        store: &dyn AuditStore,
    ) -> Result<Option<u64>, AuditError> {
        let count = entries.len() as u32;
        let copies = store.log(self.reached, count).await?;
        if copies.is_empty() && store.log(0, 1).await?.is_empty() {
            return Ok(None);
        }
        let stored_digests = store.digests(self.reached, count).await?;
        for (index, entry) in entries.iter().enumerate() {
            let is_copy_right = match copies.get(index) {
                Some(copy) => log::link(copy) == log::link(entry),
                None => entry.revision > self.before_segments,
            };
            if !is_copy_right || stored_digests.get(index) != digests.get(index) {
                return Ok(Some(entry.revision));
            }
        }
        Ok(None)
    }

    fn tx_ids(&self) -> BTreeSet<&TxId> {
        let decisions = self.page.decisions.rows().map(|row| &row.tx_id);
        decisions
            .chain(self.page.submissions.rows().map(|row| &row.tx_id))
            .collect()
    }

    async fn compare(
        &self,
        store: &dyn AuditStore,
        lineage: &Lineage,
        losses: &Losses,
        only: Option<&BTreeSet<String>>,
    ) -> Result<Findings, AuditError> {
        let mut out = Findings::default();
        let (head, mut rows) = (
            store.head().await?,
            store.violations(&Filter::default()).await?,
        );
        // A forged number may be negative in the database, so sort again by the unsigned value.
        rows.sort_by_key(|row| row.id);
        let gaps = out.seals(Head::before_all(lineage.cluster_id()), head, &rows);
        out.violations(
            &self.page.violations,
            &rows,
            &losses.violations(),
            &gaps,
            lineage,
        );
        let wanted = |tx_id: &TxId| only.is_none_or(|only| only.contains(tx_id.as_str()));
        for tx_id in self.tx_ids().into_iter().filter(|tx_id| wanted(tx_id)) {
            let found = store.decision(tx_id).await?;
            out.decision(tx_id, self.page.decisions.row(tx_id), found);
            let found = store.submission(tx_id).await?;
            out.submission(tx_id, self.page.submissions.row(tx_id), found);
        }
        for row in store.submissions(None, i32::MAX as u32).await? {
            if wanted(&row.tx_id) && self.page.submissions.row(&row.tx_id).is_none() {
                out.submission(&row.tx_id.clone(), None, Some(row));
            }
        }
        self.compare_keys(store, losses, &wanted, &mut out).await?;
        Ok(out)
    }

    async fn compare_keys(
        &self,
        store: &dyn AuditStore,
        losses: &Losses,
        wanted: &(dyn Fn(&TxId) -> bool + Sync),
        out: &mut Findings,
    ) -> Result<(), AuditError> {
        let mut missing: BTreeMap<_, _> = self
            .page
            .keys
            .rows()
            .map(|row| (&row.tx_id, row.final_state))
            .collect();
        let ends = losses.ends();
        let mut after: Option<TxId> = None;
        loop {
            let page = store.final_states(after.as_ref(), 1000).await?;
            let Some((last, _)) = page.last() else { break };
            after = Some(last.clone());
            for (tx_id, state) in page {
                let found = state_name(state);
                match missing.remove(&tx_id).filter(|_| wanted(&tx_id)) {
                    None if !wanted(&tx_id) => {}
                    // How something ended is never forgotten.
                    None if SubmissionState::of(state)
                        .is_some_and(|state| ends.contains(&(&tx_id, state))) => {}
                    None => out.add(
                        FindingKind::Inserted,
                        KEYS,
                        &tx_id,
                        format!(
                            "the row says {found}, but the log has no final state for this \
                             transaction"
                        ),
                    ),
                    Some(expected) if expected.ballot_state() == state => {}
                    Some(expected) => out.add(
                        FindingKind::Edited,
                        KEYS,
                        &tx_id,
                        format!(
                            "the row says {found}, but the log says {}",
                            expected.as_str()
                        ),
                    ),
                }
            }
        }
        for (tx_id, state) in missing.into_iter().filter(|(tx_id, _)| wanted(tx_id)) {
            let why = format!("the log says {}", state.as_str());
            out.add(FindingKind::Removed, KEYS, tx_id, why);
        }
        Ok(())
    }
}

const LOST_PASTS: &str = "lost_pasts";
const ENTRIES: &str = "projected_entries";

/// The explanations of the findings, by kind, table and row. A fault that both the hash chain and
/// the log reveal is reported once.
#[derive(Default)]
struct Findings(BTreeMap<(FindingKind, &'static str, String), String>);

impl Findings {
    fn add(
        &mut self,
        kind: FindingKind,
        table: &'static str,
        row: &dyn fmt::Display,
        why: impl Into<String>,
    ) {
        let place = (kind, table, row.to_string());
        self.0.entry(place).or_insert_with(|| why.into());
    }

    /// Sorted.
    fn into_vec(self) -> Vec<Finding> {
        let all = self.0.into_iter();
        all.map(|((kind, table, row), why)| Finding {
            kind,
            table,
            row,
            why,
        })
        .collect()
    }

    /// Follows the seals from the first row to the last, and gives the numbers that are
    /// missing between.
    fn seals(&mut self, mut before: Head, last: Head, rows: &[ViolationRow]) -> Vec<Gap> {
        let mut gaps = Vec::new();
        for row in rows {
            gaps.extend(self.missing(VIOLATIONS, before.id, row.id.saturating_sub(1)));
            let follows = before.id.checked_add(1) == Some(row.id);
            if follows && row.hash != seal(&before.hash, row) {
                let why = "its hash does not match its content and the previous row";
                self.add(FindingKind::Edited, VIOLATIONS, &row.id, why);
            }
            if row.id > last.id {
                let why = format!("the projection wrote only {} rows", last.id);
                self.add(FindingKind::Inserted, VIOLATIONS, &row.id, why);
            }
            (before.id, before.hash) = (row.id, row.hash);
        }
        gaps.extend(self.missing(VIOLATIONS, before.id, last.id));
        if before.id == last.id && before.hash != last.hash {
            let why = "its hash differs from the hash that the projection recorded";
            self.add(FindingKind::Edited, VIOLATIONS, &last.id, why);
        }
        gaps
    }

    /// Reports the rows numbered `before + 1` to `last` as missing. The range is a single finding,
    /// because one forged number could otherwise create more findings than fit in memory.
    fn missing(&mut self, table: &'static str, before: u64, last: u64) -> Option<Gap> {
        let first = before.checked_add(1).filter(|first| *first <= last)?;
        if first == last {
            let why = "its number is missing";
            self.add(FindingKind::Removed, table, &first, why);
        } else {
            let row = format!("{first} to {last}");
            let why = "their numbers are missing";
            self.add(FindingKind::Removed, table, &row, why);
        }
        Some(first..=last)
    }

    /// Compares the violations with the log in order of their numbers, skipping the numbers of lost
    /// forks. Rows within a gap were already reported with the gap.
    fn violations(
        &mut self,
        expected: &[ViolationRow],
        found: &[ViolationRow],
        lost: &BTreeSet<u64>,
        gaps: &[Gap],
        lineage: &Lineage,
    ) {
        let found = found.iter().filter(|row| !lost.contains(&row.id));
        let mut found: BTreeMap<_, _> = found.map(|row| (row.id, row)).collect();
        let numbers = (1..).filter(|id| !lost.contains(id));
        for (row, id) in expected.iter().zip(numbers) {
            match found.remove(&id) {
                None if is_in(gaps, id) => {}
                None => {
                    let why = format!("the log has this violation by {}", row.node_id);
                    self.add(FindingKind::Removed, VIOLATIONS, &id, why);
                }
                Some(found) if says_the_same(found, row, lineage) => {}
                Some(_) => {
                    let why = format!(
                        "the row differs from the log, which has a violation by {}",
                        row.node_id
                    );
                    self.add(FindingKind::Edited, VIOLATIONS, &id, why);
                }
            }
        }
        for (id, row) in found {
            let why = format!("the log has no such violation by {}", row.node_id);
            self.add(FindingKind::Inserted, VIOLATIONS, &id, why);
        }
    }

    fn decision(
        &mut self,
        tx_id: &TxId,
        expected: Option<&DecisionRow>,
        found: Option<DecisionRow>,
    ) {
        let (expected, found) = match (expected, found) {
            (None, None) => return,
            (Some(_), None) => {
                let why = "the log has a decision for this transaction";
                return self.add(FindingKind::Removed, DECISIONS, tx_id, why);
            }
            (None, Some(_)) => {
                let why = "the log has no decision for this transaction";
                return self.add(FindingKind::Inserted, DECISIONS, tx_id, why);
            }
            (Some(expected), Some(found)) => (expected, found),
        };
        let nodes = found.participating_nodes == expected.participating_nodes;
        let threshold = found.threshold_reached == expected.threshold_reached;
        let same = [
            ("value", found.value == expected.value),
            ("participating_nodes", nodes),
            ("total_votes", found.total_votes == expected.total_votes),
            ("threshold_reached", threshold),
            ("certificate", found.certificate == expected.certificate),
        ];
        self.columns(DECISIONS, tx_id, &same);
    }

    /// Compares a submission with the log. Ignores the columns that earlier versions wrote
    /// outside the log: the attempts, and the hash while the submission is pending.
    fn submission(
        &mut self,
        tx_id: &TxId,
        expected: Option<&SubmissionRow>,
        found: Option<SubmissionRow>,
    ) {
        let (expected, found) = match (expected, found) {
            (None, None) => return,
            (Some(_), None) => {
                let why = "the log has a submission or a final state for this transaction";
                return self.add(FindingKind::Removed, SUBMISSIONS, tx_id, why);
            }
            (None, Some(_)) => {
                let why = "the log has no reservation or final state for this transaction";
                return self.add(FindingKind::Inserted, SUBMISSIONS, tx_id, why);
            }
            (Some(expected), Some(found)) => (expected, found),
        };
        let submitted = found.submitted_at_ms == expected.submitted_at_ms;
        let confirmed = found.confirmed_at_ms == expected.confirmed_at_ms;
        let pending = expected.state == SubmissionState::Pending;
        let same = [
            ("state", found.state == expected.state),
            ("value", found.value == expected.value),
            ("account", found.account == expected.account),
            ("nonce", found.nonce == expected.nonce),
            ("payload", found.payload == expected.payload),
            ("submitted_at", submitted),
            ("confirmed_at", confirmed),
            ("block_number", found.block_number == expected.block_number),
            ("tx_hash", pending || found.tx_hash == expected.tx_hash),
        ];
        self.columns(SUBMISSIONS, tx_id, &same);
    }

    fn columns(&mut self, table: &'static str, tx_id: &TxId, same: &[(&str, bool)]) {
        let wrong = same.iter().filter(|(_, is_same)| !is_same);
        let wrong: Vec<_> = wrong.map(|(column, _)| *column).collect();
        if !wrong.is_empty() {
            let why = format!("these columns differ from the log: {}", wrong.join(", "));
            self.add(FindingKind::Edited, table, tx_id, why);
        }
    }
}

/// Numbers in a row that no row has.
type Gap = RangeInclusive<u64>;

/// Whether one of the gaps, which ascend, has a number.
fn is_in(gaps: &[Gap], id: u64) -> bool {
    let at = gaps.partition_point(|gap| *gap.end() < id);
    gaps.get(at).is_some_and(|gap| gap.contains(&id))
}

/// Whether a violation is as the log says: what happened, whose key it was, and a proof
/// of it that a third party can check. The store may have known fewer rules documents when
/// it wrote the row, and no others.
fn says_the_same(found: &ViolationRow, expected: &ViolationRow, lineage: &Lineage) -> bool {
    said(found) == said(expected)
        && lineage.had_key(&found.node_id, found.peer_id.as_ref())
        && evidence::is_same_proof(&found.evidence, &expected.evidence)
}

//! Groups entries of the replicated log into a batch that is projected in one SQL transaction.

use std::borrow::Borrow;
use std::collections::BTreeSet;

use quorate_protocol::wire::BoardEntry;
use quorate_protocol::{TxId, log};

use crate::change::{Change, changes};
use crate::error::AuditError;
use crate::lineage::Lineage;
use crate::page::{Needs, Page};
use crate::projected::{Content, Keep, ProjectedRow};

/// Checks that the entries follow `from` without a gap, and gives the last revision.
fn last_revision(from: u64, entries: &[impl Borrow<BoardEntry>]) -> Result<u64, AuditError> {
    let mut revision = from;
    for entry in entries.iter().map(Borrow::borrow) {
        if revision.checked_add(1) != Some(entry.revision) {
            let found = entry.revision;
            return Err(AuditError::Gap { revision, found });
        }
        revision = entry.revision;
    }
    Ok(revision)
}

/// What a batch of entries changes.
pub(crate) struct Batch {
    entries: Vec<Carried>,
    /// The last revision.
    pub(crate) reached: u64,
}

/// What one entry changes, in order.
struct Carried {
    revision: u64,
    time_ms: u64,
    changes: Vec<Change>,
    link: [u8; 32],
    operation: Vec<u8>,
}

impl Carried {
    fn tx_ids(&self) -> impl Iterator<Item = &TxId> {
        self.changes.iter().filter_map(Change::tx_id)
    }

    fn copy(&self, digest: [u8; 32]) -> ProjectedRow {
        ProjectedRow {
            revision: self.revision,
            digest,
            tx_ids: ProjectedRow::list(self.tx_ids()),
            content: Content::Copy {
                time_ms: self.time_ms,
                operation: self.operation.clone(),
            },
        }
    }
}

impl Batch {
    /// Computes the changes made by the entries that follow revision `from`.
    ///
    /// # Errors
    /// [`AuditError::Gap`] if a revision is missing, or [`AuditError::Contradiction`] if an entry
    /// is malformed.
    pub(crate) fn new(
        from: u64,
        entries: &[impl Borrow<BoardEntry>],
        lineage: &Lineage,
    ) -> Result<Self, AuditError> {
        let reached = last_revision(from, entries)?;
        let entries = entries
            .iter()
            .map(|entry| {
                let entry = entry.borrow();
                let operation = log::operation(entry);
                Ok(Carried {
                    revision: entry.revision,
                    time_ms: entry.time_ms,
                    changes: changes(entry, lineage)?,
                    link: log::link_with(entry, &operation),
                    operation,
                })
            })
            .collect::<Result<_, AuditError>>()?;
        Ok(Self { entries, reached })
    }

    /// Returns the rows of `projected_entries` for these entries. `before` is the digest of the log
    /// before the first entry. Returns no rows if that is unknown.
    pub(crate) fn rows(&self, before: Option<[u8; 32]>, keep: Keep) -> Vec<ProjectedRow> {
        let Some(before) = before else {
            return Vec::new();
        };
        let digests = self.entries.iter().scan(before, |digest, entry| {
            *digest = log::after(digest, &entry.link);
            Some(*digest)
        });
        match keep {
            Keep::Copies => {
                let entries = self.entries.iter().zip(digests);
                entries.map(|(entry, digest)| entry.copy(digest)).collect()
            }
            Keep::Digests => {
                let mut digests: Vec<_> = digests.collect();
                let row = digests.pop().map(|digest| ProjectedRow {
                    revision: self.reached,
                    digest,
                    tx_ids: ProjectedRow::list(self.entries.iter().flat_map(Carried::tx_ids)),
                    content: Content::EarlierDigests(digests),
                });
                Vec::from_iter(row)
            }
        }
    }

    /// The transactions that the batch affects.
    pub(crate) fn tx_ids(&self) -> BTreeSet<TxId> {
        let all = self.entries.iter().flat_map(Carried::tx_ids);
        all.cloned().collect()
    }

    /// The transactions for which each table must be read.
    pub(crate) fn needs(&self) -> Needs<'_> {
        Needs::of(self.entries.iter().flat_map(|entry| &entry.changes))
    }

    /// Applies all changes to a page on which the affected rows are loaded.
    ///
    /// # Errors
    /// [`AuditError::Contradiction`]. The caller must then discard the page.
    pub(crate) fn carry_out(self, page: &mut Page) -> Result<(), AuditError> {
        for entry in self.entries {
            let revision = entry.revision;
            for change in entry.changes {
                page.carry_out(change, entry.time_ms).map_err(|wrong| {
                    AuditError::Contradiction(format!("revision {revision}: {wrong}"))
                })?;
            }
        }
        Ok(())
    }
}

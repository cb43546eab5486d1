//! Groups entries of the replicated log into a batch that is projected in one SQL transaction.

use std::collections::BTreeSet;
use std::sync::Arc;

use prost::Message as _;
use quorate_protocol::wire::{BoardEntry, BoardOp};
use quorate_protocol::{TxId, log};

use crate::change::{Change, changes};
use crate::error::AuditError;
use crate::lineage::Lineage;
use crate::page::{Needs, Page};

/// Checks that the entries follow `from` without a gap, and gives the last revision.
fn last_revision(from: u64, entries: &[BoardEntry]) -> Result<u64, AuditError> {
    let mut revision = from;
    for entry in entries {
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
    operation: Arc<[u8]>,
}

/// A row of `projected_entries`.
pub(crate) struct Marked {
    pub(crate) revision: u64,
    pub(crate) digest: [u8; 32],
    /// The IDs of the transactions that the entry affects, separated by spaces.
    pub(crate) tx_ids: String,
    /// Milliseconds since the Unix epoch.
    pub(crate) time_ms: u64,
    /// The `BoardOp`.
    pub(crate) operation: Arc<[u8]>,
}

/// The revision, time and operation of a row of `projected_entries`. Older versions of the software
/// stored only the revision.
pub(crate) type Row = (u64, Option<u64>, Option<Vec<u8>>);

/// Decodes rows into entries without events. Stops at the first gap after revision `after`.
pub(crate) fn in_order(after: u64, rows: Vec<Row>) -> Result<Vec<BoardEntry>, AuditError> {
    let mut entries = Vec::with_capacity(rows.len());
    for ((revision, time_ms, operation), next) in rows.into_iter().zip(after + 1..) {
        let Some((time_ms, operation)) = time_ms.zip(operation).filter(|_| revision == next) else {
            break;
        };
        let op = BoardOp::decode(&*operation).map_err(|error| {
            AuditError::Corrupt(format!(
                "cannot decode entry {revision} of the replicated log: {error}"
            ))
        })?;
        entries.push(BoardEntry {
            revision,
            time_ms,
            op: Some(op),
            events: Vec::new(),
        });
    }
    Ok(entries)
}

impl Batch {
    /// Computes the changes made by the entries that follow revision `from`.
    ///
    /// # Errors
    /// [`AuditError::Gap`] if a revision is missing, or [`AuditError::Contradiction`] if an entry
    /// is malformed.
    pub(crate) fn new(
        from: u64,
        entries: &[BoardEntry],
        lineage: &Lineage,
    ) -> Result<Self, AuditError> {
        let reached = last_revision(from, entries)?;
        let entries = entries
            .iter()
            .map(|entry| {
                let operation = log::operation(entry);
                Ok(Carried {
                    revision: entry.revision,
                    time_ms: entry.time_ms,
                    changes: changes(entry, lineage)?,
                    link: log::link_with(entry, &operation),
                    operation: operation.into(),
                })
            })
            .collect::<Result<_, AuditError>>()?;
        Ok(Self { entries, reached })
    }

    /// Returns the rows to store for these entries, each with the digest of the log up to that
    /// entry. `before` is the digest before the first entry. Returns no rows if it is unknown.
    pub(crate) fn marked(&self, before: Option<[u8; 32]>) -> Vec<Marked> {
        let Some(mut digest) = before else {
            return Vec::new();
        };
        let marked = self.entries.iter().map(|entry| {
            digest = log::after(&digest, &entry.link);
            let tx_ids: BTreeSet<_> = entry.changes.iter().filter_map(Change::tx_id).collect();
            let tx_ids: Vec<_> = tx_ids.into_iter().map(TxId::as_str).collect();
            Marked {
                revision: entry.revision,
                digest,
                tx_ids: tx_ids.join(" "),
                time_ms: entry.time_ms,
                operation: Arc::clone(&entry.operation),
            }
        });
        marked.collect()
    }

    /// The transactions that the batch affects.
    pub(crate) fn tx_ids(&self) -> BTreeSet<TxId> {
        let all = self.entries.iter().flat_map(|entry| &entry.changes);
        all.filter_map(Change::tx_id).cloned().collect()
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

//! The table `projected_entries`, which records the entries of the replicated log that the other
//! tables were derived from. A node finds the revision of a fork by its digests, and the rows of the
//! lost branch by its transaction ids.
//!
//! A row covers one entry or several consecutive ones, and has the revision and the digest of the
//! last of them:
//!
//! | `time_ms` | `operation` | the row covers |
//! |---|---|---|
//! | set | the entry's operation | one entry, of which it is a copy |
//! | NULL | the digests of the earlier entries, 32 bytes each | all entries of one SQL transaction |
//! | NULL | NULL | one entry |
//!
//! All three forms fit the same columns, so no owner has to migrate a shared database.

use std::collections::BTreeSet;

use prost::Message as _;
use quorate_protocol::TxId;
use quorate_protocol::wire::{BoardEntry, BoardOp};

use crate::error::AuditError;

/// What the store keeps of the entries that it projects.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Keep {
    /// A copy of each entry. Nodes before protocol 10 expect it, and entries from before segments
    /// may have no other copy.
    Copies,
    /// Only the digests, because every node's journal has the segments that give these entries.
    Digests,
}

/// A row of `projected_entries`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct ProjectedRow {
    /// The revision of its last entry.
    pub(crate) revision: u64,
    /// The digest of the log up to that entry.
    pub(crate) digest: [u8; 32],
    /// The ids of the transactions that its entries affect, separated by spaces. Further ids do no
    /// harm, because a quarantine leaves the rows alone that the log gives too.
    pub(crate) tx_ids: String,
    pub(crate) content: Content,
}

/// What a row holds in `time_ms` and `operation`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Content {
    /// The entry's time in milliseconds since the Unix epoch, and its `BoardOp`.
    Copy { time_ms: u64, operation: Vec<u8> },
    /// The digests of the entries before the last one, in order.
    EarlierDigests(Vec<[u8; 32]>),
}

impl ProjectedRow {
    /// Joins transaction ids for the column `tx_ids`.
    pub(crate) fn list<'a>(tx_ids: impl Iterator<Item = &'a TxId>) -> String {
        let distinct: BTreeSet<&str> = tx_ids.map(TxId::as_str).collect();
        Vec::from_iter(distinct).join(" ")
    }

    pub(crate) fn time_ms(&self) -> Option<u64> {
        match self.content {
            Content::Copy { time_ms, .. } => Some(time_ms),
            Content::EarlierDigests(_) => None,
        }
    }

    pub(crate) fn operation(&self) -> Option<&[u8]> {
        match &self.content {
            Content::Copy { operation, .. } => Some(operation),
            Content::EarlierDigests(digests) if digests.is_empty() => None,
            Content::EarlierDigests(digests) => Some(digests.as_flattened()),
        }
    }

    /// Each revision that the row covers, in order, with the digest of the log up to it.
    fn digests(&self) -> impl Iterator<Item = (u64, [u8; 32])> {
        let earlier = match &self.content {
            Content::Copy { .. } => &[][..],
            Content::EarlierDigests(digests) => digests,
        };
        // A forged row may claim more entries than the log has before it.
        let first = self.revision.saturating_sub(earlier.len() as u64);
        (first..=self.revision).zip(earlier.iter().copied().chain([self.digest]))
    }

    /// The part of this row up to a fork at `revision`, if it begins there or earlier.
    pub(crate) fn up_to(&self, revision: u64) -> Option<Self> {
        let common = self.digests().take_while(|(at, _)| *at <= revision);
        let mut digests: Vec<_> = common.map(|(_, digest)| digest).collect();
        Some(Self {
            revision,
            digest: digests.pop()?,
            tx_ids: self.tx_ids.clone(),
            content: Content::EarlierDigests(digests),
        })
    }
}

/// At most `limit` of the rows' digests for the revisions after `after`.
pub(crate) fn digests(rows: &[ProjectedRow], after: u64, limit: u32) -> Vec<(u64, [u8; 32])> {
    let all = rows.iter().flat_map(ProjectedRow::digests);
    let later = all.filter(|(revision, _)| *revision > after);
    later.take(limit as usize).collect()
}

/// Decodes the rows into entries without events. Stops at the first revision after `after` that has
/// no copy.
pub(crate) fn copies(rows: Vec<ProjectedRow>, after: u64) -> Result<Vec<BoardEntry>, AuditError> {
    let mut entries = Vec::with_capacity(rows.len());
    for (row, revision) in rows.into_iter().zip(after + 1..) {
        let Content::Copy { time_ms, operation } = row.content else {
            break;
        };
        if row.revision != revision {
            break;
        }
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

/// Fails if the store has rows beyond its cursor at `revision`. No node writes such a row, and its
/// digests would later look like a fork.
pub(crate) fn expect_none(beyond: &[ProjectedRow], revision: u64) -> Result<(), AuditError> {
    match beyond.first() {
        None => Ok(()),
        Some(row) => Err(AuditError::Contradiction(format!(
            "projected_entries has a row for revision {}, although the projection has only \
             reached revision {revision}",
            row.revision
        ))),
    }
}

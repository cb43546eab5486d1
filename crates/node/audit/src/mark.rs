//! Identifies the log from which a store was projected, by a running digest over all entries.
//!
//! Two logs that have the same digest at a revision are identical up to that revision. A store uses
//! this to check that new entries continue the log that it has projected so far.

pub use quorate_protocol::log::{first, next};

use crate::error::AuditError;

/// A position in the replicated log.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Mark {
    /// How many forks were lost before: see `lost_pasts`.
    pub fork: u64,
    /// The revision; 0 before the first entry.
    pub revision: u64,
    /// The digest of all entries up to that revision. `None` if the store was filled by an older
    /// version that kept no digests.
    pub digest: Option<[u8; 32]>,
}

impl Mark {
    /// Returns a position with an unknown digest.
    pub fn at(revision: u64) -> Self {
        Self {
            fork: 0,
            revision,
            digest: None,
        }
    }

    /// A revision with the digest over everything up to it.
    pub fn of(revision: u64, digest: [u8; 32]) -> Self {
        Self {
            digest: Some(digest),
            ..Self::at(revision)
        }
    }

    /// Checks that a projection which starts at `from` continues from this position of the store,
    /// and returns the digest to continue with.
    ///
    /// # Errors
    /// [`AuditError::CursorMoved`] if the revisions differ, or [`AuditError::OtherFork`] if the
    /// digests differ.
    pub(crate) fn followed_by(&self, from: &Self) -> Result<Option<[u8; 32]>, AuditError> {
        if self.revision != from.revision {
            let found = self.revision;
            return Err(AuditError::CursorMoved { found });
        }
        if self.contradicts(from) {
            let revision = self.revision;
            return Err(AuditError::OtherFork { revision });
        }
        Ok(self.digest.or(from.digest))
    }

    /// Returns whether the two positions have the same revision but different digests. An unknown
    /// digest never counts as different.
    pub fn contradicts(&self, other: &Self) -> bool {
        let both = self.digest.zip(other.digest);
        self.revision == other.revision && both.is_some_and(|(one, other)| one != other)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn marks_contradict_each_other_at_one_revision_where_both_are_known() {
        let (one, other) = (Mark::of(2, [1; 32]), Mark::of(2, [2; 32]));
        assert!(one.contradicts(&other));
        assert!(!one.contradicts(&one));
        assert!(!one.contradicts(&Mark::of(1, [2; 32])));
        assert!(!one.contradicts(&Mark::at(2)));
    }
}

//! Of which log the store is a projection: a digest over each entry and all before it.
//! Two logs with the same digest at a revision are the same up to there; so a store
//! can tell whether the log that it is to go on with is the one it knows.

pub use quorate_protocol::log::{first, next};

use crate::error::AuditError;

/// A place in a log.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Mark {
    /// How many forks were lost before: see `lost_pasts`.
    pub fork: u64,
    /// The revision; 0 before the first entry.
    pub revision: u64,
    /// Over everything up to that revision; none where that is not known: the store was
    /// filled by a version that kept no digests.
    pub digest: Option<[u8; 32]>,
}

impl Mark {
    /// A revision of whose fork nothing is said.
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

    /// The digest at which a projection goes on from this, where the store stands.
    ///
    /// # Errors
    /// [`AuditError::CursorMoved`] when it does not go on from here;
    /// [`AuditError::OtherFork`] when what it goes on with has another fork.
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

    /// Whether these are marks of two different logs at one revision. What is not known
    /// contradicts nothing.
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

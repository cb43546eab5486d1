//! The hash chain over log entries. Each digest covers one entry and all earlier entries. Two logs
//! with the same digest at a revision are identical up to that revision, so a holder of part of a
//! log can compare it with another copy.

use prost::Message;

use crate::ids::ClusterId;
use crate::wire::{BoardEntry, BoardOp};

/// The domain tag and version of the hash. It says "audit" because audit stores used it first.
const TAG: &[u8] = b"quorate.audit.log.v1\0";

/// The digest before the first entry.
pub fn first(cluster_id: ClusterId) -> [u8; 32] {
    cluster_id.0
}

/// The digest over an entry and all earlier entries. It covers the revision, the time and the
/// operation, but not the events, which are derived from them.
pub fn next(before: &[u8; 32], entry: &BoardEntry) -> [u8; 32] {
    after(before, &link(entry))
}

/// The digest over one entry alone.
pub fn link(entry: &BoardEntry) -> [u8; 32] {
    link_with(entry, &operation(entry))
}

/// Like [`link`], for a caller that already has the entry's [`operation`].
pub fn link_with(entry: &BoardEntry, operation: &[u8]) -> [u8; 32] {
    let mut hasher = blake3::Hasher::new();
    hasher.update(&entry.revision.to_be_bytes());
    hasher.update(&entry.time_ms.to_be_bytes());
    hasher.update(operation);
    *hasher.finalize().as_bytes()
}

/// An entry's operation as it is hashed, and as copies of the log keep it.
pub fn operation(entry: &BoardEntry) -> Vec<u8> {
    let operation = entry.op.as_ref().map(BoardOp::encode_to_vec);
    operation.unwrap_or_default()
}

/// Extends the digest `before` by one entry's [`link`].
pub fn after(before: &[u8; 32], link: &[u8; 32]) -> [u8; 32] {
    let mut hasher = blake3::Hasher::new();
    hasher.update(TAG);
    hasher.update(before);
    hasher.update(link);
    *hasher.finalize().as_bytes()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::wire::ReleaseOp;
    use crate::wire::board_op::Op;

    fn entry(revision: u64, tx_id: &str) -> BoardEntry {
        let op = Op::Release(ReleaseOp {
            tx_id: tx_id.to_owned(),
            ..ReleaseOp::default()
        });
        BoardEntry {
            revision,
            time_ms: 1000 * revision,
            op: Some(BoardOp { op: Some(op) }),
            events: Vec::new(),
        }
    }

    #[test]
    fn every_entry_and_its_past_are_in_the_digest() {
        let start = first(ClusterId([7; 32]));
        let one = next(&start, &entry(1, "a"));
        let mut later = entry(1, "a");
        later.time_ms += 1;
        let others = [
            next(&first(ClusterId([8; 32])), &entry(1, "a")),
            next(&start, &entry(2, "a")),
            next(&start, &entry(1, "b")),
            next(&start, &later),
        ];
        assert!(others.iter().all(|other| *other != one));
        // The same entry on another past.
        assert_ne!(next(&one, &entry(2, "c")), next(&others[2], &entry(2, "c")));
    }

    /// A digest that changes makes every audit store look as if its past was lost, and
    /// every checkpoint as if it was of another log.
    #[test]
    fn the_digest_of_a_known_entry() {
        let known = "c5fd4dc07432dee609fadb0ef5b7f3f4e83fda7c38fec2735d5ae0d7785b1c6a";
        let found = blake3::Hash::from(next(&[9; 32], &entry(7, "tx_1")));
        assert_eq!(found.to_string(), known);
    }
}

//! The checkpoint statement, with which a node confirms that it has the log up to a revision.

use super::checks::{digest, field, header};
use super::{Body, Header, KeyRole, StatementError};
use crate::verifier::Domain;
use crate::wire;

/// A node's confirmation that it has the log up to a revision, so that the store may delete that
/// part. Two checkpoints agree if their bodies are equal.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct CheckpointBody {
    /// Revision of the last entry that may be forgotten; at least 1.
    pub revision: u64,
    /// The digest over that entry and all before it ([`crate::log`]).
    pub log_digest: [u8; 32],
    /// The store's own revision at which that entry's record was written; at least 1.
    pub store_revision: u64,
    /// The record's place in that transaction.
    pub store_index: u32,
}

impl Body for CheckpointBody {
    type Wire = wire::CheckpointStatement;
    const DOMAIN: Domain = Domain::Checkpoint;
    const KEY: KeyRole = KeyRole::Node;

    fn from_wire(wire: Self::Wire) -> Result<(Header, Self), StatementError> {
        for (name, number) in [
            ("revision", wire.revision),
            ("store_revision", wire.store_revision),
        ] {
            if number == 0 {
                return field(name, Err("must be at least 1"));
            }
        }
        let body = Self {
            revision: wire.revision,
            log_digest: digest("log_digest", &wire.log_digest)?,
            store_revision: wire.store_revision,
            store_index: wire.store_index,
        };
        Ok((
            header(&wire.cluster_id, &wire.rules_digest, &wire.node_id)?,
            body,
        ))
    }

    fn to_wire(&self, header: &Header) -> Self::Wire {
        wire::CheckpointStatement {
            cluster_id: header.cluster_id.0.to_vec(),
            rules_digest: header.rules_digest.0.to_vec(),
            node_id: header.node_id.to_string(),
            revision: self.revision,
            log_digest: self.log_digest.to_vec(),
            store_revision: self.store_revision,
            store_index: self.store_index,
        }
    }
}

//! The statements about the replicated log: the signature of a batch, a node's head, and PBFT
//! votes.

use super::checks::{digest, enumeration, header};
use super::{Body, Header, KeyRole, StatementError};
use crate::verifier::Domain;
use crate::wire;

/// The statement with which a node signs a batch that it has assembled.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct BatchBody {
    /// When: milliseconds since the Unix epoch.
    pub time_ms: u64,
    /// BLAKE3-256 of the batch's messages.
    pub messages_digest: [u8; 32],
    /// Whether this node submits the transactions that the batch certifies.
    pub submits: bool,
}

impl Body for BatchBody {
    type Wire = wire::BatchStatement;
    const DOMAIN: Domain = Domain::Batch;
    const KEY: KeyRole = KeyRole::Node;

    fn from_wire(wire: Self::Wire) -> Result<(Header, Self), StatementError> {
        let body = Self {
            time_ms: wire.time_ms,
            messages_digest: digest("messages_digest", &wire.messages_digest)?,
            submits: wire.submits,
        };
        let header = header(&wire.cluster_id, &wire.rules_digest, &wire.node_id)?;
        Ok((header, body))
    }

    fn to_wire(&self, header: &Header) -> Self::Wire {
        wire::BatchStatement {
            cluster_id: header.cluster_id.0.to_vec(),
            rules_digest: header.rules_digest.0.to_vec(),
            node_id: header.node_id.to_string(),
            time_ms: self.time_ms,
            messages_digest: self.messages_digest.to_vec(),
            submits: self.submits,
        }
    }
}

/// Up to where a node holds the log, and its clock.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct HeadBody {
    /// Its clock: milliseconds since the Unix epoch.
    pub time_ms: u64,
    /// Number of the last segment on its disk; 0 before the first.
    pub number: u64,
    /// That segment's digest.
    pub segment_digest: [u8; 32],
}

impl Body for HeadBody {
    type Wire = wire::HeadStatement;
    const DOMAIN: Domain = Domain::Head;
    const KEY: KeyRole = KeyRole::Node;

    fn from_wire(wire: Self::Wire) -> Result<(Header, Self), StatementError> {
        let body = Self {
            time_ms: wire.time_ms,
            number: wire.number,
            segment_digest: digest("segment_digest", &wire.segment_digest)?,
        };
        let header = header(&wire.cluster_id, &wire.rules_digest, &wire.node_id)?;
        Ok((header, body))
    }

    fn to_wire(&self, header: &Header) -> Self::Wire {
        wire::HeadStatement {
            cluster_id: header.cluster_id.0.to_vec(),
            rules_digest: header.rules_digest.0.to_vec(),
            node_id: header.node_id.to_string(),
            time_ms: self.time_ms,
            number: self.number,
            segment_digest: self.segment_digest.to_vec(),
        }
    }
}

/// A vote of PBFT.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct PbftVoteBody {
    /// The digest of the segment after which this PBFT instance starts.
    pub base: [u8; 32],
    /// The phase of the vote.
    pub phase: wire::PbftPhase,
    /// The view.
    pub view: u64,
    /// The segment's number.
    pub number: u64,
    /// The segment's digest.
    pub digest: [u8; 32],
    /// In a VIEW-CHANGE, the view in which that segment was certified.
    pub lock_view: u64,
}

impl PbftVoteBody {
    /// Whether the two votes conflict, so that an honest member would never sign both.
    pub fn contradicts(&self, other: &Self) -> bool {
        let place = |vote: &Self| (vote.base, vote.phase, vote.view, vote.number);
        matches!(
            self.phase,
            wire::PbftPhase::Prepare | wire::PbftPhase::Commit
        ) && place(self) == place(other)
            && self.digest != other.digest
    }
}

impl Body for PbftVoteBody {
    type Wire = wire::PbftVoteStatement;
    const DOMAIN: Domain = Domain::Pbft;
    const KEY: KeyRole = KeyRole::Node;

    fn from_wire(wire: Self::Wire) -> Result<(Header, Self), StatementError> {
        let body = Self {
            base: digest("base", &wire.base)?,
            phase: enumeration("phase", wire.phase)?,
            view: wire.view,
            number: wire.number,
            digest: digest("digest", &wire.digest)?,
            lock_view: wire.lock_view,
        };
        let header = header(&wire.cluster_id, &wire.rules_digest, &wire.node_id)?;
        Ok((header, body))
    }

    fn to_wire(&self, header: &Header) -> Self::Wire {
        wire::PbftVoteStatement {
            cluster_id: header.cluster_id.0.to_vec().into(),
            rules_digest: header.rules_digest.0.to_vec().into(),
            node_id: header.node_id.to_string(),
            phase: self.phase.into(),
            view: self.view,
            number: self.number,
            digest: self.digest.to_vec().into(),
            lock_view: self.lock_view,
            base: self.base.to_vec().into(),
        }
    }
}

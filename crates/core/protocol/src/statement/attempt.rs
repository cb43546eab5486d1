//! The statements that propose an attempt and that sign it.

use super::checks::{field, header};
use super::{Body, Header, KeyRole, StatementError};
use crate::rules::attempt::{AttemptId, Draft};
use crate::verifier::Domain;
use crate::wire;

/// A member's proposal of an attempt.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct AttemptBody {
    /// It counts the member's proposals in this epoch.
    pub number: u64,
    /// What the member proposes.
    pub draft: Draft,
}

impl Body for AttemptBody {
    type Wire = wire::AttemptStatement;
    const DOMAIN: Domain = Domain::Attempt;
    const KEY: KeyRole = KeyRole::Node;

    fn from_wire(wire: Self::Wire) -> Result<(Header, Self), StatementError> {
        let header = header(&wire.cluster_id, &wire.rules_digest, &wire.node_id)?;
        let body = Self {
            number: wire.number,
            draft: Draft {
                nonces: wire.first_nonce..wire.end_nonce,
                parameters: wire.parameters,
            },
        };
        Ok((header, body))
    }

    fn to_wire(&self, header: &Header) -> Self::Wire {
        wire::AttemptStatement {
            cluster_id: header.cluster_id.0.to_vec(),
            rules_digest: header.rules_digest.0.to_vec(),
            node_id: header.node_id.to_string(),
            number: self.number,
            first_nonce: self.draft.nonces.start,
            end_nonce: self.draft.nonces.end,
            parameters: self.draft.parameters.clone(),
        }
    }
}

/// A member's chain signatures for an attempt.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct AttemptSignatureBody {
    /// The attempt.
    pub attempt: AttemptId,
    /// The signatures, in the chain's own encoding.
    pub signatures: Vec<u8>,
}

impl Body for AttemptSignatureBody {
    type Wire = wire::AttemptSignatureStatement;
    const DOMAIN: Domain = Domain::AttemptSignature;
    const KEY: KeyRole = KeyRole::Node;

    fn from_wire(wire: Self::Wire) -> Result<(Header, Self), StatementError> {
        let header = header(&wire.cluster_id, &wire.rules_digest, &wire.node_id)?;
        let attempt = wire.attempt.try_into().map_err(|_| "must have 32 bytes");
        let body = Self {
            attempt: field("attempt", attempt)?,
            signatures: wire.signatures,
        };
        Ok((header, body))
    }

    fn to_wire(&self, header: &Header) -> Self::Wire {
        wire::AttemptSignatureStatement {
            cluster_id: header.cluster_id.0.to_vec(),
            rules_digest: header.rules_digest.0.to_vec(),
            node_id: header.node_id.to_string(),
            attempt: self.attempt.to_vec(),
            signatures: self.signatures.clone(),
        }
    }
}

//! The statement with which a member gives up an id that has no nonce, or promises never to decide it.

use super::checks::{enumeration, field, header};
use super::{Body, Header, KeyRole, StatementError};
use crate::ids::TxId;
use crate::verifier::Domain;
use crate::wire::{self, EndingAct};

/// What an ending statement says.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct EndingBody {
    /// The id under which users know the payment.
    pub tx_id: TxId,
    /// What the member says.
    pub act: EndingAct,
}

/// Checks that an id can be given up for good.
///
/// # Errors
/// A human-readable reason.
pub fn check_ending_id(tx_id: &TxId) -> Result<(), &'static str> {
    if tx_id.is_rules() || tx_id.tried_for().is_some() {
        return Err("a change of rules or a single try cannot be given up for good");
    }
    Ok(())
}

impl Body for EndingBody {
    type Wire = wire::EndingStatement;
    const DOMAIN: Domain = Domain::Ending;
    const KEY: KeyRole = KeyRole::Node;

    fn from_wire(wire: Self::Wire) -> Result<(Header, Self), StatementError> {
        let tx_id = field("tx_id", TxId::new(&wire.tx_id))?;
        field("tx_id", check_ending_id(&tx_id))?;
        let body = Self {
            tx_id,
            act: enumeration("act", wire.act)?,
        };
        let header = header(&wire.cluster_id, &wire.rules_digest, &wire.node_id)?;
        Ok((header, body))
    }

    fn to_wire(&self, header: &Header) -> Self::Wire {
        wire::EndingStatement {
            cluster_id: header.cluster_id.0.to_vec(),
            rules_digest: header.rules_digest.0.to_vec(),
            tx_id: self.tx_id.to_string(),
            node_id: header.node_id.to_string(),
            act: self.act.into(),
        }
    }
}

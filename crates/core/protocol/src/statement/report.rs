//! The report, in which a member signs its observations of many ballots at once.

use super::checks::{enumeration, field, hash, header, read_enumeration, read_hash};
use super::fields::Fields;
use super::{Body, Header, KeyRole, ObservationBody, StatementError};
use crate::ids::{NodeId, TxId};
use crate::verifier::Domain;
use crate::wire;

/// The most observations in one report. So many fit in a statement even with the longest
/// transaction ids and hashes.
pub const MAX_REPORTED: usize = 50;

/// What a report says.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ReportBody {
    /// Orders the reports of one member. It is the signer's clock unless that was set back.
    pub time_ms: u64,
    /// 1 to [`MAX_REPORTED`] observations of one account.
    pub observations: Vec<ObservationBody>,
}

impl Body for ReportBody {
    type Wire = wire::ReportStatement;
    const DOMAIN: Domain = Domain::Report;
    const KEY: KeyRole = KeyRole::Node;

    fn from_wire(wire: Self::Wire) -> Result<(Header, Self), StatementError> {
        if !(1..=MAX_REPORTED).contains(&wire.observations.len()) {
            return field("observations", Err(format!("must be 1 to {MAX_REPORTED}")));
        }
        let observations = wire.observations.into_iter().map(|seen| {
            Ok(ObservationBody {
                tx_id: field("tx_id", TxId::new(&seen.tx_id))?,
                account: wire.account.clone(),
                nonce: seen.nonce,
                outcome: enumeration("outcome", seen.outcome)?,
                tx_hash: hash("tx_hash", seen.tx_hash)?,
                block_number: seen.block_number,
                block_hash: hash("block_hash", seen.block_hash)?,
                round: seen.round,
            })
        });
        let body = Self {
            time_ms: wire.time_ms,
            observations: observations.collect::<Result<_, StatementError>>()?,
        };
        Ok((
            header(&wire.cluster_id, &wire.rules_digest, &wire.node_id)?,
            body,
        ))
    }

    fn to_wire(&self, header: &Header) -> Self::Wire {
        let observations = self
            .observations
            .iter()
            .map(|seen| wire::ReportedObservation {
                tx_id: seen.tx_id.to_string(),
                nonce: seen.nonce,
                outcome: seen.outcome.into(),
                tx_hash: seen.tx_hash.clone(),
                block_number: seen.block_number,
                block_hash: seen.block_hash.clone(),
                round: seen.round,
            });
        let account = self.observations.first().map(|seen| seen.account.clone());
        wire::ReportStatement {
            cluster_id: header.cluster_id.0.to_vec(),
            rules_digest: header.rules_digest.0.to_vec(),
            node_id: header.node_id.to_string(),
            time_ms: self.time_ms,
            account: account.unwrap_or_default(),
            observations: observations.collect(),
        }
    }

    fn read(fields: &mut Fields<'_>) -> Option<(Header, Self)> {
        let header = Header {
            cluster_id: fields.bytes(1)?.try_into().ok()?,
            rules_digest: fields.bytes(2)?.try_into().ok()?,
            node_id: NodeId::new(fields.text(3)?).ok()?,
        };
        let time_ms = fields.number(4)?;
        let account = fields.text(5)?;
        let mut observations = Vec::new();
        while let Some(mut seen) = fields.message(6)? {
            observations.push(ObservationBody {
                tx_id: TxId::new(seen.text(1)?).ok()?,
                account: account.to_owned(),
                nonce: seen.number(2)?,
                outcome: read_enumeration(seen.number(3)?)?,
                tx_hash: read_hash(seen.bytes(4)?)?,
                block_number: seen.number(5)?,
                block_hash: read_hash(seen.bytes(6)?)?,
                round: seen.number(7)?.try_into().ok()?,
            });
            seen.end()?;
            // Each observation copies the account, so stop before a long list fills the memory.
            if observations.len() > MAX_REPORTED {
                return None;
            }
        }
        let body = Self {
            time_ms,
            observations,
        };
        if body.observations.is_empty() {
            return None;
        }
        Some((header, body))
    }
}

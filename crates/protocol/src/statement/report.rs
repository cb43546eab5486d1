//! The report, in which a member signs its observations of many ballots at once.

use super::bodies::{enumeration, field, hash, header};
use super::{Body, Header, KeyRole, ObservationBody, StatementError};
use crate::ids::TxId;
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
}

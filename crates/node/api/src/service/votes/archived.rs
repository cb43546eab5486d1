//! Reads the proofs of old ballots from the audit store, after those ballots have been
//! removed from the state of the replicated log.

use std::time::Duration;

use prost::Message as _;
use quorate_audit::rows::Filter;
use quorate_audit::{AuditError, AuditStore};
use quorate_node_common::shared::status::ApiError;
use quorate_protocol::TxId;
use quorate_protocol::wire::proof::Kind;
use quorate_protocol::wire::{Evidence, GetCertificateResponse, Proof};

/// When the client should retry while the audit store is unavailable.
const RETRY: Duration = Duration::from_secs(1);

/// Returns the proof and the evidence of a collected ballot. The audit store need not be
/// trusted: if it changed a proof, `verify` rejects that proof.
pub(super) async fn certificate(
    audit: &dyn AuditStore,
    tx_id: &TxId,
) -> Result<GetCertificateResponse, ApiError> {
    let decision = audit.decision(tx_id).await.map_err(away)?;
    let proof = decision.and_then(|row| row.certificate);
    let proof = proof.map(|bytes| Proof::decode(&*bytes)).transpose();
    let violations = audit.violations(&Filter::tx(tx_id)).await.map_err(away)?;
    let evidence = violations.iter().filter_map(|row| {
        let proof = hex::decode(row.evidence.get("proof")?.as_str()?).ok()?;
        evidence_in(&proof)
    });
    Ok(GetCertificateResponse {
        proof: proof.map_err(|error| {
            ApiError::Internal(format!(
                "cannot decode the proof in the audit record: {error}"
            ))
        })?,
        evidence: evidence.collect(),
    })
}

fn evidence_in(proof: &[u8]) -> Option<Evidence> {
    match Proof::decode(proof).ok()?.kind? {
        Kind::Evidence(evidence) => Some(evidence),
        _ => None,
    }
}

fn away(error: AuditError) -> ApiError {
    ApiError::Unavailable {
        reason: "AUDIT_UNAVAILABLE",
        why: format!(
            "this transaction is old and only the audit store still has it, but reading the \
             audit store failed: {error}"
        ),
        retry: RETRY,
    }
}

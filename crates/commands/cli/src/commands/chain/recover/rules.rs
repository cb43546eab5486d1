//! Verifies the rules that a recovery uses.
//!
//! A handover can execute although its epoch never begins, and then no proof of that epoch exists.
//! The last document may therefore lack its proof. That gives nobody a right to sign, because the
//! chain decides whose signatures move the money.

use std::sync::Arc;

use prost::Message as _;
use quorate_chains::CHAINS;
use quorate_crypto::Ed25519Verifier;
use quorate_protocol::proof::verify_rules;
use quorate_protocol::wire::RulesChain;
use quorate_protocol::{ClusterId, Rules};

/// Reads a genesis or a chain of rules of this cluster. The error is a human-readable reason.
pub(super) fn verify(bytes: &[u8], cluster_id: &ClusterId) -> Result<Arc<Rules>, String> {
    let mut chain = match Rules::genesis(bytes, CHAINS, &Ed25519Verifier) {
        Ok(genesis) => genesis.proof(),
        Err(_) => RulesChain::decode(bytes).map_err(|_| "the rules cannot be decoded")?,
    };
    let has_changes = chain.links.len() > 1;
    let decided = chain
        .links
        .pop_if(|it| has_changes && it.justification.is_none());
    let proven = verify_rules(&chain, cluster_id, CHAINS, &Ed25519Verifier);
    let proven = proven
        .map_err(|why| why.to_string())?
        .pop()
        .ok_or("there are no rules")?;
    let Some(decided) = decided else {
        return Ok(proven);
    };
    let next = proven.proposed(&decided.document, &Ed25519Verifier);
    next.map(Arc::new).map_err(|why| why.to_string())
}

/// Whether rules that [`verify`] has returned are known to have come into force.
pub(super) fn is_proven(rules: &Rules) -> bool {
    rules.previous().is_none() || rules.link().justification.is_some()
}

//! Writes the verdicts of `proto/vectors/README.md` as JSON. Every number is a string, because many
//! JSON parsers round 64-bit numbers.

use quorate_chains::CHAINS;
use quorate_crypto::Ed25519Verifier;
use quorate_protocol::proof::{Fact, ProofError, Verified, verify};
use quorate_protocol::rules::RulesError;
use quorate_protocol::words::violation_word;
use quorate_protocol::{ClusterId, NodeId, Value};
use serde_json::{Value as Json, json};

#[cfg(test)]
pub(crate) const PANICS: &[u8] = b"a proof that finds a bug";

pub(crate) fn of(proof: &[u8], cluster_id: &ClusterId, min_epoch: u64) -> Json {
    #[cfg(test)]
    assert_ne!(proof, PANICS);
    match verify(proof, cluster_id, Some(min_epoch), CHAINS, &Ed25519Verifier) {
        Ok(verified) => proven(&verified),
        Err(error) => refusal(reason(&error), &error.to_string()),
    }
}

pub(crate) fn refusal(reason: &str, message: &str) -> Json {
    json!({ "valid": false, "reason": reason, "message": message })
}

fn reason(error: &ProofError) -> &'static str {
    match error {
        ProofError::Undecodable(_) => "MALFORMED",
        ProofError::Rules {
            error: RulesError::OtherCluster { .. },
            ..
        } => "WRONG_CLUSTER",
        ProofError::Rules { .. } | ProofError::Unjustified { .. } => "BAD_RULES",
        ProofError::OldEpoch { .. } => "OLD_EPOCH",
        ProofError::Statement(_) | ProofError::Evidence(_) | ProofError::Incomplete(_) => {
            "NOT_PROVEN"
        }
    }
}

fn proven(Verified { fact, rules }: &Verified) -> Json {
    let mut json = match fact {
        Fact::Decided {
            tx_id,
            value,
            reservation,
            voters,
        } => json!({
            "kind": "decided",
            "tx_id": tx_id.to_string(),
            "value": match value {
                Value::Number(number) => number.to_string(),
                Value::Data(data) => format!("0x{}", hex::encode(data)),
            },
            "nonce": reservation.as_ref().map(|it| it.nonce.to_string()),
            "voters": names(voters),
            "payment": rules.action(tx_id, value).transfer().map(|it| json!({
                "payee": it.payee.as_str(),
                "token": it.token.as_ref().map(ToString::to_string),
                "units": it.units.to_string(),
                "memo": it.memo,
            })),
        }),
        Fact::Dead { tx_id, reasons } => json!({
            "kind": "aborted",
            "tx_id": tx_id.to_string(),
            "signers": names(reasons.iter().map(|(signer, _)| signer)),
        }),
        Fact::Lied(conviction) => json!({
            "kind": "lied",
            "tx_id": conviction.tx_id.to_string(),
            "node_id": conviction.node_id.to_string(),
            "violation": violation_word(conviction.kind),
        }),
        Fact::Accused { node_id, by } => json!({
            "kind": "accused",
            "node_id": node_id.to_string(),
            "accusers": names(by),
        }),
    };
    json["valid"] = true.into();
    json["epoch"] = rules.epoch().to_string().into();
    json
}

fn names<'a>(nodes: impl IntoIterator<Item = &'a NodeId>) -> Json {
    nodes.into_iter().map(ToString::to_string).collect()
}

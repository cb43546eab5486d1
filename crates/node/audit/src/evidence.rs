//! Encodes the evidence of a violation as JSON.
//!
//! The JSON has human-readable fields for someone who queries the database, and the signed bytes
//! that a third party needs to verify the evidence.

use prost::Message;
use quorate_protocol::TxId;
use quorate_protocol::detector::{accused_vote, subject};
use quorate_protocol::statement::{AccusationBody, VoteBody, parse};
use quorate_protocol::wire::misbehaviour::Kind;
use quorate_protocol::wire::{
    AccusationProof, Evidence, Misbehaviour, Proof, SignedStatement, ViolationType, proof,
};
use quorate_protocol::words::accusation_word;
use serde_json::{Map, Value, json};

use crate::lineage::Lineage;

/// The transaction that proven misbehaviour is about.
pub(crate) fn tx_of(misbehaviour: &Misbehaviour) -> Option<TxId> {
    let (_, body) = parse::<VoteBody>(&accused_vote(misbehaviour)?.statement).ok()?;
    Some(body.tx_id)
}

/// Proven misbehaviour.
pub(crate) fn proven(misbehaviour: &Misbehaviour, lineage: &Lineage) -> Value {
    let mut evidence = Map::new();
    match &misbehaviour.kind {
        None => {}
        Some(Kind::DoubleVote(two)) => {
            evidence.insert("first".into(), optional_vote(&two.first));
            evidence.insert("second".into(), optional_vote(&two.second));
        }
        Some(Kind::MinorityVote(minority)) => {
            evidence.insert("dissent".into(), optional_vote(&minority.dissent));
            let majority = minority.majority.iter().map(vote).collect();
            evidence.insert("majority".into(), majority);
        }
    }
    let digest = subject(misbehaviour).map(|subject| subject.header.rules_digest);
    let proof = proof::Kind::Evidence(Evidence {
        rules: Some(lineage.chain_to(digest)),
        misbehaviour: Some(misbehaviour.clone()),
    });
    evidence.insert("proof".into(), hex_of(proof).into());
    evidence.into()
}

/// t accusations.
pub(crate) fn accused(accusations: &[SignedStatement], lineage: &Lineage) -> Value {
    let digest = accusations
        .first()
        .and_then(|first| parse::<AccusationBody>(&first.statement).ok())
        .map(|(header, _)| header.rules_digest);
    let proof = proof::Kind::Accusation(AccusationProof {
        rules: Some(lineage.chain_to(digest)),
        accusations: accusations.to_vec(),
    });
    json!({
        "accusations": accusations.iter().map(accusation).collect::<Vec<_>>(),
        "proof": hex_of(proof),
    })
}

/// Returns the evidence for a violation that anyone can confirm by counting in the log.
pub(crate) fn counted(kind: ViolationType) -> Value {
    let what = match kind {
        ViolationType::SilentFailure => "no vote at the deadline",
        ViolationType::NonParticipation => "ten decided ballots in a row without a vote",
        _ => "counted in the log",
    };
    json!({ "counted": what })
}

/// Returns whether the stored proof matches the proof derived from the log. A shorter chain of the
/// same rules documents also matches, because the store may have known fewer documents when it
/// wrote the row. The proofs of the rule changes themselves are not compared, because one change
/// can have many valid proofs.
pub(crate) fn is_same_proof(found: &Value, expected: &Value) -> bool {
    let (found, expected) = match (found.get("proof"), expected.get("proof")) {
        (found, expected) if found == expected => return true,
        (Some(found), Some(expected)) => (parts_of(found), parts_of(expected)),
        _ => return false,
    };
    let (Some((found, rest)), Some((expected, rest_expected))) = (found, expected) else {
        return false;
    };
    rest == rest_expected && !found.is_empty() && expected.starts_with(&found)
}

/// The rules documents of a proof in hexadecimal, and the proof without them. None when
/// it is not written as a store writes it.
fn parts_of(proof: &Value) -> Option<(Vec<Vec<u8>>, Proof)> {
    let text = proof.as_str()?;
    let mut proof = Proof::decode(&*hex::decode(text).ok()?).ok()?;
    if hex::encode(proof.encode_to_vec()) != text {
        return None;
    }
    let rules = match proof.kind.as_mut()? {
        proof::Kind::Evidence(evidence) => &mut evidence.rules,
        proof::Kind::Accusation(accusation) => &mut accusation.rules,
        _ => return None,
    };
    let links = rules.take()?.links.into_iter();
    Some((links.map(|link| link.document).collect(), proof))
}

fn hex_of(kind: proof::Kind) -> String {
    hex::encode(Proof { kind: Some(kind) }.encode_to_vec())
}

fn optional_vote(signed: &Option<SignedStatement>) -> Value {
    signed.as_ref().map_or(Value::Null, vote)
}

fn vote(signed: &SignedStatement) -> Value {
    let mut fields = bytes_of(signed);
    if let Ok((header, body)) = parse::<VoteBody>(&signed.statement) {
        fields.insert("node_id".into(), header.node_id.as_str().into());
        fields.insert("tx_id".into(), body.tx_id.as_str().into());
        // As text: many readers of JSON cannot hold all u64.
        fields.insert("choice".into(), body.choice.to_string().into());
        fields.insert("time_ms".into(), body.time_ms.into());
    }
    fields.into()
}

fn accusation(signed: &SignedStatement) -> Value {
    let mut fields = bytes_of(signed);
    if let Ok((header, body)) = parse::<AccusationBody>(&signed.statement) {
        fields.insert("by".into(), header.node_id.as_str().into());
        fields.insert("kind".into(), accusation_word(body.kind).into());
        if let Some(tx_id) = &body.tx_id {
            fields.insert("tx_id".into(), tx_id.as_str().into());
        }
        let digest = hex::encode(body.subject_digest);
        fields.insert("subject_digest".into(), digest.into());
        fields.insert("time_ms".into(), body.time_ms.into());
    }
    fields.into()
}

fn bytes_of(signed: &SignedStatement) -> Map<String, Value> {
    let mut fields = Map::new();
    fields.insert("statement".into(), hex::encode(&signed.statement).into());
    fields.insert("signature".into(), hex::encode(&signed.signature).into());
    fields
}

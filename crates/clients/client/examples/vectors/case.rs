//! One proof, and Rust's verdict on it.

use base64::prelude::{BASE64_STANDARD, Engine as _};
use prost::Message as _;
use quorate_client::{ClusterId, Fact, ProofError, verify};
use quorate_protocol::rules::{RulesError, digest_of};
use quorate_protocol::wire::{Proof, proof::Kind};
use quorate_protocol::{NodeId, Value};
use serde_json::json;

#[derive(Clone)]
pub(crate) struct Case {
    pub(crate) name: String,
    pub(crate) cluster_id: ClusterId,
    pub(crate) min_epoch: u64,
    pub(crate) proof: Vec<u8>,
}

/// A case whose verdict must begin with `intended`.
pub(crate) fn case(name: &str, intended: &str, proof: Proof) -> Case {
    Case::new(name, &proof).expecting(intended)
}

impl Case {
    /// Pins the cluster that the proof itself names.
    pub(crate) fn new(name: &str, proof: &Proof) -> Self {
        let chain = match proof.kind.as_ref().expect("a kind of proof") {
            Kind::Certificate(it) => &it.rules,
            Kind::Abort(it) => &it.rules,
            Kind::Evidence(it) => &it.rules,
            Kind::Accusation(it) => &it.rules,
        };
        let genesis = &chain.as_ref().expect("rules").links[0].document;
        Self {
            name: name.into(),
            cluster_id: ClusterId(digest_of(genesis).0),
            min_epoch: 1,
            proof: proof.encode_to_vec(),
        }
    }

    /// A changed copy, whose verdict must begin with `intended`.
    pub(crate) fn but(&self, name: &str, intended: &str, change: impl FnOnce(&mut Self)) -> Self {
        let mut changed = self.clone();
        changed.name = name.into();
        change(&mut changed);
        changed.expecting(intended)
    }

    fn expecting(self, intended: &str) -> Self {
        let verdict = self.verdict();
        assert!(verdict.starts_with(intended), "{}: {verdict}", self.name);
        self
    }

    pub(crate) fn is_valid(&self) -> bool {
        verify(&self.proof, &self.cluster_id, Some(self.min_epoch)).is_ok()
    }

    pub(crate) fn to_json(&self) -> serde_json::Value {
        json!({
            "case": self.name,
            "cluster_id": self.cluster_id.to_string(),
            "expected": self.verdict(),
            "min_epoch": self.min_epoch,
            "proof": BASE64_STANDARD.encode(&self.proof),
        })
    }

    fn verdict(&self) -> String {
        match verify(&self.proof, &self.cluster_id, Some(self.min_epoch)) {
            Ok(verified) => describe(verified.fact, verified.rules.epoch()),
            Err(ProofError::Undecodable(_)) => "MALFORMED".into(),
            Err(ProofError::Rules {
                error: RulesError::OtherCluster { .. },
                ..
            }) => "WRONG_CLUSTER".into(),
            Err(ProofError::Rules { .. } | ProofError::Unjustified { .. }) => "BAD_RULES".into(),
            Err(ProofError::OldEpoch { .. }) => "OLD_EPOCH".into(),
            Err(ProofError::Statement(_) | ProofError::Evidence(_) | ProofError::Incomplete(_)) => {
                "NOT_PROVEN".into()
            }
        }
    }
}

fn describe(fact: Fact, epoch: u64) -> String {
    match fact {
        Fact::Decided {
            tx_id,
            value,
            reservation,
            voters,
        } => {
            let value = match value {
                Value::Number(number) => number.to_string(),
                Value::Data(data) => format!("0x{}", hex::encode(data)),
            };
            let nonce = reservation.map_or(0, |it| it.nonce);
            format!(
                "decided {epoch} {tx_id} {value} {nonce} {}",
                voters.join(",")
            )
        }
        Fact::Dead { tx_id, reasons } => {
            let signers: Vec<NodeId> = reasons.into_iter().map(|(signer, _)| signer).collect();
            format!("aborted {epoch} {tx_id} {}", signers.join(","))
        }
        Fact::Lied(it) => format!(
            "lied {epoch} {} {} {}",
            it.tx_id, it.node_id, it.kind as i32
        ),
        Fact::Accused { node_id, by } => format!("accused {epoch} {node_id} {}", by.join(",")),
    }
}

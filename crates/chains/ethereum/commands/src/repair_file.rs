//! The file in which a Safe's owners collect their signatures for a repair. It holds no call data,
//! so whoever edits it cannot make an owner sign a payment.

use std::fmt::Display;
use std::path::Path;
use std::sync::Arc;

use prost::Message as _;
use quorate_chains::CHAINS;
use quorate_crypto::CachedVerifier;
use quorate_ethereum_rules::ChainAddress;
use quorate_ethereum_rules::repair::Repair;
use quorate_protocol::proof::verify_rules;
use quorate_protocol::{ClusterId, Rules, Verifier as _, wire};
use serde::{Deserialize, Serialize};

use quorate_console::failure::{Failure, Outcome};
use quorate_console::files;

#[derive(Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
struct Stored {
    first_nonce: u64,
    cancellations: u64,
    sets_owners: bool,
    signatures: Vec<Signature>,
    /// The rules in force with their proof from the genesis on, in hexadecimal.
    rules: String,
}

#[derive(Clone, Serialize, Deserialize)]
struct Signature {
    nonce: u64,
    owner: String,
    signature: String,
}

pub(super) struct RepairFile {
    pub(super) rules: Arc<Rules>,
    pub(super) repair: Repair,
    signatures: Vec<Signature>,
}

impl RepairFile {
    pub(super) fn new(rules: Arc<Rules>, repair: Repair) -> Self {
        Self {
            rules,
            repair,
            signatures: Vec::new(),
        }
    }

    /// Reads the file, and verifies that the trustees of this cluster have decided its rules.
    pub(super) fn read(path: &Path, cluster_id: &ClusterId) -> Outcome<Self> {
        let invalid = |why: &dyn Display| {
            let path = path.display();
            Failure::named(
                "INVALID_REPAIR",
                format!("{path} is not a valid repair file: {why}"),
            )
            .hint("ask its sender for the file again. Nothing was signed")
        };
        let stored: Stored =
            serde_json::from_str(&files::read_text(path)?).map_err(|e| invalid(&e))?;
        let proof = hex::decode(&stored.rules).map_err(|e| invalid(&e))?;
        let proof = wire::RulesChain::decode(&*proof).map_err(|e| invalid(&e))?;
        let rules = verify_rules(&proof, cluster_id, CHAINS, &CachedVerifier::default());
        if stored.cancellations > Repair::MOST {
            return Err(invalid(&format!(
                "it cancels more than {} nonces",
                Repair::MOST
            )));
        }
        Ok(Self {
            rules: rules
                .map_err(|e| invalid(&e))?
                .pop()
                .ok_or_else(|| invalid(&"it has no rules"))?,
            repair: Repair {
                cancelled: stored.first_nonce
                    ..stored.first_nonce.saturating_add(stored.cancellations),
                sets_owners: stored.sets_owners,
            },
            signatures: stored.signatures,
        })
    }

    pub(super) fn write(&self, path: &Path) -> Outcome {
        let stored = Stored {
            first_nonce: self.repair.cancelled.start,
            cancellations: self.repair.cancelled.end - self.repair.cancelled.start,
            sets_owners: self.repair.sets_owners,
            signatures: self.signatures.clone(),
            rules: hex::encode(self.rules.proof().encode_to_vec()),
        };
        files::write_atomically(
            path,
            &serde_json::to_vec_pretty(&stored).map_err(Failure::failed)?,
        )
    }

    pub(super) fn add(&mut self, owner: &ChainAddress, nonce: u64, signature: &[u8]) {
        let (owner, signature) = (owner.to_string(), hex::encode(signature));
        self.signatures
            .retain(|it| (it.nonce, &it.owner) != (nonce, &owner));
        self.signatures.push(Signature {
            nonce,
            owner,
            signature,
        });
    }

    /// An owner's signatures of all these nonces' messages, or `None` if one is missing or invalid.
    pub(super) fn signed_by(
        &self,
        owner: &ChainAddress,
        messages: &[(u64, Vec<u8>)],
    ) -> Option<Vec<Vec<u8>>> {
        let (name, verifier) = (owner.to_string(), CachedVerifier::default());
        let valid = |(nonce, message): &(u64, Vec<u8>)| {
            let found = self
                .signatures
                .iter()
                .find(|it| it.nonce == *nonce && it.owner == name)?;
            let signature = hex::decode(&found.signature).ok()?;
            verifier
                .approves(owner, message, &signature)
                .then_some(signature)
        };
        messages.iter().map(valid).collect()
    }
}

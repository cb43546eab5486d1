//! The file in which a Safe's owners collect their signatures for a repair. It holds no call data,
//! so whoever edits it cannot make an owner sign a payment.

use std::fmt::Display;
use std::path::Path;
use std::sync::Arc;

use prost::Message as _;
use quorate_chains::CHAINS;
use quorate_crypto::CachedVerifier;
use quorate_ethereum_rules::repair::Repair;
use quorate_protocol::proof::verify_rules;
use quorate_protocol::{ClusterId, Rules, wire};
use serde::{Deserialize, Serialize};

use quorate_console::failure::{Failure, Outcome};
use quorate_console::files;

use super::signatures::{Signatures, write_file};

#[derive(Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
struct Stored {
    first_nonce: u64,
    cancellations: u64,
    sets_owners: bool,
    signatures: Signatures,
    /// The rules in force with their proof from the genesis on, in hexadecimal.
    rules: String,
}

pub(super) struct RepairFile {
    pub(super) rules: Arc<Rules>,
    pub(super) repair: Repair,
    pub(super) signatures: Signatures,
}

impl RepairFile {
    pub(super) fn new(rules: Arc<Rules>, repair: Repair) -> Self {
        Self {
            rules,
            repair,
            signatures: Signatures::default(),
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
        write_file(path, &stored)
    }
}

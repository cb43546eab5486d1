//! Verifies the signed record with which a trustee proves that it holds its keys.

use prost::Message;

use super::{RulesError, wrong};
use crate::chain_key::{ChainAddress, ChainKey};
use crate::ids::{NodeId, PeerId};
use crate::verifier::{Domain, PublicKey, Verifier};
use crate::wire::{self, SignatureScheme};

/// One trustee as the rules know it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Member {
    /// Its id.
    pub node_id: NodeId,
    /// BLAKE3-256 of its vote key.
    pub peer_id: PeerId,
    /// The key that signs its votes.
    pub vote_key: PublicKey,
    /// The key that signs all other statements of its node.
    pub node_key: PublicKey,
    /// The key that approves payments, where trustees own the paying account.
    pub chain_address: Option<ChainAddress>,
    /// The same key on either curve. `chain_address` is absent for an Ed25519 key.
    pub chain_key: Option<ChainKey>,
}

/// Checks a member record and all of its signatures.
///
/// # Errors
/// [`RulesError`] when it is not canonical, for another cluster, holds a weak key,
/// or is not signed by all keys.
pub fn open_member(
    signed: &wire::SignedMemberRecord,
    cluster_name: &str,
    verifier: &dyn Verifier,
) -> Result<Member, RulesError> {
    let record = wire::MemberRecord::decode(&*signed.record)
        .map_err(|e| RulesError::Undecodable(e.to_string()))?;
    if record.encode_to_vec() != signed.record {
        return Err(RulesError::NotCanonical);
    }
    let node_id = NodeId::new(&record.node_id).or_else(|e| wrong("node_id", e.to_string()))?;
    if record.cluster_name != cluster_name {
        let found = &record.cluster_name;
        return wrong(
            "cluster_name",
            format!("the record of {node_id} is for cluster {found:?}, not {cluster_name:?}"),
        );
    }
    if record.scheme() == SignatureScheme::Unspecified {
        return wrong("scheme", "unknown or unspecified");
    }
    let key = |bytes: &[u8]| PublicKey {
        scheme: record.scheme(),
        bytes: bytes.into(),
    };
    let vote_key = key(&record.vote_key);
    let node_key = key(&record.node_key);
    if !verifier.is_sound_key(&vote_key) || !verifier.is_sound_key(&node_key) {
        return Err(RulesError::WeakKey(node_id));
    }
    // Each key must sign the record, so that nobody can enrol another party's key.
    let possessed =
        |key, signature: &[u8]| verifier.verify(key, Domain::Member, &signed.record, signature);
    if !possessed(&vote_key, &signed.vote_signature)
        || !possessed(&node_key, &signed.node_signature)
    {
        return Err(RulesError::NoPossession(node_id));
    }
    let chain_key = match (&*record.chain_address, record.chain_address[..].try_into()) {
        ([], _) => None,
        (_, Ok(key)) => Some(ChainKey::Ed25519(key)),
        (bytes, _) => {
            let address = ChainAddress::try_from(bytes);
            Some(
                address
                    .or_else(|e| wrong("chain_address", e.to_string()))?
                    .into(),
            )
        }
    };
    let message = [Domain::Member.tag(), &signed.record].concat();
    let owned = match chain_key {
        Some(ChainKey::Secp256k1(address)) => {
            verifier.approves(&address, &message, &signed.chain_signature)
        }
        Some(ChainKey::Ed25519(bytes)) => {
            let key = PublicKey::ed25519(bytes);
            if !verifier.is_sound_key(&key) {
                return Err(RulesError::WeakKey(node_id));
            }
            possessed(&key, &signed.chain_signature)
        }
        None => signed.chain_signature.is_empty(),
    };
    if !owned {
        return Err(RulesError::NoPossession(node_id));
    }
    Ok(Member {
        peer_id: vote_key.peer_id(),
        node_id,
        vote_key,
        node_key,
        chain_address: chain_key.and_then(ChainKey::address),
        chain_key,
    })
}

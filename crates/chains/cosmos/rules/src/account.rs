//! Derives the multisig account from a rules document, and encodes its key and its signatures.

use std::collections::BTreeMap;

use prost::Message as _;
use quorate_protocol::chain_key::keccak;
use quorate_protocol::wire::{MemberRecord, RulesDocument, SignedMemberRecord};
use quorate_protocol::{Domain, NodeId};
use secp256k1::ecdsa::{RecoverableSignature, RecoveryId, Signature};
use secp256k1::{Message, PublicKey, Secp256k1};
use sha2::{Digest as _, Sha256};

use crate::payments::bech32_of;
use crate::sdk::{
    Any, CompactBitArray, LegacyAminoPubKey, ModeInfo, Multi, MultiSignature, PubKey,
    SIGN_MODE_LEGACY_AMINO_JSON, SignerInfo, Single,
};

/// The SDK's default limit. An address with more keys accepts money that nobody can spend.
pub const MAX_KEYS: usize = 7;

/// Amino's prefixes of a multisig key, and of a secp256k1 key with its length.
const AMINO_MULTISIG: [u8; 4] = [0x22, 0xc1, 0xf7, 0xe2];
const AMINO_KEY: [u8; 5] = [0xeb, 0x5a, 0xe9, 0x87, 33];

/// A member's part of the multisig key.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct MemberKey {
    /// The member.
    pub node_id: NodeId,
    /// Its chain key.
    pub key: PublicKey,
}

/// The parts of a transaction that show that t members have signed it.
pub(crate) struct Witness {
    pub(crate) signer_info: SignerInfo,
    pub(crate) signature: MultiSignature,
}

/// The multisig account of one epoch.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Account {
    /// The members' keys, in the order of the members.
    pub keys: Vec<MemberKey>,
    /// How many of them must sign.
    pub threshold: usize,
    /// The address for deposits.
    pub address: String,
}

/// A record names its chain key by a hash, but its signature reveals the key.
fn key_of(signed: &SignedMemberRecord) -> Option<MemberKey> {
    let node_id = NodeId::new(&MemberRecord::decode(&*signed.record).ok()?.node_id).ok()?;
    let (v, compact) = signed.chain_signature.split_last()?;
    // The record is signed in Ethereum's format, which adds 27 to the recovery id.
    let id = RecoveryId::from_i32(i32::from(*v) - 27).ok()?;
    let signature = RecoverableSignature::from_compact(compact, id).ok()?;
    let message = Message::from_digest(keccak(&[Domain::Member.tag(), &signed.record]));
    let key = Secp256k1::verification_only().recover_ecdsa(&message, &signature);
    Some(MemberKey {
        node_id,
        key: key.ok()?,
    })
}

impl Account {
    /// The account that follows from the members, the threshold and the prefix of a document.
    pub fn derive(document: &RulesDocument) -> Option<Self> {
        let prefix = &document.chain.as_ref()?.cosmos.as_ref()?.prefix;
        let keys: Vec<_> = document.members.iter().map(key_of).collect::<Option<_>>()?;
        let threshold = document.threshold as usize;
        // The SDK derives a multisig's address from the Amino encoding of its key.
        let amino = LegacyAminoPubKey {
            threshold: document.threshold,
            public_keys: keys
                .iter()
                .map(|member| [&AMINO_KEY[..], &member.key.serialize()].concat())
                .collect(),
        };
        let hash = Sha256::digest([&AMINO_MULTISIG[..], &amino.encode_to_vec()].concat());
        let address = bech32_of(prefix, &hash[..20])?;
        Some(Self {
            keys,
            threshold,
            address,
        })
    }

    /// Whether a member has signed the digest, in 64 bytes (r, s) with a low s.
    pub fn verifies(&self, by: &NodeId, digest: [u8; 32], signature: &[u8]) -> bool {
        let Some(member) = self.keys.iter().find(|member| member.node_id == *by) else {
            return false;
        };
        let Ok(signature) = Signature::from_compact(signature) else {
            return false;
        };
        Secp256k1::verification_only()
            .verify_ecdsa(&Message::from_digest(digest), &signature, &member.key)
            .is_ok()
    }

    /// The multisig key, as a transaction names it.
    fn public_key(&self) -> Any {
        let pack = |member: &MemberKey| {
            let key = PubKey {
                key: member.key.serialize().into(),
            };
            Any::pack("/cosmos.crypto.secp256k1.PubKey", &key).encode_to_vec()
        };
        let multisig = LegacyAminoPubKey {
            threshold: self.threshold as u32,
            public_keys: self.keys.iter().map(pack).collect(),
        };
        Any::pack("/cosmos.crypto.multisig.LegacyAminoPubKey", &multisig)
    }

    /// The witness, if at least t members have signed. It has only the first t signatures, because
    /// each further one would cost gas that the simulation has not counted.
    pub(crate) fn witness(
        &self,
        sequence: u64,
        signatures: &BTreeMap<NodeId, Vec<u8>>,
    ) -> Option<Witness> {
        // One byte has room for `MAX_KEYS` members. The first member has the highest bit.
        let mut signer_bits = 0_u8;
        let mut chosen = Vec::new();
        for (member, position) in self.keys.iter().zip(0..u8::BITS) {
            if let Some(signature) = signatures.get(&member.node_id)
                && chosen.len() < self.threshold
            {
                signer_bits |= 0b1000_0000 >> position;
                chosen.push(signature.clone());
            }
        }
        if chosen.len() < self.threshold {
            return None;
        }
        let member_mode = ModeInfo {
            single: Some(Single {
                mode: SIGN_MODE_LEGACY_AMINO_JSON,
            }),
            multi: None,
        };
        let multi = Multi {
            bitarray: CompactBitArray {
                extra_bits_stored: self.keys.len() as u32 % u8::BITS,
                elems: vec![signer_bits],
            },
            mode_infos: vec![member_mode; chosen.len()],
        };
        Some(Witness {
            signer_info: SignerInfo {
                public_key: self.public_key(),
                mode_info: ModeInfo {
                    single: None,
                    multi: Some(multi),
                },
                sequence,
            },
            signature: MultiSignature { signatures: chosen },
        })
    }
}

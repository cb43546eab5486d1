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
use crate::sdk::{Counted, List, Modes, SignerInfo, one, two};

/// The SDK's default limit. An address with more keys accepts money that nobody can spend.
pub const MAX_KEYS: usize = 7;

/// Amino's prefixes of a multisig key, and of a secp256k1 key with its length.
const AMINO_MULTISIG: [u8; 4] = [0x22, 0xc1, 0xf7, 0xe2];
const AMINO_KEY: [u8; 5] = [0xeb, 0x5a, 0xe9, 0x87, 33];

/// `SIGN_MODE_LEGACY_AMINO_JSON`, the only mode in which a signature covers the fee, but not who
/// else signs.
const AMINO_JSON: u64 = 127;

/// The multisig account of one epoch.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Account {
    /// The members' keys, in the order of the members.
    pub keys: Vec<(NodeId, PublicKey)>,
    /// How many of them must sign.
    pub threshold: usize,
    /// The address for deposits.
    pub address: String,
}

/// A record names its chain key by a hash, but its signature reveals the key.
fn key_of(signed: &SignedMemberRecord) -> Option<(NodeId, PublicKey)> {
    let node_id = NodeId::new(&MemberRecord::decode(&*signed.record).ok()?.node_id).ok()?;
    let (v, compact) = signed.chain_signature.split_last()?;
    let id = RecoveryId::from_i32(i32::from(*v) - 27).ok()?;
    let signature = RecoverableSignature::from_compact(compact, id).ok()?;
    let message = Message::from_digest(keccak(&[Domain::Member.tag(), &signed.record]));
    let key = Secp256k1::verification_only().recover_ecdsa(&message, &signature);
    Some((node_id, key.ok()?))
}

fn counted(count: usize, items: impl IntoIterator<Item = Vec<u8>>) -> Vec<u8> {
    let (count, items) = (count as u64, items.into_iter().collect());
    Counted { count, items }.encode_to_vec()
}

impl Account {
    /// The account that follows from the members, the threshold and the prefix of a document.
    pub fn derive(document: &RulesDocument) -> Option<Self> {
        let prefix = &document.chain.as_ref()?.cosmos.as_ref()?.prefix;
        let keys: Vec<_> = document.members.iter().map(key_of).collect::<Option<_>>()?;
        let threshold = document.threshold as usize;
        let amino = keys
            .iter()
            .map(|(_, key)| [&AMINO_KEY[..], &key.serialize()].concat());
        let hash = Sha256::digest([&AMINO_MULTISIG[..], &counted(threshold, amino)].concat());
        let address = bech32_of(prefix, &hash[..20])?;
        Some(Self {
            keys,
            threshold,
            address,
        })
    }

    /// Whether a member has signed the digest, in 64 bytes (r, s) with a low s.
    pub fn verifies(&self, by: &NodeId, digest: [u8; 32], signature: &[u8]) -> bool {
        let key = self.keys.iter().find(|(node_id, _)| node_id == by);
        key.zip(Signature::from_compact(signature).ok())
            .is_some_and(|((_, key), signature)| {
                let curve = Secp256k1::verification_only();
                curve
                    .verify_ecdsa(&Message::from_digest(digest), &signature, key)
                    .is_ok()
            })
    }

    /// The `SignerInfo` and the `MultiSignature`, if at least t members have signed.
    pub(crate) fn witness(
        &self,
        sequence: u64,
        signatures: &BTreeMap<NodeId, Vec<u8>>,
    ) -> Option<(Vec<u8>, Vec<u8>)> {
        let signed = self
            .keys
            .iter()
            .zip(0..8)
            .filter_map(|((by, _), at)| Some((at, signatures.get(by)?)));
        let signed = Vec::from_iter(signed);
        let signed = signed.get(..self.threshold)?;
        let keys = self
            .keys
            .iter()
            .map(|(_, key)| two("/cosmos.crypto.secp256k1.PubKey", one(key.serialize())));
        let bits = signed.iter().fold(0, |bits, (at, _)| bits | 128_u8 >> at);
        let multi = Modes {
            first: counted(self.keys.len() % 8, [vec![bits]]),
            nested: vec![one(counted(AMINO_JSON as usize, [])); signed.len()],
        };
        let info = SignerInfo {
            public_key: two(
                "/cosmos.crypto.multisig.LegacyAminoPubKey",
                counted(self.threshold, keys),
            ),
            mode_info: two([], multi.encode_to_vec()),
            sequence,
        };
        let items = signed.iter().map(|(_, it)| it.to_vec()).collect();
        Some((info.encode_to_vec(), List { items }.encode_to_vec()))
    }
}

//! Derives the account `wsh(sortedmulti(t, keys))` from a rules document, and spends its coins.

use std::collections::BTreeMap;

use bitcoin::hashes::Hash as _;
use bitcoin::opcodes::all::OP_CHECKMULTISIG;
use bitcoin::script::Builder;
use bitcoin::secp256k1::ecdsa::{RecoverableSignature, RecoveryId, Signature};
use bitcoin::secp256k1::{Message, PublicKey, Secp256k1};
use bitcoin::sighash::SighashCache;
use bitcoin::transaction::{InputWeightPrediction, predict_weight};
use bitcoin::{Address, Amount, EcdsaSighashType, ScriptBuf, Transaction};
use prost::Message as _;
use quorate_protocol::chain_key::keccak;
use quorate_protocol::wire::{MemberRecord, RulesDocument, SignedMemberRecord};
use quorate_protocol::{Domain, NodeId};

use crate::payments::network_of;

/// The limit of `OP_CHECKMULTISIG`. An address with more keys accepts money that nobody can spend.
pub const MAX_KEYS: usize = 20;

/// The multisig account of one epoch.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Account {
    /// The members' keys, in the order of the script.
    pub keys: Vec<(NodeId, PublicKey)>,
    /// How many of them must sign.
    pub threshold: usize,
    /// The witness script.
    pub script: ScriptBuf,
    /// The address for deposits.
    pub address: Address,
}

/// A record names its chain key by a hash, but its signature reveals the key.
fn key_of(signed: &SignedMemberRecord) -> Option<(NodeId, PublicKey)> {
    let node_id = NodeId::new(&MemberRecord::decode(&*signed.record).ok()?.node_id).ok()?;
    let (v, compact) = signed.chain_signature.split_last()?;
    let id = RecoveryId::from_i32(i32::from(*v) - 27).ok()?;
    let signature = RecoverableSignature::from_compact(compact, id).ok()?;
    let message = Message::from_digest(keccak(&[Domain::Member.tag(), &signed.record]));
    Some((
        node_id,
        Secp256k1::verification_only()
            .recover_ecdsa(&message, &signature)
            .ok()?,
    ))
}

impl Account {
    /// The account that follows from the members, the threshold and the network of a document.
    pub fn derive(document: &RulesDocument) -> Option<Self> {
        let network = network_of(&document.chain.as_ref()?.chain_id)?;
        let mut keys: Vec<_> = document.members.iter().map(key_of).collect::<Option<_>>()?;
        let threshold = document.threshold as usize;
        if keys.len() > MAX_KEYS || !(1..=keys.len()).contains(&threshold) {
            return None;
        }
        keys.sort_by_key(|(_, key)| key.serialize());
        let script = Builder::new().push_int(threshold as i64);
        let script = keys
            .iter()
            .fold(script, |it, (_, key)| it.push_slice(key.serialize()));
        let script = script
            .push_int(keys.len() as i64)
            .push_opcode(OP_CHECKMULTISIG)
            .into_script();
        Some(Self {
            address: Address::p2wsh(&script, network),
            keys,
            threshold,
            script,
        })
    }

    /// The largest size in vB of a signed transaction whose output scripts have these lengths.
    pub fn vsize(&self, inputs: usize, outputs: impl IntoIterator<Item = usize>) -> u64 {
        let signatures = std::iter::repeat_n(72, self.threshold);
        let input = InputWeightPrediction::new(0, signatures.chain([0, self.script.len()]));
        predict_weight(std::iter::repeat_n(input, inputs), outputs).to_vbytes_ceil()
    }

    /// Whether a coin is worth twice the fee that it adds, at a rate in satoshis for 1,000 vB.
    pub fn is_worth_spending(&self, satoshis: u64, rate: u64) -> bool {
        satoshis >= (self.vsize(2, []) - self.vsize(1, [])).saturating_mul(rate) / 500
    }

    /// The `SIGHASH_ALL` digest of each input, given the amounts of the inputs.
    pub fn digests(
        &self,
        tx: &Transaction,
        amounts: impl Iterator<Item = u64>,
    ) -> Option<Vec<[u8; 32]>> {
        let mut cache = SighashCache::new(tx);
        let digest = |(at, satoshis)| {
            let amount = Amount::from_sat(satoshis);
            let hash = cache.p2wsh_signature_hash(at, &self.script, amount, EcdsaSighashType::All);
            Some(hash.ok()?.to_byte_array())
        };
        amounts.enumerate().map(digest).collect()
    }

    /// Whether a member has signed each digest, in 64 bytes (r, s) with a low s.
    pub fn verifies(&self, by: &NodeId, digests: &[[u8; 32]], signatures: &[u8]) -> bool {
        let Some((_, key)) = self.keys.iter().find(|(node_id, _)| node_id == by) else {
            return false;
        };
        let curve = Secp256k1::verification_only();
        signatures.len() == 64 * digests.len()
            && signatures
                .chunks(64)
                .zip(digests)
                .all(|(signature, digest)| {
                    let message = Message::from_digest(*digest);
                    Signature::from_compact(signature)
                        .is_ok_and(|it| curve.verify_ecdsa(&message, &it, key).is_ok())
                })
    }

    /// Adds the witnesses, if there are verified signatures of at least t members.
    pub fn complete(
        &self,
        mut tx: Transaction,
        signatures: &BTreeMap<NodeId, Vec<u8>>,
    ) -> Option<Transaction> {
        let signers: Vec<_> = self
            .keys
            .iter()
            .filter_map(|(by, _)| signatures.get(by))
            .collect();
        for (at, input) in tx.input.iter_mut().enumerate() {
            // OP_CHECKMULTISIG takes one item more than it uses.
            input.witness.push([]);
            for all in signers.get(..self.threshold)? {
                let signature = Signature::from_compact(all.chunks(64).nth(at)?).ok()?;
                input
                    .witness
                    .push_ecdsa_signature(&bitcoin::ecdsa::Signature::sighash_all(signature));
            }
            input.witness.push(&self.script);
        }
        Some(tx)
    }
}

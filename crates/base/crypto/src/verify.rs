//! Verifies Ed25519 signatures by the rules of ZIP-215. Under these rules single and batched
//! verification always agree, because both multiply by the cofactor and accept the same encodings.
//! No crafted signature can be valid at one node and invalid at another.

use std::convert::Infallible;
use std::sync::LazyLock;

use ed25519_zebra::{Signature, VerificationKeyBytes, batch};
use quorate_protocol::chain_key::{ChainAddress, keccak};
use quorate_protocol::wire::SignatureScheme;
use quorate_protocol::{Domain, PublicKey, Verifier};
use rand_core::{TryCryptoRng, TryRng};
use secp256k1::ecdsa::{RecoverableSignature, RecoveryId};
use secp256k1::{Message, Secp256k1, VerifyOnly};

use crate::ml_dsa;

/// The least number of signatures for which a batch is worth its set-up.
const LEAST_BATCH: usize = 2;

/// libsecp256k1 recovers a key in half the time that `k256` needs. It never sees a secret key.
static RECOVERY: LazyLock<Secp256k1<VerifyOnly>> = LazyLock::new(Secp256k1::verification_only);

/// One signature to be checked.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct VerifyItem {
    /// Who is said to have signed.
    pub key: PublicKey,
    /// What for.
    pub domain: Domain,
    /// The bytes signed, without the domain's tag.
    pub statement: Vec<u8>,
    /// The signature.
    pub signature: Vec<u8>,
}

/// Verifies Ed25519 signatures by the rules of ZIP-215, and of a hybrid key both halves. Approvals
/// are by secp256k1, as Ethereum has them.
#[derive(Clone, Copy, Debug, Default)]
pub struct Ed25519Verifier;

impl Verifier for Ed25519Verifier {
    fn verify(&self, key: &PublicKey, domain: Domain, statement: &[u8], signature: &[u8]) -> bool {
        prepare(key, domain, statement, signature).is_some_and(|item| item.verify_single().is_ok())
            && second_half_verifies(key, domain, statement, signature)
    }

    /// Rejects invalid points, non-canonical encodings, and points with a small-order component.
    /// With such a component, several public keys would match one secret.
    fn is_sound_key(&self, key: &PublicKey) -> bool {
        let Some(bytes) = ed25519_bytes(key) else {
            return false;
        };
        let Ok(point) = ed25519_dalek::VerifyingKey::from_bytes(&bytes) else {
            return false;
        };
        let edwards = point.to_edwards();
        !point.is_weak() && edwards.is_torsion_free() && edwards.compress().to_bytes() == bytes
    }

    fn approves(&self, signer: &ChainAddress, message: &[u8], signature: &[u8]) -> bool {
        signer_of(message, signature).is_some_and(|found| found == *signer)
    }
}

/// Verifies an Ed25519 signature as Solana does, which refuses some that ZIP-215 accepts.
#[allow(
    clippy::disallowed_methods,
    reason = "the chain's predicate decides here, not ours"
)]
pub fn verifies_strictly(key: &[u8; 32], message: &[u8], signature: &[u8]) -> bool {
    let key = ed25519_dalek::VerifyingKey::from_bytes(key).ok();
    let both = key.zip(ed25519_dalek::Signature::from_slice(signature).ok());
    both.is_some_and(|(key, signature)| key.verify_strict(message, &signature).is_ok())
}

/// Recovers the address that signed the Keccak-256 of a message. Returns `None` unless the
/// signature is r, s and v, with s in the lower half and v 27 or 28.
pub fn signer_of(message: &[u8], signature: &[u8]) -> Option<ChainAddress> {
    signer_of_digest(&keccak(&[message]), signature)
}

/// Like [`signer_of`], for a digest of any hash function.
pub fn signer_of_digest(digest: &[u8; 32], signature: &[u8]) -> Option<ChainAddress> {
    let (rs, &[v @ (27 | 28)]) = signature.split_first_chunk::<64>()? else {
        return None;
    };
    let id = RecoveryId::from_i32(i32::from(v - 27)).ok()?;
    let signature = RecoverableSignature::from_compact(rs, id).ok()?;
    // Recovery alone accepts the high s too, which would give each approval a second form.
    let mut with_low_s = signature.to_standard();
    with_low_s.normalize_s();
    if with_low_s != signature.to_standard() {
        return None;
    }
    let key = RECOVERY.recover_ecdsa(&Message::from_digest(*digest), &signature);
    Some(address_of_point(&key.ok()?.serialize_uncompressed()))
}

/// The address of a chain key.
pub fn address_of(key: &k256::ecdsa::VerifyingKey) -> ChainAddress {
    address_of_point(key.to_sec1_point(false).as_bytes())
}

/// The end of the Keccak-256 of an uncompressed point, without the point's tag.
fn address_of_point(point: &[u8]) -> ChainAddress {
    let hash = keccak(&[point.get(1..).unwrap_or_default()]);
    let mut address = ChainAddress::ZERO;
    address.0.copy_from_slice(&hash[12..]);
    address
}

/// Verifies the ML-DSA half of a hybrid signature. Call it only after the cheaper Ed25519 half has
/// verified.
fn second_half_verifies(key: &PublicKey, domain: Domain, signed: &[u8], signature: &[u8]) -> bool {
    key.scheme == SignatureScheme::Ed25519
        || ml_dsa::verify(
            &key.bytes[32..],
            &[domain.tag(), signed].concat(),
            &signature[64..],
        )
}

/// Checks many signatures at once; the answers are in the order of the items and the
/// same as [`Ed25519Verifier`] gives one by one. When the whole does not verify, each
/// is checked alone.
pub fn verify_batch<'a>(items: impl IntoIterator<Item = &'a VerifyItem>) -> Vec<bool> {
    let items = Vec::from_iter(items);
    let prepared: Vec<Option<batch::Item>> = items
        .iter()
        .map(|item| prepare(&item.key, item.domain, &item.statement, &item.signature))
        .collect();
    let all = prepared.len() >= LEAST_BATCH && whole_batch_verifies(&prepared);
    let first = prepared
        .into_iter()
        .map(|item| item.is_some_and(|item| all || item.verify_single().is_ok()));
    first
        .zip(items)
        .map(|(first, item)| {
            first && second_half_verifies(&item.key, item.domain, &item.statement, &item.signature)
        })
        .collect()
}

/// Whether every item that is well-formed verifies.
fn whole_batch_verifies(items: &[Option<batch::Item>]) -> bool {
    let Some(randomness) = BatchRandomness::new() else {
        // A batch without randomness could be forged, so fall back to single verification.
        return false;
    };
    let mut queue = batch::Verifier::new();
    for item in items.iter().flatten() {
        queue.queue(item.clone());
    }
    queue.verify(randomness).is_ok()
}

/// `None` when the scheme is unknown or a length is wrong.
fn prepare(
    key: &PublicKey,
    domain: Domain,
    statement: &[u8],
    signature: &[u8],
) -> Option<batch::Item> {
    let signature = first_half(key.scheme, signature, ml_dsa::SIGNATURE_LEN)?;
    let key = VerificationKeyBytes::from(ed25519_bytes(key)?);
    let signature = Signature::from_bytes(signature);
    let message = [domain.tag(), statement].concat();
    Some(batch::Item::from((key, signature, &message)))
}

fn ed25519_bytes(key: &PublicKey) -> Option<[u8; 32]> {
    first_half(key.scheme, &key.bytes, ml_dsa::KEY_LEN).copied()
}

/// The Ed25519 part of a key or a signature, if the rest is as long as its scheme demands.
fn first_half<const N: usize>(
    scheme: SignatureScheme,
    bytes: &[u8],
    second: usize,
) -> Option<&[u8; N]> {
    match (scheme, bytes.split_first_chunk()?) {
        (SignatureScheme::Ed25519, (first, [])) => Some(first),
        (SignatureScheme::Ed25519MlDsa87, (first, rest)) if rest.len() == second => Some(first),
        _ => None,
    }
}

/// The coefficients of a batch: a BLAKE3 stream over one seed from the operating
/// system, so that a batch costs one system call whatever its size.
struct BatchRandomness(blake3::OutputReader);

impl BatchRandomness {
    fn new() -> Option<Self> {
        let mut seed = [0; 32];
        getrandom::fill(&mut seed).ok()?;
        Some(Self(blake3::Hasher::new_keyed(&seed).finalize_xof()))
    }
}

impl TryRng for BatchRandomness {
    type Error = Infallible;

    fn try_next_u32(&mut self) -> Result<u32, Infallible> {
        let mut bytes = [0; 4];
        self.0.fill(&mut bytes);
        Ok(u32::from_le_bytes(bytes))
    }

    fn try_next_u64(&mut self) -> Result<u64, Infallible> {
        let mut bytes = [0; 8];
        self.0.fill(&mut bytes);
        Ok(u64::from_le_bytes(bytes))
    }

    fn try_fill_bytes(&mut self, out: &mut [u8]) -> Result<(), Infallible> {
        self.0.fill(out);
        Ok(())
    }
}

impl TryCryptoRng for BatchRandomness {}

#[cfg(test)]
mod tests;

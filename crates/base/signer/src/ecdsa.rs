//! Converts the secp256k1 keys and signatures of general-purpose signers into Ethereum's forms.

use k256::ecdsa::{Signature, VerifyingKey};
use quorate_crypto::verify::{address_of, signer_of_digest};
use quorate_protocol::chain_key::ChainAddress;

/// The address of the uncompressed point at the end of `encoded`. Signers wrap the point in
/// different DER structures, and it is the last part of each. A point of another curve is refused.
pub(crate) fn address_in(encoded: &[u8]) -> Option<ChainAddress> {
    let key = VerifyingKey::from_sec1_bytes(encoded.last_chunk::<65>()?).ok()?;
    Some(address_of(&key))
}

/// Turns r and s into the signature that Ethereum accepts, which has the low s and a recovery id.
/// Returns `None` unless `address` has signed `digest`.
pub(crate) fn complete(address: ChainAddress, digest: &[u8; 32], rs: &[u8]) -> Option<[u8; 65]> {
    // PKCS#11 lets a token leave out the leading zeros that r and s have in common.
    let (r, s) = rs.split_at(rs.len() / 2);
    let zeros = vec![0; 32_usize.checked_sub(r.len())?];
    let low = Signature::from_slice(&[&zeros, r, &zeros, s].concat())
        .ok()?
        .normalize_s();
    [27, 28].into_iter().find_map(|v| {
        let mut signature = [v; 65];
        signature[..64].copy_from_slice(&low.to_bytes());
        (signer_of_digest(digest, &signature) == Some(address)).then_some(signature)
    })
}

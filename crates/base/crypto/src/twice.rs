//! Makes Ed25519 signatures that faulty memory cannot have damaged.
//!
//! A damaged signature could reveal the key, and peers would accuse its sender. Ed25519 is
//! deterministic, so two separate copies of a key must make the same signature. Comparing them costs
//! a fraction of verifying one, because AWS-LC signs with assembly code.

use aws_lc_rs::signature::Ed25519KeyPair;

/// Two copies of one key, each with its own public half.
pub(crate) struct Twice([Ed25519KeyPair; 2]);

impl Twice {
    /// Fails only without memory.
    pub(crate) fn of(key: &ed25519_dalek::SigningKey) -> Option<Self> {
        let public = key.verifying_key();
        let copy = || Ed25519KeyPair::from_seed_and_public_key(key.as_bytes(), public.as_bytes());
        Some(Self([copy().ok()?, copy().ok()?]))
    }

    /// Returns the signature if both copies agree on it.
    pub(crate) fn sign(&self, message: &[u8]) -> Option<Vec<u8>> {
        let [first, second] = self.0.each_ref().map(|key| key.try_sign(message).ok());
        let signature = first?.as_ref().to_vec();
        (signature == second?.as_ref()).then_some(signature)
    }
}

#[cfg(test)]
mod tests {
    use ed25519_dalek::{Signer as _, SigningKey};

    use super::*;

    #[test]
    fn a_signature_is_given_out_only_if_both_copies_of_the_key_make_it() {
        let key = SigningKey::from_bytes(&[1; 32]);
        let mut twice = Twice::of(&key).unwrap();
        assert_eq!(twice.sign(b"text"), Some(key.sign(b"text").to_vec()));
        let mut damaged = [1; 32];
        damaged[7] ^= 4;
        twice.0[1] = Ed25519KeyPair::from_seed_unchecked(&damaged).unwrap();
        assert_eq!(twice.sign(b"text"), None);
        twice.0.swap(0, 1);
        assert_eq!(twice.sign(b"text"), None);
    }
}

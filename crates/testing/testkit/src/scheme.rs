//! Implements a fake signature scheme for tests. It is fast, and has no secret keys.

use std::cell::RefCell;

use bitcoin::secp256k1::{Message, Secp256k1, SecretKey};
use quorate_ethereum_rules::ChainAddress;
use quorate_protocol::chain_key::keccak;
use quorate_protocol::{Domain, PublicKey, Verifier};

/// How many signatures each thread remembers: every node of a cluster in one process
/// verifies the same ones.
const REMEMBERED: usize = 4_096;

/// Longer statements are rare, and not remembered.
const LONGEST: usize = 1_024;

thread_local! {
    /// Each in the place that its signature gives it, the latest one there.
    static KNOWN: RefCell<Vec<Option<Known>>> = const { RefCell::new(Vec::new()) };
}

/// A good signature.
struct Known {
    key: [u8; 32],
    domain: Domain,
    statement: Vec<u8>,
    signature: [u8; 32],
}

/// Accepts what [`fake_signature`] makes, and nothing else.
#[derive(Clone, Copy, Debug, Default)]
pub struct FakeVerifier;

/// The public key that belongs to a name.
pub fn fake_key(name: &str) -> PublicKey {
    PublicKey::ed25519(*blake3::hash(name.as_bytes()).as_bytes())
}

/// `key`'s signature, 32 bytes: BLAKE3, keyed by the public key, of tag and
/// statement.
///
/// # Panics
/// Unless the key has 32 bytes.
pub fn fake_signature(key: &PublicKey, domain: Domain, statement: &[u8]) -> Vec<u8> {
    let key = bytes_of(key);
    let signature = made(key, domain, statement);
    remember(key, domain, statement, signature);
    signature.to_vec()
}

fn bytes_of(key: &PublicKey) -> &[u8; 32] {
    (*key.bytes).try_into().expect("fake keys have 32 bytes")
}

/// Whether this very signature was made or found good lately.
fn is_known(key: &[u8; 32], domain: Domain, statement: &[u8], signature: &[u8; 32]) -> bool {
    KNOWN.with_borrow(|all| {
        let known = all.get(place(signature)).and_then(Option::as_ref);
        known.is_some_and(|known| {
            known.signature == *signature
                && known.key == *key
                && known.domain == domain
                && known.statement == statement
        })
    })
}

fn remember(key: &[u8; 32], domain: Domain, statement: &[u8], signature: [u8; 32]) {
    if statement.len() > LONGEST {
        return;
    }
    KNOWN.with_borrow_mut(|all| {
        if all.is_empty() {
            all.resize_with(REMEMBERED, || None);
        }
        all[place(&signature)] = Some(Known {
            key: *key,
            domain,
            statement: statement.to_vec(),
            signature,
        });
    });
}

/// Where a signature is remembered, if it is: good ones are as good as random.
fn place(signature: &[u8; 32]) -> usize {
    usize::from(u16::from_le_bytes([signature[0], signature[1]])) % REMEMBERED
}

fn made(key: &[u8; 32], domain: Domain, statement: &[u8]) -> [u8; 32] {
    let mut hasher = blake3::Hasher::new_keyed(key);
    hasher.update(domain.tag()).update(statement);
    *hasher.finalize().as_bytes()
}

impl Verifier for FakeVerifier {
    fn verify(&self, key: &PublicKey, domain: Domain, statement: &[u8], signature: &[u8]) -> bool {
        let Ok(signature) = <&[u8; 32]>::try_from(signature) else {
            return false;
        };
        if !self.is_sound_key(key) {
            return false;
        }
        let key = bytes_of(key);
        if is_known(key, domain, statement, signature) {
            return true;
        }
        let good = made(key, domain, statement) == *signature;
        if good {
            remember(key, domain, statement, *signature);
        }
        good
    }

    fn is_sound_key(&self, key: &PublicKey) -> bool {
        key.bytes.len() == 32 && key.bytes.iter().any(|byte| *byte != 0)
    }

    fn approves(&self, signer: &ChainAddress, message: &[u8], signature: &[u8]) -> bool {
        fake_approval(signer, message) == signature
            || matches!(signature.last(), Some(27 | 28))
                && real_approval(signer, message) == signature
    }
}

/// What [`FakeVerifier`] takes for the approval of a chain key: 65 bytes, made from the
/// signer's address.
pub fn fake_approval(signer: &ChainAddress, message: &[u8]) -> Vec<u8> {
    let mut hasher = blake3::Hasher::new();
    hasher.update(&signer.0).update(message);
    let mut approval = vec![0; 65];
    hasher.finalize_xof().fill(&mut approval);
    approval
}

/// Signs a digest with a real secp256k1 key, and returns r, s and v.
pub(crate) fn sign(signer: &ChainAddress, digest: [u8; 32]) -> Vec<u8> {
    let secret = SecretKey::from_slice(blake3::hash(&signer.0).as_bytes()).expect("a valid key");
    let (id, compact) = Secp256k1::signing_only()
        .sign_ecdsa_recoverable(&Message::from_digest(digest), &secret)
        .serialize_compact();
    [&compact[..], &[27 + id.to_i32() as u8]].concat()
}

/// A real Ed25519 key, whose secret is a member's fake node key.
pub(crate) fn ed25519_key(node_key: &PublicKey) -> ed25519_dalek::SigningKey {
    bytes_of(node_key).into()
}

/// An approval from which the public key can be recovered.
pub(crate) fn real_approval(signer: &ChainAddress, message: &[u8]) -> Vec<u8> {
    sign(signer, keccak(&[message]))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_is_remembered_is_what_is_made() {
        let keys = [fake_key("a"), fake_key("b")];
        // More than are remembered, each of them twice, some too long.
        for _ in 0..2 {
            for number in 0..3 * REMEMBERED as u64 {
                let key = &keys[number as usize % 2];
                let mut statement = number.to_be_bytes().to_vec();
                statement.resize(number as usize % (LONGEST + 50), 7);
                let domain = [Domain::Vote, Domain::Boot][number as usize / 2 % 2];
                let bytes: &[u8; 32] = (*key.bytes).try_into().expect("32 bytes");
                let signature = made(bytes, domain, &statement);
                assert_eq!(fake_signature(key, domain, &statement), signature);
                assert!(FakeVerifier.verify(key, domain, &statement, &signature));
            }
        }
    }

    #[test]
    fn a_signature_fits_one_key_domain_and_statement() {
        let (a, b) = (fake_key("a"), fake_key("b"));
        let signature = fake_signature(&a, Domain::Vote, b"x");
        assert!(FakeVerifier.verify(&a, Domain::Vote, b"x", &signature));
        assert!(!FakeVerifier.verify(&b, Domain::Vote, b"x", &signature));
        assert!(!FakeVerifier.verify(&a, Domain::Boot, b"x", &signature));
        assert!(!FakeVerifier.verify(&a, Domain::Vote, b"y", &signature));
    }
}

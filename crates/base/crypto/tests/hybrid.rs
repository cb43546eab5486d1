//! Tests that ML-DSA-87 matches the standard, and that a hybrid signature needs both of its halves.

use ml_dsa::{ExpandedSigningKey, MlDsa87, Signature};
use quorate_crypto::{Ed25519Verifier, SigningKey, VerifyItem, verify_batch};
use quorate_protocol::{Domain, Verifier as _};
use sha2::{Digest as _, Sha256};

fn key(seed: [u8; 32]) -> SigningKey {
    SigningKey::from_seed([1; 32])
        .hybrid_from_seed(&seed)
        .unwrap()
}

#[test]
fn seeds_give_nists_public_keys() {
    let vectors = include_str!("ml-dsa-87-keygen.txt")
        .lines()
        .filter(|line| !line.starts_with('#'));
    assert_eq!(vectors.clone().count(), 25);
    for (seed, digest) in vectors.map(|line| line.split_once(' ').unwrap()) {
        let public = key(hex::decode(seed).unwrap().try_into().unwrap()).public_key();
        assert_eq!(hex::encode(Sha256::digest(&public.bytes[32..])), digest);
    }
}

#[test]
fn two_implementations_take_each_others_signatures() {
    let check = || {
        let (ours, theirs) = (
            key([2; 32]),
            ExpandedSigningKey::<MlDsa87>::from_seed(&[2; 32].into()),
        );
        let (mut signature, message) = (ours.sign(Domain::Vote, b"42"), b"quorate.vote.v1\x0042");
        let second = Signature::try_from(&signature[64..]).unwrap();
        assert!(
            theirs
                .verifying_key()
                .verify_with_context(message, b"", &second)
        );
        signature[64..].copy_from_slice(&theirs.sign_deterministic(message, b"").unwrap().encode());
        assert!(Ed25519Verifier.verify(&ours.public_key(), Domain::Vote, b"42", &signature));
    };
    // The other one keeps its matrices on the stack.
    std::thread::Builder::new()
        .stack_size(16 << 20)
        .spawn(check)
        .unwrap()
        .join()
        .unwrap();
}

#[test]
fn both_halves_are_demanded_singly_and_in_batches() {
    let key = key([2; 32]);
    let [good, other] = [b"42", b"43"].map(|it| key.sign(Domain::Vote, it));
    let item = |signature| VerifyItem {
        key: key.public_key(),
        domain: Domain::Vote,
        statement: b"42".to_vec(),
        signature,
    };
    for halves in [
        [&good[..64], &[]],
        [&[], &good[64..]],
        [&good[..64], &other[64..]],
        [&other[..64], &good[64..]],
        [&good, &[0]],
    ] {
        assert!(!Ed25519Verifier.verify(&key.public_key(), Domain::Vote, b"42", &halves.concat()));
        let batch = [good.clone(), good.clone(), good.clone(), halves.concat()].map(item);
        assert_eq!(verify_batch(&batch), [true, true, true, false]);
    }
}

#[test]
fn a_file_keeps_both_halves_or_is_refused() {
    let (dir, key) = (tempfile::tempdir().unwrap(), key([2; 32]));
    let path = dir.path().join("node.key");
    key.write_new(&path).unwrap();
    let text = std::fs::read_to_string(&path).unwrap();
    for saved in [
        text.clone(),
        format!("\u{feff}{}\r\n", text.replace('\n', "\r\n")),
    ] {
        std::fs::write(&path, saved).unwrap();
        assert_eq!(
            SigningKey::read(&path).unwrap().public_key(),
            key.public_key()
        );
    }
    std::fs::write(&path, &text[..text.len() - 40]).unwrap();
    assert!(SigningKey::read(&path).is_err());
}

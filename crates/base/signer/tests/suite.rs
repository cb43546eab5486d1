//! What every signer must do.

use futures_util::future::join_all;
use quorate_crypto::verify::{signer_of, signer_of_digest};
use quorate_crypto::{Ed25519Verifier, EthereumKey};
use quorate_protocol::statement::MAX_STATEMENT_LEN;
use quorate_protocol::{Domain, Verifier as _};
use quorate_signer::{AccountKey, Condition, SignError, StatementKey};

/// So many that a signer which does not normalise s returns a high one.
fn messages(longest: usize) -> impl Iterator<Item = Vec<u8>> {
    (0..32).chain([longest]).map(|len| vec![7; len])
}

pub(crate) fn stranger() -> EthereumKey {
    EthereumKey::from_bytes(&[2; 32]).unwrap()
}

pub(crate) async fn statements(key: &StatementKey) {
    statements_up_to(key, MAX_STATEMENT_LEN).await;
}

pub(crate) async fn statements_up_to(key: &StatementKey, longest: usize) {
    assert_eq!(key.key().check().await, Ok(()));
    join_all(messages(longest).map(async |it| {
        let signature = key.sign(&Ed25519Verifier, Domain::Vote, &it).await.unwrap();
        let is_valid = |domain| Ed25519Verifier.verify(key.public_key(), domain, &it, &signature);
        assert!(is_valid(Domain::Vote) && !is_valid(Domain::Decision));
    }))
    .await;
}

pub(crate) async fn payments(key: &AccountKey) {
    keccak_payments(key).await;
    join_all((0..16).map(async |byte| {
        let signature = key.sign_digest(&[byte; 32]).await.unwrap();
        let signers =
            [27, 28].map(|v| signer_of_digest(&[byte; 32], &[&signature[..], &[v]].concat()));
        assert!(signers.contains(&Some(key.address())));
    }))
    .await;
}

pub(crate) async fn keccak_payments(key: &AccountKey) {
    assert_eq!(key.key().check().await, Ok(()));
    join_all(messages(MAX_STATEMENT_LEN).map(async |it| {
        assert_eq!(
            signer_of(&it, &key.sign(&it).await.unwrap()),
            Some(key.address())
        );
    }))
    .await;
}

/// `key` expects an address that its signer does not sign for.
pub(crate) async fn impostor(key: &AccountKey) {
    for error in [
        key.key().check().await.unwrap_err(),
        key.sign(b"pay").await.unwrap_err(),
    ] {
        let SignError::WrongKey(why) = error else {
            panic!("{error:?}")
        };
        assert!(
            why.contains(&key.address().to_string()) && why.contains(&key.key().place()),
            "{why}"
        );
    }
}

/// `key` has a signer that does not work, for the reason `words`.
pub(crate) async fn outage(key: &AccountKey, words: &str) {
    let error = key.sign(b"pay").await.unwrap_err();
    assert_eq!(key.key().condition(), Condition::Failing(error.clone()));
    let SignError::Unavailable(why) = error else {
        panic!("{error:?}")
    };
    assert!(
        why.contains(words) && why.contains(&key.key().place()) && !why.contains("S3CRET"),
        "{why}"
    );
}

//! Runs one suite on every kind of signer, and tests what is particular to each.

mod clouds;
mod https;
mod kms;
mod services;
mod suite;
mod token;
mod waiting;
mod web3signer;

use quorate_signer::{Curve, KeySource};

#[tokio::test]
async fn key_files_pass_the_suite() {
    let dir = tempfile::tempdir().unwrap();
    let [vote, chain] = ["vote", "chain"].map(|name| KeySource::file(dir.path().join(name)));
    assert!(vote.generate_if_missing(Curve::Ed25519).await.unwrap());
    assert!(chain.generate_if_missing(Curve::Secp256k1).await.unwrap());
    suite::statements(&vote.find_statement_key().await.unwrap()).await;
    suite::payments(&chain.find_account_key(None).await.unwrap()).await;
}

//! Tests PKCS#11 against SoftHSM.

use std::path::Path;
use std::process::Command;

use cryptoki::context::Pkcs11;
use cryptoki::object::{Attribute, ObjectClass};
use futures_util::future::join_all;
use quorate_signer::{Curve, KeySource, KeyUri, SignError};
use quorate_testkit::servers::{SoftHsm, TokenFault};

use crate::suite;

/// SoftHSM reads its configuration from the environment once. So this runs the calling test again
/// in a process with a token of its own, and returns that token only there.
fn in_own_process(test: &str) -> Option<SoftHsm> {
    if let Some(dir) = std::env::var_os("QUORATE_TEST_TOKEN") {
        return Some(SoftHsm(dir.into()));
    }
    let dir = tempfile::tempdir().unwrap();
    let mut command = Command::new(std::env::current_exe().unwrap());
    command
        .args(["--ignored", test])
        .envs(SoftHsm::create(dir.path()).env())
        .env("QUORATE_TEST_TOKEN", dir.path());
    let output = command.output().unwrap();
    let said = String::from_utf8_lossy(&output.stdout);
    assert!(
        output.status.success() && said.contains(" 1 passed"),
        "{}: {said}",
        output.status
    );
    None
}

async fn generated(hsm: &SoftHsm, label: &str, curve: Curve) -> KeySource {
    let source = KeySource::Uri(hsm.uri(label).parse().unwrap());
    assert!(source.generate_if_missing(curve).await.unwrap());
    assert!(!source.generate_if_missing(curve).await.unwrap());
    source
}

#[tokio::test]
#[ignore = "needs SoftHSM"]
async fn a_token_passes_the_suite() {
    let Some(hsm) = in_own_process("a_token_passes_the_suite") else {
        return;
    };
    let vote_source = generated(&hsm, "vote", Curve::Ed25519).await;
    let chain_source = generated(&hsm, "chain", Curve::Secp256k1).await;
    let vote = vote_source.find_statement_key().await.unwrap();
    let chain = chain_source.find_account_key(None).await.unwrap();
    suite::statements(&vote).await;
    suite::payments(&chain).await;
    suite::impostor(
        &chain_source
            .account_key(
                Curve::Secp256k1,
                Some(suite::stranger().address().into()),
                &hsm.0,
            )
            .unwrap(),
    )
    .await;
    assert!(vote_source.find_account_key(None).await.is_err());
    assert!(chain_source.find_statement_key().await.is_err());
    assert_eq!(sealed_keys(&hsm.0), 2);

    hsm.set(TokenFault::Corrupt, true);
    suite::impostor(&chain).await;
    let signed = vote.sign(
        &quorate_crypto::Ed25519Verifier,
        quorate_protocol::Domain::Vote,
        b"yes",
    );
    assert!(matches!(signed.await, Err(SignError::WrongKey(_))));
    hsm.set(TokenFault::Corrupt, false);

    hsm.set(TokenFault::Expiring, true);
    suite::payments(&chain).await;
    hsm.set(TokenFault::Absent, true);
    suite::outage(&chain, "DeviceRemoved").await;
    hsm.set(TokenFault::Absent, false);
    suite::payments(&chain).await;
}

/// The private keys that were generated in the token and could never leave it.
fn sealed_keys(dir: &Path) -> usize {
    let module = Pkcs11::new(dir.join("module.so")).unwrap();
    let slot = module.get_slots_with_initialized_token().unwrap()[0];
    let sealed = [
        Attribute::Class(ObjectClass::PRIVATE_KEY),
        Attribute::Local(true),
        Attribute::NeverExtractable(true),
        Attribute::AlwaysSensitive(true),
    ];
    module
        .open_ro_session(slot)
        .unwrap()
        .find_objects(&sealed)
        .unwrap()
        .len()
}

#[tokio::test]
#[ignore = "needs SoftHSM"]
async fn many_keys_and_threads_try_a_wrong_pin_once() {
    let Some(hsm) = in_own_process("try_a_wrong_pin_once") else {
        return;
    };
    let source = KeySource::Uri(hsm.uri("chain").parse().unwrap());
    hsm.write_pin("wrong-S3CRET");
    let open = || {
        source
            .account_key(
                Curve::Secp256k1,
                Some(suite::stranger().address().into()),
                &hsm.0.join("data"),
            )
            .unwrap()
    };
    let keys = [open(), open(), open()];
    join_all(
        keys.iter()
            .cycle()
            .take(12)
            .map(|key| suite::outage(key, "pin-refused-")),
    )
    .await;
    assert_eq!(hsm.wrong_pins(), 1);
}

#[tokio::test]
#[ignore = "needs SoftHSM"]
async fn a_token_that_differs_from_softhsm_generates_and_signs() {
    let Some(hsm) = in_own_process("differs_from_softhsm") else {
        return;
    };
    let mut cc = Command::new("cc");
    cc.args(["-Wall", "-Werror", "-shared", "-fPIC", "-o", "vendors.so"])
        .arg(format!("-DDIR={:?}", hsm.0));
    cc.args([
        concat!(env!("CARGO_MANIFEST_DIR"), "/tests/vendors.c"),
        "-ldl",
    ]);
    assert!(cc.current_dir(&hsm.0).status().unwrap().success());
    let source = KeySource::Uri(
        hsm.uri("vote")
            .replace("module.so", "vendors.so")
            .parse()
            .unwrap(),
    );
    assert!(source.generate_if_missing(Curve::Ed25519).await.unwrap());
    let public = source
        .find_statement_key()
        .await
        .unwrap()
        .public_key()
        .clone();
    // Each start logs in again, because the sessions of the previous start are closed.
    let start = async |state: &str, faults: &[&str]| {
        for fault in faults {
            std::fs::write(hsm.0.join(fault), "").unwrap();
        }
        let key = source.statement_key(&public, &hsm.0.join(state)).unwrap();
        key.key().check().await.map_err(|why| why.to_string())
    };
    assert_eq!(start("a", &["throttled"]).await, Ok(()));
    assert!(!hsm.0.join("throttled").exists());
    let why = start("a", &["throttled", "throttled-again"])
        .await
        .unwrap_err();
    assert!(
        why.contains("FunctionFailed") && why.contains("pin-refused-"),
        "{why}"
    );
    assert_eq!(start("a", &[]).await, Err(why));

    hsm.write_pin("wrong-S3CRET");
    assert!(start("b", &[]).await.is_err());
    assert_eq!(hsm.wrong_pins(), 1);
}

#[test]
fn a_bad_uri_is_explained_without_being_repeated() {
    for (uri, why) in [
        (
            "pkcs11:object=k?module-path=/m.so&pin-value=S3CRET",
            "pin-source=",
        ),
        (
            "pkcs11:object=k?module-path=/m.so;pin-value=S3CRET&pin-source=/p",
            "pin-source=",
        ),
        (
            "pkcs11:object=k;pin=S3CRET?module-path=/m.so",
            "unknown attribute",
        ),
        (
            "pkcs11:object=k?module-path=/m.so&pin-source=S3CRET",
            "needs pin-source",
        ),
        ("pkcs11:object=k?pin-source=/p", "needs module-path"),
        (
            "pkcs11:id=%01;id=%02?module-path=/m.so&pin-source=/p",
            "id twice",
        ),
        ("awskms:alias/S3CRET", "ARN"),
        ("awskms:arn:aws:kms:example.org/:1:key/S3CRET", "ARN"),
        ("azurekv:https://v.vault.azure.net/keys/S3CRET", "version"),
        (
            "azurekv:https://me:S3CRET@v.vault.azure.net/keys/k/1",
            "identifier",
        ),
        (
            "azurekv:http+insecure://v.vault.azure.net/keys/k/1",
            "https://",
        ),
        ("azurekv:https://v.vault.azure.net.test/keys/k/1", "domains"),
        ("S3CRET", "must begin with"),
    ] {
        let error = uri.parse::<KeyUri>().unwrap_err();
        assert!(
            error.contains(why) && !error.contains("S3CRET"),
            "{uri}: {error}"
        );
    }
}

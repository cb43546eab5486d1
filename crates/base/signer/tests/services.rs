//! Tests Azure Key Vault, vote keys in AWS KMS, and changing credentials, against `clouds`.

use std::sync::Arc;

use quorate_signer::{
    AccountKey, AzureLogin, Curve, Identity, KeyVault, Kms, SignError, Signer as _, StatementKey,
};
use reqsign_core::StaticEnv;

use crate::clouds::{Clouds, VOTE_KEY, python};
use crate::{https, suite};

/// An empty value removes a variable.
fn env(clouds: &Clouds, changes: &[(&str, &str)]) -> StaticEnv {
    let changes = changes
        .iter()
        .map(|&(name, value)| (name.to_owned(), value.to_owned()));
    let mut env = StaticEnv {
        home_dir: Some(clouds.dir.path().into()),
        envs: clouds.env().into_iter().chain(changes).collect(),
    };
    env.envs.retain(|_, value| !value.is_empty());
    env
}

fn kms(clouds: &Clouds, changes: &[(&str, &str)]) -> Kms {
    Kms::new(
        &VOTE_KEY.parse().unwrap(),
        Curve::Ed25519,
        env(clouds, changes),
    )
    .unwrap()
}

async fn fails(kms: &Kms, words: &str) {
    let why = kms.sign(b"yes").await.unwrap_err().to_string();
    assert!(why.contains(words) && !why.contains("S3CRET"), "{why}");
}

#[test]
#[ignore = "needs moto"]
fn the_sdks_of_the_vendors_accept_the_imitation() {
    let dir = tempfile::tempdir().unwrap();
    https::self_signed(&dir.path().join("tls"), Some("IP:127.0.0.1"));
    let output = python("with_sdks.py", dir.path()).output().unwrap();
    assert!(
        output.status.success(),
        "{}",
        String::from_utf8_lossy(&output.stderr)
    );
}

#[tokio::test]
#[ignore = "needs moto"]
async fn a_vote_key_in_kms_passes_the_suite_and_follows_rotated_credentials() {
    let clouds = Clouds::start();
    let rotate = |id: &str| {
        clouds.write(
            "credentials",
            &format!("[default]\naws_access_key_id = {id}\naws_secret_access_key = S3CRET\n"),
        )
    };
    let file = rotate("old");
    let kms = Arc::new(kms(
        &clouds,
        &[
            ("AWS_ACCESS_KEY_ID", ""),
            ("AWS_SHARED_CREDENTIALS_FILE", &file),
        ],
    ));
    let Ok(Identity::Key(public)) = kms.identity().await else {
        panic!()
    };
    // A vote is its data and a few short fields.
    let longest = 2 * quorate_protocol::choice::MAX_DATA_LEN;
    suite::statements_up_to(&StatementKey::new(kms.clone(), public), longest).await;

    rotate("new");
    clouds.write("refused", "old");
    kms.sign(b"yes").await.unwrap();
    clouds.write("refused", "old new");
    fails(&kms, "UnrecognizedClientException").await;
    clouds.write("credentials", "[default");
    fails(&kms, "with the profile failed").await;
    rotate("newest");
    kms.sign(b"yes").await.unwrap();
}

#[tokio::test]
#[ignore = "needs moto"]
async fn a_failing_source_of_aws_credentials_is_named_and_not_skipped() {
    let clouds = Clouds::start();
    let next = clouds.write(
        "next",
        r#"{"Version":1,"AccessKeyId":"next","SecretAccessKey":"S3CRET"}"#,
    );
    let config = clouds.write(
        "config",
        &format!("[default]\ncredential_process = cat {next}\n"),
    );
    let kms = kms(
        &clouds,
        &[
            ("AWS_ACCESS_KEY_ID", ""),
            ("AWS_CONFIG_FILE", &config),
            ("AWS_ROLE_ARN", "arn:aws:iam::111122223333:role/node"),
            (
                "AWS_WEB_IDENTITY_TOKEN_FILE",
                &clouds.write("jwt", "wrong-S3CRET"),
            ),
        ],
    );
    fails(&kms, "web identity token failed: AccessDenied").await;
    clouds.write("jwt", "S3CRET+&=~");
    clouds.write("refused", "sts");
    fails(&kms, "web identity token failed: ServiceUnavailable").await;
    clouds.write("refused", "next");
    kms.sign(b"yes").await.unwrap();
}

#[tokio::test]
#[ignore = "needs moto"]
async fn key_vault_passes_the_suite_and_replaces_its_access_token() {
    let clouds = Clouds::start();
    let open = |name: &str, changes: &[(&str, &str)]| {
        Arc::new(
            KeyVault::new(
                &clouds.vault_key(name).parse().unwrap(),
                env(&clouds, changes),
            )
            .unwrap(),
        )
    };
    let tokens = || std::fs::read_to_string(clouds.dir.path().join("tokens")).unwrap();
    let vault = open("chain", &[]);
    let Identity::Address(address) = vault.identity().await.unwrap() else {
        panic!()
    };
    let key = AccountKey::new(vault, address);
    suite::payments(&key).await;
    assert_eq!(tokens(), "1");
    clouds.write("refused", "token1");
    clouds.write("short-lived", "");
    for issued in ["2", "3"] {
        key.sign(b"pay").await.unwrap();
        assert_eq!(tokens(), issued);
    }

    suite::impostor(&AccountKey::new(open("gas", &[]), address)).await;
    for name in ["p256", "missing"] {
        let found = open(name, &[]).identity().await;
        assert!(matches!(found, Err(SignError::WrongKey(_))), "{found:?}");
    }
    let chain = |changes: &[(&str, &str)]| AccountKey::new(open("chain", changes), address);
    for (change, words) in [
        (("AZURE_CLIENT_SECRET", "wrong-S3CRET"), "AADSTS7000215"),
        (
            ("AZURE_CLIENT_SECRET", ""),
            "AZURE_CLIENT_SECRET is not set",
        ),
        (("AZURE_TENANT_ID", "a/b"), "AZURE_TENANT_ID must"),
    ] {
        suite::outage(&chain(&[change]), words).await;
    }
    let jwt = clouds.write("jwt", "expired");
    let in_pod = chain(&[
        ("AZURE_CLIENT_SECRET", ""),
        ("AZURE_FEDERATED_TOKEN_FILE", &jwt),
    ]);
    suite::outage(&in_pod, "401").await;
    clouds.write("jwt", "S3CRET+&=~\n");
    assert_eq!(in_pod.key().check().await, Ok(()));
}

/// These requests are only built, and never sent.
#[tokio::test]
async fn the_request_for_an_access_token_follows_the_vault_and_the_identity() {
    let build = async |domain: &str, kind: &str| {
        let vault = format!("azurekv:https://v.{domain}/keys/k/1")
            .parse()
            .unwrap();
        let vars = [
            ("TOKEN_CREDENTIALS", kind),
            ("TENANT_ID", "t"),
            ("CLIENT_ID", "c"),
            ("CLIENT_SECRET", "s"),
        ];
        let envs = vars
            .map(|(name, value)| (format!("AZURE_{name}"), value.to_owned()))
            .into();
        AzureLogin::new(
            &vault,
            StaticEnv {
                home_dir: None,
                envs,
            },
        )
        .request()
        .await
        .unwrap()
    };
    let decoded = |text: &[u8]| {
        percent_encoding::percent_decode(text)
            .decode_utf8_lossy()
            .into_owned()
    };
    let china = build("vault.azure.cn", "").await;
    assert_eq!(
        china.uri(),
        "https://login.chinacloudapi.cn/t/oauth2/v2.0/token"
    );
    assert!(decoded(china.body()).ends_with("&scope=https://vault.azure.cn/.default"));
    let machine = build("managedhsm.azure.net", "ManagedIdentityCredential").await;
    assert_eq!(machine.headers()["metadata"], "true");
    assert_eq!(
        decoded(machine.uri().query().unwrap().as_bytes()),
        "api-version=2018-02-01&resource=https://managedhsm.azure.net&client_id=c"
    );
}

//! Tests AWS KMS against moto.

use std::sync::Arc;

use quorate_signer::{AccountKey, Curve, Identity, Kms, SignError, Signer as _};
use quorate_testkit::servers::Moto;
use reqsign_core::StaticEnv;

use crate::suite;

#[tokio::test]
#[ignore = "needs moto"]
async fn kms_passes_the_suite_and_finds_credentials_in_the_usual_places() {
    let (moto, home) = (Moto::start(), tempfile::tempdir().unwrap());
    let mut env = StaticEnv {
        home_dir: Some(home.path().into()),
        envs: moto.env().into_iter().collect(),
    };
    let open = |key, env: &StaticEnv| {
        Arc::new(
            Kms::new(
                &moto.uri(key).parse().unwrap(),
                Curve::Secp256k1,
                env.clone(),
            )
            .unwrap(),
        )
    };
    let Identity::Address(address) = open("chain", &env).identity().await.unwrap() else {
        panic!()
    };
    let chain = |env: &StaticEnv| AccountKey::new(open("chain", env), address);
    let key = chain(&env);
    suite::payments(&key).await;
    suite::impostor(&AccountKey::new(open("gas", &env), address)).await;
    assert!(matches!(
        open("p256", &env).identity().await,
        Err(SignError::WrongKey(_))
    ));

    let as_vote_key = Kms::new(
        &moto.uri("chain").parse().unwrap(),
        Curve::Ed25519,
        env.clone(),
    );
    let wrong = SignError::WrongKey("the key spec must be ECC_NIST_EDWARDS25519".into());
    assert_eq!(as_vote_key.unwrap().identity().await, Err(wrong));

    let secret = env
        .envs
        .insert("AWS_SECRET_ACCESS_KEY".into(), "S3CRET".into())
        .unwrap();
    suite::outage(&chain(&env), "kms:Sign failed").await;
    let id = env.envs.remove("AWS_ACCESS_KEY_ID").unwrap();
    env.envs.remove("AWS_SECRET_ACCESS_KEY");
    suite::outage(&chain(&env), "no AWS credentials").await;

    let aws = home.path().join(".aws");
    std::fs::create_dir(&aws).unwrap();
    let printed = format!(r#"{{"Version":1,"AccessKeyId":"{id}","SecretAccessKey":"{secret}"}}"#);
    std::fs::write(aws.join("printed"), printed).unwrap();
    for (file, lines) in [
        (
            "credentials",
            format!("aws_access_key_id = {id}\naws_secret_access_key = {secret}"),
        ),
        (
            "config",
            format!("credential_process = cat {}/printed", aws.display()),
        ),
    ] {
        std::fs::write(aws.join(file), format!("[default]\n{lines}\n")).unwrap();
        assert_eq!(chain(&env).key().check().await, Ok(()), "{file}");
        std::fs::remove_file(aws.join(file)).unwrap();
    }
    drop(moto);
    suite::outage(&key, "awskms:arn").await;
}

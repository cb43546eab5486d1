//! Tests signing through a remote signer.

use std::sync::Arc;

use axum::Router;
use axum::extract::{Path as Segment, State};
use axum::http::StatusCode;
use axum::routing::{get, post};
use tokio::net::TcpListener;

use super::*;

/// What a Web3Signer has: keys, and one that it signs with whatever it is asked for.
struct Held {
    keys: Vec<[u8; 64]>,
    signs: EthereumKey,
}

/// A signer for as long as the runtime lives, at a path that nobody should read.
async fn web3signer(held: Held) -> Endpoint {
    let held = Arc::new(held);
    let keys = |State(held): State<Arc<Held>>| async move {
        let keys = held.keys.iter().map(|key| data(key));
        serde_json::Value::from_iter(keys).to_string()
    };
    let sign = |State(held): State<Arc<Held>>, Segment(key): Segment<String>, body: String| async move {
        let known = held.keys.iter().any(|known| data(known) == key.as_str());
        let body: serde_json::Value = serde_json::from_str(&body).unwrap();
        let message = hex::decode(&body["data"].as_str().unwrap()[2..]).unwrap();
        let signature = format!("0x{}", hex::encode(held.signs.sign(&message)));
        match known {
            true => Ok(signature),
            false => Err(StatusCode::NOT_FOUND),
        }
    };
    let router = Router::new()
        .route("/SECRET/api/v1/eth1/publicKeys", get(keys))
        .route("/SECRET/api/v1/eth1/sign/{key}", post(sign))
        .with_state(held);
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let port = listener.local_addr().unwrap().port();
    tokio::spawn(async { axum::serve(listener, router).await });
    format!("http://127.0.0.1:{port}/SECRET").parse().unwrap()
}

fn key(secret: u8) -> EthereumKey {
    EthereumKey::from_bytes(&[secret; 32]).unwrap()
}

/// The point of the key with the secret 0x0101…, as ethers gives it.
const POINT: &str = "1b84c5567b126440995d3ed5aaba0565d71e1834604819ff9c17f5e9d5dd078f\
                     70beaf8f588b541507fed6a642c5ab42dfdf8120a7f639de5122d47a69a8e8d1";

fn point() -> [u8; 64] {
    hex::decode(POINT).unwrap().try_into().unwrap()
}

#[tokio::test]
async fn a_signer_elsewhere_signs_as_the_key_itself() {
    let keys = vec![[3; 64], point()];
    let at = web3signer(Held {
        keys,
        signs: key(1),
    })
    .await;
    let signer = Web3Signer::new(at, key(1).address(), None).unwrap();
    assert_eq!(signer.has_key().await, Ok(true));
    let signature = signer.sign(b"a message").await.unwrap();
    assert_eq!(signature, key(1).sign(b"a message"));
    let itself: &dyn Signer = &key(1);
    assert_eq!(itself.sign(b"a message").await, Ok(signature));
    assert_eq!(itself.address(), signer.address());
}

#[tokio::test]
async fn another_ones_signature_names_both() {
    let (ours, other) = (key(1).address(), key(2).address());
    let held = |keys| Held {
        keys,
        signs: key(2),
    };
    let at = web3signer(held(vec![point()])).await;
    let signer = Web3Signer::new(at, ours, None).unwrap();
    let why = signer.sign(b"a message").await.unwrap_err();
    assert!(
        why.contains(&ours.to_string()) && why.contains(&other.to_string()),
        "{why}"
    );
    // It has no such key.
    let at = web3signer(held(vec![[3; 64]])).await;
    let signer = Web3Signer::new(at, ours, None).unwrap();
    assert_eq!(signer.has_key().await, Ok(false));
    let why = signer.sign(b"a message").await.unwrap_err();
    assert!(why.contains(&ours.to_string()), "{why}");
    assert!(!why.contains("SECRET"), "{why}");
}

#[tokio::test]
async fn a_signer_that_is_away_is_no_other_key() {
    let closed = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let port = closed.local_addr().unwrap().port();
    drop(closed);
    let at = format!("http://127.0.0.1:{port}/SECRET").parse().unwrap();
    let signer = Web3Signer::new(at, key(1).address(), None).unwrap();
    let why = signer.has_key().await.unwrap_err();
    assert!(
        why.contains(&port.to_string()) && !why.contains("SECRET"),
        "{why}"
    );
}

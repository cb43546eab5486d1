//! Tests Web3Signer against an imitation of its two routes, which requires a client certificate.

use std::path::Path;
use std::sync::Arc;

use axum::Router;
use axum::routing::{get, post};
use quorate_crypto::{EthereumKey, pem};
use quorate_http::ClientCertificate;
use quorate_signer::{KeySource, Web3SignerAt};
use quorate_testkit::servers::{Certificates, Issued};
use rustls::server::WebPkiClientVerifier;
use rustls::{RootCertStore, ServerConfig};
use tokio::net::{TcpListener, TcpStream};
use tokio_rustls::TlsAcceptor;
use tokio_rustls::server::TlsStream;

use crate::suite;

/// The public key of the secret 0x0101…, as ethers gives it.
const POINT: &str = "0x1b84c5567b126440995d3ed5aaba0565d71e1834604819ff9c17f5e9d5dd078f\
                     70beaf8f588b541507fed6a642c5ab42dfdf8120a7f639de5122d47a69a8e8d1";

fn own() -> EthereumKey {
    EthereumKey::from_bytes(&[1; 32]).unwrap()
}

pub(crate) struct Tls(pub(crate) TcpListener, pub(crate) TlsAcceptor);

impl axum::serve::Listener for Tls {
    type Io = TlsStream<TcpStream>;
    type Addr = ();

    async fn accept(&mut self) -> (Self::Io, ()) {
        loop {
            if let Ok(stream) = self.1.accept(self.0.accept().await.unwrap().0).await {
                return (stream, ());
            }
        }
    }

    fn local_addr(&self) -> std::io::Result<()> {
        Ok(())
    }
}

fn client_of(ca: &Certificates) -> Option<ClientCertificate> {
    let Issued { cert, key } = ca.client("node");
    Some(ClientCertificate { cert, key })
}

/// Lists [`POINT`], and signs with `key`.
async fn serve(ca: &Certificates, key: fn() -> EthereumKey) -> Web3SignerAt {
    let sign = async move |body: String| {
        let body: serde_json::Value = serde_json::from_str(&body).unwrap();
        let message = hex::decode(&body["data"].as_str().unwrap()[2..]).unwrap();
        format!("0x{}", hex::encode(key().sign(&message)))
    };
    let router = Router::new()
        .route(
            "/S3CRET/api/v1/eth1/publicKeys",
            get(format!("[\"0x03\", {POINT:?}]")),
        )
        .route(&format!("/S3CRET/api/v1/eth1/sign/{POINT}"), post(sign));
    let (mut roots, server) = (RootCertStore::empty(), ca.server("signer"));
    roots.add_parsable_certificates(pem::certificates(&ca.ca()).unwrap());
    let provider = std::sync::Arc::new(rustls::crypto::aws_lc_rs::default_provider());
    let clients = WebPkiClientVerifier::builder_with_provider(roots.into(), provider.clone());
    let config = ServerConfig::builder_with_provider(provider)
        .with_safe_default_protocol_versions()
        .unwrap()
        .with_client_cert_verifier(clients.build().unwrap())
        .with_single_cert(
            pem::certificates(&server.cert).unwrap(),
            pem::private_key(&server.key).unwrap(),
        );
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let endpoint = format!("https://{}/S3CRET", listener.local_addr().unwrap())
        .parse()
        .unwrap();
    tokio::spawn(
        axum::serve(Tls(listener, Arc::new(config.unwrap()).into()), router).into_future(),
    );
    Web3SignerAt {
        endpoint,
        ca_path: Some(ca.ca()),
        client: client_of(ca),
    }
}

#[tokio::test]
async fn web3signer_passes_the_suite_only_with_its_client_certificate() {
    let dir = tempfile::tempdir().unwrap();
    let [ca, other] = ["ca", "other"].map(|name| Certificates::new(&dir.path().join(name)));
    let open = |at: Web3SignerAt, key: EthereumKey| {
        KeySource::Web3Signer(at.into())
            .account_key(
                quorate_signer::Curve::Secp256k1,
                Some(key.address().into()),
                Path::new(""),
            )
            .unwrap()
    };
    let at = serve(&ca, own).await;
    suite::keccak_payments(&open(at.clone(), own())).await;
    let refused = open(at.clone(), own()).sign_digest(&[7; 32]).await;
    assert!(refused.unwrap_err().to_string().contains("Web3Signer"));
    suite::impostor(&open(at.clone(), suite::stranger())).await;
    suite::impostor(&open(serve(&ca, suite::stranger).await, own())).await;
    for client in [None, client_of(&other)] {
        suite::outage(
            &open(
                Web3SignerAt {
                    client,
                    ..at.clone()
                },
                own(),
            ),
            "127.0.0.1",
        )
        .await;
    }
    suite::outage(
        &open(
            Web3SignerAt {
                ca_path: Some(other.ca()),
                ..at
            },
            own(),
        ),
        "certificate",
    )
    .await;
}

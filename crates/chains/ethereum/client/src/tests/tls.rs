//! Tests endpoints with TLS. Their certificate must come from the configured CA, or from one of the
//! system's CAs.

use std::path::PathBuf;
use std::sync::Arc;

use rcgen::{BasicConstraints, CertificateParams, CertifiedIssuer, IsCa, KeyPair};
use rustls::ServerConfig;
use rustls::pki_types::PrivatePkcs8KeyDer;
use serde_json::json;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpListener;
use tokio::task::JoinSet;
use tokio_rustls::TlsAcceptor;

use super::super::encoding::Quantity;
use super::super::{Endpoint, Endpoints};
use quorate_chain::ChainError;

/// A server whose certificate a CA of its own made; its endpoint, and the CA's file.
async fn serve(dir: &tempfile::TempDir, tasks: &mut JoinSet<()>) -> (Endpoint, PathBuf) {
    let mut params = CertificateParams::default();
    params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
    let ca = CertifiedIssuer::self_signed(params, KeyPair::generate().unwrap()).unwrap();
    let ca_path = dir.path().join("ca.pem");
    std::fs::write(&ca_path, ca.pem()).unwrap();
    let key = KeyPair::generate().unwrap();
    let own = CertificateParams::new(["localhost".to_owned()]).unwrap();
    let own = own.signed_by(&key, &ca).unwrap();
    let provider = Arc::new(rustls::crypto::aws_lc_rs::default_provider());
    let config = ServerConfig::builder_with_provider(provider)
        .with_safe_default_protocol_versions()
        .unwrap()
        .with_no_client_auth()
        .with_single_cert(
            vec![own.der().clone()],
            PrivatePkcs8KeyDer::from(key.serialize_der()).into(),
        )
        .unwrap();
    let acceptor = TlsAcceptor::from(Arc::new(config));
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let port = listener.local_addr().unwrap().port();
    tasks.spawn(async move {
        loop {
            let (stream, _) = listener.accept().await.unwrap();
            let Ok(mut stream) = acceptor.accept(stream).await else {
                continue;
            };
            let mut question = [0; 4096];
            let _ = stream.read(&mut question).await;
            let body = r#"{"jsonrpc":"2.0","id":1,"result":"0x1"}"#;
            let head = format!("HTTP/1.1 200 OK\r\ncontent-length: {}\r\n\r\n", body.len());
            let _ = stream.write_all((head + body).as_bytes()).await;
            let _ = stream.shutdown().await;
        }
    });
    let endpoint = format!("https://localhost:{port}/").parse().unwrap();
    (endpoint, ca_path)
}

#[tokio::test]
async fn an_endpoint_is_believed_by_its_certificate() {
    let dir = tempfile::tempdir().unwrap();
    let mut tasks = JoinSet::new();
    let (endpoint, ca_path) = serve(&dir, &mut tasks).await;
    let ask = async |ca_path| {
        let all = Endpoints::new(vec![endpoint.clone()], ca_path).unwrap();
        all.ask::<Quantity>("eth_chainId", json!([])).await
    };
    assert_eq!(ask(Some(&*ca_path)).await, Ok(Quantity(1)));
    let why = ask(None).await.unwrap_err().to_string();
    assert!(why.contains("chain.ca_path"), "{why}");

    std::fs::write(&ca_path, "no certificate").unwrap();
    let refused = Endpoints::new(vec![endpoint], Some(&ca_path)).err();
    assert!(
        matches!(refused, Some(ChainError::Settings(_))),
        "{refused:?}"
    );
}

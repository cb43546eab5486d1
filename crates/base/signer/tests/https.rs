//! Tests the HTTP client that signers share with endpoints and webhooks: its CAs and its proxy.

use std::os::unix::fs::PermissionsExt as _;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::Arc;
use std::time::Duration;

use axum::Router;
use quorate_crypto::pem;
use quorate_http::{Endpoint, Http, Routes};
use quorate_testkit::servers::Certificates;
use rustls::sign::{CertifiedKey, SingleCertAndKey};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::{TcpListener, TcpStream};

use crate::web3signer::Tls;

/// Writes `STEM.crt` and `STEM.key`, and returns the first.
pub(crate) fn self_signed(stem: &Path, name: Option<&str>) -> PathBuf {
    let [cert, key] = ["crt", "key"].map(|it| stem.with_extension(it));
    let mut command = Command::new("openssl");
    command.args("req -x509 -nodes -newkey rsa:2048 -subj /CN=signer".split(' '));
    command.arg("-out").arg(&cert).arg("-keyout").arg(&key);
    if let Some(name) = name {
        command.args(["-addext", &format!("subjectAltName={name}")]);
    }
    assert!(command.output().unwrap().status.success());
    cert
}

/// Presents `cert`, signs with the key that is beside `owner`, and returns the server's address.
async fn serve(cert: &Path, owner: &Path) -> String {
    let key = owner.with_extension("key");
    std::fs::set_permissions(&key, std::fs::Permissions::from_mode(0o600)).unwrap();
    let key = rustls::crypto::aws_lc_rs::sign::any_supported_type(&pem::private_key(&key).unwrap());
    let pair = CertifiedKey::new(pem::certificates(cert).unwrap(), key.unwrap());
    let provider = std::sync::Arc::new(rustls::crypto::aws_lc_rs::default_provider());
    let config = rustls::ServerConfig::builder_with_provider(provider)
        .with_safe_default_protocol_versions()
        .unwrap()
        .with_no_client_auth()
        .with_cert_resolver(Arc::new(SingleCertAndKey::from(pair)));
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = listener.local_addr().unwrap().to_string();
    let router = Router::new().fallback("welcome");
    tokio::spawn(axum::serve(Tls(listener, Arc::new(config).into()), router).into_future());
    address
}

/// Checks that the answer or the error has these words.
async fn expect(address: &str, ca: Option<&Path>, words: &str) {
    let at: Endpoint = format!("https://{address}").parse().unwrap();
    let http = Http::trusting(ca, "--ca", Duration::from_secs(60)).unwrap();
    let said = format!("{:?}", http.get(&at, at.uri()).await);
    assert!(
        said.contains(words) && !said.contains("S3CRET"),
        "{words}: {said}"
    );
}

#[tokio::test]
#[ignore = "needs openssl"]
async fn a_self_signed_certificate_is_accepted_only_if_it_is_named_and_valid() {
    let dir = tempfile::tempdir().unwrap();
    let [named, bare, elsewhere] = &[
        ("a", Some("IP:127.0.0.1")),
        ("b", None),
        ("c", Some("DNS:other.invalid")),
    ]
    .map(|(stem, name)| self_signed(&dir.path().join(stem), name));
    let (expired, key) = (
        &dir.path().join("d.crt"),
        rcgen::KeyPair::generate().unwrap(),
    );
    let mut params = rcgen::CertificateParams::new(["127.0.0.1".to_owned()]).unwrap();
    params.is_ca = rcgen::IsCa::Ca(rcgen::BasicConstraints::Unconstrained);
    params.not_after = rcgen::date_time_ymd(2020, 1, 1);
    std::fs::write(expired, params.self_signed(&key).unwrap().pem()).unwrap();
    std::fs::write(expired.with_extension("key"), key.serialize_pem()).unwrap();
    let authority = Certificates::new(dir.path());
    let (ca, client) = (&authority.ca(), &authority.client("client").cert);
    for (cert, owner, trusted, words) in [
        (named, named, named, "welcome"),
        (bare, bare, bare, "welcome"),
        (named, named, bare, "name it with --ca"),
        (named, bare, named, "BadSignature"),
        (elsewhere, elsewhere, elsewhere, "not valid for name"),
        (expired, expired, expired, "expired"),
        (client, client, ca, "invalid peer certificate"),
    ] {
        expect(&serve(cert, owner).await, Some(trusted), words).await;
    }
}

/// Connects the user `me` to this test's server, and only if it asks for `signer.invalid`.
async fn proxy(listener: TcpListener, server: String) {
    loop {
        let (mut client, mut head) = (listener.accept().await.unwrap().0, String::new());
        while !head.ends_with("\r\n\r\n") {
            head.push(client.read_u8().await.unwrap().into());
        }
        if !head.starts_with("CONNECT signer.invalid:443 ") || !head.contains("Basic bWU6UzNDUkVU")
        {
            client.write_all(b"HTTP/1.1 407 No\r\n\r\n").await.unwrap();
            continue;
        }
        client.write_all(b"HTTP/1.1 200 OK\r\n\r\n").await.unwrap();
        let mut server = TcpStream::connect(&server).await.unwrap();
        tokio::spawn(async move { tokio::io::copy_bidirectional(&mut client, &mut server).await });
    }
}

/// The client reads the environment, so its half of this test runs in a second process.
#[tokio::test]
#[ignore = "needs openssl"]
async fn a_proxy_is_used_except_for_loopback_and_an_empty_root_store_is_named() {
    if let Ok(server) = std::env::var("QUORATE_TEST_SERVER") {
        let ca = Some(Path::new("tls.crt"));
        expect("signer.invalid", ca, "welcome").await;
        expect("signer.invalid:1", ca, "in HTTPS_PROXY did not connect").await;
        expect(&server, ca, "welcome").await;
        return expect(&server, None, "Install the package ca-certificates").await;
    }
    let dir = tempfile::tempdir().unwrap();
    let cert = self_signed(
        &dir.path().join("tls"),
        Some("DNS:signer.invalid,IP:127.0.0.1"),
    );
    let (server, listener) = (
        serve(&cert, &cert).await,
        TcpListener::bind("127.0.0.1:0").await.unwrap(),
    );
    let url = format!("http://me:S3CRET@{}", listener.local_addr().unwrap());
    tokio::spawn(proxy(listener, server.clone()));
    let mut command = tokio::process::Command::new(std::env::current_exe().unwrap());
    command
        .args(["--ignored", "a_proxy_is_used"])
        .current_dir(dir.path())
        .env_clear();
    command
        .env("QUORATE_TEST_SERVER", server)
        .env("HTTPS_PROXY", url)
        .env("SSL_CERT_FILE", "missing");
    let said = String::from_utf8(command.output().await.unwrap().stdout).unwrap();
    assert!(said.contains(" 1 passed"), "{said}");
}

/// Nothing is contacted here.
#[test]
fn no_proxy_exempts_domains_and_networks() {
    let route = |proxy: &str, exempt: &str, url: &str| {
        let routes = Routes::new(|name| match name {
            "https_proxy" => Some(proxy.into()),
            "NO_PROXY" => Some(exempt.into()),
            _ => None,
        });
        routes
            .proxy_for(&url.parse().unwrap())
            .map(|it| it.is_some())
    };
    for (exempt, url, is_proxied) in [
        ("", "https://a.test", true),
        ("", "http://a.test", false),
        ("", "https://LOCALHOST:1", false),
        ("", "https://[::1]", false),
        ("*", "https://192.0.2.1", false),
        ("b.test, .A.test", "https://x.a.test", false),
        ("a.test,", "https://data.test", true),
        ("a.test:443", "https://a.test", false),
        ("a.test:443", "https://a.test:9000", true),
        ("192.0.2.0/25", "https://192.0.2.127", false),
        (
            "192.0.2.0/25,2.128,192.0.2.129",
            "https://192.0.2.128",
            true,
        ),
        ("2001:db8::/32", "https://[2001:db8::1]", false),
    ] {
        assert_eq!(
            route("proxy.test:3128", exempt, url),
            Ok(is_proxied),
            "{exempt} {url}"
        );
        assert_eq!(
            route("socks5://proxy.test", exempt, url).is_err(),
            is_proxied
        );
        assert_eq!(route("", exempt, url), Ok(false));
    }
}

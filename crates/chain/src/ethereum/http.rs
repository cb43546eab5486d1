//! Sends JSON over HTTP/1.1 to Ethereum nodes and to signers. Like the rest of Quorate, it supports
//! only TLS 1.3.

use std::error::Error;
use std::io;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use http::header::{CONTENT_TYPE, RETRY_AFTER, USER_AGENT};
use http::{Method, Request, StatusCode, Uri};
use http_body_util::{BodyExt, Full, Limited};
use hyper_rustls::{HttpsConnector, HttpsConnectorBuilder};
use hyper_util::client::legacy::Client;
use hyper_util::client::legacy::connect::HttpConnector;
use hyper_util::rt::{TokioExecutor, TokioTimer};
use quorate_crypto::pem;
use rustls::version::TLS13;
use rustls::{CertificateError, ClientConfig, RootCertStore};
use tokio::time::timeout;

use super::endpoint::Endpoint;
use crate::api::ChainError;

/// Some firewalls answer 403 to a request without a `User-Agent`.
const AGENT: &str = concat!("quorate/", env!("CARGO_PKG_VERSION"));

/// How long one answer may take. The engine waits 10 s, and there may be a second endpoint
/// to ask.
const ANSWER: Duration = Duration::from_secs(4);

/// The most bytes in an answer: a block with many transactions has some 100,000.
const MOST: usize = 8 << 20;

/// Speaks to servers whose certificates are good.
pub(super) struct Http(Client<HttpsConnector<HttpConnector>, Full<Bytes>>);

/// What came back.
#[derive(Debug)]
pub(super) struct Answer {
    pub(super) status: StatusCode,
    /// How long not to ask again, if it says so.
    pub(super) retry_after: Option<Duration>,
    pub(super) body: Bytes,
}

impl Http {
    /// Trusts the CA certificates in a file, or the system's.
    pub(super) fn new(ca_path: Option<&Path>) -> Result<Self, ChainError> {
        let mut roots = RootCertStore::empty();
        match ca_path {
            Some(path) => {
                let bad = |why: String| {
                    ChainError::Settings(format!("chain.ca_path or --rpc-ca-path: {why}"))
                };
                for ca in pem::certificates(path).map_err(|error| bad(error.to_string()))? {
                    let added = roots.add(ca);
                    added
                        .map_err(|_| bad(format!("{} is not a CA certificate", path.display())))?;
                }
            }
            // Those that cannot be read are missed when a server needs them.
            None => {
                roots.add_parsable_certificates(rustls_native_certs::load_native_certs().certs);
            }
        }
        let provider = Arc::new(rustls::crypto::aws_lc_rs::default_provider());
        let config = ClientConfig::builder_with_provider(provider)
            .with_protocol_versions(&[&TLS13])
            .map_err(|error| ChainError::Settings(error.to_string()))?
            .with_root_certificates(roots)
            .with_no_client_auth();
        let connector = HttpsConnectorBuilder::new()
            .with_tls_config(config)
            .https_or_http()
            .enable_http1()
            .build();
        let client = Client::builder(TokioExecutor::new())
            .pool_timer(TokioTimer::new())
            .build(connector);
        Ok(Self(client))
    }

    /// Posts JSON with an endpoint's credentials. An error never repeats the URL, because
    /// its path may hold a key.
    pub(super) async fn post(
        &self,
        to: &Endpoint,
        url: &Uri,
        json: String,
    ) -> Result<Answer, String> {
        self.ask(Method::POST, to, url, json).await
    }

    /// Gets what is at a URL, in the same way.
    pub(super) async fn get(&self, from: &Endpoint, url: &Uri) -> Result<Answer, String> {
        self.ask(Method::GET, from, url, String::new()).await
    }

    async fn ask(
        &self,
        method: Method,
        endpoint: &Endpoint,
        url: &Uri,
        json: String,
    ) -> Result<Answer, String> {
        let mut request = Request::builder()
            .method(method)
            .uri(url)
            .header(CONTENT_TYPE, "application/json")
            .header(USER_AGENT, AGENT)
            .body(Full::from(json))
            .map_err(|error| error.to_string())?;
        request.headers_mut().extend(endpoint.headers().clone());
        let answered = async {
            let response = self.0.request(request).await.map_err(|e| words(&e))?;
            let (head, body) = response.into_parts();
            let body = Limited::new(body, MOST).collect().await;
            let seconds = head.headers.get(RETRY_AFTER).and_then(|v| v.to_str().ok());
            Ok(Answer {
                status: head.status,
                retry_after: seconds
                    .and_then(|s| s.parse().ok())
                    .map(Duration::from_secs),
                body: body.map_err(|error| words(&*error))?.to_bytes(),
            })
        };
        let late = |_| Err(format!("no answer within {} s", ANSWER.as_secs()));
        timeout(ANSWER, answered).await.unwrap_or_else(late)
    }
}

/// What went wrong, down to its cause.
fn words(error: &(dyn Error + 'static)) -> String {
    let mut last = error;
    loop {
        if let Some(error) = last.downcast_ref() {
            return tls_words(error);
        }
        // The source of such an error is that of the one in it.
        let inner = last
            .downcast_ref::<io::Error>()
            .and_then(io::Error::get_ref);
        match inner
            .map(|inner| inner as &(dyn Error + 'static))
            .or(last.source())
        {
            Some(inner) => last = inner,
            None => return last.to_string(),
        }
    }
}

fn tls_words(error: &rustls::Error) -> String {
    use rustls::Error::{AlertReceived, InvalidCertificate, PeerIncompatible};
    match error {
        InvalidCertificate(CertificateError::UnknownIssuer) => {
            "its TLS certificate is not signed by a CA that is trusted here. Name the CA's \
             certificate with chain.ca_path in a node's configuration, or with --rpc-ca-path on \
             the command line"
                .into()
        }
        PeerIncompatible(_) | AlertReceived(rustls::AlertDescription::ProtocolVersion) => {
            format!("it does not support TLS 1.3, which is required ({error})")
        }
        _ => error.to_string(),
    }
}

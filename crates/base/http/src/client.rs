//! Sends JSON over HTTP/1.1 to endpoints, signers and webhooks. Like the rest of Quorate, it
//! supports only TLS 1.3.

use std::error::Error;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use http::header::{CONTENT_TYPE, RETRY_AFTER, USER_AGENT};
use http::{HeaderMap, HeaderValue, Method, Request, StatusCode, Uri};
use http_body_util::{BodyExt, Full, Limited};
use hyper_rustls::{HttpsConnector, HttpsConnectorBuilder};
use hyper_util::client::legacy::Client;
use hyper_util::rt::{TokioExecutor, TokioTimer};
use quorate_crypto::pem;
use rustls::version::TLS13;
use rustls::{CertificateError, ClientConfig};
use tokio::time::timeout;

use super::endpoint::Endpoint;
use super::proxy::Routes;
use super::trust::Trust;

/// Some firewalls answer 403 to a request without a `User-Agent`.
const AGENT: &str = concat!("quorate/", env!("CARGO_PKG_VERSION"));

/// The most bytes in an answer: a block with many transactions has some 100,000.
const MOST: usize = 8 << 20;

/// An idle connection is closed before the server closes it, which `bitcoind` does after 30 s.
const IDLE: Duration = Duration::from_secs(25);

/// An HTTP client that verifies the TLS certificates of servers. It follows no redirects.
#[derive(Debug)]
pub struct Http {
    client: Client<HttpsConnector<Routes>, Full<Bytes>>,
    /// It opens a new connection for each request.
    unpooled: Client<HttpsConnector<Routes>, Full<Bytes>>,
    /// The setting that names the CA certificates, for error messages.
    setting: &'static str,
    patience: Duration,
}

/// The PEM files with which a client authenticates itself in the TLS handshake.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ClientCertificate {
    /// The TLS certificate.
    pub cert: PathBuf,
    /// Its private key.
    pub key: PathBuf,
}

/// What came back.
#[derive(Debug)]
pub struct Answer {
    /// The HTTP status.
    pub status: StatusCode,
    /// How long not to ask again, if it says so.
    pub retry_after: Option<Duration>,
    /// The headers.
    pub headers: HeaderMap,
    /// The body.
    pub body: Bytes,
}

impl Http {
    /// Trusts the CA certificates in a file, or the system's. Errors call that file `setting`. A
    /// request fails if its answer takes longer than `patience`.
    ///
    /// # Errors
    /// A description of why the file cannot be used.
    pub fn trusting(
        ca_path: Option<&Path>,
        setting: &'static str,
        patience: Duration,
    ) -> Result<Self, String> {
        Self::presenting(ca_path, None, setting, patience)
    }

    /// Like [`Http::trusting`], and presents `own` to a server that asks for a TLS certificate.
    ///
    /// # Errors
    /// A description of why a file cannot be used.
    pub fn presenting(
        ca_path: Option<&Path>,
        own: Option<&ClientCertificate>,
        setting: &'static str,
        patience: Duration,
    ) -> Result<Self, String> {
        let connector = HttpsConnectorBuilder::new()
            .with_tls_config(tls_config(ca_path, own, setting)?)
            .https_or_http()
            .enable_http1()
            .wrap_connector(Routes::new(|name| std::env::var(name).ok()));
        let client = Client::builder(TokioExecutor::new())
            .pool_timer(TokioTimer::new())
            .pool_idle_timeout(IDLE)
            .build(connector.clone());
        Ok(Self {
            client,
            setting,
            patience,
            unpooled: Client::builder(TokioExecutor::new())
                .pool_max_idle_per_host(0)
                .build(connector),
        })
    }

    /// Like [`Self::post_with`], for a request that is harmless when it arrives twice. A server may close
    /// an idle connection at any moment, so the request is then repeated once on a new one. `limits` are
    /// the most bytes of the answer, and its time.
    pub async fn post_repeatable(
        &self,
        to: &Endpoint,
        mut headers: HeaderMap,
        json: String,
        limits: (usize, Duration),
    ) -> Result<Answer, String> {
        headers.extend(to.headers().clone());
        self.exchange(
            request(Method::POST, headers, to.uri(), json)?,
            limits,
            true,
        )
        .await
    }

    /// Posts JSON with an endpoint's credentials. An error never repeats the URL, because
    /// its path may hold a key.
    pub async fn post(&self, to: &Endpoint, url: &Uri, json: String) -> Result<Answer, String> {
        self.send(request(Method::POST, to.headers().clone(), url, json)?)
            .await
    }

    /// Posts JSON to an endpoint's own URL, with its credentials and with additional headers.
    ///
    /// # Errors
    /// A description of why no answer came. It never repeats the URL.
    pub async fn post_with(
        &self,
        to: &Endpoint,
        mut headers: HeaderMap,
        json: String,
    ) -> Result<Answer, String> {
        headers.extend(to.headers().clone());
        self.send(request(Method::POST, headers, to.uri(), json)?)
            .await
    }

    /// Gets what is at a URL, in the same way.
    pub async fn get(&self, from: &Endpoint, url: &Uri) -> Result<Answer, String> {
        self.send(request(
            Method::GET,
            from.headers().clone(),
            url,
            String::new(),
        )?)
        .await
    }

    /// Sends any request.
    ///
    /// # Errors
    /// A description of why no answer came. It never repeats the URL.
    pub async fn send(&self, request: Request<Bytes>) -> Result<Answer, String> {
        self.exchange(request, (MOST, self.patience), false).await
    }

    async fn exchange(
        &self,
        request: Request<Bytes>,
        (most, patience): (usize, Duration),
        repeats: bool,
    ) -> Result<Answer, String> {
        let mut request = request.map(Full::new);
        request
            .headers_mut()
            .entry(USER_AGENT)
            .or_insert(HeaderValue::from_static(AGENT));
        let words = |error: &(dyn Error + 'static)| root_cause(error, self.setting);
        let answered = async {
            let response = match self.client.request(request.clone()).await {
                Err(error) if repeats && !error.is_connect() => {
                    self.unpooled.request(request).await
                }
                response => response,
            };
            let (head, body) = response.map_err(|e| words(&e))?.into_parts();
            let body = Limited::new(body, most).collect().await;
            let seconds = head.headers.get(RETRY_AFTER).and_then(|v| v.to_str().ok());
            Ok(Answer {
                status: head.status,
                retry_after: seconds
                    .and_then(|s| s.parse().ok())
                    .map(Duration::from_secs),
                body: body.map_err(|error| words(&*error))?.to_bytes(),
                headers: head.headers,
            })
        };
        let late = |_| Err(format!("no answer within {} s", patience.as_secs()));
        timeout(patience, answered).await.unwrap_or_else(late)
    }
}

/// A connector for gRPC over TLS, which verifies servers and uses proxies as [`Http`] does.
///
/// # Errors
/// A description of why a file cannot be used.
pub fn http2_connector(
    ca_path: Option<&Path>,
    own: Option<&ClientCertificate>,
    setting: &'static str,
) -> Result<HttpsConnector<Routes>, String> {
    let mut config = tls_config(ca_path, own, setting)?;
    config.alpn_protocols = vec![b"h2".to_vec()];
    let routes = Routes::new(|name| std::env::var(name).ok());
    Ok(HttpsConnector::from((routes, config)))
}

fn tls_config(
    ca_path: Option<&Path>,
    own: Option<&ClientCertificate>,
    setting: &'static str,
) -> Result<ClientConfig, String> {
    let provider = Arc::new(rustls::crypto::aws_lc_rs::default_provider());
    let trust = Trust::load(ca_path, setting, &provider)?;
    let config = ClientConfig::builder_with_provider(provider)
        .with_protocol_versions(&[&TLS13])
        .map_err(|error| error.to_string())?
        .dangerous()
        .with_custom_certificate_verifier(trust);
    Ok(match own {
        None => config.with_no_client_auth(),
        Some(ClientCertificate { cert, key }) => {
            let chain = pem::certificates(cert).map_err(|error| error.to_string())?;
            let private = pem::private_key(key).map_err(|error| error.to_string())?;
            let config = config.with_client_auth_cert(chain, private);
            config.map_err(|why| {
                format!(
                    "{} is not the key of {}: {why}",
                    key.display(),
                    cert.display()
                )
            })?
        }
    })
}

fn request(
    method: Method,
    headers: HeaderMap,
    url: &Uri,
    json: String,
) -> Result<Request<Bytes>, String> {
    let mut request = Request::builder()
        .method(method)
        .uri(url)
        .header(CONTENT_TYPE, "application/json")
        .body(Bytes::from(json))
        .map_err(|error| error.to_string())?;
    request.headers_mut().extend(headers);
    Ok(request)
}

/// What went wrong, down to its cause. `setting` is how a user names the CA certificates.
pub fn root_cause(error: &(dyn Error + 'static), setting: &str) -> String {
    let mut last = error;
    loop {
        if let Some(error) = last.downcast_ref() {
            return tls_words(error, setting);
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

fn tls_words(error: &rustls::Error, setting: &str) -> String {
    use rustls::Error::{AlertReceived, InvalidCertificate, PeerIncompatible};
    match error {
        InvalidCertificate(CertificateError::UnknownIssuer) => format!(
            "its TLS certificate is not signed by a CA that is trusted here. Name the CA's \
             certificate with {setting}"
        ),
        PeerIncompatible(_) | AlertReceived(rustls::AlertDescription::ProtocolVersion) => {
            format!("it does not support TLS 1.3, which is required ({error})")
        }
        AlertReceived(rustls::AlertDescription::CertificateRequired) => {
            "it requires a TLS client certificate, and none was presented".into()
        }
        rustls::Error::General(why) => why.clone(),
        _ => error.to_string(),
    }
}

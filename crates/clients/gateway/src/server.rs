//! Accepts connections, terminates TLS, enforces the limits on requests, and adds the headers
//! that every answer has.

mod queue;
mod stall;

use std::convert::Infallible;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use axum::body::{Body, Bytes, to_bytes};
use axum::extract::{DefaultBodyLimit, Request, State};
use axum::http::{HeaderValue, StatusCode, header};
use axum::middleware::{Next, from_fn, from_fn_with_state};
use axum::response::{IntoResponse as _, Response};
use axum::{Extension, Router};
use futures_util::future::BoxFuture;
use hyper_util::rt::{TokioIo, TokioTimer};
use hyper_util::service::TowerToHyperService;
use rustls::pki_types::pem::PemObject as _;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use rustls::server::WebPkiClientVerifier;
use rustls::{RootCertStore, ServerConfig};
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::{TcpListener, TcpStream};
use tokio::task::JoinSet;
use tokio::time::timeout;
use tokio_rustls::TlsAcceptor;
use tower::Layer as _;

use self::stall::Impatient;
use quorate_protocol::reasons;

use crate::access::{self, Access, Named, Shown, Site};
use crate::error::Problem;
use crate::node::Caller;
use crate::sessions::Sessions;
use crate::{api, pages};

/// The most connections at once; more wait.
const MOST_CONNECTIONS: usize = 900;

/// With more connections than these, none is kept for a further request.
const MOST_KEPT_ALIVE: usize = 768;

/// How long a handshake, the head of a request, and its body may take.
const SLOWEST: Duration = Duration::from_secs(10);

/// How long a client may leave an answer unread before its connection is closed.
const UNREAD: Duration = Duration::from_secs(30);

/// The most bytes in a request's body: a statement of 24 KiB in base64 fits.
const MAX_BODY_LEN: usize = 64 * 1024;

/// The paths that take long lists or a spreadsheet. Their bodies are read only after the caller
/// is authenticated, so that strangers cannot fill the gateway's memory.
const BULK_PATHS: [&str; 19] = [
    "/v1/requests",
    "/v1/requests/rows",
    "/v1/requests/runs",
    "/v1/runs/review",
    "/v1/runs/search",
    "/again",
    "/v1/requests/matches",
    "/v1/requests/review",
    "/v1/requests/answers",
    "/v1/requests/approvals",
    "/v1/requests/overrules",
    "/v1/requests/cancellations",
    "/challenge",
    "/review",
    "/confirm",
    "/upload",
    "/calls",
    "/payees",
    "/payee-list-challenge",
];

/// The most bytes in a body for those paths. The form that confirms 20,000 payments fits.
const MAX_BULK_LEN: usize = 16 << 20;

/// How long such a body may take.
const SLOWEST_BULK: Duration = Duration::from_secs(60);

const HEADERS: [(&str, &str); 5] = [
    (
        "content-security-policy",
        "default-src 'none'; script-src 'self'; style-src 'self'; img-src 'self'; connect-src 'self'; form-action 'self'; base-uri 'none'; frame-ancestors 'none'",
    ),
    ("x-content-type-options", "nosniff"),
    // With less, a browser would not name the origin of our own forms.
    ("referrer-policy", "same-origin"),
    ("cross-origin-resource-policy", "same-origin"),
    ("cache-control", "no-store"),
];

/// TLS 1.3 towards callers.
#[derive(Clone)]
pub struct Tls(TlsAcceptor);

impl Tls {
    /// From PEM texts. With a `clients_ca`, callers may show a certificate by it.
    ///
    /// # Errors
    /// Which of them is no good, and why.
    pub fn new(chain: &str, key: &str, clients_ca: Option<&str>) -> Result<Self, String> {
        let certificates = |what: &str, pem: &str| {
            let all: Result<Vec<_>, _> = CertificateDer::pem_slice_iter(pem.as_bytes()).collect();
            all.ok()
                .filter(|all| !all.is_empty())
                .ok_or_else(|| format!("{what} is not a valid TLS certificate in PEM format"))
        };
        let provider = Arc::new(rustls::crypto::aws_lc_rs::default_provider());
        let clients = match clients_ca {
            None => WebPkiClientVerifier::no_client_auth(),
            Some(pem) => {
                let mut roots = RootCertStore::empty();
                roots.add_parsable_certificates(certificates("clients_ca_path", pem)?);
                WebPkiClientVerifier::builder_with_provider(roots.into(), provider.clone())
                    .allow_unauthenticated()
                    .build()
                    .map_err(|error| format!("the clients' CA: {error}"))?
            }
        };
        let key = PrivateKeyDer::from_pem_slice(key.as_bytes())
            .map_err(|_| "key_path is not a valid private key in PEM format")?;
        let config = ServerConfig::builder_with_provider(provider)
            .with_protocol_versions(&[&rustls::version::TLS13])
            .map_err(|error| format!("TLS 1.3 is not available: {error}"))?
            .with_client_cert_verifier(clients)
            .with_single_cert(certificates("cert_path", chain)?, key)
            .map_err(|error| format!("the TLS certificate and the key do not match: {error}"))?;
        Ok(Self(Arc::new(config).into()))
    }
}

/// Pages and API.
pub struct Gateway {
    /// Who may call.
    pub access: Access,
    /// None only on loopback.
    pub tls: Option<Tls>,
    /// Where Jaeger's pages are.
    pub jaeger_url: Option<String>,
}

impl Gateway {
    /// Serves until it is dropped.
    pub fn serve(self, listener: TcpListener) -> BoxFuture<'static, Infallible> {
        // An `async fn` would be compiled in each crate that awaits it, with that crate's optimisation.
        Box::pin(self.accept_connections(listener))
    }

    async fn accept_connections(self, listener: TcpListener) -> Infallible {
        let site = Arc::new(Site {
            access: self.access,
            is_tls: self.tls.is_some(),
            jaeger_url: self.jaeger_url,
            sessions: Sessions::new(
                listener.local_addr().map_or(0, |addr| addr.port()),
                self.tls.is_some(),
            ),
        });
        let router = api::routes()
            .merge(pages::routes())
            .fallback(async || {
                Problem::new(
                    StatusCode::NOT_FOUND,
                    reasons::NO_SUCH_ROUTE,
                    "there is nothing at this path",
                )
            })
            .layer(DefaultBodyLimit::max(MAX_BULK_LEN))
            .layer(from_fn(bulk))
            .layer(from_fn_with_state(Arc::default(), queue::wait))
            .layer(from_fn(navigable))
            .layer(from_fn_with_state(site.clone(), access::admit))
            .merge(pages::assets())
            .merge(pages::sign_in::routes())
            .layer(from_fn_with_state(site.clone(), frame))
            .with_state(site);
        let open = Arc::new(AtomicUsize::new(0));
        let router = Router::new()
            .fallback_service(router)
            .layer(from_fn(access::find_account))
            .layer(from_fn_with_state(open.clone(), make_room));
        let mut connections = JoinSet::new();
        loop {
            open.store(connections.len(), Ordering::Relaxed);
            tokio::select! {
                Some(_) = connections.join_next() => {}
                accepted = listener.accept(), if connections.len() < MOST_CONNECTIONS => match accepted {
                    Ok((stream, _)) => {
                        connections.spawn(connect(stream, self.tls.clone(), router.clone()));
                    }
                    Err(error) => {
                        // Manual: The gateway could not accept a connection, because the operating
                        // system returned an error.
                        tracing::warn!(%error, "gateway.accept_failed");
                        tokio::time::sleep(Duration::from_secs(1)).await;
                    }
                },
            }
        }
    }
}

async fn connect(stream: TcpStream, tls: Option<Tls>, router: Router) {
    quorate_net::tune(&stream);
    let stream = Impatient::new(stream, UNREAD);
    let Some(Tls(acceptor)) = tls else {
        return speak(stream, Shown(None), router).await;
    };
    // TLS itself tells a client why its handshake failed.
    if let Ok(Ok(stream)) = timeout(SLOWEST, acceptor.accept(stream)).await {
        let chain = stream.get_ref().1.peer_certificates().unwrap_or_default();
        let shown = Shown(chain.first().map(|leaf| blake3::hash(leaf)));
        speak(stream, shown, router).await;
    }
}

async fn speak(
    stream: impl AsyncRead + AsyncWrite + Send + Unpin + 'static,
    shown: Shown,
    router: Router,
) {
    let service = TowerToHyperService::new(Extension(shown).layer(router));
    // A caller that disconnects is not worth a log line.
    let _ = hyper::server::conn::http1::Builder::new()
        .timer(TokioTimer::new())
        .header_read_timeout(SLOWEST)
        .max_buf_size(MAX_BODY_LEN)
        .serve_connection(TokioIo::new(stream), service)
        .with_upgrades()
        .await;
}

/// Reads a request's body within the limits.
async fn read_body(body: Body, most: usize, slowest: Duration) -> Result<Bytes, Problem> {
    match timeout(slowest, to_bytes(body, most)).await {
        Ok(Ok(body)) => Ok(body),
        Ok(Err(_)) => Err(Problem::new(
            StatusCode::PAYLOAD_TOO_LARGE,
            "TOO_LARGE",
            format!("the request's body is larger than the limit of {most} bytes"),
        )),
        Err(_) => Err(Problem::new(
            StatusCode::REQUEST_TIMEOUT,
            "TOO_SLOW",
            format!(
                "the request's body did not arrive within {} s",
                slowest.as_secs()
            ),
        )),
    }
}

/// Passes a request on once its body has been read.
async fn whole(request: Request, next: Next, most: usize, slowest: Duration) -> Response {
    let (parts, body) = request.into_parts();
    match read_body(body, most, slowest).await {
        Ok(body) => next.run(Request::from_parts(parts, Body::from(body))).await,
        Err(problem) => problem.into_response(),
    }
}

/// Closes a connection after its answer while many are open. Callers that keep their connections
/// could otherwise hold all of them, and no stop would be accepted.
async fn make_room(State(open): State<Arc<AtomicUsize>>, request: Request, next: Next) -> Response {
    let mut response = next.run(request).await;
    if open.load(Ordering::Relaxed) > MOST_KEPT_ALIVE
        && response.status() != StatusCode::SWITCHING_PROTOCOLS
    {
        let close = HeaderValue::from_static("close");
        response.headers_mut().insert(header::CONNECTION, close);
    }
    response
}

/// Reads the bodies that [`frame`] has left unread.
async fn bulk(request: Request, next: Next) -> Response {
    match BULK_PATHS.contains(&request.uri().path()) {
        true => whole(request, next, MAX_BULK_LEN, SLOWEST_BULK).await,
        false => next.run(request).await,
    }
}

/// Gives a request its navigation, and the response too, which may become an error page.
async fn navigable(caller: Extension<Arc<Caller>>, request: Request, next: Next) -> Response {
    let (mut parts, body) = request.into_parts();
    let frame = pages::Frame::new(caller.0, &parts);
    parts.extensions.insert(frame.clone());
    let answer = next.run(Request::from_parts(parts, body));
    let mut response = frame.in_zone(answer).await;
    response.extensions_mut().insert(frame);
    response
}

/// Gives a page an `ETag`, and leaves its body out if the browser has that version.
async fn tagged(page: Response, known: Option<String>) -> Response {
    let (parts, body) = page.into_parts();
    let body = match to_bytes(body, usize::MAX).await {
        Ok(body) => body,
        Err(error) => return Problem::internal(error).into_response(),
    };
    let tag = format!("\"{:.32}\"", blake3::hash(&body).to_hex());
    // `Server-Timing` is the only header of its own page that a script can read.
    let headers = [
        ("server-timing", format!("etag;desc={tag}")),
        ("etag", tag.clone()),
    ];
    match known.is_some_and(|it| it.contains(&tag)) {
        true => (StatusCode::NOT_MODIFIED, headers).into_response(),
        false => (parts, headers, Body::from(body)).into_response(),
    }
}

/// Reads a request whole, and gives every error one shape: JSON under `/v1`, else a page.
async fn frame(State(site): State<Arc<Site>>, request: Request, next: Next) -> Response {
    let path = request.uri().path().to_owned();
    let is_api = path.starts_with("/v1/");
    let is_safe = request.method().is_safe();
    let named = request.extensions().get::<Named>();
    let whole_uri = named.map_or(request.uri(), |it| &it.uri).clone();
    let form =
        access::text(request.headers(), header::REFERER).and_then(pages::problem::page_of_form);
    let known = access::text(request.headers(), header::IF_NONE_MATCH).map(str::to_owned);
    let mut response = match BULK_PATHS.contains(&path.as_str()) {
        true => next.run(request).await,
        false => whole(request, next, MAX_BODY_LEN, SLOWEST).await,
    };
    let (status, frame) = (
        response.status(),
        response.extensions_mut().remove::<pages::Frame>(),
    );
    if status.is_client_error() && response.extensions().get::<Problem>().is_none() {
        // The router's and the extractors' own refusals.
        let said = to_bytes(response.into_body(), MAX_BODY_LEN)
            .await
            .unwrap_or_default();
        response = match status {
            StatusCode::METHOD_NOT_ALLOWED => Problem::new(
                status,
                "WRONG_METHOD",
                "this path does not accept this HTTP method",
            ),
            _ => Problem::invalid(String::from_utf8_lossy(&said)),
        }
        .into_response();
    }
    if !is_api && let Some(problem) = response.extensions().get::<Problem>() {
        response = pages::problem::page(
            &site,
            frame.as_ref(),
            problem,
            is_safe,
            &whole_uri,
            form.as_ref(),
        );
    } else if !is_api && is_safe && status == StatusCode::OK {
        response = tagged(response, known).await;
    }
    for (name, value) in HEADERS {
        response
            .headers_mut()
            .insert(name, HeaderValue::from_static(value));
    }
    response
}

#[cfg(test)]
mod tests {
    use tower::ServiceExt as _;

    use super::*;

    #[tokio::test]
    async fn a_connection_is_closed_after_its_answer_only_while_many_are_open() {
        for (open, closes) in [(MOST_KEPT_ALIVE, false), (MOST_KEPT_ALIVE + 1, true)] {
            let open = Arc::new(AtomicUsize::new(open));
            let router = Router::new()
                .fallback(async || "")
                .layer(from_fn_with_state(open, make_room));
            let response = router.oneshot(Request::new(Body::empty())).await.unwrap();
            assert_eq!(response.headers().contains_key(header::CONNECTION), closes);
        }
    }
}

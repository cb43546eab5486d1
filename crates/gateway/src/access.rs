//! Authenticates callers by a token in the `Authorization` header or in a cookie, or by a TLS
//! client certificate. Each caller stands for one TLS certificate that the node knows.

use std::collections::HashMap;
use std::io;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use axum::Form;
use axum::extract::{Query, Request, State};
use axum::http::{HeaderMap, Method, StatusCode, Uri, header};
use axum::middleware::Next;
use axum::response::{IntoResponse as _, Redirect, Response};
use blake3::{Hash, hash};
use quorate_protocol::ids::check_cluster_name;
use rustls::pki_types::CertificateDer;
use rustls::pki_types::pem::PemObject as _;
use serde::Deserialize;

use crate::error::Problem;
use crate::node::Caller;

/// The minimum length of a token. It is long because nothing limits how often one can guess.
pub const LEAST_TOKEN_LEN: usize = 32;

/// 192 random bits.
///
/// # Errors
/// When the system gives no randomness.
pub fn new_token() -> io::Result<String> {
    let mut bytes = [0; 24];
    getrandom::fill(&mut bytes).map_err(|error| io::Error::other(error.to_string()))?;
    Ok(hex::encode(bytes))
}

/// The digest of the client certificate that a connection has shown.
#[derive(Clone, Copy)]
pub(crate) struct Shown(pub(crate) Option<Hash>);

/// Who may call. Secrets are looked up by their digests, so timing tells nothing of them.
#[derive(Default)]
pub struct Access {
    tokens: HashMap<Hash, Arc<Caller>>,
    certificates: HashMap<Hash, Arc<Caller>>,
    /// The token of a link that was not used yet, and the one that it is exchanged for.
    link: Mutex<Option<(Hash, String)>>,
}

impl Access {
    /// Lets whoever has a token call.
    ///
    /// # Errors
    /// When it is too short, does not fit into a header, or is another caller's.
    pub fn allow_token(&mut self, token: &str, node: Arc<Caller>) -> Result<(), String> {
        let fits = |c: char| c.is_ascii_alphanumeric() || "-._~+/=".contains(c);
        if token.len() < LEAST_TOKEN_LEN || !token.chars().all(fits) {
            return Err(format!(
                "a token must be one line of at least {LEAST_TOKEN_LEN} characters from A-Z a-z 0-9 - . _ ~ + / =. `openssl rand -hex 24` makes one"
            ));
        }
        only_once(self.tokens.insert(hash(token.as_bytes()), node))
    }

    /// Lets whoever shows the first certificate in a PEM text call.
    ///
    /// # Errors
    /// When there is none, or it is another caller's.
    pub fn allow_certificate(&mut self, pem: &str, node: Arc<Caller>) -> Result<(), String> {
        let der = CertificateDer::from_pem_slice(pem.as_bytes());
        let der =
            der.map_err(|error| format!("the file holds no valid TLS certificate: {error}"))?;
        only_once(self.certificates.insert(hash(&der), node))
    }

    /// Lets `/enter?token=<link>` give one browser `token`: links stay in histories and in the
    /// list of processes.
    pub fn allow_link(&mut self, link: &str, token: &str) {
        *self.link() = Some((hash(link.as_bytes()), token.to_owned()));
    }

    fn link(&self) -> MutexGuard<'_, Option<(Hash, String)>> {
        self.link.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn by_token(&self, token: &str) -> Option<&Arc<Caller>> {
        self.tokens.get(&hash(token.as_bytes()))
    }
}

fn only_once(before: Option<Arc<Caller>>) -> Result<(), String> {
    before.map_or(Ok(()), |node| {
        Err(format!(
            "the caller {} has the same token or certificate",
            node.name
        ))
    })
}

fn unknown(message: &str) -> Problem {
    Problem::new(StatusCode::UNAUTHORIZED, "UNAUTHENTICATED", message)
}

fn text(headers: &HeaderMap, name: header::HeaderName) -> Option<&str> {
    Some(headers.get(name)?.to_str().unwrap_or_default())
}

/// Refuses requests that a page of another site has made, because a browser attaches cookies and
/// certificates to those too.
fn check_origin(site: &Site, headers: &HeaderMap) -> Result<(), Problem> {
    // Only the browser can set this header, and it holds even if a proxy has changed `Host`.
    if headers
        .get("sec-fetch-site")
        .is_some_and(|it| it == "same-origin")
    {
        return Ok(());
    }
    let own = format!(
        "{}://{}",
        site.scheme(),
        text(headers, header::HOST).unwrap_or_default()
    );
    match text(headers, header::ORIGIN) {
        Some(origin) if origin != own => Err(Problem::new(
            StatusCode::FORBIDDEN,
            "CROSS_ORIGIN",
            format!(
                "the request comes from a page of {origin}, and this gateway was reached as {own}. \
                 If a reverse proxy is in between, let it pass the Host header on unchanged"
            ),
        )),
        _ => Ok(()),
    }
}

fn caller(site: &Site, request: &Request) -> Result<Arc<Caller>, Problem> {
    let (access, headers) = (&site.access, request.headers());
    // A proxy may use this header for a login of its own, so an unknown value does not hide
    // a valid cookie.
    let bearer = text(headers, header::AUTHORIZATION)
        .and_then(|value| value.split_once(' '))
        .filter(|(scheme, _)| scheme.eq_ignore_ascii_case("bearer"));
    if let Some(node) = bearer.and_then(|(_, token)| access.by_token(token.trim())) {
        return Ok(node.clone());
    }
    check_origin(site, headers)?;
    // Other applications on the same host set cookies too, and theirs need not be ASCII.
    let cookies = headers.get_all(header::COOKIE).iter();
    let cookies = cookies.flat_map(|value| value.as_bytes().split(|byte| *byte == b';'));
    let cookies = cookies.filter_map(|cookie| str::from_utf8(cookie).ok());
    let mut own = cookies.filter_map(|it| it.trim().strip_prefix(&site.cookie)?.strip_prefix('='));
    let shown = || {
        access
            .certificates
            .get(&request.extensions().get::<Shown>()?.0?)
    };
    let node = match (own.find_map(|token| access.by_token(token)), bearer) {
        (None, Some(_)) => return Err(unknown("this gateway does not know the token")),
        (node, _) => node.or_else(shown),
    };
    node.cloned().ok_or_else(|| {
        unknown("the request has no token or TLS certificate that this gateway knows")
    })
}

/// The account that a request's path has named, and that whole path.
#[derive(Clone)]
pub(crate) struct Named {
    account: String,
    pub(crate) uri: Uri,
}

/// Takes `/accounts/NAME` off a path before it is routed, so that every route serves every account.
pub(crate) async fn find_account(mut request: Request, next: Next) -> Response {
    let uri = request.uri().clone();
    if let Some(rest) = uri
        .path_and_query()
        .and_then(|it| it.as_str().strip_prefix("/accounts/"))
    {
        let (account, rest) = rest.split_at(rest.find(['/', '?']).unwrap_or(rest.len()));
        match rest.parse() {
            Ok(inner) if rest.starts_with('/') => *request.uri_mut() = inner,
            // The links of a page are relative to its directory.
            _ if check_cluster_name(account).is_ok() => {
                return Redirect::to(&format!("./{account}/")).into_response();
            }
            _ => {}
        }
        let account = account.to_owned();
        request.extensions_mut().insert(Named { account, uri });
    }
    next.run(request).await
}

/// Gives a request its caller and the node of its account, or refuses it.
pub(crate) async fn admit(
    State(site): State<Arc<Site>>,
    mut request: Request,
    next: Next,
) -> Result<Response, Problem> {
    let caller = caller(&site, &request)?;
    let named = request.extensions().get::<Named>();
    let node = caller
        .nodes
        .iter()
        .find(|it| named.is_none_or(|named| named.account == it.account));
    let node = node.cloned().ok_or_else(|| {
        let message = format!(
            "this caller has no account named {:?}",
            named.map_or("", |it| &it.account)
        );
        Problem::new(StatusCode::NOT_FOUND, "UNKNOWN_ACCOUNT", message)
    })?;
    let acts = (request.method() == Method::POST)
        .then(|| named.map_or(request.uri(), |it| &it.uri).clone());
    request.extensions_mut().insert(node);
    request.extensions_mut().insert(caller.clone());
    let response = next.run(request).await;
    if let Some(uri) = acts {
        // Several callers may stand for one certificate: the node cannot tell them apart.
        tracing::info!(caller = caller.name, %uri, status = response.status().as_u16(), "gateway.called");
    }
    Ok(response)
}

#[derive(Deserialize)]
pub(crate) struct Entry {
    token: String,
}

fn signed_in(site: &Site, token: &str) -> Response {
    let secure = if site.is_tls { "; Secure" } else { "" };
    // Without `Path`, the cookie covers the directory of `/enter`, with any prefix of a proxy.
    let cookie = format!("{}={token}; HttpOnly; SameSite=Lax{secure}", site.cookie);
    ([(header::SET_COOKIE, cookie)], Redirect::to("./")).into_response()
}

pub(crate) async fn enter_by_link(
    State(site): State<Arc<Site>>,
    Query(entry): Query<Entry>,
    request: Request,
) -> Result<Response, Problem> {
    let link = site
        .access
        .link()
        .take_if(|(link, _)| *link == hash(entry.token.as_bytes()));
    match link {
        Some((_, token)) => Ok(signed_in(&site, &token)),
        None if caller(&site, &request).is_ok() => Ok(Redirect::to("./").into_response()),
        None => Err(unknown(
            "this link has been used already, or it is from an earlier start. If you did not use it, stop the command that printed it",
        )),
    }
}

pub(crate) async fn enter_by_token(
    State(site): State<Arc<Site>>,
    headers: HeaderMap,
    Form(entry): Form<Entry>,
) -> Result<Response, Problem> {
    check_origin(&site, &headers)?;
    let token = entry.token.trim();
    site.access
        .by_token(token)
        .ok_or_else(|| unknown("this gateway does not know the token"))?;
    Ok(signed_in(&site, token))
}

/// What all requests share.
pub(crate) struct Site {
    pub(crate) access: Access,
    pub(crate) is_tls: bool,
    pub(crate) jaeger_url: Option<String>,
    /// The cookie's name. It contains the port, because browsers keep cookies per host only.
    pub(crate) cookie: String,
}

impl Site {
    pub(crate) fn scheme(&self) -> &'static str {
        if self.is_tls { "https" } else { "http" }
    }
}

//! Authenticates callers by a token in the `Authorization` header, by a session in a cookie, or by
//! a TLS client certificate. Each caller stands for a TLS certificate or a person that the node knows.

use std::collections::HashMap;
use std::io;
use std::sync::Arc;
use std::time::SystemTime;

use axum::extract::{Request, State};
use axum::http::request::Parts;
use axum::http::{HeaderMap, Method, StatusCode, Uri, header};
use axum::middleware::Next;
use axum::response::{IntoResponse as _, Redirect, Response};
use blake3::{Hash, hash};
use parking_lot::Mutex;
use quorate_protocol::ids::check_cluster_name;
use quorate_protocol::reasons;
use rustls::pki_types::CertificateDer;
use rustls::pki_types::pem::PemObject as _;

use crate::error::Problem;
use crate::node::Caller;
use crate::sessions::{OF_PERSON, Sessions};

/// The message for a request that has no credentials. A person who has yet to sign in is not shown it.
const ANONYMOUS: &str = "the request has no token or TLS certificate that this gateway knows";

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
    /// The caller whose TLS certificate carries the calls of people with passkeys.
    pub(crate) people: Option<Arc<Caller>>,
    /// The callers that may act as each other.
    trustees: Vec<Arc<Caller>>,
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
        *self.link.lock() = Some((hash(link.as_bytes()), token.to_owned()));
    }

    /// Lets the trustee's people sign in with passkeys. A reader's certificate is enough for `node`.
    pub fn allow_people(&mut self, node: Arc<Caller>) {
        self.people = Some(node);
    }

    /// Lets each of these callers act as all the others. Whoever signs in then decides payments alone,
    /// so only `quorate dev` may call this, and no setting or flag must lead here.
    pub fn allow_acting_as_each(&mut self, trustees: Vec<Arc<Caller>>) {
        self.trustees = trustees;
    }

    /// The callers as which a caller may act. A person with a passkey is never one of them, even under
    /// the same name.
    pub(crate) fn trustees_for(&self, caller: &Arc<Caller>) -> &[Arc<Caller>] {
        let mut trustees = self.trustees.iter();
        match trustees.any(|trustee| Arc::ptr_eq(trustee, caller)) {
            true => &self.trustees,
            false => &[],
        }
    }

    /// Uses a link up, and returns its caller.
    pub(crate) fn by_link(&self, link: &str) -> Option<&Arc<Caller>> {
        let (_, token) = self
            .link
            .lock()
            .take_if(|it| it.0 == hash(link.as_bytes()))?;
        self.by_token(&token)
    }

    pub(crate) fn has_tokens(&self) -> bool {
        !self.tokens.is_empty()
    }

    pub(crate) fn by_token(&self, token: &str) -> Option<&Arc<Caller>> {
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

pub(crate) fn unknown(message: &str) -> Problem {
    Problem::new(StatusCode::UNAUTHORIZED, "UNAUTHENTICATED", message)
}

pub(crate) fn unknown_account(name: &str) -> Problem {
    let message = format!("this caller has no account named {name:?}");
    Problem::new(StatusCode::NOT_FOUND, reasons::UNKNOWN_ACCOUNT, message)
}

pub(crate) fn text(headers: &HeaderMap, name: header::HeaderName) -> Option<&str> {
    Some(headers.get(name)?.to_str().unwrap_or_default())
}

/// Refuses requests that a page of another site has made, because a browser attaches cookies and
/// certificates to those too.
pub(crate) fn check_origin(site: &Site, headers: &HeaderMap) -> Result<(), Problem> {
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
            reasons::CROSS_ORIGIN,
            format!(
                "the request comes from a page of {origin}, and this gateway was reached as {own}. \
                 If a reverse proxy is in between, let it pass the Host header on unchanged"
            ),
        )),
        _ => Ok(()),
    }
}

/// Marks a request whose caller has signed in, and so can sign out.
#[derive(Clone)]
pub(crate) struct HasSession;

/// The names of the trustees as which a request's caller can act, if there are several.
#[derive(Clone)]
pub(crate) struct Trustees(pub(crate) Vec<String>);

pub(crate) async fn caller(site: &Site, request: &mut Parts) -> Result<Arc<Caller>, Problem> {
    let (access, headers) = (&site.access, &request.headers);
    // A proxy may use this header for a login of its own, so an unknown value does not hide
    // a valid cookie.
    let bearer = text(headers, header::AUTHORIZATION)
        .and_then(|value| value.split_once(' '))
        .filter(|(scheme, _)| scheme.eq_ignore_ascii_case("bearer"));
    if let Some(node) = bearer.and_then(|(_, token)| access.by_token(token.trim())) {
        return Ok(node.clone());
    }
    check_origin(site, headers)?;
    let mut problem = unknown(ANONYMOUS);
    problem.is_anonymous = true;
    for cookie in site.sessions.cookies(headers) {
        let found = match cookie.strip_prefix(OF_PERSON).zip(access.people.as_ref()) {
            Some((session, people)) => people.in_session(session).await,
            // A program may send its token as the cookie.
            None => (site.sessions.find(cookie, SystemTime::now()))
                .or_else(|| access.by_token(cookie).cloned())
                .ok_or_else(|| unknown("the session has ended: sign in again")),
        };
        match found {
            Ok(caller) => {
                request.extensions.insert(HasSession);
                return Ok(caller);
            }
            Err(why) => problem = why,
        }
    }
    if bearer.is_some() && problem.status == StatusCode::UNAUTHORIZED {
        return Err(unknown("this gateway does not know the token"));
    }
    let shown = request
        .extensions
        .get::<Shown>()
        .and_then(|it| access.certificates.get(&it.0?));
    shown.cloned().ok_or(problem)
}

/// The account that a request's path has named, and that whole path.
#[derive(Clone)]
pub(crate) struct Named {
    pub(crate) account: String,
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
    request: Request,
    next: Next,
) -> Result<Response, Problem> {
    let (mut parts, body) = request.into_parts();
    let caller = caller(&site, &mut parts).await?;
    let mut request = Request::from_parts(parts, body);
    let named = request.extensions().get::<Named>();
    let node = caller
        .nodes
        .iter()
        .find(|it| named.is_none_or(|named| named.account == it.account));
    let node = node
        .cloned()
        .ok_or_else(|| unknown_account(named.map_or("", |it| &it.account)))?;
    let acts = (request.method() == Method::POST)
        .then(|| named.map_or(request.uri(), |it| &it.uri).clone());
    request.extensions_mut().insert(node);
    request.extensions_mut().insert(caller.clone());
    if let trustees @ [_, _, ..] = site.access.trustees_for(&caller) {
        let names = trustees.iter().map(|trustee| trustee.name.clone());
        request.extensions_mut().insert(Trustees(names.collect()));
    }
    let response = next.run(request).await;
    if let Some(uri) = acts {
        // Several callers may stand for one certificate: the node cannot tell them apart.
        // Manual: A caller sent a POST request to `quorate gateway`. The event gives the caller,
        // the URI and the HTTP status.
        tracing::info!(caller = caller.name, %uri, status = response.status().as_u16(), "gateway.called");
    }
    Ok(response)
}

/// What all requests share.
pub(crate) struct Site {
    pub(crate) access: Access,
    pub(crate) is_tls: bool,
    pub(crate) jaeger_url: Option<String>,
    pub(crate) sessions: Sessions,
}

impl Site {
    pub(crate) fn scheme(&self) -> &'static str {
        if self.is_tls { "https" } else { "http" }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_listed_caller_acts_as_another_trustee() {
        let caller = |name: &str| Caller::new(name.to_owned(), Vec::new(), true);
        let listed = vec![caller("node1"), caller("node2")];
        let mut access = Access::default();
        assert!(access.trustees_for(&listed[0]).is_empty());
        access.allow_acting_as_each(listed.clone());
        assert_eq!(access.trustees_for(&listed[1]).len(), 2);
        assert!(access.trustees_for(&caller("node1")).is_empty());
    }
}

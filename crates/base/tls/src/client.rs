//! Opens mutual TLS connections to a node, on behalf of another node, a client or an operator.
//!
//! [`connect`] returns a channel that reconnects by itself. [`dial`] opens a single connection and
//! reports who answered.

use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use hyper_util::rt::TokioIo;
use parking_lot::Mutex;
use quorate_net::{ConnectError, LookupError, Watched};
use quorate_protocol::NodeId;
use quorate_tasks::{Task, spawn};
use rustls::AlertDescription;
use rustls::pki_types::ServerName;
use tokio::io::AsyncReadExt;
use tokio::net::TcpStream;
use tokio::time::Instant;
use tokio_rustls::{TlsConnector, TlsStream};
use tonic::transport::{Channel, Endpoint};

use crate::connection::{Connection, PING_ANSWER, PING_INTERVAL, SILENCE};
use crate::identity::{Identity, IdentityError};
use crate::own::{ClientTls, H2};
use crate::refused::{Refusal, story, words_of};
use crate::registry::{NewConnection, PeerInfo, Registry};

/// If the server stays silent for this long after the handshake, we assume that it accepted us.
const FIRST_WORD: Duration = Duration::from_secs(1);

/// How long one of a channel's endpoints is tried alone.
const ENDPOINT_HEAD_START: Duration = Duration::from_secs(1);

/// How long the result of an attempt to connect counts as current.
const FRESH: Duration = Duration::from_millis(250);

/// The identity that the server must have.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ExpectedPeer {
    /// The node; any node of our cluster when `None`.
    pub node_id: Option<NodeId>,
    /// The host name or address that its certificate must carry; that of the dialled
    /// address when `None`.
    pub server_name: Option<String>,
}

impl ExpectedPeer {
    /// Any node of our cluster that has the dialled host name.
    pub fn any() -> Self {
        Self::default()
    }

    /// Exactly this node.
    pub fn node(node_id: NodeId) -> Self {
        Self {
            node_id: Some(node_id),
            server_name: None,
        }
    }
}

/// Timeouts and keep-alive settings for a connection.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct DialOptions {
    /// How long TCP and TLS may take at each address. The lookup of a name has its own time.
    pub connect_timeout: Duration,
    /// How often an idle connection is probed.
    pub keep_alive_interval: Duration,
    /// How much longer the other end may stay silent.
    pub keep_alive_timeout: Duration,
}

impl Default for DialOptions {
    fn default() -> Self {
        Self {
            connect_timeout: Duration::from_secs(5),
            keep_alive_interval: PING_INTERVAL,
            keep_alive_timeout: SILENCE.saturating_sub(PING_INTERVAL),
        }
    }
}

/// Why a node could not be reached.
#[derive(Clone, Debug, thiserror::Error)]
pub enum DialError {
    /// Not `host:port`.
    #[error("{0:?} is not a valid address: use the form HOST:PORT")]
    Address(String),
    /// The host name gave no address.
    #[error(transparent)]
    Lookup(#[from] LookupError),
    /// No TCP connection.
    #[error("{addr} cannot be reached: {source}")]
    Unreachable {
        /// The address that was dialled.
        addr: String,
        /// The cause.
        source: Arc<io::Error>,
    },
    /// The handshake took too long.
    #[error("the TLS handshake with {addr} failed: TCP connected, but the handshake did not finish within {} s", limit.as_secs())]
    TimedOut {
        /// The address that was dialled.
        addr: String,
        /// How long it had.
        limit: Duration,
    },
    /// We rejected the server's certificate, or our own certificate is revoked.
    #[error("the TLS identity check for {addr} failed: {refusal}")]
    Refusal {
        /// The address that was dialled.
        addr: String,
        /// The cause.
        refusal: Box<Refusal>,
    },
    /// The server refused us.
    #[error("{addr} refused the connection: {reason}")]
    ByServer {
        /// The address that was dialled.
        addr: String,
        /// Why, as far as it says.
        reason: &'static str,
        /// What is wrong with a certificate, if one is the cause.
        fault: Option<CertificateFault>,
    },
    /// The TLS handshake failed.
    #[error("the TLS handshake with {addr} failed: {reason}")]
    Handshake {
        /// The address that was dialled.
        addr: String,
        /// The cause.
        reason: String,
        /// What is wrong with a certificate, if one is the cause.
        fault: Option<CertificateFault>,
        /// The server's certificate lacks the host name that was dialled.
        is_other_host: bool,
    },
    /// The HTTP/2 connection failed.
    #[error("the HTTP/2 connection to {addr} failed: {reason}")]
    Http {
        /// The address that was dialled.
        addr: String,
        /// The cause.
        reason: String,
    },
}

/// Where a connection has failed, in the order in which a connection passes the stages.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Stage {
    /// The lookup of the host name.
    Lookup,
    /// The TCP connection.
    Connect,
    /// The TLS handshake, with the check of both identities.
    Handshake,
    /// Anything later.
    Stream,
}

impl Stage {
    /// The stage's name in the API.
    pub fn name(self) -> &'static str {
        match self {
            Self::Lookup => "lookup",
            Self::Connect => "connect",
            Self::Handshake => "handshake",
            Self::Stream => "stream",
        }
    }

    /// The stage that has this name in the API.
    pub fn named(name: &str) -> Option<Self> {
        [Self::Lookup, Self::Connect, Self::Handshake, Self::Stream]
            .into_iter()
            .find(|stage| stage.name() == name)
    }
}

/// A cause of a failed handshake that has its own remedy.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum DialCause {
    /// TCP connected, but the handshake did not finish.
    Stalled,
    /// The server is not the node that was expected.
    OtherNode,
    /// The server's certificate is for another host name.
    OtherHost,
}

impl DialCause {
    /// The cause's name in the API.
    pub fn name(self) -> &'static str {
        match self {
            Self::Stalled => "stalled",
            Self::OtherNode => "other_node",
            Self::OtherHost => "other_host",
        }
    }

    /// The cause that has this name in the API.
    pub fn named(name: &str) -> Option<Self> {
        [Self::Stalled, Self::OtherNode, Self::OtherHost]
            .into_iter()
            .find(|cause| cause.name() == name)
    }
}

impl DialError {
    /// The cause, if it says more about the remedy than the stage does.
    pub fn dial_cause(&self) -> Option<DialCause> {
        match self {
            Self::TimedOut { .. } => Some(DialCause::Stalled),
            Self::Refusal { refusal, .. } if matches!(**refusal, Refusal::OtherServer { .. }) => {
                Some(DialCause::OtherNode)
            }
            Self::Handshake { is_other_host, .. } => is_other_host.then_some(DialCause::OtherHost),
            _ => None,
        }
    }

    /// Where the connection has failed.
    pub fn stage(&self) -> Stage {
        match self {
            Self::Address(_) | Self::Lookup(_) => Stage::Lookup,
            Self::Unreachable { .. } => Stage::Connect,
            Self::TimedOut { .. }
            | Self::Refusal { .. }
            | Self::ByServer { .. }
            | Self::Handshake { .. } => Stage::Handshake,
            Self::Http { .. } => Stage::Stream,
        }
    }
}

/// A single connection opened by [`dial`].
#[derive(Debug)]
pub struct Dialled {
    /// The channel for calls on this connection. It never reconnects. After the connection ends,
    /// every call fails with UNAVAILABLE.
    pub channel: Channel,
    /// The server's identity, and the certificates that both ends presented.
    pub peer: PeerInfo,
}

/// Returns a channel that connects on first use and reconnects after a failure, each time with the
/// current certificates. A connection failure makes a call fail with UNAVAILABLE, and [`explain`]
/// describes the cause. Must be called within a Tokio runtime.
///
/// # Errors
/// [`DialError::Address`].
pub fn connect(
    tls: &Arc<ClientTls>,
    addr: &str,
    expect: ExpectedPeer,
    options: DialOptions,
) -> Result<Channel, DialError> {
    connect_any(tls, &[addr], expect, options)
}

/// Like [`connect`], but uses the first of several addresses that answers. The next connection
/// starts with the address that answered.
///
/// # Errors
/// [`DialError::Address`] if an address is invalid or `addrs` is empty.
pub fn connect_any(
    tls: &Arc<ClientTls>,
    addrs: &[&str],
    expect: ExpectedPeer,
    options: DialOptions,
) -> Result<Channel, DialError> {
    let target = |addr: &&str| Target::new(tls, addr, expect.clone(), options);
    let targets = addrs.iter().map(target).collect::<Result<_, _>>()?;
    let first = addrs.first().copied().unwrap_or_default();
    // A stream that nobody reads holds its whole window. A node takes 1,024 calls at once, so
    // with these windows no number of such streams can block the other calls.
    let endpoint = endpoint(first, options)?
        .initial_stream_window_size(512 << 10)
        .initial_connection_window_size(512 << 20);
    let endpoints = Arc::new(Endpoints {
        targets,
        registry: Registry::new(),
        preferred: AtomicUsize::new(0),
        slow_failure: Mutex::default(),
    });
    let connector = tower::service_fn(move |_: http::Uri| endpoints.clone().connection());
    Ok(endpoint.connect_with_connector_lazy(connector))
}

/// The endpoints of a channel.
struct Endpoints {
    targets: Vec<Target>,
    registry: Registry,
    /// The index of the target that has answered last.
    preferred: AtomicUsize,
    /// A channel connects anew for each waiting call. They share a failure, or their waits would add up.
    slow_failure: Mutex<Option<(Instant, DialError)>>,
}

impl Endpoints {
    async fn connection(self: Arc<Self>) -> Result<TokioIo<Connection>, DialError> {
        let failure = self.slow_failure.lock().clone();
        if let Some((_, error)) = failure.filter(|(at, _)| at.elapsed() < FRESH) {
            return Err(error);
        }
        // When its callers give up, a channel suspends this future until the next call, which may
        // come hours later and must not get an outdated result.
        let endpoints = self.clone();
        let race = async move { (endpoints.race().await, Instant::now()) };
        let attempt = spawn("connection attempt", Task::job(race));
        match attempt.await {
            Some((result, at)) if at.elapsed() < FRESH => result,
            _ => self.race().await,
        }
        .map(TokioIo::new)
    }

    async fn race(&self) -> Result<Connection, DialError> {
        let (began, first) = (Instant::now(), self.preferred.load(Ordering::Relaxed));
        let attempt = |index: usize| async move {
            let connection = self.targets[index].open(&self.registry).await?;
            self.preferred.store(index, Ordering::Relaxed);
            Ok(connection)
        };
        let attempts = (first..self.targets.len())
            .chain(0..first)
            .map(attempt)
            .collect();
        quorate_net::race(attempts, ENDPOINT_HEAD_START)
            .await
            .map_err(|errors| {
                let furthest = errors.into_iter().max_by_key(DialError::stage);
                let error = furthest.unwrap_or(DialError::Address(String::new()));
                if began.elapsed() > 2 * ENDPOINT_HEAD_START {
                    *self.slow_failure.lock() = Some((Instant::now(), error.clone()));
                }
                error
            })
    }
}

/// Connects immediately, and adds the connection to the registry.
///
/// # Errors
/// [`DialError`], including when the server refuses us.
pub async fn dial(
    tls: &Arc<ClientTls>,
    addr: &str,
    expect: ExpectedPeer,
    registry: &Registry,
    options: DialOptions,
) -> Result<Dialled, DialError> {
    let endpoint = endpoint(addr, options)?;
    let connection = Target::new(tls, addr, expect, options)?
        .open(registry)
        .await?;
    let peer = connection.peer().clone();
    let once = Mutex::new(Some(connection));
    let connector = tower::service_fn(move |_: http::Uri| {
        let connection = once.lock().take();
        let over = || io::Error::new(io::ErrorKind::NotConnected, "the connection has ended");
        std::future::ready(connection.map(TokioIo::new).ok_or_else(over))
    });
    let channel = endpoint
        .connect_with_connector(connector)
        .await
        .map_err(|error| DialError::Http {
            addr: addr.to_owned(),
            reason: story(&error),
        })?;
    Ok(Dialled { channel, peer })
}

/// The scheme is http because TLS is done by our own connector.
fn endpoint(addr: &str, options: DialOptions) -> Result<Endpoint, DialError> {
    let endpoint = Endpoint::from_shared(format!("http://{addr}"))
        .map_err(|_| DialError::Address(addr.to_owned()))?;
    Ok(endpoint
        .http2_keep_alive_interval(options.keep_alive_interval)
        .keep_alive_timeout(options.keep_alive_timeout.max(PING_ANSWER))
        .keep_alive_while_idle(true))
}

#[derive(Clone)]
struct Target {
    tls: Arc<ClientTls>,
    addr: String,
    host: String,
    port: u16,
    name: ServerName<'static>,
    node_id: Option<NodeId>,
    options: DialOptions,
}

impl Target {
    fn new(
        tls: &Arc<ClientTls>,
        addr: &str,
        expect: ExpectedPeer,
        options: DialOptions,
    ) -> Result<Self, DialError> {
        let wrong = || DialError::Address(addr.to_owned());
        let (host, port) = addr.rsplit_once(':').ok_or_else(wrong)?;
        let port = port.parse().map_err(|_| wrong())?;
        let host = match host.strip_prefix('[').and_then(|h| h.strip_suffix(']')) {
            Some(v6) => v6,
            // Bare IPv6 would leave it open where the port begins.
            None if host.contains(':') => return Err(wrong()),
            None => host,
        };
        let name = expect.server_name.unwrap_or_else(|| host.to_owned());
        Ok(Self {
            tls: Arc::clone(tls),
            addr: addr.to_owned(),
            name: ServerName::try_from(name).map_err(|_| wrong())?,
            node_id: expect.node_id,
            host: host.to_owned(),
            port,
            options,
        })
    }

    async fn open(&self, registry: &Registry) -> Result<Connection, DialError> {
        if self.tls.current.load().revoked {
            return Err(self.refused(Refusal::OwnRevoked));
        }
        let addresses = quorate_net::look_up(&self.host, self.port).await?;
        let limit = self.options.connect_timeout;
        let handshake = |stream, address| async move {
            self.at(address).handshake(stream, address, registry).await
        };
        let connected = quorate_net::connect(&addresses, limit, handshake).await;
        connected.map_err(|error| match error {
            ConnectError::Unreachable(source) => DialError::Unreachable {
                addr: self.addr.clone(),
                source: source.into(),
            },
            ConnectError::Stalled(address) => DialError::TimedOut {
                addr: self.at(address).addr,
                limit,
            },
            ConnectError::Handshake(_, error) => error,
        })
    }

    /// The same target, whose errors also name one address of its host.
    fn at(&self, address: SocketAddr) -> Self {
        let mut target = self.clone();
        if self.host.parse() != Ok(address.ip()) {
            target.addr = format!("{} ({})", self.addr, address.ip());
        }
        target
    }

    async fn handshake(
        &self,
        stream: TcpStream,
        remote_addr: SocketAddr,
        registry: &Registry,
    ) -> Result<Connection, DialError> {
        let side = self.tls.current.load_full();
        let stream = TlsConnector::from(Arc::clone(&side.config))
            .connect(self.name.clone(), Watched::new(stream))
            .await
            .map_err(|error| self.failed(&error))?;
        if stream.get_ref().1.alpn_protocol() != Some(H2) {
            return Err(DialError::Handshake {
                addr: self.addr.clone(),
                reason: "the server does not support HTTP/2 (ALPN h2)".into(),
                fault: None,
                is_other_host: false,
            });
        }
        let mut stream = TlsStream::Client(stream);
        let new = NewConnection::of(&stream, remote_addr, side.own.digest)
            .map_err(|e: IdentityError| self.refused(e.into()))?;
        self.expect(&new.info.identity)?;
        let first = self.first_word(&mut stream).await?;
        let silence = self.options.keep_alive_interval + self.options.keep_alive_timeout;
        Ok(Connection::new(stream, first, registry.register(new)).ending_after(silence))
    }

    /// Waits to learn whether the server accepted us. In TLS 1.3 the client's handshake ends before
    /// the server has checked the client's certificate. A node that accepts us sends the first
    /// HTTP/2 frame, and a node that refuses us sends an alert. Silence counts as acceptance.
    async fn first_word(&self, stream: &mut TlsStream<Watched>) -> Result<Vec<u8>, DialError> {
        let mut word = vec![0; 256];
        match tokio::time::timeout(FIRST_WORD, stream.read(&mut word)).await {
            Ok(Ok(0)) => Err(DialError::Handshake {
                addr: self.addr.clone(),
                reason: "the server closed the connection; see the server's log output for the \
                         reason"
                    .into(),
                fault: None,
                is_other_host: false,
            }),
            Ok(Ok(len)) => {
                word.truncate(len);
                Ok(word)
            }
            Ok(Err(error)) => Err(self.failed(&error)),
            Err(_) => Ok(Vec::new()),
        }
    }

    /// The chain, the cluster and the role were checked in the handshake.
    fn expect(&self, found: &Identity) -> Result<(), DialError> {
        match &self.node_id {
            Some(node_id) if *node_id != found.node_id => Err(self.refused(Refusal::OtherServer {
                found: found.clone(),
                expected: node_id.to_string(),
            })),
            _ => Ok(()),
        }
    }

    fn refused(&self, refusal: Refusal) -> DialError {
        DialError::Refusal {
            addr: self.addr.clone(),
            refusal: Box::new(refusal),
        }
    }

    fn failed(&self, error: &io::Error) -> DialError {
        let tls = error
            .get_ref()
            .and_then(|e| e.downcast_ref::<rustls::Error>());
        if let Some(refusal) = tls.and_then(Refusal::of) {
            return self.refused(refusal.clone());
        }
        if let Some(rustls::Error::AlertReceived(alert)) = tls {
            return DialError::ByServer {
                addr: self.addr.clone(),
                reason: alert_words(*alert),
                fault: tls.and_then(CertificateFault::of),
            };
        }
        DialError::Handshake {
            addr: self.addr.clone(),
            reason: tls.map_or_else(|| story(error), words_of),
            fault: tls.and_then(CertificateFault::of),
            is_other_host: tls.is_some_and(is_other_host),
        }
    }
}

fn is_other_host(error: &rustls::Error) -> bool {
    use rustls::CertificateError::{NotValidForName, NotValidForNameContext};
    matches!(
        error,
        rustls::Error::InvalidCertificate(NotValidForName | NotValidForNameContext { .. })
    )
}

/// Why one side of a connection has refused the other's certificate.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum CertificateFault {
    /// It has expired, so it needs a renewal.
    Expired,
    /// It is refused for another reason, such as an unknown CA.
    NotAccepted,
}

impl CertificateFault {
    fn of(error: &rustls::Error) -> Option<Self> {
        use rustls::CertificateError::{Expired, ExpiredContext};
        use rustls::Error::{AlertReceived, InvalidCertificate};
        match error {
            InvalidCertificate(Expired | ExpiredContext { .. })
            | AlertReceived(AlertDescription::CertificateExpired) => Some(Self::Expired),
            AlertReceived(AlertDescription::ProtocolVersion) => None,
            InvalidCertificate(_) | AlertReceived(_) => Some(Self::NotAccepted),
            _ => None,
        }
    }
}

/// Describes the connection failure behind a failed call on a channel from [`connect`]. Returns
/// `None` if the call failed for another reason.
pub fn explain(error: &(dyn std::error::Error + 'static)) -> Option<String> {
    std::iter::successors(Some(error), |&error| error.source())
        .find_map(|error| error.downcast_ref::<DialError>())
        .map(DialError::to_string)
}

/// Describes the TLS alert with which a server ended the connection.
fn alert_words(alert: AlertDescription) -> &'static str {
    match alert {
        AlertDescription::CertificateRequired => {
            "the server requires a client certificate, but received none"
        }
        AlertDescription::CertificateExpired => {
            "our certificate has expired or is not valid yet, according to the server's clock"
        }
        AlertDescription::CertificateRevoked => "our certificate was revoked",
        AlertDescription::UnknownCA => {
            "the server does not trust our certificate's CA, or cannot check it"
        }
        AlertDescription::ProtocolVersion => "the server does not support TLS 1.3",
        AlertDescription::NoApplicationProtocol => "the server does not support HTTP/2",
        AlertDescription::CertificateUnknown
        | AlertDescription::BadCertificate
        | AlertDescription::UnsupportedCertificate
        | AlertDescription::AccessDenied
        | AlertDescription::DecryptError => {
            "our certificate is not for this node, or was issued by the wrong CA; see the \
             server's log output for the reason"
        }
        _ => "see the server's log output for the reason",
    }
}

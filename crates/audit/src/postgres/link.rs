//! Manages the connections to PostgreSQL: the URL, TLS, the connection pool and the timeouts.

use std::fmt;
use std::path::Path;
use std::time::{Duration, Instant};

use deadpool_postgres::{
    Client, Hook, HookError, Manager, ManagerConfig, Object, Pool, PoolError, RecyclingMethod,
    Runtime, Timeouts,
};
use parking_lot::Mutex;
use quorate_crypto::pem;
use tokio_postgres::NoTls;
use tokio_postgres::config::{Host, SslMode, TargetSessionAttrs};
use tokio_postgres_rustls::MakeRustlsConnect;

use super::Options;
use super::breaker::{Breaker, BreakerState};
use crate::error::AuditError;

/// How long a new connection may take, and waiting for a free one.
const CONNECT: Duration = Duration::from_secs(3);

/// The server-side timeout for one statement or lock. It is shorter than [`LIMIT`], so that the
/// server gives up first and the connection stays usable.
const STATEMENT_MS: u32 = 8_000;

/// The default timeout of a call, including the time to connect.
pub(super) const LIMIT: Duration = Duration::from_secs(10);

/// How long a connection may be silent before the kernel checks that the server's host is alive.
const IDLE: Duration = Duration::from_secs(4);

/// How often an unanswered check is repeated. Three checks fit into [`LIMIT`], after which even a
/// long call gives up on a dead host. With the kernel's default, it would wait for 75 s more.
const PROBE: Duration = Duration::from_secs(2);

/// The error for an invalid URL. It never includes the URL, which may contain a password.
const SHAPE: &str = "postgres_url is not a valid URL of the form \
    postgresql://user:password@host:5432/database (in a password, write @ as %40, : as %3A, / as \
    %2F and ? as %3F)";

/// URL parameters that libpq supports but this client does not.
const LIBPQ_ONLY: [&str; 10] = [
    "sslrootcert",
    "sslcert",
    "sslkey",
    "sslpassword",
    "sslcrl",
    "ssl_min_protocol_version",
    "gssencmode",
    "client_encoding",
    "passfile",
    "service",
];

/// A pool of connections behind a breaker.
pub(super) struct Link {
    pool: Pool,
    name: String,
    breaker: Mutex<Breaker>,
}

impl Link {
    /// Connects to nothing yet.
    pub(super) fn new(url: &str, options: &Options) -> Result<Self, AuditError> {
        let mut config = read(url)?;
        if config.get_hosts().is_empty() {
            return Err(AuditError::Settings(SHAPE.to_owned()));
        }
        if options.writes {
            config.target_session_attrs(TargetSessionAttrs::ReadWrite);
        }
        config.connect_timeout(CONNECT);
        config.keepalives_idle(IDLE).keepalives_interval(PROBE);
        config.tcp_user_timeout(LIMIT);
        if config.get_application_name().is_none() {
            config.application_name("quorate");
        }
        let name = name_of(&config);
        let manager = ManagerConfig {
            recycling_method: RecyclingMethod::Fast,
        };
        let manager = match &options.ca_path {
            Some(path) => {
                config.ssl_mode(SslMode::Require);
                Manager::from_config(config, connector(path)?, manager)
            }
            None if config.get_ssl_mode() == SslMode::Require => {
                return Err(AuditError::Settings(
                    "postgres_url requires TLS, but no CA is configured: set postgres_ca_path to \
                     the PEM file of the CA that signed the server's certificate"
                        .to_owned(),
                ));
            }
            None => {
                if !is_local(&config) {
                    // Manual: The connection to a remote PostgreSQL server is not encrypted. Set
                    // `storage.postgres_ca_path`.
                    tracing::warn!(server = %name, "audit.no_tls: the connection to PostgreSQL is \
                        not encrypted, so anyone on the network path can read the password \
                        exchange and every row; set postgres_ca_path");
                }
                config.ssl_mode(SslMode::Disable);
                Manager::from_config(config, NoTls, manager)
            }
        };
        let pool = Pool::builder(manager)
            .max_size(options.connections.get())
            .timeouts(Timeouts {
                wait: Some(CONNECT),
                create: Some(CONNECT),
                recycle: Some(CONNECT),
            })
            .runtime(Runtime::Tokio1)
            .post_create(Hook::async_fn(|client, _| {
                Box::pin(async move {
                    let sql = session();
                    client.batch_execute(&sql).await.map_err(HookError::Backend)
                })
            }))
            .build()
            .map_err(|error| AuditError::Settings(error.to_string()))?;
        Ok(Self {
            pool,
            name,
            breaker: Mutex::new(Breaker::new()),
        })
    }

    pub(super) fn breaker(&self) -> BreakerState {
        self.with_breaker(|breaker| breaker.state())
    }

    /// Closes the connections that no call is using. Later calls open new ones.
    pub(super) fn close_idle(&self) {
        self.pool.retain(|_, _| false);
    }

    /// Runs `work` with a pooled connection. Returns within `limit`, and fails at once while the
    /// circuit breaker is open.
    pub(super) async fn run_within<T>(
        &self,
        limit: Duration,
        work: impl AsyncFnOnce(&mut Client) -> Result<T, AuditError>,
    ) -> Result<T, AuditError> {
        if !self.with_breaker(|breaker| breaker.lets_through(Instant::now(), LIMIT)) {
            return Err(AuditError::Unavailable(format!(
                "{self} did not answer recent requests; the connection will be retried shortly"
            )));
        }
        let done = self.attempt(limit, work).await;
        let answered = !matches!(done, Err(AuditError::Unavailable(_)));
        let changed = self.with_breaker(|breaker| breaker.came_back(answered, Instant::now()));
        match (changed, &done) {
            (Some(BreakerState::Closed), _) => {
                // Manual: PostgreSQL answers again, and the circuit breaker lets requests through.
                tracing::info!(server = %self, "audit.breaker_closed: PostgreSQL answers again");
            }
            (Some(_), Err(why)) => {
                // Manual: PostgreSQL does not answer, so the circuit breaker pauses requests to it.
                tracing::warn!(server = %self, %why, "audit.breaker_open: PostgreSQL does not answer");
            }
            _ => {}
        }
        done
    }

    async fn attempt<T>(
        &self,
        limit: Duration,
        work: impl AsyncFnOnce(&mut Client) -> Result<T, AuditError>,
    ) -> Result<T, AuditError> {
        let end = tokio::time::Instant::now() + limit;
        let connection = match tokio::time::timeout_at(end, self.pool.get()).await {
            Ok(Ok(connection)) => connection,
            Ok(Err(PoolError::Backend(error))) => return Err(self.named(super::away(error))),
            Ok(Err(error)) => return Err(AuditError::Unavailable(format!("{self}: {error}"))),
            Err(_) => return Err(self.too_slow(limit)),
        };
        let mut busy = Busy(None);
        let done = tokio::time::timeout_at(end, work(busy.0.insert(connection))).await;
        let Ok(done) = done else {
            return Err(self.too_slow(limit));
        };
        if !matches!(done, Err(AuditError::Unavailable(_))) {
            // Back to the pool.
            drop(busy.0.take());
        }
        done.map_err(|error| self.named(error))
    }

    /// Says which server it was.
    fn named(&self, error: AuditError) -> AuditError {
        match error {
            AuditError::Unavailable(why) => AuditError::Unavailable(format!("{self}: {why}")),
            AuditError::Refused(why) => AuditError::Refused(format!("{self}: {why}")),
            other => other,
        }
    }

    fn too_slow(&self, limit: Duration) -> AuditError {
        let seconds = limit.as_secs();
        AuditError::Unavailable(format!("{self} did not answer within {seconds} s"))
    }

    fn with_breaker<T>(&self, work: impl FnOnce(&mut Breaker) -> T) -> T {
        work(&mut self.breaker.lock())
    }
}

/// A connection in use. If the work fails or is cancelled, the connection is closed instead of
/// returned to the pool. It may still be running a statement, which would block the next caller.
struct Busy(Option<Client>);

impl Drop for Busy {
    fn drop(&mut self) {
        if let Some(connection) = self.0.take() {
            drop(Object::take(connection));
        }
    }
}

/// The server and the database, without user and password.
impl fmt::Display for Link {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.name)
    }
}

/// Parses a libpq-style URL. With `postgres_ca_path` the server is always fully verified, so
/// libpq's `verify-ca` and `verify-full` are treated like `require`.
fn read(url: &str) -> Result<tokio_postgres::Config, AuditError> {
    let url = url
        .replace("sslmode=verify-full", "sslmode=require")
        .replace("sslmode=verify-ca", "sslmode=require");
    // Show only known parameter names, because any other part of the URL may belong to a password.
    let parameters = url
        .rsplit_once('?')
        .map_or("", |(_, parameters)| parameters);
    let names = parameters
        .split('&')
        .filter_map(|pair| pair.split('=').next());
    let not_taken = { names }.find(|name| LIBPQ_ONLY.contains(name));
    url.parse().map_err(|_| {
        AuditError::Settings(match not_taken {
            Some(name) => format!(
                "postgres_url: remove the unsupported parameter {name}; to name the CA of the \
                 server's certificate, set postgres_ca_path"
            ),
            None => SHAPE.to_owned(),
        })
    })
}

fn name_of(config: &tokio_postgres::Config) -> String {
    let hosts = config.get_hosts().iter().enumerate().map(|(i, host)| {
        let port = config.get_ports().get(i).or(config.get_ports().first());
        let port = port.unwrap_or(&5432);
        match host {
            Host::Tcp(name) => format!("{name}:{port}"),
            Host::Unix(path) => format!("{}:{port}", path.display()),
        }
    });
    let hosts: Vec<_> = hosts.collect();
    let database = config
        .get_dbname()
        .or(config.get_user())
        .unwrap_or_default();
    format!("postgresql://{}/{database}", hosts.join(","))
}

fn is_local(config: &tokio_postgres::Config) -> bool {
    config.get_hosts().iter().all(|host| match host {
        Host::Unix(_) => true,
        Host::Tcp(name) => {
            let address: Option<std::net::IpAddr> = name.parse().ok();
            name == "localhost" || address.is_some_and(|address| address.is_loopback())
        }
    })
}

/// TLS 1.3 with a server whose certificate this CA signed for its host name.
fn connector(ca_path: &Path) -> Result<MakeRustlsConnect, AuditError> {
    let wrong = |why: String| AuditError::Settings(format!("postgres_ca_path: {why}"));
    let mut roots = rustls::RootCertStore::empty();
    for certificate in pem::certificates(ca_path).map_err(|error| wrong(error.to_string()))? {
        let added = roots.add(certificate);
        added.map_err(|error| wrong(error.to_string()))?;
    }
    let provider = rustls::crypto::aws_lc_rs::default_provider();
    let config = rustls::ClientConfig::builder_with_provider(provider.into())
        .with_protocol_versions(&[&rustls::version::TLS13])
        .map_err(|error| wrong(error.to_string()))?
        .with_root_certificates(roots)
        .with_no_client_auth();
    Ok(MakeRustlsConnect::new(config))
}

/// Returns the settings for a new session. A server may be configured to report a commit before it
/// is on disk, so the session turns synchronous commits back on. PostgreSQL compresses decision
/// certificates, and LZ4 does that several times as fast as its default method.
fn session() -> String {
    format!(
        "SET statement_timeout = {STATEMENT_MS}; SET lock_timeout = {STATEMENT_MS};
         SET idle_in_transaction_session_timeout = {};
         SELECT set_config('synchronous_commit', 'on', false)
         WHERE current_setting('synchronous_commit') = 'off';
         SELECT set_config(name, 'lz4', false) FROM pg_settings
         WHERE name = 'default_toast_compression' AND source = 'default' AND 'lz4' = ANY(enumvals)",
        LIMIT.as_millis()
    )
}

//! Manages the connections to PostgreSQL: a pool for each host, the choice among them, and the timeouts.

use std::fmt;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::{Duration, Instant};

use deadpool_postgres::{
    Client, Hook, HookError, Manager, ManagerConfig, Object, Pool, RecyclingMethod, Runtime,
    Timeouts,
};
use parking_lot::Mutex;
use tokio_postgres::config::{Host, TargetSessionAttrs};

use super::Options;
use super::breaker::{Breaker, BreakerState};
use super::dial::{self, Dialler};
use super::tls::Connector;
use super::url::Url;
use crate::error::AuditError;

/// How long the wait for a free connection may take. Unless the URL has `connect_timeout`, each
/// address gets as long for a new one.
const CONNECT: Duration = Duration::from_secs(3);

/// The server-side timeout for one statement or lock. It is shorter than [`LIMIT`], so that the
/// server gives up first and the connection stays usable.
const STATEMENT_MS: u32 = 8_000;

/// The default timeout of a call, including the time to connect but not the lookup of a name.
pub(super) const LIMIT: Duration = Duration::from_secs(10);

/// How long a connection may be silent before the kernel checks that the server's host is alive.
const IDLE: Duration = Duration::from_secs(4);

/// How often an unanswered check is repeated. Three checks fit into [`LIMIT`], after which even a
/// long call gives up on a dead host. With the kernel's default, it would wait for 75 s more.
const PROBE: Duration = Duration::from_secs(2);

/// One host of the URL.
struct Server {
    name: String,
    pool: Pool,
}

/// The pools of connections behind a breaker.
pub(super) struct Link {
    servers: Vec<Server>,
    /// The index of the server that is tried first, because it has worked last.
    current: AtomicUsize,
    name: String,
    hosts: Vec<Host>,
    breaker: Mutex<Breaker>,
    /// Why the last call failed. The calls that the breaker refuses repeat it.
    last_failure: Mutex<String>,
}

impl Server {
    fn new(
        url: &Url,
        index: usize,
        connector: Connector,
        options: &Options,
    ) -> Result<Self, AuditError> {
        let mut config = url.for_host(index);
        if options.writes {
            config.target_session_attrs(TargetSessionAttrs::ReadWrite);
        }
        config.keepalives_idle(IDLE).keepalives_interval(PROBE);
        config.tcp_user_timeout(LIMIT);
        let manager = ManagerConfig {
            recycling_method: RecyclingMethod::Fast,
        };
        let limit = *url.config.get_connect_timeout().unwrap_or(&CONNECT);
        let dialler = Dialler { connector, limit };
        let pool = Pool::builder(Manager::from_connect(config, dialler, manager))
            .max_size(options.connections.get())
            .timeouts(Timeouts {
                wait: Some(CONNECT),
                create: None,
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
            name: url.host_name(index),
            pool,
        })
    }
}

impl Link {
    /// Connects to nothing yet.
    pub(super) fn new(url: &str, options: &Options) -> Result<Self, AuditError> {
        let url = Url::read(url)?;
        let connector = Connector::new(url.ssl_mode, options.ca_path.as_deref())?;
        let name = url.name();
        if options.ca_path.is_none() && !url.is_local() {
            // Manual: The node does not verify a remote PostgreSQL server, and the connection may not
            // be encrypted. Set `storage.postgres_ca_path`.
            tracing::warn!(server = %name, "audit.no_tls: the PostgreSQL server is not verified, \
                so anyone on the network path can read the password exchange and every row; set \
                postgres_ca_path");
        }
        let servers = (0..url.config.get_hosts().len())
            .map(|index| Server::new(&url, index, connector.clone(), options));
        Ok(Self {
            servers: servers.collect::<Result<_, _>>()?,
            current: AtomicUsize::new(0),
            name,
            hosts: url.config.get_hosts().to_vec(),
            breaker: Mutex::new(Breaker::new()),
            last_failure: Mutex::default(),
        })
    }

    /// A connection to the first host that gives one. Each host has its own time for that.
    async fn connection(&self) -> Result<Client, AuditError> {
        let first = self.current.load(Ordering::Relaxed);
        let count = self.servers.len();
        let mut failures = Vec::new();
        for index in (first..count).chain(0..first) {
            let server = &self.servers[index];
            // The call's limit can end this wait, and the next call must not begin with the same host.
            let moving_on = MovingOn {
                link: self,
                from: index,
            };
            let failure = match dial::take(&server.pool).await {
                Ok(connection) => {
                    drop(moving_on);
                    self.current.store(index, Ordering::Relaxed);
                    return Ok(connection);
                }
                Err(error) => error,
            };
            failures.push((server.name.clone(), failure));
        }
        Err(self.named(dial::combined(&failures)))
    }

    pub(super) fn breaker(&self) -> BreakerState {
        self.with_breaker(|breaker| breaker.state())
    }

    /// Closes the connections that no call is using. Later calls open new ones.
    pub(super) fn close_idle(&self) {
        for server in &self.servers {
            server.pool.retain(|_, _| false);
        }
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
                "{}; the connection will be retried shortly",
                self.last_failure.lock()
            )));
        }
        let done = self.attempt(limit, work).await;
        if let Err(AuditError::Unavailable(why)) = &done {
            self.last_failure.lock().clone_from(why);
        }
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
        let mut busy = Busy(None);
        let call = async {
            let connection = busy.0.insert(self.connection().await?);
            Ok::<_, AuditError>(work(connection).await)
        };
        let needs = |host: &str| self.hosts.contains(&Host::Tcp(host.to_owned()));
        let done = quorate_net::timeout_besides_lookups(limit, needs, call).await;
        let Ok(done) = done else {
            // The server may be frozen, and each further connection to it would cost another wait.
            self.close_idle();
            return Err(self.too_slow(limit));
        };
        let done = done?;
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

/// Makes the next host the current one when it is dropped.
struct MovingOn<'a> {
    link: &'a Link,
    from: usize,
}

impl Drop for MovingOn<'_> {
    fn drop(&mut self) {
        let next = (self.from + 1) % self.link.servers.len();
        self.link.current.store(next, Ordering::Relaxed);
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

/// Returns the settings for a new session. A server may be configured to report a commit before it
/// is on disk, so the session turns synchronous commits back on. PostgreSQL compresses decision
/// certificates, and LZ4 does that several times as fast as its default method.
///
/// The server must also probe its end, or it keeps the sessions and locks of a node that was cut off
/// for two hours. PgBouncer would refuse these settings as startup options. Older servers lack some
/// of them, and not every system can check a connection during a statement.
fn session() -> String {
    format!(
        "SET statement_timeout = {STATEMENT_MS}; SET lock_timeout = {STATEMENT_MS};
         SET idle_in_transaction_session_timeout = {};
         SELECT set_config(name, wanted, false) FROM pg_settings JOIN (VALUES
             ('tcp_keepalives_idle', '10'), ('tcp_keepalives_interval', '5'),
             ('tcp_keepalives_count', '3'), ('tcp_user_timeout', '25000')
         ) AS probes (name, wanted) USING (name);
         SELECT set_config(name, '5000', false) FROM pg_settings
         WHERE name = 'client_connection_check_interval' AND version() LIKE '%linux%';
         SELECT set_config('synchronous_commit', 'on', false)
         WHERE current_setting('synchronous_commit') = 'off';
         SELECT set_config(name, 'lz4', false) FROM pg_settings
         WHERE name = 'default_toast_compression' AND source = 'default' AND 'lz4' = ANY(enumvals)",
        LIMIT.as_millis()
    )
}

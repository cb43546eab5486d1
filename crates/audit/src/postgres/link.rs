//! Manages the connections to PostgreSQL: a pool for each host, the choice among them, and the timeouts.

use std::fmt;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::{Duration, Instant};

use deadpool_postgres::{
    Client, Hook, HookError, Manager, ManagerConfig, Object, Pool, PoolError, RecyclingMethod,
    Runtime, TimeoutType, Timeouts,
};
use parking_lot::Mutex;
use tokio_postgres::config::TargetSessionAttrs;

use super::Options;
use super::breaker::{Breaker, BreakerState};
use super::tls::{self, Connector};
use super::url::Url;
use crate::error::{AuditError, causes};

/// How long the wait for a free connection may take. Unless the URL has `connect_timeout`, each host
/// gets as long for a new one.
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
    breaker: Mutex<Breaker>,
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
        let pool = Pool::builder(Manager::from_connect(config, connector, manager))
            .max_size(options.connections.get())
            .timeouts(Timeouts {
                wait: Some(CONNECT),
                // As in libpq, this includes the handshake, because a frozen server accepts connections.
                create: Some(*url.config.get_connect_timeout().unwrap_or(&CONNECT)),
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

/// Why a host has given no connection.
fn unconnected(error: PoolError) -> AuditError {
    match error {
        PoolError::Backend(error) => match tls::remedy(&error) {
            Some(remedy) => AuditError::Unavailable(format!("{}: {remedy}", causes(&error))),
            None => super::away(error),
        },
        PoolError::Timeout(TimeoutType::Create) => {
            AuditError::Unavailable("it did not accept a connection in time".into())
        }
        other => AuditError::Unavailable(other.to_string()),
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
            breaker: Mutex::new(Breaker::new()),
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
            let failure = match server.pool.get().await {
                Ok(connection) => {
                    drop(moving_on);
                    self.current.store(index, Ordering::Relaxed);
                    return Ok(connection);
                }
                Err(error) => unconnected(error),
            };
            failures.push((&server.name, failure));
        }
        let said = failures.iter().map(|(name, failure)| {
            let why = match failure {
                AuditError::Unavailable(why) | AuditError::Refused(why) => why.clone(),
                other => other.to_string(),
            };
            if count == 1 {
                why
            } else {
                format!("{name}: {why}")
            }
        });
        let said = format!("{self}: {}", Vec::from_iter(said).join("; "));
        // Waiting does not fix a wrong password, so a refusal decides the kind of the error.
        if failures
            .iter()
            .any(|(_, failure)| matches!(failure, AuditError::Refused(_)))
        {
            return Err(AuditError::Refused(said));
        }
        Err(AuditError::Unavailable(said))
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
        let connection = tokio::time::timeout_at(end, self.connection()).await;
        let connection = connection.map_err(|_| self.too_slow(limit))??;
        let mut busy = Busy(None);
        let done = tokio::time::timeout_at(end, work(busy.0.insert(connection))).await;
        let Ok(done) = done else {
            // The server may be frozen, and each further connection to it would cost another wait.
            self.close_idle();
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

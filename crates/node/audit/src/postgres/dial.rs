//! Opens a session with one host of the URL, at the first of its addresses that gives one.
//!
//! `tokio_postgres` would try the addresses in turn, so it gets one address for each attempt.

use std::hash::{BuildHasher as _, RandomState};
use std::net::IpAddr;
use std::time::Duration;

use deadpool_postgres::{Client, Connect, Pool};
use futures_util::future::BoxFuture;
use quorate_net::{HEAD_START, look_up, race};
use tokio::sync::mpsc;
use tokio_postgres::Config;
use tokio_postgres::config::{Host, LoadBalanceHosts};

use super::tls::{self, Connector, Session};
use crate::error::{AuditError, causes};

tokio::task_local! {
    /// Carries a failure past the pool, whose error type only `tokio_postgres` can construct.
    static FAILURE: mpsc::UnboundedSender<AuditError>;
}

/// Opens the sessions of a pool. They must be taken from that pool with [`take`].
pub(super) struct Dialler {
    pub(super) connector: Connector,
    /// The time for each address. As in libpq, it includes the handshake, because a frozen server
    /// accepts connections.
    pub(super) limit: Duration,
}

/// Takes an idle session from the pool, or opens a new one.
pub(super) async fn take(pool: &Pool) -> Result<Client, AuditError> {
    let (failure, mut failed) = mpsc::unbounded_channel();
    tokio::select! {
        taken = FAILURE.scope(failure, pool.get()) => {
            taken.map_err(|error| AuditError::Unavailable(error.to_string()))
        }
        Some(error) = failed.recv() => Err(error),
    }
}

impl Connect for Dialler {
    fn connect(&self, config: &Config) -> BoxFuture<'_, Result<Session, tokio_postgres::Error>> {
        let config = config.clone();
        Box::pin(async move {
            match self.open(&config).await {
                Ok(session) => return Ok(session),
                Err(error) => drop(FAILURE.with(|failure| failure.send(error))),
            }
            std::future::pending().await
        })
    }
}

impl Dialler {
    async fn open(&self, config: &Config) -> Result<Session, AuditError> {
        let ([Host::Tcp(host)], []) = (config.get_hosts(), config.get_hostaddrs()) else {
            return self.attempt(config.clone()).await;
        };
        // `hostaddr` cannot hold the interface of a link-local address, as in `fe80::1%eth0`.
        if host.contains('%') {
            return self.attempt(config.clone()).await;
        }
        let found = look_up(host, 0).await;
        let mut addresses = found.map_err(|error| AuditError::Unavailable(error.to_string()))?;
        if config.get_load_balance_hosts() == LoadBalanceHosts::Random {
            let order = RandomState::new();
            addresses.sort_by_key(|address| order.hash_one(address));
        }
        let attempt = |address: IpAddr| async move {
            // The server's certificate is still compared with the host name.
            let mut config = config.clone();
            config.hostaddr(address);
            self.attempt(config)
                .await
                .map_err(|error| (address.to_string(), error))
        };
        let attempts = addresses.iter().map(|it| attempt(it.ip())).collect();
        race(attempts, HEAD_START)
            .await
            .map_err(|failures| combined(&failures))
    }

    async fn attempt(&self, config: Config) -> Result<Session, AuditError> {
        let Ok(ended) = tokio::time::timeout(self.limit, self.connector.connect(config)).await
        else {
            return Err(AuditError::Unavailable(
                "it did not accept a connection in time".into(),
            ));
        };
        ended.map_err(|error| match tls::remedy(&error) {
            Some(remedy) => AuditError::Unavailable(format!("{}: {remedy}", causes(&error))),
            None => super::away(error),
        })
    }
}

/// Makes one error of the failures of several hosts or addresses, each of which has a name.
pub(super) fn combined(failures: &[(String, AuditError)]) -> AuditError {
    let said = failures.iter().map(|(name, failure)| {
        let why = match failure {
            AuditError::Unavailable(why) | AuditError::Refused(why) => why.clone(),
            other => other.to_string(),
        };
        match failures.len() {
            1 => why,
            _ => format!("{name}: {why}"),
        }
    });
    let said = Vec::from_iter(said).join("; ");
    // Waiting does not fix a wrong password, so a refusal decides the kind of the error.
    match failures
        .iter()
        .any(|(_, it)| matches!(it, AuditError::Refused(_)))
    {
        true => AuditError::Refused(said),
        false => AuditError::Unavailable(said),
    }
}

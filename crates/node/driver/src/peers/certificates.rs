//! Reloads the TLS certificates and revocation lists when their files change, and closes
//! open connections that the new files would refuse.

use std::sync::Arc;
use std::time::Duration;

use quorate_engine::{Event, Trust};
use quorate_node_common::monitoring::alerts::{Alerts, Name};
use quorate_node_common::monitoring::metrics::Meter;
use quorate_node_common::shared::beats::{Beats, Loop};
use quorate_node_common::shared::faults::Faults;
use quorate_node_common::shared::mailbox::Mailbox;
use quorate_node_common::shared::ticks;
use quorate_tls::{OutwardTls, Registry, TlsError, TlsMaterial};
use tokio::time::Instant;

/// How often the files are looked at.
const LOOK_EVERY: Duration = Duration::from_millis(500);

/// How often the files are reloaded even if unchanged, because certificates and lists
/// expire.
const READ_EVERY: Duration = Duration::from_secs(60);

/// The certificates in use.
pub struct Certificates {
    /// Those for peers and clients.
    pub tls: Arc<TlsMaterial>,
    /// Those for etcd, if there are any.
    pub outward: Option<Arc<OutwardTls>>,
    /// The open connections, so that those of a revoked certificate can be closed.
    pub registry: Registry,
    pub(crate) meter: Arc<Meter>,
    pub(crate) alerts: Arc<Alerts>,
    /// It is locked during a reload, so that the engine gets the results in their order.
    pub(crate) engine: tokio::sync::Mutex<Mailbox>,
    /// Why the files on disk are not in use, until a reload succeeds.
    pub(crate) rejected: parking_lot::Mutex<Option<String>>,
}

/// What the engine needs to drop the approvals of revoked certificates.
pub fn trust(tls: &TlsMaterial) -> Trust {
    let authorities = tls.client_authorities();
    let fingerprint =
        |key: &Vec<u8>| u64::from_le_bytes(blake3::hash(key).as_bytes().as_chunks().0[0]);
    let revoked = authorities.revoked.iter();
    Trust {
        authorities: authorities.keys.iter().map(fingerprint).collect(),
        revoked: revoked
            .map(|(serial, at_ms)| (serial.as_bytes().to_vec(), *at_ms))
            .collect(),
    }
}

/// Why the files were rejected.
struct NotTaken {
    why: String,
    /// The error may be temporary, because somebody may be replacing the files one by one.
    may_pass: bool,
}

impl Certificates {
    /// Reads them again, and ends connections that would be refused now.
    pub async fn reload(&self) -> Result<(), String> {
        let result = self.read_again().await;
        if let Err(not_taken) = &result {
            self.tell(&not_taken.why);
        }
        result.map_err(|not_taken| not_taken.why)
    }

    /// Returns once the engine has been sent every revocation that the files have now.
    pub async fn catch_up(&self) {
        if self.have_changed().await {
            // A failure is reported as an alert, and the previous lists stay in force.
            let _ = self.reload().await;
        }
        drop(self.engine.lock().await);
    }

    async fn read_again(&self) -> Result<(), NotTaken> {
        let engine = self.engine.lock().await;
        let (tls, registry) = (self.tls.clone(), self.registry.clone());
        let outward = self.outward.clone();
        // Files and signatures: nothing for the reactor.
        let read = tokio::task::spawn_blocking(move || {
            let outward = outward.map_or(Ok(()), |outward| outward.reload());
            let result = tls.reload().and(outward);
            (result, registry.recheck(&tls))
        });
        let (result, ended) = read.await.map_err(|error| NotTaken {
            why: error.to_string(),
            may_pass: false,
        })?;
        // An engine that has stopped needs no news.
        let _ = engine.event(Event::Trust(trust(&self.tls))).await;
        if ended > 0 {
            // Manual: The node closed connections whose TLS certificates it no longer accepts.
            tracing::warn!(ended, "certificates.connections_ended");
        }
        if result.is_ok() {
            *self.rejected.lock() = None;
        }
        result.map_err(|error| NotTaken {
            may_pass: !matches!(error, TlsError::OwnRevoked(_)),
            why: error.to_string(),
        })
    }

    /// The warning for `/ready`. A revoked certificate is in use, and has a cause of its own.
    pub fn warning(&self) -> Option<String> {
        let why = self
            .rejected
            .lock()
            .clone()
            .filter(|_| !self.tls.own_revoked())?;
        Some(format!(
            "the node still uses its earlier TLS files, and may not start with those on disk: {why}"
        ))
    }

    fn tell(&self, why: &str) {
        *self.rejected.lock() = Some(why.to_owned());
        self.meter.certificate_reload_failures.inc();
        // Manual: The TLS files on disk are not usable. The node keeps using the certificates that
        // it loaded before.
        tracing::warn!(error = %why, "certificates.reload_failed");
        let about = self.alerts.this_node();
        self.alerts.raise(Name::CertificatesNotTaken, about, why);
    }

    async fn have_changed(&self) -> bool {
        let (tls, outward) = (self.tls.clone(), self.outward.clone());
        let changed =
            move || tls.has_changed() || outward.is_some_and(|outward| outward.has_changed());
        // If the check fails, the reload fails too and reports the error.
        tokio::task::spawn_blocking(changed).await.unwrap_or(true)
    }
}

/// Reads the certificates again when a file has changed, and from time to time.
pub(crate) async fn watch(certificates: Arc<Certificates>, (beats, faults): (Arc<Beats>, Faults)) {
    let mut last_read = Instant::now();
    let mut doubtful = false;
    loop {
        faults.pass(Loop::Certificates).await;
        beats.waits(Loop::Certificates, LOOK_EVERY);
        tokio::time::sleep(ticks::until_next(LOOK_EVERY)).await;
        let changed = certificates.have_changed().await;
        if !(changed || doubtful || last_read.elapsed() >= READ_EVERY) {
            continue;
        }
        last_read = Instant::now();
        match certificates.read_again().await {
            Ok(()) => {
                if changed || doubtful {
                    let own = certificates.tls.own();
                    // Manual: The TLS files on disk changed, and the node now uses the new files.
                    tracing::info!(serial = %own.serial, "certificates.reloaded");
                }
                doubtful = false;
            }
            // Key and certificate are two files: the other one may be on its way.
            Err(not_taken) if changed && not_taken.may_pass => doubtful = true,
            Err(not_taken) => {
                doubtful = false;
                certificates.tell(&not_taken.why);
            }
        }
    }
}

//! Makes every connection from this node to a peer.
//!
//! Only a few handshakes run at a time. When a large cluster starts, they would otherwise share the
//! processor until all of them time out, and then begin again together. Addresses that have failed
//! get only half of those slots, so that they cannot keep a node from the peers that work.

use std::collections::BTreeMap;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use quorate_node_common::config::PeerAddress;
use quorate_tls::{ClientTls, DialError, DialOptions, Dialled, ExpectedPeer, Registry, dial};
use tokio::sync::Semaphore;
use tokio::time::{Instant, timeout};

use crate::peers::failures::Failures;

/// How many handshakes run at a time, and how many of them may go to addresses that have failed.
const SLOTS: usize = 4;
const SLOTS_FOR_RETRIES: usize = 2;

/// A slower handshake continues without its slot, because a silent address uses no processor time.
const LONGEST_IN_A_SLOT: Duration = Duration::from_millis(500);

/// How long a failure is remembered. Members can announce ever new addresses.
const REMEMBERED: Duration = Duration::from_secs(120);

/// Connects to peers with this node's TLS identity.
pub struct Dialler {
    tls: Arc<ClientTls>,
    registry: Registry,
    slots: Slots,
    /// Why each peer could not be reached lately.
    pub failures: Arc<Failures>,
}

impl Dialler {
    /// The connections go into `registry`, which ends them when a certificate is revoked.
    pub fn new(tls: Arc<ClientTls>, registry: Registry) -> Self {
        Self {
            tls,
            registry,
            slots: Slots::default(),
            failures: Arc::default(),
        }
    }

    /// Connects for a stream. Returns `None` if the stream is no longer needed when a slot is free,
    /// for example because the peer has dialled this node meanwhile.
    pub(crate) async fn connect_if(
        &self,
        peer: &PeerAddress,
        is_needed: impl FnOnce() -> bool,
    ) -> Result<Option<Dialled>, DialError> {
        let attempt = async {
            match is_needed() {
                true => self.handshake(peer, &self.registry).await.map(Some),
                false => Ok(None),
            }
        };
        self.slots.run(peer, attempt).await
    }

    /// Connects for one call. A ban does not cut that call off, and the caller ends the connection.
    pub async fn connect_once(&self, peer: &PeerAddress) -> Result<Dialled, String> {
        let registry = Registry::new();
        let dialled = self.slots.run(peer, self.handshake(peer, &registry)).await;
        dialled.map_err(|error| error.to_string())
    }

    async fn handshake(
        &self,
        peer: &PeerAddress,
        registry: &Registry,
    ) -> Result<Dialled, DialError> {
        let mut address = peer.clone();
        let expected = ExpectedPeer {
            node_id: address.node_id.take(),
            server_name: None,
        };
        // Names are resolved here, on every dial.
        let (address, options) = (address.to_string(), DialOptions::default());
        let dialled = Box::pin(dial(&self.tls, &address, expected, registry, options)).await;
        self.failures.dialled(peer, address, dialled.as_ref().err());
        dialled
    }
}

/// Lets attempts run in the order of their arrival, a few at a time.
struct Slots {
    all: Semaphore,
    for_retries: Semaphore,
    /// When each address was last found to be silent or to fail.
    failed: Mutex<BTreeMap<String, Instant>>,
}

impl Default for Slots {
    fn default() -> Self {
        Self {
            all: Semaphore::new(SLOTS),
            for_retries: Semaphore::new(SLOTS_FOR_RETRIES),
            failed: Mutex::default(),
        }
    }
}

impl Slots {
    async fn run<T, E>(
        &self,
        peer: &PeerAddress,
        attempt: impl Future<Output = Result<T, E>>,
    ) -> Result<T, E> {
        let address = peer.to_string();
        let mut slot = self.all.acquire().await;
        let mut retry_slot = None;
        // This is checked after the wait, during which another attempt there may have failed.
        let has_failed = self.failed.lock().contains_key(&address);
        if has_failed {
            drop(slot);
            retry_slot = Some(self.for_retries.acquire().await);
            slot = self.all.acquire().await;
        }
        let mut attempt = pin!(attempt);
        let quick = timeout(LONGEST_IN_A_SLOT, &mut attempt).await;
        if !matches!(quick, Ok(Ok(_))) {
            let mut failed = self.failed.lock();
            failed.retain(|_, at| at.elapsed() < REMEMBERED);
            failed.insert(address.clone(), Instant::now());
        }
        drop(slot);
        drop(retry_slot);
        let result = match quick {
            Ok(result) => result,
            Err(_) => attempt.await,
        };
        if result.is_ok() {
            self.failed.lock().remove(&address);
        }
        result
    }
}

#[cfg(test)]
mod tests {
    use futures_util::future::join_all;

    use super::*;

    const QUICK: Duration = Duration::from_millis(100);
    const SILENT: Duration = Duration::from_secs(5);

    /// Runs attempts that take so long, and returns the time until the last one has ended.
    async fn try_ports(slots: &Slots, ports: std::ops::Range<u16>, takes: Duration) -> Duration {
        let began = Instant::now();
        join_all(ports.map(async |port| {
            let attempt = async {
                tokio::time::sleep(takes).await;
                if takes == QUICK { Ok(()) } else { Err(()) }
            };
            slots
                .run(&format!("peer:{port}").parse().unwrap(), attempt)
                .await
        }))
        .await;
        began.elapsed()
    }

    #[tokio::test(start_paused = true)]
    async fn four_handshakes_run_at_a_time() {
        assert_eq!(try_ports(&Slots::default(), 1..21, QUICK).await, 5 * QUICK);
    }

    #[tokio::test(start_paused = true)]
    async fn silent_addresses_delay_a_working_one_briefly_and_only_once() {
        let slots = Slots::default();
        for expected in [2 * LONGEST_IN_A_SLOT + QUICK, QUICK] {
            let (_, working) = tokio::join!(biased; try_ports(&slots, 1..9, SILENT), try_ports(&slots, 9..10, QUICK));
            assert_eq!(working, expected);
        }
    }

    #[tokio::test(start_paused = true)]
    async fn an_address_that_works_again_may_use_every_slot() {
        let slots = Slots::default();
        try_ports(&slots, 1..5, SILENT).await;
        assert_eq!(try_ports(&slots, 1..5, QUICK).await, 2 * QUICK);
        assert_eq!(try_ports(&slots, 1..5, QUICK).await, QUICK);
    }
}

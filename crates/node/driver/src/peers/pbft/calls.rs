//! Opens the PBFT streams that this node lacks.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use quorate_grpc::v1::pbft_service_client::PbftServiceClient;
use quorate_log::meter::Meter;
use quorate_log::pbft::MAX_FRAME;
use quorate_node_common::config::PeerAddress;
use quorate_node_common::shared::ticks;
use quorate_protocol::NodeId;
use quorate_tasks::{End, Task, spawn};
use tokio::time::{Instant, sleep, timeout};
use tonic::Status;

use super::{Error, GREETING, Streams, outgoing};
use crate::peers::backoff::Backoff;
use crate::peers::failures::root_cause;

/// How often the node checks which peers it has to dial, and whether its heartbeat has changed.
const LOOK: Duration = Duration::from_millis(200);

/// How long a peer with a lower id is given to dial first, for each member of the cluster. If both
/// ends dial at once, one handshake is wasted.
const FIRST_IS_THEIRS: Duration = Duration::from_millis(20);

/// The longest pause between two calls to an address while this node reaches no quorum.
const URGENT_PAUSE: Duration = Duration::from_millis(500);

impl Streams {
    /// Runs one task for each address that may lead to a missing peer, until the node stops.
    pub(super) async fn keep(self) -> End {
        while !self.node.ending.is_cancelled() {
            self.refresh_heartbeat();
            self.start_calls();
            sleep(ticks::until_next(LOOK)).await;
        }
        self.wanted.lock().clear();
        End::Done
    }

    fn start_calls(&self) {
        let wanted = self.wanted_addresses();
        *self.wanted.lock() = wanted.keys().cloned().collect();
        let mut calls = self.calls.lock();
        calls.retain(|_, call| !call.is_finished());
        for (name, address) in wanted {
            calls.entry(name).or_insert_with(|| {
                spawn("PBFT stream", Task::job(self.clone().keep_calling(address)))
            });
        }
    }

    fn wanted_addresses(&self) -> BTreeMap<String, PeerAddress> {
        let Some(mut addresses) = (self.node.addresses)() else {
            return BTreeMap::new();
        };
        let rules = self.rules();
        let members = rules.history().take(2).flat_map(|rules| rules.members());
        let missing = BTreeSet::from_iter(
            members
                .map(|member| &member.node_id)
                .filter(|peer| self.lacks(peer)),
        );
        addresses.retain(|address| {
            address
                .node_id
                .as_ref()
                .is_none_or(|peer| missing.contains(peer))
        });
        for heartbeat in self.heard.lock().values() {
            let hints = missing
                .iter()
                .filter_map(|peer| heartbeat.addresses.get(*peer));
            addresses.extend(hints.cloned());
        }
        addresses
            .into_iter()
            .map(|address| (address.to_string(), address))
            .collect()
    }

    fn lacks(&self, peer: &NodeId) -> bool {
        !self.pbft.is_connected(peer) && self.admits(peer)
    }

    /// Calls an address for as long as it is wanted.
    async fn keep_calling(self, address: PeerAddress) {
        let own = &self.pbft.options().own;
        if address.node_id.as_ref().is_some_and(|peer| peer < own) {
            sleep(FIRST_IS_THEIRS * self.rules().total() as u32).await;
        }
        let name = address.to_string();
        let mut backoff = Backoff::default();
        let mut next = Instant::now();
        while self.wanted.lock().contains(&name) {
            let began = Instant::now();
            if began >= next {
                let called = self.call(&address).await;
                if let Err(error) = &called {
                    // Manual: The node could not reach a PBFT peer at this address.
                    tracing::debug!(%address, %error, "pbft.not_reached");
                }
                next = backoff.next_attempt(began, called.is_ok());
                if self.lacks_quorum() {
                    next = next.min(Instant::now() + URGENT_PAUSE);
                }
            }
            sleep(ticks::until_next(LOOK)).await;
        }
    }

    /// Returns when it may be of use to call there again.
    async fn call(&self, address: &PeerAddress) -> Result<(), Error> {
        // A liar can name new addresses faster than they are tried, so outdated ones are skipped.
        let is_needed = || {
            self.wanted.lock().contains(&address.to_string())
                && address.node_id.as_ref().is_none_or(|peer| self.lacks(peer))
        };
        let Some(dialled) = self.node.dialler.connect_if(address, is_needed).await? else {
            return Ok(());
        };
        let peer = &dialled.peer.identity.node_id;
        let hang_up = dialled.peer.cancel.clone().drop_guard();
        let is_there = || *peer == self.pbft.options().own || self.pbft.is_connected(peer);
        if !is_there() {
            let (say, outgoing) = outgoing();
            let meter = Meter::default();
            let mut client = PbftServiceClient::new(meter.channel(dialled.channel))
                .max_decoding_message_size(MAX_FRAME);
            let failures = &self.node.dialler.failures;
            let incoming = timeout(GREETING, client.replicate(outgoing))
                .await
                .unwrap_or_else(|_| Err(Status::deadline_exceeded("it was not opened in time")))
                .inspect_err(|it| failures.stream_failed(&dialled.peer, "PBFT", &root_cause(it)))?;
            self.clone()
                .converse(dialled.peer.clone(), incoming.into_inner(), meter, say)
                .await;
        }
        drop(hang_up);
        // An address without an id is always wanted, but it leads to nobody who is missing.
        while address.node_id.is_none() && is_there() {
            sleep(ticks::until_next(LOOK)).await;
        }
        Ok(())
    }
}

//! Remembers where the last connection with each peer failed, for `quorate peers` and `doctor`.

use std::collections::BTreeMap;
use std::error::Error;

use parking_lot::Mutex;
use quorate_node_common::config::PeerAddress;
use quorate_node_common::shared::clock::wall_ms;
use quorate_protocol::NodeId;
use quorate_protocol::wire::PeerNode;
use quorate_tls::{DialCause, DialError, PeerInfo, Stage};
use tonic::Status;

/// The most characters of an error. A peer chooses parts of it.
const MAX_ERROR_LEN: usize = 600;

/// For so long, a failure with a reason is not replaced by one without.
const RECENT_MS: u64 = 10_000;

/// An address that is still in use is normally dialled again within this time.
const REDIALLED_MS: u64 = 90_000;

#[derive(Clone, Debug)]
struct Failure {
    stage: Stage,
    cause: Option<DialCause>,
    address: String,
    error: String,
    at_ms: u64,
}

impl Failure {
    fn now(stage: Stage, address: String, error: &str) -> Self {
        let printable = |it: char| if it.is_ascii_graphic() { it } else { ' ' };
        let error = error.chars().take(MAX_ERROR_LEN).map(printable).collect();
        Self {
            stage,
            cause: None,
            address,
            error,
            at_ms: wall_ms(),
        }
    }

    /// Whether this failure says more than a newer one. A peer's former addresses are dialled too,
    /// and must not hide the error of an address that gets further.
    fn outranks(&self, newer: &Self) -> bool {
        let age_ms = newer.at_ms.abs_diff(self.at_ms);
        match self.stage {
            _ if self.address == newer.address => false,
            // A stream has only an IP address, to which the newer attempt may have gone too.
            Stage::Stream => newer.stage == Stage::Lookup && age_ms <= RECENT_MS,
            stage => newer.stage < stage && age_ms <= REDIALLED_MS,
        }
    }
}

/// The last failure for each peer, at the address that got furthest.
#[derive(Debug, Default)]
pub struct Failures {
    of_peers: Mutex<BTreeMap<NodeId, Failure>>,
    /// The bootstrap addresses that name no node, and that failed when they were last dialled.
    unnamed: Mutex<BTreeMap<String, Failure>>,
}

impl Failures {
    /// Records the result of dialling an address.
    pub(super) fn dialled(&self, peer: &PeerAddress, address: String, error: Option<&DialError>) {
        let failure = error.map(|error| Failure {
            cause: error.dial_cause(),
            ..Failure::now(error.stage(), address.clone(), &error.to_string())
        });
        match (&peer.node_id, failure) {
            (Some(id), Some(failure)) => {
                let mut of_peers = self.of_peers.lock();
                if of_peers.get(id).is_some_and(|last| last.outranks(&failure)) {
                    return;
                }
                of_peers.insert(id.clone(), failure)
            }
            (Some(_), None) => None,
            (None, Some(failure)) => self.unnamed.lock().insert(address, failure),
            (None, None) => self.unnamed.lock().remove(&address),
        };
    }

    /// Records why a stream has ended or was not opened, after a successful handshake.
    pub(super) fn stream_failed(&self, peer: &PeerInfo, stream: &str, why: &str) {
        let address = peer.remote_addr.to_string();
        let error = format!("the {stream} stream failed: {why} (remote address {address})");
        let failure = Failure::now(Stage::Stream, address, &error);
        self.of_peers
            .lock()
            .insert(peer.identity.node_id.clone(), failure);
    }

    /// Records that a stream has ended without a reason, unless a recent failure may explain that.
    pub(super) fn stream_closed(&self, peer: &PeerInfo, stream: &str) {
        let last_ms = self
            .of_peers
            .lock()
            .get(&peer.identity.node_id)
            .map_or(0, |last| last.at_ms);
        if wall_ms().abs_diff(last_ms) > RECENT_MS {
            self.stream_failed(peer, stream, "it was closed");
        }
    }

    /// Fills in the last error of a peer that is not connected.
    pub fn describe(&self, id: &NodeId, peer: &mut PeerNode) {
        let own = self.of_peers.lock().get(id).cloned();
        let failure = own.or_else(|| {
            let mut last = self
                .unnamed
                .lock()
                .values()
                .max_by_key(|it| it.at_ms)?
                .clone();
            last.error += " (this bootstrap address names no node, so it may be another peer's)";
            Some(last)
        });
        if let Some(failure) = failure {
            peer.last_error = failure.error;
            peer.last_error_stage = failure.stage.name().into();
            peer.last_error_cause = failure.cause.map_or("", DialCause::name).into();
            peer.last_error_address = failure.address;
            peer.last_error_ms = failure.at_ms;
        }
    }
}

/// The innermost cause of an error. The layers of gRPC above it only say that a read has failed.
pub(super) fn root_cause(mut error: &(dyn Error + 'static)) -> String {
    while let Some(cause) = error.source() {
        error = cause;
    }
    match error.downcast_ref::<Status>() {
        Some(status) if !status.message().is_empty() => status.message().to_owned(),
        _ => error.to_string(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_cause_of_a_failure_is_sent_as_a_field() {
        let failures = Failures::default();
        let error = DialError::TimedOut {
            addr: "bob.example:1".into(),
            limit: std::time::Duration::from_secs(5),
        };
        let address = "bob@bob.example:1".parse().unwrap();
        failures.dialled(&address, "bob.example:1".into(), Some(&error));
        let mut peer = PeerNode::default();
        failures.describe(&NodeId::new("bob").unwrap(), &mut peer);
        assert_eq!(peer.last_error_cause, "stalled");
    }

    #[test]
    fn a_former_address_does_not_hide_the_error_of_the_current_one() {
        let failure = |stage, address: &str, at_ms| Failure {
            at_ms,
            ..Failure::now(stage, address.into(), "")
        };
        let refused = failure(Stage::Connect, "new:1", 0);
        assert!(refused.outranks(&failure(Stage::Lookup, "old:1", 1)));
        assert!(!refused.outranks(&failure(Stage::Lookup, "new:1", 1)));
        assert!(!refused.outranks(&failure(Stage::Handshake, "old:1", 1)));
        assert!(!refused.outranks(&failure(Stage::Lookup, "old:1", REDIALLED_MS + 1)));
        assert!(!failure(Stage::Stream, "10.0.0.1:1", 0).outranks(&refused));
    }
}

//! Lets a member end its own request before the release.
//!
//! The signed request and its approvals stay valid until they expire, so anybody could write them to
//! the log again. The state therefore remembers each cancelled request until its expiry, and counts
//! it towards its member's share of open requests.

use std::collections::BTreeSet;

use super::LogState;
use super::step::OpContext;
use super::upgrade::WITH_CANCELLATIONS;
use crate::ids::NodeId;
use crate::request::{Request, RequestError};
use crate::statement::RequestBody;
use crate::wire::RequestState;

/// The expiry and the digest of each request that one member has cancelled.
pub(super) type Cancelled = BTreeSet<(u64, [u8; 32])>;

impl LogState {
    /// Whether the request with this digest and this expiry was cancelled, until it expires.
    pub fn is_cancelled(&self, digest: [u8; 32], expires_ms: u64) -> bool {
        let mut all = self.requests.cancelled.values();
        all.any(|cancelled| cancelled.contains(&(expires_ms, digest)))
    }

    /// How many requests a member has cancelled that have not expired.
    pub(super) fn cancelled_by(&self, node_id: &NodeId) -> usize {
        let live = |all: &Cancelled| all.len() - all.range(..=(self.time_ms, [0xff; 32])).count();
        self.requests.cancelled.get(node_id).map_or(0, live)
    }

    pub(super) fn forget_expired_cancellations(&mut self) {
        for all in self.requests.cancelled.values_mut() {
            while all
                .first()
                .is_some_and(|(expires_ms, _)| *expires_ms <= self.time_ms)
            {
                all.pop_first();
            }
        }
    }

    pub(super) fn may_cancel(
        &self,
        by: &NodeId,
        said: &RequestBody,
        request: &Request,
    ) -> Result<(), RequestError> {
        if self.protocol < WITH_CANCELLATIONS {
            Err(RequestError::NoCancellations)
        } else if request.by != *by {
            // Otherwise one member could stop every payment that the others have requested.
            Err(RequestError::NotOwn(request.by.clone()))
        } else if !request.tries.is_empty() {
            // Nodes may already have voted, so the request could be paid although it shows as
            // cancelled.
            Err(RequestError::Released(said.tx_id.clone()))
        } else {
            Ok(())
        }
    }

    pub(super) fn cancel(
        &mut self,
        by: NodeId,
        digest: [u8; 32],
        said: &RequestBody,
        step: &mut OpContext<'_>,
    ) {
        let cancelled = self.requests.cancelled.entry(by).or_default();
        cancelled.insert((said.expires_ms, digest));
        self.close_request(&said.tx_id, digest, RequestState::Cancelled, step);
        self.set_request_alarm(&said.tx_id);
    }
}

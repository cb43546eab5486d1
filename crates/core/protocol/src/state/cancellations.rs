//! Lets a member end its own request until that has a nonce.
//!
//! A released request stays open until its try has an abort proof, because another branch of the log
//! could still pay it.
//!
//! The signed request and its approvals stay valid until they expire, so anybody could write them to
//! the log again. The state therefore remembers each cancelled request until its expiry, and counts
//! it towards its member's share of open requests.

use std::collections::BTreeSet;
use std::sync::Arc;

use super::LogState;
use super::step::OpContext;
use super::upgrade::{WITH_CANCELLATIONS, WITH_ENDINGS};
use crate::ids::{NodeId, TxId};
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

    /// Whether a member's cancellation of an open request would change the state.
    ///
    /// # Errors
    /// [`RequestError`] if the member cannot cancel it.
    pub fn takes_cancellation(
        &self,
        by: &NodeId,
        tx_id: &TxId,
        request: &Request,
    ) -> Result<bool, RequestError> {
        if self.protocol < WITH_CANCELLATIONS {
            Err(RequestError::NoCancellations)
        } else if request.by != *by {
            // Otherwise one member could stop every payment that the others have requested.
            Err(RequestError::NotOwn(request.by.clone()))
        } else if request.tries.is_empty() && !self.is_being_paid(tx_id, request) {
            Ok(true)
        } else if self.is_used(tx_id) {
            Err(RequestError::Decided(tx_id.clone()))
        } else if self.protocol < WITH_ENDINGS {
            Err(RequestError::Released(tx_id.clone()))
        } else if request.is_cancelled {
            Ok(false)
        } else if self.current_try(tx_id, request.digest).is_some() && self.has_cancelled(by, tx_id)
        {
            // A dishonest requester could otherwise collect approvals, cancel and request again for
            // ever, so that the id is never paid.
            Err(RequestError::CancelledBefore(tx_id.clone()))
        } else {
            Ok(true)
        }
    }

    fn current_try(&self, tx_id: &TxId, digest: [u8; 32]) -> Option<&TxId> {
        let release = self.requested(tx_id)?.release.as_ref()?;
        (release.digest == digest).then_some(&release.ballot)
    }

    fn has_cancelled(&self, by: &NodeId, tx_id: &TxId) -> bool {
        let tries = self.views_of(tx_id);
        tries.iter().any(|view| view.cancelled_by == by.as_str())
    }

    pub(super) fn cancel(
        &mut self,
        by: NodeId,
        digest: [u8; 32],
        said: &RequestBody,
        step: &mut OpContext<'_>,
    ) {
        let tx_id = &said.tx_id;
        let cancelled = self.requests.cancelled.entry(by.clone()).or_default();
        cancelled.insert((said.expires_ms, digest));
        let Some(ballot_id) = self.current_try(tx_id, digest).cloned() else {
            self.close_request(tx_id, digest, RequestState::Cancelled, step);
            self.set_request_alarm(tx_id);
            return;
        };
        // The ballot is aborted at once, because it could get its nonce at the end of this batch.
        self.abort_early(&ballot_id, "its request was cancelled", step);
        if let Some(ballot) = self.ballots.get_mut(&ballot_id).map(Arc::make_mut) {
            ballot.cancelled_by = Some(by);
            ballot.revision = step.revision;
        }
        if let Some(open) = self.request_mut(tx_id, digest) {
            open.request.is_cancelled = true;
        }
    }
}

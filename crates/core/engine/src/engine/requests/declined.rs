//! Keeps a change of the rules from reviving what the trustees had stopped.
//!
//! A decline is one trustee's memory, and leaves with that trustee. Each node therefore derives from
//! the replicated log which requests were DECLINED when they ended, or when the members or the
//! threshold changed. It approves those only after one of its own callers has. The node also marks
//! the requests of a trustee that has left, because they may be a thief's.

use quorate_protocol::request::Request;
use quorate_protocol::wire::{RequestChange, RequestChanged, RequestState, RulesChanged};
use quorate_protocol::{NodeId, TxId};

use crate::api::Consent;
use crate::engine::Engine;

/// Why such a request needs a person. Journals store it, so it must not change.
const DECLINED: &str = "the trustees had declined it earlier";

impl Consent {
    /// Whether the request needs a person only because it was DECLINED earlier.
    pub(super) fn was_only_declined_before(&self) -> bool {
        self.stops.is_empty() && self.doubt.as_deref() == Some(DECLINED)
    }
}

impl Engine {
    /// Remembers a request that has ended while too many trustees declined it. The requester decides
    /// whether it ends as DECLINED or as CANCELLED, so its state does not tell.
    pub(crate) fn remember_declined_end(&mut self, changed: &RequestChanged, revision: u64) {
        let Some(ended) = &changed.request else {
            return;
        };
        if changed.change() != RequestChange::Closed {
            return;
        }
        let is_declined = match ended.state() {
            RequestState::Declined => true,
            RequestState::Cancelled => ended.declines.len() >= self.state.rules().starters(),
            _ => false,
        };
        if is_declined {
            self.keep_declined(&ended.digest, revision);
        }
    }

    /// Remembers what the change of the rules in `ballot` has erased from the open requests.
    pub(crate) fn remember_new_rules(
        &mut self,
        ballot: Option<&TxId>,
        changed: &RulesChanged,
        revision: u64,
    ) {
        let forecast = ballot.and_then(|ballot| self.gate.forecasts.get(ballot));
        let released = forecast.map(|forecast| forecast.released.clone());
        let released = released.unwrap_or_default();
        let open = self.state.requests();
        let open = Vec::from_iter(open.map(|(tx_id, all)| (tx_id.clone(), all.clone())));
        for (tx_id, requested) in open {
            for request in &requested.all {
                if request.was_declined_at_change {
                    self.keep_declined(&request.digest, revision);
                    if released.contains(&request.digest) {
                        self.change_consent(&tx_id, request, |consent| {
                            consent.declined_revision = revision;
                        });
                    } else if self.is_in_service() {
                        // The request may be released in this very segment.
                        self.doubt_declined(&tx_id, request);
                    }
                }
                if self.has_replayed() && self.is_evicted(&request.by, changed) {
                    self.change_consent(&tx_id, request, |consent| consent.requester_left = true);
                }
            }
        }
    }

    /// Whether a change has removed a member, or has replaced its keys in an emergency. The
    /// procedure for a stolen key begins with a pause, and an ordinary rotation does not.
    fn is_evicted(&self, member: &NodeId, changed: &RulesChanged) -> bool {
        let has_left = changed.left.iter().any(|left| left == member.as_str());
        has_left && (!self.state.rules().is_member(member) || self.paused().is_some())
    }

    fn change_consent(&mut self, tx_id: &TxId, request: &Request, change: impl Fn(&mut Consent)) {
        let mut consents = self.consents(tx_id);
        change(consents.of(request.digest, request.expires_ms));
        self.keep_consents(tx_id, Some(consents));
    }

    /// Leaves a request to a person if it was DECLINED since this trustee's callers have answered.
    pub(super) fn doubt_declined(&mut self, tx_id: &TxId, request: &Request) {
        let Some(revision) = self.declined_revision(&request.digest) else {
            return;
        };
        if revision <= self.consent(tx_id, request).declined_revision || self.state.is_used(tx_id) {
            return;
        }
        // An approval from before the change was given while the request could not be paid.
        self.drop_approval_of(tx_id, request.digest);
        self.change_consent(tx_id, request, |consent| {
            consent.declined_revision = revision;
            consent.leave_to_person(DECLINED);
        });
    }

    /// Whether a request was made by a trustee that has left, or with keys that were evicted.
    pub fn has_lost_its_requester(&self, tx_id: &TxId, request: &Request) -> bool {
        let kept = self.gate.kept.consents.get(tx_id);
        let is_marked = kept.iter().flat_map(|all| &all.each).any(|consent| {
            consent.requester_left
                && consent.digest == request.digest
                && consent.expires_ms == request.expires_ms
        });
        is_marked || !self.state.rules().is_member(&request.by)
    }
}

//! Protects the stops that a lost or restored journal may lack.

use quorate_protocol::request::Requested;

use crate::api::{Consents, Now, Record};
use crate::engine::Engine;

/// Why a request from before a loss needs a person.
pub(super) const LOST: &str = "this trustee may have declined it or withdrawn from it before its node was restored or replaced";

impl Engine {
    /// The time before which the journal may lack vetoes, if it was ever lost or restored.
    pub fn outdated_ms(&self) -> Option<u64> {
        self.gate.kept.outdated_ms
    }

    /// Whether the journal may have lost what happened at this time.
    pub(crate) fn predates_loss(&self, time_ms: u64) -> bool {
        self.outdated_ms().is_some_and(|lost_ms| time_ms < lost_ms)
    }

    /// Whether this trustee had other keys in an earlier epoch.
    pub(crate) fn had_other_keys(&self) -> bool {
        let (own, rules) = (&self.config.node_id, self.state.rules());
        rules.is_member(own)
            && rules
                .history()
                .any(|it| it.is_member(own) && !it.keeps(rules, own))
    }

    /// Marks the requests whose maker or whose decline may have been lost with the journal.
    pub(super) fn note_losses(&self, requested: &Requested, consents: &mut Consents) {
        for request in requested
            .all
            .iter()
            .filter(|it| self.predates_loss(it.opened_ms))
        {
            let is_kept =
                |it: &Consent| it.digest == request.digest && it.expires_ms == request.expires_ms;
            let is_lost = !consents.each.iter().any(is_kept);
            if is_lost && request.by == self.config.node_id {
                let consent = consents.of(request.digest, request.expires_ms);
                (consent.maker, consent.lacks_maker) = (None, true);
            }
            // The log has dropped the answers of the earlier keys.
            if self.had_other_keys() {
                let consent = consents.of(request.digest, request.expires_ms);
                if !consent.is_vetoed() && !consent.has_person() {
                    consent.leave_to_person(
                        "this trustee may have declined it before its keys were replaced",
                    );
                }
            }
        }
    }

    /// Drops all approvals, because the journal may lack a later withdrawal.
    pub(crate) fn forget_approvals(&mut self, now: Now) {
        for tx_id in self.approvals.approved.keys().cloned().collect::<Vec<_>>() {
            self.keep_approval(&tx_id, None);
        }
        self.gate.kept.outdated_ms = Some(now.wall_ms);
        self.persist(Record::Outdated(now.wall_ms));
        self.gate.counted = None;
        self.drop_approvers();
        self.review_requests(now);
    }
}

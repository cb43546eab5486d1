//! Drops the approvals of clients whose TLS certificates have been revoked or whose passkeys have
//! been removed, with or without a policy. An expired certificate keeps its approvals, because nobody
//! has lost control of it.

use std::collections::BTreeSet;

use quorate_protocol::TxId;

use crate::api::{Approver, Consent, Now, Trust, is_program};
use crate::engine::Engine;

/// How long a revocation list may take from its CA to the node.
const DELIVERY_MS: u64 = 3_600_000;

impl Trust {
    fn rejects(&self, approver: &Approver) -> bool {
        let is_revoked = match approver.serial.is_empty() {
            // Without a serial number, any revocation since the approval may be of its certificate.
            true => self
                .revoked
                .values()
                .any(|at_ms| at_ms.saturating_add(DELIVERY_MS) >= approver.time_ms),
            false => self.revoked.contains_key(&approver.serial),
        };
        let has_lost_its_ca = approver
            .authorities
            .iter()
            .any(|authority| !self.authorities.contains(authority));
        !is_program(&approver.name) && (is_revoked || has_lost_its_ca)
    }
}

impl Engine {
    pub(crate) fn set_passkeys(&mut self, now: Now, active: BTreeSet<u64>) {
        self.gate.passkeys = active;
        self.revisit_requests(now);
    }

    pub(crate) fn set_trust(&mut self, now: Now, trust: Trust) {
        if self.gate.trust != trust {
            self.gate.trust = trust;
            self.revisit_requests(now);
        }
    }

    /// Drops the revoked approvals for an id, unless its payment is decided. Returns whether there
    /// were any. The policy then judges the approvals that remain.
    pub(crate) fn drop_revoked(&mut self, tx_id: &TxId) -> bool {
        let is_revoked = |approver: &Approver| {
            self.gate.trust.rejects(approver)
                || approver.passkey != 0 && !self.gate.passkeys.contains(&approver.passkey)
        };
        let kept = self.gate.kept.consents.get(tx_id);
        let is_affected = |consent: &Consent| {
            let enders = consent.stops.iter().flat_map(|kept| &kept.ended_by);
            consent.approvers.iter().chain(enders).any(is_revoked)
        };
        let Some(kept) = kept.filter(|consents| consents.each.iter().any(is_affected)) else {
            return false;
        };
        if self.state.is_used(tx_id) {
            return false;
        }
        let mut consents = kept.clone();
        let mut has_lost_all = false;
        for consent in &mut consents.each {
            let had_approvers = !consent.approvers.is_empty();
            let revoked = consent
                .approvers
                .extract_if(.., |approver| is_revoked(approver));
            consent
                .revoked
                .extend(revoked.map(|approver| approver.name));
            // A thief may have used the certificate or the passkey to end a colleague's stop.
            consent.revive_stops(is_revoked);
            has_lost_all |=
                had_approvers && (consent.approvers.is_empty() || consent.needs_person());
        }
        if has_lost_all {
            self.keep_approval(tx_id, None);
        }
        self.keep_consents(tx_id, Some(consents));
        true
    }
}

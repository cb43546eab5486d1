//! Says what this trustee's own people have answered, and whose approval a hold still needs.

use quorate_protocol::TxId;
use quorate_protocol::request::{Request, Requested};
use quorate_protocol::wire::RequestAct;

use super::consent::{Grant, Judgement};
use crate::api::{Caller, Now, Staff};
use crate::engine::Engine;
use crate::policy::Verdict;

impl Engine {
    /// A number that grows whenever the answers or stops of this trustee's callers change.
    pub fn changed_consents(&self) -> u64 {
        self.gate.changed_consents
    }

    /// The person who has made a request through this node.
    pub fn maker_of(&self, tx_id: &TxId, request: &Request) -> Option<&str> {
        let mut makers = self.gate.kept.consents.get(tx_id)?.makers();
        let maker = makers
            .find(|maker| maker.digest == request.digest && maker.expires_ms == request.expires_ms);
        Some(maker?.name)
    }

    /// Whether the journal has a client's approval of a request.
    pub fn has_approved(&self, client: &str, tx_id: &TxId, request: &Request) -> bool {
        self.gate.kept.consents.contains_key(tx_id)
            && (self.consent(tx_id, request).approvers.iter())
                .any(|approver| approver.name == client)
    }

    /// Whether a client's approval would release a request at once, and enough nodes could vote for
    /// it. The rolling limits and the balance are not considered.
    pub fn would_release(&self, now: Now, by: &Caller, tx_id: &TxId, request: &Request) -> bool {
        let state = &self.state;
        let own = &self.config.node_id;
        let mut consent = self.consent(tx_id, request);
        consent.add_approver(self.approver_for(now, by));
        let judgement = self.grant(now.wall_ms, tx_id, &request.value, &consent);
        let is_first = request
            .answers
            .get(own)
            .is_none_or(|answer| !answer.has_approved);
        let is_free = |requested: &Requested| {
            requested.release.is_none() && requested.approved_by(own).is_none()
        };
        state.approvers(request).count() + 1 == state.rules().threshold()
            && state
                .approvers(request)
                .all(|approver| self.reaches(approver))
            && state
                .requested(tx_id)
                .is_some_and(|requested| is_free(requested))
            && (is_first || request.retry_ms <= now.wall_ms)
            && judgement
                .is_none_or(|Judgement { grant, ruling }| grant == Grant::Yes || !ruling.enforced)
            && !(state.is_banned(own) || state.is_used(tx_id))
            && state.changing().is_none()
            && self.signs_votes()
            && self.bar_of(tx_id, &request.value).is_none()
    }

    /// What this trustee's people have said about an open request.
    pub fn staff(&self, now_ms: u64, tx_id: &TxId, request: &Request) -> Staff {
        let consent = self.consent(tx_id, request);
        let answer = request.answer_of(&self.config.node_id);
        let mut staff = Staff::default();
        if let Some(policy) = self.policy()
            && self.enforces()
            && answer != RequestAct::Approve
            && !self.state.is_used(tx_id)
        {
            let action = self.state.action(tx_id, &request.value);
            let clients = consent.clients();
            for ruling in
                self.with_case(now_ms, &action, Some(&clients), |case| policy.rulings(case))
            {
                let Verdict::Hold(hold) = ruling.verdict else {
                    continue;
                };
                let counts = |name: &String| {
                    consent
                        .approvers
                        .iter()
                        .any(|approver| approver.name == *name)
                        && consent.excludes(hold, name).is_none()
                };
                let counted = consent
                    .approvers
                    .iter()
                    .filter(|approver| counts(&approver.name));
                let needed = consent.needed(hold).saturating_sub(counted.count());
                if needed > staff.needed {
                    let is_awaited =
                        |name: &&String| !counts(name) && consent.maker.as_ref() != Some(name);
                    staff.awaited = hold.approvers.iter().filter(is_awaited).cloned().collect();
                    staff.needed = needed;
                    staff.needs_passkeys = hold.needs_passkeys;
                }
            }
        }
        let stops = consent.stops.iter().map(|kept| &kept.stop);
        let mut declines = stops.filter(|stop| stop.act() == RequestAct::Decline);
        let decline = match consent.latest_stop(RequestAct::Decline) {
            // An overruled decline stays in the log until a hold has all its approvals.
            None if answer == RequestAct::Decline => declines.next_back(),
            standing => standing,
        };
        staff.decliner = decline.map(|stop| stop.caller.clone());
        if consent.is_stopped() && !self.state.is_used(tx_id) {
            staff.stops = consent.standing_stops().cloned().collect();
            staff.is_unpublished = self.has_unpublished_stop(tx_id, request);
            staff.has_voted = request.tries.last().is_some_and(|ballot| {
                self.state.release_of(ballot).is_some() && self.first_choice(ballot).is_some()
            });
        }
        Staff {
            maker: consent.maker,
            approvers: consent
                .approvers
                .into_iter()
                .map(|approver| approver.name)
                .collect(),
            revoked: consent.revoked,
            ..staff
        }
    }
}

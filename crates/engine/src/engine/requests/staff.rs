//! Says what this trustee's own people have answered, and whose approval a hold still needs.

use quorate_protocol::TxId;
use quorate_protocol::request::Request;
use quorate_protocol::wire::RequestAct;

use crate::api::Staff;
use crate::engine::Engine;
use crate::policy::Verdict;

impl Engine {
    /// Whether the journal has a client's approval of a request.
    pub fn has_approved(&self, client: &str, tx_id: &TxId, request: &Request) -> bool {
        self.gate.kept.consents.contains_key(tx_id)
            && (self.consent(tx_id, request).approvers.iter()).any(|it| it.name == client)
    }

    /// What this trustee's people have said about an open request.
    pub fn staff(&self, now_ms: u64, tx_id: &TxId, request: &Request) -> Staff {
        let (consent, answer) = (
            self.consent(tx_id, request),
            request.answer_of(&self.config.node_id),
        );
        let mut staff = Staff::default();
        if let Some(policy) = self.policy()
            && self.enforces()
            && answer != RequestAct::Approve
            && !self.state.is_used(tx_id)
        {
            let (action, clients) = (self.state.action(tx_id, &request.value), consent.clients());
            for ruling in self.with_case(now_ms, &action, Some(&clients), |it| policy.rulings(it)) {
                let Verdict::Hold(hold) = ruling.verdict else {
                    continue;
                };
                let counts = |name: &String| {
                    consent.approvers.iter().any(|it| it.name == *name)
                        && consent.excludes(hold, name).is_none()
                };
                let counted = consent.approvers.iter().filter(|it| counts(&it.name));
                let needed = hold.needed.saturating_sub(counted.count());
                if needed > staff.needed {
                    let is_awaited =
                        |it: &&String| !counts(it) && consent.maker.as_ref() != Some(it);
                    staff.awaited = hold.approvers.iter().filter(is_awaited).cloned().collect();
                    (staff.needed, staff.needs_passkeys) = (needed, hold.needs_passkeys);
                }
            }
        }
        Staff {
            maker: consent.maker,
            approvers: consent.approvers.into_iter().map(|it| it.name).collect(),
            decliner: consent.decliner.filter(|_| answer == RequestAct::Decline),
            revoked: consent.revoked,
            ..staff
        }
    }
}

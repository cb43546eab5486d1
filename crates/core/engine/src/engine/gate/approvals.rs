//! Decides whether this node signs an approval.
//!
//! Besides the bars of every deed, an approval needs all of this:
//!
//! - The trustee approves no other value for the id.
//! - No caller's stop stands, and a person has approved since any veto.
//! - A person or a watcher approves, if a client has declined another value or the requester has left.
//! - If the id replaces a payment, that payment is still FAILED.
//! - The policy grants the approval. Without a person, the payment has also passed its screening.
//! - No other account of the trustee has the id.

use quorate_protocol::request::{Request, RequestError};
use quorate_protocol::statement::RequestBody;
use quorate_protocol::wire::RequestAct;
use quorate_protocol::{TxId, reasons};

use super::{Deed, Permit, Statement};
use crate::api::{Consent, Consents, Now, Reject};
use crate::engine::requests::consent::Grant;
use crate::engine::requests::stops::refuse_for;
use crate::engine::votes::clients::unavailable;
use crate::engine::{Engine, Holder};

impl Engine {
    /// Lets a statement about a request pass, given what the trustee's callers have said. Only an
    /// approval is checked, because a request pays nothing and a stop must never wait.
    pub(crate) fn permit_answer(
        &mut self,
        now: Now,
        said: &RequestBody,
        consents: &mut Consents,
    ) -> Result<Permit<Statement>, Reject> {
        if said.act == RequestAct::Approve {
            self.check_approval(now, said, consents)?;
        }
        Ok(Permit(self.statement(self.state.rules(), said)))
    }

    fn check_approval(
        &mut self,
        now: Now,
        said: &RequestBody,
        consents: &mut Consents,
    ) -> Result<(), Reject> {
        let tx_id = &said.tx_id;
        let requested = self.state.requested(tx_id).cloned().unwrap_or_default();
        let Some(request) = requested.of_value(&said.value) else {
            return Err(RequestError::Unknown(tx_id.clone()).into());
        };
        // A trustee approves one value for an id. If 2t > N, two values for one id therefore cannot
        // both have t honest approvals.
        let in_log = requested.approved_by(&self.config.node_id);
        let in_journal = self.approvals.approved.get(tx_id);
        if in_log.is_some_and(|approved| approved.digest != request.digest)
            || in_journal.is_some_and(|approval| approval.digest != request.digest)
        {
            return Err(RequestError::OtherApproval(tx_id.clone()).into());
        }
        self.check_bars(Deed::Approve(tx_id, &said.value))?;
        let consent = consents.of(request.digest, request.expires_ms);
        // A rule that approves by itself would otherwise undo a person's stop.
        if consent.needs_person() && !self.approves(tx_id, request) {
            refuse_for(tx_id, consent.standing_stops())?;
            return Err(Reject::Policy {
                reason: reasons::DECLINED,
                why: format!("only a person can approve {tx_id} now"),
            });
        }
        self.check_consent(now, tx_id, request, consent)?;
        self.check_screening(tx_id, consent)?;
        // The claim comes last, because it is stored and keeps the id from the other accounts.
        self.claim(now, Holder::Approval(tx_id), &said.value)
    }

    /// Checks that the trustee's callers and its policy allow a request at this moment.
    pub(super) fn check_consent(
        &self,
        now: Now,
        tx_id: &TxId,
        request: &Request,
        consent: &Consent,
    ) -> Result<(), Reject> {
        refuse_for(tx_id, consent.standing_stops())?;
        // The chain may have undone the failure since a person has reviewed the replacement.
        self.check_replacement(tx_id, &request.value)?;
        if self.enforces()
            && let Some(judgement) = self.grant(now.wall_ms, tx_id, &request.value, consent)
            && judgement.grant != Grant::Yes
        {
            return Err(Reject::Policy {
                reason: reasons::POLICY_REFUSED,
                why: judgement.ruling.message,
            });
        }
        Ok(())
    }

    /// Waits for the node's own findings about a payment that no person has looked at. The policy
    /// then holds the payment if a finding speaks against it.
    pub(super) fn check_screening(
        &mut self,
        tx_id: &TxId,
        consent: &Consent,
    ) -> Result<(), Reject> {
        if self.enforces() && !consent.is_vetoed() && self.gate.screenings.awaits(tx_id, consent) {
            return Err(unavailable(
                "VOTE_NOT_DUE",
                "this node is still checking the payment",
            ));
        }
        Ok(())
    }
}

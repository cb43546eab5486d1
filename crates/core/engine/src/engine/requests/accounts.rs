//! Keeps a trustee from approving or voting for one id on two of its accounts.
//!
//! Each account is a cluster with its own replicated log, so no log can enforce this. Two sets of t
//! voters share an honest trustee if there are fewer than 2t - N liars, and that trustee refuses.

use quorate_protocol::statement::RequestBody;
use quorate_protocol::{TxId, Value, reasons};

use crate::api::{Consents, IdDecline, Now, Reject};
use crate::engine::Engine;

/// How soon an automatic approval is tried again if the claims cannot be used.
const AGAIN_MS: u64 = 1_000;

/// What a claim on an id is for.
#[derive(Clone, Copy, Debug)]
pub enum Holder<'a> {
    /// This trustee's approval of the request with this id.
    Approval(&'a TxId),
    /// This trustee's vote in this ballot, or the ballot's decision.
    Ballot(&'a TxId),
}

/// The ids that a trustee's accounts have claimed. All of the trustee's nodes see a claim at once.
pub trait ClaimedIds: Send + Sync {
    /// Claims the ids of a payment. The claim must be durable before the next record is.
    ///
    /// # Errors
    /// [`Reject::Policy`] if another account has one of them, and otherwise [`Reject::Unavailable`].
    fn claim(&self, holder: Holder<'_>, value: &Value) -> Result<(), Reject>;

    /// The [`crate::Record::IdDeclines`] of the other accounts for an id.
    fn declines_elsewhere(&self, tx_id: &TxId) -> Vec<IdDecline>;
}

impl Engine {
    /// Signs a statement whose refusal no person would see. If another account has the id, a person
    /// must approve, because otherwise a withdrawal or a decline there would lead to a payment here.
    pub(super) fn say_unattended(
        &mut self,
        now: Now,
        said: RequestBody,
        digest: [u8; 32],
        consents: Consents,
    ) -> Result<(), Reject> {
        let tx_id = said.tx_id.clone();
        let expires_ms = said.expires_ms;
        let result = self.say_request(now, said, consents);
        if let Err(Reject::Policy {
            reason: reasons::OTHER_ACCOUNT,
            ..
        }) = &result
        {
            let mut consents = self.consents(&tx_id);
            let why = "this trustee had approved or paid the same id on another account";
            consents.of(digest, expires_ms).leave_to_person(why);
            self.keep_consents(&tx_id, Some(consents));
            self.rule_on(now, "approval", &tx_id, &digest);
        }
        result
    }

    pub(crate) fn claim(
        &mut self,
        now: Now,
        holder: Holder<'_>,
        value: &Value,
    ) -> Result<(), Reject> {
        let Some(claimed) = &self.gate.claimed else {
            return Ok(());
        };
        let (Holder::Approval(tx_id) | Holder::Ballot(tx_id)) = holder;
        // Nothing would release the claim of a vote that comes after the abort proof.
        let is_aborted = |id| {
            self.state
                .ballot(id)
                .is_some_and(|ballot| !ballot.aborts.is_empty())
        };
        if matches!(holder, Holder::Ballot(id) if is_aborted(id)) {
            return Ok(());
        }
        let result = claimed.claim(holder, value);
        let tx_id = tx_id.user_id();
        match (&result, holder) {
            (Err(Reject::Unavailable { .. }), Holder::Approval(_)) => {
                self.gate
                    .delays
                    .insert((self.elapsed_ms() + AGAIN_MS, tx_id));
            }
            // This node will not vote, so the others must not count on its approval.
            (Err(Reject::Policy { .. }), Holder::Ballot(_)) if self.owed_vote(&tx_id).is_some() => {
                self.keep_approval(&tx_id, None);
                self.revisit(now, &tx_id);
            }
            _ => {}
        }
        result
    }
}

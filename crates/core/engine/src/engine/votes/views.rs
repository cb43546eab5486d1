//! Answers clients' queries about a transaction: its ballot, its proof and its evidence.

use quorate_protocol::{TxId, wire};

use crate::engine::Engine;

impl Engine {
    /// The view of one ballot, with this node's own knowledge of the submission added.
    pub fn view(&self, tx_id: &TxId) -> Option<wire::Ballot> {
        let mut view = self.state.view(tx_id)?;
        if let Some(submission) = &mut view.submission
            && let Some(local) = self.locals.get(tx_id)
        {
            submission.attempts = local.handover.attempts;
        }
        Some(view)
    }

    /// The certificate or abort proof of a transaction, once there is one.
    pub fn proof(&self, tx_id: &TxId) -> Option<wire::Proof> {
        self.state.proofs(tx_id)?.proof
    }

    /// Evidence of every proven lie in a transaction's ballot.
    pub fn evidence(&self, tx_id: &TxId) -> Vec<wire::Evidence> {
        self.state.proofs(tx_id).unwrap_or_default().evidence
    }
}

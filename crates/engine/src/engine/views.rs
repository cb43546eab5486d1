//! Answers clients' queries about a transaction: its ballot, its proof and its evidence.

use quorate_protocol::{TxId, wire};

use super::Engine;

impl Engine {
    /// The view of one ballot, with this node's own knowledge of the submission added.
    pub fn view(&self, tx_id: &TxId) -> Option<wire::Ballot> {
        let mut view = self.state.view(tx_id)?;
        if let (Some(submission), Some(local)) = (&mut view.submission, self.locals.get(tx_id)) {
            submission.attempts = local.submission.attempts;
            if submission.tx_hash.is_empty() {
                submission.tx_hash = local.submission.tx_hash();
            }
        }
        Some(view)
    }

    /// The certificate or abort proof of a transaction, once there is one.
    pub fn proof(&self, tx_id: &TxId) -> Option<wire::Proof> {
        use wire::proof::Kind;
        let ballot = self.state.ballot(tx_id)?;
        let rules = Some(ballot.rules.proof());
        let kind = if let Some(proof) = ballot.certificate.clone() {
            let proof = Some(proof);
            Kind::Certificate(wire::Certificate { rules, proof })
        } else if !ballot.aborts.is_empty() {
            let aborts = ballot.aborts.clone();
            Kind::Abort(wire::AbortProof { rules, aborts })
        } else {
            return None;
        };
        Some(wire::Proof { kind: Some(kind) })
    }

    /// Evidence of every proven lie in a transaction's ballot.
    pub fn evidence(&self, tx_id: &TxId) -> Vec<wire::Evidence> {
        let Some(ballot) = self.state.ballot(tx_id) else {
            return Vec::new();
        };
        let proven = ballot
            .violations
            .iter()
            .filter_map(|v| v.misbehaviour.clone());
        proven
            .map(|misbehaviour| wire::Evidence {
                rules: Some(ballot.rules.proof()),
                misbehaviour: Some(misbehaviour),
            })
            .collect()
    }
}

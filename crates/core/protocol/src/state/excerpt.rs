//! Finds the transaction that an operation is about, and copies the small part of the state that is
//! needed to try a vote before it is written to the log.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use crate::detector::accused_vote;
use crate::ids::TxId;
use crate::state::LogState;
use crate::state::ballots::Ballots;
use crate::state::clocks::Clocks;
use crate::state::requests::Requests;
use crate::statement::{VoteBody, parse};
use crate::wire::ban_proof::Kind;
use crate::wire::board_op::Op;
use crate::wire::{BoardOp, SignedStatement};

/// The transaction whose ballot an operation reads or changes, if it is about one;
/// for a ban, the one that its evidence is about. Nothing is verified.
pub fn subject(op: &BoardOp) -> Option<TxId> {
    let voted = |vote: &SignedStatement| {
        let parsed = parse::<VoteBody>(&vote.statement);
        parsed.ok().map(|(_, body)| body.tx_id)
    };
    let named = |tx_id: &str| TxId::new(tx_id).ok();
    match op.op.as_ref()? {
        Op::RecordVote(op) => voted(op.vote.as_ref()?),
        Op::Advance(op) => named(&op.tx_id),
        Op::Reserve(op) => named(&op.tx_id),
        Op::Certify(op) => named(&op.tx_id),
        Op::Conclude(op) => named(&op.tx_id),
        Op::ProveAbort(op) => named(&op.tx_id),
        Op::GiveUp(op) => named(&op.tx_id),
        Op::MarkSilent(op) => named(&op.tx_id),
        Op::Expire(op) => named(&op.tx_id),
        Op::Lease(op) => named(&op.tx_id),
        Op::Release(op) => named(&op.tx_id),
        Op::Collect(op) => named(&op.tx_id),
        Op::Enact(op) => named(&op.tx_id),
        Op::Supersede(op) => named(&op.tx_id),
        Op::Ban(op) => match op.proof.as_ref()?.kind.as_ref()? {
            Kind::Misbehaviour(misbehaviour) => voted(accused_vote(misbehaviour)?),
            Kind::Accusations(_) | Kind::Silence(_) => None,
        },
        Op::AdvanceRequest(op) => named(&op.tx_id),
        Op::Unban(_)
        | Op::Accuse(_)
        | Op::Boot(_)
        | Op::Propose(_)
        | Op::Ending(_)
        | Op::Request(_)
        | Op::AttachedRequest(_) => None,
    }
}

impl LogState {
    /// A reduced state that treats a vote on this transaction as the full state would.
    pub fn excerpt(&self, tx_id: &TxId) -> Self {
        let mut ballots = Ballots::default();
        if let Some(ballot) = self.ballots.get(tx_id) {
            ballots.resident.insert(tx_id.clone(), ballot.clone());
        } else if let Some(remains) = self.ballots.remains(tx_id) {
            ballots.collected.insert(tx_id.clone(), remains.clone());
        }
        let mut requests = Requests::default();
        let user_id = tx_id.user_id();
        if let Some(requested) = self.requested(&user_id) {
            requests.by_id.insert(user_id, requested.clone());
        }
        Self {
            rules: Arc::clone(&self.rules),
            ballots,
            requests,
            members: self.members.clone(),
            pardoned: BTreeSet::new(),
            pardoned_lies: BTreeSet::new(),
            clocks: Clocks::default(),
            ahead: BTreeMap::new(),
            proposals: BTreeMap::new(),
            changing: None,
            last_collected: BTreeMap::new(),
            holders: None,
            wishes: BTreeMap::new(),
            endings: Default::default(),
            attempts: Default::default(),
            ..*self
        }
    }
}

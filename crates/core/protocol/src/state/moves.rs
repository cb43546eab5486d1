//! Applies the moves that need no proof. They follow from a ballot's votes (rows 2 to 6 and 8) or
//! from the time (rows 7 and 15).

use std::sync::Arc;

use crate::ballot::Ballot;
use crate::fsm::{self, Move};
use crate::ids::{NodeId, TxId};
use crate::state::step::{Effect, OpContext, malformed, tx_id, unproven};
use crate::state::votes::{release_unstarted, state_of};
use crate::state::{LogState, Refusal};
use crate::wire::board_event::Event;
use crate::wire::{AdvanceOp, BallotState, ExpireOp, Expired, MarkSilentOp, ViolationType};

/// The reputation, in thousandths, that SILENT_FAILURE and NON_PARTICIPATION each cost.
const SILENCE_COST: u32 = 100;

/// Decided ballots in a row without a vote that make NON_PARTICIPATION.
const ABSENCES: u32 = 10;

impl LogState {
    /// The move that the table gives for a ballot at `now_ms`, if any.
    pub fn next_move(&self, tx_id: &TxId, now_ms: u64) -> Option<Move> {
        self.move_of(self.ballot(tx_id)?, now_ms)
    }

    /// [`LogState::next_move`] of a ballot that was looked up already.
    pub fn move_of(&self, ballot: &Ballot, now_ms: u64) -> Option<Move> {
        let now_ms = now_ms.max(self.time_ms);
        fsm::next_move(ballot, &|node_id| self.is_out(ballot, node_id), now_ms)
    }

    pub(super) fn advance(
        &mut self,
        op: &AdvanceOp,
        step: &mut OpContext<'_>,
    ) -> Result<Effect, Refusal> {
        let tx_id = tx_id(&op.tx_id)?;
        let to = op.to();
        if to == BallotState::Unspecified {
            return malformed("the state to move to is missing");
        }
        let ballot = self.known_ballot(&tx_id)?;
        let from = ballot.state;
        let next = match self.move_of(ballot, step.now_ms) {
            Some(next) if next.to == to => next,
            _ if from == to => return Ok(Effect::None),
            _ => return Err(Refusal::IllegalMove { from, to }),
        };
        let Some(ballot) = self.ballots.get_mut(&tx_id).map(Arc::make_mut) else {
            return Ok(Effect::None);
        };
        let was_unstarted = ballot.is_unstarted();
        step.enter(ballot, next);
        if was_unstarted && !ballot.is_unstarted() {
            release_unstarted(&mut self.members, ballot.votes.keys());
        }
        Ok(Effect::Changed)
    }

    /// Row 7.
    pub(super) fn expire(
        &mut self,
        op: &ExpireOp,
        step: &mut OpContext<'_>,
    ) -> Result<Effect, Refusal> {
        let tx_id = tx_id(&op.tx_id)?;
        let Ok(ballot) = self.known_ballot(&tx_id) else {
            return Ok(Effect::None);
        };
        if ballot.state != BallotState::Collecting || ballot.is_started() {
            return unproven("only a collecting ballot that never started can expire");
        }
        if self.move_of(ballot, step.now_ms).is_some() {
            return Err(Refusal::AdvanceFirst(tx_id));
        }
        not_before(ballot.expires_ms(), step)?;
        if let Some(ballot) = self.ballots.remove(&tx_id) {
            release_unstarted(&mut self.members, ballot.votes.keys());
        }
        step.event(Some(&tx_id), Event::Expired(Expired {}));
        Ok(Effect::Changed)
    }

    /// Row 15.
    pub(super) fn mark_silent(
        &mut self,
        op: &MarkSilentOp,
        step: &mut OpContext<'_>,
    ) -> Result<Effect, Refusal> {
        let tx_id = tx_id(&op.tx_id)?;
        let ballot = self.known_ballot(&tx_id)?;
        if ballot.roll_called {
            return Ok(Effect::None);
        }
        let Some(deadline) = ballot.deadline_ms() else {
            return unproven("the ballot has not started, so it has no deadline");
        };
        not_before(deadline, step)?;
        let missing: Vec<NodeId> = ballot
            .without_vote()
            .filter(|node_id| !self.is_out(ballot, node_id))
            .cloned()
            .collect();
        let Some(ballot) = self.ballots.get_mut(&tx_id).map(Arc::make_mut) else {
            return Ok(Effect::None);
        };
        ballot.roll_called = true;
        ballot.revision = step.revision;
        // Trustees that have not approved a request are not expected to vote for it.
        if ballot.requested.is_some() {
            return Ok(Effect::Changed);
        }
        // If more than N − t members are missing, this is an outage and nobody is marked.
        if missing.len() > ballot.rules.total() - ballot.rules.threshold() {
            return Ok(Effect::Changed);
        }
        let decided = matches!(
            ballot.state,
            BallotState::Submitted | BallotState::Confirmed | BallotState::Failed
        );
        if decided {
            for node_id in ballot.votes.keys() {
                state_of(&mut self.members, node_id).absences = 0;
            }
        }
        for node_id in missing {
            let member = state_of(&mut self.members, &node_id);
            let mut kinds = vec![ViolationType::SilentFailure];
            if decided {
                member.absences += 1;
                if member.absences >= ABSENCES {
                    member.absences = 0;
                    kinds.push(ViolationType::NonParticipation);
                }
            }
            for kind in kinds {
                step.note(ballot, member, &node_id, kind, None);
                let left = member.reputation.saturating_sub(SILENCE_COST);
                step.reputation(Some(&tx_id), member, &node_id, left);
            }
            ballot.silent.insert(node_id);
        }
        Ok(Effect::Changed)
    }
}

pub(super) fn not_before(time_ms: u64, step: &OpContext<'_>) -> Result<(), Refusal> {
    match time_ms.saturating_sub(step.now_ms) {
        0 => Ok(()),
        early => Err(Refusal::TooEarly(early)),
    }
}

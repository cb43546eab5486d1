//! Ends the ballots that the chain has not decided, in a way that no other branch can contradict.
//!
//! A change of rules can leave a ballot no way to get a nonce (row 16). The current members then
//! sign its abort proof. A ballot can also lose its last nonce to another transaction (row 12).
//! The members that observe this promise to sign no decision for any other nonce.

use std::sync::Arc;

use super::step::{Effect, OpContext, tx_id, unproven};
use super::{LogState, Refusal, WITH_TRUE_RESULTS};
use crate::ballot::{Ballot, is_final};
use crate::ids::TxId;
use crate::wire::board_event::Event;
use crate::wire::{BallotState, BoardEvent, SupersedeOp};

impl LogState {
    /// Whether [`Self::may_reserve_anew`] can have become false for a SUBMITTED ballot.
    pub(super) fn can_end_renewals(&self, event: &BoardEvent) -> bool {
        let is_special = || {
            let ballot = self.ballot(&TxId::new(&event.tx_id).ok()?)?;
            Some(ballot.tx_id.is_rules() || self.ends_with_its_nonce(ballot))
        };
        match &event.event {
            Some(Event::GivenUp(_)) => true,
            Some(Event::StateChanged(changed)) if changed.to() == BallotState::Submitted => {
                is_special() == Some(true)
            }
            _ => false,
        }
    }

    /// Whether a ballot gets the next nonce after an unexpected transaction took its own. It does
    /// not after a handover, because its approvals would come from the old owners. Nor does it if
    /// other members observe it, because only its own trustees could certify the new nonce.
    pub fn may_reserve_anew(&self, ballot: &Ballot) -> bool {
        // A ballot that was given up gets no new nonce, because that would revive a payment that t
        // operators have stopped.
        let hands_over = self.changing.is_some() || ballot.rules != self.rules;
        !(ballot.has_last_nonce
            || ballot.given_up
            || hands_over && ballot.rules.settlement().has_owners())
            && *self.observers(ballot) == ballot.rules
            && ballot.rules.settlement().attempts().is_none()
    }

    fn ends_with_its_nonce(&self, ballot: &Ballot) -> bool {
        ballot.may_lose_its_nonce() && !self.may_reserve_anew(ballot)
    }

    /// Makes it permanent that a ballot gets no other nonce, even if a handover fails afterwards,
    /// because members may already have promised to sign for none.
    pub(super) fn mark_last_nonces(&mut self) {
        if self.protocol < WITH_TRUE_RESULTS {
            return;
        }
        let submitted = self
            .ballots()
            .filter(|ballot| ballot.state == BallotState::Submitted);
        let last =
            submitted.filter(|ballot| !ballot.has_last_nonce && self.ends_with_its_nonce(ballot));
        for tx_id in last
            .map(|ballot| ballot.tx_id.clone())
            .collect::<Vec<TxId>>()
        {
            if let Some(ballot) = self.ballots.get_mut(&tx_id).map(Arc::make_mut) {
                ballot.has_last_nonce = true;
            }
        }
    }

    /// The reason why a ballot can no longer be completed, if that is so. The text is stored in
    /// events, so it must not change between versions.
    pub(super) fn why_superseded(&self, ballot: &Ballot) -> Option<&'static str> {
        if ballot.is_open() && ballot.tx_id.is_rules() && self.proposal(&ballot.tx_id).is_none() {
            return Some("these rules are proposed no more");
        }
        if *ballot.signers() == self.rules || ballot.is_proven() {
            return None;
        }
        let is_unsigned = self.protocol >= WITH_TRUE_RESULTS && !ballot.is_decided();
        // A ballot's decisions come from its own members, and the account accepts only the
        // signatures of its new owners.
        if ballot.superseded
            || (ballot.is_open() || is_unsigned) && ballot.rules.settlement().has_owners()
        {
            return Some(
                "the rules changed before it had a nonce, and nothing was paid: vote again, under a new tx_id",
            );
        }
        // Fewer than t members can sign neither a decision nor an abort, so the ballot would never
        // end.
        let too_few = ballot.rules.members_not_in(&self.rules).count() >= ballot.rules.starters();
        if !too_few || !(ballot.is_open() || is_final(ballot.state)) {
            return None;
        }
        Some(
            "the rules changed, and fewer than t of its trustees are left; nothing was submitted: vote again, under a new tx_id",
        )
    }

    /// Row 16.
    pub(super) fn supersede(
        &mut self,
        op: &SupersedeOp,
        step: &mut OpContext<'_>,
    ) -> Result<Effect, Refusal> {
        let tx_id = tx_id(&op.tx_id)?;
        let ballot = self.known_ballot(&tx_id)?;
        let Some(why) = self.why_superseded(ballot) else {
            return unproven("this ballot can still be completed");
        };
        if ballot.is_open() {
            self.enter(&tx_id, 16, BallotState::Failed, why, step);
        }
        if let Some(ballot) = self.ballots.get_mut(&tx_id).map(Arc::make_mut) {
            // Nobody is marked silent for a ballot that could not be decided.
            ballot.superseded = true;
            ballot.roll_called = true;
            if self.protocol >= WITH_TRUE_RESULTS && !ballot.is_decided() {
                // An abort proof lets the request be tried again, so that a change of rules does
                // not use up its id.
                ballot.closers = Some(self.rules.clone());
            }
            ballot.revision = step.revision;
        }
        Ok(Effect::Changed)
    }
}

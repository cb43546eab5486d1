//! Applies a change of rules, from the proposal to the start of the next epoch.
//!
//! | step | what it takes | from then on |
//! |---|---|---|
//! | proposed | one member | `rules:<epoch>:<try>` takes votes for the document's digest, and abstentions |
//! | SUBMITTED | t votes, the settle window | no other ballot gets a nonce |
//! | enacted | the certificate, and CONFIRMED after a handover; no other ballot is SUBMITTED; the heads of t members | the new rules hold, and keys that they lack count for nothing |
//!
//! Every ballot that has a nonce is therefore finished by the members that decided it. A ballot
//! without a nonce continues under its own rules if it can, and is superseded otherwise (row 16).

use std::sync::Arc;

use crate::Domain;
use crate::ballot::Ballot;
use crate::choice::Choice;
use crate::fsm::Move;
use crate::ids::{NodeId, TxId};
use crate::proof::rules_value;
use crate::rules::{Rules, digest_of};
use crate::state::step::{Effect, OpContext, malformed, tx_id, unproven};
use crate::state::votes::release_unstarted;
use crate::state::{LogState, MemberState, Refusal, WITH_CURRENT_OBSERVERS, WITH_SETTINGS};
use crate::statement::{Body, Header, OperatorAct, open_field};
use crate::wire::board_event::Event;
use crate::wire::{
    BallotState, EnactOp, OperatorActKind, RulesChanged, RulesProposed, SignedProposal,
    SignedStatement,
};

/// Rules that a member proposes for the next epoch.
#[derive(Clone, Debug, PartialEq)]
pub struct Proposal {
    /// The ballot that decides on them.
    pub tx_id: TxId,
    /// The rules.
    pub rules: Arc<Rules>,
    /// When it was signed: milliseconds since the Unix epoch.
    pub time_ms: u64,
    /// The observations that concluded the change on the chain.
    pub(super) observations: Vec<SignedStatement>,
}

/// A change of rules whose ballot lets it come into force.
pub(super) struct DueChange<'a> {
    pub(super) proposal: &'a Proposal,
    pub(super) ballot: &'a Ballot,
}

impl LogState {
    /// What is proposed for the next epoch, by whom.
    pub fn proposals(&self) -> impl Iterator<Item = (&NodeId, &Proposal)> {
        self.proposals.iter()
    }

    /// The proposal that a ballot decides on, if it is a change of rules.
    pub fn proposal(&self, tx_id: &TxId) -> Option<&Proposal> {
        self.proposals
            .values()
            .find(|proposal| proposal.tx_id == *tx_id)
    }

    /// The change of rules that is decided, and neither in force nor failed.
    pub fn changing(&self) -> Option<&Proposal> {
        self.proposal(self.changing.as_ref()?)
    }

    /// The rules under which a statement is verified: those of its ballot, or else the current
    /// rules. Returns `None` if the statement names other rules, or if its signer's keys have since
    /// been removed.
    pub fn rules_for<B: Body>(&self, header: &Header, body: &B) -> Option<&Arc<Rules>> {
        let follows_ballot =
            B::DOMAIN != Domain::Observation || self.protocol < WITH_CURRENT_OBSERVERS;
        let ballot = if self.rules.previous().is_some() && follows_ballot {
            body.ballot().and_then(|tx_id| self.ballot(&tx_id))
        } else {
            None
        };
        // The current members sign the abort of a superseded ballot.
        let ballot = ballot.filter(|ballot| B::DOMAIN != Domain::Abort || ballot.closers.is_none());
        // A key may have been removed because it was stolen, so it must not count in old ballots.
        if ballot.is_some_and(|ballot| self.has_left(ballot, &header.node_id)) {
            return None;
        }
        let rules = ballot.map_or(&self.rules, |ballot| &ballot.rules);
        if rules.digest() != header.rules_digest {
            return None;
        }
        Some(rules)
    }

    /// The rules whose members observe a ballot on the chain. The chain can undo a transaction after
    /// its trustees have left, and its nonce then blocks all later ones. An observation approves
    /// nothing, so the current members can take that task over.
    pub fn observers<'a>(&'a self, ballot: &'a Ballot) -> &'a Arc<Rules> {
        match self.protocol >= WITH_CURRENT_OBSERVERS {
            true => &self.rules,
            false => &ballot.rules,
        }
    }

    /// Whether the keys that a member has in the ballot's rules are no longer valid.
    #[inline]
    pub fn has_left(&self, ballot: &Ballot, node_id: &NodeId) -> bool {
        ballot.rules != self.rules && !self.rules.keeps(&ballot.rules, node_id)
    }

    /// Whether a member is banned or has left, so that the ballot neither waits for it nor counts
    /// its dissent.
    pub(super) fn is_out(&self, ballot: &Ballot, node_id: &NodeId) -> bool {
        self.is_banned(node_id) || self.has_left(ballot, node_id)
    }

    /// Checks that a vote on a change of rules is for the proposed digest, or is an abstention.
    /// Other values are refused, so that nobody is banned for a wrongly copied digest.
    ///
    /// # Errors
    /// [`Refusal::Malformed`], which says what would be right.
    pub fn check_proposed(&self, tx_id: &TxId, choice: &Choice) -> Result<(), Refusal> {
        if !tx_id.is_rules() {
            return Ok(());
        }
        let decided = || {
            self.ballot(tx_id)
                .filter(|ballot| ballot.is_decided())?
                .value
                .clone()
        };
        let proposed = self
            .proposal(tx_id)
            .map(|proposal| rules_value(proposal.rules.digest()));
        match proposed.or_else(decided) {
            None => malformed(format!("no rules are proposed as {tx_id}")),
            Some(digest) if choice.value().is_none_or(|value| *value == digest) => Ok(()),
            Some(_) => malformed(format!(
                "{tx_id} accepts only the digest of the proposed document, or an abstention"
            )),
        }
    }

    /// Whether a member may replace its proposal by one signed at this time.
    ///
    /// # Errors
    /// [`Refusal`], which says why not.
    pub fn may_propose(&self, node_id: &NodeId, time_ms: u64) -> Result<(), Refusal> {
        if self.is_banned(node_id) {
            return Err(Refusal::Banned(node_id.clone()));
        }
        let Some(last) = self.proposals.get(node_id) else {
            return Ok(());
        };
        let has_t_votes = self.ballot(&last.tx_id).is_some_and(|ballot| {
            matches!(
                ballot.state,
                BallotState::ThresholdReached | BallotState::Submitted | BallotState::Confirmed
            )
        });
        // Replacing the proposal would let one member drop a change that t members have voted for.
        if has_t_votes {
            return unproven(format!(
                "{} already has enough votes: wait until it has ended",
                last.tx_id
            ));
        }
        match time_ms > last.time_ms {
            true => Ok(()),
            false => unproven("this member has already made a newer proposal"),
        }
    }

    /// Checks that every member's node understands these proposed rules. An older node ignores a
    /// proposal that changes a setting, and would then derive a different state.
    ///
    /// # Errors
    /// [`Refusal::Malformed`], which names the members that have not upgraded.
    pub fn check_understood(&self, next: &Rules) -> Result<(), Refusal> {
        if self.protocol >= WITH_SETTINGS || next.settings() == self.rules.settings() {
            return Ok(());
        }
        let older: Vec<_> = self
            .holding_back(WITH_SETTINGS)
            .map(NodeId::as_str)
            .collect();
        malformed(format!(
            "timeouts, policies and call_gas can change only after every member has started a \
             node with protocol version {WITH_SETTINGS}. These members have not: {}",
            older.join(", ")
        ))
    }

    pub(super) fn propose(
        &mut self,
        op: &SignedProposal,
        step: &mut OpContext<'_>,
    ) -> Result<Effect, Refusal> {
        let act: OperatorAct = open_field(&op.act, &self.rules, step.verifier)?;
        let digest = digest_of(&op.document);
        if act.body.kind != OperatorActKind::Propose || act.body.subject != digest.to_string() {
            return unproven("the act does not propose this document");
        }
        self.may_propose(&act.node_id, act.body.time_ms)?;
        let rules = self.rules.proposed(&op.document, step.verifier);
        let rules = rules.or_else(|error| malformed(error.to_string()))?;
        self.check_understood(&rules)?;
        let tries = self
            .proposals
            .values()
            .filter_map(|proposal| proposal.tx_id.rules_change());
        let last = tries.map(|(_, number)| number).max().unwrap_or(0);
        // Older versions without proposals accepted votes for any try, so some names may be taken.
        let mut names = (last + 1..u64::MAX).map(|number| TxId::rules(rules.epoch(), number));
        let Some(tx_id) =
            names.find(|name| self.ballot(name).is_none() && self.collected(name).is_none())
        else {
            return unproven("all tries are used up");
        };
        let proposed = RulesProposed {
            node_id: act.node_id.to_string(),
            digest: digest.0.to_vec(),
            changes: rules.changes_in_words(),
        };
        step.event(Some(&tx_id), Event::RulesProposed(proposed));
        let proposal = Proposal {
            tx_id,
            rules: Arc::new(rules),
            time_ms: act.body.time_ms,
            observations: Vec::new(),
        };
        self.proposals.insert(act.node_id, proposal);
        Ok(Effect::Changed)
    }

    /// Row 10 for a change of rules that hands no account over, and therefore takes no nonce.
    pub(super) fn decide_change(
        &mut self,
        tx_id: &TxId,
        step: &mut OpContext<'_>,
    ) -> Result<Effect, Refusal> {
        let ballot = self.known_ballot(tx_id)?;
        if self
            .proposal(tx_id)
            .is_none_or(|proposal| proposal.rules.handover().is_some())
        {
            return malformed("the reservation is missing");
        }
        if ballot.state != BallotState::ThresholdReached {
            let from = ballot.state;
            let to = BallotState::Submitted;
            return Err(Refusal::IllegalMove { from, to });
        }
        self.check_settled(ballot, step)?;
        self.changing = Some(tx_id.clone());
        self.enter(
            tx_id,
            10,
            BallotState::Submitted,
            "the new rules are decided",
            step,
        );
        Ok(Effect::Changed)
    }

    /// Updates a change of rules after the chain has failed, undone or confirmed its ballot. Does
    /// nothing for other ballots.
    pub(super) fn conclude_change(
        &mut self,
        tx_id: &TxId,
        to: BallotState,
        observations: &[SignedStatement],
    ) {
        let Some(proposal) = self
            .proposals
            .values_mut()
            .find(|proposal| proposal.tx_id == *tx_id)
        else {
            return;
        };
        proposal.observations = observations.to_vec();
        match to {
            // No ballot gets a nonce during a change, so a failed change must not stay pending.
            BallotState::Failed => drop(self.changing.take_if(|changing| changing == tx_id)),
            BallotState::Confirmed => self.changing = Some(tx_id.clone()),
            _ => self.changing = self.changing.take().or(Some(tx_id.clone())),
        }
        // After broken finality, two attempts can be under way. The other one still counts.
        if self.changing.is_none() && self.protocol >= WITH_CURRENT_OBSERVERS {
            let others = self
                .proposals
                .values()
                .filter(|other| other.tx_id != *tx_id);
            let others = others.filter_map(|other| self.ballot(&other.tx_id));
            let alive =
                others.filter(|ballot| ballot.is_decided() && ballot.state != BallotState::Failed);
            let first = alive.min_by_key(|ballot| {
                (
                    ballot.state != BallotState::Confirmed,
                    ballot.tx_id.rules_change(),
                )
            });
            self.changing = first.map(|ballot| ballot.tx_id.clone());
        }
    }

    /// The change that comes into force now, and its ballot.
    pub(super) fn due_change(&self) -> Option<DueChange<'_>> {
        let proposal = self.changing()?;
        let ballot = self.ballot(&proposal.tx_id)?;
        // A certified handover can still fail on the chain, and the new members would then not own
        // the account. Without a handover, the certificate is the only proof of the new rules.
        let is_done = match ballot.reservation.is_some() {
            true => ballot.state == BallotState::Confirmed,
            false => ballot.certificate.is_some(),
        };
        let is_under_way =
            |other: &Ballot| other.state == BallotState::Submitted && other.tx_id != ballot.tx_id;
        if !is_done {
            return None;
        }
        // A ballot with a nonce must be finished by the members that decided it, while their keys
        // still count.
        if self.ballots().any(is_under_way) {
            return None;
        }
        Some(DueChange { proposal, ballot })
    }

    /// Row 17.
    pub(super) fn enact(
        &mut self,
        op: &EnactOp,
        step: &mut OpContext<'_>,
    ) -> Result<Effect, Refusal> {
        let tx_id = tx_id(&op.tx_id)?;
        let due = self.due_change().filter(|due| due.proposal.tx_id == tx_id);
        let Some(DueChange { proposal, ballot }) = due else {
            return unproven("these rules cannot take effect yet");
        };
        let next = Rules::clone(&proposal.rules)
            .enacted(ballot.certificate.clone(), proposal.observations.clone())
            .begun_at(self.head);
        if ballot.state == BallotState::Submitted {
            let reason = format!(
                "epoch {} has begun: {}",
                next.epoch(),
                next.changes_in_words()
            );
            self.enter(&tx_id, 17, BallotState::Confirmed, &reason, step);
        }
        let mut changed = RulesChanged {
            epoch: next.epoch(),
            digest: next.digest().0.to_vec(),
            changes: next.changes_in_words(),
            ..RulesChanged::default()
        };
        self.mark_declined_requests(&next);
        self.endings.restart_promises();
        for member in self.rules.members_not_in(&next) {
            self.members.remove(&member.node_id);
            self.clocks.heads.remove(&member.node_id);
            // Otherwise an approval by a stolen key would count for its member's new keys.
            self.requests.forget(&member.node_id);
            self.endings.forget(&member.node_id);
            changed.left.push(member.node_id.to_string());
        }
        // New keys start with a clean record.
        for member in next.members_not_in(&self.rules) {
            self.members
                .insert(member.node_id.clone(), MemberState::default());
            changed.joined.push(member.node_id.to_string());
        }
        // A ban needs t accusations under the same rules.
        for member in self.members.values_mut() {
            member.accusations.clear();
            member.further_accusations.clear();
        }
        self.rules = Arc::new(next);
        self.changing = None;
        self.holders = None;
        self.proposals.clear();
        self.restart_attempts();
        step.event(Some(&tx_id), Event::RulesChanged(changed));
        Ok(Effect::Changed)
    }

    /// Moves a ballot to a state that is not open.
    pub(super) fn enter(
        &mut self,
        tx_id: &TxId,
        row: u8,
        to: BallotState,
        reason: &str,
        step: &mut OpContext<'_>,
    ) {
        if let Some(ballot) = self.ballots.get_mut(tx_id).map(Arc::make_mut) {
            if ballot.is_unstarted() {
                release_unstarted(&mut self.members, ballot.votes.keys());
            }
            let value = ballot.value.clone();
            let reason = reason.to_owned();
            step.enter(
                ballot,
                Move {
                    row,
                    to,
                    value,
                    reason,
                },
            );
        }
    }
}

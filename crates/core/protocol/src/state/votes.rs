//! Records votes (rows 1, 9 and 14) and detects double voting and minority votes among them.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use litemap::LiteMap;

use crate::ballot::{Ballot, RecordedVote};
use crate::choice::{Choice, Value};
use crate::detector::{Lie, contradict, misbehaviour_but};
use crate::fsm::Move;
use crate::ids::{NodeId, TxId};
use crate::rules::Rules;
use crate::state::step::{Effect, Known, OpContext, malformed};
use crate::state::{LogState, MAX_UNSTARTED, MemberState, Refusal};
use crate::statement::{StatementError, Vote, VoteBody, open_parsed, parse};
use crate::wire::board_event::Event;
use crate::wire::{self, BallotState, DissentPolicy, RecordVoteOp, ViolationType, VoteRecorded};

impl LogState {
    pub(super) fn record_vote(
        &mut self,
        op: &RecordVoteOp,
        step: &mut OpContext<'_>,
    ) -> Result<Effect, Refusal> {
        let signed = op.vote.as_ref().ok_or(StatementError::Missing)?;
        let (header, body) = match std::mem::take(&mut step.origin.known) {
            Known::Vote(header, body) => (header, body),
            _ => parse::<VoteBody>(&signed.statement)?,
        };
        let tx_id = body.tx_id.clone();
        let ballot = self.ballot(&tx_id);
        if ballot.is_some_and(|ballot| self.has_left(ballot, &header.node_id)) {
            return Err(Refusal::UnknownMember(header.node_id));
        }
        let rules = Arc::clone(ballot.map_or(&self.rules, |ballot| &ballot.rules));
        let vote: Vote = open_parsed(signed, header, body, &rules, step.verifier)?;
        Self::check_change_of_rules(&vote.body, &rules)?;
        if step.origin.in_log {
            self.check_proposed(&tx_id, &vote.body.choice)?;
        }
        self.check_requested(&tx_id, ballot, &vote.body.choice)?;

        // A vote would open the ballot anew, and its id could then be paid a second time.
        if let Some(state) = self.collected(&tx_id) {
            return Err(Refusal::Collected(state));
        }
        let first = ballot.and_then(|ballot| ballot.votes.get(&vote.node_id));
        if self.is_banned(&vote.node_id) {
            let second = ballot.and_then(|ballot| ballot.second_votes.get(&vote.node_id));
            let known = [first.map(|recorded| &recorded.vote), second];
            return match known
                .into_iter()
                .flatten()
                .any(|known| known.signed == *signed)
            {
                true => Ok(Effect::None),
                false => Err(Refusal::Banned(vote.node_id)),
            };
        }
        let ahead_ms = vote.body.time_ms.saturating_sub(step.now_ms);
        if ahead_ms > rules.clock_skew_ms() && !step.origin.in_log {
            return Err(Refusal::FromFuture { ahead_ms });
        }
        if let Some(first) = first {
            let first = &first.vote.body;
            if first.choice == vote.body.choice {
                return Ok(Effect::None);
            }
            if op.only_first {
                let choice = first.choice.clone();
                return Err(Refusal::OtherChoice { choice });
            }
            return Ok(self.record_second(vote, step));
        }
        let age_ms = step.now_ms.saturating_sub(vote.body.time_ms);
        // Otherwise anybody could bring an expired ballot back by replaying its votes.
        if age_ms > rules.vote_lifetime_ms() {
            return Err(Refusal::TooOld { age_ms });
        }
        let voted = ballot.map_or(0, |ballot| ballot.votes.len());
        let stays_unstarted = ballot.is_none_or(Ballot::is_open) && voted + 1 < rules.starters();
        let member = self.members.get(&vote.node_id);
        // Without a limit, one trustee could fill every node's memory with ballots that never
        // start.
        if stays_unstarted && member.is_some_and(|member| member.unstarted >= MAX_UNSTARTED) {
            return Err(Refusal::TooManyUnstarted(vote.node_id));
        }
        self.record_first(vote, rules, step);
        Ok(Effect::Changed)
    }

    /// A change of rules is voted on like any transaction, but for the next epoch
    /// only, and its value is a digest.
    fn check_change_of_rules(vote: &VoteBody, rules: &Rules) -> Result<(), Refusal> {
        if !vote.tx_id.is_rules() {
            return Ok(());
        }
        let next = rules.epoch() + 1;
        if vote
            .tx_id
            .rules_change()
            .is_none_or(|(epoch, _)| epoch != next)
        {
            return malformed(format!(
                "a change of rules must be named rules:{next}:<try>, where <try> is a number"
            ));
        }
        match &vote.choice {
            Choice::Abstention => Ok(()),
            Choice::Value(Value::Data(digest)) if digest.len() == 32 => Ok(()),
            Choice::Value(_) => {
                malformed("the value of a change of rules must be a digest of 32 bytes")
            }
        }
    }

    /// Row 1.
    pub(super) fn open_ballot(
        &mut self,
        tx_id: &TxId,
        rules: Arc<Rules>,
        reason: String,
        step: &mut OpContext<'_>,
    ) {
        let mut ballot = opened(tx_id, rules, step.now_ms);
        if let Some(release) = self.release_of(tx_id) {
            let requested = self.requested(&tx_id.user_id());
            let request = requested.and_then(|requested| requested.of_digest(&release.digest));
            ballot.requested = Some(release.value.clone());
            ballot.attachment = request.and_then(|request| request.attachment.clone());
        }
        let next = Move {
            row: 1,
            to: BallotState::Collecting,
            value: None,
            reason,
        };
        step.enter(&mut ballot, next);
        self.ballots
            .resident
            .insert(tx_id.clone(), Arc::new(ballot));
    }

    fn record_first(&mut self, vote: Vote, rules: Arc<Rules>, step: &mut OpContext<'_>) {
        let tx_id = vote.body.tx_id.clone();
        let node_id = vote.node_id.clone();
        if self.ballot(&tx_id).is_none() {
            self.open_ballot(&tx_id, rules, format!("{node_id} voted first"), step);
        }
        let Some(ballot) = self.ballots.get_mut(&tx_id).map(Arc::make_mut) else {
            return;
        };
        // After the point of no return the payment may be under way, so a vote must not count.
        let late = !ballot.is_open();
        let was_unstarted = ballot.is_unstarted();
        let recorded = VoteRecorded {
            node_id: node_id.as_str().to_owned(),
            choice: Some(wire::Choice::from(&vote.body.choice)),
            late,
            vote: Some(vote.signed.clone()),
        };
        step.event(Some(&tx_id), Event::VoteRecorded(recorded));
        ballot.revision = step.revision;
        let time_ms = vote.body.time_ms;
        let recorded = RecordedVote {
            vote,
            time_ms,
            late,
        };
        ballot.votes.insert(node_id.clone(), recorded);
        let member = state_of(&mut self.members, &node_id);
        member.total_votes += 1;
        member.latest_vote_ms = time_ms.max(member.latest_vote_ms);
        match (was_unstarted, ballot.is_unstarted()) {
            (_, true) => member.unstarted += 1,
            (true, false) => {
                let before = ballot.votes.keys().filter(|id| **id != node_id);
                release_unstarted(&mut self.members, before);
            }
            (false, false) => {}
        }
        self.note_lies(&tx_id, step);
    }

    /// Records a trustee's second choice if it is the first one that proves double voting.
    fn record_second(&mut self, second: Vote, step: &mut OpContext<'_>) -> Effect {
        let tx_id = second.body.tx_id.clone();
        let Some(ballot) = self.ballots.get_mut(&tx_id).map(Arc::make_mut) else {
            return Effect::None;
        };
        let proves = ballot
            .votes
            .get(&second.node_id)
            .is_some_and(|first| contradict(&first.vote.body, &second.body, &ballot.rules));
        if !proves || ballot.second_votes.contains_key(&second.node_id) {
            return Effect::None;
        }
        if ballot.is_open() && ballot.rules.dissent() == DissentPolicy::Outvote {
            ballot.struck.insert(second.node_id.clone());
        }
        ballot.revision = step.revision;
        ballot.second_votes.insert(second.node_id.clone(), second);
        self.note_lies(&tx_id, step);
        Effect::Changed
    }

    /// Records each violation that the ballot's votes prove, unless it is already recorded.
    fn note_lies(&mut self, tx_id: &TxId, step: &mut OpContext<'_>) {
        let Some(ballot) = self.ballots.get_mut(tx_id).map(Arc::make_mut) else {
            return;
        };
        let found = misbehaviour_but(ballot, &|node_id, kind| {
            let banned = || {
                self.members
                    .get(node_id)
                    .is_some_and(|member| member.ban.is_some())
            };
            // Otherwise new keys would be blamed for what the old keys signed.
            !self.rules.keeps(&ballot.rules, node_id)
                || is_noted(ballot, node_id, kind)
                || (kind == ViolationType::MinorityVote && banned())
        });
        for Lie {
            node_id,
            kind,
            misbehaviour,
        } in found
        {
            let member = state_of(&mut self.members, &node_id);
            step.note(ballot, member, &node_id, kind, Some(misbehaviour));
        }
    }
}

fn opened(tx_id: &TxId, rules: Arc<Rules>, now_ms: u64) -> Ballot {
    Ballot {
        tx_id: tx_id.clone(),
        rules,
        state: BallotState::Unspecified,
        since_ms: now_ms,
        opened_ms: now_ms,
        revision: 0,
        reason: String::new(),
        path: Vec::new(),
        votes: LiteMap::new(),
        second_votes: LiteMap::new(),
        struck: BTreeSet::new(),
        value: None,
        requested: None,
        attachment: None,
        reservation: None,
        certificate: None,
        aborts: Vec::new(),
        observed: None,
        round: 0,
        reports: Default::default(),
        given_up: false,
        cancellation: Vec::new(),
        given_up_by: Vec::new(),
        promised_by: Vec::new(),
        cancelled_by: None,
        superseded: false,
        closers: None,
        has_last_nonce: false,
        lease: None,
        roll_called: false,
        silent: BTreeSet::new(),
        violations: Vec::new(),
    }
}

/// Whether misbehaviour of this kind was found in the ballot already.
pub(super) fn is_noted(ballot: &Ballot, node_id: &NodeId, kind: ViolationType) -> bool {
    let mut noted = ballot.violations.iter();
    noted.any(|violation| violation.kind == kind && violation.node_id == *node_id)
}

/// A member's state; a member of rules that are no longer in force gets one too.
pub(super) fn state_of<'a>(
    members: &'a mut BTreeMap<NodeId, MemberState>,
    node_id: &NodeId,
) -> &'a mut MemberState {
    members.entry(node_id.clone()).or_default()
}

/// Decrements each voter's count of unstarted ballots.
pub(super) fn release_unstarted<'a>(
    members: &mut BTreeMap<NodeId, MemberState>,
    voters: impl Iterator<Item = &'a NodeId>,
) {
    for node_id in voters {
        let member = state_of(members, node_id);
        member.unstarted = member.unstarted.saturating_sub(1);
    }
}

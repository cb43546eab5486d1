//! Decides whether a message would still change the state, so that the writer can leave useless
//! messages out of the log.

use crate::detector::contradict;
use crate::ids::{NodeId, TxId};
use crate::state::LogState;
use crate::state::clocks::HeadStamp;
use crate::statement::{
    AbortBody, AccusationBody, AttemptBody, AttemptSignatureBody, Body, BootBody, DecisionBody,
    EndingBody, HeadBody, Header, ObservationBody, OperatorActBody, ReportBody, RequestBody,
    VoteBody, parse,
};
use crate::wire::log_message::Said;
use crate::wire::{LogMessage, OperatorActKind, SignedStatement};

impl LogState {
    /// Whether a message would still change the state. Nothing is verified.
    pub fn wants(&self, message: &LogMessage) -> bool {
        match &message.said {
            Some(Said::Vote(vote)) => parse::<VoteBody>(&vote.statement)
                .is_ok_and(|(header, body)| self.wants_parsed_vote(&header, &body)),
            Some(Said::Decision(signed)) => parse::<DecisionBody>(&signed.statement)
                .is_ok_and(|(header, body)| self.wants_parsed_decision(&header, &body)),
            Some(Said::Abort(signed)) => {
                let said = self.counting::<AbortBody>(signed);
                said.is_some_and(|(_, body)| {
                    self.ballot(&body.tx_id)
                        .is_some_and(|ballot| ballot.awaits_abort(&body))
                })
            }
            Some(Said::Observation(signed)) => {
                let said = self.counting::<ObservationBody>(signed);
                said.is_some_and(|(_, body)| {
                    let ballot = self.observable(&body.tx_id);
                    ballot.is_some_and(|ballot| ballot.awaits_observation(&body))
                })
            }
            Some(Said::Accusation(signed)) => {
                let said = self.counting::<AccusationBody>(signed);
                said.is_some_and(|(header, body)| {
                    self.wants_accusation(&body.accused, &header.node_id, signed)
                })
            }
            Some(Said::Act(signed)) => {
                let said = self.counting::<OperatorActBody>(signed);
                said.is_some_and(|(_, body)| match body.kind {
                    OperatorActKind::GiveUp => {
                        let ballot = TxId::new(&body.subject).ok();
                        let ballot = ballot.and_then(|tx_id| self.ballots.get(&tx_id));
                        ballot.is_some_and(|ballot| ballot.is_given_up_by(&body))
                    }
                    _ => self.lifts(&body),
                })
            }
            Some(Said::Boot(signed)) => {
                let said = self.counting::<BootBody>(signed);
                said.is_some_and(|(header, body)| {
                    let member = self.members.get(&header.node_id);
                    member.is_some_and(|member| member.generation < body.generation)
                })
            }
            Some(Said::Head(signed)) => {
                let said = self.counting::<HeadBody>(signed);
                said.is_some_and(|(header, body)| self.wants_head(&header.node_id, &body))
            }
            Some(Said::Move(signed)) => {
                let said = self.counting::<OperatorActBody>(signed);
                said.is_some_and(|(header, body)| self.new_wish(&header.node_id, &body).is_some())
            }
            Some(Said::Proposal(proposal)) => {
                let said = proposal
                    .act
                    .as_ref()
                    .and_then(|act| self.counting::<OperatorActBody>(act));
                said.is_some_and(|(header, body)| {
                    self.may_propose(&header.node_id, body.time_ms).is_ok()
                })
            }
            Some(Said::Report(signed)) => {
                let said = self.counting::<ReportBody>(signed);
                said.is_some_and(|(header, body)| {
                    let mut all = body.observations.iter();
                    all.any(|seen| self.is_news(&header.node_id, body.time_ms, seen))
                })
            }
            Some(Said::Request(signed)) => {
                let said = self.counting::<RequestBody>(signed);
                said.is_some_and(|(header, body)| {
                    self.takes_request(&header.node_id, &body) == Ok(true)
                })
            }
            Some(Said::AttachedRequest(attached)) => {
                let said = attached
                    .request
                    .as_ref()
                    .and_then(|signed| self.counting(signed));
                said.is_some_and(|(header, body)| {
                    let attachment = attached.attachment.clone().map(Into::into);
                    let said = RequestBody { attachment, ..body };
                    self.takes_request(&header.node_id, &said) == Ok(true)
                })
            }
            Some(Said::Ending(signed)) => {
                let said = self.counting::<EndingBody>(signed);
                said.is_some_and(|(header, body)| {
                    self.takes_ending(&header.node_id, &body) == Ok(true)
                })
            }
            Some(Said::Attempt(signed)) => {
                // The log's time may catch up with the batch that has this message.
                let said = self.counting::<AttemptBody>(signed);
                said.is_some_and(|(header, body)| {
                    self.next_attempt(&header.node_id, u64::MAX)
                        .is_some_and(|least| body.number >= least)
                })
            }
            Some(Said::AttemptSignature(signed)) => {
                let said = self.counting::<AttemptSignatureBody>(signed);
                said.is_some_and(|(header, body)| {
                    self.awaits_signature(&body.attempt, &header.node_id)
                })
            }
            Some(Said::Note(_) | Said::Equivocation(_) | Said::Supports(_)) => true,
            None => false,
        }
    }

    /// [`Self::wants`] for a vote that is already parsed.
    pub fn wants_parsed_vote(&self, header: &Header, body: &VoteBody) -> bool {
        self.rules_for(header, body).is_some()
            && self.check_proposed(&body.tx_id, &body.choice).is_ok()
            && self.wants_vote(&header.node_id, body, self.time_ms)
    }

    /// [`Self::wants`] for a decision that is already parsed.
    pub fn wants_parsed_decision(&self, header: &Header, body: &DecisionBody) -> bool {
        let ballot = self.ballot(&body.tx_id);
        self.rules_for(header, body).is_some()
            && ballot.is_some_and(|ballot| ballot.awaits_decision(body))
    }

    /// Whether a member's head would still change the state.
    pub fn wants_head(&self, node_id: &NodeId, head: &HeadBody) -> bool {
        let last = self.clocks.head_of(node_id);
        last < Some(HeadStamp::of(head)) || self.asks_back(head)
    }

    /// Whether a trustee's vote would still change the state at `now_ms`. A first vote may arrive
    /// before its proposal.
    pub fn wants_vote(&self, node_id: &NodeId, body: &VoteBody, now_ms: u64) -> bool {
        if self.is_banned(node_id) || self.collected(&body.tx_id).is_some() {
            return false;
        }
        let ballot = self.ballot(&body.tx_id);
        let lifetime_ms = ballot
            .map_or(&self.rules, |ballot| &ballot.rules)
            .vote_lifetime_ms();
        match ballot.and_then(|ballot| Some((ballot, ballot.votes.get(node_id)?))) {
            None => now_ms <= body.time_ms.saturating_add(lifetime_ms),
            // Evidence of double voting counts however late it arrives.
            Some((ballot, first)) => {
                !ballot.second_votes.contains_key(node_id)
                    && self.check_proposed(&body.tx_id, &body.choice).is_ok()
                    && contradict(&first.vote.body, body, &ballot.rules)
            }
        }
    }

    /// Parses a statement, if it names the rules that apply to it.
    fn counting<B: Body>(&self, signed: &SignedStatement) -> Option<(Header, B)> {
        let said = parse::<B>(&signed.statement).ok();
        said.filter(|(header, body)| self.rules_for(header, body).is_some())
    }
}

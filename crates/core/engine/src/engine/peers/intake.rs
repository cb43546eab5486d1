//! Verifies and processes the statements that peers send. The sender is blamed for an invalid
//! statement. A vote that is not in the log yet is held until this node's turn to write it.

use quorate_protocol::batch::Said;
use quorate_protocol::state::WITH_ATTACHMENTS;
use quorate_protocol::statement::{
    self, AbortBody, AccusationBody, Body, DecisionBody, HeadBody, ObservationBody,
    OperatorActBody, ReportBody, RequestBody, Signed, StatementError, Vote, VoteBody,
};
use quorate_protocol::wire::{self, AccusationKind};
use quorate_protocol::{NodeId, TxId};

use super::mesh::{Heard, Taken, Worth};
use crate::api::Now;
use crate::engine::Engine;
use crate::engine::log::writer::{Holds, MOST_HELD};
use crate::engine::votes::outcomes::digest_of;

/// Why a batch ends its stream.
pub(crate) struct Offence {
    pub(crate) kind: AccusationKind,
    pub(crate) tx_id: Option<TxId>,
    pub(crate) subject_digest: [u8; 32],
    pub(crate) why: String,
}

impl Engine {
    /// Processes a batch statement by statement. The whole batch came from one sender, so the first
    /// invalid statement discards the rest. Returns the processed statements for the mesh.
    pub(crate) fn batch(
        &mut self,
        now: Now,
        sender: &NodeId,
        batch: wire::Batch,
    ) -> Result<Vec<Heard>, Box<Offence>> {
        let mut heard = Vec::new();
        let relays = self.mesh.is_some();
        for traced in batch.votes {
            let vote = self.peer_vote(now, traced)?;
            if relays {
                heard.push(vote);
            }
        }
        for misbehaviour in batch.evidence {
            self.peer_evidence(now, misbehaviour, &mut heard)?;
        }
        for signed in batch.decisions {
            let decision = self.open_peer::<DecisionBody>(&signed)?;
            let taken = decision.map(|decision| {
                let author = decision.node_id.clone();
                let worth = self.take_decision(now, decision);
                Taken { author, worth }
            });
            self.hear(&mut heard, Said::Decision(signed), taken);
        }
        for signed in batch.aborts {
            let abort = self.open_peer::<AbortBody>(&signed)?;
            let taken = abort.map(|abort| {
                let author = abort.node_id.clone();
                let worth = self.take_abort(now, abort);
                Taken { author, worth }
            });
            self.hear(&mut heard, Said::Abort(signed), taken);
        }
        for signed in batch.observations {
            let observation = self.open_peer::<ObservationBody>(&signed)?;
            let taken = observation.map(|observation| {
                let author = observation.node_id.clone();
                let worth = self.take_observation(now, observation);
                Taken { author, worth }
            });
            self.hear(&mut heard, Said::Observation(signed), taken);
        }
        for signed in batch.accusations {
            let accusation = self.open_peer::<AccusationBody>(&signed)?;
            let taken = accusation.map(|accusation| {
                let author = accusation.node_id.clone();
                let worth = self.take_accusation(now, accusation);
                Taken { author, worth }
            });
            self.hear(&mut heard, Said::Accusation(signed), taken);
        }
        for signed in batch.operator_acts {
            let act = self.open_peer::<OperatorActBody>(&signed)?;
            let taken = act.map(|act| {
                let author = act.node_id.clone();
                let worth = self.take_act(now, act);
                Taken { author, worth }
            });
            self.hear(&mut heard, Said::OperatorAct(signed), taken);
        }
        for signed in batch.heads {
            let head = self.open_peer::<HeadBody>(&signed)?;
            let taken = head.map(|head| {
                let author = head.node_id.clone();
                let worth = self.take_head(head);
                if worth == Worth::New {
                    self.heard_head(now, &author);
                }
                Taken { author, worth }
            });
            self.hear(&mut heard, Said::Head(signed), taken);
        }
        // Reports are not relayed, because their authors see to it that the log gets them.
        for signed in batch.reports {
            if let Some(report) = self.open_peer::<ReportBody>(&signed)? {
                self.take_report(now, report);
            }
        }
        for signed in batch.requests {
            // A liar could otherwise fill another trustee's share with that trustee's old statements.
            if let Some(request) = self.open_peer::<RequestBody>(&signed)?
                && request.node_id == *sender
            {
                self.writer.backlog.hold_request(now, request);
            }
        }
        Ok(heard)
    }

    /// Keeps what was understood, if there is a mesh to pass it on in.
    fn hear(&self, heard: &mut Vec<Heard>, said: Said, taken: Option<Taken>) {
        if self.mesh.is_some() {
            heard.push(Heard::new(said, taken));
        }
    }

    /// Verifies a peer's statement under the rules that it names. Returns `None` if those rules do
    /// not apply, which is not an offence.
    pub(crate) fn open_peer<B: Body>(
        &self,
        signed: &wire::SignedStatement,
    ) -> Result<Option<Signed<B>>, Box<Offence>> {
        let offence = |error: &StatementError, tx_id| {
            Box::new(Offence {
                kind: match error {
                    StatementError::BadSignature(_) => AccusationKind::InvalidSignature,
                    _ => AccusationKind::Malformed,
                },
                tx_id,
                subject_digest: digest_of(signed),
                why: error.to_string(),
            })
        };
        let (header, body) = match statement::parse::<B>(&signed.statement) {
            Ok(parsed) => parsed,
            Err(error) => return Err(offence(&error, None)),
        };
        let Some(rules) = self.state.rules_for(&header, &body) else {
            return Ok(None);
        };
        // Old and new nodes disagree on whether such a statement is valid, so a node that passed it
        // on could be accused by an honest peer.
        if self.state.protocol() < WITH_ATTACHMENTS && body.is_about_batch(rules) {
            return Ok(None);
        }
        match statement::open_parsed(signed, header, body, rules, self.verifier.as_ref()) {
            Ok(opened) => Ok(Some(opened)),
            Err(error) if !error.accuses_sender() => Ok(None),
            Err(error) => {
                let tx_id = statement::parse::<VoteBody>(&signed.statement)
                    .ok()
                    .map(|(_, vote)| vote.tx_id);
                Err(offence(&error, tx_id))
            }
        }
    }

    fn peer_vote(&mut self, now: Now, traced: wire::TracedVote) -> Result<Heard, Box<Offence>> {
        let none = wire::SignedStatement::default();
        let signed = traced.vote.as_ref().unwrap_or(&none);
        let digest = digest_of(signed);
        if self.duplicates.contains(now.mono_ms, &digest) {
            self.duplicates.drop_one();
            return Ok(Heard::dealt_with(Said::Vote(traced)));
        }
        // The signature is verified before the vote is held or relayed, because peers accuse the
        // node that sends them a forged vote.
        let Some(vote) = self.open_peer::<VoteBody>(signed)? else {
            return Ok(Heard::new(Said::Vote(traced), None));
        };
        let author = vote.node_id.clone();
        let worth = if !self.is_in_service() {
            // The sender's log has it or will have it; this node reads it there.
            Worth::Unclear
        } else if self.wants(now, &vote) {
            // A peer could otherwise spoil each batch by sending a withheld vote back.
            let is_withheld = self.is_own(&author) && !self.lets_vote_leave(&vote.body);
            if !is_withheld && self.hold(now, vote, digest) {
                Worth::New
            } else {
                Worth::Unclear
            }
        } else if self.is_from_future(now, &vote) {
            Worth::Unclear
        } else {
            self.duplicates.remember(now.mono_ms, digest);
            match self.is_recorded(now, &vote) {
                true => Worth::New,
                false => Worth::Spent,
            }
        };
        Ok(Heard::new(
            Said::Vote(traced),
            Some(Taken { author, worth }),
        ))
    }

    /// Whether exactly this vote is in the log and is still recent. Such a vote is relayed, because
    /// nodes on a different log can learn of it only from peers.
    fn is_recorded(&self, now: Now, vote: &Vote) -> bool {
        let body = &vote.body;
        let ballot = self.state.ballot(&body.tx_id);
        let lifetime_ms = ballot.map_or(0, |ballot| ballot.rules.vote_lifetime_ms());
        let recorded = ballot.and_then(|ballot| ballot.votes.get(&vote.node_id));
        recorded.is_some_and(|recorded| recorded.vote.signed == vote.signed)
            && now.wall_ms <= body.time_ms.saturating_add(lifetime_ms)
    }

    /// Whether the vote is dated more than the skew ahead of this node's clock. It may be accepted
    /// if it arrives again later.
    pub(crate) fn is_from_future(&self, now: Now, vote: &Vote) -> bool {
        vote.body.time_ms > now.wall_ms + self.state.rules().clock_skew_ms()
    }

    /// Whether the log may still need this vote from this node.
    pub(crate) fn wants(&self, now: Now, vote: &Vote) -> bool {
        !self.is_from_future(now, vote)
            && self
                .state
                .wants_vote(&vote.node_id, &vote.body, now.wall_ms)
    }

    /// Keeps a vote until the log has it. False when there is no room for it.
    fn hold(&mut self, now: Now, vote: Vote, digest: [u8; 32]) -> bool {
        let ballot = self.state.ballot(&vote.body.tx_id);
        let first = ballot.and_then(|ballot| ballot.votes.get(&vote.node_id));
        let first = first.map(|recorded| recorded.vote.signed.clone());
        let share = MOST_HELD / self.state.rules().total();
        match self.writer.backlog.hold(now, &vote, digest, share) {
            Holds::New => {}
            Holds::Already => return true,
            Holds::NoRoom => return false,
        }
        if let Some(first) = first {
            let evidence = wire::Misbehaviour {
                kind: Some(wire::misbehaviour::Kind::DoubleVote(wire::DoubleVote {
                    first: Some(first),
                    second: Some(vote.signed),
                })),
            };
            let batch = wire::Batch {
                evidence: vec![evidence],
                ..wire::Batch::default()
            };
            self.broadcast(now, batch);
        }
        true
    }

    /// Processes each vote in the evidence like any other vote.
    fn peer_evidence(
        &mut self,
        now: Now,
        misbehaviour: wire::Misbehaviour,
        heard: &mut Vec<Heard>,
    ) -> Result<(), Box<Offence>> {
        use wire::misbehaviour::Kind;
        let votes: Vec<_> = match misbehaviour.kind {
            Some(Kind::DoubleVote(double)) => [double.first, double.second]
                .into_iter()
                .flatten()
                .collect(),
            Some(Kind::MinorityVote(minority)) => {
                let dissent = minority.dissent.into_iter();
                dissent.chain(minority.majority).collect()
            }
            None => Vec::new(),
        };
        for signed in votes {
            let traced = wire::TracedVote {
                vote: Some(signed),
                traceparent: String::new(),
            };
            heard.push(self.peer_vote(now, traced)?);
        }
        Ok(())
    }
}

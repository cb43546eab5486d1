//! Finds the ballot moves and bans that are due. They follow from the state and the time alone, so
//! every node derives them without a proposal.

use crate::ballot::Ballot;
use crate::detector;
use crate::ids::NodeId;
use crate::state::{LogState, SILENT_REPUTATION};
use crate::statement::{PbftVoteBody, parse};
use crate::wire::ban_proof::Kind;
use crate::wire::board_op::Op;
use crate::wire::{
    Accusations, AdvanceOp, BallotState, BanOp, BanProof, DoubleVote, ExpireOp, MarkSilentOp,
    Misbehaviour, ReserveOp, Silence, SilencePolicy, SupersedeOp, misbehaviour,
};

/// The operations that are due for a ballot.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Due {
    /// The operations to try now. Each one may make the later ones obsolete.
    pub ops: Vec<Op>,
    /// When the next operation may become due, in milliseconds since the Unix epoch.
    pub later_ms: Option<u64>,
}

impl Due {
    /// Returns true if the time has come. Otherwise notes the time in `later_ms`.
    fn has_come(&mut self, at_ms: u64, now_ms: u64) -> bool {
        if at_ms > now_ms {
            self.later_ms = Some(self.later_ms.map_or(at_ms, |other| other.min(at_ms)));
        }
        at_ms <= now_ms
    }
}

impl LogState {
    /// The operations that are due for a ballot at `now_ms`: rows 2 to 8, 10 to 13, 15 and 16, and bans
    /// for proven misbehaviour.
    pub fn due(&self, ballot: &Ballot, now_ms: u64) -> Due {
        let now_ms = now_ms.max(self.time_ms);
        let tx_id = || ballot.tx_id.as_str().to_owned();
        let mut due = Due::default();
        if self.why_superseded(ballot).is_some() {
            due.ops.push(Op::Supersede(SupersedeOp { tx_id: tx_id() }));
            return due;
        }
        // The move comes before any ban, because a ban could change it.
        if let Some(next) = self.move_of(ballot, now_ms) {
            let tx_id = tx_id();
            let to = next.to.into();
            due.ops.push(Op::Advance(AdvanceOp { tx_id, to }));
            return due;
        }
        if ballot.state == BallotState::ThresholdReached
            && due.has_come(ballot.settled_ms().unwrap_or(ballot.since_ms), now_ms)
        {
            due.ops.push(Op::Reserve(ReserveOp {
                tx_id: tx_id(),
                reservation: self.next_reservation(ballot),
                observations: Vec::new(),
            }));
        }
        if let Some(seen) = ballot.reported()
            && self.takes_reports(ballot)
        {
            due.ops.push(self.conclusion(ballot, seen, Vec::new()));
        }
        due.ops.extend(self.bans_for_lies(ballot).map(Op::Ban));
        if ballot.roll_called {
            return due;
        }
        if let Some(deadline) = ballot.deadline_ms() {
            // If the log has heads, wait until the clocks of t members have reached the deadline.
            let certain_ms = self.clocks.certain(&self.rules);
            if due.has_come(deadline, certain_ms.map_or(now_ms, |at| at.min(now_ms))) {
                let tx_id = tx_id();
                due.ops.push(Op::MarkSilent(MarkSilentOp { tx_id }));
            }
        } else if ballot.state == BallotState::Collecting
            && due.has_come(ballot.expires_ms(), now_ms)
        {
            due.ops.push(Op::Expire(ExpireOp { tx_id: tx_id() }));
        }
        due
    }

    fn bans_for_lies(&self, ballot: &Ballot) -> impl Iterator<Item = BanOp> {
        let lies = ballot.violations.iter();
        // Evidence is large, so it is built only for a member that is not banned yet.
        let missing = lies.filter(|lie| {
            detector::bans(lie.kind, &ballot.rules) && !self.is_out(ballot, &lie.node_id)
        });
        missing.filter_map(|lie| {
            let kind = Kind::Misbehaviour(lie.misbehaviour.clone()?);
            self.ban_by(&lie.node_id, kind)
        })
    }

    /// The ban that is due because of t accusations or a low reputation.
    pub fn due_ban(&self, node_id: &NodeId) -> Option<BanOp> {
        let member = self.member(node_id).filter(|member| member.ban.is_none())?;
        let threshold = self.rules.threshold();
        let accusations: Vec<_> = member
            .accusations
            .iter()
            .filter(|(by, _)| !self.is_banned(by))
            .map(|(_, accusation)| accusation.signed.clone())
            .take(threshold)
            .collect();
        if accusations.len() == threshold {
            return self.ban_by(node_id, Kind::Accusations(Accusations { accusations }));
        }
        let silent =
            self.rules.silence() == SilencePolicy::Ban && member.reputation < SILENT_REPUTATION;
        if !silent {
            return None;
        }
        self.ban_by(node_id, Kind::Silence(Silence {}))
    }

    /// The ban for two conflicting PBFT votes. The votes are verified when the ban is applied.
    pub(super) fn ban_for_equivocation(&self, votes: &DoubleVote) -> Option<BanOp> {
        let (header, _) = parse::<PbftVoteBody>(&votes.first.as_ref()?.statement).ok()?;
        let kind = Some(misbehaviour::Kind::DoubleVote(votes.clone()));
        self.ban_by(&header.node_id, Kind::Misbehaviour(Misbehaviour { kind }))
    }

    /// Returns `None` if this proof was pardoned.
    fn ban_by(&self, node_id: &NodeId, kind: Kind) -> Option<BanOp> {
        let proof = BanProof { kind: Some(kind) };
        if self.is_pardoned(&proof) {
            return None;
        }
        Some(BanOp {
            node_id: node_id.to_string(),
            proof: Some(proof),
        })
    }
}

//! The local state of one transaction: everything that this node knows about it apart from the
//! replicated log.

use std::collections::BTreeSet;

use litemap::LiteMap;

use quorate_protocol::ballot::Ballot;
use quorate_protocol::statement::{Abort, Decision, Observation, ObservationBody, OperatorAct};
use quorate_protocol::{Domain, NodeId, wire};

use super::gate::Grounds;
use super::settlement::delivery::Handover;
use super::tickets::AwaitedAnswer;
use super::votes::evaluate::Proof;
use crate::api::{CallId, GuardedOutcome, GuardedVote, Submit, Ticket};

/// Whether the journal was asked about this transaction.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum Journal {
    #[default]
    NotAsked,
    /// A lookup with this ticket is pending. The answer to an earlier lookup may be older than the
    /// guard.
    Asked(Ticket),
    Known,
}

/// This node's decision or abort, with its signature.
#[derive(Clone, Debug)]
pub(crate) struct OwnOutcome {
    pub(crate) domain: Domain,
    pub(crate) signed: wire::SignedStatement,
}

/// This node's latest observation of the chain.
#[derive(Clone, Debug)]
pub(crate) struct OwnObservation {
    pub(crate) body: ObservationBody,
    /// Whether it went into a report. Otherwise it is a statement of its own.
    pub(crate) reported: bool,
    /// That statement. It is `None` while it is being signed.
    pub(crate) signed: Option<wire::SignedStatement>,
}

/// What this node alone knows about one transaction.
#[derive(Clone, Debug, Default)]
pub(crate) struct Local {
    pub(crate) journal: Journal,
    /// The sign guard: what this trustee has chosen, and the statement's bytes.
    pub(crate) guard: Option<GuardedVote>,
    /// Why the gate has let the guard's vote for a value pass. Without it, that vote is not sent.
    pub(crate) grounds: Option<Grounds>,
    /// A signature over the guard's statement is being made.
    pub(crate) signing_vote: bool,
    /// Whether a released request asks for a vote in this ballot.
    pub(crate) is_requested: bool,
    /// The node does not try to abstain again before this monotonic time.
    pub(crate) abstain_mono: u64,
    /// The signed vote, on its way into the log.
    pub(crate) own_vote: Option<wire::SignedStatement>,
    /// When to check whether the vote can still be recorded, on the monotonic clock.
    pub(crate) own_vote_mono: u64,
    /// The signed outcome that was or may be signed: never a decision and an abort.
    pub(crate) outcome: Option<GuardedOutcome>,
    /// The only nonce for which this node may still sign a decision, if it has promised that.
    pub(crate) last_nonce: Option<u64>,
    /// Whether this node has promised to decide no try of this ballot's id.
    pub(crate) has_promised: bool,
    /// Whether `decided_at` covers the segment that ruled out another nonce.
    pub(crate) knows_last_nonce: bool,
    /// The segment in which the ballot was decided or aborted.
    pub(crate) decided_at: Option<u64>,
    /// The signed outcome's signature is being made.
    pub(crate) signing_outcome: bool,
    /// The signed outcome with its signature.
    pub(crate) own_outcome: Option<OwnOutcome>,
    pub(crate) own_observation: Option<OwnObservation>,
    /// A report on the ballot has already caused a look at the chain.
    pub(crate) prompted: bool,
    /// Calls that wait for the journal, or for their turn to open the ballot.
    pub(crate) parked: LiteMap<CallId, Submit>,
    pub(crate) waiters: BTreeSet<CallId>,
    pub(crate) decisions: LiteMap<NodeId, Decision>,
    pub(crate) aborts: LiteMap<NodeId, Abort>,
    pub(crate) observations: LiteMap<NodeId, Observation>,
    /// The proofs that were already passed to the log writer.
    pub(crate) written: Vec<Proof>,
    /// When this node's statements are sent to the peers again.
    pub(crate) resend_mono: Option<u64>,
    pub(crate) resend_after_ms: u64,
    /// When the chain is looked at again.
    pub(crate) look_mono: Option<u64>,
    pub(crate) look_after_ms: u64,
    pub(crate) looking: Option<AwaitedAnswer>,
    /// The acts that give the payment up, by signer.
    pub(crate) give_ups: LiteMap<NodeId, OperatorAct>,
    /// This node's own act is being signed.
    pub(crate) signing_give_up: bool,
    /// This node's own act, which does not count until its other give-ups are signed too.
    pub(crate) unsent_give_up: Option<Box<OperatorAct>>,
    pub(crate) handover: Handover,
    /// When it is evaluated again, on the monotonic clock: its [`super::Timer`] rings then.
    pub(crate) alarm: Option<u64>,
    /// Finished, and only watched for a reorganisation.
    pub(crate) afterwards: bool,
    /// Whether the last look at the chain found nothing to correct.
    pub(crate) is_checked: bool,
    /// A result near it was undone, and no look at the chain has found this one standing since.
    pub(crate) may_be_undone: bool,
    /// The journal was asked to remember its end.
    pub(crate) end_persisted: bool,
}

impl Local {
    /// Whether this node has observed that the concluded transaction left the chain, and the log
    /// does not have t such observations yet.
    pub(crate) fn says_undone(&self, ballot: &Ballot) -> bool {
        self.own_observation.as_ref().is_some_and(|own| {
            own.body.outcome == wire::ChainOutcome::Undone && own.body.round == ballot.round
        })
    }

    /// Its trustee's vote is being signed, or is on its way to the log.
    pub(crate) fn is_voting(&self) -> bool {
        self.signing_vote || self.own_vote.is_some()
    }

    /// Nobody waits for anything here, and nothing is under way.
    pub(crate) fn is_idle(&self) -> bool {
        self.waiters.is_empty()
            && self.parked.is_empty()
            && self.own_vote.is_none()
            && !self.signing_vote
            && !self.signing_outcome
            && !matches!(self.journal, Journal::Asked(_))
    }
}

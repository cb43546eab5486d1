//! The requests that clients send to the engine, and its answers.

use quorate_protocol::ballot::state_name;
use quorate_protocol::request::RequestError;
use quorate_protocol::state::Refusal;
use quorate_protocol::statement::StatementError;
use quorate_protocol::wire::{self, BallotState};
use quorate_protocol::words::duration;
use quorate_protocol::{Choice, NodeId, TxId};

/// How far a client waits.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Wait {
    /// Until the log has recorded the vote.
    Recorded,
    /// Until the ballot is SUBMITTED or final.
    Decided,
    /// Until the ballot is CONFIRMED, FAILED or aborted.
    Confirmed,
}

/// The form in which a client submits a vote.
#[derive(Clone, Debug, PartialEq)]
pub enum Handed {
    /// A choice that the node signs.
    Choice(Choice),
    /// A vote signed by the trustee's vote key elsewhere.
    Statement(wire::SignedStatement),
}

/// A Submit call.
#[derive(Clone, Debug, PartialEq)]
pub struct Submit {
    /// The transaction; may be absent when a statement is handed in.
    pub tx_id: Option<TxId>,
    /// The vote.
    pub handed: Handed,
    /// How far to wait.
    pub wait: Wait,
    /// The name in the client's TLS certificate, for the policy.
    pub client: String,
}

/// The result of a submitted vote.
#[derive(Clone, Debug, PartialEq)]
pub struct Answer {
    /// The ballot after the vote.
    pub ballot: wire::Ballot,
    /// The vote as the log has it.
    pub vote: wire::SignedStatement,
    /// Whether the vote was already recorded.
    pub repeated: bool,
}

/// Why a client's request was refused. Each variant has a stable reason, which the driver maps to a
/// gRPC status.
#[derive(Clone, Debug, PartialEq, thiserror::Error)]
pub enum Reject {
    /// A field of the request is invalid.
    #[error("{field}: {detail}")]
    Invalid {
        /// The field's name in the .proto file.
        field: &'static str,
        /// What is wrong, and what would be right.
        detail: String,
    },
    /// The submitted statement is invalid.
    #[error("the statement is invalid: {0}")]
    Statement(#[from] StatementError),
    /// The statement is another trustee's.
    #[error(
        "this node accepts votes of {own} only, but this vote is from {found}: send it to that \
         trustee's node"
    )]
    OtherTrustee {
        /// This node's trustee.
        own: NodeId,
        /// The statement's.
        found: NodeId,
    },
    /// The time signed is too far from this node's clock.
    #[error(
        "the time of the vote differs from this node's clock by {}, but at most {} is allowed: \
         check the clock and sign the same choice again",
        duration(.off_ms.unsigned_abs()),
        duration(*.limit_ms)
    )]
    ClockOff {
        /// How far; negative is the past.
        off_ms: i64,
        /// The limit.
        limit_ms: u64,
    },
    /// The sign guard holds another choice of this trustee.
    #[error(
        "this trustee has already chosen {first} for {tx_id}, and signing a second choice would \
         get it banned"
    )]
    SecondChoice {
        /// The transaction.
        tx_id: TxId,
        /// The first choice.
        first: Choice,
    },
    /// The ballot is over.
    #[error("the ballot {tx_id} is closed: it ended as {}", state_name(*.state))]
    BallotClosed {
        /// The transaction.
        tx_id: TxId,
        /// How it ended.
        state: BallotState,
    },
    /// This trustee is banned.
    #[error("trustee {node_id} is banned for {reason}")]
    Banned {
        /// The trustee.
        node_id: NodeId,
        /// For what.
        reason: String,
    },
    /// This trustee's keys are not in the rules that apply.
    #[error("{0}")]
    NotAMember(String),
    /// The ballot was removed before it started; whoever waited is told.
    #[error("the ballot {tx_id} never started and has expired")]
    Expired {
        /// The transaction.
        tx_id: TxId,
    },
    /// A temporary failure. The vote may or may not have been recorded, and it is safe to repeat
    /// it.
    #[error("{why}; repeat the same request in {}", duration(*.retry_ms))]
    Unavailable {
        /// A stable, upper-case reason.
        reason: &'static str,
        /// A human-readable description.
        why: String,
        /// When to try again, in milliseconds.
        retry_ms: u64,
    },
    /// A request, or an answer to one, is refused.
    #[error(transparent)]
    Request(#[from] RequestError),
    /// The trustee's policy or its pause forbids this.
    #[error("{why}")]
    Policy {
        /// A stable, upper-case reason.
        reason: &'static str,
        /// A human-readable description.
        why: String,
    },
    /// The log refused the vote for a reason of its own.
    #[error("the replicated log refused the vote: {0}")]
    Refused(Refusal),
}

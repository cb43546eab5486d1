//! What the engine asks and is told about the account of proposed rules.

use std::sync::Arc;

use quorate_protocol::wire::BallotState;
use quorate_protocol::{Rules, TxId};

/// A proposal with a new starting point.
#[derive(Clone, Debug, PartialEq)]
pub struct Destination {
    /// The ballot that decides on the proposal.
    pub tx_id: TxId,
    /// The proposed rules.
    pub rules: Arc<Rules>,
    /// The state of that ballot. A check for the vote does not count for the handover.
    pub state: BallotState,
}

/// What a node's own endpoints show at a [`Destination`].
#[derive(Clone, Debug, PartialEq)]
pub enum Verification {
    /// The chain's final state matches the rules. The text says why the handover may still fail.
    Right(Option<String>),
    /// It contradicts the rules, for this reason.
    Wrong(String),
    /// It could not be read, for this reason.
    Unknown(String),
}

impl Verification {
    /// Why the node signs nothing for the destination, unless it is right.
    pub fn problem(&self) -> Option<String> {
        match self {
            Self::Right(_) => None,
            Self::Wrong(why) => Some(format!(
                "this node's endpoints contradict the new rules: {why}"
            )),
            Self::Unknown(why) => Some(format!(
                "this node cannot verify the new rules on the chain: {why}"
            )),
        }
    }
}

//! Defines attempts, which are candidate transactions for decided ballots.
//!
//! On some chains a signature covers the fee, the coins or a recent block, so a decision cannot carry
//! it. A member then proposes a [`Draft`], the replicated state builds the [`Attempt`], and members
//! sign that. Attempts for one nonce are called rivals. The chain executes at most one of them, so a
//! member may sign them all.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::sync::Arc;

use super::Rules;
use crate::ids::NodeId;

/// Identifies a transaction without its signatures.
pub type AttemptId = [u8; 32];

/// The pure part of a chain that pays through attempts.
pub trait AttemptRules {
    /// The most nonces that one attempt can cover.
    fn most_nonces(&self) -> u64;

    /// Builds the transaction for a draft. `work` has exactly the items of the draft's range.
    ///
    /// # Errors
    /// A human-readable reason why the parameters are not valid.
    fn build(&self, draft: &Draft, work: &Work) -> Result<Built, String>;

    /// Whether these are a member's chain signatures for the attempt.
    fn verifies(&self, attempt: &Attempt, by: &NodeId, signatures: &[u8]) -> bool;

    /// The bytes to send for an attempt that t members have signed.
    fn assemble(&self, attempt: &Attempt) -> Option<Vec<u8>>;
}

/// What a proposer chooses.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Draft {
    /// The nonces that the transaction pays or cancels.
    pub nonces: Range<u64>,
    /// The chain's parameters.
    pub parameters: Vec<u8>,
}

/// What a chain builds from a draft.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Built {
    /// It must differ whenever the transaction or the meaning of any of its nonces differs.
    pub id: AttemptId,
    /// The attempt that the chain must have executed before this one, if the transaction names one.
    pub parent: Option<AttemptId>,
    /// The total fee, in the smallest unit.
    pub fee: u64,
    /// The transaction without signatures.
    pub transaction: Vec<u8>,
}

/// An attempt that the replicated log has accepted.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Attempt {
    /// The proposal.
    pub draft: Draft,
    /// The transaction.
    pub built: Built,
    /// The proposer.
    pub by: NodeId,
    /// The rules whose members sign it.
    pub rules: Arc<Rules>,
    /// The nonces of the range that it cancels.
    pub cancelled: BTreeSet<u64>,
    /// Whether it moves the money to the account of the next epoch.
    pub is_handover: bool,
    /// The segment that accepted it.
    pub segment: u64,
    /// The log's time when it was accepted or last signed.
    pub time_ms: u64,
    /// The verified chain signatures of up to t members.
    pub signatures: BTreeMap<NodeId, Vec<u8>>,
}

impl Attempt {
    /// Whether the log has t signatures. Liars can also complete an attempt in private.
    pub fn is_complete(&self) -> bool {
        self.signatures.len() >= self.rules.threshold()
    }

    /// Whether it carries out the ballot that has this nonce.
    pub fn pays(&self, nonce: u64) -> bool {
        self.draft.nonces.contains(&nonce) && !self.cancelled.contains(&nonce)
    }

    /// Whether it cancels at least one nonce, and pays none.
    pub fn only_cancels(&self) -> bool {
        !self.cancelled.is_empty() && !self.draft.nonces.clone().any(|it| self.pays(it))
    }

    /// Attempts with the same slot are rivals.
    pub fn slot(&self) -> (u64, Option<AttemptId>) {
        (self.draft.nonces.start, self.built.parent)
    }
}

/// What an attempt must do with a nonce.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Task {
    /// It makes the reserved payment.
    Pay,
    /// It moves the money to the next epoch's account.
    HandOver,
    /// It uses the nonce up, because the ballot was given up.
    Cancel,
}

/// A nonce that the chain still has to execute.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Item {
    /// What is to be done.
    pub task: Task,
    /// The reserved payload.
    pub payload: Vec<u8>,
    /// The rules of its ballot.
    pub rules: Arc<Rules>,
    /// Whether a new attempt may cover it.
    pub is_ready: bool,
    /// For how long this node has seen it ready. The engine sets this.
    pub waited_ms: u64,
}

/// What the replicated log knows about the account's transactions.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Work {
    /// The rules in force.
    pub rules: Arc<Rules>,
    /// The nonce for which the starting point of those rules stands.
    pub start_nonce: u64,
    /// The waiting nonces.
    pub items: BTreeMap<u64, Item>,
    /// The accepted attempts, oldest first. They stay for at least a day after their ballots end.
    pub attempts: Vec<Arc<Attempt>>,
}

/// A trustee's limits on fees, in the smallest unit. They are not in the rules, because a change of
/// rules would wait behind the underpriced payment.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Ceilings {
    /// The highest fee of one attempt.
    pub max_fee: u64,
    /// The highest sum within 24 h, without cancellations and handovers. Only the dearest of any
    /// rivals counts.
    pub max_daily_fees: u64,
}

/// What a node's own endpoint suggests for the [`Work`]. The engine applies its own guards to it.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Plan {
    /// What this node would propose.
    pub propose: Vec<Draft>,
    /// The attempts whose parameters the endpoint confirms.
    pub sign: Vec<AttemptId>,
    /// The complete attempts to send.
    pub send: Vec<AttemptId>,
    /// The starting point of the rules, if the endpoint has shown that it exists.
    pub start: Option<String>,
    /// The latest block. An attempt is sent again whenever this changes.
    pub height: u64,
    /// This trustee's limits.
    pub ceilings: Ceilings,
    /// What the nonces wait for. The first entry that covers a nonce applies.
    pub waits: Vec<Waiting>,
}

/// What a range of nonces waits for.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Waiting {
    /// The nonces.
    pub nonces: Range<u64>,
    /// The kind of wait.
    pub cause: Cause,
    /// A human-readable sentence, with the remedy if there is one.
    pub detail: String,
}

/// The kinds of wait.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Cause {
    /// Payments are being gathered, or earlier ones must go first.
    Turn,
    /// Fewer than t members have signed.
    Signatures,
    /// The transaction was sent and is in no block yet.
    Block,
    /// Its block is not final yet.
    Finality,
    /// The fee would exceed a ceiling.
    Fee,
    /// The account has too little money.
    Funds,
    /// The starting point is missing, or an unknown transaction has taken the next nonce.
    Account,
    /// This trustee has paused.
    Pause,
    /// The endpoint or the chain key does not answer.
    Unavailable,
}

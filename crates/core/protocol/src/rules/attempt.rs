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

/// The first nonce and the parent of an attempt.
pub type Slot = (u64, Option<AttemptId>);

/// How a chain lets only one attempt of a nonce execute.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Exclusion {
    /// Each transaction spends a coin that the one before it has created. Observers recognise a
    /// result by its attempt, so attempts outlive their ballots.
    Anchor,
    /// Each nonce has a sequence number of the account. An attempt covers one nonce, and is dropped
    /// when its ballot ends.
    Sequence,
    /// Each id has a payment marker. Attempts are kept as with a sequence, but execute in any order.
    Marker,
}

/// The pure part of a chain that pays through attempts.
pub trait AttemptRules {
    /// How rivals exclude each other.
    fn exclusion(&self) -> Exclusion;

    /// Whether an attempt's fee is paid by its proposer's wallet, and not by the account. Only the
    /// proposer can then send it, and only the proposer's ceilings apply.
    fn proposer_pays(&self) -> bool;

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

    /// Says how many signatures it has and who has not signed, as a sentence without its subject.
    pub fn signing_progress(&self) -> String {
        let members = self.rules.members().map(|member| &member.node_id);
        let missing = members.filter(|member| !self.signatures.contains_key(*member));
        format!(
            "has {} of {} signatures (none from {})",
            self.signatures.len(),
            self.rules.threshold(),
            Vec::from_iter(missing.map(NodeId::as_str)).join(", ")
        )
    }

    /// Whether it carries out the ballot that has this nonce.
    pub fn pays(&self, nonce: u64) -> bool {
        self.draft.nonces.contains(&nonce) && !self.cancelled.contains(&nonce)
    }

    /// The nonces whose payments it advances. A merge covers no nonce, and serves the next one.
    pub fn served_nonces(&self) -> impl Iterator<Item = u64> {
        let Range { start, end } = self.draft.nonces;
        (start..end.max(start.saturating_add(1))).filter(|nonce| !self.cancelled.contains(nonce))
    }

    /// Whether it cancels at least one nonce, and pays none.
    pub fn only_cancels(&self) -> bool {
        !self.cancelled.is_empty() && !self.draft.nonces.clone().any(|nonce| self.pays(nonce))
    }

    /// Whether its fee counts towards a member's ceilings, once that member has signed or sent it.
    pub fn concerns(&self, member: &NodeId) -> bool {
        self.by == *member || !self.is_paid_by_proposer()
    }

    /// See [`AttemptRules::proposer_pays`].
    pub fn is_paid_by_proposer(&self) -> bool {
        let chain = self.rules.settlement().attempts();
        chain.is_some_and(AttemptRules::proposer_pays)
    }

    /// Attempts with the same slot are rivals.
    pub fn slot(&self) -> Slot {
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
    /// The nonce that the next ballot gets, or `None` if the log has not been read.
    pub next_nonce: Option<u64>,
    /// A nonce since the starting point whose ballot has ended as NONCE_TAKEN.
    pub lost_nonce: Option<u64>,
    /// The waiting nonces.
    pub items: BTreeMap<u64, Item>,
    /// The accepted attempts, oldest first. [`Exclusion`] says for how long they stay.
    pub attempts: Vec<Arc<Attempt>>,
    /// The members that are banned, or that this node does not hear from. The engine sets this.
    pub absent: Vec<NodeId>,
    /// Whether this node sends transactions. The engine sets this.
    pub submits: bool,
    /// While this trustee has paused, the nonces that its operator lets be paid. The engine sets this.
    pub pause: Option<BTreeSet<u64>>,
    /// Those of these nonces for which the node also signs a first attempt. The engine sets this.
    pub let_through: BTreeSet<u64>,
    /// What counts towards this node's daily ceiling. The engine sets this.
    pub daily_fees: DailyFees,
    /// What replacements have added to those fees, up to the small fee each. The engine sets this.
    pub surcharges: DailyFees,
    /// The attempts that this node has signed, even if the log lacks that signature. The engine sets
    /// this.
    pub signed_here: BTreeSet<AttemptId>,
}

/// The fees of the last 24 h that count towards a trustee's daily ceiling.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct DailyFees {
    /// The dearest fee of each slot, because the chain executes only one of a slot's rivals.
    pub by_slot: BTreeMap<Slot, u64>,
    /// The sum for the attempts that the replicated state no longer holds.
    pub dropped: u64,
}

impl DailyFees {
    /// The sum of all fees.
    pub fn total(&self) -> u64 {
        self.total_without(|_| false)
    }

    /// The sum without the slots whose attempts a new attempt would replace.
    pub fn total_without(&self, is_replaced: impl Fn(Slot) -> bool) -> u64 {
        let others = self.by_slot.iter().filter(|(slot, _)| !is_replaced(**slot));
        others
            .map(|(_, fee)| *fee)
            .fold(self.dropped, u64::saturating_add)
    }
}

impl Work {
    /// The work of a node that knows only the rules.
    pub fn unknown(rules: Arc<Rules>) -> Self {
        Self {
            rules,
            start_nonce: 0,
            next_nonce: None,
            lost_nonce: None,
            items: BTreeMap::new(),
            attempts: Vec::new(),
            absent: Vec::new(),
            submits: true,
            pause: None,
            let_through: BTreeSet::new(),
            daily_fees: DailyFees::default(),
            surcharges: DailyFees::default(),
            signed_here: BTreeSet::new(),
        }
    }

    /// Whether this trustee's pause holds up the payment with this nonce.
    pub fn holds(&self, nonce: u64) -> bool {
        self.pause
            .as_ref()
            .is_some_and(|allowed| !allowed.contains(&nonce))
            && self
                .items
                .get(&nonce)
                .is_some_and(|item| item.task != Task::Cancel)
    }

    /// Whether the engine will not send an attempt, because of this trustee's pause.
    pub fn withholds(&self, attempt: &Attempt) -> bool {
        self.pause.is_some() && attempt.served_nonces().any(|nonce| self.holds(nonce))
    }

    /// Whether an attempt pays something that was given up after it was accepted.
    pub fn is_outdated(&self, attempt: &Attempt) -> bool {
        let mut items = self.items.range(attempt.draft.nonces.clone());
        items.any(|(nonce, item)| item.task == Task::Cancel && attempt.pays(*nonce))
    }

    /// The attempts by their first nonce, without those that pay what has since been given up.
    pub fn rivals(&self) -> BTreeMap<u64, Vec<&Attempt>> {
        let mut all = BTreeMap::<_, Vec<&Attempt>>::new();
        for attempt in &self.attempts {
            let nonce = attempt.draft.nonces.start;
            let cancels = self.items.get(&nonce).map(|item| item.task == Task::Cancel);
            if cancels == Some(attempt.only_cancels()) {
                all.entry(nonce).or_default().push(attempt);
            }
        }
        all
    }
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
    /// The latest block, or another count. An attempt is sent again whenever this changes.
    pub height: u64,
    /// A count that rises with time. An attempt is also sent again whenever this changes. Bitcoin sets
    /// it after a refusal, so that the attempt need not wait for the next block. Solana always sets
    /// it, because it has no mempool that would keep a transaction.
    pub resend_round: Option<u64>,
    /// This trustee's limits.
    pub ceilings: Ceilings,
    /// What the nonces wait for. The first entry that covers a nonce applies.
    pub waits: Vec<Waiting>,
}

impl Plan {
    /// Says what these nonces wait for, unless an earlier entry covers them.
    pub fn wait(&mut self, nonces: Range<u64>, cause: Cause, detail: String) {
        self.waits.push(Waiting {
            nonces,
            cause,
            detail,
        });
    }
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
    /// No endpoint of this node has accepted the transaction.
    Unsent,
    /// The transaction was sent and is in no block yet.
    Block,
    /// Blocks keep passing the transaction over, and an operator must act.
    Stalled,
    /// Its block is not final yet.
    Finality,
    /// The fee would exceed a ceiling.
    Fee,
    /// The account has too little money.
    Funds,
    /// The transaction would fail for another reason.
    Failure,
    /// The starting point is missing, or an unknown transaction has taken the next nonce.
    Account,
    /// This trustee has paused.
    Pause,
    /// The endpoint or the chain key does not answer.
    Unavailable,
}

//! The replicated state machine. Every node applies the same operations in the same order and
//! derives the same [`LogState`]. The state refuses any move that is not in the
//! [table](crate::fsm).
//!
//! Each handler checks everything before it changes anything, so a refusal leaves the state
//! unchanged. A repeated operation has no effect and is not an error, because replies can get lost.
//!
//! Nodes of different versions derive and compare entries, events and snapshots. Any text in them,
//! such as a ballot's reason, must not change.
//!
//! The handlers are in these modules:
//!
//! - `votes`: rows 1, 9 and 14.
//! - `moves`: rows 2 to 8 and 15.
//! - `collected`: the collection of old ballots.
//! - `submission`: rows 10 to 13 and 18, certificates and leases.
//! - `attempts`: the transactions of chains whose signatures cover the fee.
//! - `reports`: observations that are signed together.
//! - `requests` and `tries`: approvals, the release of a request, and row 19.
//! - `cancellations`: the requests that their own members have ended.
//! - `endings`: the ids that t members give up before they have a nonce.
//! - `attachments`: the calls of batches, which travel beside their requests.
//! - `overdue`: which of the ballots whose time is up a batch processes.
//! - `upgrade`: the protocol version in force.
//! - `members`: bans, accusations and boots.
//! - `epochs`: row 17.
//! - `failures`: row 16, and the ballots that get no other nonce.
//!
//! `follow` finds the operations that are due, `view` describes a ballot for clients, and `excerpt`
//! copies the part of the state that a vote needs. `ballots`, `snapshot` and `stored` move finished
//! ballots out of memory. `repair` finds what a Safe needs after broken finality.

mod attachments;
mod attempts;
mod ballots;
mod cancellations;
mod clocks;
mod collected;
mod custody;
mod endings;
mod epochs;
mod excerpt;
mod failures;
mod follow;
mod holders;
mod members;
mod moves;
mod overdue;
mod refusal;
mod repair;
mod reports;
mod requests;
mod segment;
mod snapshot;
mod step;
mod stored;
mod submission;
mod tries;
mod upgrade;
mod view;
mod votes;
mod wants;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use crate::ballot::Ballot;
use crate::ids::{NodeId, RulesDigest, TxId};
use crate::rules::Rules;
use crate::segment::Head;
use crate::statement::Accusation;
use crate::verifier::Verifier;
use crate::wire::board_op::Op;
use crate::wire::{
    AccusationKind, BallotState, BanProof, BoardEntry, BoardEvent, BoardOp, SignedStatement,
    ViolationType,
};

pub use crate::rules::FIRST_PROTOCOL;
pub use attempts::{FREE_ATTEMPTS, SLOW_ATTEMPT_MS};
use ballots::Ballots;
pub use ballots::{Alarm, Archive, Archived, ListCursor};

pub use custody::{Custody, StoreKind};
pub use endings::Promising;
pub use epochs::Proposal;
pub use excerpt::subject;
pub use follow::Due;
pub use overdue::BALLOTS_IN_A_STEP;
pub use refusal::Refusal;
pub use segment::{Applied, AppliedBatch};
pub use snapshot::Snapshot;
use step::{Effect, OpContext, Origin};
pub use upgrade::{
    WITH_ATTACHMENTS, WITH_CANCELLATIONS, WITH_CURRENT_OBSERVERS, WITH_ENDINGS, WITH_HELD_CHANGES,
    WITH_RELAYS, WITH_REPORTS, WITH_REQUESTS, WITH_SETTINGS, WITH_SHOWN_IDS, WITH_STEPS,
    WITH_TRUE_RESULTS,
};

/// The most unstarted ballots that a trustee may have open.
pub const MAX_UNSTARTED: usize = 10_000;

/// The maximum reputation, which is also the initial one, in thousandths.
pub const FULL_REPUTATION: u32 = 1_000;

/// Under `silence = ban`, a member is banned below this reputation, in thousandths.
pub const SILENT_REPUTATION: u32 = 300;

/// How long a finished ballot stays before it may be collected: milliseconds.
pub const RETENTION_MS: u64 = 24 * 60 * 60 * 1_000;

/// The longest lease: milliseconds.
pub const MAX_LEASE_MS: u64 = 60_000;

/// What an operation did.
#[derive(Clone, Debug, PartialEq)]
#[allow(clippy::large_enum_variant)]
pub enum Outcome {
    /// It changed the state; this is its entry in the log.
    Applied(BoardEntry),
    /// The state had it already: the reply to a repeated operation.
    Unchanged,
}

/// Why an entry of a store's log was rejected.
#[derive(Clone, Debug, PartialEq, thiserror::Error)]
pub enum ReplayError {
    /// Not the revision that follows.
    #[error("entry {found} does not follow revision {revision}")]
    Gap {
        /// The current revision of this state.
        revision: u64,
        /// The entry's.
        found: u64,
    },
    /// Its time runs backwards.
    #[error("entry {revision} is dated earlier than the previous entry")]
    Backwards {
        /// The entry's revision.
        revision: u64,
    },
    /// The state refuses an operation that the store accepted.
    #[error("entry {revision} is not justified: {refusal}")]
    Unjustified {
        /// The entry's revision.
        revision: u64,
        /// Why.
        refusal: Refusal,
    },
    /// The entry changes nothing, so it should not be there.
    #[error("entry {revision} changes nothing")]
    NoChange {
        /// The entry's revision.
        revision: u64,
    },
}

/// Why a member is banned.
#[derive(Clone, Debug, PartialEq)]
pub struct Ban {
    /// For what.
    pub kind: ViolationType,
    /// When: milliseconds since the Unix epoch.
    pub since_ms: u64,
    /// The proof.
    pub proof: BanProof,
}

/// One member as the state knows it.
#[derive(Clone, Debug, PartialEq)]
pub struct MemberState {
    /// Its ban, while banned.
    pub ban: Option<Ban>,
    /// Thousandths, 0 to 1000.
    pub reputation: u32,
    /// Its latest boot generation; 0 if it never started.
    pub generation: u64,
    /// Votes recorded.
    pub total_votes: u64,
    /// The latest time signed in one of them.
    pub latest_vote_ms: u64,
    /// Violations found.
    pub violations: u64,
    /// Decided ballots in a row without its vote.
    pub absences: u32,
    /// Unstarted ballots that it has voted in.
    pub unstarted: usize,
    /// Accusations against it that are not pardoned: the first of each accuser.
    pub accusations: BTreeMap<NodeId, Accusation>,
    /// Accusations of another kind by members that had accused it before.
    pub further_accusations: BTreeMap<(NodeId, AccusationKind), Accusation>,
    /// The statement of its latest start.
    pub boot: Option<SignedStatement>,
    /// The newest protocol version that its node has announced since that start.
    pub protocol: u32,
}

impl Default for MemberState {
    /// A new member starts with full reputation.
    fn default() -> Self {
        Self {
            ban: None,
            reputation: FULL_REPUTATION,
            generation: 0,
            total_votes: 0,
            latest_vote_ms: 0,
            violations: 0,
            absences: 0,
            unstarted: 0,
            accusations: BTreeMap::new(),
            further_accusations: BTreeMap::new(),
            boot: None,
            protocol: FIRST_PROTOCOL,
        }
    }
}

/// The state that is derived from the replicated log: rules, ballots and members.
#[derive(Clone, Debug, PartialEq)]
pub struct LogState {
    rules: Arc<Rules>,
    revision: u64,
    time_ms: u64,
    ballots: Ballots,
    requests: requests::Requests,
    endings: endings::Endings,
    attempts: attempts::Attempts,
    members: BTreeMap<NodeId, MemberState>,
    /// How many nonces were given away.
    reservations: u64,
    /// The highest nonce of a collected ballot, for each final state.
    last_collected: BTreeMap<BallotState, u64>,
    /// Digests of pardoned ban proofs and of pardoned accusations.
    pardoned: BTreeSet<[u8; 32]>,
    /// The pardoned lies. Evidence for one lie can be assembled in several ways, so a digest alone
    /// would not prevent a second ban for it.
    pardoned_lies: BTreeSet<(NodeId, TxId)>,
    /// How far it has read the log's segments.
    head: Head,
    clocks: clocks::Clocks,
    /// The ballots with votes dated more than the skew ahead of the log's time, each with the
    /// member that wrote the last such vote.
    ahead: BTreeMap<TxId, NodeId>,
    /// Each member's latest proposal for the next epoch.
    proposals: BTreeMap<NodeId, Proposal>,
    /// The change of rules that is decided, and neither in force nor failed.
    changing: Option<TxId>,
    /// Who holds the log up to that change.
    holders: Option<holders::Holders>,
    custody: Custody,
    /// Each member's latest request to move the log.
    wishes: BTreeMap<NodeId, custody::Wish>,
    /// The protocol version in force.
    protocol: u32,
}

impl LogState {
    /// An empty state under `rules`.
    pub fn new(rules: Arc<Rules>) -> Self {
        let members = rules
            .members()
            .map(|member| (member.node_id.clone(), MemberState::default()))
            .collect();
        Self {
            head: Head::first(rules.cluster_id()),
            clocks: clocks::Clocks::default(),
            ahead: BTreeMap::new(),
            proposals: BTreeMap::new(),
            changing: None,
            holders: None,
            custody: Custody {
                store: None,
                base: Head::first(rules.cluster_id()),
            },
            wishes: BTreeMap::new(),
            protocol: rules.first_protocol(),
            rules,
            revision: 0,
            time_ms: 0,
            ballots: Ballots::default(),
            requests: requests::Requests::default(),
            endings: endings::Endings::default(),
            attempts: attempts::Attempts::default(),
            members,
            reservations: 0,
            last_collected: BTreeMap::new(),
            pardoned: BTreeSet::new(),
            pardoned_lies: BTreeSet::new(),
        }
    }

    /// Applies one operation at `now_ms` (milliseconds since the Unix epoch; a time
    /// before the state's is raised to it).
    ///
    /// # Errors
    /// [`Refusal`]; the state is then as it was.
    pub fn apply(
        &mut self,
        op: &BoardOp,
        now_ms: u64,
        verifier: &dyn Verifier,
    ) -> Result<Outcome, Refusal> {
        let events = self.change(op, now_ms, verifier, Origin::default())?;
        Ok(match events {
            Some(events) => Outcome::Applied(self.entry(Some(op.clone()), events)),
            None => Outcome::Unchanged,
        })
    }

    /// Applies an operation and returns its events, or `None` if nothing changed. For `in_log` see
    /// [`OpContext::in_log`].
    fn change(
        &mut self,
        op: &BoardOp,
        now_ms: u64,
        verifier: &dyn Verifier,
        origin: Origin,
    ) -> Result<Option<Vec<BoardEvent>>, Refusal> {
        let mut step = OpContext {
            origin,
            revision: self.revision + 1,
            now_ms: now_ms.max(self.time_ms),
            verifier,
            events: Vec::new(),
        };
        let what = match &op.op {
            None => return Err(Refusal::Malformed("no operation is set".into())),
            Some(what) => what,
        };
        let effect = match what {
            Op::RecordVote(op) => self.record_vote(op, &mut step),
            Op::Advance(op) => self.advance(op, &mut step),
            Op::Expire(op) => self.expire(op, &mut step),
            Op::MarkSilent(op) => self.mark_silent(op, &mut step),
            Op::Collect(op) => self.collect(op, &mut step),
            Op::Reserve(op) => self.reserve(op, &mut step),
            Op::Certify(op) => self.certify(op, &mut step),
            Op::Conclude(op) => self.conclude(op, &mut step),
            Op::ProveAbort(op) => self.prove_abort(op, &mut step),
            Op::GiveUp(op) => self.give_up(op, &mut step),
            Op::Lease(op) => self.lease(op, &mut step),
            Op::Release(op) => self.release(op, &mut step),
            Op::Ban(op) => self.ban(op, &mut step),
            Op::Unban(op) => self.unban(op, &mut step),
            Op::Accuse(op) => self.accuse(op, &mut step),
            Op::Boot(op) => self.boot(op, &mut step),
            Op::Propose(op) => self.propose(op, &mut step),
            Op::Enact(op) => self.enact(op, &mut step),
            Op::Supersede(op) => self.supersede(op, &mut step),
            Op::Request(signed) => self.record_request(signed, None, &mut step),
            Op::AttachedRequest(op) => self.record_attached(op, &mut step),
            Op::Ending(signed) => self.record_ending(signed, &mut step),
            Op::AdvanceRequest(op) => self.advance_request(op, &mut step),
        }?;
        if effect == Effect::None {
            return Ok(None);
        }
        step.events
            .iter()
            .for_each(|event| self.ballots.note(event));
        if step.events.iter().any(|event| self.can_end_renewals(event)) {
            self.mark_last_nonces();
        }
        self.revision = step.revision;
        self.time_ms = step.now_ms;
        Ok(Some(step.events))
    }

    /// The entry of the operation that was just carried out.
    fn entry(&self, op: Option<BoardOp>, events: Vec<BoardEvent>) -> BoardEntry {
        BoardEntry {
            revision: self.revision,
            time_ms: self.time_ms,
            op,
            events,
        }
    }

    /// Replays an entry of a store's log, and returns the entry as this state derives it. The
    /// events that the store supplies are ignored.
    ///
    /// # Errors
    /// [`ReplayError`]; the state is then as it was.
    pub fn replay(
        &mut self,
        entry: BoardEntry,
        verifier: &dyn Verifier,
    ) -> Result<BoardEntry, ReplayError> {
        let revision = entry.revision;
        if revision != self.revision + 1 {
            return Err(ReplayError::Gap {
                revision: self.revision,
                found: revision,
            });
        }
        if entry.time_ms < self.time_ms {
            return Err(ReplayError::Backwards { revision });
        }
        let op = entry.op.unwrap_or_default();
        match self.change(&op, entry.time_ms, verifier, Origin::default()) {
            Ok(Some(events)) => Ok(self.entry(Some(op), events)),
            Ok(None) => Err(ReplayError::NoChange { revision }),
            Err(refusal) => Err(ReplayError::Unjustified { revision, refusal }),
        }
    }

    /// Revision of the last entry; 0 before the first.
    pub fn revision(&self) -> u64 {
        self.revision
    }

    /// Time of the last entry: milliseconds since the Unix epoch.
    pub fn time_ms(&self) -> u64 {
        self.time_ms
    }

    /// The rules in force.
    pub fn rules(&self) -> &Arc<Rules> {
        &self.rules
    }

    /// The rules with this digest, if the state knows them.
    pub fn rules_by_digest(&self, digest: &RulesDigest) -> Option<&Arc<Rules>> {
        self.rules.find(digest)
    }

    /// A ballot that was not collected.
    #[inline]
    pub fn ballot(&self, tx_id: &TxId) -> Option<&Ballot> {
        self.ballots.get(tx_id).map(Arc::as_ref)
    }

    /// Like [`LogState::ballot`], but the caller can keep the result while the state changes. The
    /// ballot is copied only if the state modifies it in the meantime.
    pub fn ballot_as_it_is(&self, tx_id: &TxId) -> Option<Arc<Ballot>> {
        self.ballots.get(tx_id).cloned()
    }

    /// The ballots in memory. This excludes collected ballots and those that a [`Snapshot`] has
    /// archived. Archived ballots are finished and contain no evidence.
    pub fn ballots(&self) -> impl Iterator<Item = &Ballot> {
        self.ballots.resident.values().map(Arc::as_ref)
    }

    /// The ballots that have not ended. Whatever runs regularly must visit no others.
    pub fn unfinished(&self) -> impl Iterator<Item = &Ballot> {
        let all = self.ballots.unfinished.iter();
        all.filter_map(|tx_id| self.ballot(tx_id))
    }

    /// The ballots that are SUBMITTED.
    pub fn submitted(&self) -> impl Iterator<Item = &Ballot> {
        self.unfinished()
            .filter(|ballot| ballot.state == BallotState::Submitted)
    }

    /// How many ballots are in each state, archived ones included.
    pub fn census(&self) -> BTreeMap<BallotState, u64> {
        let mut counts = self.ballots.archived.clone();
        for ballot in self.ballots() {
            *counts.entry(ballot.state).or_default() += 1;
        }
        counts.retain(|_, count| *count > 0);
        counts
    }

    /// The next `limit` positions after `after`, among the ballots in these states. An empty
    /// `states` matches every state. Archived and collected ballots are included.
    pub fn list(
        &self,
        states: &[BallotState],
        after: Option<&ListCursor>,
        limit: usize,
    ) -> Vec<ListCursor> {
        self.ballots.list(states, after, limit)
    }

    /// Clears the cache of archive lookups if it has grown too large.
    pub fn tidy(&mut self) {
        self.ballots.tidy();
    }

    /// The final state of a ballot that was collected.
    pub fn collected(&self, tx_id: &TxId) -> Option<BallotState> {
        self.ballots.collected(tx_id)
    }

    /// The view of a ballot of any age. A collected ballot is shown as it was last.
    pub fn view_of_any_age(&self, tx_id: &TxId) -> Option<crate::wire::Ballot> {
        let last = || self.ballots.last_view(tx_id).cloned();
        let mut view = self.view(tx_id).or_else(last)?;
        // The mark of `view_to_keep` is not for clients.
        view.continued_as.clear();
        Some(view)
    }

    /// A member as the state knows it.
    pub fn member(&self, node_id: &NodeId) -> Option<&MemberState> {
        self.members.get(node_id)
    }

    /// The transaction for which a nonce was reserved.
    pub fn reserved_for(&self, nonce: u64) -> Option<&TxId> {
        self.ballots.reserved_for(nonce)
    }

    /// How many nonces were given away.
    pub fn reservations(&self) -> u64 {
        self.reservations
    }

    /// Whether a member is banned.
    #[inline]
    pub fn is_banned(&self, node_id: &NodeId) -> bool {
        self.members
            .get(node_id)
            .is_some_and(|member| member.ban.is_some())
    }

    fn known_ballot(&self, tx_id: &TxId) -> Result<&Ballot, Refusal> {
        self.ballot(tx_id).ok_or_else(|| self.absent(tx_id))
    }

    fn absent(&self, tx_id: &TxId) -> Refusal {
        match self.collected(tx_id) {
            Some(state) => Refusal::Collected(state),
            None => Refusal::UnknownBallot(tx_id.clone()),
        }
    }
}

//! A plan describes one schedule as data: the members, the liars, the clients' votes, and the
//! faults with their times.
//!
//! A plan can be generated from a seed ([`draw`]), written and read as a script ([`text`]), and
//! shrunk after a failure ([`crate::hunt::shrink`]). Running the same plan twice gives exactly the
//! same trace.

use std::collections::BTreeMap;

use quorate_protocol::Choice;
use quorate_protocol::wire::{DissentPolicy, RequestAct, SilencePolicy};

use crate::liars::LiarKind;
use crate::tx::Tx;

pub mod account;
pub mod draw;
pub mod guards;
pub mod staff;
pub mod text;

/// Milliseconds between two blocks.
pub(crate) const BLOCK_MS: u64 = 100;

/// One schedule.
#[derive(Clone, Debug, PartialEq)]
pub struct Plan {
    /// The seed for everything that the plan leaves open, such as delays and noise.
    pub seed: u64,
    /// Where decided values go.
    pub chain: ChainKind,
    /// The settings of PBFT, if the members order the log themselves.
    pub pbft: Option<Pbft>,
    /// Whether the genesis names the latest protocol. Otherwise the cluster starts with protocol 3.
    pub is_latest: bool,
    /// The rules.
    pub shape: Shape,
    /// Members that lie, by index (0 is the first).
    pub liars: BTreeMap<usize, LiarKind>,
    /// Small random faults that occur throughout the run.
    pub noise: Noise,
    /// What happens when, in order of time.
    pub steps: Vec<TimedAct>,
    /// When all faults stop, in milliseconds from the start. The world then runs on until every
    /// ballot that can end has ended.
    pub calm_ms: u64,
    /// Whether all honest trustees vote for the same value on one more ballot ([`Tx::LAST`]) once
    /// the world is idle. That ballot must be decided.
    pub once_more: bool,
}

/// How the members of a plan run PBFT.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Pbft {
    /// How long a batch may wait before the primary is replaced.
    pub view_timeout_ms: u64,
    /// Whether the world spares a disk whose loss could stop the log.
    pub is_bounded: bool,
    /// Whether the nodes were set up by hand, without a first-start record.
    pub is_manual: bool,
}

/// The amounts that fall under a rolling limit. A schedule's other ballots are not affected by it.
pub const LIMITED: std::ops::Range<u64> = 7_000_000..8_000_000;

impl Plan {
    /// The store itself is to lie.
    pub fn has_lying_store(&self) -> bool {
        let lies = |act: &Act| {
            matches!(
                act,
                Act::RollBack { .. } | Act::Forge { .. } | Act::Fork { .. }
            )
        };
        self.steps.iter().any(|step| lies(&step.act))
    }
}

/// Where decided values go.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub enum ChainKind {
    /// A ledger: whoever holds its one key sends.
    #[default]
    Ledger,
    /// A Safe that the trustees own: anybody sends what t of them have approved.
    Safe,
    /// A multisig account on Bitcoin, which pays through attempts.
    Bitcoin,
    /// A multisig account on a Cosmos SDK chain, with sequences.
    Cosmos,
    /// A multisig account on Solana, with payment markers.
    Solana,
}

impl ChainKind {
    /// Whether it pays through attempts.
    pub fn has_attempts(self) -> bool {
        !matches!(self, Self::Ledger | Self::Safe)
    }
}

/// The rules of a plan's cluster.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Shape {
    /// N, 1 to 100. Those that are drawn have 12 at most.
    pub nodes: usize,
    /// t, 1 to N.
    pub threshold: usize,
    /// What dissent means.
    pub dissent: DissentPolicy,
    /// What silence means.
    pub silence: SilencePolicy,
    /// Milliseconds from a ballot's start to its deadline.
    pub vote_timeout_ms: u64,
    /// Milliseconds from threshold to reservation.
    pub settle_window_ms: u64,
    /// Milliseconds that clocks may differ.
    pub clock_skew_ms: u64,
    /// The number of confirmations that a transaction needs. A chain with a Safe reports finality
    /// itself.
    pub confirmations: u32,
    /// This many members, counted from the first, hold the chain key (with a Safe, a gas wallet).
    pub submitters: usize,
}

impl Shape {
    /// The id of a member by its index (0 is the first).
    pub fn node_id(&self, index: usize) -> String {
        let nodes = self.nodes;
        text::Member { index, nodes }.to_string()
    }
}

/// Small random faults, drawn for each message and request. Times are in milliseconds, and
/// probabilities are in thousandths.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Noise {
    /// The minimum and maximum latency of a frame.
    pub frame_ms: (u64, u64),
    /// The minimum and maximum latency to the store, and of its reply.
    pub store_ms: (u64, u64),
    /// The minimum and maximum latency of updates from the store.
    pub watch_ms: (u64, u64),
    /// Least and longest time that a key, the journal, the chain and the audit store
    /// take to answer.
    pub answer_ms: (u64, u64),
    /// Batches that are delivered twice.
    pub twice: u32,
    /// Batches that later ones overtake.
    pub overtaken: u32,
    /// Batches and gossip messages that are lost together with their stream.
    pub lost: u32,
    /// Batches and gossip messages that are lost although their stream stays open. Real streams
    /// cannot do this, so generated plans never use it.
    pub vanished: u32,
    /// Replies of the store that are lost after the operation took effect.
    pub reply_lost: u32,
    /// Operations that fail because the store is unavailable.
    pub store_refuses: u32,
    /// Chain answers that are lost after the transaction was taken.
    pub chain_lost: u32,
    /// Blocks in which a third party sends any approval that it could know.
    pub anybody: u32,
    /// Events after which the driver's turn goes on, so that the engine evaluates the affected
    /// transactions only after a further event.
    pub gathered: u32,
    /// How far the members' clocks are off at the start, at most; less than half the
    /// skew.
    pub clock_off_ms: u64,
    /// If this is not 0, a firewall resets a connection so long after a cut has dropped a frame.
    /// Otherwise a cut is silent, and only delays the frames unless it lasts for 15 s.
    pub reset_ms: u64,
}

impl Noise {
    /// Everything arrives, in order, in a millisecond.
    pub const QUIET: Self = Self {
        frame_ms: (1, 1),
        store_ms: (1, 1),
        watch_ms: (1, 1),
        answer_ms: (1, 1),
        twice: 0,
        overtaken: 0,
        lost: 0,
        vanished: 0,
        reply_lost: 0,
        store_refuses: 0,
        chain_lost: 0,
        anybody: 0,
        gathered: 0,
        clock_off_ms: 0,
        reset_ms: 0,
    };
}

/// An action and the time at which it happens.
#[derive(Clone, Debug, PartialEq)]
pub struct TimedAct {
    /// When: milliseconds from the start.
    pub at_ms: u64,
    /// What.
    pub act: Act,
}

/// What a client hands to its node.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Handed {
    /// A choice, for the node to sign.
    Choice,
    /// A vote signed elsewhere, by a clock so many milliseconds off the node's.
    Signed(i64),
}

/// A fault in a member's own access to the chain. `Hides`, `Dawdles` and `Shuffles` need a Safe,
/// and `Refuses` needs a chain with attempts.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Way {
    /// Its endpoint is seconds behind.
    Lags,
    /// Its endpoint shows no events.
    Hides,
    /// Its endpoint makes things up.
    Lies,
    /// Its sends are accepted, and then lost.
    Idles,
    /// Its deliverer sends much later than it could.
    Dawdles,
    /// Its deliverer sends in any order.
    Shuffles,
    /// Its endpoint answers queries, but refuses every send.
    Refuses,
}

/// What became of a crashed node's disk.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Disk {
    /// All that was written is there.
    Kept,
    /// What was not yet made durable is gone.
    Unsynced,
    /// Empty.
    Lost,
    /// As it was at the last [`Act::Backup`] of this node; empty if there was none.
    Restored,
}

/// An action of a client or an operator, or a fault. Members are identified by index, and times are
/// in milliseconds.
#[derive(Clone, Debug, PartialEq)]
pub enum Act {
    /// A client of member `node` submits this vote, and retries until it gets a final answer.
    Vote {
        /// Whose client.
        node: usize,
        /// On which ballot.
        tx: Tx,
        /// The vote.
        choice: Choice,
        /// Who signs it.
        handed: Handed,
    },
    /// The trustee of member `node` makes a request or answers one, and repeats that until the
    /// replicated log shows it.
    Request {
        /// Whose trustee.
        node: usize,
        /// What the trustee does.
        act: RequestAct,
        /// The transaction.
        tx: Tx,
        /// The requested number. On a Safe, 2^40 more than an amount asks for a batch that pays it.
        of: u64,
        /// How long a new request lasts. It is 0 for an answer.
        lasts_ms: u64,
    },
    /// The trustee of member `node` sets a rolling limit on the [`LIMITED`] amounts.
    Limit {
        /// Whose trustee.
        node: usize,
        /// The largest sum in any window.
        most: u64,
        /// The length of the window.
        window_ms: u64,
    },
    /// The staff of member `node` acts.
    Staff {
        /// Whose staff.
        node: usize,
        /// What it does.
        act: staff::StaffAct,
    },
    /// Something tests the guards of member `node`.
    Guard {
        /// Whose node.
        node: usize,
        /// What happens.
        act: guards::GuardAct,
    },
    /// The process of a node dies before it has carried out the `effects`-th effect
    /// from now on (0: at once), and is started again `down_ms` later.
    Crash {
        /// Which node.
        node: usize,
        /// How many effects it still carries out.
        effects: u32,
        /// What is left of its disk.
        disk: Disk,
        /// How long it is down.
        down_ms: u64,
    },
    /// The trustees propose these rules and vote until they are in force. Changes are made in the
    /// order in which they appear in the plan.
    Rules {
        /// Who leaves.
        remove: Vec<usize>,
        /// The members that get new keys. A member that was removed joins again with them.
        renew: Vec<usize>,
        /// t from then on.
        threshold: usize,
        /// New timeouts and policies. `call_gas` is ignored on a chain without a Safe.
        settings: Option<quorate_protocol::rules::Settings>,
    },
    /// A node restarts with the latest release. Until then it supports only protocol 9, unless the
    /// genesis names the latest protocol.
    Upgrade {
        /// Which node.
        node: usize,
    },
    /// A copy of a node's disk is put away.
    Backup {
        /// Which node.
        node: usize,
    },
    /// A node's process is paused. Its inputs and timers wait, and are all handled at once when it
    /// resumes.
    Pause {
        /// Which node.
        node: usize,
        /// For how long.
        for_ms: u64,
    },
    /// The second machine of a twin is started. Without this it starts with the first.
    Twin {
        /// Which twin.
        node: usize,
        /// With a copy of the first one's disk, not with an empty one.
        copied: bool,
    },
    /// All nodes are shut down and started again `for_ms` later.
    Sleep {
        /// For how long.
        for_ms: u64,
    },
    /// Frames between members of `side` and the others are lost.
    Partition {
        /// One side.
        side: Vec<usize>,
        /// For how long.
        for_ms: u64,
    },
    /// As [`Act::Partition`], but `bridge` still hears and is heard by all.
    Bridge {
        /// Who.
        bridge: usize,
        /// One side.
        side: Vec<usize>,
        /// For how long.
        for_ms: u64,
    },
    /// Frames from one member to another are lost, not those back.
    OneWay {
        /// Who is not heard.
        from: usize,
        /// By whom.
        to: usize,
        /// For how long.
        for_ms: u64,
    },
    /// The streams between two members break.
    Break {
        /// One.
        a: usize,
        /// The other.
        b: usize,
    },
    /// Nothing that a member sends fits into its peers' queues.
    Full {
        /// Who.
        node: usize,
        /// For how long.
        for_ms: u64,
    },
    /// All that a member sends, asks and hears takes so much longer.
    Slow {
        /// Who.
        node: usize,
        /// By how much.
        by_ms: u64,
        /// For how long.
        for_ms: u64,
    },
    /// A member's link to its peers has a low capacity.
    Throttle {
        /// Whose.
        node: usize,
        /// The capacity in each direction, in kbit/s.
        kbit_s: std::num::NonZeroU64,
        /// For how long.
        for_ms: u64,
    },
    /// A member's wall clock jumps.
    Clock {
        /// Whose.
        node: usize,
        /// By how much; back when negative.
        by_ms: i64,
        /// After so long it is put right.
        for_ms: u64,
    },
    /// The store is unavailable to all members or to one.
    StoreAway {
        /// Whom; all when none.
        node: Option<usize>,
        /// For how long.
        for_ms: u64,
    },
    /// The store carries operations out and every reply is lost.
    RepliesLost {
        /// For how long.
        for_ms: u64,
    },
    /// A member hears no news from the store.
    WatchLate {
        /// Who.
        node: usize,
        /// For how long.
        for_ms: u64,
    },
    /// A member reads the whole log again.
    ReRead {
        /// Who.
        node: usize,
    },
    /// The audit store is unavailable.
    AuditAway {
        /// For how long.
        for_ms: u64,
    },
    /// The chain endpoint is unavailable to all members or to one.
    ChainAway {
        /// Whom; all when none.
        node: Option<usize>,
        /// For how long.
        for_ms: u64,
    },
    /// A member's own access to a chain with a Safe is faulty.
    Astray {
        /// Whose.
        node: usize,
        /// What.
        way: Way,
        /// For how long.
        for_ms: u64,
    },
    /// The Safe has no money.
    Poor {
        /// For how long.
        for_ms: u64,
    },
    /// A member's keys do not sign.
    KeysAway {
        /// Whose.
        node: usize,
        /// For how long.
        for_ms: u64,
    },
    /// The chain drops its last blocks and continues without them. On a chain with a Safe, the last
    /// final block is 8 to 11 blocks deep.
    Reorganise {
        /// How many blocks.
        depth: u32,
        /// What was in them is lost, not waiting again.
        drop: bool,
    },
    /// A step that has an effect only where trustees own the account.
    Account(account::AccountAct),
    /// The chain drops its pending transactions.
    DropWaiting,
    /// The chain takes nothing below this attempt's fee from now on.
    Fee {
        /// The least attempt that is taken.
        attempt: u32,
    },
    /// Another holder of the chain key uses the account's next nonce. With a Safe, t owners sign a
    /// transaction outside Quorate.
    Unexpected,
    /// The chain will revert this transaction.
    Revert {
        /// Which.
        tx: Tx,
    },
    /// t operators give a submission up, and cancel it on the chain; of a Safe, each does so
    /// at its own node.
    GiveUp {
        /// Which.
        tx: Tx,
    },
    /// The cluster's CA has given a liar a certificate that bears another member's
    /// name. With it the liar opens a stream, says hello with its own node key, and
    /// sends a vote with a bad signature. A member that does not lie does no such thing.
    Impostor {
        /// The liar.
        liar: usize,
        /// Whose name the certificate bears.
        name: usize,
        /// To whom the stream goes.
        to: usize,
    },
    /// t operators lift a ban.
    Unban {
        /// Whose.
        node: usize,
    },
    /// A ballot is archived and collected, if the log lets it.
    Collect {
        /// Which.
        tx: Tx,
    },
    /// The store shows what no member has written, or hides what one has.
    Forge {
        /// What it does.
        what: Forgery,
    },
    /// The store is rolled back to an earlier snapshot.
    RollBack {
        /// How many segments are lost.
        entries: u32,
    },
    /// From now on the store keeps two logs, and shows the second one to `side`.
    Fork {
        /// To whom.
        side: Vec<usize>,
    },
}

impl Act {
    /// Whether this is a fault, rather than an action of a client or an operator, or a backup.
    pub fn is_fault(&self) -> bool {
        !matches!(
            self,
            Self::Vote { .. }
                | Self::Request { .. }
                | Self::Limit { .. }
                | Self::Staff { .. }
                | Self::Rules { .. }
                | Self::Backup { .. }
                | Self::Collect { .. }
                | Self::Unban { .. }
        )
    }
}

/// What a lying store does.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Forgery {
    /// A next segment that no member has written.
    Segment,
    /// Other bytes in the place of the last segment.
    Bytes,
    /// The last segment is gone.
    Deletion,
}

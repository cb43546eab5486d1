//! A schedule as data: who the members are, who of them lies, what clients ask and
//! what goes wrong, and when. A plan is drawn from a seed ([`draw`]), written and read
//! as text ([`text`]), and made smaller while it fails alike ([`crate::hunt::shrink`]). Running the
//! same plan twice gives the same story to the letter.

use std::collections::BTreeMap;

use quorate_protocol::Choice;
use quorate_protocol::wire::{DissentPolicy, SilencePolicy};

use crate::liars::LiarKind;
use crate::tx::Tx;

pub mod draw;
pub mod text;

/// One schedule.
#[derive(Clone, Debug, PartialEq)]
pub struct Plan {
    /// Decides what the plan does not say: every delay and every small misfortune.
    pub seed: u64,
    /// Where decided values go.
    pub chain: ChainKind,
    /// The rules.
    pub shape: Shape,
    /// Members that lie, by index (0 is the first).
    pub liars: BTreeMap<usize, LiarKind>,
    /// Small misfortunes that happen all the time.
    pub noise: Noise,
    /// What happens when, in order of time.
    pub steps: Vec<Step>,
    /// When all faults stop: milliseconds from the start. The world is healed, and
    /// runs on until everything that can end has ended.
    pub calm_ms: u64,
    /// When the world rests, all honest trustees are asked for one value on one more
    /// ballot ([`Tx::LAST`]): that must be decided.
    pub once_more: bool,
}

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
    /// How deep a chain transaction must lie to be believed. A chain with a Safe says itself
    /// what is final.
    pub confirmations: u32,
    /// The first so many members hold the chain key; of a Safe, a wallet.
    pub submitters: usize,
}

impl Shape {
    /// The id of a member by its index (0 is the first).
    pub fn node_id(&self, index: usize) -> String {
        let nodes = self.nodes;
        text::Member { index, nodes }.to_string()
    }
}

/// Small misfortunes, drawn anew for each message and question. Times are
/// milliseconds, shares are of a thousand.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Noise {
    /// Least and longest way of a frame.
    pub frame_ms: (u64, u64),
    /// Least and longest way to the store, and back.
    pub store_ms: (u64, u64),
    /// Least and longest way of news from the store.
    pub watch_ms: (u64, u64),
    /// Least and longest time that a key, the journal, the chain and the audit store
    /// take to answer.
    pub answer_ms: (u64, u64),
    /// Batches that are delivered twice.
    pub twice: u32,
    /// Batches that later ones overtake.
    pub overtaken: u32,
    /// Batches, and what is said about them in a large cluster, with which their stream
    /// breaks.
    pub lost: u32,
    /// The same, gone although their stream stands: worse than any real stream, and
    /// never drawn.
    pub vanished: u32,
    /// Replies of the store that are lost after the operation took effect.
    pub reply_lost: u32,
    /// Operations that the store refuses because it is away.
    pub store_refuses: u32,
    /// Chain answers that are lost after the transaction was taken.
    pub chain_lost: u32,
    /// Blocks in which anybody sends any approval that can be known.
    pub anybody: u32,
    /// How far the members' clocks are off at the start, at most; less than half the
    /// skew.
    pub clock_off_ms: u64,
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
        clock_off_ms: 0,
    };
}

/// One thing that happens.
#[derive(Clone, Debug, PartialEq)]
pub struct Step {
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

/// What is wrong with a member's own way to a chain with a Safe.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Way {
    /// Its endpoint is seconds behind.
    Lags,
    /// Its endpoint shows no events.
    Hides,
    /// Its endpoint makes things up.
    Lies,
    /// Its deliverer does nothing.
    Idles,
    /// Its deliverer sends much later than it could.
    Dawdles,
    /// Its deliverer sends in any order.
    Shuffles,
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

/// What happens: a client's or an operator's wish, or a fault. Members are named by
/// index; times are milliseconds.
#[derive(Clone, Debug, PartialEq)]
pub enum Act {
    /// A client of member `node` wants this vote recorded; it repeats itself until it
    /// has an answer that repeating does not change.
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
    /// The trustees want other rules, after those that they have wanted before: they propose
    /// and vote until these are in force.
    Rules {
        /// Who leaves.
        remove: Vec<usize>,
        /// Who gets new keys; who has left joins again with them.
        renew: Vec<usize>,
        /// t from then on.
        threshold: usize,
    },
    /// A copy of a node's disk is put away.
    Backup {
        /// Which node.
        node: usize,
    },
    /// The process of a node stands still: what reaches it waits, its timers do not
    /// ring, and then all of it happens at once.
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
    /// A member's wall clock jumps.
    Clock {
        /// Whose.
        node: usize,
        /// By how much; back when negative.
        by_ms: i64,
        /// After so long it is put right.
        for_ms: u64,
    },
    /// The store answers nobody, or one member not.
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
    /// The audit store answers nobody.
    AuditAway {
        /// For how long.
        for_ms: u64,
    },
    /// The chain endpoint answers nobody, or one member not.
    ChainAway {
        /// Whom; all when none.
        node: Option<usize>,
        /// For how long.
        for_ms: u64,
    },
    /// Something is wrong with a member's own way to a chain with a Safe.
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
    /// The chain drops its last blocks and builds on without them. Where it says itself what
    /// is final, that is 8 to 11 blocks back.
    Reorganise {
        /// How many blocks.
        depth: u32,
        /// What was in them is lost, not waiting again.
        drop: bool,
    },
    /// The chain forgets what waits for a block.
    DropWaiting,
    /// The chain takes nothing below this attempt's fee from now on.
    Fee {
        /// The least attempt that is taken.
        attempt: u32,
    },
    /// Somebody else with the chain key uses the account's next nonce; of a Safe, t owners do
    /// so by hand.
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
    /// The store is put back to an earlier snapshot.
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
    /// Something goes wrong: no wish of a client or an operator, and no precaution.
    pub fn is_fault(&self) -> bool {
        !matches!(
            self,
            Self::Vote { .. }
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

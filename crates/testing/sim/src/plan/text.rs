//! The script format of plans. Each line holds one setting or one step, `#` starts a comment, and
//! empty lines are ignored. Printing a plan and parsing the text gives the same plan.
//!
//! A script starts with the settings. `nodes` is required and must come first. The other settings
//! are optional and may come in any order:
//!
//! ```text
//! nodes 5               # N
//! chain safe            # or bitcoin, cosmos or solana; ledger if left out
//! pbft 200              # PBFT's view timeout; `unbounded` and `manual` may follow
//! threshold 4           # t; two thirds of N, rounded up, if left out
//! dissent abort         # or outvote
//! silence mark          # or ban
//! timeout 5000          # vote timeout; all times are in milliseconds
//! settle 50             # settle window
//! skew 200              # clock skew
//! confirmations 1
//! submitters 5          # how many nodes hold the chain key; all if left out
//! seed 17               # 0 if left out
//! liar node3 equivocator
//! noise frame 1..20 lost 5   # random delays and losses: see Noise
//! calm 9000             # when the faults stop; 500 after the last step if left out
//! latest-protocol       # the genesis names the latest protocol
//! once-more             # at the end, the honest trustees decide one more ballot
//! ```
//!
//! The steps follow. Each starts with `at` and its time:
//!
//! ```text
//! at 1200 vote node1 tx-3 42
//! at 1200 vote node2 tx-3 0x00ff signed +150
//! at 1300 vote node4 tx-3 abstain
//! at 1400 request node1 tx-4 42 for 60000    # it expires after that time
//! at 1500 approve node2 tx-4 42              # or decline, withdraw or cancel
//! at 0 limit node1 15000000 for 4000         # a rolling limit on amounts from 7 to 8 million
//! at 9200 vote node1 tx-9 42/tx-3    # with a Safe: repeat the payment of tx-3
//! at 1400 crash node3 after 12 unsynced down 500   # or kept, lost, restored
//! at 1400 upgrade node2                      # until this restart, it supports only protocol 9
//! at 1500 partition node1,node2 for 1000
//! at 1600 throttle node3 512 for 5000        # the capacity of its link, in kbit/s
//! at 2000 rules 3 remove node4 renew nobody   # t = 3; renewed members get new keys or rejoin
//! at 2500 rules 3 remove nobody renew nobody timeout 2000 settle 0 dissent abort silence mark gas 200000
//! ```
//!
//! The other steps have a similar form. See how [`Act`] is printed below, and the examples in
//! `golden/`. [`super::account`] has the steps that begin with `account`, [`super::staff`] those
//! that begin with `staff`, and [`super::guards`] those that begin with `guard`.

use std::fmt;

use quorate_protocol::Choice;
use quorate_protocol::wire::{DissentPolicy, RequestAct, SilencePolicy};

use super::{Act, ChainKind, Disk, Forgery, Handed, Noise, Plan, Shape, TimedAct, Way};
use crate::calls;
use crate::tx::Tx;

mod read;

/// Why a text is not a valid plan.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("line {line}: {problem}")]
pub struct PlanTextError {
    /// The line, from 1.
    pub line: usize,
    /// What is wrong with it.
    pub problem: Problem,
}

/// What is wrong with a line of a plan's text.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Problem {
    /// This word is not allowed here.
    #[error("{found:?} must be {right}")]
    Unexpected {
        /// The word.
        found: String,
        /// What would be right.
        right: String,
    },
    /// The line ends too early.
    #[error("the line ends too early: expected {right}")]
    Missing {
        /// What would come next.
        right: String,
    },
    /// The line goes on.
    #[error("unexpected {found:?} at the end of the line")]
    Surplus {
        /// The first word too many.
        found: String,
    },
    /// Said twice.
    #[error("{0} is given twice; give it only once")]
    Twice(String),
    /// The number of nodes must be known before anything else is read.
    #[error("the first line must be `nodes` and a number from 1 to 100")]
    NodesFirst,
    /// With PBFT there is no store that could lie.
    #[error("a script with `pbft` has no store; remove its `forge`, `fork` and `roll back` steps")]
    NoStore,
}

/// The id of a member by its index, as the cluster of so many nodes has it.
pub(crate) struct Member {
    /// From 0.
    pub(crate) index: usize,
    /// N.
    pub(crate) nodes: usize,
}

impl fmt::Display for Member {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let width = self.nodes.to_string().len();
        write!(f, "node{:0width$}", self.index + 1)
    }
}

/// Members, or `nobody`.
struct Side<'a> {
    side: &'a [usize],
    nodes: usize,
}

impl fmt::Display for Side<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if self.side.is_empty() {
            return f.write_str("nobody");
        }
        for (position, index) in self.side.iter().copied().enumerate() {
            if position > 0 {
                f.write_str(",")?;
            }
            let nodes = self.nodes;
            write!(f, "{}", Member { index, nodes })?;
        }
        Ok(())
    }
}

impl fmt::Display for Tx {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}", self.id())
    }
}

impl Disk {
    const ALL: &[Self] = &[Self::Kept, Self::Unsynced, Self::Lost, Self::Restored];

    /// Its name in a plan's text.
    pub fn name(self) -> &'static str {
        match self {
            Self::Kept => "kept",
            Self::Unsynced => "unsynced",
            Self::Lost => "lost",
            Self::Restored => "restored",
        }
    }
}

impl Forgery {
    /// All of them.
    pub const ALL: &[Self] = &[Self::Segment, Self::Bytes, Self::Deletion];

    /// Its name in a plan's text.
    pub fn name(self) -> &'static str {
        match self {
            Self::Segment => "segment",
            Self::Bytes => "bytes",
            Self::Deletion => "deletion",
        }
    }
}

impl ChainKind {
    /// All of them.
    pub const ALL: &[Self] = &[
        Self::Ledger,
        Self::Safe,
        Self::Bitcoin,
        Self::Cosmos,
        Self::Solana,
    ];

    /// Its name in a plan's text.
    pub fn name(self) -> &'static str {
        match self {
            Self::Ledger => "ledger",
            Self::Safe => "safe",
            Self::Bitcoin => "bitcoin",
            Self::Cosmos => "cosmos",
            Self::Solana => "solana",
        }
    }
}

impl Way {
    /// All of them.
    pub const ALL: &[Self] = &[
        Self::Lags,
        Self::Hides,
        Self::Lies,
        Self::Idles,
        Self::Dawdles,
        Self::Shuffles,
        Self::Refuses,
    ];

    /// Its name in a plan's text.
    pub fn name(self) -> &'static str {
        match self {
            Self::Lags => "lags",
            Self::Hides => "hides",
            Self::Lies => "lies",
            Self::Idles => "idles",
            Self::Dawdles => "dawdles",
            Self::Shuffles => "shuffles",
            Self::Refuses => "refuses",
        }
    }
}

/// What the second machine of a twin starts with.
fn twins_disk(copied: bool) -> &'static str {
    match copied {
        true => "copied",
        false => "empty",
    }
}

fn dissent_name(policy: DissentPolicy) -> &'static str {
    match policy {
        DissentPolicy::Outvote => "outvote",
        _ => "abort",
    }
}

fn silence_name(policy: SilencePolicy) -> &'static str {
    match policy {
        SilencePolicy::Ban => "ban",
        _ => "mark",
    }
}

impl fmt::Display for Shape {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        writeln!(f, "nodes {}", self.nodes)?;
        writeln!(f, "threshold {}", self.threshold)?;
        writeln!(f, "dissent {}", dissent_name(self.dissent))?;
        writeln!(f, "silence {}", silence_name(self.silence))?;
        writeln!(f, "timeout {}", self.vote_timeout_ms)?;
        writeln!(f, "settle {}", self.settle_window_ms)?;
        writeln!(f, "skew {}", self.clock_skew_ms)?;
        writeln!(f, "confirmations {}", self.confirmations)?;
        writeln!(f, "submitters {}", self.submitters)
    }
}

impl fmt::Display for Noise {
    /// What differs from [`Noise::QUIET`], each after a blank.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let quiet = Self::QUIET;
        let spans = [
            ("frame", self.frame_ms, quiet.frame_ms),
            ("store", self.store_ms, quiet.store_ms),
            ("watch", self.watch_ms, quiet.watch_ms),
            ("answer", self.answer_ms, quiet.answer_ms),
        ];
        for (name, (least, most), usual) in spans {
            if (least, most) != usual {
                write!(f, " {name} {least}..{most}")?;
            }
        }
        let numbers = [
            ("twice", u64::from(self.twice)),
            ("overtaken", self.overtaken.into()),
            ("lost", self.lost.into()),
            ("vanished", self.vanished.into()),
            ("reply-lost", self.reply_lost.into()),
            ("store-refuses", self.store_refuses.into()),
            ("chain-lost", self.chain_lost.into()),
            ("anybody", self.anybody.into()),
            ("gathered", self.gathered.into()),
            ("clock-off", self.clock_off_ms),
            ("reset", self.reset_ms),
        ];
        for (name, number) in numbers {
            if number != 0 {
                write!(f, " {name} {number}")?;
            }
        }
        Ok(())
    }
}

impl fmt::Display for Plan {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let nodes = self.shape.nodes;
        write!(f, "{}", self.shape)?;
        writeln!(f, "chain {}", self.chain.name())?;
        if let Some(pbft) = self.pbft {
            let bounds = if pbft.is_bounded { "" } else { " unbounded" };
            let setup = if pbft.is_manual { " manual" } else { "" };
            writeln!(f, "pbft {}{bounds}{setup}", pbft.view_timeout_ms)?;
        }
        writeln!(f, "seed {}", self.seed)?;
        for (index, kind) in &self.liars {
            let index = *index;
            writeln!(f, "liar {} {}", Member { index, nodes }, kind.name())?;
        }
        if self.noise != Noise::QUIET {
            writeln!(f, "noise{}", self.noise)?;
        }
        writeln!(f, "calm {}", self.calm_ms)?;
        if self.is_latest {
            writeln!(f, "latest-protocol")?;
        }
        if self.once_more {
            writeln!(f, "once-more")?;
        }
        for TimedAct { at_ms, act } in &self.steps {
            writeln!(f, "at {at_ms} {}", act.text(nodes))?;
        }
        Ok(())
    }
}

impl Act {
    /// The act in words, as a plan of so many nodes has it.
    pub fn text(&self, nodes: usize) -> impl fmt::Display + '_ {
        ActText { act: self, nodes }
    }
}

struct ActText<'a> {
    act: &'a Act,
    nodes: usize,
}

impl ActText<'_> {
    fn member(&self, index: usize) -> Member {
        let nodes = self.nodes;
        Member { index, nodes }
    }

    fn side<'a>(&self, side: &'a [usize]) -> Side<'a> {
        let nodes = self.nodes;
        Side { side, nodes }
    }

    /// Prints that a service is unavailable to all members or to one.
    fn away(
        &self,
        f: &mut fmt::Formatter<'_>,
        what: &str,
        node: Option<usize>,
        for_ms: u64,
    ) -> fmt::Result {
        write!(f, "{what} away")?;
        if let Some(node) = node {
            write!(f, " from {}", self.member(node))?;
        }
        write!(f, " for {for_ms}")
    }
}

impl fmt::Display for ActText<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let id = |index: usize| self.member(index);
        match self.act {
            Act::Vote {
                node,
                tx,
                choice,
                handed,
            } => {
                write!(f, "vote {} {tx} ", id(*node))?;
                match choice {
                    Choice::Abstention => f.write_str("abstain")?,
                    Choice::Value(value) => match calls::again(value) {
                        Some((amount, first)) => write!(f, "{amount}/{first}")?,
                        None => write!(f, "{value}")?,
                    },
                }
                match handed {
                    Handed::Choice => Ok(()),
                    Handed::Signed(off_ms) => write!(f, " signed {off_ms:+}"),
                }
            }
            Act::Crash {
                node,
                effects,
                disk,
                down_ms,
            } => {
                write!(f, "crash {}", id(*node))?;
                if *effects > 0 {
                    write!(f, " after {effects}")?;
                }
                write!(f, " {} down {down_ms}", disk.name())
            }
            Act::Rules {
                remove,
                renew,
                threshold,
                settings,
            } => {
                let (remove, renew) = (self.side(remove), self.side(renew));
                write!(f, "rules {threshold} remove {remove} renew {renew}")?;
                let Some(it) = settings else { return Ok(()) };
                let (dissent, silence) = (it.dissent_word(), it.silence_word());
                write!(
                    f,
                    " timeout {} settle {} dissent {dissent} silence {silence} gas {}",
                    it.vote_timeout_ms, it.settle_window_ms, it.call_gas
                )
            }
            Act::Upgrade { node } => write!(f, "upgrade {}", id(*node)),
            Act::Backup { node } => write!(f, "backup {}", id(*node)),
            Act::Pause { node, for_ms } => write!(f, "pause {} for {for_ms}", id(*node)),
            Act::Twin { node, copied } => {
                write!(f, "twin {} {}", id(*node), twins_disk(*copied))
            }
            Act::Sleep { for_ms } => write!(f, "sleep for {for_ms}"),
            Act::Partition { side, for_ms } => {
                write!(f, "partition {} for {for_ms}", self.side(side))
            }
            Act::Bridge {
                bridge,
                side,
                for_ms,
            } => {
                let (bridge, side) = (id(*bridge), self.side(side));
                write!(f, "bridge {bridge} side {side} for {for_ms}")
            }
            Act::OneWay { from, to, for_ms } => {
                write!(f, "one-way {} to {} for {for_ms}", id(*from), id(*to))
            }
            Act::Break { a, b } => write!(f, "break {} {}", id(*a), id(*b)),
            Act::Full { node, for_ms } => write!(f, "full {} for {for_ms}", id(*node)),
            Act::Slow {
                node,
                by_ms,
                for_ms,
            } => write!(f, "slow {} by {by_ms} for {for_ms}", id(*node)),
            Act::Throttle {
                node,
                kbit_s,
                for_ms,
            } => write!(f, "throttle {} {kbit_s} for {for_ms}", id(*node)),
            Act::Clock {
                node,
                by_ms,
                for_ms,
            } => write!(f, "clock {} by {by_ms:+} for {for_ms}", id(*node)),
            Act::StoreAway { node, for_ms } => self.away(f, "store", *node, *for_ms),
            Act::RepliesLost { for_ms } => write!(f, "replies lost for {for_ms}"),
            Act::WatchLate { node, for_ms } => {
                write!(f, "watch late {} for {for_ms}", id(*node))
            }
            Act::ReRead { node } => write!(f, "re-read {}", id(*node)),
            Act::AuditAway { for_ms } => self.away(f, "audit", None, *for_ms),
            Act::ChainAway { node, for_ms } => self.away(f, "chain", *node, *for_ms),
            Act::Astray { node, way, for_ms } => {
                write!(f, "way {} {} for {for_ms}", id(*node), way.name())
            }
            Act::Poor { for_ms } => write!(f, "poor for {for_ms}"),
            Act::KeysAway { node, for_ms } => self.away(f, "keys", Some(*node), *for_ms),
            Act::Reorganise { depth, drop: false } => write!(f, "reorganise {depth}"),
            Act::Reorganise { depth, drop: true } => write!(f, "reorganise {depth} lost"),
            Act::Account(act) => write!(f, "account {}", act.text(self.nodes)),
            Act::Staff { node, act } => write!(f, "staff {} {act}", id(*node)),
            Act::Guard { node, act } => write!(f, "guard {} {act}", id(*node)),
            Act::DropWaiting => f.write_str("drop waiting"),
            Act::Fee { attempt } => write!(f, "fee {attempt}"),
            Act::Unexpected => f.write_str("stranger"),
            Act::Revert { tx } => write!(f, "revert {tx}"),
            Act::Request {
                node,
                act,
                tx,
                of,
                lasts_ms,
            } => {
                write!(f, "{} {} {tx} {of}", request_verb(*act), id(*node))?;
                match act {
                    RequestAct::Request => write!(f, " for {lasts_ms}"),
                    _ => Ok(()),
                }
            }
            Act::Limit {
                node,
                most,
                window_ms,
            } => write!(f, "limit {} {most} for {window_ms}", id(*node)),
            Act::GiveUp { tx } => write!(f, "give up {tx}"),
            Act::Impostor { liar, name, to } => {
                let (liar, name, to) = (id(*liar), id(*name), id(*to));
                write!(f, "impostor {liar} as {name} to {to}")
            }
            Act::Unban { node } => write!(f, "unban {}", id(*node)),
            Act::Collect { tx } => write!(f, "collect {tx}"),
            Act::Forge { what } => write!(f, "forge {}", what.name()),
            Act::RollBack { entries } => write!(f, "roll back {entries}"),
            Act::Fork { side } => write!(f, "fork {}", self.side(side)),
        }
    }
}

/// The word with which a step about a request begins.
pub(crate) fn request_verb(act: RequestAct) -> &'static str {
    match act {
        RequestAct::Request | RequestAct::Unspecified => "request",
        RequestAct::Approve => "approve",
        RequestAct::Decline => "decline",
        RequestAct::Withdraw => "withdraw",
        RequestAct::Cancel => "cancel",
    }
}

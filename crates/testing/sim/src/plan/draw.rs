//! Generates a plan from a seed. Each seed belongs to a *family*, which sets the kinds of faults
//! that dominate. Everything else is chosen at random.

use std::collections::BTreeMap;

use fastrand::Rng;
use quorate_protocol::wire::{DissentPolicy, SilencePolicy};
use quorate_protocol::{Choice, Value};

use super::{Act, ChainKind, Handed, Noise, Plan, Shape, TimedAct};
use crate::liars::LiarKind;
use crate::tx::Tx;

mod account;
mod endings;
mod faults;
mod guards;
mod incidents;
mod limits;
mod links;
mod pbft;
mod requests;
mod rules;
mod safe;
mod stops;

/// A family of schedules with similar faults.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Family {
    /// All kinds of faults, and as many liars as the threshold tolerates.
    Mixed,
    /// Processes die, with and without their disks.
    Crashes,
    /// The network is partitioned.
    Partitions,
    /// The store is unavailable, loses replies or is slow.
    Stores,
    /// The chain reorganises, drops transactions, raises fees and has unexpected transactions.
    Chains,
    /// Clocks are off and jump.
    Clocks,
    /// Many liars, and few faults.
    Liars,
    /// More liars than the threshold tolerates. Only safety is checked.
    Unsafe,
    /// The store itself lies. Only safety is checked.
    LyingStore,
    /// Finished ballots are collected, and asked for again.
    Collected,
    /// The rules change under load and faults.
    Rules,
    /// The members order the log by PBFT, under all kinds of faults.
    Pbft,
    /// The cluster pays on Bitcoin, under the faults of any other family.
    Bitcoin,
    /// The same on Cosmos.
    Cosmos,
    /// The same on Solana.
    Solana,
}

impl Family {
    /// All of them.
    pub const ALL: &[Self] = &[
        Self::Mixed,
        Self::Crashes,
        Self::Partitions,
        Self::Stores,
        Self::Chains,
        Self::Clocks,
        Self::Liars,
        Self::Unsafe,
        Self::LyingStore,
        Self::Collected,
        Self::Rules,
        Self::Pbft,
        Self::Bitcoin,
        Self::Cosmos,
        Self::Solana,
    ];

    /// The chain with attempts on which it always pays, if it has one.
    pub fn chain(self) -> Option<ChainKind> {
        match self {
            Self::Bitcoin => Some(ChainKind::Bitcoin),
            Self::Cosmos => Some(ChainKind::Cosmos),
            Self::Solana => Some(ChainKind::Solana),
            _ => None,
        }
    }

    /// Its name on the command line.
    pub fn name(self) -> &'static str {
        match self {
            Self::Mixed => "mixed",
            Self::Crashes => "crashes",
            Self::Partitions => "partitions",
            Self::Stores => "stores",
            Self::Chains => "chains",
            Self::Clocks => "clocks",
            Self::Liars => "liars",
            Self::Unsafe => "unsafe",
            Self::LyingStore => "lying-store",
            Self::Collected => "collected",
            Self::Rules => "rules",
            Self::Pbft => "pbft",
            Self::Bitcoin => "bitcoin",
            Self::Cosmos => "cosmos",
            Self::Solana => "solana",
        }
    }

    /// What goes wrong in it, in a sentence.
    pub fn about(self) -> &'static str {
        match self {
            Self::Mixed => "all kinds of faults, and as many liars as the threshold tolerates",
            Self::Crashes => "processes crash, and some lose their disks",
            Self::Partitions => {
                "the network is partitioned: in two, one way, or with a bridge node"
            }
            Self::Stores => "the store is unavailable, loses replies or is slow",
            Self::Chains => {
                "the chain reorganises, drops transactions, raises fees and has \
                 unexpected transactions"
            }
            Self::Clocks => "clocks are wrong and jump",
            Self::Liars => "as many liars as the threshold tolerates",
            Self::Unsafe => "more liars than the threshold tolerates; only safety is checked",
            Self::LyingStore => {
                "the store lies, also while the rules change; only safety is checked"
            }
            Self::Collected => "finished ballots are collected, and clients vote on them again",
            Self::Rules => "members, keys and t change under load; a node misses several epochs",
            Self::Pbft => "PBFT orders the log while primaries die or lie and the members change",
            Self::Bitcoin => "payments in bitcoin meet rising fees, bad attempts and lost anchors",
            Self::Cosmos => "payments on Cosmos meet rising fees, bad attempts and lost sequences",
            Self::Solana => "payments on Solana meet rising fees, bad attempts and expiry",
        }
    }
}

/// The least number of ballots, and of faults, in a schedule.
const LEAST: (usize, usize) = (8, 20);

/// The most members that are drawn.
pub const MOST_NODES: usize = 12;

/// The plan of a seed.
pub fn plan(seed: u64) -> Plan {
    of_family(seed, family(seed))
}

/// The family of a seed.
pub fn family(seed: u64) -> Family {
    account::family(seed).unwrap_or_else(|| general_family(seed))
}

fn general_family(seed: u64) -> Family {
    let mut rng = Rng::with_seed(seed);
    match rng.u32(0..100) {
        0..24 => Family::Mixed,
        27..32 => Family::Pbft,
        32..40 => Family::Rules,
        40..52 => Family::Crashes,
        52..60 => Family::Partitions,
        60..68 => Family::Stores,
        68..78 => Family::Chains,
        78..83 => Family::Clocks,
        83..91 => Family::Liars,
        91..95 => Family::Unsafe,
        24..27 | 95..98 => Family::LyingStore,
        _ => Family::Collected,
    }
}

/// Where decided values of a seed go in a family.
pub fn chain(seed: u64, family: Family) -> ChainKind {
    family.chain().unwrap_or_else(|| safe::chain(seed))
}

/// How many members there are in the schedule of a seed. If the seed is run in another family
/// than its own, a chain may allow fewer.
pub fn nodes(seed: u64) -> usize {
    nodes_by(&mut dice(seed))
}

/// The plan of a seed in a family.
pub fn of_family(seed: u64, family: Family) -> Plan {
    let mut draw = Draw {
        rng: dice(seed),
        family: family.chain().map_or(family, |_| account::base(seed)),
        chain: chain(seed, family),
    };
    let mut plan = draw.plan(seed);
    match draw.chain.has_attempts() {
        true => draw.account(&mut plan),
        false => safe::choose(&mut plan, family),
    }
    draw.incident(&mut plan);
    requests::choose(&mut plan);
    limits::choose(&mut plan);
    requests::make_batches(&mut plan);
    stops::choose(&mut plan);
    guards::choose(&mut plan);
    endings::choose(&mut plan);
    links::choose(&mut plan, family);
    // A busy node's driver hands the engine several events in one turn.
    if Rng::with_seed(plan.seed ^ 0x7475_726e).u8(..4) == 0 {
        plan.noise.gathered = 500;
    }
    plan
}

fn dice(seed: u64) -> Rng {
    Rng::with_seed(seed ^ 0x0051_6d75_6c61_7465)
}

/// Draws the number of members. This is a seed's first random choice.
fn nodes_by(rng: &mut Rng) -> usize {
    // Small clusters find nearly all the bugs that large ones find, and are much cheaper, because
    // the number of frames grows with the square of N.
    match rng.u32(0..100) {
        0..4 => 1,
        4..8 => 2,
        8..33 => 3,
        33..63 => 4,
        63..88 => 5,
        88..93 => 6,
        93..97 => 7,
        _ => rng.usize(8..=MOST_NODES),
    }
}

struct Draw {
    rng: Rng,
    family: Family,
    chain: ChainKind,
}

impl Draw {
    fn pick<T: Clone>(&mut self, from: &[T]) -> T {
        from[self.rng.usize(0..from.len())].clone()
    }

    fn plan(&mut self, seed: u64) -> Plan {
        let mut shape = self.shape();
        let mut liars = self.liars(&shape);
        let mut noise = self.noise(&shape);
        let pbft =
            (self.family == Family::Pbft).then(|| self.pbft(&mut shape, &mut liars, &mut noise));
        let mut steps = Vec::new();
        let span_ms = self.pick(&[1_500, 3_000, 6_000]);
        self.ballots(&shape, &liars, span_ms, &mut steps);
        self.faults(&shape, &liars, span_ms, &mut steps);
        let forgets = matches!(
            self.family,
            Family::Mixed | Family::Crashes | Family::Liars | Family::Unsafe
        );
        if forgets && self.rng.u32(0..6) == 0 {
            self.forgotten(&shape, &liars, span_ms, &mut steps);
        }
        for (node, kind) in &liars {
            if *kind == LiarKind::Twin && self.rng.u32(0..4) > 0 {
                let act = Act::Twin {
                    node: *node,
                    copied: self.rng.bool(),
                };
                let at_ms = self.rng.u64(0..span_ms);
                steps.push(TimedAct { at_ms, act });
            }
        }
        if let Some(pbft) = pbft {
            self.pbft_faults(pbft, &shape, span_ms, &mut steps);
        }
        let may_change = pbft.is_some() || self.family == Family::LyingStore;
        if self.family == Family::Rules || may_change && self.rng.bool() {
            shape.submitters = shape.nodes;
            self.changes(&shape, &liars, span_ms, &mut steps);
        }
        if self.family == Family::Collected {
            self.collection(&shape, span_ms, &mut steps);
        }
        steps.sort_by_key(|step| step.at_ms);
        if pbft.is_some() {
            pbft::trim_changes(shape.nodes, &liars, &mut steps);
        }
        let ends = steps.iter().map(|step| match step.act {
            // Paused nodes resume as soon as the faults end.
            Act::Pause { for_ms, .. } => step.at_ms + for_ms,
            // A node that is down may take the quorum, and so the log, with it.
            Act::Crash { down_ms, .. } if pbft.is_some() => step.at_ms + down_ms,
            _ => step.at_ms,
        });
        let last = ends.max().unwrap_or(0);
        Plan {
            seed,
            chain: ChainKind::Ledger,
            pbft,
            shape,
            liars,
            noise,
            steps,
            calm_ms: last + 500,
            once_more: true,
            // Three in eight clusters start with protocol 3, and most of those have an old node.
            is_latest: !matches!(seed % 8, 0 | 3 | 7),
        }
    }

    fn shape(&mut self) -> Shape {
        let nodes = nodes_by(&mut self.rng).min(account::most_nodes(self.chain));
        // Usually two thirds, as in practice. With half or less, two values can both get t votes,
        // and the liars test what happens then.
        let threshold = match self.rng.bool() {
            _ if self.family == Family::Liars && self.rng.u32(0..4) == 0 => (nodes / 2).max(1),
            true => (2 * nodes).div_ceil(3),
            false => self.rng.usize(1..=nodes),
        };
        let dissent = match self.rng.bool() {
            true => DissentPolicy::Abort,
            false => DissentPolicy::Outvote,
        };
        let silence = match self.rng.u32(0..4) {
            0 => SilencePolicy::Ban,
            _ => SilencePolicy::Mark,
        };
        Shape {
            nodes,
            threshold: threshold.max(self.least_threshold(nodes)),
            dissent,
            silence,
            vote_timeout_ms: self.pick(&[2_000, 5_000, 10_000]),
            settle_window_ms: self.pick(&[0, 50, 500]),
            clock_skew_ms: self.pick(&[200, 1_000]),
            confirmations: self.pick(&[1, 2, 4]),
            submitters: match self.rng.bool() {
                true => nodes,
                false => self.rng.usize(1..=nodes),
            },
        }
    }

    fn liars(&mut self, shape: &Shape) -> BTreeMap<usize, LiarKind> {
        let (n, t) = (shape.nodes, shape.threshold);
        let bearable = (n - t).min(t - 1);
        let count = match self.family {
            Family::Liars => bearable,
            // Agreement is guaranteed while fewer than t members lie.
            Family::Unsafe => self.rng.usize((bearable + 1).min(t - 1)..=t - 1),
            _ if bearable == 0 => 0,
            _ => self.rng.usize(0..=bearable),
        };
        let mut members: Vec<usize> = (0..n).collect();
        self.rng.shuffle(&mut members);
        let kinds = members.into_iter().take(count);
        // Double votes affect half of the rows of the state table.
        let doubles = self.family == Family::Liars;
        kinds
            .map(|member| match doubles && self.rng.u32(0..4) == 0 {
                true => (member, LiarKind::Equivocator),
                false => (member, self.pick(LiarKind::GENERAL)),
            })
            .collect()
    }

    fn noise(&mut self, shape: &Shape) -> Noise {
        let slow = self.rng.u32(0..4) == 0;
        let share = |rng: &mut Rng, most| if rng.bool() { rng.u32(0..=most) } else { 0 };
        let rng = &mut self.rng;
        Noise {
            frame_ms: (1, if slow { 400 } else { 20 }),
            store_ms: (1, if slow { 200 } else { 10 }),
            watch_ms: (1, if slow { 300 } else { 10 }),
            answer_ms: (1, if slow { 100 } else { 5 }),
            twice: share(rng, 50),
            overtaken: share(rng, 50),
            lost: share(rng, 20),
            vanished: 0,
            reply_lost: share(rng, 30),
            store_refuses: share(rng, 30),
            chain_lost: share(rng, 200),
            anybody: 0,
            gathered: 0,
            reset_ms: 0,
            clock_off_ms: match rng.bool() {
                true => shape.clock_skew_ms / 2 - 1,
                false => 0,
            },
        }
    }

    fn ballots(
        &mut self,
        shape: &Shape,
        liars: &BTreeMap<usize, LiarKind>,
        span_ms: u64,
        steps: &mut Vec<TimedAct>,
    ) {
        let count = LEAST.0 + self.rng.usize(0..3);
        for number in 0..count {
            let tx = Tx(number as u32);
            let at = self.rng.u64(0..span_ms);
            let value = self.value();
            // What the honest ones are told: nearly always the same. Where two values can
            // both get t votes they often do, one after the other.
            let halves = 2 * shape.threshold <= shape.nodes;
            let split = self.rng.u32(0..10) < if halves { 5 } else { 1 };
            let other = self.value();
            let few = self.rng.u32(0..8) == 0;
            let spread = self.pick(&[10, 200, 1_000]);
            // Somebody is always asked.
            let someone = self.node(shape);
            for node in 0..shape.nodes {
                let spared = node != someone && !liars.contains_key(&node);
                if few && spared && self.rng.bool() {
                    continue;
                }
                let later = split && halves && !liars.contains_key(&node) && self.rng.bool();
                let choice = match () {
                    () if later => other.clone(),
                    () if split && !halves && self.rng.u32(0..3) == 0 => self.value(),
                    () if self.rng.u32(0..40) == 0 => Choice::Abstention,
                    () => value.clone(),
                };
                let mut at_ms = at + self.rng.u64(0..=spread);
                if later {
                    at_ms += self.rng.u64(200..1_000);
                }
                let handed = self.handed(shape);
                let act = Act::Vote {
                    node,
                    tx,
                    choice,
                    handed,
                };
                steps.push(TimedAct { at_ms, act });
                // Clients repeat themselves, and change their minds.
                if self.rng.u32(0..12) == 0 {
                    let choice = match self.rng.bool() {
                        true => value.clone(),
                        false => self.value(),
                    };
                    let handed = self.handed(shape);
                    let at_ms = at_ms + self.rng.u64(0..span_ms);
                    let act = Act::Vote {
                        node,
                        tx,
                        choice,
                        handed,
                    };
                    steps.push(TimedAct { at_ms, act });
                }
            }
        }
    }

    fn handed(&mut self, shape: &Shape) -> Handed {
        let skew = shape.clock_skew_ms as i64;
        match self.rng.u32(0..8) {
            0 => Handed::Signed(self.rng.i64(-skew / 2..=skew / 2)),
            1 => Handed::Signed(self.rng.i64(-skew..=skew)),
            _ => Handed::Choice,
        }
    }

    fn value(&mut self) -> Choice {
        match self.rng.u32(0..8) {
            0 => Value::data(&[self.rng.u8(..)]).map_or(Choice::Abstention, Choice::Value),
            _ => Value::Number(self.rng.u64(0..5)).into(),
        }
    }

    fn node(&mut self, shape: &Shape) -> usize {
        self.rng.usize(0..shape.nodes)
    }

    fn side(&mut self, shape: &Shape) -> Vec<usize> {
        (0..shape.nodes).filter(|_| self.rng.bool()).collect()
    }
}

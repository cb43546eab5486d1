//! Adds changes of the rules to a generated plan. After each change, the threshold still tolerates
//! the remaining liars.

use std::collections::{BTreeMap, BTreeSet};

use quorate_protocol::rules::Settings;
use quorate_protocol::wire::{DissentPolicy, SilencePolicy};

use super::{Draw, Family};
use crate::liars::LiarKind;
use crate::plan::{Act, BLOCK_MS, Disk, Shape, TimedAct};

/// New timeouts and policies for half of the changes.
fn settings(seed: u64, shape: &Shape) -> Option<Settings> {
    let mut rng = fastrand::Rng::with_seed(seed);
    let settings = Settings {
        vote_timeout_ms: rng.choice([2_000, 5_000, 10_000])?,
        settle_window_ms: rng.choice([0, 50, 500])?,
        dissent: rng.choice([DissentPolicy::Abort, DissentPolicy::Outvote])?,
        silence: rng.choice([shape.silence, SilencePolicy::Mark, SilencePolicy::Ban])?,
        call_gas: rng.choice([200_000, 2_000_000])?,
    };
    rng.bool().then_some(settings)
}

/// After a quarter of the changes, the chain undoes everything since shortly before the change.
/// Sometimes the handover has failed at first, or another transaction takes the first free nonce.
fn broken_finality(change_ms: u64) -> Vec<TimedAct> {
    let mut rng = fastrand::Rng::with_seed(!change_ms);
    let mut steps = Vec::new();
    if rng.u32(0..4) > 0 {
        return steps;
    }
    let mut add = |at_ms, act| steps.push(TimedAct { at_ms, act });
    if rng.bool() {
        add(
            change_ms,
            Act::Poor {
                for_ms: rng.u64(500..3_000),
            },
        );
    }
    let blocks = rng.u32(15..80);
    let at_ms = change_ms + u64::from(blocks) * BLOCK_MS;
    let (depth, drop) = (blocks + rng.u32(0..10), rng.bool());
    add(at_ms, Act::Reorganise { depth, drop });
    if rng.bool() {
        add(at_ms, Act::Unexpected);
    }
    steps
}

impl Draw {
    pub(super) fn changes(
        &mut self,
        shape: &Shape,
        liars: &BTreeMap<usize, LiarKind>,
        span_ms: u64,
        steps: &mut Vec<TimedAct>,
    ) {
        let mut honest: BTreeSet<_> = (0..shape.nodes)
            .filter(|i| !liars.contains_key(i))
            .collect();
        // The ballots go on through all epochs, and faults leave some time to decide in.
        let stretch = self.pick(&[1, 3, 8]);
        let mut firsts = BTreeMap::new();
        for step in steps.iter_mut() {
            step.at_ms += (stretch - 1)
                * match step.act {
                    Act::Vote { tx, .. } => *firsts.entry(tx).or_insert(step.at_ms),
                    _ => step.at_ms,
                };
        }
        let (span_ms, mut at_ms) = (span_ms * stretch, 0);
        if self.rng.bool() {
            let act = Act::Crash {
                node: self.node(shape),
                effects: 0,
                disk: Disk::Kept,
                down_ms: span_ms,
            };
            steps.push(TimedAct { at_ms: 100, act });
        }
        if self.family == Family::LyingStore {
            // The larger branch must be able to decide the change.
            let minority = (0..(shape.nodes - shape.threshold).max(1)).map(|_| self.node(shape));
            let side = minority.collect::<BTreeSet<_>>().into_iter().collect();
            steps.push(TimedAct {
                at_ms: self.rng.u64(0..span_ms / 2),
                act: Act::Fork { side },
            });
        }
        for _ in 0..self.rng.usize(1..=4) {
            let (mut remove, mut renew) = (Vec::new(), Vec::new());
            for node in 0..shape.nodes {
                let lies = liars.contains_key(&node);
                match self.rng.u32(0..8) {
                    0..3 if lies => remove.push(node),
                    0 if honest.len() > liars.len() + 1 && honest.remove(&node) => {
                        remove.push(node)
                    }
                    1 => renew.push(node),
                    3..6 if !lies && !honest.contains(&node) => renew.push(node),
                    _ => {}
                }
            }
            honest.extend(&renew);
            let least = match self.family {
                // Little is guaranteed during a fork unless t is high.
                Family::LyingStore => (2 * shape.nodes).div_ceil(3).min(honest.len()),
                _ => self
                    .least_threshold(honest.len() + liars.len())
                    .min(honest.len()),
            };
            let threshold = self.rng.usize(least.max(liars.len() + 1)..=honest.len());
            at_ms += self.rng.u64(0..span_ms / 3);
            steps.extend(broken_finality(at_ms));
            steps.push(TimedAct {
                at_ms,
                act: Act::Rules {
                    remove,
                    renew,
                    threshold,
                    settings: settings(at_ms, shape),
                },
            });
        }
    }
}

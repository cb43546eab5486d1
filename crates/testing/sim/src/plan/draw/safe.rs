//! Adds the faults and votes that apply only when the trustees pay from a Safe. They use a separate
//! random number generator, so they do not affect the schedules of seeds that use the ledger.

use std::collections::BTreeSet;

use fastrand::Rng;
use quorate_protocol::{Choice, Value};

use super::{Family, LEAST};
use crate::calls;
use crate::liars::LiarKind;
use crate::plan::{Act, ChainKind, Handed, Plan, TimedAct, Way};
use crate::tx::Tx;

/// The ballots that pay what others should have paid have these numbers and the next ones.
const AGAIN: u32 = 30;

fn dice(seed: u64) -> Rng {
    Rng::with_seed(seed ^ 0x7361_6665_0000_0001)
}

/// The kind of chain for a seed. A third of all seeds use a Safe.
pub(super) fn chain(seed: u64) -> ChainKind {
    match dice(seed).u32(0..3) {
        0 => ChainKind::Safe,
        _ => ChainKind::Ledger,
    }
}

/// Adds the faults that are specific to a Safe.
pub(super) fn choose(plan: &mut Plan, family: Family) {
    plan.chain = chain(plan.seed);
    if plan.chain == ChainKind::Ledger {
        return;
    }
    let mut rng = dice(!plan.seed);
    let last = plan.calm_ms.saturating_sub(500).max(1);
    let span_ms = last.min(8_000);
    plan.noise.anybody = [0, 50, 500][rng.usize(0..3)];
    if family == Family::LyingStore {
        conspire(plan, &mut rng, span_ms);
    }
    let most = if family == Family::Chains { 10 } else { 4 };
    // Limit the lying endpoints, so that fewer than t members sign false observations.
    let spared = plan.shape.threshold - 1;
    let mut misled: BTreeSet<usize> = plan.liars.keys().copied().collect();
    for _ in 0..rng.usize(0..most) {
        let node = rng.usize(0..plan.shape.nodes);
        let way = Way::ALL[rng.usize(0..Way::Refuses as usize)];
        if way == Way::Lies && !misled.contains(&node) {
            if misled.len() >= spared {
                continue;
            }
            misled.insert(node);
        }
        let for_ms = [200, 1_000, 4_000][rng.usize(0..3)];
        add(plan, &mut rng, span_ms, Act::Astray { node, way, for_ms });
    }
    if rng.u32(0..4) == 0 {
        let for_ms = [200, 1_000][rng.usize(0..2)];
        add(plan, &mut rng, span_ms, Act::Poor { for_ms });
    }
    if rng.u32(0..3) == 0 {
        let tx = Tx(rng.u32(0..LEAST.0 as u32));
        add(plan, &mut rng, span_ms, Act::GiveUp { tx });
    }
    if rng.u32(0..12) == 0 {
        let (depth, drop) = (rng.u32(9..30), rng.bool());
        add(plan, &mut rng, span_ms, Act::Reorganise { depth, drop });
    }
    if rng.u32(0..3) == 0 {
        again(plan, &mut rng, span_ms);
    }
    plan.steps.sort_by_key(|step| step.at_ms);
}

fn add(plan: &mut Plan, rng: &mut Rng, span_ms: u64, act: Act) {
    let at_ms = rng.u64(0..span_ms);
    plan.steps.push(TimedAct { at_ms, act });
}

/// The store shows two logs, and up to t − 1 trustees say in both what each wants to hear.
fn conspire(plan: &mut Plan, rng: &mut Rng, span_ms: u64) {
    let nodes = plan.shape.nodes;
    let most = rng.usize(0..plan.shape.threshold);
    while plan.liars.len() < most {
        let kind = LiarKind::GENERAL[rng.usize(0..LiarKind::GENERAL.len())];
        plan.liars.entry(rng.usize(0..nodes)).or_insert(kind);
    }
    let side = (0..nodes).filter(|_| rng.bool()).collect();
    add(plan, rng, span_ms / 2, Act::Fork { side });
}

/// Clients request the same payments again, whatever their result was.
fn again(plan: &mut Plan, rng: &mut Rng, span_ms: u64) {
    for number in 0..rng.u32(1..3) {
        let first = Tx(rng.u32(0..LEAST.0 as u32));
        let at = rng.u64(span_ms / 4..span_ms);
        let Some(value) = calls::pay_again(rng.u64(0..5), first) else {
            return;
        };
        for node in 0..plan.shape.nodes {
            let act = Act::Vote {
                node,
                tx: Tx(AGAIN + number),
                choice: Choice::Value(Value::clone(&value)),
                handed: Handed::Choice,
            };
            let at_ms = (at + rng.u64(0..500)).min(span_ms);
            plan.steps.push(TimedAct { at_ms, act });
        }
    }
}

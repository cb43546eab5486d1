//! Chooses how the cuts of a generated plan are noticed, and which links are slow.

use std::num::NonZeroU64;

use fastrand::Rng;

use super::Family;
use crate::plan::{Act, Plan, TimedAct};

/// A cut of this length outlasts a node's keep-alive.
const LONG_CUT_MS: u64 = 16_000;

pub(super) fn choose(plan: &mut Plan, family: Family) {
    let mut rng = Rng::with_seed(plan.seed ^ 0x006c_696e_6b73);
    let is_about_links = matches!(family, Family::Partitions | Family::Pbft);
    if rng.bool() {
        // A short silent cut loses nothing, so resets are needed to test the recovery from a loss.
        plan.noise.reset_ms = 1_500;
    } else if is_about_links && rng.u8(..4) == 0 {
        lengthen_a_cut(plan);
    }
    if (is_about_links || family == Family::Mixed)
        && let Some(kbit_s) = rng.choice([0, 128, 512, 2_000]).and_then(NonZeroU64::new)
    {
        let at_ms = rng.u64(..plan.calm_ms.min(3_000));
        let act = Act::Throttle {
            node: rng.usize(..plan.shape.nodes),
            kbit_s,
            for_ms: rng.u64(1_000..6_000),
        };
        let place = plan.steps.partition_point(|step| step.at_ms <= at_ms);
        plan.steps.insert(place, TimedAct { at_ms, act });
    }
}

fn lengthen_a_cut(plan: &mut Plan) {
    for step in plan.steps.iter_mut().rev() {
        if let Act::Partition { for_ms, .. } | Act::OneWay { for_ms, .. } = &mut step.act {
            *for_ms = LONG_CUT_MS.max(*for_ms);
            plan.calm_ms = plan.calm_ms.max(step.at_ms + LONG_CUT_MS);
            return;
        }
    }
}

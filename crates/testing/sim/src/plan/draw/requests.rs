//! Adds requests and their answers to a fifth of all schedules. They use a separate random number
//! generator, so they do not affect the other steps of a seed.

use fastrand::Rng;
use quorate_protocol::Value;
use quorate_protocol::wire::RequestAct;

use crate::plan::{Act, Handed, Plan, TimedAct};
use crate::tx::Tx;

/// The requests have this number and the next ones.
const FIRST: u32 = 40;

/// How long after the faults a request expires that is meant to be paid.
const LONG_MS: u64 = 60_000;

pub(super) fn choose(plan: &mut Plan) {
    let mut rng = Rng::with_seed(plan.seed ^ 0x7265_7175_6573_7401);
    if rng.u32(0..5) > 0 {
        return;
    }
    let span_ms = plan.calm_ms.saturating_sub(500).clamp(2, 8_000);
    for number in 0..rng.u32(1..5) {
        let (tx, nodes) = (Tx(FIRST + number), plan.shape.nodes);
        let opens_ms = rng.u64(0..span_ms / 2);
        let mut add = |at_ms, act| plan.steps.push(TimedAct { at_ms, act });
        let step = |node, act, of, lasts_ms| Act::Request {
            node,
            act,
            tx,
            of,
            lasts_ms,
        };
        // Sometimes a second request competes for the id.
        let values = 1 + u64::from(rng.u32(0..4) == 0);
        for of in 1..=values {
            let lasts_ms = match rng.u32(0..4) {
                0 => rng.u64(200..span_ms + 2_000),
                _ => plan.calm_ms + LONG_MS - opens_ms,
            };
            let node = rng.usize(0..nodes);
            add(opens_ms, step(node, RequestAct::Request, of, lasts_ms));
        }
        let has_direct_votes = rng.u32(0..4) == 0;
        for node in 0..nodes {
            let of = if rng.u32(0..5) == 0 { values } else { 1 };
            let acts: &[RequestAct] = match rng.u32(0..10) {
                0 => &[],
                1 => &[RequestAct::Decline],
                2 => &[RequestAct::Approve, RequestAct::Withdraw],
                3 => &[
                    RequestAct::Approve,
                    RequestAct::Decline,
                    RequestAct::Approve,
                ],
                _ => &[RequestAct::Approve],
            };
            let mut at_ms = opens_ms;
            for act in acts {
                at_ms += rng.u64(0..=(span_ms - at_ms) / 2);
                add(at_ms, step(node, *act, of, 0));
            }
            if has_direct_votes && rng.u32(0..3) == 0 {
                let act = Act::Vote {
                    node,
                    tx,
                    choice: Value::Number(rng.u64(1..4)).into(),
                    handed: Handed::Choice,
                };
                add(rng.u64(0..span_ms), act);
            }
        }
    }
    add_cancellations(plan, span_ms);
    plan.steps.sort_by_key(|step| step.at_ms);
}

/// Has some requesters cancel, at a time that races with the approvals.
fn add_cancellations(plan: &mut Plan, span_ms: u64) {
    let mut rng = Rng::with_seed(plan.seed ^ 0x6361_6e63_656c_0001);
    for mut step in plan.steps.clone() {
        if let Act::Request {
            act: act @ RequestAct::Request,
            lasts_ms,
            tx,
            ..
        } = &mut step.act
            && (FIRST..FIRST + 4).contains(&tx.0)
            && rng.u32(0..6) == 0
        {
            (*act, *lasts_ms) = (RequestAct::Cancel, 0);
            step.at_ms += rng.u64(0..=(span_ms - step.at_ms) / 2);
            plan.steps.push(step);
        }
    }
}

/// On a Safe, turns the requests of every second transaction into batches.
pub(super) fn make_batches(plan: &mut Plan) {
    for step in plan
        .steps
        .iter_mut()
        .filter(|_| plan.chain == crate::plan::ChainKind::Safe)
    {
        if let Act::Request { tx, of, .. } = &mut step.act
            && plan.seed.wrapping_add(tx.0.into()).is_multiple_of(2)
        {
            *of += crate::calls::BATCH;
        }
    }
}

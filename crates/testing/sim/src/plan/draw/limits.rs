//! Adds a rolling limit to a tenth of all schedules, and more payments than the limit allows. Only
//! N − t + 1 trustees enforce it. The others approve and vote for everything, as thieves would.

use fastrand::Rng;
use quorate_protocol::Value;
use quorate_protocol::wire::RequestAct;

use crate::plan::{Act, Handed, LIMITED, Plan, TimedAct};
use crate::tx::Tx;

/// The payments have this number and the next ones.
const FIRST: u32 = 50;

/// How long after the faults the requests expire.
const LASTS_MS: u64 = 20_000;

pub(super) fn choose(plan: &mut Plan) {
    let mut rng = Rng::with_seed(plan.seed ^ 0x6c69_6d69_7473_0001);
    if rng.u32(0..10) > 0 {
        return;
    }
    let nodes = plan.shape.nodes;
    let mut enforcers: Vec<_> = (0..nodes)
        .filter(|it| !plan.liars.contains_key(it))
        .collect();
    rng.shuffle(&mut enforcers);
    enforcers.truncate(nodes - plan.shape.threshold + 1);
    let mut add = |at_ms, act| plan.steps.push(TimedAct { at_ms, act });
    let (most, window_ms) = (rng.u64(1..3) * LIMITED.end, rng.u64(2_000..12_000));
    for node in enforcers.iter().copied() {
        add(
            0,
            Act::Limit {
                node,
                most,
                window_ms,
            },
        );
    }
    let span_ms = plan.calm_ms.saturating_sub(500).clamp(2, 8_000);
    let together_ms = rng.u64(1..span_ms);
    for number in 0..rng.u32(3..6) {
        let (tx, of) = (Tx(FIRST + number), rng.u64(LIMITED));
        let at_ms = if rng.bool() {
            together_ms
        } else {
            rng.u64(1..span_ms)
        };
        if rng.u32(0..6) == 0 {
            for node in 0..nodes {
                let handed = if rng.bool() {
                    Handed::Choice
                } else {
                    Handed::Signed(0)
                };
                add(
                    at_ms,
                    Act::Vote {
                        node,
                        tx,
                        choice: Value::Number(of).into(),
                        handed,
                    },
                );
            }
            continue;
        }
        let step = |node, act, lasts_ms| Act::Request {
            node,
            act,
            tx,
            of,
            lasts_ms,
        };
        add(
            at_ms,
            step(
                rng.usize(0..nodes),
                RequestAct::Request,
                plan.calm_ms + LASTS_MS - at_ms,
            ),
        );
        // Often each request has a different enforcer as its only honest approver.
        let only = rng.choice(&enforcers).filter(|_| rng.bool());
        for node in
            (0..nodes).filter(|it| !enforcers.contains(it) || only.is_none_or(|only| only == it))
        {
            add(at_ms, step(node, RequestAct::Approve, 0));
        }
    }
    plan.steps.sort_by_key(|step| step.at_ms);
}

//! Aims faults at the guards of two thirds of the schedules that have requests or new rules. These steps
//! use a separate random number generator, so they do not affect the other steps of a seed.

use fastrand::Rng;
use quorate_protocol::Value;
use quorate_protocol::wire::RequestAct;

use crate::plan::account::AccountAct;
use crate::plan::guards::{Check, GuardAct, REFUSED, REFUSED_TX, Reply};
use crate::plan::staff::{StaffAct, Verb};
use crate::plan::{Act, ChainKind, Disk, Handed, Plan, TimedAct};
use crate::tx::Tx;

pub(super) fn choose(plan: &mut Plan) {
    let mut rng = Rng::with_seed(plan.seed ^ 0x6775_6172_6473_0001);
    let honest = (0..plan.shape.nodes).filter(|node| !plan.liars.contains_key(node));
    let honest = Vec::from_iter(honest);
    if rng.u32(0..3) == 0 || honest.is_empty() {
        return;
    }
    let steps = plan.steps.clone();
    let mut draw = GuardDraw { plan, rng, honest };
    for TimedAct { at_ms, act } in steps {
        match act {
            Act::Request {
                act: RequestAct::Request,
                tx,
                ..
            } => draw.payment(at_ms, tx),
            Act::Staff {
                act: StaffAct::Call(call),
                ..
            } if call.verb == Verb::Request => {
                draw.answers(at_ms, Check::Screening);
                draw.payment(at_ms, call.tx);
            }
            Act::Rules { .. } | Act::Account(AccountAct::Root { .. }) => {
                draw.answers(at_ms, Check::Rules);
                draw.answers(at_ms, Check::Account);
            }
            _ => {}
        }
    }
    if draw.plan.has_staff() {
        draw.stricter_policy();
    }
    plan.steps.sort_by_key(|step| step.at_ms);
}

struct GuardDraw<'a> {
    plan: &'a mut Plan,
    rng: Rng,
    honest: Vec<usize>,
}

impl GuardDraw<'_> {
    /// Adds a step, unless it would come after the faults have ended.
    fn add(&mut self, at_ms: u64, act: Act) {
        if at_ms + 500 < self.plan.calm_ms {
            self.plan.steps.push(TimedAct { at_ms, act });
        }
    }

    fn guard(&mut self, at_ms: u64, node: usize, act: GuardAct) {
        self.add(at_ms, Act::Guard { node, act });
    }

    fn any_honest(&mut self) -> usize {
        self.honest[self.rng.usize(0..self.honest.len())]
    }

    /// In half of the cases, one node or all nodes answer a check badly from about this time on.
    fn answers(&mut self, around_ms: u64, check: Check) {
        let nodes = match self.rng.u32(0..4) {
            0 => vec![self.any_honest()],
            1 => self.honest.clone(),
            _ => return,
        };
        let at_ms = around_ms.saturating_sub(100) + self.rng.u64(0..2) * self.rng.u64(0..1_500);
        for node in nodes {
            let reply = match self.rng.u32(0..4) {
                0 => Reply::Late(self.rng.u64(100..3_000)),
                1 => Reply::Never,
                _ => Reply::Negative,
            };
            let for_ms = self.rng.u64(500..8_000);
            let act = GuardAct::Answer {
                check,
                reply,
                for_ms,
            };
            self.guard(at_ms, node, act);
        }
    }

    fn payment(&mut self, requested_ms: u64, tx: Tx) {
        // The ledger has neither balances nor cancellations.
        let is_public = self.plan.chain != ChainKind::Ledger;
        if is_public {
            self.answers(requested_ms, Check::Funds);
        }
        let node = self.any_honest();
        let at_ms = requested_ms.saturating_sub(100) + self.rng.u64(0..1_000);
        let for_ms = self.rng.u64(500..5_000);
        match self.rng.u32(0..8) {
            0 => self.guard(at_ms, node, GuardAct::Claim { tx, for_ms }),
            1 => self.guard(at_ms, node, GuardAct::ClaimsAway { for_ms }),
            2 | 3 if is_public => self.give_up(at_ms, node, tx),
            4 if is_public => {
                for node in self.honest.clone() {
                    self.give_up(at_ms, node, tx);
                }
            }
            _ => {}
        }
    }

    /// The operator gives a payment up while the node is cut off or starting, and may overrule that.
    fn give_up(&mut self, at_ms: u64, node: usize, tx: Tx) {
        let for_ms = self.rng.u64(200..2_000);
        if self.rng.bool() {
            self.cut_off(at_ms, node, for_ms);
        } else {
            let crash = Act::Crash {
                node,
                effects: 0,
                disk: Disk::Kept,
                down_ms: 1,
            };
            self.add(at_ms, crash);
            let node = Some(node);
            self.add(at_ms, Act::StoreAway { node, for_ms });
        }
        self.guard(at_ms, node, GuardAct::GiveUp(tx));
        if self.rng.u32(0..3) == 0 {
            let later_ms = at_ms + self.rng.u64(100..5_000);
            self.guard(later_ms, node, GuardAct::Overrule(tx));
        }
    }

    fn cut_off(&mut self, at_ms: u64, node: usize, for_ms: u64) {
        let side = vec![node];
        self.add(at_ms, Act::Partition { side, for_ms });
        for peer in (0..self.plan.shape.nodes).filter(|peer| *peer != node) {
            self.add(at_ms, Act::Break { a: node, b: peer });
        }
        let node = Some(node);
        self.add(at_ms, Act::StoreAway { node, for_ms });
    }

    /// A node that is cut off accepts a direct vote. Its policy then comes to refuse that amount.
    fn stricter_policy(&mut self) {
        let at_ms = self.rng.u64(500..4_000);
        let strict = self.any_honest();
        let for_ms = self.rng.u64(300..2_000);
        self.cut_off(at_ms, strict, for_ms);
        for node in self.honest.clone() {
            let vote = Act::Vote {
                node,
                tx: REFUSED_TX,
                choice: Value::Number(REFUSED).into(),
                handed: Handed::Choice,
            };
            self.add(at_ms + 10, vote);
        }
        let refuses_ms = at_ms + self.rng.u64(10..for_ms);
        self.guard(refuses_ms, strict, GuardAct::Refuse);
    }
}

//! Ends some plans with an incident that random faults would seldom add up to: a long outage, a
//! cancellation during a pause, a price that rises towards the ceilings, or one that nobody reports.

use quorate_protocol::attempt::Ceilings;

use super::account::{FIRST, pay};
use super::{Draw, Family};
use crate::plan::account::{AccountAct, FUNDS, Related};
use crate::plan::{Act, ChainKind, Plan, TimedAct, Way};
use crate::tx::Tx;

/// The three payments of an incident come after so many of the later ones.
const EARLIER: u32 = 5;

/// The time in which a payment is usually signed.
const SIGNED_MS: u64 = 7_000;

/// The time that the earlier payments get before an incident.
const LULL_MS: u64 = 5_000;

fn add(plan: &mut Plan, after_ms: u64, acts: impl IntoIterator<Item = Act>) {
    let at_ms = plan.calm_ms + LULL_MS + after_ms;
    plan.steps
        .extend(acts.into_iter().map(|act| TimedAct { at_ms, act }));
}

/// From the start, the price is constant, no endpoint lies, and all nodes have the same ceiling.
fn agree_on_terms(plan: &mut Plan, max_fee: u64) {
    let max_daily_fees = 100 * max_fee;

    for step in &mut plan.steps {
        if matches!(
            step.act,
            Act::Fee { .. } | Act::Astray { way: Way::Lies, .. }
        ) {
            step.act = Act::DropWaiting;
        }
        if let Act::Account(AccountAct::Terms {
            percent, ceilings, ..
        }) = &mut step.act
        {
            (*percent, *ceilings) = (
                100,
                Ceilings {
                    max_fee,
                    max_daily_fees,
                },
            );
        }
    }
}

impl Draw {
    pub(super) fn incident(&mut self, plan: &mut Plan) {
        let lasts_ms = match (self.chain, self.rng.u32(0..12)) {
            _ if self.family == Family::LyingStore => return,
            (ChainKind::Safe, 0) => self.call_off(plan),
            (ChainKind::Ledger | ChainKind::Safe, _) | (_, 9..) => return,
            (_, 8) => self.hidden_price(plan),
            (_, 0..2) => self.outage(plan),
            (_, 2..6) => self.call_off(plan),
            _ => self.rise(plan),
        };
        for number in 0..3 {
            let amount = if number == 1 { FUNDS / 100 } else { 1 };
            add(
                plan,
                50 * u64::from(number),
                pay(plan.shape.nodes, EARLIER + number, amount),
            );
        }
        plan.steps.sort_by_key(|step| step.at_ms);
        plan.calm_ms += LULL_MS + lasts_ms;
    }

    /// Keeps the nodes' transactions out of the blocks.
    fn stall(&mut self, plan: &mut Plan, for_ms: u64) {
        plan.noise.anybody = self.pick(&[0, 0, 0, 30]);
        let way = match self.rng.u32(0..3) {
            _ if self.chain == ChainKind::Safe => Way::Idles,
            0 => return add(plan, 0, [Act::Account(AccountAct::Empty { for_ms })]),
            1 => Way::Idles,
            _ => Way::Refuses,
        };
        add(
            plan,
            0,
            (0..plan.shape.nodes).map(|node| Act::Astray { node, way, for_ms }),
        );
    }

    /// It lasts until a fee that rises with time would be more than three times the usual.
    fn outage(&mut self, plan: &mut Plan) -> u64 {
        let for_ms = if self.chain == ChainKind::Bitcoin {
            40_000
        } else {
            80_000
        };
        agree_on_terms(plan, FUNDS / 10);
        self.stall(plan, for_ms);
        for_ms
    }

    /// The trustees pause, and give up the second payment. A price rise keeps what they have signed out of
    /// the blocks.
    fn call_off(&mut self, plan: &mut Plan) -> u64 {
        let (at_ms, nodes) = (
            self.pick(&[700, SIGNED_MS, SIGNED_MS, SIGNED_MS]),
            plan.shape.nodes,
        );
        if !self.one_in(4) {
            agree_on_terms(plan, FUNDS / 10);
        }
        self.stall(plan, at_ms + 3_000);
        let first = self.pick(&[0, 0, plan.shape.threshold - 1, nodes]);
        let for_ms = 600_000;
        add(
            plan,
            at_ms,
            (first..nodes).map(|node| Act::Account(AccountAct::Pause { node, for_ms })),
        );
        let (tx, related) = (
            Tx(FIRST + EARLIER + 1),
            self.pick(&[Related::None, Related::GiveUp, Related::Pay, Related::Pay]),
        );
        add(
            plan,
            at_ms,
            [Act::Account(AccountAct::GiveUp { tx, related })],
        );
        add(
            plan,
            at_ms,
            (!self.one_in(4)).then_some(Act::Fee { attempt: 1 }),
        );
        add(
            plan,
            at_ms,
            self.one_in(4).then_some(Act::Account(AccountAct::Drain {
                left: FUNDS / 1_000,
            })),
        );
        let crash = self.one_in(4).then(|| self.crash(&plan.shape));
        add(plan, at_ms + 1_000, crash);
        at_ms + 3_000
    }

    /// The estimates, each endpoint's minimum and the price that lands are unrelated. Only the small
    /// fee gets the payments into a block.
    fn hidden_price(&mut self, plan: &mut Plan) -> u64 {
        let max_fee = FUNDS / 10;
        // Sometimes the share of the small fees is too small for all payments.
        let max_daily_fees = match plan.seed % 3 {
            0 => self.fee_scale() * (10_000 + plan.seed % 30_000),
            _ => 100 * max_fee,
        };
        let ceilings = Ceilings {
            max_fee,
            max_daily_fees,
        };
        agree_on_terms(plan, max_fee);
        for node in 0..plan.shape.nodes {
            let terms = AccountAct::Terms {
                node,
                percent: self.pick(&[100, 110]),
                ceilings,
            };
            let endpoint = AccountAct::Endpoint {
                node,
                percent: self.pick(&[0, 0, 0, 150, 500]),
            };
            add(plan, 0, [terms, endpoint].map(Act::Account));
        }
        add(
            plan,
            0,
            [Act::Account(AccountAct::Landing { percent: 350 })],
        );
        60_000
    }

    /// The ceilings allow a small transaction at the new price, but none that spends all deposits.
    fn rise(&mut self, plan: &mut Plan) -> u64 {
        agree_on_terms(plan, self.fee_scale() * self.rng.u64(20_000..30_000));
        let at_ms = self.pick(&[0, SIGNED_MS]);
        self.stall(plan, at_ms);
        let act = Act::Account(AccountAct::Deposit {
            units: 100_000,
            times: self.pick(&[1, 30]),
        });
        plan.steps.push(TimedAct {
            at_ms: plan.calm_ms,
            act,
        });
        let percent = self.pick(&[150, 400]);
        let rises = [
            Act::Fee { attempt: 1 },
            Act::Fee { attempt: 2 },
            Act::Account(AccountAct::Minimum { percent }),
        ];
        add(plan, at_ms, [self.pick(&rises)]);
        at_ms + 3_000
    }
}

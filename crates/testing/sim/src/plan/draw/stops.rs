//! Adds policies, several callers for each trustee, and their stops to about a sixth of all schedules.
//! A stop or a delay rarely meets a fault by chance, so further faults are aimed at them. These steps
//! use a separate random number generator, so they do not affect the other steps of a seed.

use fastrand::Rng;
use quorate_protocol::Value;
use quorate_protocol::wire::RequestAct;

use crate::plan::account::AccountAct;
use crate::plan::staff::{AMOUNT, Call, StaffAct, StaffRule, Verb};
use crate::plan::{Act, Disk, Handed, Plan, TimedAct};
use crate::tx::Tx;

/// The payments have this number and the next ones.
const FIRST: u32 = 260;

/// The payment that so many trustees decline that it cannot be released.
const DECLINED: u32 = 270;

/// Longer schedules get no staff, because reading the clocks for a day would take too long.
const LONGEST_MS: u64 = 60_000;

pub(super) fn choose(plan: &mut Plan) {
    let mut rng = Rng::with_seed(plan.seed ^ 0x7374_6f70_7300_0001);
    // A trustee has only one policy.
    let has_limit = plan
        .steps
        .iter()
        .any(|step| matches!(step.act, Act::Limit { .. }));
    if rng.u32(0..5) > 0 || has_limit || plan.calm_ms > LONGEST_MS {
        return;
    }
    let mut honest =
        Vec::from_iter((0..plan.shape.nodes).filter(|node| !plan.liars.contains_key(node)));
    rng.shuffle(&mut honest);
    let mut draw = StaffDraw { plan, rng, honest };
    draw.rules();
    for number in 0..draw.rng.u32(2..5) {
        draw.payment(Tx(FIRST + number));
    }
    draw.pause_before_change();
    if draw.rng.bool() {
        draw.declined_payment(Tx(DECLINED));
    }
    plan.steps.sort_by_key(|step| step.at_ms);
}

struct StaffDraw<'a> {
    plan: &'a mut Plan,
    rng: Rng,
    honest: Vec<usize>,
}

impl StaffDraw<'_> {
    fn add(&mut self, at_ms: u64, act: Act) {
        let ends_ms = match act {
            Act::Crash { down_ms, .. } => at_ms + down_ms,
            _ => at_ms,
        };
        self.plan.calm_ms = self.plan.calm_ms.max(ends_ms + 500);
        self.plan.steps.push(TimedAct { at_ms, act });
    }

    fn call(&mut self, at_ms: u64, node: usize, caller: &'static str, verb: Verb, tx: Tx) {
        let awaits_signer =
            matches!(verb, Verb::Decline | Verb::Withdraw) && self.rng.u32(0..5) == 0;
        let act = StaffAct::Call(Call {
            caller,
            verb,
            tx,
            awaits_signer,
        });
        self.add(at_ms, Act::Staff { node, act });
    }

    fn any_honest(&mut self) -> usize {
        self.honest[self.rng.usize(0..self.honest.len())]
    }

    fn rules(&mut self) {
        // If t nodes approve by themselves, most stops come too late.
        let automatic = match self.rng.u32(0..6) {
            0 => self.honest.len(),
            _ => self.rng.usize(0..self.plan.shape.threshold),
        };
        for (position, node) in self.honest.clone().into_iter().enumerate() {
            let rule = match self.rng.u32(0..3) {
                _ if position < automatic => StaffRule::Approve,
                0 => StaffRule::Allow,
                needed => StaffRule::Hold {
                    needed: needed as usize,
                    delay_ms: self.rng.u64(0..5) * 1_500,
                },
            };
            let act = StaffAct::Rule(rule);
            self.add(0, Act::Staff { node, act });
        }
    }

    /// Pauses all honest nodes before the first change of rules. Most operators let that change through.
    fn pause_before_change(&mut self) {
        let Some(change) = self
            .plan
            .steps
            .iter()
            .find(|step| matches!(step.act, Act::Rules { .. }))
        else {
            return;
        };
        let at_ms = change.at_ms.saturating_sub(self.rng.u64(0..500));
        for node in self.honest.clone() {
            let for_ms = self.rng.u64(2_000..10_000);
            self.add(at_ms, Act::Account(AccountAct::Pause { node, for_ms }));
            if self.rng.u32(0..6) > 0 {
                let act = StaffAct::LetThrough;
                self.add(at_ms, Act::Staff { node, act });
            }
        }
    }

    fn payment(&mut self, tx: Tx) {
        let requester = self.any_honest();
        let opens_ms = self.rng.u64(300..4_000);
        self.call(opens_ms, requester, "clerk", Verb::Request, tx);
        // The first honest node is the most likely to approve by itself.
        let tested = if self.rng.bool() {
            self.honest[0]
        } else {
            self.any_honest()
        };
        let mut at_ms = opens_ms;
        if self.rng.bool() {
            self.approve(at_ms, tested, tx);
        }
        if self.rng.u32(0..4) > 0 {
            at_ms = self.dispute(at_ms, tested, tx);
        } else {
            self.approve(at_ms, tested, tx);
            self.mishap(at_ms + 1_000, tested);
        }
        if self.rng.u32(0..3) == 0 {
            self.call(at_ms, requester, "clerk", Verb::Cancel, tx);
            at_ms += self.rng.u64(1..1_000);
            let next = self.any_honest();
            self.call(at_ms, next, "clerk", Verb::Request, tx);
            at_ms += 1_000;
            if self.rng.bool() {
                self.call(at_ms, tested, "service", Verb::Approve, tx);
            }
        }
        for node in (0..self.plan.shape.nodes).filter(|node| *node != tested) {
            let approves_ms = self.rng.u64(opens_ms..at_ms + 2_000);
            self.approve(approves_ms, node, tx);
        }
        if self.rng.u32(0..8) == 0 {
            let choice = Value::Number(AMOUNT).into();
            self.add(
                at_ms,
                Act::Vote {
                    node: tested,
                    tx,
                    choice,
                    handed: Handed::Choice,
                },
            );
        }
    }

    /// Gets a request DECLINED, and then erases that by a change of the rules or by a new request.
    fn declined_payment(&mut self, tx: Tx) {
        let mut steps = self.plan.steps.iter();
        let change = steps.find(|step| matches!(step.act, Act::Rules { .. }));
        let change_ms = change.map(|step| step.at_ms);
        let opens_ms = match change_ms {
            Some(change_ms) => change_ms.saturating_sub(1_500),
            None => self.rng.u64(300..3_000),
        };
        let requester = self.any_honest();
        self.call(opens_ms, requester, "clerk", Verb::Request, tx);
        // The last honest nodes are the least likely to approve by themselves.
        let enough = self.plan.shape.nodes - self.plan.shape.threshold + 1;
        let count = enough - usize::from(self.rng.u32(0..4) == 0);
        for node in self.honest.clone().into_iter().rev().take(count) {
            let declines_ms = opens_ms + self.rng.u64(0..300);
            self.call(declines_ms, node, "alice", Verb::Decline, tx);
        }
        let mut at_ms = opens_ms + 1_500;
        if change_ms.is_none() || self.rng.bool() {
            let canceller = if self.rng.bool() { "clerk" } else { "alice" };
            self.call(at_ms, requester, canceller, Verb::Cancel, tx);
            at_ms += self.rng.u64(1..1_000);
            let next = self.any_honest();
            self.call(at_ms, next, "clerk", Verb::Request, tx);
        }
        let unlucky = self.honest[0];
        self.mishap(at_ms, unlucky);
        for node in self.honest.clone() {
            if self.rng.bool() {
                let approves_ms = at_ms + self.rng.u64(0..3_000);
                self.call(approves_ms, node, "alice", Verb::Approve, tx);
                self.approve(approves_ms, node, tx);
            }
        }
    }

    /// Gives as many approvals as any rule needs.
    fn approve(&mut self, at_ms: u64, node: usize, tx: Tx) {
        if self.plan.liars.contains_key(&node) {
            let act = RequestAct::Approve;
            return self.add(
                at_ms,
                Act::Request {
                    node,
                    act,
                    tx,
                    of: AMOUNT,
                    lasts_ms: 0,
                },
            );
        }
        self.call(at_ms, node, "service", Verb::Approve, tx);
        let later_ms = at_ms + self.rng.u64(0..600);
        self.call(later_ms, node, "bob", Verb::Approve, tx);
    }

    /// Adds a stop, and what the colleagues do about it. Returns the time of the last call.
    fn dispute(&mut self, opens_ms: u64, node: usize, tx: Tx) -> u64 {
        let mut at_ms = opens_ms + self.rng.u64(0..1_500);
        self.stop(at_ms, node, "alice", tx);
        self.mishap(at_ms, node);
        for _ in 0..self.rng.u32(0..5) {
            at_ms += self.rng.u64(1..1_500);
            match self.rng.u32(0..8) {
                0 => self.stop(at_ms, node, "alice", tx),
                1 => self.stop(at_ms, node, "bob", tx),
                2 => self.call(at_ms, node, "alice", Verb::Approve, tx),
                3..6 => self.approve(at_ms, node, tx),
                _ => {
                    self.call(at_ms, node, "bob", Verb::Review, tx);
                    if self.rng.u32(0..3) == 0 {
                        self.stop(at_ms, node, "alice", tx);
                    }
                    self.call(at_ms, node, "bob", Verb::Overrule, tx);
                }
            }
        }
        at_ms
    }

    fn stop(&mut self, at_ms: u64, node: usize, caller: &'static str, tx: Tx) {
        let verb = if self.rng.bool() {
            Verb::Decline
        } else {
            Verb::Withdraw
        };
        self.call(at_ms, node, caller, verb, tx);
    }

    /// Adds one or two faults of a node, which begin shortly before or after a time.
    fn mishap(&mut self, around_ms: u64, node: usize) {
        for _ in 0..self.rng.u32(1..3) {
            let at_ms = around_ms - 300 + self.rng.u64(0..900);
            let for_ms = self.rng.u64(500..4_000);
            let crash = |disk, effects| Act::Crash {
                node,
                effects,
                disk,
                down_ms: for_ms / 2,
            };
            let act = match self.rng.u32(0..14) {
                0 => crash(Disk::Kept, 0),
                1 => crash(Disk::Unsynced, self.rng.u32(0..8)),
                2 => crash(Disk::Lost, 0),
                3 => {
                    let earlier_ms = self.rng.u64(at_ms / 2..=at_ms);
                    self.add(earlier_ms, Act::Backup { node });
                    crash(Disk::Restored, 0)
                }
                4 => Act::Partition {
                    side: vec![node],
                    for_ms,
                },
                5 => Act::StoreAway {
                    node: Some(node),
                    for_ms,
                },
                6 => Act::KeysAway { node, for_ms },
                7 => Act::Slow {
                    node,
                    by_ms: self.rng.u64(100..800),
                    for_ms,
                },
                8 | 9 => Act::Clock {
                    node,
                    by_ms: self.rng.i64(-10_000..10_000),
                    for_ms,
                },
                10 => {
                    // A stop that is not published exists only on the disk.
                    let begins_ms = around_ms.saturating_sub(1_500);
                    let for_ms = at_ms - begins_ms;
                    self.add(
                        begins_ms,
                        Act::StoreAway {
                            node: Some(node),
                            for_ms,
                        },
                    );
                    crash(Disk::Lost, 0)
                }
                11 => {
                    // After the restart, the jump looks like downtime.
                    let by_ms = self.rng.i64(2_000..10_000);
                    self.add(
                        at_ms,
                        Act::Clock {
                            node,
                            by_ms,
                            for_ms,
                        },
                    );
                    crash(Disk::Kept, 0)
                }
                _ => Act::Account(AccountAct::Pause { node, for_ms }),
            };
            self.add(at_ms, act);
        }
    }
}

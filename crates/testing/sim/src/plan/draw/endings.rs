//! Adds payments that are called off to a quarter of all schedules. Operators give ids up for good at
//! every stage, requesters cancel released requests, and faults are aimed at both. These steps use a
//! separate random number generator, so they do not affect the other steps of a seed.

use fastrand::Rng;
use quorate_protocol::Value;
use quorate_protocol::wire::RequestAct;

use crate::liars::LiarKind;
use crate::plan::guards::{Check, GuardAct, Reply};
use crate::plan::staff::{StaffAct, Verb};
use crate::plan::{Act, ChainKind, Disk, Handed, Plan, TimedAct};
use crate::tx::Tx;

/// The payments have this number and the next ones.
const FIRST: u32 = 320;

/// The amount of each payment.
const AMOUNT: u64 = 3;

/// How long after the faults a request expires that is not meant to expire early.
const LONG_MS: u64 = 60_000;

pub(super) fn choose(plan: &mut Plan) {
    let mut rng = Rng::with_seed(plan.seed ^ 0x656e_6469_6e67_0001);
    let honest = (0..plan.shape.nodes).filter(|node| !plan.liars.contains_key(node));
    let honest = Vec::from_iter(honest);
    if rng.u32(0..4) > 0 || honest.is_empty() {
        return;
    }
    let mut draw = EndingDraw { plan, rng, honest };
    draw.quitters();
    draw.other_payments();
    for number in 0..draw.rng.u32(2..5) {
        draw.payment(Tx(FIRST + number));
    }
    draw.upgrade();
    plan.steps.sort_by_key(|step| step.at_ms);
}

struct EndingDraw<'a> {
    plan: &'a mut Plan,
    rng: Rng,
    honest: Vec<usize>,
}

impl EndingDraw<'_> {
    fn add(&mut self, at_ms: u64, act: Act) {
        let ends_ms = match act {
            Act::Crash { down_ms, .. } => at_ms + down_ms,
            _ => at_ms,
        };
        self.plan.calm_ms = self.plan.calm_ms.max(ends_ms + 500);
        self.plan.steps.push(TimedAct { at_ms, act });
    }

    fn any_honest(&mut self) -> usize {
        self.honest[self.rng.usize(0..self.honest.len())]
    }

    /// Turns half of the liars into quitters. A twin stays, because other steps start its machine.
    fn quitters(&mut self) {
        for kind in self.plan.liars.values_mut() {
            if *kind != LiarKind::Twin && self.rng.bool() {
                *kind = LiarKind::Quitter;
            }
        }
    }

    /// In half of the clusters that do not start with the latest protocol, one node comes late.
    fn upgrade(&mut self) {
        if !self.plan.is_latest && self.rng.bool() {
            let node = self.any_honest();
            let at_ms = self.rng.u64(500..4_000);
            self.add(at_ms, Act::Upgrade { node });
        }
    }

    /// Gives up some of the payments that the plan has already, whether by request or by direct votes.
    fn other_payments(&mut self) {
        for TimedAct { at_ms, act } in self.plan.steps.clone() {
            let (tx, one_in) = match act {
                Act::Request {
                    act: RequestAct::Request,
                    tx,
                    ..
                } => (tx, 4),
                Act::Staff {
                    act: StaffAct::Call(call),
                    ..
                } if call.verb == Verb::Request => (call.tx, 4),
                Act::Vote { node: 0, tx, .. } => (tx, 12),
                _ => continue,
            };
            if self.rng.u32(0..one_in) == 0 {
                self.give_up(at_ms, tx);
            }
        }
    }

    /// A time shortly before a change of the rules or a lie of the store, or any early time.
    fn start_ms(&mut self) -> u64 {
        let turns = self.plan.steps.iter().filter(|step| {
            matches!(
                step.act,
                Act::Rules { .. } | Act::Fork { .. } | Act::RollBack { .. }
            )
        });
        let times = Vec::from_iter(turns.map(|step| step.at_ms));
        match self.rng.choice(times) {
            Some(at_ms) if self.rng.u32(0..4) > 0 => at_ms.saturating_sub(self.rng.u64(0..1_500)),
            _ => self.rng.u64(0..4_000),
        }
    }

    fn payment(&mut self, tx: Tx) {
        let start_ms = self.start_ms();
        let liars = self.plan.liars.iter();
        let mut quitters = liars.filter(|(_, kind)| **kind == LiarKind::Quitter);
        let requester = match quitters.next() {
            Some((node, _)) if self.rng.bool() => *node,
            _ => self.any_honest(),
        };
        let stopped_ms = match self.rng.u32(0..8) {
            // Nobody has requested it yet.
            0 => self.give_up(start_ms, tx),
            // The request is open.
            1 => {
                self.request(start_ms, requester, tx, None);
                self.give_up(start_ms + 200, tx)
            }
            // The request has expired, perhaps during a try.
            2 => {
                let lasts_ms = self.rng.u64(200..1_000);
                self.request(start_ms, requester, tx, Some(lasts_ms));
                if self.rng.bool() {
                    self.approve(start_ms + lasts_ms - 100, tx);
                }
                self.give_up(start_ms + lasts_ms + 300, tx)
            }
            3..6 => {
                let racing_ms = self.release(start_ms, requester, tx);
                self.give_up(racing_ms, tx)
            }
            _ => self.cancel(start_ms, requester, tx),
        };
        self.mishap(stopped_ms);
        self.revive(stopped_ms, tx);
    }

    fn say(&mut self, at_ms: u64, node: usize, act: RequestAct, tx: Tx, lasts_ms: u64) {
        let act = Act::Request {
            node,
            act,
            tx,
            of: AMOUNT,
            lasts_ms,
        };
        self.add(at_ms, act);
    }

    fn request(&mut self, at_ms: u64, node: usize, tx: Tx, lasts_ms: Option<u64>) {
        let long_ms = self.plan.calm_ms.saturating_sub(at_ms) + LONG_MS;
        let lasts_ms = lasts_ms.unwrap_or(long_ms);
        self.say(at_ms, node, RequestAct::Request, tx, lasts_ms);
    }

    fn approve(&mut self, at_ms: u64, tx: Tx) {
        for node in 0..self.plan.shape.nodes {
            let approves_ms = at_ms + self.rng.u64(0..30);
            self.say(approves_ms, node, RequestAct::Approve, tx, 0);
        }
    }

    /// Gets a request released. Returns a time at which it waits for money, or is about to get its nonce.
    fn release(&mut self, at_ms: u64, requester: usize, tx: Tx) -> u64 {
        self.request(at_ms, requester, tx, None);
        let approved_ms = at_ms + 500;
        self.approve(approved_ms, tx);
        // The ledger has no balances.
        if self.plan.chain != ChainKind::Ledger && self.rng.bool() {
            for node in self.honest.clone() {
                let act = GuardAct::Answer {
                    check: Check::Funds,
                    reply: Reply::Negative,
                    for_ms: 2_000,
                };
                self.add(at_ms, Act::Guard { node, act });
            }
            return approved_ms + self.rng.u64(100..1_500);
        }
        let round_ms = self.plan.noise.store_ms.1 + self.plan.noise.frame_ms.1;
        let reserved_ms = 4 * round_ms + self.plan.shape.settle_window_ms;
        approved_ms + self.rng.u64(0..=reserved_ms + 30)
    }

    /// The requester cancels a released request, and sometimes tries that twice. Returns the last time.
    fn cancel(&mut self, mut at_ms: u64, requester: usize, tx: Tx) -> u64 {
        for _ in 0..self.rng.u32(1..3) {
            at_ms = self.release(at_ms, requester, tx);
            self.say(at_ms, requester, RequestAct::Cancel, tx, 0);
            at_ms += self.rng.u64(300..1_000);
        }
        if self.rng.u32(0..3) == 0 {
            at_ms = self.give_up(at_ms, tx);
        }
        at_ms
    }

    /// Fewer than t, exactly t or all honest operators give an id up. Returns the time of the last one.
    fn give_up(&mut self, at_ms: u64, tx: Tx) -> u64 {
        let threshold = self.plan.shape.threshold;
        let count = match self.rng.u32(0..6) {
            0 => self.rng.usize(0..threshold),
            1 => threshold - 1,
            2 | 3 => threshold,
            _ => self.honest.len(),
        };
        let spread_ms = [5, 50, 1_000][self.rng.usize(0..3)];
        let mut nodes = self.honest.clone();
        self.rng.shuffle(&mut nodes);
        for node in nodes.into_iter().take(count) {
            let given_ms = at_ms + self.rng.u64(0..=spread_ms);
            let act = GuardAct::GiveUpForGood(tx);
            self.add(given_ms, Act::Guard { node, act });
            if self.rng.u32(0..8) == 0 {
                let overruled_ms = given_ms + self.rng.u64(1..1_000);
                let act = GuardAct::Overrule(tx);
                self.add(overruled_ms, Act::Guard { node, act });
            }
        }
        at_ms + spread_ms
    }

    /// In half of the cases, a node or a lying store forgets what has just happened.
    fn mishap(&mut self, around_ms: u64) {
        let node = self.any_honest();
        let at_ms = around_ms + self.rng.u64(0..300);
        let down_ms = self.rng.u64(50..1_500);
        let crash = |disk, effects| Act::Crash {
            node,
            effects,
            disk,
            down_ms,
        };
        let act = match self.rng.u32(0..8) {
            0 => crash(Disk::Unsynced, self.rng.u32(0..12)),
            1 => crash(Disk::Lost, 0),
            2 => {
                self.add(around_ms / 2, Act::Backup { node });
                crash(Disk::Restored, 0)
            }
            3 => Act::KeysAway {
                node,
                for_ms: down_ms,
            },
            4 | 5 if self.plan.has_lying_store() => Act::RollBack {
                entries: self.rng.u32(1..12),
            },
            _ => return,
        };
        self.add(at_ms, act);
    }

    /// Everybody tries to pay the id after all, either soon or at the end of the faults.
    fn revive(&mut self, stopped_ms: u64, tx: Tx) {
        let at_ms = match self.rng.u32(0..3) {
            0 => self.plan.calm_ms.saturating_sub(1_000).max(stopped_ms),
            _ => stopped_ms + self.rng.u64(0..1_500),
        };
        if self.rng.u32(0..4) > 0 {
            let requester = self.any_honest();
            self.request(at_ms, requester, tx, None);
            return self.approve(at_ms + 400, tx);
        }
        for node in 0..self.plan.shape.nodes {
            let vote = Act::Vote {
                node,
                tx,
                choice: Value::Number(AMOUNT).into(),
                handed: Handed::Choice,
            };
            self.add(at_ms, vote);
        }
    }
}

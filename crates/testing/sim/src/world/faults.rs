//! Carries out the steps of a plan, and tracks which faults are active and when each of them ends.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

use quorate_protocol::TxId;
use quorate_testkit::ops;

use super::capacity::USUAL_KBIT_S;
use super::place::Doom;
use super::{Due, World};
use crate::plan::guards::{Check, Reply};
use crate::plan::{Act, Way};

/// How long a node's keep-alive needs to notice that packets are being dropped.
const NOTICE_MS: u64 = 15_000;

/// How long a node is down for its upgrade.
const UPGRADE_MS: u64 = 100;

/// What becomes of bytes that one member sends to another.
pub(super) enum Route {
    /// They leave after this time. TCP repeats them until a short cut is over.
    Open { held_ms: u64 },
    /// They are lost, and the connection ends after this time.
    Cut { noticed_in_ms: u64 },
}

struct Throttle {
    kbit_s: u64,
    until: u64,
}

struct BadReply {
    reply: Reply,
    until: u64,
}

/// Until when each fault lasts: milliseconds from the start, by member.
pub(super) struct Faults {
    blocked: BTreeMap<(usize, usize), Range<u64>>,
    throttles: BTreeMap<usize, Throttle>,
    full: Vec<u64>,
    slow: Vec<(u64, u64)>,
    store_away: Vec<u64>,
    replies_lost: u64,
    watch_late: Vec<u64>,
    audit_away: u64,
    chain_away: Vec<u64>,
    keys_away: Vec<u64>,
    /// What is wrong with a member's way to a Safe, and when the Safe has money again.
    astray: BTreeMap<(usize, Way), u64>,
    poor: u64,
    replies: BTreeMap<(usize, Check), BadReply>,
    /// Members whose endpoint has ever made things up.
    pub(super) misled: BTreeSet<usize>,
    /// Places that read the whole log again.
    pub(super) re_reads: BTreeSet<usize>,
    /// Transactions that the chain will revert.
    pub(super) reverts: BTreeSet<TxId>,
}

impl Faults {
    pub(super) fn new(n: usize) -> Self {
        Self {
            blocked: BTreeMap::new(),
            throttles: BTreeMap::new(),
            full: vec![0; n],
            slow: vec![(0, 0); n],
            store_away: vec![0; n],
            replies_lost: 0,
            watch_late: vec![0; n],
            audit_away: 0,
            chain_away: vec![0; n],
            keys_away: vec![0; n],
            astray: BTreeMap::new(),
            poor: 0,
            replies: BTreeMap::new(),
            misled: BTreeSet::new(),
            re_reads: BTreeSet::new(),
            reverts: BTreeSet::new(),
        }
    }

    pub(super) fn blocked(&self, from: usize, to: usize, now: u64) -> bool {
        self.blocked
            .get(&(from, to))
            .is_some_and(|cut| cut.end > now)
    }

    pub(super) fn kbit_s(&self, member: usize, now: u64) -> u64 {
        match self.throttles.get(&member) {
            Some(throttle) if throttle.until > now => throttle.kbit_s,
            _ => USUAL_KBIT_S,
        }
    }

    pub(super) fn full(&self, member: usize, now: u64) -> bool {
        self.full[member] > now
    }

    pub(super) fn slow(&self, member: usize, now: u64) -> u64 {
        let (by_ms, until) = self.slow[member];
        if until > now { by_ms } else { 0 }
    }

    pub(super) fn store_away(&self, member: usize, now: u64) -> bool {
        self.store_away[member] > now
    }

    pub(super) fn replies_lost(&self, now: u64) -> bool {
        self.replies_lost > now
    }

    /// How long news are still held back.
    pub(super) fn watch_late(&self, member: usize, now: u64) -> u64 {
        self.watch_late[member].saturating_sub(now)
    }

    pub(super) fn audit_away(&self, now: u64) -> bool {
        self.audit_away > now
    }

    pub(super) fn chain_away(&self, member: usize, now: u64) -> bool {
        self.chain_away[member] > now
    }

    pub(super) fn keys_away(&self, member: usize, now: u64) -> bool {
        self.keys_away[member] > now
    }

    pub(super) fn astray(&self, member: usize, way: Way, now: u64) -> bool {
        let until = self.astray.get(&(member, way));
        until.is_some_and(|until| *until > now)
    }

    pub(super) fn is_poor(&self, now: u64) -> bool {
        self.poor > now
    }

    /// How a member's node answers a check, unless it passes that check at once.
    pub(super) fn reply(&self, member: usize, check: Check, now: u64) -> Option<Reply> {
        let bad = self.replies.get(&(member, check))?;
        (bad.until > now).then_some(bad.reply)
    }

    pub(super) fn set_reply(&mut self, member: usize, check: Check, reply: Reply, until: u64) {
        self.replies
            .insert((member, check), BadReply { reply, until });
    }

    fn block(&mut self, from: usize, to: usize, during: Range<u64>) {
        let cut = self.blocked.entry((from, to)).or_default();
        if cut.end <= during.start {
            cut.start = during.start;
        }
        cut.end = cut.end.max(during.end);
    }
}

impl World {
    pub(super) fn route(&self, from: usize, to: usize) -> Route {
        let Some(cut) = self
            .faults
            .blocked
            .get(&(from, to))
            .filter(|cut| cut.end > self.now)
        else {
            return Route::Open { held_ms: 0 };
        };
        if self.plan.noise.reset_ms > 0 {
            return Route::Cut {
                noticed_in_ms: self.plan.noise.reset_ms,
            };
        }
        let ends = self.end_of_fault(cut.end);
        let noticed = cut.start + NOTICE_MS;
        match ends < noticed {
            true => Route::Open {
                held_ms: ends - self.now,
            },
            false => Route::Cut {
                noticed_in_ms: noticed.saturating_sub(self.now),
            },
        }
    }

    /// A fault ends early when all faults stop.
    fn end_of_fault(&self, planned: u64) -> u64 {
        match self.now <= self.plan.calm_ms {
            true => planned.min(self.plan.calm_ms),
            false => planned,
        }
    }

    /// What the chain must know before the act's time has come.
    pub(super) fn foresee(&mut self, act: &Act) {
        if let Act::Revert { tx } = act {
            self.faults.reverts.insert(tx.id());
            self.safe_refuses(&tx.id());
        }
    }

    pub(super) fn act(&mut self, act: &Act) {
        if let Some(mut story) = self.story.take() {
            story.act(self, act);
            self.story = Some(story);
        }
        let now = self.now;
        let n = self.cluster.n();
        match act {
            Act::Vote {
                node,
                tx,
                choice,
                handed,
            } => self.client(*node, *tx, choice.clone(), *handed),
            Act::Crash {
                node,
                effects,
                disk,
                down_ms,
            } => match *effects {
                0 => self.die(*node, *disk, *down_ms),
                effects => {
                    self.places[*node].doom = Some(Doom {
                        effects: effects - 1,
                        disk: *disk,
                        down_ms: *down_ms,
                    });
                }
            },
            Act::Request {
                node,
                act,
                tx,
                of,
                lasts_ms,
            } => self.intend(*node, *act, *tx, *of, *lasts_ms),
            Act::Limit {
                node,
                most,
                window_ms,
            } => self.set_limit(*node, *most, *window_ms),
            Act::Staff { node, act } => self.staff_act(*node, *act),
            Act::Guard { node, act } => self.guard_act(*node, *act),
            Act::Rules { .. } => self.want_rules(act),
            Act::Upgrade { node } => self.die(*node, crate::plan::Disk::Kept, UPGRADE_MS),
            Act::Backup { node } => {
                let place = &mut self.places[*node];
                place.backup = place.journal.clone();
                // Nothing can protect the stops that a plain copy of the disk lacks.
                if self.staff.is_present {
                    place.backup.durable.generation = 0;
                    place.backup.policy.quarantine = None;
                }
            }
            Act::Pause { node, for_ms } => {
                if self.places[*node].engine.is_some() {
                    self.places[*node].paused.get_or_insert_default();
                    self.schedule(*for_ms, Due::Resume(*node));
                }
            }
            Act::Twin { node, copied } => self.start_twin(*node, *copied),
            Act::Sleep { for_ms } => {
                for place in 0..self.places.len() {
                    self.die(place, crate::plan::Disk::Kept, *for_ms);
                }
            }
            Act::Partition { side, for_ms } => self.part(side, None, *for_ms),
            Act::Bridge {
                bridge,
                side,
                for_ms,
            } => self.part(side, Some(*bridge), *for_ms),
            Act::OneWay { from, to, for_ms } => self.faults.block(*from, *to, now..now + for_ms),
            Act::Break { a, b } => self.break_between(*a, *b),
            Act::Full { node, for_ms } => {
                self.faults.full[*node] = now + for_ms;
                self.tell_queues(*node, true);
                self.schedule(*for_ms, Due::Drain(*node));
            }
            Act::Slow {
                node,
                by_ms,
                for_ms,
            } => self.faults.slow[*node] = (*by_ms, now + for_ms),
            Act::Throttle {
                node,
                kbit_s,
                for_ms,
            } => {
                let throttle = Throttle {
                    kbit_s: kbit_s.get(),
                    until: self.end_of_fault(now + for_ms),
                };
                self.faults.throttles.insert(*node, throttle);
            }
            Act::Clock {
                node,
                by_ms,
                for_ms,
            } => {
                self.places[*node].clock_jump_ms = *by_ms;
                self.schedule(*for_ms, Due::ClockRight(*node));
            }
            Act::StoreAway { node, for_ms } => {
                for member in (0..n).filter(|member| node.is_none_or(|node| node == *member)) {
                    self.faults.store_away[member] = now + for_ms;
                }
            }
            Act::RepliesLost { for_ms } => self.faults.replies_lost = now + for_ms,
            Act::WatchLate { node, for_ms } => self.faults.watch_late[*node] = now + for_ms,
            Act::ReRead { node } => {
                self.faults.re_reads.insert(*node);
                self.news(*node);
            }
            Act::AuditAway { for_ms } => self.faults.audit_away = now + for_ms,
            Act::ChainAway { node, for_ms } => {
                for member in (0..n).filter(|member| node.is_none_or(|node| node == *member)) {
                    self.faults.chain_away[member] = now + for_ms;
                }
            }
            Act::KeysAway { node, for_ms } => self.faults.keys_away[*node] = now + for_ms,
            Act::Astray { node, way, for_ms } => {
                self.advance_chain();
                self.faults.astray.insert((*node, *way), now + for_ms);
                if *way == Way::Lies {
                    self.faults.misled.insert(*node);
                }
            }
            Act::Poor { for_ms } => {
                self.advance_chain();
                self.faults.poor = now + for_ms;
            }
            Act::Reorganise { depth, drop } => self.reorganise(*depth, *drop),
            Act::Account(act) => self.account_act(*act),
            Act::DropWaiting => self.drop_waiting(),
            Act::Fee { attempt } => self.set_fee(*attempt),
            Act::Unexpected => self.unexpected(),
            // Known from the start.
            Act::Revert { .. } => {}
            Act::GiveUp { tx } => self.give_up(*tx),
            Act::Impostor { liar, name, to } => self.pose(*liar, *name, *to),
            Act::Unban { node } => self.unban(*node),
            Act::Collect { tx } => {
                let op = ops::collect(&tx.id());
                if let Some(op) = op.op {
                    self.operate(op);
                }
            }
            Act::Forge { what } => self.log_forge(*what),
            Act::RollBack { entries } => self.log_roll_back(*entries as usize),
            Act::Fork { side } => self.log_fork(side),
        }
    }

    fn part(&mut self, side: &[usize], bridge: Option<usize>, for_ms: u64) {
        let until = self.now + for_ms;
        let n = self.cluster.n();
        for a in (0..n).filter(|a| side.contains(a) && bridge != Some(*a)) {
            for b in (0..n).filter(|b| !side.contains(b) && bridge != Some(*b)) {
                self.faults.block(a, b, self.now..until);
                self.faults.block(b, a, self.now..until);
            }
        }
    }

    /// A member's queues may have room again.
    pub(super) fn drain(&mut self, member: usize) {
        if !self.faults.full(member, self.now) {
            self.tell_queues(member, false);
        }
    }

    /// Ends all faults: partitions heal, and unavailable services return.
    pub(super) fn calm_down(&mut self) {
        self.calm = true;
        let n = self.cluster.n();
        let full: Vec<usize> = (0..n).filter(|m| self.faults.full(*m, self.now)).collect();
        let mut calm = Faults::new(n);
        calm.reverts = std::mem::take(&mut self.faults.reverts);
        calm.misled = std::mem::take(&mut self.faults.misled);
        self.set_fee(0);
        self.faults = calm;
        for member in full {
            self.tell_queues(member, false);
        }
        for place in 0..self.places.len() {
            self.resume(place);
            self.places[place].clock_jump_ms = 0;
            self.places[place].doom = None;
            if let Some(claims) = &self.places[place].claims {
                claims.calm_down();
            }
            self.news(place);
            self.retick(place);
        }
        self.schedule(1, Due::Rest);
    }
}

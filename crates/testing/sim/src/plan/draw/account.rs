//! Turns a plan of any other family into one that pays through attempts. Attempts come seconds after
//! the votes, so the faults last longer, and more payments arrive meanwhile.

use fastrand::Rng;
use quorate_protocol::Value;
use quorate_protocol::attempt::Ceilings;

use super::{Draw, Family, LEAST};
use crate::calls::IN_TOKENS;
use crate::liars::LiarKind;
use crate::plan::account::{self, AccountAct, FUNDS, Related};
use crate::plan::{Act, BLOCK_MS, ChainKind, Handed, Plan, TimedAct, Way};
use crate::tx::Tx;

/// The later payments have this number and the next ones.
pub(super) const FIRST: u32 = 30;

/// The payments in tokens come after so many of the later ones.
const BEFORE_TOKENS: u32 = 8;

/// The time within which the additional steps occur.
const SPAN_MS: u64 = 16_000;

fn dice(seed: u64) -> Rng {
    Rng::with_seed(seed ^ 0x6269_7463_6f69_6e01)
}

/// The family of a seed, if it pays through attempts.
pub(super) fn family(seed: u64) -> Option<Family> {
    let family = match dice(seed).u32(0..100) {
        0..6 => Family::Bitcoin,
        6..10 => Family::Cosmos,
        10..13 => Family::Solana,
        _ => return None,
    };
    (super::nodes(seed) <= most_nodes(family.chain()?)).then_some(family)
}

pub(super) fn most_nodes(chain: ChainKind) -> usize {
    match chain {
        ChainKind::Cosmos => quorate_cosmos_rules::MAX_KEYS,
        ChainKind::Solana => quorate_solana_rules::MAX_KEYS,
        _ => super::MOST_NODES,
    }
}

/// The votes of all trustees for one of the later payments.
pub(super) fn pay(nodes: usize, number: u32, amount: u64) -> Vec<Act> {
    let vote = |node| Act::Vote {
        node,
        tx: Tx(FIRST + number),
        choice: Value::Number(amount).into(),
        handed: Handed::Choice,
    };
    (0..nodes).map(vote).collect()
}

/// The family that supplies the other faults.
pub(super) fn base(seed: u64) -> Family {
    match dice(!seed).u32(0..20) {
        0..4 => Family::LyingStore,
        4..7 => Family::Rules,
        7..10 => Family::Liars,
        _ => super::general_family(seed),
    }
}

/// Most plans on Solana get tokens. The first deposit is not always enough for both payments.
fn add_tokens(plan: &mut Plan) {
    let mut rng = dice(plan.seed.rotate_left(16));
    if plan.chain != ChainKind::Solana || rng.u32(0..4) == 0 {
        return;
    }
    let mut add = |at_ms, act| plan.steps.push(TimedAct { at_ms, act });
    let deposit = |units| Act::Account(AccountAct::Tokens { units });
    add(0, deposit(rng.u32(6_000_000..30_000_000)));
    for number in BEFORE_TOKENS..BEFORE_TOKENS + 2 {
        let at_ms = rng.u64(0..SPAN_MS);
        for vote in pay(plan.shape.nodes, number, rng.u64(IN_TOKENS)) {
            add(at_ms, vote);
        }
        let mishap = match rng.u32(0..4) {
            0 => Act::Account(AccountAct::Seize {
                left: 4_000 * rng.u64(0..3),
            }),
            1 => Act::Account(AccountAct::GiveUp {
                tx: Tx(FIRST + number),
                related: Related::None,
            }),
            _ => deposit(rng.u32(1..1_000)),
        };
        add(rng.u64(0..SPAN_MS), mishap);
    }
}

/// Half of the plans with a change of the rules give a handover up.
fn give_up_handover(plan: &mut Plan) {
    let has_change = plan
        .steps
        .iter()
        .any(|step| matches!(step.act, Act::Rules { .. }));
    if has_change && dice(plan.seed.rotate_left(32)).bool() {
        let act = Act::Account(AccountAct::GiveUpHandover);
        plan.steps.push(TimedAct { at_ms: 0, act });
    }
}

impl Draw {
    pub(super) fn least_threshold(&self, nodes: usize) -> usize {
        match self.chain {
            ChainKind::Cosmos => nodes / 2 + 1,
            _ => 1,
        }
    }

    /// Signatures make a transaction on Solana about so much dearer than elsewhere.
    pub(super) fn fee_scale(&self) -> u64 {
        match self.chain {
            ChainKind::Solana => 25,
            _ => 1,
        }
    }

    pub(super) fn account(&mut self, plan: &mut Plan) {
        (plan.chain, plan.is_latest) = (self.chain, true);
        plan.shape.confirmations = self.rng.u32(2..=4);
        plan.noise.anybody = self.pick(&[0, 300, 1_000]);
        for kind in plan.liars.values_mut() {
            *kind = self.pick(&[*kind, LiarKind::Spoiler, LiarKind::Spoiler]);
        }
        // A node that restarted during the night would have to be simulated for a whole day.
        if let Some(night) = plan
            .steps
            .iter()
            .position(|it| matches!(it.act, Act::Sleep { .. }))
        {
            plan.steps[night..]
                .iter_mut()
                .for_each(|it| it.at_ms += SPAN_MS);
            plan.calm_ms += SPAN_MS;
        }
        self.adapt_faults(plan);
        for acts in self.account_acts(plan) {
            let at_ms = self.rng.u64(0..SPAN_MS);
            plan.steps
                .extend(acts.into_iter().map(|act| TimedAct { at_ms, act }));
        }
        let are_tight = self.one_in(3);
        for node in 0..plan.shape.nodes {
            let factor = self.fee_scale() * if are_tight { 1 } else { 1_000 };
            let ceilings = Ceilings {
                max_fee: factor * self.rng.u64(500..4_000),
                max_daily_fees: factor * self.rng.u64(1_000..6_000),
            };
            let percent = match plan.chain {
                ChainKind::Bitcoin if self.one_in(30) => 0,
                _ => self.pick(&[40, 80, 100, 100, 120, 150, 150, 300]),
            };
            let act = Act::Account(AccountAct::Terms {
                node,
                percent,
                ceilings,
            });
            plan.steps.push(TimedAct { at_ms: 0, act });
        }
        add_tokens(plan);
        give_up_handover(plan);
        plan.steps.sort_by_key(|step| step.at_ms);
        plan.calm_ms = plan.calm_ms.max(SPAN_MS + 2_500);
    }

    pub(super) fn one_in(&mut self, count: u32) -> bool {
        self.rng.u32(0..count) == 0
    }

    /// Spreads the faults over the longer time. Few schedules lose their anchor or their finality.
    fn adapt_faults(&mut self, plan: &mut Plan) {
        let (loses_anchor, breaks_finality) = (self.one_in(3), self.one_in(5));
        for TimedAct { at_ms, act } in &mut plan.steps {
            match act {
                Act::Reorganise { depth, .. } if !breaks_finality => {
                    *depth = self.rng.u32(1..plan.shape.confirmations)
                }
                Act::Reorganise {
                    depth: depth @ 8.., ..
                } => *depth /= (account::BLOCK_MS / BLOCK_MS) as u32,
                Act::Unexpected if !loses_anchor => *act = Act::DropWaiting,
                Act::Revert { tx } => *act = Act::GiveUp { tx: *tx },
                Act::Poor { .. } | Act::AuditAway { .. } => {
                    *act = Act::Fee {
                        attempt: self.rng.u32(0..3),
                    }
                }
                // Their times depend on other steps.
                Act::Crash { .. } | Act::Pause { .. } => continue,
                _ => {}
            }
            if act.is_fault() && *at_ms < SPAN_MS {
                *at_ms = self.rng.u64(*at_ms..SPAN_MS);
            }
        }
    }

    /// The additional acts. Those of one group happen together.
    fn account_acts(&mut self, plan: &Plan) -> Vec<Vec<Act>> {
        let (shape, mut groups) = (&plan.shape, Vec::new());
        let pay = |number, amount| pay(shape.nodes, number, amount);
        let deposit = |units, times| vec![Act::Account(AccountAct::Deposit { units, times })];
        for number in 1..4 {
            groups.push(pay(number, 1));
            let (node, for_ms) = (self.node(shape), self.pick(&[1_000, 4_000, 10_000]));
            let astray = |node, way| Act::Astray { node, way, for_ms };
            let pause = |node| Act::Account(AccountAct::Pause { node, for_ms });
            groups.push(match self.rng.u32(0..20) {
                0..6 => vec![astray(
                    node,
                    self.pick(&[Way::Lags, Way::Lies, Way::Idles, Way::Refuses]),
                )],
                6 => (0..shape.nodes).map(|it| astray(it, Way::Lies)).collect(),
                7..10 => self.side(shape).into_iter().map(pause).collect(),
                10 | 11 => vec![Act::Account(AccountAct::Root {
                    is_mistyped: self.rng.bool(),
                })],
                12 | 13 => (0..LEAST.0 as u32)
                    .chain(FIRST..FIRST + 4)
                    .map(|it| Act::GiveUp { tx: Tx(it) })
                    .collect(),
                14..17 => vec![self.crash(shape)],
                _ => deposit(self.pick(&[300, 600, 5_000, 20_000_000]), self.rng.u8(1..3)),
            });
        }
        if self.one_in(8) {
            // This payment needs deposits, and sometimes more than one transaction can spend.
            groups.push(pay(0, FUNDS + 50_000_000));
            groups.push(if self.one_in(6) {
                deposit(1_000_000, 55)
            } else {
                deposit(30_000_000, 2)
            });
        }
        if self.family == Family::Rules && self.one_in(2) {
            groups.push(vec![Act::Account(AccountAct::Unverified {
                for_ms: SPAN_MS,
            })]);
        }
        if self.family == Family::LyingStore {
            groups.push(vec![Act::Fork {
                side: self.side(shape),
            }]);
        }
        groups
    }
}

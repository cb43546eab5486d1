//! A node signs a fee that its own evidence does not justify only as a small fee. That is a replacement
//! for at most 1 % of its ceiling. What such replacements add to the fees of its payments stays within a
//! tenth of its daily ceiling. A lost disk begins a new count here.

use std::collections::{BTreeMap, BTreeSet};

use quorate_engine::{ChainAnswer, ChainAsk, Effect, Event};
use quorate_protocol::attempt::{Attempt, Ceilings, Slot};

use super::thrifty::{DAY_MS, justified_fee};
use crate::plan::Disk;
use crate::world::World;
use crate::world::happening::{Happening, Invariant, Sort};

/// The invariant described in the module comment.
#[derive(Default)]
pub(super) struct SmallFee {
    machines: BTreeMap<usize, MachineRecord>,
    reached: BTreeSet<&'static str>,
}

#[derive(Default)]
struct MachineRecord {
    ceilings: Ceilings,
    surcharges: BTreeMap<Slot, Surcharge>,
    /// The slots of the latest plan, which a crash can keep from the journal.
    latest: Vec<Slot>,
}

/// What a small fee has added to the cheapest complete rival.
struct Surcharge {
    amount: u64,
    at_ms: u64,
}

impl Invariant for SmallFee {
    fn name(&self) -> &'static str {
        "small_fee"
    }

    fn watches(&self) -> &'static [Sort] {
        &[Sort::Seen, Sort::AskChain, Sort::Died]
    }

    fn reached(&self) -> BTreeSet<&'static str> {
        self.reached.clone()
    }

    fn sees(&mut self, world: &World, what: &Happening<'_>) -> Result<(), String> {
        match *what {
            Happening::Event {
                place,
                event:
                    Event::Chain {
                        answer: ChainAnswer::Planned(plan),
                        ..
                    },
            } => {
                let machine = self.machines.entry(place).or_default();
                machine.ceilings = plan.ceilings;
                machine.latest.clear();
            }
            Happening::Died { place, disk } => {
                let machine = self.machines.entry(place).or_default();
                let is_lost = matches!(disk, Disk::Lost | Disk::Restored);
                let latest = std::mem::take(&mut machine.latest);
                machine
                    .surcharges
                    .retain(|slot, _| !is_lost && !latest.contains(slot));
            }
            Happening::Effect {
                place,
                effect:
                    Effect::Chain {
                        ask: ChainAsk::Sign(attempt),
                        ..
                    },
            } if attempt.concerns(world.node_id(place)) && !world.is_liar(place) => {
                if let Some(excess) = self.excess(world, place, attempt) {
                    return Err(format!("{} {excess}", world.node_id(place)));
                }
            }
            _ => {}
        }
        Ok(())
    }
}

impl SmallFee {
    fn excess(&mut self, world: &World, place: usize, attempt: &Attempt) -> Option<String> {
        let machine = self.machines.entry(place).or_default();
        let small_fee = machine.ceilings.max_fee / 100;
        let fee = world.multisig()?.chain.read(attempt)?.fee;
        if fee <= justified_fee(world, place, attempt, small_fee)? {
            return None;
        }
        let attempts = world.places()[place].engine()?.state().attempts().iter();
        let rivals = attempts.filter(|rival| rival.slot() == attempt.slot() && rival.is_complete());
        let Some(cheapest) = rivals.map(|rival| rival.built.fee).min() else {
            return Some(format!(
                "signs a fee of {fee} without evidence and without a rival"
            ));
        };
        if fee > small_fee {
            return Some(format!(
                "signs a fee of {fee} without evidence, but the small fee is {small_fee}"
            ));
        }
        // Cancellations and handovers do not count towards the daily ceiling.
        if attempt.is_handover || !attempt.cancelled.is_empty() {
            return None;
        }
        let surcharge = Surcharge {
            amount: attempt.built.fee.saturating_sub(cheapest).min(small_fee),
            at_ms: world.now_ms(),
        };
        machine.surcharges.insert(attempt.slot(), surcharge);
        machine.latest.push(attempt.slot());
        let all = machine.surcharges.values();
        let recent = all.filter(|surcharge| world.now_ms() < surcharge.at_ms + DAY_MS);
        let sum: u64 = recent.map(|surcharge| surcharge.amount).sum();
        let most = machine.ceilings.max_daily_fees / 10;
        if 2 * sum > most {
            self.reached.insert("small fees use half of their share");
        }
        (sum > most).then(|| format!("adds {sum} in small fees, but their share is {most}"))
    }
}

//! Without a person, a node approves a request and votes for it only after its own screening has let
//! it pass. A restart or a new policy needs a new screening.

use std::collections::{BTreeMap, BTreeSet};

use quorate_engine::{Event, OperatorAct, Screening};
use quorate_protocol::TxId;
use quorate_protocol::wire::RequestAct;

use super::gate::{approval, first_vote};
use crate::world::World;
use crate::world::happening::{Happening, Invariant, Sort};

/// The invariant described in the module comment.
#[derive(Default)]
pub(super) struct Screened {
    machines: BTreeMap<usize, MachineRecord>,
    reached: BTreeSet<&'static str>,
}

#[derive(Default)]
struct MachineRecord {
    /// The payments that any person has ever tried to approve.
    seen_by_people: BTreeSet<TxId>,
    /// The payments that have passed their last screening in this process, under this policy.
    passed: BTreeSet<TxId>,
}

impl Invariant for Screened {
    fn name(&self) -> &'static str {
        "screened"
    }

    fn watches(&self) -> &'static [Sort] {
        &[
            Sort::OtherEvent,
            Sort::OtherEffect,
            Sort::Sign,
            Sort::Started,
        ]
    }

    fn reached(&self) -> BTreeSet<&'static str> {
        self.reached.clone()
    }

    fn sees(&mut self, world: &World, what: &Happening<'_>) -> Result<(), String> {
        if world.staff_payments().is_empty() {
            return Ok(());
        }
        match *what {
            Happening::Started { place } => self.machines.entry(place).or_default().passed.clear(),
            Happening::Event { place, event } => self.gets(place, event),
            _ => {}
        }
        let vote = || {
            first_vote(world, what).filter(|vote| vote.is_collecting() && !vote.is_by_client(world))
        };
        let Some(support) = approval(world, what).or_else(vote) else {
            return Ok(());
        };
        let tx_id = support.tx_id.user_id();
        let machine = self.machines.entry(support.place).or_default();
        if machine.seen_by_people.contains(&tx_id) || machine.passed.contains(&tx_id) {
            return Ok(());
        }
        Err(format!(
            "{} supports {} without a person, although it has not passed its screening",
            world.node_id(support.place),
            support.tx_id
        ))
    }
}

impl Screened {
    fn gets(&mut self, place: usize, event: &Event) {
        let machine = self.machines.entry(place).or_default();
        match event {
            Event::LoadedPolicy(_) => machine.passed.clear(),
            Event::Operate {
                act: OperatorAct::Request(said, _),
                ..
            } if said.act == RequestAct::Approve => {
                machine.seen_by_people.insert(said.tx_id.clone());
            }
            Event::Screened(all) => {
                for found in all {
                    if matches!(found.screening, Screening::Passed | Screening::Unchecked) {
                        machine.passed.insert(found.tx_id.clone());
                    } else {
                        machine.passed.remove(&found.tx_id);
                        self.reached.insert("a screening holds an approval");
                    }
                }
            }
            _ => {}
        }
    }
}

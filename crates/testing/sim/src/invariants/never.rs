//! "Never" is true. Once any honest node's prospect of an id is NEVER with the evidence PROVEN, no try
//! of that id is paid on any branch of the replicated log. `paid` checks the evidence OBSERVED.
//!
//! This needs the assumptions `trustees` and `owners`, and `store` or `upgraded`.
//!
//! The reason is checked without assumptions: a node that has promised to decide no try of an id signs
//! no decision for one, unless it has lost its disk.

use std::collections::{BTreeMap, BTreeSet};

use quorate_engine::Effect;
use quorate_protocol::prospect::IdState;
use quorate_protocol::statement::{DecisionBody, EndingBody};
use quorate_protocol::wire::board_event::Event;
use quorate_protocol::wire::{BoardEntry, EndingAct, FailureEvidence, ProspectKind};
use quorate_protocol::{Domain, TxId};

use super::is_binding;
use super::parsed::parse;
use super::reservations::Reservations;
use crate::plan::Disk;
use crate::world::World;
use crate::world::happening::{Happening, Invariant, Sort};

/// The invariant described in the module comment.
#[derive(Default)]
pub(super) struct Never {
    reservations: Reservations,
    /// The ids that have been called "never", each with the first machine that has said so.
    told: BTreeMap<TxId, usize>,
    /// The ids for which each machine has signed a promise.
    promised: BTreeSet<(usize, TxId)>,
}

impl Invariant for Never {
    fn name(&self) -> &'static str {
        "never"
    }

    fn watches(&self) -> &'static [Sort] {
        &[
            Sort::Entry,
            Sort::Believed,
            Sort::Sign,
            Sort::Mined,
            Sort::Died,
        ]
    }

    fn reached(&self) -> BTreeSet<&'static str> {
        BTreeSet::from_iter((!self.told.is_empty()).then_some("an id is never paid"))
    }

    fn sees(&mut self, world: &World, what: &Happening<'_>) -> Result<(), String> {
        match *what {
            Happening::Entry { entry, .. } => self.reservations.follow(entry),
            Happening::Effect { place, effect } if !world.is_liar(place) => match effect {
                Effect::Believed { entries, .. } => return self.ask(world, place, entries),
                Effect::Sign {
                    domain, statement, ..
                } => return self.signs(world, place, *domain, statement),
                _ => {}
            },
            Happening::Mined(_) => return self.stay_unpaid(world),
            Happening::Died {
                place,
                disk: Disk::Lost | Disk::Restored,
            } => self.promised.retain(|(by, _)| *by != place),
            _ => {}
        }
        Ok(())
    }
}

impl Never {
    /// Asks a machine for the prospects that these entries can have made final.
    fn ask(&mut self, world: &World, place: usize, entries: &[BoardEntry]) -> Result<(), String> {
        let Some(engine) = world.places()[place].engine() else {
            return Ok(());
        };
        let events = entries.iter().flat_map(|entry| &entry.events);
        let endings = events.filter(|event| match &event.event {
            Some(Event::AbortProven(_) | Event::EndingChanged(_)) => true,
            Some(Event::StateChanged(changed)) => matches!(changed.row, 12 | 16),
            _ => false,
        });
        for ballot in endings.flat_map(|event| TxId::new(&event.tx_id)) {
            let tx_id = ballot.user_id();
            if tx_id.is_rules() || self.told.contains_key(&tx_id) {
                continue;
            }
            let state = engine.state();
            let outcome = IdState::of(state, &tx_id, state.views_of(&tx_id)).outcome();
            let kind = outcome.prospect.as_ref().map(|prospect| prospect.kind());
            if kind == Some(ProspectKind::Never) && outcome.failure() == FailureEvidence::Proven {
                self.told.insert(tx_id, place);
                self.stay_unpaid(world)?;
            }
        }
        Ok(())
    }

    fn stay_unpaid(&self, world: &World) -> Result<(), String> {
        if self.told.is_empty() || !is_binding(world) {
            return Ok(());
        }
        let is_told = |ballot: &TxId| self.told.contains_key(&ballot.user_id());
        let Some(ballot) = self.reservations.paid(world, is_told) else {
            return Ok(());
        };
        let name = world.node_id(self.told[&ballot.user_id()]);
        Err(format!(
            "{ballot} is paid, although {name} has said that its id is never paid"
        ))
    }

    fn signs(
        &mut self,
        world: &World,
        place: usize,
        domain: Domain,
        statement: &[u8],
    ) -> Result<(), String> {
        if domain == Domain::Ending
            && let Ok((_, said)) = parse::<EndingBody>(statement)
            && said.act == EndingAct::Promise
        {
            let journal = world.places()[place].journal();
            if !journal.lookup(&said.tx_id).has_promised {
                return Err(format!(
                    "{} signs a promise for {} that its journal lacks",
                    world.node_id(place),
                    said.tx_id
                ));
            }
            self.promised.insert((place, said.tx_id));
        }
        if domain == Domain::Decision
            && let Ok((_, decision)) = parse::<DecisionBody>(statement)
            && self.promised.contains(&(place, decision.tx_id.user_id()))
        {
            return Err(format!(
                "{} decides {}, although it has promised never to do so",
                world.node_id(place),
                decision.tx_id
            ));
        }
        Ok(())
    }
}
